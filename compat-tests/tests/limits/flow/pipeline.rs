//! Sends requests without waiting, and checks later that each read saw exactly the writes before it.

use std::io;

use compat_tests::wire::{
    Client, JuteReader, Reply, Request, WAIT_TIMEOUT, multi_body, op, request,
};

/// The encoded sizes of a stat, and of the header that ends a multiRead response.
const STAT_BYTES: usize = 68;
const MULTI_END_BYTES: usize = 9;

/// Checks the versions in the replies to one client's requests in flight.
#[derive(Default)]
pub(super) struct Pipeline {
    /// The version that the last successful setData has returned.
    written_version: Option<i32>,
}

impl Pipeline {
    /// Sends `count` repetitions of `requests` in a new pipeline.
    pub(super) fn start(client: &mut Client, requests: &[Request], count: usize) -> Self {
        send_repeatedly(client, requests, count);
        Self::default()
    }

    /// Receives the next reply, which must be in order. If it ends with a stat, that must show the
    /// last successful setData, so the pipeline must use one znode that no other client changes.
    #[track_caller]
    pub(super) fn receive(&mut self, client: &mut Client) -> io::Result<Reply> {
        let (opcode, reply) = client.receive_in_order(WAIT_TIMEOUT)?;
        if let Some(version) = returned_version(opcode, &reply) {
            if opcode == op::SET_DATA {
                self.written_version = Some(version);
            } else if let Some(written) = self.written_version {
                assert_eq!(version, written, "version read by opcode {opcode}");
            }
        }
        Ok(reply)
    }

    /// Receives successful replies until `remaining` requests are in flight.
    #[track_caller]
    pub(super) fn drain_to(&mut self, client: &mut Client, remaining: usize) {
        while client.in_flight() > remaining {
            let reply = self.receive(client).expect("receive a reply");
            assert_eq!(reply.error, 0, "request {}", reply.xid);
        }
    }

    /// Receives the remaining replies, which must be successful.
    #[track_caller]
    pub(super) fn finish(mut self, client: &mut Client) {
        self.drain_to(client, 0);
    }
}

/// Sends `count` repetitions of `requests`, each in its own write.
pub(super) fn send_repeatedly(client: &mut Client, requests: &[Request], count: usize) {
    for (opcode, body) in requests.iter().cycle().take(requests.len() * count) {
        if *opcode == op::PING {
            client.send_ping();
        } else {
            client.send(*opcode, body);
        }
    }
}

fn returned_version(opcode: i32, reply: &Reply) -> Option<i32> {
    let trailer = match opcode {
        op::SET_DATA | op::GET_DATA | op::EXISTS | op::GET_ACL => 0,
        op::GET_CHILDREN2 | op::FILTERED_LIST => 0,
        op::MULTI_READ => MULTI_END_BYTES,
        _ => return None,
    };
    let start = reply.body.len().checked_sub(STAT_BYTES + trailer)?;
    Some(JuteReader(&reply.body[start..]).read_stat().version)
}

/// Returns a getData request without a watch.
pub(super) fn get_data(path: &str) -> Request {
    request::read(op::GET_DATA, path, false)
}

/// Returns a multiRead that gets the data of each path.
pub(super) fn multi_read(paths: &[&str]) -> Request {
    let reads = paths.iter().map(|path| get_data(path));
    (op::MULTI_READ, multi_body(reads))
}
