//! Replaces the members of an aged ensemble, and compares the result with a restart of Apache.
//!
//! Apache runs on the copy only if Oxkeeper's result is imperfect, because a JVM is expensive.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use compat_tests::ensemble::{ENSEMBLE_TIMEOUT, ServerId};
use compat_tests::programs::assert_succeeds;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::txnlog::files_by_zxid;

use super::cluster::{AgedCluster, PARENTS};

/// A member's role can outlive its leader, so the first write after an election may fail.
const MAX_ROUNDS: usize = 3;

#[derive(Debug, Default, PartialEq, Eq)]
struct Shortfall {
    /// The members that do not accept a write.
    down: BTreeSet<ServerId>,
    /// The number of acknowledged znodes that a restarted member lacks, at most.
    missing_znodes: usize,
}

pub(super) fn replace_all_at_once(cluster: &mut AgedCluster) -> Result<(), SkipReason> {
    for sid in cluster.ensemble.server_ids() {
        cluster.kill(sid);
    }
    cluster.cut(std::iter::empty());
    let members = cluster.configured_members();
    replace(cluster, &members)?;
    assert_no_file_is_lost(cluster);
    Ok(())
}

/// Replaces the leader last, as the migration page says.
pub(super) fn replace_one_by_one(cluster: &mut AgedCluster) -> Result<(), SkipReason> {
    let mut left = cluster.configured_members();
    while !left.is_empty() {
        let leader = cluster.ensemble.find_leader();
        let sid = left.remove(left.iter().position(|&it| Some(it) != leader).unwrap_or(0));
        cluster.ensemble.stop(sid);
        if cluster.configured_members().contains(&sid) && !replace(cluster, &[sid])? {
            break;
        }
    }
    assert_no_file_is_lost(cluster);
    Ok(())
}

/// Starts stopped members as Oxkeeper, and fails if Apache does better. Returns whether the result is
/// perfect.
fn replace(cluster: &mut AgedCluster, members: &[ServerId]) -> Result<bool, SkipReason> {
    for &sid in members {
        copy_dir(cluster.ensemble.home_dir(sid), &saved_home(cluster, sid));
    }
    let acknowledged = cluster.acknowledged.clone();
    let ours = start_and_observe(cluster, members, ServerKind::Oxkeeper)?;
    if ours == Shortfall::default() {
        return Ok(true);
    }
    assert_no_file_is_lost(cluster);
    for &sid in members {
        cluster.kill(sid);
        let home = cluster.ensemble.home_dir(sid);
        ox_launch::print_log_tail(&home.join("server.log"));
        fs::remove_dir_all(home).expect("delete the directory");
        copy_dir(&saved_home(cluster, sid), home);
    }
    cluster.acknowledged = acknowledged;
    let theirs = start_and_observe(cluster, members, ServerKind::Apache(cluster.version))?;
    let summary = format!("Oxkeeper: {ours:?}; Apache: {theirs:?}");
    // A member that is down lacks every znode.
    let has_lost_more = ours.missing_znodes > theirs.missing_znodes
        && members.iter().any(|sid| !theirs.down.contains(sid));
    assert!(
        ours.down.is_subset(&theirs.down) && !has_lost_more,
        "{summary}"
    );
    print_line(format!("   no worse than Apache. {summary}"));
    Ok(false)
}

fn start_and_observe(
    cluster: &mut AgedCluster,
    members: &[ServerId],
    kind: ServerKind,
) -> Result<Shortfall, SkipReason> {
    for &sid in members {
        cluster.ensemble.start_as(sid, kind)?;
    }
    let everyone = cluster.ensemble.active_members();
    let mut shortfall = Shortfall {
        down: cluster.configured_members().into_iter().collect(),
        missing_znodes: 0,
    };
    for _ in 0..MAX_ROUNDS {
        let serving = cluster.wait_until_serving(&everyone, ENSEMBLE_TIMEOUT);
        for &sid in &serving {
            if !shortfall.down.contains(&sid) || !cluster.write(sid, 4) {
                continue;
            }
            shortfall.down.remove(&sid);
            if members.contains(&sid) {
                shortfall.missing_znodes =
                    shortfall.missing_znodes.max(count_missing(cluster, sid));
            }
        }
        if !serving.iter().any(|sid| shortfall.down.contains(sid)) {
            break;
        }
    }
    Ok(shortfall)
}

fn count_missing(cluster: &AgedCluster, sid: ServerId) -> usize {
    let mut client = cluster.connect(sid, 30_000).expect("a session");
    let mut missing = cluster.acknowledged.clone();
    for parent in PARENTS {
        for name in client.get_children(parent) {
            missing.remove(&format!("{parent}/{name}"));
        }
    }
    client.close();
    missing.len()
}

/// Asserts that each snapshot and each log with a record is still in place, or in quarantine.
fn assert_no_file_is_lost(cluster: &AgedCluster) {
    for sid in cluster.ensemble.server_ids() {
        let (saved, data) = (
            saved_home(cluster, sid).join("data/version-2"),
            cluster.ensemble.data_dir(sid),
        );
        if !saved.exists() {
            continue;
        }
        let entries = fs::read_dir(data.join("oxkeeper.quarantine"))
            .into_iter()
            .flatten();
        let entries = entries
            .flatten()
            .map(|entry| entry.path().join("version-2"));
        let places: Vec<_> = entries.chain([data]).collect();
        for (_, file) in ["log.", "snapshot."]
            .iter()
            .flat_map(|it| files_by_zxid(&saved, it))
        {
            let name = file.file_name().expect("the file has a name");
            let is_kept = places.iter().any(|place| place.join(name).exists());
            assert!(
                is_kept || is_empty(&file),
                "server {sid} has deleted {name:?}"
            );
        }
    }
}

fn is_empty(file: &Path) -> bool {
    const HEADER_BYTES: usize = 16;
    let bytes = fs::read(file).expect("read the file");
    bytes.iter().skip(HEADER_BYTES).all(|&byte| byte == 0)
}

fn saved_home(cluster: &AgedCluster, sid: ServerId) -> PathBuf {
    cluster.ensemble.home_dir(sid).with_extension("saved")
}

fn copy_dir(from: &Path, to: &Path) {
    assert_succeeds(Command::new("cp").arg("-a").arg(from).arg(to));
}
