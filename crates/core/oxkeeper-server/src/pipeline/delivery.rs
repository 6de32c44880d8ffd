//! Queues the core's responses and watch events for clients, and updates the metrics.

use ox_metrics::{CompletedRequest, Metrics};
use ox_proto::Zxid;
use ox_replica::{EventCache, Outbox, ResponseInfo};

use crate::clients::client::ClientHandle;
use crate::clock::ms_from_micros;
use crate::pipeline::response_counter::ResponseCounter;
use crate::requests::TailEvents;

/// Queues watch events for a client and updates the metrics.
pub(super) fn deliver_events(
    metrics: &Metrics,
    client: &ClientHandle,
    frames: &[u8],
    now: i64,
    event_cache: &mut EventCache<'_>,
) {
    let tail = TailEvents::new(frames);
    let events = u64::try_from(tail.count()).unwrap_or(u64::MAX);
    metrics.packets_sent.add(events);
    let bytes = u64::try_from(frames.len()).unwrap_or(u64::MAX);
    metrics.watch_bytes.add(bytes - 4 * events);
    client.write_events(frames, &tail, now, event_cache);
}

/// Queues responses for a client with `push`, and updates the metrics.
pub(super) fn deliver_responses(
    client: &ClientHandle,
    frames: &[u8],
    responses: &[(ResponseInfo, usize)],
    now: i64,
    counter: &mut ResponseCounter<'_>,
    push: impl FnOnce(&mut Outbox),
) {
    let latency_ms = |responses: &ResponseInfo| ms_from_micros(now - responses.received);
    for (responses, frame) in split_responses(frames, responses) {
        counter.record_response(
            responses.op,
            responses.write,
            now - responses.received,
            frame,
        );
    }
    client.with_open_outbox(|outbox, activity| {
        push(outbox);
        activity.stats.record_sent(responses.len() as u64);
        for (responses, frame) in split_responses(frames, responses) {
            activity.requests.on_response(responses.op, frame);
            activity.stats.record_completed(CompletedRequest {
                op: responses.op,
                cxid: responses.xid.0,
                zxid: zxid_of_reply(frame),
                at_ms: ms_from_micros(now),
                latency_ms: latency_ms(responses),
            });
        }
    });
    client.on_responses_queued(responses.len());
}

/// Pairs each request with its response frame.
pub(super) fn split_responses<'a>(
    mut frames: &'a [u8],
    responses: &'a [(ResponseInfo, usize)],
) -> impl Iterator<Item = (&'a ResponseInfo, &'a [u8])> {
    responses
        .iter()
        .map_while(move |(responses, length)| Some((responses, frames.split_off(..*length)?)))
}

/// Returns the zxid in the header of a response frame.
pub(crate) fn zxid_of_reply(frame: &[u8]) -> Zxid {
    let bytes = frame.get(8..16).and_then(|bytes| bytes.try_into().ok());
    bytes.map_or(Zxid(-1), |bytes| Zxid(i64::from_be_bytes(bytes)))
}
