//! Parses the commands that a test sends.
//!
//! Invariant: every line, regardless of length or content, yields exactly one command or error, and
//! commands refer only to existing servers.

use std::collections::BTreeSet;
use std::io::{self, BufRead, Read};

use ox_proto::SessionId;
use ox_toolkit::filter::parse_session_id;
use tokio::sync::mpsc;

use super::error::fail_with_message;

pub(super) const COMMAND_SYNTAX_HELP: &str = "stop N, kill N, restart N, log N, partition N..., heal, leader, \
    pause N, resume N, disconnect-all N, expire SESSION, disconnect SESSION, cut-off SESSION, \
    restore SESSION";

/// The maximum length of a command line.
const MAX_COMMAND_BYTES: usize = 256;

/// A command that controls the test ensemble. Servers are numbered from 1, as in `myid`.
pub(super) enum ControlCommand {
    Stop(usize),
    Kill(usize),
    Restart(usize),
    /// Requests the path of a server's log file.
    Log(usize),
    /// Isolates these servers from the rest. An empty set heals the partition.
    Partition(BTreeSet<usize>),
    Leader,
    Pause(usize),
    Resume(usize),
    DisconnectAll(usize),
    Expire(SessionId),
    Disconnect(SessionId),
    CutOff(SessionId),
    /// Ends a session's cut-off.
    Restore(SessionId),
}

/// Reads commands from standard input. The channel closes at the end of input.
pub(super) fn read_from_stdin(server_count: usize) -> mpsc::Receiver<io::Result<ControlCommand>> {
    let (sender, commands) = mpsc::channel(1);
    // The thread is detached, because a read from standard input cannot be cancelled.
    std::thread::spawn(move || -> io::Result<()> {
        let mut input = io::stdin().lock();
        loop {
            let mut line = Vec::new();
            let mut limited = input.by_ref().take(MAX_COMMAND_BYTES as u64);
            let command = match limited.read_until(b'\n', &mut line)? {
                0 => return Ok(()),
                MAX_COMMAND_BYTES if !line.ends_with(b"\n") => {
                    input.skip_until(b'\n')?;
                    fail_with_message(format!(
                        "the command is longer than {MAX_COMMAND_BYTES} bytes"
                    ))
                }
                _ => parse(&String::from_utf8_lossy(&line), server_count),
            };
            if sender.blocking_send(command).is_err() {
                return Ok(());
            }
        }
    });
    commands
}

fn parse(line: &str, server_count: usize) -> io::Result<ControlCommand> {
    let server = |word: &&str| match word.parse() {
        Ok(id) if (1..=server_count).contains(&id) => Ok(id),
        _ => fail_with_message(format!(
            "unknown server {word:?}; expected 1 to {server_count}"
        )),
    };
    let session = |word: &&str| match parse_session_id(word) {
        Ok(SessionId::NONE) => fail_with_message(format!(
            "invalid session {word:?}; wait until the client has connected"
        )),
        Ok(session) => Ok(session),
        Err(expected) => fail_with_message(format!("invalid session {word:?}; {expected}")),
    };
    match &line.split_whitespace().collect::<Vec<_>>()[..] {
        ["stop", id] => server(id).map(ControlCommand::Stop),
        ["kill", id] => server(id).map(ControlCommand::Kill),
        ["restart", id] => server(id).map(ControlCommand::Restart),
        ["log", id] => server(id).map(ControlCommand::Log),
        ["partition", ids @ ..] => {
            let side: BTreeSet<_> = ids.iter().map(server).collect::<io::Result<_>>()?;
            if side.is_empty() || side.len() == server_count {
                return fail_with_message(
                    "a partition needs a server on each side; list the servers of one side",
                );
            }
            Ok(ControlCommand::Partition(side))
        }
        ["heal"] => Ok(ControlCommand::Partition(BTreeSet::new())),
        ["leader"] => Ok(ControlCommand::Leader),
        ["pause", id] => server(id).map(ControlCommand::Pause),
        ["resume", id] => server(id).map(ControlCommand::Resume),
        ["disconnect-all", id] => server(id).map(ControlCommand::DisconnectAll),
        ["expire", id] => session(id).map(ControlCommand::Expire),
        ["disconnect", id] => session(id).map(ControlCommand::Disconnect),
        ["cut-off", id] => session(id).map(ControlCommand::CutOff),
        ["restore", id] => session(id).map(ControlCommand::Restore),
        _ => fail_with_message(format!(
            "unknown command {:?}; expected one of {COMMAND_SYNTAX_HELP}",
            line.trim()
        )),
    }
}
