//! Chooses between DIFF, TRUNC and SNAP for a learner, and sends the missing history.
//!
//! Invariants: a DIFF continues without a gap from an entry that the learner has. A TRUNC targets
//! one of our entries below the learner's last zxid. A SNAP is never older than an entry that the
//! learner has. Every later transaction is forwarded exactly once. Source:
//! `LearnerHandler.syncFollower`, `Leader.startForwarding`; quorum.md 6.4.

use bytes::Bytes;
use ox_proto::{PacketType, QuorumPacket, Zxid};

use crate::context::RoleContext;
use crate::event::{LinkId, LogSearchResult};
use crate::learner_handler::{HandlerState, LearnerHandlers};
use crate::output::{CoreAction, NetworkAction};

/// The method by which the leader synchronizes a learner with its own history.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
enum SyncPlan {
    /// Send the entries after `from`, a zxid that the learner already has.
    Diff { from: Zxid },
    /// Have the learner truncate its log to `to`, then send the later entries.
    Trunc { to: Zxid },
    /// Send a snapshot.
    Snap,
    /// Search the on-disk log, because the in-memory log does not go back far enough.
    Search,
}

/// The leader's state that learners must reach during synchronization.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct SyncTarget {
    pub(crate) epoch: u32,
    /// Whether a quorum has acknowledged NEWLEADER for this epoch.
    pub(crate) is_established: bool,
    /// Whether this is an observer master under Apache ZooKeeper 3.4.
    pub(crate) has_3_4_leader: bool,
    /// The last committed zxid. Once the epoch is established, this is at least the epoch's first
    /// zxid.
    pub(crate) last_processed: Zxid,
}

impl LearnerHandlers {
    /// Sends a learner the history after its last zxid, `last_zxid`, followed by NEWLEADER. Returns the
    /// zxid from which it is synchronized, or `None` if the on-disk log must be searched first.
    pub(crate) fn synchronize_learner(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        target: SyncTarget,
        last_zxid: Zxid,
    ) -> Option<Zxid> {
        let truncation_limit = self.expect_mut(link).truncation_limit;
        match choose_sync_plan(cx, target, last_zxid, truncation_limit) {
            SyncPlan::Search => {
                self.expect_mut(link).state = HandlerState::Searching { last: last_zxid };
                let to = cx.history.base_zxid();
                cx.push_output(NetworkAction::Search {
                    link,
                    zxid: last_zxid,
                    to,
                });
                None
            }
            plan => self.execute_sync_plan(cx, link, target, last_zxid, plan, None),
        }
    }

    /// Resumes the synchronization of a learner with the result of searching the on-disk log for
    /// the learner's last zxid.
    pub(crate) fn synchronize_from_disk(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        target: SyncTarget,
        search_result: LogSearchResult,
    ) -> Option<Zxid> {
        let HandlerState::Searching { last } = self.get(link)?.state else {
            return None;
        };
        let (plan, from) = match search_result {
            LogSearchResult::Unusable => (SyncPlan::Snap, None),
            LogSearchResult::Found => (SyncPlan::Diff { from: last }, Some(last)),
            // The log may have a gap at the end of an epoch, so an offer to truncate is ignored.
            LogSearchResult::Between { before, after } => (
                choose_sync_plan_from_adjacent_zxids(last, before, Some(after), false),
                Some(before),
            ),
        };
        self.execute_sync_plan(cx, link, target, last, plan, from)
    }

    /// Synchronizes a learner with the method in `plan` (DIFF, TRUNC or SNAP). Entries after
    /// `disk_start_zxid` that are not in memory are read from the on-disk log.
    fn execute_sync_plan(
        &mut self,
        cx: &mut RoleContext<'_>,
        link: LinkId,
        target: SyncTarget,
        last_zxid: Zxid,
        plan: SyncPlan,
        disk_start_zxid: Option<Zxid>,
    ) -> Option<Zxid> {
        let by_snapshot = plan == SyncPlan::Snap;
        if self.is_throttled(cx, link, by_snapshot) {
            self.drop_link(cx, link, "too many learners are being synchronized");
            return None;
        }
        let newest = cx.history.committed_zxid();
        let server = self.expect_mut(link).server;
        let describe = |mode: &str, zxid: Zxid| {
            format!(
                "Synchronizing with learner: sending {mode} {zxid} (the learner's last zxid is \
                 {last_zxid})"
            )
        };
        let position = match plan {
            SyncPlan::Diff { from } => {
                // A DIFF contains only committed entries, so it ends here.
                let end = newest.max(from);
                cx.report_learner_sync(server, link, describe("DIFF", end));
                cx.send_without_data(link, PacketType::Diff, end);
                disk_start_zxid.unwrap_or(from)
            }
            SyncPlan::Trunc { to } => {
                cx.report_learner_sync(server, link, describe("TRUNC", to));
                debug_assert!(
                    to < last_zxid,
                    "TRUNC must be below the learner's last zxid"
                );
                cx.send_without_data(link, PacketType::Trunc, to);
                to
            }
            SyncPlan::Snap => {
                // An empty learner must stay empty, so that it still yields to a member with data.
                let zxid = match newest.max(last_zxid) {
                    Zxid::ZERO => Zxid::ZERO,
                    _ => target.last_processed,
                };
                cx.report_learner_sync(server, link, describe("SNAP", zxid));
                // A zxid with counter 0 does not refer to an entry.
                let is_above = last_zxid <= zxid || last_zxid.counter() == 0;
                debug_assert!(is_above, "SNAP must not roll the learner back");
                cx.send_without_data(link, PacketType::Snap, zxid);
                cx.push_output(CoreAction::SendSnapshot { link });
                zxid
            }
            SyncPlan::Search => unreachable!("the log is searched only once"),
        };
        self.expect_mut(link).by_snapshot = by_snapshot;
        let base = cx.history.base_zxid();
        if disk_start_zxid.is_some() && plan != SyncPlan::Snap && position < base {
            cx.push_output(NetworkAction::SendLog {
                link,
                after: position,
                to: base,
            });
        }
        self.send_entries_after(cx, link, position);
        self.send_new_leader(cx, link, target);
        Some(position)
    }

    /// Returns whether an observer must retry later because too many synchronizations are running.
    /// Followers count towards the limit but are never rejected.
    fn is_throttled(&mut self, cx: &RoleContext<'_>, link: LinkId, uses_snapshot: bool) -> bool {
        if self.expect_mut(link).votes {
            return false;
        }
        let limits = &cx.settings.leader;
        let limit = if uses_snapshot {
            limits.max_concurrent_snap_syncs
        } else {
            limits.max_concurrent_diff_syncs
        };
        let synchronizing = self.values().filter(|handler| {
            handler.state == HandlerState::AwaitingNewLeaderAck
                && handler.by_snapshot == uses_snapshot
        });
        limit <= synchronizing.count()
    }

    /// Sends a learner the in-memory entries after `sync_zxid`. Committed entries are sent with
    /// their commits, and uncommitted entries are sent only to followers.
    fn send_entries_after(&mut self, cx: &mut RoleContext<'_>, link: LinkId, sync_zxid: Zxid) {
        let votes = self.expect_mut(link).votes;
        let committed = cx.history.committed_zxid();
        let entries = cx.history.entries_after(sync_zxid);
        let entries = entries.take_while(|entry| votes || entry.zxid <= committed);
        let entries: Vec<_> = entries
            .map(|entry| (entry.zxid, Bytes::clone(&entry.payload)))
            .collect();
        // Hold back a pending reconfiguration, because NEWLEADER would make the learner discard it.
        let pending = cx.configs.has_pending_config();
        let buffered_from = pending.then(|| Zxid(cx.configs.last_seen().version));
        for (zxid, payload) in entries {
            let packet = QuorumPacket::with_data(PacketType::Proposal, zxid, payload);
            if zxid > committed && buffered_from.is_some_and(|from| from <= zxid) {
                let handler = self.expect_mut(link);
                handler.on_proposal_sent(zxid, cx.now);
                handler.forward_packet(cx, link, packet);
                continue;
            }
            cx.send(link, packet);
            if zxid <= committed {
                cx.send_without_data(link, PacketType::Commit, zxid);
            } else {
                self.expect_mut(link).on_proposal_sent(zxid, cx.now);
            }
        }
    }

    fn send_new_leader(&mut self, cx: &mut RoleContext<'_>, link: LinkId, target: SyncTarget) {
        let handler = self.expect_mut(link);
        handler.forwards = true;
        handler.state = HandlerState::AwaitingNewLeaderAck;
        // Restart the timeout: the learner was idle during discovery and the log search.
        let after_ms = cx.settings.init_timeout_ms();
        cx.push_output(NetworkAction::ReadTimeout { link, after_ms });
        let zxid = Zxid::new(target.epoch, 0);
        if target.has_3_4_leader {
            // The missing configuration tells the observer which requests it may forward.
            return cx.send_without_data(link, PacketType::NewLeader, zxid);
        }
        // A new leader completes a pending reconfiguration. An established one announces the active
        // configuration, because the learner activates it; a pending one follows as a proposal.
        let config = if target.is_established {
            cx.configs.committed()
        } else {
            cx.configs.last_seen()
        };
        let config = config.to_string();
        cx.send(
            link,
            QuorumPacket::with_data(PacketType::NewLeader, zxid, config),
        );
    }
}

fn choose_sync_plan(
    cx: &RoleContext<'_>,
    target: SyncTarget,
    last_zxid: Zxid,
    truncation_limit: Option<Zxid>,
) -> SyncPlan {
    let processed = target.last_processed;
    // An Apache ZooKeeper learner keeps its records after a SNAP, and an Oxkeeper learner may have
    // acknowledged them. Such a tail must be truncated or kept, so no snapshot is forced.
    if cx.settings.force_snapshot_sync && last_zxid <= processed {
        return SyncPlan::Snap;
    }
    if last_zxid == processed {
        return SyncPlan::Diff { from: last_zxid };
    }
    let (base, newest) = (cx.history.base_zxid(), cx.history.committed_zxid());
    if last_zxid < Zxid::ZERO {
        return SyncPlan::Snap; // The learner has no usable history.
    }
    if last_zxid > newest {
        // A zxid with counter 0 marks the start of an epoch, not an entry. A zxid from an epoch in
        // which we have no entries may exist only in the learner's snapshot.
        let is_foreign = last_zxid.epoch() > newest.epoch() && last_zxid <= processed;
        return if last_zxid.counter() == 0 || is_foreign {
            SyncPlan::Snap
        } else {
            SyncPlan::Trunc { to: newest }
        };
    }
    if last_zxid < base {
        return SyncPlan::Search;
    }
    let before = cx.history.last_zxid_at_or_before(last_zxid);
    let after = cx
        .history
        .entries_after(last_zxid)
        .next()
        .map(|entry| entry.zxid);
    let may_truncate = truncation_limit.is_some_and(|limit| limit <= before);
    choose_sync_plan_from_adjacent_zxids(last_zxid, before, after, may_truncate)
}

/// Chooses how to synchronize a learner, based on the local log entries just before and after the
/// learner's last zxid.
fn choose_sync_plan_from_adjacent_zxids(
    last_zxid: Zxid,
    previous_zxid: Zxid,
    next_zxid: Option<Zxid>,
    may_truncate: bool,
) -> SyncPlan {
    if previous_zxid == last_zxid {
        return SyncPlan::Diff { from: last_zxid };
    }
    if last_zxid.counter() == 0 {
        return SyncPlan::Diff {
            from: previous_zxid,
        };
    }
    let is_in_last_epoch = |zxid: Zxid| zxid.epoch() == last_zxid.epoch() && zxid.counter() > 0;
    if next_zxid.is_some_and(is_in_last_epoch) || may_truncate && is_in_last_epoch(previous_zxid) {
        SyncPlan::Trunc { to: previous_zxid }
    } else {
        SyncPlan::Snap
    }
}
