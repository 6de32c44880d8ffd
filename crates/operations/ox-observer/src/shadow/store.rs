//! Writes the shadow's snapshots and transaction logs, in the format of a data directory.
//!
//! Invariants: only files that this process created are deleted. Snapshots are written in chunks
//! between transactions, so that they do not hold up the leader.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use ox_command::layout::VERSION_DIR_NAME;
use ox_config::Config;
use ox_proto::TxnRecord;
use ox_toolkit::directory::DataDirListing;
use ox_toolkit::state::RebuiltState;
use ox_tree::image::SnapshotTreeWriter;
use ox_txnlog::{
    CallerError, DataDirs, IoContext, LogConfig, MIN_RETAINED_SNAPSHOTS, SnapshotCompression,
    SnapshotWriter, TxnLog, log_name, purge_old_files,
};

/// A snapshot is taken after this many transactions, which is the default `snapCount`.
const SNAPSHOT_EVERY_TXNS: u64 = 100_000;
const SNAPSHOT_EVERY_BYTES: u64 = 1 << 30;
const ZNODES_PER_CHUNK: usize = 5000;

/// Creates `dir`, or checks that it is empty. It must be outside every server's directories.
pub fn prepare_shadow_dir(dir: &Path, member: Option<&Config>) -> Result<(), CallerError> {
    if let Some(enclosing) = find_server_dir(dir, member).io_context("find", dir)? {
        return Err(format!(
            "{} is within the data directory {}; pass a --data-dir elsewhere, preferably on \
             another volume, so that the shadow cannot fill a member's disk",
            dir.display(),
            enclosing.display()
        )
        .into());
    }
    fs::create_dir_all(dir).io_context("create", dir)?;
    let mut entries = dir.read_dir().io_context("list", dir)?.flatten();
    match entries.find(|entry| entry.file_name() != "lost+found") {
        None => Ok(()),
        Some(entry) => Err(format!(
            "{} already exists; pass an empty or new directory as --data-dir",
            entry.path().display()
        )
        .into()),
    }
}

/// Returns the directory that contains `dir`, if it belongs to `member` or holds any server's data.
fn find_server_dir(dir: &Path, member: Option<&Config>) -> std::io::Result<Option<PathBuf>> {
    let absolute = dir.canonicalize().or_else(|_| std::path::absolute(dir))?;
    let parent = absolute
        .ancestors()
        .skip(1)
        .find_map(|it| it.canonicalize().ok());
    let ancestors = parent.iter().flat_map(|parent| parent.ancestors());
    let used = ancestors
        .map(|it| it.join(VERSION_DIR_NAME))
        .filter(|it| it.is_dir());
    let configured = member
        .into_iter()
        .flat_map(|it| [&it.data_dir, &it.data_log_dir]);
    let configured =
        configured.filter_map(|it| Some(it.canonicalize().ok()?.join(VERSION_DIR_NAME)));
    let listing = DataDirListing {
        version_dirs: used.chain(configured).collect(),
        snapshots: Vec::new(),
        logs: Vec::new(),
    };
    listing.enclosing_data_dir(dir)
}

pub(super) struct Store {
    dirs: DataDirs,
    log: TxnLog,
    /// An empty log that exists until the first transaction. Without it, the directory would look
    /// like one whose `dataLogDir` is elsewhere.
    placeholder: Option<PathBuf>,
    snapshot: Option<(SnapshotTreeWriter, SnapshotWriter)>,
    /// The transactions since the last snapshot began, and their size.
    txns: u64,
    bytes: u64,
}

impl Store {
    /// Begins a history at `state`. If `replaces` is set, the previous one is deleted.
    pub(super) fn create(
        dir: &Path,
        replaces: bool,
        state: &RebuiltState,
    ) -> Result<Self, CallerError> {
        let files = dir.join(VERSION_DIR_NAME);
        if replaces {
            fs::remove_dir_all(&files).io_context("delete", &files)?;
        }
        // Anyone who can read the files can bypass all ACLs.
        DirBuilder::new()
            .mode(0o700)
            .create(&files)
            .io_context("create", &files)?;
        let dirs = DataDirs::open(dir, dir, false)?;
        let next = state.tree.last_zxid().next();
        let placeholder = next.map(|next| dirs.log.join(log_name(next)));
        if let Some(path) = &placeholder {
            fs::write(path, []).io_context("create", path)?;
        }
        let mut store = Self {
            placeholder,
            log: TxnLog::create(&dirs, LogConfig::default()),
            dirs,
            snapshot: None,
            txns: 0,
            bytes: 0,
        };
        store.begin_snapshot(state)?;
        Ok(store)
    }

    pub(super) fn is_writing_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    pub(super) fn append(&mut self, record: &TxnRecord) -> Result<(), CallerError> {
        if let Some(path) = self.placeholder.take() {
            fs::remove_file(&path).io_context("delete", &path)?;
        }
        let mut payload = Vec::new();
        record.encode(&mut payload);
        self.txns += 1;
        self.bytes += payload.len() as u64;
        Ok(self.log.append_record(record.header.zxid, &payload)?)
    }

    /// Syncs the log, and writes the next chunk of a snapshot if one is due.
    pub(super) fn flush(&mut self, state: &RebuiltState) -> Result<(), CallerError> {
        self.log.sync()?;
        if self.snapshot.is_none()
            && (self.txns >= SNAPSHOT_EVERY_TXNS || self.bytes >= SNAPSHOT_EVERY_BYTES)
        {
            self.log.roll()?;
            self.begin_snapshot(state)?;
        }
        self.continue_snapshot(state)
    }

    pub(super) fn close(mut self, state: &RebuiltState) -> Result<(), CallerError> {
        self.log.sync()?;
        while self.is_writing_snapshot() {
            self.continue_snapshot(state)?;
        }
        Ok(self.log.close()?)
    }

    fn begin_snapshot(&mut self, state: &RebuiltState) -> Result<(), CallerError> {
        let mut file = SnapshotWriter::create(
            &self.dirs,
            state.tree.last_zxid(),
            SnapshotCompression::None,
        )?;
        let mut bytes = Vec::new();
        let sessions = state.sessions.iter().map(|(id, timeout)| (*id, *timeout));
        let image = SnapshotTreeWriter::begin(&state.tree, sessions, &mut bytes);
        file.write(&bytes)?;
        (self.snapshot, self.txns, self.bytes) = (Some((image, file)), 0, 0);
        Ok(())
    }

    fn continue_snapshot(&mut self, state: &RebuiltState) -> Result<(), CallerError> {
        let Some((mut image, mut file)) = self.snapshot.take() else {
            return Ok(());
        };
        let (tree, mut bytes) = (&state.tree, Vec::new());
        let has_more = image.write_chunk(tree, ZNODES_PER_CHUNK, &mut bytes);
        file.write(&bytes)?;
        if has_more {
            self.snapshot = Some((image, file));
            return Ok(());
        }
        file.finish(tree.last_zxid(), tree.digest(), tree.last_zxid())?;
        purge_old_files(&self.dirs, MIN_RETAINED_SNAPSHOTS)?;
        Ok(())
    }
}
