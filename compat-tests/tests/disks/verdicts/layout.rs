//! The choices that make up an installation.

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum KeyStore {
    #[default]
    None,
    Pem,
    PasswordInConfig,
    PasswordInFile,
    PasswordInOption,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Sasl {
    #[default]
    None,
    Digest,
    Kerberos,
}

#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent choices")]
pub(super) struct Layout {
    pub(super) is_ensemble: bool,
    pub(super) key_store: KeyStore,
    pub(super) has_quorum_tls: bool,
    pub(super) sasl: Sasl,
    pub(super) has_quorum_sasl: bool,
    /// Whether the system properties are in `java.env` instead of in the server's environment or arguments.
    pub(super) has_java_env: bool,
    pub(super) has_log_dir: bool,
    /// Whether `data` and `tls` are symbolic links.
    pub(super) has_links: bool,
    pub(super) has_audit_log: bool,
    pub(super) has_reconfig: bool,
    pub(super) has_ttl_node: bool,
    /// Whether the tree exceeds `memoryLimitInMb`, which is a problem that no restart depends on.
    pub(super) has_full_tree: bool,
    /// Whether `ZOOPIDFILE` keeps the pid file out of `dataDir`.
    pub(super) has_own_pid_file: bool,
}

impl Layout {
    pub(super) fn generate(random: &mut StdRng) -> Self {
        use KeyStore::{PasswordInConfig, PasswordInFile, PasswordInOption, Pem};
        let stores = [
            KeyStore::None,
            Pem,
            Pem,
            PasswordInConfig,
            PasswordInFile,
            PasswordInOption,
        ];
        let is_ensemble = random.random_bool(0.45);
        let key_store = *stores.choose(random).expect("a choice");
        Self {
            is_ensemble,
            key_store,
            has_quorum_tls: is_ensemble && key_store != KeyStore::None && random.random_bool(0.7),
            sasl: *[Sasl::None, Sasl::Digest, Sasl::Kerberos]
                .choose(random)
                .expect("a choice"),
            has_quorum_sasl: is_ensemble && random.random(),
            has_java_env: random.random_bool(0.6),
            has_log_dir: random.random(),
            has_links: random.random_bool(0.3),
            has_audit_log: random.random_bool(0.3),
            has_reconfig: is_ensemble && random.random_bool(0.4),
            has_ttl_node: random.random_bool(0.3),
            has_full_tree: random.random_bool(0.08),
            has_own_pid_file: random.random(),
        }
    }

    /// Returns `dataDir` and `dataLogDir`, relative to a member's home directory.
    pub(super) fn data_dirs(self) -> [&'static str; 2] {
        ["data", if self.has_log_dir { "txnlog" } else { "data" }]
    }

    pub(super) fn has_jaas_file(self) -> bool {
        self.sasl != Sasl::None || self.has_quorum_sasl
    }

    pub(super) fn store_name(self) -> &'static str {
        if self.key_store == KeyStore::Pem {
            "tls/store.pem"
        } else {
            "tls/store.p12"
        }
    }
}
