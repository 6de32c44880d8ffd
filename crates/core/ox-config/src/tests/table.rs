//! Checks that the key table, the parser and the reference page agree.

use std::cell::RefCell;
use std::collections::BTreeSet;

use super::*;
use crate::keys::{DefaultValue, Key, KeySource, Reload, SupportLevel};

thread_local! {
    /// The lookups that the parser has made in the current test.
    static RECORDED_LOOKUPS: RefCell<Vec<Key>> = const { RefCell::new(Vec::new()) };
}

pub(crate) fn record_read(key: Key) {
    RECORDED_LOOKUPS.with_borrow_mut(|read| read.push(key));
}

const KEY_PAIR_PATH: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../security/ox-tls/tests/golden/zk1.pem"
);

const MEMBER_CONFIG: &str = "initLimit=5\nsyncLimit=2\nserver.1=127.0.0.1:1:2\nserver.2=127.0.0.1:3:4\n\
                      server.3=127.0.0.1:5:6\n";

/// Configuration lines that enable every optional component, so that the settings of all components
/// appear in the [`Config`].
const ALL_FEATURES_CONFIG: &str = "group.1=1:2:3\nweight.1=2\nobserverMasterPort=7\n\
    localSessionsEnabled=true\nsecureClientPort=2281\nsslQuorum=true\nadmin.enableServer=true\n\
    admin.portUnification=true\naudit.enable=true\nmetricsProvider.httpsPort=7001\n\
    metricsProvider.httpPort=7002\n\
    metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n\
    connection_throttle_tokens=5\nconnection_throttle_weight_enabled=true\n\
    request_throttle_max_requests=5\nlargeRequestThreshold=5\nrequestRate.a=5 /a\nsuperUser=a\n\
    superUser.b=b\nauthProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
    quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n\
    ssl.keyStore.location={key}\nssl.quorum.keyStore.location={key}\n\
    metricsProvider.ssl.keyStore.location={key}\nssl.trustStore.location={key}\n\
    ssl.quorum.trustStore.location={key}\nmetricsProvider.ssl.trustStore.location={key}\n";

const DIGEST_LOGIN_ENTRY: &str =
    "org.apache.zookeeper.server.auth.DigestLoginModule required user_a=b username=a password=b;";
const KERBEROS_LOGIN_ENTRY: &str = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true \
                        keyTab=\"{dir}/keytab\" principal=\"z@A\";";

/// Returns a fixture for an ensemble member with the given configuration lines, whose JAAS sections
/// all use the login module `module`.
fn member_fixture(lines: &str, module: &str) -> ConfigFixture {
    let sections = ["Server", "QuorumServer", "QuorumLearner", "Client"];
    let jaas = sections
        .map(|name| format!("{name} {{ {module} }};"))
        .concat();
    let krb5 = "[libdefaults]\ndefault_realm = A\n[realms]\nA = {\nkdc = 127.0.0.1:1\n}";
    let start = minimal_fixture(&format!(
        "{MEMBER_CONFIG}{}",
        lines.replace("{key}", KEY_PAIR_PATH)
    ))
    .add_file("myid", "1")
    .add_file("jaas.conf", &jaas)
    .add_file("keytab", sasl::TEST_KEYTAB)
    .add_file("krb5.conf", krb5);
    let dir = start.dir.path().display().to_string();
    start.with_flags(&[
        &format!("java.security.auth.login.config={dir}/jaas.conf"),
        &format!("java.security.krb5.conf={dir}/krb5.conf"),
    ])
}

/// Loads `fixture` with `text` as its configuration file. Clears the fields of the result that only
/// hold a copy of the raw input.
fn effective_config(fixture: &ConfigFixture, text: &str) -> Result<Config, ConfigErrors> {
    fs::write(&fixture.sources.arguments[0], text).unwrap();
    let config = fixture.load()?;
    Ok(Config {
        redacted: RedactedSettings::default(),
        warnings: Vec::new(),
        ..config
    })
}

#[test]
fn parser_reads_exactly_the_supported_keys() {
    // The JVM trust store property is read only for a listener without a trust store.
    let lines = ALL_FEATURES_CONFIG.replace("metricsProvider.ssl.trustStore.location={key}", "");
    let start = member_fixture(&lines, KERBEROS_LOGIN_ENTRY);
    start.expect_config();
    let flags = start.sources.flags.clone();
    let client = ClientSources {
        flags,
        ..ClientSources::default()
    };
    ClientConfig::load(&client, ConnectionPurpose::Session, None).unwrap();

    let read = RECORDED_LOOKUPS.take();
    let unread =
        keys::all_keys().filter(|key| key.support.is_read_by_parser() && !read.contains(key));
    assert_eq!(Vec::from_iter(unread.map(|key| key.to_string())), [""; 0]);
    assert!(read.iter().all(|key| keys::all_keys().any(|it| it == *key)));
}

#[test]
fn every_key_family_affects_the_configuration() {
    let start = member_fixture(ALL_FEATURES_CONFIG, DIGEST_LOGIN_ENTRY);
    let text = fs::read_to_string(&start.sources.arguments[0]).unwrap();
    let complete = effective_config(&start, &text).unwrap();
    for key in keys::all_keys().filter(|key| key.support == SupportLevel::Family) {
        let others = text
            .lines()
            .filter(|line| !key.matches_name(line.split('=').next().unwrap()));
        let without = effective_config(&start, &Vec::from_iter(others).join("\n"));
        assert!(without.ok().as_ref() != Some(&complete), "{key} is unused");
    }
}

#[test]
fn setting_a_key_to_its_documented_default_changes_nothing() {
    let mut checked = BTreeSet::new();
    let defaults = keys::server_keys().filter_map(|key| match key.default {
        // As documented, any value of this key turns off early snapshots.
        _ if key.to_string() == "snapSizeLimitInKb" => None,
        DefaultValue::Value(value) => Some((key, value)),
        _ => None,
    });
    let prometheus = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    for lines in ["", prometheus, ALL_FEATURES_CONFIG] {
        let mut start = member_fixture(lines, DIGEST_LOGIN_ENTRY);
        let text = fs::read_to_string(&start.sources.arguments[0]).unwrap();
        let expected = effective_config(&start, &text).unwrap();
        let (mut with_defaults, mut flags) = (text.clone(), Vec::new());
        for (key, value) in defaults.clone() {
            if !text.contains(&format!("\n{key}=")) {
                checked.insert(key.to_string());
                match key.place {
                    KeySource::Flag => flags.push(SystemProperty::parse(
                        &format!("{key}={value}"),
                        SettingOrigin::Arguments,
                    )),
                    _ => with_defaults += &format!("\n{key}={value}"),
                }
            }
        }
        start.sources.flags.extend(flags);
        assert_eq!(effective_config(&start, &with_defaults).unwrap(), expected);
    }
    assert_eq!(checked, defaults.map(|(key, _)| key.to_string()).collect());
}

#[test]
fn every_ignored_key_produces_a_warning() {
    let ignored = [
        SupportLevel::Ignored,
        SupportLevel::Unimplemented,
        SupportLevel::IgnoredInEnsemble,
    ];
    let ignored = keys::all_keys().filter(|key| ignored.contains(&key.support));
    let (mut lines, mut flags, mut names) = (String::new(), Vec::new(), Vec::new());
    for key in ignored {
        let name = key.to_string().replace('*', "x");
        let value = if name == "jvm.pause.monitor" {
            "true"
        } else {
            "1"
        };
        match key.place {
            KeySource::Flag => flags.push(SystemProperty::parse(
                &format!("{name}={value}"),
                SettingOrigin::Arguments,
            )),
            _ => lines += &format!("{name}={value}\n"),
        }
        names.push(name);
    }
    let mut start = member_fixture(&lines, DIGEST_LOGIN_ENTRY);
    start.sources.flags = flags;
    let warnings = start.expect_config().warnings.into_iter();
    let warnings = warnings.filter(|warning| warning.text.starts_with("no effect: "));
    let mut reported = Vec::from_iter(warnings.map(|warning| warning.key));
    reported.sort();
    names.sort();
    assert_eq!(reported, names);
}

#[test]
fn reload_policy_covers_keys_and_families() {
    for (name, expected) in [
        ("maxCnxns", Reload::Live),
        ("requestRate.bob", Reload::Live),
        ("minSessionTimeout", Reload::LiveWithSameTick),
        ("server.1", Reload::Rewritten),
        ("tickTime", Reload::Restart),
        ("unknown", Reload::Restart),
    ] {
        assert_eq!(keys::reload_policy(name), expected, "{name}");
    }
}

#[test]
fn reference_page_is_up_to_date() {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../docs/reference/configuration.md"
    );
    let page = keys::reference_page::render_reference_page();
    if std::env::var_os("OX_BLESS").is_some() {
        fs::write(path, &page).unwrap();
    }
    assert!(
        fs::read_to_string(path).is_ok_and(|committed| committed == page),
        "docs/reference/configuration.md is outdated; run OX_BLESS=1 cargo test -p ox-config"
    );
}
