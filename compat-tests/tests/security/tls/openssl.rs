//! Issues certificates and CRLs with OpenSSL, which writes any extension and needs no JVM.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use compat_tests::cache;
use compat_tests::output::Capture as _;
use compat_tests::suite::SkipReason;

pub(crate) const CA_EXTENSIONS: &str =
    "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign,cRLSign";
pub(crate) const LOOPBACK_SAN: &str = "subjectAltName=DNS:localhost,IP:127.0.0.1";

const OPENSSL_CONFIG: &str = "[ca]\ndefault_ca=c\n[c]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\n\
    unique_subject=no\ndefault_md=sha256\ndefault_crl_days=5\npolicy=p\n[p]\nCN=optional\n\
    [req]\ndistinguished_name=p\nstring_mask=nombstr\n";

/// The parameters for generating a test certificate.
#[derive(Clone, Debug)]
pub(crate) struct CertificateSpec {
    /// The subject, or `/O=Example/CN=<name>` if empty.
    pub(crate) subject: &'static str,
    /// The contents of an OpenSSL extension file. If empty, an X.509 version 1 certificate is
    /// generated.
    pub(crate) extensions: String,
    /// The arguments of `openssl genpkey -algorithm`.
    pub(crate) key: &'static str,
    /// Additional OpenSSL options for signing the certificate.
    pub(crate) options: &'static str,
    /// The first and last day of the validity period, as `YYYYMMDD`. As a side effect of setting
    /// these dates, the certificate's names are encoded as `PrintableString`s.
    pub(crate) dates: Option<(&'static str, &'static str)>,
}

impl CertificateSpec {
    pub(crate) fn new(extensions: &str) -> Self {
        Self {
            subject: "",
            extensions: extensions.to_owned(),
            key: "EC -pkeyopt ec_paramgen_curve:P-256",
            options: "",
            dates: None,
        }
    }

    pub(crate) fn with_subject(self, subject: &'static str) -> Self {
        Self { subject, ..self }
    }

    pub(crate) fn with_key(self, key: &'static str) -> Self {
        Self { key, ..self }
    }

    pub(crate) fn with_signing_options(self, options: &'static str) -> Self {
        Self { options, ..self }
    }

    pub(crate) fn with_validity(self, not_before: &'static str, not_after: &'static str) -> Self {
        let dates = Some((not_before, not_after));
        Self { dates, ..self }
    }
}

/// A directory of test certificates. Each has a key (`<name>.key`), a certificate (`<name>.crt`),
/// and a file that contains both (`<name>.pem`).
pub(crate) struct TestPki(PathBuf);

impl TestPki {
    /// Creates the directory with a CA called `root`.
    pub(crate) fn new(directory: &Path) -> Result<Self, SkipReason> {
        cache::require_command("openssl")?;
        fs::create_dir_all(directory).expect("create the directory");
        let pki = Self(directory.to_owned());
        pki.write("openssl.cnf", OPENSSL_CONFIG);
        pki.write("index", "");
        pki.issue_certificate("root", None, 0, &CertificateSpec::new(CA_EXTENSIONS));
        Ok(pki)
    }

    pub(crate) fn path(&self, file: &str) -> String {
        self.0.join(file).display().to_string()
    }

    pub(crate) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.join(file)).expect("read the file")
    }

    /// Replaces a file atomically, and returns its path.
    pub(crate) fn write(&self, file: &str, text: &str) -> String {
        fs::write(self.0.join("new"), text).expect("write the file");
        fs::rename(self.0.join("new"), self.0.join(file)).expect("rename the file");
        self.path(file)
    }

    /// Issues a leaf certificate with the given extensions, signed by the `root` CA. Returns the
    /// path of the PEM file with its key and certificate.
    pub(crate) fn issue_leaf_certificate(&self, name: &str, extensions: &str) -> String {
        self.issue_certificate(name, Some("root"), 1, &CertificateSpec::new(extensions));
        self.path(&format!("{name}.pem"))
    }

    /// Issues a certificate, which is self-signed if `issuer` is `None`. Because key generation is
    /// slow, keys are cached by `slot` and key type, and reused across certificates.
    pub(crate) fn issue_certificate(
        &self,
        name: &str,
        issuer: Option<&str>,
        slot: usize,
        spec: &CertificateSpec,
    ) {
        let key = format!("{}-{slot}", spec.key.replace(' ', ""));
        if !self.0.join(&key).exists() {
            self.run_openssl(&format!("genpkey -out {key} -algorithm {}", spec.key));
            self.run_openssl(&format!("pkey -in {key} -pubout -out {key}.pub"));
        }
        self.write(&format!("{name}.key"), &self.read(&key));
        let subject = match spec.subject {
            "" => format!("/O=Example/CN={name}"),
            subject => subject.to_owned(),
        };
        let mut command = match (spec.dates, issuer) {
            (None, None) => format!("x509 -new -days 30 -subj {subject} -key {key}"),
            (None, Some(by)) => format!(
                "x509 -new -days 30 -subj {subject} -force_pubkey {key}.pub -CA {by}.crt -CAkey {by}.key"
            ),
            (Some((from, until)), _) => {
                self.run_openssl(&format!(
                    "req -config openssl.cnf -new -key {key} -subj {subject} -out csr"
                ));
                let signer = issuer.map_or_else(
                    || format!("-selfsign -keyfile {key}"),
                    |by| format!("-cert {by}.crt -keyfile {by}.key"),
                );
                format!(
                    "ca -config openssl.cnf -batch -notext -preserveDN -in csr {signer} \
                     -startdate {from}000000Z -enddate {until}000000Z"
                )
            }
        };
        if !spec.extensions.is_empty() {
            self.write("extensions", &spec.extensions);
            command += " -extfile extensions";
        }
        self.run_openssl(&format!("{command} -out {name}.crt {}", spec.options));
        let both = self.read(&key) + &self.read(&format!("{name}.crt"));
        self.write(&format!("{name}.pem"), &both);
    }

    /// Revokes the given certificates, and returns a CRL signed by `issuer` that lists every
    /// certificate revoked so far.
    pub(crate) fn revoke_and_generate_crl(&self, issuer: &str, revoked: &[&str]) -> String {
        let ca = format!("ca -config openssl.cnf -cert {issuer}.crt -keyfile {issuer}.key");
        for name in revoked {
            self.run_openssl(&format!(
                "{ca} -revoke {name}.crt -crl_reason keyCompromise"
            ));
        }
        self.run_openssl(&format!("{ca} -gencrl -out crl"));
        self.read("crl")
    }

    fn run_openssl(&self, args: &str) {
        let mut command = Command::new("openssl");
        command.args(args.split_whitespace()).current_dir(&self.0);
        let output = command.capture();
        let errors = &output.stderr;
        assert!(output.status.success(), "openssl {args}: {errors}");
    }
}
