//! Compares the `zoo.cfg` files of several members.
//!
//! Invariant: only the files themselves are read, so they may be copies from other hosts.
//! Member-specific keys, such as directories and ports, are not compared.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use ox_proto::{EnsembleConfig, properties};

use crate::finding::{Cause, Finding};
use crate::id::Id;
use crate::report::DiagnosticReport;

/// The settings that should be equal on all members, with their defaults and fault IDs.
const SHARED_SETTINGS: &[(&str, &str, Id)] = &[
    ("tickTime", "3000", Id::Cfg1),
    ("initLimit", "", Id::Cfg1),
    ("syncLimit", "", Id::Cfg1),
    ("minSessionTimeout", "", Id::Cfg1),
    ("maxSessionTimeout", "", Id::Cfg1),
    ("sslQuorum", "false", Id::Cfg1),
    ("jute.maxbuffer", "1048575", Id::Jute1),
];

/// The settings and membership in one member's configuration.
struct MemberConfig<'a> {
    path: &'a Path,
    settings: BTreeMap<String, String>,
    members: EnsembleConfig,
}

impl<'a> MemberConfig<'a> {
    /// Reads a member's configuration file. Returns `None` for a standalone server, or for an
    /// unreadable file, which is reported elsewhere.
    fn read(path: &'a Path) -> Option<Self> {
        let read = |path: &Path| {
            let entries = properties::parse(&ox_config::read_text_file(path).ok()?).entries;
            let entries = entries.into_iter().map(|entry| (entry.key, entry.value));
            Some(entries.collect::<BTreeMap<_, _>>())
        };
        let settings = read(path)?;
        let mut lines = settings.clone();
        if let Some(dynamic) = settings.get("dynamicConfigFile") {
            // If the files were copied from another host, the dynamic file may be next to
            // `zoo.cfg`.
            let beside = path.with_file_name(PathBuf::from(dynamic).file_name()?);
            lines.extend(read(Path::new(dynamic)).or_else(|| read(&beside))?);
        }
        let mut members = EnsembleConfig::default();
        for (key, value) in &lines {
            // Invalid lines are reported by the check of that file.
            let _ = members.add_line(key, value);
        }
        (!members.members.is_empty()).then_some(Self {
            path,
            settings,
            members,
        })
    }
}

/// Returns whether a configuration file, which may be invalid, lists the members of an ensemble.
pub(super) fn lists_members(path: &Path) -> bool {
    path.is_file() && MemberConfig::read(path).is_some()
}

/// Returns the names of the membership entries that differ.
pub(crate) fn list_differing_entries(
    ours: &EnsembleConfig,
    others: &EnsembleConfig,
) -> Vec<String> {
    let ids: BTreeSet<_> = ours.members.keys().chain(others.members.keys()).collect();
    let ids = ids.into_iter();
    let differing = ids.filter(|id| ours.members.get(id) != others.members.get(id));
    let mut names: Vec<_> = differing.map(|id| format!("server.{}", id.0)).collect();
    if (&ours.groups, &ours.weights) != (&others.groups, &others.weights) {
        names.push("groups and weights".into());
    }
    names
}

pub(super) fn compare_config_files(paths: &[&Path], report: &mut DiagnosticReport) {
    let files: Vec<_> = paths
        .iter()
        .filter_map(|path| MemberConfig::read(path))
        .collect();
    let Some((first, others)) = files.split_first() else {
        return;
    };
    for other in others {
        let differing = list_differing_entries(&other.members, &first.members);
        if !differing.is_empty() {
            let text = format!(
                "{} differs from {} in {}",
                other.path.display(),
                first.path.display(),
                differing.join(", ")
            );
            let found = Finding::new_problem(Id::Cfg1, text).with_cause(Cause::DifferentMembers);
            report.findings.push(found.with_path(other.path));
        }
    }
    for (key, default, id) in SHARED_SETTINGS {
        let mut values: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for file in &files {
            let value = file.settings.get(*key).map_or(*default, String::as_str);
            let paths = values.entry(value).or_default();
            paths.push(file.path.display().to_string());
        }
        if values.len() > 1 {
            let values = values.into_iter().map(|(value, paths)| {
                let value = if value.is_empty() { "not set" } else { value };
                format!("{value} in {}", paths.join(" and "))
            });
            let text = format!("{key} is {}", values.collect::<Vec<_>>().join(", and "));
            let cause =
                (*id == Id::Cfg1 && *key != "sslQuorum").then_some(Cause::DifferentSettings);
            report.findings.push(Finding {
                cause,
                ..Finding::new_warning(*id, text)
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configs_from_other_hosts_are_compared() {
        let root = tempfile::tempdir().unwrap();
        let lines = "dataDir=/elsewhere\nserver.1=a:1:2;3\nserver.2=b:1:2;3\n";
        let write = |name: &str, text: &str| {
            let path = root.path().join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        let one = write("one", lines);
        let same = write("same", &lines.replace("elsewhere", "data"));
        let standalone = write("alone", "tickTime=1\n");
        let other = write(
            "other",
            &format!("{}tickTime=2000\n", lines.replace("b:1", "c:1")),
        );
        let compared = |paths: &[&Path]| {
            let mut report = DiagnosticReport::default();
            compare_config_files(paths, &mut report);
            let found = report.findings.into_iter();
            found
                .map(|found| (found.id, found.what))
                .collect::<Vec<_>>()
        };
        assert_eq!(compared(&[&one, &same, &standalone]), []);
        let found = compared(&[&one, &same, &other]);
        assert!(found[0].1.ends_with("one in server.2"), "{found:?}");
        assert!(found[1].1.starts_with("tickTime is 2000 in "), "{found:?}");
        assert_eq!(found.len(), 2);
    }
}
