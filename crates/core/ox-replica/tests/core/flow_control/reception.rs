//! Receiving, executing and sending wait independently.

use ox_proto::time::MonotonicMs;
use ox_replica::{AccountKind, AccountUsage, Charge, EvictionReason};

use super::*;
use crate::test_driver::{TIMEOUT_MS, large_memory, memory_with};

#[test]
fn lagging_watcher_reads_and_writes() {
    let (memory, database) = (large_memory(), database());
    let mut watcher = Client::new(&memory);
    queue_events(&memory, [&mut watcher], 40 * MB);
    assert_eq!(watcher.send(&database, &[]), Wait::Input);
    watcher.send(&database, &[read(0), write(1)].concat());
    assert_eq!(watcher.driver.in_flight, 1);
}

#[test]
fn reads_run_ahead_of_their_client_only_for_a_write() {
    let (memory, database) = (large_memory(), database());
    let reads: Vec<u8> = (0..5).flat_map(read).collect();
    let [mut reader, mut writer] = [(); 2].map(|()| Client::new(&memory));
    for _ in 0..2 {
        assert_eq!(reader.send(&database, &reads), Wait::Input);
        assert_eq!(reader.driver.outbox.unsent_bytes() / MB, 1);
    }
    writer.send(&database, &[reads, write(1)].concat());
    assert_eq!(writer.driver.outbox.unsent_bytes() / MB, 5);
    assert_eq!(writer.driver.in_flight, 1);
}

#[test]
fn write_that_arrives_behind_a_few_waiting_reads_runs() {
    for bytes in [1, 500_000] {
        let (memory, database) = (large_memory(), database());
        let mut client = Client::new(&memory);
        for request in (0..5).map(read).chain([write(bytes)]) {
            client.send(&database, &request);
        }
        assert_eq!(client.driver.outbox.unsent_bytes() / MB, 5, "{bytes}");
        assert_eq!(client.driver.in_flight, 1, "{bytes}");
    }
}

#[test]
fn only_a_backlog_of_requests_needs_turns() {
    let (memory, database) = (large_memory(), database());
    for (count, bytes, turns) in [(1, 20_000, 0), (1, 900_000, 0), (1000, 200, 4)] {
        let mut client = Client::new(&memory);
        client.send(&database, &write(bytes).repeat(count));
        assert_eq!(
            (client.driver.in_flight, client.driver.turns),
            (count, turns)
        );
    }
}

#[test]
fn write_is_submitted_while_the_lease_withholds_output() {
    let (memory, database) = (large_memory(), database());
    let mut client = Client::new(&memory);
    assert_eq!(client.send(&database, &[]), Wait::Input);
    client.driver.withholds_output = true;
    client.flow.on_readable();
    assert_eq!(client.send(&database, &write(1)), Wait::Confirmation);
    assert_eq!(client.driver.in_flight, 1);
}

#[test]
fn submitted_upload_returns_its_room_while_the_lease_withholds_output() {
    let (memory, database) = (memory_with(10 * MB, MB), database());
    let _full = Charge::new(&memory, AccountKind::Input, MB);
    let [mut first, mut second] = [(); 2].map(|()| Client::new(&memory));
    let request = write(400_000);
    let (start, end) = request.split_at(request.len() - 1);
    assert_eq!(first.send(&database, start), Wait::Input);
    assert_eq!(
        second.send(&database, &request),
        Wait::Memory(AccountKind::Input)
    );

    first.driver.withholds_output = true;
    first.flow.on_readable();
    assert_eq!(first.send(&database, end), Wait::Confirmation);
    assert_eq!(second.send(&database, &[]), Wait::Input);
    assert_eq!(second.driver.in_flight, 1);
}

#[test]
fn deferred_input_waits_in_order_and_is_woken() {
    let (memory, database) = (memory_with(10 * MB, MB), database());
    let full = Charge::new(&memory, AccountKind::Deferred, 10 * MB);
    let [mut first, mut second] = [(); 2].map(|()| Client::new(&memory));
    for client in [&mut first, &mut second] {
        assert_eq!(client.send(&database, &read(0).repeat(2)), Wait::Input);
        let wait = client.send(&database, &write(100));
        assert_eq!(wait, Wait::Memory(AccountKind::Deferred));
    }
    drop(full);
    assert!(first.driver.take_wake_up() && !second.driver.take_wake_up());
    assert_eq!(first.send(&database, &[]), Wait::Input);
    assert!(second.driver.take_wake_up());
    assert_eq!(second.send(&database, &[]), Wait::Input);
    assert!(first.driver.input.is_empty() && second.driver.input.is_empty());
}

#[test]
fn only_a_stalled_reader_with_many_deferred_requests_is_evicted_for_them() {
    let database = database();
    for (deferred_bytes, reads, others_wait, expected) in [
        (MB, false, true, Some(EvictionReason::StalledReader)),
        (MB, true, true, None),
        (MB, false, false, None),
        (1000, false, true, None),
    ] {
        let memory = memory_with(10 * MB, MB);
        let [mut holder, mut other] = [(); 2].map(|()| Client::new(&memory));
        // These exceed the window, so the write cannot run.
        holder.send(&database, &read(0).repeat(20));
        holder.send(&database, &write(deferred_bytes));
        let _full = Charge::new(&memory, AccountKind::Deferred, 10 * MB);
        other.send(&database, &read(0).repeat(2));
        other.send(&database, &PING.repeat(others_wait.into()));
        for _ in 0..10 {
            if !holder.driver.is_closing {
                holder.driver.socket_room = reads.into();
                let wait = holder.send(&database, &[]);
                holder.pass_time(wait, 1000);
            }
        }
        let reason = holder.driver.eviction.map(|eviction| eviction.reason);
        assert_eq!(reason, expected);
    }
}

#[test]
fn waiting_for_the_core_stops_reception() {
    let (memory, database) = (large_memory(), database());
    let mut client = Client::new(&memory);
    assert_eq!(
        client.send(&database, &write(1).repeat(10_000)),
        Wait::Socket
    );
    assert_eq!(client.driver.in_flight, 1024);
    assert!(!client.driver.input.is_empty());
}

#[test]
fn windows_share_half_of_the_ceiling_but_delay_no_other_request() {
    let (memory, database) = (memory_with(40 * MB, MB), database());
    let pairs = [write(1), read(0)].concat().repeat(50);
    let mut clients = [(); 3].map(|()| Client::new(&memory));
    let in_flight = clients.each_mut().map(|client| {
        client.send(&database, &pairs);
        client.driver.in_flight
    });
    assert_eq!(in_flight, [33, 7, 1]);

    let mut reader = Client::new(&memory);
    reader.send(&database, &read(1));
    assert_eq!(reader.driver.outbox.unsent_bytes() / MB, 1);
    drop((clients, reader));
    assert_eq!(memory.usage(), AccountUsage::default());
}

#[test]
fn other_clients_events_shrink_a_window_only_at_the_ceiling() {
    let database = database();
    for (event_bytes, expected) in [(22 * MB, 33), (38 * MB, 3)] {
        let memory = memory_with(40 * MB, MB);
        let [mut watcher, mut client] = [(); 2].map(|()| Client::new(&memory));
        queue_events(&memory, [&mut watcher], event_bytes);
        client.send(&database, &[write(1), read(0)].concat().repeat(50));
        assert_eq!(client.driver.in_flight, expected);
    }
}

#[test]
fn large_responses_wait_at_the_ceiling_in_order_but_requests_do_not() {
    let (memory, database) = (memory_with(MB, 10 * MB), database());
    let full = Charge::new(&memory, AccountKind::Output, MB);
    let [mut first, mut second, mut writer] = [(); 3].map(|()| Client::new(&memory));
    let waits = Wait::Memory(AccountKind::Output);
    assert_eq!(first.send(&database, &read(0)), waits);
    assert_eq!(second.send(&database, &read(1)), waits);
    writer.send(&database, &write(MB));
    assert_eq!(writer.driver.in_flight, 1);

    drop(full);
    assert!(first.driver.take_wake_up() && !second.driver.take_wake_up());
    assert_eq!(second.send(&database, &[]), waits);
    first.driver.socket_room = usize::MAX;
    assert_eq!(first.send(&database, &[]), Wait::Input);
    assert!(second.driver.take_wake_up());
    assert_eq!(second.send(&database, &[]), Wait::Input);
    assert_eq!(second.driver.outbox.unsent_bytes() / MB, 1);
}

#[test]
fn requests_that_fill_their_account_still_run() {
    let (memory, database) = (memory_with(50_000, MB), database());
    let full = Charge::new(&memory, AccountKind::Output, 50_000);
    let mut client = Client::new(&memory);
    let wait = client.send(&database, &[read(0), PING.repeat(1000)].concat());
    assert_eq!(wait, Wait::Memory(AccountKind::Output));

    drop(full);
    assert!(memory.usage().deferred > 50_000);
    client.driver.socket_room = usize::MAX;
    assert_eq!(client.send(&database, &[]), Wait::Input);
    assert_eq!(memory.usage(), AccountUsage::default());
}

#[test]
fn drained_backlog_does_not_block_the_requests_behind_it() {
    let (memory, database) = (memory_with(50_000, MB), database());
    let mut client = Client::new(&memory);
    for _ in 0..300 {
        queue_events(&memory, [&mut client], 2000);
    }
    let wait = client.send(&database, &[read(0), PING.repeat(1000)].concat());
    assert_eq!(wait, Wait::Memory(AccountKind::Output));

    client.driver.socket_room = usize::MAX;
    client.send(&database, &[]);
    assert_eq!(client.driver.outbox.unsent_bytes(), 0);
    assert_eq!(client.send(&database, &[]), Wait::Input);
    assert_eq!(memory.usage(), AccountUsage::default());
}

#[test]
fn announced_uploads_take_no_room() {
    let (memory, database) = (memory_with(MB, 4 * MB), database());
    let upload = write(MB);
    let mut uploaders = [(); 100].map(|()| Client::new(&memory));
    for uploader in &mut uploaders {
        assert_eq!(uploader.send(&database, &upload[..10_000]), Wait::Input);
    }
    assert_eq!(memory.usage().input, MB);
    let mut writer = Client::new(&memory);
    writer.send(&database, &write(200_000));
    assert_eq!(writer.driver.in_flight, 1);
}

#[test]
fn oldest_uploads_get_the_room_to_finish() {
    let (memory, database) = (memory_with(MB, 4 * MB), database());
    let upload = write(MB);
    let (start, rest) = upload.split_at(300_000);
    let waits = Wait::Memory(AccountKind::Input);
    let mut uploaders = [(); 20].map(|()| Client::new(&memory));
    for uploader in &mut uploaders {
        uploader.send(&database, start);
    }
    let mut small = Client::new(&memory);
    small.send(&database, &write(60_000));
    assert_eq!(small.driver.in_flight, 1);

    // The newest uploads ask first, and only wake-ups bring a waiting one back.
    let mut is_waiting = [false; 20];
    for (index, uploader) in uploaders.iter_mut().enumerate().rev() {
        is_waiting[index] = uploader.send(&database, rest) == waits;
    }
    assert!(is_waiting.contains(&true));
    while let Some(index) = (0..20).find(|&n| is_waiting[n] && uploaders[n].driver.take_wake_up()) {
        is_waiting[index] = uploaders[index].send(&database, &[]) == waits;
        let usage = memory.usage();
        // The first read of each upload precedes its admission.
        assert!(
            usage.input + usage.awaited_input <= 4 * MB + 20 * 8192,
            "{usage:?}"
        );
    }
    assert!(uploaders.iter().all(|client| client.driver.in_flight == 1));
    assert_eq!(memory.usage(), AccountUsage::default());
}

#[test]
fn first_bytes_of_many_uploads_leave_room_for_several() {
    let (memory, database) = (memory_with(MB, 6 * MB), database());
    let upload = write(MB);
    let mut uploaders = Vec::from_iter((0..1000).map(|_| Client::new(&memory)));
    for uploader in &mut uploaders {
        uploader.send(&database, &upload[..8000]);
    }
    let send_more = |client: &mut Client| client.send(&database, &upload[8000..9000]);
    let waits = uploaders.iter_mut().map(send_more);
    assert_eq!(waits.filter(|wait| *wait == Wait::Input).count(), 3);
}

#[test]
fn smaller_uploads_pass_a_queue_of_stalled_ones() {
    let database = database();
    for stalled_size in [300_000, 900_000] {
        let memory = memory_with(MB, 16 * MB);
        let upload = write(stalled_size);
        let mut stalled = Vec::from_iter((0..200).map(|_| Client::new(&memory)));
        let send_most = |client: &mut Client| client.send(&database, &upload[..stalled_size - 100]);
        let waits = Vec::from_iter(stalled.iter_mut().map(send_most));
        assert_eq!(waits.last(), Some(&Wait::Memory(AccountKind::Input)));

        // More than the reserve passes, one write at a time.
        let mut writer = Client::new(&memory);
        for count in 1..=20 {
            writer.send(&database, &write(200_000));
            assert_eq!(writer.driver.in_flight, count, "{stalled_size}");
        }
    }
}

#[test]
fn upload_renews_its_session_only_after_the_server_has_delayed_it() {
    let (memory, database) = (memory_with(MB, MB / 2), database());
    let upload = write(MB);
    let [mut first, mut second] = [(); 2].map(|()| Client::new(&memory));
    first.send(&database, &[]);
    first.driver.now = MonotonicMs(1000);
    first.send(&database, &upload[..400_000]);
    assert_eq!(first.driver.renewed_at, MonotonicMs(0));

    assert_eq!(
        second.send(&database, &upload[..400_000]),
        Wait::Memory(AccountKind::Input)
    );
    drop(first);
    second.driver.now = MonotonicMs(2000);
    assert_eq!(second.send(&database, &[]), Wait::Input);
    assert_eq!(second.driver.renewed_at, MonotonicMs(2000));
}

#[test]
fn slow_upload_is_evicted_only_below_the_minimum_rate_and_while_others_wait() {
    let database = database();
    let upload = write(MB);
    for (bytes_per_second, others_wait, expected) in [
        (100, true, Some(EvictionReason::StalledUpload)),
        (100, false, None),
        (4000, true, None),
    ] {
        let memory = memory_with(MB, MB / 2);
        let [mut slow, mut other] = [(); 2].map(|()| Client::new(&memory));
        slow.send(&database, &upload[..400_000]);
        if others_wait {
            assert_eq!(
                other.send(&database, &upload),
                Wait::Memory(AccountKind::Input)
            );
        }
        for piece in upload[400_000..].chunks(bytes_per_second).take(30) {
            if !slow.driver.is_closing {
                slow.send(&database, piece);
                slow.pass_time(Wait::Input, 1000);
            }
        }
        assert_eq!(slow.driver.eviction.map(|it| it.reason), expected);
    }
}

#[test]
fn waiting_for_memory_renews_nothing_and_closes_only_a_client_that_cannot_ping() {
    let database = database();
    let waits = Wait::Memory(AccountKind::Output);
    for (unread_bytes, pings, expected) in [
        (0, false, None),
        (100_000, true, None),
        (100_000, false, Some(EvictionReason::Starved)),
    ] {
        let mut client = Client::new(&memory_with(0, MB));
        assert_eq!(client.send(&database, &read(0)), waits);
        client.driver.input = vec![0; unread_bytes];
        for second in 1..i64::from(TIMEOUT_MS) / 1000 {
            assert!(!client.driver.is_closing, "closed after {} s", second - 1);
            client.driver.input.extend(pings.then_some(0));
            client.pass_time(waits, 1000);
        }
        assert_eq!(client.driver.eviction.map(|it| it.reason), expected);
        assert_eq!(client.driver.renewed_at > MonotonicMs(1000), pings);
    }
}

#[test]
fn uploads_behind_unsent_responses_stay_within_the_accounts() {
    let (memory, database) = (memory_with(20 * MB, 4 * MB), database());
    let mut readers = [(); 60].map(|()| Client::new(&memory));
    for reader in &mut readers {
        reader.driver.queue_response(100_000);
        reader.send(&database, &[]);
    }
    let _ceiling = Charge::new(&memory, AccountKind::Output, 20 * MB);
    for reader in &mut readers {
        reader.send(&database, &write(900_000));
    }
    let usage = memory.usage();
    assert!(usage.deferred + usage.input < 24 * MB, "{usage:?}");

    let mut healthy = Client::new(&memory);
    healthy.send(&database, &write(900_000));
    assert_eq!(healthy.driver.in_flight, 1);
    for reader in readers.iter_mut().rev() {
        reader.driver.socket_room = MB;
        reader.send(&database, &[]);
        assert_eq!(reader.driver.in_flight, 1);
    }
}
