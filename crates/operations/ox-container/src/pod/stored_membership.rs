//! Persists the membership on a pod's volume. The server's own configuration files are in memory,
//! because they contain passwords.
//!
//! Invariant: the membership is stored in `version-2`, so a restore discards it with the old data.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ox_proto::{EnsembleConfig, path};
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::state::RebuiltState;

use super::membership::Membership;
use crate::bitnami::ServerPaths;
use crate::failure::{StartupError, io_error_context};
use crate::files::{self, PUBLIC_FILE_MODE};

/// Contains `stage <number> size <size> version <hexadecimal version>`, and optionally
/// [`RESTORED_SUFFIX`].
const MEMBERSHIP_FILE: &str = "version-2/oxkeeper.membership";

const RESTORED_SUFFIX: &str = " restored";

/// Contains `stage <number> size <size>`. It survives a restore, and is the only file that Oxkeeper
/// 0.1 reads and writes. Pods of that release adopt the highest stage among them.
pub(super) const SIZE_FILE: &str = "oxkeeper.members";

/// The start of 2026, in Unix time.
const STAGE_EPOCH: Duration = Duration::from_secs(1_767_225_600);

pub(super) struct MembershipStore {
    data_dir: PathBuf,
    membership: Membership,
    is_restored: bool,
    stage: u32,
    /// Whether the files contain `membership`.
    is_stored: bool,
    /// Whether the pod acts as if it had no membership, without changing the files.
    is_suspended: bool,
}

impl MembershipStore {
    /// Determines the membership with which a pod starts. Writes nothing.
    pub(super) fn open(
        paths: &ServerPaths,
        ordinal: u8,
        desired_size: u8,
    ) -> Result<Self, StartupError> {
        let sized = read_file(&paths.data.join(SIZE_FILE), parse_stage_and_size)?;
        let stored = read_file(&paths.data.join(MEMBERSHIP_FILE), parse_membership)?;
        // A higher stage means that the ensemble was scaled after a rollback.
        let stored = stored.filter(|(stage, ..)| sized.is_none_or(|(other, _)| other <= *stage));
        let (membership, is_restored) = match stored {
            Some((_, membership, is_restored)) => (membership, is_restored),
            None if files::has_data(&paths.data) => {
                // The server itself reports unreadable data.
                let data = DataDirListing::open(&paths.data, paths.data_log.as_deref()).ok();
                let membership = Membership {
                    version: data.as_ref().and_then(read_config_version).unwrap_or(0),
                    size: sized.map_or(desired_size, |(_, size)| size),
                };
                (
                    membership,
                    data.is_some_and(|it| it.is_unused_since_restore()),
                )
            }
            None if ordinal == 0 => (Membership::bootstrap(desired_size), false),
            None => (Membership::UNKNOWN, false),
        };
        let stage = stored.map(|(stage, ..)| stage);
        let other_stage = sized.map(|(stage, _)| stage);
        Ok(Self {
            data_dir: paths.data.clone(),
            membership,
            is_restored,
            stage: stage.or(other_stage).unwrap_or(0),
            is_stored: stage.is_some() && stage == other_stage,
            is_suspended: false,
        })
    }

    /// Returns the membership to act on.
    pub(super) fn membership(&self) -> Membership {
        if self.is_suspended {
            Membership::UNKNOWN
        } else {
            self.membership
        }
    }

    /// Returns the membership on the volume, even if it is suspended.
    pub(super) fn on_volume(&self) -> Membership {
        self.membership
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.is_suspended
    }

    pub(super) fn set_suspended(&mut self, is_suspended: bool) {
        self.is_suspended = is_suspended;
    }

    /// Returns whether the version comes from a restored backup. The retained volume of a removed
    /// pod may then have a higher one.
    pub(super) fn is_restored(&self) -> bool {
        self.is_restored && !self.is_suspended
    }

    /// Writes the membership with which a server starts, unless it is suspended.
    pub(super) fn persist(&mut self) -> Result<(), StartupError> {
        if self.is_suspended {
            Ok(())
        } else {
            self.store(self.membership)
        }
    }

    /// Writes `membership` durably, unless it is already stored, and ends a suspension.
    pub(super) fn store(&mut self, membership: Membership) -> Result<(), StartupError> {
        self.is_suspended = false;
        if self.is_stored && membership == self.membership {
            return Ok(());
        }
        // Stages are timestamps, so that they are comparable between pods.
        let elapsed = SystemTime::now().duration_since(UNIX_EPOCH + STAGE_EPOCH);
        let now = u32::try_from(elapsed.unwrap_or_default().as_secs()).unwrap_or(0);
        let stage = now.max(self.stage.saturating_add(1));
        let Membership { version, size } = membership;
        let file = self.data_dir.join(MEMBERSHIP_FILE);
        let dir = file.with_file_name("");
        fs::create_dir_all(&dir).map_err(io_error_context("create", &dir))?;
        let line = format!("stage {stage} size {size}");
        let is_restored = self.is_restored
            && version == self.membership.version
            && membership != Membership::UNKNOWN;
        let suffix = if is_restored { RESTORED_SUFFIX } else { "" };
        let text = format!("{line} version {version:x}{suffix}\n");
        files::write_atomic(&file, &text, PUBLIC_FILE_MODE)?;
        if membership != Membership::UNKNOWN {
            let file = self.data_dir.join(SIZE_FILE);
            files::write_atomic(&file, &format!("{line}\n"), PUBLIC_FILE_MODE)?;
        }
        (self.membership, self.stage, self.is_stored) = (membership, stage, true);
        self.is_restored = is_restored;
        Ok(())
    }
}

fn read_file<T>(file: &Path, parse: fn(&str) -> Option<T>) -> Result<Option<T>, StartupError> {
    let corrupt = || {
        StartupError::Invalid(format!(
            "{} is corrupt: delete it while replicaCount equals the number of members",
            file.display()
        ))
    };
    let text = files::read_if_exists(file)?;
    text.map(|text| parse(text.trim()).ok_or_else(corrupt))
        .transpose()
}

fn parse_stage_and_size(text: &str) -> Option<(u32, u8)> {
    let (stage, size) = text.strip_prefix("stage ")?.split_once(" size ")?;
    Some((stage.parse().ok()?, size.parse().ok()?))
}

fn parse_membership(text: &str) -> Option<(u32, Membership, bool)> {
    let restored = text.strip_suffix(RESTORED_SUFFIX);
    let (rest, version) = restored.unwrap_or(text).split_once(" version ")?;
    let (stage, size) = parse_stage_and_size(rest)?;
    let version = i64::from_str_radix(version, 16).ok()?;
    Some((stage, Membership { version, size }, restored.is_some()))
}

/// Returns the version in `/zookeeper/config`, if there is one.
///
/// Restored or migrated data may list the members of another ensemble, which the server could
/// treat as a pending reconfiguration if its own version were lower.
fn read_config_version(directory: &DataDirListing) -> Option<i64> {
    let state = RebuiltState::load_directory_best_effort(directory).ok()?;
    let node = state.tree.get_node(path::CONFIG_PATH)?;
    let config = EnsembleConfig::parse(std::str::from_utf8(node.data()?).ok()?);
    Some(config.ok()?.version)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths_in(root: &tempfile::TempDir) -> ServerPaths {
        ServerPaths {
            conf: root.path().into(),
            data: root.path().into(),
            data_log: None,
        }
    }

    #[test]
    fn only_pod_0_bootstraps_an_ensemble() {
        let root = tempfile::tempdir().unwrap();
        let open = |ordinal| MembershipStore::open(&paths_in(&root), ordinal, 3).unwrap();
        assert_eq!(open(0).membership(), Membership::bootstrap(3));
        assert_eq!(open(1).membership(), Membership::UNKNOWN);

        // Data from a leader does not make a joining pod a member.
        open(1).store(Membership::UNKNOWN).unwrap();
        fs::write(root.path().join("version-2/snapshot.0"), "").unwrap();
        assert_eq!(open(1).membership(), Membership::UNKNOWN);
    }

    #[test]
    fn restored_membership_is_marked_until_its_version_changes() {
        let root = tempfile::tempdir().unwrap();
        let open = || MembershipStore::open(&paths_in(&root), 1, 3).unwrap();
        fs::create_dir(root.path().join("version-2")).unwrap();
        fs::write(root.path().join("version-2/snapshot.0"), "").unwrap();
        assert!(!open().is_restored());

        let marker = root.path().join("version-2/oxkeeper.restored");
        fs::write(&marker, "0x0\n").unwrap();
        let mut store = open();
        store.store(store.membership()).unwrap();
        // The server deletes the marker when it starts.
        fs::remove_file(marker).unwrap();
        assert!(store.is_restored() && open().is_restored());

        let (version, size) = (0x2_0000_0001, 3);
        store.store(Membership { version, size }).unwrap();
        assert!(!store.is_restored() && !open().is_restored());
    }

    #[test]
    fn suspended_membership_stays_on_the_volume() {
        let root = tempfile::tempdir().unwrap();
        let open = || MembershipStore::open(&paths_in(&root), 1, 3).unwrap();
        let mut store = open();
        store.store(Membership::bootstrap(3)).unwrap();
        store.set_suspended(true);
        store.persist().unwrap();
        assert_eq!(store.membership(), Membership::UNKNOWN);
        assert_eq!(open().membership(), Membership::bootstrap(3));

        store.store(Membership::bootstrap(3)).unwrap();
        assert_eq!(store.membership(), Membership::bootstrap(3));
    }

    #[test]
    fn discarded_membership_does_not_return() {
        let root = tempfile::tempdir().unwrap();
        let open = || MembershipStore::open(&paths_in(&root), 1, 3).unwrap();
        fs::create_dir(root.path().join("version-2")).unwrap();
        fs::write(root.path().join("version-2/snapshot.0"), "").unwrap();
        fs::write(root.path().join("version-2/oxkeeper.restored"), "0x0\n").unwrap();
        fs::write(root.path().join(SIZE_FILE), "stage 7 size 3\n").unwrap();
        open().store(Membership::UNKNOWN).unwrap();
        assert_eq!(open().membership(), Membership::UNKNOWN);
        assert!(!open().is_restored());
    }

    #[test]
    fn scaling_by_the_previous_release_replaces_the_stored_membership() {
        let root = tempfile::tempdir().unwrap();
        let open = || MembershipStore::open(&paths_in(&root), 1, 7);
        let membership = Membership {
            version: 0x1_0000_000a,
            size: 3,
        };
        open().unwrap().store(membership).unwrap();
        fs::write(root.path().join("version-2/snapshot.0"), "").unwrap();
        assert_eq!(open().unwrap().membership(), membership);

        let file = root.path().join(SIZE_FILE);
        let (stage, size) = read_file(&file, parse_stage_and_size).unwrap().unwrap();
        assert_eq!(size, 3);
        fs::write(&file, format!("stage {} size 4\n", stage + 1)).unwrap();
        assert_eq!(open().unwrap().membership().size, 4);

        fs::write(&file, "stage 1 size").unwrap();
        let error = open().err().unwrap().to_string();
        assert!(error.contains("oxkeeper.members is corrupt"), "{error}");
    }
}
