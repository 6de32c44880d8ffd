//! The table of intentional differences, with requests that demonstrate each one.
//!
//! Random scripts avoid these requests, because all later responses would differ too. Each row runs
//! as a separate short script. Oxkeeper must respond exactly as the table specifies, and so must
//! the reference unless its response is nondeterministic. The difference must be visible to
//! clients. Requests that would crash or hang the reference are not sent to it.
//!
//! `docs/reference/differences.md` has the complete list of differences.

mod requests;

use compat_tests::apache::ApacheVersion;

use crate::script::{ConnectParams, PasswordKind, Script, ScriptRequest, ScriptStep};
use crate::script_runner::{NOTIFICATION_XID, ReadOutcome, Transcript};
use requests::*;

/// A documented case in which Oxkeeper intentionally behaves differently from Apache ZooKeeper.
#[derive(Clone, Copy, Debug)]
pub struct IntentionalDifference {
    pub name: &'static str,
    /// The reason why Oxkeeper differs from Apache ZooKeeper.
    pub reason: &'static str,
    /// The behaviour of the reference server.
    pub reference: ReferenceBehavior,
    /// The server to which the requests are sent.
    at: TargetServer,
    /// The requests, pipelined in one session, each with Oxkeeper's expected response.
    requests: &'static [(BuildRequest, Ours)],
    /// Whether Oxkeeper closes the connection after handling the requests.
    pub closes: bool,
}

/// The server that receives the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TargetServer {
    /// A follower in an ensemble, or the standalone server.
    Follower,
    /// A follower in an ensemble. The case is skipped in standalone mode, because a standalone
    /// Oxkeeper server behaves like the reference server.
    EnsembleFollower,
    /// The leader of an ensemble, after the session has moved to a follower.
    LeaderAfterSessionMoved,
}

/// Builds a request with the given xid.
type BuildRequest = fn(i32) -> ScriptRequest;

/// How the reference server handles the requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReferenceBehavior {
    /// The reference server always sends these responses.
    Responds(ReferenceResponses),
    /// A standalone reference server sends these responses. The requests are not sent to a
    /// reference ensemble, because it would hang.
    RespondsIfStandalone(ReferenceResponses),
    /// Apache releases older than the given version always send these responses. Newer releases
    /// respond nondeterministically.
    RespondsBefore(ApacheVersion, ReferenceResponses),
    /// The response depends on thread timing.
    Nondeterministic,
    /// The requests make the reference server stop responding to all clients, so this test case
    /// must run last.
    Last,
    /// The requests are not sent to the reference server, because it would crash or hang.
    NotSent,
}

/// The responses expected from the reference server, and whether it closes the connection
/// afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReferenceResponses(&'static [ExpectedResponse], bool);

/// The expected response to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedResponse {
    /// A reply with this error code and no body.
    Error(i32),
    /// A reply with this error code. Its body is not checked.
    Header(i32),
    /// A watch event, followed by a reply with this error code and no body.
    AfterEvent(i32),
    /// The server sends no reply.
    Nothing,
}

use ExpectedResponse as Ours;

pub const INTENTIONAL_DIFFERENCES: &[IntentionalDifference] = &[
    IntentionalDifference {
        name: "deleteContainer from a client",
        reason: "internal opcode: Apache before 3.9.6 executes it without an ACL check; later \
         releases close the connection without replying, even to earlier requests",
        reference: ReferenceBehavior::RespondsBefore(
            ApacheVersion::V3_9_6,
            ReferenceResponses(
                &[
                    ExpectedResponse::Header(0),
                    ExpectedResponse::Header(0),
                    ExpectedResponse::Error(-102),
                    ExpectedResponse::Error(0),
                ],
                false,
            ),
        ),
        at: TargetServer::Follower,
        requests: &[
            (create_without_delete_permission, Ours::Header(0)),
            (create_child_container, Ours::Header(0)),
            (delete_child, Ours::Error(-102)),
            (delete_container, Ours::Error(-6)),
        ],
        closes: true,
    },
    IntentionalDifference {
        name: "an unknown opcode after writes",
        reason: "Apache's response may overtake or suppress the responses to the writes",
        reference: ReferenceBehavior::Nondeterministic,
        at: TargetServer::Follower,
        requests: &[
            (create_with_open_acl, Ours::Header(0)),
            (delete_missing_znode, Ours::Error(-101)),
            (unknown_opcode_request, Ours::Error(-6)),
        ],
        closes: true,
    },
    IntentionalDifference {
        name: "requests after closeSession",
        reason: "whether Apache responds with -112 depends on thread timing",
        reference: ReferenceBehavior::Nondeterministic,
        at: TargetServer::Follower,
        requests: &[
            (close_session_request, Ours::Error(0)),
            (delete_missing_znode, Ours::Nothing),
        ],
        closes: true,
    },
    IntentionalDifference {
        name: "a write after a setACL",
        reason: "Apache before 3.9.7 checks it against the old ACL until the new one is applied",
        reference: ReferenceBehavior::Nondeterministic,
        at: TargetServer::Follower,
        requests: &[
            (create_parent, Ours::Header(0)),
            (set_admin_only_acl, Ours::Header(0)),
            (create_child_of_container, Ours::Error(-102)),
        ],
        closes: false,
    },
    IntentionalDifference {
        name: "setWatches with a null in a list",
        reason: "Apache delivers some of the events, or treats null as a path, before failing",
        reference: ReferenceBehavior::Responds(ReferenceResponses(
            &[ExpectedResponse::AfterEvent(-5)],
            false,
        )),
        at: TargetServer::Follower,
        requests: &[(set_watches_with_null_path, Ours::Error(-5))],
        closes: false,
    },
    IntentionalDifference {
        name: "setWatches2 with a null list",
        reason: "Apache delivers some of the events before failing",
        reference: ReferenceBehavior::Responds(ReferenceResponses(
            &[ExpectedResponse::AfterEvent(-5)],
            false,
        )),
        at: TargetServer::Follower,
        requests: &[(set_watches_with_null_list, Ours::Error(-5))],
        closes: false,
    },
    IntentionalDifference {
        name: "a watch on a null path",
        reason: "the watch can never fire, so Oxkeeper drops it; Apache stores and counts it",
        reference: ReferenceBehavior::Responds(ReferenceResponses(
            &[
                ExpectedResponse::Header(0),
                ExpectedResponse::Error(0),
                ExpectedResponse::Error(0),
            ],
            false,
        )),
        at: TargetServer::Follower,
        requests: &[
            (add_watch_with_null_path, Ours::Header(0)),
            (check_watches_with_null_path, Ours::Error(-121)),
            (remove_watches_with_null_path, Ours::Error(-121)),
        ],
        closes: false,
    },
    IntentionalDifference {
        name: "multiRead of a null path",
        reason: "Apache appends partial results to the error, which no client reads",
        reference: ReferenceBehavior::Responds(ReferenceResponses(
            &[ExpectedResponse::Header(-5)],
            false,
        )),
        at: TargetServer::Follower,
        requests: &[(multi_read_with_null_path, Ours::Error(-5))],
        closes: false,
    },
    IntentionalDifference {
        name: "multi with a null ACL",
        reason: "consumes a zxid like any other malformed multi; in Apache it does not",
        reference: ReferenceBehavior::RespondsIfStandalone(ReferenceResponses(
            &[ExpectedResponse::Error(-5)],
            false,
        )),
        at: TargetServer::Follower,
        requests: &[(multi_with_null_acl, Ours::Error(-5))],
        closes: false,
    },
    IntentionalDifference {
        name: "create of a null path with wrong flags",
        reason: "Oxkeeper reports the null path first (-5); Apache checks the flags and TTL first \
         (-8)",
        reference: ReferenceBehavior::Responds(ReferenceResponses(
            &[ExpectedResponse::Error(-8)],
            false,
        )),
        at: TargetServer::Follower,
        requests: &[(create_with_null_path_and_invalid_flags, Ours::Error(-5))],
        closes: false,
    },
    IntentionalDifference {
        name: "children of a container with the ephemeral flag",
        reason: "Apache rejects them with -108 until it has created the container",
        reference: ReferenceBehavior::Nondeterministic,
        at: TargetServer::Follower,
        requests: &[
            (create_container_with_ephemeral_flag, Ours::Header(0)),
            (create_child_of_container, Ours::Header(0)),
        ],
        closes: false,
    },
    IntentionalDifference {
        name: "createTTL without a TTL mode",
        reason: "Apache crashes, and crashes again on every restart",
        reference: ReferenceBehavior::NotSent,
        at: TargetServer::Follower,
        requests: &[(create_ttl_without_ttl_mode, Ours::Error(-8))],
        closes: false,
    },
    IntentionalDifference {
        name: "create of /zookeeper/quota/zookeeper_limits",
        reason: "Apache before 3.10 crashes, also on every restart; Oxkeeper rejects it, as 3.10 \
         does",
        reference: ReferenceBehavior::NotSent,
        at: TargetServer::Follower,
        requests: &[(create_root_quota_limits, Ours::Error(-8))],
        closes: false,
    },
    IntentionalDifference {
        name: "delete of a zookeeper_limits above /zookeeper/quota",
        reason: "Apache crashes, also on every restart; Oxkeeper treats it as an ordinary delete",
        reference: ReferenceBehavior::NotSent,
        at: TargetServer::Follower,
        requests: &[
            (create_misplaced_quota_limits, Ours::Header(0)),
            (delete_misplaced_limits, Ours::Error(0)),
        ],
        closes: false,
    },
    IntentionalDifference {
        name: "a zookeeper_stats that does not parse, and a write below",
        reason: "Apache before 3.10 crashes, also on every restart; Oxkeeper rejects it, as 3.10 \
         does",
        reference: ReferenceBehavior::NotSent,
        at: TargetServer::Follower,
        requests: &[
            (create_quota_parent, Ours::Header(0)),
            (create_quota_limits, Ours::Header(0)),
            (create_quota_stats, Ours::Header(0)),
            (corrupt_quota_stats, Ours::Error(-8)),
            (create_parent, Ours::Header(0)),
            (delete_parent, Ours::Error(0)),
        ],
        closes: false,
    },
    IntentionalDifference {
        name: "a multi that exceeds a hard quota",
        reason: "Apache checks each operation against committed usage only; Oxkeeper enforces the \
         limit",
        reference: ReferenceBehavior::Responds(ReferenceResponses(
            &[
                ExpectedResponse::Header(0),
                ExpectedResponse::Header(0),
                ExpectedResponse::Header(0),
                ExpectedResponse::Header(0),
                ExpectedResponse::Error(0),
            ],
            false,
        )),
        at: TargetServer::Follower,
        requests: &[
            (create_quota_parent, Ours::Header(0)),
            (create_hard_limit_of_one_znode, Ours::Header(0)),
            (create_quota_stats, Ours::Header(0)),
            (create_two_znodes, Ours::Header(0)),
            (delete_second_znode, Ours::Error(-101)),
        ],
        closes: false,
    },
    IntentionalDifference {
        name: "a malformed write in an ensemble",
        reason: "Apache proposes it with the previous zxid, which hangs the ensemble",
        reference: ReferenceBehavior::NotSent,
        at: TargetServer::EnsembleFollower,
        requests: &[(truncated_create_request, Ours::Error(-5))],
        closes: false,
    },
    IntentionalDifference {
        name: "a malformed multi through a follower",
        reason: "rejected by the follower, because it could hang an Apache leader; in Apache it \
         consumes a zxid",
        reference: ReferenceBehavior::Responds(ReferenceResponses(
            &[ExpectedResponse::Error(-5)],
            false,
        )),
        at: TargetServer::EnsembleFollower,
        requests: &[(multi_without_terminator, Ours::Error(-5))],
        closes: false,
    },
    IntentionalDifference {
        name: "a write to a null path through a follower",
        reason: "rejected by the follower like any malformed request; in Apache it consumes a zxid",
        reference: ReferenceBehavior::Responds(ReferenceResponses(
            &[ExpectedResponse::Error(-5), ExpectedResponse::Error(-8)],
            false,
        )),
        at: TargetServer::EnsembleFollower,
        requests: &[
            (delete_with_null_path, Ours::Error(-5)),
            (set_data_with_null_path, Ours::Error(-8)),
        ],
        closes: false,
    },
    IntentionalDifference {
        name: "reads on the leader after the session has moved",
        reason: "Oxkeeper checks session ownership only for writes; an Apache leader also checks \
         reads",
        reference: ReferenceBehavior::Responds(ReferenceResponses(&[], true)),
        at: TargetServer::LeaderAfterSessionMoved,
        requests: &[(exists_request_for_missing_znode, Ours::Error(-101))],
        closes: false,
    },
    IntentionalDifference {
        name: "createSession from a client",
        reason: "internal opcode: Apache executes it",
        reference: ReferenceBehavior::Last,
        at: TargetServer::Follower,
        requests: &[(create_session, Ours::Error(-6))],
        closes: true,
    },
];

impl IntentionalDifference {
    /// Returns a script that sends the requests on a dedicated connection.
    pub fn build_script(&self) -> Script {
        let numbered = (FIRST_XID..).zip(self.requests);
        let requests = numbered.map(|(xid, (make, _))| make(xid)).collect();
        let mut steps = Vec::new();
        let connect = |label, server| ConnectParams::new_session(label, server);
        match self.at {
            // A standalone server takes the place of the follower.
            TargetServer::Follower | TargetServer::EnsembleFollower => {
                steps.push(ScriptStep::Connect(connect(0, FOLLOWER_INDEX)))
            }
            TargetServer::LeaderAfterSessionMoved => {
                let mut other = connect(1, FOLLOWER_INDEX);
                other.session_of = Some(0);
                other.password = PasswordKind::Right;
                steps.push(ScriptStep::Connect(connect(0, 0)));
                steps.push(ScriptStep::Connect(other));
            }
        }
        steps.push(ScriptStep::Batch { on: 0, requests });
        Script { steps }
    }

    /// Returns whether this intentional difference from Apache ZooKeeper is observable in a cluster
    /// with the given number of servers.
    pub fn is_observable(&self, servers: usize) -> bool {
        self.at == TargetServer::Follower || 1 < servers
    }

    /// Returns the expected behaviour of the reference server in a cluster with this many servers.
    pub fn reference_behavior(&self, servers: usize) -> ReferenceBehavior {
        match self.reference {
            ReferenceBehavior::RespondsIfStandalone(_) if 1 < servers => ReferenceBehavior::NotSent,
            ReferenceBehavior::RespondsBefore(since, theirs) => {
                if ApacheVersion::reference() < since {
                    ReferenceBehavior::Responds(theirs)
                } else {
                    ReferenceBehavior::Nondeterministic
                }
            }
            reference => reference,
        }
    }

    /// Checks that Oxkeeper's responses in the transcript are the ones expected for this
    /// difference.
    pub fn check_oxkeeper_responses(&self, transcript: &Transcript) -> Result<(), String> {
        let ours = self
            .requests
            .iter()
            .map(|(_, ours)| *ours)
            .collect::<Vec<_>>();
        let check = self.check_responses(transcript, &ours, self.closes);
        check.map_err(|wrong| format!("Oxkeeper: {wrong}"))
    }

    /// Checks that the reference server's responses in the transcript are the ones expected for
    /// this difference.
    pub fn check_reference(
        &self,
        reference: ReferenceBehavior,
        transcript: &Transcript,
    ) -> Result<(), String> {
        match reference {
            ReferenceBehavior::Responds(ReferenceResponses(responses, closes))
            | ReferenceBehavior::RespondsBefore(_, ReferenceResponses(responses, closes))
            | ReferenceBehavior::RespondsIfStandalone(ReferenceResponses(responses, closes)) => {
                self.check_responses(transcript, responses, closes)
                    .map_err(|wrong| format!("Apache: {wrong}"))
            }
            ReferenceBehavior::Nondeterministic
            | ReferenceBehavior::Last
            | ReferenceBehavior::NotSent => Ok(()),
        }
    }

    fn check_responses(
        &self,
        transcript: &Transcript,
        responses: &[ExpectedResponse],
        expect_close: bool,
    ) -> Result<(), String> {
        let seen = transcript.seen.get(&0).into_iter().flatten();
        let last = self.build_script().steps.len() - 1;
        let here = || seen.clone().filter(|seen| seen.step == last);
        let frames: Vec<&Vec<u8>> = here()
            .filter_map(|seen| match &seen.what {
                ReadOutcome::Frame(_, frame) => Some(frame),
                ReadOutcome::Closed | ReadOutcome::Timeout => None,
            })
            .collect();
        // Apache's leader closes the connection when it gets a ping for a session that has moved.
        let closed = seen.clone().any(|seen| seen.what == ReadOutcome::Closed);
        let mut frames = frames.iter();
        for (xid, response) in (FIRST_XID..).zip(responses) {
            let mut next = || {
                let frame = frames.next();
                frame.ok_or_else(|| format!("no reply to xid {xid}, expected {response:?}"))
            };
            let (error, standalone) = match *response {
                ExpectedResponse::Error(error) => (error, true),
                ExpectedResponse::Header(error) => (error, false),
                ExpectedResponse::AfterEvent(error) => {
                    let frame = next()?;
                    if !frame.starts_with(&NOTIFICATION_XID) {
                        let frame = hex::encode(frame);
                        return Err(format!("expected an event, got {frame}"));
                    }
                    (error, true)
                }
                ExpectedResponse::Nothing => continue,
            };
            let frame = next()?;
            let word = |at: usize| {
                let bytes = frame.get(at..at + 4);
                bytes.map(|bytes| i32::from_be_bytes(bytes.try_into().expect("four bytes")))
            };
            if word(0) != Some(xid) || word(12) != Some(error) || (standalone && frame.len() != 16)
            {
                let frame = hex::encode(frame);
                return Err(format!("xid {xid}: expected {response:?}, got {frame}"));
            }
        }
        if let Some(frame) = frames.next() {
            return Err(format!("unexpected extra frame {}", hex::encode(frame)));
        }
        if here().any(|seen| seen.what == ReadOutcome::Timeout) {
            return Err("an expected response timed out".to_owned());
        }
        match (closed, expect_close) {
            (true, false) => Err("the connection was closed unexpectedly".to_owned()),
            (false, true) => Err("the connection was not closed".to_owned()),
            _ => Ok(()),
        }
    }
}

/// The server index that scripts use to address a follower.
const FOLLOWER_INDEX: usize = 1;

/// The xid of the first request.
const FIRST_XID: i32 = 1000;
