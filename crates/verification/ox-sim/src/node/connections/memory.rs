//! A server's accounts for client memory, and the wake-ups that they cause.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};

use ox_replica::{
    AccountKind, AccountLimits, AccountUsage, Charge, ClientMemory, Evictor, FlowLimits,
};
use ox_session::ClientId;

use super::MAX_FRAME_BYTES;
use crate::env::SimEnv;
use crate::paths::CodePath;
use crate::queue::ProcessId;

type WokenClients = Arc<Mutex<BTreeSet<ClientId>>>;

pub(super) struct SimMemory {
    pub(super) accounts: Arc<ClientMemory>,
    pub(super) limits: AccountLimits,
    pub(super) evictor: Evictor,
    /// The output of imaginary clients, while a fault exhausts the memory.
    pub(super) pressure: Option<Charge>,
    /// When the output was last at its ceiling.
    pub(super) full_at: Option<i64>,
    is_full: bool,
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
    pub(super) fn new(flow_limits: &'static FlowLimits, accounts: Option<(usize, usize)>) -> Self {
        let limits = match accounts {
            Some((output, input)) => AccountLimits {
                output,
                deferred: output,
                input,
                large_reads: input,
            },
            None => AccountLimits::for_memory(0, 0, MAX_FRAME_BYTES, 0),
        };
        Self {
            accounts: ClientMemory::new(flow_limits, limits),
            limits,
            evictor: Evictor::default(),
            pressure: None,
            full_at: None,
            is_full: false,
            woken: WokenClients::default(),
        }
    }

    pub(super) fn waker(&self, client: ClientId) -> Waker {
        Arc::new(ClientWaker(client, Arc::clone(&self.woken))).into()
    }

    /// Returns the connections for which there may be room since the last call.
    pub(super) fn take_woken(&self) -> BTreeSet<ClientId> {
        std::mem::take(&mut *self.woken.lock().expect("no thread has panicked"))
    }

    /// Fills or frees all accounts.
    pub(super) fn set_pressure(&mut self, has_pressure: bool) {
        if has_pressure != self.pressure.is_some() {
            let output = self.limits.output;
            let exhausted = AccountLimits {
                output,
                deferred: 0,
                input: 0,
                large_reads: 0,
            };
            let limits = if has_pressure { exhausted } else { self.limits };
            self.accounts.set_limits(limits);
            self.pressure =
                has_pressure.then(|| Charge::new(&self.accounts, AccountKind::Output, output));
        }
    }

    /// Returns the use of the accounts without the imaginary clients.
    pub(super) fn usage_by_clients(&self) -> AccountUsage {
        let mut usage = self.accounts.usage();
        if self.pressure.is_some() {
            usage.output -= self.limits.output;
        }
        usage
    }

    /// Records whether the output is at its ceiling.
    pub(super) fn observe(&mut self, env: &mut SimEnv, process: ProcessId) {
        let is_full = self.accounts.usage().output >= self.limits.output;
        let was_full = std::mem::replace(&mut self.is_full, is_full);
        if is_full || was_full {
            self.full_at = Some(env.now);
        }
        if is_full && !was_full && self.pressure.is_none() {
            env.count_path(process.node_index, CodePath::Ceiling);
        }
    }
}
