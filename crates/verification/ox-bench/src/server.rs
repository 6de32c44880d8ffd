//! Starts, queries, measures and ends a server process.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use ox_client::Servers;
use rustix::param::clock_ticks_per_second;
use rustix::process::{Pid, Signal, kill_process};

use crate::Error;
use crate::floor::Calls;

/// The time limit for starting and for ending a server.
const PATIENCE: Duration = Duration::from_secs(120);

/// The flags of the JVM: the heap size of Apache's own start script, and defaults otherwise.
const JVM_FLAGS: [&str; 1] = ["-Xmx1000m"];

/// A kind of server, and how to start it.
#[derive(Clone, Debug)]
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    command: Vec<String>,
    pub(crate) make: Make,
}

/// Which program a server is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Make {
    Oxkeeper,
    Apache,
    Floor,
}

impl Kind {
    pub(crate) fn oxkeeper(binary: &Path) -> Result<Self, Error> {
        let binary = binary
            .canonicalize()
            .map_err(Error::io(format!("the server {}", binary.display())))?;
        Ok(Self {
            name: "Oxkeeper",
            command: vec![binary.display().to_string(), "serve".into()],
            make: Make::Oxkeeper,
        })
    }

    /// Another build, to compare with. It is called as its file is.
    pub(crate) fn baseline(binary: &Path) -> Result<Self, Error> {
        Ok(Self {
            name: String::leak(binary.file_name().unwrap_or_default().display().to_string()),
            ..Self::oxkeeper(binary)?
        })
    }

    /// This program as a [floor](crate::floor).
    pub(crate) fn floor(calls: Calls) -> io::Result<Self> {
        calls.check()?;
        let (name, word) = match calls {
            Calls::Epoll => ("floor by epoll", "epoll"),
            Calls::IoUring => ("floor by io_uring", "io-uring"),
        };
        let program = std::env::current_exe()?.display().to_string();
        Ok(Self {
            name,
            command: vec![program, "floor".into(), word.into()],
            make: Make::Floor,
        })
    }

    /// The same server, run by a program that these words start.
    pub(crate) fn under(&self, words: &[&str]) -> Self {
        let words = words.iter().map(|&word| word.to_owned());
        Self {
            command: words.chain(self.command.clone()).collect(),
            ..*self
        }
    }

    /// Returns the reason if it is not available.
    pub(crate) fn apache(jars: &Path) -> Result<Self, String> {
        let has_jars = fs::read_dir(jars).is_ok_and(|mut entries| {
            entries.any(|entry| {
                entry.is_ok_and(|entry| {
                    let name = entry.file_name();
                    name.to_string_lossy().starts_with("zookeeper-3.9.5")
                })
            })
        });
        if !has_jars {
            return Err(format!(
                "no jars of Apache ZooKeeper 3.9.5 in {}",
                jars.display()
            ));
        }
        let java = Command::new("java")
            .arg("-version")
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status();
        if !java.is_ok_and(|status| status.success()) {
            return Err("no java in PATH".into());
        }
        let mut command = vec!["java".to_owned()];
        command.extend(JVM_FLAGS.map(str::to_owned));
        command.extend(["-cp".into(), format!("{}/*", jars.display())]);
        Ok(Self {
            name: "Apache 3.9.5",
            command,
            make: Make::Apache,
        })
    }

    /// Its program, without what makes it a server.
    pub(crate) fn tool(&self) -> Command {
        let mut words = self.command.iter().filter(|word| *word != "serve");
        let mut command = Command::new(words.next().expect("a kind has a command"));
        command.args(words);
        command
    }

    /// The command in a readable form.
    pub(crate) fn describe(&self) -> String {
        self.command.join(" ")
    }
}

/// The folder of a server, which can be started several times.
#[derive(Debug)]
pub(crate) struct Home {
    kind: Kind,
    folder: tempfile::TempDir,
}

impl Home {
    pub(crate) fn new(kind: &Kind, data: &Path) -> Result<Self, Error> {
        let folder = tempfile::tempdir_in(data).map_err(Error::io("a folder for a server"))?;
        Ok(Self {
            kind: kind.clone(),
            folder,
        })
    }

    /// The folder with snapshots and logs.
    pub(crate) fn files(&self) -> PathBuf {
        self.folder.path().join("data/version-2")
    }

    /// What the server has logged since its last start.
    pub(crate) fn log(&self) -> Result<String, Error> {
        fs::read_to_string(self.folder.path().join("server.log"))
            .map_err(Error::io("the log of a server"))
    }

    /// Starts a single server. Returns it with the time from exec to the first `srvr` that shows a
    /// mode.
    pub(crate) fn start(&self, properties: &[&str]) -> Result<(Server, Duration), Error> {
        let port = free_ports(1)?[0];
        let begun = Instant::now();
        let mut server = self.launch(port, "", properties)?;
        server.wait_until_serving()?;
        Ok((server, begun.elapsed()))
    }

    /// Makes this the home of the ensemble's member `id`.
    pub(crate) fn become_member(&self, id: usize) -> Result<(), Error> {
        let data = self.folder.path().join("data");
        fs::create_dir_all(&data)
            .and_then(|()| fs::write(data.join("myid"), format!("{id}\n")))
            .map_err(Error::io("the id of a server"))
    }

    /// Starts the server without waiting until it serves. `ensemble` is appended to its zoo.cfg.
    pub(crate) fn launch(
        &self,
        port: u16,
        ensemble: &str,
        properties: &[&str],
    ) -> Result<Server, Error> {
        let home = self.folder.path();
        let config = home.join("zoo.cfg");
        let mut text = String::new();
        for (key, value) in [
            ("tickTime", "2000".to_owned()),
            ("dataDir", home.join("data").display().to_string()),
            ("clientPort", port.to_string()),
            ("clientPortAddress", "127.0.0.1".to_owned()),
            ("maxClientCnxns", "0".to_owned()),
            ("admin.enableServer", "false".to_owned()),
            ("4lw.commands.whitelist", "*".to_owned()),
        ] {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{key}={value}");
        }
        text.push_str(ensemble);
        let quiet = home.join("logback.xml");
        fs::write(&config, text)
            .and_then(|()| fs::write(&quiet, "<configuration/>"))
            .and_then(|()| File::create(home.join("server.log")))
            .map_err(Error::io("the files of a server"))
            .and_then(|log| self.spawn(&config, &quiet, properties, port, log))
    }

    fn spawn(
        &self,
        config: &Path,
        quiet: &Path,
        properties: &[&str],
        port: u16,
        log: File,
    ) -> Result<Server, Error> {
        let (program, words) = self
            .kind
            .command
            .split_first()
            .expect("a kind has a command");
        let mut command = Command::new(program);
        command.args(words);
        command.args(properties.iter().map(|property| format!("-D{property}")));
        if self.kind.make == Make::Apache {
            command
                .arg(format!("-Dlogback.configurationFile={}", quiet.display()))
                .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
        }
        let errors = log.try_clone().map_err(Error::io("the log of a server"))?;
        let child = command
            .arg(config)
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors)
            .spawn()
            .map_err(Error::io(format!("starting {program}")))?;
        Ok(Server {
            child,
            address: SocketAddr::from(([127, 0, 0, 1], port)),
        })
    }
}

/// Different free ports on the loopback address.
pub(crate) fn free_ports(count: usize) -> Result<Vec<u16>, Error> {
    let listener = |_| TcpListener::bind(("127.0.0.1", 0));
    // All listeners stay open until the last port is found.
    let listeners: io::Result<Vec<_>> = (0..count).map(listener).collect();
    let port = |listener: &TcpListener| Ok(listener.local_addr()?.port());
    listeners
        .and_then(|listeners| listeners.iter().map(port).collect())
        .map_err(Error::io("a free port"))
}

/// A running server. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Server {
    child: Child,
    address: SocketAddr,
}

impl Server {
    pub(crate) fn servers(&self) -> Servers {
        let Ok(servers) = self.address.to_string().parse();
        servers
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits until the server serves clients, by asking again and again. Returns the mode that
    /// `srvr` shows.
    pub(crate) fn wait_until_serving(&mut self) -> Result<String, Error> {
        const PAUSE: Duration = Duration::from_millis(1);
        let begun = Instant::now();
        while begun.elapsed() < PATIENCE {
            let text = self.srvr().unwrap_or_default();
            if let Some(mode) = text.lines().find_map(|line| line.strip_prefix("Mode: ")) {
                return Ok(mode.to_owned());
            }
            if let Ok(Some(status)) = self.child.try_wait() {
                return Err(Error::Other(format!("the server did not start: {status}")));
            }
            thread::sleep(PAUSE);
        }
        Err(Error::Other("the server does not serve".into()))
    }

    fn srvr(&self) -> io::Result<String> {
        const ANSWER: Duration = Duration::from_millis(500);
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(ANSWER))?;
        stream.write_all(b"srvr")?;
        let mut text = String::new();
        stream.read_to_string(&mut text)?;
        Ok(text)
    }

    /// The last zxid that `srvr` shows.
    pub(crate) fn last_zxid(&self) -> Result<i64, Error> {
        let text = self.srvr().map_err(Error::io("asking srvr"))?;
        text.lines()
            .find_map(|line| line.strip_prefix("Zxid: 0x"))
            .and_then(|hex| i64::from_str_radix(hex, 16).ok())
            .ok_or_else(|| Error::Other("srvr tells no zxid".into()))
    }

    /// The CPU seconds of all its threads so far, in user and system mode.
    pub(crate) fn cpu_seconds(&self) -> Result<f64, Error> {
        let stat = self.proc("stat")?;
        let ticks = cpu_ticks(&stat).ok_or_else(|| Error::Other("unreadable stat".into()))?;
        #[expect(clippy::cast_precision_loss, reason = "ticks of hours fit a double")]
        Ok(ticks as f64 / clock_ticks_per_second() as f64)
    }

    /// A value from its status in bytes: `VmRSS`, `RssAnon`.
    pub(crate) fn memory(&self, field: &str) -> Result<u64, Error> {
        status_bytes(self.child.id(), field).ok_or_else(|| Error::Other(format!("no {field}")))
    }

    fn proc(&self, file: &str) -> Result<String, Error> {
        let path = format!("/proc/{}/{file}", self.child.id());
        fs::read_to_string(&path).map_err(Error::io(path))
    }

    /// Sends SIGKILL, and does not wait: the system takes a while to free much memory.
    pub(crate) fn kill(&mut self) -> Result<(), Error> {
        self.child.kill().map_err(Error::io("SIGKILL"))
    }

    /// Ends the server with SIGTERM and waits for it.
    pub(crate) fn stop(mut self) -> Result<(), Error> {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        let pid = pid.ok_or_else(|| Error::Other("no pid".into()))?;
        kill_process(pid, Signal::TERM).map_err(|errno| Error::io("SIGTERM")(errno.into()))?;
        self.child
            .wait()
            .map_err(Error::io("waiting for a server"))?;
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A value from the status of a process in bytes; `None` if it has ended.
pub(crate) fn status_bytes(pid: u32, field: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let mut lines = status.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = lines.find(|(key, _)| *key == field)?;
    let kibibytes: u64 = value.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes * 1024)
}

/// utime and stime: the 14th and 15th field, counted after the name in parentheses, because that
/// may contain spaces.
fn cpu_ticks(stat: &str) -> Option<u64> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_whitespace().skip(11);
    let mut next = || fields.next()?.parse::<u64>().ok();
    Some(next()? + next()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_ticks_are_found_after_any_name() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194560 100 0 0 0 31 11 0 0 20 0 1 0 5 0 0";
        assert_eq!(cpu_ticks(stat), Some(42));
        assert_eq!(cpu_ticks("7 (a"), None);
    }
}
