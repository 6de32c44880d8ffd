//! Adds clients that read slowly, upload slowly or do not read while they send to some small plans, most
//! of which also get accounts so small that a few requests fill them.

use super::backpressure::watch_everything;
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

/// About the memory that one queued event takes.
const EVENT_BYTES: usize = 200;

/// The znodes with large values.
const LARGE_ZNODES: [&str; 3] = ["/b0", "/b1", "/b2"];

/// A period in which two clients of one server compete for its memory.
struct Episode<'a> {
    plan: &'a mut SimulationPlan,
    random: &'a mut SeededRng,
    at: i64,
    /// The client that causes the pressure.
    client: usize,
    other: usize,
}

pub(super) fn add_slow_clients(plan: &mut SimulationPlan) {
    let random = &mut SeededRng::for_stream(plan.seed, 26);
    if !random.chance_percent(40) {
        return;
    }
    let client = random.next_below(2);
    let setup = &mut plan.setup;
    setup.low_limits = true;
    setup.bounded_uploads = true;
    setup.clients[client] = *random.choose(&[900, 1500, 2000]);
    if random.chance_percent(50) {
        // Under dense faults, few connections last long enough to be evicted.
        plan.faults.clear();
    }
    let mut episode = Episode {
        plan,
        random,
        at: 0,
        client,
        other: 1 - client,
    };
    for path in LARGE_ZNODES {
        let (path, data, mode) = (path.to_owned(), String::new(), ZnodeMode::Persistent);
        episode.add_op(0, 0, ClientOp::Create { path, data, mode });
    }
    let has_low_accounts = episode.random.chance_percent(80);
    if has_low_accounts {
        let output = *episode.random.choose(&[1024, 2048, 4096]);
        episode.plan.setup.account_limits = Some((output, *episode.random.choose(&[256, 1024])));
    } else {
        // At the ceiling, such a client counts as stalled.
        episode.plan.setup.blocking_clients = vec![client];
        episode.at = STABLE_US;
        episode.send_reads_and_large_writes();
    }
    for at in EPISODE_STARTS_US {
        episode.begin(at);
        match episode.random.next_below(6) {
            0 => episode.stop_reading(),
            1 => episode.watch_slowly(),
            2 => episode.upload_slowly(),
            3 => episode.read_growing_values(),
            4 => episode.starve(),
            _ => episode.send_reads_and_large_writes(),
        }
    }
    plan.faults.sort_by_key(|fault| fault.at);
    plan.ops.sort_by_key(|op| op.at);
}

impl Episode<'_> {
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
        self.at = at + MOVE_US;
    }

    fn stop_reading(&mut self) {
        self.write_large_values(self.at, self.other);
        self.add_fault(InjectedFault::StalledReader(self.client));
        for delay in [100_000, 200_000, 300_000] {
            for path in LARGE_ZNODES {
                self.add_op(self.at + delay, self.client, set("/d0", 1));
                self.add_op(self.at + delay, self.client, get(path));
                self.add_op(self.at + delay + 50_000, self.other, get(path));
            }
        }
    }

    /// A burst of events takes the output near its ceiling, and later ones keep it there.
    fn watch_slowly(&mut self) {
        let period = self.at..self.at + EPISODE_US - MOVE_US;
        self.plan.ops.retain(|op| !period.contains(&op.at));
        watch_everything(self.plan, self.client, period.start, period.end);
        let burst = (period.start..)
            .step_by(10_000)
            .take(4 + self.ceiling() / EVENT_BYTES);
        for at in burst.chain(period.step_by(150_000)) {
            self.add_op(at + 50_000, self.other, set("/d1", 1));
        }
        let fault = InjectedFault::SlowLink {
            machine: self.plan.setup.server_count() + self.client,
            bytes_per_second: *self.random.choose(&[60, 120]),
        };
        self.add_fault(fault);
    }

    /// The upload slows down after its first bytes, and delays those of the other client.
    fn upload_slowly(&mut self) {
        let fault = InjectedFault::SlowUpload {
            client: self.client,
            bytes_per_second: *self.random.choose(&[40, 40, 2000]),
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
        self.write_large_values(self.at, self.other);
        self.at += 100_000;
        self.add_fault(InjectedFault::MemoryPressure(FaultTarget::ServerOf(
            self.client,
        )));
        for path in LARGE_ZNODES.repeat(10) {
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
