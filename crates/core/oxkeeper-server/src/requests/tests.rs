use std::sync::Arc;

use ox_jute::{Jute as _, end_frame, start_frame};
use ox_proto::{
    ErrorCode, OpCode, ReadOperation, ReadRequest, ReplyHeader, Request, SessionId, WatcherEvent,
    Xid, Zxid,
};
use ox_replica::{ClientRequest, RequestFailure, RequestPayload};

use super::*;
use crate::clock::ServerClock;

fn request(op: OpCode, number: i32) -> ClientRequest {
    let read = ReadRequest {
        path: format!("/{number}"),
        watch: false,
    };
    ClientRequest {
        xid: Xid(number),
        op,
        work: RequestPayload::Request(Request::Read(ReadOperation::GetData(read))),
        ids: Arc::new([]),
        received: number.into(),
        size: 0,
        expected_bytes: 0,
        body: None,
    }
}

fn frame(xid: Xid, error: ErrorCode, event_path: Option<&str>) -> Vec<u8> {
    let mut out = Vec::new();
    let start = start_frame(&mut out);
    let header = ReplyHeader {
        xid,
        zxid: Zxid::ZERO,
        err: error.code(),
    };
    header.encode(&mut out);
    if let Some(path) = event_path {
        let event = WatcherEvent {
            r#type: 2,
            state: 3,
            path: path.to_owned(),
        };
        event.encode(&mut out);
    }
    end_frame(&mut out, start);
    out
}

fn new_record() -> RequestRecord {
    let mut record = RequestRecord::default();
    record.start();
    record
}

fn receive(record: &mut RequestRecord, numbers: std::ops::Range<i32>) {
    let requests: Vec<_> = numbers.map(|n| request(OpCode::GetData, n)).collect();
    record.on_received(requests.iter());
}

fn answer(record: &mut RequestRecord, request: &ClientRequest, error: ErrorCode) {
    let frame = frame(request.xid, error, None);
    if let Some(error) = RequestFailure::find_error(request.op, &frame) {
        record.on_failure(&RequestFailure::of_request(request, error, None), 0);
    }
    record.on_response(request.op, &frame);
}

fn exchange(record: &mut RequestRecord, op: OpCode, number: i32, error: ErrorCode) {
    let request = request(op, number);
    record.on_received([&request].into_iter());
    answer(record, &request, error);
}

fn summary(session: i64) -> ConnectionSummary {
    ConnectionSummary {
        session: SessionId(session),
        address: ([127, 0, 0, 1], 1).into(),
        since_ms: 0,
        closed_ms: Some(session),
        timeout_ms: 0,
        requested_timeout_ms: 0,
        unsent_bytes: 0,
        is_read_paused: false,
        watches_at_close: None,
        latency_mean_ms: 0,
        latency_max_ms: 0,
        received_bytes: 0,
        sent_bytes: 0,
        users: Vec::new(),
        is_session_closed: false,
    }
}

fn report(record: &RequestRecord) -> ConnectionReport {
    ConnectionReport::new(summary(1), record, WallClock::new(ServerClock::start()))
}

fn list_recent(record: &RequestRecord) -> Vec<String> {
    let text = |entry: RecentEntry| {
        let result = entry.result.unwrap_or("unanswered".to_owned());
        format!("{} {result}", entry.path.unwrap_or_default())
    };
    report(record).recent.into_iter().map(text).collect()
}

#[test]
fn results_stay_with_their_requests_in_a_pipeline_with_pings() {
    let mut record = new_record();
    let op = |n| match n % 5 {
        0 => OpCode::Ping,
        _ => OpCode::GetData,
    };
    let requests: Vec<_> = (0..100).map(|n| request(op(n), n)).collect();
    record.on_received(requests.iter());
    for request in &requests[..98] {
        let error = match request.xid.0 {
            3 | 96 => ErrorCode::NoAuth,
            _ => ErrorCode::Ok,
        };
        answer(&mut record, request, error);
    }
    assert_eq!(
        list_recent(&record).join(", "),
        "/91 Ok, /92 Ok, /93 Ok, /94 Ok, /96 NoAuth, /97 Ok, /98 unanswered, /99 unanswered"
    );
    let report = report(&record);
    assert_eq!((report.requests, report.unanswered), (80, 2));
    assert_eq!(report.failures[0].path.as_deref(), Some("/3"));
}

#[test]
fn oldest_unanswered_request_outlasts_the_ring() {
    let oldest = |record: &RequestRecord| report(record).oldest_unanswered?.path;
    for batch in [1, 3, 8, 9, 50] {
        let mut record = new_record();
        exchange(&mut record, OpCode::GetData, 0, ErrorCode::Ok);
        assert_eq!(oldest(&record), None);
        for start in (1..100).step_by(batch) {
            receive(&mut record, start..start + i32::try_from(batch).unwrap());
            assert_eq!(oldest(&record).as_deref(), Some("/1"), "{batch}");
        }
        answer(&mut record, &request(OpCode::GetData, 1), ErrorCode::Ok);
        receive(&mut record, 200..201);
        assert_eq!(oldest(&record), None, "{batch}");
    }
}

#[test]
fn distinct_failures_are_counted_and_outlast_successes() {
    let mut record = new_record();
    assert!(
        record.heap_bytes() <= 1280,
        "every connection pays for the next size class"
    );
    for number in [1, 2, 1, 3, 4, 1, 5] {
        exchange(&mut record, OpCode::GetData, number, ErrorCode::NoNode);
    }
    exchange(&mut record, OpCode::Exists, 6, ErrorCode::NoNode);
    assert_eq!(list_recent(&record).last().unwrap(), "/6 NoNode");
    for number in 10..100 {
        exchange(&mut record, OpCode::GetData, number, ErrorCode::Ok);
    }
    let failures = report(&record).failures.into_iter();
    let failures = failures.map(|failure| format!("{} {}", failure.path.unwrap(), failure.count));
    assert_eq!(Vec::from_iter(failures), ["/3 1", "/4 1", "/1 3", "/5 1"]);
    assert!(size_of_val(&record) + record.heap_bytes() <= 2000);
}

#[test]
fn only_the_last_events_of_a_burst_are_recorded() {
    let mut record = new_record();
    let event = |n| frame(Xid::NOTIFICATION, ErrorCode::Ok, Some(&format!("/{n}")));
    let mut frames: Vec<_> = (0..101).flat_map(event).collect();
    record.on_events(&TailEvents::new(&frames), 0);
    let expected = [97, 98, 99, 100].map(|n| format!("/{n} NodeDeleted"));
    assert_eq!(list_recent(&record), expected);
    frames = frame(Xid(7), ErrorCode::Ok, Some("/response"));
    record.on_events(&TailEvents::new(&frames), 0);
    assert_eq!(list_recent(&record), expected);
    assert_eq!(record.event_count(), 101);
}

#[test]
fn closed_connections_displace_only_the_oldest_with_the_same_ending() {
    let closed = ClosedConnections::default();
    let clock = ServerClock::start();
    for ending in [Ending::Disconnected, Ending::SessionClosed] {
        for session in 1..=5000 {
            closed.push(ending, summary(session), new_record());
        }
        let kept = closed.select(clock, Ending::Disconnected, |_, _| true);
        assert!((1000..1600).contains(&kept.len()), "{}", kept.len());
        assert_eq!(kept[0].closed_ms, Some(5000));
        let dropped = closed.dropped_until_ms(Ending::Disconnected);
        assert_eq!(dropped, Some(5000 - kept.len() as i64));
    }
}

#[test]
fn closed_session_is_kept_only_with_a_failure() {
    let mut record = new_record();
    let is_kept = |record: &RequestRecord| {
        [Ending::Disconnected, Ending::SessionClosed].map(|ending| is_worth_keeping(record, ending))
    };
    assert_eq!(is_kept(&record), [false, false]);
    exchange(&mut record, OpCode::GetData, 1, ErrorCode::Ok);
    assert_eq!(is_kept(&record), [true, false]);
    exchange(&mut record, OpCode::GetData, 2, ErrorCode::NoNode);
    assert_eq!(is_kept(&record), [true, true]);
}
