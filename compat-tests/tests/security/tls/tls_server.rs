//! A server with TLS for clients, and OpenSSL as the simplest client.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::thread;

use compat_tests::jvm;
use compat_tests::output::{Capture as _, CommandOutput};
use compat_tests::pki::{CertificateAuthority, CertificateValidity, StoreFormat};
use compat_tests::ports::ReservedPort;
use compat_tests::programs::compile_java;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;

/// The subject of the client certificate. The server must format it as [`FORMATTED_SUBJECT`].
const CLIENT_CERTIFICATE_SUBJECT: &str = "CN=Client\\, of many,OU=a=b,O=Example,C=DE";

/// The subject of the client certificate, as Java formats it.
pub(crate) const FORMATTED_SUBJECT: &str = "CN=Client\\, of many,OU=a\\=b,O=Example,C=DE";

/// Certificates and Java programs that are created once and shared by all tests, because keytool is
/// slow. Tests must not modify them.
pub(crate) struct SharedFixtures {
    /// The trusted CA, which issued the certificates named `server`, `client`, `member`, `expired`,
    /// `serving`, `named` and `elsewhere`.
    pub(crate) authority: CertificateAuthority,
    /// An untrusted CA, which issued its own certificates named `client` and `member`.
    pub(crate) untrusted: CertificateAuthority,
    classes: Result<String, SkipReason>,
}

/// Returns the fixtures that all TLS tests share, creating them on first use.
pub(crate) fn shared_fixtures() -> Result<&'static SharedFixtures, SkipReason> {
    static SHARED_FIXTURES: OnceLock<Result<SharedFixtures, SkipReason>> = OnceLock::new();
    SHARED_FIXTURES
        .get_or_init(SharedFixtures::new)
        .as_ref()
        .map_err(Clone::clone)
}

impl SharedFixtures {
    fn new() -> Result<Self, SkipReason> {
        CertificateAuthority::require_tools()?;
        let sources = [
            include_str!("tls_server.rs"),
            include_str!("../../../src/pki.rs"),
        ];
        let home = jvm::build_fixture_once("tls", sources, Self::issue_certificates);
        Ok(Self {
            authority: CertificateAuthority::open(&home.join("authority")),
            untrusted: CertificateAuthority::open(&home.join("untrusted")),
            classes: compile_java(),
        })
    }

    fn issue_certificates(home: &Path) {
        let [authority, untrusted] = ["authority", "untrusted"]
            .map(|name| CertificateAuthority::new(&home.join(name)).expect("the tools exist"));
        let elsewhere = "san=dns:elsewhere.example.org";
        thread::scope(|scope| {
            scope.spawn(|| authority.issue("server", "CN=Server", CertificateValidity::Now));
            scope.spawn(|| {
                authority.issue(
                    "client",
                    CLIENT_CERTIFICATE_SUBJECT,
                    CertificateValidity::Now,
                )
            });
            scope.spawn(|| authority.issue("member", "CN=Member", CertificateValidity::Now));
            scope.spawn(|| authority.issue("expired", "CN=Late", CertificateValidity::Past));
            scope.spawn(|| {
                authority.issue_with_extension(
                    "serving",
                    "CN=Other",
                    CertificateValidity::Now,
                    "eku=serverAuth",
                )
            });
            scope.spawn(|| {
                authority.issue_with_extension(
                    "elsewhere",
                    "CN=Elsewhere",
                    CertificateValidity::Now,
                    elsewhere,
                )
            });
            scope.spawn(|| {
                authority.issue_with_extension(
                    "named",
                    "CN=Named",
                    CertificateValidity::Now,
                    "san=dns:localhost",
                )
            });
            scope.spawn(|| untrusted.issue("client", "CN=Client", CertificateValidity::Now));
            scope.spawn(|| untrusted.issue("member", "CN=Member", CertificateValidity::Now));
        });
    }

    /// Returns the class path that contains the Java client and the Java test programs.
    pub(crate) fn class_path(&self) -> Result<&str, SkipReason> {
        self.classes.as_deref().map_err(Clone::clone)
    }
}

/// A running server with a TLS client port.
pub(crate) struct TlsServer {
    pub(crate) server: Server,
    pub(crate) port: u16,
    _claim: ReservedPort,
}

/// Returns a server setup that uses the `server` key store but has no secure client port.
pub(crate) fn setup_with_key(
    work_dir: &Path,
    authority: &CertificateAuthority,
    store_format: StoreFormat,
) -> ServerSetup {
    let mut setup = ServerSetup::new(ServerKind::under_test(), work_dir).with_property(
        "zookeeper.serverCnxnFactory",
        "org.apache.zookeeper.server.NettyServerCnxnFactory",
    );
    for (key, value) in authority.config_entries("ssl", "server", store_format) {
        setup = setup.with_config(&key, &value);
    }
    setup
}

/// Returns a server setup like [`setup_with_key`], with a secure client port added.
pub(crate) fn setup_with_secure_port(
    work_dir: &Path,
    authority: &CertificateAuthority,
    store_format: StoreFormat,
) -> (ServerSetup, ReservedPort) {
    let claim = ReservedPort::reserve();
    let setup = setup_with_key(work_dir, authority, store_format)
        .with_config("secureClientPort", &claim.number().to_string())
        .with_config("secureClientPortAddress", "127.0.0.1");
    (setup, claim)
}

#[track_caller]
pub(crate) fn start((setup, claim): (ServerSetup, ReservedPort)) -> Result<TlsServer, SkipReason> {
    Ok(TlsServer {
        server: setup.start()?,
        port: claim.number(),
        _claim: claim,
    })
}

impl TlsServer {
    /// Returns the address of the TLS client port.
    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

/// Sends the `srvr` command using `openssl s_client` with the given options.
pub(crate) fn send_srvr_over_tls(
    address: &str,
    trust_store: &Path,
    options: &[&str],
) -> CommandOutput {
    let mut child = Command::new("timeout")
        .args([
            "20",
            "openssl",
            "s_client",
            "-quiet",
            "-verify_return_error",
        ])
        .args(["-connect", address, "-CAfile"])
        .arg(trust_store)
        .args(options)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("spawn the process");
    // The client may already have exited.
    let _ = std::io::Write::write_all(
        &mut child.stdin.take().expect("the stream is piped"),
        b"srvr",
    );
    child.capture()
}

/// Returns whether the output contains the server's response.
pub(crate) fn has_response(output: &CommandOutput) -> bool {
    output.stdout.contains("Mode: ")
}
