//! Configures jemalloc to return unused memory to the system after one second, and lets the server
//! defragment its heap (decision 0012).
//!
//! Its memory must not depend on the host. By default, it has several arenas per CPU, and the kernel
//! may back each with huge pages and refill the ranges that were freed.
//!
//! The settings are compiled in because `cargo install --git` ignores `.cargo/config.toml`.

#![cfg(target_os = "linux")]
#![expect(
    unsafe_code,
    reason = "the allocator's crate has no wrappers for its controls"
)]

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr::null_mut;
use std::sync::LazyLock;

use ox_server::Defragmenter;
use ox_tree::Allocation;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

// SAFETY: jemalloc defines this as a weak symbol that programs may override. It expects a pointer
// to a NUL-terminated string, which a reference to this array is.
#[unsafe(export_name = "_rjem_malloc_conf")]
#[used]
static JEMALLOC_OPTIONS: &[u8; 57] = b"dirty_decay_ms:1000,muzzy_decay_ms:0,thp:never,narenas:4\0";

unsafe extern "C" {
    #[link_name = "_rjem_mallctlnametomib"]
    fn mallctlnametomib(name: *const c_char, mib: *mut usize, length: *mut usize) -> c_int;

    #[link_name = "_rjem_mallctlbymib"]
    fn mallctlbymib(
        mib: *const usize,
        length: usize,
        old: *mut c_void,
        old_length: *mut usize,
        new: *mut c_void,
        new_length: usize,
    ) -> c_int;
}

/// Registers the functions through which the other crates reach the allocator.
pub(crate) fn install_hooks() {
    ox_platform::set_memory_release_hook(purge_arenas);
    ox_server::set_defragmenter(&JemallocDefragmenter);
}

/// One of jemalloc's controls, all of which have names of three parts here.
struct Control([usize; 3]);

impl Control {
    fn find(name: &CStr) -> Option<Self> {
        let (mut mib, mut length) = ([0; 3], 3);
        // SAFETY: the name is NUL-terminated, and `mib` has `length` elements.
        let status = unsafe { mallctlnametomib(name.as_ptr(), mib.as_mut_ptr(), &raw mut length) };
        (status == 0).then_some(Self(mib))
    }

    /// Passes `new` to the control, and lets it write its result to `old`. Does nothing on failure.
    ///
    /// # Safety
    /// Both must have the types and values that the control requires, or be `None`.
    unsafe fn call<Old, New>(&self, old: Option<&mut Old>, mut new: Option<New>) {
        let mut size = size_of::<Old>();
        let (old, old_length) = old.map_or((null_mut(), null_mut()), |old| {
            ((&raw mut *old).cast(), &raw mut size)
        });
        let (new, new_length) = (new.as_mut()).map_or((null_mut(), 0), |new| {
            ((&raw mut *new).cast(), size_of::<New>())
        });
        // SAFETY: each pointer is null or valid for its length. The caller ensures the rest.
        unsafe { mallctlbymib(self.0.as_ptr(), 3, old, old_length, new, new_length) };
    }
}

/// Returns the unused pages of all arenas to the system without waiting for them to decay.
fn purge_arenas() {
    // 4096 is `MALLCTL_ARENAS_ALL`.
    if let Some(control) = Control::find(c"arena.4096.purge") {
        // SAFETY: this control neither reads nor writes a value.
        unsafe { control.call::<(), ()>(None, None) };
    }
}

/// Enables or disables this thread's cache, and returns whether it was enabled.
fn set_thread_cache(is_enabled: bool) -> bool {
    let mut was_enabled = true;
    if let Some(control) = Control::find(c"thread.tcache.enabled") {
        // SAFETY: this control reads and writes a `bool`.
        unsafe { control.call(Some(&mut was_enabled), Some(is_enabled)) };
    }
    was_enabled
}

/// The result of `experimental.utilization.batch_query` for the slab that holds one allocation.
#[derive(Default)]
#[repr(C)]
struct SlabUsage {
    free_slots: usize,
    slots: usize,
    bytes: usize,
}

struct JemallocDefragmenter;

impl Defragmenter for JemallocDefragmenter {
    /// jemalloc fills its oldest slabs first, so moving values out of sparse slabs empties the newer
    /// ones.
    fn is_sparse(&self, allocation: Allocation<'_>) -> bool {
        static QUERY: LazyLock<Option<Control>> =
            LazyLock::new(|| Control::find(c"experimental.utilization.batch_query"));
        let mut usage = SlabUsage::default();
        if let Some(control) = &*QUERY {
            // SAFETY: this control reads an address in the first page of a live allocation, which
            // `Allocation` guarantees, and writes three `size_t`.
            unsafe { control.call(Some(&mut usage), Some(allocation.as_ptr())) };
        }
        usage.free_slots * 8 > usage.slots
    }

    fn bypass_cache(&self, work: &mut dyn FnMut()) {
        let was_enabled = set_thread_cache(false);
        work();
        set_thread_cache(was_enabled);
    }
}
