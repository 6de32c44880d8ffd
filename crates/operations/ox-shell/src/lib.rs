//! `oxkeeper shell`, a replacement for zkCli with the same commands, output and exit codes.
//!
//! Results go to stdout. `Created ..` lines, errors, usage and warnings go to stderr, and scripts
//! rely on this. There are few intentional differences. Where zkCli exits with a stack trace, for
//! example on a malformed version, this shell prints a one-line error with the same exit code, and
//! an interactive session continues. TLS and authentication failures are printed to stderr instead
//! of a log. Control characters are escaped on a terminal, and words that a write drops are reported.
//!
//! The `--quiet` and `--json` modes and the commands `cp`, `du`, `find` and `tree` are extensions.
//! They report every failure on stderr and in the exit code, even where zkCli does not.
//!
//! Source: `org.apache.zookeeper.ZooKeeperMain`; operations.md 10.

mod command_file;
mod commands;
mod completion;
mod console;
mod error;
mod format;
mod history_file;
mod interactive;
mod invocation;
mod json;
mod line;
mod paths;
mod shell;
mod walk;

use std::process::ExitCode;

use ox_command::access::TargetKind;
use tokio::runtime;

use console::{Console, OutputMode};
use invocation::{ShellCredentials, ShellInvocation};
use shell::Shell;

const USAGE: &str = "oxkeeper shell [OPTIONS] [COMMAND [ARGS]...]";

const SERVER_HINT: &str = "To name the server, use -server with one dash: oxkeeper shell -server HOST:PORT|ZOO.CFG COMMAND";

const OPTIONS_HELP: &str = "\
Options:
  -server <HOSTS>               Connect string, host:port,...[/chroot], or a zoo.cfg
                                [default: OXKEEPER_TARGET, or localhost:2181]
  -timeout <MS>                 Session timeout in milliseconds [default: 30000]
  -r                            Allow connecting to a read-only server
  -waitforconnection            Wait up to the session timeout for a connection
  -client-configuration <FILE>  Read client properties, such as TLS settings, from a file
  -D<NAME>=<VALUE>              Set a client property, as in CLIENT_JVMFLAGS
      --digest-auth-file <FILE> Authenticate with each user:password line in a file
      --cacert <FILE>           Connect with TLS, and trust the CA certificates in a PEM file
      --cert <FILE>             Connect with TLS, and present the certificate in a PEM file
      --key <FILE>              The private key of --cert, if it is in a separate PEM file
  -q, --quiet                   Print only results, without banners or prompts
      --no-prompt               Print no prompts, like Kafka's zookeeper-shell
      --json                    Print results and errors as JSON, one object per line
  -h, --help                    Print help";

/// The arguments of `oxkeeper shell`. zkCli's long options start with a single dash, so clap passes
/// them through unparsed.
#[derive(clap::Args)]
#[command(disable_help_flag = true, override_usage = USAGE, after_help = OPTIONS_HELP)]
pub struct ShellArgs {
    /// The zkCli command to run. Without one, the shell is interactive.
    #[arg(
        value_name = "COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    words: Vec<String>,
}

fn format_help() -> String {
    format!(
        "Run a zkCli command, or start an interactive shell if none is given\n\n\
         Usage: {USAGE}\n\n{OPTIONS_HELP}\n\nCommands:{}\n\n{}",
        commands::format_synopses("  "),
        commands::format_extension_help()
    )
}

/// Returns whether `name` is a command of the shell.
pub fn is_command(name: &str) -> bool {
    commands::command_names().any(|command| command == name)
}

/// Runs the shell and returns its exit code.
pub fn run(arguments: ShellArgs) -> ExitCode {
    let mut console = Console::new(OutputMode::ZkCli);
    let mut invocation = match ShellInvocation::parse(arguments.words) {
        Ok(invocation) => invocation,
        Err(error) => {
            console.print_error(&error.text);
            return ExitCode::from(error.exit_code);
        }
    };
    if invocation.help {
        console.print_line(&format_help());
        return ExitCode::SUCCESS;
    }
    console.mode = invocation.output_mode;
    let credentials = match invocation.load_credentials() {
        Ok(credentials) => {
            for warning in &credentials.warnings {
                console.print_warning(warning);
            }
            credentials
        }
        Err(error) => {
            // zkCli prints this line before it loads the configuration.
            console.print_banner(&format!("Connecting to {}", invocation.servers));
            console.print_error(&error.text);
            return ExitCode::from(error.exit_code);
        }
    };
    if let Some(option) = &invocation.unknown_option {
        console.print_warning(&format!("Ignoring the unknown option {option}; see --help"));
    }
    match runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => ExitCode::from(runtime.block_on(run_session(invocation, credentials))),
        Err(error) => {
            console.print_error(&format!("Cannot start the async runtime: {error}"));
            ExitCode::FAILURE
        }
    }
}

async fn run_session(invocation: ShellInvocation, credentials: ShellCredentials) -> u8 {
    let mut shell = Shell::new(&invocation, credentials);
    if invocation.wait_for_connection
        && let Err(error) = shell.wait_for_connection(invocation.timeout).await
    {
        shell.console.print_command_error(&error);
        return 1;
    }
    let exit_code = match invocation.command {
        Some(words) => {
            let has_server_option = invocation
                .unknown_option
                .is_some_and(|option| option.starts_with("--server"));
            let is_server =
                |word: &String| !is_command(word) && TargetKind::of(word) != TargetKind::Files;
            let needs_hint = has_server_option || words.first().is_some_and(is_server);
            commands::run(&mut shell, words).await;
            if needs_hint {
                shell.console.print_warning(SERVER_HINT);
            }
            shell.exit_code
        }
        None => interactive::run(&mut shell, &invocation).await,
    };
    shell.release_session().await;
    exit_code
}
