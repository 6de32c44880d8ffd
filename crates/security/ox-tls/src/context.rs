//! Server and client TLS configurations, built from the stores.
//!
//! Invariant: session resumption is disabled, so every connection's certificate is verified and no
//! state is kept for closed connections. Source: `X509Util.java`; operations.md 7.7.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, InconsistentKeys, ServerConfig, SupportedProtocolVersion};
use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::time::ASN1Time;

use crate::certificate::{CertificateInfo, StoreCertificates};
use crate::key_set::{KeySet, Role, Suitability};
use crate::settings::{ClientAuth, TlsContextSettings};
use crate::store::{self, KeyEntry, StoreError, StoreFile};
use crate::suites::{TlsCipherSuite, TlsVersion};
use crate::trust::{CrlSet, TrustError, TrustVerifier, WeakCertificatePolicy};
use crate::weak::{self, TrustBasis, WeaknessLog};

/// An error building a TLS configuration from the settings.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// A store or its password file cannot be loaded.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The private key in the key store is unusable.
    #[error("{path}: unusable private key: {reason}")]
    Key { path: String, reason: String },
    /// The trust store contains no usable certificate.
    #[error("{path}: {source}")]
    Trust { path: String, source: TrustError },
    /// No trust store is configured and no system CAs were found.
    #[error("no trust store is configured and no system CA certificates were found: {0}")]
    System(String),
    /// No enabled cipher suite works with an enabled protocol version.
    #[error("the configured TLS protocols and cipher suites are incompatible: {0}")]
    Suites(rustls::Error),
}

/// The contents of the key stores.
#[derive(Clone)]
pub(crate) struct Keys {
    pub(crate) server: Arc<KeySet>,
    /// The entries of `client.keyStore`, if it is set.
    client: Option<Arc<KeySet>>,
}

/// The contents of the trust stores. These verifiers have no CRLs, and log nothing.
#[derive(Clone)]
pub(crate) struct Trust {
    of_servers: Arc<TrustVerifier>,
    of_clients: Arc<TrustVerifier>,
}

/// The contents of all files of a context.
#[derive(Clone)]
pub(crate) struct Stores {
    pub(crate) keys: Keys,
    pub(crate) trust: Trust,
    pub(crate) crls: Option<Arc<CrlSet>>,
}

/// The server and client TLS configurations, and the stores that they were built from.
pub(crate) struct TlsConfigs {
    pub(crate) server: Arc<ServerConfig>,
    client_verifier: Arc<dyn ClientCertVerifier>,
    pub(crate) client: Arc<ClientConfig>,
    stores: Stores,
    trusted: Vec<CertificateInfo>,
}

/// File metadata used to detect changes: device, inode, size and timestamps. `None` if the file
/// does not exist.
pub(crate) type FileStamp = Option<(u64, u64, u64, i64, i64, i64)>;

/// The TLS configurations for one key store and trust store pair.
pub struct TlsContext {
    settings: TlsContextSettings,
    weakness_log: Arc<WeaknessLog>,
    /// The metadata of the files before they were first loaded.
    pub(crate) initial_stamps: Vec<FileStamp>,
    configs: Mutex<Arc<TlsConfigs>>,
}

impl TlsContext {
    /// Loads the stores and builds the configurations.
    ///
    /// # Errors
    /// Fails if a store cannot be loaded.
    pub fn load(settings: TlsContextSettings) -> Result<Self, LoadError> {
        let initial_stamps = read_store_stamps(&settings);
        let stores = Stores {
            keys: Keys::load(&settings)?,
            crls: load_crls(settings.crls.as_deref())?,
            trust: Trust::load(&settings)?,
        };
        let weakness_log = Arc::new(WeaknessLog::default());
        let configs = TlsConfigs::build(&settings, stores, &weakness_log)?;
        Ok(Self {
            settings,
            weakness_log,
            initial_stamps,
            configs: Mutex::new(Arc::new(configs)),
        })
    }

    pub fn settings(&self) -> &TlsContextSettings {
        &self.settings
    }

    /// Returns the configuration for incoming connections.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.configs.lock().server)
    }

    /// Returns whether a handshake would accept this client certificate chain. The caller must
    /// already have verified that the peer holds the private key of the leaf certificate.
    pub fn trusts_client(&self, chain: &[CertificateDer<'_>]) -> bool {
        let verifier = Arc::clone(&self.configs.lock().client_verifier);
        chain.split_first().is_some_and(|(own, issuers)| {
            let verdict = verifier.verify_client_cert(own, issuers, UnixTime::now());
            verdict.is_ok()
        })
    }

    /// Returns the configuration for outgoing connections.
    pub fn client_config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.configs.lock().client)
    }

    /// Returns a description of each weakness found in this server's own certificates.
    pub fn certificate_weaknesses(&self) -> Vec<String> {
        let keys = self.stores().keys;
        let weaknesses = keys
            .iter()
            .map(|(role, set)| list_own_weaknesses(set, role));
        weaknesses.flatten().collect()
    }

    /// Returns the certificates in use, which differ from the files after a failed reload.
    pub fn certificates(&self) -> StoreCertificates {
        let configs = Arc::clone(&self.configs.lock());
        let own = configs.stores.keys.iter().flat_map(|(role, keys)| {
            CertificateInfo::from_preferred_chain(keys.0.iter().map(|key| &key.cert[..]), role)
        });
        StoreCertificates {
            own: own.collect(),
            trusted: configs.trusted.clone(),
        }
    }

    /// Describes each CRL that has expired.
    pub fn expired_crls(&self) -> Vec<String> {
        let crls = self.stores().crls;
        crls.map_or_else(Vec::new, |crls| crls.describe_expired(UnixTime::now()))
    }

    pub(crate) fn stores(&self) -> Stores {
        self.configs.lock().stores.clone()
    }

    /// Makes new connections use `stores`.
    pub(crate) fn install(&self, stores: Stores) -> Result<(), LoadError> {
        let configs = TlsConfigs::build(&self.settings, stores, &self.weakness_log)?;
        *self.configs.lock() = Arc::new(configs);
        Ok(())
    }
}

impl std::fmt::Debug for TlsContext {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Context").field(&self.settings).finish()
    }
}

pub(crate) fn read_store_stamps(settings: &TlsContextSettings) -> Vec<FileStamp> {
    settings.file_paths().map(read_file_stamp).collect()
}

fn read_file_stamp(path: &Path) -> FileStamp {
    let found = fs::metadata(path).ok()?;
    let (modified, changed) = (found.mtime_nsec(), found.ctime_nsec());
    let second = found.mtime().max(found.ctime());
    Some((
        found.dev(),
        found.ino(),
        found.len(),
        second,
        modified,
        changed,
    ))
}

impl Keys {
    pub(crate) fn load(settings: &TlsContextSettings) -> Result<Self, LoadError> {
        let provider = build_crypto_provider(&settings.suites);
        let load = |store: &StoreFile| {
            build_key_set(store.load_keys()?, store, &provider, |chain| {
                refuse_weak_chain(settings, store, chain)
            })
        };
        Ok(Self {
            server: load(&settings.key_store)?,
            client: settings.client_key_store.as_ref().map(load).transpose()?,
        })
    }

    /// Returns the entries that are presented in `role`.
    pub(crate) fn for_role(&self, role: Role) -> &Arc<KeySet> {
        match (role, &self.client) {
            (Role::Client, Some(client)) => client,
            _ => &self.server,
        }
    }

    /// Returns the entries of each configured key store.
    fn iter(&self) -> impl Iterator<Item = (Role, &KeySet)> {
        let client = self.client.as_deref().map(|keys| (Role::Client, keys));
        [(Role::Server, &*self.server)].into_iter().chain(client)
    }
}

impl Trust {
    pub(crate) fn load(settings: &TlsContextSettings) -> Result<Self, LoadError> {
        let provider = build_crypto_provider(&settings.suites);
        let weak = if settings.refuse_weak {
            WeakCertificatePolicy::Refused
        } else {
            WeakCertificatePolicy::Accepted(Arc::new(WeaknessLog::muted()))
        };
        let load = |store| {
            let auth = settings.client_auth;
            build_trust_verifier(store, Vec::new(), None, auth, weak.clone(), &provider)
        };
        let of_servers = load(settings.trust_store.as_ref())?;
        let of_clients = match &settings.server_trust_store {
            Some(store) => load(Some(store))?,
            None => Arc::clone(&of_servers),
        };
        Ok(Self {
            of_servers,
            of_clients,
        })
    }

    /// Returns the verifier of the certificates that are presented in `role`.
    pub(crate) fn for_role(&self, role: Role) -> &TrustVerifier {
        match role {
            Role::Server => &self.of_servers,
            Role::Client => &self.of_clients,
        }
    }
}

impl Stores {
    /// Returns the verifier that a handshake applies to a certificate presented in `role`.
    pub(crate) fn verifier(&self, role: Role, weakness_log: &Arc<WeaknessLog>) -> TrustVerifier {
        let verifier = self.trust.for_role(role);
        verifier.with_crls_and_log(self.crls.clone(), weakness_log)
    }
}

impl TlsConfigs {
    pub(crate) fn build(
        settings: &TlsContextSettings,
        stores: Stores,
        weakness_log: &Arc<WeaknessLog>,
    ) -> Result<Self, LoadError> {
        let provider = Arc::new(build_crypto_provider(&settings.suites));
        let keys = Arc::clone(&stores.keys.server);
        let client_keys = Arc::clone(stores.keys.for_role(Role::Client));
        let trust = Arc::new(stores.verifier(Role::Server, weakness_log));
        let server_trust = Arc::new(stores.verifier(Role::Client, weakness_log));
        let trusted = &trust.configured_certificates() | &server_trust.configured_certificates();
        let trusted = trusted.into_iter().map(CertificateDer::from);
        let trusted = trusted
            .filter_map(|der| CertificateInfo::from_der(&der))
            .collect();
        let versions = to_rustls_versions(&settings.protocols);

        let client_verifier: Arc<dyn ClientCertVerifier> = server_trust;
        let server = ServerConfig::builder_with_provider(Arc::clone(&provider));
        let server = server.with_protocol_versions(&versions);
        let mut server = server
            .map_err(LoadError::Suites)?
            .with_client_cert_verifier(Arc::clone(&client_verifier))
            .with_cert_resolver(keys);
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;

        let client = build_client_config(&provider, &versions, trust, Some(client_keys))?;
        Ok(Self {
            server: Arc::new(server),
            client_verifier,
            client: Arc::new(client),
            stores,
            trusted,
        })
    }
}

/// Builds the configuration for outgoing connections, with a client certificate if `keys` is set.
pub(crate) fn build_client_config(
    provider: &Arc<CryptoProvider>,
    versions: &[&'static SupportedProtocolVersion],
    trust: Arc<TrustVerifier>,
    keys: Option<Arc<KeySet>>,
) -> Result<ClientConfig, LoadError> {
    let client = ClientConfig::builder_with_provider(Arc::clone(provider));
    let client = client
        .with_protocol_versions(versions)
        .map_err(LoadError::Suites)?
        .dangerous()
        .with_custom_certificate_verifier(trust);
    let mut client = match keys {
        Some(keys) => client.with_client_cert_resolver(keys),
        None => client.with_no_client_auth(),
    };
    client.resumption = Resumption::disabled();
    Ok(client)
}

/// Returns the enabled protocol versions, newest first.
pub(crate) fn to_rustls_versions(
    protocols: &[TlsVersion],
) -> Vec<&'static SupportedProtocolVersion> {
    protocols
        .iter()
        .rev()
        .map(|p| p.to_rustls_version())
        .collect()
}

pub(crate) fn build_crypto_provider(suites: &[TlsCipherSuite]) -> CryptoProvider {
    let mut provider = aws_lc_rs::default_provider();
    if !suites.is_empty() {
        provider.cipher_suites = suites.iter().map(|suite| suite.to_rustls_suite()).collect();
    }
    provider
}

pub(crate) fn load_crls(path: Option<&Path>) -> Result<Option<Arc<CrlSet>>, StoreError> {
    let parse = |bytes: &[u8]| CrlSet::parse(store::split_crls(bytes)?).map(Arc::new);
    path.map(|path| store::parse_file(path, parse)).transpose()
}

/// Builds a verifier from the trust store, or from the system CAs if there is none. It also
/// trusts `additional`.
pub(crate) fn build_trust_verifier(
    store: Option<&StoreFile>,
    additional: Vec<CertificateDer<'static>>,
    crls: Option<Arc<CrlSet>>,
    client_auth: ClientAuth,
    weak_policy: WeakCertificatePolicy,
    provider: &CryptoProvider,
) -> Result<Arc<TrustVerifier>, LoadError> {
    let (trusted, path) = match store {
        Some(store) => (
            store.load_trusted_certificates()?,
            store.path.display().to_string(),
        ),
        None => (
            load_system_certificates()?,
            "system CA certificates".to_owned(),
        ),
    };
    let algorithms = provider.signature_verification_algorithms;
    let trust = TrustVerifier::new(
        [trusted, additional].concat(),
        store.is_none(),
        crls,
        client_auth,
        weak_policy,
        algorithms,
    );
    Ok(Arc::new(
        trust.map_err(|source| LoadError::Trust { path, source })?,
    ))
}

/// Returns the entries that are usable and pass `check`. Fails with the first error if none does.
pub(crate) fn build_key_set(
    entries: Vec<KeyEntry>,
    store: &StoreFile,
    provider: &CryptoProvider,
    check: impl Fn(&[CertificateDer<'_>]) -> Result<(), LoadError>,
) -> Result<Arc<KeySet>, LoadError> {
    let (mut keys, mut errors) = (Vec::new(), Vec::new());
    for entry in entries {
        match certify_key(entry, store, provider).and_then(|key| check(&key.cert).map(|()| key)) {
            Ok(key) => keys.push(key),
            Err(error) => errors.push(error),
        }
    }
    for error in errors {
        if keys.is_empty() {
            return Err(error);
        }
        tracing::warn!("ignoring a key store entry: {error}");
    }
    Ok(Arc::new(KeySet(keys)))
}

/// Checks that a key from `store` is usable and matches its certificate.
fn certify_key(
    KeyEntry { key, chain }: KeyEntry,
    store: &StoreFile,
    provider: &CryptoProvider,
) -> Result<Arc<CertifiedKey>, LoadError> {
    let unusable = |reason: String| LoadError::Key {
        path: store.path.display().to_string(),
        reason,
    };
    let own = chain.first().map(|own| X509Certificate::from_der(own));
    let bits = own.and_then(|own| weak::rsa_key_bits(&own.ok()?.1));
    if let Some(why) = bits.and_then(weak::rsa_key_size_rejection_reason) {
        return Err(unusable(why));
    }
    let signing = match weak::load_short_signing_key(&key) {
        Some(short) => Ok(short),
        None => provider.key_provider.load_private_key(key),
    };
    let signing = signing.map_err(|error| unusable(error.to_string()))?;
    let key = CertifiedKey::new(chain, signing);
    match key.keys_match() {
        Err(rustls::Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => {
            Err(unusable("it does not match the first certificate".into()))
        }
        // The match cannot be checked for some certificates, such as X.509 v1.
        Ok(()) | Err(_) => Ok(Arc::new(key)),
    }
}

/// Lists the cryptographic weaknesses of the most suitable entries, which excludes an expired entry
/// that has been renewed.
fn list_own_weaknesses(keys: &KeySet, role: Role) -> Vec<String> {
    let suitability = |key: &Arc<CertifiedKey>| Suitability::of(&key.cert, role, None);
    let best = keys.0.iter().map(suitability).min();
    let preferred = keys.0.iter().filter(|key| Some(suitability(key)) == best);
    preferred
        .flat_map(|key| list_chain_weaknesses(&key.cert))
        .collect()
}

fn list_chain_weaknesses(chain: &[CertificateDer<'_>]) -> Vec<String> {
    let parsed = chain
        .iter()
        .filter_map(|one| X509Certificate::from_der(one).ok());
    parsed
        .filter_map(|(_, one)| {
            // Peers ignore the signature of a self-signed certificate.
            let basis = if one.subject() == one.issuer() {
                TrustBasis::Trusted
            } else {
                TrustBasis::Signed
            };
            weak::describe_weaknesses(&one, basis, ASN1Time::now())
        })
        .collect()
}

/// Fails if one of this server's own chains is weak, and weak certificates are disallowed.
fn refuse_weak_chain(
    settings: &TlsContextSettings,
    store: &StoreFile,
    chain: &[CertificateDer<'_>],
) -> Result<(), LoadError> {
    match list_chain_weaknesses(chain).first() {
        Some(first) if settings.refuse_weak => Err(LoadError::Key {
            path: store.path.display().to_string(),
            reason: format!("its certificate is weak and refuseWeakCertificates is set: {first}"),
        }),
        _ => Ok(()),
    }
}

fn load_system_certificates() -> Result<Vec<CertificateDer<'static>>, LoadError> {
    let found = rustls_native_certs::load_native_certs();
    if found.certs.is_empty() {
        let errors: Vec<_> = found.errors.iter().map(ToString::to_string).collect();
        Err(LoadError::System(errors.join(", ")))
    } else {
        Ok(found.certs)
    }
}

#[cfg(test)]
mod tests;
