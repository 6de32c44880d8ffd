//! Brings a subtree of a running ensemble to a desired state.
//!
//! Invariant: both sides are streamed. Each transaction is atomic, and succeeds only if its znodes
//! are unchanged since they were read.

use std::fmt::Display;
use std::process::ExitCode;

use ox_client::{Client, Error};
use ox_command::output::BufferedStdout;
use ox_command::progress::ProgressIndicator;
use ox_command::session::with_session;
use ox_proto::ErrorCode;
use ox_txnlog::CallerError;
use serde_json::json;

use crate::apply::{
    Applier, Destination, MAX_REQUEST_BYTES, Refusal, SendError, Shortfall, describe_oversized,
};
use crate::plan::{ChangeBatch, DesiredZnode, RestorePlan, SequenceCounterUpdate, ZnodeChange};
use crate::remote_tree::{ZnodeReader, operation_error, reject_reserved_path};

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
        let mut applier = Applier::new(client, destination, confirmed, json, out);
        let mut progress = Some(ProgressIndicator::show("comparing"));
        let mut batch = ChangeBatch::new(MAX_REQUEST_BYTES);
        let mut current = ZnodeReader::with_ancestors(client, subtree_root);
        let (mut then, mut now) = (desired_znodes.next().transpose()?, current.next().await?);
        while then.is_some() || now.is_some() {
            if let Some(change) = plan.next_change(&mut then, &mut now) {
                drop(progress.take());
                queue_change(&mut applier, &mut batch, change).await?;
            }
            if then.is_none() {
                then = desired_znodes.next().transpose()?;
            }
            if now.is_none() {
                now = current.next().await?;
            }
        }
        drop(progress);
        for change in plan.plan_deletions() {
            applier.deletions += 1;
            queue_change(&mut applier, &mut batch, change).await?;
        }
        if applier.deletions > 0 {
            plan.notes.push(DELETIONS_NOTE.into());
        }
        apply_remaining_changes(&mut applier, batch, plan).await
    })
}

/// Removes the counters that exceed the budget from the plan, and returns a warning for each.
async fn limit_counters(plan: &mut RestorePlan, applier: &mut Applier<'_>) -> Vec<String> {
    let budget = &mut applier.budget;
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

async fn queue_change(
    applier: &mut Applier<'_>,
    batch: &mut ChangeBatch,
    change: ZnodeChange,
) -> Result<(), CallerError> {
    applier.print_change(&change)?;
    if !applier.confirmed
        && let Some(warning) = describe_oversized(&change.to_multi_op())
    {
        applier.flush()?;
        eprintln!("warning: {warning}");
    }
    match batch.add_change(change) {
        Some(full) => apply_batch(applier, &full).await,
        None => Ok(()),
    }
}

async fn apply_remaining_changes(
    applier: &mut Applier<'_>,
    mut batch: ChangeBatch,
    mut plan: RestorePlan,
) -> Result<ExitCode, CallerError> {
    let unreachable = plan.unreachable_counters.iter();
    let mut lost_counters: Vec<_> = unreachable
        .map(|counter| counter.describe_failure("it is too far behind"))
        .collect();
    lost_counters.extend(limit_counters(&mut plan, applier).await);
    for advance in &plan.advances {
        applier.print_change(advance)?;
    }
    for acl in &plan.acls {
        applier.print_change(acl)?;
    }
    for note in &plan.notes {
        applier.print_note(note)?;
    }
    let last = batch.take_changes();
    if !last.is_empty() {
        apply_batch(applier, &last).await?;
    }
    let mut denied = Vec::new();
    for advance in &plan.advances {
        match advance_counter(applier, advance).await?.as_deref() {
            Some(NEEDS_PERMISSIONS) => denied.push(advance),
            reason => lost_counters.extend(reason.map(|why| advance.describe_failure(why))),
        }
    }
    for acl in &plan.acls {
        let set = applier.set_acl(acl).await;
        set.map_err(|error| describe_failure(applier, acl, &error))?;
    }
    // The new ACLs may permit what the old ones denied.
    for advance in denied {
        let reason = advance_counter(applier, advance).await?;
        lost_counters.extend(reason.map(|why| advance.describe_failure(why)));
    }
    let count = lost_counters.len();
    let skipped = Shortfall {
        verb: "Skipped",
        count,
        noun: "sequence counter",
    };
    let code = applier.finish(&[skipped], json!({"skipped_counters": count}))?;
    applier.flush()?;
    for message in lost_counters {
        eprintln!("warning: {message}");
    }
    Ok(code)
}

/// Applies the changes in a single transaction.
async fn apply_batch(
    applier: &mut Applier<'_>,
    changes: &[ZnodeChange],
) -> Result<(), CallerError> {
    if applier.confirmed {
        applier.flush()?;
    }
    let sent = applier
        .send(|| changes.iter().map(ZnodeChange::to_multi_op).collect())
        .await;
    let refusal = sent.map_err(|error| {
        format!(
            "{error}. {} changes were applied, and possibly the next {}; run the same command \
             again to see what remains",
            applier.changes,
            changes.len()
        )
    })?;
    if let Some(Refusal { index, code }) = refusal
        && let Some(change) = changes.get(index)
    {
        return Err(describe_failure(
            applier,
            change,
            &SendError::Other(Error::Server(code)),
        ));
    }
    applier.changes += changes.len();
    Ok(())
}

/// Returns the reason if an ACL, a quota or a disk alarm prevents the update.
async fn advance_counter(
    applier: &mut Applier<'_>,
    advance: &SequenceCounterUpdate,
) -> Result<Option<String>, CallerError> {
    if !applier.confirmed {
        applier.transactions += advance.request_count(MAX_REQUEST_BYTES);
        applier.changes += 1;
        return Ok(None);
    }
    let request_bytes = advance.estimated_log_bytes().min(MAX_REQUEST_BYTES);
    for operations in advance.build_multi_requests(MAX_REQUEST_BYTES) {
        if let Err(reason) = applier.budget.spend(request_bytes).await {
            return Ok(Some(reason));
        }
        let error = match applier.send(|| operations).await {
            Ok(None) => continue,
            Ok(Some(refusal)) => Error::Server(refusal.code),
            Err(SendError::Other(error)) => error,
            Err(error) => return Err(describe_failure(applier, advance, &error)),
        };
        match error {
            // The server deletes empty containers and expired TTL znodes at any time.
            Error::Server(ErrorCode::NoNode) => break,
            Error::Server(ErrorCode::NoAuth) => return Ok(Some(NEEDS_PERMISSIONS.into())),
            Error::Server(ErrorCode::QuotaExceeded) => {
                return Ok(Some("its quota allows no further child".into()));
            }
            error => return Err(describe_failure(applier, advance, &SendError::Other(error))),
        }
    }
    applier.changes += 1;
    Ok(None)
}

/// Describes a failed change, with the number of changes that have already been applied.
fn describe_failure(applier: &Applier<'_>, change: impl Display, error: &SendError) -> CallerError {
    let failure = match error {
        SendError::Dropped { .. } => format!("{change}: {error}").into(),
        SendError::Other(error) => operation_error(&change.to_string(), error),
    };
    let state = match applier.changes {
        0 => "Nothing was changed".to_owned(),
        applied => format!("Only the first {applied} changes were applied"),
    };
    format!("{failure}. {state}; run the same command again to see what remains").into()
}
