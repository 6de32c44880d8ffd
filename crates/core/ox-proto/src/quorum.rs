//! Server-to-server messages: quorum packets and election notifications.
//!
//! Invariant: allocations are never sized by a length that a peer supplies. Source:
//! `zookeeper.jute` (`QuorumPacket`, `LearnerInfo`), `Leader.java`, `FastLeaderElection.java`,
//! `QuorumCnxManager.java`; quorum.md 2.2, 3.1 and 4.

use std::sync::Arc;

use bytes::Bytes;
use ox_jute::{DecodeError, Decoder, Jute};

use crate::{DataStatus, Id, ServerId, Zxid};

macro_rules! packet_types {
    ($($(#[$meta:meta])* $name:ident = $code:literal,)*) => {
        /// The type of a [`QuorumPacket`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum PacketType {
            $($(#[$meta])* $name,)*
            /// An unknown type. Receivers ignore the packet.
            Unknown(i32),
        }

        impl PacketType {
            pub fn from_code(code: i32) -> Self {
                match code {
                    $($code => Self::$name,)*
                    other => Self::Unknown(other),
                }
            }

            /// Returns the numeric packet type used on the wire.
            pub fn code(self) -> i32 {
                match self {
                    $(Self::$name => $code,)*
                    Self::Unknown(code) => code,
                }
            }
        }
    };
}

packet_types! {
    /// A client request that a learner forwards to the leader.
    Request = 1,
    /// A transaction to be logged and acknowledged.
    Proposal = 2,
    /// The sender has durably stored the proposal or NEWLEADER.
    Ack = 3,
    /// A quorum has acknowledged the proposal, so it can be applied.
    Commit = 4,
    /// A heartbeat, sent every half tick. The learner's reply lists its active sessions.
    Ping = 5,
    /// A request to validate a reconnecting session, or the response to one.
    Revalidate = 6,
    /// Tells the learner that its oldest pending sync request has completed.
    Sync = 7,
    /// A committed transaction, for observers.
    Inform = 8,
    /// A commit that activates a new configuration.
    CommitAndActivate = 9,
    /// Marks the end of synchronization and carries the leader's latest configuration.
    NewLeader = 10,
    /// The first packet from a follower.
    FollowerInfo = 11,
    /// The learner may serve clients.
    UpToDate = 12,
    /// Starts a DIFF synchronization: the transactions that the learner is missing follow as
    /// proposals and commits.
    Diff = 13,
    /// The learner must truncate its log after this zxid.
    Trunc = 14,
    /// A snapshot follows as a raw stream.
    Snap = 15,
    /// The first packet from an observer.
    ObserverInfo = 16,
    /// Carries the new epoch that the leader proposes.
    LeaderInfo = 17,
    /// The learner has accepted the new epoch.
    AckEpoch = 18,
    /// An INFORM that activates a new configuration.
    InformAndActivate = 19,
}

/// A packet on the quorum port. Packets have no additional framing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct QuorumPacket {
    pub r#type: PacketType,
    /// The packet's zxid. Its meaning depends on the packet type, but the upper half is always the
    /// epoch.
    pub zxid: Zxid,
    /// The payload. Null and empty are different on the wire.
    pub data: Option<Bytes>,
    /// The identities of the client that sent a forwarded request. Null in all other packets.
    pub authinfo: Option<Arc<[Id]>>,
}

impl QuorumPacket {
    /// The zxid value sent in packets that do not refer to a transaction.
    pub const NO_ZXID: Zxid = Zxid(-1);

    /// The maximum number of client identities that are decoded from a packet. A request forwarded
    /// by an Apache ZooKeeper server may have more. The extra identities are ignored, which may
    /// cause the request to fail an ACL check. The packet is not rejected, because rejecting it
    /// would disconnect the forwarding server from its leader.
    pub const MAX_IDENTITIES: usize = 1024;

    pub fn without_data(r#type: PacketType, zxid: Zxid) -> Self {
        Self {
            r#type,
            zxid,
            data: None,
            authinfo: None,
        }
    }

    pub fn with_data(r#type: PacketType, zxid: Zxid, data: impl Into<Bytes>) -> Self {
        Self {
            data: Some(data.into()),
            ..Self::without_data(r#type, zxid)
        }
    }

    /// Encodes a packet without identities directly from a data slice.
    pub fn write(r#type: PacketType, zxid: Zxid, data: Option<&[u8]>, out: &mut Vec<u8>) {
        Self::write_without_identities(r#type, zxid, data, out);
        (-1_i32).encode(out);
    }

    /// Encodes all fields but the last.
    #[inline]
    fn write_without_identities(
        r#type: PacketType,
        zxid: Zxid,
        data: Option<&[u8]>,
        out: &mut Vec<u8>,
    ) {
        let length = data.map_or(Ok(-1), |data| i32::try_from(data.len()));
        let mut header = [0; 16];
        r#type.code().store(&mut header[..4]);
        zxid.0.store(&mut header[4..12]);
        (length.expect("a packet's data fits a jute buffer")).store(&mut header[12..]);
        out.extend_from_slice(&header);
        if let Some(data) = data {
            out.extend_from_slice(data);
        }
    }

    /// Parses the packet at the start of `bytes`. Returns the packet and its length, or `None` if
    /// it is incomplete. `limit` applies separately to the size of the data and to the size of the
    /// client identities, so a caller never needs to buffer more than three times `limit` bytes.
    ///
    /// # Errors
    /// Fails if a length exceeds `limit` or is below -1.
    pub fn parse(bytes: &[u8], limit: usize) -> Result<Option<(Self, usize)>, DecodeError> {
        let Some((_, length)) = Self::peek_type_and_length(bytes, limit)? else {
            return Ok(None);
        };
        let mut input = Decoder::new(&bytes[..length]).with_limit(limit);
        Ok(Some((Self::decode(&mut input)?, length)))
    }

    /// Returns the type and length of the packet at the front of `bytes` without decoding it, so
    /// that nothing is allocated for an incomplete packet. `limit` is as in [`Self::parse`].
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::parse`].
    #[inline]
    pub fn peek_type_and_length(
        bytes: &[u8],
        limit: usize,
    ) -> Result<Option<(PacketType, usize)>, DecodeError> {
        match Self::scan_type_and_length(bytes, limit) {
            Ok(measured) => Ok(Some(measured)),
            Err(DecodeError::End) => Ok(None),
            Err(error) => Err(error),
        }
    }

    #[inline]
    fn scan_type_and_length(
        bytes: &[u8],
        limit: usize,
    ) -> Result<(PacketType, usize), DecodeError> {
        let mut input = Decoder::new(bytes).with_limit(limit);
        let r#type = PacketType::from_code(input.read_int()?);
        input.read_long()?;
        input.read_slice()?;
        let after_data = input.remaining().len();
        let identities = input.read_int()?;
        for _ in 0..identities {
            input.read_slice()?;
            input.read_slice()?;
            if limit < after_data - input.remaining().len() {
                return Err(DecodeError::Length(identities));
            }
        }
        Ok((r#type, bytes.len() - input.remaining().len()))
    }
}

impl Jute for QuorumPacket {
    const NAME: &'static str = "QuorumPacket";

    fn encode(&self, out: &mut Vec<u8>) {
        Self::write_without_identities(self.r#type, self.zxid, self.data.as_deref(), out);
        match self.authinfo.as_deref() {
            None => (-1_i32).encode(out),
            Some(ids) => {
                i32::try_from(ids.len())
                    .expect("the identity count fits a jute int")
                    .encode(out);
                ids.iter().for_each(|id| id.encode(out));
            }
        }
    }

    #[inline]
    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            r#type: PacketType::from_code(input.read_int()?),
            zxid: Jute::decode(input)?,
            data: input.read_buffer()?,
            authinfo: match input.read_int()? {
                -1 => None,
                count => Some(decode_identities(input, count)?),
            },
        })
    }
}

/// Decodes `count` identities, keeping the first [`QuorumPacket::MAX_IDENTITIES`].
fn decode_identities(input: &mut Decoder<'_>, count: i32) -> Result<Arc<[Id]>, DecodeError> {
    let mut ids = Vec::new();
    for _ in 0..count {
        if ids.len() < QuorumPacket::MAX_IDENTITIES {
            ids.push(Id::decode(input)?);
        } else {
            input.read_slice()?;
            input.read_slice()?;
        }
    }
    Ok(ids.into())
}

/// The payload of FOLLOWERINFO and OBSERVERINFO.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LearnerInfo {
    pub server: ServerId,
    /// The learner's protocol version: [`LearnerInfo::PROTOCOL_VERSION`] since ZooKeeper 3.4, and 1 in
    /// older releases.
    pub protocol_version: i32,
    /// The version of the learner's committed configuration.
    pub config_version: i64,
}

impl LearnerInfo {
    /// The quorum protocol version used since ZooKeeper 3.4, which added the LEADERINFO and
    /// ACKEPOCH packets.
    pub const PROTOCOL_VERSION: i32 = 0x10000;

    /// Parses the payload. Older learners send fewer fields.
    ///
    /// # Errors
    /// Fails if the payload is shorter than a server ID.
    pub fn parse(data: &[u8]) -> Result<Self, DecodeError> {
        let mut input = Decoder::new(data);
        Ok(Self {
            server: ServerId(input.read_long()?),
            protocol_version: input.read_int().unwrap_or(1),
            config_version: input.read_long().unwrap_or(0),
        })
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(20);
        self.server.0.encode(&mut out);
        self.protocol_version.encode(&mut out);
        self.config_version.encode(&mut out);
        out
    }
}

/// The state of the sender of a [`Notification`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PeerState {
    Looking,
    Following,
    Leading,
    Observing,
}

impl PeerState {
    /// Returns the peer state for a numeric wire code, or `None` if the code is unknown.
    pub fn from_code(code: i32) -> Option<Self> {
        [
            Self::Looking,
            Self::Following,
            Self::Leading,
            Self::Observing,
        ]
        .into_iter()
        .find(|state| state.code() == code)
    }

    /// Returns the numeric code of this state on the wire.
    pub fn code(self) -> i32 {
        match self {
            Self::Looking => 0,
            Self::Following => 1,
            Self::Leading => 2,
            Self::Observing => 3,
        }
    }
}

/// A leader election vote.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Notification {
    /// The sender's state, or `None` if the wire value is unknown.
    pub state: Option<PeerState>,
    /// The proposed leader, or `i64::MIN` for none.
    pub leader: ServerId,
    /// The last zxid of the proposed leader.
    pub zxid: Zxid,
    /// The election round, which is the value of the sender's logical clock. It is -1 if a
    /// reconfiguration designated the new leader without an election.
    pub election_epoch: i64,
    /// The current epoch of the proposed leader, or `i64::MIN` if there is none.
    pub peer_epoch: i64,
    /// The message format version: 2 since 3.5.
    pub version: i32,
    /// The sender's committed configuration as text. Present since message format version 2.
    pub config: Option<Bytes>,
    /// The status of the sender's stored data. This field is an Oxkeeper extension, appended after
    /// the fields that Apache ZooKeeper reads.
    pub data: Option<DataStatus>,
}

impl Notification {
    /// The format version that this server sends.
    pub const FORMAT_VERSION: i32 = 2;

    /// The maximum size of a notification. A peer that exceeds it is disconnected.
    pub const MAX_LENGTH: usize = 524_288;

    /// The size in bytes of a notification in the oldest format, which was used before ZooKeeper
    /// 3.4.
    const MIN_LENGTH: usize = 28;
    /// The size in bytes of a notification without a configuration. Only longer notifications have
    /// a version field.
    const LENGTH_WITH_PEER_EPOCH: usize = 40;

    /// Parses a notification. Returns `None` if it is too short or has an invalid length field.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        if bytes.len() < Self::MIN_LENGTH {
            return None;
        }
        let mut input = Decoder::new(bytes).with_limit(bytes.len());
        let state = PeerState::from_code(input.read_int().ok()?);
        let leader = ServerId(input.read_long().ok()?);
        let zxid = Zxid(input.read_long().ok()?);
        let election_epoch = input.read_long().ok()?;
        let mut notification = Self {
            state,
            leader,
            zxid,
            election_epoch,
            peer_epoch: i64::from(zxid.epoch()),
            version: 0,
            config: None,
            data: None,
        };
        if bytes.len() > Self::MIN_LENGTH {
            notification.peer_epoch = input.read_long().ok()?;
        }
        if bytes.len() > Self::MIN_LENGTH && bytes.len() != Self::LENGTH_WITH_PEER_EPOCH {
            notification.version = input.read_int().ok()?;
        }
        if notification.version > 1 {
            notification.config = input.read_buffer().ok()?;
            notification.config.as_ref()?;
            notification.data = DataStatus::read(input.remaining());
        }
        Some(notification)
    }

    /// Encodes the notification without its length prefix.
    pub fn to_bytes(&self) -> Vec<u8> {
        let config = self.config.as_deref().unwrap_or_default();
        let mut out = Vec::with_capacity(44 + config.len() + DataStatus::ENCODED_LEN);
        self.state.map_or(-1, PeerState::code).encode(&mut out);
        self.leader.0.encode(&mut out);
        self.zxid.encode(&mut out);
        self.election_epoch.encode(&mut out);
        self.peer_epoch.encode(&mut out);
        self.version.encode(&mut out);
        i32::try_from(config.len())
            .expect("a configuration fits a notification")
            .encode(&mut out);
        out.extend_from_slice(config);
        if let Some(data) = self.data {
            data.write(&mut out);
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_round_trip(hex: &str, packet: &QuorumPacket) {
        let bytes = hex::decode(hex.replace(' ', "")).unwrap();
        assert_eq!(
            QuorumPacket::parse(&bytes, 1000).unwrap(),
            Some((packet.clone(), bytes.len()))
        );
        let mut written = Vec::new();
        packet.encode(&mut written);
        assert_eq!(written, bytes);
        for cut in 0..bytes.len() {
            assert_eq!(QuorumPacket::parse(&bytes[..cut], 1000).unwrap(), None);
        }
    }

    /// Checks that quorum packets match the bytes captured from Apache ZooKeeper in the fixtures
    /// basic/033 and basic/057.
    #[test]
    fn packets_match_apache_captures() {
        let info = LearnerInfo {
            server: ServerId(1),
            protocol_version: LearnerInfo::PROTOCOL_VERSION,
            config_version: 0,
        };
        assert_round_trip(
            "0000000b 0000000000000000 00000014 0000000000000001 00010000 0000000000000000 ffffffff",
            &QuorumPacket::with_data(PacketType::FollowerInfo, Zxid::ZERO, info.to_bytes()),
        );
        assert_round_trip(
            "0000000c ffffffffffffffff ffffffff ffffffff",
            &QuorumPacket::without_data(PacketType::UpToDate, QuorumPacket::NO_ZXID),
        );
        let mut request = QuorumPacket::with_data(
            PacketType::Request,
            QuorumPacket::NO_ZXID,
            Bytes::from_static(&[1, 2]),
        );
        request.authinfo = Some([Id::new("ip", "127.0.0.1")].into());
        assert_round_trip(
            "00000001 ffffffffffffffff 00000002 0102 \
             00000001 000000026970 000000093132372e302e302e31",
            &request,
        );
    }

    #[test]
    fn oversized_length_is_rejected_before_payload_arrives() {
        let bytes = hex::decode("000000020000000100000001000003e9").unwrap();
        assert!(QuorumPacket::parse(&bytes, 1000).is_err());
        assert_eq!(QuorumPacket::parse(&bytes, 1001).unwrap(), None);
    }

    #[test]
    fn identities_are_limited_in_count_and_total_size() {
        let mut packet = QuorumPacket::without_data(PacketType::Request, QuorumPacket::NO_ZXID);
        let encoded = |packet: &QuorumPacket| {
            let mut bytes = Vec::new();
            packet.encode(&mut bytes);
            bytes
        };
        let ids: Vec<_> = (0..1025).map(|n| Id::new("", n.to_string())).collect();
        packet.authinfo = Some(ids.as_slice().into());
        let many = encoded(&packet);
        let (parsed, length) = QuorumPacket::parse(&many, 1 << 20).unwrap().unwrap();
        assert_eq!(length, many.len());
        assert_eq!(parsed.authinfo.as_deref(), Some(&ids[..1024]));
        packet.authinfo = Some(vec![Id::new("ip", "0123456789"); 51].into());
        let long = encoded(&packet);
        assert!(QuorumPacket::parse(&long, 1000).is_err());
        assert_eq!(
            QuorumPacket::parse(&long, 1024).unwrap(),
            Some((packet, long.len()))
        );
    }

    #[test]
    fn learner_info_may_omit_trailing_fields() {
        let whole = LearnerInfo {
            server: ServerId(4),
            protocol_version: LearnerInfo::PROTOCOL_VERSION,
            config_version: 7,
        };
        let bytes = whole.to_bytes();
        assert_eq!(LearnerInfo::parse(&bytes), Ok(whole));
        let old = LearnerInfo::parse(&bytes[..8]).unwrap();
        assert_eq!((old.protocol_version, old.config_version), (1, 0));
        assert!(LearnerInfo::parse(&bytes[..7]).is_err());
    }

    #[test]
    fn notification_format_is_detected_by_length() {
        let whole = Notification {
            state: Some(PeerState::Leading),
            leader: ServerId(3),
            zxid: Zxid::new(2, 9),
            election_epoch: 5,
            peer_epoch: 7,
            version: Notification::FORMAT_VERSION,
            config: Some(Bytes::from_static(b"version=0")),
            data: None,
        };
        let bytes = whole.to_bytes();
        assert_eq!(Notification::parse(&bytes), Some(whole.clone()));
        let parsed = |length: usize| Notification::parse(&bytes[..length]);
        assert_eq!(parsed(27), None);
        let shortest = parsed(28).unwrap();
        assert_eq!((shortest.peer_epoch, shortest.version), (2, 0));
        assert_eq!(parsed(36), None);
        let older = parsed(40).unwrap();
        assert_eq!((older.peer_epoch, older.version), (7, 0));
        assert_eq!(parsed(bytes.len() - 1), None);
        let named = Notification {
            data: Some(DataStatus::default()),
            ..whole.clone()
        };
        let longer = named.to_bytes();
        assert!(longer.starts_with(&bytes));
        assert_eq!(Notification::parse(&longer), Some(named));
        assert_eq!(
            Notification::parse(&longer[..longer.len() - 1]),
            Some(whole)
        );
    }
}
