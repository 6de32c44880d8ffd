//! The process of one of a test's servers, from outside and, in [`run`], from inside.
//!
//! Invariant: it outlives neither its [`Member`] nor, if that is killed, the process that has it.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use tokio::net::TcpStream;

use super::fail;
use super::port::Port;
use crate::{four_letter_word, serve};

/// For a server to start or stop, and for an election, on a machine that is busy with other tests.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
#[group(skip)]
pub(crate) struct Arguments {
    /// The process with which this one ends.
    #[arg(long)]
    parent: u32,
    #[command(flatten)]
    serve: serve::Arguments,
}

pub(crate) fn run(arguments: &Arguments) -> ExitCode {
    if let Err(error) = set_parent_process_death_signal(Some(Signal::KILL)) {
        eprintln!("this server will stay if its parent is killed: {error}");
    }
    // No signal comes for a parent that has ended before.
    if std::os::unix::process::parent_id() != arguments.parent {
        return ExitCode::FAILURE;
    }
    serve::run(&arguments.serve)
}

/// What a server says of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Stopped,
    Silent,
    /// It serves nobody, or only readers.
    WithoutLeader,
    Following,
    /// A server alone does that, too.
    Leading,
}

pub(super) struct Member {
    pub(super) id: usize,
    client: Port,
    log: PathBuf,
    command: Command,
    process: Option<Child>,
}

impl Member {
    /// A server that is not started yet, with its `zoo.cfg` in `home`.
    pub(super) fn new(
        id: usize,
        home: PathBuf,
        client: Port,
        properties: &[String],
    ) -> io::Result<Self> {
        let log = home.join("server.log");
        let output = File::options().create(true).append(true).open(&log)?;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["test-member", "--parent", &std::process::id().to_string()])
            .args(properties.iter().map(|property| format!("-D{property}")))
            .arg(home.join("zoo.cfg"))
            // These are meant for another server of this user.
            .env_remove("JVMFLAGS")
            .env_remove("SERVER_JVMFLAGS")
            .env("ZOO_LOG_DIR", home)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output);
        Ok(Self {
            id,
            client,
            log,
            command,
            process: None,
        })
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.client.address
    }

    pub(super) fn log(&self) -> String {
        self.log.display().to_string()
    }

    /// Stops it first if it runs.
    pub(super) async fn start(&mut self) -> io::Result<()> {
        self.stop().await?;
        match self.command.spawn() {
            Ok(process) => self.process = Some(process),
            Err(error) => return fail(format!("{:?}: {error}", self.command.get_program())),
        }
        Ok(())
    }

    pub(super) async fn stop(&mut self) -> io::Result<()> {
        if let Some(process) = &mut self.process {
            kill_process(Pid::from_child(process), Signal::TERM)?;
            let begun = Instant::now();
            while process.try_wait()?.is_none() {
                pause(begun, || format!("server {} still runs", self.id)).await?;
            }
        }
        self.process = None;
        Ok(())
    }

    pub(super) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // Either fails only if it is gone already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Fails, once, if the server has ended without being told to.
    pub(super) async fn state(&mut self) -> io::Result<State> {
        let Some(process) = &mut self.process else {
            return Ok(State::Stopped);
        };
        if let Some(status) = process.try_wait()? {
            self.process = None;
            let why = self.last_error().unwrap_or_default();
            return fail(format!("server {} has ended ({status}) {why}", self.id));
        }
        let answer = self.srvr().await.unwrap_or_default();
        let mode = answer.lines().find_map(|line| line.strip_prefix("Mode: "));
        Ok(match mode {
            Some("leader" | "standalone") => State::Leading,
            Some("follower" | "observer") => State::Following,
            _ if answer.is_empty() => State::Silent,
            _ => State::WithoutLeader,
        })
    }

    async fn srvr(&self) -> io::Result<String> {
        let stream = TcpStream::connect(self.address()).await?;
        let mut answer = Vec::new();
        four_letter_word::talk(stream, "localhost", "srvr", None, &mut answer).await?;
        Ok(String::from_utf8_lossy(&answer).into_owned())
    }

    fn last_error(&self) -> Option<String> {
        let lines = BufReader::new(File::open(&self.log).ok()?).lines();
        let tells_why = |line: &String| line.contains("ERROR") && !line.contains("Exiting JVM");
        lines.map_while(Result::ok).filter(tells_why).last()
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Rests between two looks, longer the longer the wait has lasted. Fails when patience is over.
pub(super) async fn pause(begun: Instant, found: impl FnOnce() -> String) -> io::Result<()> {
    let waited = begun.elapsed();
    if PATIENCE < waited {
        return fail(format!("after {} s, {}", PATIENCE.as_secs(), found()));
    }
    tokio::time::sleep(waited / 16).await;
    Ok(())
}
