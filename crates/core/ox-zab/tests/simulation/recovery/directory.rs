//! The data directory of a member in the recovery model.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

use ox_proto::{
    DataDirMetadata, DataState, EnsembleConfig, LastZxidAndDigest, MemberRole, SessionId, Zxid,
};
use ox_zab::recovery::{DataDirObservations, TermHistory, classify_data_dir};
use ox_zab::{
    DiskCompletion, DiskRequest, ElectionTiming, InitialMembership, LogEntry, LogHistory, Peer,
    PersistedEpochs, QuarantinePolicy, StartupState, ZabSettings,
};

use crate::simulation::support::build_noop_record;

/// The software that a member runs. Apache ZooKeeper is the same peer, restricted to the fields that it
/// sends, reads and stores.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Software {
    Apache,
    #[default]
    Current,
}

/// A sequence of transactions, of which those up to `snapshot` are in a snapshot.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct History {
    pub(super) entries: Vec<LogEntry>,
    pub(super) snapshot: Zxid,
    /// Identifies the changes that Apache ZooKeeper made without a transaction, or is 0.
    pub(super) unlogged_change: i64,
}

impl History {
    /// Returns the transactions other than handover no-ops.
    pub(super) fn writes(&self) -> Vec<&LogEntry> {
        let no_session = SessionId::NONE.0.to_be_bytes();
        self.entries
            .iter()
            .filter(|it| !it.payload.starts_with(&no_session))
            .collect()
    }

    pub(super) fn includes(&self, other: &Self) -> bool {
        self.writes().starts_with(&other.writes())
    }

    pub(super) fn last_zxid(&self) -> Zxid {
        self.entries
            .last()
            .map_or(self.snapshot, |it| it.zxid.max(self.snapshot))
    }

    pub(super) fn tip(&self) -> LastZxidAndDigest {
        LastZxidAndDigest {
            zxid: self.last_zxid(),
            digest: hash_of(&(self.writes(), self.unlogged_change)).cast_signed(),
        }
    }
}

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Directory {
    pub(super) history: History,
    pub(super) accepted_epoch: u32,
    pub(super) current_epoch: u32,
    pub(super) metadata: DataDirMetadata,
    pub(super) term_history: TermHistory,
    pub(super) acked_up_to: Option<Zxid>,
    pub(super) config: Arc<EnsembleConfig>,
    pub(super) pending_config: Option<EnsembleConfig>,
    pub(super) software: Software,
}

impl Directory {
    /// Derives the data state, as a server does at startup.
    pub(super) fn classify(&mut self, missing_log: Option<Zxid>) {
        self.current_epoch = self.current_epoch.max(self.history.last_zxid().epoch());
        self.metadata = classify_data_dir(&DataDirObservations {
            stored: self.metadata,
            stored_epoch: self.accepted_epoch,
            stopped_at: self.acked_up_to,
            current_epoch: self.current_epoch,
            has_pending_epoch: self.current_epoch < self.accepted_epoch,
            missing_log,
            tip: self.history.tip(),
            digest_mismatch: false,
        });
        self.acked_up_to
            .take_if(|_| self.metadata.state.is_complete());
    }

    pub(super) fn build_peer(&self, settings: ZabSettings, mut startup: StartupState) -> Peer {
        let snapshot = self.history.snapshot;
        let mut history = LogHistory::new(snapshot, 100);
        for entry in self.history.entries.iter().filter(|it| snapshot < it.zxid) {
            history.push_recovered_entry(entry.zxid, &entry.payload);
        }
        let own = self.config.members.get(&settings.own);
        let membership = InitialMembership {
            role: own.map_or(MemberRole::Participant, |own| own.role),
            config: Arc::clone(&self.config),
            proposed: self.pending_config.clone(),
            epochs: PersistedEpochs {
                accepted: self.accepted_epoch,
                current: Some(self.current_epoch),
            },
            timing: ElectionTiming::default(),
        };
        if self.software != Software::Apache {
            (startup.metadata, startup.acked_up_to) = (self.metadata, self.acked_up_to);
            startup.term_history = self.term_history.clone();
        }
        let mut peer = Peer::new_member(settings, membership, history);
        peer.set_startup_state(startup);
        peer.on_applied(self.history.tip().digest);
        peer
    }

    /// Performs a request for a server with the in-memory `database`.
    pub(super) fn perform(
        &mut self,
        request: DiskRequest,
        database: &mut History,
    ) -> DiskCompletion {
        match request {
            DiskRequest::AcceptEpoch(epoch) => {
                self.accepted_epoch = epoch;
                DiskCompletion::EpochAccepted(epoch)
            }
            DiskRequest::AnnounceEpoch(epoch) => DiskCompletion::EpochAnnounced(epoch),
            DiskRequest::StoreCurrentEpoch(epoch) => {
                self.current_epoch = epoch;
                DiskCompletion::CurrentEpochStored(epoch)
            }
            DiskRequest::ResetEpoch => {
                self.current_epoch = 0;
                DiskCompletion::EpochReset
            }
            DiskRequest::Truncate { to, .. } if to < self.history.snapshot => {
                DiskCompletion::NotTruncated
            }
            DiskRequest::Truncate { to, .. } => {
                assert_ne!(
                    self.metadata.state,
                    DataState::Forked,
                    "standalone writes are truncated"
                );
                self.history.entries.retain(|it| it.zxid <= to);
                database.entries.retain(|it| it.zxid <= to);
                DiskCompletion::Truncated {
                    last: self.history.last_zxid(),
                }
            }
            DiskRequest::Install(policy) => {
                self.check_replacement(database, policy);
                database.snapshot = database.last_zxid();
                self.history = database.clone();
                DiskCompletion::Installed {
                    last: database.snapshot,
                }
            }
            DiskRequest::Reload => {
                *database = self.history.clone();
                DiskCompletion::Reloaded {
                    last: database.last_zxid(),
                }
            }
            DiskRequest::StorePendingConfig(config) => {
                self.pending_config = Some(EnsembleConfig::clone(&config));
                DiskCompletion::ConfigStored
            }
            DiskRequest::StoreActiveConfig(config) => {
                self.pending_config
                    .take_if(|it| it.version <= config.version);
                self.config = config;
                DiskCompletion::ConfigStored
            }
            DiskRequest::StoreTermHistory(history) => {
                if self.software == Software::Current {
                    self.term_history = history;
                }
                DiskCompletion::MetadataStored
            }
            DiskRequest::StoreMetadata(metadata) => {
                if self.software != Software::Apache {
                    self.metadata = metadata;
                }
                DiskCompletion::MetadataStored
            }
            DiskRequest::Quarantine {
                metadata,
                is_foreign,
            } => {
                (self.history, *database) = Default::default();
                (self.metadata, self.current_epoch) = (metadata, 0);
                if is_foreign {
                    self.accepted_epoch = 0;
                }
                DiskCompletion::Quarantined { is_foreign }
            }
        }
    }

    fn check_replacement(&self, snapshot: &History, policy: QuarantinePolicy) {
        assert!(
            policy == QuarantinePolicy::All
                || self.history.last_zxid() == Zxid::ZERO
                || self.history.unlogged_change == snapshot.unlogged_change,
            "another tree is replaced without a permanent copy"
        );
        for entry in self.history.writes() {
            let is_quarantined = match policy {
                QuarantinePolicy::All => true,
                QuarantinePolicy::After(zxid) => zxid < entry.zxid,
                QuarantinePolicy::Nothing
                | QuarantinePolicy::Temporarily
                | QuarantinePolicy::UntilPurge => false,
            };
            assert!(
                is_quarantined || snapshot.entries.contains(entry),
                "a snapshot deletes history"
            );
        }
    }
}

/// Returns a transaction that differs from all others with another `id`.
pub(super) fn build_write(zxid: Zxid, id: i64) -> LogEntry {
    let (_, payload) = build_noop_record(zxid, id, 1);
    LogEntry { zxid, payload }
}

pub(super) fn hash_of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
