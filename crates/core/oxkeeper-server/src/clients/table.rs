//! The table of client connections, which enforces the connection limits.
//!
//! Invariant: a slot identifies one connection from admission to release, and the core
//! releases it only when the connection has nothing in flight.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ox_proto::SessionId;
use ox_replica::{Eviction, Holding, OutputHolders};
use ox_session::ClientId;
use parking_lot::Mutex;
use slab::Slab;
use tokio::sync::mpsc;

use crate::clients::client::ClientHandle;
use crate::clients::ports::ClientPortKind;
use crate::clock::wall_ms;

/// The connection limits of each port; 0 means unlimited.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionLimits {
    /// The limit per client address (`maxClientCnxns`).
    pub(crate) per_address: usize,
    /// The total limit (`maxCnxns`).
    pub(crate) total: usize,
}

/// The reason why a connection was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RejectReason {
    /// The client's IP address has reached the given per-address connection limit.
    PerAddress(usize),
    /// The port has reached the given total connection limit.
    Total(usize),
}

/// The table of client connections, which assigns connection IDs and enforces the connection
/// limits.
#[derive(Debug)]
pub struct ConnectionTable {
    limits: Mutex<ConnectionLimits>,
    table: Mutex<ConnectionTableState>,
}

#[derive(Debug, Default)]
struct ConnectionTableState {
    slots: Slab<Option<Arc<ClientHandle>>>,
    by_address: HashMap<(ClientPortKind, IpAddr), usize>,
    open: HashMap<ClientPortKind, usize>,
    close_subscribers: Vec<mpsc::UnboundedSender<Arc<ClientHandle>>>,
}

/// The open connections, as candidates for eviction.
pub(crate) struct OpenConnections<'a>(pub(crate) &'a ConnectionTable);

impl OutputHolders for OpenConnections<'_> {
    type Connection = Arc<ClientHandle>;

    fn holdings(&mut self) -> Vec<(Arc<ClientHandle>, Holding)> {
        let clients = self.0.open_connections().into_iter();
        let with_holding = |client: Arc<ClientHandle>| {
            let holding = client.with_outbox(|outbox| outbox.holding())?;
            Some((client, holding))
        };
        clients.filter_map(with_holding).collect()
    }

    fn evict(&mut self, client: Arc<ClientHandle>, eviction: Eviction) {
        client.evict(eviction);
    }
}

impl ConnectionTable {
    pub(crate) fn new(limits: ConnectionLimits) -> Self {
        Self {
            limits: Mutex::new(limits),
            table: Mutex::default(),
        }
    }

    /// Sets the limits for future connections.
    pub(crate) fn set_limits(&self, limits: ConnectionLimits) {
        *self.limits.lock() = limits;
    }

    /// Admits a connection and assigns its ID.
    pub(crate) fn admit_connection(
        &self,
        port: ClientPortKind,
        address: SocketAddr,
    ) -> Result<Arc<ClientHandle>, RejectReason> {
        let limits = *self.limits.lock();
        self.admit_within(limits, port, address)
    }

    /// Admits an administrative command's internal connection, regardless of the limits.
    pub(crate) fn admit_exempt_connection(&self, address: SocketAddr) -> Arc<ClientHandle> {
        let unlimited = ConnectionLimits {
            per_address: 0,
            total: 0,
        };
        let client = self.admit_within(unlimited, ClientPortKind::Plain, address);
        client.expect("only a limit rejects a connection")
    }

    fn admit_within(
        &self,
        ConnectionLimits { per_address, total }: ConnectionLimits,
        port: ClientPortKind,
        address: SocketAddr,
    ) -> Result<Arc<ClientHandle>, RejectReason> {
        let mut table = self.table.lock();
        let open = *table.open.entry(port).or_default();
        if total > 0 && open >= total {
            return Err(RejectReason::Total(open));
        }
        let of_address = table.by_address.entry((port, address.ip())).or_default();
        if per_address > 0 && *of_address >= per_address {
            return Err(RejectReason::PerAddress(*of_address));
        }
        *of_address += 1;
        table.open.insert(port, open + 1);
        let slot = table.slots.vacant_entry();
        let id = ClientId(u32::try_from(slot.key()).expect("fewer connections than 2^32"));
        let client = Arc::new(ClientHandle::new(id, address, port, wall_ms()));
        slot.insert(Some(Arc::clone(&client)));
        Ok(client)
    }

    /// Marks a connection as closed. Its ID stays reserved until [`release_id`](Self::release_id).
    pub(crate) fn mark_closed(&self, client: &ClientHandle) {
        let mut table = self.table.lock();
        if let Some(closed) = table.slots[slot_index(client.id)].take() {
            let subscribers = &mut table.close_subscribers;
            subscribers.retain(|subscriber| subscriber.send(Arc::clone(&closed)).is_ok());
        }
        if let Some(open) = table.open.get_mut(&client.port) {
            *open -= 1;
        }
        let address = (client.port, client.address.ip());
        if let Some(count) = table.by_address.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                table.by_address.remove(&address);
            }
        }
    }

    /// Returns the connections that close from now on. The caller must receive them promptly.
    pub fn subscribe_to_closes(&self) -> mpsc::UnboundedReceiver<Arc<ClientHandle>> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let subscribers = &mut self.table.lock().close_subscribers;
        subscribers.retain(|subscriber| !subscriber.is_closed());
        subscribers.push(sender);
        receiver
    }

    /// Frees the ID of a closed connection.
    pub(crate) fn release_id(&self, id: ClientId) {
        self.table.lock().slots.remove(slot_index(id));
    }

    /// Returns the session of an open connection.
    pub(crate) fn session_of(&self, id: ClientId) -> Option<SessionId> {
        let table = self.table.lock();
        table.slots.get(slot_index(id))?.as_ref()?.session_id()
    }

    /// Returns all open connections, ordered by connection ID.
    pub fn open_connections(&self) -> Vec<Arc<ClientHandle>> {
        let table = self.table.lock();
        table
            .slots
            .iter()
            .filter_map(|(_, client)| client.clone())
            .collect()
    }
}

/// Returns the position of a connection in the tables that are indexed by its ID.
#[inline]
pub(crate) fn slot_index(id: ClientId) -> usize {
    usize::try_from(id.0).expect("slot fits in usize")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admit(clients: &ConnectionTable, host: u8) -> Result<Arc<ClientHandle>, RejectReason> {
        clients.admit_connection(ClientPortKind::Plain, ([127, 0, 0, host], 4000).into())
    }

    #[test]
    fn per_address_and_total_limits_are_enforced() {
        let clients = ConnectionTable::new(ConnectionLimits {
            per_address: 1,
            total: 2,
        });
        let first = admit(&clients, 1).unwrap();
        assert_eq!(admit(&clients, 1).unwrap_err(), RejectReason::PerAddress(1));
        admit(&clients, 2).unwrap();
        assert_eq!(admit(&clients, 3).unwrap_err(), RejectReason::Total(2));
        clients
            .admit_connection(ClientPortKind::Secure, first.address)
            .unwrap();
        clients.mark_closed(&first);
        admit(&clients, 1).unwrap();
    }

    #[test]
    fn id_is_not_reused_before_release() {
        let clients = ConnectionTable::new(ConnectionLimits {
            per_address: 0,
            total: 0,
        });
        let first = admit(&clients, 1).unwrap();
        clients.mark_closed(&first);
        assert_ne!(admit(&clients, 1).unwrap().id, first.id);
        clients.release_id(first.id);
        assert_eq!(admit(&clients, 1).unwrap().id, first.id);
        assert_eq!(clients.open_connections().len(), 2);
    }
}
