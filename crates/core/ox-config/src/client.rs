//! Client properties, which the command-line tools use to connect to a secured server.
//!
//! Invariant: if TLS or SASL is requested but cannot be set up, loading fails with an error that
//! names the property. There is no fallback to plaintext. Source: `ZKClientConfig.java`,
//! `ClientX509Util.java`, `ZooKeeperSaslClient.java`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::flags::{self, SystemProperty};
use super::java_env::EnvironmentVariables;
use super::keys::{self, KeySource};
use super::problem::{ConfigErrors, ConfigWarning, SettingOrigin};
use super::reader::{ConfigReader, RawSetting};
use super::sasl::{self, SaslIdentity};
use super::tls::{self, ConnectionPurpose};
use super::{file, value};

const KEY_STORE_PREFIX: &str = "zookeeper.ssl.keyStore.";
const TRUST_STORE_PREFIX: &str = "zookeeper.ssl.trustStore.";

/// The sources of client properties. Later fields override earlier ones, as in the Java client.
#[derive(Clone, Debug, Default)]
pub struct ClientSources {
    /// The `CLIENT_JVMFLAGS` environment variable.
    pub client_jvm_flags: String,
    /// The `JVMFLAGS` environment variable.
    pub jvm_flags: String,
    /// The `-Dname=value` options on the command line.
    pub flags: Vec<SystemProperty>,
    /// The `-client-configuration` file, whose keys include the `zookeeper.` prefix.
    pub file: Option<PathBuf>,
    /// Overrides `zookeeper.client.secure`.
    pub secure: Option<bool>,
    /// Fallback properties that point to the server's key store and trust store. The trust store is
    /// used if the client configures no trust store. The key store is used if the client configures
    /// neither store.
    pub server_stores: Vec<SystemProperty>,
}

/// The TLS and SASL configuration of a client.
#[derive(Clone, Debug, Default)]
pub struct ClientConfig {
    /// The TLS connector, if TLS is enabled.
    pub tls: Option<ox_tls::TlsClient>,
    /// The SASL identity.
    pub sasl: SaslIdentity,
    /// Warnings about ineffective or suspicious properties.
    pub warnings: Vec<ConfigWarning>,
}

impl ClientSources {
    /// Creates the sources from the given command-line flags and this process's environment
    /// variables.
    pub fn from_process(flags: Vec<SystemProperty>) -> Self {
        let variables = EnvironmentVariables::default();
        Self {
            client_jvm_flags: variables.value_or_empty("CLIENT_JVMFLAGS"),
            jvm_flags: variables.value_or_empty("JVMFLAGS"),
            flags,
            ..Self::default()
        }
    }

    /// Returns the client's `jute.maxbuffer`, if it is set to a size.
    pub fn max_buffer(&self) -> Option<usize> {
        let mut settings = self.collect_settings();
        // Loading the configuration has consumed a pipe, and reported any error.
        if let Some(path) = self.file.as_ref().filter(|path| path.is_file()) {
            let mut reader = ConfigReader::new(SettingOrigin::Arguments, BTreeMap::new());
            let option = "-client-configuration";
            let read = file::read(&mut reader, path, SettingOrigin::Arguments, option);
            settings.extend(read.unwrap_or_default().by_key);
        }
        let size = value::decode_java_long(settings.get("jute.maxbuffer")?.value.trim())?;
        usize::try_from(i32::try_from(size).ok()?).ok()
    }

    fn collect_settings(&self) -> BTreeMap<String, RawSetting> {
        // The other JVM options are memory settings, which need no warning in a client.
        let (client, _) =
            flags::parse_flags_from_env_var("CLIENT_JVMFLAGS", &self.client_jvm_flags);
        let (jvm, _) = flags::parse_flags_from_env_var("JVMFLAGS", &self.jvm_flags);
        let flags = client.into_iter().chain(jvm);
        let flags = flags.chain(self.flags.iter().cloned());
        flags.map(flags::to_setting_entry).collect()
    }
}

impl ClientConfig {
    /// Reads and validates the client properties, the TLS stores and the JAAS file. `key_file` holds
    /// the private key of a PEM key store, if that is separate.
    ///
    /// # Errors
    /// Returns an error that lists every security setting that cannot be honoured, with its
    /// location.
    pub fn load(
        sources: &ClientSources,
        purpose: ConnectionPurpose,
        key_file: Option<&Path>,
    ) -> Result<Self, ConfigErrors> {
        let default_origin = SettingOrigin::Variable("CLIENT_JVMFLAGS");
        let mut reader = ConfigReader::new(default_origin, BTreeMap::new());
        let mut settings = sources.collect_settings();
        if let Some(path) = &sources.file {
            let option = "-client-configuration";
            let read = file::read(&mut reader, path, SettingOrigin::Arguments, option);
            settings.extend(read.unwrap_or_default().by_key);
        }
        let named = [KEY_STORE_PREFIX, TRUST_STORE_PREFIX].map(|store| {
            let location = format!("{store}location");
            settings.contains_key(&location)
        });
        let applies = |flag: &&SystemProperty| {
            if flag.name.contains(".trustStore.") {
                !named[1]
            } else {
                named == [false, false]
            }
        };
        let server_stores = sources.server_stores.iter().filter(applies);
        settings.extend(server_stores.cloned().map(flags::to_setting_entry));
        // Warnings about the syntax of a file are for `zoo.cfg` only.
        reader.warnings.clear();
        reader.set_flags(settings);

        check_socket_class(&mut reader);
        let secure = is_secure(&mut reader);
        let tls = if sources.secure.unwrap_or(secure) {
            let uses_server_stores = !named[1] && !sources.server_stores.is_empty();
            tls::build_tls_connector(&mut reader, purpose, key_file, uses_server_stores)
        } else {
            None
        };
        let sasl = match purpose {
            ConnectionPurpose::Session => sasl::read_sasl_identity(&mut reader),
            ConnectionPurpose::FourLetterWord => SaslIdentity::None,
        };
        if tls.is_some() && purpose == ConnectionPurpose::Session {
            tls::warn_about_ignored_flags(&mut reader);
        }
        let known = std::mem::take(&mut reader.known);
        let add_prefix = |key: &mut String| {
            if known.get(key.as_str()) == Some(&KeySource::Property) {
                key.insert_str(0, "zookeeper.");
            }
        };
        for problem in &mut reader.problems {
            add_prefix(&mut problem.key);
        }
        for warning in &mut reader.warnings {
            add_prefix(&mut warning.key);
        }
        let (problems, warnings) = (reader.problems, reader.warnings);
        if problems.is_empty() {
            Ok(Self {
                tls,
                sasl,
                warnings,
            })
        } else {
            Err(ConfigErrors { problems, warnings })
        }
    }
}

/// Returns the value of `client.secure`. An invalid value is reported as an error, because the user
/// probably intended to enable TLS. The Java client treats it as false instead.
fn is_secure(reader: &mut ConfigReader) -> bool {
    let key = keys::CLIENT_SECURE;
    let RawSetting { value, origin } = reader.read_or_default(key);
    value::parse_bool(value.trim()).unwrap_or_else(|| {
        let reason = format!("\"{value}\" is not a boolean");
        reader.report_error(origin, key, reason, "true, false");
        false
    })
}

/// Validates `clientCnxnSocket`. Both of ZooKeeper's built-in socket classes are accepted and work
/// with TLS, whereas in the Java client only the Netty class supports TLS. Custom classes cannot be
/// loaded.
fn check_socket_class(reader: &mut ConfigReader) {
    let key = keys::CLIENT_CNXN_SOCKET;
    let Some(RawSetting { value, origin }) = reader.read_setting(key) else {
        return;
    };
    let name = value
        .strip_prefix("org.apache.zookeeper.")
        .unwrap_or(&value);
    if !["ClientCnxnSocketNIO", "ClientCnxnSocketNetty"].contains(&name) {
        let reason = format!("Couldn't instantiate {value}: custom Java classes are not supported");
        let allowed = "ClientCnxnSocketNIO, ClientCnxnSocketNetty";
        reader.report_error(origin, key, reason, allowed);
    }
}
