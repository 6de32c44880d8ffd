//! The input behind a full window: how much is accepted, and what a write in it waits for.

use ox_replica::{AccountLimits, AccountUsage, FlowLimits};

use super::*;
use crate::test_driver::large_memory;

fn memory_of_server(mib: usize) -> Arc<ClientMemory> {
    let limits = AccountLimits::for_memory(mib << 20, usize::MAX, 1 << 20, 0);
    ClientMemory::new(&FlowLimits::DEFAULT, limits)
}

/// Fills the window, and then sends up to `limit` writes of a megabyte. Returns how many were accepted.
fn send_without_reading(client: &mut Client, database: &Database, limit: usize) -> usize {
    client.send(database, &read(0).repeat(20));
    let request = write(MB);
    let accepted = (0..limit).take_while(|_| client.send(database, &request) == Wait::Input);
    accepted.count()
}

#[test]
fn lone_client_defers_64_mib_or_half_of_a_larger_account() {
    let database = database();
    for (mib, writes) in [(256, 67), (2048, 134)] {
        let memory = memory_of_server(mib);
        let mut client = Client::new(&memory);
        assert_eq!(send_without_reading(&mut client, &database, 200), writes);
        assert_eq!(
            (memory.usage().deferred / MB, client.driver.in_flight),
            (writes, 0)
        );

        client.driver.socket_room = usize::MAX;
        assert_eq!(client.send(&database, &[]), Wait::Input);
        assert_eq!(client.driver.in_flight, writes + 1);
        assert_eq!(memory.usage(), AccountUsage::default());
    }
}

#[test]
fn unbounded_pipeline_leaves_the_whole_account_to_the_others() {
    let (memory, database) = (memory_of_server(512), database());
    let [mut greedy, mut other] = [(); 2].map(|()| Client::new(&memory));
    send_without_reading(&mut greedy, &database, 200);
    assert_eq!(send_without_reading(&mut other, &database, 60), 60);
    other.pass_time(Wait::Input, 10_000);
    assert_eq!(other.driver.eviction, None);
}

#[test]
fn write_behind_many_reads_does_not_wait_for_their_download() {
    let (memory, database) = (large_memory(), database());
    let mut client = Client::new(&memory);
    for requests in [read(0).repeat(5), PING.repeat(5000), read(0).repeat(5)] {
        client.send(&database, &requests);
    }
    assert_eq!(client.driver.outbox.unsent_bytes() / MB, 1);
    client.send(&database, &write(1));
    assert_eq!(client.driver.in_flight, 1);
}
