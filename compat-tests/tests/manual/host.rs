//! A host with its own network, processes and disposable root file system.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use compat_tests::cache;
use compat_tests::ensemble::{HostNamespace, wait_for};
use compat_tests::programs::driver_source_path;
use compat_tests::server::oxkeeper_binary;
use compat_tests::suite::{SkipReason, print_line};
use ox_launch::{Process, parse_mode, send_four_letter_word};
use tempfile::TempDir;

const COMMAND_TIMEOUT: Duration = Duration::from_secs(180);

pub(super) struct Host {
    /// The parent of the host's PID 1. Killing it ends all processes of the host.
    unshare: Process,
    dir: TempDir,
    pub(super) address: SocketAddr,
}

impl Host {
    pub(super) fn boot(network: &HostNamespace) -> Result<Self, SkipReason> {
        let dir = tempfile::tempdir().expect("create a temporary directory");
        let mut command = network.command();
        command
            .args(["unshare", "--mount", "--pid", "--kill-child"])
            .arg(driver_source_path("manual/boot.sh"))
            .arg(dir.path())
            .arg(cache::repository_root())
            .args([cache::cache_dir(), oxkeeper_binary()]);
        let log = dir.path().join("boot.log");
        let mut unshare = Process::spawn(&mut command, &log).expect("run unshare");
        wait_for("the host to boot", || {
            (unshare.read_log().contains("booted") || !unshare.is_running()).then_some(())
        });
        if !unshare.is_running() {
            let log = unshare.read_log();
            return Err(SkipReason(format!("cannot create a host: {log}")));
        }
        Ok(Self {
            unshare,
            dir,
            address: (network.host, 2181).into(),
        })
    }

    /// Starts a script in the directory of `zoo.cfg`. It ends at the first command that fails.
    pub(super) fn spawn(&self, script: &str) -> Process {
        let namespaces = format!("/proc/{}/ns", self.unshare.pid());
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--mount={namespaces}/mnt"))
            .arg(format!("--net={namespaces}/net"))
            .arg(format!("--pid={namespaces}/pid_for_children"))
            .args(["bash", "-ec", &format!("cd /etc/zookeeper/conf\n{script}")])
            .env_clear()
            .env("ZOO_LOG_DIR", "/tmp")
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin:/opt/oxkeeper/bin");
        let log = tempfile::NamedTempFile::new_in(&self.dir).expect("create a log");
        let (_, log) = log.keep().expect("keep the log");
        Process::spawn(&mut command, &log).expect("run nsenter")
    }

    /// Runs a script, and returns its exit code and output.
    pub(super) fn try_run(&self, script: &str) -> (Option<i32>, String) {
        let (status, output) = self.spawn(script).wait_for_exit(COMMAND_TIMEOUT);
        (status.and_then(|status| status.code()), output)
    }

    /// Runs a script that must succeed, and returns its output.
    #[track_caller]
    pub(super) fn run(&self, script: &str) -> String {
        let (code, output) = self.try_run(script);
        print_line(format!("{}$ {script}\n{output}", self.address.ip()));
        assert_eq!(code, Some(0), "{script}\n{output}");
        output
    }

    /// Returns the path under which the test can access a file of this host.
    pub(super) fn path(&self, path: &str) -> String {
        format!("/proc/{}/root{path}", self.unshare.pid())
    }

    /// Waits until the host's server serves clients, and returns its response to `srvr`.
    #[track_caller]
    pub(super) fn wait_until_serving(&self) -> String {
        wait_for(&format!("{} to serve", self.address), || {
            let srvr = send_four_letter_word(self.address, "srvr", Duration::from_secs(2));
            srvr.ok().filter(|srvr| parse_mode(srvr).is_some())
        })
    }

    /// Installs Apache ZooKeeper with one of the launchers in `install.sh`.
    pub(super) fn install_apache(&self, launcher: &str) -> Result<(), SkipReason> {
        cache::require_command("java")?;
        for download in ["jars-3.8.6", "apache-scripts", "debian-zookeeper"] {
            if !cache::cache_dir().join(download).join(".stamp").exists() {
                return Err(SkipReason(format!("{download} is missing; run make fetch")));
            }
        }
        self.run(&format!(
            "/mnt/repository/compat-tests/drivers/manual/install.sh {launcher}"
        ));
        Ok(())
    }

    /// Runs a command of Oxkeeper's `zkServer.sh`, such as `start`.
    #[track_caller]
    pub(super) fn control(&self, command: &str) {
        self.run(&format!(
            "zkServer.sh --config /etc/zookeeper/conf {command}"
        ));
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let (_, log) = self.try_run("tail -n 30 /tmp/*.out /var/log/zookeeper/*");
            print_line(format!("server log of {}:\n{log}", self.address));
        }
    }
}
