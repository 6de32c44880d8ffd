//! ClickHouse Keeper's handshakes and four-letter words, and ClickHouse's own client.
//!
//! The tests named `chdb_*` and `slow_*` need a large download or take minutes, and are skipped unless
//! `OX_CLICKHOUSE` is set. `make compat-clickhouse` sets it.

mod chdb;
mod commands;
mod handshakes;
mod large_requests;
mod moves;
mod s3;
mod scale;
mod server;
mod workloads;

use compat_tests::suite::TestCase;
use compat_tests::test_cases;

const EXTENSIONS_KEY: &str = "clickhouse.extensions";

/// The protocol settings of a ClickHouse client.
#[derive(Clone, Copy, Debug)]
struct Protocol {
    name: &'static str,
    compression: bool,
    xid_64: bool,
}

const STANDARD: Protocol = Protocol {
    name: "standard",
    compression: false,
    xid_64: false,
};
const COMPRESSED: Protocol = Protocol {
    name: "use_compression",
    compression: true,
    xid_64: false,
};
const XID_64: Protocol = Protocol {
    name: "use_xid_64",
    compression: false,
    xid_64: true,
};
const COMPRESSED_XID_64: Protocol = Protocol {
    name: "use_compression, use_xid_64",
    compression: true,
    xid_64: true,
};
const PROTOCOLS: [Protocol; 4] = [STANDARD, COMPRESSED, XID_64, COMPRESSED_XID_64];

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        handshakes::extended_handshakes_carry_a_session,
        handshakes::unsupported_handshakes_name_the_setting,
        handshakes::malformed_streams_close_the_connection,
        handshakes::incomplete_blocks_count_against_the_memory_limit,
        large_requests::large_reads_are_served_concurrently,
        large_requests::large_read_is_atomic_under_writes,
        large_requests::refusals_name_the_key_and_keep_the_session,
        large_requests::stalled_large_read_blocks_no_other_client,
        large_requests::unread_large_reads_are_bounded_and_block_no_bystander,
        large_requests::long_transfer_of_a_large_read_keeps_the_session,
        commands::keeper_words_need_the_key_and_the_whitelist,
        commands::keeper_words_snapshot_and_move_the_leader,
        workloads::chdb_workloads_need_fewer_requests,
        workloads::chdb_oversized_request_and_tracing_fail_clearly,
        workloads::chdb_sessions_survive_leader_kills,
        workloads::chdb_migrates_from_apache_and_back,
        scale::chdb_keeper_map_with_many_rows,
        scale::chdb_keeper_map_with_wide_rows,
        scale::chdb_s3_queue_trims_many_files,
        scale::slow_deduplication_window_is_read_at_once,
        moves::chdb_copy_keeps_serial_ids_and_committed_rows,
        moves::slow_moves_keep_block_numbers,
    ]
}
