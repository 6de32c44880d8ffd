//! Tests a rolling migration from three Apache ZooKeeper servers to the server under test and back,
//! in place, while clients write and watch.
//!
//! By default there is one round trip; `OX_ROLLINGS` sets the number. The releases before 3.8
//! have one test each.

use std::time::Instant;

use compat_tests::apache::ApacheVersion;
use compat_tests::ensemble::{ClientPorts, Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::history::RecordedWorkload;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase, count_from_env, print_line};
use compat_tests::test_cases;

const WRITER_COUNT: usize = 6;

/// The number of acknowledged writes to wait for between two member replacements.
const WRITES_PER_STEP: u64 = 300;

/// The session timeout. It is longer than replacing a member takes, so a lost session fails the
/// test.
const SESSION_TIMEOUT_MS: i32 = 40_000;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "rolling_migration_and_rollback_lose_nothing" => {
            let round = [ServerKind::under_test(), ServerKind::reference()];
            let kinds = round.repeat(count_from_env("OX_ROLLINGS", 1));
            replace_all_members(ServerKind::reference(), &kinds)
        },
        "from_3.4.14" => migrate_from(ApacheVersion::V3_4_14),
        "from_3.5.10" => migrate_from(ApacheVersion::V3_5_10),
        "from_3.6.4" => migrate_from(ApacheVersion::V3_6_4),
        "from_3.7.2" => migrate_from(ApacheVersion::V3_7_2),
    ]
}

/// Migrates, rolls back and migrates again, because the final check needs digests.
fn migrate_from(version: ApacheVersion) -> Result<(), SkipReason> {
    let (old, new) = (ServerKind::Apache(version), ServerKind::under_test());
    replace_all_members(old, &[new, old, new])
}

/// Starts an ensemble of `first`, and replaces its members with each of `kinds` in turn.
fn replace_all_members(first: ServerKind, kinds: &[ServerKind]) -> Result<(), SkipReason> {
    // Use small files, so that replacements coincide with snapshots and log rolls.
    let plan = EnsembleBuilder::with_voters(&[first; 3]).with_config("snapCount", "3000");
    let plan = match first {
        ServerKind::Apache(ApacheVersion::V3_4_14) => plan
            .client_ports(ClientPorts::InClientPortKey)
            .with_config("snapshot.trust.empty", "true"),
        _ => plan,
    };
    let mut ensemble = plan.start()?;
    let mut recording = RecordedWorkload::start(
        &ensemble.client_addresses(),
        0,
        WRITER_COUNT,
        SESSION_TIMEOUT_MS,
    );
    for &kind in kinds {
        recording.save_logged_txns(&ensemble);
        let mut left = ensemble.server_ids();
        while !left.is_empty() {
            recording.wait_for_writes_in(&ensemble, WRITES_PER_STEP);
            let sid = pick_next_member(&ensemble, &mut left);
            replace_member(&mut ensemble, sid, kind)?;
        }
    }
    recording.wait_for_writes_in(&ensemble, WRITES_PER_STEP);
    let mut history = recording.finish();
    print_line(format!("   {}", history.format_summary()));
    history.check(&ensemble.assert_members_consistent());
    history.close_sessions();
    history.check_after_sessions_closed(&ensemble.assert_members_consistent());
    Ok(())
}

/// Picks the next member to replace. Followers come first, to minimize the number of leader
/// elections.
#[track_caller]
fn pick_next_member(ensemble: &Ensemble, remaining: &mut Vec<ServerId>) -> ServerId {
    let leader = ensemble.wait_for_leader();
    let index = remaining.iter().position(|sid| *sid != leader);
    remaining.remove(index.unwrap_or_default())
}

/// Restarts a member with the given server implementation, and waits until it has caught up with
/// the leader.
#[track_caller]
fn replace_member(
    ensemble: &mut Ensemble,
    sid: ServerId,
    kind: ServerKind,
) -> Result<(), SkipReason> {
    let (before, mode) = (ensemble.server_kind(sid), ensemble.query_role(sid));
    let started = Instant::now();
    ensemble.stop(sid);
    ensemble.start_as(sid, kind)?;
    let joined = ensemble.wait_until_serving(sid);
    let leader = ensemble.wait_for_leader();
    let zxid = wait_for("the leader's zxid", || ensemble.last_zxid(leader));
    wait_for("the leader's transactions", || {
        ensemble.last_zxid(sid).filter(|seen| zxid <= *seen)
    });
    print_line(format!(
        "   server {sid}: {before} ({mode:?}) to {kind} ({joined:?}) in {:.1} s",
        started.elapsed().as_secs_f64()
    ));
    Ok(())
}
