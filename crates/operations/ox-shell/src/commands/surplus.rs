//! Reports the words that a command would drop while it changes data.
//!
//! zkCli drops them silently. Scripts may depend on the result, so only `setAcl` fails, because a
//! partial ACL can lock out every client. The words are not printed, because they may be secret.

use ox_toolkit::text::format_count;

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
    let arguments = argument_limit(command.kind).and_then(|(limit, advice)| {
        let surplus = parsed.args.len().saturating_sub(limit);
        (surplus > 0).then(|| (format_count(surplus, "surplus argument"), advice))
    });
    let option = parsed.find_conflicting_option();
    let option = option.map(|name| (format!("a repeated -{name}"), "give the option only once"));
    let name = command.name;
    for (dropped, advice) in arguments.into_iter().chain(option) {
        if matches!(command.kind, CommandKind::SetAcl) {
            return Err(CommandError::Message(format!(
                "Refusing to run {name} with {dropped}; {advice}"
            )));
        }
        shell
            .console
            .print_warning(&format!("Ignoring {dropped} of {name}; {advice}"));
    }
    Ok(())
}

/// Returns the number of arguments that a command uses, and the advice for a user who gave more. The
/// other commands that change data check their arguments themselves, or through `max_args`.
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
            "separate ACL entries with commas, and quote a word that contains spaces",
        ),
        CommandKind::SetQuota | CommandKind::DelQuota => (1, "quote a path that contains spaces"),
        CommandKind::Reconfig => (0, "separate servers with commas and no spaces"),
        _ => return None,
    })
}
