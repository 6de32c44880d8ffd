//! The client ports and their addresses.

use std::net::SocketAddr;

use ox_proto::ClientAddress;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::watch;

/// A client port. Connection limits apply to each port separately, as in Apache ZooKeeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ClientPortKind {
    /// The plaintext client port (`clientPort`).
    Plain,
    /// The client port that accepts only TLS (`secureClientPort`).
    Secure,
}

/// The current and the requested addresses of the client ports.
///
/// Each port has a channel on which a reconfiguration sends the port's new address, or `None` to
/// close the port. The initial value of a channel is ignored.
#[derive(Debug, Default)]
pub struct ClientAddresses {
    pub(crate) plain: watch::Sender<Option<ClientAddress>>,
    pub(crate) secure: watch::Sender<Option<ClientAddress>>,
    bound: Mutex<Vec<(ClientPortKind, SocketAddr)>>,
}

impl ClientAddresses {
    /// Returns the addresses that the client ports are bound to.
    pub fn bound_addresses(&self) -> Vec<(ClientPortKind, SocketAddr)> {
        self.bound.lock().clone()
    }

    /// Records the listeners of `port`, replacing its previous ones.
    pub(crate) fn set_bound_addresses(&self, port: ClientPortKind, listeners: &[TcpListener]) {
        let addresses = listeners.iter().filter_map(|it| it.local_addr().ok());
        let mut bound = self.bound.lock();
        bound.retain(|(other, _)| *other != port);
        bound.extend(addresses.map(|address| (port, address)));
    }
}
