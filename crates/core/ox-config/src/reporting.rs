//! What the server includes in `mntr` and in the console.

use crate::Config;
use crate::reader::ConfigReader;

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
            mntr_data_state: true,
            public_console_details: false,
        }
    }
}

impl ReportSettings {
    pub(crate) fn read(reader: &mut ConfigReader) -> Self {
        Self {
            mntr_data_state: reader.read_property_bool("4lw.mntr.dataState"),
            public_console_details: reader.read_property_bool("admin.consolePublicDetails"),
        }
    }
}

impl Config {
    /// Returns the optional parts of `mntr` and of the console.
    pub fn reporting(&self) -> ReportSettings {
        self.redacted.reporting
    }
}
