//! The settings from `krb5.conf`: realms, their KDCs, and ticket validation limits.
//!
//! Invariant: DNS is queried only for a realm that has no `kdc` line. Source:
//! `sun.security.krb5.Config`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::time::Duration;

use crate::crypto::EncType;
use crate::transit::CrossRealmPaths;
use crate::{Error, Krb5Profile, Principal, codes, dns};

const KDC_PORT: u16 = 88;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RealmConfig {
    default_realm: Option<String>,
    /// KDC addresses as `host:port`, keyed by realm.
    kdcs: BTreeMap<String, Vec<String>>,
    /// Whether KDCs may be discovered through DNS (`dns_lookup_kdc`).
    uses_dns: bool,
    /// The KDCs set by the `java.security.krb5.kdc` property. They are used as a fallback when no
    /// other KDC is found for a realm.
    fallback_kdcs: Vec<String>,
    pub(crate) capaths: CrossRealmPaths,
    /// `[domain_realm]`: maps hosts and domains to realms.
    domains: BTreeMap<String, String>,
    /// The maximum tolerated clock skew.
    pub(crate) clock_skew: Duration,
    pub(crate) permitted: Vec<EncType>,
    keytab: String,
    cache: String,
}

impl Default for RealmConfig {
    fn default() -> Self {
        Self {
            default_realm: None,
            kdcs: BTreeMap::new(),
            uses_dns: true,
            fallback_kdcs: Vec::new(),
            capaths: CrossRealmPaths::default(),
            domains: BTreeMap::new(),
            clock_skew: Duration::from_secs(300),
            permitted: EncType::ALL.to_vec(),
            keytab: "/etc/krb5.keytab".to_owned(),
            cache: "/tmp/krb5cc_%{uid}".to_owned(),
        }
    }
}

impl RealmConfig {
    /// Extracts the settings from a parsed `krb5.conf`.
    ///
    /// # Errors
    /// Fails if a relevant setting has an invalid value.
    pub fn from_profile(profile: &Krb5Profile) -> Result<Self, Error> {
        let mut realms = Self::default();
        let mut seen = BTreeSet::new();
        let (mut dns_lookup_kdc, mut dns_fallback) = (None, None);
        for value in profile.values() {
            let key: Vec<_> = value.key.iter().map(String::as_str).collect();
            let text = value.text.clone();
            match key[..] {
                ["realms", realm, "kdc"] => {
                    let kdcs = realms.kdcs.entry(realm.to_owned()).or_default();
                    kdcs.extend(split_words(&text).map(add_default_port));
                }
                // A repeated group must not allow a path that the JDK rejects.
                ["capaths", client, service] if !value.is_in_repeated_group => {
                    realms.capaths.add_path(client, service, split_words(&text));
                }
                // For all other settings, the first value wins.
                _ if !seen.insert(&value.key) => {}
                ["libdefaults", "default_realm"] => realms.default_realm = Some(text),
                ["libdefaults", "dns_lookup_kdc"] => dns_lookup_kdc = parse_bool(&text),
                ["libdefaults", "dns_fallback"] => dns_fallback = parse_bool(&text),
                ["libdefaults", "default_keytab_name"] => realms.keytab = text,
                // Like the JDK, fall back to the default file if the system uses another cache
                // type.
                ["libdefaults", "default_ccache_name"] if crate::parse_file_name(&text).is_ok() => {
                    realms.cache = text
                }
                ["libdefaults", "clockskew"] => {
                    realms.clock_skew = parse_duration(&text).ok_or_else(|| {
                        value.invalid_value_error("is not a valid duration, such as 300 or 5m")
                    })?;
                }
                ["libdefaults", "permitted_enctypes"] => {
                    realms.permitted = parse_enc_types(&text);
                    if realms.permitted.is_empty() {
                        return Err(value.invalid_value_error(
                            "permits no AES encryption type, and no other types are \
                             supported",
                        ));
                    }
                }
                ["domain_realm", domain] => {
                    realms.domains.entry(domain.to_lowercase()).or_insert(text);
                }
                _ => {}
            }
        }
        realms.uses_dns = dns_lookup_kdc.or(dns_fallback).unwrap_or(true);
        Ok(realms)
    }

    /// Sets the default realm and its KDCs in the JDK's system property syntax: colon-separated
    /// `host[:port]` entries.
    pub fn set_default_realm(&mut self, realm: &str, kdcs: &str) {
        let mut hosts: Vec<String> = Vec::new();
        for word in kdcs.split(':') {
            match (word.parse::<u16>(), hosts.last_mut()) {
                (Ok(port), Some(host)) => *host = format!("{host}:{port}"),
                _ => hosts.push(word.to_owned()),
            }
        }
        self.fallback_kdcs = hosts.iter().map(|host| add_default_port(host)).collect();
        self.kdcs
            .insert(realm.to_owned(), self.fallback_kdcs.clone());
        self.default_realm = Some(realm.to_owned());
    }

    pub fn default_realm(&self) -> Option<&str> {
        self.default_realm.as_deref()
    }

    pub fn default_keytab(&self) -> String {
        expand_parameters(&self.keytab)
    }

    pub fn default_ticket_cache(&self) -> String {
        expand_parameters(&self.cache)
    }

    /// Returns the configured addresses of a realm's KDCs, or `None` if DNS must be queried.
    ///
    /// # Errors
    /// Fails if no KDC is configured and DNS lookups are disabled.
    pub fn configured_kdcs(&self, realm: &str) -> Result<Option<&[String]>, Error> {
        match self.kdcs.get(realm).filter(|kdcs| !kdcs.is_empty()) {
            Some(kdcs) => Ok(Some(kdcs)),
            None if self.uses_dns => Ok(None),
            None => self
                .require_fallback_kdcs(realm, "dns_lookup_kdc is false")
                .map(Some),
        }
    }

    /// Returns the addresses of a realm's KDCs, in the order in which to try them.
    pub(crate) async fn find_kdcs(&self, realm: &str) -> Result<Vec<String>, Error> {
        match self.configured_kdcs(realm)? {
            Some(kdcs) => Ok(kdcs.to_vec()),
            None => dns::discover_kdcs(realm).await.or_else(|failure| {
                self.require_fallback_kdcs(realm, &failure)
                    .map(<[_]>::to_vec)
            }),
        }
    }

    fn require_fallback_kdcs(&self, realm: &str, dns_failure: &str) -> Result<&[String], Error> {
        if !self.fallback_kdcs.is_empty() {
            return Ok(&self.fallback_kdcs);
        }
        Err(Error::Unreachable {
            realm: realm.to_owned(),
            reason: format!("krb5.conf has no kdc line for it in [realms], and {dns_failure}"),
        })
    }

    /// Resolves `name/host[@REALM]` to a principal, for a client in the realm `client_realm`.
    pub(crate) fn resolve_service_principal(
        &self,
        name: &str,
        client_realm: &str,
    ) -> Result<Principal, Error> {
        let host = name
            .split_once('/')
            .map_or("", |(_, host)| host)
            .to_lowercase();
        let domains = host
            .match_indices('.')
            .flat_map(|(at, _)| [&host[at..], &host[at + 1..]]);
        let mut domains = [host.as_str()].into_iter().chain(domains);
        let mapped = domains.find_map(|domain| self.domains.get(domain));
        let realm = mapped
            .or(self.default_realm.as_ref())
            .map_or(client_realm, String::as_str);
        Principal::parse(name, Some(realm))
    }

    pub(crate) fn ensure_enctype_permitted(&self, enc_type: i32) -> Result<(), Error> {
        if self
            .permitted
            .contains(&EncType::from_etype_number(enc_type)?)
        {
            return Ok(());
        }
        let detail = format!(
            "{} is not in permitted_enctypes",
            EncType::name_for_etype(enc_type)
        );
        Err(Error::protocol(codes::UNSUPPORTED_ENCRYPTION, detail))
    }
}

fn expand_parameters(name: &str) -> String {
    let uid = rustix::process::getuid().as_raw().to_string();
    let euid = rustix::process::geteuid().as_raw().to_string();
    name.replace("%{uid}", &uid).replace("%{euid}", &euid)
}

fn split_words(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split([' ', '\t', ',']).filter(|word| !word.is_empty());
    words.take_while(|word| !word.starts_with('#'))
}

fn parse_bool(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "yes" | "true" => Some(true),
        "no" | "false" => Some(false),
        _ => None,
    }
}

fn add_default_port(host: &str) -> String {
    match host.rsplit_once(':') {
        _ if host.parse::<Ipv6Addr>().is_ok() => format!("[{host}]:{KDC_PORT}"),
        Some((_, port)) if !port.ends_with(']') => host.to_owned(),
        _ => format!("{host}:{KDC_PORT}"),
    }
}

/// Parses a duration given as decimal or hexadecimal seconds, as `h:m[:s]`, or as numbers with
/// units such as `1h 30m`.
fn parse_duration(text: &str) -> Option<Duration> {
    let mut text: String = split_words(text).collect();
    if let Some(digits) = text.strip_prefix("0x") {
        text = u32::from_str_radix(digits, 16).ok()?.to_string();
    } else if let Some((hours, rest)) = text.split_once(':') {
        let (minutes, seconds) = rest.split_once(':').unwrap_or((rest, "0"));
        text = format!("{hours}h{minutes}m{seconds}s");
    }
    let mut seconds = 0_u32;
    for part in text.split_inclusive(['d', 'h', 'm', 's']) {
        let mut units = [("d", 86400), ("h", 3600), ("m", 60), ("s", 1), ("", 1)].into_iter();
        let (number, unit) =
            units.find_map(|(sign, unit)| Some((part.strip_suffix(sign)?, unit)))?;
        seconds = seconds.checked_add(number.parse::<u32>().ok()?.checked_mul(unit)?)?;
    }
    (!text.is_empty()).then(|| Duration::from_secs(seconds.into()))
}

/// Parses an encryption type list, keeping the supported types. A `-` prefix removes a type.
fn parse_enc_types(text: &str) -> Vec<EncType> {
    let mut types = Vec::new();
    for word in split_words(&text.to_ascii_lowercase()) {
        let named: &[EncType] = match word.trim_start_matches(['+', '-']) {
            "default" | "aes" => &EncType::ALL,
            "17" | "aes128-cts" | "aes128-sha1" | "aes128-cts-hmac-sha1-96" => {
                &[EncType::Aes128Sha1]
            }
            "18" | "aes256-cts" | "aes256-sha1" | "aes256-cts-hmac-sha1-96" => {
                &[EncType::Aes256Sha1]
            }
            "19" | "aes128-sha2" | "aes128-cts-hmac-sha256-128" => &[EncType::Aes128Sha2],
            "20" | "aes256-sha2" | "aes256-cts-hmac-sha384-192" => &[EncType::Aes256Sha2],
            _ => &[],
        };
        types.retain(|kind| !named.contains(kind));
        if !word.starts_with('-') {
            types.extend(named);
        }
    }
    types
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn parse_realm_config(text: &str) -> Result<RealmConfig, Error> {
        let mut profile = Krb5Profile::default();
        profile.parse("krb5.conf".as_ref(), text)?;
        RealmConfig::from_profile(&profile)
    }

    fn expect_kdcs<'a>(realms: &'a RealmConfig, realm: &str) -> &'a [String] {
        realms.configured_kdcs(realm).unwrap().unwrap()
    }

    #[test]
    fn realms_kdcs_and_domain_mappings_are_parsed() {
        let mut realms = parse_realm_config(
            "a comment\n[libdefaults]\n default_realm = A\n default_realm = B\n clockskew = 1m 5s\n\
             permitted_enctypes = DEFAULT -aes128-cts rc4-hmac\n\
             [realms]\nA = {\n kdc = one\n kdc = two:750 [::1] # old\n}\nB =\n{\nkdc = three\n}\n\
             [domain_realm]\n.b.test = B\nodd.b.test = C\n",
        )
        .unwrap();
        assert_eq!(expect_kdcs(&realms, "A"), ["one:88", "two:750", "[::1]:88"]);
        assert_eq!(expect_kdcs(&realms, "B"), ["three:88"]);
        assert_eq!(realms.configured_kdcs("C"), Ok(None));
        assert_eq!(realms.clock_skew.as_secs(), 65);
        assert_eq!(
            [17, 18, 23].map(|kind| realms.ensure_enctype_permitted(kind).is_ok()),
            [false, true, false]
        );
        for (name, realm) in [
            ("z/x.y.b.test", "B"),
            ("z/odd.b.test", "C"),
            ("z/ab.test", "A"),
            ("z/x.b.test@D", "D"),
        ] {
            assert_eq!(
                realms
                    .resolve_service_principal(name, "OWN")
                    .unwrap()
                    .realm(),
                realm
            );
        }
        realms.set_default_realm("C", "four:750:five");
        assert_eq!(expect_kdcs(&realms, "C"), ["four:750", "five:88"]);
    }

    #[test]
    fn errors_report_the_line_number() {
        let dir = tempfile::tempdir().unwrap();
        let missing = dir.path().join("missing").display().to_string();
        for (text, expected) in [
            (
                &*format!("\nincludedir {missing}/"),
                &*format!("line 2: includedir {missing}/: No"),
            ),
            (
                &*format!("include {missing}"),
                &*format!("line 1: include {missing}: No"),
            ),
            (
                &"[a]\nb = c\n".repeat(50_001),
                "line 100002: too many values",
            ),
            ("[realms", "line 1: missing ]"),
            ("[realms]\nA = {\n[x]", "line 3: missing }"),
            ("[realms]\n\n}", "line 3: expected"),
            (
                "[libdefaults]\nclockskew = 99999999d",
                "line 2: \"99999999d\" is not a valid duration",
            ),
            (
                "[libdefaults]\npermitted_enctypes = rc4",
                "line 2: \"rc4\" permits no",
            ),
        ] {
            let error = parse_realm_config(text).unwrap_err().to_string();
            assert!(
                error.starts_with(&format!("krb5.conf: {expected}")),
                "{error}"
            );
        }
    }

    #[test]
    fn includes_are_followed_and_cycles_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name, text: &str| fs::write(dir.path().join(name), text).unwrap();
        write("a.rpmsave", "[libdefaults]\ndefault_realm = OLD");
        write("b.conf", "[libdefaults]\ndefault_realm = NEW");
        let include = format!("includedir {}", dir.path().display());
        assert_eq!(
            parse_realm_config(&include).unwrap().default_realm(),
            Some("NEW")
        );
        write("c", &include);
        assert!(
            parse_realm_config(&include)
                .unwrap_err()
                .to_string()
                .contains("include cycle")
        );
    }

    #[test]
    fn values_may_be_quoted_and_overridden_values_are_not_validated() {
        let text = "[libdefaults]\npermitted_enctypes = 'aes256-cts'\npermitted_enctypes = rc4";
        assert_eq!(
            parse_realm_config(text).unwrap().permitted,
            [EncType::Aes256Sha1]
        );
    }

    #[test]
    fn jdk_syntax_variants_are_accepted() {
        let realms = parse_realm_config(
            "[LibDefaults]\rdefault_realm = \" A \"\r\ninclude = x\n\
             [ REALMS ]\nA =\n{ kdc = one\nkdc = ::1\n}\nB =\n{ }\nC =\n{kdc = two\n}\n",
        )
        .unwrap();
        assert_eq!(realms.default_realm(), Some("A"));
        assert_eq!(expect_kdcs(&realms, "A"), ["one:88", "[::1]:88"]);
        assert_eq!(expect_kdcs(&realms, "C"), ["two:88"]);
        for skew in ["+120", "0x78", "0:02", "00:01:60"] {
            let realms = parse_realm_config(&format!("[libdefaults]\nclockskew = {skew}")).unwrap();
            assert_eq!(realms.clock_skew.as_secs(), 120, "{skew}");
        }
    }

    #[test]
    fn only_first_capaths_group_of_a_realm_is_used() {
        let realms = parse_realm_config(
            "[capaths]\nA = {\nD = B\nD = C\n}\n\
             [capaths]\nA = {\nD = X\nE = X\n}\nD = {\nA = C, B\n}\n",
        )
        .unwrap();
        assert_eq!(realms.capaths.find_realm_path("A", "D"), ["A", "B", "C"]);
        assert_eq!(realms.capaths.find_realm_path("A", "E"), ["A"]);
        assert_eq!(realms.capaths.find_realm_path("D", "A"), ["D", "C", "B"]);
    }

    #[test]
    fn dns_is_used_unless_it_is_disabled() {
        for (lines, uses_dns) in [
            ("", true),
            ("dns_lookup_kdc = No", false),
            ("dns_fallback = false", false),
            ("dns_fallback = false\ndns_lookup_kdc = true", true),
        ] {
            let mut realms = parse_realm_config(&format!("[libdefaults]\n{lines}")).unwrap();
            assert_eq!(
                realms.configured_kdcs("A").ok(),
                uses_dns.then_some(None),
                "{lines}"
            );
            realms.set_default_realm("B", "one");
            let fallback = ["one:88".to_owned()];
            assert_eq!(
                realms.configured_kdcs("A"),
                Ok((!uses_dns).then_some(&fallback[..]))
            );
        }
    }
}
