//! Who waits for memory, and who is disconnected for it.

mod batching;
mod deferral;
mod eviction;
mod intake;
mod large_reads;
mod outbox;
mod pauses;
mod reception;
mod small_messages;

use std::sync::Arc;

use ox_jute::{Jute as _, end_frame, start_frame};
use ox_proto::{OpCode, RequestHeader, Xid};
use ox_replica::{ClientMemory, ConnectionFlow, Database, EventCache};

use crate::large_operations::encode_read;
use crate::server::*;
use crate::test_driver::{TestDriver, Wait};

const MB: usize = 1_000_000;

const PING: [u8; 12] = [0, 0, 0, 8, 0xff, 0xff, 0xff, 0xfe, 0, 0, 0, 11];

/// Returns a database in which `/0` to `/9` have one megabyte each.
fn database() -> Database {
    let mut server = TestServer::new();
    server.connect(1);
    for path in (0..10).map(|n| format!("/{n}")) {
        let setup = [
            create_request(&path),
            set_data_request(&path, &"x".repeat(MB)),
        ];
        server.send_and_flush(1, &setup);
    }
    server.database
}

fn read(znode: usize) -> Vec<u8> {
    encode_read(OpCode::GetData, &format!("/{znode}"), false)
}

fn write(bytes: usize) -> Vec<u8> {
    let mut packet = Vec::new();
    let start = start_frame(&mut packet);
    let r#type = OpCode::SetData.code();
    RequestHeader {
        xid: Xid(1),
        r#type,
    }
    .encode(&mut packet);
    set_data_op("/", &"x".repeat(bytes), -1).encode(&mut packet);
    end_frame(&mut packet, start);
    packet
}

/// A connection whose client reads nothing, unless the test gives its socket room.
struct Client {
    driver: TestDriver,
    flow: ConnectionFlow,
}

impl Client {
    fn new(memory: &Arc<ClientMemory>) -> Self {
        let mut driver = TestDriver::new(memory);
        let flow = driver.new_flow();
        Self { driver, flow }
    }

    fn send(&mut self, database: &Database, bytes: &[u8]) -> Wait {
        self.driver.input.extend_from_slice(bytes);
        self.driver.run(&mut self.flow, database)
    }

    fn pass_time(&mut self, wait: Wait, duration_ms: i64) {
        self.driver.pass_time(&mut self.flow, wait, duration_ms);
    }
}

fn queue_events<'a>(
    memory: &Arc<ClientMemory>,
    watchers: impl IntoIterator<Item = &'a mut Client>,
    bytes: usize,
) {
    let mut cache = EventCache::new(memory);
    for watcher in watchers {
        watcher
            .driver
            .outbox
            .push_events(&vec![0; bytes], &mut cache);
    }
}
