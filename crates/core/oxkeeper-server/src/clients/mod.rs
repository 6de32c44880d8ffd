//! The state of client connections that connection tasks share with the core.

pub(crate) mod client;
pub(crate) mod message;
pub(crate) mod ports;
pub(crate) mod read_gate;
pub(crate) mod request_filter;
mod request_reports;
pub(crate) mod resumes;
pub(crate) mod table;
mod touches;
pub(crate) mod turns;

use std::sync::{Arc, OnceLock};

use ox_proto::SessionId;
use ox_replica::{AccountLimits, ClientMemory, FlowLimits};
use tokio::sync::Semaphore;

use crate::requests::ClosedConnections;
use message::CoreMessage;
use ports::ClientAddresses;
use read_gate::ReadGate;
use request_filter::RequestFilter;
use resumes::ResumeQueue;
use table::{ConnectionLimits, ConnectionTable};
use touches::SessionTouches;
use turns::TurnQueue;

/// The maximum number of lingering connections. A connection lingers after the server has closed
/// its side, until the client disconnects.
const MAX_LINGERING_CONNECTIONS: usize = 1024;

/// The registry of client connections and of the ports that accept them.
pub struct ClientRegistry {
    pub table: ConnectionTable,
    pub addresses: Arc<ClientAddresses>,
    pub closed: ClosedConnections,
    /// Records session activity from read requests, which bypass the core.
    pub(crate) touches: SessionTouches,
    pub(crate) resumes: ResumeQueue<CoreMessage>,
    pub(crate) turns: TurnQueue,
    /// The turns for sending large responses, behind which small requests must not wait.
    pub(crate) transfer_turns: TurnQueue,
    /// The turns for removing closed connections' watches, which must not wait behind requests.
    pub(crate) removal_turns: TurnQueue,
    pub(crate) read_gate: ReadGate,
    pub(crate) memory: Arc<ClientMemory>,
    /// Limits the number of closed connections that are waiting for their client to disconnect.
    /// Such connections no longer count against the regular connection limits.
    pub(crate) lingering: Semaphore,
    cut_off_filter: OnceLock<Box<dyn Fn(SessionId) -> bool + Send + Sync>>,
    pub(crate) request_filter: OnceLock<RequestFilter>,
    pub(crate) new_session_listener: OnceLock<Box<dyn Fn(SessionId) + Send + Sync>>,
}

impl ClientRegistry {
    /// Creates an empty set of connections.
    pub(crate) fn new(limits: ConnectionLimits, accounts: AccountLimits) -> Self {
        Self {
            table: ConnectionTable::new(limits),
            addresses: Arc::default(),
            closed: ClosedConnections::default(),
            touches: SessionTouches::default(),
            resumes: ResumeQueue::new(),
            turns: TurnQueue::new(),
            transfer_turns: TurnQueue::new(),
            removal_turns: TurnQueue::new(),
            read_gate: ReadGate::new(),
            memory: ClientMemory::new(&FlowLimits::DEFAULT, accounts),
            lingering: Semaphore::new(MAX_LINGERING_CONNECTIONS),
            cut_off_filter: OnceLock::new(),
            request_filter: OnceLock::new(),
            new_session_listener: OnceLock::new(),
        }
    }

    /// Refuses reconnections to the sessions that match `filter`, for `oxkeeper test-server`. Only
    /// the first call has an effect.
    pub fn set_cut_off_filter(&self, filter: impl Fn(SessionId) -> bool + Send + Sync + 'static) {
        self.cut_off_filter.get_or_init(|| Box::new(filter));
    }

    /// Lets `filter` close a connection at any request, for `oxkeeper test-server`. Only the first
    /// call has an effect.
    pub fn set_request_filter(&self, filter: RequestFilter) {
        self.request_filter.get_or_init(|| filter);
    }

    /// Reports each new session before its client receives the connect response, for
    /// `oxkeeper test-server`. Only the first call has an effect.
    pub fn set_new_session_listener(&self, listener: impl Fn(SessionId) + Send + Sync + 'static) {
        self.new_session_listener.get_or_init(|| Box::new(listener));
    }

    pub(crate) fn is_cut_off(&self, session: SessionId) -> bool {
        let filter = self.cut_off_filter.get();
        filter.is_some_and(|matches| matches(session))
    }
}
