//! Rolling upgrades from an earlier release, rollbacks to it and to Apache, and second upgrades.
//!
//! Invariant: a server that ignores the metadata file leaves it stale, and neither loses data nor
//! fences a healthy member through it.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Instant;

use compat_tests::ensemble::{DIGEST_MISMATCH_MESSAGE, ServerId, wait_for};
use compat_tests::load::{WriterProgress, assert_all_writes_present};
use compat_tests::server::{ServerKind, oxkeeper_binary, released_binary};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::{Client, op, path_body};

use super::cluster::{RunbookCluster, VOTER_IDS};
use super::files::{DataDirs, remove_dir};
use super::verdict::assert_served_data;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "upgrade::under_load_with_the_leader_first" => check_upgrade_under_load(0),
        "upgrade::under_load_with_the_leader_last" => check_upgrade_under_load(2),
        "upgrade::rolling_with_rollback_to_the_release" => {
            check_upgrade_and_rollback(ServerVersion::Released)
        },
        "upgrade::rolling_with_rollback_to_apache" => {
            check_upgrade_and_rollback(ServerVersion::Apache)
        },
        "upgrade::restore_by_the_release_then_rollback" => {
            check_restore_and_rollback(&released_binary()?)
        },
        "upgrade::restore_by_this_build_then_rollback" => {
            check_restore_and_rollback(&oxkeeper_binary())
        },
        "upgrade::after_the_release_replaced_the_data" => {
            check_reset_after_rollback(ServerVersion::Released)
        },
        "upgrade::after_apache_replaced_the_data" => {
            check_reset_after_rollback(ServerVersion::Apache)
        },
        "upgrade::the_release_does_not_vote_with_corrupt_metadata" => {
            check_fenced_member_rollback(|dirs| {
                fs::write(dirs.data.join(METADATA_FILE), "corrupt").expect("write the file")
            })
        },
        "upgrade::the_release_does_not_vote_after_lost_logs" => {
            check_fenced_member_rollback(|dirs| remove_dir(&dirs.logs))
        },
    ]
}

/// The number of writes that one session of the background load sends.
const WRITES_PER_SESSION: usize = 100;

const METADATA_FILE: &str = "oxkeeper.meta";

#[derive(Clone, Copy)]
enum ServerVersion {
    Released,
    Current,
    Apache,
}

/// Sets the server version that these members will run after their next start.
fn install_version(
    cluster: &mut RunbookCluster,
    members: &[ServerId],
    version: ServerVersion,
) -> Result<(), SkipReason> {
    let (kind, binary) = match version {
        ServerVersion::Released => (ServerKind::Oxkeeper, released_binary()?),
        ServerVersion::Current => (ServerKind::Oxkeeper, oxkeeper_binary()),
        ServerVersion::Apache => (ServerKind::reference(), oxkeeper_binary()),
    };
    for &sid in members {
        cluster.ensemble.set_kind(sid, kind);
        cluster
            .ensemble
            .update_setup(sid, |it| it.with_binary(&binary));
    }
    Ok(())
}

/// Starts an ensemble on the previous Oxkeeper release, writes the first batch of znodes (`a`), and
/// waits until a cluster ID is assigned.
fn start_previous_release_ensemble() -> Result<RunbookCluster, SkipReason> {
    let mut cluster = RunbookCluster::new(ServerKind::Oxkeeper, VOTER_IDS.len(), true);
    cluster.ensemble.set_config_on_all("snapCount", "30");
    install_version(&mut cluster, &VOTER_IDS, ServerVersion::Released)?;
    cluster.start(&VOTER_IDS)?;
    cluster.write('a');
    cluster.ensemble.wait_for_cluster_id();
    Ok(cluster)
}

/// Restarts the members one at a time on the given version, and writes a batch of znodes while each
/// is down.
fn rolling_restart(
    cluster: &mut RunbookCluster,
    order: [ServerId; 3],
    version: ServerVersion,
    batches: &mut impl Iterator<Item = char>,
) -> Result<(), SkipReason> {
    for (sid, batch) in order.into_iter().zip(batches) {
        cluster.stop(&[sid]);
        cluster.write(batch);
        install_version(cluster, &[sid], version)?;
        cluster.start_serving(&[sid])?;
        assert_all_data_served(cluster);
    }
    Ok(())
}

#[track_caller]
fn assert_all_data_served(cluster: &mut RunbookCluster) {
    let everything = cluster.batch_letters(&cluster.acknowledged);
    assert_served_data(cluster, &[everything.as_str(); 3].join(" "), "upgrade");
}

fn check_upgrade_and_rollback(rollback: ServerVersion) -> Result<(), SkipReason> {
    let mut cluster = start_previous_release_ensemble()?;
    let batches = &mut ('b'..);
    rolling_restart(&mut cluster, [1, 2, 3], ServerVersion::Current, batches)?;
    for sid in VOTER_IDS {
        assert_only_current_metadata(&cluster, sid);
    }
    rolling_restart(&mut cluster, [3, 1, 2], rollback, batches)?;
    rolling_restart(&mut cluster, [2, 3, 1], ServerVersion::Current, batches)?;
    cluster.restart(&VOTER_IDS)?;
    assert_all_data_served(&mut cluster);
    Ok(())
}

#[track_caller]
fn assert_only_current_metadata(cluster: &RunbookCluster, sid: ServerId) {
    let dir = cluster.data_dirs(sid).data;
    assert!(dir.join(METADATA_FILE).exists(), "server {sid}");
    for name in ["ensemble", "incomplete", "repairing", "restored"] {
        let path = dir.join(format!("oxkeeper.{name}"));
        assert!(!path.exists(), "{}", path.display());
    }
}

/// Returns the cluster ID, which all members must report.
#[track_caller]
fn read_cluster_id(cluster: &RunbookCluster) -> String {
    let [first, second, third] = VOTER_IDS.map(|sid| {
        let mntr = cluster.ensemble.send_four_letter_word(sid, "mntr");
        let line = mntr.lines().find(|line| line.starts_with("zk_cluster_id"));
        line.expect("a cluster ID").to_owned()
    });
    assert_eq!([&second, &third], [&first; 2]);
    first
}

/// Backs up and restores with the binary `tool`, then starts, writes, restarts and rolls back. A
/// leftover file of the restore would change the cluster ID again, or fence a member.
fn check_restore_and_rollback(tool: &Path) -> Result<(), SkipReason> {
    let mut cluster = start_previous_release_ensemble()?;
    let original = read_cluster_id(&cluster);
    cluster.stop(&VOTER_IDS);
    let backup = cluster.ensemble.home_dir(1).join("backup.tar");
    let run = |command: &mut Command| {
        let output = command.output().expect("run the binary");
        assert!(output.status.success(), "{output:?}");
    };
    let dirs = cluster.data_dirs(1);
    let parent = |dir: &Path| dir.parent().expect("a parent").to_owned();
    run(Command::new(tool)
        .arg("backup")
        .args([&parent(&dirs.data), &backup])
        .arg("--data-log-dir")
        .arg(parent(&dirs.logs)));
    for sid in VOTER_IDS {
        let dirs = cluster.data_dirs(sid);
        dirs.remove_all();
        run(Command::new(tool)
            .arg("restore")
            .arg(&backup)
            .arg("--to")
            .arg(parent(&dirs.data)));
    }

    install_version(&mut cluster, &VOTER_IDS, ServerVersion::Current)?;
    cluster.start(&VOTER_IDS)?;
    cluster.write('b');
    let restored = read_cluster_id(&cluster);
    assert_ne!(restored, original);
    cluster.restart(&VOTER_IDS)?;
    assert_all_data_served(&mut cluster);
    for sid in VOTER_IDS {
        assert_only_current_metadata(&cluster, sid);
    }
    let batches = &mut ('c'..);
    for version in [ServerVersion::Released, ServerVersion::Current] {
        rolling_restart(&mut cluster, VOTER_IDS, version, batches)?;
        assert_eq!(read_cluster_id(&cluster), restored);
    }
    Ok(())
}

/// Upgrades, rolls back and upgrades again while clients write through every running member. In each
/// round, `followers_first` followers are restarted before the leader.
fn check_upgrade_under_load(followers_first: usize) -> Result<(), SkipReason> {
    use ServerVersion::{Current, Released};
    let mut cluster = RunbookCluster::new(ServerKind::Oxkeeper, VOTER_IDS.len(), true);
    cluster.ensemble.set_config_on_all("snapCount", "1000");
    install_version(&mut cluster, &VOTER_IDS, Released)?;
    cluster.start_serving(&VOTER_IDS)?;
    let addresses = VOTER_IDS.map(|sid| cluster.ensemble.client_address(sid));
    let (load, mut writers) = (start_load(addresses), Vec::new());
    for version in [Current, Released, Current] {
        let mut order = cluster.ensemble.learner_ids();
        order.insert(followers_first, cluster.ensemble.wait_for_leader());
        for sid in order {
            cluster.stop(&[sid]);
            writers.extend(wait_for_writes(&load, 2));
            install_version(&mut cluster, &[sid], version)?;
            cluster.start_serving(&[sid])?;
            writers.extend(wait_for_writes(&load, 3));
        }
        for address in addresses {
            let mut client = Client::resume_session(address, 0, 120_000).expect("open a session");
            client.call(op::SYNC, &path_body("/"));
            assert_all_writes_present(&mut client, &writers);
            client.close();
        }
    }
    for sid in VOTER_IDS {
        let log = cluster.ensemble.read_log(sid);
        assert!(!log.contains(DIGEST_MISMATCH_MESSAGE), "{log}");
    }
    Ok(())
}

/// Writes through all members concurrently until the receiver is dropped.
///
/// Each group of sessions waits for the previous one. The releases may be built with different
/// optimization levels, and a quorum of the faster one would otherwise leave the third member behind.
fn start_load(addresses: [SocketAddr; 3]) -> Receiver<[WriterProgress; 3]> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut run_id = 0;
        loop {
            let sessions = addresses.map(|address| {
                run_id += 1;
                thread::spawn(move || {
                    WriterProgress::write_sequentially(address, run_id, WRITES_PER_SESSION)
                })
            });
            let group = sessions.map(|it| it.join().expect("no write is rejected"));
            if sender.send(group).is_err() {
                return;
            }
        }
    });
    receiver
}

/// Waits until a group of sessions completes its writes on `members` members. Returns all sessions
/// that have ended since the previous call.
fn wait_for_writes(load: &Receiver<[WriterProgress; 3]>, members: usize) -> Vec<WriterProgress> {
    let mut writers: Vec<_> = load.try_iter().flatten().collect();
    wait_for("writes through every running member", || {
        let group = load.recv().expect("the load is running");
        let is_complete = |it: &&WriterProgress| it.acknowledged_count() == WRITES_PER_SESSION;
        let completed = group.iter().filter(is_complete).count();
        writers.extend(group);
        (completed == members).then_some(())
    });
    writers
}

/// Tests rolling back to an older server version, wiping the data with that version's procedure,
/// and upgrading again. A version that ignores the metadata file leaves it behind, and it then refers
/// to transactions that the new data does not contain.
fn check_reset_after_rollback(rollback: ServerVersion) -> Result<(), SkipReason> {
    let mut cluster = start_previous_release_ensemble()?;
    rolling_restart(
        &mut cluster,
        VOTER_IDS,
        ServerVersion::Current,
        &mut ('b'..),
    )?;
    cluster.stop(&VOTER_IDS);
    for sid in VOTER_IDS {
        let dirs = cluster.data_dirs(sid);
        match rollback {
            ServerVersion::Apache => {
                dirs.remove_logs();
                dirs.remove_snapshots();
            }
            _ => dirs.remove_all(),
        }
    }
    install_version(&mut cluster, &VOTER_IDS, rollback)?;
    cluster.acknowledged.clear();
    cluster.start(&VOTER_IDS)?;
    cluster.write('n');
    rolling_restart(
        &mut cluster,
        VOTER_IDS,
        ServerVersion::Current,
        &mut ('o'..),
    )?;
    cluster.restart(&VOTER_IDS)?;
    assert_all_data_served(&mut cluster);
    Ok(())
}

/// Tests rolling back member 1 to the previous release after it has been fenced (barred from voting
/// and serving) for losing data. Member 1 must not form a quorum with member 2, which missed the
/// latest writes. Once the previous release has repaired member 1, its stale metadata file must not
/// cause it to be fenced again.
fn check_fenced_member_rollback(corrupt_data: fn(&DataDirs)) -> Result<(), SkipReason> {
    let mut cluster = start_previous_release_ensemble()?;
    rolling_restart(
        &mut cluster,
        VOTER_IDS,
        ServerVersion::Current,
        &mut ('b'..),
    )?;
    let started = Instant::now();
    cluster.restart(&VOTER_IDS)?;
    let election = started.elapsed();
    cluster.stop(&[2]);
    cluster.write('e');
    cluster.kill(&[1, 3]);
    corrupt_data(&cluster.data_dirs(1));
    cluster.start(&[1])?;
    wait_for("the refusal", || {
        cluster.has_logged_recover_command(1).then_some(())
    });
    cluster.stop(&[1]);

    install_version(&mut cluster, &VOTER_IDS, ServerVersion::Released)?;
    cluster.start(&[1, 2])?;
    let has_quorum = cluster.poll(5 * election, |it| it.is_serving(1) || it.is_serving(2));
    assert!(!has_quorum, "the release votes with a fenced directory");
    cluster.stop(&[1]);
    cluster.start_serving(&[3])?;
    cluster.start_with_options(&[1], &["--repair-from-peers"])?;
    assert_all_data_served(&mut cluster);

    // Member 1 is needed for the quorum, so it cannot hide a fence by repairing itself again.
    cluster.stop(&VOTER_IDS);
    install_version(&mut cluster, &VOTER_IDS, ServerVersion::Current)?;
    cluster.start_serving(&[1, 2])?;
    cluster.start(&[3])?;
    assert_all_data_served(&mut cluster);
    Ok(())
}
