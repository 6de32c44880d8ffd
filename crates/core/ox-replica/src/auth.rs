//! Authentication schemes and the identities that they grant to a connection.
//!
//! Source: `DigestAuthenticationProvider.java`, `IPAuthenticationProvider.java`,
//! `X509AuthenticationProvider.java`, `SASLAuthenticationProvider.java`; client-protocol.md 9.2.

use std::sync::Arc;

use ox_jute::decode_text;
use ox_proto::{Acl, ClientInfo, Id};
use ox_session::{DigestAlgorithm, EnsembleNameCheck, EnsembleNames};
use ox_tree::acl::{URI_ID_PREFIX, is_uri_id};
use subtle::ConstantTimeEq as _;

pub(crate) mod acl;
pub(crate) mod providers;
mod x500_name;

/// The superuser scheme, which bypasses all ACL checks.
const SUPER_SCHEME: &str = "super";
const DIGEST_SCHEME: &str = "digest";
const IP_SCHEME: &str = "ip";
const SASL_SCHEME: &str = "sasl";
const X509_SCHEME: &str = "x509";
const KEY_SCHEME: &str = "key";
const ENSEMBLE_SCHEME: &str = "ensemble";

/// Authentication and authorization settings.
#[derive(Clone, Default)]
pub struct AuthSettings {
    /// The hash algorithm of the `digest` scheme, or `None` if the scheme is disabled.
    pub digest: Option<DigestAlgorithm>,
    /// The superusers' digest identities, as `user:hash`, separated by commas.
    pub super_digest: Option<String>,
    /// Disables ACL checks (`zookeeper.skipACL`).
    pub skip_acl: bool,
    /// If not empty, a connection must authenticate with one of these schemes
    /// (`zookeeper.enforce.auth.schemes`).
    pub required_schemes: Vec<String>,
    /// Enables the `sasl` scheme. If it is disabled, SASL identities grant no permissions.
    pub sasl: bool,
    /// The SASL identities that are superusers (`superUser`, `superUser.*`).
    pub sasl_super_users: Vec<String>,
    /// A user whose permissions are granted to every SASL-authenticated client
    /// (`letAnySaslUserDoX`).
    pub sasl_any_user: Option<String>,
    /// Enables the `key` authentication scheme. A client authenticates by sending any multiple of
    /// the number stored in the `/key` znode.
    pub key: bool,
    /// The ensemble names that the `ensemble` authentication scheme accepts, or `None` if the
    /// scheme is disabled.
    pub ensemble: Option<EnsembleNames>,
    /// Enables the `x509` scheme, whose identities are the subjects or URIs of client certificates.
    pub x509: bool,
    /// The superuser's `x509` identity (`X509AuthenticationProvider.superUser`).
    pub x509_super_user: Option<String>,
}

/// Formats the settings without their secrets.
impl std::fmt::Debug for AuthSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AuthSettings")
            .field("digest", &self.digest)
            .field("super_digest", &self.super_digest.as_ref().map(|_| "***"))
            .field("skip_acl", &self.skip_acl)
            .field("required_schemes", &self.required_schemes)
            .field("sasl", &self.sasl)
            .field("sasl_super_users", &self.sasl_super_users)
            .field("sasl_any_user", &self.sasl_any_user)
            .field("key", &self.key)
            .field("ensemble", &self.ensemble)
            .field("x509", &self.x509)
            .field("x509_super_user", &self.x509_super_user)
            .finish()
    }
}

/// The result of verifying the credentials in an auth packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthOutcome {
    /// Authentication succeeded, and these identities are added to the connection.
    Granted(Vec<Id>),
    /// The scheme is unknown or the credentials are invalid.
    Failed,
    /// The result of checking the ensemble name that the client sent with the `ensemble` scheme. On
    /// a mismatch, the server closes the connection so that the client tries its next server. No
    /// error response is sent, because the client would treat it as fatal.
    Named(EnsembleNameCheck),
}

impl AuthSettings {
    /// The scheme of the identity that the password of `reconfigDigest` grants.
    pub const RECONFIG_SCHEME: &str = ox_session::RECONFIG_SCHEME;

    /// Returns the `ip` identity of a connection from `address`.
    pub fn address_id(address: &str) -> Id {
        Id::new(IP_SCHEME, address)
    }

    /// Verifies the credentials in an auth packet from a client at `address`. The `read_key` callback
    /// returns the data of the [`KEY_PATH`](crate::KEY_PATH) znode.
    pub fn authenticate(
        &self,
        scheme: Option<&str>,
        credentials: Option<&[u8]>,
        address: &str,
        read_key: impl FnOnce() -> Option<Vec<u8>>,
    ) -> AuthOutcome {
        match (scheme, self.digest, credentials) {
            (Some(ENSEMBLE_SCHEME), ..) if let Some(names) = &self.ensemble => {
                AuthOutcome::Named(names.check_name(credentials))
            }
            (Some(KEY_SCHEME), _, Some(credentials))
                if self.key
                    && providers::is_multiple_of_key(read_key().as_deref(), credentials) =>
            {
                AuthOutcome::Granted(vec![Id::new(KEY_SCHEME, "")])
            }
            (Some(IP_SCHEME), _, _) => AuthOutcome::Granted(vec![Self::address_id(address)]),
            (Some(DIGEST_SCHEME), Some(algorithm), Some(credentials)) => {
                AuthOutcome::Granted(self.digest_ids(algorithm, credentials))
            }
            _ => AuthOutcome::Failed,
        }
    }

    fn digest_ids(&self, algorithm: DigestAlgorithm, credentials: &[u8]) -> Vec<Id> {
        // Apache ZooKeeper decodes the credentials before hashing, so invalid UTF-8 hashes as
        // U+FFFD.
        let text = decode_text(credentials);
        let user = text.split(':').next().unwrap_or_default();
        let id = format!("{user}:{}", algorithm.hash_credentials(text.as_bytes()));
        // Compare in constant time to prevent timing attacks.
        let is_id = |digest: &str| bool::from(digest.as_bytes().ct_eq(id.as_bytes()));
        // A single user name may itself contain a comma.
        let is_super = self
            .super_digest
            .as_deref()
            .is_some_and(|digests| is_id(digests) || digests.split(',').any(is_id));
        let super_id = is_super.then(|| Id::new(SUPER_SCHEME, ""));
        super_id
            .into_iter()
            .chain([Id::new(DIGEST_SCHEME, id)])
            .collect()
    }

    /// Returns the identities of a client whose trusted certificate has this subject and URI. The URI
    /// counts only if the subject is empty, and the client then also keeps the empty subject.
    pub fn certificate_ids(&self, subject: &str, uri: Option<&str>) -> Vec<Id> {
        if !self.x509 {
            return Vec::new();
        }
        let mut ids = Vec::new();
        if subject.is_empty()
            && let Some(uri) = uri
        {
            ids.push(Id::new(X509_SCHEME, format!("{URI_ID_PREFIX}{uri}")));
        }
        ids.push(Id::new(X509_SCHEME, subject));
        let name = ids[0].id.as_str();
        if !name.is_empty() && self.x509_super_user.as_deref() == Some(name) {
            let super_id = Id::new(SUPER_SCHEME, name);
            ids.insert(0, super_id);
        }
        ids
    }

    /// Returns the identities of a client that authenticated as `user`
    /// (`ZooKeeperServer.processSasl`).
    pub fn sasl_ids(&self, user: &str) -> Vec<Id> {
        let is_super = !user.is_empty() && self.sasl_super_users.iter().any(|known| known == user);
        let super_id = is_super.then(|| Id::new(SUPER_SCHEME, ""));
        [Id::new(SASL_SCHEME, user)]
            .into_iter()
            .chain(super_id)
            .collect()
    }

    /// Returns whether connections must authenticate with SASL.
    pub fn requires_sasl(&self) -> bool {
        self.required_schemes
            .iter()
            .any(|scheme| scheme == SASL_SCHEME)
    }

    /// Returns whether the scheme's identities come from the TLS handshake instead of an auth
    /// packet.
    pub fn is_certificate_scheme(scheme: Option<&str>) -> bool {
        scheme == Some(X509_SCHEME)
    }

    /// Returns whether `ids` satisfy the server's authentication requirement.
    pub fn has_required_identity(&self, ids: &[Id]) -> bool {
        self.required_schemes.is_empty()
            || ids
                .iter()
                .any(|id| self.required_schemes.contains(&id.scheme))
            || ids.iter().any(|id| id.scheme == Self::RECONFIG_SCHEME)
    }

    /// Returns whether `acl` grants `ids` any of the permissions in `perms`.
    pub fn has_permission(&self, acl: &[Acl], perms: i32, ids: &[Id]) -> bool {
        if self.skip_acl {
            return true;
        }
        // Entries of a disabled scheme match no identity.
        if !self.sasl && ids.iter().any(|id| id.scheme == SASL_SCHEME) {
            let others: Vec<Id> = ids
                .iter()
                .filter(|id| id.scheme != SASL_SCHEME)
                .cloned()
                .collect();
            return ox_tree::acl::grants_permission(acl, perms, &others);
        }
        ox_tree::acl::grants_permission(acl, perms, ids)
            || self.permits_any_sasl_user(acl, perms, ids)
    }

    fn permits_any_sasl_user(&self, acl: &[Acl], perms: i32, ids: &[Id]) -> bool {
        let is_for_all = |entry: &Acl| {
            entry.perms & perms != 0
                && entry.id.scheme == SASL_SCHEME
                && self.sasl_any_user.as_ref() == Some(&entry.id.id)
        };
        ids.iter().any(|id| id.scheme == SASL_SCHEME) && acl.iter().any(is_for_all)
    }

    /// Returns whether `scheme:id` is valid in an ACL.
    pub(crate) fn is_valid_acl_id(&self, scheme: &str, id: &str) -> bool {
        match scheme {
            DIGEST_SCHEME => self.digest.is_some() && is_digest_id(id),
            IP_SCHEME => ox_tree::acl::is_ip_id(id),
            SASL_SCHEME => self.sasl && is_kerberos_name(id),
            X509_SCHEME => self.x509 && is_certificate_id(id),
            KEY_SCHEME => self.key,
            _ => false,
        }
    }

    /// Returns whether an authentication provider is enabled for the scheme.
    pub(crate) fn has_provider(&self, scheme: &str) -> bool {
        match scheme {
            DIGEST_SCHEME => self.digest.is_some(),
            IP_SCHEME => true,
            X509_SCHEME => self.x509,
            SASL_SCHEME => self.sasl,
            KEY_SCHEME => self.key,
            _ => false,
        }
    }

    /// Returns whether the identity `id` was established by authentication. An IP address, for
    /// example, is not an authenticated identity. An ACL entry with the scheme `auth` expands to
    /// all authenticated identities of the client.
    pub(crate) fn is_authenticated(&self, id: &Id) -> bool {
        match id.scheme.as_str() {
            DIGEST_SCHEME | X509_SCHEME | KEY_SCHEME => true,
            SASL_SCHEME => self.sasl,
            _ => false,
        }
    }

    /// Returns the whoAmI entry for an identity.
    pub(crate) fn client_info(id: &Id) -> ClientInfo {
        let user = match id.scheme.as_str() {
            DIGEST_SCHEME => id.id.split(':').next().unwrap_or_default(),
            SUPER_SCHEME => "",
            _ => &id.id,
        };
        ClientInfo {
            auth_scheme: id.scheme.clone(),
            user: user.to_owned(),
        }
    }
}

/// Removes a client's URI identity, which an older leader would store for the `auth` scheme.
#[cold]
pub(crate) fn remove_uri_id(ids: &mut Arc<[Id]>) {
    if ids.iter().any(is_uri_id) {
        *ids = ids.iter().filter(|id| !is_uri_id(id)).cloned().collect();
    }
}

/// Returns whether `id` is a distinguished name or a URI identity.
fn is_certificate_id(id: &str) -> bool {
    match id.strip_prefix(URI_ID_PREFIX) {
        Some(uri) => !uri.is_empty(),
        None => x500_name::is_valid_distinguished_name(id),
    }
}

/// Returns whether `id` has two colon-separated parts. Trailing empty parts are ignored, as in
/// Java's `String.split`.
fn is_digest_id(id: &str) -> bool {
    let id = id.trim_end_matches(':');
    id.split(':').count() == 2
}

/// Returns whether `id` is `name` or `[service][/host]@realm`, with no `/` or `@` in any part
/// (`KerberosName`).
fn is_kerberos_name(id: &str) -> bool {
    match id.split_once('@') {
        None => true,
        Some((name, realm)) => name.matches('/').count() <= 1 && !realm.contains(['/', '@']),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test_auth_settings() -> AuthSettings {
        AuthSettings {
            digest: Some(DigestAlgorithm::Sha1),
            super_digest: Some("other:unknown,super:lK75jTNcA+U9vtVEw5vB51mj/w4=".into()),
            ..AuthSettings::default()
        }
    }

    #[track_caller]
    fn assert_granted_ids(
        scheme: Option<&str>,
        credentials: Option<&[u8]>,
        ids: Option<&[(&str, &str)]>,
    ) {
        let outcome = test_auth_settings().authenticate(scheme, credentials, "127.0.0.1", || None);
        let expected = ids.map_or(AuthOutcome::Failed, |ids| {
            AuthOutcome::Granted(ids.iter().map(|(s, i)| Id::new(*s, *i)).collect())
        });
        assert_eq!(outcome, expected);
    }

    #[test]
    fn digest_identity_is_the_user_and_a_hash_of_the_credentials() {
        let digest = "user:smGaoVKd/cQkjm7b88GyorAUz20=";
        assert_granted_ids(
            Some("digest"),
            Some(b"user:pass"),
            Some(&[("digest", digest)]),
        );
        assert_granted_ids(
            Some("digest"),
            Some(b""),
            Some(&[("digest", ":2jmj7l5rSw0yVb/vlWAYkK/YBwk=")]),
        );
        assert_granted_ids(Some("digest"), None, None);
        assert_granted_ids(
            Some("digest"),
            Some(b"u:\xed\xa0\xbd"),
            Some(&[("digest", "u:NP+S9gihaPOxs49p+sWDO0/R0ac=")]),
        );
    }

    #[test]
    fn super_digest_grants_the_super_identity_first() {
        let digest = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";
        assert_granted_ids(
            Some("digest"),
            Some(b"super:secret"),
            Some(&[("super", ""), ("digest", digest)]),
        );
    }

    #[test]
    fn ip_needs_no_credentials_and_unknown_schemes_fail() {
        assert_granted_ids(Some("ip"), None, Some(&[("ip", "127.0.0.1")]));
        for scheme in [
            None,
            Some("world"),
            Some("auth"),
            Some("super"),
            Some("sasl"),
            Some("key"),
            Some("ensemble"),
        ] {
            assert_granted_ids(scheme, Some(b"x:y"), None);
        }
    }

    #[test]
    fn certificate_grants_subject_identity_and_optional_superuser_identity() {
        let ids = |x509, subject| {
            let x509_super_user = Some("CN=root".to_owned());
            let settings = AuthSettings {
                x509,
                x509_super_user,
                ..test_auth_settings()
            };
            settings.certificate_ids(subject, None)
        };
        assert_eq!(ids(true, "CN=a"), [Id::new("x509", "CN=a")]);
        let both = [Id::new("super", "CN=root"), Id::new("x509", "CN=root")];
        assert_eq!(ids(true, "CN=root"), both);
        assert_eq!(ids(false, "CN=root"), []);
        let nameless = AuthSettings {
            x509: true,
            x509_super_user: Some(String::new()),
            ..test_auth_settings()
        };
        assert_eq!(nameless.certificate_ids("", None), [Id::new("x509", "")]);
    }

    #[test]
    fn x509_acl_is_valid_only_if_the_scheme_is_enabled() {
        let with = AuthSettings {
            x509: true,
            ..test_auth_settings()
        };
        assert!(with.is_valid_acl_id("x509", "CN=a,O=b"));
        assert!(!with.is_valid_acl_id("x509", "a"));
        assert!(with.is_valid_acl_id("x509", "URI:spiffe://example.org/a"));
        assert!(!with.is_valid_acl_id("x509", "URI:"));
        assert!(!test_auth_settings().is_valid_acl_id("x509", "CN=a,O=b"));
    }

    #[test]
    fn sasl_grants_user_identity_and_optional_superuser_identity() {
        let with = AuthSettings {
            sasl: true,
            sasl_super_users: vec!["root".into(), String::new()],
            ..test_auth_settings()
        };
        assert_eq!(with.sasl_ids("bob"), [Id::new("sasl", "bob")]);
        assert_eq!(with.sasl_ids(""), [Id::new("sasl", "")]);
        let both = [Id::new("sasl", "root"), Id::new("super", "")];
        assert_eq!(with.sasl_ids("root"), both);
        for (id, valid) in [
            ("bob", true),
            ("bob/host", true),
            ("a/b/c", true),
            ("", true),
            ("bob@REALM", true),
            ("bob/host@REALM", true),
            ("@", true),
            ("a/b/c@REALM", false),
            ("bob@A@B", false),
            ("bob@A/B", false),
        ] {
            assert_eq!(with.is_valid_acl_id("sasl", id), valid, "{id}");
            assert!(!test_auth_settings().is_valid_acl_id("sasl", id), "{id}");
        }
    }

    #[test]
    fn sasl_identities_grant_nothing_if_the_scheme_is_disabled() {
        let id = Id::new("sasl", "bob");
        let acl = [Acl {
            perms: 31,
            id: id.clone(),
        }];
        let sasl = |sasl| AuthSettings {
            sasl,
            ..test_auth_settings()
        };
        let ids = [id.clone()];
        assert!(sasl(true).has_permission(&acl, 1, &ids) && sasl(true).is_authenticated(&id));
        assert!(!sasl(false).has_permission(&acl, 1, &ids) && !sasl(false).is_authenticated(&id));
        assert!(sasl(false).has_permission(&acl, 1, &[id, Id::new("super", "")]));
    }

    #[test]
    fn all_sasl_users_get_permissions_of_configured_user() {
        let with = AuthSettings {
            sasl: true,
            sasl_any_user: Some("reader".into()),
            ..test_auth_settings()
        };
        let entry = |perms, user| Acl {
            perms,
            id: Id::new("sasl", user),
        };
        let acl = [entry(1, "reader"), entry(31, "bob")];
        let eve = [Id::new("ip", "127.0.0.1"), Id::new("sasl", "eve")];
        assert!(with.has_permission(&acl, 1, &eve));
        assert!(!with.has_permission(&acl, 2, &eve));
        assert!(!with.has_permission(&acl, 1, &eve[..1]));
        assert!(!test_auth_settings().has_permission(&acl, 1, &eve));
    }

    #[test]
    fn key_scheme_accepts_a_multiple_of_the_key() {
        let with = AuthSettings {
            key: true,
            ..test_auth_settings()
        };
        let ask = |credentials| {
            with.authenticate(Some("key"), credentials, "127.0.0.1", || {
                Some(b"5".to_vec())
            })
        };
        let id = Id::new("key", "");
        assert_eq!(ask(Some(b"10")), AuthOutcome::Granted(vec![id.clone()]));
        assert_eq!(ask(Some(b"11")), AuthOutcome::Failed);
        assert_eq!(ask(None), AuthOutcome::Failed);
        assert!(with.is_authenticated(&id) && with.is_valid_acl_id("key", "any"));
        assert!(!test_auth_settings().is_valid_acl_id("key", "any"));
    }

    #[test]
    fn ensemble_scheme_grants_no_identity() {
        let with = AuthSettings {
            ensemble: Some(EnsembleNames::new(Some("ours"))),
            ..test_auth_settings()
        };
        let ask = |name| with.authenticate(Some("ensemble"), Some(name), "127.0.0.1", || None);
        assert_eq!(ask(b"ours"), AuthOutcome::Named(EnsembleNameCheck::Ours));
        assert_eq!(
            ask(b"theirs"),
            AuthOutcome::Named(EnsembleNameCheck::Foreign)
        );
        assert!(!with.is_valid_acl_id("ensemble", "ours") && !with.has_provider("ensemble"));
    }

    #[test]
    fn debug_output_omits_the_super_digest() {
        let text = format!("{:?}", test_auth_settings());
        assert!(!text.contains("lK75jTNc"), "{text}");
    }

    #[test]
    fn digest_ids_have_two_parts() {
        for id in ["u:h", ":h", "u:h:"] {
            assert!(is_digest_id(id), "{id}");
        }
        for id in ["", "u", "u:", "a:b:c"] {
            assert!(!is_digest_id(id), "{id}");
        }
    }

    #[test]
    fn required_scheme_is_enforced() {
        let required = vec!["digest".to_owned()];
        let settings = AuthSettings {
            required_schemes: required,
            ..test_auth_settings()
        };
        assert!(!settings.has_required_identity(&[Id::new("ip", "127.0.0.1")]));
        assert!(settings.has_required_identity(&[Id::new("digest", "a:b")]));
        assert!(test_auth_settings().has_required_identity(&[]));
    }
}
