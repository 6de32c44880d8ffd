//! Generates requests that keep the connection open, so that later responses follow in order.

use compat_tests::apache::ApacheVersion;
use compat_tests::wire::op;

use super::rng::ScriptRng;
use super::values::open_acl;
use crate::script::{
    FieldValue, LengthChange, RequestField, ScriptRequest, ServerAssignedIds, Zxid, byte_field,
    int_field, long_field, nullable_field, text_field,
};

/// The `jute.maxbuffer` setting of all test servers, in bytes.
pub const MAX_BUFFER_BYTES: usize = 4096;

impl ScriptRng {
    /// Generates a request with a random opcode for a server in the given role.
    pub(super) fn generate_request(&mut self, xid: i32, server_role: ServerRole) -> ScriptRequest {
        let opcode = self.choose_weighted(WEIGHTED_OPCODES);
        let complete = match server_role {
            ServerRole::Standalone => false,
            ServerRole::Leader => SINGLE_WRITE_OPCODES.contains(&opcode),
            ServerRole::Learner => opcode == op::MULTI || SINGLE_WRITE_OPCODES.contains(&opcode),
        };
        let mut body = self.generate_body(opcode);
        // Excluded::UndecodableByFollower
        while server_role == ServerRole::Learner && complete && !is_decodable(opcode, &body) {
            body = self.generate_body(opcode);
        }
        if self.percent_chance(2) && !complete {
            self.corrupt_length(&mut body);
        }
        let mut request = ScriptRequest::from_opcode_and_body(xid, opcode, body);
        if self.percent_chance(2) {
            self.pad_to_max_length(&mut request);
        }
        let length = request.encode_frame(&ServerAssignedIds::default()).len() - FRAME_HEADER_LEN;
        if let ScriptRequest::Op { cut, .. } = &mut request {
            match self.random_below(100) {
                0..2 if 0 < length && !complete => {
                    *cut = LengthChange::Short(self.random_between(1, length))
                }
                2..4 if length < MAX_BUFFER_BYTES - 100 => {
                    *cut = LengthChange::Long(self.random_between(1, 90))
                }
                _ => {}
            }
        }
        request
    }

    /// Pads the data of a request up to the maximum frame length.
    fn pad_to_max_length(&mut self, request: &mut ScriptRequest) {
        let short = request.encode_frame(&ServerAssignedIds::default()).len() - 4;
        let ScriptRequest::Op { body, .. } = request else {
            return;
        };
        let data = body.iter_mut().find(|field| field.name == "data");
        if let Some(RequestField {
            part: FieldValue::Text(Some(data)),
            ..
        }) = data
            && short < MAX_BUFFER_BYTES
        {
            let missing = MAX_BUFFER_BYTES - short - self.random_below(2);
            data.resize(data.len() + missing, b'f');
        }
    }

    fn generate_body(&mut self, opcode: i32) -> Vec<RequestField> {
        match opcode {
            op::CREATE_CONTAINER => {
                // Excluded::EphemeralContainer
                let flags = self.choose_weighted(&[(20, 4), (6, 0), (4, 2), (1, 7), (1, -1)]);
                self.generate_create_body(flags)
            }
            op::CREATE | op::CREATE2 => {
                let flags = self.generate_create_flags();
                self.generate_create_body(flags)
            }
            op::CREATE_TTL => {
                // Excluded::TtlWithoutMode
                let flags = self.choose_weighted(&[(10, 5), (8, 6)]);
                self.generate_create_ttl_body(flags)
            }
            op::DELETE | op::CHECK => vec![self.generate_path_field(), self.generate_version()],
            op::EXISTS | op::GET_DATA | op::GET_CHILDREN | op::GET_CHILDREN2 => {
                let watch = self.choose_weighted(&[(10, 0), (9, 1), (1, 5)]);
                vec![self.generate_path_field(), byte_field("watch", watch)]
            }
            op::SET_DATA => {
                let path = self.generate_path();
                let data = self.generate_data_for_path(&path);
                let null = self.percent_chance(1);
                let path = nullable_field("path", (!null).then_some(path));
                vec![path, data, self.generate_version()]
            }
            op::GET_ACL | op::GET_ALL_CHILDREN_NUMBER => vec![self.generate_path_field()],
            op::SYNC if self.percent_chance(30) => vec![text_field("path", self.generate_string())],
            op::SYNC => vec![self.generate_path_field()],
            op::SET_ACL => vec![
                self.generate_path_field(),
                self.generate_acl(),
                self.generate_version(),
            ],
            op::MULTI => self.generate_multi_body(MULTI_OPCODES),
            op::MULTI_READ => self.generate_multi_body(READ_OPCODES),
            op::RECONFIG => self.generate_reconfig_body(),
            op::CHECK_WATCHES | op::REMOVE_WATCHES => {
                let kind = self.choose_weighted(&[
                    (4, 1),
                    (4, 2),
                    (4, 3),
                    (4, 4),
                    (4, 5),
                    (1, 0),
                    (1, 6),
                    (1, -1),
                ]);
                vec![self.generate_watch_path_field(), int_field("type", kind)]
            }
            op::SET_WATCHES => self.generate_set_watches_body(&SET_WATCHES_LISTS[..3]),
            op::SET_WATCHES2 => self.generate_set_watches_body(&SET_WATCHES_LISTS),
            op::ADD_WATCH => {
                let mode = self.choose_weighted(&[(10, 0), (10, 1), (1, 2), (1, -1)]);
                // Excluded::WatchOnNull
                let path = if self.percent_chance(40) {
                    b"/a".to_vec()
                } else {
                    self.generate_path()
                };
                vec![text_field("path", path), int_field("mode", mode)]
            }
            op::GET_EPHEMERALS => {
                let prefix = self.choose(&[
                    Some("/"),
                    Some("/"),
                    Some("/a"),
                    Some("/a/b"),
                    Some("a"),
                    Some(""),
                    Some("  "),
                    Some(" / "),
                    None,
                ]);
                vec![nullable_field("prefixPath", prefix.map(Into::into))]
            }
            _ => Vec::new(),
        }
    }

    fn generate_create_body(&mut self, flags: i32) -> Vec<RequestField> {
        let path = if flags & 2 != 0 && self.percent_chance(60) {
            self.choose(&["/a/", "/s", "/a/b/q-", "/"]).into()
        } else {
            self.generate_path()
        };
        // Excluded::LimitsOfTheRoot
        let path = match path.as_slice() {
            b"/zookeeper/quota/zookeeper_limits" => b"/a".to_vec(),
            _ => path,
        };
        let data = self.generate_data_for_path(&path);
        let acl = self.generate_acl();
        // Excluded::NullAndWrong
        let null = self.percent_chance(1) && (0..5).contains(&flags);
        let path = nullable_field("path", (!null).then_some(path));
        vec![path, data, acl, int_field("flags", flags)]
    }

    /// Returns a path that is likely, but not certain, to have a watch.
    fn generate_watch_path_field(&mut self) -> RequestField {
        if self.percent_chance(40) {
            text_field("path", "/a")
        } else {
            self.generate_path_field()
        }
    }

    fn generate_create_ttl_body(&mut self, flags: i32) -> Vec<RequestField> {
        let mut body = self.generate_create_body(flags);
        // Excluded::NullAndWrong
        if self.percent_chance(1) {
            body[0] = nullable_field("path", None);
            body.push(long_field("ttl", 1));
        } else {
            body.push(long_field("ttl", self.generate_ttl()));
        }
        body
    }

    /// Generates the body of a multi request. Most of its operations are chosen from the weighted
    /// `opcodes`.
    fn generate_multi_body(&mut self, opcodes: &[(u32, i32)]) -> Vec<RequestField> {
        let count = self.choose_weighted(&[(1, 0), (3, 1), (5, 2), (5, 3), (3, 4), (1, 6)]);
        // Excluded::MultiUnderQuota
        let count = if self.has_quota && opcodes == MULTI_OPCODES {
            count.min(1)
        } else {
            count
        };
        let mut records = Vec::new();
        for _ in 0..count {
            let opcode = match self.random_below(100) {
                0..2 => self.choose(&[3, 7, 20, 14, 22, 11, 0, -1, 999]),
                2..4 => self.choose_weighted(READ_OPCODES),
                _ => self.choose_weighted(opcodes),
            };
            let mut record = vec![
                int_field("type", opcode),
                byte_field("done", u8::from(self.percent_chance(1))),
                int_field("err", self.choose_weighted(&[(9, -1), (1, 7)])),
            ];
            record.extend(match opcode {
                // Inside a multi, only the flags determine the znode type.
                op::CREATE_TTL => {
                    let flags = self.choose_weighted(&[(6, 5), (5, 6), (1, 0), (1, 4), (1, 9)]);
                    self.generate_create_ttl_body(flags)
                }
                op::MULTI | op::MULTI_READ => Vec::new(),
                op::GET_DATA | op::GET_CHILDREN => {
                    // Excluded::MultiReadOfNull
                    vec![
                        text_field("path", self.generate_path()),
                        byte_field("watch", u8::from(self.percent_chance(20))),
                    ]
                }
                op::CREATE | op::CREATE2 | op::CREATE_CONTAINER => {
                    let mut body = self.generate_body(opcode);
                    if body[2].part == FieldValue::Int(-1) {
                        // Excluded::MultiWithNullAcl
                        body[2] = open_acl();
                    }
                    body
                }
                opcode => self.generate_body(opcode),
            });
            // Excluded::ExceptionInMulti
            if !records.is_empty()
                && let Some(acl) = record.iter_mut().find(|field| field.name == "acl")
                && has_null_field(acl)
            {
                *acl = open_acl();
            }
            records.push(record);
        }
        let end = vec![
            int_field("type", -1),
            byte_field("done", 1),
            int_field("err", -1),
        ];
        if !self.percent_chance(2) {
            records.push(end);
        }
        vec![RequestField {
            name: "ops",
            part: FieldValue::Sequence(records),
        }]
    }

    fn generate_set_watches_body(&mut self, list_names: &[&'static str]) -> Vec<RequestField> {
        let zxid = self.choose_weighted(&[
            (4, Zxid::Base(0)),
            (2, Zxid::Base(2)),
            (2, Zxid::Base(5)),
            (2, Zxid::Base(10)),
            (1, Zxid::Literal(0)),
            (1, Zxid::Literal(-1)),
            (1, Zxid::Literal(i64::MAX)),
        ]);
        let mut body = vec![RequestField {
            name: "relativeZxid",
            part: FieldValue::Zxid(zxid),
        }];
        for name in list_names.iter().copied() {
            if self.percent_chance(2) {
                // A negative count means no entries. Excluded::SetWatchesOfNull,
                // Excluded::SetWatchesWithNullList
                body.push(int_field(name, -3));
                continue;
            }
            let count = self.choose_weighted(&[(4, 0), (4, 1), (3, 2), (1, 4)]);
            let mut paths: Vec<_> = (0..count)
                .map(|_| vec![text_field("path", self.generate_path())])
                .collect();
            if ApacheVersion::reference() < ApacheVersion::V3_9_6 {
                // Excluded::EventsWithoutRead
                paths.clear();
            }
            body.push(RequestField {
                name,
                part: FieldValue::Vector(paths),
            });
        }
        body
    }

    /// Generates an auth or SASL packet.
    pub(super) fn generate_auth_request(&mut self, xid: i32) -> ScriptRequest {
        if self.percent_chance(10) {
            return ScriptRequest::from_opcode_and_body(
                xid,
                op::SASL,
                vec![text_field("token", self.generate_string())],
            );
        }
        let (scheme, auth) = if self.percent_chance(85) {
            ("digest", Some(self.pick_credentials().to_vec()))
        } else {
            ("ip", self.choose(&[None, Some(b"x".to_vec())]))
        };
        let kind = self.choose(&[0, 0, 0, 7]);
        let body = vec![
            int_field("type", kind),
            text_field("scheme", scheme),
            nullable_field("auth", auth),
        ];
        ScriptRequest::from_opcode_and_body(xid, op::AUTH, body)
    }
}

/// The role of the server that receives a generated request. Some malformed writes are not
/// generated for certain roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServerRole {
    Standalone,
    /// The leader of an ensemble. It is not sent writes that cannot be decoded
    /// (Excluded::UndecodableInEnsemble).
    Leader,
    /// A follower or observer. It is not sent writes that cannot be decoded
    /// (Excluded::UndecodableInEnsemble, Excluded::UndecodableByFollower) or writes to a null path
    /// (Excluded::NullByFollower).
    Learner,
}

/// Returns whether `body` can be decoded as a write request with this opcode.
fn is_decodable(opcode: i32, body: &[RequestField]) -> bool {
    if opcode != op::MULTI {
        let mut fields = body.iter();
        return opcode == op::RECONFIG
            || !fields.any(|field| field.name == "path" && field.part == FieldValue::Text(None));
    }
    let Some(FieldValue::Sequence(records)) = body.first().map(|field| &field.part) else {
        return false;
    };
    for record in records {
        let [head, done, _, body @ ..] = record.as_slice() else {
            return false;
        };
        if done.part == FieldValue::Byte(1) {
            return true;
        }
        let flags = body.iter().find(|field| field.name == "flags");
        let flags = flags.map(|field| &field.part);
        let right = match head.part {
            FieldValue::Int(op::DELETE | op::SET_DATA | op::CHECK | op::CREATE_TTL) => true,
            FieldValue::Int(op::CREATE | op::CREATE2 | op::CREATE_CONTAINER) => {
                matches!(flags, Some(FieldValue::Int(0..=4)))
            }
            _ => false,
        };
        let null =
            |field: &RequestField| field.name == "path" && field.part == FieldValue::Text(None);
        if !right || body.iter().any(null) {
            return false;
        }
    }
    false
}

/// Returns whether an ACL contains a null field.
fn has_null_field(acl: &RequestField) -> bool {
    let FieldValue::Vector(entries) = &acl.part else {
        return false;
    };
    let mut fields = entries.iter().flatten();
    fields.any(|field| field.part == FieldValue::Text(None))
}

/// The combined size of a frame's length prefix and request header, in bytes.
const FRAME_HEADER_LEN: usize = 12;

const SET_WATCHES_LISTS: [&str; 5] = [
    "dataWatches",
    "existWatches",
    "childWatches",
    "persistentWatches",
    "persistentRecursiveWatches",
];

const WEIGHTED_OPCODES: &[(u32, i32)] = &[
    (16, op::CREATE),
    (6, op::CREATE2),
    (3, op::CREATE_CONTAINER),
    (4, op::CREATE_TTL),
    (9, op::DELETE),
    (7, op::EXISTS),
    (7, op::GET_DATA),
    (9, op::SET_DATA),
    (4, op::GET_ACL),
    (5, op::SET_ACL),
    (5, op::GET_CHILDREN),
    (4, op::GET_CHILDREN2),
    (3, op::SYNC),
    (1, op::PING),
    (9, op::MULTI),
    (3, op::MULTI_READ),
    (3, op::RECONFIG),
    (2, op::CHECK_WATCHES),
    (4, op::REMOVE_WATCHES),
    (2, op::SET_WATCHES),
    (3, op::SET_WATCHES2),
    (5, op::ADD_WATCH),
    (3, op::GET_EPHEMERALS),
    (2, op::GET_ALL_CHILDREN_NUMBER),
    (2, op::WHO_AM_I),
];

/// The opcodes of all write requests except multi and closeSession.
const SINGLE_WRITE_OPCODES: &[i32] = &[
    op::CREATE,
    op::CREATE2,
    op::CREATE_CONTAINER,
    op::CREATE_TTL,
    op::DELETE,
    op::SET_DATA,
    op::SET_ACL,
    op::RECONFIG,
];

const MULTI_OPCODES: &[(u32, i32)] = &[
    (8, op::CREATE),
    (3, op::CREATE2),
    (2, op::CREATE_CONTAINER),
    (2, op::CREATE_TTL),
    (5, op::DELETE),
    (5, op::SET_DATA),
    (4, op::CHECK),
];

const READ_OPCODES: &[(u32, i32)] = &[(1, op::GET_DATA), (1, op::GET_CHILDREN)];
