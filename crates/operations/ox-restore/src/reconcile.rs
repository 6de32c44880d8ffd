//! Brings a subtree of a running ensemble to a desired state.
//!
//! Invariant: nothing is written without confirmation. Each transaction is atomic, and succeeds
//! only if its znodes are unchanged since they were read. Confirmed changes are applied in full
//! even if standard output is closed.

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use ox_client::{Client, Error, OpResult};
use ox_command::output::{BufferedStdout, format_json, ignore_broken_pipe};
use ox_command::progress::ProgressIndicator;
use ox_command::session::with_session;
use ox_command::text::format_count;
use ox_proto::{ErrorCode, MultiOp};
use ox_txnlog::CallerError;
use serde_json::json;

use crate::apply::counter_budget::CounterBudget;
use crate::apply::destination::Destination;
use crate::apply::status_probe::StatusProbe;
use crate::plan::{
    AclUpdate, ChangeBatch, DesiredZnode, RestorePlan, SequenceCounterUpdate, ZnodeChange,
};
use crate::remote_tree::{ZnodeReader, operation_error, reject_reserved_path};

/// The maximum request size with the default `jute.maxbuffer`, minus room for the header.
pub(crate) const MAX_REQUEST_BYTES: usize = 0xfffff - 1024;

/// The exit code if everything but some sequence counters can be restored.
const EXIT_COUNTERS_LOST: u8 = 3;

/// Why a sequence counter cannot be raised under its znode's ACL.
const NEEDS_PERMISSIONS: &str = "that needs the create and delete permissions";

const DELETIONS_NOTE: &str =
    "a running application may delete its own files when their znodes are deleted, as Solr does";

/// The growth of the transaction log, in megabytes, above which the plan suggests another method.
const LARGE_LOG_MEGABYTES: usize = 100;

/// Prints the changes that would bring the subtree of `plan` to the desired state, and
/// applies them if `confirmed` is set.
///
/// `desired_znodes` must include the ancestors of that subtree and be sorted by
/// [`crate::plan::compare_paths_depth_first`].
pub(crate) fn reconcile_subtree(
    mut desired_znodes: impl Iterator<Item = Result<DesiredZnode, CallerError>>,
    mut plan: RestorePlan,
    destination: &Destination,
    confirmed: bool,
    json: bool,
    out: &mut BufferedStdout,
) -> Result<ExitCode, CallerError> {
    let subtree_root = &plan.subtree_root().to_owned();
    reject_reserved_path(subtree_root)?;
    with_session(&destination.target, async |client: &Client| {
        let mut changes = ChangeApplier {
            client,
            confirmed,
            json,
            out,
            progress: Some(ProgressIndicator::show("comparing")),
            batch: ChangeBatch::new(MAX_REQUEST_BYTES),
            applied: 0,
            deletions: 0,
            transactions: 0,
        };
        let mut current = ZnodeReader::with_ancestors(client, subtree_root);
        let (mut then, mut now) = (desired_znodes.next().transpose()?, current.next().await?);
        while then.is_some() || now.is_some() {
            if let Some(change) = plan.next_change(&mut then, &mut now) {
                changes.queue_change(change).await?;
            }
            if then.is_none() {
                then = desired_znodes.next().transpose()?;
            }
            if now.is_none() {
                now = current.next().await?;
            }
        }
        for change in plan.plan_deletions() {
            changes.deletions += 1;
            changes.queue_change(change).await?;
        }
        if changes.deletions > 0 {
            plan.notes.push(DELETIONS_NOTE.into());
        }
        let probe = StatusProbe {
            server: client.host(),
            target: &destination.target,
            token: destination.token.clone(),
        };
        changes.apply_remaining_changes(plan, probe).await
    })
}

/// Returns the operation's error if this operation caused the enclosing multi request to fail.
pub(crate) fn multi_failure_cause(result: &OpResult) -> Option<Error> {
    match result {
        OpResult::Error(ErrorCode::Ok | ErrorCode::RuntimeInconsistency) => None,
        OpResult::Error(code) => Some(Error::Server(*code)),
        _ => None,
    }
}

/// Removes the counters that exceed the budget from the plan, and returns a warning for each.
async fn limit_counters(plan: &mut RestorePlan, budget: &mut CounterBudget<'_>) -> Vec<String> {
    let mut warnings = Vec::new();
    if plan.advances.is_empty() {
        return warnings;
    }
    budget.fit_to_disks().await;
    // Starting with the cheapest preserves the most counters.
    plan.advances
        .sort_by_cached_key(SequenceCounterUpdate::estimated_log_bytes);
    plan.advances.retain(|advance| {
        let reserved = budget.reserve(advance.estimated_log_bytes());
        reserved
            .map_err(|why| warnings.push(advance.describe_failure(why)))
            .is_ok()
    });
    if let Some(volume) = describe_log_volume(&plan.advances) {
        plan.notes.push(volume);
        if !budget.knows_all_disks() {
            let note = "not every member reveals its free disk space, so it was not checked on all of them";
            plan.notes.push(note.into());
        }
    }
    warnings
}

/// Returns a note on the cost of raising the sequence counters, if there are any.
fn describe_log_volume(advances: &[SequenceCounterUpdate]) -> Option<String> {
    let sizes = advances
        .iter()
        .map(SequenceCounterUpdate::estimated_log_bytes);
    let megabytes = sizes.reduce(usize::saturating_add)?.div_ceil(1_000_000);
    let advice = if LARGE_LOG_MEGABYTES < megabytes {
        ". oxkeeper copy and oxkeeper restore --to keep them without this cost"
    } else {
        ""
    };
    Some(format!(
        "raising the sequence counters adds up to about {megabytes} MB to each member's transaction log{advice}"
    ))
}

/// Prints changes and applies them in batches.
struct ChangeApplier<'a> {
    client: &'a Client,
    confirmed: bool,
    json: bool,
    out: &'a mut BufferedStdout,
    /// The progress indicator, removed before the first line is printed.
    progress: Option<ProgressIndicator>,
    batch: ChangeBatch,
    /// The number of changes applied, or planned in a dry run.
    applied: usize,
    deletions: usize,
    transactions: usize,
}

impl ChangeApplier<'_> {
    async fn queue_change(&mut self, change: ZnodeChange) -> Result<(), CallerError> {
        self.progress = None;
        self.print_change(&change)?;
        match self.batch.add_change(change) {
            Some(full) => self.apply_batch(full).await,
            None => Ok(()),
        }
    }

    async fn apply_remaining_changes(
        mut self,
        mut plan: RestorePlan,
        probe: StatusProbe<'_>,
    ) -> Result<ExitCode, CallerError> {
        self.progress = None;
        let unreachable = plan.unreachable_counters.iter();
        let mut lost_counters: Vec<_> = unreachable
            .map(|counter| counter.describe_failure("it is too far behind"))
            .collect();
        let mut budget = CounterBudget::new(probe);
        lost_counters.extend(limit_counters(&mut plan, &mut budget).await);
        for advance in &plan.advances {
            self.print_change(advance)?;
        }
        for acl in &plan.acls {
            self.print_change(acl)?;
        }
        for note in &plan.notes {
            self.print_line(if self.json {
                format_json(&json!({"note": note}))
            } else {
                format!("# {note}")
            })?;
        }
        let last = self.batch.take_changes();
        if !last.is_empty() {
            self.apply_batch(last).await?;
        }
        let mut denied = Vec::new();
        for advance in &plan.advances {
            match self
                .advance_sequence_counter(advance, &mut budget)
                .await?
                .as_deref()
            {
                Some(NEEDS_PERMISSIONS) => denied.push(advance),
                reason => lost_counters.extend(reason.map(|why| advance.describe_failure(why))),
            }
        }
        for acl in &plan.acls {
            self.set_acl(acl).await?;
        }
        // The new ACLs may permit what the old ones denied.
        for advance in denied {
            let reason = self.advance_sequence_counter(advance, &mut budget).await?;
            lost_counters.extend(reason.map(|why| advance.describe_failure(why)));
        }
        self.print_summary(lost_counters.len())?;
        if lost_counters.is_empty() {
            return Ok(ExitCode::SUCCESS);
        }
        ignore_broken_pipe(self.out.flush())?;
        for message in lost_counters {
            eprintln!("warning: {message}");
        }
        Ok(ExitCode::from(EXIT_COUNTERS_LOST))
    }

    fn print_summary(&mut self, skipped_counters: usize) -> io::Result<()> {
        let changes = format_count(self.applied, "change");
        let transactions = format_count(self.transactions, "transaction");
        if self.json {
            return self.print_line(format_json(&json!({
                "applied": self.confirmed,
                "changes": self.applied,
                "deletions": self.deletions,
                "skipped_counters": skipped_counters,
                "transactions": self.transactions,
            })));
        }
        if self.applied == 0 && skipped_counters == 0 {
            return self.print_line("No changes are needed.");
        }
        let verb = if self.confirmed { "Applied" } else { "Planned" };
        let mut sentences = vec![format!("{verb} {changes} in {transactions}.")];
        if self.deletions > 0 {
            let deletions = format_count(self.deletions, "deletion");
            sentences.push(format!("This includes {deletions}."));
        }
        if skipped_counters > 0 {
            let counters = format_count(skipped_counters, "sequence counter");
            sentences.push(format!("Skipped {counters}."));
        }
        if !self.confirmed && self.applied > 0 {
            sentences.push("Nothing was changed; add --yes to apply them.".into());
        }
        self.print_line(sentences.join(" "))
    }

    fn print_change(&mut self, change: impl Display) -> io::Result<()> {
        if self.json {
            self.print_line(format_json(&json!({"change": change.to_string()})))
        } else {
            self.print_line(change)
        }
    }

    fn print_line(&mut self, line: impl Display) -> io::Result<()> {
        let written = writeln!(self.out, "{line}");
        if self.confirmed {
            ignore_broken_pipe(written)
        } else {
            written
        }
    }

    /// Applies the changes in a single multi request.
    async fn apply_batch(&mut self, changes: Vec<ZnodeChange>) -> Result<(), CallerError> {
        if self.confirmed {
            ignore_broken_pipe(self.out.flush())?;
            let ops: Vec<MultiOp> = changes.iter().map(ZnodeChange::to_multi_op).collect();
            let results = self.client.multi(&ops).await;
            let results = results.map_err(|error| {
                format!(
                    "{error}. {} changes were applied, and possibly the next {}; run the \
                     same command again to see what remains",
                    self.applied,
                    changes.len()
                )
            })?;
            for (change, result) in changes.iter().zip(&results) {
                if let Some(error) = multi_failure_cause(result) {
                    return Err(
                        self.add_progress_to_error(operation_error(&change.to_string(), &error))
                    );
                }
            }
        }
        self.applied += changes.len();
        self.transactions += 1;
        Ok(())
    }

    /// Returns the reason if an ACL, a quota or a disk alarm prevents the update.
    async fn advance_sequence_counter(
        &mut self,
        advance: &SequenceCounterUpdate,
        budget: &mut CounterBudget<'_>,
    ) -> Result<Option<String>, CallerError> {
        if !self.confirmed {
            self.transactions += advance.request_count(MAX_REQUEST_BYTES);
            self.applied += 1;
            return Ok(None);
        }
        let request_bytes = advance.estimated_log_bytes().min(MAX_REQUEST_BYTES);
        for ops in advance.build_multi_requests(MAX_REQUEST_BYTES) {
            if let Err(reason) = budget.spend(request_bytes).await {
                return Ok(Some(reason));
            }
            let error = match self.client.multi(&ops).await {
                Ok(results) => results.iter().find_map(multi_failure_cause),
                Err(error) => Some(error),
            };
            match error {
                None => self.transactions += 1,
                // The server deletes empty containers and expired TTL znodes at any time.
                Some(Error::Server(ErrorCode::NoNode)) => break,
                Some(Error::Server(ErrorCode::NoAuth)) => {
                    return Ok(Some(NEEDS_PERMISSIONS.into()));
                }
                Some(Error::Server(ErrorCode::QuotaExceeded)) => {
                    return Ok(Some("its quota allows no further child".into()));
                }
                Some(error) => {
                    let error = operation_error(&advance.to_string(), &error);
                    return Err(self.add_progress_to_error(error));
                }
            }
        }
        self.applied += 1;
        Ok(None)
    }

    async fn set_acl(&mut self, acl: &AclUpdate) -> Result<(), CallerError> {
        if self.confirmed {
            let set = self
                .client
                .set_acl(&acl.path, acl.acl.clone(), acl.aversion);
            let set = set.await;
            set.map_err(|error| {
                self.add_progress_to_error(operation_error(&acl.to_string(), &error))
            })?;
        }
        self.applied += 1;
        self.transactions += 1;
        Ok(())
    }

    /// Extends an error message with the number of changes that have already been applied.
    fn add_progress_to_error(&self, failure: CallerError) -> CallerError {
        let state = match self.applied {
            0 => "Nothing was changed".to_owned(),
            applied => format!("Only the first {applied} changes were applied"),
        };
        format!("{failure}. {state}; run the same command again to see what remains").into()
    }
}
