//! Combines the answers of the servers into one status.

use std::cmp::Reverse;
use std::io;

use ox_admin::cluster::{ClusterStatus, Health, MemberStatus, Role, Source, compare_digests};
use ox_command::membership::parse_digests;
use ox_proto::EnsembleConfig;
use ox_server::health::Problem;

use super::contact::{Answer, Contact, Transport};
use super::in_parallel;

/// Returns the view of the member that knows the most. One that is cut off, or that the others reject,
/// would blame them.
pub(super) fn select_view(contacts: &[Contact]) -> Option<&ClusterStatus> {
    let views = contacts.iter().filter_map(Contact::view);
    let views = views.filter(|view| view.config.is_some());
    views.min_by_key(|view| {
        (
            view.leader.is_none(),
            Reverse(count_reports(view)),
            view.redacted,
        )
    })
}

/// Discards the answer of a server that belongs to another ensemble than the `known` one.
pub(super) fn reject_foreign_server(
    mut contact: Contact,
    known: Option<&EnsembleConfig>,
) -> Contact {
    let listed = contact.view().and_then(ClusterStatus::parsed_config);
    if let Some((known, listed)) = known.zip(listed) {
        let mut others = known.members.keys().filter(|id| Some(**id) != contact.id);
        if !others.any(|id| listed.members.contains_key(id)) {
            let reason = "the server on its client port lists none of the other members";
            contact.answer = Answer::Failed(io::Error::other(reason));
        }
    }
    contact
}

fn count_reports(view: &ClusterStatus) -> usize {
    let members = view.members.iter();
    members
        .filter(|member| member.source == Source::Member)
        .count()
}

/// Adds each server's answer to `status`. Returns the statuses of the named servers that it does not cover.
pub(super) fn add_answers(status: &mut ClusterStatus, contacts: &[Contact]) -> Vec<ClusterStatus> {
    let is_reporter_alone = count_reports(status) == 1;
    let mut others = Vec::new();
    for (index, contact) in contacts.iter().enumerate() {
        let is_duplicate =
            contact.id.is_some() && contacts[..index].iter().any(|known| known.id == contact.id);
        if contact.is_named() && (is_duplicate || contact.is_standalone()) {
            others.extend(contact.own_status());
        }
        let Some(id) = contact.id.filter(|_| !is_duplicate) else {
            continue;
        };
        let position = status
            .members
            .iter()
            .position(|member| contact.is_for(member));
        let position = position.unwrap_or_else(|| {
            // An observer may be missing from the configuration that it received from the others.
            status.members.push(MemberStatus {
                id: Some(id.0),
                address: Some(contact.at.to_string()),
                ..MemberStatus::default()
            });
            status.members.len() - 1
        });
        let member = &mut status.members[position];
        let has_details = status.redacted && contact.view().is_some_and(|view| !view.redacted);
        if member.source != Source::Member || has_details {
            add_answer(member, contact);
        }
    }
    for member in &mut status.members {
        if is_reporter_alone && member.id == status.reported_by {
            // No two members reach each other, so none of them is exempt.
            let seen = contacts
                .iter()
                .filter_map(Contact::view)
                .flat_map(|view| &view.members);
            let mut problems = seen
                .filter(|seen| seen.id == member.id)
                .flat_map(|seen| &seen.problems);
            let unreachable =
                problems.find(|problem| matches!(problem, Problem::Unreachable { .. }));
            member.problems.extend(unreachable.cloned());
        }
        let is_contacted = contacts.iter().any(|contact| contact.is_for(member));
        if !is_contacted && member.health == Health::Unknown && member.problems.is_empty() {
            let reason =
                "its server.N line has no usable client address; query it directly".to_owned();
            member.problems.push(Problem::NoStatus { reason });
        }
    }
    others
}

/// Adds what a member said on its client port to what its peers said about it.
fn add_answer(member: &mut MemberStatus, contact: &Contact) {
    // A member that its peers cannot reach needs attention even if it is serving.
    let mut peer_problems = member.problems.clone();
    peer_problems.retain(|problem| {
        member.health == Health::Unavailable || matches!(problem, Problem::Unreachable { .. })
    });
    let reason = match &contact.answer {
        Answer::NotAsked => return,
        _ if contact.is_standalone() => "a standalone server answers on its client port".to_owned(),
        Answer::View(view) => {
            if let Some(own) = view.reporter().filter(|own| own.id == member.id) {
                *member = own.clone();
                peer_problems
                    .into_iter()
                    .for_each(|problem| member.add_problem(problem));
            }
            return;
        }
        Answer::Words(own, _) => {
            *member = MemberStatus {
                id: member.id,
                host: member.host.clone(),
                voter: member.voter,
                lag: member.lag,
                problems: peer_problems,
                notes: std::mem::take(&mut member.notes),
                ..*own.clone()
            };
            return;
        }
        // The client port of a member with an inferred address may be a different one.
        Answer::Failed(_) if member.source == Source::Peers && member.address.is_none() => return,
        Answer::Failed(error) => error.to_string(),
    };
    if member.source == Source::None {
        member.health = Health::Unavailable;
    }
    if peer_problems.is_empty() {
        member.problems = vec![Problem::NoStatus { reason }];
    }
}

/// Compares the digests of the members that allow the four-letter word `hash`, which is the only
/// source for Apache ZooKeeper.
pub(super) fn compare_digests_by_word(
    status: &mut ClusterStatus,
    contacts: &[Contact],
    transport: &dyn Transport,
) {
    if status
        .members
        .iter()
        .all(|member| member.source != Source::FourLetterWords)
    {
        return;
    }
    let has_leader = |member: &&MemberStatus| {
        matches!(
            member.role,
            Some(Role::Leader | Role::Follower | Role::Observer)
        )
    };
    let asked = Vec::from_iter(
        status
            .members
            .iter()
            .filter(has_leader)
            .filter_map(|member| {
                let contact = contacts.iter().find(|contact| contact.is_for(member));
                contact.filter(|contact| !matches!(contact.answer, Answer::Failed(_)))
            }),
    );
    let samples = in_parallel(&asked, |contact| {
        let response = transport.send_four_letter_word(&contact.at, "hash");
        let digests = parse_digests(&response.unwrap_or_default()).into_iter();
        Vec::from_iter(digests.map(|(zxid, digest)| (zxid.0, digest)))
    });
    for (contact, agrees) in asked.iter().zip(compare_digests(&samples)) {
        let member = status
            .members
            .iter_mut()
            .find(|member| contact.is_for(member));
        if let Some(member) = member.filter(|member| member.digest_agrees != Some(false)) {
            member.digest_agrees = agrees.or(member.digest_agrees);
        }
    }
}
