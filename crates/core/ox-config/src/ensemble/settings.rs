//! The settings of an ensemble member, with one struct per component.
//!
//! Source: operations.md 1.4 to 1.6, quorum.md 1.1.

use std::time::Duration;

use ox_session::LocalSessions;

use crate::keys::{self, Key};
use crate::reader::{ConfigReader, RawSetting};
use crate::value::{decode_java_long, duration_from_ms};

/// A duration measured in ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TickDuration {
    /// The number of ticks.
    pub count: u32,
    /// The length of one tick: `tickTime`.
    pub tick: Duration,
}

impl TickDuration {
    /// Returns the total duration.
    pub fn to_duration(self) -> Duration {
        self.tick.saturating_mul(self.count)
    }
}

/// The timeouts and role-specific settings of an ensemble member.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberSettings {
    /// `initLimit`: the time allowed for a learner to synchronize, and for a new leader to gather a
    /// quorum.
    pub init_limit: TickDuration,
    /// `syncLimit`: the read timeout between leader and learner, and the time allowed to
    /// acknowledge a proposal.
    pub sync_limit: TickDuration,
    /// `quorumListenOnAllIPs`: bind the quorum and election ports to the wildcard address.
    pub listen_on_all_addresses: bool,
    /// `multiAddress.enabled`: members may have several addresses, which election connections then
    /// advertise.
    pub multi_address: bool,
    /// Leader election settings.
    pub election: ElectionSettings,
    /// Settings that apply while leading.
    pub leader: LeaderSettings,
    /// Settings that apply while following or observing.
    pub learner: LearnerSettings,
    /// `observerMasterPort`: the port on which followers serve observers, if enabled.
    pub observer_master: Option<ObserverMasterSettings>,
    /// Whether local sessions are enabled, and whether they can be upgraded.
    pub local_sessions: LocalSessions,
    /// `sessionLeases`: whether clients are warned before their sessions can expire elsewhere.
    pub session_leases: bool,
    /// `-Dreadonlymode.enabled`: serve read-only clients while there is no quorum.
    pub read_only: bool,
    /// `db.autocreate`. If false, a server with an empty data directory does not vote until it has
    /// synchronized or finds an `initialize` file.
    pub create_database: bool,
}

impl MemberSettings {
    pub(super) fn read(reader: &mut ConfigReader, tick: Duration) -> Self {
        let init_limit = read_ticks(reader, keys::INIT_LIMIT, tick);
        let sync_limit = read_ticks(reader, keys::SYNC_LIMIT, tick);
        Self {
            init_limit,
            sync_limit,
            listen_on_all_addresses: reader.read_bool(keys::QUORUM_LISTEN_ON_ALL_IPS),
            multi_address: reader.read_strict_bool(keys::MULTI_ADDRESS_ENABLED),
            election: ElectionSettings::read(reader, sync_limit),
            leader: LeaderSettings::read(reader),
            learner: LearnerSettings::read(reader, init_limit),
            observer_master: ObserverMasterSettings::read(reader),
            local_sessions: read_local_sessions_mode(reader),
            session_leases: reader.read_safeguard(keys::SESSION_LEASES),
            read_only: reader.is_true(keys::READ_ONLY_MODE),
            create_database: reader.read_bool(keys::DB_AUTOCREATE),
        }
    }
}

/// Leader election settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectionSettings {
    /// `cnxTimeout`: the connect timeout for election connections.
    pub connect_timeout: Duration,
    /// `quorumCnxnTimeoutMs`: the time allowed for a peer to identify itself. Defaults to
    /// `syncLimit`.
    pub handshake_timeout: Duration,
    /// `electionPortBindRetry`: the number of attempts, one second apart, to bind the election port
    /// before exiting with code 14. `None` retries forever.
    pub bind_attempts: Option<u32>,
    /// `tcpKeepAlive`: enable TCP keepalive on election connections.
    pub tcp_keep_alive: bool,
    /// `fastleader.minNotificationInterval`: the initial delay before votes are resent. It doubles
    /// each time.
    pub min_notification_interval: Duration,
    /// `fastleader.maxNotificationInterval`: the maximum delay before votes are resent.
    pub max_notification_interval: Duration,
}

impl ElectionSettings {
    fn read(reader: &mut ConfigReader, sync_limit: TickDuration) -> Self {
        let connect_ms: i32 = reader.read_number_at_least(keys::CNX_TIMEOUT, 0);
        let handshake_ms: i32 = reader.read_number_or(keys::QUORUM_CNXN_TIMEOUT_MS, -1);
        let min_ms: i32 = reader.read_number_at_least(keys::MIN_NOTIFICATION_INTERVAL, 1);
        let max_ms: i32 = reader.read_number_at_least(keys::MAX_NOTIFICATION_INTERVAL, 1);
        Self {
            connect_timeout: match connect_ms {
                // For Java sockets, 0 means no timeout.
                0 => duration_from_ms(i32::MAX),
                _ => duration_from_ms(connect_ms),
            },
            handshake_timeout: match handshake_ms {
                1.. => duration_from_ms(handshake_ms),
                _ => sync_limit.to_duration(),
            },
            bind_attempts: Self::read_bind_attempts(reader),
            tcp_keep_alive: reader.read_bool(keys::TCP_KEEP_ALIVE),
            min_notification_interval: duration_from_ms(min_ms),
            max_notification_interval: duration_from_ms(max_ms),
        }
    }

    fn read_bind_attempts(reader: &mut ConfigReader) -> Option<u32> {
        let key = keys::ELECTION_PORT_BIND_RETRY;
        let attempts: i32 = reader.read_number(key);
        let attempts = u32::try_from(attempts).unwrap_or_else(|_| {
            let default: u32 = key.default_value();
            let text = format!(
                "contains invalid value: {attempts}(must be >= 0). Use default value of {default} \
                 instead."
            );
            reader.warn_about_key(key, text);
            default
        });
        Some(attempts).filter(|&attempts| attempts > 0)
    }
}

/// Settings that apply while leading.
#[derive(Clone, Debug, PartialEq)]
pub struct LeaderSettings {
    /// `leaderServes`: the exact value `no` makes the leader reject client connections.
    pub serves_clients: bool,
    /// `keepConnectionsOnLeaderChange`: whether client connections may survive a leader change.
    pub keeps_connections: bool,
    /// `leader.failureTimeoutMs`: the silence after which followers may replace their leader. `None`
    /// waits for `syncLimit`.
    pub failure_timeout: Option<Duration>,
    /// `leader.maxTimeToWaitForEpoch`: after waiting this long for a quorum, a new leader steps
    /// down if one of its voters has started a new election. `None` waits for `initLimit`.
    pub max_time_to_wait_for_epoch: Option<Duration>,
    /// `leader.maxConcurrentSnapSyncs`: the maximum number of concurrent SNAP syncs to observers.
    /// At least 1.
    pub max_concurrent_snap_syncs: u32,
    /// `leader.maxConcurrentDiffSyncs`: the maximum number of concurrent DIFF syncs to observers.
    /// At least 1.
    pub max_concurrent_diff_syncs: u32,
    /// `snapshotSizeFactor`: the maximum size of the on-disk transaction log data sent to a
    /// learner, as a fraction of the snapshot size. Above this limit, a snapshot is sent instead.
    /// `None` disables syncing from the on-disk log.
    pub snapshot_size_factor: Option<f64>,
    /// `commitLogCount`: how many committed proposals are kept in memory for learners. At least
    /// 500.
    pub commit_log_count: usize,
    /// `forceSnapshotSync`: always synchronize learners with a snapshot.
    pub force_snapshot_sync: bool,
}

impl LeaderSettings {
    const MIN_COMMIT_LOG_COUNT: i32 = 500;

    fn read(reader: &mut ConfigReader) -> Self {
        let wait_ms: i32 = reader.read_number(keys::LEADER_MAX_TIME_TO_WAIT_FOR_EPOCH);
        let snaps: i32 = reader.read_number_at_least(keys::LEADER_MAX_CONCURRENT_SNAP_SYNCS, 1);
        let diffs: i32 = reader.read_number_at_least(keys::LEADER_MAX_CONCURRENT_DIFF_SYNCS, 1);
        let kept = reader.read_number_at_least(keys::COMMIT_LOG_COUNT, Self::MIN_COMMIT_LOG_COUNT);
        Self {
            serves_clients: reader.read_string(keys::LEADER_SERVES) != "no",
            keeps_connections: reader.read_safeguard(keys::KEEP_CONNECTIONS_ON_LEADER_CHANGE),
            failure_timeout: Self::read_failure_timeout(reader),
            max_time_to_wait_for_epoch: (wait_ms >= 0).then(|| duration_from_ms(wait_ms)),
            max_concurrent_snap_syncs: snaps.unsigned_abs(),
            max_concurrent_diff_syncs: diffs.unsigned_abs(),
            snapshot_size_factor: Self::snapshot_size_factor(reader),
            commit_log_count: usize::try_from(kept).unwrap_or(usize::MAX),
            force_snapshot_sync: reader.read_bool(keys::FORCE_SNAPSHOT_SYNC),
        }
    }

    fn read_failure_timeout(reader: &mut ConfigReader) -> Option<Duration> {
        let key = keys::LEADER_FAILURE_TIMEOUT_MS;
        let RawSetting { value, origin } = reader.read_or_default(key);
        match decode_java_long(&value).and_then(|ms| i32::try_from(ms).ok()) {
            Some(0) => None,
            Some(ms @ 1..) => Some(duration_from_ms(ms)),
            _ => {
                let text = format!(
                    "\"{value}\" is not a number of milliseconds, so the timeout is disabled, and \
                     followers wait syncLimit for a silent leader; use a number without a unit, \
                     such as 1000"
                );
                reader.report_warning(origin, key, text);
                None
            }
        }
    }

    fn snapshot_size_factor(reader: &mut ConfigReader) -> Option<f64> {
        let key = keys::SNAPSHOT_SIZE_FACTOR;
        let default: f64 = key.default_value();
        let RawSetting { value, origin } = reader.read_or_default(key);
        // This also rejects NaN, for which every comparison is false.
        let factor = value.parse().ok().filter(|factor: &f64| *factor <= 1.0);
        if factor.is_none() {
            let text =
                format!("\"{value}\" is not a number less than or equal to 1; using {default}");
            reader.report_warning(origin, key, text);
        }
        Some(factor.unwrap_or(default)).filter(|factor| *factor >= 0.0)
    }
}

/// Settings that apply while following or observing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LearnerSettings {
    /// `connectToLearnerMasterLimit`: the total time allowed to connect to the leader. Defaults to
    /// `initLimit`.
    pub connect_limit: TickDuration,
    /// `leaderConnectDelayDuringRetryMs`: the delay between connection attempts.
    pub connect_delay: Duration,
    /// `syncEnabled`, or `-Dzookeeper.observer.syncEnabled`: whether an observer writes a
    /// transaction log and snapshots.
    pub observer_sync: bool,
    /// `observer.reconnectDelayMs`: the maximum random delay before an observer connects.
    pub observer_reconnect_delay: Duration,
    /// `observer.election.DelayMs`: the maximum random delay before an observer looks for a new
    /// leader.
    pub observer_election_delay: Duration,
}

impl LearnerSettings {
    fn read(reader: &mut ConfigReader, init_limit: TickDuration) -> Self {
        let connect_limit = read_ticks(
            reader,
            keys::CONNECT_TO_LEARNER_MASTER_LIMIT,
            init_limit.tick,
        );
        let connect_ms: i32 =
            reader.read_number_at_least(keys::LEADER_CONNECT_DELAY_DURING_RETRY_MS, 0);
        let reconnect_ms: i64 = reader.read_number(keys::OBSERVER_RECONNECT_DELAY_MS);
        let election_ms: i64 = reader.read_number(keys::OBSERVER_ELECTION_DELAY_MS);
        let in_file = reader.read_bool(keys::SYNC_ENABLED);
        Self {
            connect_limit: match connect_limit.count {
                0 => init_limit,
                _ => connect_limit,
            },
            connect_delay: duration_from_ms(connect_ms),
            observer_sync: reader.read_bool_or(keys::OBSERVER_SYNC_ENABLED, in_file),
            observer_reconnect_delay: duration_from_ms(reconnect_ms),
            observer_election_delay: duration_from_ms(election_ms),
        }
    }
}

/// The settings of a follower that serves observers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObserverMasterSettings {
    /// `observerMasterPort`: the port on which the follower accepts observer connections.
    pub port: u16,
    /// `observerMaster.sizeLimit`: the maximum size, in bytes, of the committed transactions
    /// buffered for lagging observers.
    pub size_limit: usize,
}

impl ObserverMasterSettings {
    fn read(reader: &mut ConfigReader) -> Option<Self> {
        let limit: i32 = reader.read_number_at_least(keys::OBSERVER_MASTER_SIZE_LIMIT, 0);
        let key = keys::OBSERVER_MASTER_PORT;
        let allowed = "a port, 1 to 65535, or 0 for none";
        let number = reader.read_int(key, allowed).filter(|&number| number > 0)?;
        let Ok(port) = u16::try_from(number) else {
            reader.reject_key(key, format!("port out of range:{number}"), allowed);
            return None;
        };
        Some(Self {
            port,
            size_limit: usize::try_from(limit).unwrap_or(0),
        })
    }
}

fn read_local_sessions_mode(reader: &mut ConfigReader) -> LocalSessions {
    let enabled = reader.read_bool(keys::LOCAL_SESSIONS_ENABLED);
    let upgrading = reader.read_bool(keys::LOCAL_SESSIONS_UPGRADING_ENABLED);
    match (enabled, upgrading) {
        (false, _) => LocalSessions::Off,
        (true, false) => LocalSessions::On,
        (true, true) => LocalSessions::Upgrading,
    }
}

fn read_ticks(reader: &mut ConfigReader, key: Key, tick: Duration) -> TickDuration {
    let count = reader.read_int(key, "a number of ticks").unwrap_or(0);
    TickDuration {
        count: u32::try_from(count).unwrap_or(0),
        tick,
    }
}
