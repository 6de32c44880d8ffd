//! Tests that the log tells a planned leader change from a failure.

use compat_tests::ensemble::EnsembleBuilder;
use compat_tests::output::Capture as _;
use compat_tests::programs::oxkeeper_command;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;

pub(super) fn transfer_is_not_logged_as_a_lost_connection() -> Result<(), SkipReason> {
    const WARNING: &str = "observer master: connection lost";
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_observers(&[ServerKind::Oxkeeper])
        .start()?;
    let (leader, learners) = (ensemble.wait_for_leader(), ensemble.learner_ids());
    // A follower with an empty log leaves its leader as soon as it receives the successor's vote,
    // and logs that reason instead. The vote can arrive before the leader's connection closes.
    Client::connect(ensemble.client_address(leader)).create("/data", b"", 0);
    ensemble.wait_for_same_zxid();
    oxkeeper_command(&[
        "cluster",
        "transfer-leader",
        "--to",
        &learners[0].to_string(),
    ])
    .arg(ensemble.home_dir(leader).join("zoo.cfg"))
    .capture()
    .expect_success();
    for sid in &learners {
        ensemble.wait_for_log(*sid, "the leader has handed over its leadership");
    }
    ensemble.wait_until_all_serving();
    ensemble.kill(learners[0]);
    ensemble.wait_for_log(learners[1], WARNING);
    Ok(())
}
