//! The system interfaces that differ between Linux and other Unix systems.
//!
//! [`current`] returns the implementation for this system. The fallbacks use only interfaces that
//! both macOS and Linux provide, so that they can be tested on Linux.
//!
//! Syncing needs no entry here: on macOS, `File::sync_all` and `File::sync_data` use
//! `F_FULLFSYNC`. `fsync` and `msync` do not flush the drive's cache there, so other crates call
//! `msync` only if [`Platform::supports_mapped_writes`], and never call `fsync` directly.

mod allocator;
mod interface;
pub mod java;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(not(target_os = "linux"), debug_assertions, test))]
mod portable;
mod tcp;
#[cfg(test)]
mod tests;

pub use allocator::{release_free_memory, set_memory_release_hook};
pub use interface::{
    CpuThrottling, JavaProcess, Platform, PortReservation, ProcessStats, SwapUsage, ThreadStatus,
};
pub use tcp::{is_fin_acknowledged, set_readable_threshold, unacknowledged_bytes};

/// Returns the implementation for this system.
///
/// For tests, a Linux build with debug assertions uses the fallbacks if the environment variable
/// `OX_TEST_FALLBACKS` is set. Release builds for Linux do not contain them.
pub fn current() -> &'static dyn Platform {
    #[cfg(all(target_os = "linux", debug_assertions))]
    if std::env::var_os("OX_TEST_FALLBACKS").is_some() {
        return &portable::Portable;
    }
    #[cfg(target_os = "linux")]
    return &linux::Linux;
    #[cfg(not(target_os = "linux"))]
    return &portable::Portable;
}
