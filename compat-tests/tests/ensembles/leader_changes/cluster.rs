//! Three voters that publish metrics, with a relay on every connection to an Oxkeeper leader.

use std::collections::BTreeMap;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId};
use compat_tests::http::loopback_address;
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;

use super::relay::Relay;

const PROMETHEUS_PROVIDER: &str =
    "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";

/// The settings for tests that wait for a session to expire, which happens at a tick.
pub(crate) const SHORT_TICK: [(&str, &str); 2] = [("tickTime", "500"), ("syncLimit", "240")];

pub(crate) struct Cluster {
    pub(crate) ensemble: Ensemble,
    /// The relays by learner and leader.
    relays: BTreeMap<(ServerId, ServerId), Relay>,
    metrics_ports: [ReservedPort; 3],
}

impl Cluster {
    /// Configures the members without starting them. Unless `settings` overrides it, a tick is so
    /// long that no timeout replaces a leader.
    pub(crate) fn configure(kinds: [ServerKind; 3], settings: &[(&str, &str)]) -> Self {
        let mut builder = EnsembleBuilder::with_voters(&kinds)
            .with_config("tickTime", "60000")
            .with_config("minSessionTimeout", "1000");
        for (key, value) in settings {
            builder = builder.with_config(key, value);
        }
        let mut cluster = Self {
            ensemble: builder.build(),
            relays: BTreeMap::new(),
            metrics_ports: std::array::from_fn(|_| ReservedPort::reserve()),
        };
        for (sid, kind) in (1..).zip(kinds) {
            if kind == ServerKind::Oxkeeper {
                cluster.enable_metrics(sid);
                cluster.add_relays_to(sid);
            }
        }
        cluster
    }

    /// Starts three Oxkeeper members, and waits until all are serving.
    pub(crate) fn start(settings: &[(&str, &str)]) -> Result<Self, SkipReason> {
        let mut cluster = Self::configure([ServerKind::Oxkeeper; 3], settings);
        cluster.ensemble.start_all()?;
        Ok(cluster)
    }

    fn enable_metrics(&mut self, sid: ServerId) {
        let port = self.metrics_port(sid).to_string();
        self.ensemble.update_setup(sid, |setup| {
            setup
                .with_config("metricsProvider.className", PROMETHEUS_PROVIDER)
                .with_config("metricsProvider.httpHost", "127.0.0.1")
                .with_config("metricsProvider.httpPort", &port)
        });
    }

    fn add_relays_to(&mut self, leader: ServerId) {
        let (_, port) = self.ensemble.peer_ports(leader);
        for learner in other_members(leader) {
            let relay = Relay::start(loopback_address(port));
            let line = self.ensemble.server_line(leader);
            let line = line.replace(&format!(":{port}:"), &format!(":{}:", relay.port));
            self.ensemble
                .set_config_value(learner, &format!("server.{leader}"), &line);
            self.relays.insert((learner, leader), relay);
        }
    }

    pub(crate) fn relay(&self, learner: ServerId, leader: ServerId) -> Relay {
        self.relays[&(learner, leader)].clone()
    }

    pub(crate) fn metrics_port(&self, sid: ServerId) -> u16 {
        self.metrics_ports[sid - 1].number()
    }

    /// Returns the leader and the followers.
    pub(crate) fn roles(&self) -> (ServerId, [ServerId; 2]) {
        let leader = self.ensemble.wait_for_leader();
        (leader, other_members(leader))
    }
}

fn other_members(sid: ServerId) -> [ServerId; 2] {
    [sid % 3 + 1, (sid + 1) % 3 + 1]
}
