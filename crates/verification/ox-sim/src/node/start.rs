//! Starts a server process in the same way as `startup.rs` of oxkeeper-server.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ox_proto::{EnsembleConfig, MemberRole, ReconfigRules};
use ox_replica::{Core, Database, WriteAdmission};
use ox_store::{
    DiskStore, MemberSettings, StartError, StartedStore, StoreSettings, load_stored_configs,
    start_store,
};
use ox_txnlog::{DataDirs, DirError, LogConfig, ReplayOptions, replay_logs};
use ox_zab::{
    ElectionTiming, InitialMembership, LeaderSettings, ObserverSettings, Peer, PersistedEpochs,
    ZabSettings,
};
use ox_zab_net::MemberConfigs;

use super::backlog_checks::BacklogLedger;
use super::connections::{ClientConnections, MAX_FRAME_BYTES};
use super::directory::write_initial_snapshot;
use super::disk_queue::DiskQueue;
use super::links::QuorumLinks;
use super::operator::OperatorClient;
use super::process::{ServerProcess, core_settings, format_error_chain};
use super::turns::CoreTurns;
use super::votes::{ElectionConnections, server_id_for_node};
use super::{SimNode, is_injected_error, members, tree_options};
use crate::clock::SimClock;
use crate::disk::SimDisk;
use crate::env::SimEnv;
use crate::exemptions::Exemption;
use crate::plan::EnsembleSetup;
use crate::preset::LOW_STEP_LIMITS;
use crate::random::SeededRng;

/// The path of `dataDir` on the simulated disk.
pub(crate) const DATA_DIR: &str = "/data";

/// The path of `dataLogDir` on the simulated disk, if it differs from `dataDir`.
pub(crate) const DATA_LOG_DIR: &str = "/logs";

/// Reconfiguration rules that allow the ensemble to shrink to a single server.
const RECONFIG_RULES: ReconfigRules = ReconfigRules {
    standalone_enabled: false,
    multi_address: false,
};

/// The seed of the hash tables.
const HASH_SEED: u64 = 7;

impl SimNode {
    /// Starts the process, unless it is running or the machine has no power.
    pub(crate) fn start(&mut self, env: &mut SimEnv) {
        if self.process.is_some() || !self.is_powered || self.startup_error.is_some() {
            return;
        }
        self.incarnation += 1;
        self.disk.attach_to_new_process();
        match self.try_start(env) {
            Ok(process) => {
                let process = self.process.insert(Box::new(process));
                process.process_inputs(env, Vec::new());
                process.schedule_purge(env);
            }
            Err((is_damage, why)) => {
                if is_damage {
                    env.trace.record_line(env.now, || {
                        let files = self.disk.copy_data_files().into_keys();
                        let files: Vec<_> = files.collect();
                        format!(
                            "server {} refuses to start with {files:?}: {why}",
                            self.node_index
                        )
                    });
                    if env.invariants.may_need_repair(self.node_index) {
                        env.invariants.exemptions.record(Exemption::RefusedStart);
                    } else {
                        env.invariants.record_failure(format!(
                            "server {} refuses to start with an intact disk: {why}",
                            self.node_index
                        ));
                    }
                    self.startup_error = Some(why);
                    return;
                }
                self.on_fatal_error(env, &why);
            }
        }
    }

    /// Returns the clock of a process that starts now.
    fn new_process_clock(&self, env: &SimEnv) -> SimClock {
        SimClock {
            started: env.now,
            drift: self.drift,
            wall_offset_ms: self.wall_offset_ms,
        }
    }

    fn try_start(&mut self, env: &mut SimEnv) -> Result<ServerProcess, (bool, String)> {
        let (node_index, id) = (self.node_index, self.process_id());
        let io = |error: String| (false, error);
        let settings = store_settings(env, self);
        let dirs =
            open_dirs(&self.disk, &env.setup).map_err(|error| io(format_error_chain(error)))?;
        let lock = dirs
            .lock_and_clean_up()
            .map_err(|error| io(format_error_chain(error)))?;
        let started = start_store(&dirs, &settings).map_err(|error| {
            let text = format_error_chain(error);
            let is_io = self.disk.has_lost_power() || is_injected_error(&text);
            (!is_io, text)
        })?;
        let StartedStore {
            state,
            history,
            epochs,
            snapshot,
            data,
            wants_snapshot,
        } = started;
        let epochs = epochs.expect("ensemble members have epochs");
        env.trace.record_line(env.now, || {
            format!(
                "server {node_index} starts at {} with {epochs:?} as {:?} in cluster {}",
                state.tree.last_zxid(),
                data.metadata.state,
                data.metadata.lineage.cluster
            )
        });
        let last = state.tree.last_zxid();
        let mut database = Database::new(state, HASH_SEED);
        database.limits.enforces_quotas = !env.setup.preset.is_full();
        if env.setup.low_limits {
            database.steps = LOW_STEP_LIMITS;
        }
        if wants_snapshot {
            write_initial_snapshot(&dirs, &settings, &database)
                .map_err(|error| io(format_error_chain(error)))?;
        }
        let accepted = epochs.accepted.unwrap_or(0);
        env.invariants
            .on_server_started(node_index, last, (accepted, epochs.current));
        if env.invariants.is_strict() {
            let (snapshot, mut records) = (snapshot.unwrap_or_default(), BTreeMap::new());
            let options = ReplayOptions::default();
            replay_logs(&dirs, snapshot, &options, &mut |payload, record, _| {
                records.insert(record.header.zxid, payload.to_vec());
                Ok(())
            })
            .map_err(|error| io(format_error_chain(error)))?;
            env.invariants
                .check_recovered_log(node_index, snapshot, &records);
        }
        let clock = self.new_process_clock(env);
        let setup = &env.setup;
        let (config, proposed) = members::read_ensemble_configs(
            &self.disk,
            node_index,
            &env.initial_config_for(node_index),
            !env.config
                .members
                .contains_key(&server_id_for_node(node_index)),
        );
        let role = config
            .members
            .get(&server_id_for_node(node_index))
            .map(|own| own.role);
        env.invariants.record_initial_config(node_index, &config);
        env.invariants
            .record_proposed_config(node_index, proposed.map(Arc::new));
        let election_wait_ms = setup.preset.constants().election_wait_ms;
        let membership = InitialMembership {
            role: role.unwrap_or(MemberRole::Participant),
            config: Arc::clone(&config),
            proposed: None,
            epochs: PersistedEpochs {
                accepted,
                current: epochs.current,
            },
            timing: ElectionTiming {
                max_notification_interval_ms: setup.max_notification_ms,
                min_notification_interval_ms: election_wait_ms,
                finalize_wait_ms: election_wait_ms,
            },
        };
        let zab = ZabSettings {
            reconfig: setup.reconfig.then_some(RECONFIG_RULES),
            init_limit: setup.init_limit,
            sync_limit: setup.sync_limit,
            observers: ObserverSettings {
                master_limit: setup.masters.then_some(32 << 20),
                seed: env.disk.next(),
                ..ObserverSettings::default()
            },
            keeps_connections: setup.keeps_connections,
            failure_timeout_ms: setup.failure_timeout_ms,
            supports_overtaking: true,
            leader: LeaderSettings {
                transfer_at_counter: setup.transfer_at_counter.unwrap_or(u32::MAX),
                ..LeaderSettings::default()
            },
            max_record: MAX_FRAME_BYTES,
            ..ZabSettings::with_tick_ms(server_id_for_node(node_index), setup.tick_ms)
        };
        let init_ms = setup.tick_ms * setup.init_limit;
        let core_settings = core_settings(env, node_index);
        let mut peer = Peer::new_member(zab, membership, history);
        let mut settings = settings;
        if let Some(files) = &mut settings.config_files {
            files.active = config.as_ref().clone();
            let (mut files, state) = (files.clone(), data.metadata.state);
            while let Err(error) =
                load_stored_configs(&dirs, &files, &database.tree, state, &mut peer)
            {
                match error {
                    // The operator confirms that the data is no copy, by configuring its members.
                    StartError::UncertainMembership {
                        config: stored,
                        location,
                    } if is_refusal_expected(&config, self.has_peer_data) => {
                        env.trace.record_line(env.now, || {
                            let cause = if config.version == 0 {
                                "a static configuration"
                            } else {
                                "a peer's data"
                            };
                            format!("server {node_index} with {cause} refuses {location}")
                        });
                        env.invariants
                            .exemptions
                            .record(Exemption::UncertainMembership);
                        // The tree is compared with the peer's configuration, not with the files.
                        if files.active.members == stored.members {
                            peer.load_pending_config(Arc::unwrap_or_clone(stored));
                            break;
                        }
                        files.active = EnsembleConfig {
                            version: 0,
                            ..Arc::unwrap_or_clone(stored)
                        };
                    }
                    StartError::UncertainMembership { .. } => {
                        return Err((true, error.to_string()));
                    }
                    error => return Err(io(format_error_chain(error))),
                }
            }
        }
        peer.set_startup_state(data);
        let connections = ClientConnections::new(env, id, &core_settings, clock);
        let admission = WriteAdmission::new(connections.intake());
        let mut core = Core::new(
            core_settings,
            peer,
            &mut database,
            HASH_SEED,
            clock.read_at(env.now),
        );
        if let Some(bytes) = env.setup.member_memory {
            core.set_available_memory(bytes as u64);
        }
        let members = MemberConfigs {
            committed: config,
            last_seen: None,
        };
        Ok(ServerProcess {
            id,
            clock,
            core,
            database,
            store: DiskStore::new(&dirs, settings.clone(), env.disk.next()).with_last_zxid(last),
            votes: ElectionConnections::new(id, members),
            links: QuorumLinks::new(id, clock, settings.clone(), dirs.clone(), init_ms),
            settings,
            dirs,
            _lock: lock,
            connections,
            admission,
            backlog: BacklogLedger::default(),
            operator: OperatorClient::default(),
            work: DiskQueue::default(),
            turns: CoreTurns::default(),
            snapshot: None,
            snapshot_end: None,
            mode: None,
            epoch: 0,
            timer: (i64::MAX, 0),
            fatal_error: None,
            slow_until: 0,
        })
    }
}

/// Returns whether a server may be unable to tell its data from another ensemble's, because its
/// configuration was reset or its data is a peer's.
fn is_refusal_expected(configured: &EnsembleConfig, has_peer_data: bool) -> bool {
    configured.version == 0 || has_peer_data
}

/// Opens the data directories on a disk, and creates them if they are missing.
pub(crate) fn open_dirs(disk: &SimDisk, setup: &EnsembleSetup) -> Result<DataDirs, DirError> {
    let logs = if setup.log_dir {
        DATA_LOG_DIR
    } else {
        DATA_DIR
    };
    DataDirs::open_on_disk(
        Arc::new(disk.clone()),
        Path::new(DATA_DIR),
        Path::new(logs),
        true,
    )
}

/// Returns a server's storage settings.
pub(crate) fn store_settings(env: &SimEnv, node: &SimNode) -> StoreSettings {
    let (setup, node_index) = (&env.setup, node.node_index);
    // The seed also determines a new cluster ID, so it differs for each start.
    let seed = SeededRng::for_stream(env.now.cast_unsigned(), node_index as u64).next();
    StoreSettings {
        log: LogConfig {
            preallocate: setup.preallocate,
            force_sync: true,
            fsync_warning: Duration::from_secs(1000),
            size_limit: setup.log_limit,
        },
        tree: tree_options(setup),
        max_record: MAX_FRAME_BYTES,
        member: Some(MemberSettings {
            commit_log_count: setup.server(node_index).commit_log,
            snapshot_size_factor: setup.snapshot_factor,
            may_start_empty: setup.autocreate,
            repairs: setup.repairs || node.repairs,
            ..MemberSettings::default()
        }),
        config_files: setup
            .reconfig
            .then(|| members::config_file_paths(node_index)),
        snapshot_every_txns: setup.server(node_index).snap_count,
        now_ms: node.new_process_clock(env).read_at(env.now).wall_ms.0,
        ..StoreSettings::standalone_defaults(seed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_with_its_own_data_and_configuration_must_start() {
        let config = |version| EnsembleConfig {
            version,
            ..EnsembleConfig::default()
        };
        assert!(!is_refusal_expected(&config(1 << 32), false));
        assert!(is_refusal_expected(&config(1 << 32), true));
        assert!(is_refusal_expected(&config(0), false));
    }
}
