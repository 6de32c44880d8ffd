//! Reports the words that a command would drop while it changes data.
//!
//! zkCli drops them silently. Scripts may depend on the result, so a command is refused only if it
//! would delete another znode than the intended one, or set part of an ACL, which can lock out every
//! client. The words are not printed, because they may be secret.

use ox_command::text::format_count;

use super::common::{CommandError, CommandResult, ParsedCommandLine, Shell};
use super::{CommandKind, CommandSpec};

pub(super) fn check(
    shell: &Shell,
    command: &CommandSpec,
    parsed: &ParsedCommandLine,
) -> CommandResult {
    if !command.kind.changes_data() {
        return Ok(());
    }
    let name = command.name;
    if let Some((limit, advice)) = argument_limit(command.kind)
        && let Some(surplus @ [_, ..]) = parsed.args.get(limit..)
    {
        let dropped = format_count(surplus.len(), "surplus argument");
        if is_unsafe_to_drop(command.kind, surplus) {
            return Err(CommandError::Refused(format!(
                "Refusing to run {name} with {dropped}; {advice}"
            )));
        }
        // `delete` prints zkCli's own warning about a version after the path.
        if !matches!(command.kind, CommandKind::Delete) {
            let warning = format!("Ignoring {dropped} of {name}; {advice}");
            shell.console.print_warning(&warning);
        }
    }
    if let Some(option) = parsed.find_conflicting_option() {
        let warning = format!("Ignoring a repeated -{option} of {name}; give the option only once");
        shell.console.print_warning(&warning);
    }
    Ok(())
}

/// Returns whether the `surplus` words can be the rest of a path to delete, or of an ACL.
fn is_unsafe_to_drop(kind: CommandKind, surplus: &[String]) -> bool {
    match kind {
        CommandKind::Delete => surplus.iter().any(|word| word.parse::<i32>().is_err()),
        CommandKind::DeleteAll => true,
        CommandKind::SetAcl => {
            let characters = surplus.iter().flat_map(|word| word.chars());
            let mut before_comment = characters.take_while(|&character| character != '#');
            before_comment.any(|character| character == ':')
        }
        _ => false,
    }
}

/// Returns the number of arguments that a command uses, and the advice for a user who gave more. `cp`
/// limits its arguments through `max_args`.
fn argument_limit(kind: CommandKind) -> Option<(usize, &'static str)> {
    Some(match kind {
        CommandKind::Create => (
            3,
            "quote a value that contains spaces, and write an ACL without spaces",
        ),
        CommandKind::Set => (
            2,
            "quote a value that contains spaces, and give a version with -v",
        ),
        CommandKind::SetAcl => (
            2,
            "separate ACL entries with commas and no spaces, and give a version with -v",
        ),
        CommandKind::Delete
        | CommandKind::DeleteAll
        | CommandKind::SetQuota
        | CommandKind::DelQuota => (1, "quote a path that contains spaces"),
        CommandKind::Reconfig => (0, "separate servers with commas and no spaces"),
        _ => return None,
    })
}
