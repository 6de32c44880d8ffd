//! The broadcast of the replicated floor: REQUEST, PROPOSAL, ACK and COMMIT among three members.
//!
//! Invariant: every member logs and syncs every write, and a write commits only when it is durable
//! on the leader and on a follower.

use std::collections::VecDeque;
use std::io;

use ox_proto::{PacketType, Zxid};
use ox_txnlog::TxnLog;

use super::WriteSink;
use super::link::Packet;

/// The member with the highest ID leads, as in the other ensembles of the benchmark.
pub(super) const LEADER_ID: i32 = 3;

pub(super) struct Replica {
    id: i32,
    log: TxnLog,
    /// The packets for both followers, or for the leader.
    pub(super) outbox: Vec<u8>,
    /// The zxid and origin of each uncommitted proposal.
    proposals: VecDeque<(Zxid, i32)>,
    synced: i64,
    /// The number of writes from this member's clients.
    submitted: i64,
    /// How many of those have committed, which they do in order.
    pub(super) committed: i64,
}

impl Replica {
    pub(super) fn new(id: i32, log: TxnLog) -> Self {
        Self {
            id,
            log,
            outbox: Vec::new(),
            proposals: VecDeque::new(),
            synced: 0,
            submitted: 0,
            committed: 0,
        }
    }

    pub(super) fn is_leader(&self) -> bool {
        self.id == LEADER_ID
    }

    pub(super) fn on_packet(&mut self, packet: Packet<'_>) -> io::Result<()> {
        match packet.kind {
            PacketType::Request | PacketType::Proposal => {
                self.log.submit(packet.data)?;
                let (kind, zxid) = (PacketType::Proposal, Zxid(self.log.write_count()));
                self.proposals.push_back((zxid, packet.origin));
                if self.is_leader() {
                    Packet {
                        kind,
                        zxid,
                        ..packet
                    }
                    .write(&mut self.outbox);
                }
            }
            PacketType::Ack | PacketType::Commit => {
                while let Some((zxid, origin)) = self
                    .proposals
                    .pop_front_if(|(zxid, _)| *zxid <= packet.zxid)
                {
                    self.committed += i64::from(origin == self.id);
                    if self.is_leader() {
                        assert!(
                            zxid.0 <= self.synced,
                            "the leader syncs before it reads ACKs"
                        );
                        Packet::without_data(PacketType::Commit, zxid).write(&mut self.outbox);
                    }
                }
            }
            kind => return Err(io::Error::other(format!("unexpected packet type {kind:?}"))),
        }
        Ok(())
    }

    /// Syncs the new proposals, if there are any. A follower then acknowledges each.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        let logged = self.log.write_count();
        if self.synced < logged {
            self.log.sync().map_err(io::Error::other)?;
        }
        if !self.is_leader() {
            for zxid in self.synced + 1..=logged {
                Packet::without_data(PacketType::Ack, Zxid(zxid)).write(&mut self.outbox);
            }
        }
        self.synced = logged;
        Ok(())
    }
}

impl WriteSink for Replica {
    fn submit(&mut self, data: &[u8]) -> io::Result<()> {
        self.submitted += 1;
        let request = Packet {
            kind: PacketType::Request,
            zxid: Zxid::ZERO,
            origin: self.id,
            data,
        };
        if self.is_leader() {
            return self.on_packet(request);
        }
        request.write(&mut self.outbox);
        Ok(())
    }

    fn write_count(&self) -> i64 {
        self.submitted
    }
}
