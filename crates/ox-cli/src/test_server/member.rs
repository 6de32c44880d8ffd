//! Manages one test server process. [`run`] is that process's entry point.
//!
//! Invariant: the process outlives neither its [`MemberProcess`] nor its parent process.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use ox_config::Launch;
use ox_platform::PortReservation;
use rustix::process::{Pid, Signal, kill_process};
use tokio::net::TcpStream;

use super::error::fail_with_message;
use crate::{four_letter_word, serve};

/// The timeout for startup, shutdown and elections, generous enough for a heavily loaded machine.
const STATE_CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
#[group(skip)]
pub(crate) struct TestMemberArgs {
    /// Exit when this process exits
    #[arg(long)]
    parent: u32,
    #[command(flatten)]
    serve: serve::ServeArgs,
}

pub(crate) fn run(arguments: &TestMemberArgs) -> ExitCode {
    if let Err(error) = ox_platform::current().kill_on_parent_exit() {
        eprintln!("cannot watch the parent process, so this server may outlive it: {error}");
    }
    // No signal is sent if the parent has already exited.
    if std::os::unix::process::parent_id() != arguments.parent {
        return ExitCode::FAILURE;
    }
    serve::run(&arguments.serve)
}

/// A server's state, as reported by `srvr`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemberState {
    Stopped,
    Unresponsive,
    /// Not serving, or serving in read-only mode.
    WithoutLeader,
    Following,
    /// The leader, or a standalone server.
    Leading,
}

impl std::fmt::Display for MemberState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Stopped => "stopped",
            Self::Unresponsive => "unresponsive",
            Self::WithoutLeader => "without a leader",
            Self::Following => "following",
            Self::Leading => "leading",
        })
    }
}

pub(super) struct MemberProcess {
    pub(super) id: usize,
    client: PortReservation,
    log: PathBuf,
    command: Command,
    process: Option<Child>,
}

impl MemberProcess {
    /// Creates a server without starting it. `home` is the directory that contains its `zoo.cfg`.
    pub(super) fn new(
        id: usize,
        home: PathBuf,
        client: PortReservation,
        properties: &[String],
    ) -> io::Result<Self> {
        let log = home.join("server.log");
        let output = File::options().create(true).append(true).open(&log)?;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["test-member", "--parent", &std::process::id().to_string()])
            .args(properties.iter().map(|property| format!("-D{property}")))
            .arg(home.join("zoo.cfg"))
            .env("ZOO_LOG_DIR", home)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output);
        // Do not inherit flags that are meant for the user's other servers.
        for name in Launch::option_variables().chain(["JVMFLAGS", "SERVER_JVMFLAGS"]) {
            command.env_remove(name);
        }
        Ok(Self {
            id,
            client,
            log,
            command,
            process: None,
        })
    }

    pub(super) fn client_address(&self) -> SocketAddr {
        self.client.address
    }

    pub(super) fn log_path(&self) -> String {
        self.log.display().to_string()
    }

    /// Starts the server, stopping it first if it is running.
    pub(super) async fn start(&mut self) -> io::Result<()> {
        self.stop().await?;
        match self.command.spawn() {
            Ok(process) => self.process = Some(process),
            Err(error) => {
                return fail_with_message(format!("{:?}: {error}", self.command.get_program()));
            }
        }
        Ok(())
    }

    pub(super) async fn stop(&mut self) -> io::Result<()> {
        if let Some(process) = &mut self.process {
            kill_process(Pid::from_child(process), Signal::TERM)?;
            let started = Instant::now();
            while process.try_wait()?.is_none() {
                sleep_before_next_poll(started, || format!("server {} is still running", self.id))
                    .await?;
            }
        }
        self.process = None;
        Ok(())
    }

    pub(super) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // These fail only if the process has already exited.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Queries the server's state. If the process has exited unexpectedly, the first call after the
    /// exit returns an error.
    pub(super) async fn query_state(&mut self) -> io::Result<MemberState> {
        let Some(process) = &mut self.process else {
            return Ok(MemberState::Stopped);
        };
        if let Some(status) = process.try_wait()? {
            self.process = None;
            let why = self.last_error().unwrap_or_default();
            return fail_with_message(format!(
                "server {} exited unexpectedly ({status}) {why}",
                self.id
            ));
        }
        let response = self.query_srvr().await.unwrap_or_default();
        let mode = response
            .lines()
            .find_map(|line| line.strip_prefix("Mode: "));
        Ok(match mode {
            Some("leader" | "standalone") => MemberState::Leading,
            Some("follower" | "observer") => MemberState::Following,
            _ if response.is_empty() => MemberState::Unresponsive,
            _ => MemberState::WithoutLeader,
        })
    }

    async fn query_srvr(&self) -> io::Result<String> {
        let stream = TcpStream::connect(self.client_address()).await?;
        let mut response = Vec::new();
        four_letter_word::send_on_stream(stream, "localhost", "srvr", None, &mut response).await?;
        Ok(String::from_utf8_lossy(&response).into_owned())
    }

    fn last_error(&self) -> Option<String> {
        let lines = BufReader::new(File::open(&self.log).ok()?).lines();
        let tells_why = |line: &String| line.contains("ERROR") && !line.contains("Exiting JVM");
        lines.map_while(Result::ok).filter(tells_why).last()
    }
}

impl Drop for MemberProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Sleeps before the next poll. The delay increases with the time elapsed since `started`. Fails if
/// the timeout has expired.
pub(super) async fn sleep_before_next_poll(
    started: Instant,
    describe_state: impl FnOnce() -> String,
) -> io::Result<()> {
    let waited = started.elapsed();
    if STATE_CHANGE_TIMEOUT < waited {
        return fail_with_message(format!(
            "timed out after {} s: {}",
            STATE_CHANGE_TIMEOUT.as_secs(),
            describe_state()
        ));
    }
    tokio::time::sleep(waited / 16).await;
    Ok(())
}
