//! A client that never reconnects, and finds out why its connection was closed.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use compat_tests::ensemble::{ENSEMBLE_TIMEOUT, ServerId, wait_for};
use compat_tests::http;
use compat_tests::server::ServerKind;
use compat_tests::wire::{
    Client, JuteReader, JuteWriter, NO_NODE, Reply, Stat, create_request_body, op, path_body,
    read_body, set_data_body,
};

use super::cluster::Cluster;

pub(crate) const LONG_TIMEOUT_MS: i32 = 120_000;

const KEPT_METRIC: &str = "zk_ext_leader_change_kept_connections_total";
const CLOSED_METRIC: &str = "zk_ext_leader_change_closed_connections_total";

pub(crate) struct Session {
    pub(crate) client: Client,
    sid: ServerId,
    /// The member's metrics port. An Apache member has none.
    metrics_port: Option<u16>,
    /// The member's counters before this session was opened.
    baseline: BTreeMap<String, u64>,
}

impl Session {
    pub(crate) fn open(cluster: &Cluster, sid: ServerId) -> Self {
        Self::with_timeout(cluster, sid, LONG_TIMEOUT_MS)
    }

    pub(crate) fn with_timeout(cluster: &Cluster, sid: ServerId, timeout_ms: i32) -> Self {
        let is_oxkeeper = cluster.ensemble.server_kind(sid) == ServerKind::Oxkeeper;
        let metrics_port = is_oxkeeper.then(|| cluster.metrics_port(sid));
        let baseline = metrics_port.map(read_counters).unwrap_or_default();
        let address = cluster.ensemble.client_address(sid);
        let client = wait_for("a session", || {
            Client::open_session(address, timeout_ms).ok()
        });
        assert_eq!(client.timeout_ms, timeout_ms);
        Self {
            client,
            sid,
            metrics_port,
            baseline,
        }
    }

    pub(crate) fn send(&mut self, opcode: i32, body: &JuteWriter) {
        self.client.send(opcode, body);
    }

    /// Returns the response to the oldest request, or `None` if the connection is closed.
    #[track_caller]
    pub(crate) fn try_receive(&mut self) -> Option<Reply> {
        match self.client.receive_in_order(ENSEMBLE_TIMEOUT) {
            Ok((_, reply)) => Some(reply),
            Err(error) if error.kind() == ErrorKind::ConnectionReset => None,
            Err(error) => panic!("no response from server {}: {error}", self.sid),
        }
    }

    /// Returns the response to the oldest request.
    ///
    /// # Panics
    /// Panics if the connection was closed.
    #[track_caller]
    pub(crate) fn receive(&mut self) -> Reply {
        let Some(reply) = self.try_receive() else {
            let counters = self.metrics_port.map(read_counters);
            panic!("server {} closed the connection: {counters:#?}", self.sid);
        };
        reply
    }

    /// Sends a request, and asserts that it succeeds.
    #[track_caller]
    pub(crate) fn call(&mut self, opcode: i32, body: &JuteWriter) -> Reply {
        self.send(opcode, body);
        let reply = self.receive();
        assert_eq!(reply.error, 0, "opcode {opcode} on server {}", self.sid);
        reply
    }

    #[track_caller]
    pub(crate) fn create(&mut self, path: &str, flags: i32) -> String {
        let reply = self.call(op::CREATE, &create_request_body(path, b"", flags));
        JuteReader(&reply.body).read_string()
    }

    #[track_caller]
    pub(crate) fn set(&mut self, path: &str) -> Stat {
        parse_stat(&self.call(op::SET_DATA, &set_body(path)))
    }

    /// Returns the latest stat of a znode, if it exists.
    #[track_caller]
    pub(crate) fn sync_and_stat(&mut self, path: &str) -> Option<Stat> {
        self.call(op::SYNC, &path_body(path));
        self.send(op::EXISTS, &read_body(path, false));
        let reply = self.receive();
        (reply.error != NO_NODE).then(|| parse_stat(&reply))
    }

    /// Waits until the member has counted a closed connection, and returns the reason.
    #[track_caller]
    pub(crate) fn close_reason(&self) -> String {
        let series = self.wait_for_increase(CLOSED_METRIC);
        let reason = series.split('"').nth(1);
        reason.expect("the series has a label").to_owned()
    }

    /// Waits until the member has counted a kept connection.
    #[track_caller]
    pub(crate) fn assert_counted_as_kept(&self) {
        self.wait_for_increase(KEPT_METRIC);
    }

    #[track_caller]
    fn wait_for_increase(&self, metric: &str) -> String {
        let port = self.metrics_port.expect("the member runs Oxkeeper");
        wait_for(&format!("server {} to increase {metric}", self.sid), || {
            let mut counters = read_counters(port).into_iter();
            let increased = counters
                .find(|(name, value)| name.starts_with(metric) && self.baseline[name] < *value);
            increased.map(|(name, _)| name)
        })
    }
}

fn read_counters(port: u16) -> BTreeMap<String, u64> {
    // The metrics port can open after the client port.
    wait_for("the metrics port", || {
        std::net::TcpStream::connect(http::loopback_address(port)).ok()
    });
    let text = http::send(port, "GET", "/metrics").body;
    let samples = text.lines().filter_map(|line| line.split_once(' '));
    samples
        .filter(|(name, _)| name.starts_with(KEPT_METRIC) || name.starts_with(CLOSED_METRIC))
        .map(|(name, value)| {
            let count = value.trim_end_matches(".0").parse();
            (name.to_owned(), count.expect("parse the counter"))
        })
        .collect()
}

/// Returns an unconditional setData request, which increments the version each time it is applied.
pub(crate) fn set_body(path: &str) -> JuteWriter {
    set_data_body(path, b"data", -1)
}

#[track_caller]
pub(crate) fn parse_stat(reply: &Reply) -> Stat {
    assert_eq!(reply.error, 0, "response {}", reply.xid);
    JuteReader(&reply.body).read_stat()
}
