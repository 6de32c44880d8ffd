//! Lowers the limits for writes in flight in some small plans, and gives others bursts of writes from many
//! connections, during which a follower's disk is slow.

use crate::plan::{
    ClientOp, FaultTarget, InjectedFault, ScheduledFault, ScheduledOp, SimulationPlan,
};
use crate::random::SeededRng;

/// Of this many consecutive seeds, one has bursts without other faults, and one has them with its own.
const BURST_PERIOD: u64 = 16;
const WITHOUT_FAULTS: u64 = 6;
const WITH_FAULTS: u64 = 7;

/// The times at which the clients move to the next server, in virtual microseconds.
const MOVE_TIMES_US: [i64; 3] = [1_200_000, 2_600_000, 4_000_000];
const MOVE_US: i64 = 200_000;
const SLOW_DISK_US: i64 = 600_000;

/// With the low limits, a slower disk cannot serve the ordinary workload in time.
const MAX_DISK_US: i64 = 10_000;

/// Returns whether the plan has been given bursts.
pub(super) fn add_bursts(plan: &mut SimulationPlan) -> bool {
    match plan.seed % BURST_PERIOD {
        WITHOUT_FAULTS => plan.faults.clear(),
        WITH_FAULTS => {}
        _ => return false,
    }
    let random = &mut SeededRng::for_stream(plan.seed, 28);
    lower_limits(plan, random);
    // A leader exceeds its fixed limit only if its disk is faster than its quorum.
    plan.setup.disk = (0, 1000);
    plan.setup.latency = (2000, 4000);
    plan.setup.delayed_permille = 0;
    let first = plan.setup.clients.len();
    let clients = first..first + 12 + random.next_below(9);
    plan.setup.clients.resize(clients.end, 2000);
    let servers = (0..plan.setup.server_count())
        .cycle()
        .skip(random.next_below(3));
    for (moved_at, server) in MOVE_TIMES_US.into_iter().zip(servers) {
        let at = moved_at + MOVE_US;
        for client in clients.clone() {
            let op = ClientOp::MoveTo { server };
            plan.ops.push(ScheduledOp {
                at: moved_at,
                client,
                op,
            });
            let op = ClientOp::Set {
                path: "/d0".to_owned(),
                data: "x".repeat(20),
                version: -1,
            };
            let depth = *random.choose(&[1, 6, 6, 12]);
            plan.ops.extend(vec![ScheduledOp { at, client, op }; depth]);
        }
        let fault = InjectedFault::SlowDisk(FaultTarget::Follower);
        plan.faults.push(ScheduledFault {
            at,
            until: at + SLOW_DISK_US,
            fault,
        });
    }
    plan.faults.sort_by_key(|fault| fault.at);
    plan.ops.sort_by_key(|op| op.at);
    true
}

/// Lets the ordinary workload of some plans reach the limits.
pub(super) fn add_low_write_limits(plan: &mut SimulationPlan) {
    let random = &mut SeededRng::for_stream(plan.seed, 29);
    if plan.setup.disk.1 <= MAX_DISK_US && random.chance_percent(40) {
        lower_limits(plan, random);
    }
}

fn lower_limits(plan: &mut SimulationPlan, random: &mut SeededRng) {
    plan.setup.low_admission_limits = true;
    plan.setup.member_memory = Some(*random.choose(&[8 << 10, 16 << 10]));
}
