//! Reads and changes the kernel's state of a TCP connection.

use std::io;
use std::os::fd::BorrowedFd;

/// Returns whether the peer has acknowledged the shutdown of a socket that it has not closed itself.
/// Returns `None` if the FIN waits behind a full receive window, or on systems other than Linux.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "neither rustix nor nix offers TCP_INFO")]
pub fn is_fin_acknowledged(socket: BorrowedFd<'_>) -> Option<bool> {
    use std::os::fd::AsRawFd as _;

    const FIN_WAIT1: u8 = 4;
    const FIN_WAIT2: u8 = 5;
    let mut length = libc::socklen_t::try_from(size_of::<libc::tcp_info>()).ok()?;
    // SAFETY: `tcp_info` consists of integers, and the kernel writes at most `length` bytes to it.
    let info = unsafe {
        let mut info: libc::tcp_info = std::mem::zeroed();
        let (socket, value) = (socket.as_raw_fd(), (&raw mut info).cast());
        let status = libc::getsockopt(
            socket,
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            value,
            &raw mut length,
        );
        (status == 0).then_some(info)?
    };
    match info.tcpi_state {
        FIN_WAIT2 => Some(true),
        FIN_WAIT1 if info.tcpi_unacked > 0 => Some(false),
        _ => None,
    }
}

/// Returns `None`, because the state is read only on Linux.
#[cfg(not(target_os = "linux"))]
pub fn is_fin_acknowledged(_: BorrowedFd<'_>) -> Option<bool> {
    None
}

/// Returns the size of a socket's send queue: the bytes that the peer has not acknowledged. Returns `None`
/// on systems other than Linux.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "neither rustix nor nix offers SIOCOUTQ")]
pub fn unacknowledged_bytes(socket: BorrowedFd<'_>) -> Option<usize> {
    use std::os::fd::AsRawFd as _;

    let mut bytes: libc::c_int = 0;
    // SAFETY: The kernel writes one integer to `bytes`. On a socket, TIOCOUTQ is SIOCOUTQ.
    let status = unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    usize::try_from(bytes).ok().filter(|_| status == 0)
}

/// Returns `None`, because only Linux reports the send queue in this way.
#[cfg(not(target_os = "linux"))]
pub fn unacknowledged_bytes(_: BorrowedFd<'_>) -> Option<usize> {
    None
}

/// Makes a socket readable only once it holds `bytes` (`SO_RCVLOWAT`). Does nothing before Linux 4.18, where
/// lowering the threshold does not report the input that has arrived meanwhile.
///
/// # Errors
/// Fails if `socket` is not an open socket.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "neither rustix nor nix offers SO_RCVLOWAT")]
pub fn set_readable_threshold(socket: BorrowedFd<'_>, bytes: u16) -> io::Result<()> {
    use std::os::fd::AsRawFd as _;
    use std::sync::LazyLock;

    use procfs::KernelVersion;

    static IS_SUPPORTED: LazyLock<bool> = LazyLock::new(|| {
        KernelVersion::current().is_ok_and(|version| version >= KernelVersion::new(4, 18, 0))
    });
    if !*IS_SUPPORTED {
        return Ok(());
    }
    let bytes = libc::c_int::from(bytes);
    // SAFETY: The kernel reads one integer from `bytes`.
    let status = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_RCVLOWAT,
            (&raw const bytes).cast(),
            libc::c_int::BITS / 8,
        )
    };
    if status == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Does nothing, because only Linux reports earlier input when the threshold is lowered.
///
/// # Errors
/// Never fails.
#[cfg(not(target_os = "linux"))]
pub fn set_readable_threshold(_: BorrowedFd<'_>, _: u16) -> io::Result<()> {
    Ok(())
}
