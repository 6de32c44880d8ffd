//! Computes the configuration that results from an incremental or bulk reconfig request.
//!
//! Invariant: the result can be sent to every server: it has voters, and its text fits in an
//! election notification. Source: `PrepRequestProcessor.pRequest2Txn`, case `reconfig`,
//! `QuorumPeerConfig.parseDynamicConfig`; quorum.md 11.1. The rejections and their error codes were
//! compared with a running Apache ZooKeeper 3.9.5.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::{
    ClientAddress, ConfigTextError, EnsembleConfig, EnsembleMember, MemberError, MemberRole,
};
use crate::{ErrorCode, ReconfigRequest, ServerId};

/// The maximum size of a serialized configuration, in bytes. It is limited because every election
/// vote includes the configuration, and a vote cannot exceed 512 KiB.
const MAX_CONFIG_LEN: usize = 256 << 10;

/// The reason a reconfig request is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReconfigError {
    /// Dynamic reconfiguration is disabled (`reconfigEnabled=false`).
    #[error("reconfiguration is disabled (reconfigEnabled=false)")]
    Disabled,
    /// The server is standalone.
    #[error("a standalone server cannot be reconfigured")]
    Standalone,
    /// Another reconfiguration has been proposed but is not active yet.
    #[error("another reconfiguration is in progress")]
    InProgress,
    /// The active configuration does not have the version that the client expected.
    #[error(
        "configuration version mismatch: the current version is {actual:x}, but the request \
     expected {expected:x}"
    )]
    Version { expected: i64, actual: i64 },
    /// The new configuration version would not be greater than the active version. This happens if
    /// the data was deleted but the dynamic configuration files were kept. In this case, Apache
    /// ZooKeeper reports success and changes nothing.
    #[error(
        "the new configuration version {next:x} must be higher than the active version \
         {actual:x}; check that the dynamic configuration files belong to this data directory"
    )]
    NotNewer {
        /// The new version, which is the zxid of the reconfiguration.
        next: i64,
        actual: i64,
    },
    /// The requested configuration is invalid.
    #[error("{0}")]
    Arguments(String),
    /// The request cannot be parsed, for example because of a malformed number. In this case,
    /// Apache ZooKeeper throws an unchecked exception instead of rejecting the request.
    #[error("{0}")]
    Unreadable(String),
    /// Too few voters of the new configuration are connected and in sync.
    #[error("there must be a connected and synced quorum in the new configuration")]
    NoQuorum,
}

impl ReconfigError {
    /// Returns the error code sent to the client.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::Disabled => ErrorCode::ReconfigDisabled,
            Self::Standalone => ErrorCode::Unimplemented,
            Self::InProgress => ErrorCode::ReconfigInProgress,
            Self::Version { .. } => ErrorCode::BadVersion,
            // Not `BadVersion`, which would make clients reread the configuration and retry.
            Self::NotNewer { .. } => ErrorCode::RuntimeInconsistency,
            Self::Arguments(_) => ErrorCode::BadArguments,
            Self::Unreadable(_) => ErrorCode::MarshallingError,
            Self::NoQuorum => ErrorCode::NewConfigNoQuorum,
        }
    }
}

/// The server settings that constrain reconfiguration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReconfigRules {
    /// The `standaloneEnabled` setting. If it is true, a new configuration must have at least two
    /// voters.
    pub standalone_enabled: bool,
    /// Whether a server may have multiple addresses (`multiAddress.enabled`).
    pub multi_address: bool,
}

impl EnsembleConfig {
    /// Applies a reconfig request and returns the resulting configuration, with the version
    /// unchanged.
    ///
    /// # Errors
    /// Returns [`ReconfigError::Arguments`] or [`ReconfigError::Unreadable`] if the request is
    /// invalid.
    pub fn apply_reconfig(
        &self,
        request: &ReconfigRequest,
        rules: ReconfigRules,
    ) -> Result<Self, ReconfigError> {
        let mut config = match &request.new_members {
            Some(members) => parse_bulk_reconfig(members, rules)?,
            None => self.apply_incremental(request)?,
        };
        config.version = self.version;
        validate_config(&config, rules)?;
        Ok(config)
    }

    fn apply_incremental(&self, request: &ReconfigRequest) -> Result<Self, ReconfigError> {
        if !self.groups.is_empty() {
            return Err(bad_arguments(
                "incremental reconfiguration is not supported with groups and weights",
            ));
        }
        let mut config = self.clone();
        for leaving in split_and_trim(request.leaving_servers.as_deref(), ',') {
            config.members.remove(&ServerId(parse_number(leaving)?));
        }
        let mut index = AddressIndex::default();
        for (&id, member) in &config.members {
            index.add_member(id, member);
        }
        for joining in split_and_trim(request.joining_servers.as_deref(), ',') {
            let [name, value] = split_and_trim(Some(joining), '=').collect::<Vec<_>>()[..] else {
                return Err(bad_arguments(&format!(
                    "{joining}: expected the form server.N=..."
                )));
            };
            let id = name.rsplit_once('.').map_or(name, |(_, id)| id);
            let id = ServerId(parse_number(id)?);
            let member = EnsembleMember::parse(id, value);
            let member = member.map_err(member_error)?;
            if member.client.is_none() && member.secure_client.is_none() {
                return Err(bad_arguments(&format!(
                    "{joining}: each server should have at least 3 ports specified"
                )));
            }
            if let Some(before) = config.members.remove(&id) {
                index.remove(id, &before);
            }
            if let Some(other) = index.find_conflict(&member) {
                return Err(bad_arguments(&format!(
                    "{joining}: address is already used by server.{}",
                    other.0
                )));
            }
            index.add_member(id, &member);
            config.members.insert(id, member);
        }
        Ok(config)
    }
}

/// Parses the member list of a bulk reconfiguration. Lines may be separated by commas.
fn parse_bulk_reconfig(
    members: &str,
    rules: ReconfigRules,
) -> Result<EnsembleConfig, ReconfigError> {
    let config = EnsembleConfig::parse(&members.replace(',', "\n"));
    let config = config.map_err(|error| match error {
        ConfigTextError::Number(_) | ConfigTextError::Escape => {
            ReconfigError::Unreadable(error.to_string())
        }
        ConfigTextError::Member(error) => member_error(error),
        ConfigTextError::UnknownKey(_)
        | ConfigTextError::TwoGroups(_)
        | ConfigTextError::NoGroup(_) => bad_arguments(&error.to_string()),
    })?;
    let voters = config.voters().count();
    let observers = config.members.len() - voters;
    // Apache ZooKeeper's parser fails on these before the number of voters is checked.
    match (voters, observers) {
        (0, 1..) | (0, 0) if !rules.standalone_enabled || observers > 0 => Err(
            ReconfigError::Unreadable("no participant in the new configuration".to_owned()),
        ),
        (1, 1..) if rules.standalone_enabled => Err(ReconfigError::Unreadable(
            "Observers w/o quorum is an invalid configuration".to_owned(),
        )),
        (_, _) => Ok(config),
    }
}

fn validate_config(config: &EnsembleConfig, rules: ReconfigRules) -> Result<(), ReconfigError> {
    for (id, member) in &config.members {
        // The election protocol interprets a negative ID as a protocol version, and the maximum ID
        // as "any observer".
        if id.0 < 0 || id.0 == i64::MAX {
            return Err(bad_arguments(&format!(
                "server.{}: server ID is out of range",
                id.0
            )));
        }
        if member.addresses.len() > 1 && !rules.multi_address {
            return Err(bad_arguments(&format!(
                "Multiple address feature is disabled, but multiple addresses were specified for \
                 sid {}",
                id.0
            )));
        }
        let hosts = member.addresses.iter().map(|it| &it.host);
        let mut hosts = hosts.chain(client_addresses(member).map(|it| &it.host));
        if let Some(host) = hosts.find(|host| !is_valid_host(host)) {
            return Err(bad_arguments(&format!(
                "server.{}: invalid host {host:?}",
                id.0
            )));
        }
    }
    // A group that lists a non-participant can crash Apache ZooKeeper servers, so reject it.
    let non_participants = config.groups.values().flatten();
    let mut non_participants = non_participants.filter(|id| !config.weights.contains_key(id));
    if let Some(id) = non_participants.next() {
        return Err(bad_arguments(&format!(
            "server {} is in a group but is not a participant",
            id.0
        )));
    }
    if let Some((id, _)) = config.weights.iter().find(|(_, weight)| **weight < 0) {
        return Err(bad_arguments(&format!(
            "weight of server {} is negative",
            id.0
        )));
    }
    let min_voters = if rules.standalone_enabled { 2 } else { 1 };
    if config.voters().count() < min_voters {
        return Err(bad_arguments(&format!(
            "new configuration must include at least {min_voters} followers; a single voter needs \
             standaloneEnabled=false"
        )));
    }
    let text = config.to_string();
    // The text must parse back to the configuration that was validated here.
    if EnsembleConfig::parse(&text).ok().as_ref() != Some(config) {
        return Err(bad_arguments(
            "the configuration is ambiguous when written as text",
        ));
    }
    // The text includes the version, and the new one may have more digits.
    let length = text.len() + 2 * size_of::<i64>();
    if length > MAX_CONFIG_LEN {
        return Err(bad_arguments(&format!(
            "the configuration has {length} bytes, which exceeds the limit of {MAX_CONFIG_LEN}"
        )));
    }
    Ok(())
}

/// Maps each host and port to the servers that use it, so that a large reconfig request can be
/// validated in linear time.
#[derive(Debug, Default)]
struct AddressIndex(BTreeMap<(String, u16), BTreeSet<ServerId>>);

impl AddressIndex {
    fn add_member(&mut self, id: ServerId, member: &EnsembleMember) {
        for place in addresses_that_must_be_unique(member) {
            self.0.entry(place).or_default().insert(id);
        }
    }

    fn remove(&mut self, id: ServerId, member: &EnsembleMember) {
        for place in addresses_that_must_be_unique(member) {
            if let Some(owners) = self.0.get_mut(&place) {
                owners.remove(&id);
            }
        }
    }

    /// Returns a server that already uses one of this member's addresses.
    fn find_conflict(&self, member: &EnsembleMember) -> Option<ServerId> {
        let mut index = addresses_that_must_be_unique(member);
        index.find_map(|place| self.0.get(&place)?.first().copied())
    }
}

/// Returns a server's hosts and ports, except for loopback and wildcard addresses, which several
/// servers may share.
fn addresses_that_must_be_unique(member: &EnsembleMember) -> impl Iterator<Item = (String, u16)> {
    let addresses = member.addresses.iter();
    let both = addresses.flat_map(|it| [(&it.host, it.quorum_port), (&it.host, it.election_port)]);
    let all = both.chain(client_addresses(member).map(|client| (&client.host, client.port)));
    all.map(|(host, port)| (host.to_lowercase(), port))
        .filter(|(host, _)| !is_loopback_or_wildcard(host))
}

fn client_addresses(member: &EnsembleMember) -> impl Iterator<Item = &ClientAddress> {
    member.client.iter().chain(&member.secure_client)
}

fn is_loopback_or_wildcard(host: &str) -> bool {
    match host.parse::<IpAddr>() {
        Ok(address) => address.is_loopback() || address.is_unspecified(),
        Err(_) => host == "localhost",
    }
}

/// Returns whether a host name can be written to the configuration text without changing how the
/// text is parsed.
fn is_valid_host(host: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:%".contains(&byte);
    !host.is_empty() && host.bytes().all(is_plain)
}

fn parse_number(text: &str) -> Result<i64, ReconfigError> {
    text.parse()
        .map_err(|_| ReconfigError::Unreadable(format!("For input string: \"{text}\"")))
}

/// Converts a member parse error to a reconfig error. An out-of-range port is a special case,
/// because Apache ZooKeeper throws an unchecked exception for it.
fn member_error(error: MemberError) -> ReconfigError {
    match &error {
        MemberError::Port { port, .. } if port.parse::<i32>().is_ok() => {
            ReconfigError::Unreadable(error.to_string())
        }
        MemberError::Port { .. }
        | MemberError::Form(_)
        | MemberError::SamePorts(_)
        | MemberError::Role(_)
        | MemberError::Roles(..) => bad_arguments(&error.to_string()),
    }
}

fn bad_arguments(reason: &str) -> ReconfigError {
    ReconfigError::Arguments(reason.to_owned())
}

/// Splits like Apache ZooKeeper's `StringUtils.split`: trims the parts and drops empty ones.
fn split_and_trim(text: Option<&str>, separator: char) -> impl Iterator<Item = &str> {
    let parts = text.unwrap_or_default().split(separator).map(str::trim);
    parts.filter(|part| !part.is_empty())
}

impl EnsembleConfig {
    /// Returns whether two configurations are equal apart from their versions.
    pub fn has_same_members(&self, other: &Self) -> bool {
        let Self {
            version: _,
            members,
            groups,
            weights,
        } = self;
        (members, groups, weights) == (&other.members, &other.groups, &other.weights)
    }

    /// Returns a server's quorum addresses in sorted order, or `None` if it is not a voter.
    pub fn addresses_of_voter(&self, server: ServerId) -> Option<Vec<(&str, u16)>> {
        let member = self.members.get(&server);
        let member = member.filter(|member| member.role == MemberRole::Participant)?;
        let addresses = member.addresses.iter();
        let mut addresses: Vec<_> = addresses
            .map(|address| (address.host.as_str(), address.quorum_port))
            .collect();
        addresses.sort_unstable();
        Some(addresses)
    }
}

#[cfg(test)]
mod tests;
