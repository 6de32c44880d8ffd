//! Parses the commands that a test sends.
//!
//! Invariant: every line, regardless of length or content, yields exactly one command or error, and
//! commands refer only to existing servers.

use std::collections::BTreeSet;
use std::io::{self, BufRead, Read};

use ox_proto::SessionId;
use ox_toolkit::client_ids::parse_session_id;
use tokio::sync::mpsc;

use crate::error::fail_with_message;
use crate::fault_point::FaultPoint;
use crate::fault_search::{Outcome, Target};

pub(super) const COMMAND_SYNTAX_HELP: &str = "stop N, kill N, restart N, log N, partition N..., heal, leader, \
    pause N, resume N, disconnect-all N, expire SESSION, disconnect SESSION, cut-off SESSION, \
    restore SESSION, fail-at SESSION REQUEST FAULT [PREFIX], fired SESSION, next-run, \
    start-faults SESSION [PREFIX], stop-faults, end-run OUTCOME, start-faults-next [PREFIX], \
    idle-point";

/// The maximum length of a command line.
const MAX_COMMAND_BYTES: usize = 256;

pub(super) enum Command {
    Control(ControlCommand),
    Search(SearchCommand),
}

/// A command of a helper that tries every fault point of a scenario.
pub(super) enum SearchCommand {
    NextRun,
    /// Names the session under test, and the path prefix of the requests that count.
    StartFaults(Target, String),
    /// Marks a point at which the application holds or waits.
    IdlePoint,
    StopFaults,
    EndRun(Outcome),
}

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
    /// Sets a fault at one of the session's requests with this path prefix.
    FailAt(SessionId, FaultPoint, String),
    /// Requests the operation on which the session's fault fired.
    Fired(SessionId),
}

/// Reads commands from standard input. The channel closes at the end of input.
pub(super) fn read_from_stdin(server_count: usize) -> mpsc::Receiver<io::Result<Command>> {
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

fn parse(line: &str, server_count: usize) -> io::Result<Command> {
    let words: Vec<&str> = line.split_ascii_whitespace().collect();
    Ok(Command::Search(match words[..] {
        ["next-run"] => SearchCommand::NextRun,
        ["start-faults", id, ..] => {
            SearchCommand::StartFaults(Target::Session(parse_session(id)?), parse_prefix(line, 2)?)
        }
        ["start-faults-next", ..] => {
            SearchCommand::StartFaults(Target::NextSession, parse_prefix(line, 1)?)
        }
        ["idle-point"] => SearchCommand::IdlePoint,
        ["stop-faults"] => SearchCommand::StopFaults,
        ["end-run", "passed"] => SearchCommand::EndRun(Outcome::Passed),
        ["end-run", "failed"] => SearchCommand::EndRun(Outcome::Failed),
        ["end-run", "timed-out"] => SearchCommand::EndRun(Outcome::TimedOut),
        ["end-run", ..] => return fail_with_message("end-run needs passed, failed or timed-out"),
        _ => return parse_control(line, server_count).map(Command::Control),
    }))
}

fn parse_session(word: &str) -> io::Result<SessionId> {
    match parse_session_id(word) {
        Ok(SessionId::NONE) => fail_with_message(format!(
            "invalid session {word:?}; wait until the client has connected"
        )),
        Ok(session) => Ok(session),
        Err(expected) => fail_with_message(format!("invalid session {word:?}; {expected}")),
    }
}

/// Returns the rest of the line after `word_count` words, because a path can contain spaces.
fn parse_prefix(line: &str, word_count: usize) -> io::Result<String> {
    let prefix = (0..word_count).fold(line.trim_ascii(), |rest, _| {
        rest.trim_start_matches(|c: char| !c.is_ascii_whitespace())
            .trim_ascii_start()
    });
    if !prefix.is_empty() && !prefix.starts_with('/') {
        return fail_with_message(format!(
            "invalid path prefix {prefix:?}; it must start with /"
        ));
    }
    if prefix.contains(char::REPLACEMENT_CHARACTER) {
        return fail_with_message(format!("invalid path prefix {prefix:?}; it must be UTF-8"));
    }
    Ok(prefix.to_owned())
}

fn parse_control(line: &str, server_count: usize) -> io::Result<ControlCommand> {
    let server = |word: &&str| match word.parse() {
        Ok(id) if (1..=server_count).contains(&id) => Ok(id),
        _ => fail_with_message(format!(
            "unknown server {word:?}; expected 1 to {server_count}"
        )),
    };
    match &line.split_ascii_whitespace().collect::<Vec<_>>()[..] {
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
        ["expire", id] => parse_session(id).map(ControlCommand::Expire),
        ["disconnect", id] => parse_session(id).map(ControlCommand::Disconnect),
        ["cut-off", id] => parse_session(id).map(ControlCommand::CutOff),
        ["restore", id] => parse_session(id).map(ControlCommand::Restore),
        ["fail-at", id, request, fault, ..] => Ok(ControlCommand::FailAt(
            parse_session(id)?,
            FaultPoint::parse(request, fault)?,
            parse_prefix(line, 4)?,
        )),
        ["fired", id] => parse_session(id).map(ControlCommand::Fired),
        _ => fail_with_message(format!(
            "unknown command {:?}; expected one of {COMMAND_SYNTAX_HELP}",
            line.trim()
        )),
    }
}
