//! The allocator, which gives memory back a second after its last use (decision 0012).
//!
//! Its settings are in the program because `cargo install --git` reads no `.cargo/config.toml`.

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

// SAFETY: jemalloc defines this symbol weakly, for programs to replace. It reads it as a pointer to
// text that ends with a zero, and a reference to an array is such a pointer.
#[expect(unsafe_code, reason = "jemalloc finds its settings by this name")]
#[unsafe(export_name = "_rjem_malloc_conf")]
#[used]
static SETTINGS: &[u8; 37] = b"dirty_decay_ms:1000,muzzy_decay_ms:0\0";
