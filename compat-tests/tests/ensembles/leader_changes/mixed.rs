//! Tests leader changes in an ensemble with one Apache ZooKeeper member.
//!
//! All steps share the ensemble, because a JVM is expensive to start. When all members have the
//! same zxid, the highest ID wins an election.

use std::fs;

use compat_tests::ensemble::{DIGEST_MISMATCH_MESSAGE, ServerId, wait_for};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::txnlog;
use compat_tests::wire::{Client, SESSION_MOVED, op, path_body};
use ox_check::TxnChange;

use super::cluster::Cluster;
use super::relay::Direction;
use super::session::{LONG_TIMEOUT_MS, Session};
use super::writer::PipelinedWriter;

const APACHE: ServerId = 1;
/// The member on which connections are kept.
const SURVIVOR: ServerId = 2;
/// The member that leads at the start of each step.
const FIRST_LEADER: ServerId = 3;

/// The session ID in the no-op of a transfer.
const NO_SESSION: i64 = 0;

pub(crate) fn mixed_ensemble_with_apache() -> Result<(), SkipReason> {
    let ours = ServerKind::Oxkeeper;
    let cluster = &mut Cluster::configure([ServerKind::reference(), ours, ours], &[]);
    sync_through_apache_follower(cluster)?;
    let moved_session = kill_with_apache_follower(cluster)?;
    let mut writer = transfer_to_apache(cluster)?;

    // An Apache leader does not track session moves, so no connection survives its epoch.
    cluster.ensemble.kill(APACHE);
    writer.session.send(op::SYNC, &path_body("/"));
    let reply = writer.session.try_receive();
    assert!(reply.is_none(), "the connection was kept");
    assert_eq!(writer.session.close_reason(), "unsupported");

    apache_replays_no_ops(cluster, moved_session, &writer)
}

/// Starts all members, with [`FIRST_LEADER`] as their leader.
fn restore_first_leader(cluster: &mut Cluster) -> Result<(), SkipReason> {
    let ensemble = &mut cluster.ensemble;
    ensemble.start_all()?;
    let leader = ensemble.wait_for_leader();
    if leader != FIRST_LEADER {
        // A write gives every member a zxid of the current epoch.
        Session::open(cluster, leader).client.close();
        cluster.ensemble.wait_for_same_zxid();
        cluster.ensemble.kill(leader);
        cluster.ensemble.wait_for_leader();
        cluster.ensemble.start_all()?;
    }
    assert!(cluster.roles().0 == FIRST_LEADER, "another member leads");
    Ok(())
}

/// Only Apache's echo can confirm the leader, because the other follower receives nothing.
fn sync_through_apache_follower(cluster: &mut Cluster) -> Result<(), SkipReason> {
    restore_first_leader(cluster)?;
    let mut reader = Session::open(cluster, APACHE);
    let mut writer = PipelinedWriter::open(cluster, FIRST_LEADER);
    let relay = cluster.relay(SURVIVOR, FIRST_LEADER);
    relay.block(Direction::ToLearner);
    for _ in 0..5 {
        writer.send_batch();
        writer.receive_all();
        let stat = reader.sync_and_stat(&writer.path);
        assert_eq!(stat.map(|it| it.version), Some(writer.sent));
    }
    relay.unblock();
    Ok(())
}

/// Returns a session that has moved away from the killed leader, which requires a no-op.
fn kill_with_apache_follower(cluster: &mut Cluster) -> Result<i64, SkipReason> {
    restore_first_leader(cluster)?;
    let moved = Session::open(cluster, FIRST_LEADER).client.session;
    let mut writer = PipelinedWriter::open(cluster, SURVIVOR);
    cluster.ensemble.wait_for_same_zxid();
    cluster
        .relay(SURVIVOR, FIRST_LEADER)
        .block(Direction::ToLeader);
    writer.send_batch();
    cluster.ensemble.kill(FIRST_LEADER);
    cluster.relay(SURVIVOR, FIRST_LEADER).unblock();
    writer.finish();
    assert!(cluster.roles().0 == SURVIVOR, "Apache won the election");

    let address = cluster.ensemble.client_address(SURVIVOR);
    let resumed = wait_for("a reconnection", || {
        Client::resume_session(address, moved, LONG_TIMEOUT_MS).ok()
    });
    assert_eq!(resumed.session, moved, "the session was lost");
    Ok(moved)
}

/// Stops the leader while only Apache can catch up, so it wins despite its lower ID.
fn transfer_to_apache(cluster: &mut Cluster) -> Result<PipelinedWriter, SkipReason> {
    restore_first_leader(cluster)?;
    let mut writer = PipelinedWriter::open(cluster, SURVIVOR);
    cluster.ensemble.wait_for_same_zxid();
    let relay = cluster.relay(SURVIVOR, FIRST_LEADER);
    relay.block(Direction::ToLearner);
    relay.block(Direction::ToLeader);
    writer.send_batch();
    cluster.ensemble.stop(FIRST_LEADER);
    relay.unblock();
    writer.finish();
    let is_transferred = cluster.roles().0 == APACHE && find_no_op(cluster, NO_SESSION).is_some();
    assert!(is_transferred, "the transfer timed out");
    Ok(writer)
}

/// Returns the zxid of a session's last no-op in the survivor's log.
fn find_no_op(cluster: &Cluster, session: i64) -> Option<i64> {
    let txns = txnlog::read(&cluster.ensemble.data_dir(SURVIVOR), 0, 0).txns;
    let no_op = txns.values().rfind(|txn| {
        (txn.session, txn.cxid) == (session, i32::MIN)
            && matches!(txn.change, TxnChange::Error(SESSION_MOVED))
    });
    no_op.map(|txn| txn.zxid)
}

/// Starts Apache on the survivor's directory, without the snapshots that cover its no-ops.
fn apache_replays_no_ops(
    cluster: &mut Cluster,
    moved_session: i64,
    writer: &PipelinedWriter,
) -> Result<(), SkipReason> {
    cluster.ensemble.stop(SURVIVOR);
    let dir = cluster.ensemble.data_dir(SURVIVOR);
    let no_op_zxid = |session| find_no_op(cluster, session).expect("the log contains the no-op");
    let first_no_op = no_op_zxid(moved_session).min(no_op_zxid(NO_SESSION));
    while let zxid = txnlog::newest_snapshot_zxid(&dir)
        && first_no_op <= zxid
    {
        fs::remove_file(dir.join(format!("snapshot.{zxid:x}"))).expect("delete the snapshot");
    }

    let data_dir = dir.parent().expect("the path has a parent");
    let apache = ServerSetup::new(
        ServerKind::reference(),
        &cluster.ensemble.scratch_path("replay"),
    )
    .with_config("dataDir", &data_dir.display().to_string())
    .start()?;
    let mut client = Client::connect(apache.address());
    let (_, stat) = client.get(&writer.path).expect("the znode exists");
    assert_eq!(stat.version, writer.sent);
    let log = apache.read_log();
    assert!(!log.contains(DIGEST_MISMATCH_MESSAGE), "{log}");
    Ok(())
}
