//! The interface through which the checks reach the servers.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;

use ox_proto::{Endpoint, EnsembleConfig, ServerId, Zxid};
use ox_tls::CertificateInfo;

/// The network operations that the checks use. Each call opens at most one connection and times out
/// within seconds.
pub(crate) trait Network: Sync {
    /// Sends a four-letter word and returns the response.
    ///
    /// # Errors
    /// Fails if the server is unreachable or does not respond.
    fn send_four_letter_word(&self, server: &Endpoint, word: &str) -> io::Result<String>;

    /// Opens a session and reads `/zookeeper/config`.
    ///
    /// # Errors
    /// Fails if no session can be established, or if the znode may list another ensemble.
    fn fetch_config(&self, server: &Endpoint) -> io::Result<String>;

    /// Asks an Oxkeeper member about its ensemble, which works without a leader.
    ///
    /// # Errors
    /// Fails if the server is not an Oxkeeper member, or denies access.
    fn fetch_view(&self, server: &Endpoint) -> io::Result<EnsembleView>;

    /// Asks an Oxkeeper server for the reports of all members, which no whitelist restricts.
    ///
    /// # Errors
    /// Fails if the server is too old, or if the caller has neither its token nor a superuser's
    /// credentials.
    fn fetch_reports(&self, server: &Endpoint) -> io::Result<Vec<MemberReports>>;

    /// Opens a session and searches a bounded part of the tree for znodes with large data or many
    /// children.
    ///
    /// # Errors
    /// Fails if no session can be established.
    fn find_large_znodes(&self, server: &Endpoint) -> io::Result<Vec<LargeZnode>>;

    /// Opens a TCP connection without sending any data.
    ///
    /// # Errors
    /// Fails if the port does not accept connections.
    fn connect(&self, endpoint: &Endpoint) -> io::Result<()>;

    /// Returns the certificate that a TLS port presents.
    ///
    /// # Errors
    /// Fails if the port does not use TLS or presents no certificate.
    fn fetch_certificate(&self, endpoint: &Endpoint) -> io::Result<CertificateInfo>;

    /// Resolves a host name.
    ///
    /// # Errors
    /// Fails if the name does not resolve.
    fn resolve_host(&self, host: &str) -> io::Result<Vec<IpAddr>>;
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

/// An ensemble according to one Oxkeeper member.
#[derive(Clone, Debug)]
pub(crate) struct EnsembleView {
    pub reported_by: ServerId,
    pub config: EnsembleConfig,
    /// The members whose role it knows, including itself.
    pub members: BTreeMap<ServerId, MemberView>,
}

#[derive(Clone, Debug)]
pub(crate) struct MemberView {
    pub client_address: Option<Endpoint>,
    pub has_leader: bool,
    /// Whether it has no vote because it is empty and `db.autocreate` is false.
    pub is_uninitialized: bool,
    /// The data state and its reason, if the member is known to be fenced or recovering.
    pub data_fault: Option<(String, String)>,
}

/// What an Oxkeeper server reveals to a privileged caller.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberReports {
    /// The server ID, or `None` for a standalone server.
    pub id: Option<ServerId>,
    /// The responses to four-letter words, by word.
    pub responses: BTreeMap<String, String>,
    pub jute_max_buffer: Option<usize>,
    /// The members that the server read at startup, unless reconfiguration can change them.
    pub static_members: Option<EnsembleConfig>,
    /// The last zxid from its ensemble, if the server is a former member that runs standalone.
    pub last_replicated_zxid: Option<Zxid>,
}
