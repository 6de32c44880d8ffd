//! The fallbacks for Unix systems other than Linux.
//!
//! Invariant: an optimization may be missing, but a safety check either works or returns an error.

use std::any::Any;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::fd::BorrowedFd;
use std::os::unix::net::SocketAddr as UnixAddress;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use nix::unistd::{Uid, User};
use rustix::io::Errno;
use rustix::process::{self, Resource, Signal};

use crate::interface::{
    JavaProcess, Platform, PortReservation, ProcessStats, SwapUsage, ThreadStatus,
};

mod processes;

/// How often to check that the parent process is alive.
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The open file limit to try first if the hard limit is unlimited.
const MAX_OPEN_FILES: u64 = 1 << 20;

pub(crate) struct Portable;

impl Platform for Portable {
    /// On macOS, `F_PREALLOCATE` does not guarantee space for later writes, because APFS uses
    /// copy-on-write.
    fn preallocate(&self, _: &File, _: u64, _: u64) -> io::Result<()> {
        Err(Errno::OPNOTSUPP.into())
    }

    fn supports_mapped_writes(&self, _: &File) -> io::Result<bool> {
        Ok(false)
    }

    fn open_direct(&self, _: &Path) -> io::Result<File> {
        Err(ErrorKind::Unsupported.into())
    }

    fn read_posix_acl(&self, _: &Path) -> io::Result<Option<Vec<u8>>> {
        Ok(None)
    }

    fn write_posix_acl(&self, _: &File, _: &[u8]) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn create_unnamed_file(&self, _: &Path) -> Option<File> {
        None
    }

    fn link_unnamed_file(&self, _: &File, _: &Path) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    /// Opening a file in `/dev/fd` duplicates the descriptor on macOS, which shares the offset.
    fn descriptor_dir(&self) -> Option<&'static Path> {
        None
    }

    fn find_open_file(
        &self,
        dir: &Path,
        predicate: &dyn Fn(&Path) -> bool,
    ) -> io::Result<Option<(u32, PathBuf)>> {
        processes::find_open_file(dir, predicate)
    }

    fn java_processes(&self) -> Option<Vec<JavaProcess>> {
        None
    }

    fn listening_ports(&self, _pid: u32) -> Option<Vec<u16>> {
        None
    }

    fn command_line(&self, pid: u32) -> io::Result<Option<String>> {
        processes::command_line(pid)
    }

    fn kill_on_parent_exit(&self) -> io::Result<()> {
        let parent = process::getppid();
        let watch = move || {
            while process::getppid() == parent {
                thread::sleep(PARENT_CHECK_INTERVAL);
            }
            process::kill_process(process::getpid(), Signal::KILL)
        };
        let builder = thread::Builder::new().name("parent watch".to_owned());
        builder.spawn(watch).map(drop)
    }

    fn start_kill_timer(&self, _: Duration) -> io::Result<Box<dyn Any>> {
        Err(ErrorKind::Unsupported.into())
    }

    /// The hard limit is usually unlimited on macOS, where `setrlimit` may reject a soft limit above
    /// the kernel's own maximum. The limit is halved until it is accepted.
    fn raise_open_file_limit(&self) -> io::Result<()> {
        let mut limit = process::getrlimit(Resource::Nofile);
        let current = limit.current.unwrap_or(u64::MAX);
        let mut wanted = limit.maximum.unwrap_or(MAX_OPEN_FILES);
        while wanted > current {
            limit.current = Some(wanted);
            match process::setrlimit(Resource::Nofile, limit) {
                Err(Errno::INVAL) => wanted /= 2,
                outcome => return Ok(outcome?),
            }
        }
        Ok(())
    }

    fn open_file_count(&self) -> Option<u64> {
        crate::interface::count_descriptors("/dev/fd")
    }

    fn process_stats(&self) -> ProcessStats {
        let Ok(usage) = getrusage(UsageWho::RUSAGE_SELF) else {
            return ProcessStats::default();
        };
        let cpu = usage.user_time() + usage.system_time();
        ProcessStats {
            cpu_seconds: Some(cpu.num_microseconds() as f64 / 1e6),
            paged_in: Some(usage.minor_page_faults() as f64 * rustix::param::page_size() as f64),
            ..ProcessStats::default()
        }
    }

    fn resident_memory(&self) -> Option<u64> {
        None
    }

    fn threads(&self) -> Vec<ThreadStatus> {
        Vec::new()
    }

    /// On macOS, `/etc/passwd` lists only system accounts.
    fn user_name(&self) -> Option<String> {
        Some(User::from_uid(Uid::current()).ok()??.name)
    }

    #[expect(unsafe_code, reason = "nix offers this variable only on Linux")]
    fn memory_limit(&self) -> u64 {
        // SAFETY: `sysconf` takes no pointers and has no preconditions.
        let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
        let pages = u64::try_from(pages).expect("the system reports its physical memory");
        pages.saturating_mul(rustix::param::page_size() as u64)
    }

    fn available_memory(&self) -> Option<u64> {
        None
    }

    fn swap_usage(&self) -> Option<SwapUsage> {
        None
    }

    fn mount_points(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    fn local_addresses(&self) -> Vec<IpAddr> {
        let interfaces = nix::ifaddrs::getifaddrs().into_iter().flatten();
        let addresses = interfaces.filter_map(|interface| {
            let address = interface.address?;
            let ipv4 = address.as_sockaddr_in().map(|it| IpAddr::V4(it.ip()));
            ipv4.or_else(|| Some(address.as_sockaddr_in6()?.ip().into()))
        });
        let mut addresses: Vec<_> = addresses.collect();
        addresses.sort_by_key(IpAddr::is_ipv6);
        addresses
    }

    fn interface_index(&self, name: &str) -> io::Result<u32> {
        Ok(nix::net::if_::if_nametoindex(name)?)
    }

    fn set_tcp_user_timeout(&self, _: BorrowedFd<'_>, _: Duration) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn limit_unsent_bytes(&self, _: BorrowedFd<'_>, _: u32) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    /// On BSD systems, `SO_REUSEADDR` lets a server bind the address of another socket only if that
    /// socket is connected. The port is therefore held by one end of an idle connection.
    fn reserve_port(&self, address: SocketAddr) -> io::Result<PortReservation> {
        let (socket, address) = crate::interface::bind_reusable(address)?;
        let listener = TcpListener::bind((address.ip(), 0))?;
        socket.connect(&listener.local_addr()?.into())?;
        let _sockets = vec![socket, listener.accept()?.0.into()];
        Ok(PortReservation { address, _sockets })
    }

    fn unix_socket_address(&self, name: &OsStr) -> io::Result<UnixAddress> {
        UnixAddress::from_pathname(name)
    }
}
