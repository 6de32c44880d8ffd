//! Simulates the storage of a single server under all disk faults.
//!
//! A random script takes the place of the ensemble. It appends, truncates, installs snapshots and
//! takes snapshots, and kills the process or cuts power between and during these steps. Every
//! restart must recover (quorum.md 16, L1 to L6, L11 to L13):
//!
//! - all records reported as durable, and none that were truncated or never written;
//! - the tree, sessions and ACLs that result from those records;
//! - epochs that have not decreased, and no epoch whose initial history is incomplete.
//!
//! The ensemble simulation reaches the same states, but hundreds of times less often.

mod model;
mod script;

use std::path::Path;
use std::sync::Arc;

use ox_replica::Database;
use ox_store::{DiskStore, IncrementalSnapshot, MemberSettings, StoreSettings, start_store};
use ox_txnlog::{DataDirs, DirLock, Disk as _, LogConfig};

use crate::disk::{CorruptionKind, DiskFault, SimDisk};
use crate::random::SeededRng;
use model::{ExpectedHistory, TREE_OPTIONS, compare_databases};

/// The number of steps in a run.
const STEPS_PER_RUN: usize = 120;

/// The reason why a simulation step was aborted.
#[derive(Debug)]
enum StepError {
    /// The process exited because of a disk error, which is the expected behavior.
    Exited(String),
    /// The store has violated an invariant.
    Violation(String),
}

type StepResult<T = ()> = Result<T, StepError>;

/// An operation that a crash may have interrupted.
#[derive(Debug, Default)]
enum PendingChange {
    #[default]
    Nothing,
    /// The log is being truncated to the given number of records.
    Truncating(usize),
    /// A snapshot with the given transaction history is being installed.
    Installing(ExpectedHistory),
}

/// A running server.
struct RunningServer {
    dirs: DataDirs,
    _lock: DirLock,
    store: DiskStore,
    database: Database,
    /// Number of applied records.
    applied: usize,
    /// A snapshot in progress.
    image: Option<IncrementalSnapshot>,
    /// Whether the server has joined a leader's epoch. From then on, applied records are never
    /// rolled back.
    serves: bool,
}

/// The possible on-disk values of an epoch: the last value known to be persisted, and the value
/// that was being written when the process crashed.
#[derive(Clone, Copy, Debug, Default)]
struct PersistedEpoch {
    confirmed: u32,
    attempted: u32,
}

struct SingleDiskSim {
    random: SeededRng,
    disk: SimDisk,
    settings: StoreSettings,
    server: Option<RunningServer>,
    model: ExpectedHistory,
    /// Number of records reported as durable.
    durable: usize,
    /// Number of committed records, which are never truncated.
    committed: usize,
    accepted: PersistedEpoch,
    current: PersistedEpoch,
    /// An epoch, paired with the number of log records at the start of that epoch.
    initial: (u32, usize),
    pending_change: PendingChange,
    /// Whether an injected fault can make a disk operation fail.
    has_injected_fault: bool,
    /// Whether corruption was injected, in which case the server may refuse to start.
    has_corruption: bool,
    /// Whether the `oxkeeper.synced` file, which records how much of the log was fsynced, is valid.
    /// This is the case if the last process exited without a power failure.
    has_valid_sync_marker: bool,
}

/// Runs the single-disk simulation with the given seed. Returns the first invariant violation as an
/// error.
pub(crate) fn run(seed: u64) -> Result<(), String> {
    let mut world = SingleDiskSim::new(seed);
    for _ in 0..STEPS_PER_RUN {
        let stop = match world.server {
            Some(_) => world.run_random_step(),
            None => world.start(),
        };
        match stop {
            Ok(()) => {}
            Err(StepError::Exited(_))
                if world.has_injected_fault || world.disk.has_lost_power() =>
            {
                world.kill_process();
                if world.has_corruption && !world.has_valid_sync_marker {
                    return Ok(());
                }
            }
            Err(StepError::Exited(text)) => {
                return Err(format!(
                    "disk operation failed without an injected fault: {text}"
                ));
            }
            Err(StepError::Violation(text)) if text.is_empty() => return Ok(()),
            Err(StepError::Violation(text)) => return Err(text),
        }
    }
    Ok(())
}

impl SingleDiskSim {
    fn new(seed: u64) -> Self {
        let mut random = SeededRng::for_stream(seed, 0x0d15c);
        let log = LogConfig {
            preallocate: *random.choose(&[0, 4096, 16384]),
            size_limit: *random.choose(&[None, None, Some(3000)]),
            ..LogConfig::default()
        };
        let member = MemberSettings {
            commit_log_count: 10,
            snapshot_size_factor: None,
            ..MemberSettings::default()
        };
        let settings = StoreSettings {
            log,
            tree: TREE_OPTIONS,
            member: Some(member),
            snapshot_every_txns: *random.choose(&[4, 10, 30]),
            ..StoreSettings::standalone_defaults(seed)
        };
        Self {
            random,
            disk: SimDisk::new(),
            settings,
            server: None,
            model: ExpectedHistory::default(),
            durable: 0,
            committed: 0,
            accepted: PersistedEpoch::default(),
            current: PersistedEpoch::default(),
            initial: (0, 0),
            pending_change: PendingChange::Nothing,
            has_injected_fault: false,
            has_corruption: false,
            has_valid_sync_marker: true,
        }
    }

    /// Kills the process, possibly with a power failure.
    fn kill_process(&mut self) {
        let has_power = !self.disk.has_lost_power() && self.random.chance_percent(50);
        self.disk.attach_to_new_process();
        self.server = None;
        self.has_valid_sync_marker = has_power;
        if !has_power {
            self.disk.simulate_power_loss(&mut self.random);
        }
        self.disk.clear_faults();
        self.has_injected_fault = false;
        // After a power failure the sync marker may be stale, so corruption can look like the loss
        // of unsynced data.
        if has_power && self.random.chance_percent(5) {
            let begins = if self.random.chance_percent(70) {
                self.newest_log()
            } else {
                Some("snapshot.".to_owned())
            };
            let rot = begins.and_then(|begins| {
                self.disk
                    .inject_corruption(&mut self.random, CorruptionKind::Bit, &begins)
            });
            self.has_corruption |= rot.is_some();
        }
    }

    /// Returns the file name of the newest transaction log.
    ///
    /// Older logs are ignored because corruption at the end of an older log can look like a torn
    /// write. If the next log starts a new epoch, the lost records leave no gap in the zxids.
    fn newest_log(&self) -> Option<String> {
        let names = self.disk.list(Path::new("/data/version-2")).ok()?;
        let names = names.into_iter().filter_map(|name| name.into_string().ok());
        names
            .filter(|name| name.starts_with("log."))
            .max_by_key(|name| (name.len(), name.clone()))
    }

    fn start(&mut self) -> StepResult {
        if self.random.chance_percent(10) {
            self.inject_fault(DiskFault::CutAt(0));
        }
        let exited =
            |error: &dyn std::error::Error| StepError::Exited(ox_txnlog::error_chain(error));
        let disk = Arc::new(self.disk.clone());
        let dir = Path::new("/data");
        let dirs = DataDirs::open_on_disk(disk, dir, dir, true).map_err(|e| exited(&e))?;
        let lock = dirs.lock_and_clean_up().map_err(|e| exited(&e))?;
        let started = start_store(&dirs, &self.settings).map_err(|error| {
            if self.has_corruption && !self.disk.has_lost_power() {
                StepError::Violation(String::new())
            } else {
                exited(&error)
            }
        })?;
        let epochs = started.epochs.expect("ensemble members have epochs");
        let database = Database::new(started.state, 1);
        self.verify_recovered_state(&database, epochs.accepted, epochs.current)?;
        if started.wants_snapshot {
            let mut image = IncrementalSnapshot::begin(&dirs, self.settings.compression, &database);
            image.serialize_next_chunk(&database, usize::MAX);
            image.finish().map_err(|e| exited(&e))?;
        }
        let seed = self.random.next();
        self.server = Some(RunningServer {
            store: DiskStore::new(&dirs, self.settings.clone(), seed),
            dirs,
            _lock: lock,
            database,
            applied: self.durable,
            image: None,
            serves: false,
        });
        Ok(())
    }

    /// Compares the recovered state with the expected state.
    fn verify_recovered_state(
        &mut self,
        recovered: &Database,
        accepted: Option<u32>,
        current: Option<u32>,
    ) -> StepResult {
        let violation = |text| Err(StepError::Violation(text));
        let last = recovered.tree.last_zxid();
        let (accepted, current) = (accepted.unwrap_or(0), current.unwrap_or(0));
        let (old, least) = (&self.model, self.durable);
        let fits = |model: &ExpectedHistory, least: usize| {
            let count = model
                .record_count_up_to(last)
                .filter(|count| least <= *count)?;
            Some((
                count,
                compare_databases(recovered, &model.database_at(count)),
            ))
        };
        let (model, count, same) = match &self.pending_change {
            PendingChange::Nothing => {
                let Some((count, same)) = fits(old, least) else {
                    let least = old.last_zxid_at(least);
                    return violation(format!("L12: started at {last}, but {least} was durable"));
                };
                (old.clone(), count, same)
            }
            PendingChange::Truncating(to) => {
                let Some((count, same)) = fits(old, *to) else {
                    let to = old.last_zxid_at(*to);
                    return violation(format!(
                        "L12: started at {last} after an interrupted truncation to {to}"
                    ));
                };
                (old.clone(), count, same)
            }
            PendingChange::Installing(new) => {
                let full_ensemble = fits(new, new.entries.len()).filter(|(_, same)| same.is_ok());
                match (full_ensemble, fits(old, least)) {
                    (Some((count, same)), _) => (new.clone(), count, same),
                    (None, Some((count, same))) => (old.clone(), count, same),
                    (None, None) => {
                        return violation(format!(
                            "L11: started at {last}, which matches neither the old nor the new \
                         history"
                        ));
                    }
                }
            }
        };
        if let Err(text) = same {
            return violation(format!("L6: at {last}: {text}"));
        }
        let is_within = |recovered: u32, stored: PersistedEpoch| {
            stored.confirmed <= recovered && recovered <= stored.attempted.max(last.epoch())
        };
        if !is_within(accepted, self.accepted) || !is_within(current, self.current) {
            return violation(format!(
                "L1: started with epochs {accepted} and {current}, but had stored {:?} and {:?}",
                self.accepted, self.current
            ));
        }
        let (epoch, history) = self.initial;
        if current == epoch && count < history {
            return violation(format!(
                "L3: started in epoch {epoch} at {last} with an incomplete initial history"
            ));
        }
        self.model = model;
        self.model.entries.truncate(count);
        self.durable = count;
        self.committed = self.committed.min(count);
        (self.accepted.confirmed, self.current.confirmed) = (accepted, current);
        self.pending_change = PendingChange::Nothing;
        Ok(())
    }

    /// Injects a disk fault.
    fn inject_fault(&mut self, fault: DiskFault) {
        let fault = match fault {
            DiskFault::CutAt(_) => {
                let changes = self.random.next_below(12) + 1;
                DiskFault::CutAt(u32::try_from(changes).unwrap_or(1))
            }
            other => other,
        };
        self.has_injected_fault |= fault != DiskFault::WriteBack;
        self.disk.inject_fault(fault, &mut self.random);
    }
}

#[cfg(test)]
mod tests {
    /// Checks that durable data survives crashes. Also checks that a starting server rewrites the
    /// log records that it has read and updates `oxkeeper.synced`. That file records how much of
    /// the log was fsynced.
    #[test]
    fn durable_data_survives_crashes() {
        for seed in 0..100 {
            assert_eq!(super::run(seed), Ok(()), "seed {seed}");
        }
    }
}
