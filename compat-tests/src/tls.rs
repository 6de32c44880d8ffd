//! Certificates, and connections with or without TLS.

use std::fs;
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::Arc;

use crate::cache::require_command;
use crate::http::loopback_address;
use crate::output::Capture as _;
use crate::suite::SkipReason;
use crate::wire::{WAIT_TIMEOUT, connect_from};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use tempfile::TempDir;

/// The `x509` identities of [`TransportSecurity::FirstUri`] and [`TransportSecurity::SecondUri`].
pub const FIRST_URI_ID: &str = "URI:spiffe://example.org/ns/a/sa/app";
pub const SECOND_URI_ID: &str = "URI:spiffe://example.org/ns/b/sa/app";

/// A connection with or without TLS.
pub trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// How a connection is secured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransportSecurity {
    Plaintext,
    /// TLS without a client certificate.
    Anonymous,
    /// TLS with a client certificate for `CN=Alice`, issued by the CA that the client port trusts.
    Alice,
    /// TLS with a client certificate for `CN=Alice`, issued by a CA that only the HTTP ports trust.
    OtherAuthority,
    /// TLS with a trusted SPIFFE certificate, whose subject is empty.
    FirstUri,
    SecondUri,
    /// TLS with a trusted certificate that has the first URI, also as its common name.
    SubjectLikeUri,
    /// TLS with a trusted certificate that has an empty subject, and the URI `CN=Alice`.
    UriLikeSubject,
    /// TLS with a trusted certificate that has an empty subject, and only a DNS name.
    WithoutSubjectOrUri,
}

/// Two CAs, and the certificates of a server and its clients.
pub struct TestCertificates {
    directory: TempDir,
    configs: Vec<(TransportSecurity, Arc<ClientConfig>)>,
}

impl TestCertificates {
    pub fn generate() -> Result<Self, SkipReason> {
        require_command("openssl")?;
        let mut all = Self {
            directory: tempfile::tempdir().expect("create a temporary directory"),
            configs: Vec::new(),
        };
        all.issue_certificate("clients", "Clients", None);
        all.issue_certificate("members", "Members", None);
        all.issue_certificate("server", "Server", Some("clients"));
        all.issue_certificate("alice", "Alice", Some("clients"));
        all.issue_certificate("other", "Alice", Some("members"));
        all.concatenate_files("server.pem", ["server.key", "server.crt"]);
        all.concatenate_files("trust-clients.pem", ["clients.crt"]);
        all.concatenate_files("trust-both.pem", ["clients.crt", "members.crt"]);
        all.configs = vec![
            (TransportSecurity::Anonymous, all.build_client_config(None)),
            (
                TransportSecurity::Alice,
                all.build_client_config(Some("alice")),
            ),
            (
                TransportSecurity::OtherAuthority,
                all.build_client_config(Some("other")),
            ),
        ];
        let uri_as_subject = format!("/CN={}", FIRST_URI_ID.replace('/', "\\/"));
        for (security, subject, alt_name) in [
            (TransportSecurity::FirstUri, "/", FIRST_URI_ID),
            (TransportSecurity::SecondUri, "/", SECOND_URI_ID),
            (
                TransportSecurity::SubjectLikeUri,
                &*uri_as_subject,
                FIRST_URI_ID,
            ),
            (TransportSecurity::UriLikeSubject, "/", "URI:CN=Alice"),
            (
                TransportSecurity::WithoutSubjectOrUri,
                "/",
                "DNS:app.example.org",
            ),
        ] {
            let name = format!("{security:?}");
            let alt_name = format!("critical,{alt_name}");
            all.issue_with_names(&name, subject, &alt_name, Some("clients"));
            let config = all.build_client_config(Some(&name));
            all.configs.push((security, config));
        }
        Ok(all)
    }

    pub fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    fn issue_certificate(&self, name: &str, common_name: &str, issuer: Option<&str>) {
        self.issue_with_names(name, &format!("/CN={common_name}"), "IP:127.0.0.1", issuer);
    }

    fn issue_with_names(&self, name: &str, subject: &str, alt_name: &str, issuer: Option<&str>) {
        let mut arguments = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 \
             -subj {subject} -keyout {name}.key -out {name}.crt"
        );
        if let Some(issuer) = issuer {
            arguments += &format!(
                " -CA {issuer}.crt -CAkey {issuer}.key -addext basicConstraints=CA:FALSE \
                 -addext subjectAltName={alt_name}"
            );
        }
        Command::new("openssl")
            .args(arguments.split(' '))
            .current_dir(&self.directory)
            .capture()
            .expect_success();
    }

    fn concatenate_files<const N: usize>(&self, name: &str, parts: [&str; N]) {
        let parts = parts.map(|part| fs::read(self.path(part)).expect("read the file"));
        fs::write(self.path(name), parts.concat()).expect("write the file");
    }

    pub fn build_client_config(&self, client_cert_name: Option<&str>) -> Arc<ClientConfig> {
        let certificate = |name: &str| {
            CertificateDer::from_pem_file(self.path(&format!("{name}.crt"))).expect("valid PEM")
        };
        let mut roots = RootCertStore::empty();
        roots
            .add(certificate("clients"))
            .expect("a valid authority");
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .expect("supported protocol versions")
            .with_root_certificates(roots);
        Arc::new(match client_cert_name {
            None => builder.with_no_client_auth(),
            Some(name) => {
                let key = PrivateKeyDer::from_pem_file(self.path(&format!("{name}.key")));
                builder
                    .with_client_auth_cert(vec![certificate(name)], key.expect("valid PEM"))
                    .expect("the key matches")
            }
        })
    }

    pub fn connect(
        &self,
        source: Ipv4Addr,
        port: u16,
        security: TransportSecurity,
    ) -> Box<dyn Stream> {
        let tcp = connect_from(source, loopback_address(port)).expect("connect to the server");
        tcp.set_read_timeout(Some(WAIT_TIMEOUT))
            .expect("set the socket timeout");
        tcp.set_nodelay(true).expect("a TCP socket");
        let Some((_, config)) = self.configs.iter().find(|(it, _)| *it == security) else {
            return Box::new(tcp);
        };
        let tls = ClientConnection::new(Arc::clone(config), Ipv4Addr::LOCALHOST.into());
        Box::new(StreamOwned::new(tls.expect("a valid configuration"), tcp))
    }
}
