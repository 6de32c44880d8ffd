//! ClickHouse's large requests share an account with their responses, but cannot block them.

use ox_proto::MultiHeader;
use ox_replica::{
    AccountKind, AccountUsage, ClickHouseExtensions, ConnectionAction, ReadStopReason,
};

use super::*;
use crate::test_driver::memory_with;

/// Returns a multiRead above the packet limit.
fn large_multi_read() -> Vec<u8> {
    let mut packet = Vec::new();
    let start = start_frame(&mut packet);
    let (xid, r#type) = (Xid(1), OpCode::MultiRead.code());
    RequestHeader { xid, r#type }.encode(&mut packet);
    for _ in 0..100_000 {
        let (r#type, done, err) = (OpCode::GetData.code(), false, -1);
        MultiHeader { r#type, done, err }.encode(&mut packet);
        packet.extend_from_slice(&read(0)[12..]);
    }
    MultiHeader::TERMINATOR.encode(&mut packet);
    end_frame(&mut packet, start);
    packet
}

#[test]
fn response_passes_the_requests_that_wait_for_its_own_request() {
    let (memory, database) = (memory_with(MB, 20 * MB), database());
    let [mut first, mut second] = [(); 2].map(|()| Client::new(&memory));
    for client in [&mut first, &mut second] {
        let protocol = &mut client.driver.protocol;
        protocol.enable_clickhouse_extensions(ClickHouseExtensions::new(1 << 20, None));
        protocol.mark_as_clickhouse();
    }
    let request = large_multi_read();
    let (start, rest) = request.split_at(MB);
    assert_eq!(first.send(&database, start), Wait::Input);
    let wait = second.send(&database, &request);
    assert_eq!(wait, Wait::Memory(AccountKind::LargeReads));

    assert_eq!(first.send(&database, rest), Wait::Input);
    assert!(second.driver.take_wake_up());
    assert_eq!(second.send(&database, &[]), Wait::Input);
    assert_eq!(memory.usage(), AccountUsage::default());
}

#[test]
fn unserved_large_read_does_not_wait_for_an_ended_database_block() {
    let mut client = Client::new(&memory_with(MB, MB));
    client.flow.on_readable();
    let mut results = [ReadStopReason::Blocked, ReadStopReason::LargeRead].into_iter();
    let mut waits = 0;
    loop {
        let (flow, driver) = (&mut client.flow, &mut client.driver);
        match flow.poll_action(driver) {
            ConnectionAction::Receive(_) => {
                driver.decode(&read(0));
                flow.on_received(driver, read(0).len(), false);
            }
            ConnectionAction::ServeReads { .. } => match results.next() {
                Some(reason) => flow.on_reads_served(driver, reason),
                None => break,
            },
            ConnectionAction::AwaitActivity { .. } => waits += 1,
            _ => {}
        }
    }
    assert_eq!(waits, 1);
}
