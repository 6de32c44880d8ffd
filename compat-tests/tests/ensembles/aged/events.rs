//! The events that give an ensemble its history. Each leaves its fault in place.

use std::time::Duration;

use compat_tests::ensemble::ServerId;
use compat_tests::wire::{EPHEMERAL, JuteWriter, create_request_body, op, reconfig_body};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use super::cluster::{AgedCluster, LONG_SESSION_MS, RESPONSE_TIMEOUT};

/// The number of writes in flight when a fault occurs.
const BURST_WRITES: usize = 200;

/// How long to wait for a response that a fault probably prevents.
const SILENCE: Duration = Duration::from_millis(300);

/// How long the other members may take to replace a leader. They cannot if they lack a quorum.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(12);

/// With long names, a small number of ephemerals makes a closeSession exceed `jute.maxbuffer`.
const EPHEMERAL_NAME_BYTES: usize = 2000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// A fault during writes. The other members then accept this many more.
    Writes(Fault, usize),
    /// A session creates this many ephemerals.
    LargeSession(usize, SessionEnd),
    Reconfig(Change, Option<Fault>),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    KillLeader,
    KillFollower,
    IsolateLeader,
    IsolateFollower,
    /// The followers receive proposals, but the leader receives no acknowledgements.
    DropAcks,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum SessionEnd {
    StaysOpen,
    Expires,
    Closes(Option<Fault>),
}

/// A new membership, relative to the initial one.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    Demote(ServerId),
    Remove(ServerId),
    MovePorts(ServerId),
    MoveAllPorts,
}

fn choose<T: Copy>(random: &mut StdRng, options: &[T]) -> T {
    *options.choose(random).expect("there are options")
}

impl Event {
    pub(super) fn generate(random: &mut StdRng, has_reconfig: bool, is_last: bool) -> Self {
        use Change::{Demote, MoveAllPorts, MovePorts, Remove};
        use Fault::{DropAcks, IsolateFollower, IsolateLeader, KillFollower, KillLeader};
        use SessionEnd::{Closes, Expires, StaysOpen};
        let faults = [
            KillLeader,
            KillFollower,
            IsolateLeader,
            IsolateFollower,
            DropAcks,
        ];
        let fault = choose(random, &faults);
        let interruption = random.random_ratio(3, 4).then_some(fault);
        // The last event decides what a full stop leaves pending.
        let kinds = match (has_reconfig, is_last) {
            (false, _) => 3,
            (true, false) => 5,
            (true, true) => 8,
        };
        match random.random_range(0..kinds) {
            // A member that misses more than 500 writes may need a snapshot.
            0 | 1 => Self::Writes(fault, choose(random, &[1, 50, 600])),
            2 => Self::LargeSession(
                choose(random, &[100, 400, 700]),
                choose(
                    random,
                    &[
                        StaysOpen,
                        Expires,
                        Closes(interruption),
                        Closes(interruption),
                    ],
                ),
            ),
            _ => {
                let sid = random.random_range(1..=3);
                // A member that misses this change never finds the others, and the test has to
                // wait for it on both servers.
                let strands =
                    !is_last || matches!(interruption, Some(KillFollower | IsolateFollower));
                let moved = if strands {
                    MovePorts(sid)
                } else {
                    MoveAllPorts
                };
                let changes = [Demote(sid), Remove(sid), MovePorts(sid), moved];
                Self::Reconfig(choose(random, &changes), interruption)
            }
        }
    }

    /// Returns early if a server does not cooperate, because that is a history too.
    pub(super) fn apply(self, cluster: &mut AgedCluster) -> Option<()> {
        let leader = cluster.ensemble.find_leader()?;
        match self {
            Self::Writes(fault, later) => {
                let client = cluster.connect(leader, 2000)?;
                let mut before = cluster.send(client, BURST_WRITES);
                cluster.receive(&mut before, BURST_WRITES / 4, RESPONSE_TIMEOUT);
                let others = fault.inject_around(cluster, leader, || {
                    before
                        .client
                        .send(op::CREATE, &create_request_body("/late", b"", EPHEMERAL));
                });
                cluster.receive(&mut before, BURST_WRITES, SILENCE);
                let serving = cluster.wait_until_serving(&others, FAILOVER_TIMEOUT);
                cluster.write(*serving.first()?, later);
            }
            Self::LargeSession(count, end) => run_large_session(cluster, leader, count, end)?,
            Self::Reconfig(change, fault) => {
                let mut client = cluster.connect(leader, 2000)?;
                let body = reconfig_body(None, None, Some(&change.list_members(cluster)), -1);
                let send = || {
                    client.send(op::RECONFIG, &body);
                };
                let limit = interrupt(cluster, leader, fault, send);
                let _ = client.receive_reply_with_timeout(limit);
            }
        }
        Some(())
    }
}

fn run_large_session(
    cluster: &mut AgedCluster,
    leader: ServerId,
    count: usize,
    end: SessionEnd,
) -> Option<()> {
    let timeout_ms = match end {
        SessionEnd::Expires => 1000,
        _ => LONG_SESSION_MS,
    };
    let mut client = cluster.connect(leader, timeout_ms)?;
    let padding = "x".repeat(EPHEMERAL_NAME_BYTES);
    let paths: Vec<_> = (0..count)
        .map(|_| cluster.new_path("/sessions") + &padding)
        .collect();
    for batch in paths.chunks(50) {
        for path in batch {
            client.send(op::CREATE, &create_request_body(path, b"", EPHEMERAL));
        }
        for _ in batch {
            let reply = client.receive_reply_with_timeout(RESPONSE_TIMEOUT);
            reply.ok().filter(|reply| reply.error == 0)?;
        }
    }
    match end {
        SessionEnd::StaysOpen => cluster.acknowledged.extend(paths),
        // It expires during whatever comes next.
        SessionEnd::Expires => {}
        SessionEnd::Closes(fault) => {
            let close = || {
                client.send(op::CLOSE_SESSION, &JuteWriter::new());
            };
            let limit = interrupt(cluster, leader, fault, close);
            let _ = client.receive_reply_with_timeout(limit);
        }
    }
    Some(())
}

/// Sends a request, perhaps with a fault. Returns how long to wait for the response.
fn interrupt(
    cluster: &mut AgedCluster,
    leader: ServerId,
    fault: Option<Fault>,
    send: impl FnOnce(),
) -> Duration {
    let Some(fault) = fault else {
        send();
        return RESPONSE_TIMEOUT;
    };
    fault.inject_around(cluster, leader, send);
    SILENCE
}

impl Fault {
    /// Cuts the network before `send`, or kills a member after it. Returns the unaffected members.
    fn inject_around(
        self,
        cluster: &mut AgedCluster,
        leader: ServerId,
        send: impl FnOnce(),
    ) -> Vec<ServerId> {
        let victim = match self {
            Self::KillLeader | Self::IsolateLeader | Self::DropAcks => leader,
            Self::KillFollower | Self::IsolateFollower => leader % 3 + 1,
        };
        let mut others = cluster.ensemble.server_ids();
        others.retain(|&sid| sid != victim);
        let inbound = others.iter().map(|&sid| (sid, victim));
        match self {
            Self::KillLeader | Self::KillFollower => {
                send();
                // The round trip gives the leader time to propose the request.
                cluster.ensemble.query_role(leader);
                cluster.kill(victim);
            }
            Self::IsolateLeader | Self::IsolateFollower => {
                cluster.cut(inbound.flat_map(|(from, to)| [(from, to), (to, from)]));
                send();
            }
            Self::DropAcks => {
                cluster.cut(inbound);
                send();
            }
        }
        others
    }
}

impl Change {
    fn list_members(self, cluster: &AgedCluster) -> String {
        let lines = cluster.ensemble.server_ids().into_iter().filter_map(|sid| {
            let line = format!("server.{sid}={}", cluster.ensemble.server_line(sid));
            let moved = line.replace(":2888:3888", ":2889:3889");
            match self {
                Self::Remove(removed) if removed == sid => None,
                Self::Demote(demoted) if demoted == sid => {
                    Some(line.replace("participant", "observer"))
                }
                Self::MovePorts(member) if member == sid => Some(moved),
                Self::MoveAllPorts => Some(moved),
                _ => Some(line),
            }
        });
        lines.collect::<Vec<_>>().join(",")
    }
}
