//! `requestRate.<any>=<requests per second> <user or path>`: rate limits per user or subtree. This
//! is an Oxkeeper extension.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ox_proto::path;
use ox_tree::acl::is_ip_id;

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
    /// Requests from this address or range, written as in an `ip` ACL.
    Addresses(String),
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
        let Some(rate) = parse(&value) else {
            reader.report_error(
                origin,
                &key,
                format!("\"{value}\" is not a valid rate limit"),
                "requests per second and a user or path, such as 100 digest:bob, or 500 /app",
            );
            continue;
        };
        let warning = describe_ineffective_scope(&rate.scope);
        // The status lists the rules, and an invalid identity may contain a password.
        if warning.is_none() || matches!(rate.scope, RateScope::Subtree(_)) {
            rates.push(rate);
        }
        if let Some(text) = warning {
            reader.report_warning(origin, &key, text);
        }
    }
    rates
}

fn parse(value: &str) -> Option<RequestRate> {
    let (number, scope) = value.trim().split_once(char::is_whitespace)?;
    Some(RequestRate {
        per_second: number.parse().ok().filter(|&rate| rate > 0)?,
        scope: parse_scope(scope.trim())?,
    })
}

fn parse_scope(text: &str) -> Option<RateScope> {
    Some(match text.split_once(':') {
        _ if path::is_valid(text) => RateScope::Subtree(text.to_owned()),
        Some(("ip", range)) => {
            RateScope::Addresses(normalize_range(range).unwrap_or_else(|| range.to_owned()))
        }
        Some((scheme, name)) if !scheme.is_empty() && !scheme.starts_with('/') => RateScope::User {
            scheme: scheme.to_owned(),
            name: name.to_owned(),
        },
        _ => return None,
    })
}

/// Parses a scope that can match as intended. An error does not repeat the text, which may contain a
/// password.
impl FromStr for RateScope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let scope = parse_scope(text).ok_or(
            "expected a path without a trailing slash, a user or an address range, such as /app, \
             digest:bob or ip:10.0.0.0/24",
        )?;
        describe_ineffective_scope(&scope).map_or(Ok(scope), Err)
    }
}

impl fmt::Display for RateScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Subtree(path) => f.write_str(path),
            Self::Addresses(range) => write!(f, "ip:{range}"),
            Self::User { scheme, name } => write!(f, "{scheme}:{name}"),
        }
    }
}

/// Gives each address or range one spelling, by which a rule is changed or lifted.
fn normalize_range(text: &str) -> Option<String> {
    normalize_address(text).or_else(|| {
        let (address, bits) = text.rsplit_once('/')?;
        Some(format!("{}/{bits}", normalize_address(address)?))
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

/// Returns a warning if the scope cannot match as intended. It omits the name, which may contain a
/// password.
fn describe_ineffective_scope(scope: &RateScope) -> Option<String> {
    let (scheme, name) = match scope {
        RateScope::Subtree(path) => {
            let text = "* is not a wildcard, so this rule matches only a znode with that name; a \
                        path such as /app includes its descendants";
            return path.contains('*').then(|| text.to_owned());
        }
        RateScope::Addresses(range) => ("ip", range.as_str()),
        RateScope::User { scheme, name } => (scheme.as_str(), name.as_str()),
    };
    let hash = name.split_once(':').map(|(_, hash)| hash);
    let advice = match scheme {
        "ip" if !is_ip_id(name) => {
            "use an IP address or a range, such as ip:10.0.0.0/24, not a host name or a port"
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
