//! Reads the ensemble membership from a server's configuration files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ox_proto::{EnsembleConfig, ServerId, properties};
use ox_txnlog::{ConfigFiles, Disk, OpenMode};

use super::votes::server_id_for_node;
use crate::disk::CONFIG_DIR;
use crate::queue::NodeIndex;

/// Returns the paths of a server's configuration files.
pub(crate) fn config_file_paths(node_index: NodeIndex) -> ConfigFiles {
    ConfigFiles {
        path: Path::new(CONFIG_DIR).join("zoo.cfg"),
        own: server_id_for_node(node_index),
        active: EnsembleConfig::default(),
    }
}

/// Writes a server's initial static configuration file.
pub(super) fn write_initial_config(
    disk: &dyn Disk,
    node_index: NodeIndex,
    initial: &EnsembleConfig,
) {
    let files = config_file_paths(node_index);
    let lines = initial.members.iter();
    let lines = lines.map(|(id, member)| format!("server.{}={member}\n", id.0));
    let text: String = lines.collect();
    let write = || {
        disk.create_dirs(Path::new(CONFIG_DIR))?;
        let file = disk.open(&files.path, OpenMode::Replace)?;
        file.write_at([text.as_bytes(), &[]], 0)?;
        file.sync_all()?;
        disk.sync_dir(Path::new(CONFIG_DIR))
    };
    let _: std::io::Result<()> = write();
}

/// Reads the active and the proposed configuration. Falls back to `initial` if the configuration
/// files are missing.
///
/// A real server refuses to start if its configuration does not list it. The operator then restores
/// `initial` on a spare server. An original member gets its own line back instead, because removed
/// members could form a quorum of `initial`.
pub(super) fn read_ensemble_configs(
    disk: &dyn Disk,
    node_index: NodeIndex,
    initial: &Arc<EnsembleConfig>,
    is_spare: bool,
) -> (Arc<EnsembleConfig>, Option<EnsembleConfig>) {
    let files = config_file_paths(node_index);
    let next = read_text(disk, &files.proposed_config_path());
    let proposed = next.and_then(|text| EnsembleConfig::parse(&text).ok());
    let committed = read_committed_config(disk, &files);
    let committed = committed.filter(|config| !is_spare || config.members.contains_key(&files.own));
    let committed = committed.map(|config| with_own_line(config, files.own, initial));
    (committed.unwrap_or(Arc::clone(initial)), proposed)
}

/// Returns `config` if it lists `own`, and otherwise a static configuration that also lists `own`.
fn with_own_line(
    mut config: Arc<EnsembleConfig>,
    own: ServerId,
    initial: &EnsembleConfig,
) -> Arc<EnsembleConfig> {
    if !config.members.contains_key(&own) {
        let edited = Arc::make_mut(&mut config);
        edited.members.insert(own, initial.members[&own].clone());
        edited.version = initial.version;
    }
    config
}

fn read_committed_config(disk: &dyn Disk, files: &ConfigFiles) -> Option<Arc<EnsembleConfig>> {
    let entries = properties::parse_text(&read_text(disk, &files.path)?).entries;
    let dynamic = entries
        .iter()
        .find(|entry| entry.key == "dynamicConfigFile");
    let path = PathBuf::from(&dynamic?.value);
    let mut config = EnsembleConfig::parse(&read_text(disk, &path)?).ok()?;
    let (_, version) = path.to_str()?.rsplit_once('.')?;
    config.version = i64::from_str_radix(version, 16).ok()?;
    Some(Arc::new(config))
}

fn read_text(disk: &dyn Disk, path: &Path) -> Option<String> {
    let mut bytes = vec![0; usize::try_from(disk.length(path).ok()?).ok()?];
    let file = disk.open(path, OpenMode::Read).ok()?;
    let length = file.read_at(&mut bytes, 0).ok()?;
    bytes.truncate(length);
    String::from_utf8(bytes).ok()
}
