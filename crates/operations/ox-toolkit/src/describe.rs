//! Formats transactions for display: one line each, plus one line per operation of a multi.

use std::fmt;

use ox_command::text::{escape_for_display, format_znode_data};
use ox_proto::{Acl, ErrorCode, Txn, TxnRecord};

use crate::acl::format_acl_entries;
use crate::time::format_local_time;

/// Formats the zxid, time, session and operation of a record.
pub(crate) fn describe_record(record: &TxnRecord) -> impl fmt::Display {
    fmt::from_fn(|f| {
        let header = &record.header;
        write!(
            f,
            "{}  {}  {}  ",
            header.zxid,
            format_local_time(header.time),
            header.client_id
        )?;
        let Txn::Multi(multi) = &record.txn else {
            return write!(f, "{}", describe_operation(&record.txn));
        };
        let failed = multi.txns.iter().any(|txn| matches!(txn, Txn::Error(_)));
        let outcome = if failed { " (failed)" } else { "" };
        write!(f, "multi of {}{outcome}", multi.txns.len())?;
        let mut parts = multi.txns.iter();
        parts.try_for_each(|txn| write!(f, "\n    {}", describe_operation(txn)))
    })
}

/// Formats a single operation, starting with its name.
pub fn describe_operation(txn: &Txn) -> impl fmt::Display {
    fmt::from_fn(move |f| {
        f.write_str(txn.opcode().name())?;
        if let Some(path) = txn.path() {
            write!(f, " {}", escape_for_display(path))?;
        }
        match txn {
            Txn::Create(create) | Txn::Create2(create) => {
                write!(
                    f,
                    " {}{}",
                    format_znode_data(create.data.as_deref()),
                    format_acl_suffix(&create.acl)
                )?;
                f.write_str(if create.ephemeral { ", ephemeral" } else { "" })
            }
            Txn::CreateContainer(create) => {
                write!(
                    f,
                    " {}{}",
                    format_znode_data(create.data.as_deref()),
                    format_acl_suffix(&create.acl)
                )
            }
            Txn::CreateTtl(create) => {
                let (data, acl) = (
                    format_znode_data(create.data.as_deref()),
                    format_acl_suffix(&create.acl),
                );
                write!(f, " {data}{acl}, ttl {} ms", create.ttl)
            }
            Txn::SetData(set) | Txn::Reconfig(set) => {
                write!(
                    f,
                    " {}, version {}",
                    format_znode_data(set.data.as_deref()),
                    set.version
                )
            }
            Txn::SetAcl(set) => write!(
                f,
                "{}, aclVersion {}",
                format_acl_suffix(&set.acl),
                set.version
            ),
            Txn::CreateSession(create) => write!(f, ", timeout {} ms", create.timeout_ms),
            Txn::CloseSession(close) => {
                let paths = close.paths_to_delete.as_deref().unwrap_or_default();
                let mut paths = paths.iter();
                paths.try_for_each(|path| write!(f, ", deletes {}", escape_for_display(path)))
            }
            Txn::Error(error) => match ErrorCode::from_code(error.err) {
                Some(code) => write!(f, " {code:?} ({})", error.err),
                None => write!(f, " {}", error.err),
            },
            Txn::Delete(_) | Txn::DeleteContainer(_) | Txn::Check(_) | Txn::Multi(_) => Ok(()),
        }
    })
}

/// Formats an ACL for appending to a znode description. Produces no output for the open ACL
/// (`world:anyone` with all permissions), which most znodes have.
pub fn format_acl_suffix(list: &[Acl]) -> impl fmt::Display {
    fmt::from_fn(move |f| match list {
        [Acl { perms, id }] if *perms == Acl::ALL && id.scheme == "world" => Ok(()),
        _ => write!(f, ", ACL {}", format_acl_entries(list)),
    })
}

#[cfg(test)]
mod tests {
    use ox_proto::{CreateTxn, ErrorTxn, Id, MultiTxn, SessionId, TxnHeader, Zxid};

    use super::*;

    #[test]
    fn multi_prints_each_operation_and_its_failure() {
        let create = Txn::Create(CreateTxn {
            path: "/a\x1b".into(),
            data: Some(b"x".as_slice().into()),
            acl: vec![Acl {
                perms: 9,
                id: Id::new("digest", "u:h"),
            }],
            ephemeral: true,
            parent_cversion: 1,
        });
        let error = Txn::Error(ErrorTxn { err: -101 });
        let txn = Txn::Multi(MultiTxn {
            txns: vec![create, error],
        });
        let text = describe_record(&TxnRecord {
            header: TxnHeader {
                client_id: SessionId(0x7f),
                cxid: 1,
                zxid: Zxid(0x1f),
                time: 0,
                op: txn.opcode(),
            },
            txn,
            digest: None,
        })
        .to_string();
        let (head, parts) = text.split_once('\n').unwrap();
        assert!(head.starts_with("0x1f  19"), "{head}");
        assert!(head.ends_with("  0x7f  multi of 2 (failed)"));
        assert_eq!(
            parts,
            "    create /a\\u{1b} \"x\", ACL digest:u:h:dr, ephemeral\n    error NoNode (-101)"
        );
    }
}
