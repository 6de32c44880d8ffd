//! Tests the switch from Apache ZooKeeper and back under an existing launcher, with the `java`
//! stand-in and with Oxkeeper's own commands.

mod matrix;
mod options;
mod restarts;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use compat_tests::cache;
use compat_tests::programs::assert_succeeds;
use compat_tests::server::oxkeeper_binary;
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;

const MAIN_CLASS: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        options::stand_in_gets_the_properties_of_the_real_jvm,
        options::real_jvm_and_its_tools_run_through_the_stand_in,
        options::check_names_the_replacement_for_jmx,
        matrix::check_blocks_a_relative_data_dir,
        matrix::matrix_ready_means_the_same_security_and_data,
        restarts::ensemble_switches_and_rolls_back_under_load,
        restarts::fenced_member_restarts_but_is_not_rolled_back,
        restarts::running_apache_is_awaited_and_then_refused,
        restarts::root_start_waits_for_a_server_on_a_hung_disk,
        restarts::root_start_stop_daemon_recognizes_the_server,
    ]
}

fn temporary_dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("create a temporary directory")
}

fn write_file(path: impl AsRef<Path>, text: &str) {
    fs::write(path, text).expect("write the file");
}

/// Returns the home of the `java` in PATH.
fn real_java_home() -> Result<PathBuf, SkipReason> {
    cache::require_command("java")?;
    let script = "cd \"$(dirname \"$(readlink -f \"$(command -v java)\")\")/..\" && pwd";
    let home = assert_succeeds(Command::new("sh").args(["-c", script]));
    Ok(home.trim_end().into())
}

/// Creates a stand-in below `dir`, and returns its home.
fn create_stand_in(dir: &Path) -> Result<PathBuf, SkipReason> {
    let home = dir.join("stand-in");
    let mut command = Command::new(oxkeeper_binary());
    command.arg("java-stand-in").arg(&home).arg("--java-home");
    assert_succeeds(command.arg(real_java_home()?));
    Ok(home)
}

/// Returns the exit code of a command, and its standard output followed by its standard error.
fn run(command: &mut Command) -> (Option<i32>, String) {
    let output = command.output().expect("run the command");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).into())
}
