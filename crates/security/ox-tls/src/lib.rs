//! ZooKeeper-compatible TLS: Java key stores and trust stores, certificate validation, client and
//! quorum handshakes, and subject names.
//!
//! Invariant: callers read and write plaintext on a [`MaybeTlsStream`], whether or not it uses TLS.
//! Passwords never appear in errors or logs. Authorization is the caller's responsibility.

mod certificate;
mod client;
mod context;
mod handshake;
mod host;
mod key_set;
mod name;
mod own_certificate;
mod quorum;
mod reload;
mod settings;
mod store;
mod stream;
mod suites;
mod trust;
mod weak;

pub use certificate::{CertificateInfo, StoreCertificates};
pub use client::{ClientSettings, TlsClient};
pub use context::{LoadError, TlsContext};
pub use handshake::HandshakeError;
pub use host::HostVerificationRules;
pub use name::{certificate_expiry_ms, certificate_subject, certificate_uri};
pub use own_certificate::{CertificateCheck, CertificateFailure};
pub use ox_secret::Secret;
pub use quorum::{
    MemberHostNames, QuorumTls, TLS_HANDSHAKE_RECORD_TYPE, begins_with_tls, verify_peer_address,
};
pub use reload::{ReloadError, StoreReloader};
pub use settings::{ClientAuth, TlsContextSettings};
pub use store::{StoreError, StoreErrorKind, StoreFile, StoreKind, StorePassword};
pub use stream::{MaybeTlsStream, StreamReader, StreamWriter};
pub use suites::{TlsCipherSuite, TlsVersion};
pub use trust::TrustError;
#[cfg(feature = "fuzzing")]
pub use trust::fuzz::fuzz_certificates;
