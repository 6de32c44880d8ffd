//! Connects to an ensemble's leader as an observer that is not a member.
//!
//! Only the leader responds on its quorum port, so all voters are tried concurrently. Invariants: the
//! only packets sent are the handshake, the ACK of NEWLEADER and pings without sessions. The server
//! ID is random and negative, so it collides neither with members nor with another such observer.
//! It has no accepted epoch and its ACKEPOCH is empty, so it cannot influence an election. Source:
//! quorum.md 4, 6.3, 6.4 and 14.10.

mod members;
mod watchdog;

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use ox_net::AddressFamilies;
use ox_proto::{LearnerInfo, PacketType, QuorumPacket, ServerId, TxnRecord, Zxid};
use ox_toolkit::restore::{IncomingSnapshot, RebuiltState};
use ox_txnlog::CallerError;
use ox_zab_net::{BoxError, LearnerTransport, LinkEvent, LinkSettings, QuorumLink, SnapshotSink};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

pub(crate) use members::{VotingMembers, read_membership};
use watchdog::FreezeWatchdog;

/// The timeout for reads from the leader, which may be busy synchronizing other learners.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout for connecting to a member.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for LEADERINFO after connecting. The timeout is needed because a member that
/// expects TLS never responds to a plaintext handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// What the leader sends after the handshake.
pub(crate) enum LeaderEvent {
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

pub(crate) struct LeaderConnection {
    /// The leader's ID and address.
    pub(crate) name: String,
    pub(crate) epoch: u32,
    link: QuorumLink,
    transport: LearnerTransport<LinkEvent>,
    incoming: mpsc::Receiver<LinkEvent>,
    /// Packets that have been received but not handled.
    packets: VecDeque<QuorumPacket>,
    /// Proposals that are not yet committed.
    proposed: VecDeque<(TxnRecord, usize)>,
    is_up_to_date: bool,
    /// Present while the leader may be sending a snapshot.
    watchdog: Option<FreezeWatchdog>,
}

impl LeaderConnection {
    /// Finds the leader among `voters`, and requests the transactions after `after`, or the entire
    /// state if that is zero.
    pub(crate) async fn open(voters: &VotingMembers, after: Zxid) -> Result<Self, CallerError> {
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
            let sink = Box::new(LeaderSnapshotSink::default());
            let link = transport.connect_to_leader(addresses.clone(), sink);
            (link.id(), (link, name.clone()))
        });
        let mut links: BTreeMap<_, _> = links.collect();
        let (mut refusals, deadline) = (Vec::new(), Instant::now() + HANDSHAKE_TIMEOUT);
        while !links.is_empty()
            && let Ok(Some(event)) = timeout_at(deadline, incoming.recv()).await
        {
            match event {
                LinkEvent::Connected { link, .. } => {
                    let info = LearnerInfo {
                        server: ServerId(-i64::from(rand::random::<u32>()) - 1_000_000),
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
                    let name = links.remove(&link).map(|(_, name)| name);
                    refusals.extend(name.map(|name| format!("{name}: {reason}")));
                }
                LinkEvent::Packets { link, packets } => {
                    if let Some(info) = packets
                        .iter()
                        .find(|it| it.r#type == PacketType::LeaderInfo)
                        && let Some((link, name)) = links.remove(&link)
                    {
                        let watchdog = Some(FreezeWatchdog::start()?);
                        let no_epoch = (-1_i32).to_be_bytes();
                        send(&link, PacketType::AckEpoch, after, Some(&no_epoch));
                        return Ok(Self {
                            name,
                            epoch: info.zxid.epoch(),
                            link,
                            transport,
                            incoming,
                            packets: VecDeque::new(),
                            proposed: VecDeque::new(),
                            is_up_to_date: false,
                            watchdog,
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
        Err(format!(
            "no member responded as leader on its quorum port ({}). There may be no leader, the \
             ports may be unreachable from this host, or they may require TLS or SASL; in the \
             last case, pass a member's zoo.cfg instead of HOST:PORT",
            refusals.join("; ")
        )
        .into())
    }

    /// Waits for the next event. This is cancel safe.
    pub(crate) async fn next(&mut self) -> Result<LeaderEvent, CallerError> {
        loop {
            if let Some(event) = self.try_next()? {
                return Ok(event);
            }
            let received = self.incoming.recv().await;
            let received = received.ok_or("all quorum connections closed")?;
            if let Some(event) = self.on_link_event(received)? {
                return Ok(event);
            }
        }
    }

    /// Returns the next event if it has already arrived.
    pub(crate) fn try_next(&mut self) -> Result<Option<LeaderEvent>, CallerError> {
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

    pub(crate) fn acknowledge_new_leader(&self) {
        send(&self.link, PacketType::Ack, Zxid::new(self.epoch, 0), None);
    }

    /// Answers a ping, without touching any session.
    pub(crate) fn answer_ping(&self, zxid: Zxid) {
        send(&self.link, PacketType::Ping, zxid, Some(&[]));
    }

    pub(crate) async fn close(self) {
        drop((self.link, self.incoming));
        self.transport.shutdown().await;
    }

    fn on_link_event(&mut self, event: LinkEvent) -> Result<Option<LeaderEvent>, CallerError> {
        let own = self.link.id();
        match event {
            LinkEvent::Packets { link, packets } if link == own => self.packets.extend(packets),
            LinkEvent::Snapshot { link, zxid, sink } if link == own => {
                self.watchdog = None;
                let sink: Box<dyn Any> = sink;
                let sink = sink
                    .downcast::<LeaderSnapshotSink>()
                    .map_err(|_| "unexpected snapshot sink type")?;
                return Ok(Some(LeaderEvent::Snapshot(Box::new(sink.0.finish(zxid)?))));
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
            self.watchdog = None;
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
struct LeaderSnapshotSink(IncomingSnapshot);

impl SnapshotSink for LeaderSnapshotSink {
    fn feed(&mut self, window: &[u8]) -> Result<(usize, bool), BoxError> {
        self.0.feed_bytes(window)
    }
}
