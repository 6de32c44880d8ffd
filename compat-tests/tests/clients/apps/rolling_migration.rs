//! Tests a rolling migration from Apache ZooKeeper to Oxkeeper and back, under a running
//! application.

use std::time::Duration;

use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;

use super::run::ScenarioRun;

pub(crate) fn migrate_to_oxkeeper_and_back(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    run.start_application()?;
    let leader = run.retry_command("leader");
    for kind in [ServerKind::Oxkeeper, ServerKind::reference()] {
        let mut longest = Duration::ZERO;
        // Followers first, so that there is one election.
        for sid in run
            .ensemble
            .learner_ids()
            .into_iter()
            .chain([run.ensemble.wait_for_leader()])
        {
            let stall = run.inject_fault(|ensemble| {
                ensemble.stop(sid);
                ensemble.start_as(sid, kind)?;
                ensemble.wait_until_all_serving();
                Ok(())
            })?;
            run.steps.report_step(&format!(
                "server {sid} runs {kind}, and all sessions survived"
            ));
            run.trigger_zookeeper_operation();
            longest = longest.max(stall).max(run.measure_stall());
        }
        assert_eq!(run.retry_command("leader"), leader);
        run.steps.report_stall(
            &format!("all servers run {kind}, and {leader} still leads"),
            longest,
        );
    }
    run.stop_and_verify_workload();
    run.check_servers_have_same_data();
    Ok(())
}
