//! Checks that Oxkeeper members would accept each other's quorum certificates.
//!
//! Invariant: only a certificate that the server's own verification rejects is a blocker. Nothing is
//! sent after the handshake, so no election connection is replaced.

use std::time::Duration;

use ox_command::four_letter_word::connect;
use ox_command::session::background_runtime;
use ox_config::{Config, ConfigWarning, KnownHosts, WarningKind};
use ox_proto::{EnsembleMember, PeerAddress};
use ox_server::QuorumCredentials;
use ox_tls::{HandshakeError, HostVerificationRules, QuorumTls};
use ox_txnlog::CallerError;
use tokio::time::timeout;

use super::report::Report;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns whether `warning` means that a member that connects to this one would reject it. A client
/// certificate, and any certificate with `fips-mode=false`, may instead name the host's address.
pub(super) fn is_own_certificate_rejected(config: &Config, warning: &ConfigWarning) -> bool {
    warning.kind == WarningKind::WrongHost
        && warning.key.ends_with("ssl.quorum.keyStore.location")
        && config.tls.quorum.as_ref().is_some_and(|tls| {
            tls.connects_with_tls && tls.settings.host_rules == HostVerificationRules::Jdk
        })
}

/// Checks the certificates. The other members are contacted only if this one `is_running`.
pub(super) fn check(
    config: &Config,
    is_running: bool,
    report: &mut Report,
) -> Result<(), CallerError> {
    let tls = QuorumCredentials::from_config(config)?
        .tls
        .filter(|tls| tls.connects_with_tls);
    let (Some(ensemble), Some(tls)) = (&config.ensemble, tls) else {
        return Ok(());
    };
    for warning in &config.warnings {
        if is_own_certificate_rejected(config, warning) {
            report.add_warning_as_blocker(
                warning,
                "follow 'Upgrading from servers that do not verify' in docs/operating/tls.md",
            );
        }
    }
    let runtime = background_runtime()?;
    for (id, member) in KnownHosts::read(ensemble)
        .resolve(&ensemble.members)
        .members
    {
        let name = format!("server.{}", id.0);
        let is_wildcard = member
            .addresses
            .iter()
            .all(|address| address.election_endpoint().is_wildcard());
        if id == ensemble.id {
            if is_wildcard && tls.context.settings().check_server_host {
                report.add_warning(
                    format!("it is unknown whether this member's quorum certificate names its host, because {name} has a wildcard address"),
                    "run this check on another member too, which verifies this one",
                );
            }
            continue;
        }
        let outcome = if is_wildcard {
            Err("its address is a wildcard, and zoo.cfg.bak does not name its host".into())
        } else if is_running {
            runtime.block_on(shake_hands(&tls, &member))
        } else {
            Err("this server is not running".into())
        };
        match outcome {
            Ok(()) => {}
            Err(error) if is_rejected_certificate(&error) => report.add_blocker(
                format!("Oxkeeper would reject the quorum certificate of {name}: {error}"),
                "give that member a trusted certificate for the host in its server.N line; see \
                 docs/operating/tls.md",
            ),
            Err(error) => report.add_warning(
                format!("it is unknown whether Oxkeeper would accept the quorum certificate of {name}: {error}"),
                "run this check again when all members are running, and have a known host",
            ),
        }
    }
    Ok(())
}

async fn shake_hands(tls: &QuorumTls, member: &EnsembleMember) -> Result<(), CallerError> {
    let hosts = Vec::from_iter(member.addresses.iter().map(|address| address.host.clone()));
    let mut failure = "it has no address".into();
    for endpoint in member.addresses.iter().map(PeerAddress::election_endpoint) {
        match connect(&endpoint.host, endpoint.port).await {
            Ok(stream) => {
                let handshake = timeout(HANDSHAKE_TIMEOUT, tls.connect(stream, &hosts)).await;
                handshake.unwrap_or(Err(HandshakeError::TimedOut))?;
                return Ok(());
            }
            Err(error) => failure = format!("{endpoint}: {error}").into(),
        }
    }
    Err(failure)
}

fn is_rejected_certificate(error: &CallerError) -> bool {
    error
        .downcast_ref()
        .is_some_and(HandshakeError::is_peer_certificate_rejected)
}
