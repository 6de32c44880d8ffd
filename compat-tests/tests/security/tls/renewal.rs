//! Renewals of the quorum's stores on a running ensemble, each followed by the loss of the leader.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use compat_tests::cluster_command::{config_path, wait_for_run};
use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::{Client, SEQUENTIAL};

use super::openssl::{CA_EXTENSIONS, CertificateSpec, LOOPBACK_SAN, TestPki};

const RELOADED: &str = "reloaded the TLS keys and certificates for servers";
const KEPT: &str = "cannot reload the TLS keys and certificates for servers";
const ALARM: &str = "restart alarm raised";
const KEY_STORE: &str = "own.pem";
const TRUST_STORE: &str = "trust.pem";

/// A renewal that a member can reject without asking its peers.
struct Mistake {
    name: &'static str,
    settings: &'static [(&'static str, &'static str)],
    /// The file to replace, and a function that returns its new contents.
    file: &'static str,
    issue: fn(&TestPki) -> String,
    /// A part of the alarm's message.
    cause: &'static str,
}

const MISTAKES: [Mistake; 13] = [
    Mistake {
        name: "only_server_auth",
        settings: &[],
        file: KEY_STORE,
        issue: |pki| leaf(pki, "root", &spec("extendedKeyUsage=serverAuth")),
        cause: "does not allow extended key usage clientAuth",
    },
    Mistake {
        name: "only_client_auth",
        settings: &[],
        file: KEY_STORE,
        issue: |pki| leaf(pki, "root", &spec("extendedKeyUsage=clientAuth")),
        cause: "does not allow extended key usage serverAuth",
    },
    Mistake {
        name: "no_digital_signature",
        settings: &[],
        file: KEY_STORE,
        issue: |pki| leaf(pki, "root", &spec("keyUsage=keyAgreement")),
        cause: "does not allow key usage digitalSignature",
    },
    Mistake {
        name: "missing_intermediate",
        settings: &[],
        file: KEY_STORE,
        issue: |pki| {
            pki.issue_certificate(
                "team",
                Some("root"),
                3,
                &CertificateSpec::new(CA_EXTENSIONS),
            );
            leaf(pki, "team", &spec(""))
        },
        cause: "has no path to the trust store",
    },
    Mistake {
        name: "expired_intermediate",
        settings: &[],
        file: KEY_STORE,
        issue: |pki| {
            let expired = CertificateSpec::new(CA_EXTENSIONS).with_validity("20100101", "20110101");
            pki.issue_certificate("team", Some("root"), 3, &expired);
            leaf(pki, "team", &spec("")) + &pki.read("team.crt")
        },
        cause: "has an issuer that expired on",
    },
    Mistake {
        name: "other_ca",
        settings: &[],
        file: KEY_STORE,
        issue: |pki| leaf(pki, "next", &spec("")),
        cause: "has no path to the trust store",
    },
    Mistake {
        name: "expired",
        settings: &[],
        file: KEY_STORE,
        issue: |pki| leaf(pki, "root", &spec("").with_validity("20100101", "20110101")),
        cause: "CN=renewed,O=Example expired on",
    },
    Mistake {
        name: "future",
        settings: &[],
        file: KEY_STORE,
        issue: |pki| leaf(pki, "root", &spec("").with_validity("20900101", "20910101")),
        cause: "is not valid before",
    },
    Mistake {
        name: "other_host",
        settings: &[],
        file: KEY_STORE,
        issue: |pki| {
            leaf(
                pki,
                "root",
                &CertificateSpec::new("subjectAltName=DNS:app.example.com"),
            )
        },
        cause: "is not for 127.0.0.1",
    },
    Mistake {
        name: "revoked",
        settings: &[],
        file: KEY_STORE,
        issue: |pki| pki.read("stolen.pem"),
        cause: "is revoked",
    },
    Mistake {
        name: "key_without_a_cipher_suite",
        settings: &[
            ("ssl.quorum.enabledProtocols", "TLSv1.2"),
            (
                "ssl.quorum.ciphersuites",
                "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
            ),
        ],
        file: KEY_STORE,
        issue: |pki| leaf(pki, "root", &spec("").with_key("RSA")),
        cause: "cannot complete a handshake",
    },
    Mistake {
        name: "trust_store_without_the_ca",
        settings: &[],
        file: TRUST_STORE,
        issue: |pki| pki.read("next.crt"),
        cause: "has no path to the trust store",
    },
    Mistake {
        name: "trust_store_with_another_key_for_the_ca",
        settings: &[],
        file: TRUST_STORE,
        issue: |pki| {
            let namesake = CertificateSpec::new(CA_EXTENSIONS).with_subject("/O=Example/CN=root");
            pki.issue_certificate("namesake", None, 3, &namesake);
            pki.read("namesake.crt")
        },
        cause: "is not signed with the key of the CA",
    },
];

#[derive(Clone, Copy)]
enum Scope {
    OneFollower,
    All,
}

pub(super) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        ca_is_changed_as_the_manual_describes,
        secret_replaces_the_key_and_the_ca_together,
        "completes_with_the_trust_store" => late_second_file([KEY_STORE, TRUST_STORE]),
        "completes_with_the_key_store" => late_second_file([TRUST_STORE, KEY_STORE]),
    ];
    for mistake in &MISTAKES {
        for (suffix, scope) in [("one", Scope::OneFollower), ("all", Scope::All)] {
            let name = format!("rejects_{}_on_{suffix}", mistake.name);
            tests.push(TestCase::new(name, move || {
                rejected_renewal(mistake, scope)
            }));
        }
    }
    tests
}

fn spec(extension: &str) -> CertificateSpec {
    CertificateSpec::new(&format!("{LOOPBACK_SAN}\n{extension}"))
}

/// Returns a key store with a new certificate from `issuer`.
fn leaf(pki: &TestPki, issuer: &str, spec: &CertificateSpec) -> String {
    pki.issue_certificate("renewed", Some(issuer), 4, spec);
    pki.read("renewed.pem")
}

/// Three members with certificates from the CA `root`. Each reaches its stores through a symbolic link,
/// as in a Kubernetes volume. The CA `next` is not trusted yet, and the certificate `stolen` is revoked.
struct Site {
    ensemble: Ensemble,
    pki: TestPki,
}

impl Site {
    fn start(settings: &[(&str, &str)]) -> Result<Self, SkipReason> {
        let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
            .with_config("sslQuorum", "true")
            .build();
        for (key, value) in settings {
            ensemble.set_config_on_all(key, value);
        }
        let pki = TestPki::new(&ensemble.scratch_path("pki"))?;
        pki.issue_certificate("next", None, 2, &CertificateSpec::new(CA_EXTENSIONS));
        for name in ["member", "stolen"] {
            pki.issue_leaf_certificate(name, LOOPBACK_SAN);
        }
        let crls = pki.revoke_and_generate_crl("root", &["stolen"])
            + &pki.revoke_and_generate_crl("next", &[]);
        ensemble.set_config_on_all("ssl.quorum.crl.location", &pki.write("crls.pem", &crls));
        let mut site = Self { ensemble, pki };
        for sid in site.ensemble.server_ids() {
            site.mount(
                sid,
                "first",
                &site.pki.read("member.pem"),
                &site.pki.read("root.crt"),
            );
            for (store, file) in [("keyStore", KEY_STORE), ("trustStore", TRUST_STORE)] {
                let path = site.volume(sid).join(file).display().to_string();
                let key = format!("ssl.quorum.{store}.location");
                site.ensemble.set_config_value(sid, &key, &path);
            }
        }
        site.ensemble.start_all()?;
        Ok(site)
    }

    fn volume(&self, sid: ServerId) -> PathBuf {
        self.ensemble.scratch_path(&format!("volume-{sid}"))
    }

    /// Replaces both stores of a member in one step.
    fn mount(&self, sid: ServerId, version: &str, key_store: &str, trust_store: &str) {
        let dir = self.volume(sid).with_extension(version);
        fs::create_dir(&dir).expect("create the directory");
        fs::write(dir.join(KEY_STORE), key_store).expect("write the key store");
        fs::write(dir.join(TRUST_STORE), trust_store).expect("write the trust store");
        let link = self.volume(sid).with_extension("link");
        symlink(&dir, &link).expect("create the link");
        fs::rename(&link, self.volume(sid)).expect("rename the link");
    }

    fn replace(&self, members: &[ServerId], file: &str, text: &str) {
        for &sid in members {
            let new = self.volume(sid).join("new");
            fs::write(&new, text).expect("write the store");
            fs::rename(&new, self.volume(sid).join(file)).expect("rename the store");
        }
    }

    fn wait_for_reloads(&self, count: usize) {
        for sid in self.ensemble.server_ids() {
            wait_for(&format!("reload {count} on member {sid}"), || {
                (self.ensemble.read_log(sid).matches(RELOADED).count() >= count).then_some(())
            });
        }
    }

    /// Kills the leader, and writes through the other two, which must connect to each other again.
    fn fail_over(&mut self) {
        let leader = self.ensemble.wait_for_leader();
        self.ensemble.kill(leader);
        self.ensemble.wait_for_leader();
        self.ensemble.wait_until_all_serving();
        for sid in self.ensemble.active_members() {
            Client::connect(self.ensemble.client_address(sid)).create("/written", b"", SEQUENTIAL);
        }
    }

    fn assert_no_alarm_was_raised(&self) {
        for sid in self.ensemble.active_members() {
            let log = self.ensemble.read_log(sid);
            assert!(!log.contains(ALARM), "{log}");
        }
    }
}

fn rejected_renewal(mistake: &Mistake, scope: Scope) -> Result<(), SkipReason> {
    let mut site = Site::start(mistake.settings)?;
    let members = match scope {
        Scope::OneFollower => vec![site.ensemble.learner_ids()[0]],
        Scope::All => site.ensemble.server_ids(),
    };
    site.replace(&members, mistake.file, &(mistake.issue)(&site.pki));
    for &sid in &members {
        let log = site.ensemble.wait_for_log(sid, ALARM);
        for message in [KEPT, ALARM] {
            let lines: Vec<_> = log.lines().filter(|line| line.contains(message)).collect();
            assert!(
                matches!(lines[..], [line] if line.contains(mistake.cause)),
                "{log}"
            );
        }
        assert!(!log.contains(RELOADED), "{log}");
        assert_eq!(site.ensemble.metric(sid, "ext_restart_alarm"), Some(1));
    }
    let config = config_path(site.ensemble.home_dir(members[0]));
    wait_for_run(&["status", &config], 3, |run| {
        run.text().contains("restart alarm")
    });
    site.fail_over();
    Ok(())
}

fn ca_is_changed_as_the_manual_describes() -> Result<(), SkipReason> {
    let mut site = Site::start(&[])?;
    let (old, new) = (site.pki.read("root.crt"), site.pki.read("next.crt"));
    let steps = [
        (TRUST_STORE, old + &new),
        (KEY_STORE, leaf(&site.pki, "next", &spec(""))),
        (TRUST_STORE, new),
    ];
    for (index, (file, text)) in steps.iter().enumerate() {
        site.replace(&site.ensemble.server_ids(), file, text);
        site.wait_for_reloads(index + 1);
    }
    site.fail_over();
    site.assert_no_alarm_was_raised();
    Ok(())
}

fn secret_replaces_the_key_and_the_ca_together() -> Result<(), SkipReason> {
    let mut site = Site::start(&[])?;
    let key_store = leaf(&site.pki, "next", &spec(""));
    for sid in site.ensemble.server_ids() {
        site.mount(sid, "second", &key_store, &site.pki.read("next.crt"));
    }
    site.wait_for_reloads(1);
    site.fail_over();
    site.assert_no_alarm_was_raised();
    // A restarted member has only the new files, so it joins only if the others use them too.
    site.ensemble.start_all()
}

/// Changes the CA in two files, of which the second arrives after the alarm has been raised.
fn late_second_file([first, second]: [&str; 2]) -> Result<(), SkipReason> {
    let mut site = Site::start(&[])?;
    let members = site.ensemble.server_ids();
    for (file, expected) in [(first, ALARM), (second, "restart alarm cleared")] {
        let text = match file {
            KEY_STORE => leaf(&site.pki, "next", &spec("")),
            _ => site.pki.read("next.crt"),
        };
        site.replace(&members, file, &text);
        for &sid in &members {
            site.ensemble.wait_for_log(sid, expected);
        }
    }
    site.wait_for_reloads(1);
    site.fail_over();
    site.ensemble.start_all()
}
