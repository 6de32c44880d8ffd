//! The interface through which the checks reach the servers.

use std::io;

use ox_admin::cluster::MemberDiagnostics;
use ox_cluster::survey::Transport;
use ox_proto::Endpoint;

/// The network operations that the checks need beyond those of the survey.
pub(crate) trait Network: Transport {
    /// Asks an Oxkeeper server for the reports of all members, which no whitelist restricts.
    ///
    /// # Errors
    /// Fails if the caller has neither its token nor a superuser's
    /// credentials.
    fn fetch_reports(&self, server: &Endpoint) -> io::Result<Vec<MemberDiagnostics>>;

    /// Opens a session and searches a bounded part of the tree for znodes with large data or many
    /// children.
    ///
    /// # Errors
    /// Fails if no session can be established.
    fn find_large_znodes(&self, server: &Endpoint) -> io::Result<Vec<LargeZnode>>;
}

/// A znode whose data or child list may exceed a client's `jute.maxbuffer`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LargeZnode {
    pub path: String,
    pub data_bytes: usize,
    pub children: usize,
    /// The serialized size of the child list, or `None` if it has too many entries to be read.
    pub child_list_bytes: Option<usize>,
}
