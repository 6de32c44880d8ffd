//! Tests that a voter whose disk was replaced does not help to elect a leader that lacks writes, and
//! that it delays no other election.

use std::fs;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for_stored_cluster_id};
use compat_tests::ports::ReservedPort;
use compat_tests::programs::expect_exit;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::Client;

/// The znode that all members have.
const SHARED: &str = "/shared";

/// The znode that the stale members have missed.
const LATEST: &str = "/latest";

// The parts that three members play.
const STALE: ServerId = 1;
const EMPTIED: ServerId = 2;
const CURRENT: ServerId = 3;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "stale_emptied_current" => start_in_order([STALE, EMPTIED, CURRENT]),
        "emptied_stale_current" => start_in_order([EMPTIED, STALE, CURRENT]),
        "current_emptied_stale" => start_in_order([CURRENT, EMPTIED, STALE]),
        "emptied_current_stale" => start_in_order([EMPTIED, CURRENT, STALE]),
        "stale_current_emptied" => start_in_order([STALE, CURRENT, EMPTIED]),
        "current_stale_emptied" => start_in_order([CURRENT, STALE, EMPTIED]),
        status_and_doctor_name_the_absent_voter,
        two_lost_disks_of_five_lose_nothing,
        intact_participants_that_overlap_every_quorum_do_not_wait,
        emptied_majority_follows_the_last_copy,
        emptied_voter_joins_a_leader_while_another_is_down,
        weights_decide_whether_the_election_waits,
        pending_configuration_is_protected,
        voter_that_never_joined_votes,
        initialize_file_accepts_the_loss,
        "recovered_member_does_not_wait" => lead_after(recover),
        "restored_member_does_not_wait" => lead_after(restore),
        emptied_apache_member_votes_as_before,
        observer_behind_an_apache_master_learns_the_cluster_id,
    ]
}

fn voters(count: usize) -> EnsembleBuilder {
    EnsembleBuilder::with_voters(&vec![ServerKind::under_test(); count])
}

fn create(ensemble: &Ensemble, path: &str) {
    let leader = ensemble.wait_for_leader();
    Client::connect(ensemble.client_address(leader)).create(path, b"", 0);
}

fn wipe(ensemble: &Ensemble, sid: ServerId) {
    fs::remove_dir_all(ensemble.data_dir(sid)).expect("remove the directory");
}

/// Returns a stopped ensemble in which the `stale` members have missed [`LATEST`], and the `emptied`
/// ones have lost their disks.
fn lose_disks(
    builder: &EnsembleBuilder,
    stale: &[ServerId],
    emptied: &[ServerId],
) -> Result<Ensemble, SkipReason> {
    let mut ensemble = builder.start()?;
    create(&ensemble, SHARED);
    ensemble.wait_for_joined_voters();
    ensemble.wait_for_same_zxid();
    stale.iter().for_each(|&sid| ensemble.stop(sid));
    create(&ensemble, LATEST);
    ensemble.wait_for_same_zxid();
    for sid in ensemble.active_members() {
        ensemble.kill(sid);
    }
    emptied.iter().for_each(|&sid| wipe(&ensemble, sid));
    Ok(ensemble)
}

fn start(ensemble: &mut Ensemble, members: &[ServerId]) -> Result<(), SkipReason> {
    for &sid in members {
        ensemble.start(sid)?;
        ensemble.wait_for_log(sid, "LOOKING");
    }
    Ok(())
}

/// Checks that every running member names the `absent` voters, and does not serve.
#[track_caller]
fn assert_waits_for(ensemble: &Ensemble, absent: &str) {
    for sid in ensemble.active_members() {
        ensemble.wait_for_log(sid, &format!("the election is waiting for {absent},"));
        assert_eq!(ensemble.query_role(sid), None, "server {sid} serves");
    }
}

#[track_caller]
fn assert_serves(ensemble: &mut Ensemble, path: &str) {
    for sid in ensemble.active_members() {
        ensemble.wait_until_serving(sid);
        let mut client = Client::connect(ensemble.client_address(sid));
        assert!(client.get(path).is_some(), "server {sid} lacks {path}");
    }
}

fn config_path(ensemble: &Ensemble, sid: ServerId) -> String {
    ensemble.home_dir(sid).join("zoo.cfg").display().to_string()
}

fn start_in_order([first, second, last]: [ServerId; 3]) -> Result<(), SkipReason> {
    let mut ensemble = lose_disks(&voters(3), &[STALE], &[EMPTIED])?;
    start(&mut ensemble, &[first, second])?;
    if last == EMPTIED {
        assert_serves(&mut ensemble, LATEST);
    } else {
        assert_waits_for(&ensemble, &format!("server.{last}"));
    }
    start(&mut ensemble, &[last])?;
    assert_serves(&mut ensemble, LATEST);
    Ok(())
}

fn status_and_doctor_name_the_absent_voter() -> Result<(), SkipReason> {
    let mut ensemble = lose_disks(&voters(3), &[STALE], &[EMPTIED])?;
    start(&mut ensemble, &[STALE, EMPTIED])?;
    assert_waits_for(&ensemble, "server.3");
    let advice = [
        "Start server.3",
        "\"initialize\" in the dataDir of server.2",
    ];
    for sid in [STALE, EMPTIED] {
        let config = config_path(&ensemble, sid);
        expect_exit(&["cluster", "status", &config], 4, &advice);
        expect_exit(&["doctor", "check", &config], 3, &advice);
    }
    Ok(())
}

fn two_lost_disks_of_five_lose_nothing() -> Result<(), SkipReason> {
    let mut ensemble = lose_disks(&voters(5), &[1, 2], &[3, 4])?;
    start(&mut ensemble, &[1, 3, 4])?;
    assert_waits_for(&ensemble, "server.2, server.5");
    start(&mut ensemble, &[2])?;
    assert_waits_for(&ensemble, "server.5");
    start(&mut ensemble, &[5])?;
    assert_serves(&mut ensemble, LATEST);
    Ok(())
}

/// Members 1 and 2 are not a quorum of four, but every quorum includes one of them.
fn intact_participants_that_overlap_every_quorum_do_not_wait() -> Result<(), SkipReason> {
    let mut ensemble = lose_disks(&voters(4), &[1], &[3])?;
    start(&mut ensemble, &[1, 3, 2])?;
    assert_serves(&mut ensemble, LATEST);
    Ok(())
}

fn emptied_majority_follows_the_last_copy() -> Result<(), SkipReason> {
    let mut ensemble = lose_disks(&voters(3), &[], &[2, 3])?;
    start(&mut ensemble, &[1, 2])?;
    assert_waits_for(&ensemble, "server.3");
    start(&mut ensemble, &[3])?;
    assert_serves(&mut ensemble, LATEST);
    Ok(())
}

fn emptied_voter_joins_a_leader_while_another_is_down() -> Result<(), SkipReason> {
    let mut ensemble = lose_disks(&voters(5), &[], &[4])?;
    start(&mut ensemble, &[1, 2, 3])?;
    assert_serves(&mut ensemble, LATEST);
    start(&mut ensemble, &[4])?;
    assert_serves(&mut ensemble, LATEST);
    // It counts like any other member from now on.
    ensemble.kill(3);
    create(&ensemble, "/later");
    Ok(())
}

/// Every quorum consists of member 3 and at least one other.
fn weights_decide_whether_the_election_waits() -> Result<(), SkipReason> {
    let builder = voters(3)
        .with_config("group.1", "1:2:3")
        .with_config("weight.3", "2");
    let mut ensemble = lose_disks(&builder, &[1], &[2])?;
    start(&mut ensemble, &[2, 3])?;
    assert_serves(&mut ensemble, LATEST);
    drop(ensemble);

    let mut ensemble = lose_disks(&builder, &[1], &[3])?;
    start(&mut ensemble, &[1, 3])?;
    assert_waits_for(&ensemble, "server.2");
    start(&mut ensemble, &[2])?;
    assert_serves(&mut ensemble, LATEST);
    Ok(())
}

/// Members 3 and 5 are a quorum only of the pending configuration.
fn pending_configuration_is_protected() -> Result<(), SkipReason> {
    let builder = voters(5)
        .with_config("standaloneEnabled", "false")
        .with_config("reconfigEnabled", "true")
        .with_initial_voters(5);
    let mut ensemble = lose_disks(&builder, &[], &[3])?;
    let lines = [3, 4, 5].map(|sid| format!("server.{sid}={}\n", ensemble.server_line(sid)));
    for sid in ensemble.server_ids() {
        let pending = ensemble.home_dir(sid).join("zoo.cfg.dynamic.next");
        fs::write(pending, lines.concat() + "version=200000000").expect("write the file");
    }
    start(&mut ensemble, &[1, 2, 3, 4])?;
    assert_waits_for(&ensemble, "server.5");
    start(&mut ensemble, &[5])?;
    ensemble.wait_until_serving(3);
    assert!(
        Client::connect(ensemble.client_address(3))
            .get(LATEST)
            .is_some()
    );
    Ok(())
}

fn voter_that_never_joined_votes() -> Result<(), SkipReason> {
    let mut ensemble = voters(3).build();
    start(&mut ensemble, &[1, 2])?;
    create(&ensemble, SHARED);
    ensemble.wait_for_joined_voters();
    ensemble.kill(2);
    start(&mut ensemble, &[3])?;
    assert_serves(&mut ensemble, SHARED);
    Ok(())
}

fn initialize_file_accepts_the_loss() -> Result<(), SkipReason> {
    let mut ensemble = lose_disks(&voters(3), &[STALE], &[EMPTIED])?;
    start(&mut ensemble, &[STALE, EMPTIED])?;
    assert_waits_for(&ensemble, "server.3");
    let marker = ensemble.data_dir(EMPTIED).with_file_name("initialize");
    fs::write(marker, "").expect("write the file");
    ensemble.stop(EMPTIED);
    start(&mut ensemble, &[EMPTIED])?;
    assert_serves(&mut ensemble, SHARED);
    let mut client = Client::connect(ensemble.client_address(STALE));
    assert!(client.get(LATEST).is_none());
    Ok(())
}

fn recover(ensemble: &Ensemble) {
    expect_exit(&["recover", &config_path(ensemble, STALE), "--yes"], 0, &[]);
}

fn restore(ensemble: &Ensemble) {
    let backup = ensemble.scratch_path("backup.tar").display().to_string();
    let directory = ensemble
        .data_dir(STALE)
        .with_file_name("")
        .display()
        .to_string();
    expect_exit(&["backup", &directory, &backup], 0, &[]);
    wipe(ensemble, STALE);
    expect_exit(&["restore", &backup, "--to", &directory], 0, &[]);
}

/// Checks that the stale member leads the emptied one, once the operator has chosen its data.
fn lead_after(choose_data: fn(&Ensemble)) -> Result<(), SkipReason> {
    let mut ensemble = lose_disks(&voters(3), &[STALE], &[EMPTIED])?;
    choose_data(&ensemble);
    start(&mut ensemble, &[STALE, EMPTIED])?;
    assert_serves(&mut ensemble, SHARED);
    Ok(())
}

/// Apache ZooKeeper cannot report an `initialize` file, so a wait would have no way out.
fn emptied_apache_member_votes_as_before() -> Result<(), SkipReason> {
    let mut ensemble = lose_disks(&voters(3), &[], &[EMPTIED])?;
    ensemble.start_as(EMPTIED, ServerKind::reference())?;
    start(&mut ensemble, &[CURRENT])?;
    assert_serves(&mut ensemble, LATEST);
    Ok(())
}

/// The ID keeps the observer from following the voters after all of them have lost their disks.
fn observer_behind_an_apache_master_learns_the_cluster_id() -> Result<(), SkipReason> {
    let (ours, port) = (ServerKind::under_test(), ReservedPort::reserve());
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::reference(), ours, ours])
        .with_observers(&[ours])
        .build();
    for sid in [1, 4] {
        ensemble.set_config_value(sid, "observerMasterPort", &port.number().to_string());
    }
    start(&mut ensemble, &[2, 3])?;
    ensemble.wait_for_leader();
    for sid in [1, 4] {
        ensemble.start(sid)?;
        ensemble.wait_until_serving(sid);
    }
    // The first transaction assigns the ID.
    create(&ensemble, SHARED);
    wait_for_stored_cluster_id(&ensemble.data_dir(4));
    let log = ensemble.read_log(4);
    assert!(log.contains("received cluster ID"), "{log}");
    Ok(())
}
