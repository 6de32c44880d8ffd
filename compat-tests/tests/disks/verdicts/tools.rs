//! Asks the tools about a running member, as the manual shows: with its `zoo.cfg`, and without options.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use compat_tests::mntr::parse_mntr_metric;
use compat_tests::output::{Capture as _, CommandOutput};
use serde_json::Value;

use super::launcher::Caller;
use super::site::Site;
use super::wait::poll;

/// The alarm metrics of a member.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Alarms {
    pub(super) restart: bool,
    pub(super) files: bool,
}

impl Alarms {
    pub(super) fn read(site: &Site, id: usize) -> Self {
        let mntr = site.ask(id, "mntr");
        let is_raised = |name| parse_mntr_metric(&mntr, name) == Some(1);
        Self {
            restart: is_raised("ext_restart_alarm"),
            files: is_raised("ext_files_alarm"),
        }
    }

    /// Waits until `is_awaited` accepts the alarms or the time is up, and returns the last ones.
    pub(super) fn wait(
        site: &Site,
        id: usize,
        time_limit: Duration,
        is_awaited: fn(Self) -> bool,
    ) -> Self {
        let mut alarms = Self::default();
        poll(time_limit, || {
            alarms = Self::read(site, id);
            is_awaited(alarms).then_some(())
        });
        alarms
    }

    pub(super) fn has_any(self) -> bool {
        self.restart || self.files
    }
}

/// A problem of a member in the status.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Problem {
    Text(String),
    Fault { id: String, kind: String },
}

/// What the tools have told one caller.
pub(super) struct Verdicts {
    pub(super) caller: Caller,
    pub(super) check: CommandOutput,
    pub(super) trial: CommandOutput,
    pub(super) doctor: CommandOutput,
    status: CommandOutput,
    /// The member's entry in the status, or null.
    member: Value,
    /// The problems that the status has shown both before and after the doctor, by member.
    pub(super) lasting_problems: BTreeSet<(Option<i64>, Problem)>,
}

impl Verdicts {
    pub(super) fn collect(site: &Site, id: usize, caller: Caller) -> Self {
        let run = |words: &str| {
            let mut command = caller.command(site, site.root().join("oxkeeper"));
            let config = site.home(id).join("conf/zoo.cfg");
            command.args(words.split(' ')).arg(config).capture()
        };
        let status = run("cluster status --json");
        let doctor = run("doctor check --json");
        let mut lasting_problems = list_problems(&status);
        if !lasting_problems.is_empty() {
            let later = list_problems(&run("cluster status --json"));
            lasting_problems.retain(|problem| later.contains(problem));
        }
        let is_asked = |member: &&Value| !site.layout.is_ensemble || member["id"] == id;
        let json = status.json();
        let member = elements(&json["members"]).find(is_asked);
        Self {
            caller,
            check: run("serve --check-config"),
            trial: run("trial check"),
            doctor,
            status,
            member: member.cloned().unwrap_or_default(),
            lasting_problems,
        }
    }

    /// Returns whether the status calls the member healthy.
    pub(super) fn is_healthy(&self) -> bool {
        self.member["health"] == "healthy"
    }

    /// Returns whether the status calls all members healthy.
    pub(super) fn is_all_healthy(&self) -> bool {
        self.status.status.success()
    }

    pub(super) fn findings(&self) -> impl Iterator<Item = Value> {
        let lines = self.doctor.stdout.lines();
        lines.map(|line| serde_json::from_str(line).expect("the doctor prints JSON"))
    }
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn list_problems(status: &CommandOutput) -> BTreeSet<(Option<i64>, Problem)> {
    let text = |value: &Value| value.as_str().expect("a string").to_owned();
    let mut problems = BTreeSet::new();
    for member in elements(&status.json()["members"]) {
        let texts = elements(&member["problems"]).map(|problem| Problem::Text(text(problem)));
        let faults = elements(&member["faults"]).map(|fault| Problem::Fault {
            id: text(&fault["id"]),
            kind: text(&fault["kind"]),
        });
        problems.extend(
            texts
                .chain(faults)
                .map(|problem| (member["id"].as_i64(), problem)),
        );
    }
    problems
}

impl fmt::Display for Verdicts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let status = format!(
            "{}\nthe member is {}, with {}\n{}",
            self.status.json()["summary"],
            self.member["health"],
            self.member["problems"],
            self.status.stderr
        );
        for (tool, output, text) in [
            ("cluster status", &self.status, status),
            ("doctor check", &self.doctor, self.doctor.text()),
            ("trial check", &self.trial, self.trial.text()),
            ("--check-config", &self.check, self.check.text()),
        ] {
            writeln!(out, "{tool} as {:?}: {}", self.caller, output.status)?;
            for line in text.lines().filter(|line| !line.is_empty()) {
                writeln!(out, "    {line}")?;
            }
        }
        Ok(())
    }
}
