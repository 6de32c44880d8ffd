//! Builds and controls the programs in `drivers/degraded`. Each runs all sessions of one library.
//!
//! | Command | Effect |
//! | --- | --- |
//! | `open ID TIMEOUT_MS SERVERS` | Connects to the first server, creates the ephemeral `/sessions/ID`, and locks `/locks/ID` |
//! | `touch ID` | Restarts the ping interval with a read |
//! | `watch ID PATH` | Adds a recursive watch (Curator only) |
//!
//! A program prints `@ UNIX_MS ID EVENT` for each [`Event`].

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::{Duration, SystemTime};

use compat_tests::programs::{
    ClientProgram, assert_succeeds, command_with_timeout, driver_source_path, go_build_command,
    java_command, kazoo_command,
};
use compat_tests::suite::SkipReason;
use compat_tests::{cache, jvm};

use super::history::Event;

const RUN_TIMEOUT: Duration = Duration::from_secs(900);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Library {
    Curator,
    Kazoo,
    Go,
}

impl Library {
    pub(super) const ALL: [Self; 3] = [Self::Curator, Self::Kazoo, Self::Go];

    fn build(self) -> Result<Command, SkipReason> {
        match self {
            Self::Curator => {
                // The reference client comes first, so that the CDS archive applies.
                let jars = [
                    cache::reference_class_path()?,
                    cache::client_jars("curator-5.9.0")?,
                ]
                .join(":");
                let source = driver_source_path("degraded/Holders.java");
                let classes = jvm::compile_once(&["--release", "11", "-cp", &jars], &[source])?;
                let class_path = format!("{jars}:{}", classes.display());
                Ok(java_command(RUN_TIMEOUT, &class_path, "Holders"))
            }
            Self::Kazoo => kazoo_command(RUN_TIMEOUT, "../degraded/holders.py"),
            Self::Go => {
                let mut go = go_build_command()?;
                let sources = ["degraded/holders.go", "go/go.sum"].map(driver_source_path);
                let texts = sources
                    .each_ref()
                    .map(|path| fs::read(path).expect("read the file"));
                let dir = jvm::build_fixture_once("go-holders", texts, |dir| {
                    assert_succeeds(go.arg(dir.join("holders")).arg(&sources[0]));
                });
                Ok(command_with_timeout(RUN_TIMEOUT, dir.join("holders")))
            }
        }
    }
}

pub(super) struct Drivers(BTreeMap<Library, (ClientProgram, Receiver<String>)>);

impl Drivers {
    pub(super) fn start() -> Result<Self, SkipReason> {
        let start = |library: Library| Ok((library, ClientProgram::start(&mut library.build()?)));
        let programs = Library::ALL.into_iter().map(start);
        programs.collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn send(&mut self, library: Library, command: &str) {
        let (program, _) = self.0.get_mut(&library).expect("every library runs");
        program.send_line(command);
    }

    /// Returns the new events with their holders' IDs. Panics if a program has exited.
    pub(super) fn take_events(&mut self) -> Vec<(usize, SystemTime, Event)> {
        let mut events = Vec::new();
        for (library, (_, lines)) in &self.0 {
            loop {
                match lines.try_recv() {
                    Ok(line) => events.extend(line.strip_prefix("@ ").map(|fields| {
                        parse_event(fields).unwrap_or_else(|| panic!("{library:?} printed {line}"))
                    })),
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => panic!("the {library:?} driver has exited"),
                }
            }
        }
        events
    }
}

fn parse_event(line: &str) -> Option<(usize, SystemTime, Event)> {
    let mut fields = line.split(' ');
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(fields.next()?.parse().ok()?);
    let id = fields.next()?.parse().ok()?;
    let event = match fields.next()? {
        "connected" => Event::Connected,
        "disconnected" => Event::Disconnected,
        "acquired" => Event::Acquired,
        "lost" => Event::Lost,
        "ended" => Event::Ended,
        _ => return None,
    };
    Some((id, time, event))
}
