//! Handshake errors, worded for the operator. The peer receives only the TLS alert.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, OtherError};

/// A TLS handshake failure.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The peer violated the protocol, is not trusted, or does not trust this server.
    #[error("{}", describe_tls_error(.0))]
    Tls(Error),
    /// The connection failed or was closed.
    #[error("connection closed during the TLS handshake: {0}")]
    Io(io::Error),
    /// The handshake timed out.
    #[error("TLS handshake timed out")]
    TimedOut,
    /// The peer sent plaintext to a port that requires TLS.
    #[error("not a TLS record: the peer connected without TLS")]
    Plain,
    /// A client presented a certificate, but no trust store is configured.
    #[error("client certificates are refused because ssl.trustStore.location is not set")]
    NoTrustStore,
    /// The certificate is valid but does not match the expected host.
    #[error("certificate {subject} does not match {host}")]
    Host {
        /// The subject of the certificate.
        subject: String,
        /// The expected host name, or a list of the accepted host names.
        host: String,
    },
}

impl HandshakeError {
    /// Converts an I/O error from tokio-rustls, extracting the TLS error if there is one.
    pub fn from_io(error: io::Error) -> Self {
        let inner = error
            .get_ref()
            .and_then(|inner| inner.downcast_ref::<Error>());
        match inner {
            Some(error) => Self::Tls(error.clone()),
            None => Self::Io(error),
        }
    }

    /// Returns whether this side has rejected the peer's certificate.
    pub fn is_peer_certificate_rejected(&self) -> bool {
        matches!(
            self,
            Self::Tls(Error::InvalidCertificate(_)) | Self::Host { .. }
        )
    }

    /// Returns whether `error` shows that either side has rejected a certificate. With TLS 1.3, the
    /// peer's alert arrives at the first read after the handshake.
    pub fn is_certificate_rejection(error: &io::Error) -> bool {
        let tls = error
            .get_ref()
            .and_then(|inner| match inner.downcast_ref() {
                Some(Self::Tls(error)) => Some(error),
                _ => inner.downcast_ref::<Error>(),
            });
        matches!(
            tls,
            Some(
                Error::InvalidCertificate(_)
                    | Error::AlertReceived(
                        AlertDescription::BadCertificate
                            | AlertDescription::CertificateExpired
                            | AlertDescription::CertificateRequired
                            | AlertDescription::CertificateRevoked
                            | AlertDescription::CertificateUnknown
                            | AlertDescription::UnknownCA
                            | AlertDescription::UnsupportedCertificate
                    )
            )
        )
    }
}

/// Formats a rustls error, and explains its usual cause if the rustls message would be misleading.
fn describe_tls_error(error: &Error) -> String {
    let meaning = match error {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "not a TLS record: the peer is using another protocol"
        }
        Error::NoCertificatesPresented => {
            "the peer did not present the required client certificate"
        }
        Error::AlertReceived(
            AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired,
        ) => "the peer does not trust our certificate",
        Error::InvalidCertificate(CertificateError::BadSignature) => {
            "the signature is invalid or uses an unsupported key type"
        }
        Error::PeerIncompatible(_) => "no TLS version or cipher suite in common with the peer",
        Error::InvalidCertificate(CertificateError::Other(OtherError(why))) => {
            return format!("invalid peer certificate: {why}");
        }
        _ => return error.to_string(),
    };
    format!("{meaning} ({error})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_certificate_errors_are_rejections() {
        for (error, expected) in [
            (Error::InvalidCertificate(CertificateError::Expired), true),
            (Error::AlertReceived(AlertDescription::UnknownCA), true),
            (
                Error::AlertReceived(AlertDescription::HandshakeFailure),
                false,
            ),
            (Error::General("invalid peer certificate".into()), false),
        ] {
            let in_handshake = io::Error::other(HandshakeError::Tls(error.clone()));
            for error in [in_handshake, io::Error::other(error)] {
                assert_eq!(
                    HandshakeError::is_certificate_rejection(&error),
                    expected,
                    "{error}"
                );
            }
        }
    }
}
