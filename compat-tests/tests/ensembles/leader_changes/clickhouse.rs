//! Tests ClickHouse's extensions on three members, with requests encoded by hand.
//!
//! Source: `docs/internals/clickhouse.md`.

use compat_tests::ensemble::wait_for;
use compat_tests::ensemble::{DIGEST_MISMATCH_MESSAGE, ServerId};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    BAD_VERSION, Client, EPHEMERAL, JuteReader, JuteWriter, NO_NODE, NODE_EXISTS, NOT_EMPTY, Reply,
    Request, UNIMPLEMENTED, create_request_body, multi_body, op, path_body, read_body,
    version_body,
};
use compat_tests::{tree, txnlog};

use super::cluster::Cluster;
use super::relay::Direction;
use super::session::{Session, parse_stat, set_body};

const ENABLED: [(&str, &str); 1] = [("clickhouse.extensions", "true")];

const ALL_FLAGS: [u8; 2] = [0xff, 0xf2];
const FLAGS_WITHOUT_WRITES: [u8; 2] = [0xc5, 0xb2];

/// Opens a session as ClickHouse does, and returns it with the feature flags.
fn connect(cluster: &Cluster, sid: ServerId) -> (Session, Vec<u8>) {
    let mut session = Session::open(cluster, sid);
    let reply = session.call(op::GET_DATA, &read_body("/keeper/feature_flags", false));
    let flags = JuteReader(&reply.body).read_buffer();
    (session, flags.expect("the flags are not null").to_vec())
}

fn exchange(session: &mut Session, (opcode, body): &Request) -> Reply {
    session.send(*opcode, body);
    session.receive()
}

fn with_int(opcode: i32, path: &str, value: i32) -> Request {
    (opcode, version_body(path, value))
}

fn create_if_absent(path: &str, flags: i32) -> Request {
    let body = create_request_body(path, path.as_bytes(), flags);
    (op::CREATE_IF_NOT_EXISTS, body)
}

/// Returns a stat check in which only the number of children is set.
fn check_child_count(path: &str, count: i32) -> Request {
    let body = path_body(path).write_int(-1).write_raw(&[0xff; 56]);
    (op::CHECK_STAT, body.write_int(count).write_long(-1))
}

fn part(out: JuteWriter, opcode: i32, error: i32) -> JuteWriter {
    out.write_int(opcode).write_bool(false).write_int(error)
}

fn batch(opcode: i32, operations: &[Request]) -> Request {
    (opcode, multi_body(operations.to_vec()))
}

pub(crate) fn clickhouse_operations_leave_a_directory_that_apache_opens() -> Result<(), SkipReason>
{
    let mut cluster = Cluster::start(&ENABLED)?;
    let (leader, [follower, _]) = cluster.roles();
    let mut first_zxid = i64::MAX;
    for sid in [leader, follower] {
        let (mut session, flags) = connect(&cluster, sid);
        assert_eq!(flags, ALL_FLAGS, "server {sid}");
        let root = format!("/on-{sid}");
        first_zxid = first_zxid.min(exchange(&mut session, &create_if_absent(&root, 0)).zxid);
        check_single_writes(&mut session, &root);
        check_multi(&mut session, &root);
        check_reads(&mut session, &root);
        session.client.close();
    }
    cluster.ensemble.wait_for_same_zxid();
    let mut expected = tree::read(&mut Session::open(&cluster, follower).client);

    // The follower has synced the transactions when it stops.
    cluster.ensemble.stop(follower);
    let dir = cluster.ensemble.data_dir(follower);
    let is_in_log = txnlog::newest_snapshot_zxid(&dir) < first_zxid;
    assert!(is_in_log, "a snapshot covers the transactions");
    let data_dir = dir.parent().expect("the path has a parent");
    let apache = ServerSetup::new(
        ServerKind::reference(),
        &cluster.ensemble.scratch_path("apache"),
    )
    .with_config("dataDir", &data_dir.display().to_string())
    .start()?;
    let mut actual = tree::read(&mut Client::connect(apache.address()));
    // Each server writes its own configuration here.
    for tree in [&mut actual, &mut expected] {
        tree.remove("/zookeeper/config");
    }
    tree::assert_trees_equal("the tree in Apache ZooKeeper", &actual, &expected);
    let log = apache.read_log();
    assert!(!log.contains(DIGEST_MISMATCH_MESSAGE), "{log}");
    Ok(())
}

fn check_single_writes(session: &mut Session, root: &str) {
    let [dir, leaf] = ["dir", "dir/leaf"].map(|name| format!("{root}/{name}"));
    let steps = [
        (with_int(op::CHECK_NOT_EXISTS, &leaf, -1), 0),
        (create_if_absent(&leaf, 0), NO_NODE),
        (create_if_absent(&dir, 0), 0),
        (create_if_absent(&leaf, EPHEMERAL), 0),
        (create_if_absent(&leaf, 0), 0),
        (with_int(op::CHECK_NOT_EXISTS, &leaf, -1), NODE_EXISTS),
        (with_int(op::CHECK_NOT_EXISTS, &leaf, 7), 0),
        (check_child_count(&dir, 1), 0),
        (check_child_count(&dir, 0), BAD_VERSION),
        (with_int(op::TRY_REMOVE, &dir, -1), 0),
        (with_int(op::TRY_REMOVE, &leaf, 7), 0),
        (with_int(op::REMOVE_RECURSIVE, &dir, 1), NOT_EMPTY),
        (with_int(op::CHECK, &leaf, 0), 0),
        (with_int(op::REMOVE_RECURSIVE, &dir, 2), 0),
        (check_child_count(&dir, 0), NO_NODE),
        (with_int(op::REMOVE_RECURSIVE, &dir, 0), 0),
    ];
    for (index, (operation, error)) in steps.iter().enumerate() {
        let reply = exchange(session, operation);
        let body = match (operation.0, error) {
            (op::CREATE_IF_NOT_EXISTS, 0) => path_body(&JuteReader(&operation.1.0).read_string()).0,
            _ => Vec::new(),
        };
        assert_eq!((reply.error, reply.body), (*error, body), "step {index}");
    }

    // Each removal waits in the connection until the requests before it are answered.
    let round = [
        create_if_absent(&dir, 0),
        with_int(op::REMOVE_RECURSIVE, &dir, 1),
    ];
    for (opcode, body) in round.iter().cycle().take(6) {
        session.send(*opcode, body);
    }
    for _ in 0..6 {
        assert_eq!(session.receive().error, 0);
    }
}

/// Leaves `root` with the persistent children `a` and `a/b`, and the ephemeral child `e`.
fn check_multi(session: &mut Session, root: &str) {
    let [a, b, e] = ["a", "a/b", "e"].map(|name| format!("{root}/{name}"));
    let mut operations = vec![
        create_if_absent(&a, 0),
        create_if_absent(&b, 0),
        with_int(op::REMOVE_RECURSIVE, &a, -1),
        with_int(op::CHECK_NOT_EXISTS, &a, -1),
        (op::CREATE, create_request_body(&a, b"again", 0)),
        create_if_absent(&b, 0),
        create_if_absent(&e, EPHEMERAL),
        with_int(op::TRY_REMOVE, &a, -1),
        check_child_count(root, 3),
    ];
    let failed = exchange(session, &batch(op::MULTI, &operations));
    let errors = [0; 8].into_iter().chain([BAD_VERSION]);
    let expected = errors.fold(JuteWriter::new(), |out, it| part(out, -1, it).write_int(it));
    assert_eq!(
        (failed.error, failed.body),
        (0, expected.write_multi_end().0)
    );

    operations[8] = check_child_count(root, 2);
    let reply = exchange(session, &batch(op::MULTI, &operations));
    let mut expected = JuteWriter::new();
    for (opcode, body) in &operations {
        expected = part(expected, *opcode, 0);
        if [op::CREATE, op::CREATE_IF_NOT_EXISTS].contains(opcode) {
            expected = expected.write_string(&JuteReader(&body.0).read_string());
        }
    }
    assert_eq!((reply.error, reply.body), (0, expected.write_multi_end().0));
}

fn check_reads(session: &mut Session, root: &str) {
    let [a, b, e] = ["a", "a/b", "e"].map(|name| format!("{root}/{name}"));
    let root_stat = session.call(op::EXISTS, &read_body(root, false)).body;
    let a_stat = session.call(op::EXISTS, &read_body(&a, false)).body;
    let ephemerals = (op::FILTERED_LIST, read_body(root, false).write_raw(&[2]));
    let names = |name| {
        JuteWriter::new()
            .write_strings(&[name])
            .write_raw(&root_stat)
    };
    assert_eq!(exchange(session, &ephemerals).body, names("e").0);

    let persistent = read_body(root, false).write_raw(&[1, 1, 1]);
    let reads = [
        ephemerals,
        (op::GET_DATA, read_body("/missing", false)),
        (op::LIST_WITH_STATS_AND_DATA, persistent),
        with_int(op::LIST_RECURSIVE, &a, 10),
        (op::EXISTS, read_body(&format!("{e}2"), true)),
    ];
    let mut expected = part(JuteWriter::new(), op::GET_CHILDREN2, 0).write_raw(&names("e").0);
    expected = part(expected, op::GET_DATA, NO_NODE);
    expected = part(expected, op::LIST_WITH_STATS_AND_DATA, 0).write_raw(&names("a").0);
    expected = (expected.write_int(1).write_raw(&a_stat)).write_strings(&["again"]);
    expected = part(expected, op::LIST_RECURSIVE, 0).write_strings(&[&b]);
    expected = part(expected, op::EXISTS, NO_NODE);
    let reply = exchange(session, &batch(op::MULTI_READ, &reads));
    assert_eq!((reply.error, reply.body), (0, expected.write_multi_end().0));

    let created = session.create(&format!("{e}2"), 0);
    let event = session.client.events.pop_front();
    assert_eq!(event.map(|it| it.path), Some(created));
}

/// Sends multis that increment the version of `/counter`, and that fail if they are repeated.
fn send_rounds(session: &mut Session, rounds: std::ops::Range<i32>) {
    for round in rounds {
        let path = format!("/counter/{round}");
        let operations = [
            with_int(op::CHECK_NOT_EXISTS, &path, -1),
            create_if_absent(&path, 0),
            create_if_absent("/counter", 0),
            with_int(op::TRY_REMOVE, "/missing", -1),
            (op::SET_DATA, set_body("/counter")),
        ];
        session.send(op::MULTI, &batch(op::MULTI, &operations).1);
    }
}

/// Kills the leader while a follower has extended writes in every state: committed without its
/// knowledge, lost on the way to the leader, and sent after the kill.
pub(crate) fn clickhouse_writes_complete_once_across_kill() -> Result<(), SkipReason> {
    let mut cluster = Cluster::start(&ENABLED)?;
    let (leader, [lagging, current]) = cluster.roles();
    let mut observer = Session::open(&cluster, current);
    let (mut session, _) = connect(&cluster, lagging);
    for path in ["/counter", "/tree", "/tree/a", "/tree/a/b"] {
        session.create(path, 0);
    }
    let relay = cluster.relay(lagging, leader);
    relay.block(Direction::ToLearner);
    // A repetition of this multi would fail its check.
    let removal = [
        check_child_count("/tree", 1),
        with_int(op::REMOVE_RECURSIVE, "/tree", 3),
    ];
    session.send(op::MULTI, &batch(op::MULTI, &removal).1);
    send_rounds(&mut session, 0..5);
    wait_for("the writes to commit", || {
        let stat = observer.sync_and_stat("/counter");
        (stat.is_some_and(|it| it.version == 5)).then_some(())
    });
    relay.block(Direction::ToLeader);
    send_rounds(&mut session, 5..10);
    cluster.ensemble.kill(leader);
    send_rounds(&mut session, 10..15);

    let expected = part(
        part(JuteWriter::new(), op::CHECK_STAT, 0),
        op::REMOVE_RECURSIVE,
        0,
    );
    assert_eq!(session.receive().body, expected.write_multi_end().0);
    for round in 0..15 {
        let mut expected = part(JuteWriter::new(), op::CHECK_NOT_EXISTS, 0);
        for path in [&format!("/counter/{round}"), "/counter"] {
            expected = part(expected, op::CREATE_IF_NOT_EXISTS, 0).write_string(path);
        }
        expected = part(part(expected, op::TRY_REMOVE, 0), op::SET_DATA, 0);
        let reply = session.receive();
        let stat = reply.body.strip_prefix(&expected.0[..]);
        let stat = stat.unwrap_or_else(|| panic!("round {round}: {reply:?}"));
        assert_eq!(JuteReader(stat).read_stat().version, round + 1);
    }
    let stat = parse_stat(&session.call(op::EXISTS, &read_body("/counter", false)));
    assert_eq!((stat.version, stat.num_children), (15, 15));
    session.assert_counted_as_kept();
    Ok(())
}

/// Replaces a leader that has the extensions with one of the given kind that lacks them, and back.
pub(crate) fn leader_without_extensions(kind: ServerKind) -> Result<(), SkipReason> {
    const FOLLOWER: ServerId = 1;
    const CAPABLE: ServerId = 2;
    const INCAPABLE: ServerId = 3;
    let ours = ServerKind::Oxkeeper;
    let mut cluster = Cluster::configure([ours, ours, kind], &ENABLED);
    (cluster.ensemble).set_config_value(INCAPABLE, ENABLED[0].0, "false");
    cluster.ensemble.start(CAPABLE)?;
    cluster.ensemble.start(FOLLOWER)?;
    cluster.ensemble.wait_until_all_serving();
    cluster.ensemble.start_all()?;
    assert!(cluster.roles().0 == CAPABLE, "another member leads");
    let (mut session, flags) = connect(&cluster, FOLLOWER);
    assert_eq!(flags, ALL_FLAGS);
    let subtree = [create_if_absent("/a", 0), create_if_absent("/a/b", 0)];
    session.call(op::MULTI, &batch(op::MULTI, &subtree).1);
    cluster.ensemble.wait_for_same_zxid();

    // The removal is resent to the next leader, which is the member with the highest ID.
    cluster.relay(FOLLOWER, CAPABLE).block(Direction::ToLeader);
    let removal = batch(op::MULTI, &[with_int(op::REMOVE_RECURSIVE, "/a", 10)]);
    session.send(removal.0, &removal.1);
    cluster.ensemble.kill(CAPABLE);
    cluster.relay(FOLLOWER, CAPABLE).unblock();
    let reply = session.receive();
    assert!(cluster.roles().0 == INCAPABLE, "another member leads");
    assert_eq!((reply.error, reply.body), (UNIMPLEMENTED, Vec::new()));
    session.send(op::SYNC, &path_body("/"));
    assert!(session.try_receive().is_none(), "the connection is open");

    let (mut session, flags) = connect(&cluster, FOLLOWER);
    assert_eq!(flags, FLAGS_WITHOUT_WRITES);
    let ordinary = batch(op::MULTI, &[(op::SET_DATA, set_body("/a/b"))]);
    let reply = exchange(&mut session, &ordinary);
    assert_eq!(JuteReader(&reply.body).read_int(), op::SET_DATA);
    let reply = exchange(&mut session, &with_int(op::LIST_RECURSIVE, "/a", 10));
    assert_eq!(JuteReader(&reply.body).read_strings(), ["/a/b"]);

    cluster.ensemble.kill(INCAPABLE);
    cluster.ensemble.start(CAPABLE)?;
    cluster.ensemble.wait_until_all_serving();
    let (mut session, flags) = connect(&cluster, FOLLOWER);
    assert_eq!(flags, ALL_FLAGS);
    session.call(removal.0, &removal.1);
    assert_eq!(session.sync_and_stat("/a"), None);
    Ok(())
}
