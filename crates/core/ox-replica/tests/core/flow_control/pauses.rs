//! The requests of connections that wait for a move or a lease.

use ox_replica::{AccountKind, Charge, PauseReason};

use super::*;
use crate::test_driver::{large_memory, memory_with};

fn moving_client(memory: &Arc<ClientMemory>, early_input: &[u8]) -> Client {
    let mut driver = TestDriver::new(memory);
    driver.pause_reason = Some(PauseReason::Move);
    driver.protocol.buffer_bytes_before_session(early_input);
    let flow = driver.new_flow();
    Client { driver, flow }
}

#[test]
fn moving_clients_stay_within_the_account_and_their_allowance() {
    const ALLOWANCE: usize = 64 << 10;
    let database = database();
    let reads = read(0).repeat(3000);
    for (early, later) in [(&[][..], &reads[..]), (&reads[..30_000], &reads[30_000..])] {
        let memory = memory_with(2 * MB, MB);
        let mut clients = Vec::from_iter((0..100).map(|_| moving_client(&memory, early)));
        let mut held = 0;
        for client in &mut clients {
            client.send(&database, later);
            held += client.driver.protocol.queued_request_count()
                * size_of::<ox_replica::ClientRequest>();
        }
        let charged = memory.usage().deferred;
        assert!(
            held <= charged && charged < 2 * MB + 100 * ALLOWANCE,
            "{held} {charged}"
        );
    }
}

#[test]
fn wait_for_memory_does_not_end_a_pause() {
    let (memory, database) = (memory_with(10 * MB, MB), database());
    let full = Charge::new(&memory, AccountKind::Deferred, 10 * MB);
    let mut client = moving_client(&memory, &[]);
    client.driver.socket_room = usize::MAX;
    let requests = [write(1).repeat(2000), PING.to_vec()].concat();
    assert_eq!(
        client.send(&database, &requests),
        Wait::Memory(AccountKind::Deferred)
    );
    assert_eq!(client.driver.socket_room, usize::MAX);

    drop(full);
    assert!(client.driver.take_wake_up());
    assert_eq!(client.send(&database, &[]), Wait::Input);
    assert!(
        client.driver.socket_room < usize::MAX,
        "the ping is answered"
    );
    assert_eq!(client.driver.in_flight, 0);

    client.driver.pause_reason = None;
    client.send(&database, &[]);
    assert_eq!(client.driver.in_flight, 1024);
}

#[test]
fn requests_behind_withheld_output_are_charged() {
    let (memory, database) = (large_memory(), database());
    let mut client = Client::new(&memory);
    client.send(&database, &[]);
    client.driver.withholds_output = true;
    client.flow.on_readable();
    assert_eq!(
        client.send(&database, &read(0).repeat(100)),
        Wait::Confirmation
    );
    assert!(memory.usage().input > 99 * size_of::<ox_replica::ClientRequest>());
}
