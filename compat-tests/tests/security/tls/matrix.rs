//! Real clients with valid and invalid credentials, against a server that requires a certificate
//! and one that does not. Prints a row for each combination.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use compat_tests::ensemble::wait_for;
use compat_tests::output::Capture as _;
use compat_tests::pki::StoreFormat;
use compat_tests::programs::{self, SecureCClient};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};

use super::client::run_java;
use super::tls_server::{
    SharedFixtures, TlsServer, setup_with_secure_port, shared_fixtures, start,
};

/// The maximum time that a client program may run.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The connection timeout, in seconds, for a client that should be rejected. An accepted client
/// connects in less than one second.
const REJECT_TIMEOUT_SECONDS: &str = "6";
/// The timeout for a client that should be accepted, which allows for a busy machine.
const ACCEPT_TIMEOUT_SECONDS: &str = "20";

type RejectionReasons = [&'static str; 2];

/// The TLS credentials of a test client, and whether the server should reject them.
struct ClientCredentialsCase {
    what: &'static str,
    /// The file with the client's key and certificate, or `None` if the client presents no
    /// certificate.
    own: Option<PathBuf>,
    /// The file with the certificates that the client trusts.
    trust: PathBuf,
    /// The expected results with and without mandatory client certificates, in that order. `None`
    /// means that the client is accepted. Otherwise the client is rejected, and the server must log
    /// one of the given reasons.
    refused: [Option<RejectionReasons>; 2],
}

/// The rejection reason that the server logs when a client presents no certificate. This includes a
/// Java client that withholds its certificate because the server would not accept it.
const NO_CERTIFICATE_MESSAGE: &str = "did not present the required client certificate";

fn build_credentials_cases() -> Result<Vec<ClientCredentialsCase>, SkipReason> {
    let SharedFixtures {
        authority,
        untrusted,
        ..
    } = shared_fixtures()?;
    let trust = authority.store_path("trust", StoreFormat::Pem);
    let of = |what, own, trust: &Path, refused| ClientCredentialsCase {
        what,
        own,
        trust: trust.to_owned(),
        refused,
    };
    let own = |name| Some(authority.store_path(name, StoreFormat::Pem));
    Ok(vec![
        of("its own certificate", own("client"), &trust, [None, None]),
        of(
            "a certificate from an unknown authority",
            Some(untrusted.store_path("client", StoreFormat::Pem)),
            &trust,
            [Some(["UnknownIssuer", NO_CERTIFICATE_MESSAGE]), None],
        ),
        of(
            "an expired certificate",
            own("expired"),
            &trust,
            [Some(["certificate expired", NO_CERTIFICATE_MESSAGE]), None],
        ),
        of(
            "no certificate",
            None,
            &trust,
            [Some([NO_CERTIFICATE_MESSAGE; 2]), None],
        ),
        of(
            "trust in another authority",
            own("client"),
            &untrusted.store_path("trust", StoreFormat::Pem),
            // Each TLS library sends another alert.
            [Some([""; 2]); 2],
        ),
    ])
}

/// Connects a client with each set of credentials. `try_connect` returns whether the client was
/// accepted.
fn run_credentials_cases(
    client: &str,
    allows_no_certificate: bool,
    try_connect: impl Fn(&TlsServer, &ClientCredentialsCase, &str) -> bool,
) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let SharedFixtures { authority, .. } = shared_fixtures()?;
    for (column, (mode, name)) in [("need", "mutual TLS"), ("none", "TLS")]
        .into_iter()
        .enumerate()
    {
        let (setup, claim) =
            setup_with_secure_port(&home.path().join(mode), authority, StoreFormat::Pem);
        let secured = start((setup.with_config("ssl.clientAuth", mode), claim))?;
        for credentials in build_credentials_cases()? {
            if credentials.own.is_none() && !allows_no_certificate {
                print_line(format!(
                    "   {client} | {name}, {} | skipped: the library requires one",
                    credentials.what
                ));
                continue;
            }
            let before = secured.server.read_log().len();
            let reasons = credentials.refused[column];
            let is_in = try_connect(
                &secured,
                &credentials,
                reasons.map_or(ACCEPT_TIMEOUT_SECONDS, |_| REJECT_TIMEOUT_SECONDS),
            );
            let verdict = if is_in { "accepted" } else { "refused" };
            print_line(format!(
                "   {client} | {name}, {} | {verdict}",
                credentials.what
            ));
            assert_eq!(is_in, reasons.is_none(), "{}", secured.server.read_log());
            if let Some(reasons) = reasons {
                wait_for_logged_rejection(&secured, before, reasons);
            }
        }
        // Valid credentials are still accepted afterwards.
        let mut credentials = build_credentials_cases()?;
        assert!(try_connect(
            &secured,
            &credentials.swap_remove(0),
            ACCEPT_TIMEOUT_SECONDS
        ));
        secured.server.terminate();
    }
    Ok(())
}

/// Waits until one of `reasons` appears in the server log after byte offset `log_offset`.
#[track_caller]
fn wait_for_logged_rejection(tls_server: &TlsServer, log_offset: usize, reasons: RejectionReasons) {
    if ServerKind::under_test() != ServerKind::Oxkeeper {
        return;
    }
    wait_for(&format!("one of {reasons:?} in the log"), || {
        let log = tls_server.server.read_log();
        let mut lines = log[log_offset..].lines();
        let has_one = |line: &str| {
            let is_reason = |reason| line.contains(reason);
            line.contains("Unsuccessful handshake") && reasons.iter().any(is_reason)
        };
        lines.any(has_one).then_some(())
    });
}

/// Runs a command, and returns whether it succeeded along with its output.
fn run_and_capture_output(mut command: Command) -> (bool, String) {
    let output = command.stdin(Stdio::null()).capture();
    (output.status.success(), output.text())
}

pub(crate) fn java_with_credentials_of_all_kinds() -> Result<(), SkipReason> {
    let SharedFixtures { authority, .. } = shared_fixtures()?;
    let classes = shared_fixtures()?.class_path()?;
    run_credentials_cases(
        &programs::java_client_name(),
        true,
        |secured, credentials, seconds| {
            let store =
                |key: &str, path: &Path| format!("-Dzookeeper.ssl.{key}={}", path.display());
            // The driver reports a failed attempt, so a rejection needs no timeout.
            let seconds = match seconds {
                REJECT_TIMEOUT_SECONDS => "0",
                seconds => seconds,
            };
            let mut more = vec![
                store("trustStore.location", &credentials.trust),
                format!("-Dpatience.seconds={seconds}"),
            ];
            match &credentials.own {
                Some(own) => more.push(store("keyStore.location", own)),
                // If a property is set twice, Java uses the last value.
                None => more.push("-Dzookeeper.ssl.keyStore.location=".into()),
            }
            let more: Vec<&str> = more.iter().map(String::as_str).collect();
            let address = format!("localhost:{}", secured.port);
            let (is_in, printed) = run_java(classes, &address, authority, StoreFormat::Pem, &more);
            assert!(is_in || printed.contains("not connected"), "{printed}");
            is_in
        },
    )
}

pub(crate) fn kazoo_with_credentials_of_all_kinds() -> Result<(), SkipReason> {
    compat_tests::cache::python_path()?;
    run_credentials_cases("kazoo 2.11.0", true, |secured, credentials, seconds| {
        let mut command =
            programs::kazoo_command(WAIT_TIMEOUT, "tls.py").expect("kazoo is available");
        command.arg(format!("localhost:{}", secured.port));
        command.arg(&credentials.trust).arg(seconds);
        command.args(&credentials.own);
        let (is_in, printed) = run_and_capture_output(command);
        assert!(is_in || printed.contains("KazooTimeoutError"), "{printed}");
        is_in
    })
}

pub(crate) fn c_with_credentials_of_all_kinds() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let client = SecureCClient::compile(home.path())?;
    run_credentials_cases("C client 3.8.0", false, |secured, credentials, seconds| {
        let mut command = client.command(WAIT_TIMEOUT);
        command.args(["tls", &secured.address(), seconds]);
        command.arg(&credentials.trust);
        // One file holds both the certificate and the key.
        command.args([&credentials.own, &credentials.own].into_iter().flatten());
        let (is_ok, printed) = run_and_capture_output(command);
        assert!(is_ok, "{printed}");
        let is_in = printed.lines().any(|line| line == "start: ok");
        let expected: &[&str] = if is_in {
            &["create: ok", "get: the same", "delete: ok", "close: ok"]
        } else {
            &["start: nothing"]
        };
        for expected in expected {
            assert!(printed.lines().any(|line| line == *expected), "{printed}");
        }
        is_in
    })
}
