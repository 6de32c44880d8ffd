//! Brings a subtree of a running ensemble to a desired state.
//!
//! Invariant: nothing is written without confirmation. Each transaction is atomic, and succeeds
//! only if its znodes are unchanged since they were read. Confirmed changes are applied in full
//! even if standard output is closed.

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use ox_client::{Client, Error, OpResult};
use ox_proto::{ErrorCode, MultiOp};
use ox_toolkit::output::format_json;
use ox_toolkit::restore::{
    AclUpdate, ChangeBatch, DesiredZnode, RestorePlan, SequenceCounterUpdate, ZnodeChange,
};
use ox_toolkit::text::format_count;
use ox_txnlog::CallerError;
use serde_json::json;

use super::{RemoteTreeWalker, operation_error, reject_reserved_path, with_session};
use crate::access::ServerTarget;
use crate::output::{BufferedStdout, ignore_broken_pipe};
use crate::progress::ProgressIndicator;

/// The maximum request size with the default `jute.maxbuffer`, minus room for the header.
const MAX_REQUEST_BYTES: usize = 0xfffff - 1024;

/// The exit code if everything but some sequence counters can be restored.
const EXIT_COUNTERS_LOST: u8 = 3;

/// Why a sequence counter cannot be raised under its znode's ACL.
const NEEDS_PERMISSIONS: &str = "that needs the create and delete permissions";

/// The growth of the transaction log, in megabytes, above which the plan suggests another method.
const LARGE_LOG_MEGABYTES: usize = 100;

/// Prints the changes that would bring the subtree at `subtree_root` to the desired state, and
/// applies them if `confirmed` is set.
///
/// `desired_znodes` must include the ancestors of `subtree_root` and be sorted by
/// [`ox_toolkit::restore::compare_paths_depth_first`].
pub(crate) fn reconcile_subtree(
    mut desired_znodes: impl Iterator<Item = Result<DesiredZnode, CallerError>>,
    subtree_root: &str,
    target: &ServerTarget,
    confirmed: bool,
    json: bool,
    out: &mut BufferedStdout,
) -> Result<ExitCode, CallerError> {
    reject_reserved_path(subtree_root)?;
    with_session(target, async |client: &Client| {
        let mut changes = ChangeApplier {
            client,
            confirmed,
            json,
            out,
            progress: Some(ProgressIndicator::show("comparing")),
            batch: ChangeBatch::new(MAX_REQUEST_BYTES),
            applied: 0,
            transactions: 0,
        };
        let (mut current, mut plan) = (
            RemoteTreeWalker::new(client, subtree_root),
            RestorePlan::new(subtree_root),
        );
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
            changes.queue_change(change).await?;
        }
        changes.apply_remaining_changes(&plan).await
    })
}

/// Returns the operation's error if this operation caused the enclosing multi request to fail.
fn multi_failure_cause(result: &OpResult) -> Option<Error> {
    match result {
        OpResult::Error(ErrorCode::Ok | ErrorCode::RuntimeInconsistency) => None,
        OpResult::Error(code) => Some(Error::Server(*code)),
        _ => None,
    }
}

/// Returns a note on the cost of raising the sequence counters, if there are any.
fn describe_log_volume(advances: &[SequenceCounterUpdate]) -> Option<String> {
    let sizes = advances
        .iter()
        .map(SequenceCounterUpdate::estimated_log_bytes);
    let megabytes = sizes.reduce(usize::saturating_add)?.div_ceil(1_000_000);
    let advice = match LARGE_LOG_MEGABYTES < megabytes {
        true => ". oxkeeper copy and oxkeeper restore --to keep them without this cost",
        false => "",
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
        plan: &RestorePlan,
    ) -> Result<ExitCode, CallerError> {
        self.progress = None;
        for advance in &plan.advances {
            self.print_change(advance)?;
        }
        for acl in &plan.acls {
            self.print_change(acl)?;
        }
        for note in plan
            .notes
            .iter()
            .chain(&describe_log_volume(&plan.advances))
        {
            self.print_line(match self.json {
                true => format_json(&json!({"note": note.to_string()})),
                false => format!("# {note}"),
            })?;
        }
        let last = self.batch.take_changes();
        if !last.is_empty() {
            self.apply_batch(last).await?;
        }
        let unreachable = plan.unreachable_counters.iter();
        let mut lost_counters: Vec<_> = unreachable
            .map(|counter| counter.describe_failure("it is too far behind"))
            .collect();
        let mut denied = Vec::new();
        for advance in &plan.advances {
            match self.advance_sequence_counter(advance).await? {
                Some(NEEDS_PERMISSIONS) => denied.push(advance),
                reason => lost_counters.extend(reason.map(|it| advance.describe_failure(it))),
            }
        }
        for acl in &plan.acls {
            self.set_acl(acl).await?;
        }
        // The new ACLs may permit what the old ones denied.
        for advance in denied {
            let reason = self.advance_sequence_counter(advance).await?;
            lost_counters.extend(reason.map(|it| advance.describe_failure(it)));
        }
        let changes = format_count(self.applied, "change");
        let transactions = format_count(self.transactions, "transaction");
        if self.json {
            self.print_line(format_json(&json!({
                "applied": self.confirmed,
                "changes": self.applied,
                "transactions": self.transactions,
            })))?;
        } else if self.applied == 0 {
            self.print_line("No changes are needed.")?;
        } else if self.confirmed {
            self.print_line(format_args!("Applied {changes} in {transactions}."))?;
        } else {
            self.print_line(format_args!(
                "Planned {changes} in {transactions}. Nothing was \
                 changed; add --yes to apply them."
            ))?;
        }
        if lost_counters.is_empty() {
            return Ok(ExitCode::SUCCESS);
        }
        ignore_broken_pipe(self.out.flush())?;
        for message in lost_counters {
            eprintln!("warning: {message}");
        }
        Ok(ExitCode::from(EXIT_COUNTERS_LOST))
    }

    fn print_change(&mut self, change: impl Display) -> io::Result<()> {
        match self.json {
            true => self.print_line(format_json(&json!({"change": change.to_string()}))),
            false => self.print_line(change),
        }
    }

    fn print_line(&mut self, line: impl Display) -> io::Result<()> {
        let written = writeln!(self.out, "{line}");
        match self.confirmed {
            true => ignore_broken_pipe(written),
            false => written,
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

    /// Returns the reason if an ACL or a quota prevents the update.
    async fn advance_sequence_counter(
        &mut self,
        advance: &SequenceCounterUpdate,
    ) -> Result<Option<&'static str>, CallerError> {
        if !self.confirmed {
            self.transactions += advance.request_count(MAX_REQUEST_BYTES);
            self.applied += 1;
            return Ok(None);
        }
        for ops in advance.build_multi_requests(MAX_REQUEST_BYTES) {
            let error = match self.client.multi(&ops).await {
                Ok(results) => results.iter().find_map(multi_failure_cause),
                Err(error) => Some(error),
            };
            match error {
                None => self.transactions += 1,
                // The server deletes empty containers and expired TTL znodes at any time.
                Some(Error::Server(ErrorCode::NoNode)) => break,
                Some(Error::Server(ErrorCode::NoAuth)) => return Ok(Some(NEEDS_PERMISSIONS)),
                Some(Error::Server(ErrorCode::QuotaExceeded)) => {
                    return Ok(Some("its quota allows no further child"));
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
