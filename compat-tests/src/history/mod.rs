//! A workload that records requests, responses and events, so that `ox-check` can verify them
//! against the servers' logs and digests after any faults.

mod committed_txns;
mod progress;
mod recorder;
mod requests;
mod rules;
mod sync_reader;
mod watcher;
mod writer_threads;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ox_check::{CheckReport, Coverage, Exemption, Operation, Request, RequestOutcome, check_all};

pub use recorder::HistoryRecorder;
pub use writer_threads::RecordedWorkload;

use crate::ensemble::{ConvergedEnsembleState, DIGEST_INTERVAL};
use crate::failover_client::FailoverClient;
use crate::suite::print_line;
use crate::txnlog;
use committed_txns::CommittedTxns;
use rules::Rules;

/// The client operations and committed transactions recorded during a workload.
#[derive(Debug)]
pub struct WorkloadHistory {
    recorder: Arc<HistoryRecorder>,
    /// The committed transactions read from the members' logs, including logs that a SNAP sync
    /// later replaced.
    committed: CommittedTxns,
    /// The writers' sessions, which are still open.
    open: Vec<FailoverClient>,
    expired: usize,
    rules: Rules,
}

impl WorkloadHistory {
    /// Asserts that the history violates no `ox-check` property, and that each one that applies to
    /// these servers and this workload has decided an operation. Prints those counts.
    ///
    /// `agreed` is the current state of the ensemble, and no writes may have occurred since it was
    /// read.
    #[track_caller]
    pub fn check(&mut self, agreed: &ConvergedEnsembleState) {
        let started = Instant::now();
        let mut omitted = Coverage::default();
        let history = self.merge_server_logs(agreed, &mut omitted);
        let mut report = check_all(&history, &self.rules.check_options());
        report.coverage.merge(&omitted);
        assert!(
            report.is_ok(),
            "{report}\n{}",
            describe_violation(&report, &history)
        );
        let seconds = started.elapsed().as_secs_f64();
        print_line(format!("   history checked in {seconds:.1} s"));
        for line in report.coverage.to_string().lines() {
            print_line(format!("   {line}"));
        }
        let unchecked: Vec<_> = (report.coverage.unchecked())
            .filter(|property| self.rules.requires(*property))
            .collect();
        assert!(unchecked.is_empty(), "{unchecked:?} decided no operation");
    }

    /// Like [`Self::check`], but also asserts that no ephemeral znodes remain. Call this after all
    /// sessions have been closed.
    #[track_caller]
    pub fn check_after_sessions_closed(&mut self, agreed: &ConvergedEnsembleState) {
        self.check(agreed);
        let history = self.recorder.history();
        let is_recorded = |owner| {
            let mut sessions = history.connections().iter();
            owner != 0 && sessions.any(|connection| connection.session == owner)
        };
        let left = agreed.iter();
        let left = left.filter(|(_, node)| is_recorded(node.stat.ephemeral_owner));
        let left: Vec<&String> = left.map(|(path, _)| path).collect();
        assert!(
            left.is_empty(),
            "ephemerals outlived their sessions: {left:?}"
        );
    }

    /// Returns the client history combined with the servers' logs and digests. Counts the records
    /// and digests that are exempt in `omitted`.
    #[track_caller]
    fn merge_server_logs(
        &mut self,
        agreed: &ConvergedEnsembleState,
        omitted: &mut Coverage,
    ) -> ox_check::History {
        let mut history = self.recorder.history();
        let logs = agreed.members_state.iter().map(|members_state| {
            let server = u64::try_from(members_state.sid).expect("the value is in range");
            txnlog::wait_until_logged(&members_state.data, agreed.applied);
            let mut logged = txnlog::read(&members_state.data, server, agreed.applied);
            if self.rules.has_run_apache(members_state.sid) {
                // Apache servers keep older logs when a leader's snapshot replaces their state.
                logged.log.covered = txnlog::newest_snapshot_zxid(&members_state.data);
            }
            logged
        });
        let logs: Vec<_> = logs.collect();
        self.committed.add_all(&logs);
        for (members_state, mut logged) in agreed.members_state.iter().zip(logs) {
            let server = logged.log.server;
            let covered = logged.log.covered;
            let counts = |&(zxid, _): &_| covered < zxid || self.committed.contains_zxid(zxid);
            logged.log.entries.retain(counts);
            if self.rules.had_old_server {
                let zxids: BTreeSet<i64> =
                    logged.log.entries.iter().map(|(zxid, _)| *zxid).collect();
                omitted.add_exempted(Exemption::OldApacheRecord, zxids.len());
                logged.log.entries = zxids.into_iter().map(|zxid| (zxid, 0)).collect();
            }
            history.record_server_log(logged.log);
            for (&zxid, &digest) in &members_state.digests {
                // Older digests may have been recorded while a fuzzy snapshot was still being
                // caught up, when the tree already contained later transactions.
                if agreed.applied - zxid < DIGEST_INTERVAL {
                    history.record_digest(server, zxid, digest);
                } else {
                    omitted.add_exempted(Exemption::FuzzyDigest, 1);
                }
            }
        }
        for txn in self.committed.txns() {
            history.record_txn(self.recorder.copy_txn_with_commit_time(txn));
        }
        self.rules.record_unknown_leaders(&mut history);
        history.record_end(self.recorder.elapsed_ms());
        history
    }

    /// Closes all open sessions.
    pub fn close_sessions(&mut self) {
        self.open.drain(..).for_each(FailoverClient::close);
    }

    /// Returns the number of expired sessions.
    pub fn expired_session_count(&self) -> usize {
        self.expired
    }

    /// Returns a one-line summary of the workload for the test output.
    pub fn format_summary(&self) -> String {
        let history = self.recorder.history();
        let times = ack_times(&history);
        format!(
            "{} requests, {} acknowledged writes, {} connections, {} events, {} sessions expired; \
             longest gap between accepted writes {:.3} s",
            history.operations().len(),
            times.len(),
            history.connections().len(),
            history.events().len(),
            self.expired,
            longest_gap(&times).as_secs_f64()
        )
    }
}

/// Returns the times of acknowledged writes in milliseconds, excluding session closes.
fn ack_times(history: &ox_check::History) -> Vec<i64> {
    let is_write = |operation: &&Operation| {
        operation.request.is_write()
            && operation.request != Request::CloseSession
            && matches!(operation.outcome, RequestOutcome::Ok(_))
    };
    let writes = history.operations().iter().filter(is_write);
    let mut times: Vec<i64> = writes
        .filter_map(|operation| Some(operation.returned?.0))
        .collect();
    times.sort_unstable();
    times
}

fn longest_gap(times: &[i64]) -> Duration {
    let gaps = times.windows(2).map(|pair| pair[0].abs_diff(pair[1]));
    Duration::from_millis(gaps.max().unwrap_or_default())
}

/// Formats the operations involved in a consistency violation, each with its connection.
fn describe_violation(report: &CheckReport, history: &ox_check::History) -> String {
    let ids = report.violations.iter().flat_map(|found| &found.operations);
    let lines = ids.filter_map(|id| {
        let operation = history.operations().get(usize::try_from(id.0).ok()?)?;
        let connection = usize::try_from(operation.connection.0).ok()?;
        let connection = history.connections().get(connection)?;
        Some(format!("#{}: {operation:x?} on {connection:?}\n", id.0))
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_gap_is_measured_between_consecutive_writes() {
        assert_eq!(longest_gap(&[10, 50, 60]), Duration::from_millis(40));
        assert_eq!(longest_gap(&[10]), Duration::ZERO);
    }
}
