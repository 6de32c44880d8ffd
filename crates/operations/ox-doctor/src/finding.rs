//! The result of a failed check.

use std::path::{Path, PathBuf};

use ox_proto::Zxid;
use serde::{Serialize, Serializer};

use crate::id::Id;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// A server cannot start or serve, or data is lost or at risk.
    Problem,
    /// The server works, but may fail later or behave unexpectedly.
    Warning,
}

/// One of several causes that share a fault ID. It selects the advice that is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    DifferentMembers,
    DifferentSettings,
    FailedHandshake,
    FormerMember,
    InvalidCertificate,
    MemoryAlarm,
    OversizedRequest,
    OversizedResponse,
    RunningWithoutFiles,
    UnexplainedExit,
    UnrelatedHistories,
    WrongClock,
}

/// A single occurrence of a fault, detected by a diagnostic check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub id: Id,
    pub severity: Severity,
    /// A self-contained description, including the location. It may contain user data, so it must
    /// be escaped before printing.
    pub what: String,
    /// The affected file or directory.
    #[serde(
        skip_serializing_if = "Option::is_none",
        serialize_with = "serialize_path"
    )]
    pub path: Option<PathBuf>,
    /// The byte offset in the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The address of the affected server, as `host:port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// The first affected transaction.
    #[serde(
        skip_serializing_if = "Option::is_none",
        serialize_with = "serialize_zxid"
    )]
    pub zxid: Option<Zxid>,
    /// The latest known time before the fault occurred, in milliseconds since the Unix epoch.
    #[serde(
        skip_serializing_if = "Option::is_none",
        serialize_with = "serialize_utc_time"
    )]
    pub since: Option<i64>,
    /// Numbered steps that replace the fault's general resolution.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) resolution: Option<String>,
    /// Whether the fault prevents a server from loading its snapshots and transaction logs.
    #[serde(skip)]
    pub(crate) is_fatal: bool,
    /// Whether the finding describes a risk in the settings or the host, not something that happened.
    #[serde(skip)]
    pub(crate) is_risk: bool,
    /// Whether a log shows that the server has started since the fault.
    #[serde(skip)]
    pub(crate) precedes_start: bool,
    /// The `jute.maxbuffer` that resolves the fault.
    #[serde(skip)]
    pub(crate) required_max_buffer: Option<usize>,
    #[serde(skip)]
    pub(crate) cause: Option<Cause>,
}

impl Finding {
    pub(crate) fn new_problem(id: Id, description: impl Into<String>) -> Self {
        Self::new(id, Severity::Problem, description.into())
    }

    pub(crate) fn new_warning(id: Id, description: impl Into<String>) -> Self {
        Self::new(id, Severity::Warning, description.into())
    }

    /// Reports that a running server has the `fault` in its files. `steps` save its tree.
    pub(crate) fn new_running_without_files(fault: &str, steps: &str) -> Self {
        Self {
            resolution: Some(steps.to_owned()),
            ..Self::new_problem(Id::Log5, fault).with_cause(Cause::RunningWithoutFiles)
        }
    }

    /// Returns whether acknowledged transactions may be missing from the files.
    pub(crate) fn is_data_loss(&self) -> bool {
        self.severity == Severity::Problem
            && matches!(
                self.id,
                Id::Log2 | Id::Log3 | Id::Log4 | Id::Log5 | Id::Epoch1 | Id::Dir1 | Id::Disk3
            )
    }

    /// Returns whether this is a warning about something that has affected no client yet.
    pub(crate) fn is_advisory(&self) -> bool {
        self.severity == Severity::Warning
            && (self.is_risk || matches!(self.id, Id::Cfg2 | Id::Dir4 | Id::Expose1 | Id::Purge1))
    }

    fn new(id: Id, severity: Severity, what: String) -> Self {
        Self {
            id,
            severity,
            what,
            path: None,
            offset: None,
            server: None,
            zxid: None,
            since: None,
            resolution: None,
            is_fatal: false,
            is_risk: false,
            precedes_start: false,
            required_max_buffer: None,
            cause: None,
        }
    }

    /// Marks the fault as one that prevents the server from starting.
    pub(crate) fn into_fatal(mut self) -> Self {
        self.what += ". The server refuses to start";
        self.is_fatal = true;
        self
    }

    pub(crate) fn with_required_max_buffer(mut self, bytes: usize) -> Self {
        self.required_max_buffer = Some(bytes);
        self
    }

    /// Converts the finding to a note, which does not affect the exit code.
    pub(crate) fn into_note(self) -> String {
        let server = self.server.map(|server| format!("{server}: "));
        format!("{}: {}{}", self.id, server.unwrap_or_default(), self.what)
    }

    pub(crate) fn with_cause(mut self, cause: Cause) -> Self {
        self.cause = Some(cause);
        self
    }

    pub fn with_path(mut self, path: &Path) -> Self {
        self.path = Some(path.to_path_buf());
        self
    }

    pub(crate) fn with_offset(mut self, offset: u64) -> Self {
        self.offset = Some(offset);
        self
    }

    pub fn with_server(mut self, server: impl Into<String>) -> Self {
        self.server = Some(server.into());
        self
    }

    pub fn with_zxid(mut self, zxid: Zxid) -> Self {
        self.zxid = Some(zxid);
        self
    }

    pub(crate) fn with_last_healthy_time(mut self, ms: Option<i64>) -> Self {
        self.since = ms;
        self
    }
}

// Serde passes on a reference to the field.
#[expect(clippy::ref_option, reason = "the signature that serde calls")]
fn serialize_zxid<S: Serializer>(zxid: &Option<Zxid>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&zxid.unwrap_or(Zxid::ZERO))
}

// A path may not be valid UTF-8.
#[expect(clippy::ref_option, reason = "the signature that serde calls")]
fn serialize_path<S: Serializer>(path: &Option<PathBuf>, serializer: S) -> Result<S::Ok, S::Error> {
    let path = path.as_deref().unwrap_or(Path::new(""));
    serializer.collect_str(&path.display())
}

#[expect(clippy::ref_option, reason = "the signature that serde calls")]
fn serialize_utc_time<S: Serializer>(ms: &Option<i64>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&ox_toolkit::time::format_utc_time(ms.unwrap_or_default()))
}
