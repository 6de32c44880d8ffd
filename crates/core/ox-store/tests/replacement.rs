//! Checks that a restored snapshot replaces the history, and that nothing changes before it is
//! installed. Also checks that a snapshot ends at a transaction boundary.

use std::fs;

use ox_proto::Zxid;
use ox_state::Database;
use ox_store::{
    DiskStore, IncrementalSnapshot, ReplacementError, ReplacementSnapshot, start_store,
};
use ox_txnlog::{DataDirs, SnapshotCompression};

use crate::support::member_store_settings;

/// Returns the names of the snapshot and log files in the data directory.
fn list_data_file_names(dirs: &DataDirs) -> Vec<String> {
    let found = fs::read_dir(&dirs.snap).unwrap();
    let mut names: Vec<_> = found
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.contains("snapshot") || name.starts_with("log"))
        .collect();
    names.sort();
    names
}

#[test]
fn restored_snapshot_replaces_the_history_with_any_compression() {
    let root = tempfile::tempdir().unwrap();
    for compression in [
        SnapshotCompression::None,
        SnapshotCompression::Gz,
        SnapshotCompression::Snappy,
    ] {
        let dirs_of = |name: &str| {
            let path = root.path().join(format!("{compression:?}-{name}"));
            DataDirs::open(&path, &path, true).unwrap()
        };
        let mut settings = member_store_settings();
        settings.member = None;
        let (from, to) = (dirs_of("from"), dirs_of("to"));
        let mut database = Database::new(start_store(&from, &settings).unwrap().state, 1);
        database.tree.set_last_zxid(Zxid(9));
        let mut image = IncrementalSnapshot::begin(&from, compression, &database);
        image.serialize_next_chunk(&database, usize::MAX);
        let snapshot = image.finish().unwrap().path;

        let own = Database::new(start_store(&to, &settings).unwrap().state, 1);
        let mut image = IncrementalSnapshot::begin(&to, SnapshotCompression::None, &own);
        image.serialize_next_chunk(&own, usize::MAX);
        image.finish().unwrap();
        let replacement = ReplacementSnapshot::read(&to, &settings, &snapshot).unwrap();
        assert_eq!(replacement.last_zxid(), Zxid(9));
        let copy = format!(
            "tmp.snapshot.from.{}",
            snapshot.file_name().unwrap().display()
        );
        assert_eq!(list_data_file_names(&to), ["snapshot.0", &copy]);
        // Another upload of the same snapshot is abandoned.
        let upload = root.path().join("upload");
        fs::copy(&snapshot, &upload).unwrap();
        drop(ReplacementSnapshot::read(&to, &settings, &upload).unwrap());
        // The server abandons a snapshot of its own with the same zxid.
        IncrementalSnapshot::begin(&to, settings.compression, &database)
            .write_buffered_chunk()
            .unwrap();
        let mut store = DiskStore::new(&to, settings.clone(), 1);
        let stored = || ox_txnlog::meta::read(&to).unwrap().record.metadata;
        let mut metadata = stored();
        metadata.lineage.terms[0] = Zxid::new(1, 7);
        ox_txnlog::meta::write(&to, metadata, None).unwrap();
        let state = store.restore_snapshot(replacement, Zxid(12)).unwrap();
        assert_eq!(stored().lineage.terms, [Zxid::ZERO; 3]);
        assert_eq!(state.tree.last_zxid(), Zxid(12));
        assert_eq!(list_data_file_names(&to), ["snapshot.c"]);
        let before = ox_txnlog::quarantine::list_entries(&to)
            .unwrap()
            .remove(0)
            .dirs;
        assert_eq!(list_data_file_names(&before), ["snapshot.0"]);
        assert_eq!(
            start_store(&to, &settings).unwrap().state.tree.digest(),
            database.tree.digest()
        );

        let whole = fs::read(&snapshot).unwrap();
        fs::write(&snapshot, &whole[..whole.len() / 2]).unwrap();
        let refused = ReplacementSnapshot::read(&to, &settings, &snapshot);
        assert!(
            matches!(refused, Err(ReplacementError::Unusable(_))),
            "{refused:?}"
        );
        assert_eq!(list_data_file_names(&to), ["snapshot.c"]);
    }
}
