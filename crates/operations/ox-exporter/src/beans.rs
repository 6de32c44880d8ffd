//! Names Oxkeeper's metrics and settings as the attributes of Apache ZooKeeper's beans.
//!
//! Source: `QuorumBean`, `LocalPeerBean`, `RemotePeerBean`, `ZooKeeperServerBean`, `DataTreeBean`.

use ox_config::{Config, EnsembleSettings};
use ox_proto::{Endpoint, EnsembleConfig, EnsembleMember, PeerAddress, ServerId};

pub(crate) const DOMAIN: &str = "org.apache.ZooKeeperService";

/// A member's `server_state` in `mntr`, the name of its server bean, and its `State` attribute.
pub(crate) const ROLES: [(&str, &str, &str); 4] = [
    ("leader", "Leader", "leading"),
    ("follower", "Follower", "following"),
    ("observer", "Observer", "observing"),
    ("read-only", "ReadOnlyServer", ELECTING),
];
const ELECTING: &str = "leaderelection";

/// The numeric attributes of a server bean, and their metrics.
const SERVER_METRICS: &[(&str, &str)] = &[
    ("AuthFailedCount", "auth_failed_count"),
    ("AvgRequestLatency", "avg_latency"),
    ("DataDirSize", "data_dir_size"),
    ("FsyncThresholdExceedCount", "fsync_threshold_exceed_count"),
    ("LastClientResponseSize", "last_client_response_size"),
    ("LastProposalSize", "last_proposal_size"),
    ("LogDirSize", "log_dir_size"),
    ("MaxClientResponseSize", "max_client_response_size"),
    ("MaxProposalSize", "max_proposal_size"),
    ("MaxRequestLatency", "max_latency"),
    ("MinClientResponseSize", "min_client_response_size"),
    ("MinProposalSize", "min_proposal_size"),
    ("MinRequestLatency", "min_latency"),
    ("NonMTLSLocalConnCount", "non_mtls_local_conn_count"),
    ("NonMTLSRemoteConnCount", "non_mtls_remote_conn_count"),
    ("NumAliveConnections", "num_alive_connections"),
    ("OutstandingRequests", "outstanding_requests"),
    ("PacketsReceived", "packets_received"),
    ("PacketsSent", "packets_sent"),
];

/// The value of an attribute. Patterns see its text, so numbers keep Java's format.
pub(crate) enum Attribute {
    Number(String),
    Flag(bool),
    Text(String),
}

impl Attribute {
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Number(text) | Self::Text(text) => text,
            Self::Flag(true) => "true",
            Self::Flag(false) => "false",
        }
    }
}

fn number(value: impl ToString) -> Attribute {
    Attribute::Number(value.to_string())
}

/// Returns a text attribute, which is empty for a missing value.
fn text(value: Option<impl ToString>) -> Attribute {
    Attribute::Text(value.map(|value| value.to_string()).unwrap_or_default())
}

type Attributes = Vec<(&'static str, Attribute)>;

pub(crate) struct Bean {
    /// The values of the keys `name0`, `name1` and so on. Never empty.
    pub(crate) path: Vec<String>,
    pub(crate) attributes: Attributes,
}

impl Bean {
    fn new(parent: &[String], name: &str, attributes: Attributes) -> Self {
        let path = [parent, &[name.to_owned()]].concat();
        Self { path, attributes }
    }

    pub(crate) fn properties(&self) -> impl Iterator<Item = (String, String)> {
        self.path
            .iter()
            .enumerate()
            .map(|(index, value)| (format!("name{index}"), value.clone()))
    }

    /// Returns the text before an attribute's name in the input of a pattern.
    pub(crate) fn match_prefix(&self) -> String {
        let properties = self
            .properties()
            .map(|(key, value)| format!("{key}={value}"));
        format!("{DOMAIN}<{}><>", Vec::from_iter(properties).join(", "))
    }
}

/// The state of a server at the time of a scrape.
pub struct ServerView<'a> {
    pub config: &'a Config,
    /// The active configuration of an ensemble.
    pub members: Option<&'a EnsembleConfig>,
    pub leader: Option<ServerId>,
    /// Looks up a key of `mntr` without `zk_`, or `data_dir_size`, `log_dir_size`, `last_zxid`,
    /// `start_time` or `client_address`. A server without a role has no `server_state`.
    pub metric: &'a dyn Fn(&str) -> Option<String>,
}

impl ServerView<'_> {
    pub(crate) fn beans(&self) -> Vec<Bean> {
        if let Some(ensemble) = &self.config.ensemble {
            return self.member_beans(ensemble, self.members.unwrap_or(&ensemble.members));
        }
        let name = format!("StandaloneServer_port{}", self.client_port());
        let started = self.look_up(&[("StartTime", "start_time")], Attribute::Text);
        self.server_beans(&[], &name, started).into()
    }

    fn member_beans(&self, ensemble: &EnsembleSettings, members: &EnsembleConfig) -> Vec<Bean> {
        let (settings, tls) = (&ensemble.settings, self.config.tls.quorum.as_ref());
        let limits = || {
            [
                ("InitLimit", number(settings.init_limit.count)),
                ("SyncLimit", number(settings.sync_limit.count)),
            ]
        };
        let name = format!("ReplicatedServer_id{}", ensemble.id.0);
        let mut root = Bean::new(&[], &name, limits().into());
        root.attributes.extend([
            ("Name", Attribute::Text(name)),
            ("QuorumSize", number(members.voters().count())),
            ("DigestEnabled", Attribute::Flag(self.config.tree.digest)),
            (
                "SslQuorum",
                Attribute::Flag(tls.is_some_and(|tls| tls.connects_with_tls)),
            ),
            (
                "PortUnification",
                Attribute::Flag(tls.is_some_and(|tls| tls.accepts_plaintext)),
            ),
            (
                "ObserverElectionDelayMS",
                number(settings.learner.observer_election_delay.as_millis()),
            ),
        ]);

        let mode = (self.metric)("server_state");
        let role = ROLES
            .iter()
            .find(|(name, ..)| Some(*name) == mode.as_deref());
        let listed = members.members.get(&ensemble.id);
        let mut own = self.replica_bean(&root, ensemble.id, listed);
        own.attributes
            .extend(limits().into_iter().chain(self.client_limits()));
        own.attributes.extend(self.look_up(
            &[
                ("StartTime", "start_time"),
                ("ClientAddress", "client_address"),
            ],
            Attribute::Text,
        ));
        own.attributes.extend([
            (
                "State",
                Attribute::Text(role.map_or(ELECTING, |(.., state)| *state).to_owned()),
            ),
            ("ConfigVersion", number(members.version)),
            ("PartOfEnsemble", Attribute::Flag(listed.is_some())),
            // This is the only valid `electionAlg`.
            ("ElectionType", number(3)),
        ]);

        let mut beans = Vec::new();
        if let Some(&(_, name, _)) = role {
            let mut specific = Vec::new();
            if name == "Leader" {
                specific.push((
                    "MaxConcurrentSnapSyncs",
                    number(settings.leader.max_concurrent_snap_syncs),
                ));
                specific.push((
                    "MaxConcurrentDiffSyncs",
                    number(settings.leader.max_concurrent_diff_syncs),
                ));
            }
            beans.extend(self.server_beans(&own.path, name, specific));
        }
        for (&id, member) in members.members.iter().filter(|(id, _)| **id != ensemble.id) {
            let mut peer = self.replica_bean(&root, id, Some(member));
            let address = member
                .client
                .as_ref()
                .map(|client| Endpoint::new(&client.host, client.port));
            peer.attributes.push(("ClientAddress", text(address)));
            beans.push(peer);
        }
        beans.extend([own, root]);
        beans
    }

    fn replica_bean(&self, root: &Bean, id: ServerId, member: Option<&EnsembleMember>) -> Bean {
        let name = format!("replica.{}", id.0);
        let mut attributes = vec![
            ("Name", Attribute::Text(name.clone())),
            ("Leader", Attribute::Flag(self.leader == Some(id))),
        ];
        if let Some(member) = member {
            let join = |endpoint: fn(&PeerAddress) -> Endpoint| {
                let texts = member
                    .addresses
                    .iter()
                    .map(|address| endpoint(address).to_string());
                Attribute::Text(Vec::from_iter(texts).join("|"))
            };
            attributes.extend([
                ("QuorumAddress", join(PeerAddress::quorum_endpoint)),
                ("ElectionAddress", join(PeerAddress::election_endpoint)),
                (
                    "LearnerType",
                    Attribute::Text(member.role.to_string().to_uppercase()),
                ),
            ]);
        }
        Bean::new(&root.path, &name, attributes)
    }

    /// Returns the beans of a server and its tree. `attributes` are specific to its role.
    fn server_beans(&self, parent: &[String], name: &str, mut attributes: Attributes) -> [Bean; 2] {
        let secure = self
            .config
            .tls
            .client
            .as_ref()
            .and_then(|tls| tls.listen.as_ref());
        let requests = self.config.throttles.requests.as_ref();
        let connections = self.config.throttles.connections.as_ref();
        attributes.extend(self.look_up(SERVER_METRICS, Attribute::Number));
        attributes.extend(self.look_up(&[("Version", "version")], Attribute::Text));
        attributes.extend(self.client_limits());
        attributes.extend([
            (
                "ClientPort",
                Attribute::Text(self.client_port().to_string()),
            ),
            ("SecureClientPort", text(secure.map(|listen| listen.port))),
            (
                "JuteMaxBufferSize",
                number(self.config.limits.jute_max_buffer),
            ),
            (
                "RequestThrottleLimit",
                number(requests.map_or(0, |throttle| throttle.max_requests)),
            ),
            (
                "ConnectionMaxTokens",
                number(connections.map_or(0, |throttle| throttle.tokens)),
            ),
        ]);
        let server = Bean::new(parent, name, attributes);
        let mut tree = self.look_up(
            &[("NodeCount", "znode_count"), ("WatchCount", "watch_count")],
            Attribute::Number,
        );
        tree.extend(self.look_up(&[("LastZxid", "last_zxid")], Attribute::Text));
        [Bean::new(&server.path, "InMemoryDataTree", tree), server]
    }

    fn client_limits(&self) -> Attributes {
        let (sessions, limits) = (&self.config.sessions, &self.config.limits);
        vec![
            ("TickTime", number(sessions.tick.as_millis())),
            (
                "MinSessionTimeout",
                number(sessions.min_timeout.as_millis()),
            ),
            (
                "MaxSessionTimeout",
                number(sessions.max_timeout.as_millis()),
            ),
            (
                "MaxClientCnxnsPerHost",
                number(limits.max_client_connections),
            ),
            ("MaxCnxns", number(limits.max_connections)),
        ]
    }

    fn client_port(&self) -> i32 {
        self.config
            .client
            .as_ref()
            .map_or(-1, |listen| listen.port.into())
    }

    fn look_up(&self, keys: &[(&'static str, &str)], kind: fn(String) -> Attribute) -> Attributes {
        keys.iter()
            .filter_map(|&(name, key)| Some((name, kind((self.metric)(key)?))))
            .collect()
    }
}
