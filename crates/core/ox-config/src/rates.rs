//! `requestRate.<any>=<requests per second> <user or path>`: rate limits per user or subtree. This
//! is an Oxkeeper extension.

use std::net::IpAddr;

use ox_proto::path;

use super::keys;
use super::reader::{ConfigReader, RawSetting};

/// The schemes in which a client can have an identity.
const IDENTITY_SCHEMES: [&str; 6] = ["ip", "digest", "sasl", "x509", "super", "key"];

/// The length of a SHA-1 hash in Base64.
const MIN_DIGEST_HASH_LEN: usize = 28;

/// A request rate limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestRate {
    /// The maximum number of requests per second.
    pub per_second: u32,
    /// The requests that share this limit.
    pub scope: RateScope,
}

/// The scope of a rate limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RateScope {
    /// Requests for this znode or its descendants.
    Subtree(String),
    /// Requests from clients with this identity.
    User {
        /// The authentication scheme, such as `digest`.
        scheme: String,
        /// The user name, or the ID as it appears in ACLs.
        name: String,
    },
}

pub(crate) fn read(reader: &mut ConfigReader) -> Vec<RequestRate> {
    let mut rates = Vec::new();
    for (key, RawSetting { value, origin }) in reader.read_family(&[keys::ANY_REQUEST_RATE]) {
        match parse(&value) {
            Some(rate) => {
                if let Some(text) = describe_ineffective_scope(&rate.scope) {
                    reader.report_warning(origin, &key, text);
                }
                rates.push(rate);
            }
            None => reader.report_error(
                origin,
                &key,
                format!("\"{value}\" is not a valid rate limit"),
                "requests per second and a user or path, such as 100 digest:bob, or 500 /app",
            ),
        }
    }
    rates
}

fn parse(value: &str) -> Option<RequestRate> {
    let (number, scope) = value.trim().split_once(char::is_whitespace)?;
    let scope = scope.trim();
    let of = match scope.split_once(':') {
        _ if path::is_valid(scope) => RateScope::Subtree(scope.to_owned()),
        Some(("ip", name)) => RateScope::User {
            scheme: "ip".to_owned(),
            name: normalize_address(name).unwrap_or_else(|| name.to_owned()),
        },
        Some((scheme, name)) if !scheme.is_empty() && !scheme.starts_with('/') => RateScope::User {
            scheme: scheme.to_owned(),
            name: name.to_owned(),
        },
        _ => return None,
    };
    let per_second = number.parse().ok().filter(|&rate| rate > 0)?;
    Some(RequestRate {
        per_second,
        scope: of,
    })
}

/// Returns an address as it appears in a client's `ip` identity, which is in Java's format.
fn normalize_address(text: &str) -> Option<String> {
    let bare = text
        .trim_start_matches([' ', '/', '['])
        .trim_end_matches(']');
    let without_zone = bare.split('%').next()?;
    Some(match without_zone.parse::<IpAddr>().ok()?.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address
            .segments()
            .map(|group| format!("{group:x}"))
            .join(":"),
    })
}

/// Returns whether `text` is the leading groups of an IPv6 identity. An identity also matches a rule
/// that ends at one of its colons.
fn is_ipv6_prefix(text: &str) -> bool {
    let padded = normalize_address(&format!("{text}::"));
    padded.is_some_and(|address| address.starts_with(&format!("{text}:")))
}

/// Returns a warning if the scope cannot match as intended. It omits the name, which may contain a
/// password.
fn describe_ineffective_scope(scope: &RateScope) -> Option<String> {
    let (scheme, name) = match scope {
        RateScope::Subtree(path) => {
            let text = "* is not a wildcard, so this rule matches only a znode with that name; a \
                        path such as /app includes its descendants";
            return path.contains('*').then(|| text.to_owned());
        }
        RateScope::User { scheme, name } => (scheme.as_str(), name.as_str()),
    };
    let hash = name.split_once(':').map(|(_, hash)| hash);
    let advice = match scheme {
        "ip" if normalize_address(name).is_none() && !is_ipv6_prefix(name) => {
            "use one IP address, such as ip:10.0.0.7, not a range, a host name or a port"
        }
        "digest" if hash.is_some_and(|hash| hash.len() < MIN_DIGEST_HASH_LEN) => {
            "use the user name without a password, such as digest:bob"
        }
        "digest" | "sasl" | "x509" if matches!(name, "" | "*") => {
            "name one user, or use the path / to limit all clients"
        }
        _ if IDENTITY_SCHEMES.contains(&scheme) => return None,
        _ => "start the identity with ip:, digest:, sasl: or x509:",
    };
    Some(format!("this rule matches no client; {advice}"))
}
