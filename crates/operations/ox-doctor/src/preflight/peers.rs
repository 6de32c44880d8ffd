//! Verifies the other members' quorum certificates with the stores of the next start.
//!
//! Invariant: nothing is sent after the handshake, so no election connection is replaced.

use std::collections::BTreeSet;
use std::time::Duration;

use ox_cluster::survey::in_parallel;
use ox_command::four_letter_word::connect;
use ox_command::session::block_on;
use ox_config::{Config, KnownHosts};
use ox_proto::{EnsembleMember, PeerAddress};
use ox_server::QuorumCredentials;
use ox_tls::{HandshakeError, QuorumTls};
use ox_txnlog::CallerError;
use ox_zab::contains_quorum;
use tokio::time::timeout;

use super::obstacle::{EXIT_CONFIG, Obstacle};
use crate::id::Id;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of a TLS handshake with another member.
pub enum PeerCertificate {
    Accepted,
    Rejected(HandshakeError),
    /// The member was not reached, or has ended the handshake.
    Unknown(CallerError),
}

impl PeerCertificate {
    /// Connects to the election port of `member` as a server with `tls` would. Blocks.
    pub fn verify(tls: &QuorumTls, member: &EnsembleMember) -> Self {
        let verified =
            block_on(async { timeout(HANDSHAKE_TIMEOUT, shake_hands(tls, member)).await });
        match verified {
            Ok(Ok(certificate)) => certificate,
            Ok(Err(_)) => Self::Unknown(HandshakeError::TimedOut.into()),
            Err(error) => Self::Unknown(error.into()),
        }
    }
}

async fn shake_hands(tls: &QuorumTls, member: &EnsembleMember) -> PeerCertificate {
    let hosts = Vec::from_iter(member.addresses.iter().map(|address| address.host.clone()));
    let mut failure = "it has no address".into();
    for endpoint in member.addresses.iter().map(PeerAddress::election_endpoint) {
        match connect(&endpoint.host, endpoint.port).await {
            Ok(stream) => {
                return match tls.connect(stream, &hosts).await {
                    Ok(_) => PeerCertificate::Accepted,
                    Err(error) if error.is_peer_certificate_rejected() => {
                        PeerCertificate::Rejected(error)
                    }
                    Err(error) => PeerCertificate::Unknown(error.into()),
                };
            }
            Err(error) => failure = format!("{endpoint}: {error}").into(),
        }
    }
    PeerCertificate::Unknown(failure)
}

/// Returns an obstacle if a start with `next` would reject a voter, and find no quorum without it.
pub(super) fn check_certificates(next: &Config) -> Option<Obstacle> {
    let ensemble = next.ensemble.as_ref()?;
    let tls = QuorumCredentials::from_config(next).ok()?.tls;
    let tls = tls.filter(|tls| tls.connects_with_tls)?;
    let config = KnownHosts::read(ensemble).resolve(&ensemble.members);
    let peers = config.members.iter().filter(|(id, member)| {
        **id != ensemble.id && config.is_voter(**id) && !has_unknown_host(member)
    });
    let mut accepted = BTreeSet::from([ensemble.id]);
    let mut rejected = Vec::new();
    for (id, certificate) in in_parallel(peers, |(id, member)| {
        (*id, PeerCertificate::verify(&tls, member))
    }) {
        match certificate {
            PeerCertificate::Accepted => _ = accepted.insert(id),
            PeerCertificate::Rejected(error) => rejected.push(format!("server.{}: {error}", id.0)),
            PeerCertificate::Unknown(_) => {}
        }
    }
    if rejected.is_empty() || contains_quorum(&config, &accepted) {
        return None;
    }
    let what = format!(
        "the member would not rejoin, because it would reject the quorum certificate of {}",
        rejected.join("; ")
    );
    Some(Obstacle::new(Id::Tls1, what, EXIT_CONFIG))
}

/// Returns whether the member's line has only wildcard addresses.
pub fn has_unknown_host(member: &EnsembleMember) -> bool {
    let mut addresses = member.addresses.iter();
    addresses.all(|address| address.election_endpoint().is_wildcard())
}
