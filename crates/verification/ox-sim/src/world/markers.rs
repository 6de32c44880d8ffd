//! Checks that acknowledged data always exists in some file.
//!
//! A marker is a uniquely named znode that is never deleted. Logs and snapshots both contain the
//! name, so the check searches the raw bytes of all files, independently of file formats and the
//! quarantine layout. A deleted file never reappears, so it is enough to check before the plan
//! modifies a directory, and at the end.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::Path;

use ox_check::History;
use ox_txnlog::{parse_log_name, parse_snapshot_name};

use super::Simulation;
use crate::client::SimClient;
use crate::exemptions::Exemption;
use crate::node::{NEAR_OVERFLOW_ZNODE_PATH, is_quarantined};
use crate::plan::{ClientOp, ZnodeMode};
use crate::random::SeededRng;

/// The path prefix of marker znodes, which are used to detect data loss. It is followed by
/// `MARKER_DIGITS` digits.
const MARKER_ZNODE_PREFIX: &str = "/@marker-";
const MARKER_DIGITS: usize = 4;

pub(super) struct MarkerZnodeTracker {
    /// The client that creates the marker znodes, which are used to detect data loss. Its
    /// operations are not checked for consistency.
    pub(super) writer: SimClient,
    pub(super) history: History,
    issued: usize,
    /// The marker znodes (written to detect data loss) that are expected to be missing, because a
    /// simulated operator action deleted their last copy.
    destroyed: BTreeSet<String>,
}

impl MarkerZnodeTracker {
    pub(super) fn new(index: usize, servers: usize, timeout_ms: i32, random: SeededRng) -> Self {
        let mut writer = SimClient::new(index, servers, timeout_ms, random);
        writer.is_unrecorded = true;
        Self {
            writer,
            history: History::new(),
            issued: 0,
            destroyed: BTreeSet::new(),
        }
    }

    /// Returns the path for the next marker znode, a uniquely named znode that is used to detect
    /// data loss.
    pub(super) fn next_path(&mut self) -> String {
        self.issued += 1;
        format!("{MARKER_ZNODE_PREFIX}{:0MARKER_DIGITS$}", self.issued)
    }

    pub(super) fn acknowledged_paths(&self) -> BTreeSet<String> {
        let created = self.writer.created.iter();
        created
            .filter(|path| path.starts_with(MARKER_ZNODE_PREFIX))
            .cloned()
            .collect()
    }
}

/// Returns the paths of the marker znodes (written to detect data loss) that appear in `files`.
/// Temporary files, such as a partly received snapshot, do not count because startup deletes them.
fn find_markers<'a>(files: impl IntoIterator<Item = (&'a Path, &'a [u8])>) -> BTreeSet<String> {
    let is_temporary = |path: &Path| {
        let name = path.file_name().unwrap_or_default();
        name.as_encoded_bytes().starts_with(b"tmp.")
    };
    let files = files.into_iter().filter(|(path, _)| !is_temporary(path));
    files
        .flat_map(|(_, bytes)| bytes.windows(MARKER_ZNODE_PREFIX.len() + MARKER_DIGITS))
        .filter(|name| name[1] == b'@' && name.starts_with(MARKER_ZNODE_PREFIX.as_bytes()))
        .map(|name| String::from_utf8_lossy(name).into_owned())
        .collect()
}

/// Returns the marker znodes in the files that form a member's current history. A crash after a
/// leader's snapshot was installed can leave older files, which are recognized by their copy in the
/// quarantine.
fn find_current_markers(files: &[(&Path, &[u8])]) -> BTreeSet<String> {
    let has_copy = |path: &Path, bytes: &[u8]| {
        let is_entry = |name: &OsStr| name.as_encoded_bytes().ends_with(b"-snap");
        files.iter().any(|&(copy, content)| {
            copy.iter().any(is_entry) && copy.file_name() == path.file_name() && content == bytes
        })
    };
    let snapshot_zxid = |path: &Path| Some(parse_snapshot_name(path.file_name()?)?.0);
    let live = || files.iter().filter(|(path, _)| !is_quarantined(path));
    let installed = live()
        .filter(|(path, bytes)| !has_copy(path, bytes))
        .filter_map(|(path, _)| snapshot_zxid(path))
        .max();
    let is_replaced = |path: &Path, bytes| {
        let zxid = snapshot_zxid(path).or_else(|| parse_log_name(path.file_name()?));
        zxid < installed && has_copy(path, bytes)
    };
    let current = live().filter(|(path, bytes)| !is_replaced(path, bytes));
    find_markers(current.copied())
}

impl Simulation {
    /// Submits a request to create a marker znode, which is used to detect data loss. Also
    /// increments the version counters that are used to test overflow.
    pub(super) fn create_marker_znode(&mut self) {
        let create = |path, mode| ClientOp::Create {
            path,
            data: String::new(),
            mode,
        };
        let mut ops = vec![create(self.markers.next_path(), ZnodeMode::Persistent)];
        if self.plan.setup.counters.is_some() {
            let child = format!("{NEAR_OVERFLOW_ZNODE_PATH}/child");
            let set = ClientOp::Set {
                path: NEAR_OVERFLOW_ZNODE_PATH.to_owned(),
                data: self.markers.issued.to_string(),
                version: -1,
            };
            let delete = ClientOp::Delete {
                path: child.clone(),
                version: -1,
            };
            let multi = vec![
                create(child.clone(), ZnodeMode::Persistent),
                set.clone(),
                delete,
            ];
            ops.extend([
                create(child, ZnodeMode::PersistentSequential),
                set,
                ClientOp::Multi { ops: multi },
            ]);
        }
        let MarkerZnodeTracker {
            writer, history, ..
        } = &mut self.markers;
        writer.connect_if_idle(&mut self.env);
        for op in ops {
            writer.submit_operation(&mut self.env, history, op);
        }
    }

    /// Runs `change`, a function that modifies data directories. If it deletes the last copy of a
    /// znode that was written to detect data loss, that znode is excluded from the data loss check.
    pub(super) fn modify_files_and_track_lost_markers(&mut self, change: impl FnOnce(&mut Self)) {
        let before = self.stored_markers();
        if let Err(failure) = self.check_markers_stored(&before) {
            self.env.invariants.record_failure(failure);
        }
        change(self);
        let after = self.stored_markers();
        for path in before.difference(&after) {
            self.env
                .invariants
                .exemptions
                .record(Exemption::DeletedMarker);
            self.markers.destroyed.insert(path.clone());
        }
    }

    /// Returns the marker znodes (written to detect data loss) that are present in a member's data
    /// files and whose creation was acknowledged. Quarantined files are excluded.
    pub(super) fn marker_znodes_stored_on_member(&self, node_index: usize) -> BTreeSet<String> {
        let files = self.nodes[node_index].disk.copy_data_files();
        let files = files.iter();
        let files = Vec::from_iter(files.map(|(path, bytes)| (&**path, bytes.stored_prefix())));
        &find_current_markers(&files) & &self.markers.acknowledged_paths()
    }

    pub(super) fn check_markers_exist(&self) -> Result<(), String> {
        self.check_markers_stored(&self.stored_markers())
    }

    /// Checks that no data was lost: the given marker znodes must exist on every server that is
    /// expected to be serving.
    pub(super) fn check_marker_znodes_exist_on_servers(
        &self,
        markers: BTreeSet<String>,
    ) -> Result<(), String> {
        for node_index in self.servers_expected_to_serve() {
            let process = self.nodes[node_index].process.as_ref();
            let tree = process.map(|process| &process.database().tree);
            let is_missing = |path: &&String| tree.is_none_or(|tree| tree.get_node(path).is_none());
            if let Some(path) = markers.iter().find(is_missing) {
                return Err(format!(
                    "P8: server {node_index} does not serve the acknowledged znode {path}"
                ));
            }
        }
        Ok(())
    }

    fn check_markers_stored(&self, stored: &BTreeSet<String>) -> Result<(), String> {
        let is_lost =
            |path: &String| !stored.contains(path) && !self.markers.destroyed.contains(path);
        match self.markers.acknowledged_paths().into_iter().find(is_lost) {
            Some(path) => Err(format!(
                "F1: the acknowledged znode {path} is not in any file"
            )),
            None => Ok(()),
        }
    }

    fn stored_markers(&self) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        for node in &self.nodes {
            node.disk.for_each_data_file(|path, bytes| {
                found.extend(find_markers([(path, bytes.stored_prefix())]));
            });
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &'static str, content: &'static str) -> (&'static Path, &'static [u8]) {
        (Path::new(path), content.as_bytes())
    }

    #[test]
    fn temporary_files_are_not_copies() {
        let files = [
            file("/data/tmp.snapshot.5", "/@marker-0001"),
            file("/data/snapshot.3", "/@marker-0002"),
        ];
        assert_eq!(Vec::from_iter(find_markers(files)), ["/@marker-0002"]);
    }

    #[test]
    fn only_files_replaced_by_a_snapshot_are_left_out_of_the_current_history() {
        let files = [
            file("/data/snapshot.9", ""),
            file("/data/log.1", "/@marker-0001"),
            file("/data/oxkeeper.quarantine/1-snap/log.1", "/@marker-0001"),
            file("/data/log.2", "/@marker-0002"),
            file("/data/oxkeeper.quarantine/1-snap/log.2", "/@marker-0009"),
            file("/data/log.3", "/@marker-0003"),
            file("/data/oxkeeper.quarantine/2-trunc/log.3", "/@marker-0003"),
        ];
        assert_eq!(
            Vec::from_iter(find_current_markers(&files)),
            ["/@marker-0002", "/@marker-0003"]
        );
        // The crash came before the snapshot was installed.
        assert_eq!(find_current_markers(&files[1..]).len(), 3);
    }
}
