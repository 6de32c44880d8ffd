//! Flow control: no healthy client waits for another one, or longer than on Apache ZooKeeper.
//!
//! The short tests hold syncs or leave sockets unread, and check order instead of time. Those named
//! `long_` run only in `make compat-flow`, with their clients behind the packet router.

mod accounts;
mod comparison;
mod driver;
mod event_feed;
mod figures;
mod fixture;
mod kazoo;
mod large_writes;
mod lock_holders;
mod pipeline;
mod queued_reads;
mod shared_link;
mod slow_clients;
mod watchers;

use compat_tests::faults::namespaces::reexec_in_namespaces;
use compat_tests::suite::{SkipReason, TestCase, with_prefix, with_setup};
use compat_tests::test_cases;

pub(crate) fn tests() -> Vec<TestCase> {
    let mut tests = test_cases![
        queued_reads::reads_do_not_hold_back_writes_standalone,
        queued_reads::reads_do_not_hold_back_writes_on_a_follower,
        queued_reads::large_znode_does_not_hold_back_other_pipelines,
        queued_reads::watching_read_is_answered_before_the_next_event,
        queued_reads::pipeline_that_never_drains_commits_a_batch_per_sync,
        queued_reads::reads_of_a_grown_value_keep_their_connection,
        queued_reads::multi_reads_that_grow_past_the_ceiling_are_bounded,
        accounts::accounts_are_released_after_failed_writes,
        accounts::accounts_are_released_after_syncs,
        accounts::accounts_are_released_after_close_session,
        accounts::accounts_are_released_after_a_reconnection,
        accounts::accounts_are_released_after_a_leader_change,
        slow_clients::client_may_send_without_reading,
        slow_clients::slow_uploads_do_not_block_another_write,
        slow_clients::slow_uploads_do_not_block_a_large_write_in_512_mib,
        slow_clients::unread_multi_reads_do_not_block_another_one,
        slow_clients::dead_client_expires_while_waiting_for_memory,
        slow_clients::steady_reader_keeps_its_session_and_frozen_one_expires,
        large_writes::slow_disk_gets_at_most_2_mib_per_sync,
        lock_holders::unread_kazoo_holder_keeps_its_lock,
        lock_holders::unread_kazoo_holder_with_events_keeps_its_lock,
        watchers::lagging_watcher_can_delete_its_lock,
        watchers::waiting_writer_receives_events,
        watchers::watcher_170_mb_behind_receives_every_event,
        watchers::only_the_laggard_is_disconnected_at_the_ceiling,
        watchers::event_burst_returns_its_memory,
    ];
    let mut long = comparison::tests();
    long.extend(kazoo::tests());
    long.extend(figures::tests());
    long.extend(large_writes::tests());
    long.extend(test_cases![
        shared_link::shared_link_in_512_mib,
        shared_link::shared_link_in_512_mib_with_a_full_tree,
    ]);
    tests.extend(with_setup(set_up_long_test, with_prefix("long_", long)));
    tests
}

fn set_up_long_test() -> Result<(), SkipReason> {
    if std::env::var_os("OX_FLOW").is_none() {
        return Err(SkipReason("run make compat-flow".into()));
    }
    reexec_in_namespaces()
}
