//! Ends the sessions of a recovered directory.
//!
//! Invariant: the tree changes only through logged transactions, so the history has no gap, and a member
//! that catches up from the log ends the same sessions.

use ox_proto::time::WallMs;
use ox_proto::{CloseSessionTxn, OpCode, Txn, TxnHeader, TxnRecord, Zxid};
use ox_store::{StoreSettings, load_database};
use ox_txnlog::meta::{self, MetadataRecord};
use ox_txnlog::{CallerError, DataDirs, EpochFiles, EpochKind, LogConfig, TxnLog};
use ox_zab::recovery::min_recovery_epoch;

/// Logs the close of every session, and returns their number. The directories must be locked, and
/// already be authoritative: otherwise their new epoch could win an ordinary election.
pub(super) fn end_sessions(
    dirs: &DataDirs,
    settings: &StoreSettings,
) -> Result<usize, CallerError> {
    let sessions = load_database(dirs, settings)?.state.sessions;
    if sessions.is_empty() {
        return Ok(0);
    }
    let epoch = begin_epoch(dirs, settings.now_ms)?;
    let config = LogConfig {
        preallocate: 0,
        ..LogConfig::default()
    };
    let mut log = TxnLog::create(dirs, config);
    let mut payload = Vec::new();
    for (counter, &client_id) in (1..).zip(sessions.keys()) {
        let zxid = Zxid::new(epoch, counter);
        // Without a list of paths and a digest, the record is small, and every server can read it.
        let record = TxnRecord {
            header: TxnHeader {
                client_id,
                cxid: 0,
                zxid,
                time: settings.now_ms,
                op: OpCode::CloseSession,
            },
            txn: Txn::CloseSession(CloseSessionTxn {
                paths_to_delete: None,
            }),
            digest: None,
        };
        payload.clear();
        record.encode(&mut payload);
        log.append_record(zxid, &payload)?;
    }
    log.close()?;
    Ok(sessions.len())
}

/// Stores and returns an epoch in which no other member can have logged a write that is now lost.
fn begin_epoch(dirs: &DataDirs, now_ms: i64) -> Result<u32, CallerError> {
    let files = EpochFiles::open(dirs);
    let epoch =
        min_recovery_epoch(WallMs(now_ms)).max(files.highest_stored_epoch()?.saturating_add(1));
    if i32::try_from(epoch).is_err() {
        return Err("the data has the highest possible epoch; add --end-sessions=false".into());
    }
    // Metadata that is older than the epoch files counts as outdated, so it is written first.
    let stored = meta::read(dirs)?.record;
    meta::write_record(dirs, &MetadataRecord { epoch, ..stored })?;
    files.store_epoch(EpochKind::Accepted, epoch)?;
    files.store_epoch(EpochKind::Current, epoch)?;
    Ok(epoch)
}
