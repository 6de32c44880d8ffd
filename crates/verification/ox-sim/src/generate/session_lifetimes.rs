//! Replaces the faults of some small plans with a scenario for one session. Under dense faults, a
//! leader or a connection rarely lasts long enough for these.

use super::backpressure::watch_everything;
use crate::plan::{
    ClientOp, FaultTarget, InjectedFault, ScheduledFault, ScheduledOp, SimulationPlan,
};
use crate::random::SeededRng;

/// The client whose session is tested. Client 0 creates the initial znodes.
const CLIENT: usize = 1;

/// When a scenario begins, in virtual microseconds.
const START_US: i64 = 1_200_000;

const SERVER: FaultTarget = FaultTarget::ServerOf(CLIENT);

/// Returns whether the plan has been given a scenario.
pub(super) fn add_session_scenario(plan: &mut SimulationPlan) -> bool {
    let random = &mut SeededRng::for_stream(plan.seed, 25);
    if !random.chance_percent(16) {
        return false;
    }
    let end = plan.healing.at;
    plan.setup.keeps_connections = true;
    plan.faults.clear();
    plan.ops.retain(|op| op.client != CLIENT || end < op.at);
    let scenarios = [
        fall_behind_on_events,
        go_silent_on_flapping_member,
        reconnect_with_slow_disks,
        lose_leader_during_move,
    ];
    random.choose(&scenarios)(random, plan);
    plan.faults.sort_by_key(|fault| fault.at);
    plan.ops.sort_by_key(|op| op.at);
    true
}

fn fall_behind_on_events(random: &mut SeededRng, plan: &mut SimulationPlan) {
    plan.setup.low_limits = true;
    watch_everything(plan, CLIENT, START_US, plan.healing.at);
    let fault = InjectedFault::SlowLink {
        machine: plan.setup.server_count() + CLIENT,
        bytes_per_second: *random.choose(&[60, 200]),
    };
    add_fault(plan, START_US, plan.healing.at, fault);
}

fn go_silent_on_flapping_member(random: &mut SeededRng, plan: &mut SimulationPlan) {
    let (mut at, end) = (START_US, plan.healing.at);
    add_op(plan, at, ClientOp::Idle { micros: end - at });
    let timeout = i64::from(plan.setup.clients[CLIENT]) * 1000;
    while at < end {
        add_fault(plan, at, at, InjectedFault::Disconnect(SERVER));
        at += random.next_in_range(timeout / 3, timeout * 3 / 4);
    }
}

/// The client falls silent during each handshake, which follows a slow write.
fn reconnect_with_slow_disks(random: &mut SeededRng, plan: &mut SimulationPlan) {
    plan.setup.clients[CLIENT] = *random.choose(&[400, 600]);
    for at in [START_US, START_US + 2_500_000] {
        slow_down_disks(plan, at, at + 50_000);
        write_and_reconnect(plan, at);
        add_op(plan, at + 90_000, ClientOp::Idle { micros: 1_500_000 });
    }
}

/// The client leaves a write on a server that hears of neither its departure nor its move.
fn lose_leader_during_move(random: &mut SeededRng, plan: &mut SimulationPlan) {
    plan.setup.clients[CLIENT] = 2000;
    for at in [START_US, START_US + 2_500_000] {
        let crash_at = at + random.next_in_range(100_000, 400_000);
        let isolate = |ports| InjectedFault::Isolate {
            target_node: SERVER,
            inwards: true,
            outwards: true,
            ports,
        };
        add_fault(plan, at - 20_000, at, InjectedFault::Disconnect(SERVER));
        add_fault(plan, at - 10_000, crash_at, isolate(14));
        add_fault(plan, at + 5000, crash_at + 1_000_000, isolate(1));
        slow_down_disks(plan, at, crash_at);
        write_and_reconnect(plan, at);
        let path = "/d0".to_owned();
        add_op(plan, at + 7000, ClientOp::Exists { path, watch: false });
        let crash = InjectedFault::PowerCut(FaultTarget::Leader);
        add_fault(plan, crash_at, crash_at + 20_000, crash);
    }
}

fn write_and_reconnect(plan: &mut SimulationPlan, at: i64) {
    let write = ClientOp::Set {
        path: "/d0".to_owned(),
        data: at.to_string(),
        version: -1,
    };
    add_op(plan, at, write);
    add_op(plan, at + 6000, ClientOp::Reconnect);
}

fn slow_down_disks(plan: &mut SimulationPlan, at: i64, until: i64) {
    for node in 0..plan.setup.server_count() {
        add_fault(
            plan,
            at,
            until,
            InjectedFault::SlowDisk(FaultTarget::Node(node)),
        );
    }
}

fn add_op(plan: &mut SimulationPlan, at: i64, op: ClientOp) {
    plan.ops.push(ScheduledOp {
        at,
        client: CLIENT,
        op,
    });
}

fn add_fault(plan: &mut SimulationPlan, at: i64, until: i64, fault: InjectedFault) {
    plan.faults.push(ScheduledFault { at, until, fault });
}
