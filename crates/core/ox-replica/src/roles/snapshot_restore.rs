//! Replaces the database with a restored snapshot.
//!
//! Invariant: clients connected to this server notice the restore. Their watches fire, and then all
//! connections are closed; clients can reconnect to sessions that exist in the restored state.
//! Apache ZooKeeper keeps the connections and drops their watches. Source:
//! `ZooKeeperServer.restoreFromSnapshot`.

use ox_proto::{Acl, Zxid};
use ox_session::WatchTrigger;
use ox_state::{Database, DatabaseState};

use crate::event_context::EventContext;
use crate::roles::server_role::ServerRole;

impl ServerRole {
    /// Replaces the in-memory database with a restored state. The snapshots and logs on disk must
    /// already have been replaced.
    pub(crate) fn install_restored_state(
        &mut self,
        context: &mut EventContext<'_>,
        state: DatabaseState,
        highest_zxid: Zxid,
    ) {
        let last = state.tree.last_zxid();
        fire_watches_for_restore(context, &state);
        // An ensemble leader closes its connections when it steps down.
        if context.peer.is_standalone() {
            self.leave_role(context, false);
        }
        self.replace_database(context, state);
        context
            .peer
            .on_restored(context.now.monotonic_ms, last, highest_zxid);
    }
}

fn fire_watches_for_restore(context: &mut EventContext<'_>, state: &DatabaseState) {
    let Database {
        tree: before,
        watches,
        identities,
        ..
    } = &mut *context.database;
    let (effects, auth) = (&mut *context.effects, &context.settings.auth);
    let after = &state.tree;
    for watched in watches.watched_paths() {
        let mut deliver = |client, event, path: &str, _| {
            let node = after.get_node(path).or_else(|| before.get_node(path));
            let acl: &[Acl] = node.as_ref().map_or(&[], |node| node.acl());
            let may_read = identities
                .get(&client)
                .is_some_and(|ids| auth.has_permission(acl, Acl::READ, ids));
            if may_read {
                effects.push_event(client, after.last_zxid(), event, path);
            }
        };
        match (before.get_node(&watched), after.get_node(&watched)) {
            (None, None) => {}
            (None, Some(_)) => watches.fire_watches(WatchTrigger::Created, &watched, &mut deliver),
            (Some(_), None) => watches.fire_watches(WatchTrigger::Deleted, &watched, &mut deliver),
            (Some(old), Some(new)) => {
                let (old, new) = (old.stat(), new.stat());
                if (old.czxid, old.mzxid) != (new.czxid, new.mzxid) {
                    watches.fire_watches(WatchTrigger::DataChanged, &watched, &mut deliver);
                }
                if (old.pzxid, old.cversion) != (new.pzxid, new.cversion) {
                    watches.fire_child_watches(&watched, &mut deliver);
                }
            }
        }
    }
}
