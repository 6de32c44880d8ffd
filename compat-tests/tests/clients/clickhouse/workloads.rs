//! Runs ClickHouse's own client against ensembles of three members.

use std::path::Path;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::Client;

use super::chdb::{ClickHouse, require_chdb};
use super::{COMPRESSED, COMPRESSED_XID_64, EXTENSIONS_KEY, PROTOCOLS, Protocol, STANDARD, XID_64};

const LEADER_KILLS: u64 = 20;
const ROWS_PER_KILL: u64 = 25;

const CREATE_REPLICATED: &str = "CREATE TABLE db.replicated (key UInt64) \
    ENGINE = ReplicatedMergeTree('/tables/replicated', 'r1') ORDER BY key";
const FILL_MAP: &str = "INSERT INTO db.map SELECT number, toString(number) FROM numbers(2000)";
const SCAN_MAP: &str = "SELECT count(), sum(toUInt64(value)) FROM db.map";
const SCAN_RESULT: &str = "2000\t1999000";

pub(crate) fn create_map(path: &str) -> String {
    format!(
        "CREATE TABLE db.map (key UInt64, value String) ENGINE = KeeperMap('{path}') PRIMARY KEY key"
    )
}

fn plan(kind: ServerKind, extensions: bool) -> EnsembleBuilder {
    EnsembleBuilder::with_voters(&[kind; 3])
        .with_config(EXTENSIONS_KEY, &extensions.to_string())
        .with_config("4lw.commands.whitelist", "*,ydld")
        // Every restart creates a log file. The unit is KiB.
        .with_config("preAllocSize", "4096")
}

fn start(plan: &EnsembleBuilder, home: &Path) -> Result<Ensemble, SkipReason> {
    require_chdb()?;
    let mut ensemble = plan.write_configs(home);
    ensemble.start_all()?;
    Ok(ensemble)
}

/// Commits one transaction and rolls back another. Returns the number of requests for the commit.
fn run_transactions(clickhouse: &mut ClickHouse) -> u64 {
    clickhouse.run("CREATE TABLE db.local (key UInt64) ENGINE = MergeTree ORDER BY key");
    let mut transact = |key, end| {
        let insert = format!("INSERT INTO db.local SETTINGS async_insert = 0 VALUES ({key})");
        let statements = ["BEGIN TRANSACTION", &insert, end];
        statements
            .map(|it| clickhouse.run(it).requests)
            .iter()
            .sum()
    };
    transact(1, "ROLLBACK");
    let requests = transact(2, "COMMIT");
    assert_eq!(clickhouse.run("SELECT key FROM db.local").output, "2");
    clickhouse.run("DROP TABLE db.local SYNC");
    requests
}

/// Runs every workload on a new ensemble and prints a table row. Returns the request counts for
/// KeeperMap; the others include background requests.
fn count_requests(protocol: Protocol, extensions: bool) -> Result<[u64; 3], SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let ensemble = start(&plan(ServerKind::Oxkeeper, extensions), home.path())?;
    let follower = ensemble.client_address(ensemble.learner_ids()[0]);
    let mut clickhouse = ClickHouse::start(&home.path().join("ch"), &[follower], protocol, "")?;
    let admin = || Client::connect(follower);

    clickhouse.run(&create_map("/map"));
    let insert = clickhouse.run(FILL_MAP).requests;
    let scan = clickhouse.run(SCAN_MAP);
    assert_eq!(scan.output, SCAN_RESULT);
    let delete = clickhouse
        .run("DELETE FROM db.map WHERE key >= 1000")
        .requests;
    clickhouse.run("ALTER TABLE db.map UPDATE value = '1' WHERE key >= 0");
    assert_eq!(clickhouse.run(SCAN_MAP).output, "1000\t1000");
    clickhouse.run("DROP TABLE db.map SYNC");
    assert!(admin().get("/keeper_map/map").is_none());

    let create = clickhouse.run(CREATE_REPLICATED).requests;
    assert_eq!(admin().get_children("/tables/replicated/replicas"), ["r1"]);
    let drop = clickhouse.run("DROP TABLE db.replicated SYNC").requests;
    assert!(admin().get("/tables/replicated").is_none());

    let transaction = if extensions {
        run_transactions(&mut clickhouse).to_string()
    } else {
        clickhouse.assert_fails("BEGIN TRANSACTION", "SUPPORT_IS_DISABLED");
        "rejected".to_owned()
    };
    assert_eq!(clickhouse.session_count(), 1);
    let counts = [insert, scan.requests, delete, create, drop];
    let cells = counts.map(|count| count.to_string()).join(" | ");
    let sent = clickhouse.event_count("ZooKeeperBytesSent") >> 10;
    let name = protocol.name;
    print_line(format!(
        "| {extensions} | {name} | {cells} | {transaction} | {sent} |"
    ));
    Ok([insert, scan.requests, delete])
}

pub(crate) fn chdb_workloads_need_fewer_requests() -> Result<(), SkipReason> {
    require_chdb()?;
    print_line(
        "| Extensions | Handshake | Insert | Scan | Delete | Create replicated | \
         Drop replicated | Transaction | KiB sent |",
    );
    // Without the extensions, ClickHouse falls back from compression to the standard handshake.
    for protocol in [STANDARD, COMPRESSED] {
        let counts = count_requests(protocol, false)?;
        assert!(counts.iter().all(|&count| count > 2000), "{counts:?}");
    }
    for protocol in PROTOCOLS {
        let counts = count_requests(protocol, true)?;
        assert!(counts.iter().all(|&count| count < 20), "{counts:?}");
    }
    Ok(())
}

pub(crate) fn chdb_oversized_request_and_tracing_fail_clearly() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let plan = plan(ServerKind::Oxkeeper, true).with_property("jute.maxbuffer", "3000000");
    let ensemble = start(&plan, home.path())?;
    let start = |name: &str, protocol, settings: &str| {
        let servers = ensemble.client_addresses();
        ClickHouse::start(&home.path().join(name), &servers, protocol, settings)
    };

    // With authentication and a chroot, a value spans several compressed blocks.
    Client::connect(ensemble.client_address(1)).create("/root", b"", 0);
    ensemble.wait_for_same_zxid();
    let settings = "<root>/root</root><identity>ann:secret</identity>";
    let mut clickhouse = start("large", COMPRESSED_XID_64, settings)?;
    clickhouse.run(&create_map("/large"));
    let insert = |bytes| format!("INSERT INTO db.map SELECT 1, randomPrintableASCII({bytes})");
    clickhouse.run(&insert(2_500_000));
    clickhouse.assert_fails(&insert(3_000_000), "Bad arguments");
    let lengths = clickhouse.run("SELECT length(value) FROM db.map").output;
    assert_eq!((&*lengths, clickhouse.session_count()), ("2500000", 1));

    let tracing = "<pass_opentelemetry_tracing_context>true</pass_opentelemetry_tracing_context>";
    start("tracing", XID_64, tracing)?.assert_fails(&create_map("/tracing"), "opentelemetry");
    Ok(())
}

pub(crate) fn chdb_sessions_survive_leader_kills() -> Result<(), SkipReason> {
    const MEMBER: ServerId = 1;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = start(&plan(ServerKind::Oxkeeper, true), home.path())?;
    let mut clients = Vec::new();
    for (index, protocol) in PROTOCOLS.into_iter().enumerate() {
        let (home, server) = (
            home.path().join(format!("ch{index}")),
            ensemble.client_address(MEMBER),
        );
        // All instances of chdb have the same server UUID, which names their session znode.
        let sessions = format!("<sessions_path>/sessions{index}</sessions_path>");
        let mut clickhouse = ClickHouse::start(&home, &[server], protocol, &sessions)?;
        clickhouse.run(&create_map(&format!("/map{index}")));
        clients.push(clickhouse);
    }
    for round in 0..LEADER_KILLS {
        let leader = wait_for("another member to lead", || {
            ensemble.send_four_letter_word(MEMBER, "ydld");
            Some(ensemble.wait_for_leader()).filter(|&leader| leader != MEMBER)
        });
        ensemble.wait_until_all_serving();
        // The leader is killed once the inserts have begun. They must succeed without retries.
        let before = ensemble.last_zxid(leader);
        let keys = round * ROWS_PER_KILL..(round + 1) * ROWS_PER_KILL;
        for key in keys.clone() {
            let insert = format!(
                "INSERT INTO db.map SETTINGS insert_keeper_max_retries = 0 SELECT {key}, '1'"
            );
            clients.iter_mut().for_each(|it| it.submit(&insert));
        }
        wait_for("a write", || {
            (ensemble.last_zxid(leader) > before).then_some(())
        });
        ensemble.kill(leader);
        for clickhouse in &clients {
            for key in keys.clone() {
                assert_eq!(clickhouse.receive().error, None, "key {key}");
            }
        }
        ensemble.start_all()?;
    }
    let rows = LEADER_KILLS * ROWS_PER_KILL;
    for (clickhouse, protocol) in clients.iter_mut().zip(PROTOCOLS) {
        assert_eq!(clickhouse.run(SCAN_MAP).output, format!("{rows}\t{rows}"));
        let (name, sessions) = (protocol.name, clickhouse.session_count());
        print_line(format!(
            "   {name}: {sessions} session in {LEADER_KILLS} leader kills"
        ));
        assert_eq!(sessions, 1);
    }
    Ok(())
}

/// Restarts the members one at a time, the leader last. ClickHouse must work after each restart.
fn roll(
    ensemble: &mut Ensemble,
    clickhouse: &mut ClickHouse,
    kind: ServerKind,
    extensions: bool,
) -> Result<(), SkipReason> {
    let mut order = ensemble.learner_ids();
    order.push(ensemble.wait_for_leader());
    for sid in order {
        ensemble.stop(sid);
        ensemble.set_kind(sid, kind);
        ensemble.set_config_value(sid, EXTENSIONS_KEY, &extensions.to_string());
        ensemble.start_all()?;
        clickhouse.run(FILL_MAP);
        assert_eq!(clickhouse.run(SCAN_MAP).output, SCAN_RESULT);
    }
    Ok(())
}

/// Follows the migration and rollback steps of `docs/getting-started/clickhouse.md`.
pub(crate) fn chdb_migrates_from_apache_and_back() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let apache = ServerKind::reference();
    let mut ensemble = start(&plan(apache, false), home.path())?;
    let (directory, servers) = (home.path().join("ch"), ensemble.client_addresses());
    let mut clickhouse = ClickHouse::start(&directory, &servers, STANDARD, "")?;
    clickhouse.run(&create_map("/map"));
    clickhouse.run(CREATE_REPLICATED);
    clickhouse.run(FILL_MAP);

    roll(&mut ensemble, &mut clickhouse, ServerKind::Oxkeeper, false)?;
    roll(&mut ensemble, &mut clickhouse, ServerKind::Oxkeeper, true)?;
    drop(clickhouse);
    let mut clickhouse = ClickHouse::start(&directory, &servers, COMPRESSED_XID_64, "")?;
    let scan = clickhouse.run(SCAN_MAP);
    assert!(
        scan.output == SCAN_RESULT && scan.requests < 100,
        "{scan:?}"
    );
    run_transactions(&mut clickhouse);
    clickhouse.run("DROP TABLE db.replicated SYNC");
    clickhouse.run(CREATE_REPLICATED);

    drop(clickhouse);
    let mut clickhouse = ClickHouse::start(&directory, &servers, STANDARD, "")?;
    roll(&mut ensemble, &mut clickhouse, apache, false)?;
    clickhouse.run("DROP TABLE db.replicated SYNC");
    Ok(())
}
