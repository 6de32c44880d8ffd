//! A session's pending fault and its progress, stored as one file that all members share.
//!
//! Invariant: the file is only replaced, renamed, or extended by one line. The count therefore
//! follows a session to another member, survives restarts, and needs no lock that a paused server
//! could hold. An empty line stands for one matching request.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use ox_proto::SessionId;

use crate::fault_point::FaultPoint;

/// The contents of a [`TriggerFile`].
#[derive(Debug, Default)]
pub(super) struct Trigger {
    /// `None` if requests are only counted.
    pub(super) point: Option<FaultPoint>,
    pub(super) path_prefix: String,
    /// The number of matching requests so far, up to the chosen one.
    pub(super) requests: usize,
    pub(super) is_stopped: bool,
    /// The operation on which the fault fired.
    pub(super) fired: Option<String>,
    /// The session's ephemerals at the time when its client closed it.
    pub(super) final_ephemerals: Option<String>,
}

impl Trigger {
    /// Returns whether the chosen request has arrived, and its fault has yet to fire.
    pub(super) fn is_firing(&self) -> bool {
        self.fired.is_none() && (self.point).is_some_and(|point| point.request <= self.requests)
    }
}

/// An update of a [`Trigger`]. Its text must be one line.
pub(super) enum Progress<'a> {
    Request,
    Stopped,
    Fired(&'a str),
    Closed { ephemerals: &'a str },
}

pub(super) struct TriggerFile(File);

impl TriggerFile {
    /// Replaces the session's trigger.
    pub(super) fn create(
        dir: &Path,
        session: SessionId,
        point: Option<FaultPoint>,
        path_prefix: &str,
    ) -> io::Result<()> {
        let point = point.map_or_else(String::new, |point| format!("point {point}\n"));
        let path = file_path(dir, session);
        let temporary = path.with_extension("tmp");
        fs::write(&temporary, format!("{point}prefix {path_prefix}\n"))
            .and_then(|()| fs::rename(&temporary, &path))
            .map_err(|error| with_path(&path, &error))
    }

    /// Moves a trigger to another session, and returns whether there was one. Only one of several
    /// concurrent callers finds it.
    pub(super) fn transfer(dir: &Path, from: SessionId, to: SessionId) -> io::Result<bool> {
        let path = file_path(dir, from);
        match fs::rename(&path, file_path(dir, to)) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(with_path(&path, &error)),
        }
    }

    /// Reads the session's trigger, if it has one.
    pub(super) fn open(dir: &Path, session: SessionId) -> io::Result<Option<(Self, Trigger)>> {
        let (path, mut bytes) = (file_path(dir, session), Vec::new());
        let file = File::options().read(true).append(true).open(&path);
        match file.and_then(|mut file| file.read_to_end(&mut bytes).map(|_| file)) {
            Ok(file) => Ok(Some((Self(file), parse(&String::from_utf8_lossy(&bytes))?))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(with_path(&path, &error)),
        }
    }

    pub(super) fn append(&self, progress: Progress<'_>) -> io::Result<()> {
        let line = match progress {
            Progress::Request => "\n".to_owned(),
            Progress::Stopped => "stopped\n".to_owned(),
            Progress::Fired(operation) => format!("fired {operation}\n"),
            Progress::Closed { ephemerals } => format!("closed {ephemerals}\n"),
        };
        (&self.0).write_all(line.as_bytes())
    }
}

fn parse(text: &str) -> io::Result<Trigger> {
    let mut trigger = Trigger::default();
    // Another process may be writing the last line.
    let (complete, _) = text.rsplit_once('\n').unwrap_or_default();
    for line in complete.split('\n') {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("point", point) => trigger.point = Some(point.parse()?),
            ("prefix", prefix) => trigger.path_prefix = prefix.to_owned(),
            ("stopped", _) => trigger.is_stopped = true,
            ("fired", operation) => trigger.fired = Some(operation.to_owned()),
            ("closed", ephemerals) => trigger.final_ephemerals = Some(ephemerals.to_owned()),
            _ => trigger.requests += 1,
        }
    }
    Ok(trigger)
}

fn file_path(dir: &Path, session: SessionId) -> PathBuf {
    dir.join(format!("trigger-{session}"))
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("{}: {error}", path.display()))
}
