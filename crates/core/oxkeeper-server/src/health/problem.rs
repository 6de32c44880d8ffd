//! The problems that make a member degraded or unavailable.
//!
//! Invariant: callers decide by the variant, never by the text. Release 0.8 redacts the texts of
//! [`Problem::LostFile`] and [`Problem::Restart`] by matching them, so those must not change.

use std::fmt;

use ox_metrics::resources::Alarm;
use ox_proto::Zxid;
use ox_store::{FORMER_MEMBER_ADVICE, describe_former_member};
use serde::{Deserialize, Serialize};

use crate::resources::MIB;

/// Something about a member that needs attention. Its text may contain data from other hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Problem {
    /// A file that a restart needs is missing or damaged.
    LostFile {
        fault: String,
    },
    /// The next start would fail or use other data. The cause names files, so it may be withheld.
    Restart {
        cause: Option<String>,
    },
    /// The member cannot store a new epoch, because `version-2` is missing or not writable.
    UnwritableDirectory,
    SlowSync {
        latency_ms: u64,
    },
    /// The tree has reached `memoryLimitInMb`.
    TreeMemory {
        used_bytes: u64,
    },
    ResidentMemory,
    DiskSpace {
        free_bytes: u64,
        /// Release 0.8 does not report this.
        volume: Option<VolumeUsage>,
    },
    /// The member is fenced or recovering.
    DataFault {
        state: String,
        reason: String,
    },
    /// The member is empty, and `db.autocreate=false` keeps it from voting.
    Uninitialized,
    /// The election waits for absent voters, because another voter has lost its data.
    ElectionWait {
        description: String,
    },
    /// A standalone server has the data of an ensemble member.
    FormerMember {
        last_replicated_zxid: i64,
    },
    /// One of the member's own certificates has expired or is about to.
    Certificate {
        description: String,
        expires_at_ms: i64,
    },
    NoLeader,
    Lagging,
    DigestMismatch,
    NotInConfiguration,
    WrongClock {
        offset_ms: i64,
    },
    /// The member `from` cannot exchange requests with this one on their election ports.
    Unreachable {
        from: i64,
        error: String,
    },
    NotConnectedToLeader,
    /// The caller could not ask the member.
    NoStatus {
        reason: String,
    },
    /// Replaces the problems that the caller may not see.
    Hidden,
    /// A problem that a member of another release has described only as text.
    Other {
        text: String,
    },
}

/// The figures that show whose files fill a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeUsage {
    pub size_bytes: u64,
    /// The space that the server's snapshots, logs and quarantined files take on the volume.
    pub own_bytes: u64,
    pub lacks_inodes: bool,
}

/// When a problem causes a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    Serving,
    NextStart,
    /// The member may be serving, but would not be part of the next quorum.
    NextElection,
}

impl Problem {
    /// Returns the ID that `oxkeeper doctor explain` describes, unless the fault is unknown.
    pub fn fault_id(&self) -> Option<&'static str> {
        Some(match self {
            Self::LostFile { .. } => "LOG-5",
            Self::Restart { .. } => "START-1",
            Self::UnwritableDirectory => "DIR-2",
            Self::SlowSync { .. } => "DISK-2",
            Self::TreeMemory { .. } | Self::ResidentMemory => Alarm::Memory.fault_id(),
            Self::DiskSpace { .. } => Alarm::Disk.fault_id(),
            Self::DataFault { state, reason } => match (state.as_str(), reason.as_str()) {
                ("recovering", _) | (_, "missing_log") => "LOG-5",
                (_, "digest_mismatch" | "unreplicated_writes") => "DIV-1",
                _ => "ID-1",
            },
            Self::Uninitialized | Self::ElectionWait { .. } => "QUORUM-1",
            Self::FormerMember { .. } | Self::NotInConfiguration => "CFG-1",
            Self::Certificate { .. } => "TLS-1",
            Self::DigestMismatch => "DIV-1",
            Self::WrongClock { .. } => "ENV-1",
            Self::NoLeader
            | Self::Lagging
            | Self::Unreachable { .. }
            | Self::NotConnectedToLeader => "NET-1",
            Self::NoStatus { .. } | Self::Hidden | Self::Other { .. } => return None,
        })
    }

    pub fn effect(&self) -> Effect {
        match self {
            Self::LostFile { .. } | Self::Restart { .. } => Effect::NextStart,
            Self::UnwritableDirectory | Self::Unreachable { .. } | Self::NotConnectedToLeader => {
                Effect::NextElection
            }
            _ => Effect::Serving,
        }
    }

    /// Returns the name of the alarm that the problem raises, if any.
    pub fn alarm(&self) -> Option<&'static str> {
        match self {
            Self::LostFile { .. } => Some("files"),
            Self::Restart { .. } => Some("restart"),
            Self::TreeMemory { .. } | Self::ResidentMemory => Some(Alarm::Memory.name()),
            Self::DiskSpace { .. } => Some(Alarm::Disk.name()),
            _ => None,
        }
    }

    /// Returns the problem of a member with this data state, if it is fenced or recovering.
    pub fn from_data_state(state: &str, reason: &str) -> Option<Self> {
        matches!(state, "recovering" | "fenced").then(|| Self::DataFault {
            state: state.to_owned(),
            reason: reason.to_owned(),
        })
    }

    /// Returns the facts, without the name of the alarm and the reference to the fault.
    pub fn describe_facts(&self) -> String {
        match self {
            Self::LostFile { fault: text }
            | Self::Restart { cause: Some(text) }
            | Self::ElectionWait { description: text }
            | Self::Certificate { description: text, .. }
            | Self::NoStatus { reason: text }
            | Self::Other { text } => text.clone(),
            Self::Restart { cause: None } => {
                "the next start would fail or use other data, as its log explains".to_owned()
            }
            Self::UnwritableDirectory => {
                "cannot write to version-2, and would exit at the next election".to_owned()
            }
            Self::SlowSync { latency_ms } => format!("fsync takes {latency_ms} ms"),
            Self::TreeMemory { used_bytes } => {
                format!("the tree uses {} MiB and has reached its limit", used_bytes / MIB)
            }
            Self::ResidentMemory => {
                "resident memory is close to the limit of the host or cgroup".to_owned()
            }
            Self::DiskSpace { free_bytes, volume } => describe_disk(*free_bytes, *volume),
            Self::DataFault { state, reason } => format!("data is {state} ({reason})"),
            Self::Uninitialized => {
                "has no data, and cannot vote because db.autocreate is false. Check its volume. Only \
                 for a new ensemble, create the file \"initialize\" in dataDir and restart"
                    .to_owned()
            }
            Self::FormerMember { last_replicated_zxid } => {
                describe_former_member(Zxid(*last_replicated_zxid))
            }
            Self::NoLeader => "has no leader".to_owned(),
            Self::Lagging => "is far behind the leader".to_owned(),
            Self::DigestMismatch => "its tree digest differs from the other members'".to_owned(),
            Self::NotInConfiguration => {
                "is not in the ensemble's configuration; add it with reconfig, or stop it if it was \
                 removed"
                    .to_owned()
            }
            Self::WrongClock { offset_ms } => {
                let seconds = offset_ms.unsigned_abs().saturating_add(500) / 1000;
                let direction = if *offset_ms < 0 { "behind" } else { "ahead of" };
                format!("its clock is {seconds} s {direction} the median of the members' clocks")
            }
            Self::Unreachable { from, error } => format!("unreachable from member {from}: {error}"),
            Self::NotConnectedToLeader => "not connected to the leader".to_owned(),
            Self::Hidden => {
                "needs attention; the details require the token or a superuser".to_owned()
            }
        }
    }
}

fn describe_disk(free_bytes: u64, volume: Option<VolumeUsage>) -> String {
    let free = free_bytes / MIB;
    let Some(volume) = volume else {
        return format!("{free} MiB are free");
    };
    let (size, own) = (volume.size_bytes / MIB, volume.own_bytes / MIB);
    let inodes = if volume.lacks_inodes {
        "the volume has run out of inodes; "
    } else {
        ""
    };
    format!("{inodes}{free} MiB are free of {size} MiB, and the server's own files take {own} MiB")
}

/// Formats the problem for the status and the console.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(alarm) = self.alarm() {
            write!(f, "{alarm} alarm: ")?;
        }
        f.write_str(&self.describe_facts())?;
        let has_reference = self.alarm().is_some()
            || matches!(
                self,
                Self::DigestMismatch | Self::WrongClock { .. } | Self::UnwritableDirectory
            );
        match (self, self.fault_id()) {
            (Self::FormerMember { .. }, _) => write!(f, ". {FORMER_MEMBER_ADVICE}"),
            (_, Some(id)) if has_reference => write!(f, "; see 'oxkeeper doctor explain {id}'"),
            _ => Ok(()),
        }
    }
}
