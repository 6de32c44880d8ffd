//! Requests the event records of all members.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use ox_server::service::wall_ms;

use super::events::{ClientsBySession, EventQuery, MemberRecord, Timeline};
use super::member::MemberRequest;
use super::{ClusterService, MemberError};

impl ClusterService {
    pub(crate) async fn collect_events(self: &Arc<Self>, query: EventQuery) -> Timeline {
        let asked_ms = wall_ms();
        let results = self
            .ask_all::<MemberRecord>(MemberRequest::Events(query))
            .await;
        let results = results
            .into_iter()
            .map(|(member, result)| (member, result.map_err(|error| describe_failure(&error))));
        self.merge_events(query, asked_ms, results.collect())
    }

    /// Returns the latest address of each session that is connected, or that a record covers.
    pub(super) async fn collect_session_clients(self: &Arc<Self>) -> Vec<(i64, SocketAddr)> {
        let results = self
            .ask_all::<ClientsBySession>(MemberRequest::SessionClients)
            .await;
        let mut all: Vec<_> = results
            .into_iter()
            .filter_map(|(_, result)| result.ok())
            .flatten()
            .collect();
        all.sort_by_key(|(_, (time_ms, _))| *time_ms);
        let latest: BTreeMap<_, _> = all
            .into_iter()
            .map(|(session, (_, client))| (session, client))
            .collect();
        latest.into_iter().collect()
    }
}

fn describe_failure(error: &MemberError) -> String {
    const NO_RECORD: &str = "keeps no event record (Apache ZooKeeper)";
    if error.is_unsupported() {
        NO_RECORD.to_owned()
    } else {
        format!("did not answer: {error}")
    }
}
