//! Runs one test in its own namespaces, where it can use the standard ports of DNS and Kerberos.
//!
//! Invariant: there is no network but loopback, the name server is `127.0.0.1`, and no process
//! outlives the test.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use compat_tests::cache;
use compat_tests::faults::{require_root_and_commands, run};
use compat_tests::hosts::PrivateHostsFile;
use compat_tests::suite::{SkipReason, TestFn};

/// The environment variable that marks a process as already running in the private namespaces.
const IN_NAMESPACE_VAR: &str = "OX_KERBEROS_ISOLATED";

/// The contents of the hosts file. The KDC's name is also listed with a trailing dot, because Java
/// resolves SRV targets in that form.
const HOSTS_FILE_CONTENTS: &str = "127.0.0.1 localhost\n127.0.0.88 kdc.home.test kdc.home.test.\n";

const UNSHARE_COMMAND: &str = "unshare --net --uts --pid --fork --kill-child --mount-proc";

/// The shell script that sets up the Linux namespaces. If its first argument is not empty, it
/// mounts that directory as an overlay on `/usr`. It keeps running to reap orphaned processes.
const SETUP_SCRIPT: &str = "ip link set lo up && hostname localhost && \
     { [ -z \"$1\" ] || mount -t overlay -o \"lowerdir=$1:/usr\" overlay /usr; } && \
     shift && \"$@\"; exit $?";

/// Runs `test` after re-executing this program in private namespaces. The
/// Debian packages in the cache directory `packages` appear to that process as installed.
pub(crate) fn run_isolated(packages: Option<&str>, test: TestFn) -> Result<(), SkipReason> {
    if std::env::var_os(IN_NAMESPACE_VAR).is_some() {
        return test();
    }
    require_root_and_commands(&["unshare", "ip", "hostname"])?;
    let mut overlay = String::new();
    if let Some(packages) = packages {
        let directory = cache::download_dir(packages, "fetch.sh kerberos")?;
        overlay = directory.join("root/usr").display().to_string();
    }
    let home = tempfile::tempdir().expect("create a temporary directory");
    let hosts = PrivateHostsFile::create(home.path(), HOSTS_FILE_CONTENTS)?.wrapper_command();
    let args: Vec<_> = (hosts.iter().map(String::as_str))
        .chain(UNSHARE_COMMAND.split(' '))
        .chain(["sh", "-c", SETUP_SCRIPT, "sh", &overlay])
        .collect();
    run(&[&args[..], &["true"]].concat())
        .map_err(|error| SkipReason(format!("cannot create namespaces: {error}")))?;
    let error = Command::new(args[0])
        .args(&args[1..])
        .arg(std::env::current_exe().expect("locate the test executable"))
        .args(std::env::args_os().skip(1))
        .env(IN_NAMESPACE_VAR, "1")
        .exec();
    panic!("{}: {error}", args[0]);
}
