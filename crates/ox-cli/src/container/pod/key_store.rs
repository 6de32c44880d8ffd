//! Makes a key store of a secret of Kubernetes, which has key and certificate in two files.
//!
//! Invariant: the store follows the secret, so that the server takes renewed certificates.

use std::path::{Path, PathBuf};

use crate::container::environment::Environment;
use crate::container::failure::Failure;
use crate::container::files;

pub(super) struct KeyStore {
    secret: PathBuf,
    file: PathBuf,
}

/// Where the folder of a key store has `tls.key`, the files in PEM count, and the variables are
/// made to name them.
pub(super) fn find(environment: &mut Environment, conf: &Path) -> Result<Vec<KeyStore>, Failure> {
    let mut stores = Vec::new();
    for (prefix, name) in [
        ("ZOO_TLS_CLIENT", "client.pem"),
        ("ZOO_TLS_QUORUM", "quorum.pem"),
    ] {
        let named = environment.plain(&format!("{prefix}_KEYSTORE_FILE"));
        let secret = named.and_then(|file| Path::new(file).parent());
        let Some(secret) = secret.filter(|folder| folder.join("tls.key").exists()) else {
            continue;
        };
        let store = KeyStore {
            secret: secret.to_owned(),
            file: conf.join(name),
        };
        store.renew()?;
        for (kind, file) in [
            ("KEYSTORE", &store.file),
            ("TRUSTSTORE", &store.secret.join("ca.crt")),
        ] {
            environment.set(&format!("{prefix}_{kind}_FILE"), &file.to_string_lossy());
            environment.set(&format!("{prefix}_{kind}_TYPE"), "PEM");
            environment.remove(&format!("{prefix}_{kind}_PASSWORD"));
        }
        stores.push(store);
    }
    Ok(stores)
}

impl KeyStore {
    pub(super) fn renew(&self) -> Result<(), Failure> {
        let read = |name| files::read_small(&self.secret.join(name));
        let text = format!("{}\n{}", read("tls.key")?, read("tls.crt")?);
        if files::read_if_there(&self.file)?.as_ref() != Some(&text) {
            files::write_whole(&self.file, &text, files::PRIVATE)?;
        }
        Ok(())
    }
}
