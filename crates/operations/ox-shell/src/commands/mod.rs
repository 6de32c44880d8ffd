//! The command table and dispatcher.
//!
//! Source: the classes in `org.apache.zookeeper.cli`, and `ZooKeeperMain` for the built-in
//! commands.

mod acl;
mod builtin;
mod common;
mod copy;
mod copy_counters;
mod delete_all;
mod ensemble;
mod explore;
mod quota;
mod read;
mod surplus;
mod watch;
mod write;

use std::io::{self, ErrorKind, IsTerminal};

use ox_commons_cli::{OptionSet, ParsedCommandLine, flag_option, value_option};

use crate::error::CommandError;
use crate::shell::Shell;
use common::CommandResult;

/// An entry in the command table.
#[derive(Debug)]
struct CommandSpec {
    kind: CommandKind,
    name: &'static str,
    /// The usage text that follows the command name.
    usage: &'static str,
    /// The help text that describes the command's options, or an empty string if there is none.
    details: &'static str,
    options: OptionSet,
    min_args: usize,
    max_args: usize,
}

#[derive(Clone, Copy, Debug)]
enum CommandKind {
    AddAuth,
    AddWatch,
    Close,
    Config,
    Connect,
    Cp,
    Create,
    Delete,
    DeleteAll,
    DelQuota,
    Du,
    Find,
    Get,
    GetAcl,
    GetAllChildrenNumber,
    GetEphemerals,
    History,
    ListQuota,
    Ls,
    PrintWatches,
    Quit,
    Reconfig,
    Redo,
    RemoveWatches,
    Set,
    SetAcl,
    SetQuota,
    Stat,
    Sync,
    Tree,
    Version,
    WhoAmI,
}

impl CommandKind {
    fn changes_data(self) -> bool {
        matches!(
            self,
            Self::Cp
                | Self::Create
                | Self::Delete
                | Self::DeleteAll
                | Self::DelQuota
                | Self::Reconfig
                | Self::Set
                | Self::SetAcl
                | Self::SetQuota
        )
    }
}

const fn define_command(
    kind: CommandKind,
    name: &'static str,
    usage: &'static str,
    options: OptionSet,
    min_args: usize,
) -> CommandSpec {
    CommandSpec {
        kind,
        name,
        usage,
        details: "",
        options,
        min_args,
        max_args: usize::MAX,
    }
}

const QUOTA_OPTIONS: OptionSet = OptionSet {
    all: &[
        value_option("n"),
        value_option("b"),
        value_option("N"),
        value_option("B"),
    ],
    exclusive: true,
    required: Some(
        "-n num soft quota, -b bytes soft quota, -N num hard quota, -B bytes hard quota",
    ),
};

/// zkCli's commands, sorted bytewise by name as in its help.
const COMMANDS: &[CommandSpec] = &[
    define_command(
        CommandKind::AddWatch,
        "addWatch",
        "[-m mode] path # optional mode is one of [PERSISTENT, PERSISTENT_RECURSIVE] - default is \
         PERSISTENT_RECURSIVE",
        OptionSet::new(&[value_option("m")]),
        1,
    ),
    define_command(
        CommandKind::AddAuth,
        "addauth",
        "scheme auth",
        OptionSet::NONE,
        1,
    ),
    define_command(CommandKind::Close, "close", "", OptionSet::NONE, 0),
    define_command(
        CommandKind::Config,
        "config",
        "[-c] [-w] [-s]",
        OptionSet::new(&[flag_option("c"), flag_option("w"), flag_option("s")]),
        0,
    ),
    define_command(
        CommandKind::Connect,
        "connect",
        "host:port",
        OptionSet::NONE,
        0,
    ),
    define_command(
        CommandKind::Create,
        "create",
        "[-s] [-e] [-c] [-t ttl] path [data] [acl]",
        OptionSet::new(&[
            flag_option("s"),
            flag_option("e"),
            flag_option("c"),
            value_option("t"),
        ]),
        1,
    ),
    define_command(
        CommandKind::Delete,
        "delete",
        "[-v version] path",
        OptionSet::new(&[value_option("v")]),
        1,
    ),
    define_command(
        CommandKind::DeleteAll,
        "deleteall",
        "path [-b batch size]",
        OptionSet::new(&[value_option("b")]),
        1,
    ),
    define_command(
        CommandKind::DelQuota,
        "delquota",
        "[-n|-b|-N|-B] path",
        OptionSet {
            all: &[
                flag_option("n"),
                flag_option("b"),
                flag_option("N"),
                flag_option("B"),
            ],
            exclusive: true,
            required: None,
        },
        1,
    ),
    define_command(CommandKind::Quit, "exit", "", OptionSet::NONE, 0),
    CommandSpec {
        details: " -b   Output data in base64 format\n -s   Print znode stats additionally\n \
                  -w   Watch for changes on the znode\n -x   Output data in hexdump format\n",
        ..define_command(
            CommandKind::Get,
            "get",
            "[-s] [-w] [-b] [-x] path",
            OptionSet::new(&[
                flag_option("s"),
                flag_option("w"),
                flag_option("b"),
                flag_option("x"),
            ]),
            1,
        )
    },
    define_command(
        CommandKind::GetAcl,
        "getAcl",
        "[-s] path",
        OptionSet::new(&[flag_option("s")]),
        1,
    ),
    define_command(
        CommandKind::GetAllChildrenNumber,
        "getAllChildrenNumber",
        "path",
        OptionSet::NONE,
        1,
    ),
    define_command(
        CommandKind::GetEphemerals,
        "getEphemerals",
        "path",
        OptionSet::NONE,
        0,
    ),
    define_command(CommandKind::History, "history", "", OptionSet::NONE, 0),
    define_command(
        CommandKind::ListQuota,
        "listquota",
        "path",
        OptionSet::NONE,
        1,
    ),
    define_command(
        CommandKind::Ls,
        "ls",
        "[-s] [-w] [-R] path",
        OptionSet::new(&[flag_option("s"), flag_option("w"), flag_option("R")]),
        1,
    ),
    define_command(
        CommandKind::PrintWatches,
        "printwatches",
        "on|off",
        OptionSet::NONE,
        0,
    ),
    define_command(CommandKind::Quit, "quit", "", OptionSet::NONE, 0),
    define_command(
        CommandKind::Reconfig,
        "reconfig",
        "[-s] [-v version] [[-file path] | [-members serverID=host:port1:port2;port3[,...]*]] | \
         [-add serverId=host:port1:port2;port3[,...]]* [-remove serverId[,...]*]",
        OptionSet::new(&[
            flag_option("s"),
            value_option("v"),
            value_option("file"),
            value_option("members"),
            value_option("add"),
            value_option("remove"),
        ]),
        0,
    ),
    define_command(CommandKind::Redo, "redo", "cmdno", OptionSet::NONE, 0),
    define_command(
        CommandKind::RemoveWatches,
        "removewatches",
        "path [-c|-d|-a] [-l]",
        OptionSet::new(&[
            flag_option("c"),
            flag_option("d"),
            flag_option("p"),
            flag_option("r"),
            flag_option("a"),
            flag_option("l"),
        ]),
        1,
    ),
    CommandSpec {
        details: " -b         Supply data in base64 format\n \
                  -s         Print znode stats additionally\n \
                  -v <arg>   Set with an expected version\n",
        ..define_command(
            CommandKind::Set,
            "set",
            "path data [-s] [-v version] [-b]",
            OptionSet::new(&[flag_option("s"), value_option("v"), flag_option("b")]),
            2,
        )
    },
    define_command(
        CommandKind::SetAcl,
        "setAcl",
        "[-s] [-v version] [-R] path acl",
        OptionSet::new(&[flag_option("s"), value_option("v"), flag_option("R")]),
        2,
    ),
    define_command(
        CommandKind::SetQuota,
        "setquota",
        "-n|-b|-N|-B val path",
        QUOTA_OPTIONS,
        1,
    ),
    define_command(
        CommandKind::Stat,
        "stat",
        "[-w] path",
        OptionSet::new(&[flag_option("w")]),
        1,
    ),
    define_command(CommandKind::Sync, "sync", "path", OptionSet::NONE, 1),
    CommandSpec {
        max_args: 0,
        ..define_command(CommandKind::Version, "version", "", OptionSet::NONE, 0)
    },
    define_command(CommandKind::WhoAmI, "whoami", "", OptionSet::NONE, 0),
];

/// The commands that zkCli does not have.
const EXTENSION_COMMANDS: &[CommandSpec] = &[
    CommandSpec {
        details: " Copy a znode with its data and ACL. Ephemeral znodes are not copied\n \
                  -r       Copy the descendants too\n \
                  -f       Overwrite the data of existing znodes\n \
                  -a acl   Give new znodes this ACL instead of the source's",
        max_args: 2,
        ..define_command(
            CommandKind::Cp,
            "cp",
            "[-r] [-f] [-a acl] source destination",
            OptionSet::new(&[flag_option("r"), flag_option("f"), value_option("a")]),
            2,
        )
    },
    CommandSpec {
        details: " Print the data size and znode count of each subtree\n \
                  -d depth   Print subtrees down to this depth [default: 1]",
        max_args: 1,
        ..define_command(
            CommandKind::Du,
            "du",
            "[-d depth] path",
            OptionSet::new(&[value_option("d")]),
            1,
        )
    },
    CommandSpec {
        details: " Print the paths of the znodes that meet all conditions\n \
                  -name pattern    The name matches; * is any text and ? any character\n \
                  -maxdepth n      At most n levels below path\n \
                  -minsize bytes   At least this much data\n \
                  -minchildren n   At least n children\n \
                  -ephemeral       Only ephemeral znodes",
        max_args: 1,
        ..define_command(
            CommandKind::Find,
            "find",
            "path [-name pattern] [-maxdepth n] [-minsize bytes] [-minchildren n] [-ephemeral]",
            OptionSet::new(&[
                value_option("name"),
                value_option("maxdepth"),
                value_option("minsize"),
                value_option("minchildren"),
                flag_option("ephemeral"),
            ]),
            1,
        )
    },
    CommandSpec {
        details: " Draw a subtree\n -d depth   Descend at most this many levels",
        max_args: 1,
        ..define_command(
            CommandKind::Tree,
            "tree",
            "[-d depth] path",
            OptionSet::new(&[value_option("d")]),
            1,
        )
    },
];

/// zkCli's exit code for an unknown command.
const EXIT_COMMAND_NOT_FOUND: u8 = 127;

/// Returns the names of all commands.
pub(crate) fn command_names() -> impl Iterator<Item = &'static str> {
    let commands = COMMANDS.iter().chain(EXTENSION_COMMANDS);
    commands.map(|command| command.name)
}

/// Runs a command, records its exit code, and prints the events that arrived in the meantime.
pub(crate) async fn run(shell: &mut Shell, words: Vec<String>) {
    shell.exit_code = run_command(shell, words).await;
    shell.print_pending_events();
}

/// Runs the command named by the first word, and returns its exit code.
async fn run_command(shell: &mut Shell, mut words: Vec<String>) -> u8 {
    if words.is_empty() {
        return 0;
    }
    let name = words.remove(0);
    let find = |table: &'static [CommandSpec]| table.iter().find(|command| command.name == name);
    let extension = find(EXTENSION_COMMANDS);
    let Some(command) = find(COMMANDS).or(extension) else {
        report_unknown_command(shell, &name);
        return EXIT_COMMAND_NOT_FOUND;
    };
    let imitates_zkcli = extension.is_none() && !shell.console.is_scripting();
    let result = dispatch_command(shell, command, words).await;
    let result = match (result, shell.console.take_write_error()) {
        (Ok(()), Some(error)) => Err(CommandError::Output(error)),
        (result, _) => result,
    };
    match result {
        Ok(()) => 0,
        Err(CommandError::Output(error))
            if imitates_zkcli || error.kind() == ErrorKind::BrokenPipe =>
        {
            0
        }
        Err(error @ CommandError::NotConnected) if imitates_zkcli => {
            shell.console.print_line(&error.to_string());
            0
        }
        Err(CommandError::Usage) => {
            shell.console.print_error(&format_usage(command));
            1
        }
        Err(CommandError::Silent) => shell.exit_code,
        Err(CommandError::Refused(reason)) => {
            shell.refuse_line(&reason);
            1
        }
        Err(error) => {
            shell.console.print_command_error(&error);
            1
        }
    }
}

fn report_unknown_command(shell: &Shell, name: &str) {
    let console = &shell.console;
    if console.is_scripting() {
        return console.print_error(&format!("Command not found: {name}; see --help"));
    }
    if !io::stderr().is_terminal() {
        // Scripts may compare the output with zkCli's.
        console.print_error(&format_help());
        console.print_error(&format!("Command not found: Command not found {name}"));
    } else if name == "help" {
        console.print_error(&format_help());
        console.print_error(&format_extension_help());
    } else {
        console.print_error(&format!(
            "Command not found: {name}; help lists the commands"
        ));
    }
}

async fn dispatch_command(
    shell: &mut Shell,
    command: &CommandSpec,
    words: Vec<String>,
) -> CommandResult {
    if let Some(option) = &shell.unknown_option
        && command.kind.changes_data()
    {
        return Err(CommandError::Refused(format!(
            "Refusing to run {} with the unknown option {option}",
            command.name
        )));
    }
    let parsed = match command.kind {
        // As in zkCli, these commands do not parse options.
        CommandKind::AddAuth
        | CommandKind::Close
        | CommandKind::Connect
        | CommandKind::History
        | CommandKind::PrintWatches
        | CommandKind::Quit
        | CommandKind::Redo
        | CommandKind::WhoAmI => ParsedCommandLine::from_positional_args(&words),
        _ => ox_commons_cli::parse_owned(&command.options, words)?,
    };
    if parsed.args.len() < command.min_args || command.max_args < parsed.args.len() {
        return Err(CommandError::Usage);
    }
    surplus::check(shell, command, &parsed)?;
    match command.kind {
        CommandKind::AddAuth => builtin::run_add_auth(shell, &parsed).await,
        CommandKind::Close => builtin::run_close(shell).await,
        CommandKind::Connect => builtin::run_connect(shell, &parsed).await,
        CommandKind::History => builtin::run_history(shell),
        CommandKind::PrintWatches => builtin::run_print_watches(shell, &parsed),
        CommandKind::Quit => builtin::run_quit(shell).await,
        CommandKind::Redo => run_redo(shell, &parsed).await,
        CommandKind::Version => builtin::run_version(shell),
        CommandKind::WhoAmI => builtin::run_whoami(shell).await,
        CommandKind::Get => read::run_get(shell, &parsed).await,
        CommandKind::GetAllChildrenNumber => {
            read::run_get_all_children_number(shell, &parsed).await
        }
        CommandKind::GetEphemerals => read::run_get_ephemerals(shell, &parsed).await,
        CommandKind::Ls => read::run_ls(shell, &parsed).await,
        CommandKind::Stat => read::run_stat(shell, &parsed).await,
        CommandKind::Sync => read::run_sync(shell, &parsed).await,
        CommandKind::Create => write::run_create(shell, parsed).await,
        CommandKind::Delete => write::run_delete(shell, &parsed).await,
        CommandKind::DeleteAll => delete_all::run_delete_all(shell, &parsed).await,
        CommandKind::Set => write::run_set(shell, parsed).await,
        CommandKind::GetAcl => acl::run_get_acl(shell, &parsed).await,
        CommandKind::SetAcl => acl::run_set_acl(shell, &parsed).await,
        CommandKind::DelQuota => quota::run_delete_quota(shell, &parsed).await,
        CommandKind::ListQuota => quota::run_list_quota(shell, &parsed).await,
        CommandKind::SetQuota => quota::run_set_quota(shell, &parsed).await,
        CommandKind::AddWatch => watch::run_add_watch(shell, &parsed).await,
        CommandKind::RemoveWatches => watch::run_remove_watches(shell, &parsed).await,
        CommandKind::Cp => copy::run_cp(shell, &parsed).await,
        CommandKind::Du => explore::run_du(shell, &parsed).await,
        CommandKind::Find => explore::run_find(shell, &parsed).await,
        CommandKind::Tree => explore::run_tree(shell, &parsed).await,
        CommandKind::Config => ensemble::run_config(shell, &parsed).await,
        CommandKind::Reconfig => ensemble::run_reconfig(shell, &parsed).await,
    }
}

/// Reruns an earlier command, which replaces the `redo` entry in the history.
async fn run_redo(shell: &mut Shell, parsed: &ParsedCommandLine) -> CommandResult {
    let Some(index) = parsed.arg(0) else {
        return Ok(());
    };
    let Ok(index) = index.parse::<i64>() else {
        return Err(CommandError::Message(format!(
            "redo: {index} is not a number"
        )));
    };
    let Some((current, earlier)) = shell.history.split_last_mut() else {
        return Err(index_out_of_range_error());
    };
    let line = usize::try_from(index)
        .ok()
        .and_then(|index| earlier.get(index))
        .ok_or_else(index_out_of_range_error)?;
    let words = crate::line::split_words(line);
    if words.first().is_some_and(|name| name == "redo") {
        return Err(CommandError::Message("No redoing redos".into()));
    }
    current.clone_from(line);
    Box::pin(run(shell, words)).await;
    Err(CommandError::Silent)
}

fn index_out_of_range_error() -> CommandError {
    CommandError::Message("Command index out of range".into())
}

/// Returns the usage of a command, followed by its option descriptions, if any.
fn format_usage(command: &CommandSpec) -> String {
    let line = format!("{} {}", command.name, command.usage);
    match command.details {
        "" => line,
        details => format!("{line}\n{details}"),
    }
}

/// Returns the synopsis of every zkCli command, each preceded by a newline and `indent`.
pub(crate) fn format_synopses(indent: &str) -> String {
    let synopsis = |command: &CommandSpec| format!("\n{indent}{} {}", command.name, command.usage);
    COMMANDS.iter().map(synopsis).collect()
}

/// Returns the usage of the commands that zkCli does not have.
pub(crate) fn format_extension_help() -> String {
    let usage = |command| format!("\n  {}", format_usage(command).replace('\n', "\n     "));
    let usages: String = EXTENSION_COMMANDS.iter().map(usage).collect();
    format!("Additional commands:{usages}")
}

/// Returns the help that zkCli prints for an unknown command.
fn format_help() -> String {
    format!(
        "ZooKeeper -server host:port -client-configuration properties-file cmd args{}",
        format_synopses("\t")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_sorted_by_name() {
        assert!(COMMANDS.is_sorted_by_key(|command| command.name));
        assert_eq!(COMMANDS.len(), 29);
    }

    #[test]
    fn usage_includes_option_descriptions() {
        let find = |name| {
            COMMANDS
                .iter()
                .find(|command| command.name == name)
                .unwrap()
        };
        assert_eq!(format_usage(find("stat")), "stat [-w] path");
        assert_eq!(format_usage(find("version")), "version ");
        assert_eq!(
            format_usage(find("set")).lines().last(),
            Some(" -v <arg>   Set with an expected version")
        );
    }
}
