//! The events that links report to their owner.

use std::any::Any;
use std::fmt;
use std::io;
use std::net::SocketAddr;

use ox_jute::DecodeError;
use ox_proto::{QuorumPacket, Zxid};

use super::link::{LinkId, QuorumLink};

/// A type-erased error from caller-supplied code.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Incrementally loads the snapshot that a leader sends after SNAP.
///
/// The completed sink is returned in [`LinkEvent::Snapshot`], and can be downcast through [`Any`].
pub trait SnapshotSink: Any + Send {
    /// Consumes complete records from the front of `buffered`. Returns the number of bytes
    /// consumed, and whether the snapshot is complete. A trailing partial record is passed again
    /// with more data. This method may block.
    ///
    /// # Errors
    /// Returns an error if the records are invalid. The connection is then closed.
    fn feed(&mut self, buffered: &[u8]) -> Result<(usize, bool), BoxError>;
}

impl fmt::Debug for dyn SnapshotSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SnapshotSink")
    }
}

/// A port that accepts learners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LearnerPortKind {
    /// The leader's port, for followers and observers.
    Quorum,
    /// A follower's port, for observers.
    ObserverMaster,
}

/// An event on a connection between a leader and a learner.
#[derive(Debug)]
pub enum LinkEvent {
    /// A learner has connected. Its first packet follows.
    Accepted {
        /// The new connection, which is closed when this handle is dropped.
        link: QuorumLink,
        /// The remote address.
        from: SocketAddr,
        /// The local port on which the connection was accepted.
        port: LearnerPortKind,
    },
    /// An outgoing connection to the leader has been established.
    Connected {
        link: LinkId,
        /// The remote address.
        to: SocketAddr,
    },
    /// One or more packets have arrived.
    Packets {
        link: LinkId,
        /// The packets, in arrival order.
        packets: Vec<QuorumPacket>,
    },
    /// A packet is arriving slowly. This is reported at most every 100 ms.
    Receiving { link: LinkId },
    /// The socket has accepted another part of a [`Source`](super::Source). This is reported at most
    /// every 100 ms.
    Sending { link: LinkId },
    /// The snapshot that follows a SNAP packet has been fully received.
    Snapshot {
        link: LinkId,
        /// The zxid of the SNAP packet.
        zxid: Zxid,
        /// The sink that loaded the snapshot.
        sink: Box<dyn SnapshotSink>,
    },
    /// The connection has closed. No further events are emitted for it.
    Closed { link: LinkId, reason: CloseReason },
}

/// The reason why a leader-learner connection closed. No reason is reported if the connection is
/// closed by dropping its handle.
#[derive(Debug, thiserror::Error)]
pub enum CloseReason {
    /// No address of the leader was reachable.
    #[error("cannot connect: {0}")]
    Unreachable(io::Error),
    /// The peer closed the connection at a packet boundary.
    #[error("connection closed by the peer")]
    Ended,
    /// An I/O error occurred, or the stream ended inside a packet.
    #[error("{0}")]
    Broken(io::Error),
    #[error("timed out reading from the peer")]
    ReadTimeout,
    #[error("timed out writing to the peer")]
    WriteTimeout,
    /// The send queue exceeded its limit.
    #[error("send queue overflow: {0} bytes are queued for the peer")]
    Backlog(usize),
    #[error("malformed packet: {0}")]
    Malformed(DecodeError),
    /// A streaming data [`Source`](super::Source), such as a snapshot or a range of the log,
    /// returned an error.
    #[error("cannot read the snapshot or log to send: {0}")]
    Source(io::Error),
    /// The sink rejected the leader's snapshot.
    #[error("cannot load the leader's snapshot: {0}")]
    Snapshot(BoxError),
    #[error("the signature at the end of the leader's snapshot is missing")]
    Signature,
    /// The leader sent a second snapshot, but at most one is allowed per connection.
    #[error("protocol violation: the leader sent a second snapshot on the same connection")]
    SecondSnapshot,
    #[error("protocol violation: the learner sent a fragment without negotiation")]
    UnexpectedFragment,
}
