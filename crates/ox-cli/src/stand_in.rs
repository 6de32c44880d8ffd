//! What the binary does when it is invoked as `java`: it runs the server for a ZooKeeper main class,
//! and the real JVM for everything else.
//!
//! Invariant: both happen in this process, so its PID and its parent stay those that the launcher
//! knows. The server also keeps the command line, in which scripts look for the main class.

pub(crate) mod create;
mod home;

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use ox_command::layout::LOCK_FILE_NAME;
use ox_command::text::escape_message;
use ox_config::{EnvironmentVariables, Launch};
use ox_platform::java::{HBASE_MAIN_CLASS, JavaCommand, OptionReader, is_server_class};

use crate::serve;
use home::StandInHome;

/// The exit code of a shell for a command that does not exist.
const EXIT_NO_JVM: u8 = 127;

/// The main classes of other programs that run Apache ZooKeeper in their JVM.
const EMBEDDING_CLASSES: [&str; 3] = [
    HBASE_MAIN_CLASS,
    "org.apache.pulsar.zookeeper.ConfigurationStoreStarter",
    "org.apache.pulsar.zookeeper.ZooKeeperStarter",
];

/// Runs the command line, if this program was invoked as `java`.
pub(crate) fn run_if_invoked_as_java() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    let program = arguments.next()?;
    let arguments: Vec<OsString> = arguments.collect();
    // A launcher may have resolved the link, so that the program has Oxkeeper's name.
    let words = || arguments.iter().filter_map(|word| word.to_str());
    let is_server_command =
        words().next().is_some_and(|word| word.starts_with('-')) && words().any(is_server_class);
    let is_java = Path::new(&program).ends_with("java") || is_server_command;
    is_java.then(|| run(program.as_ref(), &arguments))
}

/// Returns a warning if the server that uses `data_dir` was started through a stand-in that can no
/// longer run other commands.
pub(crate) fn check_running_server(data_dir: &Path) -> Option<String> {
    let (platform, is_lock) = (ox_platform::current(), |file: &Path| {
        file.ends_with(LOCK_FILE_NAME)
    });
    let (pid, _) = platform.find_open_file(data_dir, &is_lock).ok()??;
    let line = platform.command_line(pid).ok()??;
    let (home, _) = line
        .split_once("/bin/java ")
        .filter(|(home, _)| home.starts_with('/'))?;
    describe_broken_home(&Path::new(home).join("bin/java"))
}

fn describe_broken_home(program: &Path) -> Option<String> {
    if program.is_absolute() && matches!(program.try_exists(), Ok(false)) {
        return Some(format!(
            "the java stand-in {} no longer leads to Oxkeeper, so the launcher's next start may fail \
             or run Apache ZooKeeper. Create it again with 'oxkeeper java-stand-in'",
            program.display()
        ));
    }
    let home = StandInHome::of_program(program)?;
    Some(format!(
        "the java stand-in cannot run commands such as 'zkServer.sh status' and zkCleanup.sh, because \
         {}. Record the JDK that the launcher needs, by a path that upgrades keep, with: {}",
        home.read_real_home().err()?,
        home.format_record_command()
    ))
}

fn run(program: &Path, arguments: &[OsString]) -> ExitCode {
    let words = arguments.iter().map(|word| word.to_string_lossy().into());
    let words: Vec<String> = words.collect();
    let variables = EnvironmentVariables::default();
    let variable = |name: &str| variables.value_or_empty(name);
    match OptionReader::new(&variable, &Path::to_path_buf).read_command(&words) {
        Ok(command) if command.is_server() => {
            return serve::run_as_java(Launch::from_java(command), describe_broken_home(program));
        }
        Ok(command) if starts_apache(&command) => print_message(
            "this command starts Apache ZooKeeper in the real JVM, not Oxkeeper. Only the main \
             classes QuorumPeerMain and ZooKeeperServerMain are replaced",
        ),
        Ok(_) => {}
        Err(error) => {
            let problem = Launch::describe_error(error);
            if words.iter().any(|word| is_server_class(word)) {
                print_message(&format!("{problem}; the server was not started"));
                return ExitCode::FAILURE;
            }
            print_message(&format!("{problem}; running the real JVM, not Oxkeeper"));
        }
    }
    print_message(&exec_real_jvm(program, arguments));
    ExitCode::from(EXIT_NO_JVM)
}

/// Returns whether a command is known to start an Apache server through another main class.
fn starts_apache(command: &JavaCommand) -> bool {
    let mut names = command.main_class.iter().chain(&command.arguments);
    let mut options = command.options.iter();
    let is_fat_jar = matches!(&command.arguments[..], [jar, verb, ..] if jar.ends_with("-fatjar.jar") && verb == "server");
    // Solr starts a server if this property is set.
    is_fat_jar
        || options.any(|option| option.text.split('=').next() == Some("-DzkRun"))
        || names.any(|name| is_server_class(name) || EMBEDDING_CLASSES.contains(&name.as_str()))
}

/// Replaces this process with the recorded JVM. Returns only on error, with its message.
fn exec_real_jvm(program: &Path, arguments: &[OsString]) -> String {
    let Some(home) = StandInHome::of_program(program) else {
        return format!(
            "{} is not in a stand-in, so it can only start a ZooKeeper server. Create one with: \
             oxkeeper java-stand-in DIR --java-home REAL_JAVA_HOME",
            program.display()
        );
    };
    let reason = match home.read_real_home() {
        Ok(real_home) => {
            let java = real_home.join("bin/java");
            let mut command = Command::new(&java);
            let error = command.args(arguments).env("JAVA_HOME", real_home).exec();
            format!("cannot run {}: {error}", java.display())
        }
        Err(reason) => reason,
    };
    format!(
        "this command needs a real JVM, but {reason}. Record one with: {}",
        home.format_record_command()
    )
}

fn print_message(text: &str) {
    eprintln!("Oxkeeper java stand-in: {}", escape_message(text));
}
