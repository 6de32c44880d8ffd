//! Generates keys, certificates and stores with keytool and OpenSSL, as an operator would.
//!
//! A CA's directory holds everything that it has issued, in each format: `.p12` and `.jks` with the
//! password [`STORE_PASSWORD`], and `.pem` without one.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cache;
use crate::keytool::KeytoolRunner;
use crate::programs::assert_succeeds;
use crate::suite::SkipReason;

/// The password of every test key store and trust store.
pub const STORE_PASSWORD: &str = "store-secret";

/// The file format of a key store or trust store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum StoreFormat {
    Jks,
    Pkcs12,
    Pem,
}

impl StoreFormat {
    pub const ALL: [Self; 3] = [Self::Jks, Self::Pkcs12, Self::Pem];

    /// Returns the file extension.
    pub fn file_extension(self) -> &'static str {
        match self {
            Self::Jks => "jks",
            Self::Pkcs12 => "p12",
            Self::Pem => "pem",
        }
    }
}

#[derive(Debug)]
pub struct CertificateAuthority {
    dir: PathBuf,
    keytool: KeytoolRunner,
}

/// The validity period of an issued certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateValidity {
    /// The certificate is valid for ten years from now.
    Now,
    /// The certificate expired a week ago.
    Past,
}

/// The key size and signature algorithm of a certificate.
#[derive(Clone, Copy, Debug)]
pub struct CertificateStrength {
    /// The length of the RSA key in bits.
    pub bits: &'static str,
    /// The Java name of the signature algorithm.
    pub signature: &'static str,
}

impl Default for CertificateStrength {
    fn default() -> Self {
        Self {
            bits: "2048",
            signature: "SHA256withECDSA",
        }
    }
}

impl CertificateAuthority {
    /// Skips the test unless the programs that issue certificates are installed.
    pub fn require_tools() -> Result<(), SkipReason> {
        cache::require_command("javac")?;
        cache::require_command("openssl")
    }

    /// Returns the CA that was created in `dir`.
    pub fn open(dir: &Path) -> Self {
        Self {
            keytool: KeytoolRunner::new(dir),
            dir: dir.to_path_buf(),
        }
    }

    /// Creates a CA, and the trust stores `trust.*` that contain it.
    pub fn new(dir: &Path) -> Result<Self, SkipReason> {
        Self::require_tools()?;
        fs::create_dir_all(dir).expect("create the directory");
        let authority = Self::open(dir);
        let name = format!("CN=Authority,OU={}", authority.dir.display());
        authority.run_keytool(&[
            "-genkeypair",
            "-alias",
            "ca",
            "-keyalg",
            "EC",
            "-groupname",
            "secp256r1",
            "-validity",
            "3650",
            "-dname",
            &name,
            "-ext",
            "bc:c=ca:true",
            "-keystore",
            "ca.p12",
        ]);
        let export = ["-exportcert", "-rfc", "-alias", "ca", "-keystore", "ca.p12"];
        authority.run_keytool(&[&export[..], &["-file", "trust.pem"]].concat());
        for (form, kind) in [("jks", "JKS"), ("p12", "PKCS12")] {
            let store = format!("trust.{form}");
            authority.run_keytool(&[
                "-importcert",
                "-alias",
                "ca",
                "-file",
                "trust.pem",
                "-keystore",
                &store,
                "-storetype",
                kind,
            ]);
        }
        Ok(authority)
    }

    /// Issues a key and a certificate for `localhost` and `127.0.0.1`.
    pub fn issue(&self, name: &str, subject: &str, validity: CertificateValidity) {
        self.issue_with_extension(name, subject, validity, "san=dns:localhost,ip:127.0.0.1");
    }

    /// Issues a key and a certificate like [`issue`](Self::issue), but with the given X.509
    /// extension instead of the default subject alternative names.
    pub fn issue_with_extension(
        &self,
        name: &str,
        subject: &str,
        validity: CertificateValidity,
        extension: &str,
    ) {
        self.issue_with_options(
            name,
            subject,
            validity,
            extension,
            CertificateStrength::default(),
        );
    }

    /// Issues a key and a certificate like [`issue`](Self::issue), but with a weak key size or
    /// signature algorithm.
    pub fn issue_weak(&self, name: &str, subject: &str, strength: CertificateStrength) {
        let extension = "san=dns:localhost,ip:127.0.0.1";
        self.issue_with_options(name, subject, CertificateValidity::Now, extension, strength);
    }

    fn issue_with_options(
        &self,
        name: &str,
        subject: &str,
        validity: CertificateValidity,
        extension: &str,
        strength: CertificateStrength,
    ) {
        let store = format!("{name}.p12");
        for ending in ["p12", "jks", "pem"] {
            let _ = fs::remove_file(self.dir.join(format!("{name}.{ending}")));
        }
        let alias = ["-alias", name, "-keystore", &store];
        self.run_keytool(
            &[
                &[
                    "-genkeypair",
                    "-keyalg",
                    "RSA",
                    "-keysize",
                    strength.bits,
                    "-dname",
                    subject,
                ][..],
                &alias,
            ]
            .concat(),
        );
        let request = format!("{name}.csr");
        self.run_keytool(&[&["-certreq", "-file", &request][..], &alias].concat());
        let (start, days) = match validity {
            CertificateValidity::Now => ("-1d", "3650"),
            CertificateValidity::Past => ("-14d", "7"),
        };
        let issued = format!("{name}.crt");
        self.run_keytool(&[
            "-gencert",
            "-alias",
            "ca",
            "-keystore",
            "ca.p12",
            "-infile",
            &request,
            "-outfile",
            &issued,
            "-startdate",
            start,
            "-validity",
            days,
            "-ext",
            extension,
            "-sigalg",
            strength.signature,
            "-rfc",
        ]);
        self.run_keytool(&[
            "-importcert",
            "-alias",
            "ca",
            "-file",
            "trust.pem",
            "-keystore",
            &store,
        ]);
        self.run_keytool(&[&["-importcert", "-file", &issued][..], &alias].concat());
        let jks = format!("{name}.jks");
        self.keytool.run(&[
            "-importkeystore",
            "-noprompt",
            "-srckeystore",
            &store,
            "-destkeystore",
            &jks,
            "-deststoretype",
            "JKS",
            "-srcstorepass",
            STORE_PASSWORD,
            "-deststorepass",
            STORE_PASSWORD,
            "-srcalias",
            name,
        ]);
        let pass = format!("pass:{STORE_PASSWORD}");
        let pem = self.run(
            Command::new("openssl").args(["pkcs12", "-in", &store, "-passin", &pass, "-nodes"]),
        );
        fs::write(self.store_path(name, StoreFormat::Pem), pem).expect("write the file");
    }

    /// Returns the path of a key store or trust store in this CA's directory.
    pub fn store_path(&self, name: &str, store_format: StoreFormat) -> PathBuf {
        self.dir
            .join(format!("{name}.{}", store_format.file_extension()))
    }

    /// Returns the zoo.cfg entries that configure the key store called `name` and a trust store
    /// containing this CA.
    pub fn config_entries(
        &self,
        prefix: &str,
        name: &str,
        store_format: StoreFormat,
    ) -> Vec<(String, String)> {
        let mut lines = Vec::new();
        for (store, name) in [("keyStore", name), ("trustStore", "trust")] {
            let path = self.store_path(name, store_format).display().to_string();
            lines.push((format!("{prefix}.{store}.location"), path));
            if store_format != StoreFormat::Pem {
                lines.push((
                    format!("{prefix}.{store}.password"),
                    STORE_PASSWORD.to_owned(),
                ));
            }
        }
        lines
    }

    fn run_keytool(&self, arguments: &[&str]) {
        self.keytool
            .run(&[arguments, &["-noprompt", "-storepass", STORE_PASSWORD]].concat());
    }

    fn run(&self, command: &mut Command) -> String {
        assert_succeeds(command.current_dir(&self.dir))
    }
}

/// Creates a CA and certificates with OpenSSL's defaults: version 1, no extensions, PEM only.
pub fn create_openssl_authority(dir: &Path) -> Result<CertificateAuthority, SkipReason> {
    cache::require_command("openssl")?;
    fs::create_dir_all(dir).expect("create the directory");
    let authority = CertificateAuthority {
        dir: dir.to_path_buf(),
        keytool: KeytoolRunner::new(dir),
    };
    let openssl = |args: &str| {
        authority.run(Command::new("openssl").args(args.split(' ')));
    };
    openssl(
        "req -x509 -newkey rsa:2048 -nodes -days 3650 -subj /CN=plain -keyout ca.key -out trust.pem",
    );
    for name in ["server", "client"] {
        openssl(&format!(
            "req -newkey rsa:2048 -nodes -subj /CN={name} -keyout {name}.key -out {name}.csr"
        ));
        openssl(&format!(
            "x509 -req -in {name}.csr -CA trust.pem -CAkey ca.key -CAcreateserial -days 3650 -out {name}.crt"
        ));
        let parts = ["key", "crt"].map(|ending| {
            let part = dir.join(format!("{name}.{ending}"));
            fs::read_to_string(part).expect("read the file")
        });
        fs::write(authority.store_path(name, StoreFormat::Pem), parts.concat())
            .expect("write the file");
    }
    Ok(authority)
}
