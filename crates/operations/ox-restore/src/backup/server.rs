//! Backs up a running ensemble, given the client address or configuration of any member.

use std::path::Path;

use ox_command::access::ServerTarget;
use ox_command::four_letter_word::{query, select_server};
use ox_command::membership::read_membership;
use ox_command::progress::ProgressIndicator;
use ox_command::session::background_runtime;
use ox_config::Config;
use ox_observer::VotingMembers;
use ox_proto::{Endpoint, TxnHeader, TxnRecord, Zxid, path};
use ox_toolkit::logs::lacks_epoch_start;
use ox_txnlog::{CallerError, shell_quote};

use super::observer::{QuorumSource, SourceLeader, SyncOutcome, sync_from_leader};
use crate::archive::{
    BackupArchiveWriter, BackupDestination, BackupError, BackupManifest, BackupOutcome,
    IncrementalBackupWriter,
};

/// A running ensemble to back up.
pub(super) struct SourceEnsemble {
    /// The backup source as specified on the command line.
    name: String,
    /// The contents of `/zookeeper/config`.
    config: String,
    pub(super) voters: VotingMembers,
}

impl SourceEnsemble {
    /// Discovers the ensemble through one member's client port. `file` is used only in error
    /// messages.
    pub(super) fn from_server(
        server: &str,
        target: &ServerTarget,
        file: &Path,
    ) -> Result<Self, CallerError> {
        // All answers must come from one server. If none is serving, the session reports why.
        let endpoint = select_server(&target.servers, target.words.tls.as_ref())?;
        let Some(config) = read_membership(&endpoint, target)? else {
            let conf = query(&endpoint, "conf", target.words.tls.as_ref()).unwrap_or_default();
            return Err(standalone_backup_hint(&endpoint, &conf, file).into());
        };
        Ok(Self {
            name: server.to_owned(),
            voters: VotingMembers::from_server(&config, &endpoint)?,
            config,
        })
    }

    /// Reads the ensemble's members and quorum credentials from a member's `zoo.cfg`. Returns
    /// `None` for a standalone server.
    pub(super) fn from_config(name: &Path, config: &Config) -> Result<Option<Self>, CallerError> {
        let Some(ensemble) = &config.ensemble else {
            return Ok(None);
        };
        Ok(Some(Self {
            name: name.display().to_string(),
            config: ensemble.members.to_string(),
            voters: VotingMembers::from_config(config, &ensemble.members)?,
        }))
    }
}

/// Backs up a running ensemble. If `base_manifest` is given, the backup is incremental, provided that the
/// leader still has all transactions after that backup. Also returns the leader's name.
pub(super) fn back_up_ensemble(
    ensemble: SourceEnsemble,
    destination: BackupDestination<'_>,
    base_manifest: Option<&BackupManifest>,
    now_ms: i64,
    progress: &ProgressIndicator,
) -> Result<(BackupOutcome, String), CallerError> {
    let SourceEnsemble {
        name,
        config,
        voters,
    } = ensemble;
    let voters = QuorumSource::new(voters, progress);
    let mut backup = BackupArchiveWriter::create(destination, now_ms)?;
    let runtime = background_runtime()?;
    let before = base_manifest.filter(|before| before.last_zxid() > Zxid::ZERO);
    let (received, instead) = match before {
        None => {
            let empty = &mut |_| Ok(());
            (
                runtime.block_on(sync_from_leader(&voters, Zxid::ZERO, empty))?,
                None,
            )
        }
        Some(before) => {
            let mut log = backup.start_incremental_backup(before, name.clone());
            let received =
                runtime.block_on(fetch_incremental_transactions(&voters, before, &mut log))?;
            if let SyncOutcome::Log = received.0 {
                return Ok((
                    BackupOutcome {
                        manifest: log.finish()?,
                        instead: None,
                        warnings: Vec::new(),
                    },
                    received.1.name,
                ));
            }
            let before = before.last_zxid();
            let instead = format!("the leader no longer has all transactions after {before}");
            backup = BackupArchiveWriter::create(destination, now_ms)?;
            (received, Some(instead))
        }
    };
    let (SyncOutcome::State(mut past), leader) = received else {
        return Err("the leader did not send a snapshot".into());
    };
    if past
        .tree
        .get_node(path::CONFIG_PATH)
        .and_then(|node| node.data())
        .is_none_or(<[u8]>::is_empty)
    {
        // A new ensemble replays its history instead of sending a snapshot, and no transaction
        // creates this znode.
        past.tree.set_config(&config, Zxid::ZERO, now_ms);
    }
    past.last = match past.last {
        None => runtime.block_on(fetch_last_txn_header(&voters, past.tree.last_zxid()))?,
        last => last,
    };
    Ok((
        BackupOutcome {
            manifest: backup.write_full_backup(&past, name, leader.epoch)?,
            instead,
            warnings: std::mem::take(&mut past.warnings),
        },
        leader.name,
    ))
}

/// Fetches the transactions committed since an earlier backup. If the leader no longer has them, it
/// sends a snapshot instead.
async fn fetch_incremental_transactions(
    voters: &QuorumSource<'_>,
    base_manifest: &BackupManifest,
    log: &mut IncrementalBackupWriter,
) -> Result<(SyncOutcome, SourceLeader), CallerError> {
    let known = base_manifest.last_zxid();
    // An epoch starts at counter 0, which belongs to no transaction.
    let mut last = (known.counter() == 0).then_some(known);
    let mut take = |record: TxnRecord| {
        let zxid = record.header.zxid;
        if last.is_none() && zxid == known {
            last = Some(known);
            return if base_manifest.matches_last_txn(&record) {
                Ok(())
            } else {
                Err(BackupError::DifferentHistory(known).into())
            };
        }
        if !last.is_some_and(|last| zxid.follows(last) && !lacks_epoch_start(last, zxid)) {
            return Err(format!(
                "incomplete history from the leader: the transactions before zxid {zxid} are \
             missing"
            )
            .into());
        }
        last = Some(zxid);
        Ok(log.push(&record)?)
    };
    let received = sync_from_leader(voters, preceding_zxid(known), &mut take).await?;
    let last = match &received.0 {
        SyncOutcome::Log if last.is_some() => return Ok(received),
        // The leader's history ends just before that transaction.
        SyncOutcome::Log => preceding_zxid(known),
        SyncOutcome::Behind(last) => *last,
        SyncOutcome::State(past) => past.tree.last_zxid(),
    };
    if last < known {
        Err(BackupError::Behind {
            before: known,
            last,
        }
        .into())
    } else {
        Ok(received)
    }
}

/// Fetches the header of the last transaction, which the next incremental backup needs. It must be
/// fetched separately because the leader of an idle ensemble does not send it with the snapshot.
async fn fetch_last_txn_header(
    voters: &QuorumSource<'_>,
    last_zxid: Zxid,
) -> Result<Option<TxnHeader>, CallerError> {
    if last_zxid.counter() == 0 {
        return Ok(None);
    }
    let mut found = None;
    let mut take = |record: TxnRecord| {
        found.get_or_insert(record.header);
        Ok(())
    };
    sync_from_leader(voters, preceding_zxid(last_zxid), &mut take).await?;
    Ok(found.filter(|header| header.zxid == last_zxid))
}

/// Returns the last zxid to report to the leader so that its response includes the transaction
/// `zxid`. A zxid with counter 0 is returned unchanged, because it does not identify a transaction.
fn preceding_zxid(zxid: Zxid) -> Zxid {
    Zxid(zxid.0 - i64::from(zxid.counter() > 0))
}

/// Returns a message that shows the command for backing up a standalone server. Such a server
/// cannot be backed up over the network, because it has no quorum port.
fn standalone_backup_hint(server: &Endpoint, conf: &str, file: &Path) -> String {
    let dir = |key: &str| {
        let value = conf.lines().find_map(|line| line.strip_prefix(key))?;
        Some(shell_quote(value.trim_end_matches("/version-2").as_ref()))
    };
    let file = shell_quote(file);
    let arguments = match (dir("dataDir="), dir("dataLogDir=")) {
        (Some(data), Some(logs)) if data != logs => format!("{data} {file} --data-log-dir {logs}"),
        (Some(data), _) => format!("{data} {file}"),
        (None, _) => format!("/path/to/zoo.cfg {file}"),
    };
    format!(
        "{server} is a standalone server, which cannot be backed up over the network. Run this on its \
         host, without stopping it: oxkeeper backup {arguments}"
    )
}
