//! Decodes the proposals and commits that a leader sends.
//!
//! Invariant: a proposal is accepted only if it decodes, follows the previous one, and has a zxid
//! that is valid for this leader. It is logged only at the end of the local log.

use bytes::Bytes;
use ox_proto::{PacketType, QuorumPacket, ServerId, TxnRecord, Zxid};

use crate::context::RoleContext;
use crate::disconnect_reason::{DisconnectReason, unexpected_packet_error};
use crate::output::CoreAction;

/// A commit received from the leader. For a reconfiguration, it also names the designated leader.
#[derive(Clone, Debug, Hash, PartialEq, Eq)]
pub(super) struct CommitNotice {
    pub(super) zxid: Zxid,
    pub(super) designated: Option<ServerId>,
}

impl CommitNotice {
    pub(super) fn without_reconfig(zxid: Zxid) -> Self {
        let designated = None;
        Self { zxid, designated }
    }

    /// Decodes a commit or inform packet. In COMMITANDACTIVATE and INFORMANDACTIVATE, the data
    /// starts with the designated leader's ID.
    #[inline]
    pub(super) fn from_packet(packet: &QuorumPacket) -> Result<Self, DisconnectReason> {
        let zxid = packet.zxid;
        let activates = matches!(
            packet.r#type,
            PacketType::CommitAndActivate | PacketType::InformAndActivate
        );
        let leader = packet.data.as_deref().and_then(<[u8]>::first_chunk::<8>);
        let designated = match (activates, leader) {
            (false, _) => None,
            (true, Some(leader)) => Some(ServerId(i64::from_be_bytes(*leader))),
            (true, None) => {
                return Err(unexpected_packet_error(
                    packet,
                    "without a designated leader",
                ));
            }
        };
        Ok(Self { zxid, designated })
    }
}

/// A proposal that has not been logged yet.
#[derive(Clone, Debug, Hash)]
pub(super) struct ReceivedProposal {
    pub(super) zxid: Zxid,
    payload: Bytes,
    pub(super) record: Box<TxnRecord>,
}

impl ReceivedProposal {
    /// Decodes a proposal from the leader of `epoch`, and validates it against the previous zxid,
    /// `last_zxid`.
    #[inline]
    pub(super) fn from_packet(
        packet: QuorumPacket,
        last_zxid: Option<Zxid>,
        epoch: u32,
        max_record: usize,
    ) -> Result<Self, DisconnectReason> {
        let zxid = packet.zxid;
        if Some(zxid) <= last_zxid {
            return Err(unexpected_packet_error(&packet, "out of order"));
        }
        if zxid.counter() == 0 || zxid.epoch() > epoch {
            return Err(unexpected_packet_error(
                &packet,
                "with a zxid that is invalid for the leader's epoch",
            ));
        }
        if let Some(last) = last_zxid {
            check_no_gap(last, zxid)?;
        }
        let payload = packet.data.unwrap_or_default();
        // A malformed record could be neither applied nor replayed from the log.
        let record = TxnRecord::decode_shared(&payload, max_record)
            .ok()
            .filter(|record| record.header.zxid == zxid)
            .ok_or_else(|| {
                DisconnectReason::Protocol(format!("a malformed proposal at zxid {zxid}"))
            })?;
        Ok(Self {
            zxid,
            payload,
            record: Box::new(record),
        })
    }

    /// Appends the proposal to the history unless it is already there. It is written to disk only
    /// if `has_log` is set.
    #[inline]
    pub(super) fn append_to_history(
        self,
        cx: &mut RoleContext<'_>,
        has_log: bool,
    ) -> Result<(), DisconnectReason> {
        let Self {
            zxid,
            payload,
            record,
        } = self;
        let last = cx.history.last_zxid();
        if zxid <= last {
            let ours = cx.history.entries_after(Zxid(zxid.0 - 1)).next();
            let ours = ours.filter(|ours| ours.zxid == zxid);
            return if ours.is_none_or(|ours| has_same_header(&ours.payload, &payload)) {
                Ok(())
            } else {
                Err(DisconnectReason::Diverged(
                    "the leader has a different transaction at a zxid in the local log",
                ))
            };
        }
        check_no_gap(last, zxid)?;
        let payload = if has_log {
            cx.history.append(zxid, Bytes::clone(&payload));
            Some(payload)
        } else {
            cx.history.append_in_memory(zxid, payload);
            None
        };
        cx.push_output(CoreAction::Append { record, payload });
        Ok(())
    }
}

/// Applies the rule of log replay: counters are consecutive, and each epoch starts at 1.
#[inline]
fn check_no_gap(last: Zxid, next: Zxid) -> Result<(), DisconnectReason> {
    if next.follows(last) && (next.epoch() == last.epoch() || next.counter() == 1) {
        Ok(())
    } else {
        Err(DisconnectReason::Gap { last, next })
    }
}

/// Returns whether two records have the same session, cxid, zxid, time and type. The bodies are not
/// compared, because a transaction can have several encodings.
fn has_same_header(left: &[u8], right: &[u8]) -> bool {
    const HEADER_LEN: usize = 32;
    left.get(..HEADER_LEN) == right.get(..HEADER_LEN)
}
