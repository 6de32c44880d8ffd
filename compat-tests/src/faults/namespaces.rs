//! Runs a test as root in private namespaces, so that its mounts, network and processes are
//! cleaned up even if it is killed.

use std::fs;
use std::os::unix::process::CommandExt;
use std::process::Command;

use super::{require_root_and_commands, run};
use crate::suite::SkipReason;

/// The environment variable that marks a process as already running in the private namespaces.
const IN_NAMESPACE_VAR: &str = "OX_ENCLOSED";

/// The `unshare` command line that creates mount, network and PID namespaces. Killing `unshare`
/// kills every process in them.
const UNSHARE_COMMAND: [&str; 7] = [
    "unshare",
    "--mount",
    "--net",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
];

/// The command line of a shell that runs as PID 1 in the new PID namespace and reaps orphaned
/// processes.
const INIT_SHELL: [&str; 4] = ["sh", "-c", "\"$@\"; exit $?", "sh"];

/// The directory in which `ip netns` keeps named network namespaces.
pub const NETNS_DIR: &str = "/run/netns";

/// Re-executes this program in new namespaces. If they cannot be created, the function returns and
/// the test runs without isolation, so a killed run may leak resources.
pub fn reexec_in_namespaces() -> Result<(), SkipReason> {
    if std::env::var_os(IN_NAMESPACE_VAR).is_some() {
        set_up_namespaces().expect("configure the namespaces");
        return Ok(());
    }
    let probe: Vec<&str> = UNSHARE_COMMAND.into_iter().chain(["true"]).collect();
    if require_root_and_commands(&["unshare", "ip", "mount", "sh"]).is_err() || run(&probe).is_err()
    {
        return Ok(());
    }
    let program = std::env::current_exe().expect("locate the test executable");
    let error = Command::new(UNSHARE_COMMAND[0])
        .args(&UNSHARE_COMMAND[1..])
        .args(INIT_SHELL)
        .arg(program)
        .args(std::env::args_os().skip(1))
        .env(IN_NAMESPACE_VAR, "1")
        .exec();
    Err(SkipReason(format!("cannot create namespaces: {error}")))
}

/// Returns the words that run a command in a network namespace of its own, with only loopback.
/// There are none if [`reexec_in_namespaces`] could not create namespaces.
pub fn private_network_prefix() -> &'static [&'static str] {
    const SCRIPT: &str = "ip link set lo up && exec \"$@\"";
    if std::env::var_os(IN_NAMESPACE_VAR).is_some() {
        &["unshare", "--net", "sh", "-c", SCRIPT, "sh"]
    } else {
        &[]
    }
}

fn set_up_namespaces() -> Result<(), String> {
    run(&["ip", "link", "set", "lo", "up"])?;
    fs::create_dir_all(NETNS_DIR).map_err(|error| error.to_string())?;
    run(&["mount", "-t", "tmpfs", "tmpfs", NETNS_DIR]).map(|_| ())
}
