//! Generates random scripts from seeds.
//!
//! Invariant: a script is determined by its seed and the number of servers. It contains no request
//! that the reference handles nondeterministically, and none that crashes or hangs it.

mod closing_requests;
#[cfg(test)]
mod excluded_requests;
mod expiry_scripts;
mod reconfig;
mod requests;
mod rng;
mod values;

pub use expiry_scripts::generate_container_and_ttl_script;
pub use requests::MAX_BUFFER_BYTES;

use compat_tests::wire::op;

use crate::script::{
    ConnectParams, ConnectionLabel, LengthChange, PasswordKind, Script, ScriptRequest, ScriptStep,
    Zxid, int_field, text_field,
};
use requests::ServerRole;
use rng::ScriptRng;

pub(crate) use values::open_acl;

/// Generates the script for a seed and cluster size.
pub fn generate_script(seed: u64, servers: usize) -> Script {
    let mut generator = ScriptGenerator {
        rng: ScriptRng::new(seed),
        servers,
        clients: Vec::new(),
        steps: Vec::new(),
    };
    generator.generate_steps();
    Script {
        steps: generator.steps,
    }
}

/// The znodes that define a quota.
const QUOTA_PATHS: [&str; 3] = [
    "/zookeeper/quota/a",
    "/zookeeper/quota/a/zookeeper_limits",
    "/zookeeper/quota/a/zookeeper_stats",
];

struct ScriptGenerator {
    rng: ScriptRng,
    servers: usize,
    clients: Vec<ConnectionModel>,
    steps: Vec<ScriptStep>,
}

/// The state that the script generator tracks for one client connection.
struct ConnectionModel {
    server: usize,
    /// The identifier of the connection that originally created the session used by this
    /// connection.
    session_of: ConnectionLabel,
    /// Whether this connection's session has moved to another connection.
    left: bool,
    next_xid: i32,
    /// Whether the connection is expected to be open.
    open: bool,
    /// Whether this connection is likely to have a session that can be resumed.
    session: bool,
}

impl ScriptGenerator {
    fn generate_steps(&mut self) {
        let clients = self.rng.random_between(1, 3);
        for _ in 0..clients {
            self.connect();
        }
        self.create_base_znodes();
        for _ in 0..self.rng.random_between(4, 14) {
            match self.rng.random_below(100) {
                0..76 => self.add_batch(),
                76..80 => self.connect(),
                80..86 => self.resume_session(),
                86..88 => self.drop_random_connection(),
                88..89 => self.expire_random_session(),
                89..92 => self.add_arbitrary_handshake(),
                92..95 => self.close_random_session(),
                _ => self.add_connection_closing_request(),
            }
        }
    }

    /// Adds requests that create the znodes on which later requests operate.
    fn create_base_znodes(&mut self) {
        let mut requests = Vec::new();
        for path in ["/a", "/a/b", "/b"] {
            if self.rng.percent_chance(80) {
                requests.push(self.build_create_request(path));
            }
        }
        if self.rng.has_quota {
            for path in QUOTA_PATHS {
                let mut request = self.build_create_request(path);
                if let ScriptRequest::Op { body, .. } = &mut request {
                    body[1] = self.rng.generate_data_for_path(path.as_bytes());
                }
                requests.push(request);
            }
        }
        self.steps.push(ScriptStep::Batch { on: 0, requests });
    }

    fn build_create_request(&mut self, path: &str) -> ScriptRequest {
        let body = vec![
            text_field("path", path),
            text_field("data", ""),
            open_acl(),
            int_field("flags", 0),
        ];
        let xid = self.generate_xid(0);
        ScriptRequest::from_opcode_and_body(xid, op::CREATE, body)
    }

    fn add_batch(&mut self) {
        let Some(on) = self.pick_open_connection() else {
            return self.connect();
        };
        let mut requests = Vec::new();
        // Excluded::AuthBehindOthers
        if self.rng.percent_chance(10) {
            let xid = self.rng.choose(&[-4, 3, 0]);
            requests.push(self.rng.generate_auth_request(xid));
        }
        for _ in 0..self.pipeline_depth(on, 6) {
            let xid = self.generate_xid(on);
            let request = self
                .rng
                .generate_request(xid, self.connection_server_role(on));
            let last = self.ends_batch(&request);
            requests.push(request);
            if last {
                break;
            }
        }
        self.steps.push(ScriptStep::Batch { on, requests });
    }

    /// Returns whether `request` must be the last one in its pipelined batch. This is true for
    /// setACL, because Oxkeeper and Apache ZooKeeper intentionally handle a write pipelined after
    /// it differently (Excluded::BehindSetAcl).
    fn ends_batch(&self, request: &ScriptRequest) -> bool {
        request.opcode() == Some(op::SET_ACL)
    }

    fn connect(&mut self) {
        let label = self.clients.len();
        let connect = ConnectParams::new_session(label, self.rng.random_below(self.servers));
        self.add_connection(connect, true);
    }

    fn add_connection(&mut self, connect: ConnectParams, has_session: bool) {
        let label = connect.label;
        let session_of = connect.session_of.map(|of| self.clients[of].session_of);
        self.clients.push(ConnectionModel {
            server: connect.server,
            session_of: session_of.unwrap_or(label),
            left: false,
            next_xid: 1,
            open: true,
            session: has_session,
        });
        self.steps.push(ScriptStep::Connect(connect));
    }

    /// Adds a connection that resumes an existing session, usually with valid arguments.
    fn resume_session(&mut self) {
        let with_session: Vec<ConnectionLabel> = (0..self.clients.len())
            .filter(|label| self.clients[*label].session)
            .collect();
        if with_session.is_empty() {
            return;
        }
        let of = self.rng.choose(&with_session);
        let mut connect =
            ConnectParams::new_session(self.clients.len(), self.rng.random_below(self.servers));
        connect.session_of = Some(of);
        connect.password = self.rng.choose_weighted(&[
            (12, PasswordKind::Right),
            (2, PasswordKind::Wrong),
            (1, PasswordKind::Zeros),
            (1, PasswordKind::Null),
            (1, PasswordKind::Empty),
        ]);
        connect.timeout = self.rng.choose(&[30_000, 40_000, i32::MAX]);
        connect.last_zxid = self.rng.choose_weighted(&[
            (10, Zxid::Literal(0)),
            (4, Zxid::Base(0)),
            (1, Zxid::Literal(-1)),
            (1, Zxid::Base(1 << 20)),
        ]);
        connect.read_only = self.rng.choose(&[Some(0), Some(0), Some(1), None]);
        self.close_old_connections(of, connect.server);
        self.add_connection(connect, true);
    }

    /// Closes the old connections of a session that is moving to another server. Some connections
    /// are left open to test that the server closes them, but never on a leader that the session is
    /// moving away from (Excluded::LeaderAfterSessionMoved).
    fn close_old_connections(&mut self, connection: ConnectionLabel, server: usize) {
        let session = self.clients[connection].session_of;
        for label in 0..self.clients.len() {
            let client = &self.clients[label];
            if client.session_of == session
                && client.open
                && (client.server != server && client.server == 0 || self.rng.percent_chance(50))
            {
                self.clients[label].open = false;
                self.steps.push(ScriptStep::Drop(label));
            } else if client.session_of == session {
                self.clients[label].left = true;
            }
        }
    }

    /// Returns how many requests to pipeline on a connection. The depth is 1 if the session has
    /// moved (Excluded::BehindMoved) or the script sets a quota (Excluded::UnderQuota, and
    /// Excluded::ExceptionInMulti for malformed limits), because the responses would otherwise be
    /// nondeterministic.
    fn pipeline_depth(&mut self, connection: ConnectionLabel, max_depth: usize) -> usize {
        if self.clients[connection].left || self.rng.has_quota {
            1
        } else {
            self.rng.random_between(1, max_depth)
        }
    }

    fn drop_random_connection(&mut self) {
        if let Some(label) = self.pick_open_connection() {
            self.clients[label].open = false;
            self.steps.push(ScriptStep::Drop(label));
        }
    }

    fn expire_random_session(&mut self) {
        if let Some(of) = self.pick_open_connection() {
            self.clients[of].open = false;
            self.clients[of].session = self.rng.percent_chance(50);
            let server = self.rng.random_below(self.servers);
            self.steps.push(ScriptStep::Expire { of, server });
        }
    }

    /// Adds a connection whose ConnectRequest has random, possibly invalid fields and is followed
    /// by a pipelined closeSession request.
    fn add_arbitrary_handshake(&mut self) {
        let mut connect =
            ConnectParams::new_session(self.clients.len(), self.rng.random_below(self.servers));
        connect.version = self.rng.choose(&[0, 0, 77, -1]);
        connect.timeout = self.rng.choose(&[
            0,
            -5,
            1,
            199,
            200,
            201,
            599_999,
            600_000,
            600_001,
            i32::MAX,
            i32::MIN,
        ]);
        connect.read_only = self.rng.choose(&[Some(0), Some(1), Some(5), None]);
        connect.password = self.rng.choose(&[
            PasswordKind::Zeros,
            PasswordKind::Null,
            PasswordKind::Empty,
            PasswordKind::Wrong,
        ]);
        connect.last_zxid = self.rng.choose_weighted(&[
            (10, Zxid::Literal(0)),
            (1, Zxid::Literal(-1)),
            (1, Zxid::Literal(i64::MIN)),
            (2, Zxid::Base(1 << 20)),
        ]);
        connect.cut = self.rng.choose_weighted(&[
            (12, LengthChange::None),
            (1, LengthChange::Short(2)),
            (1, LengthChange::Short(40)),
            (2, LengthChange::Long(3)),
        ]);
        if self.rng.percent_chance(40) {
            let role = self.server_role(connect.server);
            connect.pipelined.push(self.rng.generate_request(1, role));
        }
        connect
            .pipelined
            .push(self.rng.generate_close_session_request(2));
        self.add_connection(connect, false);
        let label = self.clients.len() - 1;
        self.clients[label].open = false;
    }

    fn close_random_session(&mut self) {
        let Some(on) = self.pick_open_connection() else {
            return;
        };
        let mut requests = Vec::new();
        for _ in 1..self.pipeline_depth(on, 3) {
            let xid = self.generate_xid(on);
            let role = self.connection_server_role(on);
            let request = self.rng.generate_request(xid, role);
            let last = self.ends_batch(&request);
            requests.push(request);
            if last {
                break;
            }
        }
        let xid = self.generate_xid(on);
        requests.push(self.rng.generate_close_session_request(xid));
        // Excluded::BehindClose
        self.clients[on].open = false;
        self.clients[on].session = self.rng.percent_chance(30);
        self.steps.push(ScriptStep::Batch { on, requests });
    }

    fn add_connection_closing_request(&mut self) {
        let Some(on) = self.pick_open_connection() else {
            return;
        };
        let xid = self.generate_xid(on);
        let requests = vec![self.rng.generate_connection_closing_request(xid)];
        self.clients[on].open = false;
        self.steps.push(ScriptStep::Batch { on, requests });
    }

    fn pick_open_connection(&mut self) -> Option<ConnectionLabel> {
        let open: Vec<ConnectionLabel> = (0..self.clients.len())
            .filter(|label| self.clients[*label].open)
            .collect();
        (!open.is_empty()).then(|| self.rng.choose(&open))
    }

    fn connection_server_role(&self, connection: ConnectionLabel) -> ServerRole {
        self.server_role(self.clients[connection].server)
    }

    fn server_role(&self, server: usize) -> ServerRole {
        match (self.servers, server) {
            (1, _) => ServerRole::Standalone,
            (_, 0) => ServerRole::Leader,
            _ => ServerRole::Learner,
        }
    }

    fn generate_xid(&mut self, connection: ConnectionLabel) -> i32 {
        if self.rng.percent_chance(3) {
            return self.rng.choose(&[0, -3, -9, i32::MIN, i32::MAX]);
        }
        let client = &mut self.clients[connection];
        client.next_xid += 1;
        client.next_xid - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generation_is_deterministic() {
        for servers in [1, 3] {
            assert_eq!(generate_script(7, servers), generate_script(7, servers));
            assert_ne!(generate_script(7, servers), generate_script(8, servers));
        }
    }

    /// Returns the requests generated from many seeds.
    fn generated_requests(servers: usize) -> Vec<ScriptRequest> {
        let scripts = (0..2000).map(|seed| generate_script(seed, servers));
        let steps = scripts.flat_map(|script| script.steps);
        let requests = steps.flat_map(|step| match step {
            ScriptStep::Batch { requests, .. } => requests,
            ScriptStep::Connect(connect) => connect.pipelined,
            ScriptStep::Drop(_) | ScriptStep::Expire { .. } | ScriptStep::Collect(_) => Vec::new(),
        });
        requests.collect()
    }

    #[test]
    fn every_client_opcode_is_generated() {
        let generated: std::collections::BTreeSet<i32> = generated_requests(3)
            .iter()
            .filter_map(ScriptRequest::opcode)
            .collect();
        let opcodes = [-11].into_iter().chain(1..=9).chain(11..=19).chain(21..=22);
        for opcode in opcodes.chain(100..=107) {
            assert!(generated.contains(&opcode), "{opcode}");
        }
        for opcode in [op::CREATE_SESSION, op::DELETE_CONTAINER] {
            assert!(!generated.contains(&opcode), "{opcode}");
        }
    }
}
