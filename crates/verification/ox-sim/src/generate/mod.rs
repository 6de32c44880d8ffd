//! Generates a plan from a seed: the ensemble, the faults and the client workload.
//!
//! One full-size plan in ten has no faults, and another one in ten has a single kind of fault. Each
//! aspect of a plan uses a separate random stream.

mod backpressure;
mod bursts;
mod leader_changes;
mod observer_moves;
mod operator_errors;
mod session_lifetimes;
mod slow_clients;
mod small;
mod small_workload;

pub use self::small::generate_small_plan;
use crate::disk::{DiskFault, SkippedSyncs};
use crate::plan::{
    ClientOp, EnsembleSetup, FaultTarget, InjectedFault, OperatorError, PostFaultState,
    ScheduledFault, ScheduledOp, SimulationPlan, TargetRole, ZnodeMode,
};
use crate::random::SeededRng;

/// The range of possible end times for the workload and fault injection, in virtual microseconds.
const END_TIME_RANGE_US: (i64, i64) = (10_000_000, 30_000_000);

/// The number of fault kinds that the generator chooses from.
const FAULT_KIND_COUNT: usize = 16;

/// Generates the plan of a full-size run.
pub fn generate_plan(seed: u64) -> SimulationPlan {
    let mut topology = SeededRng::for_stream(seed, 1);
    let mut workload = SeededRng::for_stream(seed, 2);
    let mut faults = SeededRng::for_stream(seed, 3);
    let mut changes = SeededRng::for_stream(seed, 4);
    let mut setup = generate_ensemble_setup(&mut topology);
    let is_changing = changes.chance_percent(40);
    if is_changing {
        setup.reconfig = true;
        setup.spares = changes.next_below(3);
        let drift = |_| changes.next_in_range(-20_000, 20_000);
        let drifts: Vec<i64> = (0..setup.spares).map(drift).collect();
        setup.drifts.extend(drifts);
    }
    let end = topology.next_in_range(END_TIME_RANGE_US.0, END_TIME_RANGE_US.1);
    let ops = generate_operations(&mut workload, setup.clients.len(), end);
    let mut list = generate_faults(&mut faults, &setup, end);
    if is_changing {
        list.extend(generate_reconfigurations(&mut changes, &setup, end));
        list.sort_by_key(|timed| timed.at);
    }
    let healing = generate_post_fault_state(&mut faults, &setup, end);
    let mut operator = SeededRng::for_stream(seed, 5);
    setup.log_dir = operator.chance_percent(40);
    setup.marker_every = *operator.choose(&[700_000, 2_000_000]);
    if !is_changing && operator.chance_percent(20) {
        setup.standalone_txns = 2 + u32::try_from(operator.next_below(40)).expect("few");
        // With this flag, the member would replace its data with that of the empty members.
        setup.repairs = false;
        setup.counters = operator
            .chance_percent(50)
            .then(|| generate_near_overflow_counters(&mut operator));
    }
    list.extend(operator_errors::generate_operator_error_faults(
        &mut operator,
        &setup,
        end,
    ));
    list.sort_by_key(|timed| timed.at);
    let drill = if !is_changing && operator.chance_percent(60) {
        operator_errors::generate_recovery_scenario(&mut operator, &setup)
    } else {
        Vec::new()
    };
    let mut plan = SimulationPlan {
        seed,
        setup,
        ops,
        faults: list,
        healing,
        drill,
    };
    leader_changes::add_leader_changes(&mut SeededRng::for_stream(seed, 6), &mut plan);
    observer_moves::add_observer_moves(&mut SeededRng::for_stream(seed, 7), &mut plan);
    plan
}

/// Generates initial values for a znode's child version (`cversion`) and data version that overflow
/// within a few writes.
fn generate_near_overflow_counters(random: &mut SeededRng) -> (i32, i32) {
    let mut near =
        |limits: &[i32]| random.choose(limits) - i32::try_from(random.next_below(12)).expect("few");
    // `Stat.cversion` doubles the stored counter, and version -1 means "any".
    (
        near(&[i32::MAX, i32::MAX, i32::MAX / 2]),
        near(&[i32::MAX, -2]),
    )
}

fn generate_ensemble_setup(random: &mut SeededRng) -> EnsembleSetup {
    let voters = *random.choose(&[3, 3, 3, 3, 3, 3, 3, 5, 5, 7]);
    let observers = *random.choose(&[0, 0, 0, 0, 1, 2]);
    let tick_ms = *random.choose(&[200, 500, 1000]);
    let clients = 2 + random.next_below(4);
    let timeout = |random: &mut SeededRng| {
        i32::try_from(tick_ms * random.next_in_range(4, 20)).expect("short")
    };
    let disk = *random.choose(&[(100, 500), (200, 3000), (1000, 20_000)]);
    EnsembleSetup {
        voters,
        observers,
        masters: observers > 0 && random.chance_percent(50),
        tick_ms,
        sync_limit: *random.choose(&[2, 5, 5]),
        init_limit: 10,
        max_notification_ms: *random.choose(&[2000, 10_000, 60_000]),
        snap_count: *random.choose(&[10, 40, 100, 100_000]),
        preallocate: *random.choose(&[4096, 16_384, 65_536]),
        log_limit: *random.choose(&[None, None, Some(8192)]),
        commit_log: *random.choose(&[5, 30, 500]),
        snapshot_factor: *random.choose(&[None, Some(0.33), Some(100.0)]),
        autocreate: random.chance_percent(50),
        repairs: random.chance_percent(50),
        latency: *random.choose(&[(50, 500), (200, 5000), (1000, 30_000)]),
        delayed_permille: *random.choose(&[0, 0, 2]),
        split_permille: *random.choose(&[0, 50, 400]),
        disk,
        drifts: (0..voters + observers)
            .map(|_| random.next_in_range(-20_000, 20_000))
            .collect(),
        clients: (0..clients).map(|_| timeout(random)).collect(),
        purge_every: *random.choose(&[0, 2_000_000]),
        ..EnsembleSetup::default()
    }
}

fn generate_operations(
    random: &mut SeededRng,
    client_count: usize,
    end_time: i64,
) -> Vec<ScheduledOp> {
    let count = 100 + random.next_below(300);
    let weights: Vec<usize> = (0..12).map(|_| random.next_below(10)).collect();
    let paths = 2 + random.next_below(6);
    let mut ops: Vec<ScheduledOp> = (0..count)
        .map(|number| ScheduledOp {
            at: random.next_in_range(500_000, end_time),
            client: random.next_below(client_count),
            op: generate_operation(random, &weights, paths, number),
        })
        .collect();
    ops.sort_by_key(|timing| timing.at);
    ops
}

fn generate_operation(
    random: &mut SeededRng,
    weights: &[usize],
    path_count: usize,
    number: usize,
) -> ClientOp {
    let base = [20, 5, 15, 15, 6, 6, 4, 4, 3, 1, 1, 4];
    let all: usize = weights
        .iter()
        .zip(base)
        .map(|(weight, base)| weight * base)
        .sum();
    let mut at = random.next_below(all.max(1));
    let mut kind = 0;
    for (number, (weight, base)) in weights.iter().zip(base).enumerate() {
        if at < weight * base {
            kind = number;
            break;
        }
        at -= weight * base;
    }
    let path = |random: &mut SeededRng| {
        let one = random.next_below(path_count);
        if random.chance_percent(30) {
            format!("/n{one}/c{}", random.next_below(3))
        } else {
            format!("/n{one}")
        }
    };
    let mode = |random: &mut SeededRng| {
        *random.choose(&[
            ZnodeMode::Persistent,
            ZnodeMode::Persistent,
            ZnodeMode::Ephemeral,
            ZnodeMode::PersistentSequential,
            ZnodeMode::EphemeralSequential,
        ])
    };
    let version = |random: &mut SeededRng| {
        if random.chance_percent(70) {
            -1
        } else {
            i32::try_from(random.next_below(4)).expect("small")
        }
    };
    let data = if random.chance_percent(3) {
        "x".repeat(random.next_below(6000))
    } else {
        format!("d{number}")
    };
    match kind {
        0 => ClientOp::Create {
            path: path(random),
            data,
            mode: mode(random),
        },
        1 => ClientOp::Delete {
            path: path(random),
            version: version(random),
        },
        2 => ClientOp::Set {
            path: path(random),
            data,
            version: version(random),
        },
        3 => ClientOp::Get {
            path: path(random),
            watch: random.chance_percent(30),
        },
        4 => ClientOp::Exists {
            path: path(random),
            watch: random.chance_percent(50),
        },
        5 => ClientOp::Children {
            path: path(random),
            watch: random.chance_percent(50),
        },
        6 => ClientOp::Sync { path: path(random) },
        7 => ClientOp::Multi {
            ops: vec![
                ClientOp::Create {
                    path: path(random),
                    data: data.clone(),
                    mode: mode(random),
                },
                ClientOp::Set {
                    path: path(random),
                    data,
                    version: version(random),
                },
                ClientOp::Check {
                    path: path(random),
                    version: version(random),
                },
            ],
        },
        8 => ClientOp::AddWatch {
            path: path(random),
            recursive: random.chance_percent(50),
        },
        9 => ClientOp::Close,
        10 => ClientOp::Reconnect,
        _ => ClientOp::Multi {
            ops: vec![
                ClientOp::Delete {
                    path: path(random),
                    version: version(random),
                },
                ClientOp::Create {
                    path: path(random),
                    data,
                    mode: mode(random),
                },
            ],
        },
    }
}

fn generate_fault_target(random: &mut SeededRng, setup: &EnsembleSetup) -> FaultTarget {
    match random.next_below(10) {
        0..=3 => FaultTarget::Leader,
        4..=5 => FaultTarget::Follower,
        _ => FaultTarget::Node(random.next_below(setup.voters + setup.observers)),
    }
}

fn generate_faults(
    random: &mut SeededRng,
    setup: &EnsembleSetup,
    end_time: i64,
) -> Vec<ScheduledFault> {
    let kinds: Vec<usize> = match random.next_below(10) {
        0 => Vec::new(),
        1 => vec![random.next_below(FAULT_KIND_COUNT)],
        _ => {
            let chance = *random.choose(&[20, 40, 70]);
            (0..FAULT_KIND_COUNT)
                .filter(|_| random.chance_percent(chance))
                .collect()
        }
    };
    if kinds.is_empty() {
        return Vec::new();
    }
    let count = 3 + random.next_below(6);
    let mut list: Vec<ScheduledFault> = (0..count)
        .map(|_| {
            let at = random.next_in_range(1_500_000, end_time - 1_000_000);
            let lasts = *random.choose(&[100_000, 800_000, 3_000_000, 8_000_000]);
            let until = at + random.next_in_range(1000, lasts);
            let kind = *random.choose(&kinds);
            let fault = generate_fault(random, setup, kind);
            ScheduledFault { at, until, fault }
        })
        .collect();
    list.sort_by_key(|timed| timed.at);
    list
}

fn generate_fault(random: &mut SeededRng, setup: &EnsembleSetup, kind: usize) -> InjectedFault {
    let target_node = generate_fault_target(random, setup);
    let servers = setup.voters + setup.observers;
    match kind {
        0 => InjectedFault::Kill(target_node),
        1 => InjectedFault::PowerCut(target_node),
        2 => InjectedFault::PowerCutAll,
        3 => {
            let change = u32::try_from(1 + random.next_below(60)).expect("small");
            InjectedFault::Disk(target_node, DiskFault::CutAt(change))
        }
        4 => InjectedFault::Disk(target_node, DiskFault::SyncError),
        5 => InjectedFault::Disk(target_node, DiskFault::Full),
        6 => {
            if random.chance_percent(50) {
                InjectedFault::Disk(target_node, DiskFault::WriteBack)
            } else {
                let reads = u32::try_from(random.next_below(24)).expect("small");
                InjectedFault::Disk(target_node, DiskFault::ReadError(reads))
            }
        }
        7 => InjectedFault::SlowDisk(target_node),
        8 => InjectedFault::Pause(target_node),
        9 => {
            let chance = *random.choose(&[20, 50]);
            let mut ways = Vec::new();
            for from in 0..servers + setup.clients.len() {
                for to in 0..servers {
                    if from != to && random.chance_percent(chance) {
                        ways.push((from, to));
                        if random.chance_percent(70) {
                            ways.push((to, from));
                        }
                    }
                }
            }
            let ports = *random.choose(&[15, 15, 2, 4, 6, 1]);
            InjectedFault::Cut { ways, ports }
        }
        10 => InjectedFault::Isolate {
            target_node,
            inwards: random.chance_percent(80),
            outwards: random.chance_percent(80),
            ports: *random.choose(&[15, 15, 2, 4, 14]),
        },
        11 => InjectedFault::Reset {
            percent: 10 + random.next_below(90),
        },
        12 => InjectedFault::WallJump(target_node, random.next_in_range(-3_600_000, 3_600_000)),
        13 => {
            let about = *random.choose(&["", "log.", "snapshot.", "currentEpoch", "acceptedEpoch"]);
            let skipped_syncs = match about {
                "" => SkippedSyncs::All,
                begins => SkippedSyncs::Files(begins.to_owned()),
            };
            InjectedFault::SkippedSyncs(target_node, skipped_syncs)
        }
        14 if random.chance_percent(30) => InjectedFault::StopAll,
        14 => InjectedFault::Stop(target_node),
        _ if random.chance_percent(25) => {
            InjectedFault::OperatorError(target_node, OperatorError::Wipe)
        }
        _ => {
            InjectedFault::OperatorError(target_node, operator_errors::generate_corruption(random))
        }
    }
}

/// Generates reconfiguration requests. Some are sent in quick succession, and some overlap with
/// other faults.
fn generate_reconfigurations(
    random: &mut SeededRng,
    setup: &EnsembleSetup,
    end_time: i64,
) -> Vec<ScheduledFault> {
    let count = 1 + random.next_below(8);
    let servers = setup.server_count();
    let mut list = Vec::new();
    for _ in 0..count {
        let at = random.next_in_range(1_500_000, end_time - 500_000);
        let parts = (0..1 + random.next_below(3)).map(|_| {
            let part = *random.choose(&[
                TargetRole::Participant,
                TargetRole::Participant,
                TargetRole::Observer,
                TargetRole::None,
                TargetRole::None,
            ]);
            (random.next_below(servers), part)
        });
        let parts = parts.collect();
        let by = if random.chance_percent(60) {
            FaultTarget::Leader
        } else {
            generate_fault_target(random, setup)
        };
        let fault = InjectedFault::Reconfig { by, parts };
        let until = at;
        list.push(ScheduledFault { at, until, fault });
        // The leader fails at a random point during the reconfiguration.
        if random.chance_percent(40) {
            let within = *random.choose(&[3000, 30_000, 300_000]);
            let lost = at + random.next_in_range(100, within);
            let until = lost + random.next_in_range(1000, 3_000_000);
            let fault = match random.next_below(3) {
                0 => InjectedFault::Kill(FaultTarget::Leader),
                1 => InjectedFault::PowerCut(FaultTarget::Leader),
                _ => InjectedFault::Isolate {
                    target_node: FaultTarget::Leader,
                    inwards: random.chance_percent(80),
                    outwards: random.chance_percent(80),
                    ports: *random.choose(&[15, 2, 6]),
                },
            };
            let at = lost;
            list.push(ScheduledFault { at, until, fault });
        }
    }
    if random.chance_percent(30) {
        for node_index in 0..servers {
            let at = random.next_in_range(1_000_000, end_time - 500_000);
            let fault =
                InjectedFault::Disk(FaultTarget::Node(node_index), DiskFault::ConfigReadOnly);
            let until = end_time;
            list.push(ScheduledFault { at, until, fault });
        }
    }
    list
}

fn generate_post_fault_state(
    random: &mut SeededRng,
    setup: &EnsembleSetup,
    end_time: i64,
) -> PostFaultState {
    let servers = setup.server_count();
    let mut core: Vec<usize> = (0..servers).collect();
    if random.chance_percent(50) && !setup.reconfig {
        let mut voters: Vec<usize> = (0..setup.voters).collect();
        while setup.voters / 2 + 1 < voters.len() {
            voters.remove(random.next_below(voters.len()));
        }
        core = voters;
    }
    PostFaultState {
        at: end_time,
        core,
        others: (
            random.chance_percent(40),
            random.chance_percent(50),
            random.chance_percent(50),
        ),
    }
}
