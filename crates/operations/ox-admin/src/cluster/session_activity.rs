//! The state and the recent requests of sessions, as a timeline includes them.

use ox_server::requests::ConnectionReport;
use serde::{Deserialize, Serialize};

use super::watches::WatchedPaths;

/// The sessions that a query selects.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientDetails {
    pub sessions: Vec<SessionActivity>,
    /// The number of further sessions that match.
    pub other_sessions: usize,
    /// The records that are missing, and why.
    pub missing: Vec<String>,
}

/// The state and the recent requests of one session.
#[derive(Debug, Serialize, Deserialize)]
pub struct SessionActivity {
    pub session: String,
    /// `None` if the session has ended, or the member that was asked has no leader.
    pub ephemerals: Option<Ephemerals>,
    /// Its last connections that have a record, oldest first.
    pub connections: Vec<ConnectionDetails>,
    /// Always empty. The tools of Oxkeeper 0.8 require the field.
    #[serde(skip_deserializing)]
    pub causes: [(); 0],
}

/// The ephemeral znodes of a session.
#[derive(Debug, Serialize, Deserialize)]
pub struct Ephemerals {
    pub paths: Vec<String>,
    /// Their number, which may exceed the number listed.
    pub total: usize,
}

/// A connection, and the member that has recorded it.
#[derive(Debug, Serialize, Deserialize)]
pub struct ConnectionDetails {
    pub member: Option<i64>,
    #[serde(flatten)]
    pub report: ConnectionReport,
    /// `None` if the connection has closed.
    pub watches: Option<WatchedPaths>,
    /// What is waiting on the server's side, or was when the connection closed.
    pub observation: String,
}
