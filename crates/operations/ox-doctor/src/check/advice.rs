//! Recommends which member's data directory to keep, and describes the data that each other member
//! would lose.

use std::fmt::Write as _;

use ox_proto::{DataState, FenceReason, RecoveryCommand, Zxid};

use super::summary::{DirectorySummary, LogComparison};

/// Whether a majority of the voters has intact data that agrees.
#[derive(Clone, Copy)]
pub(super) enum Majority {
    Serving,
    Intact,
    /// It depends on directories that were not checked.
    Unknown,
    Lost,
}

/// Returns the data directory to recover the ensemble from, or `None` if no directory has any
/// transactions.
///
/// A directory that the operator has already declared authoritative is preferred. Otherwise, the
/// one with the highest zxid is chosen.
pub(super) fn select_authoritative_directory(
    summaries: &[DirectorySummary],
) -> Option<&DirectorySummary> {
    let usable = summaries.iter().filter(|one| one.last.is_some());
    usable.max_by_key(|one| {
        let state = one.metadata.state;
        (
            state == DataState::Authoritative(RecoveryCommand::Recover),
            state == DataState::Authoritative(RecoveryCommand::Restore),
            one.last.map(|(zxid, _)| zxid),
            one.is_intact,
        )
    })
}

/// Returns operator instructions for recovering the ensemble from the directory `best`.
pub(super) fn recovery_instructions(
    best: &DirectorySummary,
    others: &[(&DirectorySummary, LogComparison)],
    majority: Majority,
) -> String {
    let last = best.last.map_or(Zxid::ZERO, |(zxid, _)| zxid);
    let mut text = format!("Keep {}, which reaches zxid {last}", best.place);
    let mut alternatives = String::new();
    for (other, comparison) in others {
        if other.last.is_none() {
            let _ = write!(
                text,
                ". {} is empty or cannot be loaded; if it has data, resolve its findings first, \
                 because that data may be newer",
                other.place
            );
            continue;
        }
        let loss = describe_data_loss(best, other, comparison);
        let lost = loss.as_deref().unwrap_or("no readable transactions");
        let _ = write!(text, ". {} would lose {lost}", other.place);
        if loss.is_some() {
            let (place, command) = (&other.place, &other.recover);
            let _ = write!(alternatives, " ; to keep {place} instead, run: {command}");
        }
    }
    let condition = match majority {
        Majority::Serving => {
            "The ensemble has a leader: leave the serving members running, run \
             'oxkeeper repair-from-peers zoo.cfg' on the others and restart them. Only if the \
             leader has the wrong data"
        }
        Majority::Intact => {
            "A majority is intact: start it, then run 'oxkeeper repair-from-peers zoo.cfg' \
             on the other members and start them. Only if no leader is elected"
        }
        Majority::Unknown => {
            "A member that was not checked may have newer data, or complete a majority: start \
             all intact members first. Only if no leader is elected"
        }
        Majority::Lost => &format!("To keep {}", best.place),
    };
    format!(
        "{text}. {condition}, stop all members and run: {} ; then run 'oxkeeper repair-from-peers zoo.cfg' on \
         the others, and start that member first{alternatives}",
        best.recover
    )
}

fn describe_data_loss(
    best: &DirectorySummary,
    other: &DirectorySummary,
    comparison: &LogComparison,
) -> Option<String> {
    let (last, _) = other.last?;
    let lineage = other.metadata.lineage;
    if best.conflicts_with(other) {
        let cluster = lineage.cluster;
        return Some(format!(
            "all its data (cluster ID {cluster}, up to zxid {last})"
        ));
    }
    if let Some((zxid, _)) = comparison.conflict {
        return Some(format!("its transactions from {zxid} to {last}"));
    }
    if let Some(extra) = comparison
        .skipped
        .into_iter()
        .chain(comparison.beyond)
        .next()
    {
        let count = comparison.skipped.iter().chain(&comparison.beyond);
        let count: u64 = count.map(|extra| extra.count).sum();
        return Some(format!("{count} transactions starting at {}", extra.first));
    }
    let kept = best.last.map_or(Zxid::ZERO, |(zxid, _)| zxid);
    match (other.metadata.state, lineage.fork) {
        _ if last > kept => Some(format!("its transactions after {kept}, up to {last}")),
        (DataState::Fenced(FenceReason::Diverged), _) => {
            Some("its tree, which differed from its leader's".to_owned())
        }
        (DataState::Forked, Some(fork)) if last != kept && comparison.shared != Some(last) => {
            Some(format!("any unreplicated writes after {}", fork.since))
        }
        _ => None,
    }
}
