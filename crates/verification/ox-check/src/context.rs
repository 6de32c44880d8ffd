//! Indexes a history for checking: replays its log into a model and links requests to transactions.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use crate::access::ConnectionIdentities;
use crate::history::{History, OpId, Operation, WatchEvent};
use crate::model::TreeModel;
use crate::report::CheckOptions;
use crate::txn::Txn;
use crate::watches::WatchViolation;

/// A response or watch event received on a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReceivedMessage<'a> {
    Reply(OpId, &'a Operation),
    Event(&'a WatchEvent),
}

pub(crate) struct CheckContext<'a> {
    pub(crate) history: &'a History,
    pub(crate) options: &'a CheckOptions,
    /// The transactions from all servers' logs, sorted by zxid and deduplicated.
    pub(crate) txns: Vec<&'a Txn>,
    pub(crate) model: TreeModel,
    /// The writes, keyed by session and xid.
    writes: BTreeMap<(i64, i32), OpId>,
    /// The responses and watch events received on each connection, in arrival order.
    pub(crate) streams: Vec<Vec<ReceivedMessage<'a>>>,
    /// All answered operations, in the order their responses arrived.
    pub(crate) replies: Vec<(OpId, &'a Operation)>,
    /// Watch violations, computed lazily.
    pub(crate) watches: OnceCell<Vec<WatchViolation>>,
}

impl<'a> CheckContext<'a> {
    pub(crate) fn new(history: &'a History, options: &'a CheckOptions) -> Self {
        let mut txns: Vec<&Txn> = history.txns.iter().collect();
        txns.sort_by_key(|txn| txn.zxid);
        txns.dedup_by_key(|txn| txn.zxid);
        let model = TreeModel::from_txns(&txns);
        let writes = operations_with_ids(history)
            .filter(|(_, operation)| operation.request.is_write())
            .map(|(id, operation)| ((operation.session, operation.xid), id))
            .collect();
        let mut replies: Vec<(OpId, &Operation)> = operations_with_ids(history)
            .filter(|(_, operation)| operation.returned.is_some())
            .collect();
        replies.sort_by_key(|(_, operation)| operation.returned.map(|(_, stamp)| stamp));
        let mut context = Self {
            history,
            options,
            txns,
            model,
            writes,
            streams: Vec::new(),
            replies,
            watches: OnceCell::new(),
        };
        context.streams = context.group_received_messages_by_connection();
        context
    }

    /// Returns the number of transactions up to and including `zxid`.
    pub(crate) fn txn_count_up_to(&self, zxid: i64) -> usize {
        self.txns.partition_point(|txn| txn.zxid <= zxid)
    }

    /// Returns the index of the transaction with this zxid.
    pub(crate) fn find_txn_index(&self, zxid: i64) -> Option<usize> {
        self.txns.binary_search_by_key(&zxid, |txn| txn.zxid).ok()
    }

    /// Returns the client write operation that produced `txn`.
    pub(crate) fn find_write_for_txn(&self, txn: &Txn) -> Option<(OpId, &'a Operation)> {
        let id = *self.writes.get(&(txn.session, txn.cxid))?;
        Some((id, &self.history.operations[id.index()]))
    }

    /// Returns the authenticated identities that the connection had when the request was sent.
    pub(crate) fn identities_for(&self, operation: &Operation) -> ConnectionIdentities<'a> {
        ConnectionIdentities {
            connection: &self.history.connections[operation.connection.index()],
            stamp: operation.sent,
        }
    }

    /// Returns whether `sync` may miss acknowledged writes, because it contacted no quorum and
    /// overlapped a possible leader change.
    pub(crate) fn is_unconfirmed_sync(&self, sync: &Operation) -> bool {
        let returned = sync.returned.map_or(i64::MAX, |(at, _)| at);
        let mut unstable = self.history.unstable.iter();
        !self.options.quorum_sync
            && unstable.any(|(from, until)| *from <= returned && sync.invoked <= *until)
    }

    fn group_received_messages_by_connection(&self) -> Vec<Vec<ReceivedMessage<'a>>> {
        let mut streams = vec![Vec::new(); self.history.connections.len()];
        let mut replies = self.replies.iter().peekable();
        let mut push_replies = |streams: &mut Vec<Vec<ReceivedMessage<'a>>>, until: u32| {
            let stamp = |operation: &Operation| operation.returned.map_or(0, |(_, stamp)| stamp);
            while let Some((id, operation)) =
                replies.next_if(|(_, operation)| stamp(operation) < until)
            {
                streams[operation.connection.index()].push(ReceivedMessage::Reply(*id, operation));
            }
        };
        for event in &self.history.events {
            push_replies(&mut streams, event.stamp);
            streams[event.connection.index()].push(ReceivedMessage::Event(event));
        }
        push_replies(&mut streams, u32::MAX);
        streams
    }
}

pub(crate) fn operations_with_ids(history: &History) -> impl Iterator<Item = (OpId, &Operation)> {
    (0_u32..).map(OpId).zip(&history.operations)
}
