//! Measures how long a large operation delays the reads and writes of unrelated clients.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use ox_jute::{Jute as _, end_frame, start_frame};
use ox_proto::clickhouse::{ExtendedRead, ListDetails, ListFilter, ReadOp, RecursiveRequest};
use ox_proto::{
    CreateMode, CreateRequest, DeleteRequest, GetEphemeralsRequest, OpCode, ReadRequest,
    RequestHeader, Xid,
};

use crate::connection::{Message, write_request};
use crate::pool::{ConnectionPool, Endpoints};
use crate::report::{format_ratio, median, print_table_header, print_table_row};
use crate::seed::SeedSnapshot;
use crate::server::{DISABLE_SNAPSHOTS_PROPERTY, ServerDir, ServerSpec};
use crate::template::{RequestTemplate, create_request};
use crate::workload::{PATH_DIGITS, ZnodeSet};
use crate::{BenchmarkPlan, Error, load};

const WIDE_ZNODES: ZnodeSet = ZnodeSet {
    path: "/wide",
    znodes: 1_000_000,
    length: 10,
};
const PART_ZNODES: ZnodeSet = ZnodeSet {
    path: "/parts",
    znodes: 250_000,
    length: 10,
};
const WATCHED_ZNODES: ZnodeSet = ZnodeSet {
    path: "/watched",
    znodes: 100,
    length: 10,
};
const WATCHING_SESSIONS: usize = 1000;
const EPHEMERAL_COUNT: u64 = 100_000;
const EPHEMERAL_PARENT: &str = "/ephemeral";
const UNRELATED_PATH: &str = "/unrelated";
/// The operations of a multiRead that fits into `jute.maxbuffer`.
const MULTI_READ_OPS: u64 = 30_000;
const MULTI_READ_WATCHES: u64 = 70_000;

/// The unrelated clients. There are several, so that they are served by all threads of the server.
const READER_CONNECTIONS: usize = 8;
const READS_PER_SECOND: u32 = 2000;
/// A write that waits for the database lock blocks new readers, so a large read needs some to stall.
const WRITES_PER_SECOND: u32 = 500;
/// How long reads continue after the operation, to cover work that the server defers.
const SETTLE_TIME: Duration = Duration::from_millis(200);

/// The duration of an operation and the highest latencies meanwhile, in milliseconds.
struct Stall {
    operation_ms: f64,
    longest_read_ms: f64,
    longest_write_ms: f64,
}

type Scenario = fn(&Endpoints) -> Result<Stall, Error>;

const SCENARIOS: [(&str, Scenario); 14] = [
    ("None", |endpoints| observe(endpoints, || Ok(()))),
    ("Listing a million children", list_children),
    ("Listing 100,000 ephemerals", list_ephemerals),
    ("Closing a session with 100,000 ephemerals", |endpoints| {
        let client = open_with_ephemerals(endpoints)?;
        observe(endpoints, || client.close())
    }),
    ("The same, under different parents", close_scattered),
    ("The same, under an enforced quota", |endpoints| {
        let mut client = ConnectionPool::open(endpoints, 1)?;
        create_quota(&mut client, PART_ZNODES.path)?;
        let stall = close_scattered(endpoints)?;
        delete_quota(client, PART_ZNODES.path).map(|()| stall)
    }),
    ("Setting a quota on a million znodes", set_quota),
    ("Firing 100,000 watches", fire_watches),
    ("A multiRead of 30,000 znodes", |endpoints| {
        let client = ConnectionPool::open(endpoints, 1)?;
        observe_read(endpoints, client, &multi_read(MULTI_READ_OPS, false))
    }),
    ("ClickHouse: a multiRead of 250,000 znodes", |endpoints| {
        read_as_clickhouse(endpoints, &multi_read(PART_ZNODES.znodes, false))
    }),
    ("ClickHouse: a multiRead with 70,000 watches", |endpoints| {
        read_as_clickhouse(endpoints, &multi_read(MULTI_READ_WATCHES, true))
    }),
    ("ClickHouse: filtering a million children", |endpoints| {
        let op = ReadOp::FilteredList(read_request(WIDE_ZNODES.path), ListFilter::Persistent);
        read_as_clickhouse(endpoints, &ExtendedRead::Single(op))
    }),
    ("ClickHouse: 250,000 children with data", |endpoints| {
        let (stats, data, read) = (true, true, read_request(PART_ZNODES.path));
        let op = ReadOp::ListWithDetails(read, ListFilter::All, ListDetails { stats, data });
        read_as_clickhouse(endpoints, &ExtendedRead::Single(op))
    }),
    ("ClickHouse: listing a million descendants", |endpoints| {
        let (path, limit) = (WIDE_ZNODES.path.into(), -1);
        let op = ReadOp::ListRecursive(RecursiveRequest { path, limit });
        read_as_clickhouse(endpoints, &ExtendedRead::Single(op))
    }),
];

pub(crate) fn run(plan: &BenchmarkPlan, spec: &ServerSpec) -> Result<(), Error> {
    let server_dir = ServerDir::new(spec, &plan.data_dir)?;
    let mut snapshot = SeedSnapshot::create(&server_dir)?;
    for set in [WIDE_ZNODES, PART_ZNODES, WATCHED_ZNODES] {
        snapshot.add(set.path, &[])?;
        let data = vec![b'x'; set.length];
        (0..set.znodes).try_for_each(|number| snapshot.add(&set.child_path(number), &data))?;
    }
    snapshot.add(EPHEMERAL_PARENT, &[])?;
    snapshot.add(UNRELATED_PATH, &[])?;
    snapshot.finish()?;
    let (server, _) = server_dir.start(&[
        DISABLE_SNAPSHOTS_PROPERTY,
        "zookeeper.enforceQuota=true",
        "zookeeper.clickhouse.extensions=true",
    ])?;
    print_table_header(
        &format!("Large operations on {}", spec.name),
        "Operation",
        [
            "Duration, ms",
            "Longest read, ms",
            "Longest read in any round, ms",
            "Longest write, ms",
        ],
    );
    for (name, scenario) in SCENARIOS {
        let stalls = (0..plan.rounds).map(|_| scenario(&server.endpoints()));
        let stalls = stalls.collect::<Result<Vec<_>, _>>()?;
        let reads = stalls.iter().map(|stall| stall.longest_read_ms);
        let cells = [
            median(stalls.iter().map(|stall| stall.operation_ms).collect()),
            median(reads.clone().collect()),
            reads.fold(0.0, f64::max),
            median(stalls.iter().map(|stall| stall.longest_write_ms).collect()),
        ];
        print_table_row(name, cells.map(format_ratio));
    }
    Ok(())
}

/// Runs `operation` while two other threads read and write at fixed rates.
fn observe(
    endpoints: &Endpoints,
    operation: impl FnOnce() -> Result<(), Error>,
) -> Result<Stall, Error> {
    let mut readers = ConnectionPool::open(endpoints, READER_CONNECTIONS)?;
    let mut writer = ConnectionPool::open(endpoints, 1)?;
    let get = RequestTemplate::read(OpCode::GetData, UNRELATED_PATH, 0);
    let set = RequestTemplate::set_data(UNRELATED_PATH, 0, 0);
    let is_done = AtomicBool::new(false);
    let longest_ms = |pool: &mut ConnectionPool, rate, template: &RequestTemplate| {
        let is_done = |_| is_done.load(Ordering::Relaxed);
        let result = load::run_fixed_rate(pool, rate, is_done, |_, out| template.write(|| 0, out));
        result.map(|result| result.quantile(1.0) / 1000.0)
    };
    let stall = thread::scope(|scope| -> Result<Stall, Error> {
        let reading = scope.spawn(|| longest_ms(&mut readers, READS_PER_SECOND, &get));
        let writing = scope.spawn(|| longest_ms(&mut writer, WRITES_PER_SECOND, &set));
        thread::sleep(SETTLE_TIME / 10);
        let started = Instant::now();
        let elapsed = operation().map(|()| started.elapsed());
        thread::sleep(SETTLE_TIME);
        is_done.store(true, Ordering::Relaxed);
        Ok(Stall {
            operation_ms: elapsed?.as_secs_f64() * 1000.0,
            longest_read_ms: reading.join().expect("the reader does not panic")?,
            longest_write_ms: writing.join().expect("the writer does not panic")?,
        })
    })?;
    readers.close()?;
    writer.close()?;
    Ok(stall)
}

fn read_request(path: &str) -> ReadRequest {
    let (path, watch) = (path.into(), false);
    ReadRequest { path, watch }
}

fn list_children(endpoints: &Endpoints) -> Result<Stall, Error> {
    let mut client = ConnectionPool::open(endpoints, 1)?;
    let request = read_request(WIDE_ZNODES.path);
    let stall = observe(endpoints, || client.call(OpCode::GetChildren, &request))?;
    client.close()?;
    Ok(stall)
}

fn multi_read(count: u64, watch: bool) -> ExtendedRead {
    let paths = (0..count).map(|number| PART_ZNODES.child_path(number));
    let ops = paths.map(|path| ReadOp::GetData(ReadRequest { path, watch }));
    ExtendedRead::Multi(ops.collect())
}

fn read_as_clickhouse(endpoints: &Endpoints, read: &ExtendedRead) -> Result<Stall, Error> {
    let mut client = ConnectionPool::open(endpoints, 1)?;
    client.call(OpCode::GetData, &read_request("/keeper/feature_flags"))?;
    observe_read(endpoints, client, read)
}

fn observe_read(
    endpoints: &Endpoints,
    mut client: ConnectionPool,
    read: &ExtendedRead,
) -> Result<Stall, Error> {
    let (mut frame, xid, r#type) = (Vec::new(), Xid(0), read.code());
    start_frame(&mut frame);
    RequestHeader { xid, r#type }.encode(&mut frame);
    read.encode(&mut frame);
    end_frame(&mut frame, 0);
    let stall = observe(endpoints, || {
        client.send(0, |connection| {
            connection.queue(Instant::now(), |out| out.extend_from_slice(&frame))
        })?;
        client.wait_for(1, |message| matches!(message, Message::Response(_)))
    })?;
    client.close()?;
    Ok(stall)
}

fn open_with_ephemerals(endpoints: &Endpoints) -> Result<ConnectionPool, Error> {
    let mut client = ConnectionPool::open(endpoints, 1)?;
    let create = RequestTemplate::create_ephemeral(&format!("{EPHEMERAL_PARENT}/n"), PATH_DIGITS);
    load::send_numbered_requests(&mut client, &create, EPHEMERAL_COUNT)?;
    Ok(client)
}

fn list_ephemerals(endpoints: &Endpoints) -> Result<Stall, Error> {
    let mut client = open_with_ephemerals(endpoints)?;
    let request = GetEphemeralsRequest {
        prefix_path: Some("/".into()),
    };
    let stall = observe(endpoints, || client.call(OpCode::GetEphemerals, &request))?;
    client.close()?;
    Ok(stall)
}

fn close_scattered(endpoints: &Endpoints) -> Result<Stall, Error> {
    const IN_FLIGHT: usize = 512;
    let mut client = ConnectionPool::open(endpoints, 1)?;
    let mut numbers = 0..EPHEMERAL_COUNT;
    load::run_closed_loop(&mut client, IN_FLIGHT, Duration::MAX, |_, out| {
        if let Some(number) = numbers.next() {
            let request = CreateRequest {
                flags: CreateMode::Ephemeral.flags(),
                ..create_request(PART_ZNODES.child_path(number) + "/e", 0)
            };
            write_request(OpCode::Create, out, |out| request.encode(out));
        }
    })?;
    observe(endpoints, || client.close())
}

/// Returns the paths and the data of the znodes that set a quota on `path`.
fn quota_znodes(path: &str) -> [(String, &'static str); 3] {
    let quota = format!("/zookeeper/quota{path}");
    let limits = "count=-1,bytes=-1=;countHardLimit=9000000";
    [
        (quota.clone(), ""),
        (quota.clone() + "/zookeeper_limits", limits),
        (quota + "/zookeeper_stats", "count=0,bytes=0"),
    ]
}

fn create_quota(client: &mut ConnectionPool, path: &str) -> Result<(), Error> {
    quota_znodes(path).into_iter().try_for_each(|(path, data)| {
        let mut request = create_request(path, 0);
        request.data = Some(data.as_bytes().into());
        client.call(OpCode::Create, &request)
    })
}

fn delete_quota(mut client: ConnectionPool, path: &str) -> Result<(), Error> {
    for (path, _) in quota_znodes(path).into_iter().rev() {
        client.call(OpCode::Delete, &DeleteRequest { path, version: -1 })?;
    }
    client.close()
}

fn set_quota(endpoints: &Endpoints) -> Result<Stall, Error> {
    let mut client = ConnectionPool::open(endpoints, 1)?;
    let stall = observe(endpoints, || create_quota(&mut client, WIDE_ZNODES.path))?;
    delete_quota(client, WIDE_ZNODES.path).map(|()| stall)
}

/// Updates, in one multi, a hundred znodes that a thousand sessions each watch.
fn fire_watches(endpoints: &Endpoints) -> Result<Stall, Error> {
    let mut watchers = ConnectionPool::open(endpoints, WATCHING_SESSIONS)?;
    let prefix = WATCHED_ZNODES.child_path_prefix();
    let znodes = usize::try_from(WATCHED_ZNODES.znodes).expect("the count is small");
    let exists = RequestTemplate::read_with_watch(OpCode::Exists, &prefix, PATH_DIGITS, true);
    let mut unwatched = vec![0..WATCHED_ZNODES.znodes; WATCHING_SESSIONS];
    load::run_closed_loop(&mut watchers, znodes, Duration::MAX, |index, out| {
        if let Some(number) = unwatched[index].next() {
            exists.write(|| number, out);
        }
    })?;
    let multi = RequestTemplate::multi_set_data(&prefix, PATH_DIGITS, 10, znodes);
    let stall = observe(endpoints, || {
        let mut numbers = 0..;
        watchers.send(0, |connection| {
            connection.queue(Instant::now(), |out| {
                multi.write(|| numbers.next().unwrap_or(0), out);
            })
        })?;
        watchers.wait_for(znodes * WATCHING_SESSIONS, |message| {
            message == Message::WatchEvent
        })
    })?;
    watchers.close()?;
    Ok(stall)
}
