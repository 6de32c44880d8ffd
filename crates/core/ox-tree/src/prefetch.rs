//! The CPU's prefetch instruction.

/// The number of paths that are prefetched together. It is roughly the number of memory loads that
/// a CPU core can have in flight.
pub(crate) const PREFETCH_BATCH_SIZE: usize = 16;

/// Starts to load the cache line at `address`, which need not be valid.
#[inline]
#[expect(unsafe_code, reason = "the standard library has no stable prefetch")]
pub(crate) fn prefetch<T>(address: *const T) {
    // SAFETY: a prefetch instruction does not fault and has no effect that a program can observe.
    // Every CPU of these architectures has it.
    unsafe {
        #[cfg(target_arch = "x86_64")]
        std::arch::x86_64::_mm_prefetch(address.cast(), std::arch::x86_64::_MM_HINT_T0);
        #[cfg(target_arch = "aarch64")]
        std::arch::asm!("prfm pldl1keep, [{}]", in(reg) address, options(readonly, nostack, preserves_flags));
    }
}

/// The location of a value that is about to be used. Unlike a reference, it does not borrow the value.
#[derive(Clone, Copy, Debug)]
pub struct PrefetchRange {
    start: usize,
    end: usize,
}

impl PrefetchRange {
    const CACHE_LINE_BYTES: usize = 64;

    /// Returns the current location of `value`.
    #[inline]
    pub fn of<T>(value: &T) -> Self {
        let address = std::ptr::from_ref(value).addr();
        Self {
            start: address - address % Self::CACHE_LINE_BYTES,
            end: address + size_of::<T>(),
        }
    }

    /// Starts to load all of its cache lines, so that their misses overlap.
    #[inline]
    pub fn prefetch(self) {
        let mut line = self.start;
        while line < self.end {
            prefetch(std::ptr::without_provenance::<u8>(line));
            line += Self::CACHE_LINE_BYTES;
        }
    }
}
