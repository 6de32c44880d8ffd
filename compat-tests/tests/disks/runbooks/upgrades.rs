//! Rolling upgrades from an earlier release, rollbacks to it and to Apache, and second upgrades.
//!
//! Invariant: a server that ignores the metadata file leaves it stale, and neither loses data nor
//! fences a healthy member through it.

use std::fs;
use std::net::SocketAddr;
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
    for sid in VOTER_IDS {
        let id = cluster.data_dirs(sid).data.join("oxkeeper.ensemble");
        wait_for("the cluster ID", || id.exists().then_some(()));
    }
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
        let metadata = cluster.data_dirs(sid).data.join(METADATA_FILE);
        assert!(metadata.exists(), "server {sid} has not migrated");
    }
    rolling_restart(&mut cluster, [3, 1, 2], rollback, batches)?;
    rolling_restart(&mut cluster, [2, 3, 1], ServerVersion::Current, batches)?;
    cluster.restart(&VOTER_IDS)?;
    assert_all_data_served(&mut cluster);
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
    let has_metadata = |&sid: &ServerId| cluster.data_dirs(sid).data.join(METADATA_FILE).exists();
    let release_uses_metadata = VOTER_IDS.iter().any(has_metadata);
    rolling_restart(
        &mut cluster,
        VOTER_IDS,
        ServerVersion::Current,
        &mut ('b'..),
    )?;
    cluster.stop(&VOTER_IDS);
    for sid in VOTER_IDS {
        let dirs = cluster.data_dirs(sid);
        let metadata = fs::read(dirs.data.join(METADATA_FILE)).expect("read the metadata");
        match rollback {
            ServerVersion::Apache => {
                dirs.remove_logs();
                dirs.remove_snapshots();
            }
            _ if release_uses_metadata => dirs.remove_all(),
            _ => {
                dirs.remove_all();
                fs::create_dir(&dirs.data).expect("create a directory");
                fs::write(dirs.data.join(METADATA_FILE), metadata).expect("write the metadata");
            }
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
