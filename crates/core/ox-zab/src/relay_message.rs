//! The message with which learners relay each other's session reports (decision 0033).
//!
//! It follows the sender's current vote on the election connection, so Apache ZooKeeper and earlier
//! releases see only a repeated vote. That transport replaces an unsent message, so each one carries
//! both the sender's request and its acknowledgement.

use bytes::Bytes;
use ox_jute::{Decoder, Jute};
use ox_proto::Notification;

const MAGIC: &[u8] = b"OXrl";

/// Identifies a request within an epoch. A member's later requests have greater IDs.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RelayId {
    /// The number of the sender's permit, which changes when it restarts or rejoins.
    pub(crate) permit: u64,
    pub(crate) sequence: u64,
}

/// A request to write a session report to the recipient's connection to the leader.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub(crate) struct RelayRequest {
    pub(crate) id: RelayId,
    /// The version of the configuration whose quorum the sender awaits.
    pub(crate) config_version: i64,
    /// Pairs of session ID and timeout.
    pub(crate) report: Bytes,
}

/// A request to relay a session report, an acknowledgement of one, or both.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub struct RelayMessage {
    pub(crate) epoch: u32,
    /// The recipient's latest request that the sender has relayed.
    pub(crate) relayed: Option<RelayId>,
    pub(crate) request: Option<RelayRequest>,
}

impl RelayMessage {
    /// Returns the message that follows the vote in an election message, if there is a valid one.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let vote_length = Notification::parse(bytes)?.to_bytes().len();
        let rest = bytes.get(vote_length..)?.strip_prefix(MAGIC)?;
        let mut input = Decoder::new(rest).with_limit(rest.len());
        let mut message = Self {
            epoch: input.read_int().ok()?.cast_unsigned(),
            relayed: read_id(&mut input).ok()?,
            request: None,
        };
        if let Some(id) = read_id(&mut input).ok()? {
            message.request = Some(RelayRequest {
                id,
                config_version: input.read_long().ok()?,
                report: input.read_buffer().ok()??,
            });
        }
        Some(message)
    }

    /// Encodes `vote` followed by this message. Returns `None` if a peer would reject its size.
    pub(crate) fn to_bytes(&self, vote: &Notification) -> Option<Bytes> {
        let mut out = vote.to_bytes();
        out.extend(MAGIC);
        out.extend(self.epoch.to_be_bytes());
        write_id(self.relayed, &mut out);
        write_id(self.request.as_ref().map(|request| request.id), &mut out);
        if let Some(request) = &self.request {
            request.config_version.encode(&mut out);
            i32::try_from(request.report.len()).ok()?.encode(&mut out);
            out.extend_from_slice(&request.report);
        }
        (out.len() <= Notification::MAX_LENGTH).then(|| out.into())
    }
}

/// Sequence numbers start at 1, so zeros encode `None`.
fn write_id(id: Option<RelayId>, out: &mut Vec<u8>) {
    for number in id.map_or([0, 0], |id| [id.permit, id.sequence]) {
        out.extend(number.to_be_bytes());
    }
}

fn read_id(input: &mut Decoder<'_>) -> Result<Option<RelayId>, ox_jute::DecodeError> {
    let permit = input.read_long()?.cast_unsigned();
    let sequence = input.read_long()?.cast_unsigned();
    Ok((sequence != 0).then_some(RelayId { permit, sequence }))
}

#[cfg(test)]
mod tests {
    use ox_proto::{DataStatus, PeerState, ServerId, Zxid};

    use super::*;

    #[test]
    fn message_follows_an_unchanged_vote_within_the_size_limit() {
        let vote = Notification {
            state: Some(PeerState::Following),
            leader: ServerId(3),
            zxid: Zxid::new(2, 9),
            election_epoch: 5,
            peer_epoch: 3,
            version: Notification::FORMAT_VERSION,
            config: Some(Bytes::from_static(b"version=0")),
            data: Some(DataStatus::default()),
        };
        let id = |permit, sequence| RelayId { permit, sequence };
        let message = |length| RelayMessage {
            epoch: 3,
            relayed: Some(id(0, 1)),
            request: Some(RelayRequest {
                id: id(7, 2),
                config_version: 4,
                report: vec![1; length].into(),
            }),
        };
        assert_eq!(message(Notification::MAX_LENGTH).to_bytes(&vote), None);
        let bytes = message(24).to_bytes(&vote).unwrap();
        assert_eq!(Notification::parse(&bytes), Some(vote));
        assert_eq!(RelayMessage::parse(&bytes), Some(message(24)));
        for length in 0..bytes.len() {
            assert_eq!(RelayMessage::parse(&bytes[..length]), None);
        }
    }
}
