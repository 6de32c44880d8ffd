//! The order in which the connections' writes get room in the intake.

use std::task::Waker;

use ox_replica::{AdmissionLimits, AdmittedRequests, Intake, LargeRequestReservation, Submission};

use super::*;
use crate::test_driver::large_memory;

fn intake() -> Arc<Intake> {
    Intake::new(AdmissionLimits::new(1000, 1 << 30, None))
}

/// Returns a submission of `count` writes of `bytes` each, whose xids are their positions.
fn submission(count: i32, bytes: usize) -> Submission {
    let mut driver = TestDriver::new(&large_memory());
    driver.decode(&write(1));
    let request = driver.protocol.pop_request().expect("a decoded write");
    let requests = (0..count).map(|xid| ox_replica::ClientRequest {
        xid: Xid(xid),
        size: bytes,
        ..request.clone()
    });
    Submission::new(
        requests.collect(),
        LargeRequestReservation::default(),
        &intake(),
    )
}

fn poll(submission: &mut Submission, intake: &Arc<Intake>) -> Option<AdmittedRequests> {
    let all = submission.try_admit_all(intake);
    all.or_else(|| submission.poll_part(intake, Waker::noop()))
}

#[test]
fn every_connection_has_a_part_in_each_commit() {
    let intake = intake();
    let mut in_flight = Vec::from_iter(poll(&mut submission(1, 2 << 20), &intake));
    let mut waiting = Vec::from_iter((0..256).map(|_| submission(1000, 60)));
    assert!(waiting.iter_mut().all(|next| poll(next, &intake).is_none()));
    // The intake holds 4,096 such requests.
    for commit in 0..3 {
        in_flight.clear();
        for next in &mut waiting {
            in_flight.extend(poll(next, &intake));
        }
        let parts = in_flight
            .iter()
            .map(|part| (part.requests[0].xid, part.requests.len()));
        assert_eq!(Vec::from_iter(parts), [(Xid(commit * 16), 16); 256]);
        assert!(waiting.iter_mut().all(|next| poll(next, &intake).is_none()));
    }
}

#[test]
fn lone_pipeline_is_not_divided() {
    let intake = intake();
    let first = poll(&mut submission(1, 2 << 20), &intake);
    let mut next = submission(1024, 1000);
    assert!(poll(&mut next, &intake).is_none());
    drop(first);
    assert_eq!(poll(&mut next, &intake).unwrap().requests.len(), 1024);
}

#[test]
fn waiter_that_leaves_passes_its_room_on() {
    let intake = intake();
    let [mut first, mut second, mut third] = [(); 3].map(|()| submission(1, 2 << 20));
    let in_flight = poll(&mut first, &intake);
    assert!(poll(&mut second, &intake).is_none() && poll(&mut third, &intake).is_none());
    drop(in_flight);
    assert!(poll(&mut third, &intake).is_none());
    drop(second);
    assert!(poll(&mut third, &intake).is_some());
}

#[test]
fn small_request_passes_waiting_large_ones_without_starving_them() {
    let intake = intake();
    let try_admit = |bytes| submission(1, bytes).try_admit_all(&intake);
    let [first, _second] = [(); 2].map(|()| try_admit(1 << 20).unwrap());
    let mut third = submission(1, 1 << 20);
    assert!(poll(&mut third, &intake).is_none());
    let small = Vec::from_iter(std::iter::from_fn(|| try_admit(16 << 10)));
    assert_eq!(small.len(), 4);

    let mut waiting = submission(1, 16 << 10);
    assert!(poll(&mut waiting, &intake).is_none());
    drop(first);
    assert!(poll(&mut third, &intake).is_none());
    assert!(try_admit(1).is_none());
    drop(small);
    assert!(poll(&mut third, &intake).is_some());
}
