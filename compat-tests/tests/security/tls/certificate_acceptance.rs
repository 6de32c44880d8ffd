//! Presents every kind of certificate to one server: as a client, as a member that connects to its
//! election port, and as a member that it dials. OpenSSL plays the peer.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use compat_tests::apache::ApacheVersion;
use compat_tests::ensemble::wait_for;
use compat_tests::ports::ReservedPort;
use compat_tests::server::{self, ServerSetup};
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{JuteWriter, new_session_request};

use super::certificate_kinds::{self, AcceptanceByRole, CertificateCase, SentChain};
use super::openssl::{CertificateSpec, LOOPBACK_SAN, TestPki};

/// How often the test triggers a new outgoing connection from the server while it waits for the
/// OpenSSL peer to start listening.
const CONNECTION_TRIGGER_INTERVAL: Duration = Duration::from_millis(200);

/// An OpenSSL process that acts as the peer. It is killed on drop.
struct OpensslPeer {
    child: Child,
    output: tempfile::TempDir,
}

impl OpensslPeer {
    /// Runs `s_client` or `s_server` with the certificates of `name`.
    fn start(pki: &TestPki, name: &str, args: &[&str], input: &[u8]) -> Self {
        let output = tempfile::tempdir().expect("create a temporary directory");
        let file = |name| File::create(output.path().join(name)).expect("create the file");
        let mut command = Command::new("openssl");
        command.args(args);
        command.args(["-quiet", "-no-CAfile", "-no-CApath", "-no-CAstore"]);
        command.args(["-cipher", "DEFAULT@SECLEVEL=0"]);
        command.args(["-cert", &pki.path(&format!("{name}.pem"))]);
        let chain = pki.path(&format!("{name}.chain"));
        if Path::new(&chain).exists() {
            command.args(["-cert_chain", &chain]);
        }
        command
            .stdin(Stdio::piped())
            .stdout(file("out"))
            .stderr(file("err"));
        let mut child = command.spawn().expect("spawn the process");
        // It may have been refused already.
        let _ = child
            .stdin
            .as_mut()
            .expect("the stream is piped")
            .write_all(input);
        Self { child, output }
    }

    fn connect_to_port(pki: &TestPki, name: &str, port: &ReservedPort, input: &[u8]) -> Self {
        let address = format!("127.0.0.1:{}", port.number());
        Self::start(pki, name, &["s_client", "-connect", &address], input)
    }

    /// Polls whether the server accepted the TLS connection. Returns `Some(true)` once the server
    /// has sent data, `Some(false)` if the connection closed without any data, and `None` while the
    /// result is unknown.
    fn poll_acceptance(&mut self) -> Option<bool> {
        let has_ended = self
            .child
            .try_wait()
            .expect("poll the child process")
            .is_some();
        let read = |name| fs::read(self.output.path().join(name)).expect("read the file");
        if !read("out").is_empty() {
            return Some(true);
        }
        let errors = String::from_utf8_lossy(&read("err")).to_lowercase();
        for local in ["error setting", "could not read", "bio_connect", "bio_bind"] {
            assert!(!errors.contains(local), "OpenSSL failed: {errors}");
        }
        has_ended.then_some(false)
    }

    fn wait_for_acceptance(mut self) -> bool {
        wait_for("data or the end of the connection", || {
            self.poll_acceptance()
        })
    }
}

impl Drop for OpensslPeer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Connects to the election port with the named certificate, sends a vote as member `sid`, and
/// returns whether the server responds.
pub(crate) fn responds_to_vote(pki: &TestPki, name: &str, port: u16, sid: i64) -> bool {
    // A vote from an earlier round always gets a response.
    let vote = JuteWriter::new()
        .write_int(0)
        .write_long(sid)
        .write_long(0)
        .write_long(0)
        .write_long(0)
        .write_int(1);
    let input = [encode_initial_message(sid), vote.into_frame()].concat();
    let address = format!("127.0.0.1:{port}");
    OpensslPeer::start(pki, name, &["s_client", "-connect", &address], &input).wait_for_acceptance()
}

/// Encodes the initial message of an election connection. It advertises the wildcard address, so
/// that the server uses the member's configured address.
fn encode_initial_message(sid: i64) -> Vec<u8> {
    JuteWriter::new()
        .write_long(-65536)
        .write_long(sid)
        .write_string("0.0.0.0:1")
        .0
}

/// Issues the certificate chain of a test case under `name`, and returns the certificates to add to
/// the trust store.
fn issue_certificate_chain(pki: &TestPki, name: &str, kind: &CertificateCase) -> String {
    let mut names: Vec<_> = (1..kind.chain.len())
        .map(|level| format!("{name}-ca{level}"))
        .collect();
    names.push(name.to_owned());
    let top = kind.trusted.is_none().then_some("root");
    let mut issuer = top;
    for (level, (name, spec)) in names.iter().zip(&kind.chain).enumerate() {
        pki.issue_certificate(name, issuer, level + 1, spec);
        issuer = Some(name);
    }
    if let Some((spec, same_key)) = &kind.reissued {
        pki.issue_certificate(&names[0], top, if *same_key { 1 } else { 9 }, spec);
    }
    let all = top.into_iter().chain(names.iter().map(String::as_str));
    let all: Vec<_> = all.map(|name| pki.read(&format!("{name}.crt"))).collect();
    let first = usize::from(kind.sent != SentChain::WithAnchor);
    let mut sent = all.get(first..all.len() - 1).unwrap_or_default().to_vec();
    if kind.sent != SentChain::Reversed {
        sent.reverse();
    }
    if kind.sent != SentChain::Nothing && !sent.is_empty() {
        pki.write(&format!("{name}.chain"), &sent.concat());
    }
    match kind.trusted {
        Some(true) => all[0].clone(),
        _ => String::new(),
    }
}

/// Presents each test certificate to a standalone server and to member 2 of a three-member
/// ensemble. Returns whether each certificate was accepted on a client connection, an incoming
/// member connection and an outgoing member connection.
fn collect_acceptance_results(
    server: server::ServerKind,
) -> Result<Vec<(CertificateCase, AcceptanceByRole)>, SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let pki = TestPki::new(&home.path().join("pki"))?;
    let kinds = certificate_kinds::all_cases();
    let mut trusted = pki.read("root.crt");
    for (index, kind) in kinds.iter().enumerate() {
        trusted += &issue_certificate_chain(&pki, &format!("k{index}"), kind);
    }
    let (own, trusted) = (
        pki.issue_leaf_certificate("own", LOOPBACK_SAN),
        pki.write("trust.pem", &trusted),
    );
    let with_stores = |directory: &str, prefix: &str| {
        ServerSetup::new(server, &home.path().join(directory))
            .with_config(&format!("{prefix}.keyStore.location"), &own)
            .with_config(&format!("{prefix}.trustStore.location"), &trusted)
            .with_config(&format!("{prefix}.protocol"), "TLSv1.3")
    };

    let secure = ReservedPort::reserve();
    let _standalone = with_stores("standalone", "ssl")
        .with_config(
            "serverCnxnFactory",
            "org.apache.zookeeper.server.NettyServerCnxnFactory",
        )
        .with_config("secureClientPort", &secure.number().to_string())
        .with_config("secureClientPortAddress", "127.0.0.1")
        .start()?;

    let ports = [(); 3].map(|()| [ReservedPort::reserve(), ReservedPort::reserve()]);
    let mut setup = with_stores("member", "ssl.quorum").with_config("sslQuorum", "true");
    for (index, host) in ["localhost", "127.0.0.1", "127.0.0.1"].iter().enumerate() {
        let [quorum, election] = ports[index].each_ref().map(ReservedPort::number);
        setup = setup.with_config(
            &format!("server.{}", index + 1),
            &format!("{host}:{quorum}:{election}"),
        );
    }
    let setup = setup
        .with_config("initLimit", "10")
        .with_config("syncLimit", "10")
        .with_config("cnxTimeout", "30000");
    let data = Path::new(setup.config_value("dataDir").expect("dataDir is set"));
    fs::create_dir_all(data).expect("create the directory");
    fs::write(data.join("myid"), "2").expect("write the file");
    let _member = setup.spawn()?;
    let (dialed, election) = (&ports[0][1], &ports[1][1]);
    for port in [election, &secure] {
        wait_for("an open port", || {
            std::net::TcpStream::connect(("127.0.0.1", port.number())).ok()
        });
    }

    let dials = |name: &str| {
        let address = format!("127.0.0.1:{}", dialed.number());
        let mut peer = OpensslPeer::start(
            &pki,
            name,
            &["s_server", "-naccept", "1", "-accept", &address],
            b"",
        );
        let mut prompted: Option<Instant> = None;
        wait_for("the server to dial", || {
            // A server closes a connection from a lower ID, and dials that member itself.
            if prompted.is_none_or(|last| CONNECTION_TRIGGER_INTERVAL < last.elapsed()) {
                OpensslPeer::connect_to_port(&pki, "own", election, &encode_initial_message(1))
                    .wait_for_acceptance();
                prompted = Some(Instant::now());
            }
            peer.poll_acceptance()
        })
    };
    let session = new_session_request(4000);
    let verdicts = kinds.into_iter().enumerate().map(|(index, kind)| {
        let name = format!("k{index}");
        let verdict = [
            OpensslPeer::connect_to_port(&pki, &name, &secure, &session).wait_for_acceptance(),
            responds_to_vote(&pki, &name, election.number(), 3),
            dials(&name),
        ];
        (kind, verdict)
    });
    Ok(verdicts.collect())
}

fn check_certificate_acceptance(server: server::ServerKind) -> Result<(), SkipReason> {
    let verdicts = collect_acceptance_results(server)?;
    let mut wrong = Vec::new();
    for (kind, found) in &verdicts {
        let expected = match server {
            server::ServerKind::Oxkeeper => kind.ours,
            server::ServerKind::Apache(_) => kind.apache,
        };
        if *found != expected {
            wrong.push(format!("{}: {found:?}, expected {expected:?}", kind.name));
        }
    }
    assert!(
        wrong.is_empty(),
        "[client, connecting, dialed]\n{}",
        wrong.join("\n")
    );
    let count =
        |is: fn(&CertificateCase) -> bool| verdicts.iter().filter(|(kind, _)| is(kind)).count();
    let same = count(|kind| kind.ours == kind.apache);
    let laxer = count(|kind| (0..3).any(|role| kind.ours[role] && !kind.apache[role]));
    let (all, stricter) = (verdicts.len(), verdicts.len() - same - laxer);
    print_line(format!(
        "   {server}: {all} kinds in 3 roles as expected; \
         Oxkeeper equals Apache on {same}, is stricter on {stricter}, more lenient on {laxer}"
    ));
    Ok(())
}

pub(crate) fn certificate_verdicts() -> Result<(), SkipReason> {
    check_certificate_acceptance(server::ServerKind::Oxkeeper)
}

pub(crate) fn certificate_verdicts_of_apache() -> Result<(), SkipReason> {
    if std::env::var("OX_TLS").as_deref() != Ok("full") {
        return Err(SkipReason(
            "set OX_TLS=full, as `make compat` does".to_owned(),
        ));
    }
    check_certificate_acceptance(server::ServerKind::Apache(ApacheVersion::V3_10_0))
}

/// Starts a server configured by `change`, and returns whether a client can open a session with
/// each of the named certificates.
fn try_client_certificates<const N: usize>(
    pki: &TestPki,
    names: [&str; N],
    change: impl FnOnce(ServerSetup) -> ServerSetup,
) -> Result<[bool; N], SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let secure = ReservedPort::reserve();
    let setup = ServerSetup::new(server::ServerKind::Oxkeeper, home.path())
        .with_config("secureClientPort", &secure.number().to_string())
        .with_config("secureClientPortAddress", "127.0.0.1")
        .with_config(
            "ssl.keyStore.location",
            &pki.issue_leaf_certificate("own", LOOPBACK_SAN),
        );
    let _server = change(setup).start()?;
    let session = new_session_request(4000);
    Ok(names.map(|name| {
        OpensslPeer::connect_to_port(pki, name, &secure, &session).wait_for_acceptance()
    }))
}

pub(crate) fn system_cas_do_not_authenticate_clients() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let pki = TestPki::new(home.path())?;
    for (client_auth, expected) in [("need", false), ("want", false), ("none", true)] {
        let verdict = try_client_certificates(&pki, ["own"], |setup| {
            let setup = setup.with_env_var("SSL_CERT_FILE", &pki.path("root.crt"));
            setup.with_config("ssl.clientAuth", client_auth)
        })?;
        assert_eq!(verdict, [expected], "{client_auth}");
    }
    Ok(())
}

pub(crate) fn client_address_in_the_common_name() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let pki = TestPki::new(home.path())?;
    pki.issue_certificate(
        "common",
        Some("root"),
        1,
        &CertificateSpec::new("").with_subject("/CN=127.0.0.1"),
    );
    pki.issue_leaf_certificate("other", "subjectAltName=IP:192.0.2.1");
    for (fips, by_common_name) in [("true", false), ("false", true)] {
        let verdicts = try_client_certificates(&pki, ["own", "common", "other"], |setup| {
            setup
                .with_config("ssl.trustStore.location", &pki.path("root.crt"))
                .with_config("ssl.trustStore.type", "PEM")
                .with_config("ssl.clientHostnameVerification", "true")
                .with_config("fips-mode", fips)
        })?;
        assert_eq!(verdicts, [true, by_common_name, false], "fips-mode={fips}");
    }
    Ok(())
}
