//! Measures a large tree with realistic paths: memory, startup, snapshots and a member joining.
//!
//! The server is the only voter of an ensemble and the new member is an observer, so that the
//! machine holds at most two copies of the tree. All implementations start from the same snapshot.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use ox_proto::OpCode;

use crate::cluster::format_server_lines;
use crate::load::{self, Concurrency, LoadResult};
use crate::pool::ConnectionPool;
use crate::report::{
    BenchmarkReport, NO_VALUE, format_number, format_ratio, print_line, print_table_header,
    print_table_row,
};
use crate::seed::SeedSnapshot;
use crate::server::{ServerDir, ServerProcess, ServerSpec, free_ports};
use crate::template::RequestTemplate;
use crate::workload::{RequestGenerator, random_requests};
use crate::{BenchmarkPlan, Error, interrupt};

/// The memory budget per znode, about one sixth above the measured value. Lower it after an
/// optimization.
const BYTES_PER_ZNODE_BUDGET: u64 = 115;
/// The heap that a JVM gets per znode, which is about twice what Apache ZooKeeper keeps alive.
const HEAP_BYTES_PER_ZNODE: u64 = 850;
const MIN_HEAP_GIBIBYTES: u64 = 2;
const PARTS_PER_TABLE: u64 = 1000;
const PART_DIGITS: usize = 5;
const VALUE: &[u8] = b"0123456789";
/// The rate of the 90:10 load whose latency is measured with and without a snapshot.
const REQUESTS_PER_SECOND: u32 = 2000;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The results for one server.
struct Measurements {
    startup: Duration,
    resident_bytes: u64,
    /// The growth of the resident memory, or of a JVM's live heap.
    bytes_per_znode: u64,
    idle_snapshot: Duration,
    without_snapshot: LoadResult,
    during_snapshot: LoadResult,
    synchronization: Duration,
    member_peak_bytes: u64,
}

/// The name of a row, its value and its number format.
type MeasurementRow = (&'static str, fn(&Measurements) -> f64, fn(f64) -> String);

const ROWS: [MeasurementRow; 9] = [
    ("Startup, s", |it| it.startup.as_secs_f64(), format_ratio),
    (
        "Synchronizing an empty member, s",
        |it| it.synchronization.as_secs_f64(),
        format_ratio,
    ),
    (
        "Snapshot while idle, s",
        |it| it.idle_snapshot.as_secs_f64(),
        format_ratio,
    ),
    (
        "Snapshot under light writes, s",
        |it| it.during_snapshot.elapsed.as_secs_f64(),
        format_ratio,
    ),
    (
        "p99 latency without a snapshot, µs",
        |it| it.without_snapshot.quantile(0.99),
        format_number,
    ),
    (
        "p99 latency during a snapshot, µs",
        |it| it.during_snapshot.quantile(0.99),
        format_number,
    ),
    (
        "Memory per znode, bytes",
        |it| it.bytes_per_znode as f64,
        format_number,
    ),
    (
        "Resident memory, MiB",
        |it| mebibytes(it.resident_bytes),
        format_number,
    ),
    (
        "Peak memory of the new member, MiB",
        |it| mebibytes(it.member_peak_bytes),
        format_number,
    ),
];

/// Measures the servers one after another, and compares the first with the others.
pub(crate) fn run(
    plan: &BenchmarkPlan,
    specs: &[&ServerSpec],
    znodes: u64,
    report: &mut BenchmarkReport,
) -> Result<(), Error> {
    let seed_dir = ServerDir::new(specs[0], &plan.data_dir)?;
    write_tree(&seed_dir, znodes)?;
    let seed = seed_dir
        .newest_snapshot()
        .expect("a snapshot was written")
        .1;
    let size = fs::metadata(&seed).map_err(Error::io("reading the snapshot size"))?;
    let heap = (znodes * HEAP_BYTES_PER_ZNODE)
        .div_ceil(1 << 30)
        .max(MIN_HEAP_GIBIBYTES);
    let mut results = Vec::new();
    for spec in specs {
        let result = measure(plan, &spec.with_heap(heap), &seed, znodes);
        interrupt::check()?;
        // The results of the other servers are still printed.
        if let Err(error) = &result {
            let check = format!("a large tree on {}", spec.name);
            report.record_check(false, &check, ox_txnlog::error_chain(error));
        }
        results.push(result.ok());
    }
    let title = format!(
        "{} znodes with paths of {} bytes and values of {} bytes, in a snapshot of {} MiB",
        format_number(znodes as f64),
        part_path_prefix(0).len() + PART_DIGITS,
        VALUE.len(),
        format_number(mebibytes(size.len()))
    );
    print_table(&title, specs, &results);
    for spec in specs.iter().filter(|spec| !spec.is_oxkeeper()) {
        print_line(format!(
            "\nnote: {} has a heap of {heap} GiB; its memory per znode is the live heap after a \
             full garbage collection, and its other memory figures reflect that heap size",
            spec.name
        ));
    }
    if let Some(ours) = &results[0] {
        report.check_budget(
            "bytes per znode",
            BYTES_PER_ZNODE_BUDGET,
            ours.bytes_per_znode,
        );
    }
    Ok(())
}

fn print_table(title: &str, specs: &[&ServerSpec], results: &[Option<Measurements>]) {
    let names = specs.iter().map(|spec| spec.name.clone());
    let ratios = specs[1..]
        .iter()
        .map(|spec| format!("Ratio to {}", spec.name));
    print_table_header(title, "Measurement", names.chain(ratios));
    for (name, value, format) in ROWS {
        let values = Vec::from_iter(results.iter().map(|result| result.as_ref().map(value)));
        let ratios = values[1..]
            .iter()
            .map(|&theirs| Some(format_ratio(values[0]? / theirs?)));
        let cells = values.iter().map(|value| value.map(format)).chain(ratios);
        print_table_row(
            name,
            cells.map(|cell| cell.unwrap_or_else(|| NO_VALUE.to_owned())),
        );
    }
}

fn measure(
    plan: &BenchmarkPlan,
    spec: &ServerSpec,
    seed: &Path,
    znodes: u64,
) -> Result<Measurements, Error> {
    let used_bytes = |server: &ServerProcess| {
        if spec.is_oxkeeper() {
            server.memory_bytes("RssAnon")
        } else {
            server.live_heap_bytes()
        }
    };
    let new_dir = || ServerDir::new(spec, &plan.data_dir);
    let (empty, dirs) = (new_dir()?, [new_dir()?, new_dir()?]);
    let empty_bytes = used_bytes(&empty.start(&[])?.0)?;
    install_seed(seed, &dirs[0]).map_err(Error::io("installing the first snapshot"))?;

    let ports = free_ports(6);
    let lines = format_server_lines(&ports[2..], 1) + "standaloneEnabled=false\n";
    let start = |index: usize| -> Result<_, Error> {
        dirs[index].write_myid(index + 1)?;
        let started = Instant::now();
        let mut server = dirs[index].start_without_waiting(ports[index], &lines, &[])?;
        server.wait_until_serving()?;
        Ok((server, started.elapsed()))
    };
    let (leader, startup) = start(0)?;
    let resident_bytes = leader.memory_bytes("RssAnon")?;
    let bytes_per_znode = used_bytes(&leader)?.saturating_sub(empty_bytes) / znodes;

    let mut pool = ConnectionPool::open(&leader.endpoints(), Concurrency::PIPELINED.connections)?;
    let idle_snapshot = measure_idle_snapshot(&dirs[0], &mut pool)?;
    let without_snapshot = measure_latency(plan, &dirs[0], &mut pool)?;
    let during_snapshot = measure_snapshot_under_load(&dirs[0], &mut pool)?;
    pool.close()?;
    settle_disk(&dirs[0])?;

    let (member, synchronization) = start(1)?;
    Ok(Measurements {
        startup,
        resident_bytes,
        bytes_per_znode,
        idle_snapshot,
        without_snapshot,
        during_snapshot,
        synchronization,
        member_peak_bytes: member.memory_bytes("VmHWM")?,
    })
}

/// Copies the snapshot `seed` into a data directory, which also leaves it in the page cache. A link
/// would not do, because Apache ZooKeeper rewrites the file at startup.
fn install_seed(seed: &Path, server_dir: &ServerDir) -> io::Result<()> {
    let dir = server_dir.data_files_dir();
    let copy = dir.join(seed.file_name().unwrap_or_default());
    fs::create_dir_all(&dir)?;
    fs::copy(seed, &copy)?;
    File::open(copy)?.sync_all()
}

/// Returns the path of a table's parts without their numbers, in the layout of ClickHouse.
fn part_path_prefix(table: u64) -> String {
    let id = table.wrapping_mul(0x9e37_79b9) & 0xffff_ffff;
    format!(
        "/clickhouse/tables/{id:08x}-7b42-4d08-9e61-0c2d8f7a4b15/01/replicas/r1/parts/202612_1_"
    )
}

fn write_tree(server_dir: &ServerDir, znodes: u64) -> Result<(), Error> {
    let mut snapshot = SeedSnapshot::create(server_dir)?;
    let numbers = (0..PARTS_PER_TABLE).map(|part| format!("{part:0PART_DIGITS$}"));
    let numbers: Vec<_> = numbers.collect();
    for table in 0..znodes / PARTS_PER_TABLE {
        let mut path = part_path_prefix(table);
        // All tables share the first two ancestors.
        let existing = if table == 0 { 1 } else { 3 };
        for (end, _) in path.match_indices('/').skip(existing) {
            snapshot.add(&path[..end], &[])?;
        }
        let prefix_length = path.len();
        for number in &numbers {
            path.replace_range(prefix_length.., number);
            snapshot.add(&path, VALUE)?;
        }
    }
    snapshot.finish()
}

/// Returns requests for the parts of the first table, of which `reads` in `reads + 1` are reads.
fn requests(reads: u64) -> RequestGenerator<'static> {
    let prefix = part_path_prefix(0);
    let get = RequestTemplate::read(OpCode::GetData, &prefix, PART_DIGITS);
    let set = RequestTemplate::set_data(&prefix, PART_DIGITS, VALUE.len());
    random_requests(vec![(get, reads), (set, 1)], PARTS_PER_TABLE)
}

fn measure_idle_snapshot(
    server_dir: &ServerDir,
    pool: &mut ConnectionPool,
) -> Result<Duration, Error> {
    let is_complete = trigger_snapshot(server_dir, pool)?;
    let started = Instant::now();
    interrupt::wait_until("the snapshot", is_complete)?;
    Ok(started.elapsed())
}

/// Measures the light load while no snapshot is in progress. Returns the round with the median p99.
fn measure_latency(
    plan: &BenchmarkPlan,
    server_dir: &ServerDir,
    pool: &mut ConnectionPool,
) -> Result<LoadResult, Error> {
    /// The reads that warm up a JVM. The writes that triggered a snapshot have done so already.
    const WARM_UP_READS: u64 = 50_000;
    /// A single stall of the disk decides the p99 of a round.
    const ROUNDS: usize = 5;
    settle_disk(server_dir)?;
    wait_for_fast_syncs(server_dir)?;
    let get = RequestTemplate::read(OpCode::GetData, &part_path_prefix(0), PART_DIGITS);
    for _ in 0..WARM_UP_READS / PARTS_PER_TABLE {
        load::send_numbered_requests(pool, &get, PARTS_PER_TABLE)?;
    }
    let is_done = |due| plan.measure * 6 <= due;
    let rounds =
        (0..ROUNDS).map(|_| load::run_fixed_rate(pool, REQUESTS_PER_SECOND, is_done, requests(9)));
    let mut rounds = rounds.collect::<Result<Vec<_>, _>>()?;
    rounds.sort_by(|one, other| one.quantile(0.99).total_cmp(&other.quantile(0.99)));
    let p99 = Vec::from_iter(
        rounds
            .iter()
            .map(|round| format_number(round.quantile(0.99))),
    );
    print_line(format!(
        "p99 of each round without a snapshot, µs: {}",
        p99.join("; ")
    ));
    Ok(rounds.swap_remove(ROUNDS / 2))
}

/// Runs the light load for the duration of a snapshot.
fn measure_snapshot_under_load(
    server_dir: &ServerDir,
    pool: &mut ConnectionPool,
) -> Result<LoadResult, Error> {
    let is_complete = trigger_snapshot(server_dir, pool)?;
    let (mut next_poll, mut polled) = (Duration::ZERO, Ok(false));
    let is_done = |due| {
        if next_poll <= due {
            (next_poll, polled) = (due + POLL_INTERVAL, is_complete());
        }
        !matches!(polled, Ok(false))
    };
    let result = load::run_fixed_rate(pool, REQUESTS_PER_SECOND, is_done, requests(9))?;
    polled.map(|_| result)
}

/// Writes until the server starts a snapshot. Returns a function that tells whether it is complete.
fn trigger_snapshot<'a>(
    server_dir: &'a ServerDir,
    pool: &mut ConnectionPool,
) -> Result<impl Fn() -> Result<bool, Error> + use<'a>, Error> {
    const TIMEOUT: Duration = Duration::from_secs(600);
    settle_disk(server_dir)?;
    let previous = server_dir.newest_snapshot();
    let new_snapshot = move || {
        server_dir
            .newest_snapshot()
            .filter(|it| Some(it) != previous.as_ref())
    };
    let started = Instant::now();
    // Oxkeeper writes a temporary file, and Apache ZooKeeper the final one.
    while !server_dir.is_snapshot_in_progress() && new_snapshot().is_none() {
        if TIMEOUT < started.elapsed() {
            return Err(Error::Other(
                "timed out waiting for a snapshot to start".into(),
            ));
        }
        let outstanding = Concurrency::PIPELINED.outstanding;
        load::run_closed_loop(pool, outstanding, POLL_INTERVAL, requests(0))?;
    }
    Ok(move || {
        if server_dir.is_snapshot_in_progress() {
            return Ok(false);
        }
        let abandoned = || Error::Other("the server abandoned its snapshot".into());
        let (_, path) = new_snapshot().ok_or_else(abandoned)?;
        has_terminator(&path).map_err(Error::io("reading the end of the snapshot"))
    })
}

/// Returns whether a snapshot file ends with the string that follows each of its checksums.
fn has_terminator(path: &Path) -> io::Result<bool> {
    const TERMINATOR: [u8; 5] = *b"\0\0\0\x01/";
    let (file, mut end) = (File::open(path)?, [0; TERMINATOR.len()]);
    if let Some(offset) = file.metadata()?.len().checked_sub(end.len() as u64) {
        file.read_exact_at(&mut end, offset)?;
    }
    Ok(end == TERMINATOR)
}

/// Syncs the newest snapshot, which Apache ZooKeeper does not do. Its writeback would otherwise disturb
/// the next measurement. Older snapshots stay, because deleting them would delay syncs too.
fn settle_disk(server_dir: &ServerDir) -> Result<(), Error> {
    let newest = server_dir.newest_snapshot();
    let (_, newest) = newest.expect("the server started from a snapshot");
    [newest, server_dir.data_files_dir()]
        .iter()
        .try_for_each(|path| File::open(path)?.sync_all())
        .map_err(Error::io("syncing the snapshot"))
}

/// Waits until syncs have been fast for a while. A virtual disk can stall them for about 100 ms at a
/// time, several seconds after it has written a snapshot, even if no server is running.
fn wait_for_fast_syncs(server_dir: &ServerDir) -> Result<(), Error> {
    const SLOW_SYNC: Duration = Duration::from_millis(25);
    const QUIET_TIME: Duration = Duration::from_secs(10);
    /// A disk that is always slow is measured as it is.
    const MAX_WAIT: Duration = Duration::from_secs(60);
    let path = server_dir.data_files_dir().with_file_name("sync-probe");
    let file = File::create(path).map_err(Error::io("creating the sync probe"))?;
    let started = Instant::now();
    let mut quiet_since = started;
    interrupt::wait_until("fast syncs", || {
        let sync_started = Instant::now();
        file.write_all_at(VALUE, 0)
            .and_then(|()| file.sync_data())
            .map_err(Error::io("syncing the probe"))?;
        if sync_started.elapsed() > SLOW_SYNC {
            quiet_since = Instant::now();
        }
        Ok(quiet_since.elapsed() >= QUIET_TIME || started.elapsed() >= MAX_WAIT)
    })
}

fn mebibytes(bytes: u64) -> f64 {
    (bytes >> 20) as f64
}
