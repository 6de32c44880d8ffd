//! Previews and applies an undo in a running ensemble.
//!
//! Invariant: the whole plan is printed before anything is written, and nothing is written without
//! confirmation.

mod queue;
mod report;

use std::collections::{HashSet, VecDeque};
use std::process::ExitCode;
use std::time::Duration;

use ox_client::{Client, Error};
use ox_command::memory_budget::check_limit;
use ox_command::output::BufferedStdout;
use ox_command::progress::ProgressIndicator;
use ox_command::session::with_session;
use ox_command::text::escape_for_display;
use ox_proto::path::{ROOT_PATH, parent_path};
use ox_proto::{ErrorCode, Zxid};
use ox_txnlog::CallerError;

use crate::apply::{Applier, Destination, MAX_REQUEST_BYTES};
use crate::remote_tree::operation_error;
use crate::undo::{Increments, KeepReason, LiveZnode, UndoGoal, UndoGoals, UndoPlan, ZnodeUpdate};
use queue::UndoQueue;
use report::UndoReport;

const APPLICATIONS_NOTE: &str = "applications can keep acting on the wrong value until they restart, \
    and deleted files do not come back";

const CREDENTIALS_NOTE: &str = "some recreated znodes have a restrictive ACL. Without credentials for \
    it, they come back at version 0 and without their children; see --digest-auth-file and --cert";

/// The number of znodes that are read concurrently. Each can hold a megabyte of data.
const PREFETCH_COUNT: usize = 32;

/// The cost of the increments above which the preview states it.
const NOTABLE_COST_BYTES: usize = 10_000_000;

/// How long an undo waits for a member to log, or the ensemble to commit, the last transaction.
pub(crate) const LAGGING_MEMBER_DELAY: Duration = Duration::from_secs(2);

/// Returns the last zxid that the ensemble has committed.
pub(crate) fn fetch_last_zxid(destination: &Destination) -> Result<Zxid, CallerError> {
    with_session(&destination.target, async |client: &Client| {
        Ok(client.session().last_zxid)
    })
}

/// Prints the changes that take the znodes to their goals, and applies them if `confirmed` is set.
/// `committed` is the ensemble's last zxid from before the logs were read. `memory_limit` applies
/// until the plan is complete.
pub(crate) fn undo_changes(
    goals: &UndoGoals,
    committed: Zxid,
    memory_limit: Option<u64>,
    destination: &Destination,
    confirmed: bool,
    json: bool,
    out: &mut BufferedStdout,
) -> Result<ExitCode, CallerError> {
    with_session(&destination.target, async |client: &Client| {
        if let Some(why) = find_other_history(client, goals).await? {
            return Err(format!(
                "{} does not have the history of these logs: {why}. Nothing was changed. Pass \
                 --into the zoo.cfg of the member that wrote them",
                client.host()
            )
            .into());
        }
        let mut plan = compare_with_live_znodes(client, &goals.goals, memory_limit).await?;
        let creates_znodes = plan.updates.iter().any(ZnodeUpdate::is_creation);
        // Only the logs can show that another client has deleted a znode since.
        if creates_znodes && goals.ends_before(committed) {
            return Err(format!(
                "the logs end at {}, but the ensemble has reached {committed}, so the undo could \
                 recreate znodes that other clients have deleted. Nothing was changed. Use the \
                 zoo.cfg of a member that is serving and does not lag, such as the leader",
                goals.log_end
            )
            .into());
        }
        let mut report = UndoReport::new(Applier::new(client, destination, confirmed, json, out));
        for update in plan.updates.iter().filter(|update| !update.is_complete()) {
            report.applier.print_change(update)?;
        }
        for acl in &plan.acls {
            report.applier.print_change(acl)?;
        }
        for note in goals.notes.iter().chain(&plan.notes) {
            report.applier.print_note(note)?;
        }
        report.applier.print_note(APPLICATIONS_NOTE)?;
        report.warn_application_values(&plan.application_values)?;
        let mut updates = plan.updates.iter();
        // A confirmed undo reports each write that is denied.
        if !confirmed && updates.any(ZnodeUpdate::creates_protected_znode) {
            report.applier.print_note(CREDENTIALS_NOTE)?;
        }
        limit_increments(&mut plan.updates, &mut report).await?;
        for update in &plan.updates {
            if update.is_oversized(MAX_REQUEST_BYTES) {
                report.warn_oversized(update.path())?;
            }
        }
        for (path, reason) in &plan.kept {
            report.print_kept(path, reason)?;
        }
        plan.updates.retain(|update| !update.is_complete());
        UndoQueue::new(&goals.goals, &mut report)
            .apply(plan)
            .await?;
        Ok(report.finish()?)
    })
}

/// Returns the evidence that the server's history is not that of the logs, if there is any. The
/// session must have been opened, and have synced, after the logs were read.
async fn find_other_history(
    client: &Client,
    goals: &UndoGoals,
) -> Result<Option<String>, CallerError> {
    if client.session().last_zxid < goals.log_end {
        // The logs can end with proposals that are not committed yet.
        tokio::time::sleep(LAGGING_MEMBER_DELAY).await;
        client.sync(ROOT_PATH).await?;
    }
    let (reached, end) = (client.session().last_zxid, goals.log_end);
    if reached < end {
        return Ok(Some(format!(
            "they end at {end}, but it is only at {reached}"
        )));
    }
    for landmark in &goals.landmarks {
        let path = escape_for_display(&landmark.path).to_string();
        match client.exists(&landmark.path, false).await {
            Ok(Some(stat)) if landmark.is_contradicted_by(&stat) => {
                return Ok(Some(format!("the stat of {path} contradicts them")));
            }
            Ok(_) | Err(Error::Server(ErrorCode::NoAuth)) => {}
            Err(error) => return Err(operation_error(&path, &error)),
        }
    }
    Ok(None)
}

async fn compare_with_live_znodes(
    client: &Client,
    goals: &[UndoGoal],
    memory_limit: Option<u64>,
) -> Result<UndoPlan, CallerError> {
    let _progress = ProgressIndicator::show("comparing");
    let mut plan = UndoPlan::default();
    let mut unread = goals.iter();
    let mut pending = VecDeque::new();
    // The children of a missing znode need not be read.
    let mut missing = HashSet::new();
    for step in 0.. {
        if let Some(limit) = memory_limit
            && step % PREFETCH_COUNT == 0
        {
            check_limit(limit)?;
        }
        for goal in unread.by_ref().take(PREFETCH_COUNT - pending.len()) {
            let read = read_live_znode(client.clone(), goal.path().to_owned(), goal.needs_acl());
            if missing.contains(parent_path(goal.path())) {
                missing.insert(goal.path());
                pending.push_back((goal, None));
            } else {
                pending.push_back((goal, Some(tokio::spawn(read))));
            }
        }
        let (goal, live) = match pending.pop_front() {
            Some((goal, Some(read))) => (goal, read.await?),
            Some((goal, None)) => (goal, Ok(None)),
            None => break,
        };
        match live {
            Ok(live) => {
                missing.extend(live.is_none().then(|| goal.path()));
                plan.add(goal, live.as_ref());
            }
            Err(Error::Server(ErrorCode::NoAuth)) => {
                plan.kept.push((goal.path().to_owned(), KeepReason::Denied));
            }
            Err(error) => {
                let path = escape_for_display(goal.path()).to_string();
                return Err(operation_error(&path, &error));
            }
        }
    }
    plan.finish(MAX_REQUEST_BYTES);
    Ok(plan)
}

async fn read_live_znode(
    client: Client,
    path: String,
    with_acl: bool,
) -> Result<Option<LiveZnode>, Error> {
    let read = async {
        let znode = client.data(&path, false).await?;
        let acl = if with_acl {
            Some(client.acl(&path).await?.acl)
        } else {
            None
        };
        Ok(LiveZnode {
            data: znode.data,
            stat: znode.stat,
            acl,
        })
    };
    match read.await {
        Err(Error::Server(ErrorCode::NoNode)) => Ok(None),
        read => read.map(Some),
    }
}

/// Skips the versions and counters that exceed the budget.
async fn limit_increments(
    updates: &mut [ZnodeUpdate],
    report: &mut UndoReport<'_>,
) -> Result<(), CallerError> {
    let mut costs = Vec::new();
    for (index, update) in updates.iter().enumerate() {
        for number in [Increments::Version, Increments::Counter] {
            let cost = update.cost(number);
            costs.extend((cost > 0).then_some((cost, index, number)));
        }
    }
    if costs.is_empty() {
        return Ok(());
    }
    report.applier.budget.fit_to_disks().await;
    // Starting with the cheapest preserves the most numbers.
    costs.sort_by_key(|(cost, ..)| *cost);
    let mut total = 0;
    for (cost, index, number) in costs {
        match report.applier.budget.reserve(cost) {
            Ok(()) => total += cost,
            Err(why) => report.skip_increments(&mut updates[index], number, why)?,
        }
    }
    if total > NOTABLE_COST_BYTES {
        let unchecked = if report.applier.budget.knows_all_disks() {
            ""
        } else {
            ". Not every member reveals its free disk space, so check it first"
        };
        report.applier.print_note(&format!(
            "raising the versions and sequence counters costs up to about {} MB, in each member's \
             transaction log and in reads by clients with a persistent watch{unchecked}",
            total.div_ceil(1_000_000)
        ))?;
    }
    Ok(())
}
