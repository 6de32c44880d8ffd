//! Fetches the state of a running ensemble by joining as a temporary observer.

use std::sync::Once;

use ox_command::progress::ProgressIndicator;
use ox_observer::{BACKUP_ID, LeaderConnection, LeaderEvent, VotingMembers};
use ox_proto::{OpCode, TxnRecord, Zxid};
use ox_toolkit::state::RebuiltState;
use ox_txnlog::CallerError;

/// The voters that one backup connects to, once or several times.
pub(super) struct QuorumSource<'a> {
    voters: VotingMembers,
    progress: &'a ProgressIndicator,
    apache_notes: Once,
}

impl<'a> QuorumSource<'a> {
    pub(super) fn new(voters: VotingMembers, progress: &'a ProgressIndicator) -> Self {
        Self {
            voters,
            progress,
            apache_notes: Once::new(),
        }
    }

    async fn connect(&self, after: Zxid) -> Result<LeaderConnection, CallerError> {
        let leader = LeaderConnection::open(&self.voters, BACKUP_ID, after).await?;
        if !leader.is_oxkeeper() {
            self.apache_notes.call_once(|| {
                for limit in self.voters.unenforced_limits() {
                    self.progress.print_line(&format!("note: {limit}"));
                }
            });
        }
        Ok(leader)
    }
}

/// The outcome of synchronizing with the leader.
pub(super) enum SyncOutcome {
    /// The leader sent a full snapshot (SNAP).
    State(Box<RebuiltState>),
    /// All transactions after the requested zxid were passed to the caller (DIFF).
    Log,
    /// The leader's log ends before the requested zxid. The value is the leader's last zxid.
    Behind(Zxid),
}

/// The leader that sent the data.
pub(super) struct SourceLeader {
    pub(super) name: String,
    pub(super) epoch: u32,
}

/// A callback that receives each committed transaction.
pub(super) type TransactionCallback<'a> = dyn FnMut(TxnRecord) -> Result<(), CallerError> + 'a;

/// Connects to the leader among `voters` as an observer and requests the transactions after the
/// zxid `after_zxid`, or a full snapshot if `after_zxid` is zero. Returns the outcome and the leader.
pub(super) async fn sync_from_leader(
    voters: &QuorumSource<'_>,
    after_zxid: Zxid,
    on_transaction: &mut TransactionCallback<'_>,
) -> Result<(SyncOutcome, SourceLeader), CallerError> {
    let mut leader = voters.connect(after_zxid).await?;
    let (mut state, mut is_log, mut digest) = (None, false, None);
    let outcome = loop {
        let event = leader.next().await;
        match event.map_err(|error| format!("{error}; try again"))? {
            // The ensemble is empty, or its entire history follows as transactions.
            LeaderEvent::Diff if after_zxid == Zxid::ZERO => {
                state = Some(Box::new(RebuiltState::empty()));
            }
            LeaderEvent::Diff => is_log = true,
            LeaderEvent::Trunc(last) => break SyncOutcome::Behind(last),
            LeaderEvent::SnapshotStarted => (state, is_log) = (None, false),
            LeaderEvent::Snapshot(snapshot) => state = Some(snapshot),
            LeaderEvent::Committed(record, _) if is_log => on_transaction(record)?,
            LeaderEvent::Committed(record, _) => {
                let state = state.as_mut();
                let state = state.ok_or("the leader sent transactions before its snapshot")?;
                state.apply_record(&record);
                if record.digest.is_some() || record.header.op != OpCode::Error {
                    digest = record.digest;
                }
            }
            LeaderEvent::NewLeader if is_log => break SyncOutcome::Log,
            LeaderEvent::NewLeader => leader.acknowledge_new_leader(),
            LeaderEvent::Ping(_) => {
                let mut state = state.ok_or("the leader did not send a snapshot")?;
                state.verify_digest_after_leader_sync(digest.as_ref());
                break SyncOutcome::State(state);
            }
        }
    };
    let (name, epoch) = (leader.name.clone(), leader.epoch);
    leader.close().await;
    Ok((outcome, SourceLeader { name, epoch }))
}
