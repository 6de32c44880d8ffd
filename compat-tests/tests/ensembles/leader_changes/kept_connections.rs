//! Tests that connections, their state and their requests outlive the leader.

use std::net::TcpStream;

use compat_tests::ensemble::{ServerId, wait_for};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    Client, EPHEMERAL, JuteWriter, NODE_CHILDREN_CHANGED, NODE_CREATED, NODE_DATA_CHANGED,
    NODE_DELETED, RECURSIVE_WATCH, add_watch_body, auth_body, create_body_with_acl, op, path_body,
    read_body, version_body,
};
use rustix::process::Signal;

use super::cluster::{Cluster, SHORT_TICK};
use super::relay::Direction;
use super::session::{LONG_TIMEOUT_MS, Session, parse_stat, set_body};
use super::writer::PipelinedWriter;

pub(crate) fn watches_credentials_and_ephemerals_survive_kill() -> Result<(), SkipReason> {
    let mut cluster = Cluster::start(&[])?;
    let (leader, followers) = cluster.roles();
    let mut sessions = followers.map(|sid| Session::open(&cluster, sid));
    for path in ["/changed", "/deleted", "/parent", "/subtree"] {
        sessions[0].create(path, 0);
    }
    for (session, sid) in sessions.iter_mut().zip(followers) {
        create_protected_ephemeral(session, sid);
        add_watches(session);
    }

    cluster.ensemble.kill(leader);
    let writer = &mut sessions[0];
    writer.set("/changed");
    writer.set("/changed");
    writer.call(op::DELETE, &version_body("/deleted", -1));
    for path in ["/created", "/parent/child", "/subtree/child"] {
        writer.create(path, 0);
    }
    writer.set("/subtree/child");

    for (session, sid) in sessions.iter_mut().zip(followers) {
        // Events precede the response to a later write.
        let stat = session.set(&format!("/private-{sid}"));
        assert_eq!(stat.ephemeral_owner, session.client.session);
        let events = session.client.events.iter();
        let events: Vec<_> = events.map(|it| (it.kind, it.path.as_str())).collect();
        let expected = [
            (NODE_DATA_CHANGED, "/changed"),
            (NODE_DELETED, "/deleted"),
            (NODE_CREATED, "/created"),
            (NODE_CHILDREN_CHANGED, "/parent"),
            (NODE_CREATED, "/subtree/child"),
            (NODE_DATA_CHANGED, "/subtree/child"),
        ];
        assert_eq!(events, expected, "events from server {sid}");
        session.assert_counted_as_kept();
    }
    sessions[0].send(
        op::SET_DATA,
        &set_body(&format!("/private-{}", followers[1])),
    );
    assert_eq!(sessions[0].receive().error, -102, "expected NoAuth");
    Ok(())
}

fn create_protected_ephemeral(session: &mut Session, sid: ServerId) {
    let credentials = auth_body("digest", &format!("user-{sid}:secret"));
    session.call(op::AUTH, &credentials);
    let create = create_body_with_acl(
        &format!("/private-{sid}"),
        None,
        &[(31, "auth", "")],
        EPHEMERAL,
    );
    session.call(op::CREATE, &create);
}

fn add_watches(session: &mut Session) {
    let watch = |path| read_body(path, true);
    session.call(op::GET_DATA, &watch("/changed"));
    session.call(op::GET_DATA, &watch("/deleted"));
    session.call(op::GET_CHILDREN, &watch("/parent"));
    let recursive = add_watch_body("/subtree", RECURSIVE_WATCH);
    session.call(op::ADD_WATCH, &recursive);
    session.send(op::EXISTS, &watch("/created"));
    session.receive();
}

/// Sessions that only ping must outlive an idle session with a longer timeout.
pub(crate) fn pings_renew_session_under_next_leader() -> Result<(), SkipReason> {
    let mut cluster = Cluster::start(&SHORT_TICK)?;
    let (leader, followers) = cluster.roles();
    let mut observer = Session::open(&cluster, followers[0]);
    let mut sessions = followers.map(|sid| Session::with_timeout(&cluster, sid, 5000));
    let mut idle = Session::with_timeout(&cluster, leader, 6000);
    idle.create("/idle", EPHEMERAL);
    assert!(cluster.roles().0 == leader, "an extra election");
    cluster.ensemble.kill(leader);
    wait_for("the idle session to expire", || {
        for session in &mut sessions {
            session.call(op::PING, &JuteWriter::new());
        }
        (observer.sync_and_stat("/idle").is_none()).then_some(())
    });
    for (session, sid) in sessions.iter_mut().zip(followers) {
        session.create(&format!("/alive-{sid}"), EPHEMERAL);
    }
    Ok(())
}

/// Kills the leader while one follower has requests in every state: committed without its
/// knowledge, lost on the way to the leader, and sent after the kill.
pub(crate) fn pipelined_writes_complete_once_across_kill() -> Result<(), SkipReason> {
    let mut cluster = Cluster::start(&[])?;
    let (leader, [lagging, current]) = cluster.roles();
    let mut writer = PipelinedWriter::open(&cluster, lagging);
    let mut other = PipelinedWriter::open(&cluster, current);
    let relay = cluster.relay(lagging, leader);
    relay.block(Direction::ToLearner);
    writer.send_batch();
    wait_until_committed(&mut other.session, &writer.path, writer.sent);
    relay.block(Direction::ToLeader);
    writer.send_batch();
    other.send_batch();
    cluster.ensemble.kill(leader);
    writer.send_batch();
    writer.finish();
    other.finish();
    Ok(())
}

fn wait_until_committed(observer: &mut Session, path: &str, version: i32) {
    wait_for("the writes to commit", || {
        let stat = observer.sync_and_stat(path);
        (stat.is_some_and(|it| it.version == version)).then_some(())
    })
}

pub(crate) fn pipelined_writes_complete_once_across_sigterm() -> Result<(), SkipReason> {
    let mut cluster = Cluster::start(&[])?;
    let (leader, [first, second]) = cluster.roles();
    let mut writers = [
        PipelinedWriter::open(&cluster, first),
        PipelinedWriter::open(&cluster, second),
    ];
    writers.iter_mut().for_each(PipelinedWriter::send_batch);
    cluster.ensemble.server(leader).send_signal(Signal::TERM);
    wait_for("the leader to exit", || {
        for writer in &mut writers {
            writer.receive_all();
            writer.send_batch();
        }
        (!cluster.ensemble.is_running(leader)).then_some(())
    });
    writers.iter_mut().for_each(PipelinedWriter::finish);
    let (status, log) = cluster.ensemble.wait_for_exit(leader);
    assert!(status.success(), "{status}:\n{log}");
    assert!(log.contains("transferred leadership"), "no transfer");
    Ok(())
}

/// Delays the commits of a follower's requests until its shutdown has begun.
pub(crate) fn stopping_member_answers_requests_in_flight() -> Result<(), SkipReason> {
    const WRITES: i32 = 20;
    let mut cluster = Cluster::start(&[])?;
    let (leader, [follower, _]) = cluster.roles();
    let mut observer = Session::open(&cluster, leader);
    let mut session = Session::open(&cluster, follower);
    let path = session.create("/counter", 0);
    let relay = cluster.relay(follower, leader);
    relay.block(Direction::ToLearner);
    for _ in 0..WRITES {
        session.send(op::SET_DATA, &set_body(&path));
    }
    wait_until_committed(&mut observer, &path, WRITES);

    cluster.ensemble.server(follower).send_signal(Signal::TERM);
    wait_for("the client port to close", || {
        TcpStream::connect(cluster.ensemble.client_address(follower)).err()
    });
    relay.unblock();
    for version in 1..=WRITES {
        let reply = session.receive();
        assert_eq!(parse_stat(&reply).version, version);
    }
    assert!(session.try_receive().is_none());
    let (status, log) = cluster.ensemble.wait_for_exit(follower);
    assert!(status.success(), "{status}:\n{log}");
    Ok(())
}

pub(crate) fn connections_close_if_keeping_is_disabled() -> Result<(), SkipReason> {
    let mut cluster = Cluster::start(&[("keepConnectionsOnLeaderChange", "false")])?;
    let (leader, followers) = cluster.roles();
    let mut sessions = followers.map(|sid| Session::open(&cluster, sid));
    cluster.ensemble.kill(leader);
    for (session, sid) in sessions.iter_mut().zip(followers) {
        session.send(op::SYNC, &path_body("/"));
        assert!(session.try_receive().is_none(), "the connection was kept");
        assert_eq!(session.close_reason(), "unsupported");
        let (address, id) = (cluster.ensemble.client_address(sid), session.client.session);
        let resumed = wait_for("a reconnection", || {
            Client::resume_session(address, id, LONG_TIMEOUT_MS).ok()
        });
        assert_eq!(resumed.session, id, "the session was lost");
    }
    Ok(())
}
