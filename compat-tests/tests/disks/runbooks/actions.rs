//! Sequences of operator actions, generated from a seed.
//!
//! Invariant: a sequence depends only on its seed, so it can be replayed on either server. It
//! changes only the directories of stopped members, and ends with all members started.

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use compat_tests::ensemble::ServerId;

use super::cluster::VOTER_IDS;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OperatorAction {
    /// Starts these members together.
    Start(Vec<ServerId>),
    /// Stops these members with SIGTERM.
    Stop(Vec<ServerId>),
    /// Kills these members with SIGKILL.
    Kill(Vec<ServerId>),
    /// Creates a batch of znodes if the ensemble is serving. The fields are the letter that
    /// identifies the batch and the number of znodes.
    Write(char, usize),
    /// Deletes a member's directories.
    Wipe(ServerId),
    /// Replaces one member's data directories with a copy of another member's.
    Copy { from: ServerId, to: ServerId },
    /// Exchanges the directories of two members.
    Swap(ServerId, ServerId),
    /// Backs up every member's data directories, whether or not the member is running.
    BackUp,
    /// Replaces a member's directories with the last backup of the same or another member.
    Restore { from: ServerId, to: ServerId },
    /// Runs a member as a standalone server, creates a batch of znodes on it, and stops it. The
    /// fields are the server ID, the letter that identifies the batch, and the number of znodes,
    /// which may be 0.
    Standalone(ServerId, char, usize),
}

#[derive(Clone, Debug)]
pub(crate) struct ActionSequence {
    pub(crate) has_log_dir: bool,
    pub(crate) snap_count: usize,
    pub(crate) actions: Vec<OperatorAction>,
}

struct SequenceGenerator {
    random: StdRng,
    actions: Vec<OperatorAction>,
    started: Vec<ServerId>,
    batches: std::ops::RangeFrom<char>,
}

impl ActionSequence {
    pub(crate) fn generate(seed: u64) -> Self {
        let mut generator = SequenceGenerator {
            random: StdRng::seed_from_u64(seed),
            actions: vec![OperatorAction::Start(VOTER_IDS.into())],
            started: VOTER_IDS.into(),
            batches: 'a'..,
        };
        generator.write();
        generator.actions.push(OperatorAction::BackUp);
        generator.maybe_write();
        for _ in 0..generator.random.random_range(2..=6) {
            generator.add_operation();
            generator.maybe_write();
        }
        while generator.started.len() < VOTER_IDS.len() {
            generator.start_stopped_members();
            generator.maybe_write();
        }
        Self {
            has_log_dir: generator.random.random(),
            snap_count: if generator.random.random() {
                10
            } else {
                100_000
            },
            actions: generator.actions,
        }
    }
}

impl SequenceGenerator {
    fn add_operation(&mut self) {
        let mut members = VOTER_IDS;
        members.shuffle(&mut self.random);
        let [one, other, _] = members;
        match self.random.random_range(0..16) {
            0 => self.stop(&[one]),
            1..=2 => self.stop(&VOTER_IDS),
            3..=5 => self.start_stopped_members(),
            6..=7 => self.stop_and_add_action(&[one], OperatorAction::Wipe(one)),
            8..=9 => self.stop_and_add_action(
                &[one],
                OperatorAction::Copy {
                    from: other,
                    to: one,
                },
            ),
            10 => self.stop_and_add_action(&[one, other], OperatorAction::Swap(one, other)),
            11 => self.actions.push(OperatorAction::BackUp),
            12 => self.stop_and_add_action(&[one], OperatorAction::Restore { from: one, to: one }),
            13 => {
                let is_same_backup = self.random.random();
                self.stop(&VOTER_IDS);
                self.actions.extend(VOTER_IDS.map(|to| {
                    let from = if is_same_backup { one } else { to };
                    OperatorAction::Restore { from, to }
                }));
            }
            _ => {
                let (batch, size) = (self.next_batch_name(), self.random.random_range(0..4) * 3);
                self.stop_and_add_action(&[one], OperatorAction::Standalone(one, batch, size));
            }
        }
    }

    fn stop_and_add_action(&mut self, members: &[ServerId], action: OperatorAction) {
        self.stop(members);
        self.actions.push(action);
    }

    fn stop(&mut self, members: &[ServerId]) {
        let stopping = self.started.extract_if(.., |sid| members.contains(sid));
        let stopping: Vec<ServerId> = stopping.collect();
        if !stopping.is_empty() {
            self.actions.push(if self.random.random() {
                OperatorAction::Stop(stopping)
            } else {
                OperatorAction::Kill(stopping)
            });
        }
    }

    /// Starts one of the stopped members or, less often, all of them.
    fn start_stopped_members(&mut self) {
        let mut stopped = Vec::from(VOTER_IDS);
        stopped.retain(|sid| !self.started.contains(sid));
        stopped.shuffle(&mut self.random);
        if self.random.random_ratio(3, 4) {
            stopped.truncate(1);
        }
        if !stopped.is_empty() {
            self.started.extend(&stopped);
            self.actions.push(OperatorAction::Start(stopped));
        }
    }

    fn maybe_write(&mut self) {
        if self.started.len() > 1 && self.random.random() {
            self.write();
        }
    }

    fn write(&mut self) {
        let action =
            OperatorAction::Write(self.next_batch_name(), self.random.random_range(1..=12));
        self.actions.push(action);
    }

    fn next_batch_name(&mut self) -> char {
        self.batches.next().expect("the range is unbounded")
    }
}
