//! Golden-file tests of the shell against zkCli: the same commands on a fresh server must produce
//! the same stdout, stderr and exit code.
//!
//! `fixtures/shell/*.txt` were recorded with the shell and server of Apache ZooKeeper 3.9.5.
//! `OX_SERVER=apache` verifies them against Apache; adding `OX_REWRITE=1` regenerates them.
//!
//! A case starts with a command (`$`) or typed lines (`<`), followed by stdout (`|`), stderr (`!`)
//! and the exit code (`=`). `~` marks an intentional difference, for which only the exit code is
//! compared. Dates, zxids, addresses and the version are masked. The connection event is omitted,
//! because it depends on thread timing. `<dir>` stands for the test's temporary directory.

mod shell_extensions;

use std::fmt::Write as _;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

use compat_tests::cache;
use compat_tests::output::{Capture as _, CommandOutput};
use compat_tests::server::{Server, ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "commands_run_once" => check_golden_file("once.txt"),
        "commands_typed" => check_golden_file("typed.txt"),
        session_survives_a_server_crash,
        shell_extensions::quiet_mode_prints_only_values,
        shell_extensions::line_that_is_not_utf8_is_a_failed_command,
        shell_extensions::command_file_is_read_as_editors_save_it,
        shell_extensions::oversized_line_is_refused,
        shell_extensions::surplus_words_are_reported,
        shell_extensions::set_acl_drops_only_words_that_are_not_acl_entries,
        shell_extensions::script_with_a_refused_line_continues_and_fails,
        shell_extensions::session_without_ephemerals_is_closed,
        shell_extensions::exit_does_not_wait_for_a_hung_server,
        shell_extensions::terminal_lists_completions_and_keeps_typos_short,
        shell_extensions::json_mode_prints_only_json,
        shell_extensions::walks_report_unreadable_subtrees,
        shell_extensions::walks_handle_interruptions,
        shell_extensions::deep_tree_is_copied_and_deleted,
        shell_extensions::deleteall_handles_long_names_and_concurrent_deletes,
        shell_extensions::deleteall_continues_after_a_server_restart,
        shell_extensions::cp_copies_data_and_refuses_unsafe_targets,
        shell_extensions::cp_preserves_acls,
        shell_extensions::cp_keeps_sequence_counters,
        shell_extensions::history_is_kept_without_credentials,
        shell_extensions::control_characters_are_escaped_on_a_terminal,
    ]
}

/// The input to the ZooKeeper shell: either a single command passed as arguments, or lines sent to
/// standard input.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ShellInput {
    Once(String),
    Typed(Vec<String>),
}

/// The lines that a case prints, without their run-specific parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Transcript {
    out: Vec<String>,
    err: Vec<String>,
    code: Option<i32>,
}

#[derive(Clone, Debug)]
struct GoldenCase {
    /// The comment lines that precede this entry in the expected-output file. They are preserved
    /// when the file is regenerated.
    remarks: Vec<String>,
    input: ShellInput,
    /// The reason why Oxkeeper's output differs from that of zkCli, if it does.
    difference: Option<String>,
    printed: Transcript,
}

fn check_golden_file(file: &str) -> Result<(), SkipReason> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("fixtures/shell")
        .join(file);
    let mut cases = parse(&fs::read_to_string(&path).expect("the golden file is there"));
    let home = tempfile::tempdir().expect("create a temporary directory");
    let kind = ServerKind::under_test();
    let server = ServerSetup::new(kind, home.path())
        .with_property("zookeeper.extendedTypesEnabled", "true")
        .with_property("zookeeper.enforceQuota", "true")
        .start()?;
    let rewrite = kind == ServerKind::reference() && std::env::var_os("OX_REWRITE").is_some();
    let mut wrong = String::new();
    for case in &mut cases {
        let printed = run(kind, &server, home.path(), &case.input)?;
        if rewrite {
            case.printed = printed;
        } else if !outputs_match(kind, case, &printed) {
            let _ = writeln!(
                wrong,
                "{:?}\n  expected {:#?}\n  got {printed:#?}",
                case.input, case.printed
            );
        }
    }
    if rewrite {
        fs::write(&path, format_golden_file(&cases)).expect("the golden file can be written");
    }
    assert!(!cases.is_empty(), "no cases in {}", path.display());
    assert!(wrong.is_empty(), "{wrong}");
    Ok(())
}

/// Checks that the shell keeps its session, ephemeral znodes and watches across a server crash.
fn session_survives_a_server_crash() -> Result<(), SkipReason> {
    let kind = ServerKind::under_test();
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(kind, home.path());
    let server = setup.start()?;
    let (address, port) = (server.connect_string(), server.address().port());
    let mut args = shell_command_line(kind, home.path())?;
    args.extend(["-server".into(), address]);
    let mut child = Command::new(&args[0])
        .args(&args[1..])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap_or_else(|error| panic!("cannot start {}: {error}", args[0]));
    let mut stdin = child.stdin.take().expect("the stream is piped");
    let stdout = child.stdout.take().expect("the stream is piped");
    let mut lines = BufReader::new(stdout).lines();
    let mut type_in = |text: &str| {
        stdin
            .write_all(text.as_bytes())
            .expect("write to the stream")
    };
    let mut until = |end: &str| {
        lines
            .by_ref()
            .map(|line| line.expect("text"))
            .find(|line| line.ends_with(end))
            .unwrap_or_else(|| panic!("the shell exited before printing {end}"))
    };
    type_in("create -e /x first\nget -w /x\n");
    until("first");
    server.kill();
    until("state:Disconnected type:None path:null zxid: -1");
    let again = setup
        .with_config("clientPort", &port.to_string())
        .with_config("clientPortAddress", "127.0.0.1");
    let server = again.start().expect("restart the server");
    until("state:SyncConnected type:None path:null zxid: -1");
    type_in("getEphemerals\n");
    until("[/x]");
    let zxid = server.last_zxid() + 1;
    type_in("set /x second\n");
    until(&format!(
        "WatchedEvent state:SyncConnected type:NodeDataChanged path:/x zxid: {zxid}"
    ));
    type_in("quit\n");
    assert!(child.wait().expect("wait for the child process").success());
    Ok(())
}

fn outputs_match(kind: ServerKind, case: &GoldenCase, output: &Transcript) -> bool {
    match (kind, &case.difference) {
        (ServerKind::Oxkeeper, Some(_)) => {
            output.code == case.printed.code && !output.err.is_empty()
        }
        _ => *output == case.printed,
    }
}

fn run(
    kind: ServerKind,
    server: &Server,
    work_dir: &Path,
    input: &ShellInput,
) -> Result<Transcript, SkipReason> {
    let mut args = shell_command_line(kind, work_dir)?;
    args.extend(["-server".into(), server.connect_string()]);
    if let ShellInput::Once(line) = input {
        let expand = |word: String| word.replace("<dir>", &work_dir.to_string_lossy());
        args.extend(split_arguments(line).into_iter().map(expand));
    }
    let mut child = Command::new(&args[0])
        .args(&args[1..])
        .env("TZ", "UTC")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("cannot start {}: {error}", args[0]));
    let mut stdin = child.stdin.take().expect("the stream is piped");
    if let ShellInput::Typed(lines) = input {
        // An early exit shows up in the output comparison.
        let _ = stdin.write_all((lines.join("\n") + "\n").as_bytes());
    }
    drop(stdin);
    let output = child.capture();
    Ok(masked_output(&output, server, work_dir, input))
}

/// Returns the command that starts the shell.
fn shell_command_line(kind: ServerKind, work_dir: &Path) -> Result<Vec<String>, SkipReason> {
    match kind {
        ServerKind::Oxkeeper => Ok(vec![
            oxkeeper_binary().display().to_string(),
            "shell".into(),
        ]),
        ServerKind::Apache(_) => {
            let quiet = work_dir.join("quiet.xml");
            fs::write(&quiet, "<configuration/>").expect("write the file");
            zkcli_command_line(&quiet)
        }
    }
}

fn zkcli_command_line(logback_config: &Path) -> Result<Vec<String>, SkipReason> {
    let mut args: Vec<String> = [
        "java",
        "-Xmx64m",
        "-XX:+UseSerialGC",
        "-XX:TieredStopAtLevel=1",
        "-Dfile.encoding=UTF-8",
    ]
    .map(str::to_owned)
    .into();
    // A configuration without appenders: no log lines between the responses.
    let logback = logback_config.display();
    args.push(format!("-Dlogback.configurationFile={logback}"));
    args.extend(["-cp".into(), cache::reference_class_path()?]);
    args.push("org.apache.zookeeper.ZooKeeperMain".into());
    Ok(args)
}

/// Returns the output with run-specific parts masked.
fn masked_output(
    output: &CommandOutput,
    server: &Server,
    work_dir: &Path,
    input: &ShellInput,
) -> Transcript {
    let text = |printed: &str| {
        printed
            .replace(&server.connect_string(), "<server>")
            .replace(&*work_dir.to_string_lossy(), "<dir>")
    };
    let mut out = text(&output.stdout);
    match input {
        ShellInput::Once(_) => {
            out = out
                .replacen("Connecting to <server>\n", "", 1)
                .replacen(CONNECTED_EVENT, "", 1);
        }
        ShellInput::Typed(_) => out = normalize_reconnection(&out),
    }
    Transcript {
        out: out.lines().map(mask_volatile_values).collect(),
        err: text(&output.stderr)
            .lines()
            // Ignore warnings from zkCli's line editor.
            .filter(|line| !line.contains("org.jline") && !line.starts_with("WARNING: "))
            // Ignore stack traces.
            .filter(|line| !line.starts_with("\tat "))
            .map(mask_volatile_values)
            .collect(),
        code: output.code(),
    }
}

const CONNECTED_EVENT: &str =
    "\nWATCHER::\n\nWatchedEvent state:SyncConnected type:None path:null zxid: -1\n";

/// Rewrites the output after `close` and `connect` as if the session had connected before the next
/// prompt. Both shells connect in the background, so the prompt and the event appear in any order.
fn normalize_reconnection(out: &str) -> String {
    let closed_prompt = out.rfind("(CLOSED) ");
    let prompt_end = closed_prompt.and_then(|at| Some(at + out[at..].find("] ")? + "] ".len()));
    let (before, after) = out.split_at(prompt_end.unwrap_or(out.len()));
    if !after.contains(CONNECTED_EVENT) {
        return out.to_owned();
    }
    let after = after
        .replacen(CONNECTED_EVENT, "", 1)
        .replace("(CONNECTING)", "(CONNECTED)");
    format!("{before}{CONNECTED_EVENT}{after}")
}

fn mask_volatile_values(line: &str) -> String {
    for field in ["cZxid = ", "mZxid = ", "pZxid = ", "ctime = ", "mtime = "] {
        if line.starts_with(field) && !line.ends_with("= 0x0") && !line.ends_with(" 1970") {
            return format!("{field}<volatile>");
        }
    }
    for field in ["ZooKeeper CLI version: ", "ephemeralOwner = 0x1"] {
        if line.starts_with(field) {
            return format!("{field}<volatile>");
        }
    }
    match line.rsplit_once(" zxid: ") {
        Some((event, zxid)) if zxid != "-1" => format!("{event} zxid: <volatile>"),
        _ => line.to_owned(),
    }
}

/// Splits at whitespace, keeping quoted strings together.
fn split_arguments(line: &str) -> Vec<String> {
    let mut args = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let (word, next) = match first {
            '"' | '\'' => rest[1..]
                .split_once(first)
                .expect("quotes in golden files are balanced"),
            _ => rest.split_once(' ').unwrap_or((rest, "")),
        };
        args.push(word.to_owned());
        rest = next.trim_start();
    }
    args
}

fn parse(text: &str) -> Vec<GoldenCase> {
    let mut cases: Vec<GoldenCase> = Vec::new();
    let mut remarks = Vec::new();
    for line in text.lines() {
        let (mark, rest) = line.split_at(line.len().min(1));
        let rest = rest.strip_prefix(' ').unwrap_or(rest).to_owned();
        if mark == "<"
            && remarks.is_empty()
            && let Some(GoldenCase {
                input: ShellInput::Typed(lines),
                printed: Transcript { code: None, .. },
                ..
            }) = cases.last_mut()
        {
            lines.push(rest);
            continue;
        }
        match mark {
            "#" | "" => remarks.push(line.to_owned()),
            "$" | "<" => cases.push(GoldenCase {
                remarks: std::mem::take(&mut remarks),
                input: match mark {
                    "$" => ShellInput::Once(rest),
                    _ => ShellInput::Typed(vec![rest]),
                },
                difference: None,
                printed: Transcript::default(),
            }),
            _ => {
                let case = cases.last_mut().expect("a case begins with its input");
                match mark {
                    "~" => case.difference = Some(rest),
                    "|" => case.printed.out.push(rest),
                    "!" => case.printed.err.push(rest),
                    "=" => case.printed.code = rest.parse().ok(),
                    _ => panic!("malformed line in golden file: {line}"),
                }
            }
        }
    }
    cases
}

fn format_golden_file(cases: &[GoldenCase]) -> String {
    let mut text = String::new();
    let mut line = |mark: &str, rest: &str| {
        let gap = if rest.is_empty() { "" } else { " " };
        let _ = writeln!(text, "{mark}{gap}{rest}");
    };
    for case in cases {
        for remark in &case.remarks {
            line(remark, "");
        }
        match &case.input {
            ShellInput::Once(args) => line("$", args),
            ShellInput::Typed(lines) => lines.iter().for_each(|typed| line("<", typed)),
        }
        if let Some(difference) = &case.difference {
            line("~", difference);
        }
        case.printed.out.iter().for_each(|out| line("|", out));
        case.printed.err.iter().for_each(|err| line("!", err));
        let code = case
            .printed
            .code
            .map_or_else(|| "signal".into(), |code| code.to_string());
        line("=", &code);
    }
    text
}
