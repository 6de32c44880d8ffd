//! Parses the `server.N`, `group.N` and `weight.N` lines of the static or dynamic file.
//!
//! Source: `QuorumPeerConfig.parseDynamicConfig`, `QuorumMaj`, `QuorumHierarchical`; operations.md
//! 1.3 and 1.10, quorum.md 1.2 to 1.4.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ox_proto::{
    ClientAddress, ConfigTextError, EnsembleConfig, EnsembleMember, MemberRole, ServerId,
};

use crate::file;
use crate::keys;
use crate::problem::SettingOrigin;
use crate::reader::{ClientEndpoint, ConfigReader, RawSetting};

/// A membership configuration, with the location of each member's `server.N` line.
#[derive(Default)]
pub(super) struct Membership {
    pub(super) config: EnsembleConfig,
    lines: BTreeMap<ServerId, (String, SettingOrigin)>,
}

impl Membership {
    /// Parses the membership. Returns `None` if a line is invalid or the lines are inconsistent.
    pub(super) fn read(reader: &mut ConfigReader, multi_address: bool) -> Option<Self> {
        let problems = reader.problems.len();
        let mut membership = Self::default();
        let (lines, version) = read_membership_lines(reader);
        membership.config.version = version;
        for (key, RawSetting { value, origin }) in lines {
            match membership.add_line(&key, &value, &origin, multi_address) {
                Ok(None) => {}
                Ok(Some(warning)) => reader.report_warning(origin, &key, warning),
                Err(reason) => reader.report_error(origin, &key, reason, ""),
            }
        }
        if reader.problems.len() > problems {
            return None;
        }
        membership.finalize_membership(reader)
    }

    /// Adds one configuration line to the membership. Returns a warning if the line is suspicious.
    fn add_line(
        &mut self,
        key: &str,
        value: &str,
        origin: &SettingOrigin,
        multi_address: bool,
    ) -> Result<Option<&'static str>, String> {
        let count = |config: &EnsembleConfig| {
            config.members.len() + config.groups.len() + config.weights.len()
        };
        let before = count(&self.config);
        let added = self.config.add_line(key, value);
        added.map_err(|error| error.to_string())?;
        if count(&self.config) == before {
            return Err("duplicate ID: another line has the same number".to_owned());
        }
        let is_new = |id: &&ServerId| !self.lines.contains_key(id);
        let Some(&id) = self.config.members.keys().find(is_new) else {
            return Ok(None);
        };
        self.lines.insert(id, (key.to_owned(), origin.clone()));
        if value.contains('|') && !multi_address {
            return Err(format!(
                "Multiple address feature is disabled, but multiple addresses were specified for \
                 sid {}",
                id.0
            ));
        }
        match id.0 {
            // The election protocol interprets a negative ID as a protocol version, and the largest
            // ID as "any observer" (`QuorumCnxManager`).
            ..0 | i64::MAX => {
                Err("invalid server ID: the election protocol reserves this value".to_owned())
            }
            0..256 => Ok(None),
            256.. => Ok(Some(
                "session IDs contain only the low 8 bits of the server ID, so those bits \
                 must be unique in the ensemble",
            )),
        }
    }

    fn finalize_membership(mut self, reader: &mut ConfigReader) -> Option<Self> {
        let default_origin = reader.default_origin.clone();
        self.config = match std::mem::take(&mut self.config).validate_and_fill_weights() {
            Ok(config) => config,
            Err(error) => {
                let line = match &error {
                    ConfigTextError::NoGroup(id) => self.line_location(*id),
                    ConfigTextError::TwoGroups(_)
                    | ConfigTextError::Escape
                    | ConfigTextError::UnknownKey(_)
                    | ConfigTextError::Number(_)
                    | ConfigTextError::Member(_) => None,
                };
                let (key, origin) = line.unwrap_or((String::new(), default_origin));
                let allowed = "every participant in exactly one group";
                reader.report_error(origin, &key, error.to_string(), allowed);
                return None;
            }
        };
        // Apache ZooKeeper exits with a NullPointerException here.
        let config = &self.config;
        let has_no_weight = |id: &&ServerId| !config.weights.contains_key(id);
        let non_participant = config.groups.values().flatten().find(has_no_weight);
        if let Some(id) = non_participant {
            let reason = format!("Server {} is in a group but is not a participant", id.0);
            reader.report_error(
                default_origin,
                "",
                reason,
                "a server.N line, or a weight.N line",
            );
            return None;
        }
        if let Some((id, _)) = config.weights.iter().find(|(_, weight)| **weight < 0) {
            let reason = format!("weight of server {} is negative", id.0);
            reader.report_error(default_origin, "", reason, "a non-negative number");
            return None;
        }
        Some(self)
    }

    /// Returns the configuration key and source location of a member's `server.N` line.
    pub(super) fn line_location(&self, id: ServerId) -> Option<(String, SettingOrigin)> {
        self.lines.get(&id).cloned()
    }

    /// Returns the key and location of the first participant's `server.N` line, or of the first
    /// observer's if there are no participants.
    pub(super) fn first_line(&self) -> Option<(String, SettingOrigin)> {
        let observers = self.config.members.iter();
        let observers = observers.filter(|(_, member)| member.role == MemberRole::Observer);
        let mut ids = self.config.voters().chain(observers.map(|(&id, _)| id));
        ids.next().and_then(|id| self.line_location(id))
    }

    /// Returns the plaintext client address in a member's `server.N` line, if any.
    pub(super) fn client_endpoint(&self, id: ServerId) -> Option<ClientEndpoint> {
        self.select_client_endpoint(id, |member| member.client.clone())
    }

    /// Returns the TLS client address in a member's `server.N` line, if any.
    pub(super) fn secure_endpoint(&self, id: ServerId) -> Option<ClientEndpoint> {
        self.select_client_endpoint(id, |member| member.secure_client.clone())
    }

    fn select_client_endpoint(
        &self,
        id: ServerId,
        get_address: impl Fn(&EnsembleMember) -> Option<ClientAddress>,
    ) -> Option<ClientEndpoint> {
        let (key, origin) = self.line_location(id)?;
        let address = get_address(self.config.members.get(&id)?)?;
        Some(ClientEndpoint {
            address,
            origin,
            key,
            id,
        })
    }
}

fn is_member_key(key: &str) -> bool {
    let families = [keys::ANY_SERVER, keys::ANY_GROUP, keys::ANY_WEIGHT];
    families.iter().any(|family| family.matches_name(key))
}

/// Returns the membership entries from the static or dynamic configuration file, together with the
/// configuration version.
fn read_membership_lines(reader: &mut ConfigReader) -> (BTreeMap<String, RawSetting>, i64) {
    let mut lines = reader.file_settings().clone();
    lines.retain(|key, _| is_member_key(key));
    let Some(RawSetting { value, origin }) = reader.read_setting(keys::DYNAMIC_CONFIG_FILE) else {
        return (lines, read_static_config_version(reader));
    };
    for (key, setting) in lines {
        let reason = format!("parameter: {key} must be in a separate dynamic config file");
        reader.report_error(setting.origin, &key, reason, "");
    }
    let version = version_from_file_name(&value);
    // A reconfiguration leaves the key in the static file, which is no reason for a warning.
    let initial = reader.file_settings().get(&keys::VERSION.to_string());
    if initial.is_some_and(|it| i64::from_str_radix(&it.value, 16).is_ok_and(|it| it <= version)) {
        read_static_config_version(reader);
    }
    (
        read_dynamic_config_lines(reader, &PathBuf::from(value), origin),
        version,
    )
}

/// Reads the configuration `version` from the static configuration file. Apache ZooKeeper never
/// writes the key to that file, but uses it if it is present.
fn read_static_config_version(reader: &mut ConfigReader) -> i64 {
    let key = keys::VERSION;
    let RawSetting { value, origin } = reader.read_or_default(key);
    i64::from_str_radix(&value, 16).unwrap_or_else(|_| {
        let reason = format!("For input string: \"{value}\" under radix 16");
        reader.report_error(origin, key, reason, "a zxid in hex, without 0x");
        0
    })
}

/// Parses the hexadecimal version after the last dot of a dynamic file's name. Defaults to 0.
fn version_from_file_name(name: &str) -> i64 {
    let (_, version) = name.rsplit_once('.').unwrap_or_default();
    i64::from_str_radix(version, 16).unwrap_or(0)
}

/// Reports a dynamic file without members. That is an error unless the server may be standalone,
/// which it is not if a reconfiguration has written the file.
fn report_empty_dynamic_file(reader: &mut ConfigReader, path: &Path, origin: SettingOrigin) {
    let (key, name) = (keys::DYNAMIC_CONFIG_FILE, path.to_string_lossy());
    if version_from_file_name(&name) == 0 && reader.read_bool(keys::STANDALONE_ENABLED) {
        let text = format!("{name} has no server.N lines, so this server is standalone");
        return reader.report_warning(origin, key, text);
    }
    let reason = format!(
        "{name} has no server.N lines; if a crash has emptied it, copy the dynamic configuration \
         file of a running member to this path"
    );
    reader.report_error(origin, key, reason, "");
}

fn read_dynamic_config_lines(
    reader: &mut ConfigReader,
    path: &Path,
    origin: SettingOrigin,
) -> BTreeMap<String, RawSetting> {
    let Some(settings) = file::read(reader, path, origin.clone(), keys::DYNAMIC_CONFIG_FILE) else {
        return BTreeMap::new();
    };
    let mut lines = settings.by_key;
    if lines.is_empty() {
        report_empty_dynamic_file(reader, path, origin);
    }
    lines.retain(|key, RawSetting { origin, .. }| {
        if is_member_key(key) {
            return true;
        }
        let (reason, allowed) = if keys::VERSION.has_name(key) {
            ("dynamic file shouldn't have version inside".to_owned(), "")
        } else {
            let reason = format!("Unrecognised parameter: {key}");
            (reason, "server.N, group.N, weight.N")
        };
        reader.report_error(origin.clone(), key, reason, allowed);
        false
    });
    lines
}
