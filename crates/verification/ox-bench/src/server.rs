//! Configures, starts and measures the servers under comparison.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use ox_launch::ports::ReservedPort;
use ox_launch::{Process, Server, memory_status_bytes, parse_zxid};
use rustix::process::Signal;

use crate::pool::Endpoints;
use crate::{Error, interrupt};

/// The default heap of the JVM, which is fixed and faulted in at startup.
const JVM_HEAP_FLAGS: [&str; 3] = ["-Xms2g", "-Xmx2g", "-XX:+AlwaysPreTouch"];
/// The heap of an ensemble member, of which nine run at once.
const JVM_MEMBER_HEAP_FLAGS: [&str; 2] = ["-Xms1g", "-Xmx1g"];
/// The limit of a heap that starts small, for workloads that measure memory.
const JVM_GROWING_HEAP_FLAG: &str = "-Xmx4g";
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
    pub(crate) tuning: Option<ApacheTuning>,
}

/// A configuration in which Apache ZooKeeper hands requests between fewer threads, which suits a
/// small machine. Neither has commit processor workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApacheTuning {
    Netty,
    /// The NIO selector threads read and write the sockets themselves.
    Inline,
}

/// The server implementation being benchmarked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ServerImplementation {
    Oxkeeper,
    Apache,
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
            tuning: None,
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
            tuning: None,
        })
    }

    /// Returns a tuned copy of the spec for Apache ZooKeeper.
    pub(crate) fn with_tuning(&self, tuning: ApacheTuning) -> Self {
        let (name, property) = match tuning {
            ApacheTuning::Netty => (
                "Netty",
                "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
            ),
            ApacheTuning::Inline => ("inline", "nio.numWorkerThreads=0"),
        };
        let flags = [property, "commitProcessor.numWorkerThreads=0"]
            .map(|property| format!("-Dzookeeper.{property}"));
        Self {
            name: format!("{}, {name}", self.name),
            command: [&self.command[..], &flags].concat(),
            implementation: self.implementation,
            tuning: Some(tuning),
        }
    }

    /// Returns a copy of this spec in which a JVM with the default heap has that of an ensemble
    /// member.
    pub(crate) fn with_member_heap(&self) -> Self {
        let mut spec = self.clone();
        if self.command.iter().any(|word| word == JVM_HEAP_FLAGS[0]) {
            // The JVM uses the last value of a flag.
            spec.command
                .extend(JVM_MEMBER_HEAP_FLAGS.map(str::to_owned));
        }
        spec
    }

    /// Returns a copy of this spec in which a JVM has a fixed heap of the given size. The heap is not
    /// faulted in at startup, because that would count as startup time.
    pub(crate) fn with_heap(&self, gibibytes: u64) -> Self {
        self.with_heap_flags(["-Xms", "-Xmx"].map(|flag| format!("{flag}{gibibytes}g")))
    }

    /// Returns a copy of this spec in which a JVM's resident size depends on its load.
    pub(crate) fn with_growing_heap(&self) -> Self {
        self.with_heap_flags([JVM_GROWING_HEAP_FLAG.to_owned()])
    }

    fn with_heap_flags(&self, flags: impl IntoIterator<Item = String>) -> Self {
        let mut spec = self.clone();
        if self.implementation == ServerImplementation::Apache {
            spec.command
                .retain(|word| !JVM_HEAP_FLAGS.contains(&&word[..]));
            spec.command.extend(flags);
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
        let port = free_ports(1)[0];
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
        let (config, quiet) = (self.path().join("zoo.cfg"), self.path().join("logback.xml"));
        // The session timeout is long because the load generator sends no pings.
        let text = format!(
            "tickTime=2000\ndataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\n\
             maxClientCnxns=0\nclientPortListenBacklog=4096\nmaxSessionTimeout=3600000\n\
             admin.enableServer=false\n4lw.commands.whitelist=*\n{extra_lines}",
            self.path().join("data").display()
        );
        fs::write(&config, text)
            .and_then(|()| fs::write(&quiet, LOGBACK_CONFIG))
            .map_err(Error::io("writing the server's files"))?;
        let program = &self.spec.command[0];
        let mut command = Command::new(program);
        command.args(&self.spec.command[1..]);
        command.args(properties.iter().map(|property| format!("-D{property}")));
        let is_jvm = self.spec.implementation == ServerImplementation::Apache;
        if is_jvm {
            command.arg(format!("-Dlogback.configurationFile={}", quiet.display()));
            command.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
        }
        let process = Process::spawn(command.arg(config), &self.path().join("server.log"))
            .map_err(Error::io(format!("starting {program}")))?;
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        Ok(ServerProcess(Server::new(process, address, is_jvm, None)))
    }
}

fn file_names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.collect()
}

/// Returns `count` distinct free loopback ports.
pub(crate) fn free_ports(count: usize) -> Vec<u16> {
    // The reservations end on return, because the load generator needs the file descriptors.
    let ports: Vec<_> = (0..count).map(|_| ReservedPort::reserve()).collect();
    ports.iter().map(ReservedPort::number).collect()
}

/// A running server process, killed on drop.
#[derive(Debug)]
pub(crate) struct ServerProcess(Server);

impl ServerProcess {
    pub(crate) fn endpoints(&self) -> Endpoints {
        Endpoints {
            addresses: vec![self.0.address()],
            tls: None,
        }
    }

    pub(crate) fn pid(&self) -> u32 {
        self.0.pid()
    }

    /// Polls `srvr` until the server is serving clients, and returns its mode.
    pub(crate) fn wait_until_serving(&mut self) -> Result<String, Error> {
        let mut started = None;
        interrupt::wait_until("the server to serve", || {
            started = self.0.poll_startup();
            Ok(started.is_some())
        })?;
        started.expect("the wait has ended").map_err(|failure| {
            let status = self.0.exit_status().unwrap_or_default();
            let last = failure.log.lines().last().unwrap_or_default();
            Error::Other(format!("the server did not start ({status}): {last}"))
        })
    }

    /// Returns the last zxid reported by `srvr`.
    pub(crate) fn last_zxid(&self) -> Result<i64, Error> {
        let text = self.0.four_letter_word("srvr");
        parse_zxid(&text.map_err(Error::io("sending srvr"))?)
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
        memory_status_bytes(self.pid(), field)
            .ok_or_else(|| Error::Other(format!("no {field} in /proc/<pid>/status")))
    }

    /// Resets `VmHWM` to the current resident size.
    pub(crate) fn reset_peak_memory(&self) -> Result<(), Error> {
        let path = format!("/proc/{}/clear_refs", self.pid());
        fs::write(&path, "5").map_err(Error::io(format!("writing {path}")))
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
            if output.status.success() {
                Ok(text)
            } else {
                Err(Error::Other(format!("jcmd {command} failed: {text}")))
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
    pub(crate) fn kill(&self) {
        self.0.send_signal(Signal::KILL);
    }

    /// Sends SIGTERM and waits for the server to exit.
    pub(crate) fn stop(self) {
        self.0.send_signal(Signal::TERM);
        self.0.wait_for_exit(Duration::MAX);
    }
}
