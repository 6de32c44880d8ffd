//! The leader's handling of requests forwarded by learners.

use bytes::Bytes;
use ox_jute::{Decoder, Jute as _};
use ox_proto::{CheckVersionRequest, ErrorCode, Id, OpCode, Request, SessionId};
use ox_zab::LinkId;

use super::ownership::{OwningLearner, Requester};
use super::{LeaderRole, TxnRequest};
use crate::event_context::EventContext;
use crate::protocol::clickhouse::forward;
use crate::protocol::revalidation::RevalidationRequest;

/// A client request that a learner has forwarded to the leader.
struct ForwardedRequest<'a> {
    session: SessionId,
    cxid: i32,
    op: i32,
    body: Decoder<'a>,
}

impl<'a> ForwardedRequest<'a> {
    /// Parses a request forwarded by a learner. The body references `data` instead of copying it,
    /// because neither is kept for long.
    fn parse(data: &'a Bytes, max_length: usize) -> Option<Self> {
        let mut input = Decoder::zero_copy(data).with_limit(max_length);
        Some(Self {
            session: SessionId(input.read_long().ok()?),
            cxid: input.read_int().ok()?,
            op: input.read_int().ok()?,
            body: input,
        })
    }
}

impl LeaderRole {
    /// Handles a request forwarded by a learner.
    pub(crate) fn on_learner_request(
        &mut self,
        context: &mut EventContext<'_>,
        link: LinkId,
        data: &Bytes,
        ids: &[Id],
        is_stale: bool,
    ) {
        let Some(ForwardedRequest {
            session,
            cxid,
            op,
            mut body,
        }) = ForwardedRequest::parse(data, context.settings.max_record)
        else {
            tracing::warn!(
                "ignoring a malformed forwarded request ({} bytes)",
                data.len()
            );
            return;
        };
        let op = OpCode::from_code(op);
        let owner = Some(OwningLearner::on_link(context, link));
        match op {
            Some(OpCode::Sync) => {
                return context.peer.add_sync(context.now.monotonic_ms, Some(link));
            }
            Some(OpCode::CreateSession) => {
                let Ok(timeout_ms) = body.read_int() else {
                    tracing::warn!("ignoring a forwarded createSession request without a timeout");
                    return;
                };
                self.owners.insert(session, owner);
                return self.open_session(context, session, timeout_ms, None);
            }
            _ => {}
        }
        let txn_request = TxnRequest {
            session,
            cxid,
            ids,
            writes: match self.check_session(context, session, owner) {
                Ok(()) if is_stale => Err(ErrorCode::SessionMoved),
                outcome => outcome,
            },
            // Only global sessions may own ephemerals.
            ephemerals: match context.local {
                Some(_) => self.check_global_session(session, owner),
                None => Ok(()),
            },
            origin: None,
        };
        if context.settings.clickhouse.is_some()
            && let Some(ids) = forward::envelope_sender(ids)
        {
            let txn_request = TxnRequest { ids, ..txn_request };
            let mut write = forward::open(&mut body);
            return self.propose_write(context, txn_request, write.as_mut().map_err(|it| *it));
        }
        // A check outside a multi must never be logged (storage.md 3.4).
        if op == Some(OpCode::Check) {
            let check = CheckVersionRequest::decode(&mut body);
            return self.prepare_and_propose(context, txn_request, |prep, cx| {
                prep.prepare_version_check(
                    cx,
                    &mut check.map_err(|_| ErrorCode::MarshallingError)?,
                )?;
                Err(ErrorCode::Unimplemented)
            });
        }
        let mut request = op.and_then(|op| Request::decode(op, &mut body));
        let write = match &mut request {
            Some(Ok(Request::Write(write))) => Ok(write),
            Some(Err(_)) => Err(ErrorCode::MarshallingError),
            Some(Ok(Request::Sync(_) | Request::Read(_) | Request::Watch(_))) | None => {
                Err(ErrorCode::Unimplemented)
            }
        };
        self.propose_write(context, txn_request, write);
    }

    /// Revalidates a session whose client has reconnected to a learner.
    pub(crate) fn revalidate_session(
        &mut self,
        context: &mut EventContext<'_>,
        link: LinkId,
        data: &[u8],
    ) {
        let Some(RevalidationRequest {
            session,
            timeout_ms,
            can_wait,
        }) = RevalidationRequest::decode(data)
        else {
            tracing::warn!(
                "ignoring a malformed session revalidation request ({} bytes)",
                data.len()
            );
            return;
        };
        let requester = match context.settings.clickhouse {
            Some(_) if forward::is_query(timeout_ms) => Requester::ExtensionQuery(link),
            _ => Requester::Learner { link, can_wait },
        };
        self.move_session(context, session, timeout_ms, requester);
    }

    /// Records the session activity that a learner reports.
    pub(crate) fn on_learner_session_touches(&mut self, context: &EventContext<'_>, data: &[u8]) {
        for (session, timeout_ms) in decode_session_touches(data) {
            let now = context.now.monotonic_ms;
            self.tracker.on_reported(session, timeout_ms, now);
        }
    }
}

/// Decodes the sessions and their timeouts in milliseconds from a learner's ping response.
pub(crate) fn decode_session_touches(data: &[u8]) -> impl Iterator<Item = (SessionId, i32)> {
    let mut input = Decoder::new(data);
    std::iter::from_fn(move || Some((SessionId(input.read_long().ok()?), input.read_int().ok()?)))
}
