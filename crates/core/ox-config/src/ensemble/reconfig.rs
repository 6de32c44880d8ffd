//! Dynamic reconfiguration settings.
//!
//! Source: `QuorumPeerConfig.parse`; operations.md 1.11, quorum.md 11.2.

use std::io::ErrorKind;
use std::path::PathBuf;

use ox_proto::{EnsembleConfig, ReconfigRules, ServerId};
use ox_txnlog::ConfigFiles;

use crate::keys;
use crate::problem::SettingOrigin;
use crate::reader::ConfigReader;

/// The dynamic reconfiguration settings, present if `reconfigEnabled` is set.
#[derive(Clone, Debug, PartialEq)]
pub struct ReconfigSettings {
    /// The files to which membership changes are written.
    pub files: ConfigFiles,
    /// Whether the members are still listed in the static file, as they are before the first
    /// reconfiguration.
    pub in_static_file: bool,
    /// The configuration that was proposed but not yet committed when this server stopped.
    pub proposed: Option<EnsembleConfig>,
    /// The rules that a new ensemble configuration must satisfy.
    pub rules: ReconfigRules,
}

impl ReconfigSettings {
    /// Reads the reconfiguration settings. Returns `None` if reconfiguration is disabled or there
    /// is no configuration file to update.
    pub(super) fn read(
        reader: &mut ConfigReader,
        my_id: ServerId,
        members: &EnsembleConfig,
        rules: ReconfigRules,
    ) -> Option<Self> {
        let SettingOrigin::File(path) = reader.default_origin.clone() else {
            return None;
        };
        if !reader.read_bool(keys::RECONFIG_ENABLED) {
            return None;
        }
        if reader.is_inline {
            let reason = "reconfiguration requires a configuration file to store the membership";
            reader.reject_key(keys::RECONFIG_ENABLED, reason, "false");
            return None;
        }
        let files = ConfigFiles {
            path,
            own: my_id,
            active: members.clone(),
        };
        Some(Self {
            proposed: read_proposed_config(reader, files.proposed_config_path()),
            in_static_file: reader.read_setting(keys::DYNAMIC_CONFIG_FILE).is_none(),
            files,
            rules,
        })
    }
}

/// Reads the ensemble configuration that was proposed but not yet committed. As in Apache
/// ZooKeeper, an unreadable file is ignored.
fn read_proposed_config(reader: &mut ConfigReader, path: PathBuf) -> Option<EnsembleConfig> {
    let reason = match crate::read_text_file(&path) {
        Ok(bytes) => match EnsembleConfig::parse(&String::from_utf8_lossy(&bytes)) {
            Ok(config) => return Some(config),
            Err(error) => error.to_string(),
        },
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        Err(error) => error.to_string(),
    };
    reader.report_warning(
        SettingOrigin::File(path),
        "",
        format!("ignoring the proposed configuration: {reason}"),
    );
    None
}
