//! Tests the switch from Apache ZooKeeper and back under an existing launcher, with the `java`
//! stand-in and with Oxkeeper's own commands.

mod exporter;
mod matrix;
mod options;
mod outputs;
mod quorum;
mod restarts;
mod tls;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use compat_tests::cache;
use compat_tests::output::Capture as _;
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
        "exporter_0.20_has_the_same_series" => { exporter::series_match_the_agent("0.20.0") },
        "exporter_1.0_has_the_same_series" => { exporter::series_match_the_agent("1.0.1") },
        exporter::exporter_port_exposes_no_more_than_the_agent,
        exporter::serve_exports_unless_the_port_is_in_use,
        outputs::suggested_settings_keep_the_logs_and_the_admin_server,
        outputs::root_check_uses_the_permissions_of_the_server,
        tls::wildcard_member_is_verified_by_its_configured_host,
        tls::tls_only_members_with_their_own_certificates_are_reached,
        matrix::check_blocks_a_relative_data_dir,
        matrix::matrix_ready_means_the_same_security_and_data,
        quorum::check_blocks_a_restart_that_costs_the_quorum,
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

/// Runs `oxkeeper` with `arguments` on the `zoo.cfg` in `dir`, and returns its output.
#[track_caller]
fn run_tool(dir: &Path, arguments: &str, expected_code: i32) -> String {
    let mut command = Command::new(oxkeeper_binary());
    let (code, text) = run(command.args(arguments.split(' ')).arg(dir.join("zoo.cfg")));
    assert_eq!(code, Some(expected_code), "{text}");
    text
}

/// Returns the exit code of a command, and its standard output followed by its standard error.
fn run(command: &mut Command) -> (Option<i32>, String) {
    let output = command.capture();
    (output.code(), output.text())
}
