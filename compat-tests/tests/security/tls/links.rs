//! Tests quorum TLS in mixed ensembles.

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::history::RecordedWorkload;
use compat_tests::pki::{CertificateAuthority, CertificateStrength, StoreFormat};
use compat_tests::server::ServerKind;
use compat_tests::service;
use compat_tests::suite::{SkipReason, print_line};

use super::tls_server::{SharedFixtures, shared_fixtures};

/// The session timeout, which is longer than any restart takes.
const SESSION_TIMEOUT_MS: i32 = 40_000;

/// The number of acknowledged writes to wait for between two restarts.
const WRITES_PER_STEP: u64 = 100;

/// Configures an ensemble in which each member uses a different key store format.
fn write_configs(
    work_dir: &std::path::Path,
    authority: &CertificateAuthority,
    kinds: &[ServerKind],
    plan: EnsembleBuilder,
) -> Ensemble {
    let mut ensemble = plan.write_configs(work_dir);
    for (index, _) in kinds.iter().enumerate() {
        let form = StoreFormat::ALL[index % StoreFormat::ALL.len()];
        for (key, value) in authority.config_entries("ssl.quorum", "member", form) {
            ensemble.set_config_value(index + 1, &key, &value);
        }
    }
    ensemble
}

/// Restarts all servers with new settings, the leader last.
#[track_caller]
fn restart_all(
    ensemble: &mut Ensemble,
    description: &str,
    config_entries: &[(&str, &str)],
) -> Result<(), SkipReason> {
    let leader = ensemble.wait_for_leader();
    let mut sids: Vec<ServerId> = ensemble.server_ids();
    sids.retain(|sid| *sid != leader);
    sids.push(leader);
    for sid in sids {
        ensemble.stop(sid);
        for (key, value) in config_entries {
            ensemble.set_config_value(sid, key, value);
        }
        ensemble.start(sid)?;
        let mode = ensemble.wait_until_serving(sid);
        let leader = ensemble.wait_for_leader();
        let zxid = wait_for("the leader's zxid", || ensemble.last_zxid(leader));
        wait_for("the leader's transactions", || {
            ensemble.last_zxid(sid).filter(|seen| zxid <= *seen)
        });
        print_line(format!(
            "   {description}: server {sid}, {} ({mode:?})",
            ensemble.server_kind(sid)
        ));
    }
    Ok(())
}

/// Enables quorum TLS with rolling restarts under write load, as described in the ZooKeeper manual.
/// First the ports accept both plaintext and TLS, then the servers connect with TLS, and finally
/// the ports accept only TLS.
pub(crate) fn an_ensemble_with_apache_changes_to_tls_while_it_runs() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let SharedFixtures { authority, .. } = shared_fixtures()?;
    let (ours, java) = (ServerKind::under_test(), ServerKind::reference());
    let kinds = [java, ours, java];
    let mut ensemble = write_configs(
        home.path(),
        authority,
        &kinds,
        EnsembleBuilder::with_voters(&kinds),
    );
    ensemble.start_all()?;
    let mut recording =
        RecordedWorkload::start(&ensemble.client_addresses(), 0, 4, SESSION_TIMEOUT_MS);
    for (what, lines) in [
        ("ports accept both", &[("portUnification", "true")][..]),
        ("servers connect with TLS", &[("sslQuorum", "true")]),
        ("ports accept only TLS", &[("portUnification", "false")]),
    ] {
        recording.wait_for_writes_in(&ensemble, WRITES_PER_STEP);
        restart_all(&mut ensemble, what, lines)?;
    }
    recording.wait_for_writes_in(&ensemble, WRITES_PER_STEP);
    let mut history = recording.finish();
    print_line(format!("   {}", history.format_summary()));
    history.close_sessions();
    history.check_after_sessions_closed(&ensemble.assert_members_consistent());
    // Each implementation must lead an ensemble with TLS.
    let mut led = Vec::new();
    while led.len() < 2 {
        let leader = ensemble.wait_for_leader();
        let kind = ensemble.server_kind(leader);
        if !led.contains(&kind) {
            service::run_service_checks(&ensemble, &format!("/service-{}", led.len()));
            print_line(format!("   all under TLS, {kind} leads: passed"));
            led.push(kind);
        }
        if led.len() < 2 {
            restart_with_leader_kind(&mut ensemble, if kind == ours { java } else { ours })?;
        }
    }
    Ok(())
}

/// Restarts the ensemble so that a server of implementation `kind` becomes the leader.
#[track_caller]
fn restart_with_leader_kind(ensemble: &mut Ensemble, kind: ServerKind) -> Result<(), SkipReason> {
    let sids = ensemble.server_ids();
    let of_kind = |sid: &ServerId| ensemble.server_kind(*sid) == kind;
    let chosen = sids
        .iter()
        .copied()
        .rfind(of_kind)
        .expect("one of each kind");
    for &sid in &sids {
        ensemble.stop(sid);
    }
    // Of two servers with the same data, the one with the higher ID is elected.
    let other = sids
        .iter()
        .copied()
        .find(|sid| *sid < chosen)
        .expect("a smaller id");
    ensemble.start(chosen)?;
    ensemble.start(other)?;
    ensemble.wait_until_all_serving();
    ensemble.start_all()
}

/// Checks that both server implementations verify the host names of other members when FIPS mode is
/// off.
pub(crate) fn an_ensemble_with_apache_verifies_hosts() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let SharedFixtures { authority, .. } = shared_fixtures()?;
    let (ours, java) = (ServerKind::under_test(), ServerKind::reference());
    let kinds = [ours, java, ours];
    let plan = EnsembleBuilder::with_voters(&kinds)
        .with_observers(&[java])
        .with_property("zookeeper.fips-mode", "false")
        .with_config("sslQuorum", "true");
    let kinds = [ours, java, ours, java];
    let mut ensemble = write_configs(home.path(), authority, &kinds, plan);
    ensemble.start_all()?;
    service::run_service_checks(&ensemble, "/service");
    print_line(format!(
        "   Oxkeeper and {java} with host name verification: passed"
    ));
    Ok(())
}

/// Checks that members whose certificates use weak keys or signature algorithms accept each other's
/// certificates.
pub(crate) fn an_ensemble_with_apache_and_weak_certificates() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let authority = CertificateAuthority::new(&home.path().join("authority"))?;
    let strength = CertificateStrength {
        bits: "1024",
        signature: "SHA1withECDSA",
    };
    authority.issue_weak("member", "CN=Member", strength);
    let (ours, java) = (ServerKind::under_test(), ServerKind::reference());
    let kinds = [ours, java, ours];
    let plan = EnsembleBuilder::with_voters(&kinds).with_config("sslQuorum", "true");
    let mut ensemble = write_configs(&home.path().join("members"), &authority, &kinds, plan);
    ensemble.start_all()?;
    service::run_service_checks(&ensemble, "/service");
    print_line(format!(
        "   Oxkeeper and {java}, RSA keys of 1024 bits signed with SHA-1: passed"
    ));
    Ok(())
}

/// A member cannot join if its certificate is from another CA or for another host.
pub(crate) fn untrusted_member_is_rejected() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let SharedFixtures {
        authority,
        untrusted: other,
        ..
    } = shared_fixtures()?;
    let kinds = [ServerKind::under_test(); 3];
    let plan = EnsembleBuilder::with_voters(&kinds).with_config("sslQuorum", "true");
    let mut ensemble = write_configs(home.path(), authority, &kinds, plan);
    for sid in [1, 2] {
        ensemble.start(sid)?;
    }
    ensemble.wait_until_all_serving();
    let elsewhere = authority.config_entries("ssl.quorum", "elsewhere", StoreFormat::Pkcs12);
    for (what, lines, reason) in [
        (
            "from another authority",
            other.config_entries("ssl.quorum", "member", StoreFormat::Pkcs12),
            "UnknownIssuer",
        ),
        ("for another host", elsewhere, "does not match 127.0.0.1"),
    ] {
        // The member trusts the others, so they are the ones that reject the connection.
        let trust = authority.config_entries("ssl.quorum", "member", StoreFormat::Pkcs12);
        let trust = trust
            .into_iter()
            .filter(|(key, _)| key.contains("trustStore"));
        for (key, value) in lines.into_iter().chain(trust) {
            ensemble.set_config_value(3, &key, &value);
        }
        let before = [1, 2].map(|sid| ensemble.read_log(sid).len());
        ensemble.start(3)?;
        for (sid, before) in [1, 2].into_iter().zip(before) {
            wait_for(&format!("server {sid} to log {reason:?}"), || {
                ensemble.read_log(sid)[before..]
                    .contains(reason)
                    .then_some(())
            });
        }
        assert_eq!(ensemble.query_role(3), None, "{what}");
        ensemble.kill(3);
        print_line(format!("   rejected: a member with a certificate {what}"));
    }
    for (key, value) in authority.config_entries("ssl.quorum", "member", StoreFormat::Pkcs12) {
        ensemble.set_config_value(3, &key, &value);
    }
    ensemble.start_all()?;
    ensemble.assert_members_consistent();
    Ok(())
}

/// Checks host name verification when the `server.N` lines use `127.0.0.1` and the certificates
/// match only that address's reverse DNS name.
pub(crate) fn cve_2026_24281_reverse_dns_is_not_trusted() -> Result<(), SkipReason> {
    let SharedFixtures { authority, .. } = shared_fixtures()?;
    let mut plan = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 2])
        .with_config("sslQuorum", "true")
        .with_property("zookeeper.fips-mode", "false");
    for (key, value) in authority.config_entries("ssl.quorum", "named", StoreFormat::Pem) {
        plan = plan.with_config(&key, &value);
    }
    let mut ensemble = plan.build();
    ensemble.start(1)?;
    ensemble.start(2)?;
    ensemble.wait_for_log(2, "does not match 127.0.0.1");
    assert_eq!([1, 2].map(|sid| ensemble.query_role(sid)), [None, None]);
    Ok(())
}
