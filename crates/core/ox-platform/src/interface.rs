//! The [`Platform`] trait, and the types and helpers that its implementations share.

use std::any::Any;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::net::SocketAddr as UnixAddress;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use socket2::{Domain, Socket, Type};

use crate::java::{JavaCommand, OptionError, OptionReader};

/// The operations that have a Linux implementation and a portable fallback.
pub trait Platform: Sync {
    /// Allocates disk space for a range of a file, which may extend the file but never shrinks it.
    /// The fallback fails with `EOPNOTSUPP`.
    fn preallocate(&self, file: &File, offset: u64, length: u64) -> io::Result<()>;

    /// Returns whether an allocated range can be written through a memory mapping without running
    /// out of space, and made durable with `msync`, after which the next write updates the file's
    /// modification time. The fallback returns false.
    fn supports_mapped_writes(&self, file: &File) -> io::Result<bool>;

    /// Opens a file for reading and writing, bypassing the page cache. Unsupported by the fallback.
    fn open_direct(&self, path: &Path) -> io::Result<File>;

    /// Returns a file's POSIX ACL, if it has one. The fallback finds none.
    fn read_posix_acl(&self, path: &Path) -> io::Result<Option<Vec<u8>>>;

    /// Sets an ACL that [`Self::read_posix_acl`] returned. Unsupported by the fallback.
    fn write_posix_acl(&self, file: &File, acl: &[u8]) -> io::Result<()>;

    /// Creates a private file on the volume of `dir` that disappears when it is closed, unless it is
    /// linked first. Returns `None` if that is unsupported, as it is by the fallback.
    fn create_unnamed_file(&self, dir: &Path) -> Option<File>;

    /// Gives a name to a file from [`Self::create_unnamed_file`]. Fails if `path` exists.
    fn link_unnamed_file(&self, file: &File, path: &Path) -> io::Result<()>;

    /// Returns the directory in which this process can reopen its files by descriptor number, each
    /// time with a separate offset. The fallback has none.
    fn descriptor_dir(&self) -> Option<&'static Path>;

    /// Finds another process that has a file below `dir` open whose path, relative to `dir`,
    /// satisfies `predicate`. Returns its PID and the absolute path. Only processes that the current
    /// user may inspect are searched.
    ///
    /// # Errors
    /// The fallback fails if `lsof` is missing or does not work. Callers must not conclude that the
    /// directory is unused.
    fn find_open_file(
        &self,
        dir: &Path,
        predicate: &dyn Fn(&Path) -> bool,
    ) -> io::Result<Option<(u32, PathBuf)>>;

    /// Lists the JVMs that the current user may inspect, including those that are still exiting, but
    /// no stand-ins. The fallback returns `None`.
    fn java_processes(&self) -> Option<Vec<JavaProcess>>;

    /// Finds a process that root cannot inspect even as its user, that has a ZooKeeper server's
    /// command line, and whose user can write to `dir`. Other users and the fallback find none.
    fn find_hidden_server(&self, _dir: &Path) -> Option<u32> {
        None
    }

    /// Makes this thread access files as the user of a process that root may not inspect, until the
    /// result is dropped. Returns `None` if that is not needed or not possible.
    fn reveal_process(&self, _pid: u32) -> Option<Box<dyn Any>> {
        None
    }

    /// Lists the command lines of a user's processes, which other users can usually read too. The
    /// fallback finds none.
    fn command_lines_of_user(&self, _uid: u32) -> Vec<Vec<String>> {
        Vec::new()
    }

    /// Returns the TCP ports on which a process listens, or `None` if it cannot be inspected.
    fn listening_ports(&self, pid: u32) -> Option<Vec<u16>>;

    /// Like [`Self::listening_ports`], with the bound addresses. Unknown to the fallback.
    fn listening_addresses(&self, _pid: u32) -> Option<Vec<SocketAddr>> {
        None
    }

    /// Makes this thread access files as the user and groups of a process, until the result is
    /// dropped. Only root can adopt another user. Unsupported by the fallback.
    fn access_files_as(&self, _pid: u32) -> io::Result<Box<dyn Any>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Like [`Self::access_files_as`], for the owner of a file and that user's groups.
    fn access_files_as_owner(&self, _path: &Path) -> io::Result<Box<dyn Any>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Returns the ID of the user as whom this thread accesses files.
    fn file_user(&self) -> u32 {
        rustix::process::geteuid().as_raw()
    }

    /// Returns the command line of a process, or `None` if there is no such process.
    ///
    /// # Errors
    /// Fails if the process may exist, but its command line cannot be read.
    fn command_line(&self, pid: u32) -> io::Result<Option<String>>;

    /// Arranges for this process to be killed when its current parent exits. On Linux, the exit of
    /// the parent's thread that started this process has the same effect.
    fn kill_on_parent_exit(&self) -> io::Result<()>;

    /// Kills this process after `timeout`, even if it is stopped, unless the returned timer is
    /// dropped first. Unsupported by the fallback, and for PID 1.
    fn start_kill_timer(&self, timeout: Duration) -> io::Result<Box<dyn Any>>;

    /// Returns whether this process is in a cgroup v1 freezer group. Freezing such a group also
    /// delays SIGKILL.
    fn has_unkillable_freezer(&self) -> bool {
        false
    }

    /// Raises the soft limit on open files as far as the system allows.
    fn raise_open_file_limit(&self) -> io::Result<()>;

    /// Returns the number of file descriptors that this process has open.
    fn open_file_count(&self) -> Option<u64>;

    /// Returns statistics about this process. The fallback reports only CPU time and page faults.
    fn process_stats(&self) -> ProcessStats;

    /// Returns the resident set size in bytes. Unknown to the fallback.
    fn resident_memory(&self) -> Option<u64>;

    /// Returns the resident set size of another process in bytes. Unknown to the fallback.
    fn resident_memory_of(&self, _pid: u32) -> Option<u64> {
        None
    }

    /// Returns the part of the resident set that no file backs, in bytes. The kernel cannot reclaim
    /// it without swapping. Unknown to the fallback.
    fn anonymous_memory(&self) -> Option<u64> {
        None
    }

    /// Returns the threads of this process. The fallback returns none.
    fn threads(&self) -> Vec<ThreadStatus>;

    /// Returns the name of the user who runs this process.
    fn user_name(&self) -> Option<String>;

    /// Returns the host's memory in bytes, or the process's cgroup limit if that is lower.
    fn memory_limit(&self) -> u64;

    /// Returns how many more bytes this process can use before the host swaps or its cgroup reaches
    /// its limit. Unknown to the fallback.
    fn available_memory(&self) -> Option<u64>;

    /// Returns the CPU quota that has throttled this process's cgroup, or a visible ancestor, for the
    /// longest time. Returns `None` if there is no quota, as the fallback always does.
    fn cpu_throttling(&self) -> Option<CpuThrottling> {
        None
    }

    /// Returns the host's swap usage. Unknown to the fallback.
    fn swap_usage(&self) -> Option<SwapUsage>;

    /// Returns the mount points that this process sees. The fallback returns none.
    fn mount_points(&self) -> Vec<PathBuf>;

    /// Returns the addresses of the host's network interfaces, IPv4 first.
    fn local_addresses(&self) -> Vec<IpAddr>;

    /// Returns the index of the network interface with this name.
    fn interface_index(&self, name: &str) -> io::Result<u32>;

    /// Makes a TCP connection fail if sent data is not acknowledged within `timeout`. Unsupported by
    /// the fallback.
    fn set_tcp_user_timeout(&self, socket: BorrowedFd<'_>, timeout: Duration) -> io::Result<()>;

    /// Limits the bytes that a TCP socket buffers before it transmits them. Bytes in flight do not
    /// count. Unsupported by the fallback.
    fn limit_unsent_bytes(&self, socket: BorrowedFd<'_>, bytes: u32) -> io::Result<()>;

    /// Reserves the TCP port of `address`, or any free port if that is 0. Fails if the address
    /// already has a listener.
    fn reserve_port(&self, address: SocketAddr) -> io::Result<PortReservation>;

    /// Parses the address of a Unix socket. On Linux, `@` starts a name in the abstract namespace.
    fn unix_socket_address(&self, name: &OsStr) -> io::Result<UnixAddress>;
}

/// A running JVM.
#[derive(Clone, Debug)]
pub struct JavaProcess {
    /// The process ID.
    pub pid: u32,
    /// The command line, including the program.
    pub arguments: Vec<String>,
    /// The files that are open for writing, as the JVM names them.
    pub writable_files: Vec<PathBuf>,
    /// The start time, which may be up to a second late.
    pub started: Option<SystemTime>,
    /// The values of those [`OPTION_VARIABLES`](crate::java::OPTION_VARIABLES) that are set.
    pub(crate) option_variables: BTreeMap<&'static str, String>,
    pub(crate) proc_dir: PathBuf,
    pub(crate) root_dir: PathBuf,
    pub(crate) working_dir: PathBuf,
    /// The descriptors through which the last two paths lead.
    pub(crate) _open_dirs: Arc<[Option<OwnedFd>; 2]>,
}

impl JavaProcess {
    /// Parses the command line, with the current contents of the option files that it names.
    ///
    /// # Errors
    /// Fails if such a file cannot be read.
    pub fn command(&self) -> Result<JavaCommand, OptionError> {
        let variable = |name: &str| self.option_variables.get(name).cloned().unwrap_or_default();
        let resolve = |path: &Path| self.resolve(path);
        let words = self.arguments.get(1..).unwrap_or_default();
        OptionReader::new(&variable, &resolve).read_command(words)
    }

    /// Returns paths that lead to the JVM's standard output and standard error.
    pub fn standard_streams(&self) -> [PathBuf; 2] {
        ["1", "2"].map(|number| self.proc_dir.join("fd").join(number))
    }

    /// Translates one of the JVM's paths for use by this process. The JVM may be in a container.
    pub fn resolve(&self, path: &Path) -> PathBuf {
        match path.strip_prefix("/") {
            Ok(relative) => self.root_dir.join(relative),
            Err(_) => self.working_dir.join(path),
        }
    }
}

/// Statistics about this process. A value that cannot be read is `None`.
#[derive(Clone, Debug, Default)]
pub struct ProcessStats {
    /// The user and system CPU time of all threads.
    pub cpu_seconds: Option<f64>,
    /// The start time, in seconds since the Unix epoch.
    pub start_seconds: Option<f64>,
    /// The size of the address space in bytes.
    pub virtual_memory: Option<f64>,
    pub threads: Option<f64>,
    /// The number of threads that are runnable or waiting for I/O.
    pub running_threads: Option<f64>,
    /// The total size in bytes of the pages mapped by minor page faults.
    pub paged_in: Option<f64>,
}

/// The status of one thread of this process.
#[derive(Clone, Debug)]
pub struct ThreadStatus {
    pub id: i32,
    pub name: String,
    /// A description such as `running` or `waiting for I/O`.
    pub state: String,
    /// The kernel function in which the thread is blocked.
    pub blocked_in: Option<String>,
    pub cpu_ms: u64,
}

/// A cgroup's CPU quota, and the time for which it has stopped the cgroup's processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CpuThrottling {
    /// The total since the cgroup was created. It is summed over the CPUs, so it can grow faster than
    /// the clock.
    pub throttled: Duration,
    /// The CPU time that the cgroup may use in each `period`.
    pub quota: Duration,
    pub period: Duration,
}

/// The host's swap usage, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct SwapUsage {
    pub used: u64,
    /// The host's physical memory, for comparison.
    pub total_memory: u64,
}

/// A TCP port that the kernel assigns to no other socket until this value is dropped. A server can
/// bind it with `SO_REUSEADDR`, and connections to it are refused while no server listens.
#[derive(Debug)]
pub struct PortReservation {
    pub address: SocketAddr,
    pub(crate) _sockets: Vec<Socket>,
}

/// Binds a TCP socket with `SO_REUSEADDR`, and returns it with its local address.
pub(crate) fn bind_reusable(address: SocketAddr) -> io::Result<(Socket, SocketAddr)> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    let address = socket.local_addr()?.as_socket();
    Ok((socket, address.expect("an IP socket has an IP address")))
}

/// Counts the entries of a directory that lists this process's file descriptors.
pub(crate) fn count_descriptors(dir: &str) -> Option<u64> {
    let files = std::fs::read_dir(dir).ok()?.count() as u64;
    // The listing itself used one.
    files.checked_sub(1)
}
