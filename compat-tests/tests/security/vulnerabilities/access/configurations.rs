//! The security configurations of the matrix.

use std::fs;
use std::net::TcpStream;
use std::path::Path;

use compat_tests::ensemble::wait_for;
use compat_tests::http::loopback_address;
use compat_tests::ports::ReservedPort;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::tls::TestCertificates;
use tempfile::TempDir;

const JAAS_CONFIG: &str = r#"Server { org.apache.zookeeper.server.auth.DigestLoginModule required
    user_bob="bob:secret" user_root="root-secret"; };"#;

pub(super) struct SecurityConfiguration {
    pub(super) name: &'static str,
    pub(super) restricts_root: bool,
    /// Whether the server follows a second member.
    is_follower: bool,
    has_plain_port: bool,
    /// The value of `ssl.clientAuth` for the secure client port.
    client_auth: &'static str,
    lines: &'static [(&'static str, &'static str)],
}

const TRUST_PROXY_SETTING: (&str, &str) = ("IPAuthenticationProvider.usexforwardedfor", "true");
const ENSEMBLE_MODE_SETTING: (&str, &str) = ("standaloneEnabled", "false");
const PUBLIC_DETAILS_SETTING: (&str, &str) = ("admin.consolePublicDetails", "true");
const SKIP_ACL_SETTING: (&str, &str) = ("skipACL", "yes");
const ENFORCE_AUTH_SETTING: (&str, &str) = ("enforce.auth.enabled", "true");

const fn new(
    name: &'static str,
    has_plain_port: bool,
    client_auth: &'static str,
    lines: &'static [(&'static str, &'static str)],
) -> SecurityConfiguration {
    SecurityConfiguration {
        name,
        restricts_root: false,
        is_follower: false,
        has_plain_port,
        client_auth,
        lines,
    }
}

pub(super) const SECURITY_CONFIGURATIONS: &[SecurityConfiguration] = &[
    new(
        "ACLs only, on a leader",
        true,
        "want",
        &[ENSEMBLE_MODE_SETTING],
    ),
    SecurityConfiguration {
        is_follower: true,
        ..new(
            "ACLs only, on a follower",
            true,
            "want",
            &[ENSEMBLE_MODE_SETTING],
        )
    },
    SecurityConfiguration {
        restricts_root: true,
        ..new("restricted root", true, "want", &[PUBLIC_DETAILS_SETTING])
    },
    new("skipACL", true, "want", &[SKIP_ACL_SETTING]),
    new(
        "behind a proxy",
        true,
        "want",
        &[TRUST_PROXY_SETTING, PUBLIC_DETAILS_SETTING],
    ),
    new(
        "SASL required",
        true,
        "want",
        &[("sessionRequireClientSASLAuth", "true")],
    ),
    new(
        "digest required",
        true,
        "want",
        &[ENFORCE_AUTH_SETTING, ("enforce.auth.schemes", "digest")],
    ),
    new(
        "x509 required",
        true,
        "want",
        &[ENFORCE_AUTH_SETTING, ("enforce.auth.schemes", "x509")],
    ),
    new("TLS without certificates", false, "none", &[]),
    new("mutual TLS", false, "need", &[]),
    new(
        "mutual TLS behind a proxy",
        false,
        "need",
        &[TRUST_PROXY_SETTING],
    ),
    new("mutual TLS and plaintext", true, "need", &[]),
];

pub(super) struct RunningServer<'a> {
    pub(super) configuration: &'a SecurityConfiguration,
    pub(super) certificates: &'a TestCertificates,
    pub(super) server: Server,
    pub(super) plain: Option<ReservedPort>,
    pub(super) secure: ReservedPort,
    pub(super) admin: ReservedPort,
    pub(super) metrics: ReservedPort,
    /// The quorum and election ports.
    pub(super) members: Vec<ReservedPort>,
    /// The leader of a follower, and its quorum and election ports.
    _leader: Option<(Server, [ReservedPort; 2])>,
    _home: TempDir,
}

impl SecurityConfiguration {
    pub(super) fn trusts_proxy(&self) -> bool {
        self.lines.contains(&TRUST_PROXY_SETTING)
    }

    pub(super) fn has_public_details(&self) -> bool {
        self.lines.contains(&PUBLIC_DETAILS_SETTING)
    }

    pub(super) fn checks_certificate_acls(&self) -> bool {
        self.client_auth != "none" && !self.lines.contains(&SKIP_ACL_SETTING)
    }

    pub(super) fn has_plaintext_and_mutual_tls(&self) -> bool {
        self.has_plain_port && self.client_auth == "need"
    }

    /// Starts a server whose HTTP ports accept both plaintext connections and TLS connections with
    /// client certificates.
    pub(super) fn start<'a>(
        &'a self,
        certificates: &'a TestCertificates,
    ) -> Result<RunningServer<'a>, SkipReason> {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let jaas = home.path().join("jaas.conf");
        fs::write(&jaas, JAAS_CONFIG).expect("write the file");
        let plain = self.has_plain_port.then(ReservedPort::reserve);
        let [secure, admin, metrics] = [(); 3].map(|()| ReservedPort::reserve());
        let [secure_port, admin_port, metrics_port] =
            [&secure, &admin, &metrics].map(ReservedPort::number);
        let (key, providers) = (
            certificates.path("server.pem"),
            "org.apache.zookeeper.server.auth",
        );
        let [clients, both] =
            ["trust-clients.pem", "trust-both.pem"].map(|it| certificates.path(it));
        let mut text = format!(
            "preAllocSize=64 maxSessionTimeout=600000 superUser=root
             secureClientPort={secure_port} secureClientPortAddress=127.0.0.1 ssl.clientAuth={}
             ssl.keyStore.location={key} ssl.trustStore.location={clients}
             authProvider.sasl={providers}.SASLAuthenticationProvider
             authProvider.key={providers}.KeyAuthenticationProvider
             admin.enableServer=true admin.serverAddress=127.0.0.1 admin.serverPort={admin_port}
             admin.console=write admin.portUnification=true admin.needClientAuth=true
             admin.rateLimiterIntervalInMS=0
             ssl.quorum.keyStore.location={key} ssl.quorum.trustStore.location={both}
             metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
             metricsProvider.httpHost=127.0.0.1
             metricsProvider.httpPort={metrics_port} metricsProvider.httpsPort={metrics_port}
             metricsProvider.ssl.keyStore.location={key} metricsProvider.ssl.trustStore.location={both}",
            self.client_auth
        );
        let jaas = jaas.display().to_string();
        let mut members = Vec::new();
        let mut leader = None;
        if self.lines.contains(&ENSEMBLE_MODE_SETTING) {
            members = vec![ReservedPort::reserve(), ReservedPort::reserve()];
            let (quorum, election) = (members[0].number(), members[1].number());
            let mut ensemble =
                format!(" initLimit=10 syncLimit=10 server.1=127.0.0.1:{quorum}:{election}");
            if self.is_follower {
                let ports = [(); 2].map(|()| ReservedPort::reserve());
                let [quorum, election] = ports.each_ref().map(ReservedPort::number);
                ensemble += &format!(" server.2=127.0.0.1:{quorum}:{election}");
                let server = spawn_leader(&home.path().join("leader"), &jaas, &ensemble)?;
                leader = Some((server, ports));
            }
            text += &ensemble;
            fs::create_dir(home.path().join("data")).expect("create the directory");
            fs::write(home.path().join("data/myid"), "1").expect("write the file");
        }
        if let Some(plain) = &plain {
            text += &format!(" clientPort={} clientPortAddress=127.0.0.1", plain.number());
        }
        let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
            .with_property("java.security.auth.login.config", &jaas)
            // This keeps the harness from adding a plaintext port.
            .with_port_in_server_line(secure_port);
        let lines = text
            .split_whitespace()
            .filter_map(|line| line.split_once('='));
        let lines = lines.chain(self.lines.iter().copied());
        let setup = lines.fold(setup, |setup, (key, value)| setup.with_config(key, value));
        let mut server = setup.spawn()?;
        wait_for("the server to serve", || {
            assert!(server.is_running(), "{}", server.read_log());
            TcpStream::connect(loopback_address(admin_port)).ok()?;
            let response = compat_tests::http::get(admin_port, "ruok");
            response.parse_json()["error"].is_null().then_some(())
        });
        if self.lines.contains(&ENSEMBLE_MODE_SETTING) {
            let role = if self.is_follower {
                "follower"
            } else {
                "leader"
            };
            let response = compat_tests::http::get(admin_port, "monitor");
            assert_eq!(response.parse_json()["server_state"], role);
        }
        Ok(RunningServer {
            configuration: self,
            certificates,
            server,
            plain,
            secure,
            admin,
            metrics,
            members,
            _leader: leader,
            _home: home,
        })
    }
}

/// Starts member 2, which wins the election because of its ID. `ensemble` holds the members' settings.
fn spawn_leader(home: &Path, jaas: &str, ensemble: &str) -> Result<Server, SkipReason> {
    let mut setup = ServerSetup::new(ServerKind::Oxkeeper, home)
        .with_property("java.security.auth.login.config", jaas)
        .with_config("preAllocSize", "64")
        .with_config("maxSessionTimeout", "600000");
    for provider in ["SASL", "Key", "X509"] {
        let class = format!("org.apache.zookeeper.server.auth.{provider}AuthenticationProvider");
        setup = setup.with_config(&format!("authProvider.{provider}"), &class);
    }
    for (key, value) in ensemble
        .split_whitespace()
        .filter_map(|line| line.split_once('='))
    {
        setup = setup.with_config(key, value);
    }
    fs::create_dir(home.join("data")).expect("create the directory");
    fs::write(home.join("data/myid"), "2").expect("write the file");
    setup.spawn()
}
