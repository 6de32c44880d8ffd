//! Limits how long an Apache ZooKeeper leader queues transactions for this process.
//!
//! That leader's queue is unbounded. It writes a snapshot without a timeout, and with TLS it cannot
//! drop a learner at `syncLimit` either, because closing the socket waits for the blocked writer.
//! This side therefore has to disconnect. Source: `LearnerHandler.java`.

use std::net::IpAddr;
use std::time::Duration;

use ox_zab_net::LinkEvent;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::members::VotingMembers;

/// How long this process may be frozen or blocked while the leader queues for it.
pub(crate) const MAX_STALL: Duration = Duration::from_secs(30);

/// Returns the time in which the first `bytes` of a snapshot must arrive: two minutes, and one
/// second for each MiB.
pub(crate) fn snapshot_time_limit(bytes: u64) -> Duration {
    Duration::from_secs(120 + (bytes >> 20))
}

/// Relays `events`, and closes their connection if the receiver blocks or a packet trickles in for
/// [`MAX_STALL`]. The receiver must not run on the runtime's worker thread.
///
/// Killing the process would not do: a thread that waits for a hung disk keeps the socket open.
pub(crate) fn disconnect_on_stall(
    mut events: mpsc::Receiver<LinkEvent>,
) -> mpsc::Receiver<LinkEvent> {
    let (sender, relayed) = mpsc::channel(events.max_capacity());
    tokio::spawn(async move {
        let mut partial_since = None;
        while let Some(event) = events.recv().await {
            let is_stalled = if matches!(event, LinkEvent::Receiving { .. }) {
                partial_since.get_or_insert_with(Instant::now).elapsed() > MAX_STALL
            } else {
                partial_since = None;
                sender.send_timeout(event, MAX_STALL).await.is_err()
            };
            if is_stalled {
                break;
            }
        }
    });
    relayed
}

impl VotingMembers {
    /// Describes the failures whose cost to an Apache ZooKeeper leader this process cannot limit.
    pub fn unenforced_limits(&self) -> Vec<String> {
        let has_tls = self.credentials.tls.is_some();
        let (when, remedy) = if has_tls {
            (
                "while it is connected with quorum TLS",
                ". From ZooKeeper 3.8, leader.closeSocketAsync=true on the members limits this \
                 risk to the snapshot transfer",
            )
        } else {
            ("during the snapshot transfer", "")
        };
        let describe = |failure: &str, end: &str| {
            format!(
                "if this command is {failure} {when}, an Apache ZooKeeper leader queues all writes \
                 on its heap until {end}, and can run out of memory{remedy}"
            )
        };
        let (platform, mut limits) = (ox_platform::current(), Vec::new());
        if platform.start_kill_timer(MAX_STALL).is_err() {
            limits.push(describe("frozen or suspended", "it resumes"));
        } else if platform.has_unkillable_freezer() {
            limits.push(describe("paused by the cgroup v1 freezer", "it resumes"));
        }
        let mut addresses = self.members.iter().flat_map(|(_, addresses)| addresses);
        if !addresses.all(|address| is_loopback(&address.host)) {
            limits.push(describe(
                "cut off by a network or host failure",
                "its TCP timeout (about 15 minutes)",
            ));
        }
        limits
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use ox_proto::Endpoint;
    use ox_zab_net::LinkId;
    use tokio::time::sleep;

    use super::*;

    const PARTIAL: LinkEvent = LinkEvent::Receiving { link: LinkId(1) };
    const COMPLETE: LinkEvent = LinkEvent::Packets {
        link: LinkId(1),
        packets: Vec::new(),
    };
    const BRIEF: Duration = Duration::from_secs(29);

    #[tokio::test(start_paused = true)]
    async fn only_a_blocked_receiver_is_disconnected() {
        let (link, events) = mpsc::channel(1);
        let mut relayed = disconnect_on_stall(events);
        sleep(10 * MAX_STALL).await;
        let leader = tokio::spawn(async move { while link.send(COMPLETE).await.is_ok() {} });
        for _ in 0..10 {
            sleep(BRIEF).await;
            relayed.recv().await.unwrap();
        }
        assert!(!leader.is_finished());
        sleep(2 * BRIEF).await;
        assert!(leader.is_finished());
    }

    #[tokio::test(start_paused = true)]
    async fn each_packet_has_its_own_deadline() {
        let (link, events) = mpsc::channel(16);
        let _relayed = disconnect_on_stall(events);
        for event in [PARTIAL, PARTIAL, COMPLETE, PARTIAL, PARTIAL, PARTIAL] {
            link.send(event).await.unwrap();
            sleep(BRIEF).await;
        }
        assert!(link.is_closed());
    }

    #[test]
    fn network_failures_are_announced_for_remote_voters() {
        for (host, is_remote) in [("127.0.0.2", false), ("[::1]", false), ("zk2", true)] {
            let members = format!("server.1=localhost:1:2\nserver.2={host}:3:4");
            let voters = VotingMembers::from_server(&members, &Endpoint::new("localhost", 5));
            let limits = voters.unwrap().unenforced_limits().concat();
            assert_eq!(limits.contains("cut off"), is_remote, "{host}: {limits}");
        }
    }
}
