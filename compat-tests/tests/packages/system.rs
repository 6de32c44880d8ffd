//! A fresh, disposable system in a container without a network.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use compat_tests::cache;
use compat_tests::programs::{assert_succeeds, command_with_timeout};
use compat_tests::suite::SkipReason;
use tempfile::TempDir;

use crate::packages::WAIT_TIMEOUT;

/// The root file system of a test container.
#[derive(Clone, Copy)]
pub(crate) enum RootFileSystem {
    /// The Debian release with the given major version, with systemd running.
    Debian(u8),
    /// BusyBox, bash and musl without glibc, which approximates Alpine for a static binary.
    Musl,
}

pub(crate) struct TestContainer {
    home: TempDir,
}

impl TestContainer {
    /// Starts the container, and mounts the given host directories read-only at the given paths.
    pub(crate) fn start(root: RootFileSystem, dirs: &[(&Path, &str)]) -> Result<Self, SkipReason> {
        cache::require_command("podman")?;
        if !rustix::process::geteuid().is_root() {
            return Err(SkipReason("requires root".into()));
        }
        let home = tempfile::tempdir().expect("create a temporary directory");
        let system = Self { home };
        let copy = system.home.path().join("root");
        let (name, first): (_, &[_]) = match root {
            RootFileSystem::Debian(release) => (format!("debian-{release}"), &["/sbin/init"]),
            RootFileSystem::Musl => ("musl".to_owned(), &["/bin/sleep", "600"]),
        };
        let original = find_download_dir(&format!("roots/{name}"))?.join("root");
        assert_succeeds(Command::new("cp").arg("-a").arg(original).arg(&copy));
        if matches!(root, RootFileSystem::Musl) {
            link_busybox(&copy);
        }
        for (file, text) in [
            ("etc/hosts", "127.0.0.1 localhost\n"),
            ("etc/resolv.conf", "nameserver 127.0.0.1\n"),
        ] {
            // The file may be a symlink that points outside the root.
            let _ = fs::remove_file(copy.join(file));
            fs::write(copy.join(file), text).expect("write the file");
        }
        let mut run = system.podman_command();
        run.args([
            "run",
            "--detach",
            "--name=system",
            "--network=none",
            "--no-hosts",
        ])
        .args(["--ulimit=nofile=1024:1024", "--ulimit=nproc=1024:1024"])
        // Without the first, systemd leaves a part of the hardening out. With the second, root
        // sees which program the service runs.
        .args([
            "--cap-add=SYS_ADMIN,SYS_PTRACE",
            "--env=OX_FRESH_SYSTEM=yes",
        ]);
        for (here, there) in dirs {
            run.arg(format!("--volume={}:{there}:ro", here.display()));
        }
        assert_succeeds(run.arg("--rootfs").arg(copy).args(first));
        Ok(system)
    }

    /// Runs a command line as root in the container, and asserts that it succeeds.
    pub(crate) fn run(&self, command_line: &str) {
        let logs = "journalctl -n 30; tail /var/log/zookeeper/*.log /opt/*/logs/*";
        let command_line = format!("exec 2>&1; {command_line} || {{ {logs}; exit 1; }}");
        assert_succeeds(self.podman_command().args([
            "exec",
            "system",
            "bash",
            "-c",
            &command_line,
        ]));
    }

    /// Returns a podman command that uses its own container storage instead of the host's.
    fn podman_command(&self) -> Command {
        let mut podman = command_with_timeout(WAIT_TIMEOUT, "podman");
        podman.args([
            "--runtime=runc",
            "--cgroup-manager=cgroupfs",
            "--storage-driver=vfs",
        ]);
        podman.arg("--root").arg(self.home.path().join("store"));
        podman.arg("--runroot").arg(self.home.path().join("run"));
        podman
    }
}

impl Drop for TestContainer {
    fn drop(&mut self) {
        // There is no container if startup failed.
        let _ = self
            .podman_command()
            .args(["rm", "--force", "--time=0", "system"])
            .output();
    }
}

/// Returns the cache directory `name`, which `fetch/packages.sh` populates.
pub(crate) fn find_download_dir(name: &str) -> Result<PathBuf, SkipReason> {
    cache::download_dir(name, "fetch.sh packages")
}

fn link_busybox(root: &Path) {
    for dir in ["bin", "usr/bin", "etc", "tmp"] {
        fs::create_dir_all(root.join(dir)).expect("create the directory");
    }
    let find = |name: &str| {
        let mut places = ["bin", "usr/bin"]
            .map(|bin| format!("{bin}/{name}"))
            .into_iter();
        places
            .find(|path| root.join(path).exists())
            .expect("the package is unpacked")
    };
    let link = |to: &str, name: &str| {
        symlink(format!("/{to}"), root.join(name)).expect("create the symlink")
    };
    let busybox = find("busybox");
    let commands = assert_succeeds(Command::new(root.join(&busybox)).arg("--list"));
    for command in commands.lines().filter(|command| *command != "busybox") {
        link(&busybox, &format!("bin/{command}"));
    }
    link(&busybox, "usr/bin/env");
    link(&find("bash-static"), "bin/bash");
    fs::write(root.join("etc/passwd"), "root:x:0:0::/:/bin/sh\n").expect("write the file");
}
