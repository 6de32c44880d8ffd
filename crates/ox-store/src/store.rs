//! Owns the transaction log and the epoch files of a running server.
//!
//! Invariant: the work of a call is durable when the call succeeds. After the first error nothing
//! more may be called, because nothing that is not durable may be acknowledged, and a retry that
//! succeeds does not prove that a failed sync has been made up for. Source:
//! `SyncRequestProcessor.java`; storage.md 3.2 and 3.3, quorum.md 3.7 and 8.

use std::io;

use ox_mutant::{Mutant, is_on};
use ox_proto::{EnsembleConfig, Zxid};
use ox_replica::{Database, State};
use ox_txnlog::{
    DataDirs, Disk, EpochFiles, EpochName, IoFailure, Log, LogError, SnapshotError, SyncReport,
    TruncateError, truncate,
};
use ox_zab::{DiskDone, DiskRequest, KnownData};

use crate::config_files::ConfigFiles;
use crate::image::{Progress, SnapshotImage};
use crate::known_data;
use crate::load::{LoadError, load};
use crate::repair;
use crate::replaced;
use crate::replacement::Replacement;
use crate::settings::StoreSettings;
use crate::spare_configs;
use crate::trigger::Trigger;

/// The number of znodes read under one lock when a state is written.
const CHUNK: usize = 200;

/// A finished request to the disk.
#[derive(Debug)]
pub enum Done {
    Done(DiskDone),
    /// The request is done, and this is the state that the disk holds now.
    Reloaded(DiskDone, Box<State>),
}

/// Why the disk cannot do what it should.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// The log accepts no more records.
    #[error(transparent)]
    Log(#[from] LogError),
    /// An epoch could not be stored.
    #[error("cannot store an epoch: {0}")]
    Epoch(#[source] IoFailure),
    /// A configuration could be written neither to its place nor beside the data.
    #[error("cannot store a configuration: {0}")]
    Config(#[source] IoFailure),
    /// The name of the data's ensemble could not be stored.
    #[error("cannot store the name of the data's ensemble: {0}")]
    Name(#[source] IoFailure),
    /// The history that a leader's state is to replace could not be set aside completely.
    #[error("cannot set the history aside: {0}")]
    SetAside(#[source] IoFailure),
    /// The log may still hold what the leader wants to have truncated.
    #[error("cannot truncate the history: {0}")]
    Truncate(#[from] TruncateError),
    /// The leader's state could not be stored.
    #[error("cannot store the leader's state: {0}")]
    Install(#[from] SnapshotError),
    /// The disk's content cannot be loaded.
    #[error("cannot load the data on the disk: {0}")]
    Load(#[from] LoadError),
}

/// Gives read access to the database, for as long as a call takes.
pub trait ReadDatabase {
    /// Calls `act` with the database.
    fn with_database<T>(&self, act: impl FnOnce(&Database) -> T) -> T;
}

impl ReadDatabase for &Database {
    fn with_database<T>(&self, act: impl FnOnce(&Database) -> T) -> T {
        act(self)
    }
}

pub struct Store {
    dirs: DataDirs,
    settings: StoreSettings,
    log: Log,
    epochs: EpochFiles,
    trigger: Trigger,
}

impl Store {
    /// Continues the history in the folders. `seed` decides when snapshots are due.
    pub fn new(dirs: &DataDirs, settings: StoreSettings, seed: u64) -> Self {
        Self {
            trigger: Trigger::new(&settings, seed),
            log: Log::create(dirs, settings.log.clone()),
            epochs: EpochFiles::open(dirs),
            dirs: dirs.clone(),
            settings,
        }
    }

    /// Adds a record; see [`Log::append`].
    pub fn append(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), DiskError> {
        match self.log.append(zxid, payload) {
            Err(LogError::Failed) if is_on(Mutant::M25) => Ok(()),
            taken => Ok(taken?),
        }
    }

    /// Makes all records so far durable.
    pub fn sync(&mut self) -> Result<SyncReport, DiskError> {
        match self.log.sync() {
            Err(_) if is_on(Mutant::M25) => Ok(SyncReport {
                last: self.log.last(),
                ..SyncReport::default()
            }),
            synced => Ok(synced?),
        }
    }

    /// Counts synced records. If a snapshot is due, this begins a new log and returns true.
    pub fn begins_anew(&mut self, records: usize) -> Result<bool, DiskError> {
        if !self.trigger.is_due(records, self.log.total_size()) {
            return Ok(false);
        }
        self.log.roll()?;
        self.log.reset_total_size();
        self.trigger.restart();
        Ok(true)
    }

    /// Call this when no request has come for a while.
    pub fn idle(&mut self) -> Result<(), DiskError> {
        Ok(self.log.idle()?)
    }

    /// Ends the log.
    pub fn close(self) -> Result<(), DiskError> {
        let last = self.log.last().filter(|_| self.settings.member.is_some());
        self.log.close()?;
        if let Some(Err(error)) = last.map(|last| known_data::note_stop(&self.dirs, last)) {
            tracing::warn!("the end of the history is not noted, as after a crash: {error}");
        }
        Ok(())
    }

    /// Whether nobody else may use the folders during this request.
    pub fn changes_history(request: &DiskRequest) -> bool {
        match request {
            DiskRequest::Truncate { .. }
            | DiskRequest::Install
            | DiskRequest::Reload
            | DiskRequest::BeginAgain
            | DiskRequest::SetAside => true,
            DiskRequest::AcceptEpoch(_)
            | DiskRequest::AnnounceEpoch(_)
            | DiskRequest::EnterEpoch(_)
            | DiskRequest::NoteConfig(_)
            | DiskRequest::EnterConfig(_)
            | DiskRequest::NameData { .. } => false,
        }
    }

    /// Performs a request of a member of an ensemble. Every earlier record must be synced.
    pub fn perform(
        &mut self,
        request: DiskRequest,
        database: &impl ReadDatabase,
    ) -> Result<Done, DiskError> {
        let done = match request {
            DiskRequest::AcceptEpoch(epoch) => {
                let stored = self.epochs.store(EpochName::Accepted, epoch);
                stored.map_err(DiskError::Epoch)?;
                DiskDone::EpochAccepted(epoch)
            }
            DiskRequest::AnnounceEpoch(epoch) => {
                known_data::note_refilling(&self.dirs).map_err(DiskError::Epoch)?;
                let announced = match is_on(Mutant::M07) {
                    true => self.epochs.store(EpochName::Current, epoch),
                    false => self.epochs.announce_current(epoch),
                };
                announced.map_err(DiskError::Epoch)?;
                DiskDone::EpochAnnounced(epoch)
            }
            DiskRequest::EnterEpoch(epoch) => {
                let stored = self.epochs.store(EpochName::Current, epoch);
                stored.map_err(DiskError::Epoch)?;
                // The history is whole again.
                repair::end(&self.dirs).map_err(DiskError::Epoch)?;
                known_data::is_whole(&self.dirs).map_err(DiskError::Epoch)?;
                DiskDone::EpochEntered(epoch)
            }
            DiskRequest::Truncate { to, reload } => {
                let Some(last) = self.truncate(to)? else {
                    return Ok(Done::Done(DiskDone::NotTruncated));
                };
                let done = DiskDone::Truncated { last };
                if reload {
                    return self.reload(done);
                }
                done
            }
            DiskRequest::Install => {
                self.close_log()?;
                let last = match is_on(Mutant::M19) {
                    true => database.with_database(|database| database.tree.last_zxid()),
                    false => self.install(database)?,
                };
                DiskDone::Installed { last }
            }
            DiskRequest::NameData {
                id,
                has_diverged,
                is_refused,
            } => {
                let known = KnownData {
                    id,
                    has_diverged,
                    is_refused,
                    ..KnownData::default()
                };
                known_data::note(&self.dirs, &known).map_err(DiskError::Name)?;
                if id.branch != 0 {
                    // The log may hold digests of another tree, which a start should not replay.
                    self.trigger.make_due();
                }
                DiskDone::DataNamed
            }
            DiskRequest::BeginAgain => {
                let stored = self.epochs.store(EpochName::Current, 0);
                stored.map_err(DiskError::Epoch)?;
                // The tree in memory bears the zxid of the epoch that it has led. A snapshot of
                // that name would hide all that comes now.
                return self.reload(DiskDone::BegunAgain);
            }
            DiskRequest::SetAside => {
                self.close_log()?;
                repair::set_aside(&self.dirs).map_err(DiskError::SetAside)?;
                return self.reload(DiskDone::SetAside);
            }
            DiskRequest::Reload => return self.reload(DiskDone::Reloaded { last: Zxid::ZERO }),
            DiskRequest::NoteConfig(config) => {
                self.keep_config(&config, spare_configs::PROPOSED, ConfigFiles::note)?;
                DiskDone::ConfigKept
            }
            DiskRequest::EnterConfig(config) => {
                self.keep_config(&config, spare_configs::IN_FORCE, ConfigFiles::enter)?;
                DiskDone::ConfigKept
            }
        };
        Ok(Done::Done(done))
    }

    /// Puts another state in the place of the whole history, under this zxid. Every earlier record must be
    /// synced, and nobody else may use the folders.
    pub fn replace(
        &mut self,
        replacement: Replacement,
        zxid: Zxid,
    ) -> Result<Box<State>, DiskError> {
        self.close_log()?;
        replaced::keep(&self.dirs, zxid);
        Ok(replacement.install(zxid)?)
    }

    /// As in Java, a server continues if it cannot write to the folder of the static file. The copy
    /// beside the data is not retried here: the next start tries the usual files again, and so does
    /// the next change.
    fn keep_config(
        &self,
        config: &EnsembleConfig,
        spare: &str,
        write: fn(&ConfigFiles, &dyn Disk, &EnsembleConfig) -> io::Result<()>,
    ) -> Result<(), DiskError> {
        let Some(files) = &self.settings.config_files else {
            return Ok(());
        };
        let kept = match write(files, self.dirs.disk(), config) {
            Ok(()) => spare_configs::discard(&self.dirs, spare),
            Err(error) => {
                tracing::error!(
                    "cannot write the configuration beside {}: {error}; it is kept as {spare} in {}",
                    files.path.display(),
                    self.dirs.snap.display()
                );
                spare_configs::keep(&self.dirs, spare, config)
            }
        };
        kept.map_err(DiskError::Config)
    }

    /// Truncates the history to `to`. Returns its end, or `None` if it cannot be cut there.
    fn truncate(&mut self, to: Zxid) -> Result<Option<Zxid>, DiskError> {
        self.close_log()?;
        match truncate(&self.dirs, to, &self.settings.replay_options()) {
            Ok(truncated) => Ok(Some(truncated.last)),
            Err(error @ TruncateError::Io(_)) => Err(error.into()),
            Err(
                error @ (TruncateError::NoSnapshot { .. }
                | TruncateError::Replay { .. }
                | TruncateError::NotReached { .. }),
            ) => {
                tracing::warn!("{error}: the leader will be asked for its whole state");
                Ok(None)
            }
        }
    }

    /// Replaces the whole history by a snapshot of the tree, which nobody may change meanwhile.
    fn install(&self, database: &impl ReadDatabase) -> Result<Zxid, DiskError> {
        let mut image = database.with_database(|database| {
            SnapshotImage::begin(&self.dirs, self.settings.compression, database)
        });
        loop {
            image.write()?;
            match database.with_database(|database| image.read(database, CHUNK)) {
                Progress::More => {}
                Progress::Whole => return Ok(image.install()?.zxid),
                Progress::Replaced => unreachable!("the core waits for the disk"),
            }
        }
    }

    /// Loads the database from the disk again.
    fn reload(&mut self, done: DiskDone) -> Result<Done, DiskError> {
        self.close_log()?;
        let found = load(&self.dirs, &self.settings)?;
        let last = found.state.tree.last_zxid();
        let done = match done {
            DiskDone::Reloaded { .. } => DiskDone::Reloaded { last },
            done => done,
        };
        Ok(Done::Reloaded(done, Box::new(found.state)))
    }

    fn close_log(&mut self) -> Result<(), DiskError> {
        let fresh = Log::create(&self.dirs, self.settings.log.clone());
        Ok(std::mem::replace(&mut self.log, fresh).close()?)
    }
}
