//! Checks that Oxkeeper members would accept each other's quorum certificates.
//!
//! Invariant: only a certificate that the server's own verification rejects is a blocker.

use ox_config::{Config, ConfigWarning, KnownHosts, WarningKind};
use ox_doctor::preflight::{PeerCertificate, has_unknown_host};
use ox_server::QuorumCredentials;
use ox_tls::HostVerificationRules;
use ox_txnlog::CallerError;

use super::report::Report;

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
    for (id, member) in KnownHosts::read(ensemble)
        .resolve(&ensemble.members)
        .members
    {
        let name = format!("server.{}", id.0);
        let is_wildcard = has_unknown_host(&member);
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
            PeerCertificate::Unknown(
                "its address is a wildcard, and zoo.cfg.bak does not name its host".into(),
            )
        } else if is_running {
            PeerCertificate::verify(&tls, &member)
        } else {
            PeerCertificate::Unknown("this server is not running".into())
        };
        match outcome {
            PeerCertificate::Accepted => {}
            PeerCertificate::Rejected(error) => report.add_blocker(
                format!("Oxkeeper would reject the quorum certificate of {name}: {error}"),
                "give that member a trusted certificate for the host in its server.N line; see \
                 docs/operating/tls.md",
            ),
            PeerCertificate::Unknown(error) => report.add_warning(
                format!("it is unknown whether Oxkeeper would accept the quorum certificate of {name}: {error}"),
                "run this check again when all members are running, and have a known host",
            ),
        }
    }
    Ok(())
}
