//! A leader whose disk stalls for longer than `syncLimit`, which is 5 s.

use bytes::Bytes;
use ox_proto::time::MonotonicMs;
use ox_proto::{EnsembleConfig, OpCode, ServerId, SetDataTxn, Txn, Zxid};
use ox_zab::ServingRole;

use super::harness::{SimulatedEnsemble, new_empty_member};
use crate::simulation::support::{build_noop_record, ensemble_config, reconfig_settings};

const LEADER: i64 = 3;
const FIRST_TERM: Option<(ServingRole, u32)> = Some((ServingRole::Leading, 1));

fn ensemble_with_stalled_leader() -> SimulatedEnsemble {
    let config = ensemble_config(3, 0);
    let members = (1..=3).map(|id| (id, new_empty_member(reconfig_settings(id), &config)));
    let mut ensemble = SimulatedEnsemble::new(members);
    (1..=3).for_each(|id| ensemble.start(id));
    ensemble.run_for(2000);
    assert_eq!(ensemble.server_mut(LEADER).role, FIRST_TERM);
    ensemble.hang_disk(LEADER);
    ensemble
}

#[track_caller]
fn assert_successor_commits(ensemble: &mut SimulatedEnsemble, zxid: Zxid, within_ms: i64) {
    ensemble.run_until(within_ms, |ensemble| ensemble.leader() == Some(ServerId(2)));
    assert!(ensemble.server_mut(2).applied.contains(&zxid));
}

fn propose_megabyte(ensemble: &mut SimulatedEnsemble) -> Zxid {
    let now = MonotonicMs(ensemble.now);
    let peer = &mut ensemble.server_mut(LEADER).peer;
    let zxid = peer.next_zxid().unwrap();
    let (mut record, _) = build_noop_record(zxid, 1, 1);
    record.header.op = OpCode::SetData;
    record.txn = Txn::SetData(SetDataTxn {
        path: "/large".to_owned(),
        data: Some(Bytes::from(vec![0; 1_000_000])),
        version: 1,
    });
    let mut payload = Vec::new();
    record.encode(&mut payload);
    peer.propose(now, zxid, payload.into());
    ensemble.process_outputs(ServerId(LEADER));
    ensemble.deliver_ready_events();
    zxid
}

#[test]
fn leader_keeps_committing_through_repeated_stalls() {
    let mut ensemble = ensemble_with_stalled_leader();
    for _ in 0..2 {
        for cxid in 0..50 {
            let zxid = ensemble.propose(1, cxid);
            ensemble.run_for(1000);
            let leader = ensemble.server_mut(LEADER);
            assert_eq!(
                (leader.role, leader.applied.last()),
                (FIRST_TERM, Some(&zxid))
            );
        }
        ensemble.flush(LEADER);
    }
}

#[test]
fn leader_that_the_quorum_needs_waits_for_its_disk() {
    let mut ensemble = ensemble_with_stalled_leader();
    ensemble.kill_server(1);
    let zxid = ensemble.propose(1, 1);
    ensemble.run_for(50_000);
    assert!(!ensemble.server_mut(LEADER).applied.contains(&zxid));
    ensemble.heal_disk(LEADER);
    let leader = ensemble.server_mut(LEADER);
    assert_eq!(
        (leader.role, leader.applied.last()),
        (FIRST_TERM, Some(&zxid))
    );
}

#[test]
fn leader_whose_disk_never_returns_is_replaced() {
    let mut ensemble = ensemble_with_stalled_leader();
    let zxid = ensemble.propose(1, 1);
    assert_successor_commits(&mut ensemble, zxid, 62_000);
}

#[test]
fn leader_with_a_full_backlog_stops_committing_and_is_replaced_after_sync_limit() {
    let mut ensemble = ensemble_with_stalled_leader();
    let zxids: Vec<_> = (0..35).map(|_| propose_megabyte(&mut ensemble)).collect();
    ensemble.run_for(4500);
    let leader = ensemble.server_mut(LEADER);
    assert_eq!(
        (leader.role, &leader.applied[..]),
        (FIRST_TERM, &zxids[..33])
    );
    assert_successor_commits(&mut ensemble, zxids[34], 2500);
}

#[test]
fn leader_that_blocks_a_reconfiguration_is_replaced_after_sync_limit() {
    let mut ensemble = ensemble_with_stalled_leader();
    let zxid = ensemble.propose_reconfig(EnsembleConfig::clone(&ensemble_config(3, 1)));
    assert_successor_commits(&mut ensemble, zxid, 7000);
}
