//! Loads a database from the disk.
//!
//! Source: `FileTxnSnapLog.restore`, `ZKDatabase.loadDataBase`; storage.md 8.1 to 8.4.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::{Duration, Instant};

use ox_proto::{DataState, FenceReason, SessionId, Zxid};
use ox_state::{DatabaseState, DigestLog};
use ox_tree::DataTree;
use ox_tree::image::SnapshotTreeLoader;
use ox_txnlog::{
    DataDirs, ImageSink, IoContext, LoadOptions, LogSpan, ReplayError, ReplaySummary,
    SnapshotError, SnapshotFile, SnapshotTail, load_newest_snapshot, load_snapshot, meta,
    parse_snapshot_name, replay_logs,
};
use ox_zab::LogHistory;

use crate::applier::TxnApplier;
use crate::digest_check::DigestMismatch;
use crate::settings::StoreSettings;

/// An error loading the database.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// No usable snapshot was found.
    #[error("Unable to load database on disk")]
    Snapshot(#[from] SnapshotError),
    /// The log after the snapshot cannot be read.
    #[error("Unable to load database on disk")]
    Replay(#[from] ReplayError),
    /// The tree in the snapshot cannot be read.
    #[error("Unable to load database on disk")]
    Image(#[from] ox_tree::image::SnapshotDecodeError),
    /// The tree has TTL nodes, but extended types are disabled. Apache ZooKeeper would delete them
    /// as ephemerals of an expired session.
    #[error(
        "Unable to load database on disk: there are TTL nodes, such as {0}, but \
         zookeeper.extendedTypesEnabled is not true"
    )]
    TtlNodes(String),
}

/// What loading a database took and found.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadStats {
    pub snapshot_time: Duration,
    pub replay_time: Duration,
    pub replayed_txns: u64,
    /// The zxid at which the server last stopped, if its startup has found that the data ends earlier.
    pub stopped_beyond_data: Option<Zxid>,
}

pub struct LoadedDatabase {
    pub stats: LoadStats,
    pub state: DatabaseState,
    /// The newest log entries, which a leader sends to lagging learners. Empty on a standalone
    /// server.
    pub history: LogHistory,
    /// The zxid of the newest snapshot, or `None` on a new server.
    pub snapshot: Option<Zxid>,
    /// The last zxid that a fuzzy snapshot partly includes, if the logs lack that record.
    pub unlogged_end: Option<Zxid>,
    /// The zxid of the first transaction after which the tree digest differs from the logged
    /// digest. Mismatches that missing log records could explain are excluded.
    ///
    /// It is set only if all of the following hold:
    /// - The tree matched the preceding digest.
    /// - No later digest matches.
    /// - No known Apache ZooKeeper bug explains the mismatch.
    /// - Oxkeeper wrote the log.
    pub digest_mismatch: Option<Zxid>,
}

/// Loads the newest snapshot and replays the transactions that were logged after it.
pub fn load_database(
    dirs: &DataDirs,
    settings: &StoreSettings,
) -> Result<LoadedDatabase, LoadError> {
    let started = Instant::now();
    let (hash_seed, options) = (settings.hash_seed, settings.tree);
    // A member could otherwise be elected with a partial history.
    let may_trust = match settings.member {
        Some(_) => LogSpan::from_dirs(dirs)
            .map_err(SnapshotError::from)?
            .is_some_and(|logs| logs.starts_at_first_txn()),
        None => true,
    };
    let trust_empty = settings.trust_empty && may_trust;
    let loaded = load_newest_snapshot(dirs, LoadOptions { trust_empty }, || {
        TreeLoaderSink(
            SnapshotTreeLoader::new(hash_seed, options).with_max_length(settings.max_record),
        )
    })?;
    let unlogged_end = loaded.as_ref().and_then(|loaded| loaded.unlogged_end);
    let (mut digest, mut read_error) = (None, None);
    let (tree, sessions, snapshot) = match loaded {
        None => (DataTree::new(hash_seed, options), Vec::new(), None),
        Some(loaded) => {
            for error in &loaded.rejected {
                tracing::warn!(
                    "problem reading snap file: {}",
                    ox_txnlog::error_chain(error)
                );
            }
            let unreadable = loaded.rejected.into_iter().filter(is_os_error);
            read_error = unreadable.max_by_key(unreadable_zxid);
            tracing::info!("Reading snapshot {}", loaded.file.path.display());
            let (mut tree, sessions) = loaded.sink.0.finish()?;
            tree.set_last_zxid(loaded.file.zxid);
            digest = loaded.tail.digest;
            (tree, sessions, Some(loaded.file.zxid))
        }
    };
    let snapshot_time = started.elapsed();
    let after = tree.last_zxid();
    let state = DatabaseState {
        tree,
        sessions: sessions.into_iter().collect(),
        digests: DigestLog::default(),
    };
    let mut applier = TxnApplier::new(state, digest.as_ref());
    let keep = settings.member.map(|member| member.commit_log_count);
    let mut history = LogHistory::new(after, keep.unwrap_or(0));
    let replay_options = settings.replay_options();
    // The logs of a diverged member, or of one that release 0.1 moved to a branch, contain
    // digests of another tree. They cannot reveal gaps.
    let stored = meta::read(dirs).map_err(ReplayError::from)?.record.metadata;
    let has_diverged = stored.state == DataState::Fenced(FenceReason::Diverged)
        || stored.lineage.cluster.branch != 0;
    let replayed = replay_logs(
        dirs,
        after,
        &replay_options,
        &mut |payload, record, before| {
            if keep.is_some() {
                history.push_recovered_entry(record.header.zxid, payload);
            }
            match applier.push(record, payload.len(), before) {
                Err(_) if has_diverged => Ok(()),
                pushed => Ok(pushed?),
            }
        },
    );
    let (state, mismatch) = applier.finish(settings.member.is_some());
    let DatabaseState {
        tree,
        sessions,
        digests,
    } = state;
    let checked = replayed.and_then(|replayed| match mismatch {
        Some(it) if !has_diverged => Ok((classify_digest_mismatch(it, &replayed)?, replayed)),
        _ => Ok((None, replayed)),
    });
    let (digest_mismatch, replayed) = match (checked, read_error) {
        // The newer snapshot may be intact and need fewer logs, so this does not prove corruption.
        (Err(error), Some(read_error)) => {
            return Err(refuse_fallback(read_error, &ox_txnlog::error_chain(&error)));
        }
        // The newer snapshot may be the only copy of the transactions after the end of the logs.
        (Ok(_), Some(read_error)) if unreadable_zxid(&read_error) > Some(tree.last_zxid()) => {
            let reason = format!(
                "the writes after zxid {} are only in the unreadable snapshot. Without it, start a \
                 member only while the other members have a leader",
                tree.last_zxid()
            );
            return Err(refuse_fallback(read_error, &reason));
        }
        (checked, _) => checked?,
    };
    for warning in &replayed.warnings {
        tracing::warn!("{warning}");
    }
    report_lost_log_tail(dirs, tree.last_zxid())?;
    let is_session = |id| sessions.contains_key(&id);
    if let Some(path) = tree.find_unrecognized_ttl_node(is_session) {
        return Err(LoadError::TtlNodes(path));
    }
    tracing::info!(
        "Snapshot loaded and {} txns replayed in {} ms, highest zxid is {}, digest is {} ({:#x}), \
         {} znodes, {} sessions",
        replayed.records,
        started.elapsed().as_millis(),
        tree.last_zxid(),
        tree.digest(),
        tree.digest(),
        tree.node_count(),
        sessions.len(),
    );
    Ok(LoadedDatabase {
        stats: LoadStats {
            snapshot_time,
            replay_time: started.elapsed().saturating_sub(snapshot_time),
            replayed_txns: replayed.records,
            stopped_beyond_data: None,
        },
        state: DatabaseState {
            tree,
            sessions,
            digests,
        },
        history,
        snapshot,
        unlogged_end,
        digest_mismatch,
    })
}

/// Decides whether to report a digest mismatch, and returns the value for
/// [`LoadedDatabase::digest_mismatch`].
///
/// # Errors
/// Returns an error if the mismatch shows that records are missing before the first record of an
/// epoch.
fn classify_digest_mismatch(
    mismatch: DigestMismatch,
    replayed: &ReplaySummary,
) -> Result<Option<Zxid>, ReplayError> {
    let first = mismatch.boundary.map_or(mismatch.zxid, |it| it.zxid);
    let Some(span) = replayed.spans.iter().rfind(|span| span.first <= first) else {
        return Ok(None);
    };
    // An Apache ZooKeeper ensemble keeps running with diverged members, so a mismatch in its logs
    // is not conclusive.
    match mismatch.boundary {
        Some(boundary) if span.is_from_oxkeeper || boundary.skips_snapshot_end => {
            Err(ReplayError::Apply {
                path: span.path.clone(),
                offset: span.offset,
                zxid: first,
                source: mismatch.lost.into(),
            })
        }
        _ => Ok((span.is_from_oxkeeper && mismatch.follows_match).then_some(mismatch.zxid)),
    }
}

/// Loads one snapshot without replaying the log.
pub(crate) fn read_snapshot(
    dirs: &DataDirs,
    settings: &StoreSettings,
    file: &SnapshotFile,
) -> Result<(DatabaseState, SnapshotTail), LoadError> {
    let loader = SnapshotTreeLoader::new(settings.hash_seed, settings.tree);
    let mut sink = TreeLoaderSink(loader.with_max_length(settings.max_record));
    let tail = load_snapshot(dirs.disk(), file, &mut sink)?;
    let (tree, sessions) = sink.0.finish()?;
    let sessions: BTreeMap<SessionId, i32> = sessions.into_iter().collect();
    if let Some(path) = tree.find_unrecognized_ttl_node(|id| sessions.contains_key(&id)) {
        return Err(LoadError::TtlNodes(path));
    }
    let state = DatabaseState {
        tree,
        sessions,
        digests: DigestLog::default(),
    };
    Ok((state, tail))
}

/// Returns the zxid in the name of the snapshot that had an I/O error.
fn unreadable_zxid(error: &SnapshotError) -> Option<Zxid> {
    let SnapshotError::Io(failure) = error else {
        return None;
    };
    parse_snapshot_name(failure.path.file_name()?).map(|(zxid, _)| zxid)
}

/// Logs why an older snapshot cannot replace one that had an I/O error, and returns that error.
fn refuse_fallback(read_error: SnapshotError, reason: &str) -> LoadError {
    tracing::warn!(
        "cannot fall back to an older snapshot: {reason}. If the newer snapshot remains \
         unreadable, move it out of the data directory, and then repair or recover this server \
         (oxkeeper doctor explain LOG-4)"
    );
    read_error.into()
}

/// Logs an error if a corrupt snapshot is newer than the last logged transaction, which means
/// that transactions were lost. The snapshot's file name is the only evidence of the loss, because
/// Apache ZooKeeper does not record how much of its log was fsynced.
fn report_lost_log_tail(dirs: &DataDirs, last_zxid: Zxid) -> Result<(), SnapshotError> {
    let names = dirs
        .disk()
        .list(&dirs.snap)
        .io_context("list", &dirs.snap)?;
    let snapshots = names.iter().filter_map(|name| parse_snapshot_name(name));
    if let Some(newest) = snapshots.map(|(zxid, _)| zxid).max()
        && newest > last_zxid
    {
        tracing::error!(
            "the snapshot at zxid {newest} in {} cannot be read, and the logs end at \
             {last_zxid}: the transactions in between are missing. If no other member has them, \
             stop this server before it accepts writes and restore the \
             missing files (oxkeeper doctor explain LOG-4)",
            dirs.snap.display()
        );
    }
    Ok(())
}

struct TreeLoaderSink(SnapshotTreeLoader);

impl ImageSink for TreeLoaderSink {
    fn reserve(&mut self, file_bytes: u64) {
        self.0
            .reserve(usize::try_from(file_bytes).unwrap_or(usize::MAX));
    }

    fn feed(&mut self, window: &[u8]) -> Result<(usize, bool), Box<dyn Error + Send + Sync>> {
        let fed = self.0.feed(window)?;
        Ok((fed.consumed, fed.done))
    }
}

/// Returns whether the error came from the operating system. The error variant alone is not enough
/// to tell, because decompressors also report corrupt data as I/O errors.
pub fn is_os_error(error: &SnapshotError) -> bool {
    use std::io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
    matches!(error, SnapshotError::Io(failure)
        if !matches!(failure.source.kind(), InvalidData | InvalidInput | UnexpectedEof))
}
