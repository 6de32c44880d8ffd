//! Runs random pairs of commands at once, kills them, and kills members before and during them.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use compat_tests::ensemble::{ENSEMBLE_TIMEOUT, Ensemble, ServerId, wait_for};
use compat_tests::server::ServerKind::Oxkeeper;
use compat_tests::suite::{SkipReason, count_from_env, print_line};
use compat_tests::wire::{Client, JuteReader, op, reconfig_body};
use ox_launch::Process;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::{line_of, spawn_command, start_new_host, start_three, three_members_of};

const ROUNDS: usize = 12;

pub(super) fn no_command_costs_the_quorum() -> Result<(), SkipReason> {
    let mut versions = BTreeSet::new();
    for seed in 1..=count_from_env("OX_MEMBERSHIP_SEEDS", 1) {
        let builder = three_members_of(&[Oxkeeper; 5]).with_property("zookeeper.skipACL", "yes");
        let mut run = Run {
            ensemble: start_three(&builder.with_config("standaloneEnabled", "false"))?,
            random: StdRng::seed_from_u64(seed as u64),
            crashed: BTreeSet::new(),
            config: String::new(),
        };
        run.config = run.settle();
        for round in 0..ROUNDS {
            let actions = run.play_round()?;
            let voters = run.voters();
            print_line(format!(
                "   seed {seed}, round {round}: {actions:?} leaves voters {voters:?}"
            ));
            versions.insert(voters);
        }
    }
    assert!(
        versions.len() >= 3,
        "the commands changed too little: {versions:?}"
    );
    Ok(())
}

struct Run {
    ensemble: Ensemble,
    random: StdRng,
    /// The members that were killed, and still have their data.
    crashed: BTreeSet<ServerId>,
    /// The configuration after the last round.
    config: String,
}

impl Run {
    fn line(&self, sid: ServerId) -> Option<&str> {
        let mut lines = self.config.lines();
        lines.find(|line| line.starts_with(&format!("server.{sid}=")))
    }

    fn voters(&self) -> Vec<ServerId> {
        let is_voter = |sid: &ServerId| {
            self.line(*sid)
                .is_some_and(|line| line.contains("participant"))
        };
        Vec::from_iter(self.ensemble.server_ids().into_iter().filter(is_voter))
    }

    fn running_voters(&self) -> Vec<ServerId> {
        Vec::from_iter(
            self.voters()
                .into_iter()
                .filter(|sid| !self.crashed.contains(sid)),
        )
    }

    fn kill_a_voter(&mut self) -> ServerId {
        let victim = *self
            .running_voters()
            .choose(&mut self.random)
            .expect("a voter");
        self.ensemble.kill(victim);
        self.crashed.insert(victim);
        victim
    }

    fn play_round(&mut self) -> Result<Vec<String>, SkipReason> {
        let mut actions = Vec::new();
        let has_spare = self.running_voters().len() - 1 > self.voters().len() / 2;
        if has_spare && self.random.random_bool(0.4) {
            actions.push(format!("kill {}", self.kill_a_voter()));
            self.config = self.settle();
        }
        let commands = [(); 2].map(|()| self.spawn_random_command(&mut actions));
        // These delays choose the moment of each fault.
        sleep(Duration::from_millis(self.random.random_range(0..150)));
        let late_victim = self.random.random_bool(0.25).then(|| self.kill_a_voter());
        actions.extend(late_victim.map(|sid| format!("kill {sid}")));
        for command in commands {
            let is_interrupted = late_victim.is_some() || self.random.random_bool(0.3);
            if is_interrupted {
                sleep(Duration::from_millis(self.random.random_range(0..100)));
                continue;
            }
            // A new server starts only after the round, so its command would keep waiting.
            let mut command = command;
            wait_for("the command", || {
                let is_waiting = command.read_log().contains("Waiting for member");
                (is_waiting || !command.is_running()).then_some(())
            });
        }
        // Only the failure during the commands may have cost the quorum.
        if let Some(sid) = late_victim {
            self.crashed.remove(&sid);
            self.ensemble.start(sid)?;
        }
        self.config = self.settle();
        self.follow_the_instructions()?;
        Ok(actions)
    }

    fn spawn_random_command(&mut self, actions: &mut Vec<String>) -> Process {
        let asked = *self
            .running_voters()
            .choose(&mut self.random)
            .expect("a voter");
        let voters = self.voters();
        let others = Vec::from_iter((1..=5).filter(|sid| !voters.contains(sid)));
        // Two voters could shrink to one, which the commands cannot grow again.
        let adds = !others.is_empty() && (voters.len() < 3 || self.random.random_bool(0.6));
        let (subcommand, sid, argument) = if adds {
            let sid = *others.choose(&mut self.random).expect("a server");
            ("add-member", sid, line_of(&self.ensemble, sid))
        } else {
            let sid = *voters.choose(&mut self.random).expect("a voter");
            ("remove-member", sid, sid.to_string())
        };
        actions.push(format!("{subcommand} {sid}"));
        spawn_command(&self.ensemble, asked, subcommand, &argument)
    }

    /// Requires a quorum, and returns the configuration. It raises the version, which rules out any
    /// change that an interrupted command has left in flight.
    fn settle(&self) -> String {
        let mut members = self.ensemble.active_members().into_iter().cycle();
        wait_for("a quorum", || {
            let address = self.ensemble.client_address(members.next()?);
            let mut client = Client::open_session(address, 10_000).ok()?;
            client.send(op::RECONFIG, &reconfig_body(None, Some("99"), None, -1));
            let reply = client.receive_reply_with_timeout(ENSEMBLE_TIMEOUT).ok()?;
            let data = (reply.error == 0).then(|| JuteReader(&reply.body).read_buffer())??;
            Some(String::from_utf8_lossy(data).into_owned())
        })
    }

    /// Stops the removed servers, starts the added ones, and sometimes restarts a crashed member.
    fn follow_the_instructions(&mut self) -> Result<(), SkipReason> {
        for sid in self.ensemble.server_ids() {
            let is_running = self.ensemble.active_members().contains(&sid);
            if self.line(sid).is_none() {
                self.crashed.remove(&sid);
                if is_running {
                    // A server that has just been restarted may not handle SIGTERM yet.
                    self.ensemble.kill(sid);
                }
            } else if !is_running && !self.crashed.contains(&sid) {
                start_new_host(&mut self.ensemble, sid, &self.config)?;
            } else if !is_running && self.random.random_bool(0.3) {
                self.crashed.remove(&sid);
                self.ensemble.start(sid)?;
            }
        }
        self.ensemble.wait_until_all_serving();
        Ok(())
    }
}
