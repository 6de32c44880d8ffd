//! Measures ten million znodes that clients created: crash recovery, the memory of sessions and
//! watches, and leader failover.

use std::time::{Duration, Instant};

use ox_proto::OpCode;

use crate::cluster::format_server_lines;
use crate::pool::ConnectionPool;
use crate::report::{
    BenchmarkReport, format_number, format_ratio, print_table_header, print_table_row,
};
use crate::server::{DISABLE_SNAPSHOTS_PROPERTY, ServerDir, ServerProcess, ServerSpec, free_ports};
use crate::template::RequestTemplate;
use crate::workload::PATH_DIGITS;
use crate::{BenchmarkPlan, Error, interrupt, load};

const PARENT_COUNT: u64 = 10;
/// The memory budget per znode, about one sixth above the measured value.
const BYTES_PER_ZNODE_BUDGET: u64 = 225;
const SESSIONS_PER_POOL: usize = 500;

pub(crate) fn run(
    plan: &BenchmarkPlan,
    spec: &ServerSpec,
    report: &mut BenchmarkReport,
) -> Result<(), Error> {
    let children = plan.scale_down(1_000_000);
    let znodes = PARENT_COUNT * children;
    let title = format!("{} znodes of 100 bytes", format_number(znodes as f64));
    print_table_header(&title, "Measurement", ["Result"]);
    let server_dir = ServerDir::new(spec, &plan.data_dir)?;
    let (server, _) = server_dir.start(&[])?;
    let empty = server.memory_bytes("RssAnon")?;
    let mut client = ConnectionPool::open(&server.endpoints(), 1)?;
    for parent in 0..PARENT_COUNT {
        load::create_parent(&mut client, &format!("/{parent}"))?;
        let template = RequestTemplate::create_znode(&format!("/{parent}/n"), PATH_DIGITS, 100);
        load::send_numbered_requests(&mut client, &template, children)?;
    }
    let last_zxid = server.last_zxid()?;
    drop(server);

    let behind = last_zxid - server_dir.newest_snapshot().map_or(0, |(zxid, _)| zxid);
    let (server, elapsed) = server_dir.start(&[DISABLE_SNAPSHOTS_PROPERTY])?;
    let behind = format_number(behind as f64);
    let what = format!("Startup after `kill -9`, replaying {behind} transactions");
    print_seconds(&what, elapsed);
    // The server takes a snapshot after it has replayed transactions.
    interrupt::wait_until("the snapshot", || Ok(!server_dir.is_snapshot_in_progress()))?;
    server.stop();

    let (server, elapsed) = server_dir.start(&[DISABLE_SNAPSHOTS_PROPERTY])?;
    print_seconds("Startup", elapsed);
    let each = print_memory_growth(&server, "znode", empty, znodes)?;
    report.check_budget("bytes per znode of 100 bytes", BYTES_PER_ZNODE_BUDGET, each);
    measure_sessions_and_watches(&server, children)?;
    server.stop();
    let empty_dir = || ServerDir::new(spec, &plan.data_dir);
    measure_failover([empty_dir()?, empty_dir()?, server_dir])
}

fn print_seconds(what: &str, elapsed: Duration) {
    print_table_row(what, [format!("{} s", format_ratio(elapsed.as_secs_f64()))]);
}

/// Prints and returns the memory that the server has gained since `before`, divided by `count`.
fn print_memory_growth(
    server: &ServerProcess,
    what: &str,
    before: u64,
    count: u64,
) -> Result<u64, Error> {
    let each = server.memory_bytes("RssAnon")?.saturating_sub(before) / count;
    print_table_row(&format!("Memory per {what}"), [format!("{each} bytes")]);
    Ok(each)
}

fn measure_sessions_and_watches(server: &ServerProcess, watches: u64) -> Result<(), Error> {
    let (endpoints, sessions) = (server.endpoints(), watches / 10);
    // The connections are dropped, because few machines allow this many open sockets.
    let open_sessions = || ConnectionPool::open(&endpoints, SESSIONS_PER_POOL).map(drop);
    open_sessions()?;
    let before = server.memory_bytes("RssAnon")?;
    (0..sessions / SESSIONS_PER_POOL as u64).try_for_each(|_| open_sessions())?;
    print_memory_growth(server, "disconnected session", before, sessions)?;

    let mut client = ConnectionPool::open(&endpoints, 1)?;
    let before = server.memory_bytes("RssAnon")?;
    let watch = RequestTemplate::read_with_watch(OpCode::Exists, "/0/n", PATH_DIGITS, true);
    load::send_numbered_requests(&mut client, &watch, watches)?;
    print_memory_growth(server, "watch", before, watches).map(drop)
}

/// Measures how long an empty voter takes to synchronize and how long a leader failover takes. Only
/// the last directory in `server_dirs` contains data.
fn measure_failover(server_dirs: [ServerDir; 3]) -> Result<(), Error> {
    let ports = free_ports(9);
    let lines = format_server_lines(&ports[3..], 3);
    let launch = |index: usize| {
        server_dirs[index].write_myid(index + 1)?;
        let properties = [DISABLE_SNAPSHOTS_PROPERTY];
        server_dirs[index].start_without_waiting(ports[index], &lines, &properties)
    };
    let (mut leader, mut second) = (launch(2)?, launch(1)?);
    second.wait_until_serving()?;
    let started = Instant::now();
    let mut third = launch(0)?;
    third.wait_until_serving()?;
    print_seconds("Synchronizing an empty member", started.elapsed());

    // Opening a session is a write.
    let write = || ConnectionPool::open(&third.endpoints(), 1);
    write()?;
    if leader.wait_until_serving()? != "leader" {
        return Err(Error::Other(
            "the server with the data is not the leader".into(),
        ));
    }
    let killed = Instant::now();
    leader.kill();
    interrupt::wait_until("a write after the failover", || Ok(write().is_ok()))?;
    print_seconds("Leader failover", killed.elapsed());
    Ok(())
}
