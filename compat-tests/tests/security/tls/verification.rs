//! Host name verification between members, separate stores, revocation, and reloading.

use std::path::Path;
use std::process::Command;

use compat_tests::apache::ApacheVersion;
use compat_tests::cluster_command::{NO_DISK_PROBLEMS, config_path, wait_for_run};
use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::output::Capture as _;
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, SEQUENTIAL};
use rustix::process::Signal;

use super::certificate_acceptance::responds_to_vote;
use super::openssl::{CA_EXTENSIONS, CertificateSpec, LOOPBACK_SAN, TestPki};
use super::tls_server::{has_response, send_srvr_over_tls};

const KEY_STORE_LOCATION_KEY: &str = "ssl.quorum.keyStore.location";
const HOSTNAME_VERIFICATION_KEY: &str = "ssl.quorum.hostnameVerification";
const OTHER_HOST_SAN: &str = "subjectAltName=DNS:app.example.com";
const WRONG_HOST_MESSAGE: &str = "CN=app,O=Example is not for 127.0.0.1";

fn quorum_tls_ensemble_builder(pki: &TestPki, kinds: &[ServerKind]) -> EnsembleBuilder {
    let trusted = pki.write("trust.pem", &pki.read("root.crt"));
    EnsembleBuilder::with_voters(kinds)
        .with_config("sslQuorum", "true")
        .with_config("ssl.quorum.trustStore.location", &trusted)
}

pub(crate) fn member_with_a_wrong_certificate_verifies_and_warns() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let pki = TestPki::new(&home.path().join("pki"))?;
    pki.issue_leaf_certificate("member", LOOPBACK_SAN);
    pki.issue_leaf_certificate("app", OTHER_HOST_SAN);
    let install = |name: &str| pki.write("own.pem", &pki.read(&format!("{name}.pem")));
    let plan = quorum_tls_ensemble_builder(&pki, &[ServerKind::Oxkeeper; 3])
        .with_config(KEY_STORE_LOCATION_KEY, &install("member"));
    let mut ensemble = plan.write_configs(home.path());
    let (election, quorum) = ensemble.peer_ports(1);
    let start = |ensemble: &mut Ensemble| {
        ensemble.start(1)?;
        wait_for("the election port", || {
            std::net::TcpStream::connect(("127.0.0.1", election)).ok()
        });
        Ok(())
    };
    let admitted = || ["member", "app"].map(|name| responds_to_vote(&pki, name, election, 3));

    start(&mut ensemble)?;
    assert_eq!(admitted(), [true, false]);
    install("app");
    ensemble.wait_for_log(1, "cannot reload the TLS keys");
    assert_eq!(admitted(), [true, false], "after a rejected renewal");

    ensemble.kill(1);
    start(&mut ensemble)?;
    assert_eq!(admitted(), [true, false], "after a restart");
    ensemble.wait_for_log(1, WRONG_HOST_MESSAGE);
    ensemble.kill(1);
    let run = |ensemble: &Ensemble, args: &[&str]| {
        let mut command = Command::new(oxkeeper_binary());
        let output = command
            .args(args)
            .arg(ensemble.home_dir(1).join("zoo.cfg"))
            .capture();
        let text = output.text();
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        (output.code(), text)
    };
    for args in [
        &["serve", "--check-config"][..],
        &["doctor", "check"],
        &["trial", "check"],
    ] {
        let (code, text) = run(&ensemble, args);
        assert!(
            text.contains(WRONG_HOST_MESSAGE) && text.contains(HOSTNAME_VERIFICATION_KEY),
            "{args:?}: {text}"
        );
        match args[0] {
            "serve" => assert_eq!(code, Some(0), "{text}"),
            "trial" => assert_eq!(code, Some(3), "{text}"),
            _ => assert!(text.contains("TLS-1"), "{text}"),
        }
    }

    ensemble.set_config_value(1, HOSTNAME_VERIFICATION_KEY, "false");
    start(&mut ensemble)?;
    assert_eq!(admitted(), [true, true], "without verification");
    ensemble.kill(1);
    let (code, text) = run(&ensemble, &["trial", "check"]);
    assert_eq!(code, Some(0), "{text}");
    ensemble.set_config_value(1, HOSTNAME_VERIFICATION_KEY, "true");

    let line = format!("0.0.0.0:{quorum}:{election}");
    ensemble.set_config_value(1, "server.1", &line);
    start(&mut ensemble)?;
    assert_eq!(admitted(), [true, false], "with a wildcard address");
    Ok(())
}

/// The other members stop trusting one member's CA, while its quorum connections stay open.
pub(crate) fn rejected_member_is_degraded_whichever_member_is_asked() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let pki = TestPki::new(&home.path().join("pki"))?;
    pki.issue_certificate("retired", None, 2, &CertificateSpec::new(CA_EXTENSIONS));
    pki.issue_certificate(
        "stale",
        Some("retired"),
        3,
        &CertificateSpec::new(LOOPBACK_SAN),
    );
    let mut ensemble = quorum_tls_ensemble_builder(&pki, &[ServerKind::Oxkeeper; 3])
        .with_config(
            KEY_STORE_LOCATION_KEY,
            &pki.issue_leaf_certificate("member", LOOPBACK_SAN),
        )
        .write_configs(home.path());
    let both = pki.read("root.crt") + &pki.read("retired.crt");
    pki.write("trust.pem", &both);
    ensemble.set_config_value(1, KEY_STORE_LOCATION_KEY, &pki.path("stale.pem"));
    ensemble.set_config_value(
        1,
        "ssl.quorum.trustStore.location",
        &pki.write("both.pem", &both),
    );
    for (key, value) in NO_DISK_PROBLEMS {
        ensemble.set_config_on_all(key, value);
    }
    ensemble.start_all()?;
    let config = |sid| config_path(ensemble.home_dir(sid));
    wait_for_run(&["transfer-leader", &config(3), "--to", "3"], 0, |_| true);
    wait_for_run(&["status", &config(1)], 0, |_| true);

    pki.write("trust.pem", &pki.read("root.crt"));
    for sid in [2, 3, 1] {
        wait_for_run(&["status", &config(sid), "--json"], 3, |run| {
            let status: serde_json::Value =
                serde_json::from_str(&run.stdout).expect("the status is JSON");
            let health = [0, 1, 2].map(|index| &status["members"][index]["health"]);
            health == ["degraded", "healthy", "healthy"] && status["failures_tolerated"] == 0
        });
        let expected = [
            "one more failure will lose the quorum",
            "unreachable from member",
        ];
        compat_tests::programs::expect_exit(&["doctor", "check", &config(sid)], 3, &expected);
    }
    Ok(())
}

/// The two ways to prepare an ensemble for verification in docs/operating/tls.md.
#[derive(Clone, Copy)]
pub(crate) enum Preparation {
    TurnOff,
    Reissue,
}

/// Replaces three servers that share a certificate for another host, one at a time. They run Apache
/// ZooKeeper 3.9.5.
pub(crate) fn upgrade_with_a_shared_certificate(
    preparation: Preparation,
) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let pki = TestPki::new(&home.path().join("pki"))?;
    pki.issue_leaf_certificate("member", LOOPBACK_SAN);
    pki.issue_leaf_certificate("app", OTHER_HOST_SAN);
    let install = |name: &str| pki.write("own.pem", &pki.read(&format!("{name}.pem")));
    let old = ServerKind::Apache(ApacheVersion::V3_9_5);
    let mut ensemble = quorum_tls_ensemble_builder(&pki, &[old; 3])
        .with_config(KEY_STORE_LOCATION_KEY, &install("app"))
        .write_configs(home.path());
    let members = ensemble.server_ids();
    ensemble.start_all()?;
    ensemble.wait_until_all_serving();

    match preparation {
        Preparation::TurnOff => ensemble.set_config_on_all(HOSTNAME_VERIFICATION_KEY, "false"),
        Preparation::Reissue => {
            install("member");
            for &sid in &members {
                restart_under_writes(&mut ensemble, sid, old)?;
            }
        }
    }
    for &sid in &members {
        restart_under_writes(&mut ensemble, sid, ServerKind::Oxkeeper)?;
    }
    ensemble.assert_members_consistent();
    Ok(())
}

/// Restarts a member as `kind`. The others must accept a write while it is down, and it must rejoin.
fn restart_under_writes(
    ensemble: &mut Ensemble,
    sid: ServerId,
    kind: ServerKind,
) -> Result<(), SkipReason> {
    let write = |ensemble: &Ensemble, sid| {
        let mut client = Client::connect(ensemble.client_address(sid));
        client.create("/written", b"", SEQUENTIAL);
        client.close();
    };
    ensemble.stop(sid);
    ensemble.wait_until_all_serving();
    write(ensemble, sid % 3 + 1);
    ensemble.start_as(sid, kind)?;
    ensemble.wait_until_all_serving();
    write(ensemble, sid);
    Ok(())
}

pub(crate) fn member_with_a_wrong_certificate_is_rejected_until_it_is_reissued()
-> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let pki = TestPki::new(&home.path().join("pki"))?;
    let named = pki.issue_leaf_certificate("member", LOOPBACK_SAN);
    pki.issue_leaf_certificate("app", OTHER_HOST_SAN);
    let install = |name: &str| pki.write("own.pem", &pki.read(&format!("{name}.pem")));
    let mut ensemble = quorum_tls_ensemble_builder(&pki, &[ServerKind::Oxkeeper; 3])
        .with_config(KEY_STORE_LOCATION_KEY, &named)
        .write_configs(home.path());
    ensemble.set_config_value(3, KEY_STORE_LOCATION_KEY, &install("app"));
    for sid in ensemble.server_ids() {
        ensemble.start(sid)?;
    }
    for sid in [1, 2] {
        ensemble.wait_for_log(sid, "CN=app,O=Example does not match 127.0.0.1");
    }
    assert_eq!(ensemble.query_role(3), None);

    install("member");
    ensemble.wait_until_all_serving();
    Ok(())
}

/// Tests separate key stores and trust stores for the TLS client and server roles. Each certificate
/// has a single extended key usage and its own CA. The ensemble has two members, so both are needed
/// for a quorum.
pub(crate) fn separate_client_and_server_stores_with_apache() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let pki = TestPki::new(&home.path().join("pki"))?;
    let usage = |usage: &str| format!("{LOOPBACK_SAN}\nextendedKeyUsage={usage}");
    pki.issue_certificate("clients", None, 2, &CertificateSpec::new(CA_EXTENSIONS));
    pki.issue_certificate(
        "dialing",
        Some("clients"),
        3,
        &CertificateSpec::new(&usage("clientAuth")),
    );
    let kinds = [
        ServerKind::under_test(),
        ServerKind::Apache(ApacheVersion::V3_10_0),
    ];
    let mut ensemble = quorum_tls_ensemble_builder(&pki, &kinds)
        .with_config(
            KEY_STORE_LOCATION_KEY,
            &pki.issue_leaf_certificate("accepting", &usage("serverAuth")),
        )
        .with_config(
            "ssl.quorum.client.keyStore.location",
            &pki.path("dialing.pem"),
        )
        .with_config(
            "ssl.quorum.server.trustStore.location",
            &pki.path("clients.crt"),
        )
        .with_config("ssl.quorum.server.trustStore.type", "PEM")
        .write_configs(home.path());
    ensemble.start_all()?;
    Client::connect(ensemble.client_address(1)).create("/both", b"", 0);
    Ok(())
}

pub(crate) fn revoked_certificates_are_refused_after_a_reload() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let pki = TestPki::new(&home.path().join("pki"))?;
    pki.issue_certificate(
        "team",
        Some("root"),
        2,
        &CertificateSpec::new(CA_EXTENSIONS),
    );
    pki.issue_certificate(
        "below",
        Some("team"),
        3,
        &CertificateSpec::new(LOOPBACK_SAN),
    );
    for name in ["kept", "stolen"] {
        pki.issue_leaf_certificate(name, LOOPBACK_SAN);
    }
    let lists = |revoked| {
        pki.revoke_and_generate_crl("root", revoked) + &pki.revoke_and_generate_crl("team", &[])
    };
    let port = ReservedPort::reserve();
    let server = ServerSetup::new(ServerKind::Oxkeeper, &home.path().join("server"))
        .with_config("secureClientPort", &port.number().to_string())
        .with_config("secureClientPortAddress", "127.0.0.1")
        .with_config(
            "ssl.keyStore.location",
            &pki.issue_leaf_certificate("own", LOOPBACK_SAN),
        )
        .with_config(
            "ssl.trustStore.location",
            &pki.write("trust.pem", &pki.read("root.crt")),
        )
        .with_config("ssl.crl.location", &pki.write("crls.pem", &lists(&[])))
        .with_property("com.sun.net.ssl.checkRevocation", "true")
        .start()?;
    let admitted = || {
        ["kept", "stolen", "below"].map(|name| {
            let (own, chain) = (pki.path(&format!("{name}.pem")), pki.path("team.crt"));
            let address = format!("127.0.0.1:{}", port.number());
            let options = ["-cert", &own, "-cert_chain", &chain];
            has_response(&send_srvr_over_tls(
                &address,
                Path::new(&pki.path("root.crt")),
                &options,
            ))
        })
    };
    let logged = |text: &str| server.wait_for_log(text);
    assert_eq!(admitted(), [true; 3]);
    pki.write("crls.pem", &lists(&["stolen", "team"]));
    logged("reloaded the TLS keys");
    assert_eq!(admitted(), [true, false, false]);
    logged(") is revoked");
    pki.write("crls.pem", "");
    logged("contains no CRL");
    assert_eq!(admitted(), [true, false, false], "the previous CRLs remain");
    Ok(())
}

/// A server without TLS must survive SIGHUP, because `systemctl reload` sends it to any server.
pub(crate) fn sighup_does_not_stop_a_server_without_tls() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path()).start()?;
    server.send_signal(Signal::HUP);
    Client::connect(server.address()).create("/alive", b"", 0);
    Ok(())
}
