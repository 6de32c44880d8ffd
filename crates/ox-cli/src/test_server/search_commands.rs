//! Executes the commands of a [`FaultSearch`] on the servers.
//!
//! Invariant: each run has new servers, so it inherits no znode, session or fault.

use std::io;

use super::command::SearchCommand;
use super::ensemble::TestEnsemble;
use super::error::fail_with_message;
use super::fault_search::{FaultSearch, Observation};
use super::settings::TestServerSettings;

/// Executes a command and returns the response text.
pub(super) async fn execute(
    command: SearchCommand,
    search: &mut FaultSearch,
    ensemble: &mut TestEnsemble,
    settings: &TestServerSettings,
) -> io::Result<String> {
    match command {
        SearchCommand::NextRun => {
            settings.check_disposable()?;
            if let Some(number) = search.begin_run()? {
                if 1 < number {
                    // The new servers may need the same `secureClientPort`.
                    ensemble.kill_members();
                    *ensemble = TestEnsemble::start(settings).await?;
                }
                return Ok(format!(
                    "{} {}",
                    search.run_seconds,
                    ensemble.connect_string()
                ));
            }
        }
        SearchCommand::StartFaults(session, path_prefix) => {
            let run = search.current_run()?;
            if run.session.is_some() {
                return fail_with_message("a scenario can start the faults only once");
            }
            let mut faults = ensemble.faults(session);
            faults.set_trigger(run.point, &path_prefix).await?;
            run.session = Some(session);
        }
        SearchCommand::StopFaults => {
            let Some(session) = search.current_run()?.session else {
                return fail_with_message("the scenario has not started the faults");
            };
            ensemble.faults(session).stop_trigger()?;
            ensemble.wait_for_fault_effect(session).await?;
        }
        SearchCommand::EndRun(outcome) => {
            let mut seen = None;
            if let Some(session) = search.current_run()?.session {
                ensemble.wait_for_fault_effect(session).await?;
                // The client may be closing its session, so read the trigger last.
                let current = ensemble.list_ephemerals(session).await?;
                let mut trigger = ensemble.faults(session).trigger()?;
                seen = Some(Observation {
                    ephemerals: trigger.final_ephemerals.take().unwrap_or(current),
                    trigger,
                });
            }
            return Ok(search.end_run(outcome, seen).unwrap_or_default());
        }
    }
    Ok(String::new())
}
