//! Tests that each exemption from an invariant is narrow: a similar violation is still reported.

use std::sync::Arc;

use ox_check::{CheckOptions, ConsistencyProperty, History, Txn, TxnChange, check_all};
use ox_proto::{MemberRole, OpCode};

use super::*;
use crate::env::member_config;

const FIRST_ZXID: Zxid = Zxid(0x1_0000_0001);
const SECOND_ZXID: Zxid = Zxid(0x1_0000_0002);
const THIRD_ZXID: Zxid = Zxid(0x1_0000_0003);

/// Returns a checker for three voters in epoch 1 that have logged and applied `FIRST_ZXID`. Server
/// 0 is the leader.
fn make_three_voter_checker() -> ZabInvariantChecker {
    let mut checks = ZabInvariantChecker::new(&config_with_voters(0, &[0, 1, 2]), 3);
    for node_index in 0..3 {
        checks.on_server_started(node_index, Zxid::ZERO, (1, Some(1)));
    }
    append_and_flush(&mut checks, &[0, 1, 2], FIRST_ZXID, OpCode::Create);
    report_applied(&mut checks, 0, FIRST_ZXID, 1);
    checks
}

fn append_and_flush(
    checker: &mut ZabInvariantChecker,
    node_indexes: &[NodeIndex],
    zxid: Zxid,
    op: OpCode,
) {
    let payload = [&[0; 28][..], &op.code().to_be_bytes()].concat();
    for &node_index in node_indexes {
        checker.on_append(node_index, zxid, &payload);
        checker.on_flush(node_index, zxid);
    }
}

fn report_applied(
    checker: &mut ZabInvariantChecker,
    node_index: NodeIndex,
    last_zxid: Zxid,
    digest: i64,
) {
    let visible = ClientVisibleState {
        now: 0,
        last: last_zxid,
        digest,
        is_foreign: false,
        is_leader: node_index == 0,
        epoch: Some(1),
        config: &Arc::clone(&checker.initial),
    };
    checker.check_visible_state(node_index, &visible);
}

fn send_ack(checker: &mut ZabInvariantChecker, node_index: NodeIndex, zxid: Zxid) {
    checker.check_learner_packet(
        node_index,
        &QuorumPacket::without_data(PacketType::Ack, zxid),
    );
}

#[track_caller]
fn assert_reports(checker: &ZabInvariantChecker, code: &str) {
    let failure = checker.first_violation().unwrap_or("nothing");
    assert!(failure.starts_with(code), "expected {code}, got {failure}");
}

#[test]
fn last_turn_of_a_leader_commits_only_what_a_quorum_has() {
    let mut checks = make_three_voter_checker();
    append_and_flush(&mut checks, &[0, 1], SECOND_ZXID, OpCode::Create);
    append_and_flush(&mut checks, &[0], THIRD_ZXID, OpCode::Create);
    checks.on_step_down(-5, 1, THIRD_ZXID);
    append_and_flush(&mut checks, &[1], THIRD_ZXID, OpCode::Create);
    report_applied(&mut checks, 0, THIRD_ZXID, 3);
    let times = checks.delivered_txns().map(|(_, _, at)| at);
    assert_eq!(Vec::from_iter(times), [0, -5, 0]);
}

#[test]
fn snapshot_at_counter_zero_covers_earlier_records_only_in_a_new_epoch() {
    let restart_after = |epoch| {
        let mut checks = make_three_voter_checker();
        append_and_flush(&mut checks, &[0, 1], SECOND_ZXID, OpCode::Create);
        report_applied(&mut checks, 0, SECOND_ZXID, 2);
        checks.on_disk_completion(2, DiskCompletion::EpochAccepted(2));
        checks.on_disk_completion(2, DiskCompletion::CurrentEpochStored(epoch));
        checks.on_server_started(2, Zxid::new(2, 0), (2, Some(2)));
        send_ack(&mut checks, 2, SECOND_ZXID);
        checks
    };
    assert_reports(&restart_after(2), "P3");
    let mut installed = restart_after(1);
    assert_eq!(installed.first_violation(), None);
    send_ack(&mut installed, 2, Zxid::new(2, 1));
    assert_reports(&installed, "P3");
}

#[test]
fn restart_may_lose_the_start_of_an_epoch_but_no_earlier_record() {
    let restart_at = |last| {
        let mut checks = make_three_voter_checker();
        checks.on_flush(2, Zxid::new(3, 0));
        checks.on_server_started(2, last, (3, Some(3)));
        checks
    };
    assert_eq!(restart_at(FIRST_ZXID).first_violation(), None);
    assert_reports(&restart_at(Zxid::new(1, 0)), "P8");
}

#[test]
fn snapshot_keeps_a_record_that_its_sender_loses() {
    let acknowledge_after_installing = |last| {
        let mut checks = make_three_voter_checker();
        append_and_flush(&mut checks, &[0], SECOND_ZXID, OpCode::Create);
        append_and_flush(&mut checks, &[0], THIRD_ZXID, OpCode::Create);
        checks.on_snapshot_transfer(2, 0);
        checks.record_directory_replaced(0, DirectoryModel::default());
        checks.on_disk_completion(2, DiskCompletion::Installed { last });
        send_ack(&mut checks, 2, THIRD_ZXID);
        checks
    };
    assert_eq!(
        acknowledge_after_installing(THIRD_ZXID).first_violation(),
        None
    );
    assert_reports(&acknowledge_after_installing(SECOND_ZXID), "P3");
}

#[test]
fn foreign_directory_is_unloadable_only_after_logging_another_history() {
    let mut checks = make_three_voter_checker();
    checks.record_foreign_directory(2);
    append_and_flush(&mut checks, &[2], SECOND_ZXID, OpCode::Create);
    assert!(!checks.views[2].is_destroyed);
    append_and_flush(&mut checks, &[0, 2], THIRD_ZXID, OpCode::Create);
    assert!(checks.views[2].is_destroyed);
}

#[test]
fn tampered_tree_is_reported_at_the_first_write_with_a_digest() {
    let mut checks = make_three_voter_checker();
    checks.record_tree_tampering(2);
    append_and_flush(&mut checks, &[0, 1, 2], SECOND_ZXID, OpCode::Error);
    report_applied(&mut checks, 0, SECOND_ZXID, 1);
    report_applied(&mut checks, 2, SECOND_ZXID, 100);
    assert_eq!(checks.first_violation(), None);
    append_and_flush(&mut checks, &[0, 1, 2], THIRD_ZXID, OpCode::Create);
    report_applied(&mut checks, 0, THIRD_ZXID, 3);
    report_applied(&mut checks, 2, THIRD_ZXID, 103);
    assert_reports(&checks, "P17");
}

#[test]
fn digest_mismatch_without_tampering_is_reported_even_after_a_failed_write() {
    let mut checks = make_three_voter_checker();
    append_and_flush(&mut checks, &[0, 1, 2], SECOND_ZXID, OpCode::Error);
    report_applied(&mut checks, 0, SECOND_ZXID, 1);
    report_applied(&mut checks, 2, SECOND_ZXID, 100);
    assert_reports(&checks, "P17");
}

#[test]
fn server_with_data_loss_counts_toward_quorum_only_for_previously_durable_records() {
    let mut checks = make_three_voter_checker();
    append_and_flush(&mut checks, &[0, 2], SECOND_ZXID, OpCode::Create);
    checks.record_data_loss(2, DataLoss::Stale);
    checks.on_server_started(2, FIRST_ZXID, (1, Some(1)));
    report_applied(&mut checks, 0, SECOND_ZXID, 2);
    assert_eq!(checks.first_violation(), None);
    append_and_flush(&mut checks, &[0], THIRD_ZXID, OpCode::Create);
    report_applied(&mut checks, 0, THIRD_ZXID, 3);
    assert_reports(&checks, "P5");
}

#[test]
fn missing_records_are_tolerated_only_at_first_start_after_data_loss() {
    let mut checks = make_three_voter_checker();
    checks.record_data_loss(2, DataLoss::Stale);
    checks.on_server_started(2, Zxid::ZERO, (1, Some(1)));
    append_and_flush(&mut checks, &[2], FIRST_ZXID, OpCode::Create);
    assert_eq!(checks.first_violation(), None);
    checks.on_server_started(2, Zxid::ZERO, (1, Some(1)));
    assert_reports(&checks, "P8");
}

#[test]
fn backup_is_needed_only_if_no_voter_has_loadable_data() {
    let mut checks = make_three_voter_checker();
    for node_index in 0..3 {
        assert!(!checks.needs_restore_from_backup());
        checks.record_unloadable_history(node_index);
    }
    assert!(checks.needs_restore_from_backup());
    checks.record_directory_replaced(2, DirectoryModel::default());
    assert!(!checks.needs_restore_from_backup());
}

#[test]
fn log_loss_is_undetected_only_between_a_swap_and_the_next_start() {
    let mut checks = make_three_voter_checker();
    append_and_flush(&mut checks, &[0, 2], SECOND_ZXID, OpCode::Create);
    assert!(checks.tolerates_log_loss(2));
    checks.record_directory_swap(0, 2);
    assert!(!checks.tolerates_log_loss(2));
    checks.on_server_started(2, SECOND_ZXID, (1, Some(1)));
    assert!(checks.tolerates_log_loss(2));
}

#[test]
fn promoted_observer_counts_toward_a_quorum_only_without_observer_masters() {
    let config = |version, role| {
        let roles = [MemberRole::Participant; 3].into_iter().chain([role]);
        let member = |(index, role)| (server_id_for_node(index), member_config(index, role));
        Arc::new(EnsembleConfig {
            members: roles.enumerate().map(member).collect(),
            version,
            ..EnsembleConfig::default()
        })
    };
    let mut checks = ZabInvariantChecker::new(&config(0, MemberRole::Observer), 4);
    checks.members[0].proposed = Some(config(1, MemberRole::Participant));
    assert!(checks.tolerates_detected_loss(2));
    checks.uses_observer_masters = true;
    assert!(!checks.tolerates_detected_loss(2));
    assert!(!checks.may_need_manual_recovery());
}

#[test]
fn follower_may_deliver_only_the_initial_history_before_its_leader() {
    let mut checks = make_three_voter_checker();
    append_and_flush(&mut checks, &[0, 1], SECOND_ZXID, OpCode::Create);
    checks.on_mode_changed(0, Some(ServerMode::Leader), 2);
    report_applied(&mut checks, 1, SECOND_ZXID, 2);
    assert_eq!(checks.first_violation(), None);
    append_and_flush(&mut checks, &[0, 1], Zxid::new(2, 1), OpCode::Create);
    report_applied(&mut checks, 1, Zxid::new(2, 1), 3);
    assert_reports(&checks, "I1");
}

/// Builds a configuration whose members are the given voters.
fn config_with_voters(version: i64, voters: &[NodeIndex]) -> Arc<EnsembleConfig> {
    let role = MemberRole::Participant;
    let member = |&index: &NodeIndex| (server_id_for_node(index), member_config(index, role));
    Arc::new(EnsembleConfig {
        members: voters.iter().map(member).collect(),
        version,
        ..EnsembleConfig::default()
    })
}

#[test]
fn silent_loss_is_excluded_only_on_a_former_sole_voter() {
    let mut checks = make_three_voter_checker();
    checks.configs.insert(1, config_with_voters(1, &[0]));
    checks.configs.insert(2, config_with_voters(2, &[0, 1, 2]));
    for member in &mut checks.members {
        member.active = Arc::clone(&checks.configs[&2]);
    }
    assert!(!checks.tolerates_silent_loss(0));
    assert!(checks.tolerates_silent_loss(1));
}

#[test]
fn silent_loss_is_excluded_only_while_a_removed_voter_has_the_old_configuration() {
    let mut checks = make_three_voter_checker();
    let next = config_with_voters(1, &[0]);
    checks.configs.insert(1, Arc::clone(&next));
    checks.members[0].active = Arc::clone(&next);
    checks.members[2].active = Arc::clone(&next);
    assert!(!checks.tolerates_silent_loss(2));
    checks.members[1].active = next;
    assert!(checks.tolerates_silent_loss(2));
}

#[test]
fn silent_loss_is_excluded_only_until_another_removed_voter_has_recovered() {
    let mut checks = make_three_voter_checker();
    checks.configs.insert(1, config_with_voters(1, &[0]));
    for member in &mut checks.members {
        member.active = Arc::clone(&checks.configs[&1]);
    }
    checks.record_directory_replaced(2, DirectoryModel::default());
    assert!(!checks.tolerates_silent_loss(1));
    assert!(checks.tolerates_silent_loss(2));
    checks.record_serving(2, ServerMode::Follower);
    assert!(checks.tolerates_silent_loss(1));
}

#[test]
fn previous_configuration_needs_a_quorum_only_until_all_servers_activate_the_next() {
    let mut checks = ZabInvariantChecker::new(&config_with_voters(0, &[0, 1]), 3);
    let next = config_with_voters(1, &[0, 1, 2]);
    checks.configs.insert(1, Arc::clone(&next));
    checks.members[0].proposed = Some(Arc::clone(&next));
    assert!(!checks.tolerates_detected_loss(1));
    checks.members[0].active = next;
    assert!(checks.tolerates_detected_loss(1));
}

#[test]
fn early_expiry_is_reported_unless_only_a_deposed_leader_saw_activity() {
    let is_reported = |other_servers_epoch| {
        let mut checks = make_three_voter_checker();
        checks.enable_strict_checks();
        checks.on_session_activity(0, SessionId(7), 0);
        checks.views[1].current = other_servers_epoch;
        checks.on_session_activity(0, SessionId(7), 4900);
        let mut history = History::new();
        checks.add_observations_to(&mut history);
        history.record_connection(7, 0, 1000, 0);
        history.record_txn(Txn {
            zxid: 1,
            session: 7,
            cxid: 0,
            time: 5000,
            at: Some(5000),
            fingerprint: 1,
            change: TxnChange::CloseSession { paths: None },
        });
        let report = check_all(&history, &CheckOptions::default());
        (report.counts).contains_key(&ConsistencyProperty::SessionExpiry)
    };
    assert_eq!([1, 2].map(is_reported), [true, false]);
}

#[test]
fn strict_checks_report_violations_only_when_enabled() {
    let check = |code, action: &dyn Fn(&mut ZabInvariantChecker)| {
        let mut checks = make_three_voter_checker();
        checks.on_append(1, SECOND_ZXID, &[]);
        action(&mut checks);
        assert_eq!(checks.first_violation(), None);
        checks.enable_strict_checks();
        action(&mut checks);
        assert_reports(&checks, code);
    };
    for (code, r#type, zxid) in [
        ("L13", PacketType::AckEpoch, FIRST_ZXID),
        ("P2", PacketType::Ack, Zxid::new(1, 0)),
        ("P3", PacketType::Ack, Zxid::new(2, 1)),
    ] {
        let packet = QuorumPacket::without_data(r#type, zxid);
        check(code, &|it| it.check_learner_epochs(1, &packet, 2));
    }
    check("L12", &|it| {
        it.check_recovered_log(1, Zxid::ZERO, &BTreeMap::new())
    });
    check("server 1 installed a snapshot", &|it| {
        it.on_snapshot_received(1, FIRST_ZXID);
        it.on_disk_completion(1, DiskCompletion::Installed { last: SECOND_ZXID });
    });
}

#[test]
fn only_a_damaged_member_may_stop_with_a_storage_error() {
    let mut checks = make_three_voter_checker();
    checks.record_data_loss(1, DataLoss::Corrupt);
    checks.check_storage_error(1, "invalid checksum");
    assert_eq!(checks.first_violation(), None);
    checks.check_storage_error(2, "invalid checksum");
    assert!(checks.first_violation().is_some());
    assert_eq!(checks.exemptions.get(Exemption::FatalError), 1);
}
