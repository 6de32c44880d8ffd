//! A server's accounts for client memory, and the wake-ups and evictions that they cause.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};

use ox_proto::time::MonotonicMs;
use ox_replica::{
    AccountLimits, ClientMemory, ConnectionDriver as _, Eviction, Evictor, FlowLimits, Holding,
    OutputCharge, OutputHolders,
};
use ox_session::ClientId;

use super::{ClientConnections, MAX_FRAME_BYTES};

type WokenClients = Arc<Mutex<BTreeSet<ClientId>>>;

pub(super) struct SimMemory {
    pub(super) accounts: Arc<ClientMemory>,
    limits: AccountLimits,
    evictor: Evictor,
    /// The output of imaginary clients, while a fault exhausts the memory.
    pub(super) pressure: Option<OutputCharge>,
    woken: WokenClients,
}

struct ClientWaker(ClientId, WokenClients);

impl Wake for ClientWaker {
    fn wake(self: Arc<Self>) {
        self.1
            .lock()
            .expect("no thread has panicked")
            .insert(self.0);
    }
}

impl SimMemory {
    pub(super) fn new(flow_limits: &'static FlowLimits) -> Self {
        let limits = AccountLimits::for_memory(0, 0, MAX_FRAME_BYTES);
        Self {
            accounts: ClientMemory::new(flow_limits, limits),
            limits,
            evictor: Evictor::default(),
            pressure: None,
            woken: WokenClients::default(),
        }
    }

    pub(super) fn waker(&self, client: ClientId) -> Waker {
        Arc::new(ClientWaker(client, Arc::clone(&self.woken))).into()
    }

    /// Fills or frees both accounts.
    pub(super) fn set_pressure(&mut self, has_pressure: bool) {
        if has_pressure != self.pressure.is_some() {
            let input = if has_pressure { 0 } else { self.limits.input };
            self.accounts.set_limits(AccountLimits {
                input,
                ..self.limits
            });
            self.pressure =
                has_pressure.then(|| OutputCharge::new(&self.accounts, self.limits.output));
        }
    }
}

impl ClientConnections {
    /// Evicts as the server's memory monitor does, and wakes the connections for which there may be room.
    pub(super) fn poll_memory(&mut self, now_ms: MonotonicMs) {
        let accounts = Arc::clone(&self.memory.accounts);
        let mut evictor = std::mem::take(&mut self.memory.evictor);
        evictor.poll(&accounts, now_ms, self);
        self.memory.evictor = evictor;
        let woken = std::mem::take(&mut *self.memory.woken.lock().expect("no thread has panicked"));
        for client in woken {
            self.wake(client);
        }
    }
}

impl OutputHolders for ClientConnections {
    type Connection = ClientId;

    fn holdings(&mut self) -> Vec<(ClientId, Holding)> {
        let states = self.open_connections().map(|connection| &connection.state);
        states
            .filter_map(|state| Some((state.client, state.outbox.holding()?)))
            .collect()
    }

    fn evict(&mut self, client: ClientId, eviction: Eviction) {
        if let Some(state) = self.wake(client) {
            state.evict(eviction);
        }
    }
}
