//! Certificate inspection for diagnostics: subject and validity period.
//!
//! Invariant: nothing is validated here, so expired certificates can be displayed too.

use std::sync::Arc;

use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::context::build_crypto_provider;
use crate::handshake::HandshakeError;
use crate::key_set::{Role, Suitability};
use crate::settings::TlsContextSettings;
use crate::store::{StoreError, StoreFile};
use crate::{HostVerificationRules, host, name};

/// A summary of an X.509 certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The subject in the form used in ACLs, such as `CN=zk1,O=example`.
    pub subject: String,
    /// The start of the validity period (`notBefore`), in milliseconds since the Unix epoch.
    pub from: i64,
    /// The end of the validity period (`notAfter`), in milliseconds since the Unix epoch.
    pub until: i64,
    der: CertificateDer<'static>,
}

/// The certificates in a server's key store and trust store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreCertificates {
    /// The chain that the server presents, leaf first.
    pub own: Vec<CertificateInfo>,
    /// The trusted certificates. Empty if the system CAs are used.
    pub trusted: Vec<CertificateInfo>,
}

impl StoreCertificates {
    /// Reads the certificates from the configured stores.
    ///
    /// # Errors
    /// Fails if a store cannot be read.
    pub fn load(settings: &TlsContextSettings) -> Result<Self, StoreError> {
        let own = [
            Some(&settings.key_store),
            settings.client_key_store.as_ref(),
        ];
        let trusted = [&settings.trust_store, &settings.server_trust_store];
        let own = own.into_iter().flatten().map(CertificateInfo::load_chain);
        let trusted = trusted
            .into_iter()
            .flatten()
            .map(CertificateInfo::load_trusted);
        Ok(Self {
            own: own.collect::<Result<Vec<_>, _>>()?.concat(),
            trusted: trusted.collect::<Result<Vec<_>, _>>()?.concat(),
        })
    }
}

impl CertificateInfo {
    /// Reads the certificate chain from a key store, leaf first. Of several, it is the one that a
    /// server currently prefers.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub fn load_chain(store: &StoreFile) -> Result<Vec<Self>, StoreError> {
        let chains = store.load_keys()?.into_iter().map(|entry| entry.chain);
        let preferred = chains.min_by_key(|chain| Suitability::of(chain, Role::Server, None));
        let chain = preferred.into_iter().flatten();
        Ok(chain.filter_map(Self::from_der).collect())
    }

    /// Reads the certificates in a trust store.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub fn load_trusted(store: &StoreFile) -> Result<Vec<Self>, StoreError> {
        Ok(store
            .load_trusted_certificates()?
            .into_iter()
            .filter_map(Self::from_der)
            .collect())
    }

    fn from_der(der: CertificateDer<'static>) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(&der).ok()?;
        let validity = certificate.validity();
        Some(Self {
            subject: name::to_rfc2253(certificate.subject()),
            from: validity.not_before.timestamp() * 1000,
            until: validity.not_after.timestamp() * 1000,
            der,
        })
    }

    /// Returns whether the certificate is valid for `host`, a host name or IP address.
    pub fn matches_host(&self, host: &str, rules: HostVerificationRules) -> bool {
        host::matches_certificate(&self.der, host, rules)
    }

    /// Fetches a server's certificate without verifying it. No application data is sent.
    ///
    /// # Errors
    /// Fails if the handshake ends before the server has presented a certificate.
    pub async fn fetch_from_server(stream: TcpStream, host: &str) -> Result<Self, HandshakeError> {
        let verifier = Arc::new(CapturingVerifier {
            provider: build_crypto_provider(&[]),
            seen: Mutex::new(None),
        });
        let config = ClientConfig::builder_with_provider(Arc::new(build_crypto_provider(&[])));
        let config = config
            .with_safe_default_protocol_versions()
            .map_err(HandshakeError::Tls)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::<CapturingVerifier>::clone(&verifier))
            .with_no_client_auth();
        let to = stream.peer_addr().map_err(HandshakeError::Io)?;
        let name = ServerName::try_from(host.to_owned());
        let name = name.unwrap_or_else(|_| ServerName::IpAddress(to.ip().into()));
        let connected = TlsConnector::from(Arc::new(config))
            .connect(name, stream)
            .await;
        // A server that requires a client certificate aborts the handshake, but only after
        // presenting its own.
        let seen = verifier.seen.lock().take();
        match (seen, connected) {
            (Some(own), _) => Self::from_der(own).ok_or(HandshakeError::Plain),
            (None, Err(error)) => Err(HandshakeError::from_io(error)),
            (None, Ok(_)) => Err(HandshakeError::Plain),
        }
    }
}

/// A verifier that accepts any server certificate and records it.
#[derive(Debug)]
struct CapturingVerifier {
    provider: CryptoProvider,
    seen: Mutex<Option<CertificateDer<'static>>>,
}

impl ServerCertVerifier for CapturingVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        *self.seen.lock() = Some(own.clone().into_owned());
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let algorithms = self.provider.signature_verification_algorithms;
        algorithms.supported_schemes()
    }
}
