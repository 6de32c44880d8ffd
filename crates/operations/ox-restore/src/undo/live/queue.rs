//! Orders and batches the changes of an undo, and decides what follows a refusal.
//!
//! Invariant: a znode's update is split between transactions only if it does not fit in one. A
//! change that the server refuses affects no other znode, except for those that depend on it.

use std::collections::{HashSet, VecDeque};
use std::fmt::Display;

use ox_client::Error;
use ox_command::text::format_count;
use ox_proto::ErrorCode;
use ox_txnlog::CallerError;

use super::read_live_znode;
use super::report::UndoReport;
use crate::apply::{MAX_REQUEST_BYTES, Refusal, SendError};
use crate::plan::AclUpdate;
use crate::undo::{Increments, KeepReason, UndoGoal, UndoPlan, UpdateRequest, ZnodeUpdate};

pub(super) struct UndoQueue<'a, 'out> {
    /// The goals, sorted by path.
    goals: &'a [UndoGoal],
    report: &'a mut UndoReport<'out>,
    queue: VecDeque<ZnodeUpdate>,
    /// The maximum number of updates in the next batch. It shrinks after a failure, so that many
    /// failures do not each cost a full batch.
    window: usize,
    /// The updates that an ACL or a quota has prevented, and those that depend on them. They are
    /// sent again after all other changes. `None` during that second attempt.
    postponed: Option<Vec<ZnodeUpdate>>,
    /// The znodes that could not be created in this attempt.
    missing: HashSet<String>,
}

impl<'a, 'out> UndoQueue<'a, 'out> {
    pub(super) fn new(goals: &'a [UndoGoal], report: &'a mut UndoReport<'out>) -> Self {
        Self {
            goals,
            report,
            queue: VecDeque::new(),
            window: usize::MAX,
            postponed: Some(Vec::new()),
            missing: HashSet::new(),
        }
    }

    /// Applies the plan. In a preview, only counts its changes and transactions.
    pub(super) async fn apply(mut self, plan: UndoPlan) -> Result<(), CallerError> {
        self.report.applier.flush()?;
        self.queue = plan.updates.into();
        self.drain_queue().await?;
        for acl in &plan.acls {
            self.set_acl(acl).await?;
        }
        self.queue = self.postponed.take().unwrap_or_default().into();
        self.missing.clear();
        self.drain_queue().await
    }

    async fn drain_queue(&mut self) -> Result<(), CallerError> {
        while let Some(first) = self.queue.front() {
            if self.missing.contains(first.parent_path()) {
                self.on_failure(0, None, ErrorCode::NoNode).await?;
                continue;
            }
            let batch = self.next_batch();
            if !self.send(&batch).await? {
                continue;
            }
            self.window = self.window.saturating_mul(2);
            for request in &batch {
                self.report.applier.deletions += usize::from(self.queue[0].is_deletion());
                self.queue[0].on_applied(request);
                if request.is_last {
                    self.queue.pop_front();
                    self.report.applier.changes += 1;
                }
            }
        }
        Ok(())
    }

    /// Returns the requests of the first updates in the queue that fit in one transaction.
    fn next_batch(&self) -> Vec<UpdateRequest> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for update in self.queue.iter().take(self.window) {
            let request = update.next_request(MAX_REQUEST_BYTES);
            bytes += request.bytes;
            if !batch.is_empty() && (bytes > MAX_REQUEST_BYTES || !request.is_last) {
                break;
            }
            batch.push(request);
            if !request.is_last {
                break;
            }
        }
        batch
    }

    /// Returns whether the batch was applied. If not, the queue no longer has the cause.
    async fn send(&mut self, batch: &[UpdateRequest]) -> Result<bool, CallerError> {
        let increment_bytes = batch.iter().map(|request| request.increment_bytes).sum();
        if self.report.applier.confirmed
            && increment_bytes > 0
            && let Err(why) = self.report.applier.budget.spend(increment_bytes).await
        {
            for update in &mut self.queue {
                for number in [Increments::Version, Increments::Counter] {
                    self.report.skip_increments(update, number, &why)?;
                }
            }
            self.queue.retain(|update| !update.is_complete());
            return Ok(false);
        }
        let mut starts = Vec::new();
        let build = || {
            let mut operations = Vec::new();
            for (update, request) in self.queue.iter().zip(batch) {
                starts.push(operations.len());
                update.push_operations(request, &mut operations);
            }
            operations
        };
        let sent = self.report.applier.send(build).await;
        let refusal = sent.map_err(|error| self.describe_interruption(&error))?;
        let Some(Refusal {
            index: failed,
            code,
        }) = refusal
        else {
            return Ok(true);
        };
        let index = starts.partition_point(|start| *start <= failed) - 1;
        self.window = index.max(1);
        let number = self.queue[index].number_raised_by(&batch[index], failed - starts[index]);
        self.on_failure(index, number, code).await?;
        Ok(false)
    }

    /// Removes or reduces the update at `index` of the queue. `number` is what the failed operation
    /// was to raise.
    async fn on_failure(
        &mut self,
        index: usize,
        number: Option<Increments>,
        code: ErrorCode,
    ) -> Result<(), CallerError> {
        let Some(mut update) = self.queue.remove(index) else {
            return Ok(());
        };
        let reason = describe_refusal(&update, code);
        let may_pass_later = match code {
            // A new znode's own ACL does not change later.
            ErrorCode::NoAuth => number.is_none() || !update.is_creation(),
            ErrorCode::QuotaExceeded | ErrorCode::NotEmpty => true,
            _ => self.missing.contains(update.parent_path()),
        };
        let remainder = match (&mut self.postponed, number) {
            (Some(postponed), _) if may_pass_later => {
                self.missing
                    .extend(update.is_creation().then(|| update.path().to_owned()));
                postponed.push(update);
                None
            }
            (_, Some(number)) => {
                self.report.skip_increments(&mut update, number, reason)?;
                Some(update)
            }
            _ if update.is_deletion() && code == ErrorCode::NoNode => None,
            _ if update.is_creation() && code == ErrorCode::NodeExists => {
                self.compare_again(&update).await?
            }
            _ => {
                self.missing
                    .extend(update.is_creation().then(|| update.path().to_owned()));
                self.report.print_kept(update.path(), &reason)?;
                update.keep_only_counter()
            }
        };
        if let Some(update) = remainder.filter(|update| !update.is_complete()) {
            self.queue.insert(index, update);
        }
        Ok(())
    }

    /// Returns what remains of a creation after a client has created the znode itself.
    async fn compare_again(
        &mut self,
        creation: &ZnodeUpdate,
    ) -> Result<Option<ZnodeUpdate>, CallerError> {
        let path = creation.path();
        let goal = &self.goals[self.goals.partition_point(|goal| goal.path() < path)];
        let live = read_live_znode(
            self.report.applier.client.clone(),
            path.to_owned(),
            goal.needs_acl(),
        )
        .await;
        let (update, kept) = match live {
            Ok(Some(live)) => goal.compare_again(&live),
            Ok(None) => (None, Some(KeepReason::Deleted)),
            Err(Error::Server(code)) => (None, Some(describe_refusal(creation, code))),
            Err(error) => return Err(self.describe_interruption(&error)),
        };
        if let Some(reason) = kept {
            self.report.print_kept(path, &reason)?;
        }
        Ok(update.map(|update| update.limited_to(creation)))
    }

    async fn set_acl(&mut self, update: &AclUpdate) -> Result<(), CallerError> {
        let reason = match self.report.applier.set_acl(update).await {
            Ok(()) => return Ok(()),
            Err(SendError::Other(Error::Server(ErrorCode::BadVersion))) => KeepReason::AclChanged,
            Err(SendError::Other(Error::Server(code))) => describe_error_code(code),
            Err(error) => return Err(self.describe_interruption(&error)),
        };
        Ok(self.report.print_kept(&update.path, &reason)?)
    }

    fn describe_interruption(&self, error: &impl Display) -> CallerError {
        format!(
            "the undo was interrupted after {}: {error}. Run the same command again to complete it",
            format_count(self.report.applier.changes, "change")
        )
        .into()
    }
}

fn describe_refusal(update: &ZnodeUpdate, code: ErrorCode) -> KeepReason {
    match code {
        ErrorCode::NoNode | ErrorCode::NoChildrenForEphemerals if update.is_creation() => {
            KeepReason::ParentDeleted
        }
        code => describe_error_code(code),
    }
}

fn describe_error_code(code: ErrorCode) -> KeepReason {
    match code {
        ErrorCode::NoAuth => KeepReason::Denied,
        ErrorCode::BadVersion => KeepReason::Changed,
        ErrorCode::NoNode => KeepReason::Deleted,
        ErrorCode::NotEmpty => KeepReason::HasChildren,
        ErrorCode::QuotaExceeded => {
            KeepReason::Refused("a quota or a server limit is exceeded".into())
        }
        code => KeepReason::Refused(Error::Server(code).to_string()),
    }
}
