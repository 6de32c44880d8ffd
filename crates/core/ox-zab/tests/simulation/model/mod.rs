//! The state of the Zab model: three servers, their disks, and the network between them.

mod checks;
mod copy_on_write;
mod disk;
mod links;
mod network;
mod peer_cache;
mod process;
mod search;
mod storage;
mod tests;
mod votes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{Hash, Hasher};
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use ox_proto::{EnsembleConfig, Notification, PacketType, PeerState, QuorumPacket, ServerId, Zxid};
use ox_zab::{
    CoreAction, DiskCompletion, DiskRequest, ElectionTiming, InitialMembership, LinkId, LogEntry,
    LogHistory, LogSearchResult, NetworkAction, ObserverSettings, Peer, PeerInput, PeerOutput,
    PersistedEpochs, ServingRole, ZabSettings,
};

use crate::simulation::support::{build_noop_record, default_settings, ensemble_config};
use checks::{CheckResult, InvariantChecker};
use copy_on_write::{HashCachingCow, hash_of};
use disk::{DiskOp, SimulatedDisk, Snapshot};
use network::{InFlightMessage, ServerIndex, SimulatedLink};
use peer_cache::{PeerCache, PeerCall, Transition};
use search::Path;
pub(crate) use search::{SearchLimits, SearchMode};
use votes::VoteHistory;

const VOTER_COUNT: usize = 3;
const TICK_MS: i64 = 200;
const SYNC_LIMIT: i64 = 5;

/// A scheduled event. An event with an `incarnation` field is dropped if its server has crashed
/// since it was scheduled.
#[derive(Clone, Debug)]
enum ScheduledEvent {
    Timer {
        index: ServerIndex,
        incarnation: u64,
        generation: u64,
    },
    Disk {
        index: ServerIndex,
        incarnation: u64,
    },
    Deliver {
        link: LinkId,
        side: usize,
    },
    Vote {
        from: ServerIndex,
        to: ServerIndex,
        notification: Rc<Notification>,
    },
    Dial {
        index: ServerIndex,
        incarnation: u64,
        target: ServerIndex,
    },
    ReadTimeout {
        link: LinkId,
        side: usize,
    },
    /// The server at `index` detects that `server` has crashed.
    PeerDown {
        index: ServerIndex,
        server: ServerIndex,
        incarnation: u64,
    },
    /// A search of the on-disk log for a learner's last zxid completes. In the model, the search
    /// always results in a snapshot transfer.
    LogSearched {
        index: ServerIndex,
        incarnation: u64,
        link: LinkId,
    },
    Restart {
        index: ServerIndex,
    },
}

#[derive(Clone, Debug)]
struct SimulatedServer {
    index: ServerIndex,
    /// A counter that is incremented whenever the server starts or crashes.
    incarnation: u64,
    peer: Option<HashCachingCow<Peer>>,
    disk: HashCachingCow<SimulatedDisk>,
    is_disk_busy: bool,
    database: HashCachingCow<Snapshot>,
    /// Entries that are logged but not applied.
    pending: HashCachingCow<VecDeque<LogEntry>>,
    serves: Option<(ServingRole, u32)>,
    /// When the last packet from each learner arrived.
    last_packet_at: [i64; VOTER_COUNT],
    /// The deadline and generation of the armed timer.
    timer: (i64, u64),
}

/// Hashes the server without the harness's bookkeeping fields, which do not distinguish model
/// states.
impl Hash for SimulatedServer {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (
            &self.peer,
            &self.disk,
            &self.database,
            &self.pending,
            self.serves,
        )
            .hash(state);
    }
}

#[derive(Clone)]
pub(crate) struct ModelState {
    now: i64,
    /// The events that take no time, oldest first.
    events: Vec<ScheduledEvent>,
    /// The events that wait for the clock, ordered by deadline and then by age.
    timers: Rc<VecDeque<(i64, ScheduledEvent)>>,
    mode: SearchMode,
    cache: PeerCache,
    config: Arc<EnsembleConfig>,
    servers: [HashCachingCow<SimulatedServer>; VOTER_COUNT],
    links: BTreeMap<LinkId, HashCachingCow<SimulatedLink>>,
    /// The number of connections made from each server to each other server.
    dials: [[u64; VOTER_COUNT]; VOTER_COUNT],
    proposals: u64,
    checks: HashCachingCow<InvariantChecker>,
    votes: HashCachingCow<VoteHistory>,
    /// The actions that led to this state.
    path: Path,
    /// Crashed servers that restart only after the other servers are idle.
    late: BTreeSet<ServerIndex>,
}

fn server_id(index: ServerIndex) -> ServerId {
    ServerId(i64::try_from(index).unwrap() + 1)
}

fn server_index(server: ServerId) -> ServerIndex {
    usize::try_from(server.0 - 1).unwrap()
}

impl ModelState {
    /// Starts three servers with empty disks.
    pub(crate) fn new(mode: SearchMode) -> Self {
        let server = |index| SimulatedServer {
            index,
            incarnation: 0,
            peer: None,
            disk: HashCachingCow::new(SimulatedDisk {
                current: Some(0),
                ..SimulatedDisk::default()
            }),
            is_disk_busy: false,
            database: HashCachingCow::default(),
            pending: HashCachingCow::default(),
            serves: None,
            last_packet_at: [0; VOTER_COUNT],
            timer: (i64::MAX, 0),
        };
        let mut world = Self {
            now: 0,
            events: Vec::new(),
            timers: Rc::default(),
            mode,
            cache: PeerCache::new(mode == SearchMode::Reduced),
            config: ensemble_config(i64::try_from(VOTER_COUNT).unwrap(), 0),
            servers: std::array::from_fn(|index| HashCachingCow::new(server(index))),
            links: BTreeMap::new(),
            dials: [[0; VOTER_COUNT]; VOTER_COUNT],
            proposals: 0,
            checks: HashCachingCow::new(InvariantChecker::new(VOTER_COUNT)),
            votes: HashCachingCow::new(VoteHistory::default()),
            path: Path::default(),
            late: BTreeSet::new(),
        };
        for index in 0..VOTER_COUNT {
            world.start(index);
        }
        world
    }

    /// Describes all servers for a failure message.
    fn describe_servers(&self) -> String {
        let describe = |server: &HashCachingCow<SimulatedServer>| {
            let state = server.peer.as_deref().map(Peer::state);
            format!(
                "{}: {state:?} serves {:?}, epochs {} {:?}, disk {} database {}",
                server.index,
                server.serves,
                server.disk.accepted,
                server.disk.current,
                server.disk.last_zxid(),
                server.database.newest_zxid(),
            )
        };
        self.servers.each_ref().map(describe).join("; ")
    }

    /// Returns the leader if the ensemble is stable. It is stable if every server is serving in the
    /// leader's epoch or has accepted a higher epoch.
    fn stable_leader(&self) -> Option<ServerIndex> {
        let leader = self
            .servers
            .iter()
            .find(|server| matches!(server.serves, Some((ServingRole::Leading, _))))?;
        let (_, epoch) = leader.serves?;
        let is_stable = |server: &HashCachingCow<SimulatedServer>| {
            server.serves.is_some_and(|(_, its)| its == epoch) || server.disk.accepted > epoch
        };
        self.servers.iter().all(is_stable).then_some(leader.index)
    }

    /// Returns whether every serving server has applied all of the leader's proposals.
    fn is_caught_up(&self, leader: ServerIndex) -> bool {
        let last = self.servers[leader].disk.newest_zxid();
        let has_all = |server: &HashCachingCow<SimulatedServer>| {
            server.serves.is_none()
                || server.database.newest_zxid() == last && server.pending.is_empty()
        };
        self.servers[leader].pending.is_empty() && self.servers.iter().all(has_all)
    }

    #[track_caller]
    fn panic_with_violation(&self, violation: &str) -> ! {
        panic!(
            "{violation}\nafter {:?}\n{}",
            self.path,
            self.describe_servers()
        );
    }

    #[track_caller]
    fn assert_no_violation(&self, check: CheckResult) {
        if let Err(violation) = check {
            self.panic_with_violation(&violation);
        }
    }

    fn schedule_now(&mut self, event: ScheduledEvent) {
        self.events.push(event);
    }

    fn schedule_after(&mut self, delay: i64, event: ScheduledEvent) {
        let deadline = self.now + delay;
        let timers = Rc::make_mut(&mut self.timers);
        let position = timers.partition_point(|&(other, _)| other <= deadline);
        timers.insert(position, (deadline, event));
    }

    fn dispatch_event(&mut self, event: ScheduledEvent) {
        match event {
            ScheduledEvent::Timer {
                index,
                incarnation,
                generation,
            } => {
                let server = &mut self.servers[index];
                if server.incarnation == incarnation && server.timer.1 == generation {
                    server.timer.0 = i64::MAX;
                    self.handle_input(index, PeerInput::Timeout { delivered: true });
                    self.check_leader_has_quorum(index);
                }
            }
            ScheduledEvent::Disk { index, incarnation } => {
                if self.servers[index].incarnation == incarnation {
                    self.complete_disk_op(index);
                }
            }
            ScheduledEvent::Deliver { link, side } => self.deliver_next_message(link, side),
            ScheduledEvent::Vote {
                from,
                to,
                notification,
            } => {
                let (from, notification) = (server_id(from), Rc::unwrap_or_clone(notification));
                self.handle_input(
                    to,
                    PeerInput::Notification {
                        from,
                        notification: Box::new(notification),
                    },
                );
            }
            ScheduledEvent::Dial {
                index,
                incarnation,
                target,
            } => {
                if self.servers[index].incarnation == incarnation {
                    self.dial(index, target);
                }
            }
            ScheduledEvent::ReadTimeout { link, side } => self.on_read_timeout(link, side),
            ScheduledEvent::PeerDown {
                index,
                server,
                incarnation,
            } => {
                if self.servers[server].incarnation == incarnation {
                    self.handle_input(
                        index,
                        PeerInput::PeerDisconnected {
                            server: server_id(server),
                        },
                    );
                }
            }
            ScheduledEvent::LogSearched {
                index,
                incarnation,
                link,
            } => {
                if self.servers[index].incarnation == incarnation {
                    let found = LogSearchResult::Unusable;
                    self.handle_input(index, PeerInput::LogSearched { link, found });
                }
            }
            ScheduledEvent::Restart { index } => self.start(index),
        }
    }

    /// Checks that a leader's new epoch is higher than every accepted epoch reported to it so far
    /// (invariant P9).
    fn check_epoch_is_new(&self, index: ServerIndex, epoch: u32) {
        let peer = self.servers[index].peer.as_ref();
        if peer.is_none_or(|peer| peer.state() != PeerState::Leading) {
            return;
        }
        for link in self.links.values() {
            let is_connected = link.ends[1].index == index && !link.ends[1].is_closed;
            if is_connected && link.accepted.is_some_and(|accepted| epoch <= accepted) {
                self.panic_with_violation(&format!(
                    "P9: {index} chose epoch {epoch}, but a learner has accepted {:?}",
                    link.accepted
                ));
            }
        }
    }

    /// Checks that a serving leader has recently received packets from a quorum (invariant P8).
    fn check_leader_has_quorum(&self, index: ServerIndex) {
        let server = &self.servers[index];
        let Some((ServingRole::Leading, _)) = server.serves else {
            return;
        };
        let timeout = (SYNC_LIMIT + 2) * TICK_MS;
        let is_live = |&other: &ServerIndex| {
            other == index || self.now - server.last_packet_at[other] <= timeout
        };
        if (0..VOTER_COUNT).filter(is_live).count() <= VOTER_COUNT / 2 {
            self.panic_with_violation(&format!("P8: {index} is leading without a live quorum"));
        }
    }
}
