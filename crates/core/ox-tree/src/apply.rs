//! Applies transactions to the tree.
//!
//! Invariant: the result depends only on the tree and the transaction. Permissions, versions and
//! quotas were checked during preparation and are not checked again. An operation can fail only if
//! the tree already includes later transactions, as after a fuzzy snapshot; the rules of storage.md
//! 6.2 then still converge on the same tree. Source:
//! `org.apache.zookeeper.server.DataTree.processTxn`; storage.md 6.

use ox_proto::{
    Acl, ErrorCode, SessionId, SetDataTxn, Stat, StatPersisted, Txn, TxnHeader, Zxid, path,
};

use crate::acl_table::OPEN_ACL_NUMBER;
use crate::blob::Modification;
use crate::change::{ChangeKind, OnChange, TxnOutcome, ZnodeChange};
use crate::owner::{CONTAINER_OWNER, ephemeral_owner_for_ttl};
use crate::sequence::next_cversion;
use crate::slab::ROOT_ID;
use crate::tree::{DataTree, NewNode, PreparedChange};

/// Returns what was prepared for the next operation that changes a znode.
type NextPrepared<'a, 'b> = dyn FnMut() -> Option<&'b PreparedChange> + 'a;

/// The arguments common to the four create transactions.
struct CreateArgs<'a> {
    path: &'a str,
    data: Option<&'a [u8]>,
    acl: &'a [Acl],
    owner: i64,
    parent_cversion: i32,
    prepared: Option<&'a PreparedChange>,
}

impl DataTree {
    /// Applies one transaction. `on_change` is called for each change, in the order in which
    /// watches fire.
    pub fn apply_txn(
        &mut self,
        header: &TxnHeader,
        txn: &Txn,
        on_change: &mut OnChange<'_>,
    ) -> TxnOutcome {
        self.apply_with_prepared(header, txn, &mut || None, on_change)
    }

    /// Like [`Self::apply_txn`], but reuses the results of preparing the transaction on this tree.
    /// `prepared` is called for each operation that changes a znode, except in a closeSession.
    pub fn apply_with_prepared(
        &mut self,
        header: &TxnHeader,
        txn: &Txn,
        prepared: &mut NextPrepared<'_, '_>,
        on_change: &mut OnChange<'_>,
    ) -> TxnOutcome {
        let outcome = match txn {
            Txn::Multi(multi) => self.apply_multi(header, &multi.txns, prepared, on_change),
            _ => self
                .apply_single_txn(header, txn, prepared, on_change)
                .into(),
        };
        self.advance_last_zxid(header.zxid);
        self.assert_invariants_periodically();
        outcome
    }

    /// Applies a multi transaction. If any operation is an error, no operation is applied, and the
    /// operations before it are reported as errors with code 0.
    fn apply_multi(
        &mut self,
        header: &TxnHeader,
        txns: &[Txn],
        prepared: &mut NextPrepared<'_, '_>,
        on_change: &mut OnChange<'_>,
    ) -> TxnOutcome {
        let failed = txns.iter().any(|txn| matches!(txn, Txn::Error(_)));
        let mut past_error = false;
        let subs: Vec<TxnOutcome> = txns
            .iter()
            .map(|txn| match txn {
                // In a DIFF, Apache ZooKeeper marks the operations before the failure as errors but keeps
                // their bodies, so the length of the path appears as the code.
                Txn::Error(error) if error.err > 0 => TxnOutcome::from_error_code(ErrorCode::Ok),
                Txn::Error(error) => {
                    past_error = true;
                    TxnOutcome::from_error_code(to_error_code(error.err))
                }
                _ if past_error => TxnOutcome::from_error_code(ErrorCode::RuntimeInconsistency),
                _ if failed => TxnOutcome::from_error_code(ErrorCode::Ok),
                _ => self
                    .apply_single_txn(header, txn, prepared, on_change)
                    .into(),
            })
            .collect();
        let errors = subs.iter().map(|sub| sub.error);
        let first = errors.into_iter().find(|error| *error != ErrorCode::Ok);
        TxnOutcome {
            subs,
            ..TxnOutcome::from_error_code(first.unwrap_or(ErrorCode::Ok))
        }
    }

    fn apply_single_txn(
        &mut self,
        header: &TxnHeader,
        txn: &Txn,
        prepared: &mut NextPrepared<'_, '_>,
        on_change: &mut OnChange<'_>,
    ) -> Result<Option<Stat>, ErrorCode> {
        match txn {
            Txn::Create(create) | Txn::Create2(create) => {
                let owner = if create.ephemeral {
                    header.client_id.0
                } else {
                    0
                };
                let creation = CreateArgs {
                    path: &create.path,
                    data: create.data.as_deref(),
                    acl: &create.acl,
                    owner,
                    parent_cversion: create.parent_cversion,
                    prepared: prepared(),
                };
                let created = self.create_node(header, &creation, on_change);
                // Apache ZooKeeper does this only for plain creates. Doing it for the others would
                // change the digest.
                if created == Err(ErrorCode::NodeExists)
                    && matches!(txn, Txn::Create(_))
                    && let Some(parent) = self.resolve_path(path::parent_path(&create.path))
                {
                    self.update_parent_stat(parent, header.zxid, create.parent_cversion);
                }
                created
            }
            Txn::CreateContainer(txn) => {
                let creation = CreateArgs {
                    path: &txn.path,
                    data: txn.data.as_deref(),
                    acl: &txn.acl,
                    owner: CONTAINER_OWNER,
                    parent_cversion: txn.parent_cversion,
                    prepared: prepared(),
                };
                self.create_node(header, &creation, on_change)
            }
            Txn::CreateTtl(txn) => {
                let creation = CreateArgs {
                    path: &txn.path,
                    data: txn.data.as_deref(),
                    acl: &txn.acl,
                    // Apache ZooKeeper accepts a request without a TTL and crashes here.
                    owner: ephemeral_owner_for_ttl(txn.ttl).ok_or(ErrorCode::BadArguments)?,
                    parent_cversion: txn.parent_cversion,
                    prepared: prepared(),
                };
                self.create_node(header, &creation, on_change)
            }
            Txn::Delete(txn) | Txn::DeleteContainer(txn) => self
                .delete_prepared_node(header.zxid, &txn.path, prepared(), on_change)
                .map(|()| None),
            Txn::SetData(txn) | Txn::Reconfig(txn) => self
                .apply_set_data(header, txn, prepared(), on_change)
                .map(Some),
            Txn::SetAcl(txn) => {
                let id = self.resolve_prepared(&txn.path, prepared());
                let id = id.ok_or(ErrorCode::NoNode)?;
                self.set_acl(id, &txn.acl);
                self.set_aversion(id, txn.version);
                Ok(Some(self.node_stat(id)))
            }
            Txn::CloseSession(txn) => {
                let paths = txn.paths_to_delete.as_deref().unwrap_or_default();
                self.close_session(header.client_id, header.zxid, paths, on_change);
                Ok(None)
            }
            Txn::Error(txn) => Err(to_error_code(txn.err)),
            Txn::Check(_) | Txn::CreateSession(_) => Ok(None),
            // The decoder rejects nested multis.
            Txn::Multi(_) => Err(ErrorCode::MarshallingError),
        }
    }

    fn create_node(
        &mut self,
        header: &TxnHeader,
        args: &CreateArgs<'_>,
        on_change: &mut OnChange<'_>,
    ) -> Result<Option<Stat>, ErrorCode> {
        let (parent_path, name) = split_parent_and_name(args.path).ok_or(ErrorCode::NoNode)?;
        let parent = self.resolve_prepared(parent_path, args.prepared);
        let parent = parent.ok_or(ErrorCode::NoNode)?;
        let hash = (args.prepared).map_or_else(|| self.hash_path(args.path), |it| it.hash.0);
        if let Some(existing) = self.resolve_path_with_hash(args.path, hash) {
            // The snapshot that contained this znode may lack its ACL (ZOOKEEPER-4846).
            self.set_acl(existing, args.acl);
            return Err(ErrorCode::NodeExists);
        }
        self.update_parent_stat(parent, header.zxid, args.parent_cversion);
        let zxid = header.zxid.0;
        let stat = StatPersisted {
            czxid: zxid,
            mzxid: zxid,
            ctime: header.time,
            mtime: header.time,
            ephemeral_owner: args.owner,
            pzxid: zxid,
            ..StatPersisted::default()
        };
        let acl = self.acls.intern_acl(args.acl);
        let digest = match args.prepared {
            Some(prepared) => prepared.digest,
            None => self.digest_of(args.path, args.data, &stat),
        };
        let bytes = args.data.map_or(0, <[u8]>::len);
        let id = self.insert_with_hash(
            parent,
            args.path,
            hash,
            NewNode {
                stat: stat.clone(),
                acl,
                data: args.data,
                digest: Some(digest),
            },
        );
        self.ttl_changes.created += u64::from(args.owner != 0 && self.is_ttl_node(id));
        // Quota usage is updated below, but as in Apache ZooKeeper, the response reflects the data
        // that the client sent.
        let response_stat = self.node_by_id(id).client_stat(&stat, bytes);
        self.update_quota_on_create(parent_path, name, args.path, bytes);
        on_change(&ZnodeChange {
            kind: ChangeKind::Created,
            path: args.path,
            acl: self.node_acl(id),
            parent_acl: self.node_acl(parent),
        });
        Ok(Some(response_stat))
    }

    /// Updates the parent's stat for a new child, unless the stat already reflects this create
    /// transaction.
    fn update_parent_stat(&mut self, parent: u32, zxid: Zxid, parent_cversion: i32) {
        if let Some(cversion) = next_cversion(self.cversion(parent), parent_cversion) {
            self.record_child_change(parent, cversion, zxid.0);
        }
    }

    fn delete_node(
        &mut self,
        zxid: Zxid,
        path: &str,
        on_change: &mut OnChange<'_>,
    ) -> Result<(), ErrorCode> {
        self.delete_prepared_node(zxid, path, None, on_change)
    }

    fn delete_prepared_node(
        &mut self,
        zxid: Zxid,
        path: &str,
        prepared: Option<&PreparedChange>,
        on_change: &mut OnChange<'_>,
    ) -> Result<(), ErrorCode> {
        let hash = prepared.map_or_else(|| self.hash_path(path), |it| it.hash.0);
        let id = match prepared {
            Some(_) => self.resolve_prepared(path, prepared),
            None => self.resolve_path_with_hash(path, hash),
        };
        let parent = match id.filter(|&id| id != ROOT_ID) {
            Some(id) => self.parent_id(id),
            None => split_parent_and_name(path)
                .and_then(|(parent_path, _)| self.resolve_path(parent_path))
                .ok_or(ErrorCode::NoNode)?,
        };
        // This is needed even if the znode is already gone: the snapshot included the deletion, but
        // perhaps not its effect on the parent.
        if zxid.0 > self.pzxid(parent) {
            self.record_child_change(parent, self.cversion(parent), zxid.0);
        }
        let id = id.ok_or(ErrorCode::NoNode)?;
        // If the znode has children, it was recreated later, and their transactions follow this
        // one.
        if !self.child_ids(id).is_empty() {
            self.remove_descendants(id);
        }
        let acl = self.node_by_id(id).restricted_acl().cloned();
        self.remove_and_update_usage(id, path, hash);
        on_change(&ZnodeChange {
            kind: ChangeKind::Deleted,
            path,
            acl: acl.as_ref().unwrap_or(self.acls.get_acl(OPEN_ACL_NUMBER)),
            parent_acl: self.node_acl(parent),
        });
        Ok(())
    }

    #[cold]
    fn remove_descendants(&mut self, id: u32) {
        let below: Vec<u32> = self.walk_subtree(id).skip(1).collect();
        for id in below.into_iter().rev() {
            let path = self.node_path(id);
            self.remove_and_update_usage(id, &path, self.hash_path(&path));
        }
    }

    fn remove_and_update_usage(&mut self, id: u32, path: &str, hash: u32) {
        let bytes = self.data_len(id);
        self.ttl_changes.deleted += u64::from(self.is_ttl_node(id));
        self.remove_with_hash(id, path, hash);
        self.update_quota_on_delete(path, bytes);
    }

    fn apply_set_data(
        &mut self,
        header: &TxnHeader,
        txn: &SetDataTxn,
        prepared: Option<&PreparedChange>,
        on_change: &mut OnChange<'_>,
    ) -> Result<Stat, ErrorCode> {
        let (path, data) = (txn.path.as_str(), txn.data.as_deref());
        let id = self
            .resolve_prepared(path, prepared)
            .ok_or(ErrorCode::NoNode)?;
        let modification = Modification {
            zxid: header.zxid.0,
            time: header.time,
        };
        let digest = prepared.map(|it| it.digest);
        let (old_bytes, mut stat) =
            self.set_data((id, path), data, txn.version, modification, digest);
        if self.has_quotas() {
            self.update_quota_on_set_data(path, old_bytes, data.map_or(0, <[u8]>::len));
            // The znode may be the one that stores the usage.
            stat = self.node_stat(id);
        }
        on_change(&ZnodeChange {
            kind: ChangeKind::DataChanged,
            path,
            acl: self.node_acl(id),
            parent_acl: self.node_acl(self.parent_id(id)),
        });
        Ok(stat)
    }

    /// Deletes the ephemeral znodes listed in a closeSession transaction, and then any other znodes
    /// that the session owns. The list may be shortened or absent.
    fn close_session(
        &mut self,
        session: SessionId,
        zxid: Zxid,
        paths: &[String],
        on_change: &mut OnChange<'_>,
    ) {
        self.traversals.save_ephemerals(self, session);
        for path in paths {
            // A request may have deleted it since this transaction was prepared.
            let _ = self.delete_node(zxid, path, on_change);
        }
        for path in self.ephemeral_paths(session) {
            let _ = self.delete_node(zxid, &path, on_change);
        }
    }

    fn node_stat(&self, id: u32) -> Stat {
        self.node_by_id(id).stat()
    }

    #[inline]
    pub(crate) fn parent_id(&self, id: u32) -> u32 {
        self.parent_directory(id)
            .map_or(ROOT_ID, |directory| directory.node)
    }
}

/// Splits a path into the parent path and the znode name. The parent path is empty for a child of
/// the root. Returns `None` for the root itself.
fn split_parent_and_name(path: &str) -> Option<(&str, &str)> {
    path::split_parent_and_name(path)
        .filter(|(parent, _)| path != path::ROOT_PATH && *parent != path::ROOT_PATH)
}

/// Converts the error code stored in a transaction to an `ErrorCode`. Unknown codes are not
/// expected, because no server version writes them.
fn to_error_code(err: i32) -> ErrorCode {
    ErrorCode::from_code(err).unwrap_or(ErrorCode::SystemError)
}

#[cfg(test)]
mod tests;
