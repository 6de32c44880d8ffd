//! The reports that `oxkeeper doctor` needs from each member, regardless of the whitelist.

use std::collections::BTreeMap;
use std::sync::Arc;

use ox_metrics::monitor::format_mntr_response;
use ox_server::four_letter::{format_conf_response, format_cons_response, format_hash_response};
use ox_server::service::reports;
use serde::{Deserialize, Serialize};

use super::member::MemberRequest;
use super::{ClusterService, QuotaAudit};

/// The number of connections above which they are not listed.
const MAX_LISTED_CONNECTIONS: usize = 5000;

/// The running configuration and statistics of one server.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberDiagnostics {
    /// The server ID, or `None` for a standalone server.
    pub id: Option<i64>,
    /// The responses to `conf`, `mntr`, `cons` and `hash`, if the server is serving.
    pub responses: BTreeMap<String, String>,
    pub jute_max_buffer: Option<usize>,
    /// The members that the server read at startup, unless reconfiguration can change them.
    pub static_members: Option<String>,
    pub quotas: Option<QuotaAudit>,
}

impl ClusterService {
    /// Returns the diagnostics of all members that provide them.
    pub(super) async fn collect_diagnostics(self: &Arc<Self>) -> Vec<MemberDiagnostics> {
        let results = self.ask_all(MemberRequest::Diagnostics).await.into_iter();
        results.filter_map(|(_, result)| result.ok()).collect()
    }

    pub(super) fn own_diagnostics(&self) -> MemberDiagnostics {
        let context = &*self.context;
        let status = context.status.lock().clone();
        let mut responses = BTreeMap::new();
        if let Some(mode) = status.serving_mode() {
            let mut add = |word: &str, text| responses.insert(word.to_owned(), text);
            let server = reports::server_report(context, &status, mode);
            add(
                "conf",
                format_conf_response(&reports::config_report(context, &status, mode)),
            );
            add("mntr", format_mntr_response(&server, &context.metrics));
            add(
                "hash",
                format_hash_response(context.storage.database.read().digests.iter()),
            );
            if server.connections <= MAX_LISTED_CONNECTIONS {
                add(
                    "cons",
                    format_cons_response(&reports::connection_reports(context)),
                );
            }
        }
        let ensemble = context.config.ensemble.as_ref();
        let fixed = ensemble.filter(|ensemble| ensemble.reconfig.is_none());
        MemberDiagnostics {
            id: self.own_id(),
            responses,
            jute_max_buffer: Some(context.config.limits.jute_max_buffer),
            quotas: Some(QuotaAudit::collect(context)),
            static_members: fixed.map(|ensemble| ensemble.members.to_string()),
        }
    }
}
