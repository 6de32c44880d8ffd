//! The survey of an ensemble, from which the status, the doctor and the trial derive their verdicts.
//!
//! An Oxkeeper member reports on all members that it can reach. Every member that did not report
//! for itself is then contacted on its client port, with four-letter words if necessary.

mod contact;
mod merge;
mod state;

use std::collections::BTreeMap;
use std::thread;

use ox_admin::cluster::{ClusterStatus, MemberStatus, Source};
use ox_command::membership::{client_address, locate_members};
use ox_proto::{Endpoint, EnsembleConfig, ServerId};

pub use contact::{Answer, Contact, Origin, Transport, is_same_endpoint};
pub use state::{DownReason, MemberState, UnknownReason};

/// The maximum number of members that are contacted directly.
const MAX_CONTACTS: usize = 256;

/// What the members of an ensemble have reported.
#[derive(Debug, Default)]
pub struct Survey {
    /// The status of the ensemble, unless its members are unknown.
    pub ensemble: Option<ClusterStatus>,
    /// The status of each named server that is not covered by that, such as a standalone one.
    pub others: Vec<ClusterStatus>,
    /// The named servers, followed by the other members whose client address is known.
    pub contacts: Vec<Contact>,
    pub states: BTreeMap<ServerId, MemberState>,
}

impl Survey {
    /// Surveys the ensemble of the `named` servers. The `configured` members apply unless an Oxkeeper
    /// member reports its own. Blocks, and must not be called within a runtime.
    pub fn run(
        named: Vec<Contact>,
        configured: Option<&EnsembleConfig>,
        transport: &dyn Transport,
    ) -> Self {
        let mut contacts = in_parallel(named, |contact| contact.ask(transport));
        let named_view = merge::select_view(&contacts).cloned();
        let known = named_view.as_ref().and_then(ClusterStatus::parsed_config);
        let listed = named_view.or_else(|| {
            let mut serving = contacts.iter_mut();
            let discover = || serving.find_map(|contact| contact.discover_members(transport));
            Some(list_members(&configured.cloned().or_else(discover)?))
        });
        let Some(mut status) = listed else {
            let others = Vec::from_iter(contacts.iter().filter_map(Contact::own_status));
            return Self {
                others,
                contacts,
                ..Self::default()
            };
        };
        contacts = identify(
            contacts,
            &status.parsed_config().unwrap_or_default(),
            transport,
        );
        // The second round follows a newer configuration that the first one has found.
        for _ in 0..2 {
            let located = locate_others(&status, &contacts, transport);
            contacts.extend(in_parallel(located, |contact| {
                let reported = status.members.iter().find(|member| contact.is_for(member));
                if reported.is_some_and(|member| member.source == Source::Member) {
                    contact
                } else {
                    merge::reject_foreign_server(contact.ask(transport), known.as_ref())
                }
            }));
            status = merge::select_view(&contacts).cloned().unwrap_or(status);
        }
        let others = merge::add_answers(&mut status, &contacts);
        merge::compare_digests_by_word(&mut status, &contacts, transport);
        status.assess();
        let states = state::find_states(&status, &contacts, transport);
        if status.failures_tolerated.is_none() {
            state::apply_to_silent_voters(&mut status, &states);
            status.assess();
        }
        Self {
            ensemble: Some(status),
            others,
            contacts,
            states,
        }
    }

    pub fn contact(&self, id: ServerId) -> Option<&Contact> {
        self.contacts.iter().find(|contact| contact.id == Some(id))
    }

    pub fn member(&self, id: ServerId) -> Option<&MemberStatus> {
        let mut members = self.ensemble.as_ref()?.members.iter();
        members.find(|member| member.id == Some(id.0))
    }
}

fn list_members(config: &EnsembleConfig) -> ClusterStatus {
    let ids = config.members.keys();
    ClusterStatus {
        config: Some(config.to_string()),
        members: Vec::from_iter(ids.map(|id| MemberStatus::from_config(*id, config))),
        ..ClusterStatus::default()
    }
}

/// Identifies by address the servers that do not report their ID, and joins the two entries of a server
/// that was named by both its address and its `zoo.cfg`.
fn identify(
    named: Vec<Contact>,
    config: &EnsembleConfig,
    transport: &dyn Transport,
) -> Vec<Contact> {
    let mut distinct: Vec<Contact> = Vec::new();
    for mut contact in named {
        if contact.id.is_none() {
            let mut lines = config.members.iter().filter(|(_, line)| {
                let at = client_address(line, Some(contact.at.port));
                at.is_some_and(|at| is_same_endpoint(&at, &contact.at, transport))
            });
            if let (Some((id, _)), None) = (lines.next(), lines.next()) {
                contact.id = Some(*id);
            }
        }
        let same = distinct.iter_mut().find(|known| {
            let has_same_id = contact.id.is_some() && known.id == contact.id;
            let is_own_file = contact.origin == Origin::ConfigFile
                && has_same_id
                && known.at.port == contact.at.port;
            is_own_file || is_same_endpoint(&known.at, &contact.at, transport)
        });
        match same {
            Some(known) => {
                known.id = known.id.or(contact.id);
                // The file has provided the token.
                if contact.view().is_some() {
                    known.answer = contact.answer;
                }
            }
            None => distinct.push(contact),
        }
    }
    distinct
}

/// Returns the members of `status` that are not among `contacts`, and whose client address is known.
fn locate_others(
    status: &ClusterStatus,
    contacts: &[Contact],
    transport: &dyn Transport,
) -> Vec<Contact> {
    let config = status.parsed_config().unwrap_or_default();
    let near = contacts.iter().find(|contact| contact.is_running());
    let default_port = near.or(contacts.first()).map(|contact| contact.at.port);
    let listed = Vec::from_iter(status.members.iter().map(|member| {
        (
            member.host.as_str(),
            member.address.as_deref().and_then(Endpoint::parse),
        )
    }));
    let located = status
        .members
        .iter()
        .zip(locate_members(&listed, default_port));
    let locate = |(member, at): (&MemberStatus, Option<Endpoint>)| {
        let (id, at) = (ServerId(member.id?), at?);
        let is_known =
            |known: &Contact| known.id == Some(id) || is_same_endpoint(&known.at, &at, transport);
        let origin = match config.members.get(&id) {
            Some(line) if line.client.is_some() => Origin::ServerLine,
            _ => Origin::Guess,
        };
        (!contacts.iter().any(is_known)).then(|| Contact::new(at, Some(id), origin))
    };
    Vec::from_iter(located.take(MAX_CONTACTS).filter_map(locate))
}

/// Applies `query` to each item on a thread of its own, so that silent members delay a survey only once.
pub fn in_parallel<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    query: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    thread::scope(|scope| {
        let query = &query;
        let running = Vec::from_iter(
            items
                .into_iter()
                .map(|item| scope.spawn(move || query(item))),
        );
        Vec::from_iter(
            running
                .into_iter()
                .map(|thread| thread.join().expect("a query does not panic")),
        )
    })
}
