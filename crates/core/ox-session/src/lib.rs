//! Session expiry, watches and credentials.
//!
//! [`SessionTracker`] tracks sessions, and [`WatchManager`] the watches of their connections. Neither
//! reads a clock: time is passed in, in milliseconds.

mod credentials;
mod id;
mod tracker;
mod watch;

pub use credentials::{DigestAlgorithm, EnsembleNameCheck, EnsembleNames, RECONFIG_SCHEME};
pub use id::{derive_session_password, first_session_id};
pub use tracker::SessionTracker;
pub use watch::{
    AclSource, ClientId, FiredWatchStats, FiredWatchStatsByEvent, WatchCounts, WatchCursor,
    WatchKind, WatchManager, WatchTrigger,
};

/// The local session mode. A local session is known only to the server that created it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalSessions {
    /// All sessions are global.
    Off,
    /// Sessions are local and cannot create ephemerals (`localSessionsEnabled`).
    On,
    /// A local session becomes global when it creates its first ephemeral
    /// (`localSessionsUpgradingEnabled`).
    Upgrading,
}
