//! What the server includes in `mntr` and in the console.

use crate::config::Config;
use crate::keys;

/// The optional parts of `mntr` and of the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReportSettings {
    /// `4lw.mntr.dataState`: whether `mntr` includes the data state and the cluster ID.
    pub mntr_data_state: bool,
    /// `admin.consolePublicDetails`: whether every console user sees sessions and the full status.
    pub public_console_details: bool,
}

impl Default for ReportSettings {
    fn default() -> Self {
        Self {
            mntr_data_state: keys::MNTR_DATA_STATE.default_value(),
            public_console_details: keys::ADMIN_CONSOLE_PUBLIC_DETAILS.default_value(),
        }
    }
}

impl Config {
    /// Returns the optional parts of `mntr` and of the console.
    pub fn reporting(&self) -> ReportSettings {
        ReportSettings {
            mntr_data_state: self.extensions().mntr_data_state,
            public_console_details: self.extensions().public_console_details,
        }
    }
}
