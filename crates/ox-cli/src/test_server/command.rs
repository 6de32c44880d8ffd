//! The lines that a test sends.
//!
//! Invariant: each line, however long and whatever its bytes, yields one command or one error, and a
//! command names only servers that exist.

use std::collections::BTreeSet;
use std::io::{self, BufRead, Read};

use tokio::sync::mpsc;

use super::fail;

pub(super) const KNOWN: &str = "stop N, kill N, restart N, log N, partition N..., heal, leader";

/// Far more than any command has.
const LONGEST: usize = 256;

/// Servers are counted from 1, as in `myid`.
pub(super) enum Command {
    Stop(usize),
    Kill(usize),
    Restart(usize),
    /// Where a server's log is.
    Log(usize),
    /// These servers reach only each other. With none, all reach all.
    Partition(BTreeSet<usize>),
    Leader,
}

/// The commands on standard input. The channel closes when that ends.
pub(super) fn from_input(servers: usize) -> mpsc::Receiver<io::Result<Command>> {
    let (sender, commands) = mpsc::channel(1);
    // Nobody joins it: a read from standard input cannot be cancelled.
    std::thread::spawn(move || -> io::Result<()> {
        let mut input = io::stdin().lock();
        loop {
            let mut line = Vec::new();
            let mut limited = input.by_ref().take(LONGEST as u64);
            let command = match limited.read_until(b'\n', &mut line)? {
                0 => return Ok(()),
                LONGEST if !line.ends_with(b"\n") => {
                    input.skip_until(b'\n')?;
                    fail(format!("a line has at most {LONGEST} bytes"))
                }
                _ => parse(&String::from_utf8_lossy(&line), servers),
            };
            if sender.blocking_send(command).is_err() {
                return Ok(());
            }
        }
    });
    commands
}

fn parse(line: &str, servers: usize) -> io::Result<Command> {
    let server = |word: &&str| match word.parse() {
        Ok(id) if (1..=servers).contains(&id) => Ok(id),
        _ => fail(format!("there is no server {word:?}, only 1 to {servers}")),
    };
    match &line.split_whitespace().collect::<Vec<_>>()[..] {
        ["stop", id] => server(id).map(Command::Stop),
        ["kill", id] => server(id).map(Command::Kill),
        ["restart", id] => server(id).map(Command::Restart),
        ["log", id] => server(id).map(Command::Log),
        ["partition", ids @ ..] => {
            let side: BTreeSet<_> = ids.iter().map(server).collect::<io::Result<_>>()?;
            if side.is_empty() || side.len() == servers {
                return fail("a partition needs a server on each side: name those of one side");
            }
            Ok(Command::Partition(side))
        }
        ["heal"] => Ok(Command::Partition(BTreeSet::new())),
        ["leader"] => Ok(Command::Leader),
        _ => fail(format!("{:?} is none of {KNOWN}", line.trim())),
    }
}
