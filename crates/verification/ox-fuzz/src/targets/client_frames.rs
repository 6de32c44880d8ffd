//! Fuzzes a standalone server with the request frames of an established session.
//!
//! The server must stay functional: another client must still get a session and a response.

use std::sync::Arc;

use bytes::Bytes;
use ox_jute::{Jute, end_frame, start_frame};
use ox_proto::time::{MonotonicMs, WallMs};
use ox_proto::{
    ConnectRequest, Id, OpCode, PathRequest, RequestHeader, ServerId, SessionId, Xid, Zxid,
};
use ox_replica::{
    AuthDecision, AuthRequest, AuthSettings, ClickHouseExtensions, ConnectionState, Core,
    CoreInput, CoreOutput, CoreSettings, CurrentTime, Database, DatabaseAccess, DatabaseState,
    DigestLog, EstimateSource, PacketLimits, ProtocolError, ReadContext, ReadStopReason,
    ReaperSettings,
};
use ox_session::{ClientId, DigestAlgorithm};
use ox_tree::DataTree;
use ox_zab::{Peer, ZabSettings};

use super::{HASH_SEED, MAX_RECORD_BYTES, TREE_OPTIONS};
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "client-frames",
    run,
    memory: (1 << 20, 512),
    max_len: 8192,
    dictionary: &[
        b"\0\0\0\x01/",
        b"\0\0\0\x05world",
        b"\0\0\0\x06anyone",
        b"/zookeeper/quota",
        b"zookeeper_limits",
        b"zookeeper_stats",
        b"count=1,bytes=1",
        b"\xff\xff\xff\xff\x01\xff\xff\xff\xff",
        b"\0\0\0\x0e",
        b"\0\0\0\x15",
    ],
    short_run_inputs: 1500,
};

/// The number of input bytes delivered to the server per simulated socket read.
const CHUNK_SIZE: usize = 200;

const FUZZED_CLIENT_ID: ClientId = ClientId(1);

fn run(bytes: &[u8]) {
    run_session(StandaloneServer::start(), new_connection(), bytes);
}

/// Sends `bytes` in a new session, and then checks that the server still serves another client.
pub(super) fn run_session(
    mut server: StandaloneServer,
    mut protocol: ConnectionState,
    bytes: &[u8],
) {
    server.connect(FUZZED_CLIENT_ID);
    for chunk in bytes.chunks(CHUNK_SIZE) {
        let succeeded =
            protocol.decode_received_bytes(chunk, 0, &auth_settings(), &mut check_credentials);
        if succeeded.is_err()
            || server.process_requests(FUZZED_CLIENT_ID, &mut protocol) == ReadStopReason::Close
        {
            break;
        }
    }
    server.handle_input(CoreInput::Disconnected {
        client: FUZZED_CLIENT_ID,
    });
    server.advance_clock(60_000);
    let next = ClientId(2);
    server.connect(next);
    let mut protocol = new_probe_connection();
    let before = server.responses;
    server.process_requests(next, &mut protocol);
    assert_eq!(
        server.responses,
        before + 1,
        "the next client got no response"
    );
}

pub(super) fn new_connection() -> ConnectionState {
    let limits = PacketLimits {
        packet: MAX_RECORD_BYTES,
        record: MAX_RECORD_BYTES,
    };
    ConnectionState::new(limits, true, client_identities())
}

/// Returns a connection for a second client, with a pending `getAllChildrenNumber` request for the
/// root znode.
fn new_probe_connection() -> ConnectionState {
    let mut protocol = new_connection();
    let mut request = Vec::new();
    let start = start_frame(&mut request);
    RequestHeader {
        xid: Xid(1),
        r#type: OpCode::GetAllChildrenNumber.code(),
    }
    .encode(&mut request);
    let path = "/".to_owned();
    PathRequest { path }.encode(&mut request);
    end_frame(&mut request, start);
    let received =
        protocol.decode_received_bytes(&request, 0, &auth_settings(), &mut check_credentials);
    assert_eq!(received.map(|received| received.packets).ok(), Some(1));
    protocol
}

/// Validates credentials in the same way as a real connection, but does not add an identity to the
/// connection.
fn check_credentials(
    _: Xid,
    credentials: AuthRequest,
    _: &Arc<[Id]>,
) -> Result<AuthDecision, ProtocolError> {
    if let AuthRequest::Auth(packet) = credentials {
        let (scheme, auth) = (packet.scheme.as_deref(), packet.auth.as_deref());
        let _ = auth_settings().authenticate(scheme, auth, "127.0.0.1", || None);
    }
    Ok(AuthDecision::Unchanged)
}

pub(super) fn client_identities() -> Arc<[Id]> {
    [Id::new("ip", "127.0.0.1"), Id::new("digest", "user:hash")].into()
}

/// A standalone server whose disk writes complete only when flushed explicitly.
pub(super) struct StandaloneServer {
    core: Core,
    database: Database,
    now: CurrentTime,
    appended: Option<Zxid>,
    responses: usize,
    /// The most recently created session.
    session: SessionId,
}

impl StandaloneServer {
    pub(super) fn start() -> Self {
        Self::start_with_extensions(None)
    }

    pub(super) fn start_with_extensions(clickhouse: Option<ClickHouseExtensions>) -> Self {
        let settings = CoreSettings {
            clickhouse,
            ..server_settings()
        };
        let zab = ZabSettings {
            max_record: settings.max_record,
            ..ZabSettings::with_tick_ms(settings.server, settings.tick_ms)
        };
        let state = DatabaseState {
            tree: DataTree::new(HASH_SEED, TREE_OPTIONS),
            sessions: [].into(),
            digests: DigestLog::default(),
        };
        let mut database = Database::new(state, HASH_SEED);
        database.limits.enforces_quotas = true;
        let now = CurrentTime {
            monotonic_ms: MonotonicMs::START,
            wall_ms: WallMs(1_700_000_000_000),
        };
        let peer = Peer::new_standalone(zab, Zxid::ZERO);
        let core = Core::new(settings, peer, &mut database, HASH_SEED, now);
        let mut server = Self {
            core,
            database,
            now,
            appended: None,
            responses: 0,
            session: SessionId::NONE,
        };
        server.drain_outputs();
        server
    }

    pub(super) fn connect(&mut self, client: ClientId) {
        let ids = client_identities();
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: 4000,
            session_id: SessionId::NONE,
            password: Some(Bytes::from_static(&[0; 16])),
            read_only: Some(false),
        };
        let before = self.responses;
        self.handle_input(CoreInput::Connect {
            client,
            ids,
            request,
        });
        self.flush();
        assert_eq!(self.responses, before + 1, "no session was created");
    }

    /// Passes all pending requests of a connection to the server.
    fn process_requests(
        &mut self,
        client: ClientId,
        connection: &mut ConnectionState,
    ) -> ReadStopReason {
        let auth = auth_settings();
        let reader = ReadContext {
            client,
            session: self.session,
            auth: &auth,
            max_response_size: MAX_RECORD_BYTES,
        };
        loop {
            while let Some(reads) = connection.next_read_batch(0) {
                let access = if reads.change_watches {
                    DatabaseAccess::Exclusive(&mut self.database)
                } else {
                    DatabaseAccess::Shared(&self.database)
                };
                let responses = &mut self.responses;
                let out = (&mut Vec::new(), &mut Vec::new());
                let pause = connection.serve_reads(reads, access, reader, out, &mut |_, _, _| {
                    *responses += 1;
                    true
                });
                if pause != ReadStopReason::Done {
                    return ReadStopReason::Close;
                }
            }
            let source = EstimateSource {
                database: &self.database,
                session: self.session,
            };
            let requests = connection.take_requests_for_core(0, MAX_RECORD_BYTES, Some(source));
            if requests.is_empty() {
                return ReadStopReason::Done;
            }
            self.handle_input(CoreInput::Requests { client, requests });
            self.flush();
        }
    }

    pub(super) fn flush(&mut self) {
        while let Some(zxid) = self.appended.take() {
            self.handle_input(CoreInput::Flushed(zxid));
        }
    }

    pub(super) fn advance_clock(&mut self, ms: i64) {
        let end = self.now.monotonic_ms + ms;
        while let Some(due) = self.core.poll_timeout().filter(|due| *due <= end) {
            let next = due.max(self.now.monotonic_ms);
            self.now.wall_ms.0 += next - self.now.monotonic_ms;
            self.now.monotonic_ms = next;
            self.handle_input(CoreInput::Timeout { delivered: true });
            self.flush();
        }
    }

    pub(super) fn handle_input(&mut self, input: CoreInput) {
        self.core.handle_input(self.now, input, &mut self.database);
        self.drain_outputs();
    }

    fn drain_outputs(&mut self) {
        while let Some(output) = self.core.poll_output() {
            match output {
                CoreOutput::Append(batch) => self.appended = batch.last().map(|(zxid, _)| zxid),
                CoreOutput::Send { .. } | CoreOutput::SendShared { .. } => self.responses += 1,
                CoreOutput::Established { session, .. } => {
                    self.session = session;
                    self.responses += 1;
                }
                _ => {}
            }
        }
    }
}

fn auth_settings() -> AuthSettings {
    AuthSettings {
        digest: Some(DigestAlgorithm::Sha1),
        ..AuthSettings::default()
    }
}

fn server_settings() -> CoreSettings {
    CoreSettings {
        reconfig_enabled: true,
        max_record: MAX_RECORD_BYTES,
        auth: auth_settings(),
        reaper: ReaperSettings {
            check_interval_ms: 10_000,
            max_never_used_ms: 1,
            ..ReaperSettings::default()
        },
        ..CoreSettings::with_tick_ms(ServerId(1), 1000, TREE_OPTIONS)
    }
}
