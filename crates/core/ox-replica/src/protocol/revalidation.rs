//! The data of REVALIDATE packets.
//!
//! A learner appends a byte to its request to offer that it waits for the session's uncommitted
//! transactions itself. A leader that accepts appends the last of their zxids to its response. Apache
//! ZooKeeper ignores both, and relays them as an observer master.

use ox_jute::{Decoder, Jute as _};
use ox_proto::{PacketType, QuorumPacket, SessionId, Zxid};

/// A learner's request to resume a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RevalidationRequest {
    pub(crate) session: SessionId,
    pub(crate) timeout_ms: i32,
    /// Whether the learner understands [`Verdict::awaits`].
    pub(crate) can_wait: bool,
}

impl RevalidationRequest {
    pub(crate) fn decode(data: &[u8]) -> Option<Self> {
        let mut input = Decoder::new(data);
        Some(Self {
            session: SessionId(input.read_long().ok()?),
            timeout_ms: input.read_int().ok()?,
            can_wait: input.read_bool().unwrap_or(false),
        })
    }

    pub(crate) fn to_packet(self) -> QuorumPacket {
        let mut data = Vec::with_capacity(13);
        self.session.encode(&mut data);
        self.timeout_ms.encode(&mut data);
        data.extend(self.can_wait.then_some(1));
        QuorumPacket::with_data(PacketType::Revalidate, QuorumPacket::NO_ZXID, data)
    }
}

/// The leader's decision on a reconnection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) session: SessionId,
    pub(crate) is_valid: bool,
    /// The transaction that must be applied before the client's requests run, or before the client is
    /// told that its session has expired.
    pub(crate) awaits: Option<Zxid>,
}

impl Verdict {
    pub(crate) fn decode(data: &[u8]) -> Option<Self> {
        let mut input = Decoder::new(data);
        Some(Self {
            session: SessionId(input.read_long().ok()?),
            is_valid: input.read_bool().ok()?,
            awaits: input.read_long().ok().map(Zxid),
        })
    }

    pub(crate) fn to_packet(self) -> QuorumPacket {
        let mut data = Vec::with_capacity(17);
        self.session.encode(&mut data);
        data.push(self.is_valid.into());
        data.extend(
            self.awaits
                .into_iter()
                .flat_map(|zxid| zxid.0.to_be_bytes()),
        );
        QuorumPacket::with_data(PacketType::Revalidate, QuorumPacket::NO_ZXID, data)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extensions_follow_the_standard_fields_and_are_optional() {
        let session = SessionId(7);
        let request = |can_wait| RevalidationRequest {
            session,
            timeout_ms: 4000,
            can_wait,
        };
        let data = request(true).to_packet().data.unwrap();
        assert_eq!(RevalidationRequest::decode(&data), Some(request(true)));
        assert_eq!(
            RevalidationRequest::decode(&data[..12]),
            Some(request(false))
        );
        assert_eq!(RevalidationRequest::decode(&data[..11]), None);

        let verdict = |awaits| Verdict {
            session,
            is_valid: true,
            awaits,
        };
        let data = verdict(Some(Zxid(9))).to_packet().data.unwrap();
        assert_eq!(Verdict::decode(&data), Some(verdict(Some(Zxid(9)))));
        assert_eq!(Verdict::decode(&data[..9]), Some(verdict(None)));
        assert_eq!(
            verdict(None).to_packet(),
            ox_zab::revalidation_response(session, true)
        );
    }
}
