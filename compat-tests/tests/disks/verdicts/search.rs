//! Runs one seed: starts the members, changes one, asks for the verdicts, and restarts it.

use std::collections::BTreeMap;
use std::time::Duration;

use compat_tests::suite::SkipReason;
use ox_launch::{WAIT_TIMEOUT, parse_mode};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::process::Signal;

use super::changes::{self, Change, Subject};
use super::history::{FEW_ZNODES, create_special_znodes, list_data_files, write_past_snapshot};
use super::launcher::{Caller, Daemon, install_scripts, read_server_errors, run_script};
use super::outcome::{Outcome, observe};
use super::plan::{Plan, Restart};
use super::rules::{Decision, Evidence};
use super::site::Site;
use super::tools::{Alarms, Verdicts};
use super::wait::{ALARM_DELAY, poll};

/// The time in which a server notices and confirms that a file is lost.
const FILES_ALARM_DELAY: Duration = Duration::from_secs(8);

struct Search {
    /// The running members by ID. They are killed before the site is deleted.
    daemons: BTreeMap<usize, Daemon>,
    site: Site,
    plan: Plan,
    /// What a failed seed prints.
    report: String,
}

pub(super) fn run_seed(seed: u64) -> Result<(), SkipReason> {
    let random = &mut StdRng::seed_from_u64(seed);
    let plan = Plan::generate(random);
    let mut search = Search {
        daemons: BTreeMap::new(),
        site: Site::create(plan.layout)?,
        plan,
        report: format!("SEED={seed}: {plan:?}\n"),
    };
    search.start_members();
    let changes = search.apply_changes(random);
    let Some(evidence) = search.ask_and_restart(changes) else {
        eprintln!("seed {seed}: the changes have ended the server");
        return Ok(());
    };
    let outcome = match &evidence.outcome {
        Outcome::Good { .. } => "good".to_owned(),
        Outcome::Bad(reason) => format!("bad: {reason}"),
    };
    eprintln!("seed {seed}: the restart is {outcome}");
    let wrong = evidence.find_wrong_verdicts();
    assert!(
        wrong.is_empty(),
        "{}the server's log:\n{}\nthe restart is {outcome}\nwrong in seed {seed}: {}",
        search.report,
        read_server_errors(&search.site, plan.id),
        Vec::from_iter(wrong).join("; ")
    );
    Ok(())
}

impl Search {
    /// Starts all members, and gives the one that will be changed several snapshots and logs.
    fn start_members(&mut self) {
        let Plan { id, .. } = self.plan;
        install_scripts(&self.site);
        for id in self.site.ids() {
            // The outcome is read from `conf`.
            self.site
                .shell_of(id, "sed -i '/^4lw/s/$/,conf/' conf/zoo.cfg");
            self.launch(id, "start");
        }
        self.wait_until_serving();
        write_past_snapshot(&mut self.site, id);
        if self.plan.was_restarted {
            self.launch(id, "restart");
            self.wait_until_serving();
        }
        write_past_snapshot(&mut self.site, id);
        create_special_znodes(&self.site, id);
        if let Some(peer) = self.plan.stopped_peer {
            let daemon = self.daemons.remove(&peer).expect("a running member");
            daemon.stop(Signal::TERM);
            self.wait_until_serving();
        }
    }

    fn launch(&mut self, id: usize, verb: &str) {
        let (output, daemon) = run_script(&self.site, id, Caller::ServerUser, verb);
        assert!(
            output.status.success(),
            "{}{verb} of the unchanged member {id} fails:\n{}{}",
            self.report,
            output.text(),
            read_server_errors(&self.site, id)
        );
        self.daemons.insert(id, daemon);
    }

    fn wait_until_serving(&self) {
        for &id in self.daemons.keys() {
            let mode = poll(WAIT_TIMEOUT, || {
                parse_mode(&self.site.ask(id, "srvr")).map(drop)
            });
            assert!(
                mode.is_some(),
                "{}the unchanged member {id} does not serve:\n{}",
                self.report,
                read_server_errors(&self.site, id)
            );
        }
    }

    fn apply_changes(&mut self, random: &mut StdRng) -> Vec<Change> {
        let Plan { id, .. } = self.plan;
        // Each change has its own generator, so that a file more or less does not affect the next one.
        let generate =
            |_| changes::generate(&self.site, id, &mut StdRng::seed_from_u64(random.random()));
        let mut changes = Vec::from_iter((0..self.plan.change_count).map(generate));
        for (index, change) in changes.iter().enumerate() {
            // An earlier change may have removed the file that a later one needs.
            let is_applied = self.apply(change);
            assert!(is_applied || index > 0, "{}", self.report);
        }
        let has_changed_data = changes.iter().any(|change| change.subject == Subject::Data);
        let request = Change::repair_request();
        if self.plan.requests_repair && has_changed_data && self.apply(&request) {
            changes.push(request);
        }
        if self.plan.has_late_writes {
            let result = self.site.create_znodes(id, FEW_ZNODES);
            self.report += &format!("late writes: {result:?}\n");
        }
        changes
    }

    /// Runs the script of a change, and returns whether it has succeeded.
    fn apply(&mut self, change: &Change) -> bool {
        let mut is_applied = true;
        for id in self.site.ids() {
            if id == self.plan.id || change.is_on_all_members {
                self.report += &format!("member-{id}# {}\n", change.script);
                let output = self.site.try_shell_of(id, &change.script);
                if !output.status.success() {
                    self.report += &format!("    failed: {}\n", output.stderr.trim_end());
                    is_applied = false;
                }
            }
        }
        is_applied
    }

    /// Returns `None` if the server has exited before its restart, so that there is nothing to predict.
    fn ask_and_restart(&mut self, changes: Vec<Change>) -> Option<Evidence> {
        let Plan { id, restart, .. } = self.plan;
        let (mut alarms, verdicts) = if self.plan.is_immediate {
            (Alarms::default(), Vec::new())
        } else {
            self.ask_tools()
        };
        let old = self.daemons.remove(&id).filter(Daemon::is_running)?;
        let was_emptied = list_data_files(&self.site, id).is_empty();
        let allows_ttl = "grep -q ^extendedTypesEnabled conf/zoo.cfg";
        let has_disabled_ttl = self.plan.layout.has_ttl_node
            && !self.site.try_shell_of(id, allows_ttl).status.success();
        let (decision, new) = match restart {
            Restart::Script(caller) => {
                let (decision, new) = self.run_restart(caller);
                (Some(decision), Some(new))
            }
            Restart::Crash => {
                old.stop(Signal::KILL);
                (None, None)
            }
        };
        if self.plan.is_immediate && decision == Some(Decision::Refused) {
            alarms = Alarms::wait(&self.site, id, FILES_ALARM_DELAY, |alarms| alarms.files);
        }
        let new = match new {
            Some(new) if decision == Some(Decision::Proceeded) && !old.is_running() => new,
            second => {
                // A script that does not find the server starts a second one.
                if let Some(second) = second {
                    second.stop(Signal::TERM);
                }
                self.stop_and_start(&old)
            }
        };
        self.report += &format!("{alarms:?}\n");
        Some(Evidence {
            plan: self.plan,
            changes,
            was_emptied,
            has_disabled_ttl,
            alarms,
            verdicts,
            decision,
            outcome: observe(&self.site, id, &new),
        })
    }

    fn ask_tools(&mut self) -> (Alarms, Vec<Verdicts>) {
        let Plan { id, .. } = self.plan;
        let site = &self.site;
        let collect =
            || [Caller::Root, Caller::ServerUser].map(|caller| Verdicts::collect(site, id, caller));
        let before = Alarms::wait(site, id, ALARM_DELAY, Alarms::has_any);
        let mut verdicts = collect();
        let alarms = Alarms::read(site, id);
        // On a busy machine, the alarm can come while the tools run, so that only some have seen it.
        if alarms.has_any() && !before.has_any() {
            verdicts = collect();
        }
        for verdicts in &verdicts {
            self.report += &verdicts.to_string();
        }
        (alarms, verdicts.into())
    }

    fn run_restart(&mut self, caller: Caller) -> (Decision, Daemon) {
        let (stdout, daemon) = self.run_and_report(caller, "restart");
        let has_signalled = stdout.contains("STOPPED") || stdout.contains("FAILED TO STOP");
        if has_signalled {
            (Decision::Proceeded, daemon)
        } else {
            (Decision::Refused, daemon)
        }
    }

    /// Restarts the member without any check.
    fn stop_and_start(&mut self, old: &Daemon) -> Daemon {
        let caller = self.plan.restart.caller();
        run_script(&self.site, self.plan.id, caller, "stop");
        old.stop(Signal::TERM);
        self.run_and_report(caller, "start").1
    }

    /// Runs the script for the changed member, and returns its stdout.
    fn run_and_report(&mut self, caller: Caller, verb: &str) -> (String, Daemon) {
        let (output, daemon) = run_script(&self.site, self.plan.id, caller, verb);
        self.report += &format!("zkServer.sh {verb} as {caller:?}: {}\n", output.status);
        for line in output.text().lines() {
            self.report += &format!("    {line}\n");
        }
        (output.stdout, daemon)
    }
}
