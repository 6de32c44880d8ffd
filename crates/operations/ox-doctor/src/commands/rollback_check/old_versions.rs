//! Finds data that ZooKeeper 3.4 or 3.5 cannot read.

use ox_proto::{Txn, TxnRecord, Zxid};
use ox_store::StartedStore;
use ox_txnlog::{
    DataDirs, IoContext, IoFailure, LogFile, SnapshotCompression, list_log_files,
    list_snapshot_files,
};

use super::Obstacle;
use super::layout::Layout;

const OFFLINE_ROLLBACK: &str = "roll back offline: start this server again, stop the clients, delete \
    all container and TTL nodes, and run 'oxkeeper backup'. Then stop all servers, and restore that \
    backup on each; see docs/getting-started/migration.md";

/// Returns the `4` of `3.4` or `3.4.14`.
pub(super) fn parse_minor_version(text: &str) -> Result<u32, &'static str> {
    let minor = text.strip_prefix("3.").and_then(|it| it.split('.').next());
    let minor = minor.and_then(|it| it.parse().ok()).filter(|it| *it >= 4);
    minor.ok_or("expected 3.4 or a later 3.x version, such as 3.9.5")
}

/// Returns each obstacle with the newest minor version that it affects.
pub(super) fn find_unreadable_data(
    dirs: &DataDirs,
    store: &StartedStore,
) -> Result<Vec<(u32, Obstacle)>, IoFailure> {
    let mut found = Vec::new();
    let newest = list_snapshot_files(dirs)?.into_iter().next();
    if let Some(file) = newest.filter(|it| it.compression != SnapshotCompression::None) {
        let path = file.path.display();
        let reason = format!("ZooKeeper 3.4 and 3.5 cannot read the compressed snapshot {path}");
        let remedy = "decompress it with 'oxkeeper snapshot convert', and move the original away";
        found.push((5, Obstacle::new(reason, remedy)));
    }
    let tree = &store.state.tree;
    let node = tree.container_nodes(0).chain(tree.ttl_nodes(0)).next();
    let reason = match node {
        Some((_, node)) => Some(format!(
            "ZooKeeper 3.4 would treat the container or TTL node {} as ephemeral",
            node.path()
        )),
        None => find_newer_txn(dirs, store.snapshot.unwrap_or(Zxid::ZERO))?,
    };
    found.extend(reason.map(|reason| (4, Obstacle::new(reason, OFFLINE_ROLLBACK))));
    Ok(found)
}

/// Returns an obstacle for 3.4 if the members are not in `zoo.cfg`, where it would look for them.
pub(super) fn find_dynamic_config(layout: &Layout) -> Option<(u32, Obstacle)> {
    let obstacle = Obstacle::new(
        "ZooKeeper 3.4 would ignore dynamicConfigFile, and start as a standalone server",
        "replace that key with the server.N lines, in the form HOST:PORT:PORT, and set clientPort",
    );
    (layout.is_member && layout.has_dynamic_config).then_some((4, obstacle))
}

/// Describes the first transaction that 3.4 cannot decode. It reads a log from its start, even if the
/// snapshot covers a part of it.
fn find_newer_txn(dirs: &DataDirs, snapshot: Zxid) -> Result<Option<String>, IoFailure> {
    let logs = list_log_files(dirs.disk(), &dirs.log).io_context("list", &dirs.log)?;
    let covered = logs.partition_point(|&(_, first)| first <= snapshot);
    for (path, _) in logs.into_iter().skip(covered.saturating_sub(1)) {
        let Ok(mut log) = LogFile::open(dirs.disk(), path)? else {
            continue;
        };
        while let Ok(zxid) = log.next_record()? {
            let record = TxnRecord::decode(log.payload(), TxnRecord::MAX_LEN);
            if record.is_ok_and(|record| is_newer_than_3_4(&record.txn)) {
                return Ok(Some(format!(
                    "ZooKeeper 3.4 cannot read the transaction at zxid {zxid} in {}",
                    log.path().display()
                )));
            }
        }
    }
    Ok(None)
}

fn is_newer_than_3_4(txn: &Txn) -> bool {
    match txn {
        Txn::Multi(multi) => multi.txns.iter().any(is_newer_than_3_4),
        Txn::Create2(_)
        | Txn::CreateContainer(_)
        | Txn::CreateTtl(_)
        | Txn::DeleteContainer(_)
        | Txn::Reconfig(_) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_in_a_dynamic_file_rule_out_3_4() {
        let dir = tempfile::tempdir().unwrap();
        let (config, dynamic) = (dir.path().join("zoo.cfg"), dir.path().join("dynamic"));
        let members = "server.1=a:1:2\nserver.2=b:1:2".to_owned();
        std::fs::write(&dynamic, &members).unwrap();
        let key = format!("dynamicConfigFile={}", dynamic.display());
        for (lines, expected) in [(members, None), (key, Some(4))] {
            std::fs::write(&config, format!("dataDir=/data\n{lines}")).unwrap();
            let layout = Layout::read(&config).ok().unwrap();
            let newest_affected = find_dynamic_config(&layout).map(|(minor, _)| minor);
            assert_eq!(newest_affected, expected);
        }
    }
}
