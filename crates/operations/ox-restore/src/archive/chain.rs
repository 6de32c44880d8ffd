//! Checks that backups form an unbroken chain.
//!
//! Invariant: several backups are restored together only if none between them is missing. A new
//! epoch can start after any transaction, so the zxids alone do not always reveal a gap.

use std::path::{Path, PathBuf};

use ox_proto::Zxid;

use super::manifest::{BackupManifest, InvalidBackup};

/// The reason a set of backups cannot be restored together.
#[derive(Debug, thiserror::Error)]
pub enum BrokenChain {
    #[error(transparent)]
    Backup(#[from] InvalidBackup),
    #[error(
        "{} is an incremental backup that starts after {after}, but no other backup ends at \
         that zxid: add the missing backup, or omit this one", path.display()
    )]
    Missing { path: PathBuf, after: Zxid },
    #[error(
        "{} and {} come from ensembles with no member in common: all backups must come from the \
         same ensemble",
        one.display(), other.display()
    )]
    DifferentEnsembles { one: PathBuf, other: PathBuf },
}

/// Checks that each incremental backup continues from another backup, and returns the last zxid of
/// the chain.
pub fn check_chain<'a>(backups: impl Iterator<Item = &'a Path>) -> Result<Zxid, BrokenChain> {
    let mut found = Vec::new();
    let mut known: Option<(&Path, Vec<String>)> = None;
    for path in backups {
        let manifest = BackupManifest::read(path)?;
        if let Some((one, members)) = &known
            && are_disjoint(members, &manifest.members)
        {
            return Err(BrokenChain::DifferentEnsembles {
                one: one.to_path_buf(),
                other: path.to_path_buf(),
            });
        }
        if !manifest.members.is_empty() {
            known = Some((path, manifest.members.clone()));
        }
        found.push((manifest.base_zxid(), manifest.last_zxid(), path));
    }
    match find_gap(&mut found) {
        Some((path, after)) => Err(BrokenChain::Missing {
            path: path.to_path_buf(),
            after,
        }),
        None => Ok(found
            .iter()
            .map(|(_, zxid, _)| *zxid)
            .max()
            .unwrap_or_default()),
    }
}

/// Returns whether two ensemble member lists have no member in common. Returns `false` if either
/// list is empty, as it is for a standalone server.
fn are_disjoint(left: &[String], right: &[String]) -> bool {
    !left.is_empty() && !right.is_empty() && !left.iter().any(|member| right.contains(member))
}

/// Returns the first backup whose predecessor is missing, and the zxid it continues from. Each
/// tuple holds the base zxid (for an incremental backup), the last zxid and the backup's name.
fn find_gap<P: Copy>(backups: &mut [(Option<Zxid>, Zxid, P)]) -> Option<(P, Zxid)> {
    backups.sort_by_key(|&(after, zxid, _)| (after.unwrap_or(zxid), after.is_some(), zxid));
    let mut reached = None;
    for &mut (after, zxid, backup) in backups {
        if let Some(after) = after.filter(|after| reached < Some(*after)) {
            return Some((backup, after));
        }
        reached = reached.max(Some(zxid));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ensembles_with_a_common_member_are_not_disjoint() {
        let members = |hosts: &[&str]| -> Vec<String> {
            let lines = hosts
                .iter()
                .map(|host| format!("server.1={host}:2888:3888"));
            lines.collect()
        };
        let one = members(&["a", "b"]);
        assert!(are_disjoint(&one, &members(&["c", "d"])));
        assert!(!are_disjoint(&one, &members(&["b", "c"])));
        assert!(!are_disjoint(&one, &[]) && !are_disjoint(&[], &one));
    }

    #[test]
    fn missing_backup_in_chain_is_detected() {
        let full = |zxid| (None, Zxid(zxid), zxid);
        let since = |after, zxid| (Some(Zxid(after)), Zxid(zxid), zxid);
        for (mut backups, wanted) in [
            (vec![full(10)], None),
            (vec![since(20, 30), full(10), since(10, 20)], None),
            (vec![full(10), since(20, 30)], Some((30, Zxid(20)))),
            (vec![since(10, 20)], Some((20, Zxid(10)))),
            (vec![full(10), full(20), since(20, 30)], None),
            (vec![full(10), since(10, 25), since(20, 30)], None),
        ] {
            assert_eq!(find_gap(&mut backups), wanted, "{backups:?}");
        }
    }
}
