//! Generates operator errors, both as regular faults and as a drill that runs after the faults.

use crate::disk::CorruptionKind;
use crate::plan::{
    EnsembleSetup, FaultTarget, InjectedFault, OperatorError, RecoveryScenarioAction,
    ScheduledFault, ShutdownKind,
};
use crate::random::SeededRng;

/// Generates up to three operator errors, which may overlap in time. An error is often followed by
/// an outage of other members.
pub(super) fn generate_operator_error_faults(
    random: &mut SeededRng,
    setup: &EnsembleSetup,
    end_time: i64,
) -> Vec<ScheduledFault> {
    let count = *random.choose(&[0, 0, 0, 0, 1, 1, 1, 2, 2, 3]);
    let mut list = Vec::new();
    let mut at = random.next_in_range(3_000_000, end_time - 3_000_000);
    for _ in 0..count {
        let node_index = random.next_below(setup.server_count());
        let operator_error = generate_operator_error(random, setup, node_index);
        let until = (at + random.next_in_range(1000, 6_000_000)).min(end_time - 500_000);
        let loses_logs = matches!(
            operator_error,
            OperatorError::NoNewestLog
                | OperatorError::NoLogs
                | OperatorError::NoLogDir
                | OperatorError::Wipe
        );
        let fault = InjectedFault::OperatorError(FaultTarget::Node(node_index), operator_error);
        list.push(ScheduledFault { at, until, fault });
        let mut kill = |target_node, at, until| {
            let fault = InjectedFault::Kill(target_node);
            list.push(ScheduledFault { at, until, fault });
        };
        if loses_logs && setup.voters == 3 && node_index < 3 && random.chance_percent(70) {
            // One peer lags, and the only other copy of the lost writes is down at the election.
            let other = (node_index + 1 + random.next_below(2)) % 3;
            kill(
                FaultTarget::Node(other),
                at - random.next_in_range(1000, 1_500_000),
                until,
            );
            kill(
                FaultTarget::Node(3 - node_index - other),
                at + 1,
                until + 4_000_000,
            );
        } else if random.chance_percent(60) {
            let at = until + random.next_in_range(1, 1_000_000);
            kill(
                FaultTarget::Leader,
                at,
                at + random.next_in_range(1000, 3_000_000),
            );
        }
        if random.chance_percent(60) {
            at = random.next_in_range(3_000_000, end_time - 3_000_000);
        }
    }
    list
}

/// Generates a sequence of operator actions that simulates one to three incidents. Each incident
/// stops members, modifies their data directories and restarts members.
pub(super) fn generate_recovery_scenario(
    random: &mut SeededRng,
    setup: &EnsembleSetup,
) -> Vec<RecoveryScenarioAction> {
    let servers = setup.server_count();
    let mut list = Vec::new();
    if random.chance_percent(15) {
        list.push(RecoveryScenarioAction::Intrude(
            1000 + u32::try_from(random.next_below(60_000)).expect("small"),
        ));
    }
    if random.chance_percent(20) {
        list.extend(generate_lost_disks(random, setup.voters));
    }
    // A mild drill affects one member at a time, so it often stays within the fault model.
    let is_mild = random.chance_percent(35);
    for _ in 0..1 + random.next_below(3) {
        if !is_mild && random.chance_percent(10) {
            list.extend([
                RecoveryScenarioAction::Write,
                RecoveryScenarioAction::CopyToAll(random.next_below(servers)),
            ]);
        }
        if random.chance_percent(30) {
            list.push(RecoveryScenarioAction::Backup(random.next_below(servers)));
        }
        if !is_mild && random.chance_percent(40) {
            list.push(RecoveryScenarioAction::Stop(
                random.next_below(servers),
                generate_shutdown(random),
            ));
        }
        list.extend((0..1 + random.next_below(2)).map(|_| RecoveryScenarioAction::Write));
        if random.chance_percent(60) {
            list.push(RecoveryScenarioAction::StopAll(generate_shutdown(random)));
        }
        // The same error is often made on several members.
        let first = random.next_below(setup.voters);
        let mut made = generate_operator_error(random, setup, first);
        let count = *random.choose(&[1, 2, 2, setup.voters / 2 + 1, setup.voters]);
        for offset in 0..if is_mild { 1 } else { count } {
            let node_index = (first + offset) % setup.voters;
            if offset > 0 && random.chance_percent(40) {
                made = generate_operator_error(random, setup, node_index);
            }
            list.push(RecoveryScenarioAction::OperatorError(
                node_index,
                made.clone(),
            ));
        }
        if random.chance_percent(20) {
            let changes = u32::try_from(1 + random.next_below(60)).expect("small");
            list.push(RecoveryScenarioAction::CutPowerAt(
                random.next_below(servers),
                changes,
            ));
        }
        if !is_mild && random.chance_percent(20) {
            list.push(RecoveryScenarioAction::Runbook(
                random.next_below(setup.voters),
            ));
        }
        for _ in 0..random.next_below(servers + 1) {
            let node_index = random.next_below(servers);
            list.push(if random.chance_percent(15) {
                RecoveryScenarioAction::Repair(node_index)
            } else {
                RecoveryScenarioAction::Start(node_index)
            });
            let longest = *random.choose(&[50_000, 1_000_000, 4_000_000]);
            list.push(RecoveryScenarioAction::Wait(
                random.next_in_range(1000, longest),
            ));
            if random.chance_percent(40) {
                list.push(RecoveryScenarioAction::Write);
            }
        }
        if is_mild {
            list.extend([
                RecoveryScenarioAction::StartAll,
                RecoveryScenarioAction::Wait(1_000_000),
                RecoveryScenarioAction::Write,
            ]);
            list.extend([
                RecoveryScenarioAction::Repair(first),
                RecoveryScenarioAction::Wait(2_000_000),
            ]);
        } else if random.chance_percent(80) {
            list.extend([
                RecoveryScenarioAction::StartAll,
                RecoveryScenarioAction::Wait(random.next_in_range(1000, 4_000_000)),
            ]);
        }
    }
    list
}

/// Generates the loss of a minority of the disks, after a write that only a bare quorum has. The
/// members then start in any order.
fn generate_lost_disks(random: &mut SeededRng, voters: usize) -> Vec<RecoveryScenarioAction> {
    use RecoveryScenarioAction::{Start, Stop, StopAll, Wait, Write};
    let minority = (voters - 1) / 2;
    let first = random.next_below(voters);
    let node = |offset| (first + offset) % voters;
    let mut list = vec![Write];
    list.extend((0..minority).map(|offset| Stop(node(offset), generate_shutdown(random))));
    list.extend([Wait(2_000_000), Write, StopAll(generate_shutdown(random))]);
    let wipe = |offset| RecoveryScenarioAction::OperatorError(node(offset), OperatorError::Wipe);
    list.extend((minority..2 * minority).map(wipe));
    let mut stopped = Vec::from_iter(0..voters);
    while !stopped.is_empty() {
        let node_index = stopped.swap_remove(random.next_below(stopped.len()));
        list.extend([
            Start(node_index),
            Wait(random.next_in_range(1000, 2_000_000)),
            Write,
        ]);
    }
    list
}

fn generate_shutdown(random: &mut SeededRng) -> ShutdownKind {
    *random.choose(&[
        ShutdownKind::Clean,
        ShutdownKind::Clean,
        ShutdownKind::Kill,
        ShutdownKind::PowerCut,
    ])
}

fn generate_operator_error(
    random: &mut SeededRng,
    setup: &EnsembleSetup,
    node_index: usize,
) -> OperatorError {
    let other = (node_index + 1 + random.next_below(setup.voters - 1)) % setup.voters;
    let small =
        |random: &mut SeededRng, bound| u32::try_from(random.next_below(bound)).expect("small");
    if setup.standalone_txns > 0 && random.chance_percent(30) {
        return OperatorError::Edited;
    }
    match random.next_below(20) {
        0..=2 => OperatorError::Wipe,
        3..=4 => OperatorError::Foreign {
            has_id: random.chance_percent(60),
            epoch: if random.chance_percent(50) {
                1 + small(random, 6)
            } else {
                1000 + small(random, 60_000)
            },
            entries: 1 + small(random, 40),
        },
        5..=6 => OperatorError::Old,
        7..=8 => OperatorError::CopyOf(other),
        9 => OperatorError::Swapped(other),
        10 => OperatorError::NoNewestLog,
        11 => OperatorError::NoLogs,
        12 => OperatorError::NoLogDir,
        13 => OperatorError::NoSnapshots,
        14 => generate_corruption(random),
        15 => OperatorError::TruncatedMetadata(*random.choose(&[0, 20, 50, 99])),
        16 => OperatorError::CorruptMetadata,
        17 => OperatorError::NoMetadata,
        _ => OperatorError::Standalone(small(random, 4)),
    }
}

/// Generates a fault that corrupts a transaction log, a snapshot or an epoch file.
pub(super) fn generate_corruption(random: &mut SeededRng) -> OperatorError {
    let inject_corruption = *random.choose(&[
        CorruptionKind::Bit,
        CorruptionKind::Zeros,
        CorruptionKind::Misdirected,
    ]);
    let mut prefix =
        *random.choose(&["log.", "log.", "snapshot.", "currentEpoch", "acceptedEpoch"]);
    if prefix.ends_with("Epoch") && inject_corruption == CorruptionKind::Bit {
        // The result could be another valid number, which nothing can detect.
        prefix = "log.";
    }
    OperatorError::Corrupt(inject_corruption, prefix.to_owned())
}
