//! Keeps the shadow connected to the current leader.
//!
//! Invariants: pings are answered by the loop that applies and syncs transactions, so the leader
//! drops a shadow that hangs. The number of failures that burden the leader is limited.

mod lag;
mod replica;
mod stats;
mod store;

use std::path::Path;
use std::time::{Duration, Instant};

use ox_command::progress::ProgressIndicator;
use ox_proto::{EnsembleConfig, Txn, TxnRecord, Zxid};
use ox_toolkit::state::RebuiltState;
use ox_txnlog::CallerError;
use tokio::task::yield_now;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::connection::{LeaderConnection, LeaderEvent, SHADOW_ID};
use crate::members::VotingMembers;
use lag::LagTracker;
use replica::Replica;

pub use stats::ShadowStats;
pub use store::prepare_shadow_dir;

/// The time allowed for a synchronization, during which the leader queues all new transactions.
const SYNC_TIMEOUT: Duration = Duration::from_secs(120);

/// The number of times that the shadow may fall behind or waste a snapshot transfer.
const MAX_COSTLY_FAILURES: u32 = 3;

const RECONNECT_DELAY: Duration = Duration::from_secs(1);
const INDICATOR_INTERVAL: Duration = Duration::from_millis(500);
const PROGRESS_LINE_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum number of events that share one sync of the log.
const MAX_BATCH_EVENTS: usize = 1000;

/// A copy of an ensemble's tree, which applies and verifies each committed transaction.
pub struct Shadow<'a> {
    voters: VotingMembers,
    /// Where the data is stored. Without a directory, it is kept only in memory.
    dir: Option<&'a Path>,
    stop: CancellationToken,
    progress: &'a ProgressIndicator,
    replica: Option<Replica>,
    /// The lag on the current connection, once it is synchronized.
    lag: Option<LagTracker>,
    /// The epoch of the last leader that synchronized the shadow.
    epoch: Option<u32>,
    stats: ShadowStats,
}

/// The reason why a connection ended.
enum Failure {
    /// The connection was lost, as in an election.
    Lost(CallerError),
    /// The shadow held the leader's memory, or needs another snapshot.
    Costly(CallerError),
    /// The shadow cannot store its data.
    Fatal(CallerError),
}

impl<'a> Shadow<'a> {
    /// Creates a shadow that stores its data in `dir`, or only in memory. The directory must have
    /// passed [`prepare_shadow_dir`].
    pub fn new(
        voters: VotingMembers,
        dir: Option<&'a Path>,
        stop: CancellationToken,
        progress: &'a ProgressIndicator,
    ) -> Self {
        Self {
            voters,
            dir,
            stop,
            progress,
            replica: None,
            lag: None,
            epoch: None,
            stats: ShadowStats::default(),
        }
    }

    /// Follows the ensemble until it is stopped or fails. Also returns the state, if it is consistent.
    pub async fn run(mut self) -> (ShadowStats, Result<Option<RebuiltState>, CallerError>) {
        for limit in self.voters.unenforced_limits() {
            self.progress.print_line(&format!("note: {limit}"));
        }
        let started = Instant::now();
        let ended = self.follow_leaders().await;
        self.stats.was_following = self.lag.is_some();
        self.stats.finish(started.elapsed());
        let closed = self.replica.map(Replica::close).transpose();
        (self.stats, ended.and(closed))
    }

    async fn follow_leaders(&mut self) -> Result<(), CallerError> {
        let (stop, mut costly_failures) = (self.stop.clone(), 0);
        loop {
            let after = self.replica.as_ref().map_or(Zxid::ZERO, Replica::zxid);
            let opening = LeaderConnection::open(&self.voters, SHADOW_ID, after);
            let followed = match stop.run_until_cancelled(opening).await {
                None => return Ok(()),
                Some(Err(error)) => Err(Failure::Lost(error)),
                Some(Ok(mut leader)) => {
                    let followed = self.follow(&mut leader).await;
                    leader.close().await;
                    followed
                }
            };
            self.replica.take_if(|replica| !replica.is_consistent());
            match followed {
                Ok(()) => return Ok(()),
                Err(Failure::Fatal(error)) => return Err(error),
                Err(Failure::Lost(error) | Failure::Costly(error)) if self.epoch.is_none() => {
                    return Err(error);
                }
                Err(Failure::Lost(error)) => self.progress.print_line(&error.to_string()),
                Err(Failure::Costly(error)) => {
                    costly_failures += 1;
                    if costly_failures == MAX_COSTLY_FAILURES {
                        return Err(format!(
                            "{error}. Stopped after {costly_failures} such failures, to protect the leader"
                        )
                        .into());
                    }
                    self.progress.print_line(&format!("disconnected: {error}"));
                }
            }
            self.stats.disconnects += u64::from(self.lag.take().is_some());
            self.progress.set_message("reconnecting".into());
            stop.run_until_cancelled(sleep(RECONNECT_DELAY)).await;
        }
    }

    /// Follows one leader until the shadow is stopped.
    async fn follow(&mut self, leader: &mut LeaderConnection) -> Result<(), Failure> {
        let (connected, snapshots) = (Instant::now(), self.stats.snapshots);
        let (mut shown, mut printed) = (connected, connected);
        self.progress
            .set_message(format!("synchronizing with {}", leader.name));
        while !self.stop.is_cancelled() {
            match self.process_batch(leader).await {
                Err(Failure::Lost(error))
                    if self.lag.is_none() && snapshots < self.stats.snapshots =>
                {
                    return Err(Failure::Costly(error));
                }
                processed => processed?,
            }
            if self.lag.is_none() && connected.elapsed() > SYNC_TIMEOUT {
                let why = format!(
                    "the synchronization with {} timed out after {SYNC_TIMEOUT:?}",
                    leader.name
                );
                return Err(Failure::Costly(why.into()));
            }
            if self.lag.is_some() && shown.elapsed() >= INDICATOR_INTERVAL {
                shown = Instant::now();
                self.stats.sample_memory();
                self.progress.set_message(self.stats.describe_progress());
                if printed.elapsed() >= PROGRESS_LINE_INTERVAL {
                    printed = shown;
                    self.progress.print_line(&self.stats.describe_progress());
                }
            }
        }
        Ok(())
    }

    /// Handles the events that have arrived, and stores their transactions.
    async fn process_batch(&mut self, leader: &mut LeaderConnection) -> Result<(), Failure> {
        let has_work = self
            .replica
            .as_ref()
            .is_some_and(Replica::is_writing_snapshot);
        let mut next = tokio::select! {
            biased;
            event = leader.next() => Some(event.map_err(Failure::Lost)?),
            () = yield_now(), if has_work => None,
            () = sleep(INDICATOR_INTERVAL) => None,
        };
        let mut count = 0;
        while let Some(event) = next.take() {
            self.on_event(event, leader)?;
            count += 1;
            if count < MAX_BATCH_EVENTS {
                next = leader.try_next().map_err(Failure::Lost)?;
            }
        }
        self.replica
            .as_mut()
            .map_or(Ok(()), Replica::flush)
            .map_err(Failure::Fatal)
    }

    fn on_event(&mut self, event: LeaderEvent, leader: &LeaderConnection) -> Result<(), Failure> {
        match event {
            LeaderEvent::Diff => {
                self.replica
                    .get_or_insert_with(|| Replica::new(RebuiltState::empty()));
            }
            LeaderEvent::Trunc(last) => {
                self.replica = None;
                let why = format!("the leader's history ends at zxid {last}, before the shadow's");
                return Err(Failure::Costly(why.into()));
            }
            LeaderEvent::SnapshotStarted => {
                self.replica = None;
                self.stats.snapshots += 1;
            }
            LeaderEvent::Snapshot(state) => self.replica = Some(Replica::new(*state)),
            LeaderEvent::Committed(record, bytes) => {
                self.on_commit(&record, bytes, leader.epoch)?
            }
            LeaderEvent::NewLeader => leader.acknowledge_new_leader(),
            LeaderEvent::Ping(zxid) => {
                leader.answer_ping(zxid);
                if self.lag.is_none() {
                    self.on_synchronized(leader)?;
                }
            }
        }
        Ok(())
    }

    fn on_synchronized(&mut self, leader: &LeaderConnection) -> Result<(), Failure> {
        let missing = || Failure::Costly("the leader did not send a snapshot".into());
        let replica = self.replica.as_mut().ok_or_else(missing)?;
        if !replica.is_consistent() {
            let is_first = self.epoch.is_none();
            replica
                .mark_consistent(self.dir, is_first)
                .map_err(Failure::Fatal)?;
        }
        let previous = self.epoch.replace(leader.epoch);
        self.stats.leader_changes += u64::from(previous.is_some_and(|it| it != leader.epoch));
        self.stats.zxid = Some(replica.zxid());
        self.lag = Some(LagTracker::default());
        self.progress.print_line(&format!(
            "following {} from zxid {}",
            leader.name,
            replica.zxid()
        ));
        Ok(())
    }

    fn on_commit(&mut self, record: &TxnRecord, bytes: usize, epoch: u32) -> Result<(), Failure> {
        let zxid = record.header.zxid;
        let missing = || Failure::Costly("the leader sent transactions before its snapshot".into());
        let replica = self.replica.as_mut().ok_or_else(missing)?;
        let last = replica.zxid();
        // A leader may repeat transactions during a synchronization.
        if zxid <= last {
            return Ok(());
        }
        if !zxid.follows(last) {
            self.replica = None;
            return Err(Failure::Costly(
                format!("the leader sent zxid {zxid} after {last}").into(),
            ));
        }
        let was_suspended = replica.is_verification_suspended();
        let matches_digest = replica.apply(record).map_err(Failure::Fatal)?;
        match (was_suspended, replica.is_verification_suspended()) {
            (false, true) => self.progress.print_line(&format!(
                "digest verification suspended at zxid {zxid}: a known Apache ZooKeeper bug has \
                 invalidated the leader's digests; use 'oxkeeper compare' to check the data"
            )),
            (true, false) => self
                .progress
                .print_line(&format!("digest verification resumed at zxid {zxid}")),
            _ => {}
        }
        self.stats.record_transaction(record, matches_digest);
        if self.stats.first_mismatch == Some(zxid) {
            self.progress
                .print_line(&format!("digest mismatch at zxid {zxid}"));
        }
        // An older configuration may have been copied from another ensemble with the data.
        if let Txn::Reconfig(txn) = &record.txn
            && zxid.epoch() == epoch
            && let text = String::from_utf8_lossy(txn.data.as_deref().unwrap_or_default())
            && let Ok(config) = EnsembleConfig::parse(&text)
        {
            self.voters.reconfigure(&config);
        }
        let Some(tracker) = &mut self.lag else {
            return Ok(());
        };
        let lag = tracker.on_transaction(record.header.time, bytes, Instant::now());
        self.stats.record_lag(lag);
        lag.check_limits()
            .map_err(|why| Failure::Costly(why.into()))
    }
}
