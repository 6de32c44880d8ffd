//! Tests operator errors with an ensemble's data directories. None may lose acknowledged writes,
//! and the log must explain the fix. `docs/operating/operator-mistakes.md` describes these errors
//! for operators.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::programs::expect_success;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{Client, set_data_body};

/// The number of writes acknowledged before the operator error.
const WRITE_COUNT: usize = 50;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        directory_of_another_ensemble,
        stale_copy_of_the_directory,
        swapped_directories,
        two_members_without_dataLogDir,
        two_members_with_foreign_dataLogDir,
        dataLogDir_temporarily_unset,
        two_members_without_snapshots_and_old_logs,
        member_without_newest_log,
        standalone_without_newest_log,
        two_of_three_reinitialized,
        standalone_grows_to_three,
        one_server_joins_two_with_other_data,
        member_run_standalone,
        foreign_directory_without_cluster_id,
        rolled_back_majority_reuses_an_epoch,
        ordinary_snapshots_leave_no_permanent_quarantine,
        missed_leaders_leave_only_an_expiring_entry,
        foreign_directory_with_corrupt_metadata,
    ]
}

/// Starts a three-member ensemble and writes test data. Returns the ensemble and the paths of the
/// created znodes.
fn start_three_members(work_dir: &Path, name: &str) -> Result<(Ensemble, Vec<String>), SkipReason> {
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3]).write_configs(work_dir);
    ensemble.start_all()?;
    let written = create_znodes_on_member(&ensemble, ensemble.wait_for_leader(), name);
    ensemble.wait_for_same_zxid();
    ensemble.wait_for_cluster_id();
    Ok((ensemble, written))
}

/// Creates znodes on the given member, and returns the paths of those whose creation was
/// acknowledged.
fn create_znodes_on_member(ensemble: &Ensemble, sid: ServerId, name: &str) -> Vec<String> {
    create_znodes_on_server(ensemble.client_address(sid), name)
}

fn create_znodes_on_server(server: SocketAddr, name: &str) -> Vec<String> {
    let mut client = Client::connect(server);
    let paths = (0..WRITE_COUNT).map(|number| client.create(&format!("/{name}-{number}"), b"x", 0));
    let paths = paths.collect();
    client.close();
    paths
}

/// Asserts that all serving members have the same state, contain every write, and contain no data
/// from another ensemble.
#[track_caller]
fn assert_ensemble_data(ensemble: &Ensemble, written: &[&[String]]) {
    let tree = ensemble.assert_members_consistent();
    // The comparison itself has written this znode.
    let own = |path: &&String| path.contains('-') && *path != "/pass-a-digest";
    let mut there: Vec<_> = tree.keys().filter(own).collect();
    let mut expected: Vec<_> = written.iter().copied().flatten().collect();
    there.sort();
    expected.sort();
    assert_eq!(there, expected);
}

/// Starts the given members, and waits until they are serving.
#[track_caller]
fn start(ensemble: &mut Ensemble, sids: &[ServerId]) -> Result<(), SkipReason> {
    for &sid in sids {
        ensemble.start(sid)?;
    }
    for &sid in sids {
        ensemble.wait_until_serving(sid);
    }
    Ok(())
}

#[track_caller]
fn restart_member(ensemble: &mut Ensemble, sid: ServerId) -> Result<(), SkipReason> {
    ensemble.stop(sid);
    start(ensemble, &[sid])
}

/// Replaces the directory `to` with a copy of `from`.
fn replace_dir(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    fs::create_dir_all(to).expect("create the directory");
    for entry in fs::read_dir(from).expect("list the directory") {
        let entry = entry.expect("a directory entry");
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            replace_dir(&from, &to);
        } else {
            fs::copy(from, to).expect("copy the file");
        }
    }
}

/// Tests restarting a follower with a data directory from another ensemble that has much higher
/// epochs.
fn directory_of_another_ensemble() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (mut other, _) = start_three_members(&home.path().join("other"), "other")?;
    for _ in 0..3 {
        other.stop_all();
        other.start_all()?;
    }
    other.stop_all();
    let (mut ensemble, written) = start_three_members(&home.path().join("ours"), "ours")?;
    let wrong = ensemble.learner_ids()[0];
    ensemble.stop(wrong);
    replace_dir(&other.data_dir(wrong), &ensemble.data_dir(wrong));
    ensemble.start(wrong)?;
    ensemble.wait_for_log(wrong, "holds the data of another ensemble");
    ensemble.wait_for_log(ensemble.wait_for_leader(), "repair-from-peers");
    // It must not win the election after the leader stops, either.
    let leader = ensemble.wait_for_leader();
    restart_member(&mut ensemble, leader)?;
    assert_eq!(ensemble.query_role(wrong), None);
    ensemble.stop(wrong);
    ensemble.wait_until_all_serving();
    assert_ensemble_data(&ensemble, &[&written]);
    ensemble.start_with_options(wrong, &["--repair-from-peers"])?;
    ensemble.wait_until_serving(wrong);
    // Its higher accepted epoch has forced a new election.
    ensemble.wait_until_all_serving();
    assert_ensemble_data(&ensemble, &[&written]);
    Ok(())
}

fn stale_copy_of_the_directory() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (mut ensemble, before) = start_three_members(home.path(), "before")?;
    let old = ensemble.learner_ids()[0];
    ensemble.stop(old);
    let kept = home.path().join("kept");
    replace_dir(&ensemble.data_dir(old), &kept);
    start(&mut ensemble, &[old])?;
    let after = create_znodes_on_member(&ensemble, ensemble.wait_for_leader(), "after");
    ensemble.wait_for_same_zxid();
    ensemble.stop(old);
    replace_dir(&kept, &ensemble.data_dir(old));
    start(&mut ensemble, &[old])?;
    assert_ensemble_data(&ensemble, &[&before, &after]);
    Ok(())
}

fn swapped_directories() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (mut ensemble, written) = start_three_members(home.path(), "written")?;
    ensemble.stop_all();
    let kept = home.path().join("kept");
    replace_dir(&ensemble.data_dir(1), &kept);
    replace_dir(&ensemble.data_dir(2), &ensemble.data_dir(1));
    replace_dir(&kept, &ensemble.data_dir(2));
    ensemble.start_all()?;
    assert_ensemble_data(&ensemble, &[&written]);
    Ok(())
}

/// Returns the dataLogDir of a member in [`start_three_members_with_log_dirs`].
fn log_dir(work_dir: &Path, sid: ServerId) -> PathBuf {
    work_dir.join(format!("logs-{sid}"))
}

fn set_log_dir(ensemble: &mut Ensemble, sid: ServerId, dir: &Path) {
    ensemble.set_config_value(
        sid,
        "dataLogDir",
        dir.to_str().expect("the path is valid UTF-8"),
    );
}

/// Creates a stopped three-member ensemble with test data and a separate dataLogDir per member.
/// Returns the ensemble and the paths of the created znodes.
fn start_three_members_with_log_dirs(
    work_dir: &Path,
    name: &str,
) -> Result<(Ensemble, Vec<String>), SkipReason> {
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3]).write_configs(work_dir);
    for sid in ensemble.server_ids() {
        set_log_dir(&mut ensemble, sid, &log_dir(work_dir, sid));
    }
    ensemble.start_all()?;
    let written = create_znodes_on_member(&ensemble, ensemble.wait_for_leader(), name);
    ensemble.wait_for_same_zxid();
    ensemble.wait_for_cluster_id();
    ensemble.stop_all();
    Ok((ensemble, written))
}

/// Checks that no writes are lost when two of three members start first with their log volumes not
/// mounted.
#[expect(non_snake_case, reason = "names a configuration key")]
fn two_members_without_dataLogDir() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (mut ensemble, written) = start_three_members_with_log_dirs(home.path(), "written")?;
    for sid in [1, 2] {
        fs::remove_dir_all(log_dir(home.path(), sid)).expect("remove the directory");
        ensemble.start(sid)?;
        ensemble.wait_for_log(sid, "cannot be elected");
    }
    ensemble.start_all()?;
    assert_eq!(ensemble.wait_for_leader(), 3);
    assert_ensemble_data(&ensemble, &[&written]);
    Ok(())
}

/// Tests mounting another ensemble's log volumes on two of three members.
#[expect(non_snake_case, reason = "names a configuration key")]
fn two_members_with_foreign_dataLogDir() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (theirs, ours) = (home.path().join("theirs"), home.path().join("ours"));
    start_three_members_with_log_dirs(&theirs, "theirs")?;
    let (mut ensemble, written) = start_three_members_with_log_dirs(&ours, "ours")?;
    for sid in [1, 2] {
        let logs = log_dir(&ours, sid);
        fs::remove_dir_all(&logs).expect("remove the directory");
        fs::rename(log_dir(&theirs, sid), logs).expect("rename the file");
        ensemble.start(sid)?;
        ensemble.wait_for_log(sid, "was not written by this server");
        ensemble.wait_for_log(sid, "cannot be elected");
    }
    ensemble.start_all()?;
    assert_eq!(ensemble.wait_for_leader(), 3);
    assert_ensemble_data(&ensemble, &[&written]);
    Ok(())
}

/// Tests removing `dataLogDir` from the configuration and later restoring it.
#[expect(non_snake_case, reason = "names a configuration key")]
fn dataLogDir_temporarily_unset() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (mut ensemble, before) = start_three_members_with_log_dirs(home.path(), "before")?;
    let snapshots = ensemble.data_dir(1);
    let data = snapshots.parent().expect("the path has a parent");
    set_log_dir(&mut ensemble, 1, data);
    ensemble.start_all()?;
    let after = create_znodes_on_member(&ensemble, ensemble.wait_for_leader(), "after");
    ensemble.wait_for_same_zxid();
    ensemble.stop(1);
    let dir = log_dir(home.path(), 1);
    set_log_dir(&mut ensemble, 1, &dir);
    let refused = ensemble.start_expecting_failure(1)?;
    let logs = dir.join("version-2");
    let advice = format!(
        "move the contents of {} elsewhere, move log.* from {} into it",
        logs.display(),
        snapshots.display()
    );
    assert!(refused.log.contains(&advice), "{}", refused.log);
    fs::rename(&logs, home.path().join("elsewhere")).expect("rename the file");
    fs::create_dir(&logs).expect("create the directory");
    for log in list_txn_logs(&snapshots) {
        let name = log.file_name().expect("the path has a file name");
        fs::rename(&log, logs.join(name)).expect("rename the file");
    }
    ensemble.start_all()?;
    assert_ensemble_data(&ensemble, &[&before, &after]);
    Ok(())
}

/// Checks that no writes are lost when two members lose their snapshots and oldest log, and start
/// with `snapshot.trust.empty`.
fn two_members_without_snapshots_and_old_logs() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (mut ensemble, before) = start_three_members(home.path(), "before")?;
    ensemble.stop_all();
    ensemble.start_all()?;
    let after = create_znodes_on_member(&ensemble, ensemble.wait_for_leader(), "after");
    ensemble.wait_for_same_zxid();
    ensemble.stop_all();
    for sid in [1, 2] {
        let dir = ensemble.data_dir(sid);
        let mut logs = list_txn_logs(&dir);
        assert!(logs.len() > 1, "{logs:?}");
        fs::remove_file(logs.remove(0)).expect("remove the file");
        for entry in fs::read_dir(&dir).expect("list the directory") {
            let entry = entry.expect("a directory entry");
            if entry.file_name().to_string_lossy().starts_with("snapshot.") {
                fs::remove_file(entry.path()).expect("remove the file");
            }
        }
        let refused = ensemble.start_expecting_failure(sid)?;
        assert!(
            refused.log.contains("oxkeeper repair-from-peers"),
            "{}",
            refused.log
        );
        assert!(!refused.log.contains("trust.empty"), "{}", refused.log);
        ensemble.set_config_value(sid, "snapshot.trust.empty", "true");
        ensemble.start(sid)?;
        ensemble.wait_for_log(sid, "cannot be elected");
    }
    ensemble.start_all()?;
    assert_eq!(ensemble.wait_for_leader(), 3);
    assert_ensemble_data(&ensemble, &[&before, &after]);
    Ok(())
}

/// Returns the transaction logs in a directory, oldest first.
fn list_txn_logs(dir: &Path) -> Vec<PathBuf> {
    let names = fs::read_dir(dir).expect("list the directory");
    let paths = names.map(|entry| entry.expect("a directory entry").path());
    let number = |path: &PathBuf| {
        let name = path.file_name()?.to_str()?.strip_prefix("log.")?;
        i64::from_str_radix(name, 16).ok()
    };
    let mut logs: Vec<_> = paths.filter(|path| number(path).is_some()).collect();
    logs.sort_by_key(number);
    logs
}

fn newest_log(dir: &Path) -> PathBuf {
    list_txn_logs(dir).pop().expect("a log")
}

fn member_without_newest_log() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (mut ensemble, written) = start_three_members(home.path(), "written")?;
    let without = ensemble.wait_for_leader();
    ensemble.stop(without);
    fs::remove_file(newest_log(&ensemble.data_dir(without))).expect("remove the file");
    ensemble.start(without)?;
    ensemble.wait_for_log(without, "is missing");
    ensemble.wait_until_serving(without);
    assert_ensemble_data(&ensemble, &[&written]);
    Ok(())
}

fn standalone_without_newest_log() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::under_test(), home.path());
    for name in ["first", "second"] {
        let server = setup.start_and_snapshot()?;
        let mut client = Client::connect(server.address());
        client.create(&format!("/{name}"), b"x", 0);
        client.close();
        server.terminate();
    }
    let log = newest_log(&setup.snapshot_dir());
    let kept = home.path().join("kept");
    fs::rename(&log, &kept).expect("rename the file");
    let Err(refused) = setup.try_start()? else {
        panic!("the server started without its newest log");
    };
    let name = log
        .file_name()
        .expect("the path has a file name")
        .to_string_lossy();
    assert!(refused.log.contains(&*name), "{}", refused.log);
    // With the log restored, the data is complete.
    fs::rename(&kept, &log).expect("rename the file");
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    assert!(client.get("/second").is_some());
    client.close();
    server.terminate();
    Ok(())
}

/// Tests the case in which two members lose all data and form a new quorum, and the third then
/// returns with the old data.
fn two_of_three_reinitialized() -> Result<(), SkipReason> {
    for name in ["few", "many"] {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let (mut ensemble, _) = start_three_members(home.path(), "old")?;
        ensemble.stop_all();
        for sid in [1, 2] {
            fs::remove_dir_all(ensemble.data_dir(sid)).expect("remove the directory");
            ensemble.start(sid)?;
        }
        let mut written = create_znodes_on_member(&ensemble, ensemble.wait_for_leader(), name);
        if name == "many" {
            written.extend(create_znodes_on_member(
                &ensemble,
                ensemble.wait_for_leader(),
                "more",
            ));
        }
        // It keeps its data until the operator tells it to resynchronize.
        ensemble.start(3)?;
        ensemble.wait_for_log(3, "oxkeeper recover ");
        assert_eq!(ensemble.query_role(3), None);
        // In a container, the request is made while the fenced server is running.
        ensemble.request_repair(3);
        ensemble.stop(3);
        ensemble.start(3)?;
        ensemble.wait_until_all_serving();
        restart_member(&mut ensemble, 3)?;
        assert_ensemble_data(&ensemble, &[&written]);
        let kept = ensemble
            .data_dir(3)
            .join("oxkeeper.quarantine/1-repair/version-2");
        assert!(
            !list_txn_logs(&kept).is_empty(),
            "the old history must be quarantined"
        );
    }
    Ok(())
}

/// Runs a standalone server, writes test data to it, and replaces member 1's data directory with
/// the result. The server starts from a copy of member 1's directory if that exists. Returns the
/// paths of the created znodes.
fn replace_first_member_with_standalone_data(
    work_dir: &Path,
    ensemble: &Ensemble,
) -> Result<Vec<String>, SkipReason> {
    let setup = ServerSetup::new(ServerKind::under_test(), &work_dir.join("standalone"));
    if ensemble.data_dir(1).exists() {
        replace_dir(&ensemble.data_dir(1), &setup.snapshot_dir());
    }
    let server = setup.start()?;
    let written = create_znodes_on_server(server.address(), "alone");
    server.terminate();
    replace_dir(&setup.snapshot_dir(), &ensemble.data_dir(1));
    Ok(written)
}

fn standalone_grows_to_three() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3]).write_configs(home.path());
    let written = replace_first_member_with_standalone_data(home.path(), &ensemble)?;
    start(&mut ensemble, &[2, 3])?;
    ensemble.start_all()?;
    assert_ensemble_data(&ensemble, &[&written]);
    Ok(())
}

fn one_server_joins_two_with_other_data() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3]).write_configs(home.path());
    let standalone = replace_first_member_with_standalone_data(home.path(), &ensemble)?;
    for sid in [2, 3] {
        ensemble.start(sid)?;
    }
    let others = create_znodes_on_member(&ensemble, ensemble.wait_for_leader(), "others");
    ensemble.start(1)?;
    ensemble.wait_for_log(1, "has unreplicated writes that the peer lacks");
    assert_eq!(ensemble.query_role(1), None);
    ensemble.stop(1);
    assert_ensemble_data(&ensemble, &[&others]);
    ensemble.start_with_options(1, &["--repair-from-peers"])?;
    ensemble.wait_until_serving(1);
    assert_ensemble_data(&ensemble, &[&others]);
    print_line(format!(
        "   {} writes of the standalone server are quarantined",
        standalone.len()
    ));
    Ok(())
}

/// Tests temporarily running a member as a standalone server that accepts client writes.
fn member_run_standalone() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (mut ensemble, before) = start_three_members(home.path(), "before")?;
    ensemble.stop_all();
    let standalone = replace_first_member_with_standalone_data(home.path(), &ensemble)?;
    start(&mut ensemble, &[2, 3])?;
    ensemble.start(1)?;
    ensemble.wait_for_log(1, "has unreplicated writes that the peer lacks");
    assert_eq!(ensemble.query_role(1), None);
    // Empty members elect it. It starts with only one of them, because two are a quorum without it.
    ensemble.stop_all();
    for sid in [2, 3] {
        fs::remove_dir_all(ensemble.data_dir(sid)).expect("remove the directory");
    }
    ensemble.start(1)?;
    ensemble.start(2)?;
    ensemble.wait_for_log(2, "the election is waiting for server.3");
    ensemble.start_all()?;
    assert_ensemble_data(&ensemble, &[&before, &standalone]);
    Ok(())
}

/// Tests restarting a follower with another ensemble's data directory that has no cluster ID, such
/// as one written by Apache ZooKeeper.
fn foreign_directory_without_cluster_id() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut other = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .write_configs(&home.path().join("other"));
    for round in 0..4 {
        for sid in [1, 2] {
            other.start(sid)?;
        }
        other.wait_until_serving(1);
        create_znodes_on_member(&other, other.wait_for_leader(), &format!("other-{round}"));
        other.stop_all();
    }
    let (mut ensemble, written) = start_three_members(&home.path().join("ours"), "ours")?;
    let wrong = ensemble.learner_ids()[0];
    ensemble.stop(wrong);
    replace_dir(&other.data_dir(1), &ensemble.data_dir(wrong));
    fs::remove_file(ensemble.data_dir(wrong).join("oxkeeper.meta")).expect("remove the file");
    ensemble.start(wrong)?;
    ensemble.wait_for_log(wrong, "that the leader's quorum never acknowledged");
    let leader = ensemble.wait_for_leader();
    restart_member(&mut ensemble, leader)?;
    assert_eq!(ensemble.query_role(wrong), None);
    ensemble.stop(wrong);
    assert_ensemble_data(&ensemble, &[&written]);
    Ok(())
}

/// Checks that a member with another ensemble's data directory cannot join or affect the ensemble,
/// even if it starts first. The directory has higher epochs and a truncated metadata file.
fn foreign_directory_with_corrupt_metadata() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (mut other, _) = start_three_members(&home.path().join("other"), "other")?;
    other.stop_all();
    other.start_all()?;
    other.stop_all();
    let (mut ensemble, written) = start_three_members(&home.path().join("ours"), "ours")?;
    for name in ["oxkeeper.meta", "oxkeeper.ensemble"] {
        ensemble.stop_all();
        replace_dir(&other.data_dir(3), &ensemble.data_dir(3));
        fs::remove_file(ensemble.data_dir(3).join("oxkeeper.meta")).expect("remove the file");
        fs::write(ensemble.data_dir(3).join(name), "").expect("write the file");
        ensemble.start(3)?;
        ensemble.wait_for_log(3, &format!("{name} "));
        start(&mut ensemble, &[1, 2])?;
        assert_eq!(ensemble.query_role(3), None);
        ensemble.stop(3);
        assert_ensemble_data(&ensemble, &[&written]);
    }
    Ok(())
}

/// Checks that a member keeps its transactions when a new leader reuses its current epoch. This
/// happens after the other two members are restored from an old copy. The member must not assume
/// that the new leader's snapshot contains its transactions.
fn rolled_back_majority_reuses_an_epoch() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let plan = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .with_property("zookeeper.forceSnapshotSync", "true");
    let mut ensemble = plan.write_configs(home.path());
    ensemble.start_all()?;
    create_znodes_on_member(&ensemble, ensemble.wait_for_leader(), "before");
    ensemble.wait_for_same_zxid();
    ensemble.stop_all();
    let copy = home.path().join("copy");
    replace_dir(&ensemble.data_dir(2), &copy);
    ensemble.start_all()?;
    create_znodes_on_member(&ensemble, ensemble.wait_for_leader(), "precious");
    ensemble.wait_for_same_zxid();
    ensemble.stop_all();
    for sid in [2, 3] {
        replace_dir(&copy, &ensemble.data_dir(sid));
    }
    start(&mut ensemble, &[2, 3])?;
    for name in ["first", "second"] {
        create_znodes_on_member(&ensemble, ensemble.wait_for_leader(), name);
    }
    ensemble.start(1)?;
    // After a repeated election the member is in a later epoch than the leader and keeps its data.
    let is_kept = || ensemble.read_log(1).contains("cannot follow server");
    wait_for("the member to be fenced or to rejoin", || {
        (ensemble.query_role(1).is_some() || is_kept()).then_some(())
    });
    let entries = fs::read_dir(ensemble.data_dir(1).join("oxkeeper.quarantine"));
    let entries = entries
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let permanent = entries.filter(|entry| entry.to_string_lossy().ends_with("-snap"));
    let mut logs = permanent.flat_map(|entry| list_txn_logs(&entry.join("version-2")));
    let has_it = |log| {
        String::from_utf8_lossy(&fs::read(log).expect("read the file")).contains("/precious-49")
    };
    assert!(logs.any(has_it) || is_kept());
    Ok(())
}

/// Checks that a member proves its history to be superseded after it has missed several leaders, and
/// that only a purge deletes the entry after the minimum age.
fn missed_leaders_leave_only_an_expiring_entry() -> Result<(), SkipReason> {
    let plan = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .with_property("zookeeper.forceSnapshotSync", "true");
    let mut ensemble = plan.start()?;
    let write = |ensemble: &Ensemble, name: &str| {
        create_znodes_on_member(ensemble, ensemble.wait_for_leader(), name);
        ensemble.wait_for_same_zxid();
    };
    write(&ensemble, "first");
    ensemble.wait_for_cluster_id();
    let absent = ensemble.learner_ids()[0];
    let others = ensemble.server_ids().into_iter();
    let others: Vec<_> = others.filter(|&sid| sid != absent).collect();
    ensemble.stop(absent);
    for round in 0..4 {
        for &sid in &others {
            ensemble.stop(sid);
        }
        start(&mut ensemble, &others)?;
        write(&ensemble, &format!("round{round}"));
    }
    let quarantine = ensemble.data_dir(absent).join("oxkeeper.quarantine");
    let entries = || -> Vec<PathBuf> {
        let entries = fs::read_dir(&quarantine).into_iter().flatten().flatten();
        entries.map(|entry| entry.path()).collect()
    };
    let before = entries();
    start(&mut ensemble, &[absent])?;
    ensemble.stop(absent);
    let entry = entries().into_iter().find(|it| !before.contains(it));
    let entry = entry.expect("the snapshot has replaced the history");
    assert!(
        entry.join("version-2/oxkeeper.contained").exists(),
        "{entry:?}"
    );

    // The second entry is one whose history the leader has not proven to have.
    let unproven = quarantine.join("99-superseded");
    let backdate = |entry: &Path| {
        let eight_days_ago = SystemTime::now() - Duration::from_secs(8 * 24 * 3600);
        let backdated = fs::File::open(entry).and_then(|dir| dir.set_modified(eight_days_ago));
        backdated.expect("set the modification time");
    };
    let create_unproven = || {
        fs::create_dir_all(unproven.join("version-2")).expect("create the entry");
        backdate(&unproven);
    };
    backdate(&entry);
    create_unproven();
    start(&mut ensemble, &[absent])?;
    write(&ensemble, "without-autopurge");
    ensemble.stop(absent);
    assert!(entry.exists() && unproven.exists());

    let config = ensemble.home_dir(absent).join("zoo.cfg");
    let printed = expect_success(&["purge", &config.to_string_lossy(), "-n", "3"]);
    assert!(printed.contains("99-superseded"), "{printed}");
    assert!(!entry.exists() && !unproven.exists());

    create_unproven();
    ensemble.set_config_value(absent, "autopurge.purgeInterval", "1");
    ensemble.start(absent)?;
    ensemble.wait_for_log(absent, "deleted an expired superseded entry");
    Ok(())
}

/// Checks that repeated SNAP syncs do not make the quarantine directory grow without bound, even if
/// the workload overwrites the same znode every time.
fn ordinary_snapshots_leave_no_permanent_quarantine() -> Result<(), SkipReason> {
    let plan = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .with_property("zookeeper.forceSnapshotSync", "true");
    let mut ensemble = plan.start()?;
    let mut client = Client::connect(ensemble.client_address(ensemble.wait_for_leader()));
    client.create("/hot", b"", 0);
    client.close();
    ensemble.wait_for_cluster_id();
    ensemble.stop_all();
    ensemble.start_all()?;
    let follower = ensemble.learner_ids()[0];
    let mut client = Client::connect(ensemble.client_address(ensemble.wait_for_leader()));
    let terms = |ensemble: &Ensemble, sid| {
        let text = fs::read_to_string(ensemble.data_dir(sid).join("oxkeeper.meta")).ok()?;
        text.lines()
            .find(|line| line.starts_with("terms="))
            .map(str::to_owned)
    };
    let current = format!(
        "terms={:x}",
        ensemble.server(ensemble.wait_for_leader()).last_zxid() >> 32
    );
    let is_stored = |line: &String| line.starts_with(&current);
    wait_for("the leadership to be stored", || {
        terms(&ensemble, follower).filter(is_stored)
    });
    let quarantine = ensemble.data_dir(follower).join("oxkeeper.quarantine");
    let permanent = || {
        let entries = fs::read_dir(&quarantine).into_iter().flatten().flatten();
        let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.filter(|name| !name.ends_with("superseded")).count()
    };
    let before = permanent();
    let set_data = set_data_body("/hot", b"x", -1);
    let mut overwrite = || assert_eq!(client.call(5, &set_data).error, 0);
    for _ in 0..3 {
        overwrite();
        ensemble.wait_for_same_zxid();
        ensemble.stop(follower);
        overwrite();
        start(&mut ensemble, &[follower])?;
    }
    ensemble.wait_for_log(follower, "Getting a snapshot");
    assert_eq!(permanent(), before);
    Ok(())
}
