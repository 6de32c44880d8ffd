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

use compat_tests::suite::{self, TestCase, TestFn};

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

#[rustfmt::skip]
const TESTS: &[(&str, TestFn)] = &[
    ("extended_handshakes_carry_a_session", handshakes::extended_handshakes_carry_a_session),
    ("unsupported_handshakes_name_the_setting", handshakes::unsupported_handshakes_name_the_setting),
    ("malformed_streams_close_the_connection", handshakes::malformed_streams_close_the_connection),
    ("incomplete_blocks_count_against_the_memory_limit", handshakes::incomplete_blocks_count_against_the_memory_limit),
    ("large_reads_are_served_concurrently", large_requests::large_reads_are_served_concurrently),
    ("large_read_is_atomic_under_writes", large_requests::large_read_is_atomic_under_writes),
    ("refusals_name_the_key_and_keep_the_session", large_requests::refusals_name_the_key_and_keep_the_session),
    ("stalled_large_read_blocks_no_other_client", large_requests::stalled_large_read_blocks_no_other_client),
    ("unread_large_reads_are_bounded_and_block_no_bystander", large_requests::unread_responses_are_bounded_and_block_no_bystander),
    ("long_transfer_of_a_large_read_keeps_the_session", large_requests::long_transfer_keeps_the_session),
    ("keeper_words_need_the_key_and_the_whitelist", commands::keeper_words_need_the_key_and_the_whitelist),
    ("keeper_words_snapshot_and_move_the_leader", commands::keeper_words_snapshot_and_move_the_leader),
    ("chdb_workloads_need_fewer_requests", workloads::workloads_need_fewer_requests),
    ("chdb_oversized_request_and_tracing_fail_clearly", workloads::oversized_request_and_tracing_fail_clearly),
    ("chdb_sessions_survive_leader_kills", workloads::sessions_survive_leader_kills),
    ("chdb_migrates_from_apache_and_back", workloads::migrates_from_apache_and_back),
    ("chdb_keeper_map_with_many_rows", scale::keeper_map_with_many_rows),
    ("chdb_keeper_map_with_wide_rows", scale::keeper_map_with_wide_rows),
    ("chdb_s3_queue_trims_many_files", scale::s3_queue_trims_many_files),
    ("slow_deduplication_window_is_read_at_once", scale::deduplication_window_is_read_at_once),
    ("chdb_copy_keeps_serial_ids_and_committed_rows", moves::copy_keeps_serial_ids_and_committed_rows),
    ("slow_moves_keep_block_numbers", moves::moves_keep_block_numbers),
];

pub(crate) fn tests() -> Vec<TestCase> {
    suite::test_cases(TESTS)
}
