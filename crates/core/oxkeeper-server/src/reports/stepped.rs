//! Lists watches and ephemeral znodes in steps, for `wchc`, `wchp` and `dump`.
//!
//! Invariants: no lock is held between two steps, and an entry that exists throughout is listed exactly
//! once. Others may be listed or not.

use std::vec;

use ox_proto::SessionId;
use ox_replica::Database;
use ox_session::{ClientId, WatchCursor};

use crate::clients::table::ConnectionTable;
use crate::context::ServerContext;
use crate::four_letter::{ReportValue, ReportWriter};

/// The approximate size of a step's output.
const STEP_BYTES: usize = 64 << 10;

/// What an entry adds to the output, apart from its path.
const ENTRY_BYTES: usize = 24;

/// The number of ephemeral znodes that are read, and sorted, at a time.
const EPHEMERALS_PER_READ: usize = 256;

/// The error for a report that cannot be completed.
#[derive(Debug, thiserror::Error)]
#[error("the database was replaced while the report was being sent")]
pub struct DatabaseReplaced;

/// A list of paths by session, or of sessions by path, that may be too large to copy at once.
#[derive(Debug)]
pub struct SteppedReport(Position);

#[derive(Debug)]
enum Position {
    WatchesBySession {
        clients: vec::IntoIter<(ClientId, SessionId)>,
        current: Option<(ClientId, SessionId, WatchCursor)>,
    },
    WatchesByPath(WatchCursor),
    Ephemerals {
        generation: u64,
        sessions: vec::IntoIter<SessionId>,
        /// The current session, and the position among its znodes.
        current: Option<(SessionId, u32)>,
    },
}

impl SteppedReport {
    /// Starts listing the watched paths of each session.
    pub fn watches_by_session(context: &ServerContext) -> Self {
        Self(Position::WatchesBySession {
            clients: Vec::from_iter(super::sessions_by_client(context)).into_iter(),
            current: None,
        })
    }

    /// Starts listing the sessions that watch each path.
    pub fn watches_by_path(context: &ServerContext) -> Self {
        let cursor = context.storage.database.read().watches.data_watch_cursor();
        Self(Position::WatchesByPath(cursor))
    }

    /// Starts listing the ephemeral znodes of each session. Also returns the number of groups.
    pub fn ephemerals(context: &ServerContext) -> (Self, usize) {
        let database = context.storage.database.read();
        let sessions = Vec::from_iter(database.tree.sessions_with_ephemerals());
        let count = sessions.len();
        let position = Position::Ephemerals {
            generation: database.generation,
            sessions: sessions.into_iter(),
            current: None,
        };
        (Self(position), count)
    }

    /// Passes the next part to `writer`, and returns whether more may follow.
    ///
    /// # Errors
    /// Fails if a snapshot has replaced the tree whose znodes are being listed.
    pub fn step(
        &mut self,
        context: &ServerContext,
        writer: &mut impl ReportWriter,
    ) -> Result<bool, DatabaseReplaced> {
        let database = context.storage.database.read();
        if let Position::Ephemerals { generation, .. } = self.0
            && generation != database.generation
        {
            return Err(DatabaseReplaced);
        }
        let mut bytes = 0;
        while bytes < STEP_BYTES {
            match self.0.advance(&database, &context.clients.table, writer) {
                Some(written) => bytes += written + ENTRY_BYTES,
                None => return Ok(false),
            }
        }
        Ok(true)
    }
}

impl Position {
    /// Writes a heading or a few entries, and returns their approximate size, or `None` at the end.
    fn advance(
        &mut self,
        database: &Database,
        connections: &ConnectionTable,
        writer: &mut impl ReportWriter,
    ) -> Option<usize> {
        let watches = &database.watches;
        match self {
            Self::WatchesBySession { clients, current } => {
                // The ID of a closed connection may belong to another session by now.
                if let Some((client, session, cursor)) = current
                    && connections.session_of(*client) == Some(*session)
                    && let Some((path, _)) = watches.next_watch(cursor)
                {
                    writer.add_entry(ReportValue::Path(path));
                    return Some(path.len());
                }
                let (client, session) = clients.next()?;
                let cursor = watches.client_data_watch_cursor(client);
                *current = cursor.map(|cursor| (client, session, cursor));
                if current.is_some() {
                    writer.begin_group(ReportValue::Session(session));
                }
                Some(0)
            }
            Self::WatchesByPath(cursor) => {
                let (path, clients) = watches.next_watch(cursor)?;
                writer.begin_group(ReportValue::Path(path));
                for session in clients.iter().filter_map(|&id| connections.session_of(id)) {
                    writer.add_entry(ReportValue::Session(session));
                }
                Some(path.len() + clients.len() * ENTRY_BYTES)
            }
            Self::Ephemerals {
                sessions, current, ..
            } => {
                let Some((session, start)) = *current else {
                    let session = sessions.next()?;
                    writer.begin_group(ReportValue::Session(session));
                    *current = Some((session, 0));
                    return Some(0);
                };
                let mut paths = Vec::new();
                let tree = &database.tree;
                let next = tree.visit_ephemerals(session, start, EPHEMERALS_PER_READ, |node| {
                    paths.push(node.path());
                });
                *current = next.map(|next| (session, next));
                paths.sort_unstable();
                for path in &paths {
                    writer.add_entry(ReportValue::Path(path));
                }
                Some(paths.iter().map(|path| path.len() + ENTRY_BYTES).sum())
            }
        }
    }
}
