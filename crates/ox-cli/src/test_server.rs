//! `oxkeeper test-server`: servers for the tests of other programs, driven by lines on standard
//! input. The libraries in `crates/test-servers` do nothing but write these lines (testing.md).
//!
//! Invariants: the start and each line get one answer, `ok [text]` or `error text`. Servers and folder
//! are gone when this process ends, and it ends with its input or with its parent.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use rustix::process::{Pid, getppid, setsid};
use tokio::signal::unix::{SignalKind, signal};

mod command;
mod ensemble;
mod folder;
pub(crate) mod member;
mod network;
mod port;
mod settings;

use ensemble::Ensemble;
use settings::Settings;

/// How long servers outlive a test whose children keep our input open.
const PARENT_CHECK: Duration = Duration::from_millis(100);

#[derive(clap::Args)]
#[command(after_help = format!("Commands, one in a line: {}.", command::KNOWN))]
pub(crate) struct Arguments {
    /// How many servers, from 1 to 9.
    #[arg(long, default_value_t = 1)]
    servers: usize,
    /// A Java system property, for example -Djute.maxbuffer=4194304.
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    properties: Vec<String>,
    /// A line of zoo.cfg, for example tickTime=100.
    #[arg(value_name = "KEY=VALUE")]
    lines: Vec<String>,
}

pub(crate) fn run(arguments: &Arguments) -> ExitCode {
    let parent = getppid();
    if !io::stdin().is_terminal() {
        // Whoever kills the test's whole process group must leave somebody to clean up. This fails
        // only for the leader of a group, which is not in the test's.
        let _ = setsid();
    }
    // One thread: the kernel ends a member with the thread that has started it.
    let done = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .and_then(|runtime| runtime.block_on(until_dismissed(arguments, parent)));
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The error may be that nobody reads any more.
            let _ = answer(Err(error));
            ExitCode::FAILURE
        }
    }
}

async fn until_dismissed(arguments: &Arguments, parent: Option<Pid>) -> io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::select! {
        done = obey(arguments) => done,
        () = orphaned(parent) => Ok(()),
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
        _ = hangup.recv() => Ok(()),
    }
}

/// The kernel's signal for this would come when the parent's *thread* ends, and test runners start
/// servers in threads that come and go.
async fn orphaned(parent: Option<Pid>) {
    while getppid() == parent {
        tokio::time::sleep(PARENT_CHECK).await;
    }
}

async fn obey(arguments: &Arguments) -> io::Result<()> {
    let settings = Settings::new(arguments)?;
    let mut ensemble = Ensemble::start(&settings).await?;
    answer(Ok(ensemble.connect_string()))?;
    let mut commands = command::from_input(settings.servers);
    while let Some(command) = commands.recv().await {
        answer(match command {
            Ok(command) => ensemble.perform(command).await,
            Err(error) => Err(error),
        })?;
    }
    Ok(())
}

fn answer(outcome: io::Result<String>) -> io::Result<()> {
    let line = match outcome {
        Ok(text) if text.is_empty() => "ok".to_owned(),
        Ok(text) => format!("ok {text}"),
        Err(error) => format!("error {error}"),
    };
    writeln!(io::stdout(), "{}", line.replace(['\n', '\r'], " "))
}

/// Every failure here ends as a line of text for the author of a test.
fn fail<T>(text: impl Into<String>) -> io::Result<T> {
    Err(io::Error::other(text.into()))
}
