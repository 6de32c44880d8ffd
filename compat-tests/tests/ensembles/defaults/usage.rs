//! Reads the kernel's I/O counters for a server.

use std::fs;

use compat_tests::server::Server;

/// Returns the bytes that the server's network namespace has received, also before a restart.
pub(super) fn received_bytes(server: &Server) -> u64 {
    let text = read_proc_file(server, "net/dev");
    let devices = text.lines().filter_map(|line| line.split_once(':'));
    devices.map(|(_, counters)| first_number(counters)).sum()
}

/// Returns the bytes that the process has written to storage.
pub(super) fn written_bytes(server: &Server) -> u64 {
    let text = read_proc_file(server, "io");
    first_number(
        text.split_once("\nwrite_bytes:")
            .expect("the kernel has I/O accounting")
            .1,
    )
}

fn read_proc_file(server: &Server, name: &str) -> String {
    fs::read_to_string(format!("/proc/{}/{name}", server.pid())).expect("read the counters")
}

fn first_number(text: &str) -> u64 {
    let word = text.split_whitespace().next().unwrap_or_default();
    word.parse().expect("parse the counter")
}
