//! Tests members whose connections to the quorum port fail.

use std::time::{Duration, Instant};

use compat_tests::ensemble::{MemberRole, wait_for};
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{EPHEMERAL, JuteWriter, op, path_body, read_body};

use super::cluster::{Cluster, SHORT_TICK};
use super::relay::Direction;
use super::session::{Session, parse_stat};

/// Starts member 1 under a leader that permits no relayed session reports, so that blocking their
/// connection cuts it off from every quorum.
fn start_without_relayed_reports() -> Result<Cluster, SkipReason> {
    let mut cluster = Cluster::configure([ServerKind::Oxkeeper; 3], &SHORT_TICK);
    for sid in [3, 2] {
        cluster
            .ensemble
            .set_config_value(sid, "sessionLeases", "false");
        cluster.ensemble.start(sid)?;
    }
    cluster.ensemble.wait_until_all_serving();
    cluster.ensemble.start_all()?;
    Ok(cluster)
}

/// A lock holder's session is much shorter than `syncLimit`, and its follower still answers pings.
pub(crate) fn partitioned_member_disconnects_before_expiry() -> Result<(), SkipReason> {
    let cluster = start_without_relayed_reports()?;
    let (leader, follower) = (cluster.roles().0, 1);
    let mut rival = Session::open(&cluster, leader);
    let mut holder = Session::with_timeout(&cluster, follower, 5000);
    holder.create("/lock", EPHEMERAL);
    let relay = cluster.relay(follower, leader);
    relay.block(Direction::ToLeader);
    relay.block(Direction::ToLearner);
    wait_for("the disconnect", || {
        assert!(cluster.roles().0 == leader, "an extra election");
        holder.send(op::PING, &JuteWriter::new());
        let is_closed = holder.try_receive().is_none();
        let is_locked = rival.sync_and_stat("/lock").is_some();
        assert!(is_locked, "the lock was released before the disconnect");
        is_closed.then_some(())
    });
    let reason = holder.close_reason();
    assert!(reason == "no_quorum", "closed for {reason}");
    wait_for("the lock to be released", || {
        (rival.sync_and_stat("/lock").is_none()).then_some(())
    });
    Ok(())
}

/// A response would restart the client's timer, which is its only warning if the member freezes.
pub(crate) fn partitioned_member_stops_responding_before_it_disconnects() -> Result<(), SkipReason>
{
    const TIMEOUT_MS: u16 = 9000;
    let cluster = start_without_relayed_reports()?;
    let (leader, follower) = (cluster.roles().0, 1);
    let mut holder = Session::with_timeout(&cluster, follower, TIMEOUT_MS.into());
    let relay = cluster.relay(follower, leader);
    relay.block(Direction::ToLeader);
    relay.block(Direction::ToLearner);
    let silent_from = Instant::now() + Duration::from_millis(u64::from(TIMEOUT_MS) / 3);
    let mut late_responses = 0;
    wait_for("the disconnect", || {
        let is_late = silent_from <= Instant::now();
        holder.send(op::PING, &JuteWriter::new());
        let is_closed = holder.try_receive().is_none();
        late_responses += usize::from(is_late && !is_closed);
        is_closed.then_some(())
    });
    assert_eq!(late_responses, 0);
    Ok(())
}

/// The followers elect another leader while the old one is unaware of the partition.
pub(crate) fn sync_on_deposed_leader_returns_no_stale_data() -> Result<(), SkipReason> {
    let cluster = Cluster::start(&[("tickTime", "500"), ("syncLimit", "16")])?;
    let (deposed, followers) = cluster.roles();
    let mut reader = Session::open(&cluster, deposed);
    let path = reader.create("/value", 0);
    for sid in followers {
        cluster.relay(sid, deposed).sever();
    }
    let leader = wait_for("another leader", || {
        let leads = |sid: &_| cluster.ensemble.query_role(*sid) == Some(MemberRole::Leader);
        followers.into_iter().find(leads)
    });
    let latest = Session::open(&cluster, leader).set(&path);

    let read = read_body(&path, false);
    reader.send(op::EXISTS, &read);
    reader.send(op::SYNC, &path_body(&path));
    reader.send(op::EXISTS, &read);
    let is_stale = parse_stat(&reader.receive()).version < latest.version;
    assert!(is_stale, "the old leader had already stepped down");
    // The old leader either closes the connection, or joins the new leader and then responds.
    if let Some(reply) = reader.try_receive().and_then(|_| reader.try_receive()) {
        assert_eq!(parse_stat(&reply).version, latest.version, "stale read");
    }
    Ok(())
}

/// Member 3 wins every election in which it takes part, but its quorum port is unreachable.
pub(crate) fn unreachable_leader_is_passed_over() -> Result<(), SkipReason> {
    let mut cluster = Cluster::configure([ServerKind::Oxkeeper; 3], &[("tickTime", "500")]);
    let relays = [1, 2].map(|sid| cluster.relay(sid, 3));
    for relay in &relays {
        relay.sever();
    }
    cluster.ensemble.start(3)?;
    cluster.ensemble.start(2)?;
    wait_for("member 2 to elect member 3", || {
        (0 < relays[1].rejected_connections()).then_some(())
    });
    cluster.ensemble.start(1)?;
    cluster.ensemble.wait_until_serving(1);
    Session::open(&cluster, 1).create("/written", 0);
    cluster
        .ensemble
        .wait_for_log(3, "letting the other voters elect a leader");
    Ok(())
}
