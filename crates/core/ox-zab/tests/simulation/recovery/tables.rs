//! Tables of `classify`, `admit` and `next`, with a row for every state.
//!
//! The columns are in the order of `DataState::ALL`, whose states have these letters: Healthy,
//! Unverified, forKed, recovering (Log), recovering (All), fenced (Diverged), fenced (Corrupt metadata),
//! fenced (Incomplete fork), authoritative (Recover), authoritative (reStore).

use ox_proto::time::WallMs;
use ox_proto::{
    ClusterId, DataDirMetadata, DataLineage, DataState, DataStatus, LastZxidAndDigest,
    RecoveryCommand, ServerId, UnreplicatedRange, Zxid,
};
use ox_zab::recovery::{
    AllowedSyncModes, DataDirObservations, PeerElectionStatus, RecoveryEvent, RefusalReason,
    check_admission, classify_data_dir, inherited_cluster_id, min_recovery_epoch, next_metadata,
};

use crate::simulation::support::ensemble_config;

const STATE_LETTERS: &str = "HUKLADCIRS";

fn state_letter(state: DataState) -> char {
    let mut states = DataState::ALL.into_iter().zip(STATE_LETTERS.chars());
    states.find(|it| it.0 == state).unwrap().1
}

fn tip_in_epoch_1(counter: u32, digest: i64) -> LastZxidAndDigest {
    let zxid = Zxid::new(1, counter);
    LastZxidAndDigest { zxid, digest }
}

/// Builds a member's data status. In the `Forked` state, the member is described as having run
/// standalone after transaction 5.
fn build_data_status(state: DataState, cluster: u64, tip: LastZxidAndDigest) -> DataStatus {
    let since = Zxid::new(1, 5);
    let lineage = DataLineage {
        cluster: ClusterId::new(cluster),
        restored_at: i64::from(matches!(state, DataState::Authoritative(_))),
        fork: (state == DataState::Forked).then_some(UnreplicatedRange { since, tip }),
        ..DataLineage::default()
    };
    DataStatus {
        lineage,
        state,
        tip,
        ..DataStatus::default()
    }
}

fn stored_metadata(state: DataState) -> DataDirMetadata {
    let lineage = build_data_status(state, 1, tip_in_epoch_1(9, 9)).lineage;
    DataDirMetadata {
        lineage,
        state,
        ..DataDirMetadata::default()
    }
}

#[test]
fn state_transitions_match_table() {
    for (event, expected) in [
        (
            RecoveryEvent::Synchronized(DataLineage::default()),
            "HHHHHDCIHH",
        ),
        (
            RecoveryEvent::Established { now_ms: WallMs(5) },
            "HHHLADCIHH",
        ),
        (
            RecoveryEvent::Standalone(tip_in_epoch_1(9, 9)),
            "KKKLADCIKK",
        ),
        (RecoveryEvent::Conflict(tip_in_epoch_1(9, 9)), "KKKIADCIKK"),
        (RecoveryEvent::DataSuspect, "UUKLADCIRS"),
        (
            RecoveryEvent::Outvoted {
                tip: tip_in_epoch_1(9, 9),
                restored_at: 5,
            },
            "HUKLADCIKK",
        ),
        (RecoveryEvent::DigestMismatch, "DDDDDDCIDD"),
        (RecoveryEvent::Quarantined, "AAAAAAAAAA"),
    ] {
        let after = DataState::ALL
            .map(|state| state_letter(next_metadata(stored_metadata(state), event).state));
        assert_eq!(String::from_iter(after), expected, "{event:?}");
    }
}

#[test]
fn outvoted_member_keeps_the_latest_recovery_time() {
    let mut metadata = stored_metadata(DataState::Authoritative(RecoveryCommand::Recover));
    for (restored_at, expected) in [(5, 5), (8, 8), (6, 8)] {
        let tip = tip_in_epoch_1(9, 9);
        metadata = next_metadata(metadata, RecoveryEvent::Outvoted { tip, restored_at });
        assert_eq!(metadata.lineage.restored_at, expected);
    }
}

#[test]
fn data_dir_classification_matches_table() {
    let zxid = |counter| Some(Zxid::new(1, counter));
    // The stopped zxid, the missing log, the current epoch, and whether the digest differs.
    for (facts, expected) in [
        ((None, None, 1, false), "HUKLADCIRS"),
        ((None, None, 1, true), "UUKLADCIRS"),
        ((None, zxid(10), 1, false), "LLILADCILL"),
        ((zxid(12), zxid(10), 1, false), "LLILADCILL"),
        // The snapshot holds everything up to the clean shutdown.
        ((zxid(9), zxid(3), 1, false), "HUKLADCIRS"),
        // That shutdown was before the missing log began.
        ((zxid(9), zxid(10), 1, false), "LLILADCILL"),
        // Another implementation has joined a later epoch, or has written after a restore.
        ((None, None, 2, false), "HHHHHHCHHH"),
        ((zxid(8), None, 1, false), "HUKLADCIRH"),
    ] {
        let (stopped_at, missing_log, current_epoch, digest_mismatch) = facts;
        let states = DataState::ALL.map(|state| {
            let metadata = classify_data_dir(&DataDirObservations {
                stored: stored_metadata(state),
                stored_epoch: 1,
                stopped_at,
                current_epoch,
                has_pending_epoch: false,
                missing_log,
                tip: tip_in_epoch_1(9, 9),
                digest_mismatch,
            });
            state_letter(metadata.state)
        });
        assert_eq!(String::from_iter(states), expected, "{facts:?}");
    }
}

#[test]
fn standalone_mode_forks_the_history_only_after_a_write() {
    let classified = |stored_metadata, tip| {
        classify_data_dir(&DataDirObservations {
            stored: stored_metadata,
            tip,
            ..DataDirObservations::default()
        })
    };
    let unchanged = classified(stored_metadata(DataState::Forked), tip_in_epoch_1(5, 5));
    assert_eq!(
        (unchanged.state, unchanged.lineage.fork),
        (DataState::Healthy, None)
    );
    let tip = LastZxidAndDigest {
        zxid: Zxid(7),
        digest: 7,
    };
    let from_apache = classified(DataDirMetadata::default(), tip);
    let since = Zxid::ZERO;
    assert_eq!(from_apache.state, DataState::Forked);
    assert_eq!(
        from_apache.lineage.fork,
        Some(UnreplicatedRange { since, tip })
    );
}

/// Returns the character that represents the result of a peer admission check in the expected
/// tables: `+` if the peer is accepted, `s` if it is accepted but must be synchronized by snapshot,
/// and another letter for each refusal reason.
fn admission_symbol(verdict: Result<AllowedSyncModes, RefusalReason>) -> char {
    match verdict {
        Ok(AllowedSyncModes::Any) => '+',
        Ok(AllowedSyncModes::Snapshot) => 's',
        Err(RefusalReason::Fenced) => 'f',
        Err(RefusalReason::NoVote) => 'n',
        Err(RefusalReason::Unelectable) => 'u',
        Err(RefusalReason::OtherCluster) => 'c',
        Err(RefusalReason::Empty) => 'e',
        Err(RefusalReason::OtherTree) => 't',
        Err(RefusalReason::OurFork) => 'o',
        Err(RefusalReason::TheirFork) => 'k',
    }
}

/// Runs the peer admission check for every combination of local and remote data state, and compares
/// the results with `expected`. That string has one space-separated row per local state. Each row
/// has one character per remote state, followed by one for an Apache ZooKeeper peer.
#[track_caller]
fn assert_admission_table(
    election_status: PeerElectionStatus,
    local: (u64, LastZxidAndDigest),
    peer: (u64, LastZxidAndDigest),
    expected: &str,
) {
    let rows = DataState::ALL.map(|state| {
        let local = build_data_status(state, local.0, local.1);
        let peer = DataState::ALL.map(|state| Some(build_data_status(state, peer.0, peer.1)));
        let peer = peer.into_iter().chain([None]);
        String::from_iter(
            peer.map(|it| admission_symbol(check_admission(&local, it.as_ref(), election_status))),
        )
    });
    assert_eq!(rows.join(" "), expected);
}

const FENCED_ROWS: &str = "fffffffffff fffffffffff fffffffffff";

#[test]
fn admission_of_identical_copy_matches_table() {
    let copy = (1, tip_in_epoch_1(9, 9));
    let expected = format!(
        "+++uuuuu+++ sssuuuuusss +++uuuuu++o +++uuuuu+++ nnnuuuuunnn {FENCED_ROWS} +++uuuuu+++ cccuuuuu+++"
    );
    assert_admission_table(PeerElectionStatus::Candidate, copy, copy, &expected);
}

#[test]
fn admission_of_candidate_that_is_ahead_matches_table() {
    let expected = format!(
        "+ukuuuuuss+ sskuuuuusss ooouuuuuooo +ukuuuuuss+ nnnuuuuunnn {FENCED_ROWS} sssuuuuuss+ cccuuuuuss+"
    );
    assert_admission_table(
        PeerElectionStatus::Candidate,
        (1, tip_in_epoch_1(7, 7)),
        (1, tip_in_epoch_1(9, 9)),
        &expected,
    );
}

#[test]
fn admission_of_leader_from_before_the_fork_matches_table() {
    let expected = format!(
        "+ssuuuuuss+ sssuuuuusss ooouuuuuooo +ssuuuuuss+ +++uuuuu+++ {FENCED_ROWS} sssuuuuuss+ sssuuuuuss+"
    );
    assert_admission_table(
        PeerElectionStatus::Elected,
        (1, tip_in_epoch_1(5, 5)),
        (1, tip_in_epoch_1(9, 9)),
        &expected,
    );
}

#[test]
fn admission_of_candidate_from_another_cluster_matches_table() {
    let expected = format!(
        "cccuuuuucc+ cccuuuuuccs cccuuuuucco cccuuuuucc+ nnnuuuuusnn {FENCED_ROWS} cccuuuuucc+ cccuuuuuss+"
    );
    assert_admission_table(
        PeerElectionStatus::Candidate,
        (1, tip_in_epoch_1(7, 7)),
        (2, tip_in_epoch_1(9, 9)),
        &expected,
    );
}

#[test]
fn admission_of_different_tree_at_same_zxid_matches_table() {
    let expected = format!(
        "ttkuuuuutt+ sskuuuuusss ooouuuuuooo ttkuuuuutt+ +++uuuuu+++ {FENCED_ROWS} sssuuuuuss+ sssuuuuuss+"
    );
    assert_admission_table(
        PeerElectionStatus::Elected,
        (1, tip_in_epoch_1(9, 8)),
        (1, tip_in_epoch_1(9, 9)),
        &expected,
    );
}

#[test]
fn admission_of_different_tree_without_cluster_id_matches_table() {
    let expected = format!(
        "sskuuuuutt+ sskuuuuusss ooouuuuuooo ttkuuuuutt+ +++uuuuu+++ {FENCED_ROWS} sssuuuuuss+ sssuuuuuss+"
    );
    assert_admission_table(
        PeerElectionStatus::Elected,
        (0, tip_in_epoch_1(9, 8)),
        (0, tip_in_epoch_1(9, 9)),
        &expected,
    );
}

/// Within the leader's epoch, a snapshot could discard an acknowledged proposal.
#[test]
fn data_without_a_cluster_id_needs_a_snapshot_only_across_epochs() {
    let local = build_data_status(DataState::Healthy, 0, tip_in_epoch_1(5, 5));
    for (epoch, expected) in [(1, AllowedSyncModes::Any), (2, AllowedSyncModes::Snapshot)] {
        let mut leader = build_data_status(DataState::Healthy, 1, tip_in_epoch_1(9, 9));
        leader.tip.zxid = Zxid::new(epoch, 9);
        let admission = check_admission(&local, Some(&leader), PeerElectionStatus::Elected);
        assert_eq!(admission, Ok(expected), "epoch {epoch}");
    }
}

#[test]
fn empty_member_admits_any_complete_data_and_is_admitted_by_none() {
    let empty = build_data_status(DataState::Healthy, 2, LastZxidAndDigest::default());
    let others = DataState::ALL.map(|state| build_data_status(state, 1, tip_in_epoch_1(9, 9)));
    let votes = others.map(|it| {
        admission_symbol(check_admission(
            &empty,
            Some(&it),
            PeerElectionStatus::Candidate,
        ))
    });
    assert_eq!(String::from_iter(votes), "+ssuuuuuss");
    let follows = others.map(|it| {
        admission_symbol(check_admission(
            &it,
            Some(&empty),
            PeerElectionStatus::Elected,
        ))
    });
    assert_eq!(String::from_iter(follows), "eeee+fffee");
}

#[test]
fn min_recovery_epoch_grows_with_time_within_its_bounds() {
    let year_2027 = 1_798_761_600_000;
    assert_eq!(min_recovery_epoch(WallMs(year_2027)), 365 * 86_400);
    assert_eq!(
        (
            min_recovery_epoch(WallMs(0)),
            min_recovery_epoch(WallMs(i64::MAX))
        ),
        (0, 1 << 30)
    );
}

#[test]
fn forked_member_refuses_a_peer_at_the_same_zxid_whose_digest_is_unknown() {
    let local = build_data_status(DataState::Forked, 1, tip_in_epoch_1(9, 9));
    let admit = |digest| {
        let peer = build_data_status(DataState::Healthy, 1, tip_in_epoch_1(9, digest));
        check_admission(&local, Some(&peer), PeerElectionStatus::Elected)
    };
    assert_eq!(admit(9), Ok(AllowedSyncModes::Any));
    assert_eq!(admit(0), Err(RefusalReason::OurFork));
}

#[test]
fn cluster_id_is_inherited_only_from_a_healthy_quorum_that_agrees() {
    let inherit = |learners: &[(i64, DataStatus)]| {
        let learners = learners.iter().map(|&(id, status)| (ServerId(id), status));
        inherited_cluster_id(&ensemble_config(5, 1), ServerId(1), learners, |id| {
            id != ServerId(5)
        })
    };
    let tip = tip_in_epoch_1(9, 9);
    let [none, ours, foreign] = [0, 7, 8].map(|id| build_data_status(DataState::Healthy, id, tip));
    let empty = build_data_status(DataState::Healthy, 7, LastZxidAndDigest::default());
    let expected = Some(ClusterId::new(7));
    assert_eq!(
        inherit(&[(2, ours), (3, ours), (4, none), (7, foreign)]),
        expected
    );
    // Voter 5 does not follow, 6 is an observer, and 7 is not a member.
    for id in 4..=6 {
        assert_eq!(inherit(&[(2, ours), (3, ours), (id, foreign)]), None);
    }
    assert_eq!(
        inherit(&[(2, ours), (3, none), (4, empty), (5, ours), (6, ours)]),
        None
    );
    for state in DataState::ALL {
        let inherited = inherit(&[(2, ours), (3, build_data_status(state, 7, tip))]);
        assert_eq!(
            inherited.is_some(),
            state == DataState::Healthy,
            "{state:?}"
        );
    }
}
