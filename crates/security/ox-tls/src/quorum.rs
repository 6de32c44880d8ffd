//! Quorum and election connections, with or without TLS.
//!
//! Invariant: with `sslQuorum`, nothing is sent to an unauthenticated peer. Without
//! `portUnification`, nothing is accepted from one. Source: `UnifiedServerSocket.java`,
//! `ZKTrustManager.java`; quorum.md 13.1.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::context::TlsContext;
use crate::handshake::HandshakeError;
use crate::stream::MaybeTlsStream;
use crate::{HostVerificationRules, host, name};

/// The first byte of a TLS handshake record. No plaintext quorum message starts with it.
pub const TLS_HANDSHAKE_RECORD_TYPE: u8 = 0x16;

/// The TLS policy for connections between ensemble members.
#[derive(Debug)]
pub struct QuorumTls {
    pub context: Arc<TlsContext>,
    /// Whether outgoing connections use TLS (`sslQuorum`).
    pub connects_with_tls: bool,
    /// Whether the quorum and election ports also accept plaintext connections (`portUnification`).
    pub accepts_plaintext: bool,
    /// How long to wait for a peer's first byte before treating the connection as plaintext
    /// (`handshakeDetectionTimeoutMillis`).
    pub detection: Duration,
    /// Whether to accept a connection from a non-member whose certificate matches its source
    /// address. A new server must be able to connect before a reconfiguration can add it.
    pub accepts_joiners: bool,
    /// Whether to also verify a peer's source address. If set, the host name that matches the
    /// peer's certificate must resolve to the source address.
    pub checks_source: bool,
    /// The hosts of all members.
    pub hosts: MemberHostNames,
    /// The hosts in this member's own `server.N` line.
    pub own_hosts: MemberHostNames,
}

/// A certificate that does not name the expected host.
pub(crate) struct HostMismatch {
    expected: String,
    /// The certificate is still accepted if one of these hosts resolves to the peer's address.
    pub(crate) unless_resolved: Vec<String>,
}

/// Hosts of the current configuration, updated on reconfiguration.
#[derive(Debug)]
pub struct MemberHostNames(RwLock<Arc<[String]>>);

impl MemberHostNames {
    pub fn new(hosts: impl IntoIterator<Item = String>) -> Self {
        Self(RwLock::new(hosts.into_iter().collect()))
    }

    /// Replaces the list of member hosts that subsequent handshakes are verified against.
    pub fn set_hosts(&self, hosts: impl IntoIterator<Item = String>) {
        *self.0.write() = hosts.into_iter().collect();
    }

    pub(crate) fn current_hosts(&self) -> Arc<[String]> {
        Arc::clone(&self.0.read())
    }
}

impl QuorumTls {
    /// Performs the handshake on an incoming connection if it uses TLS. The caller enforces the
    /// timeout.
    ///
    /// # Errors
    /// Fails if the handshake fails, or if TLS is required and the peer does not use it.
    pub async fn accept(&self, stream: TcpStream) -> Result<MaybeTlsStream, HandshakeError> {
        if self.accepts_plaintext && !begins_with_tls(&stream, self.detection).await? {
            return Ok(MaybeTlsStream::Plain(stream));
        }
        let acceptor = TlsAcceptor::from(self.context.server_config());
        let accepted = acceptor.accept(stream).await;
        let stream = accepted.map_err(HandshakeError::from_io)?;
        if self.context.settings().check_client_host
            && let Some(certificates) = stream.get_ref().1.peer_certificates()
            && let Some(leaf) = certificates.first()
        {
            let from = stream.get_ref().0.peer_addr().map_err(HandshakeError::Io)?;
            let ip = from.ip().to_canonical();
            if let Some(mismatch) = self.find_client_host_mismatch(leaf, Some(ip)) {
                mismatch.resolve(leaf, ip).await?;
            }
        }
        Ok(MaybeTlsStream::Tls(Box::new(stream.into())))
    }

    /// Performs the handshake on an outgoing connection if TLS is enabled. The server's certificate
    /// is verified against `hosts`.
    ///
    /// # Errors
    /// Fails if the handshake fails.
    pub async fn connect(
        &self,
        stream: TcpStream,
        hosts: &[String],
    ) -> Result<MaybeTlsStream, HandshakeError> {
        if !self.connects_with_tls {
            return Ok(MaybeTlsStream::Plain(stream));
        }
        let to = stream.peer_addr().map_err(HandshakeError::Io)?;
        let named = hosts
            .iter()
            .find_map(|host| ServerName::try_from(host.clone()).ok());
        let name = named.unwrap_or_else(|| ServerName::IpAddress(to.ip().into()));
        let connector = TlsConnector::from(self.context.client_config());
        let connected = connector.connect(name, stream).await;
        let stream = connected.map_err(HandshakeError::from_io)?;
        if self.context.settings().check_server_host {
            let certificates = stream.get_ref().1.peer_certificates();
            let leaf = certificates.and_then(<[_]>::first);
            let leaf = leaf.ok_or(HandshakeError::Plain)?;
            let ip = to.ip().to_canonical();
            if let Some(mismatch) = self.find_server_host_mismatch(leaf, hosts, Some(ip)) {
                mismatch.resolve(leaf, ip).await?;
            }
        }
        Ok(MaybeTlsStream::Tls(Box::new(stream.into())))
    }

    /// Verifies the host of a peer that connects from `ip`.
    pub(crate) fn find_client_host_mismatch(
        &self,
        leaf: &CertificateDer<'_>,
        ip: Option<IpAddr>,
    ) -> Option<HostMismatch> {
        let rules = self.context.settings().host_rules;
        let is_named = |host: &String| host::matches_certificate(leaf, host, rules);
        let hosts = self.hosts.current_hosts();
        let named: Vec<_> = hosts
            .iter()
            .filter(|host| is_named(host))
            .cloned()
            .collect();
        let ip = ip.map(|ip| ip.to_string());
        let names_ip = ip.as_ref().is_some_and(is_named);
        if named.is_empty() {
            let is_joiner = names_ip && self.accepts_joiners;
            (!is_joiner).then(|| HostMismatch {
                expected: hosts.join(", "),
                unless_resolved: if names_ip { hosts.to_vec() } else { Vec::new() },
            })
        } else {
            (self.checks_source && !names_ip).then(|| HostMismatch {
                expected: format!("its source address {}", ip.unwrap_or_default()),
                unless_resolved: named,
            })
        }
    }

    /// Verifies the host of a peer that is listed with `hosts`, and was reached at `ip`.
    pub(crate) fn find_server_host_mismatch(
        &self,
        leaf: &CertificateDer<'_>,
        hosts: &[String],
        ip: Option<IpAddr>,
    ) -> Option<HostMismatch> {
        let rules = self.context.settings().host_rules;
        let is_named = |host: &String| host::matches_certificate(leaf, host, rules);
        if hosts.iter().any(is_named) {
            return None;
        }
        let names_ip = rules == HostVerificationRules::ZooKeeper
            && ip.is_some_and(|ip| is_named(&ip.to_string()));
        Some(HostMismatch {
            expected: hosts.join(", "),
            unless_resolved: if names_ip { hosts.to_vec() } else { Vec::new() },
        })
    }
}

impl HostMismatch {
    /// Fails unless a lookup shows that the certificate is for the peer at `ip` after all.
    async fn resolve(self, leaf: &CertificateDer<'_>, ip: IpAddr) -> Result<(), HandshakeError> {
        if any_host_resolves_to(&self.unless_resolved, ip).await {
            Ok(())
        } else {
            Err(host_mismatch_error(leaf, self.expected))
        }
    }
}

/// Returns whether the connection starts with a TLS handshake, without consuming any bytes.
///
/// # Errors
/// Fails if the connection fails or is closed.
pub async fn begins_with_tls(
    stream: &TcpStream,
    detection_timeout: Duration,
) -> Result<bool, HandshakeError> {
    let mut first = [0];
    match timeout(detection_timeout, stream.peek(&mut first)).await {
        Ok(Ok(_)) => Ok(first == [TLS_HANDSHAKE_RECORD_TYPE]),
        Ok(Err(error)) => Err(HandshakeError::Io(error)),
        Err(_) => Ok(false),
    }
}

/// Returns whether any of the hosts resolves to `ip`. Reverse lookups are avoided because the owner
/// of an address controls its PTR record.
async fn any_host_resolves_to(hosts: &[String], ip: IpAddr) -> bool {
    for host in hosts {
        let found = lookup_host((host.trim_matches(['[', ']']), 0)).await;
        if found.is_ok_and(|mut found| found.any(|address| address.ip().to_canonical() == ip)) {
            return true;
        }
    }
    false
}

fn host_mismatch_error(leaf: &CertificateDer<'_>, host: String) -> HandshakeError {
    let subject = name::printable_subject(leaf);
    HandshakeError::Host { subject, host }
}

/// Verifies a client's certificate against its IP address.
///
/// # Errors
/// Fails if the certificate does not match.
pub fn verify_peer_address(
    leaf: &CertificateDer<'_>,
    peer: SocketAddr,
    rules: HostVerificationRules,
) -> Result<(), HandshakeError> {
    let ip = peer.ip().to_canonical().to_string();
    if host::matches_certificate(leaf, &ip, rules) {
        Ok(())
    } else {
        Err(host_mismatch_error(leaf, ip))
    }
}
