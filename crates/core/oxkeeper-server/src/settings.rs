//! Derives the settings of each component from the server configuration.
//!
//! Each function sets every field explicitly, so a new field causes a compile error here.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ox_config::{Config, EnsembleSettings, SnapshotCompression};
use ox_metrics::process;
use ox_net::AddressFamilies;
use ox_net::LogRateLimiter;
use ox_proto::{ServerId, TxnRecord};
use ox_replica::{
    AuthSettings, ClickHouseExtensions, CoreSettings, ReaperSettings, RefusalLimiter,
};
use ox_session::LocalSessions;
use ox_store::{MemberSettings, StoreSettings};
use ox_tree::TreeOptions;
use ox_txnlog::LogConfig;
use ox_zab::{
    ElectionTiming, InitialMembership, LeaderSettings, ObserverSettings, PersistedEpochs,
    UriIdentitySupport, ZabSettings,
};
use ox_zab_net::{ElectionSettings, LinkSettings};
use parking_lot::Mutex;

use crate::clients::table::ConnectionLimits;
use crate::clock::duration_ms;
use crate::resources;
use crate::security::QuorumCredentials;

/// The server ID that a standalone server embeds in its session IDs.
const STANDALONE_SERVER_ID: ServerId = ServerId(1);

/// Returns the storage settings.
pub(crate) fn store_settings(config: &Config, hash_seed: u64) -> StoreSettings {
    let limits = &config.limits;
    let snapshots = &config.snapshots;
    StoreSettings {
        log: LogConfig {
            preallocate: config.log.preallocate,
            force_sync: config.log.force_sync,
            fsync_warning: config.log.fsync_warning,
            size_limit: config.log.size_limit,
        },
        compression: match snapshots.compression {
            SnapshotCompression::None => ox_txnlog::SnapshotCompression::None,
            SnapshotCompression::Gzip => ox_txnlog::SnapshotCompression::Gz,
            SnapshotCompression::Snappy => ox_txnlog::SnapshotCompression::Snappy,
        },
        tree: TreeOptions {
            extended_types: loads_ttl_nodes(config),
            emulate_353_ttl: config.tree.extended_types && config.tree.emulate_353_ttl,
            digest: config.tree.digest,
        },
        max_record: limits.max_record_size().max(TxnRecord::MAX_LEN),
        trust_empty: snapshots.trust_empty,
        member: config.ensemble.as_ref().map(|own| MemberSettings {
            commit_log_count: own.settings.leader.commit_log_count,
            snapshot_size_factor: own.settings.leader.snapshot_size_factor,
            max_diff_memory: learner_queue_limit(config),
            may_start_empty: own.settings.create_database,
            repairs: config.repair_from_peers,
        }),
        config_files: config
            .ensemble
            .as_ref()
            .and_then(|own| own.reconfig.as_ref())
            .map(|reconfig| reconfig.files.clone()),
        snapshot_every_txns: snapshots.every_txns,
        snapshot_every_bytes: snapshots.every_bytes,
        hash_seed,
        now_ms: jiff::Timestamp::now().as_millisecond(),
    }
}

/// Returns whether a start with `config` accepts data that has TTL nodes.
pub(crate) fn loads_ttl_nodes(config: &Config) -> bool {
    config.tree.extended_types || may_receive_ttl_nodes(config)
}

/// Returns the limits for the writes in flight.
pub(crate) fn admission_limits(config: &Config) -> ox_replica::AdmissionLimits {
    let ensemble = config.ensemble.as_ref();
    ox_replica::AdmissionLimits::new(
        usize::try_from(config.limits.global_outstanding).unwrap_or(usize::MAX),
        process::memory_limit(),
        ensemble.map(|own| own.settings.sync_limit.to_duration()),
    )
}

/// Returns the sizes of the steps of large operations.
pub(crate) fn step_limits(config: &Config) -> ox_replica::StepLimits {
    let mut limits = ox_replica::StepLimits::default();
    // A leader sends no heartbeat while it prepares a batch of expiries, but each batch costs a sync.
    if config
        .ensemble
        .as_ref()
        .is_some_and(|own| own.settings.leader.failure_timeout.is_some())
    {
        limits.expiry_deletions = limits.core_units;
    }
    limits
}

/// Returns whether to recognize TTL nodes even if they are disabled on this server. A leader with a
/// different configuration can still create them. If this server did not recognize them, it would
/// delete them as orphaned ephemeral znodes when it becomes leader.
///
/// Returns false if a member has server ID 255. If it runs Apache ZooKeeper, its session IDs come
/// from the host's uptime, and for the first 4.6 hours look like the owners of TTL nodes
/// (`EphemeralType.java`). All others are recognized, so that server can also be added later.
fn may_receive_ttl_nodes(config: &Config) -> bool {
    let looks_the_same = |id: &ServerId| id.0 & 0xff == 0xff;
    config
        .ensemble
        .as_ref()
        .is_some_and(|own| !own.members.members.keys().any(looks_the_same))
}

/// Returns the request processing settings.
pub(crate) fn core_settings(
    config: &Config,
    store: &StoreSettings,
    clickhouse: Option<ClickHouseExtensions>,
) -> CoreSettings {
    let containers = &config.containers;
    let ensemble = config.ensemble.as_ref();
    CoreSettings {
        server: ensemble.map_or(STANDALONE_SERVER_ID, |own| own.id),
        tick_ms: duration_ms(config.sessions.tick),
        min_session_timeout_ms: session_timeout_ms(config.sessions.min_timeout),
        max_session_timeout_ms: session_timeout_ms(config.sessions.max_timeout),
        tree: store.tree,
        reconfig_enabled: config.reconfig_enabled,
        max_record: config
            .limits
            .max_record_size()
            .min(TxnRecord::MAX_PROPOSED_LEN),
        ttl_nodes: config.tree.extended_types,
        local_sessions: ensemble.map_or(LocalSessions::Off, |own| own.settings.local_sessions),
        read_only: ensemble.is_some_and(|own| own.settings.read_only),
        session_leases: ensemble.is_some_and(|own| own.settings.session_leases),
        leader_serves: ensemble.is_none_or(|own| own.settings.leader.serves_clients),
        close_session_lists: ensemble.is_none_or(|own| own.close_session_lists),
        max_close_record: config.limits.jute_max_buffer,
        audit: config.audit.is_some(),
        auth: auth_settings(config),
        reaper: ReaperSettings {
            check_interval_ms: duration_ms(containers.check_interval),
            pause_ms: 60_000 / i64::from(containers.max_per_minute.max(1)),
            max_never_used_ms: containers.max_never_used.map_or(0, duration_ms),
        },
        clickhouse,
    }
}

/// Creates the state of the ClickHouse extensions, if they are enabled.
pub(crate) fn clickhouse_extensions(config: &Config) -> Option<ClickHouseExtensions> {
    let settings = &config.clickhouse;
    let zone = settings.availability_zone.clone();
    let create = || {
        let limit = config
            .extensions()
            .clickhouse_max_read_bytes
            .unwrap_or_else(|| default_read_limit(process::memory_limit()));
        let extensions =
            ClickHouseExtensions::with_read_limit(config.limits.jute_max_buffer, limit, zone);
        extensions.set_refusal_limiter(Box::<RefusalLog>::default());
        extensions
    };
    settings.extensions.then(create)
}

/// Rate-limits each reason separately, so that one refusal does not hide another.
#[derive(Debug, Default)]
struct RefusalLog(Mutex<HashMap<&'static str, LogRateLimiter>>);

impl RefusalLimiter for RefusalLog {
    fn record_refusal(&self, reason: &'static str) -> Option<u64> {
        self.0.lock().entry(reason).or_default().record_event()
    }
}

/// Returns the default of `clickhouse.maxReadBytes` for a server with `available` bytes of memory.
fn default_read_limit(available: u64) -> usize {
    let share = usize::try_from(available / 8).unwrap_or(usize::MAX);
    share.clamp(ClickHouseExtensions::MIN_DEFAULT_READ_BYTES, 1 << 30)
}

pub(crate) fn session_timeout_ms(timeout: Duration) -> i32 {
    i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX)
}

/// Returns the client authentication settings.
pub(crate) fn auth_settings(config: &Config) -> AuthSettings {
    let auth = &config.auth;
    AuthSettings {
        digest: auth.digest_enabled.then_some(auth.digest_algorithm),
        super_digest: auth.super_digest.clone(),
        skip_acl: auth.skip_acl,
        required_schemes: auth.required_schemes.clone(),
        sasl: config.sasl.scheme,
        sasl_super_users: config.sasl.super_users.clone(),
        sasl_any_user: config.sasl.any_user.clone(),
        key: auth.key,
        ensemble: auth.ensemble.clone(),
        x509: config.tls.x509,
        x509_super_user: config.tls.x509_super_user.clone(),
    }
}

/// Returns the client connection limits.
pub(crate) fn connection_limits(config: &Config) -> ConnectionLimits {
    ConnectionLimits {
        per_address: saturating_usize(config.limits.max_client_connections),
        total: saturating_usize(config.limits.max_connections),
    }
}

/// Returns the Zab settings. `seed` is the random seed for an observer's delays and for its choice
/// of observer master.
pub(crate) fn zab_settings(config: &Config, store: &StoreSettings, seed: u64) -> ZabSettings {
    let Some(ensemble) = &config.ensemble else {
        return ZabSettings {
            max_record: store.max_record,
            ..ZabSettings::with_tick_ms(STANDALONE_SERVER_ID, duration_ms(config.sessions.tick))
        };
    };
    let settings = &ensemble.settings;
    let (leader, learner) = (&settings.leader, &settings.learner);
    let master = settings.observer_master.as_ref();
    ZabSettings {
        own: ensemble.id,
        tick_ms: duration_ms(settings.init_limit.tick),
        init_limit: settings.init_limit.count.into(),
        sync_limit: settings.sync_limit.count.into(),
        force_snapshot_sync: leader.force_snapshot_sync,
        keeps_connections: leader.keeps_connections,
        failure_timeout_ms: leader.failure_timeout.map(duration_ms),
        supports_overtaking: true,
        uri_identities: if config.tls.x509 {
            UriIdentitySupport::Used
        } else {
            UriIdentitySupport::Unused
        },
        leader: LeaderSettings {
            max_wait_for_epoch_ms: leader.max_time_to_wait_for_epoch.map(duration_ms),
            max_concurrent_snap_syncs: saturating_usize(leader.max_concurrent_snap_syncs),
            max_concurrent_diff_syncs: saturating_usize(leader.max_concurrent_diff_syncs),
            max_buffered_bytes: learner_queue_limit(config),
            ..LeaderSettings::default()
        },
        observers: ObserverSettings {
            master_limit: master.map(|master| master.size_limit),
            reconnect_delay_ms: duration_ms(learner.observer_reconnect_delay),
            election_delay_ms: duration_ms(learner.observer_election_delay),
            keep_log: learner.observer_sync,
            seed,
        },
        reconfig: ensemble.reconfig.as_ref().map(|reconfig| reconfig.rules),
        max_record: store.max_record,
    }
}

/// Builds the initial ensemble membership from the configuration and the stored epochs.
pub(crate) fn initial_membership(
    ensemble: &EnsembleSettings,
    epochs: ox_txnlog::StoredEpochs,
) -> InitialMembership {
    let election = &ensemble.settings.election;
    InitialMembership {
        role: ensemble.role,
        config: Arc::new(ensemble.members.clone()),
        // `load_stored_configs` adds it after checking its origin.
        proposed: None,
        epochs: PersistedEpochs {
            accepted: epochs.accepted.unwrap_or(0),
            current: epochs.current,
        },
        timing: ElectionTiming {
            min_notification_interval_ms: duration_ms(election.min_notification_interval),
            max_notification_interval_ms: duration_ms(election.max_notification_interval),
            ..ElectionTiming::default()
        },
    }
}

/// Returns the settings for election connections.
pub(crate) fn election_settings(
    ensemble: &EnsembleSettings,
    families: AddressFamilies,
    credentials: &QuorumCredentials,
) -> ElectionSettings {
    let election = &ensemble.settings.election;
    ElectionSettings {
        server: ensemble.id,
        bind_attempts: election.bind_attempts.unwrap_or(0),
        families,
        connect_timeout: election.connect_timeout,
        handshake_timeout: election.handshake_timeout,
        multi_address: ensemble.settings.multi_address,
        keep_alive: election.tcp_keep_alive,
        sasl: credentials.sasl.clone(),
        tls: credentials.tls.clone(),
    }
}

/// Returns the settings for connections between a leader and its learners.
pub(crate) fn link_settings(
    config: &Config,
    ensemble: &EnsembleSettings,
    families: AddressFamilies,
    credentials: &QuorumCredentials,
    store: &StoreSettings,
) -> LinkSettings {
    let settings = &ensemble.settings;
    LinkSettings {
        families,
        read_timeout: settings.init_limit.to_duration(),
        max_length: store.max_record,
        max_queued_bytes: learner_queue_limit(config),
        connect_budget: settings.learner.connect_limit.to_duration(),
        connect_pause: settings.learner.connect_delay,
        sasl: credentials.sasl.clone(),
        tls: credentials.tls.clone(),
    }
}

fn learner_queue_limit(config: &Config) -> usize {
    resources::learner_queue_limit(process::memory_limit(), config.limits.max_record_size())
}

fn saturating_usize(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use ox_config::ConfigSources;

    /// Returns the configuration of a server in an ensemble of `members`, with a
    /// small `jute.maxbuffer` and without extended types.
    fn member_config(members: &[i64], more_lines: &str) -> Config {
        let dir = tempfile::tempdir().unwrap();
        let mut text = format!(
            "dataDir={}\nclientPort=0\ninitLimit=5\nsyncLimit=2\n{more_lines}",
            dir.path().display()
        );
        for id in members {
            text.push_str(&format!(
                "server.{id}=127.0.0.1:{}:{}\n",
                2000 + id,
                3000 + id
            ));
        }
        let file = dir.path().join("zoo.cfg");
        fs::write(&file, text).unwrap();
        fs::write(dir.path().join("myid"), "1").unwrap();
        let sources = ConfigSources {
            jvm_flags: "-Djute.maxbuffer=1000".into(),
            arguments: vec![file.display().to_string()],
            ..ConfigSources::default()
        };
        let config = Config::load(&sources).unwrap_or_else(|errors| panic!("{errors}"));
        assert_eq!(config.limits.max_record_size(), 2024);
        config
    }

    fn member_store_settings(members: &[i64]) -> StoreSettings {
        store_settings(&member_config(members, ""), 0)
    }

    #[test]
    fn expiry_batches_shrink_only_with_a_failure_timeout() {
        let batch = |lines| step_limits(&member_config(&[1, 2, 3], lines)).expiry_deletions;
        assert_eq!(batch(""), 65_536);
        assert_eq!(batch("leader.failureTimeoutMs=1000\n"), 4096);
    }

    #[test]
    fn committed_txns_are_accepted_despite_local_limits() {
        let member = member_store_settings(&[1, 2, 3]);
        assert!(member.max_record >= 2 * TxnRecord::MAX_PROPOSED_LEN);
        assert!(member.tree.extended_types);
        // The session IDs of server 255 look like TTL owners.
        assert!(!member_store_settings(&[1, 2, 255]).tree.extended_types);
        // A standalone server follows its own configuration.
        assert!(!member_store_settings(&[]).tree.extended_types);
    }
}
