//! TLS connections.
//!
//! Pass a [`TlsConnector`] in [`SessionOptions::connector`](crate::SessionOptions::connector) or to
//! [`Client::connect_by`](crate::Client::connect_by). It never falls back to plaintext.

use std::io;
use std::path::Path;

pub use ox_tls::{
    ClientSettings, HandshakeError, LoadError, Secret, StoreFile, StoreKind, StorePassword,
    TlsCipherSuite, TlsClient as TlsConfig, TlsVersion,
};

use crate::handshake::{TcpConnector, host_name};
use crate::{Connecting, Connector, Transport};

/// A [`Connector`] that opens TLS connections.
#[derive(Clone, Debug)]
pub struct TlsConnector(TlsConfig);

impl TlsConnector {
    /// Creates a connector from a loaded configuration, which may use JKS or PKCS #12 stores.
    pub fn new(config: TlsConfig) -> Self {
        Self(config)
    }

    /// Creates a connector that trusts the CA certificates in `ca_file` and verifies host names.
    ///
    /// For mutual TLS, `key_file` contains the client's unencrypted key and its certificate chain.
    ///
    /// # Errors
    ///
    /// Returns an error if a file cannot be read or parsed.
    pub fn from_pem_files(ca_file: &Path, key_file: Option<&Path>) -> Result<Self, LoadError> {
        let pem = |path: &Path| StoreFile {
            path: path.to_owned(),
            kind: StoreKind::Pem,
            password: StorePassword::Text(Secret::default()),
        };
        let settings = ClientSettings {
            key_store: key_file.map(pem),
            trust_store: Some(pem(ca_file)),
            crls: None,
            protocols: vec![TlsVersion::Tls12, TlsVersion::Tls13],
            suites: Vec::new(),
            check_host: true,
            refuse_weak: false,
        };
        TlsConfig::load(&settings).map(Self)
    }
}

impl Connector for TlsConnector {
    fn connect<'a>(&'a self, host: &'a str) -> Connecting<'a> {
        Box::pin(async move {
            let stream = TcpConnector.connect(host).await?;
            let stream = self
                .0
                .perform_handshake(stream, host_name(host))
                .await
                .map_err(|error| {
                    io::Error::other(TlsError {
                        host: host.to_owned(),
                        error,
                    })
                })?;
            let stream: Box<dyn Transport> = Box::new(stream);
            Ok(stream)
        })
    }
}

/// A failed TLS handshake, wrapped in the I/O error of [`Error::Connect`](crate::Error::Connect).
#[derive(Debug, thiserror::Error)]
#[error("{host}: {}", describe_handshake_error(.error))]
pub struct TlsError {
    /// The address of the server.
    pub host: String,
    /// The reason for the failure.
    pub error: HandshakeError,
}

/// Formats a handshake error for display. Control characters are escaped, because the message may
/// contain the subject of an untrusted certificate.
pub fn describe_handshake_error(error: &HandshakeError) -> String {
    let mut out = String::new();
    for c in error.to_string().chars() {
        if c.is_control() {
            out.extend(c.escape_default())
        } else {
            out.push(c)
        }
    }
    if let HandshakeError::Io(cause) = error
        && cause.kind() == io::ErrorKind::UnexpectedEof
    {
        out.push_str("; check that TLS is enabled on this port");
    }
    out
}
