//! Adds low limits, slow readers, slow links and a restore to a small plan.

use crate::plan::{
    ClientOp, FaultTarget, InjectedFault, ScheduledFault, ScheduledOp, SimulationPlan,
};
use crate::random::SeededRng;

pub(super) fn add_backpressure(plan: &mut SimulationPlan) {
    let random = &mut SeededRng::for_stream(plan.seed, 24);
    // The other plans keep the deep pipelines that low limits prevent.
    if random.chance_percent(25) {
        return;
    }
    let setup = &mut plan.setup;
    setup.low_limits = true;
    setup.keeps_connections = random.chance_percent(60);
    // The followers wait for the shorter restores, and elect another leader during the longest.
    setup.restore_time = random
        .chance_percent(25)
        .then(|| *random.choose(&[0, 200_000, 3_000_000]));
    let (servers, clients) = (setup.server_count(), setup.clients.len());
    for _ in 0..random.next_in_range(1, 4) {
        let at = random.next_in_range(700_000, plan.healing.at - 500_000);
        let until = at + random.next_in_range(100_000, 2_500_000);
        let client = random.next_below(clients);
        let fault = match random.next_below(7) {
            0 => InjectedFault::MemoryPressure(FaultTarget::ServerOf(client)),
            1 => InjectedFault::RateLimit(FaultTarget::ServerOf(client)),
            2 => InjectedFault::SlowLink {
                machine: random.next_below(servers),
                bytes_per_second: *random.choose(&[10_000, 30_000, 100_000]),
            },
            3 => {
                reconnect_during_sync(plan, client, at, until);
                InjectedFault::SlowDisksExceptFollower
            }
            _ => {
                watch_everything(plan, client, at, until);
                InjectedFault::SlowLink {
                    machine: servers + client,
                    bytes_per_second: *random.choose(&[200, 600, 3000]),
                }
            }
        };
        plan.faults.push(ScheduledFault { at, until, fault });
    }
    plan.faults.sort_by_key(|fault| fault.at);
    plan.ops.sort_by_key(|op| op.at);
}

/// Makes a client stay connected for a period, and receive an event for most writes.
pub(super) fn watch_everything(plan: &mut SimulationPlan, client: usize, at: i64, until: i64) {
    plan.ops.retain(|op| {
        let leaves = matches!(
            op.op,
            ClientOp::Reconnect | ClientOp::Close | ClientOp::Idle { .. }
        );
        !(leaves && op.client == client && (at..until).contains(&op.at))
    });
    for path in ["/d0", "/d1"] {
        let op = ClientOp::AddWatch {
            path: path.to_owned(),
            recursive: true,
        };
        plan.ops.push(ScheduledOp { at, client, op });
    }
}

/// Makes a client reconnect repeatedly with a sync in flight, for which its handshake does not wait.
fn reconnect_during_sync(plan: &mut SimulationPlan, client: usize, from: i64, until: i64) {
    plan.ops
        .retain(|op| op.client != client || !(from..until).contains(&op.at));
    for at in (from..until).step_by(100_000) {
        let path = "/d0".to_owned();
        for op in [
            ClientOp::Sync { path: path.clone() },
            ClientOp::Reconnect,
            ClientOp::Exists { path, watch: false },
        ] {
            plan.ops.push(ScheduledOp { at, client, op });
        }
    }
}
