//! A process that serves ZooKeeper's client port, which is probed with four-letter words.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::ops::{Deref, DerefMut};
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::process::Signal;

use crate::Process;
use crate::ports::ReservedPort;

/// The timeout for a graceful shutdown on SIGTERM. It is long because the server syncs files on a
/// disk that other tests share.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for probing a starting server. It is short because a starting Apache server may
/// accept a connection and never respond.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The timeout for probes after the server's first response. It is long so that a server on a busy
/// machine is not mistaken for one that is not serving.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A running Oxkeeper or Apache ZooKeeper server.
#[derive(Debug)]
pub struct Server {
    process: Process,
    address: SocketAddr,
    is_jvm: bool,
    has_responded: AtomicBool,
    _claim: Option<ReservedPort>,
}

/// The exit code and output of a server that failed to start.
#[derive(Debug)]
pub struct StartupFailure {
    /// The exit code, or `None` if it was killed by a signal.
    pub code: Option<i32>,
    /// The combined stdout and stderr.
    pub log: String,
}

impl Server {
    /// Wraps a process that will serve clients at `address`. The reservation `claim` is held until
    /// the process has exited.
    pub fn new(
        process: Process,
        address: SocketAddr,
        is_jvm: bool,
        claim: Option<ReservedPort>,
    ) -> Self {
        Self {
            process,
            address,
            is_jvm,
            has_responded: AtomicBool::new(false),
            _claim: claim,
        }
    }

    /// Returns the client address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the connect string, `127.0.0.1:port`.
    pub fn connect_string(&self) -> String {
        self.address.to_string()
    }

    /// Checks on a starting server. Returns its mode once it is serving, its failure if it has
    /// exited, and otherwise `None`.
    pub fn poll_startup(&mut self) -> Option<Result<String, StartupFailure>> {
        if let Some(status) = self.exit_status() {
            let (code, log) = (status.code(), self.read_log());
            return Some(Err(StartupFailure { code, log }));
        }
        let text = self.probe_four_letter_word("srvr").ok()?;
        Some(Ok(parse_mode(&text)?.to_owned()))
    }

    /// Returns the response to a four-letter word.
    pub fn four_letter_word(&self, word: &str) -> io::Result<String> {
        send_four_letter_word(self.address, word, Duration::from_secs(10))
    }

    /// Sends a four-letter word to a server that may still be starting.
    pub fn probe_four_letter_word(&self, word: &str) -> io::Result<String> {
        let stream = TcpStream::connect_timeout(&self.address, PROBE_TIMEOUT)?;
        let text = if self.has_responded.load(Ordering::Relaxed) {
            exchange(stream, word, RESPONSE_TIMEOUT)?
        } else {
            exchange(stream, word, PROBE_TIMEOUT)?
        };
        self.has_responded.store(true, Ordering::Relaxed);
        Ok(text)
    }

    /// Returns the last zxid that the server reports in `srvr`.
    pub fn last_zxid(&self) -> i64 {
        let text = self.four_letter_word("srvr").expect("send srvr");
        parse_zxid(&text).unwrap_or_else(|| panic!("no Zxid in srvr:\n{text}"))
    }

    /// Kills the server with SIGKILL, and waits for it to exit.
    pub fn kill(self) {
        drop(self);
    }

    /// Stops the server with SIGTERM. It must exit in time with code 0, or 143 for a JVM.
    #[track_caller]
    pub fn terminate(self) {
        self.send_signal(Signal::TERM);
        let clean = if self.is_jvm { 143 } else { 0 };
        let (status, log) = self.wait_for_exit(STOP_TIMEOUT);
        let Some(status) = status else {
            panic!("still running {STOP_TIMEOUT:?} after SIGTERM:\n{log}");
        };
        assert_eq!(status.code(), Some(clean), "after SIGTERM:\n{log}");
    }

    /// See [`Process::wait_for_exit`].
    pub fn wait_for_exit(self, time_limit: Duration) -> (Option<ExitStatus>, String) {
        self.process.wait_for_exit(time_limit)
    }
}

impl Deref for Server {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.process
    }
}

impl DerefMut for Server {
    fn deref_mut(&mut self) -> &mut Process {
        &mut self.process
    }
}

/// Returns the response to a four-letter word. `limit` is the connect and read timeout.
pub fn send_four_letter_word(to: SocketAddr, word: &str, limit: Duration) -> io::Result<String> {
    exchange(TcpStream::connect_timeout(&to, limit)?, word, limit)
}

fn exchange(mut stream: TcpStream, word: &str, read_timeout: Duration) -> io::Result<String> {
    stream.set_read_timeout(Some(read_timeout))?;
    stream.write_all(word.as_bytes())?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the mode in a response to `srvr`, or `None` if the server is not serving.
pub fn parse_mode(srvr: &str) -> Option<&str> {
    srvr.lines().find_map(|line| line.strip_prefix("Mode: "))
}

/// Returns the zxid in a response to `srvr`, or `None` if the server is not serving.
pub fn parse_zxid(srvr: &str) -> Option<i64> {
    let hex = srvr.lines().find_map(|it| it.strip_prefix("Zxid: 0x"))?;
    i64::from_str_radix(hex.trim(), 16).ok()
}
