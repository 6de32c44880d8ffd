//! Decodes a peer's byte stream into packets and an optional embedded snapshot.
//!
//! Invariants: the output follows stream order, however the bytes are chunked. The buffer holds at
//! most one packet or snapshot record, plus one read and the fragments of one batch.
//! Source: quorum.md 4.1 and 4.3.

use bytes::Bytes;
use ox_jute::{DecodeError, Decoder, Jute};
use ox_proto::{PacketType, QuorumPacket, Zxid};

use super::event::{BoxError, CloseReason, SnapshotSink};
use super::fragment::{FRAGMENT, Reassembly};

/// The signature string that the leader sends after a snapshot.
const SNAPSHOT_SIGNATURE: &[u8] = b"BenWasHere";

/// The size allowed for a snapshot record in addition to its strings and buffers.
const RECORD_OVERHEAD_BYTES: usize = 1 << 20;

/// The result of one decoding step.
pub enum DecodeOutcome {
    /// More bytes are needed.
    More,
    /// One or more packets were decoded.
    Packets(Vec<QuorumPacket>),
    /// The snapshot is complete.
    Snapshot(IncomingSnapshot),
}

/// A snapshot that is being or has been received.
pub struct IncomingSnapshot {
    /// The zxid of the preceding SNAP packet.
    pub zxid: Zxid,
    /// The sink that loads the snapshot.
    pub sink: Box<dyn SnapshotSink>,
}

/// The element expected next in the stream.
enum DecodeStage {
    Packets,
    Image(IncomingSnapshot),
    Signature(IncomingSnapshot),
}

/// How a SNAP packet is handled.
enum SnapPacketPolicy {
    /// SNAP is passed on as an ordinary packet, because only a learner receives snapshots.
    Unexpected,
    /// The snapshot that follows is fed to this sink.
    Into(Box<dyn SnapshotSink>),
    /// SNAP is an error, because a snapshot has already been received.
    Taken,
}

/// The decoder for one incoming stream.
pub struct InboundDecoder {
    /// Bytes received but not decoded yet.
    buffer: Vec<u8>,
    fragments: Reassembly,
    max_length: usize,
    stage: DecodeStage,
    snapshots: SnapPacketPolicy,
}

impl InboundDecoder {
    /// Creates a decoder for the stream received from a learner. `buffer` holds the bytes that have
    /// already been read from it.
    pub fn from_learner(max_length: usize, buffer: Vec<u8>) -> Self {
        Self {
            buffer,
            fragments: Reassembly::default(),
            max_length,
            stage: DecodeStage::Packets,
            snapshots: SnapPacketPolicy::Unexpected,
        }
    }

    /// Creates a decoder for a leader's stream. Any snapshot is fed to `sink`.
    pub fn from_leader(max_length: usize, sink: Box<dyn SnapshotSink>) -> Self {
        Self {
            buffer: Vec::new(),
            fragments: Reassembly::default(),
            max_length,
            stage: DecodeStage::Packets,
            snapshots: SnapPacketPolicy::Into(sink),
        }
    }

    /// Returns the buffer to which received bytes are appended.
    pub fn buffer_mut(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// Returns whether the stream is within a snapshot.
    pub(crate) fn is_in_snapshot(&self) -> bool {
        matches!(self.stage, DecodeStage::Image(_))
    }

    /// Returns whether the next decoding step feeds data to the snapshot sink, which may block.
    pub(crate) fn may_block(&self) -> bool {
        self.is_in_snapshot() && !self.buffer.is_empty()
    }

    /// Returns whether the stream is at a packet boundary.
    pub(crate) fn is_at_packet_boundary(&self) -> bool {
        matches!(self.stage, DecodeStage::Packets) && !self.has_partial_packet()
    }

    /// Returns whether the buffer ends within a packet, once all complete ones are decoded.
    pub(crate) fn has_partial_packet(&self) -> bool {
        matches!(self.stage, DecodeStage::Packets)
            && !(self.buffer.is_empty() && self.fragments.is_empty())
    }

    /// Returns whether a learner has sent a part of a batch. A leader may do so right after it has
    /// turned overtaking on, before its learner has processed that.
    pub(super) fn has_fragments_from_learner(&self) -> bool {
        !self.fragments.is_empty() && matches!(self.snapshots, SnapPacketPolicy::Unexpected)
    }

    /// Decodes the next element. Call it repeatedly until it returns [`DecodeOutcome::More`].
    ///
    /// # Errors
    /// Returns an error if the stream is malformed or the sink rejects the snapshot.
    pub fn decode_next(&mut self) -> Result<DecodeOutcome, CloseReason> {
        loop {
            match std::mem::replace(&mut self.stage, DecodeStage::Packets) {
                DecodeStage::Packets => return self.decode_packets(),
                // The sink may block, which `may_block` has ruled out.
                DecodeStage::Image(snapshot) if self.buffer.is_empty() => {
                    self.stage = DecodeStage::Image(snapshot);
                    return Ok(DecodeOutcome::More);
                }
                DecodeStage::Image(mut snapshot) => {
                    let fed = snapshot.sink.feed(&self.buffer);
                    let (consumed, done) = fed.map_err(CloseReason::Snapshot)?;
                    self.buffer.drain(..consumed);
                    if !done {
                        self.stage = DecodeStage::Image(snapshot);
                        return self.need_more_snapshot_data();
                    }
                    self.stage = DecodeStage::Signature(snapshot);
                }
                DecodeStage::Signature(snapshot) => {
                    let mut input = Decoder::new(&self.buffer).with_limit(SNAPSHOT_SIGNATURE.len());
                    match input.read_slice() {
                        Ok(Some(SNAPSHOT_SIGNATURE)) => {
                            self.buffer.drain(..4 + SNAPSHOT_SIGNATURE.len());
                            return Ok(DecodeOutcome::Snapshot(snapshot));
                        }
                        Err(DecodeError::End) => {
                            self.stage = DecodeStage::Signature(snapshot);
                            return Ok(DecodeOutcome::More);
                        }
                        Ok(_) | Err(_) => return Err(CloseReason::Signature),
                    }
                }
            }
        }
    }

    /// Decodes all complete packets, up to the first one that is followed by a snapshot. An error
    /// outside a fragment is reported only after the preceding packets have been returned.
    fn decode_packets(&mut self) -> Result<DecodeOutcome, CloseReason> {
        let (count, complete, mut failure) = self.measure_complete_packets();
        // The packets share one allocation, which is safe for memory use because they have similar
        // lifetimes.
        let bytes = Bytes::copy_from_slice(&self.buffer[..complete]);
        let mut input = Decoder::zero_copy(&bytes).with_limit(self.max_length);
        let mut packets = Vec::with_capacity(count);
        let mut taken = 0;
        while taken < complete {
            let packet = match QuorumPacket::decode(&mut input) {
                Ok(packet) => packet,
                Err(error) => {
                    failure = Some(CloseReason::Malformed(error));
                    break;
                }
            };
            if packet.r#type == PacketType::Snap
                && let Err(reason) = self.on_snap(packet.zxid)
            {
                failure = Some(reason);
                break;
            }
            taken = complete - input.remaining().len();
            if packet.r#type == FRAGMENT {
                self.fragments
                    .on_fragment(&packet, self.max_length, &mut packets)
                    .map_err(CloseReason::Malformed)?;
            } else {
                packets.push(packet);
            }
        }
        self.buffer.drain(..taken);
        match (packets.is_empty(), failure) {
            (false, _) => Ok(DecodeOutcome::Packets(packets)),
            (true, Some(reason)) => Err(reason),
            (true, None) => Ok(DecodeOutcome::More),
        }
    }

    /// Returns the number and total length of the complete packets at the start of the buffer, stopping at a
    /// packet that may be followed by a snapshot. Also returns any decoding error that occurs after
    /// those packets.
    fn measure_complete_packets(&self) -> (usize, usize, Option<CloseReason>) {
        let (mut count, mut length) = (0, 0);
        loop {
            match QuorumPacket::peek_type_and_length(&self.buffer[length..], self.max_length) {
                Ok(None) => return (count, length, None),
                Err(error) => return (count, length, Some(CloseReason::Malformed(error))),
                Ok(Some((r#type, more))) => {
                    (count, length) = (count + 1, length + more);
                    let is_snap = r#type == PacketType::Snap;
                    if is_snap && !matches!(self.snapshots, SnapPacketPolicy::Unexpected) {
                        return (count, length, None);
                    }
                }
            }
        }
    }

    /// Handles a SNAP packet. If this server is the learner, the decoder then expects a snapshot.
    fn on_snap(&mut self, zxid: Zxid) -> Result<(), CloseReason> {
        match std::mem::replace(&mut self.snapshots, SnapPacketPolicy::Taken) {
            SnapPacketPolicy::Unexpected => self.snapshots = SnapPacketPolicy::Unexpected,
            SnapPacketPolicy::Into(sink) => {
                self.stage = DecodeStage::Image(IncomingSnapshot { zxid, sink })
            }
            SnapPacketPolicy::Taken => return Err(CloseReason::SecondSnapshot),
        }
        Ok(())
    }

    /// Requests more snapshot data, or returns an error if the incomplete record is already too
    /// large. The size limit allows for one path and one data value per record.
    fn need_more_snapshot_data(&self) -> Result<DecodeOutcome, CloseReason> {
        if self.buffer.len() <= 2 * self.max_length + RECORD_OVERHEAD_BYTES {
            return Ok(DecodeOutcome::More);
        }
        let reason = format!("a snapshot record exceeds {} bytes", self.buffer.len());
        Err(CloseReason::Snapshot(BoxError::from(reason)))
    }
}

#[cfg(test)]
mod tests;
