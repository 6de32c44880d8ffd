//! What a server knows about its data: to which ensemble they belong, and whether their end is
//! missing. Each fact is a small file in the folder of the snapshots, so it is copied with the
//! data. Java ignores these files.
//!
//! Invariant: after a gap, a note says where the history ended. It is written before the first
//! record after the gap, and deleted when a leader has made the history whole. Data without a file
//! that names their ensemble belong to none, like those of a new server.

use std::io::ErrorKind;

use ox_proto::{DataId, Zxid};
use ox_txnlog::{
    DataDirs, Doing as _, IoFailure, LogSpan, MissingLog, log_name, missing_log, parse_log_name,
};
use ox_zab::KnownData;

use crate::config_files::{read, write};

/// Names the ensemble of the data.
pub(crate) const ENSEMBLE: &str = "oxkeeper.ensemble";

/// Names the first log that is missing from the history.
pub(crate) const INCOMPLETE: &str = "oxkeeper.incomplete";

/// The second line of that note, once a leader has begun to send what is missing.
const REFILLING: &str = "refilling";

/// Holds the last zxid of a member from its orderly stop until it goes on with a whole history.
pub(crate) const STOPPED: &str = "oxkeeper.stopped";

/// Writes down the ensemble of the data, and how they stand to it.
pub(crate) fn note(dirs: &DataDirs, known: &KnownData) -> Result<(), IoFailure> {
    let DataId { ensemble, branch } = known.id;
    let (has_diverged, is_refused) = (known.has_diverged, known.is_refused);
    let mut text = format!(
        "ensemble={ensemble:016x}\nbranch={branch:016x}\ndiverged={has_diverged}\n\
         refused={is_refused}\n"
    );
    if let Some(Zxid(last)) = known.alone_after {
        text.push_str(&format!("alone={last:016x}\n"));
    }
    let path = dirs.snap.join(ENSEMBLE);
    write(dirs.disk(), &path, text.as_bytes(), None).doing("write", &path)
}

/// Notes that a member's data are used by a server alone, before it writes anything: the others will
/// not have what comes now.
pub(crate) fn go_on_alone(
    dirs: &DataDirs,
    known: &mut KnownData,
    last: Zxid,
) -> Result<(), IoFailure> {
    let is_a_members = last.epoch() > 0 || known.id.is_named();
    if !is_a_members || known.alone_after.is_some() {
        return Ok(());
    }
    tracing::warn!(
        "these data are those of a member of an ensemble, and the configuration names no other \
         servers: this one goes on alone, and the others do not get what it writes from zxid {last} on. \
         If that is not meant, stop it and correct its configuration"
    );
    known.alone_after = Some(last);
    note(dirs, known)
}

/// Reads these facts before the logs are read, because reading the logs changes the notes about
/// them. The note about a missing log stays until something has replaced the log.
pub(crate) fn survey(dirs: &DataDirs) -> Result<(KnownData, Option<MissingLog>), IoFailure> {
    let mut known = find_name(dirs)?;
    let mut missing = missing_log(dirs)?;
    let noted = find(dirs, INCOMPLETE)?;
    let noted = noted.and_then(|text| parse_log_name(text.split_whitespace().next()?.as_ref()));
    let path = dirs.snap.join(INCOMPLETE);
    if let Some(log) = &mut missing {
        log.notes.push(path.clone());
    }
    if let Some(log) = &missing
        && noted.is_none_or(|noted| noted < log.first)
    {
        note_lost(dirs, log.first)?;
    }
    known.lost = noted.max(missing.as_ref().map(|log| log.first));
    let stopped = find(dirs, STOPPED)?.and_then(|text| i64::from_str_radix(text.trim(), 16).ok());
    known.lost_until = stopped.map(Zxid);
    Ok((known, missing))
}

/// Notes where the history ends, in case the logs are gone at the next start.
pub(crate) fn note_stop(dirs: &DataDirs, Zxid(last): Zxid) -> Result<(), IoFailure> {
    if find(dirs, INCOMPLETE)?.is_some() {
        return Ok(());
    }
    let path = dirs.snap.join(STOPPED);
    write(
        dirs.disk(),
        &path,
        format!("{last:016x}\n").as_bytes(),
        None,
    )
    .doing("write", &path)
}

/// Notes that the history lacks what was acknowledged in the log that begins with `first`.
pub(crate) fn note_lost(dirs: &DataDirs, first: Zxid) -> Result<(), IoFailure> {
    let path = dirs.snap.join(INCOMPLETE);
    let text = format!("{}\n", log_name(first));
    write(dirs.disk(), &path, text.as_bytes(), None).doing("write", &path)
}

/// Notes that a leader is about to send records. After a crash, the first of them must not pass
/// for the missing log.
pub(crate) fn note_refilling(dirs: &DataDirs) -> Result<(), IoFailure> {
    let Some(text) = find(dirs, INCOMPLETE)?.filter(|text| !text.contains(REFILLING)) else {
        return Ok(());
    };
    let path = dirs.snap.join(INCOMPLETE);
    let text = format!("{}\n{REFILLING}\n", text.trim_end());
    write(dirs.disk(), &path, text.as_bytes(), None).doing("write", &path)
}

/// Whether somebody has put back the log that held `lost`. A snapshot that includes `lost` does not
/// show that, because the log went on after it.
pub(crate) fn is_put_back(
    dirs: &DataDirs,
    lost: Zxid,
    snapshot: Option<Zxid>,
    last: Zxid,
) -> Result<bool, IoFailure> {
    let is_refilling = find(dirs, INCOMPLETE)?.is_some_and(|text| text.contains(REFILLING));
    let has_log = LogSpan::of(dirs)?.is_some_and(|logs| lost <= logs.newest);
    Ok(!is_refilling && lost <= last && (has_log || snapshot < Some(lost)))
}

/// Notes that the history is whole, or that a leader has replaced all of it, and may grow again.
pub(crate) fn is_whole(dirs: &DataDirs) -> Result<(), IoFailure> {
    if find(dirs, STOPPED)?.is_some() {
        let path = dirs.snap.join(STOPPED);
        dirs.disk().remove(&path).doing("delete", &path)?;
        dirs.disk().sync_dir(&dirs.snap).doing("sync", &dirs.snap)?;
    }
    let path = dirs.snap.join(INCOMPLETE);
    match dirs.disk().remove(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => {
            removed.doing("delete", &path)?;
            tracing::warn!("the history of this server is whole again");
            dirs.disk().sync_dir(&dirs.snap).doing("sync", &dirs.snap)
        }
    }
}

pub(crate) fn find_name(dirs: &DataDirs) -> Result<KnownData, IoFailure> {
    let Some(text) = find(dirs, ENSEMBLE)? else {
        return Ok(KnownData::default());
    };
    let value = |key: &str| {
        let mut lines = text.lines().filter_map(|line| line.split_once('='));
        lines.find(|(name, _)| *name == key).map(|(_, value)| value)
    };
    let number = |key| value(key).and_then(|value| u64::from_str_radix(value, 16).ok());
    let (Some(ensemble), Some(branch)) = (number("ensemble"), number("branch")) else {
        let path = dirs.snap.join(ENSEMBLE);
        tracing::warn!(
            "{} does not name the ensemble of these data",
            path.display()
        );
        return Ok(KnownData::default());
    };
    Ok(KnownData {
        id: DataId { ensemble, branch },
        has_diverged: value("diverged") == Some("true"),
        is_refused: value("refused") == Some("true"),
        alone_after: number("alone").map(|last| Zxid(last.cast_signed())),
        ..KnownData::default()
    })
}

fn find(dirs: &DataDirs, name: &str) -> Result<Option<String>, IoFailure> {
    let path = dirs.snap.join(name);
    match read(dirs.disk(), &path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => Ok(Some(
            String::from_utf8_lossy(&read.doing("read", &path)?).into_owned(),
        )),
    }
}
