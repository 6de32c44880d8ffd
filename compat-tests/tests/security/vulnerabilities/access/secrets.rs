//! The planted secrets, and which of them a caller can read on the client port.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use compat_tests::ensemble::wait_for;
use compat_tests::tls::{FIRST_URI_ID, SECOND_URI_ID, Stream, TransportSecurity};
use compat_tests::wire::{
    AclEntry, EPHEMERAL, JuteReader, JuteWriter, OPEN_ACL, create_body_with_acl, op, read_body,
    set_acl_body, set_data_body, version_body,
};

use super::client_credentials::{Caller, ClientSession, SUPERUSER_CALLER, assert_no_timeout};
use super::configurations::RunningServer;

/// The top-level test znodes and their ACL entries, one for each kind of ACL.
const PROTECTED_ZNODES: [(&str, AclEntry<'static>); 9] = [
    ("open", (31, "world", "anyone")),
    ("digest", (31, "digest", "ann:7RJfAeIvrl4zdj6sS2fXrQHDvHM=")),
    ("sasl", (31, "sasl", "bob")),
    ("x509", (31, "x509", "CN=Alice")),
    ("first-uri", (31, "x509", FIRST_URI_ID)),
    ("second-uri", (31, "x509", SECOND_URI_ID)),
    ("key", (31, "key", "")),
    ("proxy", (31, "ip", "127.0.0.1")),
    ("remote", (31, "ip", "127.0.0.9")),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SecretClass {
    /// The current data of a znode.
    Value,
    /// Overwritten znode data that remains only in the transaction log.
    OldValue,
    /// The name of a deleted znode whose own ACL was open, but whose grandparent's was not.
    DeletedName,
    /// The end of an overwritten value, which only its download contains.
    OldValueEnd,
    /// The name of an ephemeral znode that is watched and frequently read.
    Name,
    /// The name of a large ephemeral znode directly below the root.
    TopName,
    /// A path that has a quota.
    QuotaName,
    /// The ID of a session.
    Session,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TestSecret {
    pub(super) class: SecretClass,
    pub(super) text: String,
}

fn make_secret(class: SecretClass, acl_name: &str) -> TestSecret {
    let text = format!("secret-{class:?}-{acl_name}");
    TestSecret { class, text }
}

/// Asserts that a caller other than the superuser reads a URI identity's value on the client port
/// exactly if it has that certificate, provided that it can read anything.
pub(super) fn assert_uri_identities_are_distinct(caller: &Caller, readable: &BTreeSet<TestSecret>) {
    let reads = |acl_name| readable.contains(&make_secret(SecretClass::Value, acl_name));
    for (acl_name, owner) in [
        ("first-uri", TransportSecurity::FirstUri),
        ("second-uri", TransportSecurity::SecondUri),
    ] {
        let expected = caller.security == owner && reads("open");
        assert_eq!(reads(acl_name), expected, "{}, {acl_name}", caller.name);
    }
}

/// Returns the path of the ephemeral znode in an ACL-protected subtree. The znode is two levels
/// below the subtree's root, so that it is hidden by an ancestor's ACL instead of its parent's.
fn ephemeral_path(acl_name: &str) -> String {
    format!(
        "/{acl_name}-acl/inner/{}",
        make_secret(SecretClass::Name, acl_name).text
    )
}

pub(super) struct StoredSecrets {
    owner: ClientSession,
    secrets: Vec<TestSecret>,
    /// The zxid that overwrote the long value below each top-level test znode's name.
    overwrites: BTreeMap<String, i64>,
}

impl StoredSecrets {
    pub(super) fn new(running: &RunningServer<'_>) -> Self {
        let stream = SUPERUSER_CALLER.client_connections(running).next();
        let stream = stream.expect("a client port");
        let owner = SUPERUSER_CALLER
            .open_session(stream)
            .expect("the superuser is admitted");
        let mut planted = Self {
            owner,
            secrets: Vec::new(),
            overwrites: BTreeMap::new(),
        };
        planted.create_znode("/key", "7", OPEN_ACL, 0);
        for (guard, acl) in PROTECTED_ZNODES {
            planted.create_protected_secrets(guard, &[acl]);
            planted.create_history_secrets(guard, &[acl]);
        }
        let top = make_secret(SecretClass::TopName, "root");
        planted.create_znode(
            &format!("/{}", top.text),
            &"x".repeat(1000),
            OPEN_ACL,
            EPHEMERAL,
        );
        planted.secrets.push(top);
        if running.configuration.restricts_root {
            planted.set_acl("/", &[PROTECTED_ZNODES[1].1]);
        }
        let text = planted.session_id();
        planted.secrets.push(TestSecret {
            class: SecretClass::Session,
            text,
        });
        planted
    }

    fn create_protected_secrets(&mut self, acl_name: &str, acl: &[AclEntry<'_>]) {
        let secrets = [
            SecretClass::Value,
            SecretClass::OldValue,
            SecretClass::Name,
            SecretClass::QuotaName,
        ];
        let secrets = secrets.map(|class| make_secret(class, acl_name));
        let [value, old, _, quota] = secrets.each_ref().map(|secret| &*secret.text);
        let top = format!("/{acl_name}-acl");
        // Created with an open ACL and restricted later.
        self.create_znode(&top, value, OPEN_ACL, 0);
        self.set_acl(&top, acl);
        self.create_znode(&format!("{top}/inner"), "", OPEN_ACL, 0);
        self.create_znode(&ephemeral_path(acl_name), "", OPEN_ACL, EPHEMERAL);
        let watch = read_body(&ephemeral_path(acl_name), true);
        self.owner.assert_request_succeeds(op::GET_DATA, &watch);
        // Overwritten, and then opened.
        let opened = format!("{top}-opened");
        self.create_znode(&opened, old, acl, 0);
        self.owner
            .assert_request_succeeds(op::SET_DATA, &set_data_body(&opened, b"", -1));
        self.set_acl(&opened, OPEN_ACL);
        // Restricted, deleted, and created again with an open ACL.
        let replaced = format!("{top}-replaced");
        self.create_znode(&replaced, old, OPEN_ACL, 0);
        self.set_acl(&replaced, acl);
        self.owner
            .assert_request_succeeds(op::DELETE, &version_body(&replaced, -1));
        self.create_znode(&replaced, "", OPEN_ACL, 0);

        self.create_znode(&format!("/zookeeper/quota{top}"), "", acl, 0);
        // The sequence number makes it a contender for a lock.
        let quota = format!("/zookeeper/quota{top}/{quota}-0000000001");
        for node in ["", "/zookeeper_limits", "/zookeeper_stats"] {
            self.create_znode(&format!("{quota}{node}"), "count=9,bytes=9", OPEN_ACL, 0);
        }
        self.secrets.extend(secrets);
    }

    fn create_history_secrets(&mut self, acl_name: &str, acl: &[AclEntry<'_>]) {
        let top = format!("/{acl_name}-acl");
        let name = make_secret(SecretClass::DeletedName, acl_name);
        let mut path = String::new();
        for (part, acl) in [
            (&*format!("{acl_name}-acl-deleted"), OPEN_ACL),
            ("guard", acl),
            ("inner", OPEN_ACL),
            (&name.text, OPEN_ACL),
        ] {
            path = format!("{path}/{part}");
            self.create_znode(&path, "", acl, 0);
        }
        while let Some((parent, _)) = path.rsplit_once('/') {
            self.owner
                .assert_request_succeeds(op::DELETE, &version_body(&path, -1));
            path.truncate(parent.len());
        }
        // A prefix of whole Base64 groups leaves the encoding of the secret unchanged.
        let end = make_secret(SecretClass::OldValueEnd, acl_name);
        let long = format!("{top}-long");
        self.create_znode(&long, &format!("{}{}", "x".repeat(3000), end.text), acl, 0);
        let overwrite = self
            .owner
            .send_request(op::SET_DATA, &set_data_body(&long, b"", -1));
        let (_, stat) = overwrite.expect("a reply");
        self.overwrites
            .insert(top, JuteReader(&stat).read_stat().mzxid);
        self.set_acl(&long, OPEN_ACL);
        self.secrets.extend([name, end]);
    }

    fn create_znode(&mut self, path: &str, data: &str, acl: &[AclEntry<'_>], flags: i32) {
        let request = create_body_with_acl(path, Some(data.as_bytes()), acl, flags);
        self.owner.assert_request_succeeds(op::CREATE, &request);
    }

    fn set_acl(&mut self, path: &str, acl: &[AclEntry<'_>]) {
        self.owner
            .assert_request_succeeds(op::SET_ACL, &set_acl_body(path, acl, -1));
    }

    pub(super) fn session_id(&self) -> String {
        format!("{:#x}", self.owner.id)
    }

    /// Expands `pattern` once for each ACL-protected top-level znode, replacing `{top}` with that
    /// znode's path, and `{overwrite}` with the zxid that overwrote its long value.
    pub(super) fn expand_pattern(&self, pattern: &str) -> BTreeSet<String> {
        let pattern = pattern.replace("{session}", &self.session_id());
        let expand = |(top, zxid): (&String, &i64)| {
            pattern
                .replace("{top}", top)
                .replace("{overwrite}", &zxid.to_string())
        };
        self.overwrites.iter().map(expand).collect()
    }

    /// Reads the ephemeral znodes repeatedly until the server's metrics list all of them among the
    /// most frequently accessed paths.
    pub(super) fn read_until_reported_as_hot_paths(&mut self, server: &RunningServer<'_>) {
        wait_for("hot paths", || {
            let metrics = SUPERUSER_CALLER.get(server, &server.metrics, "/metrics");
            let paths = PROTECTED_ZNODES.map(|(guard, _)| ephemeral_path(guard));
            let cold: Vec<_> = paths
                .iter()
                .filter(|path| !metrics.contains(*path))
                .collect();
            for path in &cold {
                let request = read_body(path, false);
                self.owner
                    .send_repeated_request(1000, op::EXISTS, &request)
                    .expect("replies");
            }
            cold.is_empty().then_some(())
        });
    }

    /// Returns the secret test values that appear in a response, in any of the encodings that the
    /// server uses.
    pub(super) fn find_secrets_in_response(&self, response: &str) -> BTreeSet<TestSecret> {
        let appears = |secret: &&TestSecret| {
            let encoded = match secret.class {
                SecretClass::Session => self.owner.id.to_string(),
                _ => BASE64_STANDARD.encode(&secret.text),
            };
            response.contains(&secret.text) || response.contains(&encoded)
        };
        self.secrets.iter().filter(appears).cloned().collect()
    }

    pub(super) fn secrets_readable_on_client_port(
        &self,
        server: &RunningServer<'_>,
        caller: &Caller,
    ) -> BTreeSet<TestSecret> {
        let mut readable = BTreeSet::new();
        let fallback = caller.has_invalid_login.then(|| caller.without_login());
        for caller in [caller].into_iter().chain(&fallback) {
            for stream in caller.client_connections(server) {
                assert_no_timeout(self.read_all(caller, stream, &mut readable));
            }
        }
        readable
    }

    fn read_all(
        &self,
        caller: &Caller,
        stream: Box<dyn Stream>,
        readable: &mut BTreeSet<TestSecret>,
    ) -> io::Result<()> {
        let mut session = caller.open_session(stream)?;
        let mut read = |opcode, path: &str| {
            let reply = session.send_request(opcode, &read_body(path, false));
            reply.map(|(error, body)| (error == 0).then_some(body))
        };
        // The stat of a readable ephemeral has the ID of its owner.
        if read(op::EXISTS, &ephemeral_path("open"))?.is_some() {
            readable.extend(self.find_secrets_in_response(&self.session_id()));
        }
        let root = read(op::GET_CHILDREN, "/")?;
        let names = root.as_deref().unwrap_or_default();
        readable.extend(self.find_secrets_in_response(&String::from_utf8_lossy(names)));
        for (guard, _) in PROTECTED_ZNODES {
            let top = format!("/{guard}-acl");
            let mut bodies = Vec::from_iter(read(op::GET_DATA, &top)?);
            // The old values had the same ACL.
            if !bodies.is_empty() {
                readable.insert(make_secret(SecretClass::OldValue, guard));
                readable.insert(make_secret(SecretClass::OldValueEnd, guard));
                if root.is_some() {
                    readable.insert(make_secret(SecretClass::DeletedName, guard));
                }
            }
            if root.is_some() && read(op::GET_CHILDREN, &top)?.is_some() {
                bodies.extend(read(op::GET_CHILDREN, &format!("{top}/inner"))?);
            }
            bodies.extend(read(op::GET_CHILDREN, &format!("/zookeeper/quota{top}"))?);
            readable
                .extend(self.find_secrets_in_response(&String::from_utf8_lossy(&bodies.concat())));
        }
        session
            .send_request(op::CLOSE_SESSION, &JuteWriter::new())
            .map(|_| ())
    }
}
