//! The server mode that clients see.
//!
//! Source: `ZooKeeperServer.getState` and its overrides; operations.md 3.3 and 3.7.

use std::fmt;

use ox_zab::ServingRole;

/// The mode of a server that is serving clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerMode {
    /// A standalone server.
    Standalone,
    /// The leader of an ensemble.
    Leader,
    /// A follower. It is either a voting member or a non-voting follower that may become a voter.
    Follower,
    /// An observer.
    Observer,
    /// The server has no leader and serves only clients that allow read-only mode.
    ReadOnly,
}

impl ServerMode {
    /// Returns the mode of an ensemble member with this role.
    pub(crate) fn from_role(role: ServingRole) -> Self {
        match role {
            ServingRole::Leading => Self::Leader,
            ServingRole::Following => Self::Follower,
            ServingRole::Observing => Self::Observer,
        }
    }
}

/// Formats the mode as it appears in the output of the `srvr` and `mntr` commands.
impl fmt::Display for ServerMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Standalone => "standalone",
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::ReadOnly => "read-only",
        })
    }
}
