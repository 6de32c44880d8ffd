//! Generates leader changes that coincide with pipelined requests and with sessions that move.

use super::generate_operation;
use crate::plan::{
    ClientOp, FaultTarget, InjectedFault, ScheduledFault, ScheduledOp, SimulationPlan, ZnodeMode,
};
use crate::random::SeededRng;

/// The weights of the operations in a burst: all kinds except closing and reconnecting.
const BURST_WEIGHTS: [usize; 12] = [2, 2, 4, 2, 2, 2, 9, 2, 4, 0, 0, 1];

/// Adds leader changes to `plan`, and decides whether connections are kept across them.
pub(super) fn add_leader_changes(random: &mut SeededRng, plan: &mut SimulationPlan) {
    plan.setup.keeps_connections = random.chance_percent(85);
    if random.chance_percent(10) {
        plan.setup.transfer_at_counter = Some(*random.choose(&[15, 40, 100]));
    }
    for _ in 0..*random.choose(&[0, 1, 2, 4]) {
        let at = random.next_in_range(3_000_000, plan.healing.at - 2_000_000);
        if random.chance_percent(40) {
            add_session_move(random, plan, at);
        }
        add_burst(random, plan, at);
        add_leader_fault(random, plan, at);
        // The next leader, or the target of a transfer, fails before or just after it takes over.
        if random.chance_percent(30) {
            let within = *random.choose(&[10_000, 100_000, 400_000]);
            let at = at + random.next_in_range(100, within);
            let target = FaultTarget::Node(random.next_below(plan.setup.voters));
            if random.chance_percent(50) {
                add_fault(plan, at, at + within, InjectedFault::Kill(target))
            } else {
                add_leader_fault(random, plan, at)
            }
        }
    }
    plan.setup.failure_timeout_ms = *random.choose(&[None, None, Some(500), Some(1000)]);
    plan.ops.sort_by_key(|op| op.at);
    plan.faults.sort_by_key(|fault| fault.at);
}

fn add_fault(plan: &mut SimulationPlan, at: i64, until: i64, fault: InjectedFault) {
    plan.faults.push(ScheduledFault { at, until, fault });
}

fn add_leader_fault(random: &mut SeededRng, plan: &mut SimulationPlan, at: i64) {
    let voters = plan.setup.voters;
    let fault = match random.next_below(8) {
        0 | 1 => InjectedFault::Kill(FaultTarget::Leader),
        2 => InjectedFault::Pause(FaultTarget::Leader),
        3 => InjectedFault::Transfer(None),
        4 => InjectedFault::Transfer(Some(random.next_below(voters))),
        5 => InjectedFault::Reset { percent: 20 },
        // The leader keeps one follower, which is a minority of five or more voters.
        6 => InjectedFault::IsolateLeaderWithFollower,
        _ => InjectedFault::Isolate {
            target_node: FaultTarget::Leader,
            inwards: random.chance_percent(80),
            outwards: true,
            ports: 14,
        },
    };
    let longest = *random.choose(&[500_000, 3_000_000, 10_000_000]);
    add_fault(plan, at, at + random.next_in_range(1000, longest), fault);
}

/// Adds requests from all clients just before and after `at`.
fn add_burst(random: &mut SeededRng, plan: &mut SimulationPlan, at: i64) {
    let width = 3 * (plan.setup.latency.1 + plan.setup.disk.1);
    for _ in 0..10 + random.next_below(30) {
        let after = *random.choose(&[width, width, 4 * width, 2_000_000]);
        let op = ScheduledOp {
            at: at + random.next_in_range(-width, after),
            client: random.next_below(plan.setup.clients.len()),
            op: generate_operation(random, &BURST_WEIGHTS, 3, plan.ops.len()),
        };
        plan.ops.push(op);
    }
}

/// Makes a client leave a write behind on a server that does not see it disconnect, and continue on
/// another server before the leader changes at `change_at`.
fn add_session_move(random: &mut SeededRng, plan: &mut SimulationPlan, change_at: i64) {
    let client = random.next_below(plan.setup.clients.len());
    let at = change_at - random.next_in_range(600_000, 1_000_000);
    let fault = InjectedFault::Isolate {
        target_node: FaultTarget::ServerOf(client),
        inwards: true,
        outwards: random.chance_percent(50),
        ports: *random.choose(&[1, 3]),
    };
    let until = change_at + random.next_in_range(0, 600_000);
    add_fault(plan, at, until, fault);
    let create = |data: &str| ClientOp::Create {
        path: "/lock-".to_owned(),
        data: data.to_owned(),
        mode: ZnodeMode::EphemeralSequential,
    };
    let next = if random.chance_percent(50) {
        create("current")
    } else {
        ClientOp::Sync {
            path: "/".to_owned(),
        }
    };
    let sent_at = at + random.next_in_range(-plan.setup.latency.1, 1000);
    for (at, op) in [
        (sent_at, create("stale")),
        (at + 2000, ClientOp::Reconnect),
        (at + 3000, next),
    ] {
        plan.ops.push(ScheduledOp { at, client, op });
    }
}
