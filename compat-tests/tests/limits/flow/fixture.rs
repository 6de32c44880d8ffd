//! Servers on loopback whose syncs can be held, and the checks of their flow control state.

use std::net::SocketAddr;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, wait_for};
use compat_tests::faults::mock_cgroup::MockCgroup;
use compat_tests::faults::slow_sync::SlowSync;
use compat_tests::lab::LONG_SESSION_MS;
use compat_tests::mntr::fetch_metric;
use compat_tests::server::{Server, ServerKind, ServerSetup, require_oxkeeper};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, Reply, Request};
use tempfile::TempDir;

/// Identifies the log line of a disconnection for memory.
pub(super) const OUTPUT_LIMIT: &str = "(output_limit)";
/// The size of the large znodes and uploads, which is just below `jute.maxbuffer`.
pub(super) const MEGABYTE: usize = 1_000_000;

/// An available memory at which the accounts have their lowest limits.
const LOW_MEMORY_MIB: u64 = 64;
pub(super) const CLICKHOUSE_EXTENSIONS: &str = "zookeeper.clickhouse.extensions";

pub(super) struct Standalone {
    pub(super) server: Server,
    pub(super) sync: SlowSync,
    _cgroup: Option<MockCgroup>,
    _home: TempDir,
}

impl Standalone {
    pub(super) fn start() -> Result<Self, SkipReason> {
        Self::start_with(|setup| setup)
    }

    /// Starts a server whose output and requests are limited to 16 MiB each, and which rejects no write.
    pub(super) fn start_with_low_ceilings() -> Result<Self, SkipReason> {
        require_oxkeeper()?;
        let cgroup = MockCgroup::new(LOW_MEMORY_MIB)?;
        let started =
            Self::start_with(|setup| cgroup.confine(setup).with_config("memoryLimitInMb", "0"))?;
        Ok(Self {
            _cgroup: Some(cgroup),
            ..started
        })
    }

    pub(super) fn start_with(
        configure: impl FnOnce(ServerSetup) -> ServerSetup,
    ) -> Result<Self, SkipReason> {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let sync = SlowSync::new(home.path())?;
        let setup = ServerSetup::new(ServerKind::under_test(), home.path())
            .with_config("tickTime", "500")
            .with_config("maxSessionTimeout", &LONG_SESSION_MS.to_string())
            .with_property(CLICKHOUSE_EXTENSIONS, "true");
        // The startup snapshot would be mistaken for a sync of the log.
        let server = configure(sync.preload(setup)).start_and_snapshot()?;
        Ok(Self {
            server,
            sync,
            _cgroup: None,
            _home: home,
        })
    }

    pub(super) fn connect(&self) -> Client {
        connect(self.server.address(), LONG_SESSION_MS)
    }
}

/// Three members whose syncs are held and released together.
pub(super) struct Members {
    pub(super) ensemble: Ensemble,
    pub(super) sync: SlowSync,
}

impl Members {
    pub(super) fn start() -> Result<Self, SkipReason> {
        let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
            .with_config("syncLimit", "200")
            .with_property(CLICKHOUSE_EXTENSIONS, "true")
            .build();
        let sync = SlowSync::new(ensemble.home_dir(1))?;
        for sid in ensemble.server_ids() {
            ensemble.update_setup(sid, |setup| sync.preload(setup));
        }
        ensemble.start_all()?;
        // The first transaction makes the members store the cluster ID, which also needs syncs.
        Client::connect(ensemble.client_address(1)).close();
        if is_oxkeeper() {
            ensemble.wait_for_cluster_id();
        }
        Ok(Self { ensemble, sync })
    }

    pub(super) fn leader(&self) -> &Server {
        self.ensemble.server(self.ensemble.wait_for_leader())
    }

    pub(super) fn follower(&self) -> &Server {
        self.ensemble.server(self.ensemble.learner_ids()[0])
    }
}

/// Opens a session with exactly this timeout.
#[track_caller]
pub(super) fn connect(address: SocketAddr, timeout_ms: i32) -> Client {
    let client = Client::open_session(address, timeout_ms).expect("open a session");
    assert_eq!(client.timeout_ms, timeout_ms);
    client
}

/// Continues the session of `previous` on a new connection.
#[track_caller]
pub(super) fn resume(address: SocketAddr, previous: &Client) -> Client {
    let resumed = Client::resume_session(address, previous.session, previous.timeout_ms);
    let mut client = resumed.expect("resume the session");
    assert_ne!(client.timeout_ms, 0, "the session has expired");
    client.continue_xids_from(previous.next_xid());
    client
}

/// Sends a request that must succeed, and returns its reply.
#[track_caller]
pub(super) fn call(client: &mut Client, request: &Request) -> Reply {
    client.call_expecting_success(request.0, &request.1)
}

/// Returns the number of transactions that the server has passed to its log, even if they are not
/// durable yet.
pub(super) fn proposals(server: &Server) -> f64 {
    fetch_metric(server, "sync_processor_request_queued")
}

/// Runs `send`, and waits until the server has proposed `count` more transactions.
#[track_caller]
pub(super) fn expect_proposals<T>(server: &Server, count: usize, send: impl FnOnce() -> T) -> T {
    let expected = proposals(server) + count as f64;
    let sent = send();
    wait_for(&format!("{count} writes to be proposed"), || {
        (proposals(server) >= expected).then_some(())
    });
    sent
}

/// Returns whether the server under test has accounts and ClickHouse's extensions.
pub(super) fn is_oxkeeper() -> bool {
    ServerKind::under_test() == ServerKind::Oxkeeper
}

/// Waits until the server has sampled the charges of queued reads.
#[track_caller]
pub(super) fn wait_for_queued_reads(server: &Server) {
    if !is_oxkeeper() {
        return;
    }
    wait_for("queued reads to be charged", || {
        (fetch_metric(server, "ext_client_window_bytes") > 0.0).then_some(())
    });
}

#[track_caller]
pub(super) fn wait_for_empty_accounts(server: &Server) {
    if !is_oxkeeper() {
        return;
    }
    for gauge in [
        "ext_client_output_bytes",
        "ext_client_input_bytes",
        "ext_client_deferred_bytes",
        "ext_client_large_read_bytes",
        "ext_client_window_bytes",
    ] {
        wait_for(&format!("{gauge} to return to 0"), || {
            (fetch_metric(server, gauge) == 0.0).then_some(())
        });
    }
}

#[track_caller]
pub(super) fn assert_nobody_was_evicted(server: &Server) {
    assert!(!server.read_log().contains(OUTPUT_LIMIT));
}
