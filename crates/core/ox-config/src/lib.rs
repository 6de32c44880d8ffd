//! Parses and validates the configuration: `zoo.cfg` and Java system properties.
//!
//! [`Config::load`] reads a server's configuration from files, and [`Config::from_text`] and
//! [`Config::from_pairs`] build one in memory. Every key is declared in the table in
//! `keys/table.rs`, which also generates `docs/reference/configuration.md`.
//!
//! Invariant: a [`Config`] is complete and consistent, so nothing reads the file or the environment
//! later. All errors are reported in one pass, and ineffective settings produce a warning. Source:
//! operations.md 1 (`QuorumPeerConfig`, `ServerConfig`).

mod admin_server;
mod audit;
mod clickhouse;
mod client;
mod config;
mod data_dirs;
mod endpoint;
mod ensemble;
mod env_files;
mod extensions;
mod file;
mod file_stamps;
mod flags;
pub mod four_letter_word;
mod inline;
mod java_env;
pub mod keys;
mod launch;
mod launcher_variables;
mod lint;
mod listen;
mod logging;
mod metrics;
mod overload;
mod own_address;
mod problem;
mod providers;
mod rates;
mod reader;
mod redact;
mod sasl;
mod sections;
mod security_scan;
mod sources;
#[cfg(test)]
mod tests;
mod text;
mod throttles;
mod tls;
mod unused_settings;
mod value;

pub use admin_server::{AdminServerSettings, CommandAccess, ConsoleAccess};
pub use audit::AuditSettings;
pub use clickhouse::{ClickHouseSettings, KeeperCommand};
pub use client::{ClientConfig, ClientSources};
pub use config::Config;
pub use data_dirs::read_data_dir;
pub use endpoint::ServerEndpoint;
pub use ensemble::{
    ElectionSettings, EnsembleSettings, LeaderSettings, LearnerSettings, MemberSettings,
    ObserverMasterSettings, ReconfigSettings, TickDuration,
};
pub use ensemble::{KnownHosts, read_my_id};
pub use env_files::EnvFiles;
pub use extensions::Extensions;
pub use file_stamps::FileStamps;
pub use flags::SystemProperty;
pub use java_env::EnvironmentVariables;
pub use launch::{HostLookups, Launch};
pub use listen::ListenConfig;
pub use logging::{LogFormat, LogLevel, LoggingSettings};
pub use metrics::{MetricsPort, MetricsSettings};
pub use overload::OverloadSettings;
pub use ox_session::DigestAlgorithm;
pub use problem::{
    ConfigErrors, ConfigProblem, ConfigWarning, ProblemKind, SettingOrigin, WarningKind,
};
pub use sections::{
    AuthSettings, ContainerSettings, FourLetterWords, LimitSettings, LogSettings, QuotaSettings,
    SessionSettings, SnapshotCompression, SnapshotSettings, TreeSettings,
};
pub use security_scan::PropertyDefinitions;

pub use rates::{RateScope, RequestRate};
pub use redact::RedactedSettings;
pub use sasl::{QuorumSasl, SaslIdentity, SaslSettings};
pub use sources::ConfigSources;
pub use text::read_text_file;
pub use throttles::{
    ConnectionThrottleSettings, LargeRequestSettings, RequestThrottleSettings, SessionWeights,
    ThrottleSettings,
};
pub use tls::{ClientTls, ConnectionPurpose, HttpTls, QuorumTls, TlsSettings, member_hosts};
