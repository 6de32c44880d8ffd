//! Tests what keeps a restart from failing or losing data, with servers that `zkServer.sh` has started.

mod guard;
mod preflight;
mod shutdown;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use ox_launch::ports::{MemberPorts, reserve_until_exit};
use ox_launch::{WAIT_TIMEOUT, parse_mode, send_four_letter_word, wait_for};
use rustix::process::{Pid, Signal, geteuid, kill_process};

/// Runs a command without root's capabilities, so that file modes apply to it.
const WITHOUT_CAPABILITIES: &str = "setpriv --bounding-set=-all --inh-caps=-all";

/// One server's files. Commands run in its directory, in which `bin` has the scripts and the binary.
struct Installation {
    root: tempfile::TempDir,
    port: u16,
}

/// The exit code of a command, and both of its outputs.
struct Outcome {
    code: Option<i32>,
    text: String,
}

impl Outcome {
    #[track_caller]
    fn expect(self, code: i32, parts: &[&str]) -> Self {
        assert_eq!(self.code, Some(code), "{}", self.text);
        for part in parts {
            assert!(self.text.contains(part), "no {part:?} in:\n{}", self.text);
        }
        self
    }

    #[track_caller]
    fn expect_none_of(self, parts: &[&str]) {
        for part in parts {
            assert!(!self.text.contains(part), "{part:?} in:\n{}", self.text);
        }
    }
}

impl Installation {
    fn new(port: u16, settings: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let home = root.path();
        for dir in ["bin", "conf", "data"] {
            fs::create_dir(home.join(dir)).unwrap();
        }
        let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../bin");
        for name in ["zkServer.sh", "zkEnv.sh"] {
            let link = home.join("bin").join(name);
            std::os::unix::fs::symlink(scripts.join(name), link).unwrap();
        }
        let binary = std::env::var_os("OXKEEPER_BIN");
        let binary = binary.unwrap_or(env!("CARGO_BIN_EXE_oxkeeper").into());
        std::os::unix::fs::symlink(binary, home.join("bin/oxkeeper")).unwrap();
        let config = format!(
            "tickTime=500\ninitLimit=60\nsyncLimit=60\nmaxSessionTimeout=60000\npreAllocSize=64\n\
             dataDir={}/data\nclientPort={port}\nclientPortAddress=127.0.0.1\n\
             admin.enableServer=false\n{settings}\n",
            home.display()
        );
        fs::write(home.join("conf/zoo.cfg"), config).unwrap();
        Self { root, port }
    }

    fn standalone(settings: &str) -> Self {
        Self::new(reserve_until_exit(), settings)
    }

    /// Starts a standalone server that has the znode `/kept`.
    fn start_standalone(settings: &str) -> Self {
        let server = Self::standalone(settings);
        server.start();
        server.shell("create /kept").expect(0, &[]);
        server
    }

    /// Starts three members that have the znode `/kept`, after `prepare` has run for each.
    fn start_ensemble(settings: &str, prepare: &str) -> ([Self; 3], [MemberPorts; 3]) {
        let ports = [(); 3].map(|()| MemberPorts::reserve());
        let lines = String::from_iter((1..).zip(&ports).map(|(id, ports): (u8, _)| {
            format!(
                "server.{id}=127.0.0.1:{}:{}\n",
                ports.quorum, ports.election
            )
        }));
        let members = [0, 1, 2].map(|index| {
            let member = Self::new(ports[index].client, &format!("{lines}{settings}"));
            let script = format!(
                "echo {} >data/myid\n{prepare}\nzkServer.sh start",
                index + 1
            );
            member.change(&script);
            member
        });
        members.iter().for_each(Self::wait_until_serving);
        members[0].shell("create /kept").expect(0, &[]);
        (members, ports)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn run(&self, script: &str) -> Outcome {
        let wrapper = if geteuid().is_root() {
            WITHOUT_CAPABILITIES
        } else {
            ""
        };
        self.run_under(wrapper, script)
    }

    fn run_under(&self, wrapper: &str, script: &str) -> Outcome {
        let search_path = std::env::var("PATH").unwrap();
        let output = Command::new("env")
            .args(wrapper.split_whitespace())
            .args(["bash", "-ec", &format!("exec 2>&1\n{script}")])
            .env_clear()
            .env(
                "PATH",
                format!("{}:{search_path}", self.path("bin").display()),
            )
            .env("OXKEEPER_BIN", self.path("bin/oxkeeper"))
            .env("ZOOCFGDIR", self.path("conf"))
            .env("ZOO_LOG_DIR", self.path("logs"))
            .current_dir(self.root.path())
            .stdin(Stdio::null())
            .output()
            .unwrap();
        Outcome {
            code: output.status.code(),
            text: String::from_utf8_lossy(&output.stdout).into_owned(),
        }
    }

    #[track_caller]
    fn change(&self, script: &str) {
        self.run(script).expect(0, &[]);
    }

    fn shell(&self, command: &str) -> Outcome {
        self.run(&format!(
            "oxkeeper shell -server 127.0.0.1:{} {command}",
            self.port
        ))
    }

    fn check_config(&self) -> Outcome {
        self.run("oxkeeper serve --check-config conf/zoo.cfg")
    }

    #[track_caller]
    fn start(&self) {
        self.change("zkServer.sh start");
        self.wait_until_serving();
    }

    fn wait_until_serving(&self) {
        wait_for("a serving server", || {
            let srvr =
                send_four_letter_word(([127, 0, 0, 1], self.port).into(), "srvr", WAIT_TIMEOUT);
            parse_mode(&srvr.ok()?).map(drop)
        });
    }

    /// Returns the server that runs with this installation's binary, whatever the pid file says.
    fn pid(&self) -> Option<Pid> {
        let command = format!("{}\0serve\0", self.path("bin/oxkeeper").display());
        fs::read_dir("/proc").unwrap().flatten().find_map(|entry| {
            let line = fs::read(entry.path().join("cmdline")).ok()?;
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?);
            pid.filter(|_| line.starts_with(command.as_bytes()))
        })
    }

    fn send_signal(&self, signal: Signal) {
        kill_process(self.pid().unwrap(), signal).unwrap();
    }

    /// Stops the server, and returns its log.
    fn stop(&self, signal: Signal) -> String {
        self.send_signal(signal);
        wait_for("the server to exit", || self.pid().is_none().then_some(()));
        self.read_log()
    }

    fn read_log(&self) -> String {
        self.run("cat logs/*.out").text
    }

    fn wait_for_log(&self, text: &str) {
        wait_for(text, || self.read_log().contains(text).then_some(()));
    }

    /// Expects `zkServer.sh restart` to leave the server running, and to print `parts`.
    #[track_caller]
    fn expect_refusal(&self, parts: &[&str]) -> Outcome {
        let before = self.pid();
        let outcome = self.run("zkServer.sh restart").expect(1, parts);
        assert!(before.is_some() && self.pid() == before, "{}", outcome.text);
        outcome.expect(1, &["FAILED TO RESTART"])
    }

    /// Expects `zkServer.sh restart` to start a server that has `/kept`.
    #[track_caller]
    fn expect_restart(&self) -> Outcome {
        let outcome = self.run("zkServer.sh restart");
        let outcome = outcome.expect(0, &["STOPPED", "STARTED"]);
        self.wait_until_serving();
        self.shell("stat /kept").expect(0, &[]);
        outcome
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        if let Some(pid) = self.pid() {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}
