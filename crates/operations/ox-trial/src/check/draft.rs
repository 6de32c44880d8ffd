//! Tells a draft of a `zoo.cfg` from the file that a running server has read.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use ox_toolkit::apache_process::{find_apache_process, find_config_file};

use super::canary::Canary;

/// Returns whether the server that runs on `data_dir` is known to have been started with another file
/// than `config`. That requires permission to inspect its process.
pub fn is_draft_config(config: &Path, data_dir: &Path) -> bool {
    let own = match find_apache_process(config) {
        Some(process) => find_config_file(&process),
        None => Canary::find_on(data_dir).and_then(|server| server.config_file()),
    };
    let file_id = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
    let own = own.and_then(|own| file_id(&own));
    own.is_some() && own != file_id(config)
}
