//! Keeps a static glibc from loading libraries of the machine that it runs on.
//!
//! For each source in `nsswitch.conf` that is not built in, such as `myhostname` or `resolve`, glibc
//! loads a module, and with it the machine's own C library. Two of them in one process crash it.

#![expect(unsafe_code, reason = "glibc offers this as a C function only")]

use std::ffi::{c_char, c_int};

unsafe extern "C" {
    fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
}

/// Hosts are looked up in `/etc/hosts` and by DNS from here on. The first thing that `main` does.
pub(crate) fn use_built_in_sources() {
    for (database, sources) in [(c"hosts", c"files dns"), (c"passwd", c"files")] {
        // SAFETY: both are C strings that live forever, and no thread looks a name up yet. It fails
        // only on an `nsswitch.conf` that cannot be read, and then so does every look-up.
        unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
    }
}
