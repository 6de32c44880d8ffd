//! Interprets the chroot of a connect string, such as Kafka's `zk:2181/kafka`.
//!
//! Invariant: a chroot only selects a subtree. Sessions, files and output use absolute paths, so
//! an export of a chroot can never be imported over the root.

use ox_client::Servers;
use ox_proto::path;
use ox_txnlog::CallerError;

use crate::access::ServerTarget;
use crate::text::escape_for_display;

/// Removes the chroot from `servers` and returns it, or `/` if there is none.
pub fn take_chroot(servers: &mut Servers) -> Result<String, CallerError> {
    let chroot = std::mem::take(&mut servers.chroot);
    if chroot.is_empty() {
        Ok(path::ROOT_PATH.to_owned())
    } else if path::is_valid(&chroot) {
        Ok(chroot)
    } else {
        let chroot = escape_for_display(&chroot);
        Err(format!("the chroot {chroot} is not a valid znode path").into())
    }
}

/// Removes the chroot for a command that cannot be limited to a subtree, and prints a note.
pub fn ignore_chroot(target: &mut ServerTarget) {
    let chroot = std::mem::take(&mut target.servers.chroot);
    if !chroot.is_empty() {
        eprintln!(
            "note: the chroot {} is ignored, because this command reads the whole ensemble",
            escape_for_display(&chroot)
        );
    }
}

/// Returns the absolute form of a path that is relative to the znode `prefix`.
pub fn prefixed_path(prefix: &str, path: &str) -> String {
    match (prefix, path) {
        (path::ROOT_PATH, path) => path.to_owned(),
        (prefix, path::ROOT_PATH) => prefix.to_owned(),
        (prefix, path) => format!("{prefix}{path}"),
    }
}
