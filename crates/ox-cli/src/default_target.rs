//! Completes a command line that lacks its target with `OXKEEPER_TARGET`.
//!
//! clap cannot make the first of two positional arguments optional if an option may separate them,
//! so the command line is parsed again with the target inserted.

use std::ffi::OsString;
use std::path::Path;

use ox_command::access::TargetKind;
use ox_command::layout::VERSION_DIR_NAME;

/// The subcommands whose first argument is the target.
const TARGET_FIRST: [&[&str]; 17] = [
    &["backup"],
    &["cluster", "*"],
    &["compare"],
    &["copy"],
    &["export"],
    &["four-letter-word"],
    &["history"],
    &["log", "dump"],
    &["log", "follow"],
    &["purge"],
    &["recover"],
    &["repair-from-peers"],
    &["restore"],
    &["snapshot", "compare"],
    &["snapshot", "dump"],
    &["snapshot", "summary"],
    &["trial", "*"],
];

/// The subcommands whose last argument is the target.
const TARGET_LAST: [&[&str]; 2] = [&["doctor", "repair"], &["import"]];

/// Returns whether an incomplete command line already names its server, so that a different
/// argument is missing. A comparison has two targets, and may lack one of them.
pub(crate) fn has_target(command: clap::Command, arguments: &[OsString]) -> bool {
    let Ok(matches) = command
        .clone()
        .ignore_errors(true)
        .try_get_matches_from(arguments)
    else {
        return false;
    };
    let (mut command, mut matches) = (&command, &matches);
    while let Some((name, inner)) = matches.subcommand()
        && let Some(subcommand) = command.find_subcommand(name)
    {
        (command, matches) = (subcommand, inner);
    }
    let first = command.get_positionals().next();
    let first = first.and_then(|it| matches.get_raw(it.get_id().as_str())?.next());
    command.get_name() != "compare"
        && first.is_some_and(|it| {
            TargetKind::of(it) != TargetKind::Files || Path::new(it).join(VERSION_DIR_NAME).is_dir()
        })
}

/// Returns `arguments`, which start with the program name, with `target` inserted. Returns `None`
/// if the subcommand has no target.
pub(crate) fn insert_target(mut arguments: Vec<OsString>, target: &str) -> Option<Vec<OsString>> {
    let is_invoked = |command: &&[&str]| {
        let words = arguments.get(1..=command.len()).unwrap_or_default();
        !words.is_empty()
            && words
                .iter()
                .zip(*command)
                .all(|(word, name)| *name == "*" || word == name)
    };
    let index = match TARGET_FIRST.into_iter().find(is_invoked) {
        _ if is_invoked(&["backup", "verify"].as_slice()) => return None,
        Some(command) => command.len() + 1,
        None => TARGET_LAST
            .into_iter()
            .find(is_invoked)
            .map(|_| arguments.len())?,
    };
    arguments.insert(index, target.into());
    Some(arguments)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn named_server_is_not_displaced() {
        for (line, expected) in [
            ("ox backup zk:1", true),
            ("ox backup -D a=b zk:1", true),
            ("ox four-letter-word zk:1", true),
            ("ox history zk:1", true),
            ("ox import zk:1", true),
            ("ox backup monday.tar", false),
            ("ox history /zk:1", false),
            ("ox trial replay --into zk:1", false),
            ("ox compare zk:1", false),
            ("ox snapshot compare zk:1", false),
        ] {
            let arguments: Vec<_> = line.split(' ').map(OsString::from).collect();
            assert_eq!(
                has_target(crate::Oxkeeper::command(), &arguments),
                expected,
                "{line}"
            );
        }
    }

    #[test]
    fn target_is_inserted_at_its_position() {
        for (line, expected) in [
            ("ox history -r /a", Some("ox history T -r /a")),
            ("ox cluster locks /a", Some("ox cluster locks T /a")),
            ("ox import file --yes", Some("ox import file --yes T")),
            ("ox backup verify", None),
            ("ox log recover a", None),
            ("ox cluster", None),
        ] {
            let inserted = insert_target(line.split(' ').map(OsString::from).collect(), "T");
            let inserted = inserted.map(|words| words.join(" ".as_ref()));
            assert_eq!(inserted, expected.map(OsString::from), "{line}");
        }
    }
}
