//! Property test: for any client workload and temporary packet delays, every request on a surviving
//! connection is answered in order, all members converge, and all closed connections are released.

use std::collections::BTreeMap;

use ox_proto::{Request, SessionId, WriteOperation};
use ox_replica::{CoreSettings, ServerMode};
use ox_session::LocalSessions;
use proptest::prelude::*;

use crate::ensemble::{MemberId, TestEnsemble};
use crate::random::any_request;
use crate::server::*;

const MEMBER_COUNT: MemberId = 3;

#[derive(Clone, Debug)]
enum TestStep {
    Send(MemberId, u32, Vec<Request>),
    Connect(MemberId, u32),
    /// Connects a client and resumes the current or most recent session of another connection. Each
    /// connection is identified by a member ID and a client ID.
    Reattach(MemberId, u32, (MemberId, u32)),
    Disconnect(MemberId, u32),
    Pause(MemberId),
    Resume(MemberId),
    Disk(MemberId, bool),
    Wait(i64),
}

fn any_step() -> impl Strategy<Value = TestStep> {
    let sid = || 1..=MEMBER_COUNT;
    let client = || 1..3_u32;
    let request = prop_oneof![9 => any_request(), 1 => Just(sync_request())];
    prop_oneof![
        8 => (sid(), client(), proptest::collection::vec(request, 1..5))
            .prop_map(|(sid, client, requests)| TestStep::Send(sid, client, requests)),
        4 => (sid(), client()).prop_map(|(sid, client)| TestStep::Connect(sid, client)),
        3 => (sid(), client(), (sid(), client()))
            .prop_map(|(sid, client, of)| TestStep::Reattach(sid, client, of)),
        1 => (sid(), client()).prop_map(|(sid, client)| TestStep::Disconnect(sid, client)),
        2 => sid().prop_map(TestStep::Pause),
        4 => sid().prop_map(TestStep::Resume),
        2 => (sid(), any::<bool>()).prop_map(|(sid, syncs)| TestStep::Disk(sid, syncs)),
        2 => prop_oneof![0..500_i64, 0..8000_i64].prop_map(TestStep::Wait),
    ]
}

/// The client's view of a connection.
#[derive(Default)]
struct ClientConnection {
    /// True until the connection is closed.
    is_open: bool,
    has_session: bool,
    /// The xids of the outstanding requests.
    waiting: Vec<i32>,
}

struct RandomizedTestRun {
    ensemble: TestEnsemble,
    connections: BTreeMap<(MemberId, u32), ClientConnection>,
    /// The xid of the last request.
    xid: i32,
}

impl RandomizedTestRun {
    fn new(local_sessions: LocalSessions) -> Self {
        let settings = CoreSettings {
            local_sessions,
            read_only: true,
            ..test_settings()
        };
        Self {
            ensemble: TestEnsemble::with_settings(MEMBER_COUNT, 0, settings),
            connections: BTreeMap::new(),
            xid: 0,
        }
    }

    fn execute_step(&mut self, step: TestStep) {
        let e = &mut self.ensemble;
        match step {
            TestStep::Send(sid, client, requests) => {
                let Some(connection) = self.connections.get_mut(&(sid, client)) else {
                    return;
                };
                // A connection without a session is not read.
                if connection.is_open && connection.has_session {
                    // A session's xids continue across connections.
                    e.with_member(sid, |s| s.set_last_xid(self.xid));
                    for request in &requests {
                        self.xid += 1;
                        connection.waiting.push(self.xid);
                        // Requests after a closeSession get no response.
                        if matches!(request, Request::Write(WriteOperation::CloseSession)) {
                            break;
                        }
                    }
                    e.with_member_and_deliver(sid, |s| s.send(client, &requests));
                    self.xid += 10;
                }
            }
            TestStep::Connect(sid, client) if e.member(sid).is_client_id_free(client) => {
                self.connections
                    .insert((sid, client), new_open_connection());
                e.connect_without_waiting(sid, client);
            }
            TestStep::Reattach(sid, client, (of, its))
                if e.member(sid).is_client_id_free(client) =>
            {
                let session = e.member(of).session_id(its);
                if session != SessionId::NONE {
                    self.connections
                        .insert((sid, client), new_open_connection());
                    e.with_member_and_deliver(sid, |s| s.reattach_session(client, session));
                }
            }
            TestStep::Disconnect(sid, client) => self.disconnect_client(sid, client),
            TestStep::Pause(sid) => e.pause_inbound(sid),
            TestStep::Resume(sid) => e.resume_inbound(sid),
            TestStep::Disk(sid, syncs) => e.set_disk_sync_enabled(sid, syncs),
            TestStep::Wait(ms) => e.advance_time(ms),
            TestStep::Connect(..) | TestStep::Reattach(..) => {}
        }
        self.process_output();
    }

    fn disconnect_client(&mut self, sid: MemberId, client: u32) {
        if self.connections.remove(&(sid, client)).is_some() {
            self.ensemble
                .with_member_and_deliver(sid, |s| s.disconnect_client(client));
        }
    }

    /// Updates each client's view of its connection from the output that the servers sent to it.
    fn process_output(&mut self) {
        for line in self.ensemble.take_transcript() {
            let (name, what) = line.split_once(": ").expect("a name");
            let (sid, client) = name.split_once('/').expect("a member");
            let (sid, client) = (
                sid.parse().expect("a number"),
                client.parse().expect("a number"),
            );
            let Some(connection) = self.connections.get_mut(&(sid, client)) else {
                // The client has already disconnected.
                continue;
            };
            match what.split_once(' ') {
                None if what == "session" => connection.has_session = true,
                None if matches!(what, "refused" | "pause" | "resume") => {}
                None if what == "close" => {
                    connection.is_open = false;
                    self.disconnect_client(sid, client);
                }
                None => assert_eq!(what, "release"),
                Some(("session,", _)) => connection.has_session = true,
                Some((xid, _)) => {
                    // Anything else is an event.
                    if let Ok(xid) = xid.parse::<i32>() {
                        assert_eq!(connection.waiting.remove(0), xid, "{line}");
                    }
                }
            }
        }
    }

    fn recover_and_verify(&mut self) {
        for sid in 1..=MEMBER_COUNT {
            self.ensemble.set_disk_sync_enabled(sid, true);
            self.ensemble.resume_inbound(sid);
        }
        // Wait until every member has a leader. Some must first detect that they lost the old one.
        for _ in 0..100 {
            self.ensemble.advance_time(1000);
            self.process_output();
            let mut modes = self.ensemble.modes().into_iter();
            if modes
                .all(|mode| [Some(ServerMode::Leader), Some(ServerMode::Follower)].contains(&mode))
            {
                break;
            }
        }
        if (1..=MEMBER_COUNT).any(|sid| self.ensemble.member(sid).pending_snapshot.is_some()) {
            return;
        }
        for ((sid, client), connection) in &self.connections {
            assert!(connection.waiting.is_empty(), "{sid}/{client} waits");
        }
        let connections: Vec<_> = self.connections.keys().copied().collect();
        for (sid, client) in connections {
            self.disconnect_client(sid, client);
        }
        // The last commit reaches all members by the next ping.
        self.ensemble.advance_time(1000);
        for sid in 1..=MEMBER_COUNT {
            assert!(
                self.ensemble.member(sid).has_released_all_connections(),
                "server {sid}"
            );
        }
        let digest = |sid: MemberId| self.ensemble.member(sid).database.tree.digest();
        assert_eq!((digest(1), digest(2)), (digest(3), digest(3)));
        let sessions = |sid: MemberId| &self.ensemble.member(sid).database.sessions;
        assert!(sessions(1) == sessions(2) && sessions(2) == sessions(3));
    }
}

fn new_open_connection() -> ClientConnection {
    ClientConnection {
        is_open: true,
        ..ClientConnection::default()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn all_requests_are_answered_in_order_and_connections_released(
        local_sessions in prop_oneof![
            Just(LocalSessions::Off),
            Just(LocalSessions::On),
            Just(LocalSessions::Upgrading),
        ],
        steps in proptest::collection::vec(any_step(), 1..60),
    ) {
        let mut run = RandomizedTestRun::new(local_sessions);
        for step in steps {
            run.execute_step(step);
        }
        run.recover_and_verify();
    }
}
