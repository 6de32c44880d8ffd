//! Runs a few fixed seeds on a standalone server and on three; `make differential` runs many.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{self, SkipReason, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{Client, JuteWriter, op};
use differential::clusters::ClusterMode;
use differential::runner::run_seeds;

/// The number of seeds to run in each cluster mode. Running them takes about as long as starting
/// the servers.
const SEED_COUNT: u64 = 30;

/// Opcodes that are not required to succeed in this test, because it runs too few seeds.
const RARE_OPCODES: &[&str] = &["checkWatches", "removeWatches"];

fn check_matches_apache(mode: ClusterMode) -> Result<(), SkipReason> {
    let summary = run_seeds(mode, 1..=SEED_COUNT, false)?;
    assert!(
        summary.failed.is_empty(),
        "seeds {:?} differ",
        summary.failed
    );
    let mismatch = summary.table_mismatches;
    assert!(mismatch.is_empty(), "do not match the table: {mismatch:?}");
    let missing = summary.counts.opcodes_without_success();
    let missing = Vec::from_iter(missing.iter().filter(|name| !RARE_OPCODES.contains(name)));
    assert!(missing.is_empty(), "never succeeded: {missing:?}");
    let timed_out = summary.counts.timed_out_opcodes();
    assert!(timed_out.is_empty(), "timed out: {timed_out:?}");
    assert_eq!(summary.exemptions.unknown_digests, 0);
    let mismatches = summary.mismatches;
    assert!(mismatches.is_empty(), "digests: {mismatches:?}");
    Ok(())
}

fn standalone() -> Result<(), SkipReason> {
    check_matches_apache(ClusterMode::Standalone)
}

fn ensemble() -> Result<(), SkipReason> {
    check_matches_apache(ClusterMode::Ensemble)
}

/// The session timeout in ticks. It is large enough that rounding up to a tick has little effect.
const SESSION_TIMEOUT_TICKS: u32 = 10;
const TICK_TIME: Duration = Duration::from_millis(200);

/// Measures how long a session survives after its last read on an idle server.
fn time_to_expiry(kind: ServerKind) -> Result<Duration, SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let tick = TICK_TIME.as_millis().to_string();
    let server = ServerSetup::new(kind, home.path())
        .with_config("tickTime", &tick)
        .start()?;
    let mut heir = Client::connect(server.address());
    let timeout = i32::try_from((TICK_TIME * SESSION_TIMEOUT_TICKS).as_millis())
        .expect("the value is in range");
    let expiring = Client::open_session(server.address(), timeout);
    let mut expiring = expiring.expect("a session");
    expiring.create("/e", b"", 1);
    heir.call_expecting_success(
        op::EXISTS,
        &JuteWriter::new().write_string("/e").write_bool(true),
    );
    // Move the session into a later expiry bucket.
    std::thread::sleep(TICK_TIME * 2);
    expiring.call(op::PING, &JuteWriter::new());
    let started = Instant::now();
    heir.receive_event();
    Ok(started.elapsed())
}

/// Checks that both implementations expire a session after its timeout, rounded up to a tick.
/// Oxkeeper may register the session's last read up to one tick late.
fn sessions_expire_on_time() -> Result<(), SkipReason> {
    for kind in [ServerKind::reference(), ServerKind::under_test()] {
        let took = time_to_expiry(kind)?;
        print_line(format!("   {kind}: {took:.1?} after the last read"));
        assert!(
            TICK_TIME * (SESSION_TIMEOUT_TICKS - 1) < took,
            "{kind}: expired too early, after {took:?}"
        );
        suite::check_latency("the expiry", took, TICK_TIME * (SESSION_TIMEOUT_TICKS + 6));
    }
    Ok(())
}

fn main() -> ExitCode {
    let tests = test_cases![sessions_expire_on_time, standalone, ensemble];
    suite::main(vec![("differential", tests)])
}
