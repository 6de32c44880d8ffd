//! Asks one server on its client port.

use std::io::{self, ErrorKind};
use std::net::IpAddr;

use ox_admin::cluster::{ClusterStatus, MemberStatus, Role, Source};
use ox_command::membership::{conf_value, membership_in_conf, parse_membership};
use ox_command::srvr::{Mode, SrvrResponse};
use ox_proto::{Endpoint, EnsembleConfig, ServerId};

/// How a tool reaches the servers, with its own credentials. Each call opens at most one connection,
/// and times out within seconds.
pub trait Transport: Sync {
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

    /// Asks an Oxkeeper server about its ensemble, which works without a leader.
    ///
    /// # Errors
    /// Fails if the server is not Oxkeeper, or with `PermissionDenied` if it denies access.
    fn fetch_view(&self, server: &Endpoint) -> io::Result<ClusterStatus>;

    /// Opens a TCP connection without sending any data.
    ///
    /// # Errors
    /// Fails if the port does not accept connections.
    fn connect(&self, endpoint: &Endpoint) -> io::Result<()>;

    /// Resolves a host name.
    ///
    /// # Errors
    /// Fails if the name does not resolve.
    fn resolve_host(&self, host: &str) -> io::Result<Vec<IpAddr>>;
}

/// A server's client address, and what it has answered there.
#[derive(Debug)]
pub struct Contact {
    pub at: Endpoint,
    pub id: Option<ServerId>,
    pub origin: Origin,
    pub answer: Answer,
}

/// Where a client address comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Argument,
    /// The server's own `zoo.cfg`, so the address may not be the one that clients use.
    ConfigFile,
    ServerLine,
    /// The `server.N` line has no plaintext client port.
    Guess,
}

#[derive(Debug)]
pub enum Answer {
    /// Another member has provided this one's report.
    NotAsked,
    /// The server's view of its whole ensemble.
    View(Box<ClusterStatus>),
    /// What `srvr` reveals, and why an Oxkeeper member provided no view.
    Words(Box<MemberStatus>, Option<io::Error>),
    /// The message names the server.
    Failed(io::Error),
}

impl Contact {
    pub fn new(at: Endpoint, id: Option<ServerId>, origin: Origin) -> Self {
        Self {
            at,
            id,
            origin,
            answer: Answer::NotAsked,
        }
    }

    pub fn view(&self) -> Option<&ClusterStatus> {
        match &self.answer {
            Answer::View(view) => Some(view),
            _ => None,
        }
    }

    pub(super) fn is_for(&self, member: &MemberStatus) -> bool {
        self.id.is_some() && self.id.map(|id| id.0) == member.id
    }

    pub(super) fn is_named(&self) -> bool {
        matches!(self.origin, Origin::Argument | Origin::ConfigFile)
    }

    pub(super) fn is_running(&self) -> bool {
        self.own_report().is_some()
    }

    pub(super) fn is_standalone(&self) -> bool {
        self.own_report()
            .is_some_and(|own| own.role == Some(Role::Standalone))
    }

    /// Returns what the server has said about itself.
    fn own_report(&self) -> Option<&MemberStatus> {
        match &self.answer {
            Answer::View(view) => view.reporter(),
            Answer::Words(own, _) => Some(own),
            Answer::NotAsked | Answer::Failed(_) => None,
        }
    }

    /// Returns the status according to only this server.
    pub(super) fn own_status(&self) -> Option<ClusterStatus> {
        if let Some(view) = self.view() {
            return Some(view.clone());
        }
        let mut status = ClusterStatus {
            members: vec![self.own_report()?.clone()],
            ..ClusterStatus::default()
        };
        status.assess();
        Some(status)
    }

    pub(super) fn ask(mut self, transport: &dyn Transport) -> Self {
        self.answer = ask(&self.at, transport);
        if self.is_named() {
            let reported = self.view().and_then(|view| view.reported_by);
            self.id = reported.map(ServerId).or(self.id);
        }
        self
    }

    /// Reads the ID and the ensemble of a member that offers only ZooKeeper's interfaces.
    pub(super) fn discover_members(&mut self, transport: &dyn Transport) -> Option<EnsembleConfig> {
        let role = self
            .own_report()?
            .role
            .filter(|role| *role != Role::Standalone)?;
        let conf = transport
            .send_four_letter_word(&self.at, "conf")
            .unwrap_or_default();
        let text = match membership_in_conf(&conf) {
            Some(text) => text.to_owned(),
            None if role == Role::Looking => return None,
            None => transport.fetch_config(&self.at).ok()?,
        };
        let id = conf_value(&conf, "serverId").and_then(|id| id.parse().ok());
        self.id = id.map(ServerId).or(self.id);
        parse_membership(&text)
    }
}

fn ask(at: &Endpoint, transport: &dyn Transport) -> Answer {
    // Apache ZooKeeper would log a control connection as an error, so ask for the version first.
    let response = match transport.send_four_letter_word(at, "srvr") {
        Ok(response) => response,
        Err(error) => {
            return Answer::Failed(io::Error::new(error.kind(), format!("{at}: {error}")));
        }
    };
    let srvr = SrvrResponse::parse(&response);
    let member = Box::new(to_member_status(at, &srvr));
    if srvr.is_apache() && member.role.is_some() {
        return Answer::Words(member, None);
    }
    if member.role.is_none() && !response.is_empty() {
        return Answer::Failed(io::Error::other(format!(
            "{at}: this is not the client port of a ZooKeeper server"
        )));
    }
    match transport.fetch_view(at) {
        Ok(mut view) => {
            // A member that reaches no other may know itself only by a wildcard address.
            if let Some(own) = view
                .members
                .iter_mut()
                .find(|own| own.id == view.reported_by)
            {
                own.replace_wildcard_host(&at.host);
            }
            Answer::View(Box::new(view))
        }
        Err(error) if member.role.is_none() => Answer::Failed(error),
        Err(error) => {
            // A server that is not serving reveals no version, but only Oxkeeper sends a denial.
            let is_oxkeeper = srvr.is_oxkeeper() || error.kind() == ErrorKind::PermissionDenied;
            Answer::Words(member, is_oxkeeper.then_some(error))
        }
    }
}

fn to_member_status(at: &Endpoint, srvr: &SrvrResponse) -> MemberStatus {
    let role = match srvr.mode {
        Some(Mode::Leader) => Some(Role::Leader),
        Some(Mode::Follower) => Some(Role::Follower),
        Some(Mode::Observer) => Some(Role::Observer),
        Some(Mode::Standalone) => Some(Role::Standalone),
        Some(Mode::ReadOnly) => Some(Role::ReadOnly),
        None => srvr.is_not_serving.then_some(Role::Looking),
    };
    // Apache ZooKeeper appends a commit hash.
    let version = srvr.version.as_deref().map(|text| {
        if srvr.is_oxkeeper() {
            text
        } else {
            text.split('-').next().unwrap_or(text)
        }
    });
    MemberStatus {
        address: Some(at.to_string()),
        source: Source::FourLetterWords,
        voter: role != Some(Role::Observer),
        role,
        version: version.map(str::to_owned),
        zxid: srvr.zxid.map(|zxid| zxid.to_string()),
        // The count includes the connection that asked for it.
        connections: srvr.connections.map(|count| count.saturating_sub(1)),
        ..MemberStatus::default()
    }
}

/// Returns whether two addresses lead to the same port.
pub fn is_same_endpoint(left: &Endpoint, right: &Endpoint, transport: &dyn Transport) -> bool {
    if left.port != right.port || left.host == right.host {
        return left == right;
    }
    let addresses = |at: &Endpoint| transport.resolve_host(&at.host).unwrap_or_default();
    let others = addresses(right);
    addresses(left)
        .iter()
        .any(|address| others.contains(address))
}
