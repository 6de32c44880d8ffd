//! Reads and loads the stores, protocols and cipher suites of one listener.

use std::path::{Path, PathBuf};

use ox_tls::{
    ClientAuth, HostVerificationRules, Secret, StoreFile, StoreKind, StorePassword, TlsCipherSuite,
    TlsVersion,
};

use super::profile::{
    ListenerRole, ListenerTlsProfile, StoreKeys, TlsKeyNames, admin_server_uses_tls,
    has_x509_identities,
};
use super::{hosts, jvm};
use crate::keys::Key;
use crate::problem::WarningKind;
use crate::reader::{ConfigReader, RawSetting};

/// Reads the TLS settings for the listener described by `profile`. `enabled_by` is the configuration
/// key that enabled TLS.
///
/// Returns `None` if TLS is not enabled, or after reporting an error.
pub(super) fn read_tls_settings(
    reader: &mut ConfigReader,
    profile: &ListenerTlsProfile,
    refuse_weak: bool,
    enabled_by: Option<Key>,
) -> Option<ox_tls::TlsContextSettings> {
    let settings = parse_tls_settings(reader, profile, refuse_weak, enabled_by)?;
    load_stores(reader, &profile.keys, &settings)?;
    Some(settings)
}

/// Like [`read_tls_settings`], but opens no store.
pub(super) fn parse_tls_settings(
    reader: &mut ConfigReader,
    profile: &ListenerTlsProfile,
    refuse_weak: bool,
    enabled_by: Option<Key>,
) -> Option<ox_tls::TlsContextSettings> {
    let keys = &profile.keys;
    let is_on = enabled_by.is_some();
    let problems = reader.problems.len();
    let reload = if profile.is_quorum {
        reader.read_strict_bool(profile.reload)
    } else {
        reader.read_bool(profile.reload)
    };
    reader.read_setting(keys.provider);
    reader.read_number::<i64>(keys.detection);
    let key_store = read_store_settings(reader, &keys.key_store, is_on);
    let mut trust_store = read_store_settings(reader, &keys.trust_store, is_on);
    let client_key_store = read_store_settings(
        reader,
        &keys.client_key_store,
        is_on && profile.role == ListenerRole::Member,
    );
    let mut server_trust_store = read_store_settings(
        reader,
        &keys.server_trust_store,
        is_on && profile.role != ListenerRole::Http,
    );
    if profile.role == ListenerRole::ClientPort {
        trust_store = server_trust_store.take().or(trust_store);
    }
    let crls = jvm::read_crl_path(reader, keys, is_on);
    let protocols = read_protocols(reader, profile, is_on);
    let suites = read_cipher_suites(reader, keys, &protocols, is_on);
    let client_auth = read_client_auth(reader, keys, is_on);
    let (check_server_host, check_client_host) =
        hosts::read_hostname_verification(reader, profile, is_on);
    reject_context_supplier(reader, keys, is_on);
    let Some(enabled_by) = enabled_by else {
        warn_about_unused_stores(reader, profile);
        return None;
    };
    if trust_store.is_none() {
        jvm::reject_jvm_trust_store(reader, keys);
    }
    if reader.read_non_empty(keys.key_store.location).is_none() {
        let reason = format!(
            "Keystore is required for SSL server: zookeeper.{}",
            keys.key_store.location
        );
        let allowed = "a key store with a private key and its certificate chain";
        reader.reject_key(enabled_by, reason, allowed);
    }
    let key_store = key_store?;
    let settings = ox_tls::TlsContextSettings {
        key_store,
        trust_store,
        client_key_store,
        server_trust_store,
        crls,
        protocols,
        suites,
        client_auth,
        check_server_host,
        check_client_host,
        host_rules: HostVerificationRules::ZooKeeper,
        refuse_weak,
        reload,
    };
    (reader.problems.len() == problems).then_some(settings)
}

/// Loads the stores, and warns about their contents. Returns `None` after reporting an error.
pub(super) fn load_stores(
    reader: &mut ConfigReader,
    keys: &TlsKeyNames,
    settings: &ox_tls::TlsContextSettings,
) -> Option<ox_tls::TlsContext> {
    for path in settings.file_paths() {
        reader.files.record(path);
    }
    let error = match ox_tls::TlsContext::load(settings.clone()) {
        Ok(context) => {
            for weakness in context.certificate_weaknesses() {
                let text = format!("this server's certificate is weak: {weakness}");
                reader.warn_about_key(keys.key_store.location, text);
                reader.classify_warning(WarningKind::Certificate);
            }
            for expired in context.expired_crls() {
                let text = format!("{expired}, so certificates from that CA are refused");
                reader.warn_about_key(keys.crl_location, text);
                reader.classify_warning(WarningKind::Certificate);
            }
            return Some(context);
        }
        Err(error) => error,
    };
    report_load_error(reader, keys, &error);
    None
}

/// Reports an error in loading a TLS file. The error names the configuration key that refers to the
/// file.
pub(super) fn report_load_error(
    reader: &mut ConfigReader,
    keys: &TlsKeyNames,
    error: &ox_tls::LoadError,
) {
    use ox_tls::LoadError::{Key, Store, Suites, System, Trust};
    let (path, default) = match error {
        Store(error) => (Some(error.path.as_path()), keys.key_store.location),
        Key { path, .. } => (Some(Path::new(path)), keys.key_store.location),
        Trust { path, .. } => (Some(Path::new(path)), keys.trust_store.location),
        System(_) => (None, keys.trust_store.location),
        Suites(_) => (None, keys.suites),
    };
    let stores = [
        &keys.key_store,
        &keys.trust_store,
        &keys.client_key_store,
        &keys.server_trust_store,
    ];
    let files = stores
        .into_iter()
        .flat_map(|store| [store.location, store.password_path]);
    let key = [default]
        .into_iter()
        .chain(files)
        .chain([keys.crl_location])
        .find(|&key| {
            let setting = reader.read_setting(key);
            setting.is_some_and(|setting| Some(Path::new(&setting.value)) == path)
        });
    let key = key.unwrap_or(default);
    reader.reject_key(key, error.to_string(), "");
}

pub(super) fn read_store_settings(
    reader: &mut ConfigReader,
    keys: &StoreKeys,
    is_tls_enabled: bool,
) -> Option<StoreFile> {
    let location = reader.read_non_empty(keys.location);
    let password = reader.read_setting(keys.password);
    let password_path = reader.read_non_empty(keys.password_path);
    let kind = reader.read_non_empty(keys.kind);
    let location = location.filter(|_| is_tls_enabled)?;
    let kind = store_kind(reader, keys, &location, kind)?;
    // The password file takes precedence, as in Apache ZooKeeper.
    let password = match password_path {
        Some(path) => StorePassword::File(PathBuf::from(path.value)),
        None => StorePassword::Text(
            password.map_or_else(Secret::default, |setting| Secret::new(setting.value)),
        ),
    };
    Some(StoreFile {
        path: PathBuf::from(location.value),
        kind,
        password,
    })
}

fn store_kind(
    reader: &mut ConfigReader,
    keys: &StoreKeys,
    location: &RawSetting,
    type_setting: Option<RawSetting>,
) -> Option<StoreKind> {
    const STORE_TYPES: &str = "JKS, PKCS12, PEM";
    let named = type_setting.map(|setting| (setting.value.to_ascii_uppercase(), setting.origin));
    let (kind, origin, key) = match named {
        Some((kind, origin)) => (kind, origin, keys.kind),
        None => {
            let name = &location.value;
            let endings = [
                (".jks", "JKS"),
                (".pem", "PEM"),
                (".p12", "PKCS12"),
                (".bcfks", "BCFKS"),
            ];
            let found = endings.iter().find(|(ending, _)| name.ends_with(ending));
            let kind = found.map_or("", |(_, kind)| kind);
            (kind.to_owned(), location.origin.clone(), keys.location)
        }
    };
    let reason = match kind.as_str() {
        "JKS" | "PKCS12" => return Some(StoreKind::Binary),
        "PEM" => return Some(StoreKind::Pem),
        "BCFKS" => {
            "BCFKS stores are not supported; convert the store with keytool -importkeystore \
             -srckeystore FILE -srcstoretype BCFKS -destkeystore FILE.p12 -deststoretype \
             PKCS12"
                .to_owned()
        }
        "" => format!(
            "Unable to auto-detect store file type from file name: {}",
            location.value
        ),
        other => format!("unknown store type: {other}"),
    };
    let allowed = if kind.is_empty() {
        format!(".jks, .p12, .pem, or an explicit {}", keys.kind)
    } else {
        STORE_TYPES.to_owned()
    };
    reader.report_error(origin, key, reason, &allowed);
    None
}

/// Reads the enabled protocol versions. On the client port, `protocol` selects exactly one version.
/// On quorum connections it is the maximum version, as with a Java `SSLContext`.
pub(super) fn read_protocols(
    reader: &mut ConfigReader,
    profile: &ListenerTlsProfile,
    is_tls_enabled: bool,
) -> Vec<TlsVersion> {
    const ALLOWED_PROTOCOLS: &str = "TLSv1.2, TLSv1.3, or both";
    let all = vec![TlsVersion::Tls12, TlsVersion::Tls13];
    let newest = reader.read_non_empty(profile.keys.protocol);
    let enabled = reader.read_non_empty(profile.keys.enabled_protocols);
    let (setting, key) = match (enabled, newest) {
        (Some(enabled), _) => (enabled, profile.keys.enabled_protocols),
        (None, Some(newest)) => (newest, profile.keys.protocol),
        (None, None) => return all,
    };
    let RawSetting { value, origin } = setting;
    let is_list = key == profile.keys.enabled_protocols;
    let mut protocols = Vec::new();
    for name in value
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty())
    {
        match TlsVersion::from_name(name) {
            Some(TlsVersion::Tls13) if !is_list && profile.is_quorum => protocols.extend(&all),
            Some(protocol) => protocols.push(protocol),
            None if !is_list && name == "TLS" => protocols.extend(&all),
            None if is_tls_enabled => {
                let text = format!("{name} is not supported and is ignored");
                reader.report_warning(origin.clone(), key, text);
            }
            None => {}
        }
    }
    protocols.sort_unstable();
    protocols.dedup();
    if protocols.is_empty() && is_tls_enabled {
        let reason = format!("\"{value}\" contains no supported protocol version");
        reader.report_error(origin, key, reason, ALLOWED_PROTOCOLS);
    }
    protocols
}

pub(super) fn read_cipher_suites(
    reader: &mut ConfigReader,
    keys: &TlsKeyNames,
    protocols: &[TlsVersion],
    is_tls_enabled: bool,
) -> Vec<TlsCipherSuite> {
    let written = reader.read_non_empty(keys.suites);
    let Some(RawSetting { value, origin }) = written.filter(|_| is_tls_enabled) else {
        return Vec::new();
    };
    let mut suites = Vec::new();
    for name in value
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty())
    {
        match TlsCipherSuite::from_name(name) {
            Some(suite) => suites.push(suite),
            None => {
                let text = format!("{name} is not supported and is ignored");
                reader.report_warning(origin.clone(), keys.suites, text);
            }
        }
    }
    let fits = |suite: &TlsCipherSuite| {
        protocols
            .iter()
            .any(|&protocol| suite.supports_version(protocol))
    };
    if !suites.iter().any(fits) {
        let reason = "no supported cipher suite matches the enabled protocols";
        reader.report_error(
            origin,
            keys.suites,
            reason,
            &TlsCipherSuite::supported_names(),
        );
    }
    suites
}

fn read_client_auth(
    reader: &mut ConfigReader,
    keys: &TlsKeyNames,
    is_tls_enabled: bool,
) -> ClientAuth {
    let RawSetting { mut value, origin } = reader.read_or_default(keys.client_auth);
    if value.is_empty() {
        value = keys.client_auth.default_value();
    }
    ClientAuth::from_name(&value).unwrap_or_else(|| {
        if is_tls_enabled {
            let reason = format!("invalid client authentication mode: {value}");
            reader.report_error(origin, keys.client_auth, reason, "none, want, need");
        }
        ClientAuth::default()
    })
}

pub(super) fn reject_context_supplier(
    reader: &mut ConfigReader,
    keys: &TlsKeyNames,
    is_tls_enabled: bool,
) {
    if reader.read_non_empty(keys.context_supplier).is_some() && is_tls_enabled {
        let reason =
            "custom Java classes are not supported; ignoring this setting would weaken security";
        reader.reject_key(keys.context_supplier, reason, "unset");
    }
}

/// Warns about key stores and trust stores that are configured but not used by the server. Such
/// settings are either a mistake or intended for Java clients on the same host.
fn warn_about_unused_stores(reader: &mut ConfigReader, profile: &ListenerTlsProfile) {
    if profile.is_quorum && admin_server_uses_tls(reader) {
        return;
    }
    if !profile.is_quorum && has_x509_identities(reader) {
        return;
    }
    let keys = &profile.keys;
    for key in [
        keys.key_store.location,
        keys.trust_store.location,
        keys.client_key_store.location,
        keys.server_trust_store.location,
        keys.crl_location,
    ] {
        let text = if profile.is_quorum {
            "no effect without sslQuorum=true or portUnification=true in an ensemble"
        } else {
            "no effect without secureClientPort or client.portUnification=true"
        };
        reader.warn_if_set(key, text);
    }
}
