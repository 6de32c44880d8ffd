//! Puts the servers of one release into a situation, and runs command lines on member 1.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};

use compat_tests::cluster_command::{connect, plan};
use compat_tests::ensemble::{ClientPorts, Ensemble, wait_for};
use compat_tests::output::CommandOutput;
use compat_tests::programs::assert_succeeds;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, EPHEMERAL_SEQUENTIAL};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use super::tables::{Row, Situation};

pub(super) struct Release {
    pub(super) binary: PathBuf,
    pub(super) scripts: PathBuf,
}

pub(super) struct Installation<'a> {
    release: &'a Release,
    situation: Situation,
    variables: BTreeMap<&'static str, String>,
    /// Holds a lock while member 1 is running.
    _client: Client,
    ensemble: Ensemble,
}

impl<'a> Installation<'a> {
    pub(super) fn create(release: &'a Release, situation: Situation) -> Result<Self, SkipReason> {
        let ensemble = start_servers(release, situation)?;
        let mut client = connect(ensemble.client_address(1));
        for path in ["/app", "/app/config", "/app/lock"] {
            client.create(path, b"1", 0);
        }
        client.set_data("/app/config", b"2");
        client.create("/app/lock/lock-", b"", EPHEMERAL_SEQUENTIAL);
        ensemble.wait_for_same_zxid();
        if situation != Situation::Standalone {
            ensemble.wait_for_cluster_id();
        }
        let mut installation = Self {
            release,
            situation,
            variables: list_variables(release, &ensemble, client.session),
            _client: client,
            ensemble,
        };
        installation.prepare_files();
        installation.enter_situation();
        Ok(installation)
    }

    fn prepare_files(&self) {
        let programs = self.ensemble.scratch_path("programs");
        fs::create_dir(&programs).expect("create the directory");
        symlink(&self.release.binary, programs.join("oxkeeper")).expect("link the binary");
        for sid in self.ensemble.server_ids() {
            // This is the layout of ensemble.sh.
            let home = self.ensemble.home_dir(sid);
            symlink(home, self.ensemble.scratch_path(&sid.to_string()))
                .expect("link the directory");
            let pid = self.ensemble.server(sid).pid().to_string();
            fs::write(home.join("data/zookeeper_server.pid"), pid).expect("write the file");
            // A follower can apply a transaction before it has logged it.
            let logged = format!("oxkeeper log dump {sid}/data | grep lock-");
            wait_for("the last write in the log", || {
                self.shell(&logged)
                    .output()
                    .ok()
                    .filter(|output| output.status.success())
            });
        }
        let script = "oxkeeper backup $DATA $BACKUP && oxkeeper export $ADDRESS /app/config --to $EXPORT \
            && cp $DATA/version-2/snapshot.0 $SNAPSHOT && cp $DATA/version-2/log.* $LOG";
        assert_succeeds(&mut self.shell(script));
    }

    fn enter_situation(&mut self) {
        let stopped: &[_] = match self.situation {
            Situation::Healthy | Situation::Standalone => &[],
            Situation::PeerDown => &[2],
            Situation::MemberDown => &[1],
            Situation::Stopped | Situation::New => &[1, 2, 3],
        };
        for &sid in stopped {
            self.ensemble.stop(sid);
            let mut script = format!("rm {sid}/data/zookeeper_server.pid");
            if self.situation == Situation::New {
                script += &format!(" && rm -r {sid}/data/* && echo {sid} > {sid}/data/myid");
            }
            assert_succeeds(&mut self.shell(&script));
        }
        if self.is_offline() {
            assert_succeeds(&mut self.shell("tar -cf saved.tar server-*"));
        }
    }

    fn is_offline(&self) -> bool {
        matches!(self.situation, Situation::Stopped | Situation::New)
    }

    fn shell(&self, script: &str) -> Command {
        let mut shell = Command::new("bash");
        shell.args(["-c", script]).stdin(Stdio::null());
        shell.env_clear().envs(&self.variables);
        shell.current_dir(self.ensemble.scratch_path(""));
        shell
    }

    /// Runs a row in an empty directory. If no server is running, its changes are then undone.
    pub(super) fn run(&self, row: &Row) -> Result<CommandOutput, SkipReason> {
        let dir = tempfile::tempdir().expect("create a temporary directory");
        let prefix = if row.stop_after.is_some() {
            "exec "
        } else {
            ""
        };
        let mut shell = self.shell(&format!("{prefix}{}", row.command));
        let _scratch = if row.command.contains("$SCRATCH") {
            let setup = ServerSetup::new(ServerKind::Oxkeeper, &dir.path().join("scratch"));
            let server = setup.with_binary(&self.release.binary).start()?;
            shell.env("SCRATCH", server.address().to_string());
            Some(server)
        } else {
            None
        };
        let outcome = run_to_completion(&mut shell, dir.path(), row);
        if self.is_offline() {
            assert_succeeds(&mut self.shell("rm -r server-* && tar -xf saved.tar"));
        }
        Ok(outcome)
    }
}

fn start_servers(release: &Release, situation: Situation) -> Result<Ensemble, SkipReason> {
    let size = if situation == Situation::Standalone {
        1
    } else {
        3
    };
    // With these settings the doctor has no warnings, which would hide a change of its exit code.
    // With mntr, it would report the slow syncs and pauses of a busy test machine.
    let plan = plan(&vec![ServerKind::Oxkeeper; size])
        .with_config("4lw.commands.whitelist", "srvr,ruok,conf,cons,hash")
        .with_config("autopurge.purgeInterval", "24")
        .with_config("preAllocSize", "64");
    let mut ensemble = if situation == Situation::Standalone {
        let mut ensemble = plan.client_ports(ClientPorts::InClientPortKey).build();
        ensemble.update_setup(1, |setup| setup.without_config("server.1"));
        ensemble
    } else {
        plan.build()
    };
    // Member 3 starts first and has the highest ID, so it leads, and member 1 follows.
    for sid in (1..=size).rev() {
        ensemble.update_setup(sid, |setup| setup.with_binary(&release.binary));
        ensemble.start(sid)?;
        if sid == 2 {
            ensemble.wait_until_all_serving();
        }
    }
    if situation == Situation::Standalone {
        let server = ensemble.server(1);
        wait_for("the server to serve", || {
            server
                .probe_four_letter_word("srvr")
                .ok()
                .filter(|text| text.contains("Mode: standalone"))
        });
    } else {
        ensemble.wait_until_all_serving();
    }
    Ok(ensemble)
}

/// Returns the whole environment of a row.
fn list_variables(
    release: &Release,
    ensemble: &Ensemble,
    session: i64,
) -> BTreeMap<&'static str, String> {
    let path = |name| ensemble.scratch_path(name).display().to_string();
    let system_path = std::env::var("PATH").expect("PATH is set");
    let search_path = format!(
        "{}:{}:{system_path}",
        path("programs"),
        release.scripts.display()
    );
    let peer = *ensemble.server_ids().last().expect("a member");
    BTreeMap::from([
        ("PATH", search_path),
        ("HOME", path("")),
        ("TMPDIR", path("")),
        ("OXKEEPER_BIN", release.binary.display().to_string()),
        ("ZOOCFGDIR", path("server-1")),
        ("ZOO_CONF_DIR", path("server-1")),
        ("ZOO_LOG_DIR", path("server-1")),
        ("ROOT", path("")),
        ("CFG", path("server-1/zoo.cfg")),
        ("DATA", path("server-1/data")),
        ("ADDRESS", ensemble.client_address(1).to_string()),
        (
            "PEER_CFG",
            ensemble
                .home_dir(peer)
                .join("zoo.cfg")
                .display()
                .to_string(),
        ),
        ("PEER_ADDRESS", ensemble.client_address(peer).to_string()),
        ("SESSION", format!("{session:#x}")),
        ("BACKUP", path("backup.tar")),
        ("EXPORT", path("export.txt")),
        ("SNAPSHOT", path("snapshot.0")),
        ("LOG", path("log.1")),
    ])
}

/// A shell whose descendants are killed if the test fails.
struct ProcessGroup(Child);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // This fails if all of them have exited.
            let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        }
    }
}

fn run_to_completion(shell: &mut Command, dir: &Path, row: &Row) -> CommandOutput {
    let create = |name| File::create(dir.join(name)).expect("create the file");
    let read = |name| fs::read(dir.join(name)).expect("read the file");
    let collect = |status| {
        CommandOutput::from(Output {
            status,
            stdout: read("stdout"),
            stderr: read("stderr"),
        })
    };
    shell.current_dir(dir).process_group(0);
    shell.stdout(create("stdout")).stderr(create("stderr"));
    let mut group = ProcessGroup(shell.spawn().expect("run bash"));
    let mut stop_after = row.stop_after.as_deref();
    let status = wait_for(&row.command, || {
        if stop_after
            .take_if(|text| collect(ExitStatus::default()).text().contains(*text))
            .is_some()
        {
            kill_process(Pid::from_child(&group.0), Signal::TERM).expect("signal the command");
        }
        group.0.try_wait().expect("poll the command")
    });
    collect(status)
}
