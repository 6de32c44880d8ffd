//! The procedures of `compat-tests/results.md`, which cites their sources, and the accidents of
//! `docs/internals/reliability.md` and `docs/operating/operator-mistakes.md`. Every member has a
//! dataLogDir.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use compat_tests::cache;
use compat_tests::ensemble::{ENSEMBLE_TIMEOUT, ServerId, wait_for};
use compat_tests::http::{loopback_address, run_curl};
use compat_tests::ports::ReservedPort;
use compat_tests::programs::{assert_succeeds, java_command};
use compat_tests::server::{ServerKind, oxkeeper_binary};
use compat_tests::suite::SkipReason;

use super::cluster::{RunbookCluster, VOTER_IDS};
use super::files::{DataDirs, copy_dir, list_dir, remove_dir, remove_files};
use super::verdict::{ExpectedRefusal, OxkeeperResult, RunbookProcedure};

type StepResult = Result<(), SkipReason>;

/// The member list for procedures that run on a standalone server. It contains a single server ID.
const STANDALONE_MEMBER: [ServerId; 1] = [1];

/// Defines an operator procedure and its expected result on Apache ZooKeeper. The same result is
/// expected on Oxkeeper unless it is overridden.
const fn new_procedure(
    name: &'static str,
    steps: fn(&mut RunbookCluster) -> StepResult,
    expected_on_apache: &'static str,
) -> RunbookProcedure {
    RunbookProcedure {
        name,
        steps,
        written: None,
        apache: expected_on_apache,
        oxkeeper: OxkeeperResult::Same,
    }
}

impl RunbookProcedure {
    const fn after_writing(mut self, batches: &'static str) -> Self {
        self.written = Some(batches);
        self
    }

    const fn expect_no_data_loss(mut self, expected_batches: &'static str) -> Self {
        self.oxkeeper = OxkeeperResult::Complete(expected_batches);
        self
    }

    const fn expect_refusal(
        mut self,
        expected_batches: &'static str,
        recovery_source: ServerId,
        recovered_batches: &'static str,
    ) -> Self {
        self.oxkeeper = OxkeeperResult::Refuses(ExpectedRefusal {
            served: expected_batches,
            keep: recovery_source,
            recovered: recovered_batches,
        });
        self
    }
}

/// Declares a procedure that is named after its function.
macro_rules! procedure {
    ($steps:ident, $on_apache:literal) => {
        new_procedure(stringify!($steps), $steps, $on_apache)
    };
}

#[rustfmt::skip]
pub(crate) const PROCEDURES: &[RunbookProcedure] = &[
    procedure!(wipe_corrupt_member, "ab ab ab"),
    procedure!(wipe_member_without_autocreate, "ab ab ab"),
    procedure!(purge, "abc abc abc"),
    procedure!(keep_newest_files, "abc abc abc"),
    procedure!(inspect_live_copy, "a"),
    procedure!(fix_checksum, "a"),
    procedure!(admin_server_restore, "a a a").after_writing("ab"),
    procedure!(trust_empty_snapshot, "a a a"),
    procedure!(add_empty_snapshot, "a a a"),
    procedure!(delete_epoch_files, "ab ab ab"),
    procedure!(move_directories, "ab ab ab"),
    procedure!(replace_volumes, "abcd abcd abcd"),
    procedure!(replace_host, "ab ab ab"),
    procedure!(migrate_to_new_hosts, "ab ab ab"),
    new_procedure("restore_standalone", |c| restore_each_member_from_own_backup(c, &STANDALONE_MEMBER), "a").after_writing("ab"),
    new_procedure("restore_own_backups", |c| restore_each_member_from_own_backup(c, &VOTER_IDS), "a a a").after_writing("ab"),
    procedure!(restore_one_backup, "a a a").after_writing("ab"),
    procedure!(late_logs, "abc abc abc"),
    procedure!(copy_survivor, "a a a"),
    procedure!(copy_standalone_survivor, "ab ab ab"),
    procedure!(grow_standalone, "a a a"),
    procedure!(standalone_after_handover, "ab ab ab"),
    procedure!(good_member_first, "ab ab ab"),
    procedure!(rejoin_after_standalone_reads, "aB ab ab").after_writing("ab").expect_no_data_loss("ab ab ab"),
    procedure!(restore_data_dir_keep_logs, "ab ab ab"),
    procedure!(two_members_lose_history, "a a a").expect_refusal("- - -", 1, "a"),
    new_procedure("log_disk_lost_peer_current", |c| simulate_log_disk_loss(c, false, RunbookCluster::stop), "ab ab"),
    new_procedure("log_disk_lost_peer_stale", |c| simulate_log_disk_loss(c, true, RunbookCluster::stop), "a a").after_writing("ab").expect_refusal("- -", 1, "a"),
    new_procedure("log_disk_lost_in_crash_peer_current", |c| simulate_log_disk_loss(c, false, RunbookCluster::kill), "ab ab").expect_refusal("- -", 1, "ab"),
    new_procedure("log_disk_lost_in_crash_peer_stale", |c| simulate_log_disk_loss(c, true, RunbookCluster::kill), "a a").after_writing("ab").expect_refusal("- -", 1, "a"),
    procedure!(restore_history_files, "a a a").after_writing("ab").expect_refusal("- - -", 1, "a"),
    procedure!(restore_data_dir_only, "0 0 0").after_writing("ab").expect_refusal("- - -", 1, "0"),
    new_procedure("reset_standalone", |c| reset_all_data(c, &STANDALONE_MEMBER), "0").after_writing("a").expect_refusal("-", 1, "0"),
    new_procedure("reset_ensemble", |c| reset_all_data(c, &VOTER_IDS), "0 0 0").after_writing("a").expect_refusal("- - -", 1, "0"),
    new_procedure("lose_logs_standalone", |c| simulate_txn_log_loss(c, &STANDALONE_MEMBER), "0").after_writing("a").expect_refusal("-", 1, "0"),
    new_procedure("lose_logs_ensemble", |c| simulate_txn_log_loss(c, &VOTER_IDS), "0 0 0").after_writing("a").expect_refusal("- - -", 1, "0"),
    new_procedure("chop_standalone", |c| chop_txn_logs(c, &STANDALONE_MEMBER), "a").after_writing("ab").expect_refusal("-", 1, "a"),
    new_procedure("chop_ensemble", |c| chop_txn_logs(c, &VOTER_IDS), "a a a").after_writing("ab").expect_refusal("- - -", 1, "a"),
    procedure!(rejoin_after_standalone_writes, "ac ac ac").after_writing("abc").expect_refusal("- ac ac", 1, "ab"),
    procedure!(standalone_after_missed_election, "a a a").after_writing("ab").expect_refusal("- a a", 1, "ab"),
];

/// Starts a standalone server or an ensemble, and writes the first batch of znodes (`a`).
fn start_with_data(cluster: &mut RunbookCluster, members: &[ServerId]) -> StepResult {
    if members == STANDALONE_MEMBER {
        cluster.set_voters(1, &[]);
    }
    cluster.start(members)?;
    cluster.write('a');
    Ok(())
}

/// Starts the members one at a time in the given order, so that the first one is certain to take
/// part in the leader election.
fn start_in_order(cluster: &mut RunbookCluster, members: &[ServerId]) -> StepResult {
    cluster.start(&members[..1])?;
    cluster.start_serving(&members[1..2])?;
    cluster.start(&members[2..])
}

/// Returns a command that runs a maintenance tool: Apache's Java class, or the equivalent Oxkeeper
/// subcommand.
fn tool_command(
    cluster: &RunbookCluster,
    class: &str,
    oxkeeper_args: &[&str],
) -> Result<Command, SkipReason> {
    if cluster.kind != ServerKind::Oxkeeper {
        let class = format!("org.apache.zookeeper.server.{class}");
        return Ok(java_command(
            ENSEMBLE_TIMEOUT,
            &cache::reference_class_path()?,
            &class,
        ));
    }
    let mut command = Command::new(oxkeeper_binary());
    command.args(oxkeeper_args);
    Ok(command)
}

/// Runs `TxnLogToolkit` on a transaction log, and replaces the log with the tool's output file,
/// which has the given suffix.
fn rewrite_log(cluster: &RunbookCluster, log: &Path, options: &[&str], suffix: &str) -> StepResult {
    let ours = ["java-toolkit", "TxnLogToolkit"];
    let mut toolkit = tool_command(cluster, "persistence.TxnLogToolkit", &ours)?;
    assert_succeeds(toolkit.args(options).arg(log));
    fs::rename(format!("{}.{suffix}", log.display()), log).expect("replace the log");
    Ok(())
}

/// Corrupts the checksum of the first record of a member's newest log, and returns the log.
fn corrupt_checksum(cluster: &RunbookCluster, sid: ServerId) -> std::path::PathBuf {
    const LAST_CHECKSUM_BYTE: usize = 16 + 7;
    let (_, log) = cluster.data_dirs(sid).list_logs().pop().expect("a log");
    let mut bytes = fs::read(&log).expect("read the log");
    bytes[LAST_CHECKSUM_BYTE] ^= 1;
    fs::write(&log, bytes).expect("write the log");
    log
}

fn wipe_corrupt_member(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.kill(&[1]);
    corrupt_checksum(cluster, 1);
    cluster.write('b');
    cluster.start(&[1])?;
    cluster.stop(&[1]);
    cluster.data_dirs(1).remove_all();
    cluster.start(&[1])
}

fn wipe_member_without_autocreate(cluster: &mut RunbookCluster) -> StepResult {
    for sid in VOTER_IDS {
        // The guide puts the file next to myid, but Apache looks for it in dataLogDir.
        let dirs = cluster.data_dirs(sid);
        for dir in [dirs.data, dirs.logs] {
            fs::create_dir_all(&dir).expect("create a directory");
            fs::write(dir.with_file_name("initialize"), "").expect("create the file");
        }
        let ensemble = &mut cluster.ensemble;
        ensemble.update_setup(sid, |it| {
            it.with_property("zookeeper.db.autocreate", "false")
        });
    }
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.stop(&[3]);
    let dirs = cluster.data_dirs(3);
    dirs.remove_all();
    for dir in [dirs.data, dirs.logs] {
        // The server has removed the one that it used.
        let _ = fs::remove_file(dir.with_file_name("initialize"));
    }
    cluster.write('b');
    cluster.start(&[3])
}

/// Writes batches of znodes until every member has more snapshots than a purge retains, then stops
/// all members.
fn accumulate_snapshots(cluster: &mut RunbookCluster) -> StepResult {
    cluster.ensemble.set_config_on_all("snapCount", "6");
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.write('b');
    cluster.write('c');
    // A snapshot is skipped while another one is being written, so more transactions may be needed.
    wait_for("four snapshots on each member", || {
        cluster.read(1).expect("open and close a session");
        let has_four = |&sid: &ServerId| cluster.data_dirs(sid).list_snapshots().len() > 3;
        VOTER_IDS.iter().all(has_four).then_some(())
    });
    cluster.stop(&VOTER_IDS);
    Ok(())
}

fn purge(cluster: &mut RunbookCluster) -> StepResult {
    accumulate_snapshots(cluster)?;
    for sid in VOTER_IDS {
        let dirs = cluster.data_dirs(sid);
        let mut purge = tool_command(cluster, "PurgeTxnLog", &["purge"])?;
        purge.args(dirs.logs.parent()).args(dirs.data.parent());
        assert_succeeds(purge.args(["-n", "3"]));
        assert!(dirs.list_snapshots()[0].0 > 0, "nothing was purged");
    }
    cluster.start(&VOTER_IDS)
}

fn keep_newest_files(cluster: &mut RunbookCluster) -> StepResult {
    accumulate_snapshots(cluster)?;
    for sid in VOTER_IDS {
        let dirs = cluster.data_dirs(sid);
        let mut snapshots = dirs.list_snapshots();
        // A snapshot that the stop has interrupted is incomplete, so the last but one is kept too.
        let (oldest_kept, _) = snapshots.split_off(snapshots.len() - 2)[0];
        remove_files(snapshots);
        let mut logs = dirs.list_logs();
        logs.retain(|(first, _)| *first <= oldest_kept);
        logs.pop();
        remove_files(logs);
    }
    cluster.start(&VOTER_IDS)
}

fn inspect_live_copy(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    cluster
        .data_dirs(4)
        .copy_logs_and_snapshots_from(&cluster.data_dirs(1));
    cluster.kill(&VOTER_IDS);
    cluster.set_voters(4, &[]);
    cluster.start(&[4])
}

fn fix_checksum(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &STANDALONE_MEMBER)?;
    cluster.stop(&STANDALONE_MEMBER);
    let log = corrupt_checksum(cluster, 1);
    rewrite_log(cluster, &log, &["-r", "-y"], "fixed")?;
    cluster.start(&STANDALONE_MEMBER)
}

fn admin_server_restore(cluster: &mut RunbookCluster) -> StepResult {
    cache::require_command("curl")?;
    let ports = VOTER_IDS.map(|_| ReservedPort::reserve());
    for key in [
        "admin.enableServer",
        "admin.snapshot.enabled",
        "admin.restore.enabled",
    ] {
        cluster.ensemble.set_config_on_all(key, "true");
    }
    cluster
        .ensemble
        .set_config_on_all("admin.serverAddress", "127.0.0.1");
    cluster
        .ensemble
        .set_config_on_all("admin.rateLimiterIntervalInMS", "0");
    for (sid, port) in VOTER_IDS.into_iter().zip(&ports) {
        let port = port.number().to_string();
        cluster
            .ensemble
            .set_config_value(sid, "admin.serverPort", &port);
    }
    let command = |sid: ServerId, name: &str, options: &[&str]| {
        let port = ports[sid - 1].number();
        wait_for("the AdminServer", || {
            TcpStream::connect(loopback_address(port)).ok()
        });
        let url = format!("http://127.0.0.1:{port}/commands/{name}");
        let arguments = [&["--header", "Authorization: ip", &url], options].concat();
        run_curl(&arguments)
            .expect("receive an HTTP response")
            .status
    };
    start_with_data(cluster, &VOTER_IDS)?;
    let file = cluster
        .ensemble
        .scratch_path("snapshot")
        .display()
        .to_string();
    assert_eq!(command(1, "snapshot", &["--output", &file]), 200);
    cluster.write('b');
    let leader = cluster.ensemble.wait_for_leader();
    for sid in cluster.ensemble.learner_ids().into_iter().chain([leader]) {
        cluster.back_up_member(sid, "moved");
        let dirs = cluster.data_dirs(sid);
        for path in list_dir(&dirs.data).chain(list_dir(&dirs.logs)) {
            fs::remove_file(path).expect("remove a file");
        }
        let kind = "Content-Type: application/octet-stream";
        let options = ["--header", kind, "--data-binary", &format!("@{file}")];
        // Oxkeeper's leader restores for all members; followers redirect to it.
        let is_redirected = cluster.kind == ServerKind::Oxkeeper && sid != leader;
        let status = if is_redirected { 409 } else { 200 };
        assert_eq!(command(sid, "restore", &options), status, "server {sid}");
    }
    cluster.wait_until_serving();
    Ok(())
}

fn trust_empty_snapshot(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.stop(&VOTER_IDS);
    for sid in VOTER_IDS {
        cluster.data_dirs(sid).remove_snapshots();
    }
    cluster
        .ensemble
        .set_config_on_all("snapshot.trust.empty", "true");
    cluster.start_serving(&VOTER_IDS)?;
    cluster.stop(&VOTER_IDS);
    cluster
        .ensemble
        .set_config_on_all("snapshot.trust.empty", "false");
    cluster.start(&VOTER_IDS)
}

fn add_empty_snapshot(cluster: &mut RunbookCluster) -> StepResult {
    cluster.set_voters(4, &[]);
    cluster.start_serving(&[4])?;
    cluster.stop(&[4]);
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.stop(&VOTER_IDS);
    let empty = cluster.data_dirs(4).data.join("snapshot.0");
    for sid in VOTER_IDS {
        let dirs = cluster.data_dirs(sid);
        dirs.remove_snapshots();
        fs::copy(&empty, dirs.data.join("snapshot.0")).expect("copy the snapshot");
    }
    cluster.start(&VOTER_IDS)
}

fn delete_epoch_files(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.restart(&VOTER_IDS)?;
    cluster.write('b');
    cluster.stop(&VOTER_IDS);
    for sid in VOTER_IDS {
        for name in ["acceptedEpoch", "currentEpoch"] {
            fs::remove_file(cluster.data_dirs(sid).data.join(name)).expect("remove an epoch file");
        }
    }
    cluster.start(&VOTER_IDS)
}

fn move_directories(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    for sid in VOTER_IDS {
        cluster.stop(&[sid]);
        let dirs = cluster.data_dirs(sid);
        for (key, dir) in [("dataDir", &dirs.data), ("dataLogDir", &dirs.logs)] {
            let old = dir.parent().expect("the path has a parent");
            let new = cluster.ensemble.scratch_path(&format!("{key}-{sid}"));
            // Moving to another disk copies the files.
            copy_dir(old, &new);
            remove_dir(old);
            let new = new.display().to_string();
            cluster.ensemble.set_config_value(sid, key, &new);
        }
        cluster.start_serving(&[sid])?;
    }
    cluster.write('b');
    Ok(())
}

fn replace_volumes(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    for (sid, batch) in VOTER_IDS.into_iter().zip('b'..) {
        cluster.stop(&[sid]);
        cluster.data_dirs(sid).remove_all();
        cluster.start(&[sid])?;
        cluster.write(batch);
    }
    Ok(())
}

fn replace_host(cluster: &mut RunbookCluster) -> StepResult {
    const NEW_MEMBERS: [ServerId; 3] = [2, 3, 4];
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.stop(&[1]);
    cluster.write('b');
    for sid in NEW_MEMBERS {
        cluster.set_voters(sid, &NEW_MEMBERS);
    }
    cluster.restart(&[2])?;
    cluster.restart(&[3])?;
    cluster.start(&[4])
}

fn migrate_to_new_hosts(cluster: &mut RunbookCluster) -> StepResult {
    const NEW_MEMBERS: [ServerId; 3] = [4, 5, 6];
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.start_serving(&[4])?;
    for sid in [5, 6] {
        cluster.set_voters(sid, &[VOTER_IDS, NEW_MEMBERS].concat());
    }
    cluster.start(&[5, 6])?;
    cluster.write('b');
    cluster.stop(&NEW_MEMBERS);
    for sid in NEW_MEMBERS {
        cluster.set_voters(sid, &NEW_MEMBERS);
    }
    cluster.start(&NEW_MEMBERS)?;
    cluster.stop(&VOTER_IDS);
    Ok(())
}

fn restore_each_member_from_own_backup(
    cluster: &mut RunbookCluster,
    members: &[ServerId],
) -> StepResult {
    start_with_data(cluster, members)?;
    let back_up = |&sid: &ServerId| {
        // A session between two backups makes them differ.
        cluster.read(sid).expect("open and close a session");
        cluster.back_up_member(sid, "backup")
    };
    let backups: Vec<_> = members.iter().map(back_up).collect();
    cluster.restart(members)?;
    cluster.write('b');
    cluster.stop(members);
    for (&sid, backup) in members.iter().zip(&backups) {
        cluster.data_dirs(sid).replace_with(backup);
    }
    cluster.start(members)
}

fn restore_one_backup(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    let backup = cluster.back_up_member(1, "backup");
    cluster.write('b');
    cluster.stop(&VOTER_IDS);
    for sid in VOTER_IDS {
        cluster.data_dirs(sid).replace_with(&backup);
    }
    cluster.start(&VOTER_IDS)
}

fn late_logs(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.restart(&VOTER_IDS)?;
    cluster.restart(&VOTER_IDS)?;
    cluster.write('b');
    let written = cluster.ensemble.server(1).last_zxid();
    cluster.restart(&VOTER_IDS)?;
    let leader = cluster.ensemble.wait_for_leader();
    // Oxkeeper writes this snapshot in the background, and abandons it on shutdown.
    wait_for("the leader's snapshot", || {
        let newest = cluster.data_dirs(leader).list_snapshots().pop();
        newest.filter(|(zxid, _)| written <= *zxid)
    });
    cluster.stop(&VOTER_IDS);
    for sid in VOTER_IDS {
        cluster.data_dirs(sid).remove_logs();
    }
    // On Apache only the last leader has a complete snapshot. The original test starts all members
    // in one process at the same instant; here that leader must not miss the election.
    cluster.start(&[leader])?;
    let others: Vec<ServerId> = VOTER_IDS.into_iter().filter(|&sid| sid != leader).collect();
    cluster.start(&others)?;
    cluster.write('c');
    cluster.restart(&VOTER_IDS)
}

fn copy_first_member_data_to_others(cluster: &mut RunbookCluster) -> StepResult {
    for sid in [2, 3] {
        cluster.data_dirs(sid).replace_with(&cluster.data_dirs(1));
    }
    cluster.start(&VOTER_IDS)
}

fn copy_survivor(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.kill(&[2, 3]);
    cluster.stop(&[1]);
    copy_first_member_data_to_others(cluster)
}

/// Runs a member as a standalone server while `work` executes, then configures it as an ensemble
/// member again.
fn run_standalone(
    cluster: &mut RunbookCluster,
    sid: ServerId,
    work: impl FnOnce(&mut RunbookCluster),
) -> StepResult {
    cluster.set_voters(sid, &[]);
    cluster.start_serving(&[sid])?;
    work(cluster);
    cluster.stop(&[sid]);
    cluster.set_voters(sid, &VOTER_IDS);
    Ok(())
}

fn copy_standalone_survivor(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.stop(&VOTER_IDS);
    run_standalone(cluster, 1, |cluster| cluster.write('b'))?;
    copy_first_member_data_to_others(cluster)
}

fn grow_standalone(cluster: &mut RunbookCluster) -> StepResult {
    run_standalone(cluster, 1, |cluster| cluster.write('a'))?;
    start_in_order(cluster, &VOTER_IDS)
}

fn good_member_first(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.restart(&VOTER_IDS)?;
    cluster.write('b');
    cluster.stop(&VOTER_IDS);
    let wipe_two = |cluster: &RunbookCluster| [2, 3].map(|sid| cluster.data_dirs(sid).remove_all());
    wipe_two(cluster);
    cluster.start_serving(&[2, 3])?;
    cluster.read(2).expect("open and close a session");
    cluster.start(&[1])?;
    wait_for("the good member to refuse the empty leader", || {
        let has_refused = match cluster.kind {
            ServerKind::Oxkeeper => cluster.has_logged_recover_command(1),
            ServerKind::Apache(_) => cluster
                .ensemble
                .read_log(1)
                .contains("less than accepted epoch"),
        };
        has_refused.then_some(())
    });
    cluster.stop(&VOTER_IDS);
    wipe_two(cluster);
    if cluster.kind != ServerKind::Oxkeeper {
        return start_in_order(cluster, &VOTER_IDS);
    }
    cluster.start(&[1])?;
    cluster.start(&[2])?;
    let waiting = "the election is waiting for server.3";
    cluster.ensemble.wait_for_log(2, waiting);
    cluster.start(&[3])
}

fn rejoin_after_standalone_reads(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.stop(&[1]);
    run_standalone(cluster, 1, |cluster| {
        cluster.read(1).expect("open and close a session");
    })?;
    cluster.write('b');
    cluster.start(&[1])
}

fn rejoin_after_standalone_writes(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.stop(&VOTER_IDS);
    run_standalone(cluster, 1, |cluster| cluster.write('b'))?;
    cluster.start(&[2, 3])?;
    cluster.write('c');
    cluster.start(&[1])
}

/// Runs a member standalone after the others have started a later epoch without any write.
fn standalone_after_missed_election(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.stop(&VOTER_IDS);
    cluster.start_serving(&[2, 3])?;
    cluster.stop(&[2, 3]);
    run_standalone(cluster, 1, |cluster| cluster.write('b'))?;
    cluster.start(&VOTER_IDS)
}

/// Stops all members, the leader first, and runs that leader standalone. Oxkeeper's followers have
/// then logged the no-op of a leadership transfer, which the leader lacks.
fn standalone_after_handover(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    let leader = cluster.ensemble.wait_for_leader();
    let followers = cluster.ensemble.learner_ids();
    let dirs = VOTER_IDS.map(|sid| cluster.data_dirs(sid));
    let epochs = || dirs.each_ref().map(DataDirs::current_epoch);
    let before = epochs();
    // The followers must stop before the next epoch starts. A signal would race with the election,
    // so the epoch file is made unwritable instead.
    let blockers = dirs.each_ref().map(|it| it.data.join("acceptedEpoch.tmp"));
    for blocker in &blockers {
        fs::create_dir(blocker).expect("create a directory");
    }
    cluster.stop(&[leader]);
    cluster.stop(&followers);
    for blocker in &blockers {
        remove_dir(blocker);
    }
    assert_eq!(epochs(), before, "a new epoch has started");
    run_standalone(cluster, leader, |cluster| cluster.write('b'))?;
    start_in_order(cluster, &[vec![leader], followers].concat())
}

/// Restores each member's dataDir from a backup taken before the second batch of writes (`b`). The
/// members are not started.
fn restore_data_dirs(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    let backups = VOTER_IDS.map(|sid| cluster.back_up_member(sid, "backup"));
    cluster.write('b');
    cluster.stop(&VOTER_IDS);
    for (sid, backup) in VOTER_IDS.into_iter().zip(backups) {
        let data = cluster.data_dirs(sid).data;
        remove_dir(&data);
        copy_dir(&backup.data, &data);
    }
    Ok(())
}

fn restore_data_dir_keep_logs(cluster: &mut RunbookCluster) -> StepResult {
    restore_data_dirs(cluster)?;
    cluster.start(&VOTER_IDS)
}

fn restore_data_dir_only(cluster: &mut RunbookCluster) -> StepResult {
    restore_data_dirs(cluster)?;
    for sid in VOTER_IDS {
        remove_dir(&cluster.data_dirs(sid).logs);
    }
    cluster.start(&VOTER_IDS)
}

fn remove_logs_and_snapshots(cluster: &RunbookCluster, members: &[ServerId]) {
    for &sid in members {
        cluster.data_dirs(sid).remove_logs();
        cluster.data_dirs(sid).remove_snapshots();
    }
}

fn two_members_lose_history(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    cluster.kill(&VOTER_IDS);
    remove_logs_and_snapshots(cluster, &[2, 3]);
    cluster.start(&[1])?;
    cluster.start(&[2, 3])
}

/// Simulates member 2 losing its log disk while member 3 is down. If `is_peer_stale` is set, member
/// 1 has missed the second batch of writes (`b`).
fn simulate_log_disk_loss(
    cluster: &mut RunbookCluster,
    is_peer_stale: bool,
    terminate: fn(&mut RunbookCluster, &[ServerId]),
) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    let absent = if is_peer_stale { 1 } else { 3 };
    cluster.stop(&[absent]);
    cluster.write('b');
    terminate(cluster, &[2]);
    terminate(cluster, &[3]);
    remove_dir(&cluster.data_dirs(2).logs);
    if is_peer_stale {
        cluster.start(&[1])?;
    }
    cluster.start(&[2])
}

fn restore_history_files(cluster: &mut RunbookCluster) -> StepResult {
    start_with_data(cluster, &VOTER_IDS)?;
    let backup = cluster.back_up_member(1, "backup");
    cluster.write('b');
    cluster.stop(&VOTER_IDS);
    remove_logs_and_snapshots(cluster, &VOTER_IDS);
    for sid in VOTER_IDS {
        cluster.data_dirs(sid).copy_logs_and_snapshots_from(&backup);
    }
    cluster.start(&VOTER_IDS)
}

fn reset_all_data(cluster: &mut RunbookCluster, members: &[ServerId]) -> StepResult {
    start_with_data(cluster, members)?;
    cluster.stop(members);
    remove_logs_and_snapshots(cluster, members);
    cluster.start(members)
}

fn simulate_txn_log_loss(cluster: &mut RunbookCluster, members: &[ServerId]) -> StepResult {
    start_with_data(cluster, members)?;
    cluster.kill(members);
    for &sid in members {
        remove_dir(&cluster.data_dirs(sid).logs);
    }
    cluster.start(members)
}

fn chop_txn_logs(cluster: &mut RunbookCluster, members: &[ServerId]) -> StepResult {
    start_with_data(cluster, members)?;
    let zxid = cluster.ensemble.server(1).last_zxid();
    cluster.write('b');
    cluster.stop(members);
    for &sid in members {
        let dirs = cluster.data_dirs(sid);
        remove_files(
            dirs.list_snapshots()
                .into_iter()
                .filter(|(at, _)| *at > zxid),
        );
        let (_, log) = dirs.list_logs().pop().expect("a log");
        let options = ["-c", "-z", &format!("{zxid:#x}")];
        rewrite_log(cluster, &log, &options, &format!("chopped{zxid}"))?;
    }
    cluster.start(members)
}
