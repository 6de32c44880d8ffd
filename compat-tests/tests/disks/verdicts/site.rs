//! A standalone server or an ensemble that runs as an unprivileged user, with its files in one tree.
//!
//! A method without an ID applies to member 1.

use std::fs;
use std::io;
use std::ops::RangeInclusive;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use compat_tests::ensemble::wait_for;
use compat_tests::faults::require_root_and_commands;
use compat_tests::output::{Capture as _, CommandOutput};
use compat_tests::server::oxkeeper_binary;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, request};
use ox_launch::ports::{MemberPorts, ReservedPort};
use ox_launch::{Process, WAIT_TIMEOUT, parse_mode, send_four_letter_word};
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use super::history::write_past_snapshot;
use super::install::install;
use super::layout::Layout;

/// The server's user and group.
pub(super) const USER: u32 = 1234;

pub(super) const SNAP_COUNT: usize = 60;

pub(super) struct Member {
    pub(super) process: Option<Process>,
    pub(super) ports: MemberPorts,
    pub(super) secure_port: ReservedPort,
    /// A port that the member uses only after a change to its configuration.
    pub(super) spare_port: ReservedPort,
    /// The `-D` options that are not in `java.env`.
    pub(super) options: Vec<String>,
}

pub(super) struct Site {
    pub(super) layout: Layout,
    pub(super) members: Vec<Member>,
    pub(super) acknowledged: Vec<String>,
    root: TempDir,
}

impl Site {
    /// Writes the files of all members, and starts none.
    pub(super) fn create(layout: Layout) -> Result<Self, SkipReason> {
        require_root_and_commands(&["openssl", "setpriv"])?;
        let root = tempfile::tempdir().expect("create a temporary directory");
        fs::set_permissions(root.path(), fs::Permissions::from_mode(0o755))
            .expect("write the files");
        // The build directory may be inaccessible to other users.
        let binary = root.path().join("oxkeeper");
        if fs::hard_link(oxkeeper_binary(), &binary).is_err() {
            fs::copy(oxkeeper_binary(), &binary).expect("copy the binary");
        }
        let members = (0..if layout.is_ensemble { 3 } else { 1 }).map(|_| Member {
            process: None,
            ports: MemberPorts::reserve(),
            secure_port: ReservedPort::reserve(),
            spare_port: ReservedPort::reserve(),
            options: Vec::new(),
        });
        let mut site = Self {
            layout,
            members: members.collect(),
            acknowledged: Vec::new(),
            root,
        };
        for id in site.ids() {
            site.members[id - 1].options = install(&site, id);
        }
        Ok(site)
    }

    /// Starts all members, and writes several snapshots and logs. No snapshot is in progress afterwards.
    pub(super) fn start(layout: Layout) -> Result<Self, SkipReason> {
        let mut site = Self::create(layout)?;
        for id in site.ids() {
            site.spawn(id, &[]);
        }
        site.wait_until_serving();
        for _ in 0..3 {
            write_past_snapshot(&mut site, 1);
        }
        Ok(site)
    }

    pub(super) fn ids(&self) -> RangeInclusive<usize> {
        1..=self.members.len()
    }

    pub(super) fn member(&self, id: usize) -> &Member {
        &self.members[id - 1]
    }

    /// Returns the directory with the binary and the members' home directories.
    pub(super) fn root(&self) -> &Path {
        self.root.path()
    }

    pub(super) fn home(&self, id: usize) -> PathBuf {
        self.root.path().join(format!("member-{id}"))
    }

    /// Runs a script as root in the home directory of member 1.
    #[track_caller]
    pub(super) fn shell(&self, script: &str) {
        self.shell_of(1, script);
    }

    #[track_caller]
    pub(super) fn shell_of(&self, id: usize, script: &str) {
        let output = self.try_shell_of(id, script);
        assert!(output.status.success(), "{script}:\n{}", output.text());
    }

    pub(super) fn try_shell_of(&self, id: usize, script: &str) -> CommandOutput {
        let mut command = Command::new("sh");
        command.args(["-ec", &format!("umask 022\n{script}")]);
        command.current_dir(self.home(id)).capture()
    }

    fn command(&self, id: usize, wrapper: &[&str], words: &str) -> Command {
        let mut command = Command::new("env");
        command.args(wrapper).arg(self.root.path().join("oxkeeper"));
        command
            .args(words.split(' '))
            .args(&self.members[id - 1].options);
        command
            .arg(self.home(id).join("conf/zoo.cfg"))
            .current_dir(self.root.path());
        command
    }

    /// Runs a command as root, with the options and the `zoo.cfg` of member 1.
    pub(super) fn run(&self, wrapper: &[&str], words: &str) -> CommandOutput {
        self.command(1, wrapper, words).capture()
    }

    pub(super) fn spawn(&mut self, id: usize, wrapper: &[&str]) {
        let user = [format!("--reuid={USER}"), format!("--regid={USER}")];
        let wrapper = [wrapper, &["setpriv", &user[0], &user[1], "--clear-groups"]].concat();
        let log = self.root.path().join(format!("{id}.log"));
        let process = Process::spawn(&mut self.command(id, &wrapper, "serve"), &log);
        self.members[id - 1].process = Some(process.expect("start the server"));
    }

    pub(super) fn stop(&mut self, id: usize, signal: Signal) {
        let mut process = self.members[id - 1]
            .process
            .take()
            .expect("the server was started");
        if process.is_running() {
            process.send_signal(signal);
        }
        let (status, log) = process.wait_for_exit(WAIT_TIMEOUT);
        assert!(status.is_some(), "server {id} did not stop:\n{log}");
    }

    pub(super) fn process(&mut self) -> &mut Process {
        self.members[0]
            .process
            .as_mut()
            .expect("the server was started")
    }

    pub(super) fn ask(&self, id: usize, word: &str) -> String {
        let address = self.members[id - 1].ports.client_address();
        send_four_letter_word(address, word, WAIT_TIMEOUT).unwrap_or_default()
    }

    pub(super) fn wait_until_serving(&self) {
        for id in self.ids() {
            wait_for("a serving member", || {
                parse_mode(&self.ask(id, "srvr")).map(drop)
            });
        }
    }

    /// Creates enough znodes through member 1 for a snapshot.
    pub(super) fn write(&mut self) -> io::Result<()> {
        self.create_znodes(1, SNAP_COUNT + 2)
    }

    /// Creates znodes through a member, and records them if all were acknowledged.
    pub(super) fn create_znodes(&mut self, id: usize, count: usize) -> io::Result<()> {
        let address = self.member(id).ports.client_address();
        let mut client = Client::try_connect(address, WAIT_TIMEOUT)?;
        let first = self.acknowledged.len();
        let paths = Vec::from_iter((first..first + count).map(|index| format!("/kept-{index}")));
        client.pipeline(paths.iter().map(|path| request::create(path, 0)))?;
        self.acknowledged.extend(paths);
        client.try_call(request::close_session()).map(drop)
    }

    /// Returns what a caller without credentials sees of member 1, and the health of the whole.
    pub(super) fn anonymous_status(&self) -> Option<(Value, bool)> {
        let address = self.members[0].ports.client_address().to_string();
        let output = Command::new(oxkeeper_binary())
            .args(["cluster", "status", "--json", &address])
            .capture();
        let status: Value = serde_json::from_str(&output.stdout).ok()?;
        Some((status["members"][0].clone(), status["health"] == "healthy"))
    }
}
