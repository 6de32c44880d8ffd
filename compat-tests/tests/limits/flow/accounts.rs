//! However queued reads end, they stay in order and their charges are released.

use std::io::ErrorKind;

use compat_tests::faults::slow_sync::SlowSync;
use compat_tests::lab::LONG_SESSION_MS;
use compat_tests::server::Server;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    BAD_VERSION, Client, PERSISTENT, Request, op, path_body, request, set_data_body,
};

use super::fixture::{
    Members, Standalone, call, connect, resume, wait_for_empty_accounts, wait_for_queued_reads,
};
use super::pipeline::{Pipeline, get_data, send_repeatedly};

const PATH: &str = "/value";
const REPETITIONS: usize = 50;

fn write_and_read() -> [Request; 2] {
    [request::set_data(PATH, &[0; 1000]), get_data(PATH)]
}

/// Holds the syncs, and returns a client whose reads are queued and charged.
fn queue_reads(server: &Server, sync: &SlowSync, requests: &[Request]) -> (Client, Pipeline) {
    let mut client = connect(server.address(), LONG_SESSION_MS);
    client.create(PATH, &[0; 1000], PERSISTENT);
    sync.hold();
    let pipeline = Pipeline::start(&mut client, requests, REPETITIONS);
    wait_for_queued_reads(server);
    (client, pipeline)
}

pub(super) fn accounts_are_released_after_failed_writes() -> Result<(), SkipReason> {
    let Standalone { server, sync, .. } = &Standalone::start()?;
    let [write, read] = write_and_read();
    let stale_write = (op::SET_DATA, set_data_body(PATH, b"", i32::MAX));
    let requests = [write, read.clone(), stale_write, read];
    let (mut client, mut pipeline) = queue_reads(server, sync, &requests);
    sync.release();
    for expected in [0, 0, BAD_VERSION, 0].repeat(REPETITIONS) {
        let reply = pipeline.receive(&mut client).expect("receive a reply");
        assert_eq!(reply.error, expected);
    }
    wait_for_empty_accounts(server);
    Ok(())
}

pub(super) fn accounts_are_released_after_syncs() -> Result<(), SkipReason> {
    let members = Members::start()?;
    let [write, read] = write_and_read();
    let sync = (op::SYNC, path_body(PATH));
    let requests = [write, read.clone(), sync, read];
    let (mut client, pipeline) = queue_reads(members.follower(), &members.sync, &requests);
    members.sync.release();
    pipeline.finish(&mut client);
    wait_for_empty_accounts(members.follower());
    wait_for_empty_accounts(members.leader());
    Ok(())
}

pub(super) fn accounts_are_released_after_close_session() -> Result<(), SkipReason> {
    let Standalone { server, sync, .. } = &Standalone::start()?;
    let (mut client, pipeline) = queue_reads(server, sync, &write_and_read());
    send_repeatedly(&mut client, &[request::close_session()], 1);
    sync.release();
    pipeline.finish(&mut client);
    let end = client.receive_reply().expect_err("the connection closes");
    assert_eq!(end.kind(), ErrorKind::ConnectionReset);
    wait_for_empty_accounts(server);
    Ok(())
}

pub(super) fn accounts_are_released_after_a_reconnection() -> Result<(), SkipReason> {
    let Standalone { server, sync, .. } = &Standalone::start()?;
    let (previous, _) = queue_reads(server, sync, &write_and_read());
    let mut client = resume(server.address(), &previous);
    let pipeline = Pipeline::start(&mut client, &write_and_read(), REPETITIONS);
    sync.release();
    // No reply to the previous connection's requests may arrive on this one.
    pipeline.finish(&mut client);
    wait_for_empty_accounts(server);
    Ok(())
}

pub(super) fn accounts_are_released_after_a_leader_change() -> Result<(), SkipReason> {
    let mut members = Members::start()?;
    let leader = members.ensemble.wait_for_leader();
    let address = members.follower().address();
    let (mut client, mut pipeline) =
        queue_reads(members.follower(), &members.sync, &write_and_read());
    members.ensemble.kill(leader);
    members.sync.release();
    // The follower may keep the connection or close it, but must not leave requests unanswered.
    while client.in_flight() > 0 {
        if let Err(error) = pipeline.receive(&mut client) {
            assert_eq!(error.kind(), ErrorKind::ConnectionReset);
            break;
        }
    }
    members.ensemble.wait_until_all_serving();
    for sid in members.ensemble.active_members() {
        wait_for_empty_accounts(members.ensemble.server(sid));
    }
    call(&mut resume(address, &client), &get_data(PATH));
    Ok(())
}
