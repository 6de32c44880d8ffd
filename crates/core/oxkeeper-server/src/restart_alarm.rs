//! The state of the restart alarm, and its causes.
//!
//! Invariant: readers only see the last result of the `restart_monitor`, so a hung file delays none
//! of them.

use std::fmt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use ox_config::Launch;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// How long a failure must last. A renewal may replace two files a few seconds apart.
pub(crate) const GRACE_PERIOD: Duration = Duration::from_secs(15);

/// A reason why the next start of a running server would fail, or would not continue with its data.
/// The texts name files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum RestartObstacle {
    /// A file system does not respond.
    Hung,
    /// The configuration, or a file that it names, cannot be loaded.
    InvalidConfig {
        cause: String,
        remedy: Option<RestartRemedy>,
    },
    /// A data directory, or a file in it, cannot be read or written.
    InaccessibleData {
        cause: String,
        remedy: Option<RestartRemedy>,
    },
    /// A data directory is missing, or has files that prevent a start.
    InvalidData { cause: String },
    /// The audit log or the backup of the configuration cannot be written.
    UnwritableFile {
        cause: String,
        remedy: Option<RestartRemedy>,
    },
    UnreadableEnvFile {
        path: String,
        cause: String,
        remedy: Option<RestartRemedy>,
    },
    /// Two of the server's own listeners have the same port.
    PortClash {
        port: u16,
        first: String,
        second: String,
    },
    /// The server has rejected the TLS stores that the next start would load.
    RejectedRenewal { rejection: String },
    /// The running `QuorumServer` accepts the current `QuorumLearner`, but not the next one.
    RejectedLearner,
    OtherDirectory {
        key: String,
        running: String,
        next: String,
    },
    /// The member with this ID would start standalone.
    Standalone { id: i64 },
    /// The member with this ID would be a quorum by itself, and so lead beside its ensemble.
    SoleVoter { id: i64 },
    OtherId {
        path: String,
        running: i64,
        next: i64,
    },
    /// The tree has TTL nodes, which the next start would not load.
    TtlNodes,
}

/// A difference between the running process and the next one, which may remove an obstacle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestartRemedy {
    NewOptions,
    NewGroups,
}

impl fmt::Display for RestartObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const FAILS: &str = "the next start would fail";
        let hint = |remedy: &Option<RestartRemedy>| match remedy {
            Some(RestartRemedy::NewOptions) => {
                ". This check uses the options and environment that the server was started with, so \
                 a restart with new options may work"
            }
            Some(RestartRemedy::NewGroups) => {
                ". This check uses the groups that the server was started with, so a restart may \
                 work if its user has joined a new group"
            }
            None => "",
        };
        match self {
            Self::Hung => write!(
                f,
                "reading the files that the next start needs has taken over {} s",
                GRACE_PERIOD.as_secs()
            ),
            Self::InvalidConfig { cause, remedy }
            | Self::InaccessibleData { cause, remedy }
            | Self::UnwritableFile { cause, remedy } => {
                write!(f, "{FAILS}: {cause}{}", hint(remedy))
            }
            Self::InvalidData { cause } => write!(f, "{FAILS}: {cause}"),
            Self::UnreadableEnvFile {
                path,
                cause,
                remedy,
            } => write!(f, "{FAILS}: cannot read {path}: {cause}{}", hint(remedy)),
            Self::PortClash {
                port,
                first,
                second,
            } => write!(
                f,
                "{FAILS}: the {second} {port} is configured twice; it is also the {first}"
            ),
            Self::RejectedRenewal { rejection } => {
                write!(f, "the next start would load {rejection}")
            }
            Self::RejectedLearner => f.write_str(
                "the next start would use QuorumLearner credentials that the running QuorumServer \
                 rejects, so the other members would probably reject them too",
            ),
            Self::OtherDirectory { key, running, next } => write!(
                f,
                "the next start would use another {key}: {next} instead of {running}"
            ),
            Self::Standalone { id } => write!(
                f,
                "the next start would be standalone instead of member {id}: the configuration lists \
                 no ensemble"
            ),
            Self::SoleVoter { id } => write!(
                f,
                "the next start would make member {id} a quorum by itself, apart from its ensemble (split brain)"
            ),
            Self::OtherId {
                path,
                running,
                next,
            } => write!(
                f,
                "the next start would use another myid: {path} has {next} instead of {running}"
            ),
            Self::TtlNodes => write!(
                f,
                "{FAILS}: there are TTL nodes, but extendedTypesEnabled is no longer true"
            ),
        }
    }
}

/// The result of the latest checks.
#[derive(Default)]
pub struct RestartAlarm {
    pub(crate) state: Mutex<AlarmState>,
    /// Unset if the next start is assumed to have the same configuration.
    pub(crate) start: OnceLock<RecordedStart>,
}

/// How the server was started.
pub(crate) struct RecordedStart {
    pub(crate) launch: Launch,
    /// The environment files that were readable. A launcher may have read others as root.
    pub(crate) env_files: Vec<PathBuf>,
}

#[derive(Default)]
pub(crate) struct AlarmState {
    pub(crate) problem: Option<RestartObstacle>,
    /// When the running check began.
    pub(crate) checking_since: Option<Instant>,
    /// The problem that was last logged.
    pub(crate) reported: Option<RestartObstacle>,
    /// Why the server does not use the TLS stores that the next start would load.
    pub(crate) rejected_renewal: Option<String>,
}

impl RestartAlarm {
    /// Records whether a renewal is being rejected, which the next check takes into account.
    pub(crate) fn set_rejected_renewal(&self, rejection: Option<String>) {
        self.state.lock().rejected_renewal = rejection;
    }

    /// Returns why the alarm is raised, if it is.
    pub fn problem(&self) -> Option<RestartObstacle> {
        let state = self.state.lock();
        let is_hung = |since: Instant| since.elapsed() >= GRACE_PERIOD;
        if state.checking_since.is_some_and(is_hung) {
            return Some(RestartObstacle::Hung);
        }
        state.problem.clone()
    }
}
