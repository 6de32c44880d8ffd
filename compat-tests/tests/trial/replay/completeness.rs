//! Tests that `history` and `trial replay` name what they omit, and take linear time.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use compat_tests::cache::require_command;
use compat_tests::ensemble::wait_for;
use compat_tests::output::{Capture as _, CommandOutput};
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, oxkeeper_binary};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{Client, EPHEMERAL, JuteReader, SEQUENTIAL, request};
use ox_proto::{
    Acl, CloseSessionTxn, CreateTxn, DeleteTxn, SessionId, SetDataTxn, Txn, TxnHeader, TxnRecord,
    Zxid,
};
use rustix::process::{Pid, Signal, kill_process};

use super::super::{command, run, setup, temporary_dir};

const DAY_MS: i64 = 86_400_000;
const EPOCH: i64 = 1 << 32;
const LOG_HEADER: &[u8] = b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0";

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        logs_with_huge_transactions_are_complete,
        logs_with_lost_records_are_incomplete,
        logs_without_close_lists_need_a_snapshot,
        logs_are_checked_against_sync_markers_and_digests,
        logs_that_lack_an_epoch_start_are_not_restored,
        logs_that_a_snapshot_replaced_need_a_full_backup,
        logs_with_shortened_close_lists_need_a_snapshot,
        logs_are_read_in_linear_time,
        history_names_the_enclosing_deletion,
        replay_states_its_duration_and_what_is_left,
        replay_seeds_data_from_before_the_first_epoch,
        replay_reports_the_server,
    ]
}

fn create(path: &str, ephemeral: bool) -> Txn {
    Txn::Create(CreateTxn {
        path: path.into(),
        data: None,
        acl: vec![Acl::world(Acl::ALL)],
        ephemeral,
        parent_cversion: -1,
    })
}

/// Returns a closeSession transaction in the format of ZooKeeper 3.4 and 3.5.
fn close() -> Txn {
    Txn::CloseSession(CloseSessionTxn {
        paths_to_delete: None,
    })
}

/// Writes a log of one session's transactions, which are `pause_ms` apart.
fn write_log(dir: &Path, first_zxid: i64, session: i64, pause_ms: i64, txns: Vec<Txn>) {
    let mut bytes = LOG_HEADER.to_vec();
    for (index, txn) in (0..).zip(txns) {
        let header = TxnHeader {
            client_id: SessionId(session),
            cxid: 1,
            zxid: Zxid(first_zxid + index),
            time: index * pause_ms,
            op: txn.opcode(),
        };
        let (digest, mut payload) = (None, Vec::new());
        TxnRecord {
            header,
            txn,
            digest,
        }
        .encode(&mut payload);
        ox_txnlog::push_entry(&payload, &mut bytes);
    }
    fs::write(dir.join(format!("log.{first_zxid:x}")), bytes).expect("write the log");
}

fn write_two_creates(dir: &Path, zxid: i64) {
    let txns = ["a", "b"].map(|name| create(&format!("/{name}{zxid}"), false));
    write_log(dir, zxid, 1, 0, txns.into());
}

fn edit_file(path: &Path, edit: fn(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).expect("read the file");
    edit(&mut bytes);
    fs::write(path, bytes).expect("write the file");
}

/// Replays into a new server, and returns the result and the number of children of its root.
fn replay(dir: &Path, source: &str) -> Result<(CommandOutput, usize), SkipReason> {
    let home = temporary_dir();
    let scratch = setup(ServerKind::Oxkeeper, home.path()).start()?;
    let address = scratch.address();
    let result = run(
        dir,
        &format!("trial replay {source} --max-speed --into {address}"),
    );
    Ok((result, Client::connect(address).get_children("/").len()))
}

fn logs_with_huge_transactions_are_complete() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let server = setup(ServerKind::Oxkeeper, dir).start()?;
    let mut owner = Client::connect(server.address());
    // Each multi fits in jute.maxbuffer only without its sequence numbers.
    let prefix = format!("/{}", "n".repeat(995));
    for _ in 0..3 {
        let creates = (0..1000).map(|_| request::create(&prefix, EPHEMERAL | SEQUENTIAL));
        let (opcode, body) = request::multi(creates);
        owner.call_expecting_success(opcode, &body);
    }
    owner.close();
    let history = run(dir, "history zoo.cfg / -r").expect_exit(0, &[]);
    assert_eq!(history.matches("deleted on session close").count(), 3000);
    run(dir, &format!("history zoo.cfg {prefix}0000000077"))
        .expect_exit(0, &["deleted on session close"]);
    let (result, children) = replay(dir, "zoo.cfg")?;
    result.expect_exit(0, &["3000 znodes made persistent", "4 transactions split"]);
    assert_eq!(children, 1);
    Ok(())
}

fn logs_with_lost_records_are_incomplete() -> Result<(), SkipReason> {
    fn tear(dir: &Path) {
        edit_file(&dir.join("log.1"), |bytes| bytes.truncate(bytes.len() - 3));
    }
    fn add_snapshot(dir: &Path) {
        fs::write(dir.join("snapshot.5"), "").expect("write the file");
    }
    type Fault = fn(&Path);
    let cases: [(Fault, i32, &str); 9] = [
        (tear, 0, "0x1"),
        (|dir| write_two_creates(dir, EPOCH + 1), 0, "0x100000002"),
        (
            |dir| write_two_creates(dir, EPOCH + 7),
            3,
            "between 0x2 and 0x100000007",
        ),
        (
            |dir| edit_file(&dir.join("log.1"), |bytes| bytes[40] ^= 1),
            3,
            " 0x2 are ",
        ),
        (
            |dir| edit_file(&dir.join("log.1"), |bytes| bytes[140] ^= 1),
            3,
            "after 0x1 are missing",
        ),
        (
            |dir| fs::write(dir.join("log.3"), [b'x'; 99]).expect("write the file"),
            3,
            "after 0x2 are missing",
        ),
        (add_snapshot, 3, "before the snapshot at 0x5"),
        (
            |dir| {
                add_snapshot(dir);
                write_two_creates(dir, EPOCH + 1);
            },
            3,
            "between 0x2 and 0x100000001 are missing",
        ),
        (
            |dir| {
                tear(dir);
                write_two_creates(dir, EPOCH + 1);
            },
            3,
            "may be missing",
        ),
    ];
    for (fault, code, text) in cases {
        let home = temporary_dir();
        let dir = home.path();
        write_two_creates(dir, 1);
        fault(dir);
        run(dir, "history . / -r").expect_exit(code, &[text]);
        replay(dir, ".")?.0.expect_exit(code, &[text]);
    }

    let home = temporary_dir();
    let dir = home.path();
    write_two_creates(dir, 1);
    let set = SetDataTxn {
        path: "/a1".into(),
        data: None,
        version: 4,
    };
    write_log(dir, EPOCH + 1, 1, 0, vec![Txn::SetData(set)]);
    run(dir, "history . /a1").expect_exit(3, &["between versions 0 and 4", "previously unknown"]);
    Ok(())
}

fn logs_are_checked_against_sync_markers_and_digests() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let server = setup(ServerKind::Oxkeeper, dir).start()?;
    let mut client = Client::connect(server.address());
    for path in ["/a", "/b"] {
        client.create(path, b"", 0);
    }
    client.close();
    server.terminate();
    let log = dir.join("logs/version-2/log.1");
    let bytes = fs::read(&log).expect("read the log");
    let mut reader = JuteReader(&bytes[LOG_HEADER.len()..]);
    let payloads = [(); 4].map(|()| {
        let (_checksum, payload) = (reader.read_long(), reader.read_buffer());
        reader.read_bytes(1);
        payload.expect("a record")
    });
    let write = |payloads: &[&[u8]]| {
        let mut bytes = LOG_HEADER.to_vec();
        for payload in payloads {
            ox_txnlog::push_entry(payload, &mut bytes);
        }
        fs::write(&log, bytes).expect("write the log");
    };
    write(&payloads[..2]);
    run(dir, "history zoo.cfg /b").expect_exit(3, &["after 0x2 are missing"]);

    let mut close = TxnRecord::decode(payloads[3], TxnRecord::MAX_LEN).expect("a valid record");
    close.header.zxid = Zxid(EPOCH + 1);
    let mut next_epoch = Vec::new();
    close.encode(&mut next_epoch);
    for (kept, code, text) in [(3, 0, "2 writes"), (2, 3, "digest mismatch")] {
        write(&[&payloads[..kept], &[&next_epoch[..]]].concat());
        replay(dir, "zoo.cfg")?.0.expect_exit(code, &[text]);
    }
    Ok(())
}

fn logs_without_close_lists_need_a_snapshot() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let old = dir.join("old");
    fs::create_dir(&old).expect("create the directory");
    let txns = vec![
        create("/other", false),
        create("/app", false),
        create("/app/lock", true),
        close(),
    ];
    write_log(&old, 1, 1, 0, txns);
    for (zxid, code, text) in [
        (3, 0, "deleted on session close"),
        (4, 3, "1 older session"),
    ] {
        run(
            dir,
            &format!("restore old --at {zxid:#x} --to at{zxid} --end-sessions=false"),
        )
        .expect_exit(0, &[]);
        write_log(
            &dir.join(format!("at{zxid}/version-2")),
            4,
            1,
            0,
            vec![close()],
        );
        for (scope, code, text) in [
            ("/app/lock", code, text),
            ("/app -r", code, text),
            ("/app", 0, "no changes"),
            ("/other -r", 0, "no changes"),
        ] {
            run(dir, &format!("history at{zxid} {scope}")).expect_exit(code, &[text]);
        }
    }
    Ok(())
}

#[expect(clippy::unnecessary_wraps, reason = "every test case has this type")]
fn logs_with_shortened_close_lists_need_a_snapshot() -> Result<(), SkipReason> {
    // The session has `owned` znodes, and its list names `listed` of them.
    for (owned, listed, code) in [(1100, 1, 3), (1100, 1100, 0), (1, 1, 0)] {
        let home = temporary_dir();
        let dir = home.path();
        fs::create_dir(dir.join("old")).expect("create the directory");
        let path = |index: i64| format!("/app/{index}");
        let close = Txn::CloseSession(CloseSessionTxn {
            paths_to_delete: Some((0..listed).map(path).collect()),
        });
        let mut txns = vec![create("/other", false), create("/app", false)];
        txns.extend((0..owned).map(|index| create(&path(index), true)));
        txns.push(close.clone());
        write_log(&dir.join("old"), 1, 1, 0, txns);
        let zxid = owned + 3;
        run(
            dir,
            &format!("restore old --at {zxid:#x} --to new --end-sessions=false"),
        )
        .expect_exit(0, &[]);
        write_log(&dir.join("new/version-2"), zxid, 1, 0, vec![close]);
        for (scope, code) in [
            ("/ -r", code),
            ("/app/7", code),
            ("/app/0", 0),
            ("/other -r", 0),
        ] {
            let text = run(dir, &format!("history new {scope}")).expect_exit(code, &[]);
            assert_eq!(text.contains("very large session"), code == 3, "{text}");
        }
    }
    Ok(())
}

#[expect(clippy::unnecessary_wraps, reason = "every test case has this type")]
fn logs_that_lack_an_epoch_start_are_not_restored() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let (dir, data) = (home.path(), home.path().join("data"));
    fs::create_dir(&data).expect("create the directory");
    write_two_creates(&data, 1);
    run(dir, "backup data full.tar").expect_exit(0, &[]);
    write_two_creates(&data, EPOCH + 7);
    for (arguments, code) in [
        ("restore data --at 0x100000008 --to new", 1),
        ("restore data --at 0x100000003 --to new", 1),
        ("export data /", 3),
        ("backup data new.tar", 1),
        ("backup data new.tar --since full.tar", 1),
        ("compare data full.tar", 4),
        ("log dump data", 0),
    ] {
        run(dir, arguments).expect_exit(code, &["between 0x2 and 0x100000007 are missing"]);
    }
    run(dir, "restore data --at 0x2 --to new").expect_exit(0, &[]);
    Ok(())
}

/// A member's log ends at 0x2. It then receives the state at `state` in a snapshot named `name`.
#[expect(clippy::unnecessary_wraps, reason = "every test case has this type")]
fn logs_that_a_snapshot_replaced_need_a_full_backup() -> Result<(), SkipReason> {
    for (state, name, next) in [
        (2, EPOCH, EPOCH + 1),
        (4, EPOCH, EPOCH + 1),
        (4, 4, EPOCH + 1),
        (EPOCH + 2, EPOCH + 2, EPOCH + 3),
    ] {
        let home = temporary_dir();
        let dir = home.path();
        let [leader, member] = ["leader", "member"].map(|name| dir.join(name));
        for (data, logs) in [(&leader, &[1, 3, EPOCH + 1][..]), (&member, &[1])] {
            fs::create_dir(data).expect("create the directory");
            for &zxid in logs {
                write_two_creates(data, zxid);
            }
        }
        run(dir, "backup member full.tar").expect_exit(0, &[]);
        run(
            dir,
            &format!("restore leader --at {state:#x} --to sent --end-sessions=false"),
        )
        .expect_exit(0, &[]);
        let sent = dir.join(format!("sent/version-2/snapshot.{state:x}"));
        fs::rename(sent, member.join(format!("snapshot.{name:x}"))).expect("move the snapshot");
        let has_gap = state > 2;
        let check = |file: &str| {
            let text = run(
                dir,
                &format!("backup member {file} --since full.tar --data-log-dir member"),
            )
            .expect_exit(0, &[]);
            assert_eq!(text.contains("are missing"), has_gap, "{text}");
            run(dir, "history member / -r").expect_exit(if has_gap { 3 } else { 0 }, &[]);
        };
        run(dir, "restore member --at 2020-01-01T00:00Z --to new")
            .expect_exit(i32::from(has_gap), &["0x2"]);
        write_two_creates(&member, next);
        check("continued.tar");
        let text = run(dir, "export member /").expect_exit(0, &[]);
        assert_eq!(text.contains("/b3"), has_gap, "{text}");
        fs::remove_file(member.join(format!("log.{next:x}"))).expect("remove the log");
        check("idle.tar");
    }
    Ok(())
}

/// Counts the instructions of a command. Each of the logs has ten znodes and ten closed sessions.
fn count_instructions(logs: i64, arguments: &str) -> Result<u64, SkipReason> {
    let (home, scratch_home) = (temporary_dir(), temporary_dir());
    for log in 0..logs {
        let txns = (0..10).flat_map(|node| [create(&format!("/{log}-{node}"), false), close()]);
        write_log(home.path(), 1 + log * 20, log + 1, 0, txns.collect());
    }
    let scratch = setup(ServerKind::Oxkeeper, scratch_home.path()).start()?;
    let output = Command::new("valgrind")
        .current_dir(home.path())
        .args([
            "--tool=cachegrind",
            "--cache-sim=no",
            "--cachegrind-out-file=profile",
        ])
        .arg(oxkeeper_binary())
        .args(
            arguments
                .replace("SCRATCH", &scratch.address().to_string())
                .split(' '),
        )
        .capture();
    let last_create = format!("{:#x}", logs * 20 - 1);
    output.expect_exit(0, &[&last_create]);
    let profile = fs::read_to_string(home.path().join("profile")).expect("read the profile");
    let (_, count) = profile.rsplit_once("summary: ").expect("a summary");
    Ok(count.trim().parse().expect("a number"))
}

fn logs_are_read_in_linear_time() -> Result<(), SkipReason> {
    require_command("valgrind")?;
    for arguments in [
        "history . / -r",
        "log dump .",
        "trial replay . --max-speed --into SCRATCH",
    ] {
        let (small, large) = (
            count_instructions(30, arguments)?,
            count_instructions(150, arguments)?,
        );
        print_line(format!("   {arguments}: {small} and {large} instructions"));
        assert!(large < 6 * small, "{arguments}");
    }
    Ok(())
}

#[expect(clippy::unnecessary_wraps, reason = "every test case has this type")]
fn history_names_the_enclosing_deletion() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let paths = ["/app", "/app/a", "/app/a/x", "/app/b", "/other"];
    let creates = paths.iter().map(|path| create(path, false));
    let deletes = paths
        .iter()
        .rev()
        .map(|&path| Txn::Delete(DeleteTxn { path: path.into() }));
    let txns: Vec<_> = creates.chain(deletes).collect();
    write_log(dir, 1, 1, 0, txns.clone());
    let expected = [
        "removed 4 znodes",
        "--undo 0x7..0xa --session 0x1 --path /app ",
    ];
    run(dir, "history . /app/a/x").expect_exit(0, &expected);
    write_log(dir, 1, 1, DAY_MS, txns);
    run(dir, "history . /app/a/x").expect_exit(0, &["of /app/a/x removed 1 znode in"]);
    Ok(())
}

fn replay_states_its_duration_and_what_is_left() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    write_log(
        dir,
        1,
        1,
        3 * DAY_MS,
        vec![create("/a", false), create("/b", false)],
    );
    let scratch = setup(ServerKind::Oxkeeper, &dir.join("b")).start()?;
    let child = command(dir, "trial replay . --into b/zoo.cfg")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("start the replay");
    let mut client = Client::connect(scratch.address());
    wait_for("the first write", || client.get("/a"));
    kill_process(Pid::from_child(&child), Signal::INT).expect("interrupt the replay");
    let expected = [
        "will take about 3 days",
        "Limited by: ",
        "interrupted; 1 transaction not replayed",
    ];
    child.capture().expect_exit(3, &expected);
    Ok(())
}

fn replay_seeds_data_from_before_the_first_epoch() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    fs::create_dir(dir.join("old")).expect("create the directory");
    write_two_creates(&dir.join("old"), 1);
    run(dir, "restore old --at 0x2 --to new --end-sessions=false").expect_exit(0, &[]);
    write_two_creates(&dir.join("new/version-2"), EPOCH + 1);
    let (result, children) = replay(dir, "new")?;
    result.expect_exit(0, &["2 znodes from zxid 0x2"]);
    assert_eq!(children, 5);
    Ok(())
}

fn replay_reports_the_server() -> Result<(), SkipReason> {
    const PROVIDER: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let home = temporary_dir();
    let dir = home.path();
    write_two_creates(dir, 1);
    let port = ReservedPort::reserve();
    let scratch = setup(ServerKind::Oxkeeper, &dir.join("b"))
        .with_config("metricsProvider.className", PROVIDER)
        .with_config("metricsProvider.httpHost", "127.0.0.1")
        .with_config("metricsProvider.httpPort", &port.number().to_string())
        .start()?;
    let address = scratch.address();
    let replay = format!("trial replay . --into {address} --metrics");
    run(dir, &format!("{replay} {address}")).expect_exit(1, &["cannot read http://"]);
    let expected = ["-oxkeeper-", "s during the writes", "MiB resident"];
    run(dir, &format!("{replay} 127.0.0.1:{}", port.number())).expect_exit(0, &expected);
    Ok(())
}
