//! JSON responses of the AdminServer commands.
//!
//! Field names and types match Apache ZooKeeper's. So does the layout, because some scripts parse
//! the output line by line. Source: operations.md 4.

mod connections;
mod ensemble;
mod format;
mod server;
mod sessions;
mod stepped;

use serde::Serialize;
use serde_json::Value;

pub(crate) use connections::{DetailLevel, connections_json};
pub(crate) use ensemble::{leader_json, voting_view_json, zab_state_json};
pub(crate) use format::to_json_string;
pub(crate) use server::{
    configuration_json, environment_json, monitor_json, server_stats_json, stats_json,
};
pub(crate) use sessions::{digests_json, session_expiries_json, watch_summary_json};
pub(crate) use stepped::SteppedJson;

/// The fields of a response, in output order.
#[derive(Debug, Default)]
pub(crate) struct ResponseFields(Vec<(String, Value)>);

impl ResponseFields {
    /// Appends a field.
    pub(crate) fn push_field(&mut self, name: impl Into<String>, value: impl Into<Value>) {
        self.0.push((name.into(), value.into()));
    }
}

impl<N: Into<String>, V: Into<Value>, const LEN: usize> From<[(N, V); LEN]> for ResponseFields {
    fn from(fields: [(N, V); LEN]) -> Self {
        let fields = fields.into_iter();
        Self(
            fields
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
        )
    }
}

impl Serialize for ResponseFields {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}
