//! The top-level help, which groups the subcommands by task, and the hints for an unknown subcommand.

use clap::Command;
use clap::error::{ContextKind, ContextValue, Error};

/// The headings and their subcommands. clap supports only one heading for subcommands.
const GROUPS: [(&str, &[&str]); 8] = [
    (
        "Run a server",
        &["serve", "container-entrypoint", "test-server"],
    ),
    (
        "Diagnose an incident",
        &[
            "status",
            "cluster",
            "doctor",
            "history",
            "compare",
            "four-letter-word",
        ],
    ),
    ("Read and change znodes", &["shell", "export", "import"]),
    ("Back up and restore", &["backup", "restore", "copy"]),
    (
        "Recover from lost or corrupt data ('doctor check' says which command applies)",
        &["repair-from-peers", "recover"],
    ),
    ("Work with data files", &["log", "snapshot", "purge"]),
    (
        "Migrate from Apache ZooKeeper",
        &["trial", "java-stand-in", "rollback-check"],
    ),
    ("Other commands", &["version", "help"]),
];

/// Replaces the list of subcommands in the help of `root` with a grouped one.
pub(crate) fn group_subcommands(root: Command) -> Command {
    let styles = root.get_styles();
    let (header, literal) = (*styles.get_header(), *styles.get_literal());
    let names = GROUPS.iter().flat_map(|(_, names)| *names);
    let width = names.map(|name| name.len()).max().unwrap_or_default();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for name in names {
            let about = match root.find_subcommand(name).and_then(Command::get_about) {
                Some(about) => about.to_string(),
                // clap adds `help` while it parses.
                None => "Print the help of a command".to_owned(),
            };
            template += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
    }
    root.help_template(format!(
        "{template}\n{header}Options:{header:#}\n{{options}}{{after-help}}"
    ))
}

/// Removes hidden subcommands from the suggestions in `error`, and points to the shell if the first
/// argument is one of its commands.
pub(crate) fn improve_suggestions(mut error: Error, root: &Command) -> Error {
    let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand).cloned()
    else {
        return error;
    };
    if std::env::args_os()
        .nth(1)
        .is_none_or(|first| first != name.as_str())
    {
        return error;
    }
    let similar = error.remove(ContextKind::SuggestedSubcommand);
    if ox_shell::is_command(&name) {
        let tip =
            format!("'{name}' is a shell command: oxkeeper shell -server HOST:PORT {name} ...");
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![tip.into()]),
        );
    } else if let Some(ContextValue::Strings(mut names)) = similar {
        names.retain(|name| !root.find_subcommand(name).is_some_and(Command::is_hide_set));
        if !names.is_empty() {
            error.insert(
                ContextKind::SuggestedSubcommand,
                ContextValue::Strings(names),
            );
        }
    }
    error
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn every_public_subcommand_is_in_one_group() {
        let root = crate::Oxkeeper::command();
        let public = root
            .get_subcommands()
            .filter(|command| !command.is_hide_set());
        let mut public = Vec::from_iter(public.map(Command::get_name).chain(["help"]));
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        public.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, public);
    }
}
