//! Sends the changes of an undo in batches.
//!
//! Invariant: a znode's update is split between transactions only if it does not fit in one. A
//! change that the server refuses affects no other znode, except for those that depend on it.

use std::collections::{HashSet, VecDeque};

use ox_client::{Client, Error};
use ox_command::text::format_count;
use ox_proto::ErrorCode;
use ox_txnlog::CallerError;

use super::read_live_znode;
use super::report::UndoReport;
use crate::apply::counter_budget::CounterBudget;
use crate::plan::AclUpdate;
use crate::reconcile::{MAX_REQUEST_BYTES, multi_failure_cause};
use crate::undo::{Increments, KeepReason, UndoGoal, UndoPlan, UpdateRequest, ZnodeUpdate};

pub(super) struct UndoApplier<'a, 'out> {
    client: &'a Client,
    /// The goals, sorted by path.
    goals: &'a [UndoGoal],
    budget: CounterBudget<'a>,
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

impl<'a, 'out> UndoApplier<'a, 'out> {
    pub(super) fn new(
        client: &'a Client,
        goals: &'a [UndoGoal],
        budget: CounterBudget<'a>,
        report: &'a mut UndoReport<'out>,
    ) -> Self {
        Self {
            client,
            goals,
            budget,
            report,
            queue: VecDeque::new(),
            window: usize::MAX,
            postponed: Some(Vec::new()),
            missing: HashSet::new(),
        }
    }

    /// Applies the plan. In a preview, only counts its changes and transactions.
    pub(super) async fn apply(mut self, plan: UndoPlan) -> Result<(), CallerError> {
        self.report.flush()?;
        self.queue = plan.updates.into();
        self.drain_queue().await?;
        for acl in plan.acls {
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
            if self.report.confirmed && !self.send(&batch).await? {
                continue;
            }
            self.report.transactions += 1;
            self.window = self.window.saturating_mul(2);
            for request in &batch {
                self.report.deletions += usize::from(self.queue[0].is_deletion());
                self.queue[0].on_applied(request);
                if request.is_last {
                    self.queue.pop_front();
                    self.report.changes += 1;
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
        if increment_bytes > 0
            && let Err(why) = self.budget.spend(increment_bytes).await
        {
            for update in &mut self.queue {
                for number in [Increments::Version, Increments::Counter] {
                    self.report.skip_increments(update, number, &why)?;
                }
            }
            self.queue.retain(|update| !update.is_complete());
            return Ok(false);
        }
        let mut operations = Vec::new();
        let mut starts = Vec::new();
        for (update, request) in self.queue.iter().zip(batch) {
            starts.push(operations.len());
            update.push_operations(request, &mut operations);
        }
        let results = self.client.multi(&operations).await;
        let results = results.map_err(|error| self.describe_interruption(&error))?;
        let mut causes = results.iter().map(multi_failure_cause).enumerate();
        let Some((failed, Some(Error::Server(code)))) = causes.find(|(_, cause)| cause.is_some())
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
        let live = read_live_znode(self.client.clone(), path.to_owned(), goal.needs_acl()).await;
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

    async fn set_acl(&mut self, update: AclUpdate) -> Result<(), CallerError> {
        if self.report.confirmed {
            let AclUpdate {
                path,
                acl,
                aversion,
            } = update;
            if let Err(error) = self.client.set_acl(&path, acl, aversion).await {
                let reason = match error {
                    Error::Server(ErrorCode::BadVersion) => KeepReason::AclChanged,
                    Error::Server(code) => describe_error_code(code),
                    error => return Err(self.describe_interruption(&error)),
                };
                return Ok(self.report.print_kept(&path, &reason)?);
            }
        }
        self.report.changes += 1;
        self.report.transactions += 1;
        Ok(())
    }

    fn describe_interruption(&self, error: &Error) -> CallerError {
        format!(
            "the undo was interrupted after {}: {error}. Run the same command again to complete it. \
             If it stops at the same change, raise the servers' jute.maxbuffer, because a request can \
             have 1 MB or more",
            format_count(self.report.changes, "change")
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
