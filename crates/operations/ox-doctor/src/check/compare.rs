//! Compares the directories of an ensemble's members: whether a majority is intact, which is the
//! most recent, and whether their histories agree.
//!
//! Invariant: only provable faults are reported. A lagging member is healthy, and so is a leader
//! whose last transaction was not replicated. Memory: one record from each of two directories.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use ox_command::target::ServerDirs;
use ox_proto::{DataState, EnsembleConfig, TxnRecord, Zxid};
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::records::RecordCursor;
use ox_toolkit::time::format_local_time;
use ox_txnlog::IoFailure;

use super::advice::{self, Majority};
use super::summary::{DirectorySummary, ExtraTransactions, LogComparison, report_io_error};
use super::unrelated::{have_unrelated_trees, report_histories};
use super::votes::DirectoryVotes;
use crate::finding::{Finding, Severity};
use crate::id::Id;
use crate::report::DiagnosticReport;

/// Compares the directories. `config` lists the members, if a `zoo.cfg` was given.
pub(super) fn compare_directories(
    summaries: &[DirectorySummary],
    config: Option<&EnsembleConfig>,
    report: &mut DiagnosticReport,
) {
    let [_, _, ..] = summaries else { return };
    check_duplicate_server_ids(summaries, report);
    let Some((best, (last, time))) =
        advice::select_authoritative_directory(summaries).and_then(|it| Some((it, it.last?)))
    else {
        return;
    };
    // An operator who has recovered or restored a directory has already chosen.
    if !matches!(best.metadata.state, DataState::Authoritative(_)) {
        match group_by_history(summaries) {
            Ok(histories) if histories.len() > 1 => return report_histories(&histories, report),
            Ok(_) => {}
            Err(failure) => return report_io_error(report, &failure),
        }
    }
    let before = report.findings.len();
    let votes = DirectoryVotes::new(summaries, config);
    let intact = Vec::from_iter(
        summaries
            .iter()
            .filter(|one| one.is_intact)
            .map(|one| &one.place),
    );
    if !report.has_leader && !votes.may_be_quorum(&intact) {
        let time = time.map_or_else(String::new, |time| {
            format!(" ({})", format_local_time(time))
        });
        let what = format!(
            "{} of {} directories are intact, which is not a majority. {} is the most \
             recent, up to transaction {last}{time}",
            intact.len(),
            summaries.len(),
            best.place
        );
        let found = Finding::new_problem(Id::Quorum1, what).with_path(&best.place.data_dir);
        report.findings.push(found.with_zxid(last));
    }
    let mut others = Vec::new();
    let mut agreeing = Vec::from_iter(best.is_intact.then_some(&best.place));
    for other in summaries.iter().filter(|other| other.place != best.place) {
        let comparison = match compare_logs(best, other, last, ScanExtent::All) {
            Ok(comparison) => comparison,
            Err(failure) => return report_io_error(report, &failure),
        };
        let found = divergence_finding(best, other, &comparison);
        let agrees = found
            .as_ref()
            .is_none_or(|it| it.severity == Severity::Warning);
        agreeing.extend((other.is_intact && agrees).then_some(&other.place));
        // A standalone server's directory and its earlier copy need not agree on anything.
        if best.is_forked_from_the_start()
            && other.is_forked_from_the_start()
            && !comparison.overlaps
        {
            report.notes.extend(found.map(Finding::into_note));
        } else {
            report.findings.extend(found);
        }
        others.push((other, comparison));
    }
    let found = report.findings[before..].iter();
    let problems = found.filter(|found| found.severity == Severity::Problem);
    let data_loss = summaries.iter().filter_map(|one| one.data_loss);
    if let Some(id) = problems.map(|found| found.id).chain(data_loss).next() {
        let majority = if report.has_leader {
            Majority::Serving
        } else if votes.is_quorum(&agreeing) {
            Majority::Intact
        } else if votes.may_be_quorum(&agreeing) {
            Majority::Unknown
        } else {
            Majority::Lost
        };
        let what = advice::recovery_instructions(best, &others, majority);
        let found = Finding::new_problem(id, what).with_path(&best.place.data_dir);
        report.findings.push(found.with_zxid(last));
    }
}

/// Groups the directories that have transactions, so that no group has two unrelated ones. The groups
/// are in the order of the targets, and each starts with its best directory.
fn group_by_history(
    summaries: &[DirectorySummary],
) -> Result<Vec<Vec<&DirectorySummary>>, IoFailure> {
    let mut histories: Vec<Vec<&DirectorySummary>> = Vec::new();
    'directories: for summary in summaries.iter().filter(|one| one.last.is_some()) {
        'histories: for history in &mut histories {
            for other in &*history {
                if are_unrelated(summary, other)? {
                    continue 'histories;
                }
            }
            history.push(summary);
            continue 'directories;
        }
        histories.push(vec![summary]);
    }
    for history in &mut histories {
        history.sort_by_key(|one| Reverse((one.last.map(|(zxid, _)| zxid), one.is_intact)));
    }
    Ok(histories)
}

/// Returns whether the cluster IDs, the logs or the trees show that two directories have no transaction
/// in common.
fn are_unrelated(one: &DirectorySummary, other: &DirectorySummary) -> Result<bool, IoFailure> {
    if one.conflicts_with(other) {
        return Ok(true);
    }
    let mut pair = [one, other];
    pair.sort_by_key(|one| one.last.map(|(zxid, _)| zxid));
    let [older, newer] = pair;
    let lacks_id = pair
        .iter()
        .any(|one| !one.metadata.lineage.cluster.is_assigned());
    let is_forked = may_be_unrelated(one, other);
    let Some((last, _)) = newer.last.filter(|_| lacks_id || is_forked) else {
        return Ok(false);
    };
    let logs = compare_logs(newer, older, last, ScanExtent::UntilShared)?;
    Ok(logs.shared.is_none()
        && (is_forked && logs.overlaps || lacks_id && have_unrelated_trees(older, newer, &logs)))
}

/// Returns whether the servers would refuse each other, and one has never been part of an ensemble.
fn may_be_unrelated(one: &DirectorySummary, other: &DirectorySummary) -> bool {
    (one.is_forked_from_the_start() || other.is_forked_from_the_start())
        && one.has_conflicting_fork(other)
}

/// Reports a target that shares a directory with an earlier one, and returns whether it does.
pub(super) fn report_repeated_directory(
    checked: &[DirectorySummary],
    place: &ServerDirs,
    report: &mut DiagnosticReport,
) -> bool {
    let resolve = |dir: &Path| dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let resolve_all =
        |place: &ServerDirs| [&place.data_dir, &place.data_log_dir].map(|dir| resolve(dir));
    let dirs = resolve_all(place);
    for earlier in checked.iter().map(|summary| resolve_all(&summary.place)) {
        let Some(shared) = dirs.iter().find(|dir| earlier.contains(dir)) else {
            continue;
        };
        let text = format!(
            "several targets use {}, so only the data of the first was checked. Servers cannot \
             share a directory. In a zoo.cfg from another host, point dataDir and dataLogDir at \
             copies of that member's directories",
            shared.display()
        );
        // Nothing is skipped if a standalone server is named twice.
        let messages = if earlier == dirs && !place.data_dir.join("myid").exists() {
            &mut report.notes
        } else {
            &mut report.unchecked
        };
        if !messages.contains(&text) {
            messages.push(text);
        }
        return true;
    }
    false
}

/// Reports members with the same server ID.
fn check_duplicate_server_ids(summaries: &[DirectorySummary], report: &mut DiagnosticReport) {
    let mut numbers: BTreeMap<String, &ServerDirs> = BTreeMap::new();
    for DirectorySummary { place, .. } in summaries {
        let number = fs::read_to_string(place.data_dir.join("myid")).unwrap_or_default();
        let number = number.trim().to_owned();
        if !number.is_empty()
            && let Some(other) = numbers.insert(number.clone(), place)
        {
            let what = format!("{other} and {place} have the same server ID {number} in myid");
            let found = Finding::new_problem(Id::Id1, what);
            report.findings.push(found.with_path(&place.data_dir));
        }
    }
}

fn divergence_finding(
    best: &DirectorySummary,
    other: &DirectorySummary,
    comparison: &LogComparison,
) -> Option<Finding> {
    let (kept, place) = (&best.place, &other.place);
    let found = if best.conflicts_with(other) {
        let [ours, theirs] = [best, other].map(|one| one.metadata.lineage.cluster);
        let what = format!(
            "{kept} and {place} hold the data of different ensembles (cluster IDs {ours} and {theirs})"
        );
        Finding::new_problem(Id::Id1, what)
    } else if let Some((zxid, time)) = comparison.conflict {
        let what = format!("{kept} and {place} have different transactions at zxid {zxid}");
        Finding::new_problem(Id::Div1, what)
            .with_zxid(zxid)
            .with_last_healthy_time(Some(time))
    } else if !comparison.overlaps && may_be_unrelated(best, other) {
        let what = format!(
            "the logs of {kept} and {place} do not overlap, so it is unknown whether one continues the \
             other. Before you discard either, compare their trees with 'oxkeeper compare'"
        );
        Finding::new_warning(Id::Div1, what)
    } else if best.has_conflicting_fork(other) && !is_explained_by_logs(best, other, comparison) {
        let what = format!(
            "{kept} and {place} each have transactions that the other lacks, because one of them has \
             unreplicated writes, such as those made in standalone mode"
        );
        Finding::new_problem(Id::Div1, what)
    } else {
        let ExtraTransactions { first, time, count } = comparison.skipped?;
        let what = format!(
            "{place} has {count} transactions, starting at {first}, that are missing from \
             the newer history in {kept}"
        );
        // A standalone server has acknowledged them. A deposed leader has not.
        let found = match other.metadata.state {
            DataState::Forked => Finding::new_problem(Id::Ahead1, what),
            _ => Finding::new_warning(Id::Ahead1, what),
        };
        found.with_zxid(first).with_last_healthy_time(Some(time))
    };
    Some(found.with_path(&place.data_dir))
}

/// Returns whether the logs show that one history contains the other, or which unreplicated
/// transactions `best` lacks.
fn is_explained_by_logs(
    best: &DirectorySummary,
    other: &DirectorySummary,
    comparison: &LogComparison,
) -> bool {
    if comparison.skipped.is_some() {
        return other.metadata.state == DataState::Forked;
    }
    let ends = [best, other].map(|one| one.last.map(|(zxid, _)| zxid));
    ends.contains(&comparison.shared)
}

/// How far two directories' logs are compared.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ScanExtent {
    All,
    /// Up to the first transaction that both have.
    UntilShared,
}

/// Compares the transaction logs of two directories. `last_zxid` is the last zxid in `best`.
fn compare_logs(
    best: &DirectorySummary,
    other: &DirectorySummary,
    last_zxid: Zxid,
    extent: ScanExtent,
) -> Result<LogComparison, IoFailure> {
    let mut comparison = LogComparison::default();
    let open = |one: &DirectorySummary| {
        DataDirListing::open(&one.place.data_dir, Some(&one.place.data_log_dir))
    };
    // A directory that cannot be opened has been reported already.
    let (Ok(here), Ok(there), false) = (open(best), open(other), best.conflicts_with(other)) else {
        return Ok(comparison);
    };
    // An ensemble that began with a standalone server's data has a snapshot of it.
    let is_standalone_state = |zxid: Zxid| zxid.epoch() == 0 && zxid != Zxid::ZERO;
    let has_all_logs = here.starts_at_first_txn()
        && !here
            .snapshots
            .iter()
            .any(|file| is_standalone_state(file.zxid));
    let (mut here, mut there) = (
        RecordCursor::starting_after(&here, None),
        RecordCursor::starting_after(&there, None),
    );
    let next = |records: &mut RecordCursor<'_>| -> Result<Option<TxnRecord>, IoFailure> {
        Ok(records.next_entry()?.map(|entry| entry.record))
    };
    let mut ours = next(&mut here)?;
    let first = ours.as_ref().map(|record| record.header.zxid);
    while let Some(their) = next(&mut there)? {
        let (zxid, time) = (their.header.zxid, their.header.time);
        while ours.as_ref().is_some_and(|our| our.header.zxid < zxid) {
            ours = next(&mut here)?;
        }
        comparison.overlaps |=
            zxid <= last_zxid && (has_all_logs || first.is_some_and(|first| first <= zxid));
        let extra = match &ours {
            _ if zxid > last_zxid => &mut comparison.beyond,
            Some(our) if (&our.header, &our.txn) == (&their.header, &their.txn) => {
                comparison.shared = Some(zxid);
                if extent == ScanExtent::UntilShared {
                    break;
                }
                continue;
            }
            Some(our) if our.header.zxid == zxid => {
                comparison.conflict = Some((zxid, time));
                break;
            }
            Some(_) if Some(zxid) > first => &mut comparison.skipped,
            _ => continue,
        };
        let (first, count) = (zxid, 0);
        extra
            .get_or_insert(ExtraTransactions { first, time, count })
            .count += 1;
    }
    Ok(comparison)
}
