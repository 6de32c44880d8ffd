//! Manages one test server process. [`run_member`] is that process's entry point.
//!
//! Invariant: the process outlives neither its [`MemberProcess`] nor its parent process.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use ox_command::four_letter_word;
use ox_command::srvr::{Mode, SrvrResponse};
use ox_config::Launch;
use ox_platform::PortReservation;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::channel::{Channel, MemberRequest};
use crate::error::fail_with_message;
use crate::fault_service::FaultService;

/// The timeout for startup, shutdown and elections, generous enough for a heavily loaded machine.
const STATE_CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
#[group(skip)]
pub struct TestMemberArgs {
    /// Exit when this process exits
    #[arg(long)]
    parent: u32,
    /// The parent's temporary directory
    #[arg(long)]
    scratch_dir: PathBuf,
}

/// Runs one member of a test ensemble. `serve` runs the server with the given service.
pub fn run_member(
    arguments: &TestMemberArgs,
    serve: impl FnOnce(FaultService) -> ExitCode,
) -> ExitCode {
    if let Err(error) = ox_platform::current().kill_on_parent_exit() {
        eprintln!("cannot watch the parent process, so this server may outlive it: {error}");
    }
    // No signal is sent if the parent has already exited.
    if std::os::unix::process::parent_id() != arguments.parent {
        return ExitCode::FAILURE;
    }
    serve(FaultService::new(arguments.scratch_dir.clone()))
}

/// A server's state, as reported by `srvr`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemberState {
    Stopped,
    Paused,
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
            Self::Paused => "paused",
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
    process: Option<LiveProcess>,
}

struct LiveProcess {
    child: Child,
    channel: Channel,
    /// While the process is paused, the requests to send when it resumes.
    paused: Option<Vec<MemberRequest>>,
}

impl LiveProcess {
    fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }
}

impl MemberProcess {
    /// Creates a server without starting it. `home` is the directory that contains its `zoo.cfg`.
    pub(super) fn new(
        id: usize,
        scratch_dir: &Path,
        home: PathBuf,
        client: PortReservation,
        properties: &[String],
    ) -> io::Result<Self> {
        let log = home.join("server.log");
        let output = File::options().create(true).append(true).open(&log)?;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["test-member", "--parent", &std::process::id().to_string()])
            .arg("--scratch-dir")
            .arg(scratch_dir)
            .args(properties.iter().map(|property| format!("-D{property}")))
            .arg(home.join("zoo.cfg"))
            .env("ZOO_LOG_DIR", home)
            // Without `PR_SET_PDEATHSIG`, a paused server must run to notice that its parent has
            // died. The kernel resumes a process group when it becomes orphaned.
            .process_group(0)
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
        let (channel, stdin) = Channel::pair()?;
        let spawned = self.command.stdin(stdin).spawn();
        // Close this process's copy of the server's end, so that the server's exit is noticed.
        self.command.stdin(Stdio::null());
        match spawned {
            Ok(child) => {
                self.process = Some(LiveProcess {
                    child,
                    channel,
                    paused: None,
                })
            }
            Err(error) => {
                return fail_with_message(format!("{:?}: {error}", self.command.get_program()));
            }
        }
        Ok(())
    }

    pub(super) async fn stop(&mut self) -> io::Result<()> {
        if let Some(process) = &mut self.process {
            process.signal(Signal::TERM)?;
            if process.paused.take().is_some() {
                process.signal(Signal::CONT)?;
            }
            let started = Instant::now();
            while process.child.try_wait()?.is_none() {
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
            let _ = process.child.kill();
            let _ = process.child.wait();
        }
    }

    /// Sends SIGSTOP, and waits until all of the server's threads have stopped.
    pub(super) async fn pause(&mut self) -> io::Result<()> {
        let (id, started) = (self.id, Instant::now());
        let process = self.live_process()?;
        process.signal(Signal::STOP)?;
        process.paused.get_or_insert_default();
        let pid = Pid::from_child(&process.child);
        let events = WaitIdOptions::STOPPED | WaitIdOptions::EXITED;
        let options = events | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        while waitid(WaitId::Pid(pid), options)?.is_none() {
            sleep_before_next_poll(started, || format!("server {id} is still running")).await?;
        }
        // This reports an unexpected exit.
        self.query_state().await.map(drop)
    }

    pub(super) async fn resume(&mut self) -> io::Result<()> {
        let process = self.live_process()?;
        process.signal(Signal::CONT)?;
        for request in process.paused.take().unwrap_or_default() {
            self.call(request).await?;
        }
        Ok(())
    }

    pub(super) fn is_paused(&self) -> bool {
        (self.process.as_ref()).is_some_and(|process| process.paused.is_some())
    }

    /// Returns whether the server is neither stopped nor paused.
    pub(super) fn is_running(&self) -> bool {
        self.process.is_some() && !self.is_paused()
    }

    pub(super) fn defer_if_paused(&mut self, request: MemberRequest) {
        if let Some(process) = &mut self.process
            && let Some(deferred) = &mut process.paused
        {
            deferred.push(request);
        }
    }

    pub(super) async fn call(&mut self, request: MemberRequest) -> io::Result<Value> {
        let id = self.id;
        if self.is_paused() {
            return fail_with_message(format!("server {id} is paused; resume it first"));
        }
        let response = self.live_process()?.channel.call(request);
        match timeout(STATE_CHANGE_TIMEOUT, response).await {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(error)) => fail_with_message(format!("server {id}: {error}")),
            Err(_) => fail_with_message(format!(
                "timed out after {} s: server {id} is unresponsive",
                STATE_CHANGE_TIMEOUT.as_secs()
            )),
        }
    }

    fn live_process(&mut self) -> io::Result<&mut LiveProcess> {
        match &mut self.process {
            Some(process) => Ok(process),
            None => fail_with_message(format!("server {} is stopped; restart it first", self.id)),
        }
    }

    /// Queries the server's state. If the process has exited unexpectedly, the first call after the
    /// exit returns an error.
    pub(super) async fn query_state(&mut self) -> io::Result<MemberState> {
        let Some(process) = &mut self.process else {
            return Ok(MemberState::Stopped);
        };
        if let Some(status) = process.child.try_wait()? {
            self.process = None;
            let why = self.last_error().unwrap_or_default();
            return fail_with_message(format!(
                "server {} exited unexpectedly ({status}) {why}",
                self.id
            ));
        }
        if self.is_paused() {
            return Ok(MemberState::Paused);
        }
        let response = self.query_srvr().await.unwrap_or_default();
        Ok(match SrvrResponse::parse(&response).mode {
            Some(Mode::Leader | Mode::Standalone) => MemberState::Leading,
            Some(Mode::Follower | Mode::Observer) => MemberState::Following,
            _ if response.is_empty() => MemberState::Unresponsive,
            // With `leaderServes=no`, the leader's response has no mode.
            _ => match self.call(MemberRequest::IsLeader).await {
                Ok(Value::Bool(true)) => MemberState::Leading,
                Ok(_) => MemberState::WithoutLeader,
                Err(_) => MemberState::Unresponsive,
            },
        })
    }

    async fn query_srvr(&self) -> io::Result<String> {
        let stream = TcpStream::connect(self.client_address()).await?;
        let mut response = Vec::new();
        four_letter_word::send_on_stream(stream, "localhost", "srvr", None, &mut response).await?;
        Ok(String::from_utf8_lossy(&response).into_owned())
    }

    fn last_error(&self) -> Option<String> {
        let lines = BufReader::new(File::open(&self.log).ok()?).split(b'\n');
        let lines = lines.map_while(|line| Some(String::from_utf8_lossy(&line.ok()?).into_owned()));
        let tells_why = |line: &String| line.contains("ERROR") && !line.contains("Exiting JVM");
        lines.filter(tells_why).last()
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
