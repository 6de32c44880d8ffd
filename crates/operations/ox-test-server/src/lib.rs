//! `oxkeeper test-server`: runs servers for other programs' tests, controlled by commands on
//! standard input. The libraries in `crates/test-servers` are thin wrappers around this protocol
//! (`docs/getting-started/testing.md`).
//!
//! Invariants: startup and each command produce exactly one response, `ok [text]` or `error text`.
//! The process exits when its input closes or its parent dies, and leaves no servers or files
//! behind.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use rustix::process::{Pid, getppid, setsid};
use tokio::signal::unix::{SignalKind, signal};

mod channel;
mod command;
mod cut_off;
mod ensemble;
mod error;
mod fault_point;
mod fault_search;
mod fault_service;
mod member;
mod network;
mod next_session;
mod planned_fault;
mod port;
mod request_faults;
mod scratch_dir;
mod search_commands;
mod sessions;
mod settings;
mod trigger_file;

use command::Command;
use ensemble::TestEnsemble;
use fault_search::FaultSearch;
use settings::TestServerSettings;

pub use fault_service::FaultService;
pub use member::{TestMemberArgs, run_member};
pub use settings::TestServerArgs;

/// How often to check that the parent process is alive. Waiting for standard input to close is not
/// enough, because the parent's other children may keep it open.
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub fn run(arguments: &TestServerArgs) -> ExitCode {
    let parent = getppid();
    if !io::stdin().is_terminal() {
        // Start a new session, so that this process survives to clean up if the test's process
        // group is killed. This fails only for a group leader, which is not in the test's group
        // anyway.
        let _ = setsid();
    }
    // Use a single thread: `PR_SET_PDEATHSIG` kills a member when the thread that spawned it exits.
    let done = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .and_then(|runtime| runtime.block_on(run_until_shutdown(arguments, parent)));
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Standard output may itself be the cause of the error.
            let _ = write_response(Err(error));
            ExitCode::FAILURE
        }
    }
}

async fn run_until_shutdown(arguments: &TestServerArgs, parent: Option<Pid>) -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::select! {
        done = serve_commands(arguments) => done,
        () = wait_for_parent_exit(parent) => Ok(()),
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
        _ = hangup.recv() => Ok(()),
    }
}

/// Polls until the parent process exits. `PR_SET_PDEATHSIG` is not used because it fires when the
/// parent *thread* exits, and test runners start servers from short-lived threads.
async fn wait_for_parent_exit(parent: Option<Pid>) {
    while getppid() == parent {
        tokio::time::sleep(PARENT_CHECK_INTERVAL).await;
    }
}

async fn serve_commands(arguments: &TestServerArgs) -> io::Result<()> {
    let settings = TestServerSettings::new(arguments)?;
    let mut search = FaultSearch::new(&arguments.search)?;
    let mut ensemble = TestEnsemble::start(&settings).await?;
    write_response(Ok(ensemble.connect_string()))?;
    let mut commands = command::read_from_stdin(settings.servers);
    while let Some(command) = commands.recv().await {
        write_response(match command {
            Ok(Command::Control(command)) => ensemble.execute_command(command).await,
            Ok(Command::Search(command)) => {
                search_commands::execute(command, &mut search, &mut ensemble, &settings).await
            }
            Err(error) => Err(error),
        })?;
    }
    Ok(())
}

fn write_response(outcome: io::Result<String>) -> io::Result<()> {
    let line = match outcome {
        Ok(text) if text.is_empty() => "ok".to_owned(),
        Ok(text) => format!("ok {text}"),
        Err(error) => format!("error {error}"),
    };
    writeln!(io::stdout(), "{}", line.replace(['\n', '\r'], " "))
}
