//! Runs workloads whose reads exceed `jute.maxbuffer`, through a follower with default limits.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use compat_tests::ensemble::{Ensemble, EnsembleBuilder};
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, create_request_body, op, read_body};

use super::chdb::{ClickHouse, require_chdb, require_full_suite};
use super::large_requests::uniform_multi_body;
use super::workloads::create_map;
use super::{COMPRESSED_XID_64, EXTENSIONS_KEY, Protocol, STANDARD, s3};

/// How long a background job of ClickHouse may make no progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

fn start_ensemble(home: &Path) -> Result<Ensemble, SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 2])
        .with_config(EXTENSIONS_KEY, "true")
        .with_property("zookeeper.forceSync", "no")
        .write_configs(home);
    ensemble.start_all()?;
    Ok(ensemble)
}

fn start(home: &Path, protocol: Protocol) -> Result<(Ensemble, ClickHouse), SkipReason> {
    require_chdb()?;
    let ensemble = start_ensemble(home)?;
    let follower = ensemble.client_address(ensemble.learner_ids()[0]);
    // The server under test is a debug build.
    let settings = "<operation_timeout_ms>30000</operation_timeout_ms>";
    let clickhouse = ClickHouse::start(&home.join("ch"), &[follower], protocol, settings)?;
    Ok((ensemble, clickhouse))
}

/// Fills a KeeperMap table in batches that fit into `jute.maxbuffer`, then scans, changes and drops it.
fn exercise_keeper_map(protocol: Protocol, rows: usize, width: usize) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (ensemble, mut clickhouse) = start(home.path(), protocol)?;
    clickhouse.run(&create_map("/map"));
    let batch = 1_000_000 / (width + 99);
    for first in (0..rows).step_by(batch) {
        let count = batch.min(rows - first);
        clickhouse.run(&format!(
            "INSERT INTO db.map SELECT number, repeat('x', {width}) FROM numbers({first}, {count})"
        ));
    }
    let scan = "SELECT count(), sum(length(value)) FROM db.map SETTINGS max_threads = 1";
    assert_eq!(
        clickhouse.run(scan).output,
        format!("{rows}\t{}", rows * width)
    );
    clickhouse.run("DELETE FROM db.map WHERE key % 100 = 0");
    clickhouse.run("ALTER TABLE db.map UPDATE value = '' WHERE key % 100 = 1");
    let (left, unchanged) = (rows / 100 * 99, rows / 100 * 98);
    assert_eq!(
        clickhouse.run(scan).output,
        format!("{left}\t{}", unchanged * width)
    );
    clickhouse.run("DROP TABLE db.map SYNC");
    assert_eq!(count_children(&ensemble, "/keeper_map"), 0);
    assert_eq!(clickhouse.session_count(), 1);
    Ok(())
}

pub(crate) fn chdb_keeper_map_with_many_rows() -> Result<(), SkipReason> {
    exercise_keeper_map(STANDARD, 500_000, 1)
}

/// The response to a scan has 72 MB, which the default limit allows with 1 GiB of memory.
pub(crate) fn chdb_keeper_map_with_wide_rows() -> Result<(), SkipReason> {
    exercise_keeper_map(COMPRESSED_XID_64, 7200, 10_000)
}

fn count_children(ensemble: &Ensemble, path: &str) -> u64 {
    let mut client = Client::connect(ensemble.client_address(ensemble.wait_for_leader()));
    let (_, stat) = client.get(path).expect("the znode exists");
    client.close();
    stat.num_children.try_into().expect("a count")
}

/// Polls a count until it is `expected`, for as long as it keeps changing.
fn wait_for_count(subject: &str, expected: u64, mut poll: impl FnMut() -> u64) {
    let (mut last, mut changed_at) = (poll(), Instant::now());
    while last != expected {
        assert!(
            changed_at.elapsed() < PROGRESS_TIMEOUT,
            "{last} {subject}, not {expected}"
        );
        thread::sleep(POLL_INTERVAL);
        let count = poll();
        if count != last {
            (last, changed_at) = (count, Instant::now());
        }
    }
}

/// The cleanup reads the metadata of all processed files to find the oldest.
pub(crate) fn chdb_s3_queue_trims_many_files() -> Result<(), SkipReason> {
    const FILES: u64 = 50_000;
    const TRACKED: u64 = FILES - 1000;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (ensemble, mut clickhouse) = start(home.path(), STANDARD)?;
    let bucket = s3::serve_bucket(FILES);
    let queue = "/clickhouse/s3queue/00000000-0000-4000-8000-000000000000/queue";
    let create_queue = |limit| {
        format!(
            "CREATE TABLE db.queue (n UInt64) ENGINE = S3Queue('{bucket}/*.csv', NOSIGN, 'CSV') \
             SETTINGS mode = 'unordered', keeper_path = '{queue}', tracked_files_limit = {limit}, \
             processing_threads_num = 4, max_processed_files_before_commit = 500, \
             commit_on_select = 1, cleanup_interval_min_ms = 5000, cleanup_interval_max_ms = 5000"
        )
    };
    clickhouse.run(&create_queue(FILES));
    clickhouse.run("CREATE TABLE db.rows (n UInt64) ENGINE = Memory");
    let tracked = || count_children(&ensemble, &format!("{queue}/processed"));
    // In chdb, a queue's background task does not find the materialized views that it should fill.
    wait_for_count("tracked files", FILES, || {
        clickhouse.run(
            "INSERT INTO db.rows SELECT n FROM db.queue \
             SETTINGS stream_like_engine_allow_direct_select = 1",
        );
        tracked()
    });
    let rows = clickhouse.run("SELECT count(), uniqExact(n) FROM db.rows");
    assert_eq!(rows.output, format!("{FILES}\t{FILES}"));
    clickhouse.run(&format!(
        "ALTER TABLE db.queue MODIFY SETTING tracked_files_limit = {TRACKED}"
    ));
    wait_for_count("tracked files", TRACKED, tracked);
    assert_eq!(clickhouse.session_count(), 1);
    Ok(())
}

/// Sends the request with which a replicated table's cleanup reads ten times the default
/// `replicated_deduplication_window`. chdb cannot activate a replicated table.
pub(crate) fn slow_deduplication_window_is_read_at_once() -> Result<(), SkipReason> {
    const BLOCKS: usize = 100_000;
    const RESULT_BYTES: usize = 9 + 68;
    require_full_suite()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let ensemble = start_ensemble(home.path())?;
    let mut client = Client::connect(ensemble.client_address(ensemble.learner_ids()[0]));
    client.get("/keeper/feature_flags");
    let mut parent = String::new();
    for name in [
        "clickhouse",
        "tables",
        "00000000-0000-4000-8000-000000000000",
        "01",
        "blocks",
    ] {
        parent = client.create(&format!("{parent}/{name}"), b"", 0);
    }
    let paths: Vec<_> = (0..BLOCKS)
        .map(|it| format!("{parent}/202601_{it:020}_{it:020}"))
        .collect();
    for chunk in paths.chunks(2000) {
        let creates = chunk.iter().map(|path| create_request_body(path, b"", 0));
        client.call_expecting_success(op::MULTI, &uniform_multi_body(op::CREATE, creates));
    }
    let request = uniform_multi_body(op::EXISTS, paths.iter().map(|path| read_body(path, false)));
    let advertised = client.get("/keeper/max_request_size").and_then(|it| it.0);
    let advertised = String::from_utf8(advertised.expect("data")).expect("UTF-8");
    assert!(request.0.len() + 8 <= advertised.parse().expect("a number"));
    let response = client.call_expecting_success(op::MULTI_READ, &request);
    assert_eq!(response.body.len(), BLOCKS * RESULT_BYTES + 9);
    Ok(())
}
