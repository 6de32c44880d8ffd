//! The TLS client, with an optional client certificate.
//!
//! Invariant: no application data is sent before the server is authenticated. Source:
//! `ClientX509Util.java`, `ClientCnxnSocketNetty.java`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{ServerName, UnixTime};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::context::{
    LoadError, build_client_config, build_crypto_provider, build_key_set, build_trust_verifier,
    load_crls, to_rustls_versions,
};
use crate::handshake::HandshakeError;
use crate::settings::ClientAuth;
use crate::store::StoreFile;
use crate::stream::MaybeTlsStream;
use crate::suites::{TlsCipherSuite, TlsVersion};
use crate::trust::{TrustVerifier, WeakCertificatePolicy};
use crate::{HostVerificationRules, host, name};

/// The client's `zookeeper.ssl.*` settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSettings {
    /// `keyStore.*`: the client's private key and certificate chain, if any.
    pub key_store: Option<StoreFile>,
    /// `trustStore.*`: the trusted certificates. `None` selects the system CAs.
    pub trust_store: Option<StoreFile>,
    /// `crl.location`: a file with CRLs; `None` if revocation is not checked.
    pub crls: Option<PathBuf>,
    /// The enabled TLS versions (`protocol` and `enabledProtocols`). Never empty.
    pub protocols: Vec<TlsVersion>,
    /// The enabled cipher suites (`ciphersuites`). An empty list enables all supported suites.
    pub suites: Vec<TlsCipherSuite>,
    /// Whether the server's certificate must match the host name used to connect
    /// (`hostnameVerification`).
    pub check_host: bool,
    /// Whether to reject servers with weak certificates.
    pub refuse_weak: bool,
}

/// A client that opens TLS connections to servers.
#[derive(Clone, Debug)]
pub struct TlsClient {
    config: Arc<ClientConfig>,
    check_host: bool,
    /// The trust store alone, if there is a second one. The second may also cover applications, so a
    /// certificate that needs it must always match the host.
    primary_trust: Option<Arc<TrustVerifier>>,
}

impl TlsClient {
    /// Creates a client from its settings.
    ///
    /// # Errors
    /// Fails if a store cannot be loaded.
    pub fn load(settings: &ClientSettings) -> Result<Self, LoadError> {
        Self::load_with_key_file(settings, None, None)
    }

    /// Like [`Self::load`], for a PEM key store whose private key may be in a separate file. The
    /// certificates in `also_trusted` are trusted too, if it can be read.
    pub fn load_with_key_file(
        settings: &ClientSettings,
        key_file: Option<&Path>,
        also_trusted: Option<&StoreFile>,
    ) -> Result<Self, LoadError> {
        let provider = Arc::new(build_crypto_provider(&settings.suites));
        let key = settings.key_store.as_ref();
        let key = key
            .map(|store| {
                let entries = match key_file {
                    Some(key_file) => vec![store.load_key_from(key_file)?],
                    None => store.load_keys()?,
                };
                build_key_set(entries, store, &provider, |_| Ok(()))
            })
            .transpose()?;
        let weak = if settings.refuse_weak {
            WeakCertificatePolicy::Refused
        } else {
            WeakCertificatePolicy::Accepted(Arc::default())
        };
        let store = settings.trust_store.as_ref();
        let crls = load_crls(settings.crls.as_deref())?;
        let additional = also_trusted.and_then(|store| store.load_trusted_certificates().ok());
        let build = |additional| {
            build_trust_verifier(
                store,
                additional,
                crls.clone(),
                ClientAuth::None,
                weak.clone(),
                &provider,
            )
        };
        let primary_trust = additional
            .is_some()
            .then(|| build(Vec::new()))
            .transpose()?;
        let trust = build(additional.unwrap_or_default())?;
        let config = build_client_config(
            &provider,
            &to_rustls_versions(&settings.protocols),
            trust,
            key,
        )?;
        Ok(Self {
            config: Arc::new(config),
            check_host: settings.check_host,
            primary_trust,
        })
    }

    /// Performs the handshake with the server at `host`, a host name or IP address.
    ///
    /// # Errors
    /// Fails if the handshake fails, in which case no application data has been sent.
    pub async fn perform_handshake(
        &self,
        stream: TcpStream,
        host: &str,
    ) -> Result<MaybeTlsStream, HandshakeError> {
        let bare = host.trim_start_matches('[').trim_end_matches(']');
        let to = stream.peer_addr().map_err(HandshakeError::Io)?;
        let name = ServerName::try_from(bare.to_owned());
        let name = name.unwrap_or_else(|_| ServerName::IpAddress(to.ip().into()));
        let connector = TlsConnector::from(Arc::clone(&self.config));
        let connected = connector.connect(name.clone(), stream).await;
        let stream = connected.map_err(HandshakeError::from_io)?;
        let certificates = stream.get_ref().1.peer_certificates();
        let needs_second_store = self.primary_trust.as_ref().is_some_and(|trust| {
            certificates
                .and_then(<[_]>::split_first)
                .is_none_or(|(leaf, rest)| {
                    trust
                        .verify_server_cert(leaf, rest, &name, &[], UnixTime::now())
                        .is_err()
                })
        });
        if self.check_host || needs_second_store {
            let own = certificates.and_then(<[_]>::first);
            let own = own.ok_or(HandshakeError::Plain)?;
            if !host::matches_certificate(own, bare, HostVerificationRules::ZooKeeper) {
                return Err(HandshakeError::Host {
                    subject: name::printable_subject(own),
                    host: bare.to_owned(),
                });
            }
        }
        Ok(MaybeTlsStream::Tls(Box::new(stream.into())))
    }
}

#[cfg(test)]
mod tests;
