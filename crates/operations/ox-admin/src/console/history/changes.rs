//! A history as the page receives it.

use std::cmp::Reverse;
use std::fmt;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ox_proto::{SessionId, Zxid};
use ox_toolkit::filter::parse_zxid;
use ox_toolkit::history::{ChangeKind, KnownState, ZnodeChangeEvent, format_changed_state};
use serde::{Serialize, Serializer};

use crate::paging::{PageBuilder, PageKey, PagePosition};

/// The maximum number of notes in a response.
const MAX_NOTES: usize = 100;

#[derive(Serialize)]
pub(in crate::console) struct ZnodeHistory {
    /// One page of the changes, newest first.
    pub(super) changes: Vec<ZnodeChange>,
    page: PagePosition,
    notes: Notes,
}

/// Distinct remarks on what a history lacks.
#[derive(Default, Serialize)]
pub(super) struct Notes(Vec<String>);

/// Orders changes from newest to oldest, and those of one transaction by path. A position within the
/// transaction would reveal how many of its changes are hidden.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ChangeKey {
    pub(super) zxid: Reverse<Zxid>,
    pub(super) path: String,
    /// Numbers the changes that one transaction makes to one path.
    pub(super) number: Reverse<usize>,
}

/// Changes, of which only the candidates for the requested page are held.
pub(super) type Changes<'a> = PageBuilder<'a, ChangeKey, Box<ZnodeChange>>;

#[derive(Serialize)]
pub(super) struct ZnodeChange {
    path: String,
    zxid: String,
    time: i64,
    /// The session that made the change, or `None` if the server made it or the caller may not see
    /// sessions.
    #[serde(serialize_with = "serialize_session")]
    pub(super) session: Option<SessionId>,
    /// The session's users, or `None` if no member that responded has a record of them.
    pub(super) users: Option<Vec<String>>,
    what: &'static str,
    before: Option<ShownState>,
    after: Option<ShownState>,
    /// The znode's type, or why the server deleted it.
    detail: Option<String>,
}

#[derive(Serialize)]
struct ShownState {
    /// The value or ACL as `oxkeeper history` prints it.
    text: String,
    /// The size of the value, unless it is unknown or only the ACL has changed.
    length: Option<usize>,
    /// The whole value, Base64-encoded, if one transaction was requested.
    data: Option<String>,
}

impl ZnodeHistory {
    pub(super) fn new(changes: Changes<'_>, notes: Notes) -> Self {
        let (changes, page) = changes.finish();
        Self {
            changes: changes.into_iter().map(|(_, change)| *change).collect(),
            page,
            notes,
        }
    }

    pub(super) fn add_note(&mut self, note: &str) {
        self.notes.add(note);
    }
}

impl Notes {
    pub(super) fn add(&mut self, note: &str) {
        if self.0.len() < MAX_NOTES && !self.0.iter().any(|known| known == note) {
            self.0.push(note.to_owned());
        }
    }
}

impl fmt::Display for ChangeKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}:{}", self.zxid.0, self.number.0, self.path)
    }
}

impl PageKey for ChangeKey {
    fn parse(text: &str) -> Option<Self> {
        let (zxid, rest) = text.split_once(':')?;
        let (number, path) = rest.split_once(':')?;
        Some(Self {
            zxid: Reverse(parse_zxid(zxid).ok()?),
            path: path.to_owned(),
            number: Reverse(number.parse().ok()?),
        })
    }

    fn heap_bytes(&self) -> usize {
        self.path.len()
    }
}

impl ZnodeChange {
    /// Describes a change, without its session.
    pub(super) fn new(event: &ZnodeChangeEvent<'_>, includes_data: bool) -> Self {
        let kind = event.kind;
        let show = |state: &KnownState, other| {
            let data = match &state.value {
                Some(value) if kind != ChangeKind::AclSet => {
                    Some(value.data.as_deref().unwrap_or_default())
                }
                _ => None,
            };
            ShownState {
                text: format_changed_state(kind, state, other),
                length: data.map(<[u8]>::len),
                data: data.and_then(|data| includes_data.then(|| BASE64_STANDARD.encode(data))),
            }
        };
        Self {
            path: event.path.to_owned(),
            zxid: event.zxid.to_string(),
            time: event.time,
            session: None,
            users: None,
            what: match kind {
                ChangeKind::Created => "created",
                ChangeKind::DataSet => "data set",
                ChangeKind::AclSet => "ACL set",
                ChangeKind::Deleted => "deleted",
                ChangeKind::DeletedWithSession => "deleted with its session",
            },
            before: (kind != ChangeKind::Created).then(|| show(event.before, event.after)),
            after: (!kind.is_deletion()).then(|| show(event.after, event.before)),
            detail: event.describe_kind(),
        }
    }
}

fn serialize_session<S: Serializer>(
    session: &Option<SessionId>,
    out: S,
) -> Result<S::Ok, S::Error> {
    session.map(|id| id.to_string()).serialize(out)
}
