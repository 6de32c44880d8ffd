//! The implementation for Linux.

use std::any::Any;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::SocketAddr as UnixAddress;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::signal::{SIGKILL, SigEvent, SigevNotify};
use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};
use nix::time::ClockId;
use rustix::fs::{self, AtFlags, CWD, FallocateFlags, XattrFlags};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketType, netdevice};
use rustix::process::{Resource, Signal, getrlimit, set_parent_process_death_signal, setrlimit};
use socket2::SockRef;

use crate::interface::{
    CpuThrottling, JavaProcess, Platform, PortReservation, ProcessStats, SwapUsage, ThreadStatus,
};

mod file_identity;
mod host;
mod inspection;
mod processes;

/// The extended attribute that stores a file's POSIX ACL.
const ACL_XATTR: &str = "system.posix_acl_access";

/// The file system type of ext2, ext3 and ext4.
const EXT_SUPER_MAGIC: fs::FsWord = 0xef53;

const DESCRIPTOR_DIR: &str = "/proc/self/fd";

pub(crate) struct Linux;

impl Platform for Linux {
    fn preallocate(&self, file: &File, offset: u64, length: u64) -> io::Result<()> {
        let flags = FallocateFlags::empty();
        Ok(fs::fallocate(file, flags, offset, length)?)
    }

    /// Only ext2 to ext4 are known to overwrite allocated blocks in place. Other file
    /// systems use copy-on-write, either always or after a reflink copy, which plain `cp` may create.
    /// Copy-on-write allocates new blocks, so a write through a memory mapping kills the process if
    /// the volume is full. On tmpfs, such a write does not update the modification time.
    fn supports_mapped_writes(&self, file: &File) -> io::Result<bool> {
        Ok(fs::fstatfs(file)?.f_type == EXT_SUPER_MAGIC)
    }

    fn open_direct(&self, path: &Path) -> io::Result<File> {
        let mut options = File::options();
        options.read(true).write(true).custom_flags(libc::O_DIRECT);
        options.open(path)
    }

    fn read_posix_acl(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        // The maximum size of an extended attribute.
        let mut acl = vec![0; 64 << 10];
        match fs::getxattr(path, ACL_XATTR, &mut acl) {
            Ok(length) => {
                acl.truncate(length);
                Ok(Some(acl))
            }
            Err(Errno::NODATA | Errno::OPNOTSUPP) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn write_posix_acl(&self, file: &File, acl: &[u8]) -> io::Result<()> {
        Ok(fs::fsetxattr(file, ACL_XATTR, acl, XattrFlags::empty())?)
    }

    fn create_unnamed_file(&self, dir: &Path) -> Option<File> {
        let mut options = File::options();
        let options = options.read(true).write(true).mode(0o600);
        let file = options.custom_flags(libc::O_TMPFILE).open(dir).ok()?;
        // Linking the file later requires /proc.
        descriptor_path(&file).exists().then_some(file)
    }

    fn link_unnamed_file(&self, file: &File, path: &Path) -> io::Result<()> {
        let flags = AtFlags::SYMLINK_FOLLOW;
        Ok(fs::linkat(CWD, descriptor_path(file), CWD, path, flags)?)
    }

    fn descriptor_dir(&self) -> Option<&'static Path> {
        Some(Path::new(DESCRIPTOR_DIR))
    }

    fn find_open_file(
        &self,
        dir: &Path,
        predicate: &dyn Fn(&Path) -> bool,
    ) -> io::Result<Option<(u32, PathBuf)>> {
        Ok(processes::find_open_file(dir, predicate))
    }

    fn java_processes(&self) -> Option<Vec<JavaProcess>> {
        Some(processes::java_processes())
    }

    fn find_hidden_server(&self, dir: &Path) -> Option<u32> {
        processes::find_hidden_server(dir)
    }

    fn reveal_process(&self, pid: u32) -> Option<Box<dyn Any>> {
        let process = procfs::process::Process::new(pid.cast_signed()).ok()?;
        Some(Box::new(inspection::InspectionAccess::acquire(&process)?))
    }

    fn command_lines_of_user(&self, uid: u32) -> Vec<Vec<String>> {
        let all = procfs::process::all_processes().into_iter().flatten();
        let owned = all
            .flatten()
            .filter(|it| it.uid().is_ok_and(|it| it == uid));
        owned.filter_map(|it| it.cmdline().ok()).collect()
    }

    fn listening_ports(&self, pid: u32) -> Option<Vec<u16>> {
        let addresses = processes::listening_addresses(pid)?;
        Some(addresses.iter().map(SocketAddr::port).collect())
    }

    fn listening_addresses(&self, pid: u32) -> Option<Vec<SocketAddr>> {
        processes::listening_addresses(pid)
    }

    fn access_files_as(&self, pid: u32) -> io::Result<Box<dyn Any>> {
        Ok(Box::new(file_identity::adopt(pid)?))
    }

    fn access_files_as_owner(&self, path: &Path) -> io::Result<Box<dyn Any>> {
        Ok(Box::new(file_identity::adopt_owner(path)?))
    }

    fn file_user(&self) -> u32 {
        file_identity::current_user()
    }

    fn command_line(&self, pid: u32) -> io::Result<Option<String>> {
        processes::command_line(pid)
    }

    fn kill_on_parent_exit(&self) -> io::Result<()> {
        Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
    }

    /// Any other signal would stay pending while the process is stopped.
    fn start_kill_timer(&self, timeout: Duration) -> io::Result<Box<dyn Any>> {
        if rustix::process::getpid().is_init() {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let event = SigEvent::new(SigevNotify::SigevSignal {
            signal: SIGKILL,
            si_value: 0,
        });
        let mut timer = Timer::new(ClockId::CLOCK_MONOTONIC, event)?;
        timer.set(
            Expiration::OneShot(timeout.into()),
            TimerSetTimeFlags::empty(),
        )?;
        Ok(Box::new(timer))
    }

    fn has_unkillable_freezer(&self) -> bool {
        host::is_in_v1_freezer_group()
    }

    fn raise_open_file_limit(&self) -> io::Result<()> {
        let mut limit = getrlimit(Resource::Nofile);
        limit.current = limit.maximum;
        Ok(setrlimit(Resource::Nofile, limit)?)
    }

    fn open_file_count(&self) -> Option<u64> {
        crate::interface::count_descriptors(DESCRIPTOR_DIR)
    }

    fn process_stats(&self) -> ProcessStats {
        processes::own_stats()
    }

    fn resident_memory(&self) -> Option<u64> {
        processes::resident_memory()
    }

    fn resident_memory_of(&self, pid: u32) -> Option<u64> {
        processes::resident_memory_of(pid)
    }

    fn anonymous_memory(&self) -> Option<u64> {
        processes::anonymous_memory()
    }

    fn threads(&self) -> Vec<ThreadStatus> {
        processes::own_threads()
    }

    fn user_name(&self) -> Option<String> {
        host::user_name()
    }

    fn memory_limit(&self) -> u64 {
        host::memory_limit()
    }

    fn available_memory(&self) -> Option<u64> {
        host::available_memory()
    }

    fn cpu_throttling(&self) -> Option<CpuThrottling> {
        host::cpu_throttling()
    }

    fn swap_usage(&self) -> Option<SwapUsage> {
        host::swap_usage()
    }

    fn mount_points(&self) -> Vec<PathBuf> {
        host::mount_points()
    }

    fn local_addresses(&self) -> Vec<IpAddr> {
        host::local_addresses()
    }

    fn interface_index(&self, name: &str) -> io::Result<u32> {
        let any = rustix::net::socket(AddressFamily::UNIX, SocketType::DGRAM, None)?;
        Ok(netdevice::name_to_index(any, name)?)
    }

    fn set_tcp_user_timeout(&self, socket: BorrowedFd<'_>, timeout: Duration) -> io::Result<()> {
        SockRef::from(&socket).set_tcp_user_timeout(Some(timeout))
    }

    fn limit_unsent_bytes(&self, socket: BorrowedFd<'_>, bytes: u32) -> io::Result<()> {
        SockRef::from(&socket).set_tcp_notsent_lowat(bytes)
    }

    /// A socket that is bound with `SO_REUSEADDR` but never listens is sufficient.
    fn reserve_port(&self, address: SocketAddr) -> io::Result<PortReservation> {
        let (socket, address) = crate::interface::bind_reusable(address)?;
        let _sockets = vec![socket];
        Ok(PortReservation { address, _sockets })
    }

    fn unix_socket_address(&self, name: &OsStr) -> io::Result<UnixAddress> {
        match name.as_encoded_bytes() {
            [b'@', name @ ..] => UnixAddress::from_abstract_name(name),
            _ => UnixAddress::from_pathname(name),
        }
    }
}

fn descriptor_path(file: &impl AsRawFd) -> PathBuf {
    Path::new(DESCRIPTOR_DIR).join(file.as_raw_fd().to_string())
}
