//! TLS for the load generator: TLS 1.3 with a self-signed P-256 server certificate, without client
//! certificates or session resumption.

use std::fs;
use std::io::{self, BufRead as _, Write as _};
use std::path::Path;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, ClientConnection, RootCertStore};

const SERVER_NAME: &str = "localhost";

/// Writes a new key and certificate to the PEM file `key_store`, and returns a client configuration
/// that trusts the certificate.
pub(crate) fn create_key_store(key_store: &Path) -> io::Result<Arc<ClientConfig>> {
    let identity =
        rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()]).map_err(io::Error::other)?;
    fs::write(
        key_store,
        identity.signing_key.serialize_pem() + &identity.cert.pem(),
    )?;
    let mut roots = RootCertStore::empty();
    roots
        .add(identity.cert.der().clone())
        .map_err(io::Error::other)?;
    let mut config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// The client's end of a TLS connection. It performs no I/O.
pub(crate) struct TlsCodec(Box<ClientConnection>);

impl TlsCodec {
    pub(crate) fn client(config: &Arc<ClientConfig>) -> io::Result<Self> {
        let name = SERVER_NAME.try_into().map_err(io::Error::other)?;
        let mut connection =
            ClientConnection::new(Arc::clone(config), name).map_err(io::Error::other)?;
        connection.set_buffer_limit(None);
        Ok(Self(Box::new(connection)))
    }

    /// Appends the application data in `received` to `plaintext`.
    pub(crate) fn decrypt(
        &mut self,
        mut received: &[u8],
        plaintext: &mut Vec<u8>,
    ) -> io::Result<()> {
        // `read_tls` returns 0 after the peer's close_notify.
        while !received.is_empty() && self.0.read_tls(&mut received)? > 0 {
            self.0.process_new_packets().map_err(io::Error::other)?;
            let mut reader = self.0.reader();
            while let Ok(chunk @ [_, ..]) = reader.fill_buf() {
                let length = chunk.len();
                plaintext.extend_from_slice(chunk);
                reader.consume(length);
            }
        }
        Ok(())
    }

    /// Replaces the application data in `output` with the records to send, which include any
    /// pending handshake messages.
    pub(crate) fn encrypt(&mut self, output: &mut Vec<u8>) -> io::Result<()> {
        self.0.writer().write_all(output)?;
        output.clear();
        while self.0.wants_write() {
            self.0.write_tls(output)?;
        }
        Ok(())
    }
}
