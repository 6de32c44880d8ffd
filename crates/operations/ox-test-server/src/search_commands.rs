//! Executes the commands of a [`FaultSearch`] on the servers.
//!
//! Invariant: each run has new servers, so it inherits no znode, session or fault.

use std::io;

use ox_proto::SessionId;

use crate::command::{ControlCommand, SearchCommand};
use crate::ensemble::TestEnsemble;
use crate::error::fail_with_message;
use crate::fault_search::{FaultSearch, Observation, Outcome, Run, Target};
use crate::planned_fault::IdleFault;
use crate::settings::TestServerSettings;

/// Executes a command and returns the response text.
pub(super) async fn execute(
    command: SearchCommand,
    search: &mut FaultSearch,
    ensemble: &mut TestEnsemble,
    settings: &TestServerSettings,
) -> io::Result<String> {
    match command {
        SearchCommand::NextRun => {
            let settings = settings.for_search()?;
            if search.begin_run()? {
                // The new servers may need the same `secureClientPort`.
                ensemble.kill_members();
                *ensemble = TestEnsemble::start(&settings).await?;
                return Ok(format!(
                    "{} {}",
                    search.run_seconds,
                    ensemble.connect_string()
                ));
            }
        }
        SearchCommand::StartFaults(target, path_prefix) => {
            let run = search.current_run()?;
            if run.target.is_some() {
                return fail_with_message("a scenario can start the faults only once");
            }
            let point = run.request_fault();
            match target {
                Target::Session(session) => {
                    ensemble
                        .faults(session)
                        .set_trigger(point, &path_prefix)
                        .await?;
                }
                Target::NextSession => ensemble.next_session().set_trigger(point, &path_prefix)?,
            }
            run.target = Some(target);
        }
        SearchCommand::IdlePoint => pass_idle_point(search.current_run()?, ensemble).await?,
        SearchCommand::StopFaults => {
            let session = require_session(search.current_run()?, ensemble)?;
            ensemble.faults(session).stop_trigger()?;
            wait_for_request_fault(session, ensemble).await?;
        }
        SearchCommand::EndRun(outcome) => {
            let mut seen = None;
            if let Some(session) = find_session(search.current_run()?, ensemble)? {
                ensemble.wait_for_fault_effect(session).await?;
                // The client may be closing its session, so read the trigger last.
                let current = ensemble.list_ephemerals(session).await?;
                let mut trigger = ensemble.faults(session).trigger()?;
                seen = Some(Observation {
                    ephemerals: trigger.final_ephemerals.take().unwrap_or(current),
                    trigger,
                });
            }
            if outcome == Outcome::TimedOut {
                // Release the scenario's threads, which could keep the test process from exiting.
                // A failure here must not replace the report.
                let _ = ensemble.expire_all_sessions().await;
            }
            return Ok(search.end_run(outcome, seen).unwrap_or_default());
        }
    }
    Ok(String::new())
}

/// Returns once any fault that is due by this idle point has taken effect on the servers.
async fn pass_idle_point(run: &mut Run, ensemble: &mut TestEnsemble) -> io::Result<()> {
    let session = require_session(run, ensemble)?;
    if ensemble.faults(session).trigger()?.is_stopped {
        return fail_with_message("an idle point must come before the faults are stopped");
    }
    match run.next_idle_fault() {
        Some(IdleFault::Disconnect) => ensemble.faults(session).disconnect().await?,
        Some(IdleFault::Expire) => {
            ensemble
                .execute_command(ControlCommand::Expire(session))
                .await?;
        }
        None if run.point.is_none() => {
            let found = ensemble.faults(session).check_exists().await;
            if let (Err(error), Some(Target::NextSession)) = (&found, run.target) {
                return fail_with_message(format!(
                    "{error}; only the first new session gets the faults"
                ));
            }
            found?;
        }
        None => wait_for_request_fault(session, ensemble).await?,
    }
    run.idle_points += 1;
    Ok(())
}

/// Another client can see a write before its response is lost. The scenario must not end the
/// application in that interval, or the fault would never fire.
async fn wait_for_request_fault(session: SessionId, ensemble: &mut TestEnsemble) -> io::Result<()> {
    ensemble
        .faults(session)
        .wait_for_fault_in_progress()
        .await?;
    ensemble.wait_for_fault_effect(session).await.map(drop)
}

/// Returns the session under test, once it is known.
fn find_session(run: &Run, ensemble: &TestEnsemble) -> io::Result<Option<SessionId>> {
    match run.target {
        None => Ok(None),
        Some(Target::Session(session)) => Ok(Some(session)),
        Some(Target::NextSession) => ensemble.next_session().selected(),
    }
}

fn require_session(run: &Run, ensemble: &TestEnsemble) -> io::Result<SessionId> {
    match find_session(run, ensemble)? {
        Some(session) => Ok(session),
        None if run.target.is_none() => {
            fail_with_message("the scenario has not started the faults")
        }
        None => fail_with_message("no new session has connected since the faults were started"),
    }
}
