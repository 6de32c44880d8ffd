//! Restarts servers as the stop scripts of Apache ZooKeeper and Kafka do: with a signal, and without
//! waiting for the process to exit.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use compat_tests::ensemble::{ENSEMBLE_TIMEOUT, EnsembleBuilder, wait_for};
use compat_tests::faults::disk::Ext4Image;
use compat_tests::faults::require_root_and_commands;
use compat_tests::history::RecordedWorkload;
use compat_tests::ports::ReservedPort;
use compat_tests::programs::assert_succeeds;
use compat_tests::server::{Server, ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{Client, create_request_body, op};
use ox_launch::send_four_letter_word;
use rustix::process::Signal;

use super::{MAIN_CLASS, create_stand_in, run, temporary_dir, write_file};

/// A server whose launcher always builds Apache ZooKeeper's command line.
struct Member {
    setup: ServerSetup,
    stand_in: PathBuf,
    /// Every process that was started, the newest last.
    runs: Vec<Server>,
}

impl Member {
    fn new(setup: ServerSetup, stand_in: &Path) -> Self {
        Self {
            setup,
            stand_in: stand_in.to_owned(),
            runs: Vec::new(),
        }
    }

    fn server(&self) -> &Server {
        self.runs.last().expect("a server was started")
    }

    /// Returns the directory of the configuration and the log of a start.
    fn run_dir(&self, run: usize) -> PathBuf {
        self.setup.home_dir().join(format!("run-{run}"))
    }

    fn start(&mut self, uses_stand_in: bool) -> Result<(), SkipReason> {
        let mut setup = self.setup.with_home(&self.run_dir(self.runs.len() + 1));
        if uses_stand_in {
            setup = setup.with_env_var("PATH", &self.stand_in.join("bin").to_string_lossy());
        }
        self.runs.push(setup.spawn()?);
        Ok(())
    }

    fn signal_stop(&self) {
        self.server().send_signal(Signal::TERM);
    }

    /// Waits until the earlier processes have exited and the newest one serves.
    #[track_caller]
    fn wait_until_serving(&mut self, is_oxkeeper: bool) {
        let (newest, earlier) = self.runs.split_last_mut().expect("a server was started");
        wait_for("the earlier servers to exit", || {
            let has_exited = |server: &mut Server| !server.is_running();
            earlier.iter_mut().all(has_exited).then_some(())
        });
        let started = wait_for("the server to serve", || newest.poll_startup());
        started.unwrap_or_else(|refusal| panic!("{}", refusal.log));
        let srvr = newest.four_letter_word("srvr").expect("send srvr");
        assert_eq!(srvr.contains("oxkeeper"), is_oxkeeper, "{srvr}");
    }

    fn run_tool(&self, arguments: &[&str]) -> (Option<i32>, String) {
        let config = self.run_dir(self.runs.len()).join("zoo.cfg");
        run(Command::new(oxkeeper_binary()).args(arguments).arg(config))
    }

    #[track_caller]
    fn roll_back(&mut self) -> Result<(), SkipReason> {
        self.signal_stop();
        let (code, text) = self.run_tool(&["rollback-check"]);
        assert_eq!(code, Some(0), "{text}");
        self.start(false)
    }
}

/// Starts three members, and passes them to `test`.
fn with_ensemble(
    uses_stand_in: bool,
    test: impl FnOnce(&mut [Member]) -> Result<(), SkipReason>,
) -> Result<(), SkipReason> {
    let dir = temporary_dir();
    let stand_in = create_stand_in(dir.path())?;
    let plan = EnsembleBuilder::with_voters(&[ServerKind::reference(); 3]);
    let ensemble = plan.write_configs(dir.path());
    let to_member = |sid| Member::new(ensemble.member_setup(sid).clone(), &stand_in);
    let mut members = [1, 2, 3].map(to_member);
    for member in &mut members {
        member.start(uses_stand_in)?;
    }
    for member in &mut members {
        member.wait_until_serving(uses_stand_in);
    }
    test(&mut members)
}

pub(super) fn ensemble_switches_and_rolls_back_under_load() -> Result<(), SkipReason> {
    with_ensemble(false, |members| {
        let addresses = members.iter().map(|member| member.server().address());
        let addresses: Vec<SocketAddr> = addresses.collect();
        let load = RecordedWorkload::start(&addresses, 0, 3, 60_000);
        let mut acknowledged = Vec::new();
        // Apache to Oxkeeper, Oxkeeper to Oxkeeper, and back.
        for is_oxkeeper in [true, true, false] {
            for member in members.iter_mut() {
                load.wait_for_writes(30);
                if is_oxkeeper {
                    member.signal_stop();
                    member.start(true)?;
                } else {
                    member.roll_back()?;
                }
                member.wait_until_serving(is_oxkeeper);
                let mut client = Client::connect(member.server().address());
                acknowledged.push(client.create("/step-", b"", 2));
            }
        }
        load.wait_for_writes(30);
        let history = load.finish();
        print_line(history.format_summary());
        assert_eq!(history.expired_session_count(), 0);
        for address in addresses {
            let mut client = Client::connect(address);
            assert!(acknowledged.iter().all(|path| client.get(path).is_some()));
        }
        Ok(())
    })
}

pub(super) fn fenced_member_restarts_but_is_not_rolled_back() -> Result<(), SkipReason> {
    with_ensemble(true, |members| {
        let member = &mut members[0];
        Client::connect(member.server().address()).create("/kept", b"", 0);
        let dir = member.setup.snapshot_dir();
        compat_tests::ensemble::wait_for_stored_cluster_id(&dir);
        member.signal_stop();
        assert_eq!(member.run_tool(&["rollback-check"]).0, Some(0));
        write_file(dir.join("oxkeeper.meta"), "corrupt");
        for _ in 0..2 {
            member.start(true)?;
            member.server().wait_for_log("binding to port");
            wait_for("the member to be fenced", || {
                member.run_tool(&["status"]).1.find("Data state: fenced")
            });
            member.signal_stop();
        }
        let (code, text) = member.run_tool(&["rollback-check"]);
        assert!(
            code == Some(3) && text.contains("repair-from-peers"),
            "{text}"
        );

        assert_eq!(member.run_tool(&["repair-from-peers"]).0, Some(0));
        member.start(true)?;
        member.wait_until_serving(true);
        member.roll_back()?;
        member.wait_until_serving(false);
        let mut client = Client::connect(member.server().address());
        assert!(client.get("/kept").is_some());
        Ok(())
    })
}

pub(super) fn running_apache_is_awaited_and_then_refused() -> Result<(), SkipReason> {
    let dir = temporary_dir();
    let setup = ServerSetup::new(ServerKind::reference(), dir.path());
    let mut member = Member::new(setup, &create_stand_in(dir.path())?);
    member.start(false)?;
    member.wait_until_serving(false);
    member.start(true)?;
    let second = member.runs.pop().expect("a server was started");
    let (status, log) = second.wait_for_exit(ENSEMBLE_TIMEOUT);
    let is_explained = log.contains("waiting up to 30 s") && log.contains("DIR-3");
    assert!(is_explained, "{log}");
    assert_eq!(status.and_then(|status| status.code()), Some(3), "{log}");
    assert!(!member.setup.snapshot_dir().join("oxkeeper.lock").exists());
    Ok(())
}

/// Blocks all writes to a file system until it is dropped.
struct FrozenDisk<'a>(&'a Path);

impl<'a> FrozenDisk<'a> {
    /// Freezes the disk, and returns when the server is blocked on it.
    fn under(server: &Server, mount_point: &'a Path) -> Self {
        let mut client = Client::connect(server.address());
        assert_succeeds(Command::new("fsfreeze").arg("--freeze").arg(mount_point));
        let frozen = Self(mount_point);
        client.send(op::CREATE, &create_request_body("/blocked-", b"", 2));
        wait_for("a thread that waits for the disk", || {
            let threads = fs::read_dir(format!("/proc/{}/task", server.pid())).ok()?;
            let mut stats =
                threads.filter_map(|thread| fs::read(thread.ok()?.path().join("stat")).ok());
            stats.find(|stat| stat.windows(4).any(|state| state == b") D "))
        });
        frozen
    }
}

impl Drop for FrozenDisk<'_> {
    fn drop(&mut self) {
        run(Command::new("fsfreeze").arg("--unfreeze").arg(self.0));
    }
}

pub(super) fn root_start_waits_for_a_server_on_a_hung_disk() -> Result<(), SkipReason> {
    require_root_and_commands(&["fsfreeze"])?;
    let dir = temporary_dir();
    let disk = Ext4Image::create(&dir.path().join("image"), &dir.path().join("disk"), 256)?;
    let port = ReservedPort::reserve();
    let setup = ServerSetup::new(ServerKind::reference(), dir.path())
        .with_config("dataDir", &disk.path().join("data").to_string_lossy())
        .with_config("clientPort", &port.number().to_string())
        .with_config("preAllocSize", "64");
    let mut member = Member::new(setup, &create_stand_in(dir.path())?);
    member.start(false)?;
    member.wait_until_serving(false);
    let mut acknowledged = Vec::new();
    // Apache to Oxkeeper, Oxkeeper to Oxkeeper, and back.
    for (step, is_oxkeeper) in [true, true, false].into_iter().enumerate() {
        acknowledged.push(Client::connect(member.server().address()).create("/step-", b"", 2));
        let frozen = FrozenDisk::under(member.server(), disk.path());
        member.signal_stop();
        if step == 0 {
            let exe = format!("/proc/{}/exe", member.server().pid());
            wait_for("the JVM's main thread to exit", || {
                fs::read_link(&exe).err()
            });
        }
        if is_oxkeeper {
            member.start(true)?;
            member.server().wait_for_log("waiting up to 30 s");
            drop(frozen);
        } else {
            let (code, text) = member.run_tool(&["rollback-check", "--timeout", "1"]);
            assert!(code == Some(3) && text.contains("still running"), "{text}");
            drop(frozen);
            member.roll_back()?;
        }
        member.wait_until_serving(is_oxkeeper);
    }
    let mut client = Client::connect(member.server().address());
    assert!(acknowledged.iter().all(|path| client.get(path).is_some()));
    Ok(())
}

/// Stops a daemon on drop.
struct Daemon(PathBuf);

impl Daemon {
    fn command(&self, action: &str, program: &Path) -> Command {
        let mut command = Command::new("start-stop-daemon");
        command.args([action, "--pidfile"]).arg(&self.0);
        command.arg("--exec").arg(program);
        command
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let arguments = ["--stop", "--signal", "KILL", "--name", "java", "--pidfile"];
        run(Command::new("start-stop-daemon")
            .args(arguments)
            .arg(&self.0));
    }
}

/// Uses the command lines of Debian's init script.
pub(super) fn root_start_stop_daemon_recognizes_the_server() -> Result<(), SkipReason> {
    require_root_and_commands(&["start-stop-daemon"])?;
    let dir = temporary_dir();
    let java = create_stand_in(dir.path())?.join("bin/java");
    let (port, config) = (ReservedPort::reserve(), dir.path().join("zoo.cfg"));
    let (shown, number) = (dir.path().display(), port.number());
    write_file(
        &config,
        &format!("dataDir={shown}/data\nclientPort={number}\nclientPortAddress=127.0.0.1\n"),
    );
    let daemon = Daemon(dir.path().join("zookeeper.pid"));
    let mut start = daemon.command("--start", &java);
    start.args([
        "--make-pidfile",
        "--background",
        "--",
        "-cp",
        "zookeeper.jar",
    ]);
    start.arg(format!("-Dzookeeper.log.dir={shown}"));
    start.args(["-Dzookeeper.root.logger=INFO,ROLLINGFILE", MAIN_CLASS]);
    assert_succeeds(start.arg(&config));
    let address = SocketAddr::from(([127, 0, 0, 1], number));
    let srvr = || send_four_letter_word(address, "srvr", Duration::from_secs(10)).ok();
    wait_for("the server", || {
        srvr().filter(|text| text.contains("Mode:"))
    });
    let (code, text) = run(&mut start);
    assert!(
        code == Some(1) && text.contains("already running"),
        "{text}"
    );
    assert_succeeds(daemon.command("--stop", &java).arg("--retry=TERM/30"));
    let log = fs::read_to_string(dir.path().join("zookeeper.log")).expect("read the log");
    assert!(log.contains("Exiting normally"), "{log}");
    Ok(())
}
