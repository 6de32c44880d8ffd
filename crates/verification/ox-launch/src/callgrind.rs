//! Counts a server's instructions reproducibly.

/// The start of a command line that runs a server under Callgrind, without the work that depends on the
/// clock.
pub const CALLGRIND: [&str; 6] = [
    "env",
    // jemalloc trims its thread caches on a timer, which it reads after allocating this many bytes.
    "_RJEM_MALLOC_CONF=tcache_gc_incr_bytes:1099511627776",
    "valgrind",
    "--tool=callgrind",
    // Valgrind's own memory starts compactions.
    "--toggle-collect=<ox_server::memory::MemoryMonitor>::poll",
    "--collect-atstart=yes",
];
