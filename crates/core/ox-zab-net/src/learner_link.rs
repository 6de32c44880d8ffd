//! The transport between a leader and its learners: packet streams, with an optional embedded
//! snapshot.
//!
//! Invariants: each link sends and delivers in order, unless its owner lets urgent packets overtake.
//! Queueing never blocks; event delivery may,
//! which applies backpressure to the peer. A link that its owner has dropped emits no further
//! events. Any other link emits exactly one close event, as its last. Source:
//! `LearnerHandler.java`, `Learner.java`; quorum.md 4 and 7.

mod accept;
mod dial;
mod event;
mod fragment;
pub(crate) mod inbound;
mod link;
mod outbound;
pub(crate) mod queue;
pub(crate) mod receive_limit;
mod run;
mod settings;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ox_proto::Endpoint;
use tokio::sync::mpsc;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

pub use accept::LearnerListener;
pub use event::{BoxError, CloseReason, LearnerPortKind, LinkEvent, SnapshotSink};
pub use link::{LinkId, QuorumLink};
pub use outbound::Source;
pub use settings::LinkSettings;

use crate::election_link::MemberRoute;
use crate::socket::BoundPort;

use link::SharedLinkState;
use run::SharedTransportState;

/// A guard that keeps the observer master port open until it is dropped. Dropping it does not close
/// established connections.
#[derive(Debug)]
pub struct ObserverPortGuard {
    _stop: DropGuard,
}

/// Manages a leader's connections to its learners, or a learner's single connection to its leader.
/// Dropping it stops all tasks; [`Self::shutdown`] also waits for them.
pub struct LearnerTransport<E> {
    mesh: Arc<SharedTransportState<E>>,
    /// The cancellation token that closes the quorum port.
    port: CancellationToken,
}

impl<E: From<LinkEvent> + Send + 'static> LearnerTransport<E> {
    /// Creates a transport with no connections. Connections are not read while the `events` channel
    /// is full.
    pub fn new(settings: LinkSettings, events: mpsc::Sender<E>) -> Self {
        let stop = CancellationToken::new();
        Self {
            port: stop.child_token(),
            mesh: Arc::new(SharedTransportState {
                settings,
                events,
                tasks: TaskTracker::new(),
                stop,
            }),
        }
    }

    /// Starts accepting learners on the quorum port. Each one that completes its handshake produces
    /// a [`LinkEvent::Accepted`], followed by its FOLLOWERINFO or OBSERVERINFO packet.
    pub fn accept_learners(&self, listener: LearnerListener) {
        accept::spawn_listeners(
            &self.mesh,
            listener.opened,
            LearnerPortKind::Quorum,
            &self.port,
        );
    }

    /// Rebinds the quorum port to new addresses as soon as they are available. Existing connections
    /// are kept.
    pub fn rebind_listeners(&mut self, listen_endpoints: Vec<Endpoint>) {
        let stop = self.mesh.stop.child_token();
        std::mem::replace(&mut self.port, stop.clone()).cancel();
        accept::spawn_listeners(
            &self.mesh,
            BoundPort::unbound(listen_endpoints),
            LearnerPortKind::Quorum,
            &stop,
        );
    }

    /// Binds the observer master port on each endpoint in `listen_endpoints` as soon as that
    /// endpoint is available. Observers are accepted on the port until the returned guard is
    /// dropped.
    pub fn serve_observers(&self, listen_endpoints: Vec<Endpoint>) -> ObserverPortGuard {
        let stop = self.mesh.stop.child_token();
        accept::spawn_listeners(
            &self.mesh,
            BoundPort::unbound(listen_endpoints),
            LearnerPortKind::ObserverMaster,
            &stop,
        );
        ObserverPortGuard {
            _stop: stop.drop_guard(),
        }
    }

    /// Connects to a leader, trying its addresses concurrently. Packets can be queued immediately.
    /// [`LinkEvent::Connected`] or [`LinkEvent::Closed`] follows, and any snapshot is fed to
    /// `sink`.
    pub fn connect_to_leader(
        &self,
        leader_endpoints: Vec<Endpoint>,
        sink: Box<dyn SnapshotSink>,
    ) -> QuorumLink {
        self.spawn_connection(leader_endpoints, None, sink)
    }

    /// Works like [`Self::connect_to_leader`], but follows `route` if the member has moved.
    pub fn connect_to_member(
        &self,
        endpoints: Vec<Endpoint>,
        route: MemberRoute,
        sink: Box<dyn SnapshotSink>,
    ) -> QuorumLink {
        self.spawn_connection(endpoints, Some(route), sink)
    }

    fn spawn_connection(
        &self,
        leader_endpoints: Vec<Endpoint>,
        route: Option<MemberRoute>,
        sink: Box<dyn SnapshotSink>,
    ) -> QuorumLink {
        let shared = SharedLinkState::new(self.mesh.stop.child_token(), &self.mesh.settings);
        let mesh = Arc::clone(&self.mesh);
        self.mesh.tasks.spawn(dial::run_leader_connection(
            mesh,
            Arc::clone(&shared),
            leader_endpoints,
            route,
            sink,
        ));
        QuorumLink::new(shared)
    }

    /// Closes the port and all connections, and waits for their tasks to finish. No further events
    /// are emitted.
    pub async fn shutdown(self) {
        self.mesh.stop.cancel();
        self.mesh.tasks.close();
        self.mesh.tasks.wait().await;
    }
}

impl<E> Drop for LearnerTransport<E> {
    fn drop(&mut self) {
        self.mesh.stop.cancel();
    }
}
