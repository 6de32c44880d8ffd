//! Generates reconfig requests that are rejected. None may succeed (Excluded::SuccessfulReconfig).
//!
//! Invariant: a valid request is generated only if no client is the superuser, which is the only
//! identity allowed to write `/zookeeper/config`.

use super::rng::ScriptRng;
use super::values::USER_CREDENTIALS;
use crate::script::{RequestField, long_field, nullable_field};

/// Values of `joiningServers` that make a reconfig fail regardless of the client's permissions.
const INVALID_JOINING_SERVERS: &[&str] = &[
    "server.9=x",
    "server.x=127.0.0.1:1:2;3",
    "server.9",
    "server.9=127.0.0.1",
    "server.9=127.0.0.1:1:2;x",
    "server.9=127.0.0.1:1:2:leader;3",
    "server.8=127.0.0.1:1:2;3,server.9=x",
];

/// Values of `leavingServers` that make a reconfig fail regardless of the client's permissions,
/// because they are malformed or leave too few members.
const INVALID_LEAVING_SERVERS: &[&str] = &["x", "1,,x", "1,x", "1,2", "1,2,3", "2,3", "server.1"];

/// Values of `newMembers` that make a reconfig fail regardless of the client's permissions.
const INVALID_MEMBER_LISTS: &[&str] = &[
    "",
    "x",
    "server.1=x",
    "server.9=127.0.0.1:1:2;3",
    "server.x=127.0.0.1:1:2;3",
    "server.9=127.0.0.1:1:2:observer;3",
    "server.8=127.0.0.1:1:2;3,server.9=127.0.0.1:3:4;5",
    "server.8=127.0.0.1:1:2,server.9=127.0.0.1:3:4:observer",
    "server.8=127.0.0.1:1:2,version=zz",
];

/// A list of joining servers that is valid for an authorized client.
const VALID_JOINING_SERVER: &str = "server.9=127.0.0.1:1:2:observer;3";
const VALID_LEAVING_SERVERS: &[&str] = &["9", "3"];

/// Config versions that never match in these tests.
const WRONG_VERSIONS: &[i64] = &[7, -2, i64::MAX, i64::MIN];

impl ScriptRng {
    /// Picks credentials to authenticate with. Never picks the superuser if the script contains
    /// valid reconfig requests, because those would then succeed.
    pub(super) fn pick_credentials(&mut self) -> &'static [u8] {
        let user = self.choose(USER_CREDENTIALS);
        if self.reconfigures && user.starts_with(b"super:secret") {
            b"u2:p2"
        } else {
            user
        }
    }

    /// Generates the body of a reconfig request that the server will reject.
    pub(super) fn generate_reconfig_body(&mut self) -> Vec<RequestField> {
        let wrong = self.percent_chance(25);
        let id = if wrong {
            self.choose(WRONG_VERSIONS)
        } else {
            -1
        };
        // With a wrong ID, or without permission, the rest may be valid.
        let lists = if (wrong || self.reconfigures) && self.percent_chance(60) {
            match self.random_below(4) {
                0 => [Some(VALID_JOINING_SERVER), None, None],
                1 => [None, Some(self.choose(VALID_LEAVING_SERVERS)), None],
                2 => [
                    Some(self.choose(&[VALID_JOINING_SERVER, "", ","])),
                    Some(self.choose(&["9", ""])),
                    None,
                ],
                _ => [None; 3],
            }
        } else {
            let (joining, leaving) = (
                self.choose(INVALID_JOINING_SERVERS),
                self.choose(INVALID_LEAVING_SERVERS),
            );
            let members = Some(self.choose(INVALID_MEMBER_LISTS));
            match self.random_below(6) {
                0 | 1 => [Some(joining), None, None],
                2 => [None, Some(leaving), None],
                3 => [None, None, members],
                4 => [Some(joining), Some(leaving), members],
                _ => [Some(VALID_JOINING_SERVER), None, members],
            }
        };
        let names = ["joiningServers", "leavingServers", "newMembers"];
        let lists = names.into_iter().zip(lists);
        let mut body =
            Vec::from_iter(lists.map(|(name, list)| nullable_field(name, list.map(Into::into))));
        body.push(long_field("curConfigId", id));
        body
    }
}
