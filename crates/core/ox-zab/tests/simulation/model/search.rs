//! Exhaustive search over a three-server ensemble: every order of deliveries and disk completions,
//! with a crash or a connection reset at every point, up to a bound.
//!
//! Elections are not interleaved: votes arrive immediately, and time advances only when no other
//! event is possible. `ox-sim` covers those cases. The search covers discovery, synchronization,
//! broadcast and recovery. States are identified by a hash that includes the invariant checker's
//! state. Source: the TLA+ models of ZooKeeper.

use std::fmt;
use std::hash::BuildHasher;

use foldhash::quality::FixedState;

use super::*;

/// The limits on each execution that the model checker explores.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct SearchLimits {
    /// The maximum number of transactions proposed.
    pub(crate) proposals: usize,
    /// The maximum number of server crashes.
    pub(crate) crashes: usize,
    /// The maximum number of connection resets, each of which drops the packets in flight.
    pub(crate) resets: usize,
    /// The maximum number of times that the clock may advance to fire a timer.
    pub(crate) timers: usize,
    /// The number of times that an event may run ahead of the oldest ready event, as in
    /// delay-bounded scheduling (Emmi, Qadeer and Rakamarić, POPL 2011). `None` allows every order.
    pub(crate) delays: Option<usize>,
}

/// Whether the search uses its optimizations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SearchMode {
    /// Memoizes peer transitions, and merges states that differ only in data that is never read
    /// again. Every enabled action is still explored.
    Reduced,
    /// Does neither. The tests of the reductions use it as their reference.
    Unreduced,
}

/// Statistics from one run of the model checker.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SearchStats {
    /// The number of distinct states visited.
    pub(crate) states: u64,
    /// The number of idle states in which all servers were serving the same history.
    pub(crate) converged: u64,
    /// The number of states that were not explored further because the maximum number of timer
    /// events had fired.
    pub(crate) abandoned: u64,
}

/// A transition of the model.
#[derive(Clone, Copy, Debug)]
enum ModelAction {
    /// Runs the oldest ready event.
    Run(ReadyEvent),
    /// Runs an event ahead of an older ready one.
    RunEarly(ReadyEvent),
    Propose(ServerIndex),
    Crash {
        index: ServerIndex,
        /// The number of pending disk operations that survive the crash.
        done: usize,
        /// Whether the server restarts only after the others are idle.
        late: bool,
    },
    Reset(LinkId),
}

/// A scheduled event whose order relative to the others is explored.
#[derive(Clone, Copy, Debug, Hash, PartialEq)]
pub(super) enum ReadyEvent {
    Deliver { link: LinkId, side: usize },
    Disk(ServerIndex),
    Restart(ServerIndex),
}

impl ReadyEvent {
    fn from_scheduled(event: &ScheduledEvent) -> Option<Self> {
        match *event {
            ScheduledEvent::Deliver { link, side } => Some(Self::Deliver { link, side }),
            ScheduledEvent::Disk { index, .. } => Some(Self::Disk(index)),
            ScheduledEvent::Restart { index } => Some(Self::Restart(index)),
            _ => None,
        }
    }
}

/// A sequence of actions, as a linked list that starts with the last.
#[derive(Clone, Default)]
pub(super) struct Path(Option<Rc<(ModelAction, Self)>>);

impl fmt::Debug for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = std::iter::successors(self.0.as_deref(), |(_, rest)| rest.0.as_deref());
        let actions: Vec<_> = nodes.map(|(action, _)| action).collect();
        f.debug_list().entries(actions.iter().rev()).finish()
    }
}

impl ModelState {
    /// Explores all states reachable within `limits`.
    pub(crate) fn explore_states(self, limits: SearchLimits) -> SearchStats {
        self.explore_states_with(limits, |_| {})
    }

    /// Explores all states reachable within `limits`, and calls `visit` on each before its
    /// successors are computed.
    pub(super) fn explore_states_with(
        self,
        limits: SearchLimits,
        mut visit: impl FnMut(&mut Self),
    ) -> SearchStats {
        let mut found = SearchStats::default();
        #[expect(clippy::disallowed_types, reason = "the hasher has a fixed seed")]
        let mut seen = std::collections::HashSet::with_hasher(FixedState::default());
        let mut stack = vec![(self, limits)];
        while let Some((mut world, mut limits)) = stack.pop() {
            world.run_unobservable_events();
            while world.is_idle() && !world.is_converged() {
                let Some(left) = limits.timers.checked_sub(1) else {
                    break;
                };
                limits.timers = left;
                world.advance_clock();
                world.run_unobservable_events();
            }
            if world.mode == SearchMode::Reduced {
                world.discard_dead_state();
            }
            if !seen.insert(world.fingerprint(limits)) {
                continue;
            }
            found.states += 1;
            visit(&mut world);
            if world.is_idle() {
                if world.is_converged() {
                    found.converged += 1
                } else {
                    found.abandoned += 1;
                    continue;
                }
            }
            for action in world.enabled_actions(limits) {
                let mut next = world.clone();
                let left = next.apply_action(action, limits);
                stack.push((next, left));
            }
        }
        found
    }

    /// Discards data that no later step reads, so that equivalent states have equal fingerprints.
    fn discard_dead_state(&mut self) {
        // The flag only delays a pending restart, and the next crash overwrites it.
        self.late
            .retain(|&index| self.servers[index].peer.is_none());
        if self.checks.has_delivered_acks() {
            self.checks.discard_delivered_acks();
        }
    }

    /// Runs all events whose timing cannot affect the outcome.
    fn run_unobservable_events(&mut self) {
        while let Some(position) = self.events.iter().position(|event| match *event {
            ScheduledEvent::Deliver { link, side } => !self.is_deliverable(link, side),
            ScheduledEvent::Disk { index, incarnation } => {
                self.servers[index].incarnation != incarnation
            }
            ScheduledEvent::Vote { .. }
            | ScheduledEvent::Dial { .. }
            | ScheduledEvent::PeerDown { .. }
            | ScheduledEvent::LogSearched { .. } => true,
            ScheduledEvent::Timer { .. }
            | ScheduledEvent::ReadTimeout { .. }
            | ScheduledEvent::Restart { .. } => false,
        }) {
            let event = self.events.remove(position);
            self.dispatch_event(event);
        }
    }

    fn run_event(&mut self, ready: ReadyEvent) {
        let is_wanted = |event| ReadyEvent::from_scheduled(event) == Some(ready);
        let position = self.events.iter().position(is_wanted);
        let event = self
            .events
            .remove(position.expect("the event is scheduled"));
        self.dispatch_event(event);
    }

    /// Returns whether a connection endpoint is open and has a message to receive.
    fn is_deliverable(&self, link: LinkId, side: usize) -> bool {
        let end = self.links.get(&link).map(|link| &link.ends[side]);
        end.is_some_and(|end| !end.is_closed && !end.channel.items.is_empty())
    }

    /// Returns the events that are ready to run, oldest first.
    pub(super) fn ready_events(&self) -> impl Iterator<Item = ReadyEvent> {
        let events = self.events.iter().filter_map(ReadyEvent::from_scheduled);
        let is_late =
            |event| matches!(event, ReadyEvent::Restart(index) if self.late.contains(&index));
        let are_all_late = events.clone().all(is_late);
        events.filter(move |&event| are_all_late || !is_late(event))
    }

    /// Returns whether only timers are pending.
    fn is_idle(&self) -> bool {
        self.events.is_empty()
    }

    fn enabled_actions(&self, limits: SearchLimits) -> Vec<ModelAction> {
        let reachable = limits.delays.map_or(usize::MAX, |delays| 1 + delays.min(1));
        let mut actions: Vec<_> = self
            .ready_events()
            .take(reachable)
            .enumerate()
            .map(|(index, event)| match index {
                0 => ModelAction::Run(event),
                _ => ModelAction::RunEarly(event),
            })
            .collect();
        for server in self.servers.iter().filter(|server| server.peer.is_some()) {
            let index = server.index;
            if 0 < limits.proposals && matches!(server.serves, Some((ServingRole::Leading, _))) {
                actions.push(ModelAction::Propose(index));
            }
            if 0 < limits.crashes {
                let crash =
                    |done| [false, true].map(|late| ModelAction::Crash { index, done, late });
                actions.extend((0..=server.disk.queue.len()).flat_map(crash));
            }
        }
        let is_complete = |link: &SimulatedLink| link.ends.iter().all(|end| !end.is_closed);
        if 0 < limits.resets {
            let whole = self.links.iter().filter(|(_, link)| is_complete(link));
            actions.extend(whole.map(|(&link, _)| ModelAction::Reset(link)));
        }
        actions
    }

    /// Performs `action`, and returns the search limits that remain after it.
    fn apply_action(&mut self, action: ModelAction, mut limits: SearchLimits) -> SearchLimits {
        self.path = Path(Some(Rc::new((action, std::mem::take(&mut self.path)))));
        match action {
            ModelAction::Run(event) => self.run_event(event),
            ModelAction::RunEarly(event) => {
                limits.delays = limits.delays.map(|delays| delays - 1);
                self.run_event(event);
            }
            ModelAction::Propose(index) => {
                limits.proposals -= 1;
                self.propose_transaction(index);
            }
            ModelAction::Crash { index, done, late } => {
                limits.crashes -= 1;
                self.crash_server(index, done);
                if late {
                    self.late.insert(index)
                } else {
                    self.late.remove(&index)
                };
                self.schedule_now(ScheduledEvent::Restart { index });
            }
            ModelAction::Reset(link) => {
                limits.resets -= 1;
                self.reset_connection(link);
            }
        }
        limits
    }

    /// Advances the clock to the next timer, and fires it.
    fn advance_clock(&mut self) {
        let timer = Rc::make_mut(&mut self.timers).pop_front();
        let (deadline, event) = timer.expect("a timer is pending");
        self.now = self.now.max(deadline);
        self.dispatch_event(event);
    }

    /// Returns whether all servers are serving the same history.
    fn is_converged(&self) -> bool {
        let all_run = self.servers.iter().all(|server| server.peer.is_some());
        all_run
            && self
                .stable_leader()
                .is_some_and(|leader| self.is_caught_up(leader))
    }

    /// Hashes the state that determines future behavior.
    fn fingerprint(&self, limits: SearchLimits) -> u64 {
        let mut hasher = FixedState::default().build_hasher();
        (limits, self.now, &self.late, &self.links, &self.checks).hash(&mut hasher);
        (&self.votes, &self.servers).hash(&mut hasher);
        if limits.delays.is_some() {
            for event in self.ready_events() {
                event.hash(&mut hasher);
            }
        }
        hasher.finish()
    }
}
