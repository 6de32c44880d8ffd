//! The interactive read-eval-print loop.
//!
//! Lines are read on a separate thread, so that events can be printed while the prompt is waiting.

use std::io::{self, ErrorKind, IsTerminal};
use std::thread;
use std::time::Duration;

use ox_client::{Client, ManagedSession};
use rustyline::error::ReadlineError;
use rustyline::history::DefaultHistory;
use rustyline::{CompletionType, Config, Editor};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::command_file::{CommandFile, InputError, max_line_bytes};
use super::commands;
use super::completion::LineHelper;
use super::console::{Console, OutputMode};
use super::history_file::{self, HistoryFile};
use super::invocation::ShellInvocation;
use super::line::{MAX_WORDS, split_words};
use super::shell::Shell;

/// How long to wait for a connection before showing the first prompt. The wait is needed because
/// the prompt displays the connection state.
const INITIAL_CONNECT_WAIT: Duration = Duration::from_secs(1);

/// The length of the longest line that `history` lists and `redo` repeats.
const MAX_REMEMBERED_BYTES: usize = 16 << 20;

/// Runs commands until end of input or `quit`, and returns the exit code. In the scripting
/// modes, a script stops at the first failed command. In any mode, it fails if a line was refused.
pub(crate) async fn run(shell: &mut Shell, invocation: &ShellInvocation) -> u8 {
    let no_prompt = invocation.no_prompt;
    shell.console.print_banner("Welcome to ZooKeeper!");
    shell.console.print_banner(if no_prompt {
        "JLine support is disabled"
    } else {
        "JLine support is enabled"
    });
    // Ignore failures: each command waits for the connection itself.
    let _ = timeout(INITIAL_CONNECT_WAIT, shell.connected_client()).await;
    let max_line_bytes = max_line_bytes(invocation.max_buffer());
    let (requests, mut lines) = spawn_input_thread(shell.console.mode, max_line_bytes);
    let is_script = !io::stdin().is_terminal();
    let stop_on_failure = shell.console.is_scripting() && is_script;
    for number in 1_u64.. {
        if shell.quit_requested || (stop_on_failure && shell.exit_code != 0) {
            break;
        }
        shell.script_line = is_script.then_some(number);
        let client = shell
            .require_session()
            .ok()
            .and_then(ManagedSession::try_client);
        let prompt = if no_prompt {
            String::new()
        } else {
            shell.format_prompt()
        };
        let Some(line) =
            next_line(shell, &requests, &mut lines, ReadRequest { prompt, client }).await
        else {
            break;
        };
        let line = match line {
            Ok(line) => line,
            Err(InputError::Encoding) => {
                reject_encoding(shell);
                continue;
            }
            // The line may never end, so it is not skipped.
            Err(InputError::TooLong) => {
                shell.console.print_error(&format!(
                    "Line {number} of standard input is longer than {max_line_bytes} bytes, so it \
                     and the later lines were not run; for a larger value, raise -Djute.maxbuffer"
                ));
                return 1;
            }
            Err(InputError::TooManyWords) => {
                shell.console.print_error(&format!(
                    "Line {number} of standard input has more than {MAX_WORDS} words, so it and \
                     the later lines were not run; quote a value that contains spaces"
                ));
                return 1;
            }
            Err(InputError::Io(error)) => {
                let message = format!("Cannot read standard input: {error}");
                shell.console.print_error(&message);
                return 1;
            }
        };
        let words = split_words(&line);
        if !words.is_empty() {
            remember(shell, line);
            commands::run(shell, words).await;
        }
    }
    if shell.has_skipped_line {
        1
    } else {
        shell.exit_code
    }
}

/// Adds a line to the history. A huge one only gets its number, so that its memory is freed.
fn remember(shell: &mut Shell, line: String) {
    shell.history.push(if line.len() > MAX_REMEMBERED_BYTES {
        "(too long to keep)".to_owned()
    } else {
        line
    });
}

/// Fails a line that is not UTF-8. Its text is not printed, because it may contain a password.
fn reject_encoding(shell: &mut Shell) {
    shell.refuse_line(if shell.script_line.is_some() {
        "It is not valid UTF-8; convert the input to UTF-8"
    } else {
        "The line is not valid UTF-8, and was not run; set the terminal's encoding to UTF-8"
    });
    // A failed command has a number too, and `redo` refers to later commands by theirs.
    shell.history.push("(not valid UTF-8)".to_owned());
    shell.exit_code = 1;
}

type InputLine = Result<String, InputError>;

/// A request for the input thread to read one line.
struct ReadRequest {
    prompt: String,
    /// The connection used for path completion.
    client: Option<Client>,
}

async fn next_line(
    shell: &mut Shell,
    requests: &mpsc::UnboundedSender<ReadRequest>,
    lines: &mut mpsc::UnboundedReceiver<InputLine>,
    request: ReadRequest,
) -> Option<InputLine> {
    requests.send(request).ok()?;
    loop {
        // Print pending events before the output of the next command.
        tokio::select! {
            biased;
            event = shell.next_event() => {
                shell.on_event(event);
            }
            line = lines.recv() => return line,
        }
    }
}

/// Spawns the input thread, which reads one line per request and exits at end of input.
fn spawn_input_thread(
    mode: OutputMode,
    max_line_bytes: usize,
) -> (
    mpsc::UnboundedSender<ReadRequest>,
    mpsc::UnboundedReceiver<InputLine>,
) {
    let (requests, mut request_receiver) = mpsc::unbounded_channel::<ReadRequest>();
    let (sender, lines) = mpsc::unbounded_channel();
    let runtime = Handle::current();
    thread::spawn(move || {
        let mut read = line_reader(runtime, mode, max_line_bytes);
        while let Some(request) = request_receiver.blocking_recv() {
            let Some(line) = read(request) else { return };
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    (requests, lines)
}

type LineReader = Box<dyn FnMut(ReadRequest) -> Option<InputLine>>;

fn line_reader(runtime: Handle, mode: OutputMode, max_line_bytes: usize) -> LineReader {
    let config = Config::builder().completion_type(CompletionType::List);
    if io::stdin().is_terminal()
        && let Ok(config) = config.max_history_size(history_file::MAX_ENTRIES)
        && let Ok(mut editor) = Editor::<LineHelper, DefaultHistory>::with_config(config.build())
    {
        let (mut history_file, entries) = HistoryFile::open_default().unzip();
        // Failing to record a history entry is harmless.
        for entry in entries.into_iter().flatten() {
            let _ = editor.add_history_entry(entry);
        }
        return Box::new(move |request| {
            editor.set_helper(Some(LineHelper::new(request.client, runtime.clone())));
            let line = match editor.readline(&request.prompt) {
                // Ctrl-C discards a partly typed line, and otherwise exits.
                Err(ReadlineError::Interrupted)
                    if editor.helper().is_some_and(LineHelper::has_input) =>
                {
                    return Some(Ok(String::new()));
                }
                Err(ReadlineError::Interrupted | ReadlineError::Eof) => return None,
                Err(ReadlineError::Io(error)) if error.kind() == ErrorKind::InvalidData => {
                    return Some(Err(InputError::Encoding));
                }
                Err(error) => return Some(Err(InputError::Io(io::Error::other(error)))),
                Ok(line) => line,
            };
            if let (Ok(true), Some(file)) = (editor.add_history_entry(&line), &mut history_file) {
                file.append(&line);
            }
            Some(Ok(line))
        });
    }
    let console = Console::new(mode);
    let mut file = CommandFile::new(io::stdin().lock(), max_line_bytes);
    Box::new(move |request| {
        console.print_prompt(&request.prompt);
        file.next_line().transpose()
    })
}
