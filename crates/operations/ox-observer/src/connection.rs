//! Connects to an ensemble's leader as an observer that is not a member.
//!
//! Only the leader responds on its quorum port, so all voters are tried concurrently. Invariants: the
//! only packets sent are the handshake, the ACK of NEWLEADER and pings without sessions. The server
//! ID is negative, so it does not collide with a member's. It has no accepted epoch and its ACKEPOCH
//! is empty, so it cannot influence an election. Source: quorum.md 4, 6.3, 6.4 and 14.10.

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use indicatif::HumanBytes;
use ox_net::AddressFamilies;
use ox_proto::{LearnerInfo, PacketType, QuorumPacket, ServerId, TxnRecord, Zxid};
use ox_toolkit::state::{IncomingSnapshot, RebuiltState};
use ox_txnlog::CallerError;
use ox_zab_net::{
    BoxError, CloseReason, LearnerTransport, LinkEvent, LinkSettings, QuorumLink, SnapshotSink,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use crate::limits::{MAX_STALL, disconnect_on_stall, snapshot_time_limit};
use crate::members::VotingMembers;
use crate::watchdog::FreezeWatchdog;

/// The timeout for reads from the leader, which may be busy synchronizing other learners.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout for connecting to a member.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for LEADERINFO after connecting. The timeout is needed because a member that
/// expects TLS never responds to a plaintext handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The same with TLS, whose first handshake is slow in a busy JVM.
const TLS_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// The server ID that all backups share.
pub const BACKUP_ID: ServerId = ServerId(-999_998);

/// The server ID that all shadows share.
pub(crate) const SHADOW_ID: ServerId = ServerId(-999_999);

/// What the leader sends after the handshake.
pub enum LeaderEvent {
    /// The transactions after the requested zxid follow.
    Diff,
    /// The leader's log ends at this zxid, which is before the requested one.
    Trunc(Zxid),
    SnapshotStarted,
    /// The fuzzy snapshot has been loaded.
    Snapshot(Box<RebuiltState>),
    /// A committed transaction, and its size in bytes.
    Committed(TxnRecord, usize),
    /// The leader awaits [`LeaderConnection::acknowledge_new_leader`].
    NewLeader,
    /// A ping after UPTODATE. The first one follows all transactions that a fuzzy snapshot may
    /// include: Apache ZooKeeper sends them before NEWLEADER, and Oxkeeper after UPTODATE.
    Ping(Zxid),
}

/// A connection to the leader's quorum port.
///
/// To protect an Apache ZooKeeper leader, it kills this process if the process is frozen while
/// that leader cannot drop it.
pub struct LeaderConnection {
    /// The leader's ID and address.
    pub name: String,
    pub epoch: u32,
    link: QuorumLink,
    transport: LearnerTransport<LinkEvent>,
    incoming: mpsc::Receiver<LinkEvent>,
    /// Packets that have been received but not handled.
    packets: VecDeque<QuorumPacket>,
    /// Proposals that are not yet committed.
    proposed: VecDeque<(TxnRecord, usize)>,
    is_up_to_date: bool,
    is_oxkeeper: bool,
    has_tls: bool,
    /// Present while the leader would not drop a frozen learner.
    watchdog: Option<FreezeWatchdog>,
}

/// The error of [`LeaderConnection::open`] if no voter accepts an observer.
#[derive(Debug)]
pub struct NoLeaderError {
    refusals: Vec<String>,
    has_rejection: bool,
}

impl NoLeaderError {
    /// Returns whether a connection failed because TLS or SASL credentials were rejected.
    pub fn has_rejected_credentials(&self) -> bool {
        self.has_rejection
    }
}

impl fmt::Display for NoLeaderError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "no member responded as leader on its quorum port ({}). There may be no leader, the \
             ports may be unreachable from this host, or they may require TLS or SASL; in the \
             last case, pass a member's zoo.cfg, and check the key stores and JAAS file that it uses",
            self.refusals.join("; ")
        )
    }
}

impl std::error::Error for NoLeaderError {}

impl LeaderConnection {
    /// Finds the leader among `voters`, and requests the transactions after `after`, or the entire
    /// state if that is zero.
    ///
    /// Apache ZooKeeper keeps metrics for each ID until it restarts, and accepts several learners
    /// with one ID, so it gets `shared_id`. Oxkeeper closes the other connections of an ID at
    /// ACKEPOCH, so it gets a random one.
    pub async fn open(
        voters: &VotingMembers,
        shared_id: ServerId,
        after: Zxid,
    ) -> Result<Self, CallerError> {
        let mut leader = Self::register(voters, shared_id, true).await?;
        if leader.is_oxkeeper {
            let mut voters = voters.clone();
            voters.members.retain(|(name, _)| *name == leader.name);
            leader.close().await;
            let id = ServerId(-i64::from(rand::random::<u32>()) - 1_000_000);
            leader = Self::register(&voters, id, false).await?;
        }
        if !leader.is_oxkeeper {
            leader.watchdog = Some(FreezeWatchdog::start()?);
            leader.incoming = disconnect_on_stall(leader.incoming);
        }
        let no_epoch = (-1_i32).to_be_bytes();
        send(&leader.link, PacketType::AckEpoch, after, Some(&no_epoch));
        Ok(leader)
    }

    /// Sends OBSERVERINFO to all `voters`, and keeps the connection that answers with LEADERINFO.
    /// The leader queues nothing for it yet.
    async fn register(
        voters: &VotingMembers,
        id: ServerId,
        limits_snapshot_time: bool,
    ) -> Result<Self, CallerError> {
        let settings = LinkSettings {
            // This observer sends only handshake packets and pings.
            max_queued_bytes: 1 << 20,
            read_timeout: READ_TIMEOUT,
            max_length: TxnRecord::MAX_LEN,
            families: AddressFamilies::Both,
            connect_budget: CONNECT_TIMEOUT,
            connect_pause: Duration::from_millis(100),
            sasl: voters.credentials.sasl.clone(),
            tls: voters.credentials.tls.clone(),
        };
        let (events, mut incoming) = mpsc::channel::<LinkEvent>(16);
        let transport = LearnerTransport::new(settings, events);
        let links = voters.members.iter().map(|(name, addresses)| {
            let sink = Box::new(LeaderSnapshotSink {
                started: limits_snapshot_time.then(Instant::now),
                timeout: voters.snapshot_timeout,
                ..LeaderSnapshotSink::default()
            });
            let link = transport.connect_to_leader(addresses.clone(), sink);
            (link.id(), (link, name.clone()))
        });
        let mut links: BTreeMap<_, _> = links.collect();
        let has_tls = voters.credentials.tls.is_some();
        let timeout = if has_tls {
            TLS_HANDSHAKE_TIMEOUT
        } else {
            HANDSHAKE_TIMEOUT
        };
        let (mut refusals, deadline) = (Vec::new(), Instant::now() + timeout);
        let mut has_rejection = false;
        while !links.is_empty()
            && let Ok(Some(event)) = timeout_at(deadline, incoming.recv()).await
        {
            match event {
                LinkEvent::Connected { link, .. } => {
                    let info = LearnerInfo {
                        server: id,
                        protocol_version: LearnerInfo::PROTOCOL_VERSION,
                        config_version: 0,
                    };
                    if let Some((link, _)) = links.get(&link) {
                        send(
                            link,
                            PacketType::ObserverInfo,
                            Zxid::ZERO,
                            Some(&info.to_bytes()),
                        );
                    }
                }
                LinkEvent::Closed { link, reason } => {
                    if let CloseReason::Unreachable(error) | CloseReason::Broken(error) = &reason {
                        has_rejection |= ox_zab_net::is_credential_rejection(error);
                    }
                    let name = links.remove(&link).map(|(_, name)| name);
                    refusals.extend(name.map(|name| format!("{name}: {reason}")));
                }
                LinkEvent::Packets { link, packets } => {
                    if let Some(info) = packets
                        .iter()
                        .find(|it| it.r#type == PacketType::LeaderInfo)
                        && let Some((link, name)) = links.remove(&link)
                    {
                        // Apache ZooKeeper sends only its protocol version.
                        let data = info.data.as_deref().unwrap_or_default();
                        return Ok(Self {
                            name,
                            epoch: info.zxid.epoch(),
                            link,
                            transport,
                            incoming,
                            packets: VecDeque::new(),
                            proposed: VecDeque::new(),
                            is_up_to_date: false,
                            is_oxkeeper: data.get(4..6) == Some(b"OX"),
                            has_tls,
                            watchdog: None,
                        });
                    }
                }
                _ => {}
            }
        }
        refusals.extend(
            links
                .values()
                .map(|(_, name)| format!("{name}: no response")),
        );
        Err(NoLeaderError {
            refusals,
            has_rejection,
        }
        .into())
    }

    /// Returns whether the leader runs Oxkeeper, which limits what it queues for this connection.
    pub fn is_oxkeeper(&self) -> bool {
        self.is_oxkeeper
    }

    /// Waits for the next event. This is cancel safe.
    pub async fn next(&mut self) -> Result<LeaderEvent, CallerError> {
        loop {
            if let Some(event) = self.try_next()? {
                return Ok(event);
            }
            let received = self.incoming.recv().await;
            let received = received.ok_or_else(|| {
                format!(
                    "disconnected from {} to protect it, after {} s without progress; check this \
                     host's disk and network, and that the command's output is being read",
                    self.name,
                    MAX_STALL.as_secs()
                )
            })?;
            if let Some(event) = self.on_link_event(received)? {
                return Ok(event);
            }
        }
    }

    /// Returns the next event if it has already arrived.
    pub fn try_next(&mut self) -> Result<Option<LeaderEvent>, CallerError> {
        loop {
            let event = match self.packets.pop_front() {
                Some(packet) => self.on_packet(&packet)?,
                None => match self.incoming.try_recv() {
                    Ok(received) => self.on_link_event(received)?,
                    Err(_) => return Ok(None),
                },
            };
            if event.is_some() {
                return Ok(event);
            }
        }
    }

    pub fn acknowledge_new_leader(&self) {
        send(&self.link, PacketType::Ack, Zxid::new(self.epoch, 0), None);
    }

    /// Answers a ping, without touching any session.
    pub(crate) fn answer_ping(&self, zxid: Zxid) {
        send(&self.link, PacketType::Ping, zxid, Some(&[]));
    }

    pub async fn close(self) {
        drop((self.link, self.incoming));
        self.transport.shutdown().await;
    }

    /// Handles the end of the snapshot, if any. From now on, a leader without TLS drops a frozen
    /// learner by itself, and the shadow can reconnect when it resumes.
    fn on_sender_started(&mut self) {
        if !self.has_tls {
            self.watchdog = None;
        }
    }

    fn on_link_event(&mut self, event: LinkEvent) -> Result<Option<LeaderEvent>, CallerError> {
        let own = self.link.id();
        match event {
            LinkEvent::Packets { link, packets } if link == own => self.packets.extend(packets),
            LinkEvent::Snapshot { link, zxid, sink } if link == own => {
                self.on_sender_started();
                let sink: Box<dyn Any> = sink;
                let sink = sink
                    .downcast::<LeaderSnapshotSink>()
                    .map_err(|_| "unexpected snapshot sink type")?;
                return Ok(Some(LeaderEvent::Snapshot(Box::new(
                    sink.snapshot.finish(zxid)?,
                ))));
            }
            LinkEvent::Closed {
                link,
                reason: reason @ CloseReason::Snapshot(_),
            } if link == own => {
                return Err(format!("disconnected from {}: {reason}", self.name).into());
            }
            LinkEvent::Closed { link, reason } if link == own => {
                return Err(format!(
                    "lost the connection to {}: {reason}. It may no longer be the leader, or may \
                     be synchronizing too many learners",
                    self.name
                )
                .into());
            }
            _ => {}
        }
        Ok(None)
    }

    fn on_packet(&mut self, packet: &QuorumPacket) -> Result<Option<LeaderEvent>, CallerError> {
        let data = packet.data.as_deref().unwrap_or_default();
        let committed = |(record, length)| Some(LeaderEvent::Committed(record, length));
        if matches!(packet.r#type, PacketType::Diff | PacketType::Trunc) {
            self.on_sender_started();
        }
        Ok(match packet.r#type {
            PacketType::Diff => Some(LeaderEvent::Diff),
            PacketType::Trunc => Some(LeaderEvent::Trunc(packet.zxid)),
            PacketType::Snap => Some(LeaderEvent::SnapshotStarted),
            PacketType::Proposal => {
                self.proposed.push_back(decode(data)?);
                None
            }
            PacketType::Commit | PacketType::CommitAndActivate => {
                let proposed = self.proposed.pop_front();
                let proposed = proposed.filter(|(record, _)| record.header.zxid == packet.zxid);
                committed(
                    proposed.ok_or("the leader committed a transaction that it did not propose")?,
                )
            }
            PacketType::Inform => committed(decode(data)?),
            PacketType::InformAndActivate => {
                // The record is preceded by the ID of the next leader.
                committed(decode(
                    data.get(8..).ok_or("the leader sent a truncated packet")?,
                )?)
            }
            PacketType::NewLeader => Some(LeaderEvent::NewLeader),
            PacketType::UpToDate => {
                self.is_up_to_date = true;
                None
            }
            PacketType::Ping if self.is_up_to_date => Some(LeaderEvent::Ping(packet.zxid)),
            _ => None,
        })
    }
}

fn send(link: &QuorumLink, r#type: PacketType, zxid: Zxid, data: Option<&[u8]>) {
    link.send_packet_parts(r#type, zxid, data);
    link.flush();
}

fn decode(data: &[u8]) -> Result<(TxnRecord, usize), CallerError> {
    match TxnRecord::decode(data, TxnRecord::MAX_LEN) {
        Ok(record) => Ok((record, data.len())),
        Err(error) => Err(format!("the leader sent a malformed transaction: {error}").into()),
    }
}

/// Loads the leader's snapshot as it arrives.
#[derive(Default)]
struct LeaderSnapshotSink {
    snapshot: IncomingSnapshot,
    /// When the connection was opened, if the transfer has a time limit.
    started: Option<Instant>,
    timeout: Duration,
    bytes: u64,
}

impl SnapshotSink for LeaderSnapshotSink {
    fn feed(&mut self, window: &[u8]) -> Result<(usize, bool), BoxError> {
        let (consumed, is_complete) = self.snapshot.feed_bytes(window)?;
        self.bytes += consumed as u64;
        let elapsed = self
            .started
            .map_or(Duration::ZERO, |started| started.elapsed());
        if !is_complete && elapsed > snapshot_time_limit(self.bytes).max(self.timeout) {
            return Err(format!(
                "only {} arrived in {} s, and the leader queues all writes meanwhile. Run this \
                 command closer to the ensemble, or back up a member's dataDir. If the leader's heap \
                 can hold those writes, a backup can take longer with --snapshot-timeout",
                HumanBytes(self.bytes),
                elapsed.as_secs()
            )
            .into());
        }
        Ok((consumed, is_complete))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds a session table at the given rate for 150 s. Returns the second at which that fails.
    async fn feed_sessions(
        bytes_per_second: usize,
        received: u64,
        timeout_seconds: u64,
    ) -> Option<u32> {
        let mut sink = LeaderSnapshotSink {
            started: Some(Instant::now()),
            bytes: received,
            timeout: Duration::from_secs(timeout_seconds),
            ..LeaderSnapshotSink::default()
        };
        sink.feed(&i32::MAX.to_be_bytes()).unwrap();
        for second in 1..=150 {
            tokio::time::advance(Duration::from_secs(1)).await;
            if sink.feed(&vec![1; bytes_per_second]).is_err() {
                return Some(second);
            }
        }
        None
    }

    #[tokio::test(start_paused = true)]
    async fn snapshot_time_limit_grows_with_the_size() {
        assert_eq!(feed_sessions(12, 0, 0).await, Some(121));
        assert_eq!(feed_sessions(12_000, 0, 0).await, Some(122));
        assert_eq!(feed_sessions(12, 100 << 20, 0).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn snapshot_timeout_only_raises_the_limit() {
        assert_eq!(feed_sessions(12, 0, 140).await, Some(141));
        assert_eq!(feed_sessions(12, 0, 10).await, Some(121));
    }
}
