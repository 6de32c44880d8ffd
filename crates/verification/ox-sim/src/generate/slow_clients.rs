//! Adds clients that read slowly, upload slowly or do not read while they send to some small plans, most
//! of which also get accounts so small that a few requests fill them.

use std::ops::Range;

use crate::plan::{
    ClientOp, FaultTarget, InjectedFault, ScheduledFault, ScheduledOp, SimulationPlan, ZnodeMode,
};
use crate::random::SeededRng;

/// The times at which an episode begins, and its length, in virtual microseconds.
const EPISODE_STARTS_US: [i64; 3] = [1_200_000, 2_800_000, 4_400_000];
const EPISODE_US: i64 = 1_500_000;

/// A time at which the ensemble has usually recovered, so that no request may time out.
const STABLE_US: i64 = 9_500_000;

/// How long the clients take to move to an episode's server.
const MOVE_US: i64 = 150_000;

/// One small plan in this many consecutive seeds runs each of the [`TOURS`].
const TOUR_PERIOD: u64 = 16;

/// About the memory that one queued event takes.
const EVENT_BYTES: usize = 185;

/// The limit of the accounts for input and for large reads during a tour.
const TOUR_INPUT_BYTES: usize = 256;

/// Series of episodes that run without other faults, each with its output ceiling. Random plans reach
/// their paths too rarely for [`SUFFICIENT_SEEDS`](crate::CodePath::SUFFICIENT_SEEDS).
const TOURS: [(usize, [Script; 3]); 5] = [
    (
        2048,
        [
            |episode| episode.fall_silent(),
            |episode| episode.upload_slowly(),
            |episode| episode.stop_reading(),
        ],
    ),
    (
        16_384,
        [
            |episode| episode.watch_slowly(),
            |episode| episode.reconnect_during_sync(),
            |episode| episode.starve(),
        ],
    ),
    (
        16_384,
        [
            |episode| episode.send_to_a_full_queue(),
            |episode| episode.watch_slowly(),
            |episode| episode.starve(),
        ],
    ),
    (
        16_384,
        [
            |episode| episode.read_much(true),
            |episode| episode.read_much(false),
            |episode| episode.read_growing_values(),
        ],
    ),
    (
        2048,
        [
            |episode| episode.send_too_much_without_reading(),
            |episode| episode.throttle(),
            |episode| episode.send_too_much_without_reading(),
        ],
    ),
];

type Script = fn(&mut Episode<'_>);

/// The znodes with large values.
const LARGE_ZNODES: [&str; 3] = ["/b0", "/b1", "/b2"];

/// A period in which two clients of one server compete for its memory.
struct Episode<'a> {
    plan: &'a mut SimulationPlan,
    random: &'a mut SeededRng,
    at: i64,
    server: usize,
    /// The client that causes the pressure.
    client: usize,
    other: usize,
}

/// Replaces the faults of the plan with a tour, if its seed has one. Returns whether it has.
pub(super) fn add_tour(plan: &mut SimulationPlan) -> bool {
    let mut tours = (1..).zip(TOURS);
    let Some((_, (ceiling, tour))) = tours.find(|(number, _)| plan.seed % TOUR_PERIOD == *number)
    else {
        return false;
    };
    let random = &mut SeededRng::for_stream(plan.seed, 27);
    plan.faults.clear();
    // Random watches would change the sizes of the backlogs.
    let end = plan.healing.at;
    plan.ops.retain(|op| op.at == 0 || op.at > end);
    plan.setup.account_limits = Some((ceiling, TOUR_INPUT_BYTES));
    // The leases run out during this restore.
    plan.setup.restore_time = Some(3_000_000);
    plan.setup.keeps_connections = true;
    plan.setup.disk.1 = plan.setup.disk.1.min(10_000);
    let mut episode = Episode::new(plan, random);
    episode.plan.setup.clients[episode.client] = 900;
    episode.plan.setup.clients[episode.other] = 2000;
    episode.plan.setup.untimed_clients = vec![episode.client];
    episode.run(tour);
    true
}

pub(super) fn add_slow_clients(plan: &mut SimulationPlan) {
    let random = &mut SeededRng::for_stream(plan.seed, 26);
    if !random.chance_percent(40) {
        return;
    }
    if random.chance_percent(25) {
        // Under dense faults, few connections last long enough to be evicted.
        plan.faults.clear();
    }
    let mut episode = Episode::new(plan, random);
    let has_low_accounts = episode.random.chance_percent(80);
    if has_low_accounts {
        let output = *episode.random.choose(&[1024, 2048, 4096]);
        episode.plan.setup.account_limits = Some((output, *episode.random.choose(&[256, 1024])));
    } else {
        // At the ceiling, such a client counts as stalled.
        episode.plan.setup.blocking_clients = vec![episode.client];
        episode.at = STABLE_US;
        episode.send_reads_and_large_writes();
    }
    let mut scripts = TOURS.map(|(_, scripts)| scripts).concat();
    scripts.push(|episode| episode.read_growing_values());
    scripts.push(|episode| episode.send_reads_and_large_writes());
    let chosen = EPISODE_STARTS_US.map(|_| *episode.random.choose(&scripts));
    episode.run(chosen);
}

impl<'a> Episode<'a> {
    fn new(plan: &'a mut SimulationPlan, random: &'a mut SeededRng) -> Self {
        let client = random.next_below(2);
        plan.setup.low_limits = true;
        plan.setup.bounded_uploads = true;
        plan.setup.clients[client] = *random.choose(&[900, 1500, 2000]);
        let mut episode = Self {
            plan,
            random,
            at: 0,
            server: 0,
            client,
            other: 1 - client,
        };
        for path in LARGE_ZNODES {
            let (path, data, mode) = (path.to_owned(), String::new(), ZnodeMode::Persistent);
            episode.add_op(0, 0, ClientOp::Create { path, data, mode });
        }
        episode
    }

    fn run(&mut self, scripts: [Script; 3]) {
        for (at, script) in EPISODE_STARTS_US.into_iter().zip(scripts) {
            self.begin(at);
            script(self);
        }
        self.plan.faults.sort_by_key(|fault| fault.at);
        self.plan.ops.sort_by_key(|op| op.at);
    }

    /// Moves both clients to one server, where they stay.
    fn begin(&mut self, at: i64) {
        self.plan.ops.retain(|op| {
            let leaves = matches!(
                op.op,
                ClientOp::Reconnect | ClientOp::Close | ClientOp::Idle { .. }
            );
            !leaves || op.client > 1 || !(at..at + EPISODE_US).contains(&op.at)
        });
        let server = self.random.next_below(self.plan.setup.server_count());
        for client in [self.client, self.other] {
            self.add_op(at, client, ClientOp::Idle { micros: 0 });
            self.add_op(at, client, ClientOp::MoveTo { server });
        }
        self.server = server;
        self.at = at + MOVE_US;
    }

    fn stop_reading(&mut self) {
        self.write_large_values(self.at, self.other);
        self.add_op(self.at, self.other, set(LARGE_ZNODES[0], self.ceiling()));
        self.add_fault(InjectedFault::StalledReader(self.client));
        for delay in [100_000, 200_000, 300_000] {
            for path in LARGE_ZNODES {
                self.add_op(self.at + delay, self.client, set("/d0", 1));
                self.add_op(self.at + delay, self.client, get(path));
                self.add_op(self.at + delay + 50_000, self.other, get(path));
            }
        }
    }

    /// Each response fills the account for large reads. The client reads slowly, or `stalls`.
    fn read_much(&mut self, stalls: bool) {
        let period = self.clear_period();
        for server in &mut self.plan.setup.servers {
            server.clickhouse = true;
        }
        self.write_large_values(self.at, self.other);
        self.at += 100_000;
        self.add_fault(if stalls {
            InjectedFault::StalledReader(self.client)
        } else {
            InjectedFault::SlowLink {
                machine: self.plan.setup.server_count() + self.client,
                bytes_per_second: 10_000,
            }
        });
        for at in (self.at..period.end).step_by(200_000) {
            for client in [self.client, self.other] {
                let ops = LARGE_ZNODES.map(get).into();
                self.add_op(at, client, ClientOp::MultiRead { ops });
            }
        }
    }

    /// Removes the random operations during the episode, and returns its period.
    fn clear_period(&mut self) -> Range<i64> {
        let period = self.at..self.at + EPISODE_US - MOVE_US;
        self.plan.ops.retain(|op| !period.contains(&op.at));
        period
    }

    /// The client reads often enough not to count as stalled. Its backlog grows so slowly that it stays
    /// between the ceiling and an overflow for the stall timeout.
    fn watch_slowly(&mut self) {
        let period = self.clear_period();
        self.watch_large_znode();
        self.at += 100_000;
        let burst = (self.at..).step_by(5000).take(self.ceiling() / EVENT_BYTES);
        for at in burst.chain((self.at..period.end).step_by(33_000)) {
            self.add_op(at, self.other, set(LARGE_ZNODES[0], 1));
        }
        self.add_fault(InjectedFault::SlowLink {
            machine: self.plan.setup.server_count() + self.client,
            bytes_per_second: 400,
        });
    }

    /// The client neither pings nor reads, while a few events back up.
    fn fall_silent(&mut self) {
        let period = self.clear_period();
        self.watch_large_znode();
        self.at += 100_000;
        let micros = period.end - self.at;
        self.add_op(self.at, self.client, ClientOp::Idle { micros });
        self.add_fault(InjectedFault::StalledReader(self.client));
        for at in (self.at..).step_by(30_000).take(8) {
            self.add_op(at, self.other, set(LARGE_ZNODES[0], 1));
        }
    }

    fn watch_large_znode(&mut self) {
        let path = LARGE_ZNODES[0].to_owned();
        let recursive = false;
        self.add_op(self.at, self.client, ClientOp::AddWatch { path, recursive });
    }

    /// The client keeps writing while its server reads nothing. It may get events from another server.
    fn send_to_a_full_queue(&mut self) {
        let period = self.clear_period();
        if self.random.chance_percent(50) {
            self.watch_large_znode();
        }
        let server = (self.server + 1) % self.plan.setup.server_count();
        self.add_op(self.at, self.other, ClientOp::MoveTo { server });
        self.at += 50_000;
        self.add_fault(InjectedFault::FullQueue(FaultTarget::Node(self.server)));
        for at in (self.at..period.end).step_by(100_000) {
            self.add_op(at, self.client, set(LARGE_ZNODES[1], 300));
            self.add_op(at, self.other, set(LARGE_ZNODES[0], 1));
        }
    }

    /// The sync waits for the other client's write, but the next handshake does not.
    fn reconnect_during_sync(&mut self) {
        let period = self.clear_period();
        self.add_fault(InjectedFault::SlowDisksExceptFollower);
        for at in period.step_by(300_000) {
            let (path, server) = ("/".to_owned(), self.server);
            self.add_op(at, self.other, set(LARGE_ZNODES[0], 1));
            self.add_op(at + 15_000, self.client, ClientOp::Sync { path });
            self.add_op(at + 25_000, self.client, ClientOp::MoveTo { server });
        }
    }

    /// The upload slows down after its first bytes, and delays those of the other client.
    fn upload_slowly(&mut self) {
        self.clear_period();
        let fault = InjectedFault::SlowUpload {
            client: self.client,
            bytes_per_second: *self.random.choose(&[40, 40, 40, 40, 40, 40, 40, 2000]),
        };
        self.add_op(self.at, self.client, set(LARGE_ZNODES[0], 1000));
        self.at += 1;
        self.add_fault(fault);
        self.write_large_values(self.at + 50_000, self.other);
    }

    /// The reads are estimated before the write that precedes them has committed.
    fn read_growing_values(&mut self) {
        for round in 0..3 {
            for (delay, length) in [(0, 0), (200_000, self.value_length() + self.ceiling() / 2)] {
                let at = self.at + round * 400_000 + delay;
                let ops = LARGE_ZNODES.map(|path| set(path, length)).into();
                self.add_op(at, self.client, ClientOp::Multi { ops });
                for path in LARGE_ZNODES.repeat(2) {
                    self.add_op(at, self.client, get(path));
                }
            }
        }
    }

    /// The client's pings queue behind a read that gets no memory.
    fn starve(&mut self) {
        self.clear_period();
        self.write_large_values(self.at, self.other);
        self.at += 200_000;
        self.add_fault(InjectedFault::MemoryPressure(FaultTarget::ServerOf(
            self.client,
        )));
        for path in LARGE_ZNODES.repeat(15) {
            self.add_op(self.at + 1000, self.client, get(path));
        }
    }

    /// Unless the server receives behind a full window, this deadlocks a client that does not read while
    /// it sends.
    fn send_reads_and_large_writes(&mut self) {
        self.write_large_values(self.at, self.client);
        let at = self.at + 300_000;
        for path in LARGE_ZNODES.repeat(4) {
            self.add_op(at, self.client, get(path));
        }
        self.write_large_values(at, self.client);
    }

    /// The requests behind the full window exceed what a connection may defer. Those of a second client
    /// exceed the limit of their account.
    fn send_too_much_without_reading(&mut self) {
        self.clear_period();
        self.plan.setup.blocking_clients = vec![self.client, self.other];
        for _ in 0..2 {
            self.send_reads_and_large_writes();
            for _ in 0..2 {
                self.write_large_values(self.at + 300_000, self.client);
            }
            std::mem::swap(&mut self.client, &mut self.other);
        }
    }

    fn throttle(&mut self) {
        let period = self.clear_period();
        self.add_fault(InjectedFault::RateLimit(FaultTarget::ServerOf(self.client)));
        for at in period.step_by(200_000) {
            self.add_op(at, self.client, set(LARGE_ZNODES[0], 1));
        }
    }

    fn write_large_values(&mut self, at: i64, client: usize) {
        for path in LARGE_ZNODES {
            let length = self.value_length();
            self.add_op(at, client, set(path, length));
        }
    }

    /// Returns the limit of the output account if it is low, or else a size of that order.
    fn ceiling(&self) -> usize {
        self.plan
            .setup
            .account_limits
            .map_or(4096, |(output, _)| output)
    }

    fn value_length(&mut self) -> usize {
        300 + self.random.next_below(700)
    }

    fn add_op(&mut self, at: i64, client: usize, op: ClientOp) {
        self.plan.ops.push(ScheduledOp { at, client, op });
    }

    fn add_fault(&mut self, fault: InjectedFault) {
        let (at, until) = (self.at, self.at + EPISODE_US - MOVE_US);
        self.plan.faults.push(ScheduledFault { at, until, fault });
    }
}

fn set(path: &str, length: usize) -> ClientOp {
    ClientOp::Set {
        path: path.to_owned(),
        data: "x".repeat(length),
        version: -1,
    }
}

fn get(path: &str) -> ClientOp {
    ClientOp::Get {
        path: path.to_owned(),
        watch: false,
    }
}
