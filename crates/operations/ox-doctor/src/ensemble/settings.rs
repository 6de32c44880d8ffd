//! Compares the settings that the members run with to a `zoo.cfg`, or else to each other.
//!
//! Invariant: only values that the file determines are compared with it. The server's system
//! properties are unknown here, and reconfiguration changes the members without an edit.

use std::collections::BTreeMap;

use ox_command::srvr::Mode;

use super::discovery::{DiscoveredEnsemble, NamedServer};
use super::file_settings::{FileSettings, SHARED_SETTINGS};
use super::member::QueriedMember;
use super::transport::Network;
use crate::finding::{Cause, Finding};
use crate::id::Id;
use crate::report::DiagnosticReport;

/// The shared settings that SIGHUP applies, provided that `tickTime` is unchanged.
const RELOADABLE_SETTINGS: [&str; 2] = ["minSessionTimeout", "maxSessionTimeout"];

pub(super) fn check_settings(
    ensemble: &DiscoveredEnsemble,
    servers: &[NamedServer],
    network: &dyn Network,
    report: &mut DiagnosticReport,
) {
    let files: BTreeMap<usize, &FileSettings> = servers
        .iter()
        .filter_map(|server| Some((ensemble.position(server, network)?, server.file.as_ref()?)))
        .collect();
    let member_files = files
        .values()
        .filter(|file| file.members.is_some() && !file.is_draft);
    let shared = member_files.min_by_key(|file| file.is_observer);
    for (index, member) in ensemble.members.iter().enumerate() {
        if let Some(file) = files.get(&index).filter(|file| file.is_draft) {
            report.notes.extend(describe_draft(member, file));
        } else if let Some(file) = files.get(&index) {
            report
                .findings
                .extend(compare_with_file(member, file, true));
            report.findings.extend(compare_members(member, file));
        } else if let Some(file) = shared
            && let Some(id) = member.id
            && member.mode() != Some(Mode::Standalone)
            && let Some(found) = compare_with_file(member, file, false)
        {
            // Observers often have longer limits on purpose.
            let is_voter = ensemble
                .config
                .as_ref()
                .is_some_and(|config| config.is_voter(id));
            if is_voter && !file.is_observer {
                report.findings.push(found);
            } else {
                report.notes.push(found.into_note());
            }
        }
    }
    if shared.is_none() {
        for key in SHARED_SETTINGS {
            let difference = describe_difference(key, ensemble, |member| member.setting(key));
            report.findings.extend(difference.map(new_warning));
        }
    }
    let limits = describe_difference("jute.maxbuffer", ensemble, |member| {
        member.reports.as_ref()?.jute_max_buffer
    });
    report.findings.extend(limits.map(|text| {
        new_warning(format!(
            "{text}. Raise the lower -Djute.maxbuffer, and restart those members"
        ))
    }));
}

fn new_warning(text: String) -> Finding {
    Finding::new_warning(Id::Cfg1, text).with_cause(Cause::DifferentSettings)
}

/// Describes what a draft would change.
fn describe_draft(member: &QueriedMember, file: &FileSettings) -> Option<String> {
    let values = file.differing_values(member).into_iter();
    let mut changes = Vec::from_iter(
        values.map(|(key, running, configured)| format!("{key} from {running} to {configured}")),
    );
    changes.extend(file.differing_members(member).unwrap_or_default());
    if file.members.is_none() && member.has_leader() {
        changes.push("the member to a standalone server".to_owned());
    }
    (!changes.is_empty()).then(|| {
        format!(
            "{} was started with another file than {}, which would change {}",
            member.name(),
            file.path.display(),
            changes.join(", ")
        )
    })
}

fn compare_with_file(
    member: &QueriedMember,
    file: &FileSettings,
    is_own_file: bool,
) -> Option<Finding> {
    let differing = file.differing_values(member);
    if differing.is_empty() {
        return None;
    }
    let is_reloadable = member.is_oxkeeper()
        && differing
            .iter()
            .all(|(key, ..)| RELOADABLE_SETTINGS.contains(key));
    let name = member
        .id
        .map_or_else(|| "the server".to_owned(), |id| format!("member {}", id.0));
    let verb = if is_reloadable { "reload" } else { "restart" };
    let action = if is_own_file {
        format!("To apply the file, {verb} {name}")
    } else {
        format!("If that file is right, use its values in the zoo.cfg of {name}, and {verb} {name}")
    };
    let condition = if is_reloadable || file.members.is_none() {
        ""
    } else {
        ", while all other voters are serving"
    };
    let values = differing
        .iter()
        .map(|(key, running, configured)| format!("{key}={running} instead of {configured}"));
    let text = format!(
        "{name} runs with other settings than {}: {}. {action}{condition}",
        file.path.display(),
        Vec::from_iter(values).join(", ")
    );
    Some(new_warning(text).with_server(member.at.to_string()))
}

/// Reports `server.N` lines that were edited after the server had read them. A restart could cost the
/// quorum if the edit is a mistake, so it is not advised.
fn compare_members(member: &QueriedMember, file: &FileSettings) -> Option<Finding> {
    let path = file.path.display();
    let text = match &file.members {
        None if member.has_leader() => format!(
            "{path} lists no ensemble, so this member would run standalone after a restart. Unless that \
             is intended, restore its server.N lines"
        ),
        None => return None,
        Some(_) => {
            let differing = file.differing_members(member)?;
            if differing.is_empty() {
                return None;
            }
            format!(
                "{path} has changed since this member started, in {}. Check the change, because the \
                 next restart applies it",
                differing.join(", ")
            )
        }
    };
    let found = Finding::new_warning(Id::Cfg1, text).with_cause(Cause::DifferentMembers);
    Some(found.with_server(member.at.to_string()))
}

/// Lists the members by their value of a setting, unless they agree.
fn describe_difference<'a, T: Ord + std::fmt::Display>(
    key: &str,
    ensemble: &'a DiscoveredEnsemble,
    value_of: impl Fn(&'a QueriedMember) -> Option<T>,
) -> Option<String> {
    let mut values: BTreeMap<T, Vec<String>> = BTreeMap::new();
    // Several standalone servers are unrelated.
    for member in ensemble
        .members
        .iter()
        .filter(|member| member.mode() != Some(Mode::Standalone))
    {
        if let Some(value) = value_of(member) {
            values.entry(value).or_default().push(member.name());
        }
    }
    let groups = values
        .iter()
        .map(|(value, names)| format!("{value} on {}", names.join(" and ")));
    (values.len() > 1).then(|| format!("{key} is {}", Vec::from_iter(groups).join(", and ")))
}
