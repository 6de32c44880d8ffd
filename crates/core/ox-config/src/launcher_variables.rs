//! Finds settings in the variables of other launchers, such as `KAFKA_OPTS`, that are not in effect.
//!
//! Invariant: such a variable prevents startup only if it would restrict access to a server. A
//! broker or a client on the same host may use it for its own credentials.

use std::collections::BTreeMap;
use std::path::Path;

use ox_platform::java::{JvmOption, OptionReader, OptionSource};
use ox_sasl::jaas::JaasConfig;

use crate::flags::{self, SystemProperty};
use crate::java_env::EnvironmentVariables;
use crate::problem::SettingOrigin;
use crate::reader::ConfigReader;
use crate::value::is_empty_or_false;
use crate::{keys, providers, text};

pub(crate) const NAMES: [&str; 15] = [
    "EXTRA_ARGS",
    "HBASE_OPTS",
    "HBASE_ZOOKEEPER_OPTS",
    "IBM_JAVA_OPTIONS",
    "JAVA_OPTIONS",
    "JAVA_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "OPENJ9_JAVA_OPTIONS",
    "PULSAR_EXTRA_OPTS",
    "ZOOKEEPER_SERVER_OPTS",
];

/// The prefixes of the properties that may be meant for a ZooKeeper server.
const SERVER_PREFIXES: [&str; 5] = [
    "zookeeper.",
    "jute.",
    "readonlymode.",
    "znode.",
    "java.security.auth.",
];

/// Returns the properties in these variables that a server might read.
pub(crate) fn read(variables: &EnvironmentVariables) -> Vec<SystemProperty> {
    let read = |name| read_properties(name, &variables.value_or_empty(name));
    NAMES.into_iter().flat_map(read).collect()
}

/// Reports those `properties` that are not in effect. Unless `may_refuse` is set, all reports are
/// warnings.
pub(crate) fn check(reader: &mut ConfigReader, properties: &[SystemProperty], may_refuse: bool) {
    for group in properties.chunk_by(|first, second| first.origin == second.origin) {
        let origin = group[0].origin.clone();
        let missing = group.iter().filter(|flag| !is_in_effect(reader, flag));
        let (restricting, other): (Vec<_>, Vec<_>) = Vec::from_iter(missing)
            .into_iter()
            .partition(|property| would_restrict_access(reader, property));
        let list = |properties: &[&SystemProperty]| {
            let names = properties.iter().map(|flag| format!("-D{}", flag.name));
            names.collect::<Vec<_>>().join(" ")
        };
        if !restricting.is_empty() {
            let reason = format!(
                "these properties would restrict access, but are not in effect: {}",
                list(&restricting)
            );
            if may_refuse {
                let reason = format!(
                    "{reason}. Start the server with its own launcher and the java stand-in (see \
                     'oxkeeper java-stand-in --help'), or add them to SERVER_JVMFLAGS. If they are \
                     meant for another program, unset {origin}"
                );
                reader.report_error(origin.clone(), "", reason, "");
            } else {
                reader.report_warning(origin.clone(), "", reason);
            }
        }
        if may_refuse && !other.is_empty() {
            let text = format!(
                "no effect: {}. If they are meant for this server, add them to SERVER_JVMFLAGS",
                list(&other)
            );
            reader.report_warning(origin, "", text);
        }
    }
}

/// Returns the last definition of each property in a variable that a server might read.
fn read_properties(name: &'static str, text: &str) -> Vec<SystemProperty> {
    let words = JvmOption::from_words(flags::split_flags(text), &OptionSource::Variable(name));
    let reader = OptionReader::new(&|_| String::new(), &Path::to_path_buf);
    // A file of options may be readable only by the other program.
    let options = reader.read_options(words.clone()).unwrap_or(words);
    let flags = options
        .iter()
        .filter_map(|option| option.text.strip_prefix("-D"))
        .filter(|flag| {
            SERVER_PREFIXES
                .iter()
                .any(|prefix| flag.starts_with(prefix))
        })
        .map(|flag| SystemProperty::parse(flag, SettingOrigin::Variable(name)));
    let by_name: BTreeMap<_, _> = flags.map(|flag| (flag.name.clone(), flag)).collect();
    by_name.into_values().collect()
}

/// Returns whether the server has the property, or a key in `zoo.cfg` that would override it.
fn is_in_effect(reader: &ConfigReader, property: &SystemProperty) -> bool {
    let key = property.name.strip_prefix("zookeeper.");
    let own = reader.system_properties().get(&property.name);
    own.is_some_and(|own| own.value == property.value)
        || key.is_some_and(|key| reader.file_settings().contains_key(key))
        || key.is_some_and(|key| keys::ANY_AUTH_PROVIDER.matches_name(key))
            && providers::is_provider_configured(reader, &property.value)
}

/// Returns whether a property that is not in effect would make a server stricter than it is.
fn would_restrict_access(reader: &mut ConfigReader, property: &SystemProperty) -> bool {
    let SystemProperty { name, value, .. } = property;
    let own = reader.system_properties().get(name);
    let own = own.map(|setting| setting.value.clone());
    if *name == keys::JAAS_FILE.to_string() {
        let own = own.as_deref().map(server_sections).unwrap_or_default();
        return server_sections(value).iter().any(|one| !own.contains(one));
    }
    let Some(key) = name.strip_prefix("zookeeper.") else {
        return false;
    };
    if key.starts_with("admin.") && !reader.is_true(keys::ADMIN_ENABLE_SERVER) {
        return false;
    }
    let is_true = |text: &str| text.eq_ignore_ascii_case("true");
    match key {
        "sessionRequireClientSASLAuth"
        | "enforce.auth.enabled"
        | "admin.forceHttps"
        | "admin.needClientAuth"
        | "ssl.refuseWeakCertificates"
        | "ssl.quorum.crl"
        | "ssl.quorum.ocsp" => is_true(value) && !own.as_deref().is_some_and(is_true),
        "allowSaslFailedClients"
        | "DigestAuthenticationProvider.enabled"
        | "admin.snapshot.enabled"
        | "admin.restore.enabled" => !is_true(value) && own.as_deref().is_none_or(is_true),
        // These are strictest by default.
        "ssl.clientAuth" | "ssl.quorum.clientAuth" => {
            let is_needed = |text: &str| text.eq_ignore_ascii_case("need");
            is_needed(value) && own.is_some_and(|own| !is_needed(&own))
        }
        "ssl.quorum.hostnameVerification" | "ssl.quorum.clientHostnameVerification" => {
            is_true(value) && own.is_some_and(|own| !is_true(&own))
        }
        "ensembleAuthName"
        | "sasl.serverconfig"
        | "ssl.authProvider"
        | "ssl.quorum.ciphersuites"
        | "ssl.quorum.enabledProtocols"
        | "ssl.quorum.trustStore.location"
        | "admin.serverAddress"
        | "admin.console" => own.is_none() && !is_empty_or_false(value),
        _ => keys::ANY_AUTH_PROVIDER.matches_name(key) && !is_empty_or_false(value),
    }
}

/// Returns the sections for a ZooKeeper server in a JAAS file. An unreadable file has none, because
/// it would have stopped a JVM that runs as this user.
fn server_sections(location: &str) -> Vec<&'static str> {
    let path = Path::new(location.trim_start_matches('=').trim_start_matches("file:"));
    let Some(Ok(file)) = path.is_file().then(|| text::read(path)) else {
        return Vec::new();
    };
    let jaas = JaasConfig::parse(&file.bytes, &|_| Some("?".into()));
    let text = String::from_utf8_lossy(&file.bytes);
    let has_section = |name: &&str| match &jaas {
        Ok(jaas) => jaas.section(name).is_some(),
        Err(_) => (text.split('{'))
            .any(|before| before.trim_end().rsplit([';', ' ', '\t', '\n']).next() == Some(*name)),
    };
    let names = ["Server", "QuorumServer"].into_iter();
    names.filter(has_section).collect()
}
