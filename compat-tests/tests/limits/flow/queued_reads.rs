//! Reads that wait behind their session's writes hold back no later write, and stay in order.

use compat_tests::faults::slow_sync::SlowSync;
use compat_tests::lab::LONG_SESSION_MS;
use compat_tests::server::Server;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{EPHEMERAL, JuteWriter, PERSISTENT, Request, op, path_body, request};

use super::fixture::{
    MEGABYTE, Members, OUTPUT_LIMIT, Standalone, assert_nobody_was_evicted, connect,
    expect_proposals, is_oxkeeper, resume, wait_for_empty_accounts,
};
use super::pipeline::{Pipeline, get_data, multi_read, send_repeatedly};

const PATH: &str = "/value";
const GROWING_PATH: &str = "/growing";
const PAIRS: usize = 100;

fn write() -> Request {
    request::set_data(PATH, b"x")
}

fn reads_of_every_kind() -> Vec<(&'static str, Vec<Request>)> {
    let path_only = |opcode| (opcode, path_body(PATH));
    let read = |opcode| request::read(opcode, PATH, false);
    let mut kinds = vec![
        ("getData", vec![read(op::GET_DATA)]),
        ("exists", vec![read(op::EXISTS)]),
        ("getACL", vec![path_only(op::GET_ACL)]),
        ("getChildren", vec![read(op::GET_CHILDREN)]),
        ("getChildren2", vec![read(op::GET_CHILDREN2)]),
        ("multiRead", vec![multi_read(&[PATH; 3])]),
        ("ping", vec![(op::PING, JuteWriter::new())]),
        ("getEphemerals", vec![path_only(op::GET_EPHEMERALS)]),
        (
            "getAllChildrenNumber",
            vec![path_only(op::GET_ALL_CHILDREN_NUMBER)],
        ),
        (
            "sync and getData",
            vec![path_only(op::SYNC), read(op::GET_DATA)],
        ),
    ];
    if is_oxkeeper() {
        let all_children = read(op::FILTERED_LIST).1.write_raw(&[0]);
        kinds.push(("filteredList", vec![(op::FILTERED_LIST, all_children)]));
    }
    kinds
}

pub(super) fn reads_do_not_hold_back_writes_standalone() -> Result<(), SkipReason> {
    let Standalone { server, sync, .. } = &Standalone::start()?;
    check_reads_of_every_kind(server, server, sync);
    Ok(())
}

pub(super) fn reads_do_not_hold_back_writes_on_a_follower() -> Result<(), SkipReason> {
    let members = Members::start()?;
    check_reads_of_every_kind(members.follower(), members.leader(), &members.sync);
    Ok(())
}

/// Nothing commits while syncs are held, so every write is proposed behind unanswered reads.
fn check_reads_of_every_kind(server: &Server, leader: &Server, sync: &SlowSync) {
    let mut client = connect(server.address(), LONG_SESSION_MS);
    client.create(PATH, b"", PERSISTENT);
    client.create(&format!("{PATH}/child"), b"", EPHEMERAL);
    for (kind, reads) in reads_of_every_kind() {
        print_line(format!("   {kind}"));
        let requests = [vec![write()], reads].concat();
        sync.hold();
        let pipeline = expect_proposals(leader, PAIRS, || {
            Pipeline::start(&mut client, &requests, PAIRS)
        });
        sync.release();
        pipeline.finish(&mut client);
    }
    wait_for_empty_accounts(server);
}

/// A read is charged for the znode that it reads, and not for the largest one.
pub(super) fn large_znode_does_not_hold_back_other_pipelines() -> Result<(), SkipReason> {
    const SESSIONS: usize = 40;
    const PAIRS_PER_SESSION: usize = 16;
    let fixture = Standalone::start()?;
    let mut clients = Vec::from_iter((0..SESSIONS).map(|_| fixture.connect()));
    clients[0].create("/large", &vec![0; MEGABYTE], PERSISTENT);
    let paths = (0..SESSIONS).map(|n| clients[0].create(&format!("/{n}"), b"", PERSISTENT));
    let paths = Vec::from_iter(paths);
    fixture.sync.hold();
    let pipelines = expect_proposals(&fixture.server, SESSIONS * PAIRS_PER_SESSION, || {
        Vec::from_iter(clients.iter_mut().zip(&paths).map(|(client, path)| {
            let pair = [request::set_data(path, b"x"), get_data(path)];
            Pipeline::start(client, &pair, PAIRS_PER_SESSION)
        }))
    });
    fixture.sync.release();
    for (pipeline, client) in pipelines.into_iter().zip(&mut clients) {
        pipeline.finish(client);
    }
    Ok(())
}

/// A client library registers a watch when the response arrives, and would miss an earlier event.
pub(super) fn watching_read_is_answered_before_the_next_event() -> Result<(), SkipReason> {
    let fixture = Standalone::start()?;
    let mut client = fixture.connect();
    client.create(PATH, b"", PERSISTENT);
    let watch = |opcode| request::read(opcode, PATH, true);
    let requests = [write(), watch(op::GET_DATA), write(), watch(op::EXISTS)];
    fixture.sync.hold();
    let mut pipeline = Pipeline::start(&mut client, &requests, PAIRS / 2);
    fixture.sync.wait_for_sync();
    fixture.sync.release();
    for earlier_watches in 0..PAIRS {
        for request in ["write", "read"] {
            pipeline.receive(&mut client).expect("receive a reply");
            let events = client.events.len();
            assert_eq!(events, earlier_watches, "events before the {request}");
        }
    }
    Ok(())
}

/// A batch is always in flight, and all batches together exceed any window. The rate is counted in
/// syncs, which are released one at a time.
pub(super) fn pipeline_that_never_drains_commits_a_batch_per_sync() -> Result<(), SkipReason> {
    const BATCHES: usize = 40;
    const PAIRS_PER_BATCH: usize = 50;
    if !is_oxkeeper() {
        return Err(SkipReason(
            "Apache counts reads as queued for the log".into(),
        ));
    }
    let fixture = Standalone::start()?;
    let (server, sync) = (&fixture.server, &fixture.sync);
    let mut client = fixture.connect();
    client.create(PATH, &[0; 20_000], PERSISTENT);
    client.create("/large", &vec![0; MEGABYTE], PERSISTENT);
    client.create("/counter", b"", PERSISTENT);
    let mut slow_readers = Vec::from_iter((0..8).map(|_| fixture.connect()));
    // A multi leaves the checks of the pipeline to the znode that is read.
    let pair = [
        request::multi([request::set_data("/counter", b"")]),
        get_data(PATH),
    ];
    sync.hold();
    let mut pipeline = expect_proposals(server, 1, || Pipeline::start(&mut client, &pair, 1));
    sync.wait_for_sync();
    for batch in 0..BATCHES {
        if batch == BATCHES / 2 {
            for reader in &mut slow_readers {
                Pipeline::start(reader, &[get_data("/large")], 30);
            }
        }
        expect_proposals(server, PAIRS_PER_BATCH, || {
            send_repeatedly(&mut client, &pair, PAIRS_PER_BATCH);
        });
        // This releases the sync of the previous batch, and holds that of this one.
        sync.hold();
        pipeline.drain_to(&mut client, pair.len() * PAIRS_PER_BATCH);
        sync.wait_for_sync();
    }
    sync.release();
    pipeline.finish(&mut client);
    assert_nobody_was_evicted(server);
    drop(slow_readers);
    wait_for_empty_accounts(server);
    Ok(())
}

/// The responses share one copy of the value, so they fit below the ceiling.
pub(super) fn reads_of_a_grown_value_keep_their_connection() -> Result<(), SkipReason> {
    let fixture = Standalone::start_with_low_ceilings()?;
    let answered = read_growing_znode(&fixture, get_data(GROWING_PATH));
    assert_eq!(answered, PAIRS);
    assert_nobody_was_evicted(&fixture.server);
    wait_for_empty_accounts(&fixture.server);
    Ok(())
}

/// The server may disconnect the reader, but its writes commit and its session stays.
pub(super) fn multi_reads_that_grow_past_the_ceiling_are_bounded() -> Result<(), SkipReason> {
    let fixture = Standalone::start_with_low_ceilings()?;
    let answered = read_growing_znode(&fixture, multi_read(&[GROWING_PATH; 3]));
    print_line(format!("   {answered} of {PAIRS} were answered"));
    if answered < PAIRS {
        fixture.server.wait_for_log(OUTPUT_LIMIT);
    }
    wait_for_empty_accounts(&fixture.server);
    Ok(())
}

/// Queues pairs of a write and `read` while their znode is empty, and another session's write of
/// 1 MB is uncommitted. Returns the number of pairs that were answered before a disconnection.
fn read_growing_znode(fixture: &Standalone, read: Request) -> usize {
    const MAX_GROWTH_BYTES: u64 = 64 << 20;
    let (server, sync) = (&fixture.server, &fixture.sync);
    let mut reader = fixture.connect();
    let mut grower = fixture.connect();
    reader.create(PATH, b"", PERSISTENT);
    reader.create(GROWING_PATH, b"", PERSISTENT);
    let peak_before = server.peak_rss_bytes();

    sync.hold();
    let grow = [request::set_data(GROWING_PATH, &vec![0; MEGABYTE])];
    let growth = expect_proposals(server, 1, || Pipeline::start(&mut grower, &grow, 1));
    let pair = [request::multi([write()]), read];
    let mut pipeline =
        expect_proposals(server, PAIRS, || Pipeline::start(&mut reader, &pair, PAIRS));
    sync.release();
    growth.finish(&mut grower);
    // This write commits after all of the reader's, whose responses are still unread.
    let barrier = grower.create("/barrier", b"", PERSISTENT);
    let (_, stat) = grower.get(PATH).expect("the znode exists");
    assert_eq!(usize::try_from(stat.version), Ok(PAIRS));

    let mut answered = 0;
    while answered < PAIRS
        && pipeline.receive(&mut reader).is_ok()
        && let Ok(reply) = pipeline.receive(&mut reader)
    {
        assert!(reply.body.len() > MEGABYTE, "the read missed the growth");
        answered += 1;
    }
    let grown = server.peak_rss_bytes().saturating_sub(peak_before);
    assert!(grown < MAX_GROWTH_BYTES, "memory grew by {grown} bytes");
    assert!(resume(server.address(), &reader).get(&barrier).is_some());
    answered
}
