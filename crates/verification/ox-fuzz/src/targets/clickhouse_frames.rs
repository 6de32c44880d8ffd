//! Fuzzes a standalone server that has the ClickHouse extensions enabled with request frames.
//!
//! An odd first byte marks the connection as ClickHouse's, which changes the format of multiRead.

use ox_replica::ClickHouseExtensions;

use super::client_frames::{StandaloneServer, new_connection, run_session};
use super::{MAX_RECORD_BYTES, split_mode_byte};
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "clickhouse-frames",
    run,
    memory: (1 << 20, 512),
    max_len: 8192,
    dictionary: &[
        b"\0\0\0\x01/",
        b"\0\0\0\x07/keeper",
        b"\0\0\0\x0a/zookeeper",
        b"\0\0\0\x15/keeper/feature_flags",
        b"\xff\xff\xff\xff\x01\xff\xff\xff\xff",
        b"\0\0\0\x0e",
        b"\0\0\0\x16",
        b"\0\0\x01\xf4",
        b"\0\0\x01\xf5",
        b"\0\0\x01\xf6",
        b"\0\0\x01\xf7",
        b"\0\0\x01\xf8",
        b"\0\0\x01\xf9",
        b"\0\0\x01\xfa",
        b"\0\0\x01\xfb",
    ],
    short_run_inputs: 1000,
};

fn run(bytes: &[u8]) {
    let (mode, frames) = split_mode_byte(bytes);
    let extensions = ClickHouseExtensions::new(MAX_RECORD_BYTES, Some("zone".to_owned()));
    let mut protocol = new_connection();
    protocol.enable_clickhouse_extensions(extensions.clone());
    if mode % 2 == 1 {
        protocol.mark_as_clickhouse();
    }
    let server = StandaloneServer::start_with_extensions(Some(extensions));
    run_session(server, protocol, frames);
}
