//! Decides whether ACLs may name a certificate's URI.
//!
//! URI identities are enabled once every member, including the observers, has announced its support,
//! and in a new ensemble from the start. Only a member that joins without support disables them.
//! A member that is down changes nothing, also across elections, because an outage would otherwise
//! make new znodes readable by every certificate with an empty subject.

use std::collections::BTreeMap;

use ox_proto::{ServerId, Zxid};

use super::Leader;
use crate::context::RoleContext;
use crate::learner_handler::HandlerState;
use crate::signal::Signal;
use crate::uri_identities::{UriAnnouncement, UriIdentitySupport};

/// What a leader has learned about its members' support.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct MemberSupport {
    /// Whether each member had support when it last joined this leader or an observer master.
    members: BTreeMap<ServerId, bool>,
    /// The members that the last log message named.
    logged: Option<Vec<ServerId>>,
}

impl Leader {
    /// Records an observer master's report about one of its observers.
    pub(super) fn on_observer_support(
        &mut self,
        cx: &mut RoleContext<'_>,
        observer: ServerId,
        is_supported: bool,
    ) {
        if cx.configs.contains(observer) {
            self.uri_support.members.insert(observer, is_supported);
            self.update_uri_identities(cx);
        }
    }

    /// Enables or disables URI identities for the current members, and signals any change.
    pub(super) fn update_uri_identities(&mut self, cx: &mut RoleContext<'_>) {
        if !self.is_serving() || cx.settings.uri_identities == UriIdentitySupport::Unsupported {
            return;
        }
        let (previous_epoch, last_zxid) = self.summary;
        let is_new_ensemble = previous_epoch <= 0 && last_zxid == Zxid::ZERO;
        let mut trusts_absent = is_new_ensemble || cx.configs.uses_uri_identities();
        let known = &mut self.uri_support.members;
        known.retain(|&server, _| cx.configs.contains(server));
        for handler in self.handlers.values() {
            if handler.state != HandlerState::Connected && cx.configs.contains(handler.server) {
                known.insert(handler.server, handler.uri_announcement.is_supported());
                // An observer behind a master is not told of changes.
                trusts_absent |=
                    handler.votes && handler.uri_announcement == UriAnnouncement::Enabled;
            }
        }
        let is_awaited = |server: &ServerId| {
            *server != self.own && !known.get(server).copied().unwrap_or(trusts_absent)
        };
        let configs = [cx.configs.committed(), cx.configs.last_seen()];
        let members = configs.iter().flat_map(|config| config.members.keys());
        let mut awaited: Vec<_> = members.copied().filter(is_awaited).collect();
        awaited.sort_unstable();
        awaited.dedup();

        let is_enabled = awaited.is_empty();
        if is_enabled != cx.configs.uses_uri_identities() {
            cx.configs.set_uri_identities(is_enabled);
            let signal = Signal::UriIdentities { is_enabled };
            let links = self
                .handlers
                .links_matching(|handler| handler.uri_announcement.is_supported());
            for link in links {
                self.send_signal(cx, link, signal.to_packet());
            }
        }
        if cx.settings.uri_identities == UriIdentitySupport::Used
            && self.uri_support.logged.as_ref() != Some(&awaited)
        {
            log_decision(&awaited);
            self.uri_support.logged = Some(awaited);
        }
    }
}

fn log_decision(awaited: &[ServerId]) {
    if awaited.is_empty() {
        tracing::info!("URI identities are enabled");
        return;
    }
    let names = awaited.iter().map(|server| format!("server.{}", server.0));
    tracing::info!(
        "URI identities are disabled until these members join with Oxkeeper 0.9 or later: {}",
        names.collect::<Vec<_>>().join(", ")
    );
}
