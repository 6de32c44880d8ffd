//! Certificates with an empty subject and a URI, on one server and during an upgrade.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId};
use compat_tests::output::Capture as _;
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, ServerSetup, oxkeeper_binary, released_binary};
use compat_tests::suite::SkipReason;
use compat_tests::tls::TransportSecurity::{
    self, Alice, FirstUri, SecondUri, SubjectLikeUri, UriLikeSubject, WithoutSubjectOrUri,
};
use compat_tests::tls::{FIRST_URI_ID, SECOND_URI_ID, TestCertificates};
use compat_tests::wire::{
    JuteReader, JuteWriter, NO_AUTH, create_body_with_acl, op, path_body, read_body, set_data_body,
};

use super::client_credentials::ANONYMOUS_CALLER;

const INVALID_ACL: i32 = -114;
const SUPERUSER_KEY: &str = "X509AuthenticationProvider.superUser";
const CLIENTS: [TransportSecurity; 6] = [
    Alice,
    FirstUri,
    SecondUri,
    SubjectLikeUri,
    UriLikeSubject,
    WithoutSubjectOrUri,
];

/// A server's TLS client port.
struct SecurePort<'a> {
    certificates: &'a TestCertificates,
    port: ReservedPort,
}

impl<'a> SecurePort<'a> {
    fn reserve(certificates: &'a TestCertificates) -> Self {
        let port = ReservedPort::reserve();
        Self { certificates, port }
    }

    fn configure(&self, setup: ServerSetup) -> ServerSetup {
        let netty = "org.apache.zookeeper.server.NettyServerCnxnFactory";
        let key = self.certificates.path("server.pem");
        let trusted = self.certificates.path("trust-clients.pem");
        setup
            .with_config("secureClientPort", &self.port.number().to_string())
            .with_config("secureClientPortAddress", "127.0.0.1")
            .with_config("serverCnxnFactory", netty)
            .with_config("ssl.keyStore.location", &key)
            .with_config("ssl.trustStore.location", &trusted)
    }

    /// Sends one request in a new session, after a `sync`.
    fn call(&self, client: TransportSecurity, opcode: i32, body: &JuteWriter) -> (i32, Vec<u8>) {
        let port = self.port.number();
        let stream = self.certificates.connect(Ipv4Addr::LOCALHOST, port, client);
        let mut session = ANONYMOUS_CALLER.open_session(stream).expect("a session");
        session.assert_request_succeeds(op::SYNC, &path_body("/"));
        let reply = session.send_request(opcode, body).expect("a reply");
        session.assert_request_succeeds(op::CLOSE_SESSION, &JuteWriter::new());
        reply
    }

    fn create(&self, client: TransportSecurity, path: &str, scheme: &str, id: &str) -> i32 {
        let request = create_body_with_acl(path, Some(b"secret"), &[(31, scheme, id)], 0);
        self.call(client, op::CREATE, &request).0
    }

    /// Creates a znode with the `auth` scheme, and asserts that its ACL names only `x509:<id>`.
    #[track_caller]
    fn assert_auth_stores(&self, client: TransportSecurity, path: &str, id: &str) {
        assert_eq!(self.create(client, path, "auth", ""), 0, "{path}");
        let (_, acl) = self.call(client, op::GET_ACL, &path_body(path));
        let expected = [(31, "x509".to_owned(), id.to_owned())];
        assert_eq!(JuteReader(&acl).read_acl(), expected, "{path}");
    }

    /// Returns the clients that can read a znode, and asserts that exactly these can write it.
    fn clients_with_access(&self, path: &str) -> Vec<TransportSecurity> {
        let has_access = |&client: &TransportSecurity| {
            let (read, _) = self.call(client, op::GET_DATA, &read_body(path, false));
            let (write, _) = self.call(client, op::SET_DATA, &set_data_body(path, b"new", -1));
            assert!(
                read == write && matches!(read, 0 | NO_AUTH),
                "{client:?}, {path}: {read}, {write}"
            );
            read == 0
        };
        CLIENTS.into_iter().filter(has_access).collect()
    }
}

pub(crate) fn uri_identities_and_subjects_never_match() -> Result<(), SkipReason> {
    let certificates = TestCertificates::generate()?;
    let secure = SecurePort::reserve(&certificates);
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = secure.configure(ServerSetup::new(ServerKind::Oxkeeper, home.path()));
    let mut server = setup.start()?;
    for (client, id) in [
        (Alice, "CN=Alice"),
        (FirstUri, FIRST_URI_ID),
        (SecondUri, SECOND_URI_ID),
        (SubjectLikeUri, &*format!("CN={FIRST_URI_ID}")),
        (UriLikeSubject, "URI:CN=Alice"),
    ] {
        let path = format!("/{client:?}");
        secure.assert_auth_stores(client, &path, id);
        assert_eq!(secure.clients_with_access(&path), [client]);
    }
    secure.assert_auth_stores(WithoutSubjectOrUri, "/shared", "");
    let without_subject = [FirstUri, SecondUri, UriLikeSubject, WithoutSubjectOrUri];
    assert_eq!(secure.clients_with_access("/shared"), without_subject);
    assert_eq!(secure.create(Alice, "/nobody", "x509", "CN=nobody"), 0);

    let bare_uri = FIRST_URI_ID.trim_start_matches("URI:");
    for (superuser, expected) in [
        ("CN=Alice", &[Alice][..]),
        (FIRST_URI_ID, &[FirstUri]),
        (bare_uri, &[]),
        ("", &[]),
    ] {
        drop(server);
        server = setup
            .clone()
            .with_config(SUPERUSER_KEY, superuser)
            .start()?;
        assert_eq!(secure.clients_with_access("/nobody"), expected);
    }
    Ok(())
}

pub(crate) fn released_members_delay_uri_identities() -> Result<(), SkipReason> {
    check_upgrade_and_rollback(ServerKind::Oxkeeper, &released_binary()?)
}

pub(crate) fn apache_members_delay_uri_identities() -> Result<(), SkipReason> {
    check_upgrade_and_rollback(ServerKind::reference(), &oxkeeper_binary())
}

/// Three voters with TLS client ports.
struct SecureEnsemble<'a> {
    ensemble: Ensemble,
    ports: Vec<(ServerId, SecurePort<'a>)>,
    created: usize,
}

impl SecureEnsemble<'_> {
    fn running_ports(&self) -> Vec<&SecurePort<'_>> {
        let running = self.ensemble.active_members();
        let ports = self.ports.iter().filter(|(sid, _)| running.contains(sid));
        ports.map(|(_, port)| port).collect()
    }

    /// Creates a creator-only znode through each running member, and uses it through all of them.
    fn assert_auth_stores(&mut self, id: &str) {
        self.ensemble.wait_until_all_serving();
        self.created += 1;
        let ports = self.running_ports();
        for (index, port) in ports.iter().enumerate() {
            let path = format!("/own-{}-{index}", self.created);
            port.assert_auth_stores(FirstUri, &path, id);
            let named = port.create(FirstUri, &format!("{path}/named"), "x509", FIRST_URI_ID);
            assert_eq!(named, if id.is_empty() { INVALID_ACL } else { 0 }, "{path}");
            for port in &ports {
                let (read, write) = (read_body(&path, false), set_data_body(&path, b"new", -1));
                for (opcode, body) in [(op::GET_DATA, read), (op::SET_DATA, write)] {
                    assert_eq!(port.call(FirstUri, opcode, &body).0, 0, "{path}");
                    let expected = if id.is_empty() { 0 } else { NO_AUTH };
                    assert_eq!(port.call(SecondUri, opcode, &body).0, expected, "{path}");
                }
            }
        }
    }

    fn start_as(
        &mut self,
        sid: ServerId,
        kind: ServerKind,
        binary: &Path,
    ) -> Result<(), SkipReason> {
        self.ensemble
            .update_setup(sid, |setup| setup.with_binary(binary));
        self.ensemble.start_as(sid, kind)
    }
}

fn check_upgrade_and_rollback(old_kind: ServerKind, old_binary: &Path) -> Result<(), SkipReason> {
    let certificates = TestCertificates::generate()?;
    let mut all = SecureEnsemble {
        ensemble: EnsembleBuilder::with_voters(&[old_kind; 3]).build(),
        ports: Vec::new(),
        created: 0,
    };
    for sid in all.ensemble.server_ids() {
        let port = SecurePort::reserve(&certificates);
        all.ensemble
            .update_setup(sid, |setup| port.configure(setup));
        all.ports.push((sid, port));
        all.start_as(sid, old_kind, old_binary)?;
    }
    all.assert_auth_stores("");
    let upgrade = |all: &mut SecureEnsemble<'_>, sid| {
        all.start_as(sid, ServerKind::Oxkeeper, &oxkeeper_binary())
    };

    // An older leader with an upgraded follower.
    let [first, last] = all.ensemble.learner_ids()[..] else {
        panic!("three members have two followers");
    };
    let leader = all.ensemble.wait_for_leader();
    all.ensemble.stop(first);
    upgrade(&mut all, first)?;
    all.assert_auth_stores("");

    // An upgraded leader, first without its older follower.
    all.ensemble.stop(leader);
    upgrade(&mut all, leader)?;
    all.ensemble.wait_until_all_serving();
    all.ensemble.stop(last);
    all.assert_auth_stores("");
    all.start_as(last, old_kind, old_binary)?;
    all.assert_auth_stores("");

    all.ensemble.stop(last);
    upgrade(&mut all, last)?;
    all.assert_auth_stores(FIRST_URI_ID);
    for port in all.running_ports() {
        let (error, _) = port.call(FirstUri, op::GET_DATA, &read_body("/own-1-0", false));
        assert_eq!(error, 0, "a znode from before the upgrade");
    }

    // The next leader never sees this member.
    let stopped = all.ensemble.wait_for_leader();
    all.ensemble.stop(stopped);
    all.assert_auth_stores(FIRST_URI_ID);

    // Neither does the leader after a restart of the others.
    let running = all.ensemble.active_members();
    for &sid in &running {
        all.ensemble.stop(sid);
    }
    for &sid in &running {
        all.ensemble.start(sid)?;
    }
    all.assert_auth_stores(FIRST_URI_ID);

    let mut check = Command::new(oxkeeper_binary());
    let config = all.ensemble.home_dir(stopped).join("zoo.cfg");
    let output = check.arg("rollback-check").arg(config).capture();
    output.expect_exit(0, &["safe: ", "(znodes affected: 6)", "remedy: "]);
    all.start_as(stopped, old_kind, old_binary)?;
    all.assert_auth_stores("");
    Ok(())
}
