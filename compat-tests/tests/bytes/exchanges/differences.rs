//! The table of intentional differences from the captured responses.
//!
//! Oxkeeper follows later releases, so it differs from the 3.8.0 captures wherever 3.9.5 does. It
//! also does not reproduce some bugs of both.

use std::collections::BTreeMap;

use compat_tests::apache::ApacheVersion;
use compat_tests::server::ServerKind;
use compat_tests::suite::print_line;

use super::CapturedExchange;
use super::reply::ExpectedResponse;

/// A request-response exchange in which the server intentionally differs from the traffic captured
/// from Apache ZooKeeper.
pub(crate) struct IntentionalDifference {
    pub(crate) item: &'static str,
    why: &'static str,
    outcome: ExpectedOutcome,
    /// The zxid shifts that this difference causes. Each pair holds the first affected zxid in the
    /// captured traffic and the offset to apply. A request that is not executed consumes no zxid,
    /// so all later zxids are lower than in the captured traffic.
    pub(crate) moves: &'static [(i64, i64)],
}

/// The result that is expected instead of the captured response.
enum ExpectedOutcome {
    /// The response that ZooKeeper 3.9.5 sent for the same request in its captured traffic. The
    /// value is the offset between the zxids in that capture and those in this run.
    As395(i64),
    /// The connection is closed without a response.
    Closed,
    /// A reply that has this xid, zxid and error code, and no body.
    Header {
        xid: i32,
        zxid: i64,
        error: i32,
        closes: bool,
    },
}

const EVENT_ZXID_REASON: &str = "since 3.9.0 an event carries the zxid of its transaction";
const INTERNAL_OPCODE_REASON: &str =
    "an internal opcode: refused from clients, and the connection is closed";

/// The reason why Oxkeeper does not reproduce one of the captured exchanges. In that exchange, a
/// read-only Apache server sent a reply header instead of a connect response, which left the
/// connection unusable.
const NO_SESSION_REASON: &str = "not reproduced: without local sessions, a read-only server cannot create one and \
     closes the connection";

/// The reply to a request that the server rejects without queuing it: error -6 (Unimplemented) with
/// zxid -1. The server then closes the connection.
const UNIMPLEMENTED_REPLY: ExpectedOutcome = ExpectedOutcome::Header {
    xid: 1,
    zxid: -1,
    error: -6,
    closes: true,
};

pub(crate) const INTENTIONAL_DIFFERENCES: &[IntentionalDifference] = &[
    version_difference(
        "multi_ok",
        "since 3.9.0 a create2 inside a multi returns its stat",
        0,
    ),
    version_difference("event_node_data_changed", EVENT_ZXID_REASON, 0),
    version_difference("event_created_and_children_changed", EVENT_ZXID_REASON, 0),
    version_difference("event_deleted_coalesced", EVENT_ZXID_REASON, 0),
    version_difference("create_own_watch_order", EVENT_ZXID_REASON, 0),
    version_difference("events_persistent", EVENT_ZXID_REASON, 0),
    version_difference("events_persistent_recursive", EVENT_ZXID_REASON, 0),
    version_difference("events_after_close_session", EVENT_ZXID_REASON, 0x6f - 0x75),
    IntentionalDifference {
        item: "exists_no_auth_380",
        why: "since 3.9.2 exists needs READ: NoAuth",
        outcome: ExpectedOutcome::Header {
            xid: 73,
            zxid: 77,
            error: -102,
            closes: false,
        },
        moves: &[],
    },
    IntentionalDifference {
        item: "err_check_toplevel_380",
        why: "not reproduced: 3.8.0 applies it and never responds; since 3.9.3 it is an unknown \
         opcode",
        outcome: UNIMPLEMENTED_REPLY,
        moves: &[],
    },
    // This request, and the closeSession after it on the same connection, use no zxid.
    IntentionalDifference {
        item: "delete_container_client_380",
        why: INTERNAL_OPCODE_REASON,
        outcome: UNIMPLEMENTED_REPLY,
        moves: &[(101, -1), (102, -1)],
    },
    IntentionalDifference {
        item: "create_session_client",
        why: INTERNAL_OPCODE_REASON,
        outcome: UNIMPLEMENTED_REPLY,
        moves: &[(104, -1), (105, -1)],
    },
    IntentionalDifference {
        item: "delete_container_client_395",
        why: INTERNAL_OPCODE_REASON,
        outcome: UNIMPLEMENTED_REPLY,
        moves: &[(106, -1), (107, -1)],
    },
    IntentionalDifference {
        item: "create_session_client_395",
        why: INTERNAL_OPCODE_REASON,
        outcome: UNIMPLEMENTED_REPLY,
        moves: &[(109, -1), (110, -1)],
    },
    IntentionalDifference {
        item: "err_ro_connect_no_local_sessions",
        why: NO_SESSION_REASON,
        outcome: ExpectedOutcome::Closed,
        moves: &[],
    },
    IntentionalDifference {
        item: "err_ro_connect_no_local_sessions_395",
        why: NO_SESSION_REASON,
        outcome: ExpectedOutcome::Closed,
        moves: &[],
    },
];

const fn version_difference(
    item: &'static str,
    reason: &'static str,
    zxid_offset: i64,
) -> IntentionalDifference {
    IntentionalDifference {
        item,
        why: reason,
        outcome: ExpectedOutcome::As395(zxid_offset),
        moves: &[],
    }
}

/// The differences that apply to Apache 3.9.6 and later. These releases close the connection when a
/// client sends the internal deleteContainer opcode, and execute neither that request nor the
/// closeSession after it.
const DIFFERENCES_SINCE_3_9_6: &[IntentionalDifference] = &[
    IntentionalDifference {
        item: "delete_container_client_380",
        why: INTERNAL_OPCODE_REASON,
        outcome: ExpectedOutcome::Closed,
        moves: &[(101, -1), (102, -1)],
    },
    IntentionalDifference {
        item: "delete_container_client_395",
        why: INTERNAL_OPCODE_REASON,
        outcome: ExpectedOutcome::Closed,
        moves: &[(106, -1), (107, -1)],
    },
];

/// Returns the intentional difference for an exchange, if there is one. When testing Apache
/// ZooKeeper, only differences between its versions apply.
pub(crate) fn find_difference(item: &str) -> Option<&'static IntentionalDifference> {
    let of_item = |difference: &&IntentionalDifference| difference.item == item;
    let (ours, later) = match ServerKind::under_test() {
        ServerKind::Oxkeeper => (true, false),
        ServerKind::Apache(version_difference) => {
            (false, ApacheVersion::V3_9_6 <= version_difference)
        }
    };
    let later = DIFFERENCES_SINCE_3_9_6
        .iter()
        .filter(|_| later)
        .find(of_item);
    let mut known = INTENTIONAL_DIFFERENCES
        .iter()
        .filter(|known| ours || !known.differs_from_apache_3_9_5());
    later.or_else(|| known.find(of_item))
}

/// Prints each intentional difference with its reason.
pub(crate) fn print_differences(items: &BTreeMap<&str, &CapturedExchange>) {
    for IntentionalDifference { item, why, .. } in INTENTIONAL_DIFFERENCES {
        assert!(items.contains_key(item), "{item} is not an exchange");
        print_line(format!("   intended difference: {item}: {why}"));
    }
}

impl IntentionalDifference {
    /// Returns whether Oxkeeper's response also differs from that of ZooKeeper 3.9.5.
    fn differs_from_apache_3_9_5(&self) -> bool {
        [INTERNAL_OPCODE_REASON, NO_SESSION_REASON].contains(&self.why)
    }

    pub(crate) fn expected_response(
        &self,
        items: &BTreeMap<&str, &CapturedExchange>,
    ) -> ExpectedResponse {
        match self.outcome {
            ExpectedOutcome::As395(zxid_offset) => {
                let item = items[format!("{}_395", self.item).as_str()];
                let captured =
                    ExpectedResponse::from_capture(&item.received_hex, item.server_closes);
                ExpectedResponse {
                    zxid_offset,
                    ..captured
                }
            }
            ExpectedOutcome::Closed => ExpectedResponse {
                frames: Vec::new(),
                closes: true,
                zxid_offset: 0,
            },
            ExpectedOutcome::Header {
                xid,
                zxid,
                error,
                closes,
            } => {
                let mut frame = xid.to_be_bytes().to_vec();
                frame.extend(zxid.to_be_bytes());
                frame.extend(error.to_be_bytes());
                ExpectedResponse {
                    frames: vec![frame],
                    closes,
                    zxid_offset: 0,
                }
            }
        }
    }
}
