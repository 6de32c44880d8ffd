//! Converts the operations of a plan to `ox-check` requests.

use std::sync::Arc;

use ox_check::{AclEntry, CreateMode, ExtendedWrite, Request, Stat};

use crate::plan::{ClickHouseOp, ClientOp, ZnodeMode};

const ALL_PERMISSIONS: i32 = 31;

/// Converts an operation to a request.
///
/// # Panics
///
/// Panics if the operation is one that the client performs without sending a request.
pub(super) fn to_request(op: ClientOp) -> Request {
    let all = |ops: Vec<ClientOp>| ops.into_iter().map(to_request).collect();
    let create = |path: String, data, mode, perms| Request::Create {
        path: path.into(),
        data: to_data(data),
        acl: world_acl(perms),
        mode: to_create_mode(mode),
    };
    match op {
        ClientOp::Create { path, data, mode } => create(path, data, mode, ALL_PERMISSIONS),
        ClientOp::CreateWithAcl {
            path,
            data,
            mode,
            perms,
        } => create(path, data, mode, perms),
        ClientOp::Delete { path, version } => Request::Delete {
            path: path.into(),
            version,
        },
        ClientOp::Set {
            path,
            data,
            version,
        } => Request::SetData {
            path: path.into(),
            data: to_data(data),
            version,
        },
        ClientOp::SetAcl { path, perms } => Request::SetAcl {
            path: path.into(),
            acl: world_acl(perms),
            version: -1,
        },
        ClientOp::Check { path, version } => Request::Check {
            path: path.into(),
            version,
        },
        ClientOp::Multi { ops } => Request::Multi(all(ops)),
        ClientOp::Get { path, watch } => Request::GetData {
            path: path.into(),
            watch,
        },
        ClientOp::Exists { path, watch } => Request::Exists {
            path: path.into(),
            watch,
        },
        ClientOp::Children { path, watch } => Request::GetChildren {
            path: path.into(),
            watch,
        },
        ClientOp::GetAcl { path } => Request::GetAcl { path: path.into() },
        ClientOp::Sync { path } => Request::Sync { path: path.into() },
        ClientOp::AddWatch { path, recursive } => Request::AddWatch {
            path: path.into(),
            recursive,
        },
        ClientOp::ClickHouse(path, op) => to_clickhouse_request(path.into(), op),
        ClientOp::MultiRead { ops } => Request::MultiRead(all(ops)),
        ClientOp::Undecodable => Request::OtherWrite,
        ClientOp::Ping => Request::Ping,
        ClientOp::Close => Request::CloseSession,
        ClientOp::Reconnect | ClientOp::MoveTo { .. } | ClientOp::Idle { .. } => {
            panic!("{op:?} is not a request")
        }
    }
}

fn to_clickhouse_request(path: Arc<str>, op: ClickHouseOp) -> Request {
    let write = match op {
        ClickHouseOp::CheckNotExists { version } => ExtendedWrite::CheckNotExists { version },
        ClickHouseOp::TryRemove { version } => ExtendedWrite::TryRemove { version },
        ClickHouseOp::RemoveRecursive { limit } => ExtendedWrite::RemoveRecursive { limit },
        ClickHouseOp::CreateIfNotExists { data, mode, perms } => ExtendedWrite::CreateIfNotExists {
            data: to_data(data),
            acl: world_acl(perms),
            mode: to_create_mode(mode),
        },
        ClickHouseOp::CheckStat {
            version,
            stat_version,
            cversion,
            ephemeral_owner,
            num_children,
        } => ExtendedWrite::CheckStat {
            version,
            stat: Stat {
                czxid: -1,
                mzxid: -1,
                ctime: -1,
                mtime: -1,
                version: stat_version,
                cversion,
                aversion: -1,
                ephemeral_owner,
                data_length: -1,
                num_children,
                pzxid: -1,
            },
        },
        ClickHouseOp::ListRecursive { limit } => return Request::ListRecursive { path, limit },
        ClickHouseOp::FilteredList {
            watch,
            ephemeral,
            stats,
            data,
        } => {
            return Request::FilteredList {
                path,
                watch,
                ephemeral,
                stats,
                data,
            };
        }
    };
    Request::Extended { path, write }
}

fn to_data(text: String) -> Option<Arc<[u8]>> {
    Some(text.into_bytes().into())
}

fn world_acl(perms: i32) -> Arc<[AclEntry]> {
    Arc::new([AclEntry::new(perms, "world", "anyone")])
}

fn to_create_mode(mode: ZnodeMode) -> CreateMode {
    match mode {
        ZnodeMode::Persistent => CreateMode::Persistent,
        ZnodeMode::Ephemeral => CreateMode::Ephemeral,
        ZnodeMode::PersistentSequential => CreateMode::PersistentSequential,
        ZnodeMode::EphemeralSequential => CreateMode::EphemeralSequential,
    }
}
