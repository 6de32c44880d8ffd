//! Plans the runs that try every fault point of a scenario, and judges each. The libraries only run
//! the scenario.
//!
//! Invariant: a search passes only if the scenario passed in every planned run, and each run's fault
//! fired.

use std::collections::VecDeque;
use std::io;

use ox_command::text::format_count;
use ox_proto::SessionId;

use crate::error::fail_with_message;
use crate::fault_point::{Fault, FaultPoint};
use crate::planned_fault::{IdleFault, PlannedFault};
use crate::trigger_file::Trigger;

/// The environment variable that selects a single run.
const REPEAT_VARIABLE: &str = "OXKEEPER_FAULT_POINT";

const MAX_SCENARIO_REQUESTS: usize = 100;
const MAX_IDLE_POINTS: usize = 100;
const MAX_RUN_SECONDS: u32 = 86_400;

// These are parsed later, so that an error is a response and reaches the test.
#[derive(clap::Args)]
#[group(skip)]
pub(super) struct SearchArgs {
    /// The faults that next-run tries at each request and idle point of a scenario
    #[arg(
        long,
        value_name = "LIST",
        default_value = "lose-request,lose-response,expire",
        overrides_with = "faults"
    )]
    faults: String,
    /// The time limit for one run of a scenario
    #[arg(
        long,
        value_name = "SECONDS",
        default_value = "60",
        overrides_with = "run_timeout"
    )]
    run_timeout: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Passed,
    Failed,
    TimedOut,
}

/// The session under test.
#[derive(Clone, Copy)]
pub(super) enum Target {
    Session(SessionId),
    /// The first new session after the scenario has started the faults.
    NextSession,
}

/// One run of the scenario.
pub(super) struct Run {
    /// `None` in the first run, which counts the requests and the idle points.
    pub(super) point: Option<PlannedFault>,
    /// `None` until the scenario has started the faults.
    pub(super) target: Option<Target>,
    /// The number of idle points that the scenario has passed.
    pub(super) idle_points: usize,
}

impl Run {
    /// Returns the fault that the servers inject at a request.
    pub(super) fn request_fault(&self) -> Option<FaultPoint> {
        match self.point? {
            PlannedFault::AtRequest(point) => Some(point),
            PlannedFault::Idle { .. } => None,
        }
    }

    /// Returns the fault to inject at the next idle point.
    pub(super) fn next_idle_fault(&self) -> Option<IdleFault> {
        match self.point? {
            PlannedFault::Idle { number, fault } if number == self.idle_points + 1 => Some(fault),
            _ => None,
        }
    }

    /// Describes the fault, if it has fired.
    fn describe_fired_fault(&self, trigger: &Trigger) -> Option<String> {
        match self.point? {
            PlannedFault::AtRequest(point) => Some(point.describe(trigger.fired.as_ref()?)),
            PlannedFault::Idle { number, fault } => (number <= self.idle_points)
                .then(|| format!("{} at idle point {number}", fault.describe())),
        }
    }
}

/// What the servers know about the session at the end of a run.
pub(super) struct Observation {
    pub(super) trigger: Trigger,
    pub(super) ephemerals: String,
}

pub(super) struct FaultSearch {
    faults: Vec<Fault>,
    pub(super) run_seconds: u32,
    current: Option<Run>,
    planned: VecDeque<PlannedFault>,
    started: usize,
    failed: usize,
    skipped: usize,
}

impl FaultSearch {
    pub(super) fn new(arguments: &SearchArgs) -> io::Result<Self> {
        let names = arguments.faults.split(',').map(|name| name.trim().parse());
        let chosen: Vec<Fault> = names.collect::<io::Result<_>>()?;
        let Ok(run_seconds @ 1..=MAX_RUN_SECONDS) = arguments.run_timeout.parse() else {
            return fail_with_message(format!(
                "invalid --run-timeout {:?}; expected 1 to {MAX_RUN_SECONDS} seconds",
                arguments.run_timeout
            ));
        };
        let faults = Fault::ALL.into_iter();
        Ok(Self {
            faults: faults.filter(|fault| chosen.contains(fault)).collect(),
            run_seconds,
            current: None,
            planned: VecDeque::new(),
            started: 0,
            failed: 0,
            skipped: 0,
        })
    }

    /// Begins the next run, and returns `true`. After the last run, returns `false` if the
    /// search has passed, and otherwise fails with the totals.
    pub(super) fn begin_run(&mut self) -> io::Result<bool> {
        if self.current.is_some() {
            return fail_with_message("a run is in progress; send end-run first");
        }
        let point = match self.planned.pop_front() {
            None if self.started == 0 => point_to_repeat()?,
            // A variable that was left set must not make an incomplete search pass.
            None if self.failed == 0
                && let Some(point) = point_to_repeat()? =>
            {
                return fail_with_message(format!(
                    "the run {point} passed, but no other was tried; unset {REPEAT_VARIABLE}"
                ));
            }
            None if self.failed == 0 => return Ok(false),
            None => return fail_with_message(self.totals()),
            point => point,
        };
        self.current = Some(Run {
            point,
            target: None,
            idle_points: 0,
        });
        self.started += 1;
        Ok(true)
    }

    pub(super) fn current_run(&mut self) -> io::Result<&mut Run> {
        match &mut self.current {
            Some(run) => Ok(run),
            None => fail_with_message("no run of a scenario is in progress"),
        }
    }

    /// Ends the current run, and returns the description of its failure, if any.
    pub(super) fn end_run(
        &mut self,
        outcome: Outcome,
        seen: Option<Observation>,
    ) -> Option<String> {
        let result = match outcome {
            Outcome::Passed => "finished".to_owned(),
            Outcome::Failed => "failed".to_owned(),
            Outcome::TimedOut => format!("timed out after {} s", self.run_seconds),
        };
        let run = self.current.take()?;
        let failure = match (run.point, seen) {
            (_, None) if run.target.is_some() => format!(
                "The scenario {result}, and no new session connected after it started the faults. \
                 Start the application after that call, with this run's connect string."
            ),
            (None, _) if outcome != Outcome::Passed => {
                format!("The scenario {result} without any fault.")
            }
            (_, None) => format!(
                "The scenario {result} without starting the faults. \
                 Call start_faults, startFaults or StartFaults."
            ),
            (None, Some(seen)) => self
                .plan_runs(seen.trigger.requests, run.idle_points)
                .err()?,
            (Some(point), Some(seen)) => {
                let event = match run.describe_fired_fault(&seen.trigger) {
                    Some(_) if outcome == Outcome::Passed => return None,
                    Some(fault) => format!("The scenario {result} when {fault}."),
                    None => {
                        let miss = describe_miss(point, seen.trigger.requests, run.idle_points);
                        format!("The scenario {result}, and {miss}")
                    }
                };
                format_report(&event, point, &seen)
            }
        };
        self.failed += 1;
        if outcome == Outcome::TimedOut {
            // A library cannot stop the scenario's thread, which could disturb a later run.
            self.skipped = std::mem::take(&mut self.planned).len();
        }
        Some(failure)
    }

    fn plan_runs(&mut self, requests: usize, idle_points: usize) -> Result<(), String> {
        if requests == 0 && idle_points == 0 {
            return Err(
                "The session sent no matching request, so no fault was tried. Check that it is \
                 the application's session, and that the path prefix includes any chroot or namespace."
                    .to_owned(),
            );
        }
        if MAX_SCENARIO_REQUESTS < requests {
            return Err(format!(
                "The session sent {requests} matching requests, and the limit is \
                 {MAX_SCENARIO_REQUESTS}. Shorten the scenario, or pass a path prefix."
            ));
        }
        if MAX_IDLE_POINTS < idle_points {
            return Err(format!(
                "The scenario has {idle_points} idle points, and the limit is {MAX_IDLE_POINTS}."
            ));
        }
        for request in 1..=requests {
            let at_request = |&fault| PlannedFault::AtRequest(FaultPoint { request, fault });
            self.planned.extend(self.faults.iter().map(at_request));
        }
        let mut idle_faults: Vec<IdleFault> =
            self.faults.iter().map(|&fault| fault.into()).collect();
        idle_faults.dedup();
        for number in 1..=idle_points {
            let at_idle_point = |&fault| PlannedFault::Idle { number, fault };
            self.planned.extend(idle_faults.iter().map(at_idle_point));
        }
        Ok(())
    }

    fn totals(&self) -> String {
        let runs = format_count(self.started, "run");
        let totals = format!("{} of {runs} failed", self.failed);
        match self.skipped {
            0 => totals,
            skipped => format!("{totals}; the timeout left {skipped} more untried"),
        }
    }
}

/// Explains why a fault did not fire in a run with these numbers of requests and idle points.
fn describe_miss(point: PlannedFault, requests: usize, idle_points: usize) -> String {
    match point {
        PlannedFault::AtRequest(FaultPoint { request, .. }) if request <= requests => format!(
            "the fault at request {request} never fired: the connection or the run ended while \
             the request was in progress. Wait for its response."
        ),
        PlannedFault::AtRequest(FaultPoint { request, .. }) => format!(
            "the fault at request {request} never fired: the session sent {}. Wait for all \
             responses, and exclude background requests with a path prefix. If clients compete, \
             fix their order.",
            format_count(requests, "matching request")
        ),
        PlannedFault::Idle { number, .. } => format!(
            "the fault at idle point {number} never fired: the scenario passed {}. Mark the same \
             idle points in every run.",
            format_count(idle_points, "idle point")
        ),
    }
}

fn format_report(event: &str, point: PlannedFault, seen: &Observation) -> String {
    let ephemerals = match seen.ephemerals.as_str() {
        "" => "none",
        paths => paths,
    };
    format!(
        "{event}\tRemaining ephemerals of the session: {ephemerals}\
         \tTo repeat only this run, set {REPEAT_VARIABLE}={point}"
    )
}

fn point_to_repeat() -> io::Result<Option<PlannedFault>> {
    let Some(text) = std::env::var_os(REPEAT_VARIABLE).filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let point: PlannedFault = (text.to_string_lossy().trim().parse())
        .or_else(|error| fail_with_message(format!("{REPEAT_VARIABLE}: {error}")))?;
    Ok(Some(point))
}
