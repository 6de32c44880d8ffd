//! Checks whether the members of an ensemble serve the same tree, without opening a session.
//!
//! Invariants: only values from the same zxid are compared, so writes cause no false alarm. Unless
//! all members report the same recent digest, there is a warning.

use std::collections::BTreeSet;
use std::time::Duration;

use ox_admin::cluster::compare_latest_digests;
use ox_command::four_letter_word::{query, query_srvr};
use ox_command::membership::{client_address, parse_digests};
use ox_config::Config;
use ox_proto::{Endpoint, ServerId, Zxid};

use super::report::Finding;

/// How often a difference in the number of znodes must be seen again. `srvr` may show a transaction
/// that is only partly applied.
const CONFIRMATIONS: usize = 2;

const CONFIRMATION_INTERVAL: Duration = Duration::from_millis(500);

const CREDENTIALS: &str =
    ", and add a superuser's --digest-auth-file if any znode has a restrictive ACL";

/// A member and its plaintext client address.
type Member = (ServerId, Endpoint);

/// The state that a serving member reports in `srvr`.
#[derive(Clone, PartialEq, Eq)]
struct Summary {
    version: String,
    zxid: Zxid,
    znodes: usize,
}

enum Verdict {
    Equal,
    /// The evidence, and two members that differ.
    Different(String, [Endpoint; 2]),
}

/// Whether all members serve the same tree.
#[derive(Clone)]
pub(crate) enum TreeAgreement {
    Equal,
    Different(Finding),
    Unknown(Finding),
}

/// Compares the members' trees, if there are several. `is_running` says whether the checked server
/// responds to `srvr`.
pub(crate) fn compare_members(config: &Config, is_running: bool) -> Option<TreeAgreement> {
    let listed = &config.ensemble.as_ref()?.members.members;
    if listed.len() < 2 {
        return None;
    }
    let own_port = config.client.as_ref().map(|listen| listen.port);
    let locate = |(&id, member)| Some((id, client_address(member, own_port)?));
    let members: Vec<Member> = listed.iter().filter_map(locate).collect();
    let distinct: BTreeSet<String> = members.iter().map(|(_, at)| at.to_string()).collect();
    let is_located = distinct.len() == listed.len();
    let verdict = match (is_running, is_located) {
        (false, _) => Err("this server does not respond on a plaintext client port".to_owned()),
        (true, false) => Err("the configuration does not give their client ports".to_owned()),
        (true, true) => compare(&members),
    };
    Some(match verdict {
        Ok(Verdict::Equal) => TreeAgreement::Equal,
        Ok(Verdict::Different(evidence, [first, second])) => {
            TreeAgreement::Different(Finding::new(
                format!(
                    "the members serve different trees: {evidence}. Oxkeeper will keep one tree, and \
                 quarantine the others"
                ),
                format!(
                    "list the differences with 'oxkeeper compare {first} {second}'{CREDENTIALS}. Then \
                     follow 'Different trees after a migration' in docs/operating/recovery.md"
                ),
            ))
        }
        Err(reason) => {
            let pair = match &members[..] {
                [(_, first), (_, second), ..] if is_located => format!("{first} {second}"),
                _ => "HOST1:PORT HOST2:PORT".to_owned(),
            };
            TreeAgreement::Unknown(Finding::new(
                format!("could not check whether the members serve the same tree: {reason}"),
                format!(
                    "compare one member with each of the others, as in 'oxkeeper compare {pair}'{CREDENTIALS}. \
                     From ZooKeeper 3.6 on, this check compares digests if \
                     4lw.commands.whitelist includes hash on every member"
                ),
            ))
        }
    })
}

/// Compares the members, or returns why that is not possible.
fn compare(members: &[Member]) -> Result<Verdict, String> {
    let summaries = query_summaries(members);
    if let Some(different) = compare_sizes(members, &summaries) {
        let is_stable = (0..CONFIRMATIONS).all(|_| {
            std::thread::sleep(CONFIRMATION_INTERVAL);
            query_summaries(members) == summaries
        });
        if is_stable {
            return Ok(different);
        }
    }
    let name = |(id, at): &Member| format!("server.{} ({at})", id.0);
    let mut unknown = None;
    let mut histories = Vec::new();
    for (member, summary) in members.iter().zip(&summaries) {
        let Some(summary) = summary else {
            unknown.get_or_insert(format!("{} is unreachable or not serving", name(member)));
            continue;
        };
        let response = query(&member.1, "hash", None).unwrap_or_default();
        let mut digests = parse_digests(&response);
        // A change of leader can alter a tree without a transaction.
        digests.retain(|zxid, _| zxid.epoch() == summary.zxid.epoch());
        if response.contains("not in the whitelist") {
            unknown.get_or_insert(format!(
                "{} reports no digest, because hash is not in its whitelist",
                name(member)
            ));
        } else if digests.is_empty() {
            unknown.get_or_insert(format!(
                "{} reports no digest from the current epoch; one is recorded every 128 transactions",
                name(member)
            ));
        } else {
            let samples = digests.into_iter().map(|(zxid, digest)| (zxid.0, digest));
            histories.push((member, Vec::from_iter(samples)));
        }
    }
    for (index, (first, ours)) in histories.iter().enumerate() {
        for (second, theirs) in &histories[index + 1..] {
            match compare_latest_digests(ours, theirs) {
                Some((zxid, false)) => {
                    let zxid = Zxid(zxid);
                    let (one, other) = (name(first), name(second));
                    let evidence =
                        format!("{one} and {other} have different digests at zxid {zxid}");
                    return Ok(Verdict::Different(
                        evidence,
                        [first.1.clone(), second.1.clone()],
                    ));
                }
                Some(_) => {}
                None => {
                    let (one, other) = (name(first), name(second));
                    unknown.get_or_insert(format!("{one} and {other} report no common zxid"));
                }
            }
        }
    }
    unknown.map_or(Ok(Verdict::Equal), Err)
}

/// Finds two members with different numbers of znodes at the same zxid. Releases differ in their
/// built-in znodes, so only equal versions are compared.
fn compare_sizes(members: &[Member], summaries: &[Option<Summary>]) -> Option<Verdict> {
    let serving = members.iter().zip(summaries);
    let serving = serving.filter_map(|(member, summary)| Some((member, summary.as_ref()?)));
    serving.clone().find_map(|((first, first_at), ours)| {
        let ((second, second_at), theirs) = serving.clone().find(|(_, theirs)| {
            (&ours.version, ours.zxid) == (&theirs.version, theirs.zxid)
                && ours.znodes != theirs.znodes
        })?;
        let evidence = format!(
            "at zxid {}, server.{} counts {} znodes and server.{} counts {}",
            ours.zxid, first.0, ours.znodes, second.0, theirs.znodes
        );
        Some(Verdict::Different(
            evidence,
            [first_at.clone(), second_at.clone()],
        ))
    })
}

fn query_summaries(members: &[Member]) -> Vec<Option<Summary>> {
    let summarize = |(_, at): &Member| {
        let srvr = query_srvr(at, None).ok()?;
        Some(Summary {
            version: srvr.version?,
            zxid: srvr.zxid?,
            znodes: srvr.node_count?,
        })
    };
    members.iter().map(summarize).collect()
}
