//! Generates session moves between an observer and the servers that may share its observer master.
//! The leader cannot see such a move, so the master must recognize a write that was left behind.

use crate::plan::{
    ClientOp, InjectedFault, ScheduledFault, ScheduledOp, SimulationPlan, ZnodeMode,
};
use crate::random::SeededRng;

/// The time that a client gets to reconnect, in virtual microseconds.
const RECONNECT_US: i64 = 700_000;

/// Adds session moves to `plan` if it has observer masters.
pub(super) fn add_observer_moves(random: &mut SeededRng, plan: &mut SimulationPlan) {
    if !plan.setup.masters {
        return;
    }
    let (voters, observers) = (plan.setup.voters, plan.setup.observers);
    for _ in 0..random.next_below(5) {
        let observer = voters + random.next_below(observers);
        let other = random.next_below(voters + observers);
        if random.chance_percent(70) {
            add_move(random, plan, observer, other);
        } else {
            add_move(random, plan, other, observer);
        }
    }
    plan.ops.sort_by_key(|op| op.at);
    plan.faults.sort_by_key(|fault| fault.at);
}

/// Delays a client's write on the server `from`, while the client continues on `to`.
fn add_move(random: &mut SeededRng, plan: &mut SimulationPlan, from: usize, to: usize) {
    let client = random.next_below(plan.setup.clients.len());
    let at = random.next_in_range(2_000_000, plan.healing.at - 2_000_000);
    let servers = plan.setup.server_count();
    // The write waits either in front of its server, or between that server and its master.
    let (ways, ports) = if random.chance_percent(70) {
        (vec![(servers + client, from)], 1)
    } else {
        ((0..servers).map(|master| (from, master)).collect(), 8)
    };
    plan.faults.push(ScheduledFault {
        at,
        until: at + random.next_in_range(10_000, 2 * RECONNECT_US),
        fault: InjectedFault::Cut { ways, ports },
    });
    let create = |data: &str| ClientOp::Create {
        path: "/moved-".to_owned(),
        data: data.to_owned(),
        mode: ZnodeMode::EphemeralSequential,
    };
    for (at, op) in [
        (at - RECONNECT_US, ClientOp::MoveTo { server: from }),
        (at + 1000, create("stale")),
        (at + 2000, ClientOp::MoveTo { server: to }),
        (at + 3000, create("current")),
    ] {
        plan.ops.push(ScheduledOp { at, client, op });
    }
}
