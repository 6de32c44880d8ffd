//! The request mix of ClickHouse replicas that insert and merge parts.
//!
//! The shares and sizes were recorded from two replicas of ClickHouse 18.16.1.

use std::ops::Range;

use ox_jute::Jute as _;
use ox_proto::{
    CheckVersionRequest, CreateMode, CreateRequest, DeleteRequest, MultiHeader, OpCode, ReadRequest,
};

use crate::Error;
use crate::connection::write_request;
use crate::load;
use crate::pool::ConnectionPool;
use crate::template::{RequestTemplate, XorshiftRng, create_request, set_data_request};

const TABLE: &str = "/clickhouse/tables/5f1c9a3e-7b42-4d08-9e61-0c2d8f7a4b15/01";
const PART_COUNT: u64 = 1000;

// Each table lists values with their weights.
const REQUESTS: [(OpCode, u64); 6] = [
    (OpCode::GetData, 31),
    (OpCode::GetChildren2, 29),
    (OpCode::Multi, 18),
    (OpCode::Exists, 13),
    (OpCode::Delete, 7),
    (OpCode::Create, 3),
];
const MULTI_OPERATIONS: [(OpCode, u64); 4] = [
    (OpCode::Create, 41),
    (OpCode::Delete, 33),
    (OpCode::SetData, 19),
    (OpCode::Check, 7),
];
const MULTI_SIZES: [(usize, u64); 6] = [(2, 30), (3, 30), (5, 20), (8, 12), (12, 6), (60, 2)];
const CREATE_MODES: [(CreateMode, u64); 3] = [
    (CreateMode::Persistent, 64),
    (CreateMode::PersistentSequential, 23),
    (CreateMode::EphemeralSequential, 13),
];
const VALUE_LENGTHS: [(usize, u64); 4] = [(0, 22), (10, 48), (155, 25), (248, 5)];
const CHILD_COUNTS: [(u64, u64); 3] = [(2, 60), (40, 36), (150, 4)];
const MISSING_READ_PERCENT: u64 = 18;
/// The share of exists requests that set a watch. About 5% of all requests then cause an event.
const WATCH_PERCENT: u64 = 50;

fn part_path_prefix() -> String {
    format!("{TABLE}/replicas/r1/parts/202612_1_")
}

fn listed_path(children: u64) -> String {
    format!("{TABLE}/replicas/r1/log_of_{children}")
}

pub(crate) fn create_table(pool: &mut ConnectionPool) -> Result<(), Error> {
    let prefix = part_path_prefix();
    for (end, _) in prefix.match_indices('/').skip(1) {
        load::create_parent(pool, &prefix[..end])?;
    }
    let parts = RequestTemplate::create_znode(&prefix, 5, 10);
    load::send_numbered_requests(pool, &parts, PART_COUNT)?;
    for (children, _) in CHILD_COUNTS {
        let parent = listed_path(children);
        load::create_parent(pool, &parent)?;
        let entries = RequestTemplate::create_znode(&format!("{parent}/log-"), 12, 10);
        load::send_numbered_requests(pool, &entries, children)?;
    }
    Ok(())
}

/// Generates the requests of one connection.
///
/// It creates and deletes znodes only in a queue of its own. The name of a sequential znode is then
/// predictable, because its suffix is the number of earlier creates in the queue.
pub(crate) struct Replica {
    queue: String,
    has_queue: bool,
    /// The numbers of the znodes in the queue.
    entries: Range<u64>,
    random: XorshiftRng,
}

impl Replica {
    /// Creates a generator. `id` must not have been used on the same servers.
    pub(crate) fn new(id: u64) -> Self {
        Self {
            queue: format!("{TABLE}/replicas/r1/queue_{id:05}"),
            has_queue: false,
            entries: 0..0,
            random: XorshiftRng::new(id),
        }
    }

    pub(crate) fn write_request(&mut self, out: &mut Vec<u8>) {
        if !std::mem::replace(&mut self.has_queue, true) {
            let request = create_request(self.queue.clone(), 0);
            return write_request(OpCode::Create, out, |out| request.encode(out));
        }
        let op = self.choose_operation(&REQUESTS);
        write_request(op, out, |out| self.encode_operation(op, out));
    }

    fn choose_operation(&mut self, operations: &[(OpCode, u64)]) -> OpCode {
        match self.random.choose(operations) {
            OpCode::Delete if self.entries.is_empty() => OpCode::Create,
            op => op,
        }
    }

    fn encode_operation(&mut self, op: OpCode, out: &mut Vec<u8>) {
        let read = |path, watch| ReadRequest { path, watch };
        match op {
            OpCode::Multi => {
                for _ in 0..self.random.choose(&MULTI_SIZES) {
                    let op = self.choose_operation(&MULTI_OPERATIONS);
                    let header = MultiHeader {
                        r#type: op.code(),
                        done: false,
                        err: -1,
                    };
                    header.encode(out);
                    self.encode_operation(op, out);
                }
                MultiHeader::TERMINATOR.encode(out);
            }
            OpCode::Create => {
                let mode = self.random.choose(&CREATE_MODES);
                let path = if mode.is_sequential() {
                    format!("{}/queue-", self.queue)
                } else {
                    self.entry_path(self.entries.end)
                };
                self.entries.end += 1;
                let request = CreateRequest {
                    flags: mode.flags(),
                    ..create_request(path, self.random.choose(&VALUE_LENGTHS))
                };
                request.encode(out);
            }
            OpCode::Delete => {
                let path = self.entry_path(self.entries.start);
                self.entries.start += 1;
                DeleteRequest { path, version: -1 }.encode(out);
            }
            OpCode::SetData => {
                set_data_request(self.part_path(), self.random.choose(&VALUE_LENGTHS)).encode(out);
            }
            OpCode::Check => {
                let path = self.part_path();
                CheckVersionRequest { path, version: -1 }.encode(out);
            }
            OpCode::GetChildren2 => {
                read(listed_path(self.random.choose(&CHILD_COUNTS)), false).encode(out);
            }
            OpCode::Exists
                if !self.entries.is_empty() && self.random.next_below(100) < WATCH_PERCENT =>
            {
                read(self.entry_path(self.entries.start), true).encode(out);
            }
            OpCode::GetData if self.random.next_below(100) < MISSING_READ_PERCENT => {
                read(self.part_path() + "/missing", false).encode(out);
            }
            _ => read(self.part_path(), false).encode(out),
        }
    }

    fn entry_path(&self, number: u64) -> String {
        format!("{}/queue-{number:010}", self.queue)
    }

    fn part_path(&mut self) -> String {
        let number = self.random.next_below(PART_COUNT);
        format!("{}{number:05}", part_path_prefix())
    }
}
