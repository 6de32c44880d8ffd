//! An exhaustive timed model of the lease rules that decision 0033 compares.
//!
//! It has a leader, two followers and one session, and shares no code with the server. Any message
//! can be delayed forever, which covers pauses and one-way partitions. Times are ages that saturate
//! at the session timeout, so the search covers runs of any length.
//!
//! Property: no expiry commits within one timeout of confirmed activity. The client is disconnected
//! after two thirds of that time, so it is warned for the last third.

use std::collections::VecDeque;

use foldhash::fast::FixedState;
use hashbrown::HashSet;

const TIMEOUT: u8 = 3;
const LEASE: u8 = 2;

/// The follower that serves the client, and the other one.
const OWNER: usize = 0;
const PEER: usize = 1;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Rule {
    /// Followers confirm that they still follow the same leader.
    PeersConfirm,
    /// They also acknowledge no expiry for one timeout, even after a restart.
    PeersPromise,
    /// The implemented rule. Each later variant omits one of its parts.
    Relay,
    RelayWithoutRound,
    RelayIgnoringRejoins,
    RelayIgnoringReconfigs,
    RelayAcceptedLate,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Tick,
    /// The leader confirms new activity.
    Probe,
    /// The owner asks its peer to confirm new activity.
    Ask,
    Answer,
    Accept,
    StartRound,
    Echo(usize),
    Deliver(usize),
    /// A follower reconnects or restarts, possibly as Apache ZooKeeper, which never answers its peer.
    Rejoin(usize),
    /// A follower acknowledges a configuration in which only the leader votes.
    Reconfigure(usize),
    LogExpiry,
    CommitExpiry,
    ReelectLeader,
    ElectFollower,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Packet {
    Report,
    Echo,
}

/// A follower's connection to the leader.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Link {
    packets: VecDeque<Packet>,
    /// The time until one timeout has passed since the follower rejoined.
    wait: u8,
    /// Whether the follower has yet to echo a round in which its echo counts.
    has_round: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Hash)]
enum Expiry {
    #[default]
    None,
    Collected,
    Logged,
    Committed,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct State {
    /// The age of the activity that the owner considers confirmed.
    confirmed: u8,
    /// The age of the leader's timer.
    silence: u8,
    /// The age of the owner's request, and whether the peer has answered it.
    request: Option<(u8, bool)>,
    /// The remaining time of the followers' promise.
    promise: u8,
    links: [Link; 2],
    /// After the reconfiguration, the wait that it has inherited.
    inherited_wait: Option<u8>,
    expiry: Expiry,
}

impl Rule {
    fn relays(self) -> bool {
        !matches!(self, Self::PeersConfirm | Self::PeersPromise)
    }
}

impl State {
    fn allows(&self, rule: Rule, step: Step) -> bool {
        let is_due = self.silence == TIMEOUT && self.expiry < Expiry::Logged;
        let needs_round = rule.relays() && rule != Rule::RelayWithoutRound;
        let has_followers = self.inherited_wait.is_none();
        match step {
            Step::Tick | Step::Rejoin(_) | Step::ReelectLeader => true,
            Step::Probe => self.confirmed < LEASE,
            Step::Ask => has_followers,
            Step::Answer => matches!(self.request, Some((_, false))) && has_followers,
            Step::Accept => {
                matches!(self.request, Some((_, true)))
                    && (self.confirmed < LEASE || rule == Rule::RelayAcceptedLate)
            }
            Step::StartRound => is_due && needs_round && self.inherited_wait.unwrap_or(0) == 0,
            Step::Echo(follower) => self.links[follower].has_round,
            Step::Deliver(follower) => !self.links[follower].packets.is_empty(),
            Step::Reconfigure(follower) => has_followers && self.links[follower].packets.is_empty(),
            Step::LogExpiry => is_due && (!needs_round || self.expiry == Expiry::Collected),
            Step::CommitExpiry => self.expiry == Expiry::Logged && self.promise == 0,
            Step::ElectFollower => has_followers,
        }
    }

    fn apply(&mut self, rule: Rule, step: Step) {
        match step {
            Step::Tick => self.tick(),
            Step::Probe => {
                self.renew();
                self.confirmed = 0;
            }
            Step::Ask => {
                self.request = Some((0, false));
                self.report(rule, OWNER);
            }
            Step::Answer => {
                self.request = self.request.map(|(age, _)| (age, true));
                self.report(rule, PEER);
                if rule == Rule::PeersPromise {
                    self.promise = TIMEOUT;
                }
            }
            Step::Accept => {
                self.confirmed = self
                    .confirmed
                    .min(self.request.take().expect("the step is allowed").0)
            }
            Step::StartRound if self.inherited_wait.is_some() => self.expiry = Expiry::Collected,
            Step::StartRound => {
                self.cancel_round();
                for link in &mut self.links {
                    link.has_round = link.wait == 0 || rule == Rule::RelayIgnoringRejoins;
                }
            }
            Step::Echo(follower) => {
                self.links[follower].has_round = false;
                self.links[follower].packets.push_back(Packet::Echo);
            }
            Step::Deliver(follower) => match self.links[follower]
                .packets
                .pop_front()
                .expect("the step is allowed")
            {
                Packet::Report => self.renew(),
                Packet::Echo => self.expiry = Expiry::Collected,
            },
            Step::Rejoin(follower) => {
                self.links[follower] = Link::default();
                if rule.relays() {
                    self.links[follower].wait = TIMEOUT;
                }
            }
            Step::Reconfigure(follower) => {
                let inherits = rule != Rule::RelayIgnoringReconfigs;
                self.inherited_wait = Some(if inherits {
                    self.links[follower].wait
                } else {
                    0
                });
            }
            Step::LogExpiry => {
                self.cancel_round();
                self.expiry = Expiry::Logged;
            }
            Step::CommitExpiry => self.expiry = Expiry::Committed,
            Step::ReelectLeader if self.expiry == Expiry::Logged => self.expiry = Expiry::Committed,
            Step::ReelectLeader | Step::ElectFollower => {
                (self.silence, self.expiry) = (0, Expiry::None);
                self.links = Default::default();
            }
        }
    }

    fn tick(&mut self) {
        let request = self.request.as_mut().map(|(age, _)| age);
        for age in [&mut self.confirmed, &mut self.silence]
            .into_iter()
            .chain(request)
        {
            *age = TIMEOUT.min(*age + 1);
        }
        self.request.take_if(|(age, _)| *age == TIMEOUT);
        let waits = self.links.iter_mut().map(|link| &mut link.wait);
        for wait in waits
            .chain([&mut self.promise])
            .chain(&mut self.inherited_wait)
        {
            *wait = wait.saturating_sub(1);
        }
    }

    /// Consecutive reports are merged, because they have the same content.
    fn report(&mut self, rule: Rule, follower: usize) {
        let packets = &mut self.links[follower].packets;
        if rule.relays() && packets.back() != Some(&Packet::Report) {
            packets.push_back(Packet::Report);
        }
    }

    fn renew(&mut self) {
        if self.expiry < Expiry::Logged {
            (self.silence, self.expiry) = (0, Expiry::None);
            self.cancel_round();
        }
    }

    fn cancel_round(&mut self) {
        for link in &mut self.links {
            link.has_round = false;
            link.packets.retain(|packet| *packet == Packet::Report);
            link.packets.truncate(1);
        }
    }
}

/// Returns a shortest run that ends in a state for which `is_goal` holds.
fn find_run(rule: Rule, is_goal: fn(&State) -> bool) -> Option<Vec<Step>> {
    let mut steps = vec![
        Step::Tick,
        Step::Probe,
        Step::Ask,
        Step::Answer,
        Step::Accept,
        Step::StartRound,
        Step::LogExpiry,
        Step::CommitExpiry,
        Step::ReelectLeader,
        Step::ElectFollower,
    ];
    for step in [Step::Echo, Step::Deliver, Step::Rejoin, Step::Reconfigure] {
        steps.extend([PEER, OWNER].map(step));
    }
    let mut seen = HashSet::with_hasher(FixedState::default());
    let mut queue = VecDeque::from([(State::default(), Vec::new())]);
    while let Some((state, run)) = queue.pop_front() {
        for &step in steps.iter().filter(|&&step| state.allows(rule, step)) {
            let mut next = state.clone();
            next.apply(rule, step);
            let run = || [&run[..], &[step]].concat();
            if is_goal(&next) {
                return Some(run());
            }
            if next.expiry != Expiry::Committed && seen.insert(next.clone()) {
                queue.push_back((next, run()));
            }
        }
    }
    None
}

fn is_expired_early(state: &State) -> bool {
    state.expiry == Expiry::Committed && state.confirmed < TIMEOUT
}

#[test]
fn implemented_rules_expire_sessions_but_never_early() {
    assert_eq!(find_run(Rule::Relay, is_expired_early), None);
    assert!(find_run(Rule::Relay, |state| state.expiry == Expiry::Committed).is_some());
}

#[test]
fn relaying_keeps_a_client_while_the_leader_is_silent() {
    let is_served = |state: &State| state.silence == TIMEOUT && state.confirmed == 0;
    assert!(find_run(Rule::Relay, is_served).is_some());
}

#[test]
fn each_rejected_rule_has_a_counterexample() {
    let confirm = "Tick, Ask, Answer, Accept, Tick, Tick";
    let (round, expire) = ("StartRound, Echo(1), Deliver(1)", "LogExpiry, CommitExpiry");
    for (rule, expected) in [
        (Rule::PeersConfirm, format!("[{confirm}, {expire}]")),
        (
            Rule::PeersPromise,
            format!("[{confirm}, LogExpiry, ReelectLeader]"),
        ),
        (Rule::RelayWithoutRound, format!("[{confirm}, {expire}]")),
        (
            Rule::RelayIgnoringRejoins,
            format!("[{confirm}, Rejoin(1), {round}, {expire}]"),
        ),
        (
            Rule::RelayIgnoringReconfigs,
            format!("[{confirm}, Rejoin(1), Reconfigure(1), StartRound, {expire}]"),
        ),
        (
            Rule::RelayAcceptedLate,
            format!(
                "[Tick, Tick, Tick, Ask, StartRound, Echo(1), Answer, Accept, Deliver(1), {expire}]"
            ),
        ),
    ] {
        let run = find_run(rule, is_expired_early).unwrap_or_default();
        assert_eq!(format!("{run:?}"), expected, "{rule:?}");
    }
}
