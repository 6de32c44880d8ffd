//! Validates write requests and turns them into transactions.
//!
//! Invariant: checks run against the tree plus all earlier proposals, so a prepared transaction
//! applies successfully on every server. Source: `PrepRequestProcessor.java`; client-protocol.md
//! 4.3 to 4.7, 5.3 and 10.

use std::mem::take;
use std::sync::Arc;

use bytes::Bytes;
use ox_jute::Jute as _;
use ox_proto::time::WallMs;
use ox_proto::{
    Acl, CheckVersionRequest, CheckVersionTxn, Create, CreateContainerTxn, CreateMode,
    CreateTtlTxn, CreateTxn, DeleteRequest, DeleteTxn, ErrorCode, ErrorTxn, Id, MultiOp, MultiTxn,
    OpCode, RawAcl, ReconfigError, ReconfigRequest, SessionId, SetAclRequest, SetAclTxn,
    SetDataRequest, SetDataTxn, StatPersisted, Txn, TxnDigest, WriteOperation, Zxid, path,
};
use ox_state::{Limit, ResourceLimits};
use ox_tree::acl::is_open_acl;
use ox_tree::{
    CONTAINER_OWNER, DataTree, MAX_TTL_MS, OwnerKind, TreeOptions, ephemeral_owner_for_ttl,
    next_cversion, owner_kind,
};

use crate::auth::AuthSettings;
use crate::auth::acl::{self, AclPermissionCache};
use crate::limits::{LimitBreach, is_acl_growth, is_exempt_lock, is_exempt_quota_write};
use crate::protocol::clickhouse::KEEPER_PATH;
use crate::settings::{CoreSettings, ReaperSettings};
use crate::writes::pending::{PendingNode, PendingView};
use crate::writes::quota::{PendingQuotas, UsageDelta, ZnodeChange};
use crate::writes::reaper::is_collectable;
use crate::writes::reconfig::ReconfigPlanner;

mod clickhouse;
mod close_session;

/// Converts write requests into transactions, and tracks the changes of the transactions that have
/// not been applied yet.
#[derive(Debug)]
pub(crate) struct TxnPreparer {
    pending: PendingView,
    quotas: PendingQuotas,
    auth: AuthSettings,
    options: TreeOptions,
    ttl_nodes: bool,
    close_session_lists: bool,
    max_close_record: usize,
    /// Whether `/keeper` is reserved for ClickHouse's extensions.
    reserves_keeper_path: bool,
    max_record: usize,
    reaper: ReaperSettings,
    /// The open ACL (`world:anyone:cdrwa`).
    open: [Acl; 1],
    /// The cached results of the ACL checks for the current transaction. The entries stay valid
    /// because an ACL that the transaction replaces is not freed until the cache is cleared.
    acl_cache: AclPermissionCache,
    /// The limit or quota that the current transaction has exceeded.
    breach: Option<LimitBreach>,
}

/// The context in which a request is prepared.
pub(crate) struct PrepareContext<'a> {
    /// The committed tree. Use [`TxnPreparer::existing_node`] to include pending changes.
    pub(crate) tree: &'a DataTree,
    pub(crate) limits: ResourceLimits,
    pub(crate) members: ReconfigPlanner<'a>,
    /// The zxid that the transaction will have.
    pub(crate) zxid: Zxid,
    /// The transaction's Unix time in milliseconds.
    pub(crate) time: WallMs,
    pub(crate) session: SessionId,
    pub(crate) ids: &'a [Id],
    /// The result of validating the session for a write. It is an error if the session has expired
    /// or has moved to another server.
    ///
    /// The error is reported for each operation in a multi. For a create, the flags are validated
    /// first.
    pub(crate) writes: Result<(), ErrorCode>,
    /// The result of checking that the session is allowed to create ephemeral znodes.
    pub(crate) ephemerals: Result<(), ErrorCode>,
}

impl TxnPreparer {
    /// Creates a preparer for a tree without pending changes.
    pub(crate) fn new(tree: &DataTree, hash_seed: u64, settings: &CoreSettings) -> Self {
        Self {
            pending: PendingView::new(tree, hash_seed),
            quotas: PendingQuotas::default(),
            auth: settings.auth.clone(),
            options: settings.tree,
            ttl_nodes: settings.ttl_nodes,
            close_session_lists: settings.close_session_lists,
            max_close_record: settings.max_close_record.min(settings.max_record),
            reserves_keeper_path: settings.clickhouse.is_some(),
            max_record: settings.max_record,
            reaper: settings.reaper,
            open: [Acl::world(Acl::ALL)],
            acl_cache: AclPermissionCache::default(),
            breach: None,
        }
    }

    /// Starts a transaction, which [`roll_back`](Self::roll_back) can undo.
    #[inline]
    pub(crate) fn begin_txn(&mut self) {
        self.pending.begin_proposal();
        self.quotas.begin_proposal();
        self.acl_cache.clear();
    }

    /// Discards the current transaction.
    pub(crate) fn roll_back(&mut self) {
        self.pending.roll_back();
        self.quotas.roll_back();
    }

    /// Takes the limit or quota that the transaction that was just prepared has exceeded.
    pub(crate) fn take_breach(&mut self) -> Option<LimitBreach> {
        self.breach.take()
    }

    /// Returns the digest for the transaction that was just prepared.
    #[inline]
    pub(crate) fn txn_digest(&self) -> Option<TxnDigest> {
        self.options.digest.then(|| TxnDigest {
            version: TxnDigest::FORMAT_VERSION,
            tree_digest: self.pending.tree_digest(),
        })
    }

    /// Returns the changes of the outstanding proposals.
    pub(crate) fn pending(&self) -> &PendingView {
        &self.pending
    }

    /// Drops the pending changes of the applied transaction `zxid`.
    #[inline]
    pub(crate) fn on_applied(&mut self, zxid: Zxid) {
        self.pending.on_applied(zxid);
        self.quotas.on_applied(zxid);
    }

    /// Asserts that the pending changes are consistent.
    pub(crate) fn assert_invariants(&self) {
        self.pending.assert_invariants();
    }

    /// Prepares the transaction for any write request. Like the methods for each type of request, it
    /// moves the paths, data and ACLs into the transaction. An operation that fails keeps its path.
    #[inline]
    pub(crate) fn prepare_write(
        &mut self,
        cx: &PrepareContext<'_>,
        write: &mut WriteOperation,
    ) -> Result<Txn, ErrorCode> {
        match write {
            WriteOperation::Create(create) => self.prepare_create(cx, create),
            WriteOperation::Delete(request) => self.prepare_delete(cx, request),
            WriteOperation::SetData(request) => self.prepare_set_data(cx, request),
            WriteOperation::SetAcl(request) => self.prepare_set_acl(cx, request),
            WriteOperation::Multi(ops) => self.prepare_multi(cx, ops),
            WriteOperation::Extended(write) => self.prepare_extended_write(cx, write),
            WriteOperation::Reconfig(request) => self.prepare_reconfig(cx, request),
            // A session can be closed through any server (quorum.md 5.8).
            WriteOperation::CloseSession => Ok(self.prepare_close_session(cx)),
        }
    }

    /// Prepares the transaction for a create request of any type.
    pub(crate) fn prepare_create(
        &mut self,
        cx: &PrepareContext<'_>,
        create: &mut Create,
    ) -> Result<Txn, ErrorCode> {
        let mode = self.create_mode(create)?;
        if mode.is_ephemeral() {
            cx.ephemerals?;
        }
        cx.writes?;
        let is_valid = path::is_valid(&create.path);
        if !is_valid && !path::contains_slash_and_no_nul(&create.path) {
            return Err(ErrorCode::BadArguments);
        }
        let acl = self.resolve_acl(cx, &mut create.acl)?;
        let above = path::parent_path(&create.path).len();
        let mut parent = self.node_if_permitted(cx, &create.path[..above], Acl::CREATE)?;
        let sequential_path = if mode.is_sequential() {
            Some(format!("{}{:010}", create.path, parent.sequence))
        } else {
            None
        };
        let path = sequential_path.as_deref().unwrap_or(&create.path);
        // A sequence number can make a path valid, but never invalid.
        if !is_valid && !path::is_valid(path) {
            return Err(ErrorCode::BadArguments);
        }
        let hash = cx.tree.path_hash(path);
        if self.pending.contains_with_hash(cx.tree, path, hash) {
            return Err(ErrorCode::NodeExists);
        }
        if self.reserves_keeper_path && path == KEEPER_PATH {
            return Err(ErrorCode::BadArguments);
        }
        if self.is_ephemeral(&parent.stat) {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let data = create.data.take();
        check_quota_data(path, data.as_deref())?;
        let growth = UsageDelta::from_data_lengths(None, Some(data.as_ref().map_or(0, Bytes::len)));
        self.check_quota(cx, path, growth)?;

        let ephemeral = mode.is_ephemeral() && create.op != OpCode::CreateContainer;
        let owner = match create.op {
            OpCode::CreateContainer => CONTAINER_OWNER,
            OpCode::CreateTtl => {
                ephemeral_owner_for_ttl(create.ttl).ok_or(ErrorCode::BadArguments)?
            }
            _ if ephemeral => cx.session.0,
            _ => 0,
        };
        if cx.limits.is_memory_exhausted(cx.tree) {
            let data = data.as_deref().unwrap_or_default();
            let may_be_lock = ephemeral || owner == CONTAINER_OWNER;
            let is_lock = may_be_lock && is_exempt_lock(&cx.limits, cx.tree, (path, data, &acl));
            // The tree stores equal ACLs once.
            let has_known_acl = is_open_acl(&acl) || parent.acl.as_deref() == Some(&acl);
            let is_quota = has_known_acl && is_exempt_quota_write(cx.tree, path, data.len());
            if !is_lock && !is_quota {
                return Err(self.reject(Limit::Memory));
            }
        }
        if ephemeral
            && let Some(limit) = cx.limits.ephemerals_per_session
            && self.pending.owns_at_least(cx.tree, cx.session, limit)
        {
            return Err(self.reject(Limit::Ephemerals));
        }
        let path = sequential_path.unwrap_or_else(|| take(&mut create.path));
        parent.sequence = parent.sequence.wrapping_add(1);
        parent.children += 1;
        let (parent_cversion, handle) = (parent.sequence, parent.handle());
        let after = match next_cversion(parent.stat.cversion, parent_cversion) {
            Some(cversion) => (cversion, cx.zxid.0),
            None => (parent.stat.cversion, parent.stat.pzxid),
        };
        (self.pending).record_child_change(cx.tree, cx.zxid, &path[..above], &mut parent, after);
        let mut node = PendingNode::new(new_node_stat(cx, owner), restricted_acl(&acl), hash);
        (self.pending).record_create(
            cx.tree,
            cx.zxid,
            (&path, data.as_deref()),
            &mut node,
            handle,
        );
        self.record_usage(cx, &path, data.as_deref(), growth);
        Ok(match create.op {
            OpCode::CreateContainer => Txn::CreateContainer(CreateContainerTxn {
                path,
                data,
                acl,
                parent_cversion,
            }),
            OpCode::CreateTtl => Txn::CreateTtl(CreateTtlTxn {
                path,
                data,
                acl,
                parent_cversion,
                ttl: create.ttl,
            }),
            OpCode::Create2 => Txn::Create2(CreateTxn {
                path,
                data,
                acl,
                ephemeral,
                parent_cversion,
            }),
            _ => Txn::Create(CreateTxn {
                path,
                data,
                acl,
                ephemeral,
                parent_cversion,
            }),
        })
    }

    /// Returns the create mode if the flags are consistent with the opcode and the TTL.
    fn create_mode(&self, create: &Create) -> Result<CreateMode, ErrorCode> {
        let mode = CreateMode::from_flags(create.flags).ok_or(ErrorCode::BadArguments)?;
        if mode.is_ttl() && !self.ttl_nodes {
            return Err(ErrorCode::Unimplemented);
        }
        let ttl_fits = if mode.is_ttl() {
            create.op == OpCode::CreateTtl && (1..=MAX_TTL_MS).contains(&create.ttl)
        } else {
            // Apache ZooKeeper accepts a createTTL without a TTL and then crashes.
            create.op != OpCode::CreateTtl && create.ttl < 0
        };
        if ttl_fits {
            Ok(mode)
        } else {
            Err(ErrorCode::BadArguments)
        }
    }

    /// Prepares the transaction for a delete request.
    pub(crate) fn prepare_delete(
        &mut self,
        cx: &PrepareContext<'_>,
        request: &mut DeleteRequest,
    ) -> Result<Txn, ErrorCode> {
        cx.writes?;
        let path = request.path.as_str();
        check_deletable(path)?;
        let mut parent = self.node_if_permitted(cx, path::parent_path(path), Acl::DELETE)?;
        let mut node = self.existing_node(cx, path)?;
        check_version(request.version, node.stat.version)?;
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        self.record_pending_delete(cx, path, &mut node, &mut parent);
        let path = take(&mut request.path);
        Ok(Txn::Delete(DeleteTxn { path }))
    }

    /// Prepares the deletion of an empty container or expired TTL node. The znode may have changed
    /// since it was selected for deletion, so all conditions are checked again.
    pub(crate) fn prepare_delete_container(
        &mut self,
        cx: &PrepareContext<'_>,
        path: &str,
    ) -> Option<Txn> {
        let mut node = self.existing_node(cx, path).ok()?;
        let mut parent = self.existing_node(cx, path::parent_path(path)).ok()?;
        let (stat, children) = (&node.stat, node.children);
        let collectable = is_collectable(&self.reaper, &self.options, cx.time, stat, children);
        if !collectable || check_deletable(path).is_err() {
            return None;
        }
        self.record_pending_delete(cx, path, &mut node, &mut parent);
        Some(Txn::DeleteContainer(DeleteTxn {
            path: path.to_owned(),
        }))
    }

    #[inline]
    fn record_pending_delete(
        &mut self,
        cx: &PrepareContext<'_>,
        path: &str,
        node: &mut PendingNode,
        parent: &mut PendingNode,
    ) {
        let growth = UsageDelta::from_data_lengths(Some(node.length), None);
        let parent_path = path::parent_path(path);
        (self.pending).record_deleted_children(cx.tree, cx.zxid, parent_path, parent, 1);
        self.pending.record_delete(cx.zxid, path, node);
        self.record_usage(cx, path, None, growth);
    }

    /// Prepares the transaction for a setData request.
    pub(crate) fn prepare_set_data(
        &mut self,
        cx: &PrepareContext<'_>,
        request: &mut SetDataRequest,
    ) -> Result<Txn, ErrorCode> {
        let (path, data) = (request.path.as_str(), request.data.as_deref());
        cx.writes?;
        check_path(path)?;
        let mut node = self.node_if_permitted(cx, path, Acl::WRITE)?;
        check_quota_data(path, data)?;
        let length = data.map_or(0, <[u8]>::len);
        let growth = UsageDelta::from_data_lengths(Some(node.length), Some(length));
        self.check_quota(cx, path, growth)?;
        let version = check_version(request.version, node.stat.version)?;
        if length > node.length
            && cx.limits.is_memory_exhausted(cx.tree)
            && !is_exempt_quota_write(cx.tree, path, length)
        {
            return Err(self.reject(Limit::Memory));
        }
        node.stat.version = version;
        node.stat.mzxid = cx.zxid.0;
        node.stat.mtime = cx.time.0;
        (self.pending).record_set_data(cx.tree, cx.zxid, (path, data), &mut node);
        self.record_usage(cx, path, data, growth);
        Ok(Txn::SetData(SetDataTxn {
            path: take(&mut request.path),
            data: request.data.take(),
            version,
        }))
    }

    /// Prepares the transaction for a setACL request.
    pub(crate) fn prepare_set_acl(
        &mut self,
        cx: &PrepareContext<'_>,
        request: &mut SetAclRequest,
    ) -> Result<Txn, ErrorCode> {
        cx.writes?;
        check_path(&request.path)?;
        let acl = self.resolve_acl(cx, &mut request.acl)?;
        let mut node = self.node_if_permitted(cx, &request.path, Acl::ADMIN)?;
        let version = check_version(request.version, node.stat.aversion)?;
        let previous = node.acl.as_deref().unwrap_or(&self.open);
        if is_acl_growth(&cx.limits, cx.tree, previous, &acl)
            && cx.limits.is_memory_exhausted(cx.tree)
        {
            return Err(self.reject(Limit::Memory));
        }
        let path = take(&mut request.path);
        node.acl = restricted_acl(&acl);
        (self.pending).record_set_acl(cx.tree, cx.zxid, &path, &mut node, version);
        Ok(Txn::SetAcl(SetAclTxn { path, acl, version }))
    }

    /// Prepares the transaction for a version check in a multi.
    pub(crate) fn prepare_version_check(
        &mut self,
        cx: &PrepareContext<'_>,
        request: &mut CheckVersionRequest,
    ) -> Result<Txn, ErrorCode> {
        cx.writes?;
        check_path(&request.path)?;
        let node = self.node_if_permitted(cx, &request.path, Acl::READ)?;
        let version = check_version(request.version, node.stat.version)?;
        let path = take(&mut request.path);
        Ok(Txn::Check(CheckVersionTxn { path, version }))
    }

    /// Prepares the transaction for a multi request. If an operation fails, the result is still a
    /// multi transaction, with errors for the failed operation and all later ones. In cases where
    /// Apache ZooKeeper would throw an unchecked exception, the request fails with a single error
    /// instead.
    pub(crate) fn prepare_multi(
        &mut self,
        cx: &PrepareContext<'_>,
        ops: &mut [MultiOp],
    ) -> Result<Txn, ErrorCode> {
        cx.tree.prefetch_paths(ops.iter().map(MultiOp::path));
        self.prepare_operations(cx, ops.iter_mut(), |prep, op| prep.prepare_multi_op(cx, op))
    }

    /// Prepares a multi transaction with the part that `prepare` returns for each operation.
    fn prepare_operations<Op>(
        &mut self,
        cx: &PrepareContext<'_>,
        ops: impl ExactSizeIterator<Item = Op>,
        mut prepare: impl FnMut(&mut Self, Op) -> Result<Txn, ErrorCode>,
    ) -> Result<Txn, ErrorCode> {
        let mut failed = false;
        let mut txns = Vec::with_capacity(ops.len());
        for op in ops {
            self.quotas.begin_operation(txns.len());
            let outcome = if failed {
                Err(ErrorCode::RuntimeInconsistency)
            } else {
                prepare(self, op)
            };
            failed |= outcome.is_err();
            txns.push(outcome.unwrap_or_else(|error| Txn::Error(ErrorTxn { err: error.code() })));
        }
        if !failed && let Some((index, breach)) = self.quotas.first_deferred_breach(cx.tree) {
            let error = |error: ErrorCode| Txn::Error(ErrorTxn { err: error.code() });
            self.breach = Some(LimitBreach::Quota(Box::new(breach)));
            txns[index..].fill(error(ErrorCode::RuntimeInconsistency));
            txns[index] = error(ErrorCode::QuotaExceeded);
            failed = true;
        }
        if failed {
            self.roll_back();
        }
        let exception = Txn::Error(ErrorTxn {
            err: ErrorCode::MarshallingError.code(),
        });
        if failed && txns.contains(&exception) {
            Err(ErrorCode::MarshallingError)
        } else {
            Ok(Txn::Multi(MultiTxn { txns }))
        }
    }

    #[inline]
    fn prepare_multi_op(
        &mut self,
        cx: &PrepareContext<'_>,
        op: &mut MultiOp,
    ) -> Result<Txn, ErrorCode> {
        match op {
            MultiOp::Create(create) => {
                let mut txn = self.prepare_create(cx, create)?;
                reencode_multi_op_acl(&mut txn);
                Ok(txn)
            }
            MultiOp::Delete(request) => self.prepare_delete(cx, request),
            MultiOp::SetData(request) => self.prepare_set_data(cx, request),
            MultiOp::Check(request) => self.prepare_version_check(cx, request),
            MultiOp::GetData(_) | MultiOp::GetChildren(_) => Err(ErrorCode::MarshallingError),
        }
    }

    /// Prepares a reconfiguration, which requires write permission on `/zookeeper/config`.
    fn prepare_reconfig(
        &mut self,
        cx: &PrepareContext<'_>,
        request: &ReconfigRequest,
    ) -> Result<Txn, ErrorCode> {
        let planned = cx.members.compute_new_config(request);
        // Apache ZooKeeper checks the session after this, but before everything else.
        if !matches!(planned, Err(ReconfigError::Disabled)) {
            cx.writes?;
        }
        let mut config = planned.map_err(|error| {
            tracing::warn!(session = %cx.session, "Reconfig failed - {error}");
            error.error_code()
        })?;
        config.version = cx.zxid.0;
        let path = path::CONFIG_PATH.to_owned();
        let data = Bytes::from(config.to_string());
        let mut node = self.node_if_permitted(cx, &path, Acl::WRITE)?;
        node.stat.version = -1;
        node.stat.mzxid = cx.zxid.0;
        node.stat.mtime = cx.time.0;
        (self.pending).record_set_data(cx.tree, cx.zxid, (&path, Some(&data)), &mut node);
        Ok(Txn::Reconfig(SetDataTxn {
            path,
            data: Some(data),
            version: -1,
        }))
    }

    fn resolve_acl(
        &self,
        cx: &PrepareContext<'_>,
        request_acl: &mut Option<Vec<RawAcl>>,
    ) -> Result<Vec<Acl>, ErrorCode> {
        match acl::take_world_acl(request_acl) {
            Some(acl) => Ok(acl),
            None => acl::resolve_acl(
                &self.auth,
                request_acl.as_deref(),
                cx.ids,
                self.max_record,
                cx.members.uses_uri_identities(),
            ),
        }
    }

    #[inline]
    fn existing_node(&self, cx: &PrepareContext<'_>, path: &str) -> Result<PendingNode, ErrorCode> {
        self.pending.lookup_node(cx.tree, path)
    }

    /// Returns the znode if the client has permission `perm` on it.
    #[inline]
    fn node_if_permitted(
        &mut self,
        cx: &PrepareContext<'_>,
        path: &str,
        perm: i32,
    ) -> Result<PendingNode, ErrorCode> {
        let node = self.existing_node(cx, path);
        if let Ok(PendingNode { acl: Some(acl), .. }) = &node
            && !self.acl_cache.has_permission(&self.auth, acl, perm, cx.ids)
        {
            return Err(ErrorCode::NoAuth);
        }
        node
    }

    fn is_ephemeral(&self, stat: &StatPersisted) -> bool {
        let kind = owner_kind(stat.ephemeral_owner, &self.options);
        matches!(kind, OwnerKind::Ephemeral(_))
    }

    #[inline]
    fn check_quota(
        &mut self,
        cx: &PrepareContext<'_>,
        path: &str,
        growth: UsageDelta,
    ) -> Result<(), ErrorCode> {
        if !cx.limits.enforces_quotas {
            return Ok(());
        }
        let Some(breach) = self.quotas.check_limits(cx.tree, path, growth)? else {
            return Ok(());
        };
        let is_hard = breach.is_hard;
        self.breach = Some(LimitBreach::Quota(Box::new(breach)));
        if is_hard {
            Err(ErrorCode::QuotaExceeded)
        } else {
            Ok(())
        }
    }

    #[cold]
    fn reject(&mut self, limit: Limit) -> ErrorCode {
        self.breach = Some(LimitBreach::Limit(limit));
        ErrorCode::BadArguments
    }

    #[inline]
    fn record_usage(
        &mut self,
        cx: &PrepareContext<'_>,
        path: &str,
        data: Option<&[u8]>,
        growth: UsageDelta,
    ) {
        let change = ZnodeChange {
            zxid: cx.zxid,
            path,
            data,
            growth,
        };
        self.quotas
            .record_change(cx.tree, &mut self.pending, change);
    }
}

/// Returns a shared copy of an ACL, or `None` for the open ACL.
#[inline]
fn restricted_acl(acl: &[Acl]) -> Option<Arc<[Acl]>> {
    (!is_open_acl(acl)).then(|| acl.into())
}

fn new_node_stat(cx: &PrepareContext<'_>, ephemeral_owner: i64) -> StatPersisted {
    StatPersisted {
        czxid: cx.zxid.0,
        mzxid: cx.zxid.0,
        ctime: cx.time.0,
        mtime: cx.time.0,
        version: 0,
        cversion: 0,
        aversion: 0,
        ephemeral_owner,
        pzxid: cx.zxid.0,
    }
}

fn check_path(path: &str) -> Result<(), ErrorCode> {
    if path::is_valid(path) {
        Ok(())
    } else {
        Err(ErrorCode::BadArguments)
    }
}

/// Rejects quota data that cannot be parsed. Such data crashes Apache ZooKeeper versions before
/// 3.10, both when it is written and at every later restart.
fn check_quota_data(path: &str, data: Option<&[u8]>) -> Result<(), ErrorCode> {
    if ox_tree::accepts_quota_data(path, data) {
        Ok(())
    } else {
        Err(ErrorCode::BadArguments)
    }
}

fn check_deletable(path: &str) -> Result<(), ErrorCode> {
    let is_acceptable = path::is_valid(path) || path::contains_slash_and_no_nul(path);
    if is_acceptable && !path::is_reserved(path) {
        Ok(())
    } else {
        Err(ErrorCode::BadArguments)
    }
}

/// Checks that the current version matches `expected`, and returns the next version. An expected
/// version of -1 matches any version.
///
/// Because -1 is the wildcard, it is skipped as a version: -2 is followed by 0. Logs from older
/// servers that did not skip -1 still replay unchanged, because transactions store the new version.
fn check_version(expected: i32, current: i32) -> Result<i32, ErrorCode> {
    if expected != -1 && expected != current {
        Err(ErrorCode::BadVersion)
    } else if current == -2 {
        Ok(0)
    } else {
        Ok(current.wrapping_add(1))
    }
}

/// Encodes and then decodes an operation of a multi, as Apache ZooKeeper does before applying it.
/// This alters ACL IDs that contain characters above U+FFFF, because the encoding does not preserve
/// surrogate pairs. Paths are unaffected, because they cannot contain such characters.
fn reencode_multi_op_acl(operation: &mut Txn) {
    let acl = match operation {
        Txn::Create(txn) | Txn::Create2(txn) => &mut txn.acl,
        Txn::CreateContainer(txn) => &mut txn.acl,
        Txn::CreateTtl(txn) => &mut txn.acl,
        _ => return,
    };
    for Id { scheme, id } in acl.iter_mut().map(|entry| &mut entry.id) {
        for text in [scheme, id] {
            if !ox_jute::is_ascii(text.as_bytes()) && text.chars().any(|letter| '\u{ffff}' < letter)
            {
                let mut record = Vec::new();
                text.encode(&mut record);
                *text = ox_jute::decode(&record).expect("a string that was just written");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_version_is_never_minus_one() {
        for (current, next) in [(0, 1), (i32::MAX, i32::MIN), (-3, -2), (-2, 0), (-1, 0)] {
            assert_eq!(check_version(-1, current), Ok(next), "after {current}");
        }
        assert_eq!(check_version(-2, -2), Ok(0));
        assert_eq!(check_version(-2, -3), Err(ErrorCode::BadVersion));
    }
}
