//! What every kind of read is served with: its caller, its access to the database and its budget.

use ox_proto::SessionId;
use ox_session::ClientId;
use ox_state::Database;

use crate::auth::AuthSettings;

/// The connection, session and settings that are used to serve a client's read requests.
#[derive(Clone, Copy, Debug)]
pub struct ReadContext<'a> {
    /// The connection, which owns any watches that are set.
    pub client: ClientId,
    /// The client's session.
    pub session: SessionId,
    /// The settings used for ACL checks.
    pub auth: &'a AuthSettings,
    /// The maximum response size in bytes. A read whose response is larger sets no watch, because
    /// the response is not delivered.
    pub max_response_size: usize,
}

/// Shared or exclusive access to the database.
pub enum DatabaseAccess<'a> {
    /// Shared access, for reads that do not change watches.
    Shared(&'a Database),
    /// Exclusive access, for requests that add or remove watches.
    Exclusive(&'a mut Database),
}

/// The work that remains in one step.
#[derive(Debug)]
pub(crate) struct StepBudget {
    pub(crate) znodes: usize,
    /// The length of the output at which the step ends.
    pub(crate) end: usize,
}

impl StepBudget {
    pub(crate) fn unlimited() -> Self {
        Self {
            znodes: usize::MAX,
            end: usize::MAX,
        }
    }

    pub(crate) fn is_unlimited(&self) -> bool {
        self.end == usize::MAX
    }

    /// Accounts for one znode, given the length of the output. Returns false if the step is over.
    #[inline]
    pub(crate) fn take(&mut self, length: usize) -> bool {
        let has_room = 0 < self.znodes && length < self.end;
        self.znodes -= usize::from(has_room);
        has_room
    }
}
