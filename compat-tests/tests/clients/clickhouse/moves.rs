//! Moves ClickHouse's metadata to another server while ClickHouse is stopped.

use std::path::Path;

use compat_tests::ensemble::wait_for;
use compat_tests::programs::expect_success_with_stderr;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;

use super::chdb::{ClickHouse, require_chdb, require_download};
use super::server::ClickHouseServer;
use super::workloads::create_map;
use super::{EXTENSIONS_KEY, STANDARD};

fn setup(home: &Path, name: &str) -> ServerSetup {
    ServerSetup::new(ServerKind::Oxkeeper, &home.join(name))
        .with_config(EXTENSIONS_KEY, "true")
        .with_config("maxSessionTimeout", "10000")
}

fn wait_until_sessions_end(server: &Server) {
    wait_for("ClickHouse's sessions to end", || {
        let metrics = server.four_letter_word("mntr").ok()?;
        metrics.contains("zk_global_sessions\t0\n").then_some(())
    });
}

fn move_by_copy(source: Server, target: &ServerSetup) -> Result<Server, SkipReason> {
    wait_until_sessions_end(&source);
    let dir = target.config_value("dataDir").expect("dataDir is set");
    expect_success_with_stderr(&["copy", &source.connect_string(), "--to", dir]);
    source.kill();
    target.start()
}

fn move_by_export(source: Server, target: &ServerSetup) -> Result<Server, SkipReason> {
    wait_until_sessions_end(&source);
    let file = target.home_dir().join("export.txt").display().to_string();
    expect_success_with_stderr(&[
        "export",
        &source.connect_string(),
        "/clickhouse",
        "--to",
        &file,
    ]);
    source.kill();
    let server = target.start()?;
    expect_success_with_stderr(&["import", &file, &server.connect_string(), "--yes"]);
    Ok(server)
}

/// Serial IDs depend on a znode's version, and transactions on a sequence counter.
pub(crate) fn chdb_copy_keeps_serial_ids_and_committed_rows() -> Result<(), SkipReason> {
    require_chdb()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let start = |server: &Server| {
        ClickHouse::start(&home.path().join("ch"), &[server.address()], STANDARD, "")
    };
    let commit = |clickhouse: &mut ClickHouse, key| {
        clickhouse.run("BEGIN TRANSACTION");
        clickhouse.run(&format!(
            "INSERT INTO db.local SETTINGS async_insert = 0 VALUES ({key})"
        ));
        clickhouse.run("COMMIT");
    };
    let source = setup(home.path(), "source").start()?;
    let mut clickhouse = start(&source)?;
    clickhouse.run(&create_map("/map"));
    clickhouse.run("INSERT INTO db.map SELECT number, 'x' FROM numbers(100)");
    clickhouse.run("CREATE TABLE db.local (key UInt64) ENGINE = MergeTree ORDER BY key");
    (0..10).for_each(|key| commit(&mut clickhouse, key));
    let last_id = clickhouse.run("SELECT max(generateSerialID('ids')) FROM numbers(1000)");
    assert_eq!(last_id.output, "999");
    drop(clickhouse);

    let target = move_by_copy(source, &setup(home.path(), "target"))?;
    let mut clickhouse = start(&target)?;
    assert_eq!(
        clickhouse.run("SELECT generateSerialID('ids')").output,
        "1000"
    );
    assert_eq!(clickhouse.run("SELECT count() FROM db.map").output, "100");
    commit(&mut clickhouse, 10);
    clickhouse.run("BEGIN TRANSACTION");
    assert_eq!(
        clickhouse.run("SELECT uniqExact(key) FROM db.local").output,
        "11"
    );
    Ok(())
}

/// A part with a block number that was used before is covered by a merged part, and is discarded.
pub(crate) fn slow_moves_keep_block_numbers() -> Result<(), SkipReason> {
    const INSERTS: u64 = 5;
    require_download("clickhouse-server")?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut server = setup(home.path(), "0").start()?;
    for round in 0..3 {
        let clickhouse = ClickHouseServer::start(&home.path().join("ch"), server.address())?;
        clickhouse.run(
            "CREATE TABLE IF NOT EXISTS t (key UInt64) \
             ENGINE = ReplicatedMergeTree('/clickhouse/t', 'r1') ORDER BY key",
        );
        wait_for("the replica to lead", || {
            (clickhouse.run("SELECT is_leader FROM system.replicas") == "1").then_some(())
        });
        let rows = (round + 1) * INSERTS;
        for key in rows - INSERTS..rows {
            clickhouse.run(&format!("INSERT INTO t VALUES ({key})"));
        }
        clickhouse.run("OPTIMIZE TABLE t");
        let last_block = "SELECT max(max_block_number) FROM system.parts WHERE active";
        let found = ["SELECT uniqExact(key) FROM t", last_block].map(|it| clickhouse.run(it));
        assert_eq!(
            found,
            [rows, rows - 1].map(|it| it.to_string()),
            "round {round}"
        );
        drop(clickhouse);
        server = match round {
            0 => move_by_export(server, &setup(home.path(), "1"))?,
            1 => move_by_copy(server, &setup(home.path(), "2"))?,
            _ => server,
        };
    }
    Ok(())
}
