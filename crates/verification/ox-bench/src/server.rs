//! Starts, queries, measures and stops server processes.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::floor::IoBackend;
use crate::pool::Endpoints;
use crate::{Error, interrupt};

/// The default heap of the JVM, which is fixed and faulted in at startup.
const JVM_HEAP_FLAGS: [&str; 3] = ["-Xms2g", "-Xmx2g", "-XX:+AlwaysPreTouch"];
/// G1 with a short pause goal.
const JVM_GC_FLAGS: [&str; 2] = ["-XX:+UseG1GC", "-XX:MaxGCPauseMillis=50"];

/// Disables Apache ZooKeeper's logging. Logback's default level is DEBUG, at which the server builds
/// messages for every request even if no appender writes them.
const LOGBACK_CONFIG: &str = r#"<configuration><root level="OFF"/></configuration>"#;

/// A system property that disables periodic snapshots. The server still takes a snapshot at startup
/// if it replayed transactions.
pub(crate) const DISABLE_SNAPSHOTS_PROPERTY: &str = "zookeeper.snapCount=2000000000";

/// A server implementation and the command that starts it.
#[derive(Clone, Debug)]
pub(crate) struct ServerSpec {
    pub(crate) name: String,
    command: Vec<String>,
    pub(crate) implementation: ServerImplementation,
}

/// The server implementation being benchmarked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerImplementation {
    Oxkeeper,
    Apache,
    Floor,
}

impl ServerSpec {
    pub(crate) fn for_oxkeeper(binary: &Path) -> Result<Self, Error> {
        let binary = binary.canonicalize().map_err(Error::io(format!(
            "locating the server binary {}",
            binary.display()
        )))?;
        Ok(Self {
            name: "Oxkeeper".into(),
            command: vec![binary.display().to_string(), "serve".into()],
            implementation: ServerImplementation::Oxkeeper,
        })
    }

    /// Creates the spec that runs this executable as the I/O-only [baseline server](crate::floor).
    pub(crate) fn for_io_only_server(backend: IoBackend) -> io::Result<Self> {
        backend.check_available()?;
        let word = match backend {
            IoBackend::Epoll => "epoll",
            IoBackend::IoUring => "io-uring",
        };
        let program = std::env::current_exe()?.display().to_string();
        Ok(Self {
            name: "floor".into(),
            command: vec![program, "floor".into(), word.into()],
            implementation: ServerImplementation::Floor,
        })
    }

    /// Returns a copy of this spec whose command line is prefixed with the wrapper command `words`.
    pub(crate) fn with_wrapper_command(&self, words: &[&str]) -> Self {
        let words = words.iter().map(|&word| word.to_owned());
        Self {
            command: words.chain(self.command.clone()).collect(),
            ..self.clone()
        }
    }

    /// Creates the spec for Apache ZooKeeper, or returns the reason why it is unavailable.
    pub(crate) fn for_apache_zookeeper(jars: &Path) -> Result<Self, String> {
        let version = file_names(jars).into_iter().find_map(|name| {
            let version = name.strip_prefix("zookeeper-")?.strip_suffix(".jar")?;
            (version.starts_with(|c: char| c.is_ascii_digit())).then(|| version.to_owned())
        });
        let version = version
            .ok_or_else(|| format!("Apache ZooKeeper jars not found in {}", jars.display()))?;
        let java = Command::new("java")
            .arg("-version")
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status();
        if !java.is_ok_and(|status| status.success()) {
            return Err("java not found in PATH".into());
        }
        let mut command = vec!["java".to_owned()];
        command.extend(JVM_HEAP_FLAGS.map(str::to_owned));
        command.extend(JVM_GC_FLAGS.map(str::to_owned));
        command.extend(["-cp".into(), format!("{}/*", jars.display())]);
        Ok(Self {
            name: format!("Apache {version}"),
            command,
            implementation: ServerImplementation::Apache,
        })
    }

    /// Returns a copy of this spec in which a JVM has a fixed heap of the given size. The heap is not
    /// faulted in at startup, because that would count as startup time.
    pub(crate) fn with_heap(&self, gibibytes: u64) -> Self {
        let mut spec = self.clone();
        if self.implementation == ServerImplementation::Apache {
            spec.command
                .retain(|word| !JVM_HEAP_FLAGS.contains(&&word[..]));
            spec.command
                .extend(["-Xms", "-Xmx"].map(|flag| format!("{flag}{gibibytes}g")));
        }
        spec
    }

    pub(crate) fn is_oxkeeper(&self) -> bool {
        self.implementation == ServerImplementation::Oxkeeper
    }

    /// Returns the command without the server arguments, for running offline tools.
    pub(crate) fn tool_command(&self) -> Command {
        let mut words = self.command.iter().filter(|word| *word != "serve");
        let mut command = Command::new(words.next().expect("the command is not empty"));
        command.args(words);
        command
    }

    /// Formats the command for display.
    pub(crate) fn command_line(&self) -> String {
        self.command.join(" ")
    }
}

/// A server's working directory, which persists across restarts.
#[derive(Debug)]
pub(crate) struct ServerDir {
    spec: ServerSpec,
    dir: tempfile::TempDir,
}

impl ServerDir {
    pub(crate) fn new(spec: &ServerSpec, data: &Path) -> Result<Self, Error> {
        let dir = tempfile::tempdir_in(data).map_err(Error::io("creating a server directory"))?;
        Ok(Self {
            spec: spec.clone(),
            dir,
        })
    }

    /// Returns the directory with the snapshots and transaction logs.
    pub(crate) fn data_files_dir(&self) -> PathBuf {
        self.dir.path().join("data/version-2")
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the zxids and paths of the data files with this name prefix, in zxid order.
    pub(crate) fn list_files(&self, prefix: &str) -> Vec<(i64, PathBuf)> {
        let dir = self.data_files_dir();
        let files = file_names(&dir).into_iter().filter_map(|name| {
            let zxid = i64::from_str_radix(name.strip_prefix(prefix)?, 16).ok()?;
            Some((zxid, dir.join(name)))
        });
        let mut files: Vec<_> = files.collect();
        files.sort();
        files
    }

    pub(crate) fn newest_snapshot(&self) -> Option<(i64, PathBuf)> {
        self.list_files("snapshot.").pop()
    }

    pub(crate) fn is_snapshot_in_progress(&self) -> bool {
        let names = file_names(&self.data_files_dir());
        names.iter().any(|name| name.starts_with("tmp.snapshot."))
    }

    /// Starts a standalone server. Returns the server and its startup time, measured from process
    /// start until `srvr` reports a mode.
    pub(crate) fn start(&self, properties: &[&str]) -> Result<(ServerProcess, Duration), Error> {
        let port = free_ports(1)?[0];
        let started = Instant::now();
        let mut server = self.start_without_waiting(port, "", properties)?;
        server.wait_until_serving()?;
        Ok((server, started.elapsed()))
    }

    /// Writes the `myid` file for ensemble member `id`.
    pub(crate) fn write_myid(&self, id: usize) -> Result<(), Error> {
        let data = self.dir.path().join("data");
        fs::create_dir_all(&data)
            .and_then(|()| fs::write(data.join("myid"), format!("{id}\n")))
            .map_err(Error::io("writing myid"))
    }

    /// Starts the server without waiting for it to become ready. The configuration lines in
    /// `extra_lines` are appended to its zoo.cfg.
    pub(crate) fn start_without_waiting(
        &self,
        port: u16,
        extra_lines: &str,
        properties: &[&str],
    ) -> Result<ServerProcess, Error> {
        let server_dir = self.dir.path();
        let config = server_dir.join("zoo.cfg");
        let mut text = String::new();
        for (key, value) in [
            ("tickTime", "2000".to_owned()),
            ("dataDir", server_dir.join("data").display().to_string()),
            ("clientPort", port.to_string()),
            ("clientPortAddress", "127.0.0.1".to_owned()),
            ("maxClientCnxns", "0".to_owned()),
            ("clientPortListenBacklog", "4096".to_owned()),
            // The load generator sends no pings.
            ("maxSessionTimeout", "3600000".to_owned()),
            ("admin.enableServer", "false".to_owned()),
            ("4lw.commands.whitelist", "*".to_owned()),
        ] {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{key}={value}");
        }
        text.push_str(extra_lines);
        let quiet = server_dir.join("logback.xml");
        fs::write(&config, text)
            .and_then(|()| fs::write(&quiet, LOGBACK_CONFIG))
            .and_then(|()| File::create(server_dir.join("server.log")))
            .map_err(Error::io("writing the server's files"))
            .and_then(|log| self.spawn_process(&config, &quiet, properties, port, log))
    }

    fn spawn_process(
        &self,
        config: &Path,
        logging_config: &Path,
        properties: &[&str],
        port: u16,
        log: File,
    ) -> Result<ServerProcess, Error> {
        let (program, words) = self
            .spec
            .command
            .split_first()
            .expect("the command is not empty");
        let mut command = Command::new(program);
        command.args(words);
        command.args(properties.iter().map(|property| format!("-D{property}")));
        if self.spec.implementation == ServerImplementation::Apache {
            command
                .arg(format!(
                    "-Dlogback.configurationFile={}",
                    logging_config.display()
                ))
                .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
        }
        let errors = log
            .try_clone()
            .map_err(Error::io("opening the server log"))?;
        let child = command
            .arg(config)
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors)
            .spawn()
            .map_err(Error::io(format!("starting {program}")))?;
        Ok(ServerProcess {
            child,
            address: SocketAddr::from(([127, 0, 0, 1], port)),
            log: self.path().join("server.log"),
        })
    }
}

fn file_names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.collect()
}

/// Returns `count` distinct free loopback ports.
pub(crate) fn free_ports(count: usize) -> Result<Vec<u16>, Error> {
    let listener = |_| TcpListener::bind(("127.0.0.1", 0));
    // All listeners stay open until the last port is found.
    let listeners: io::Result<Vec<_>> = (0..count).map(listener).collect();
    let port = |listener: &TcpListener| Ok(listener.local_addr()?.port());
    listeners
        .and_then(|listeners| listeners.iter().map(port).collect())
        .map_err(Error::io("finding a free port"))
}

/// A running server process, killed on drop.
#[derive(Debug)]
pub(crate) struct ServerProcess {
    child: Child,
    address: SocketAddr,
    log: PathBuf,
}

impl ServerProcess {
    pub(crate) fn endpoints(&self) -> Endpoints {
        Endpoints {
            addresses: vec![self.address],
            tls: None,
        }
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Polls `srvr` until the server is serving clients, and returns its mode.
    pub(crate) fn wait_until_serving(&mut self) -> Result<String, Error> {
        let mut mode = None;
        interrupt::wait_until("the server to serve", || {
            if let Ok(Some(status)) = self.child.try_wait() {
                let log = fs::read_to_string(&self.log).unwrap_or_default();
                let last = log.lines().last().unwrap_or_default();
                return Err(Error::Other(format!(
                    "the server did not start ({status}): {last}"
                )));
            }
            let text = self.query_srvr().unwrap_or_default();
            mode = text
                .lines()
                .find_map(|line| Some(line.strip_prefix("Mode: ")?.to_owned()));
            Ok(mode.is_some())
        })?;
        Ok(mode.unwrap_or_default())
    }

    fn query_srvr(&self) -> io::Result<String> {
        const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        stream.write_all(b"srvr")?;
        let mut text = String::new();
        stream.read_to_string(&mut text)?;
        Ok(text)
    }

    /// Returns the last zxid reported by `srvr`.
    pub(crate) fn last_zxid(&self) -> Result<i64, Error> {
        let text = self.query_srvr().map_err(Error::io("sending srvr"))?;
        text.lines()
            .find_map(|line| line.strip_prefix("Zxid: 0x"))
            .and_then(|hex| i64::from_str_radix(hex, 16).ok())
            .ok_or_else(|| Error::Other("srvr output has no zxid".into()))
    }

    /// Returns the user and system CPU time of all threads so far. `/proc` has it only in ticks of
    /// 10 ms, which is too coarse for short rounds.
    #[expect(unsafe_code, reason = "rustix has no clock_getcpuclockid")]
    pub(crate) fn cpu_time(&self) -> Result<Duration, Error> {
        let mut clock = 0;
        // SAFETY: both functions only write to the locals that they are given, and a `timespec` of
        // zeros is valid.
        let (succeeded, time) = unsafe {
            let mut time: libc::timespec = std::mem::zeroed();
            let succeeded = libc::clock_getcpuclockid(self.pid().cast_signed(), &mut clock) == 0
                && libc::clock_gettime(clock, &mut time) == 0;
            (succeeded, time)
        };
        match (succeeded, time.tv_sec.try_into(), time.tv_nsec.try_into()) {
            (true, Ok(seconds), Ok(nanos)) => Ok(Duration::new(seconds, nanos)),
            _ => Err(Error::Other("cannot read the server's CPU time".into())),
        }
    }

    /// Returns a memory field of `/proc/<pid>/status` in bytes, such as `VmRSS` or `RssAnon`.
    pub(crate) fn memory_bytes(&self, field: &str) -> Result<u64, Error> {
        read_memory_status_bytes(self.child.id(), field)
            .ok_or_else(|| Error::Other(format!("no {field} in /proc/<pid>/status")))
    }

    /// Runs a full garbage collection in a JVM, and returns the heap that remains in use, in bytes.
    pub(crate) fn live_heap_bytes(&self) -> Result<u64, Error> {
        let jcmd = |command| {
            let output = Command::new("jcmd")
                .arg(self.pid().to_string())
                .arg(command)
                .output();
            let output = output.map_err(Error::io("running jcmd"))?;
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            match output.status.success() {
                true => Ok(text),
                false => Err(Error::Other(format!("jcmd {command} failed: {text}"))),
            }
        };
        jcmd("GC.run")?;
        let text = jcmd("GC.heap_info")?;
        let used = text
            .split_once(" used ")
            .and_then(|(_, rest)| rest.split_once('K'));
        let kibibytes: Option<u64> = used.and_then(|(number, _)| number.parse().ok());
        let bytes = kibibytes.map(|kibibytes| kibibytes * 1024);
        bytes.ok_or_else(|| Error::Other(format!("no heap usage in the output of jcmd: {text}")))
    }

    /// Sends SIGKILL without waiting for the process to exit, because the kernel takes a while to
    /// free a large process's memory.
    pub(crate) fn kill(&mut self) -> Result<(), Error> {
        self.child.kill().map_err(Error::io("SIGKILL"))
    }

    /// Sends SIGTERM and waits for the server to exit.
    pub(crate) fn stop(mut self) -> Result<(), Error> {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        let pid = pid.ok_or_else(|| Error::Other("invalid process ID".into()))?;
        kill_process(pid, Signal::TERM).map_err(|errno| Error::io("SIGTERM")(errno.into()))?;
        self.child
            .wait()
            .map_err(Error::io("waiting for a server"))?;
        Ok(())
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns a memory field of `/proc/<pid>/status` in bytes, or `None` if the process has exited.
pub(crate) fn read_memory_status_bytes(pid: u32, field: &str) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let mut lines = status.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = lines.find(|(key, _)| *key == field)?;
    let kibibytes: u64 = value.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes * 1024)
}
