//! Small requests and responses are bounded too, and those of healthy clients still proceed.

use ox_replica::{AccountKind, AccountUsage, Charge, EvictionReason};

use super::*;
use crate::test_driver::memory_with;

const VALUE_BYTES: usize = 15_000;

/// Returns a database in which `/0` has a small value.
fn small_database() -> Database {
    let mut server = TestServer::new();
    server.connect(1);
    let value = "x".repeat(VALUE_BYTES);
    server.send_and_flush(1, &[create_request("/0"), set_data_request("/0", &value)]);
    server.database
}

#[test]
fn slow_reader_gets_one_response_at_a_time_at_the_ceiling() {
    let (memory, database) = (memory_with(MB, MB), small_database());
    let _full = Charge::new(&memory, AccountKind::Output, MB);
    let mut client = Client::new(&memory);
    let mut wait = client.send(&database, &[read(0).repeat(10), write(1)].concat());
    while client.driver.in_flight == 0 {
        assert!(client.driver.outbox.unsent_bytes() < VALUE_BYTES + 100);
        client.pass_time(wait, 1000);
        assert!(!client.driver.is_closing);
        client.driver.socket_room = 5000;
        wait = client.send(&database, &[]);
    }
}

#[test]
fn small_reads_in_the_core_count_against_the_ceiling() {
    let (memory, database) = (memory_with(MB, MB), small_database());
    let pairs = [write(1), read(0)].concat().repeat(4);
    let mut clients = [(); 100].map(|()| Client::new(&memory));
    for client in &mut clients {
        client.send(&database, &pairs);
        assert!(client.driver.in_flight > 0);
    }
    let reads = clients.iter().map(|client| client.driver.in_flight / 2);
    assert!(reads.sum::<usize>() * VALUE_BYTES < MB + (64 << 10));
}

#[test]
fn few_requests_are_decoded_while_their_account_is_full() {
    let (memory, database) = (memory_with(100 * MB, MB), small_database());
    let _full = Charge::new(&memory, AccountKind::Deferred, 100 * MB);
    let mut client = Client::new(&memory);
    client.driver.socket_room = 500 * VALUE_BYTES;
    client.send(&database, &read(0).repeat(10_000));
    assert!(client.driver.protocol.queued_request_count() < 500);
}

#[test]
fn half_sent_small_writes_are_bounded_and_delay_no_complete_one() {
    let (memory, database) = (memory_with(MB, 2 * MB), small_database());
    let request = write(60_000);
    let mut stalled = Vec::from_iter((0..500).map(|_| Client::new(&memory)));
    for client in &mut stalled {
        client.send(&database, &request[..59_000]);
    }
    let received = stalled
        .iter()
        .map(|client| 59_000 - client.driver.input.len());
    let received: usize = received.sum();
    assert_eq!(memory.usage().input, received);
    // The first read of each request precedes its admission.
    assert!(received <= 2 * MB + 500 * 8192, "{received}");

    let mut healthy = Client::new(&memory);
    healthy.send(&database, &request);
    assert_eq!(healthy.driver.in_flight, 1);
    let wait = healthy.send(&database, &request[..30_000]);
    healthy.pass_time(wait, 1000);
    assert!(!healthy.driver.take_wake_up());
    healthy.driver.input.extend_from_slice(&request[30_000..]);
    healthy.pass_time(wait, 1000);
    assert!(healthy.driver.take_wake_up());
    healthy.send(&database, &[]);
    assert_eq!(healthy.driver.in_flight, 2);
    for byte in write(1) {
        assert_eq!(healthy.send(&database, &[byte]), Wait::Input);
    }
    assert_eq!(healthy.driver.in_flight, 3);
    drop(stalled);
    assert_eq!(memory.usage(), AccountUsage::default());
}

#[test]
fn stalled_small_request_is_evicted_only_from_a_full_account() {
    let database = small_database();
    let request = write(100);
    let (start, rest) = request.split_at(50);
    for (other_bytes, stalls, expected) in [
        (MB, true, Some(EvictionReason::StalledUpload)),
        (MB / 2, true, None),
        (MB, false, None),
    ] {
        let memory = memory_with(MB, MB);
        let _others = Charge::new(&memory, AccountKind::Input, other_bytes);
        let mut client = Client::new(&memory);
        client.send(&database, start);
        for _ in 0..10 {
            if !stalls {
                client.send(&database, &[rest, start].concat());
            }
            client.pass_time(Wait::Input, 1000);
        }
        let reason = client.driver.eviction.map(|eviction| eviction.reason);
        assert_eq!(reason, expected);
    }
}

#[test]
fn stalled_upload_without_admission_is_not_evicted_for_waiters() {
    let (memory, database) = (memory_with(MB, 2 * MB), small_database());
    let request = write(900_000);
    let mut early = Client::new(&memory);
    assert_eq!(early.send(&database, &request[..30_000]), Wait::Input);
    let mut others = [(); 3].map(|()| Client::new(&memory));
    let waits = others
        .each_mut()
        .map(|other| other.send(&database, &request[..800_000]));
    assert_eq!(waits[2], Wait::Memory(AccountKind::Input));
    early.pass_time(Wait::Input, 10_000);
    assert_eq!(early.driver.eviction, None);
    for (start, other_bytes) in [(&write(2000)[..1448], 0), (&request[..1448], 2 * MB)] {
        let _others = Charge::new(&memory, AccountKind::Input, other_bytes);
        let mut client = Client::new(&memory);
        let wait = client.send(&database, start);
        client.pass_time(wait, 10_000);
        assert_eq!(client.driver.eviction, None);
    }
}
