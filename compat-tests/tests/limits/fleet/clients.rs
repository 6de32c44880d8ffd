//! Connects a fleet of clients to one member, from a single thread.

use std::io;
use std::net::SocketAddr;
use std::time::Instant;

use compat_tests::wire::{
    Client, EPHEMERAL, JuteWriter, PERSISTENT, op, request, set_watches_request_body,
};

use super::SESSION_TIMEOUT;

pub(super) const EPHEMERALS_PER_CLIENT: usize = 100;
pub(super) const WATCHES_PER_CLIENT: usize = 300;
/// The number of clients that connect at once. Apache's listen backlog is 50.
const WAVE: usize = 40;

/// Connects `count` clients. Each has an ephemeral under each of the same parents, and watches the
/// same znodes. All have just renewed their sessions, so they expire together.
pub(super) fn connect_fleet(address: SocketAddr, count: usize) -> io::Result<Vec<Client>> {
    let paths = |name, count| Vec::from_iter((0..count).map(|number| format!("/{name}-{number}")));
    let parents = paths("service", EPHEMERALS_PER_CLIENT);
    let watched = paths("setting", WATCHES_PER_CLIENT);
    let mut creator = Client::try_connect(address, SESSION_TIMEOUT)?;
    let znodes = parents.iter().chain(&watched);
    creator.try_call(request::multi(
        znodes.map(|it| request::create(it, PERSISTENT)),
    ))?;
    creator.try_call(request::close_session())?;
    // No znode has changed since this zxid, so no watch fires.
    let watched = Vec::from_iter(watched.iter().map(String::as_str));
    let set_watches = set_watches_request_body(i64::MAX, &watched);

    let mut fleet = Vec::new();
    let mut pinged = Instant::now();
    while fleet.len() < count {
        let wave = (fleet.len()..count).take(WAVE);
        let wave = wave.map(|_| Client::open(address));
        let mut wave = wave.collect::<io::Result<Vec<_>>>()?;
        for client in &mut wave {
            client.send_handshake(SESSION_TIMEOUT)?;
        }
        for (number, client) in (fleet.len()..).zip(&mut wave) {
            client.receive_handshake()?;
            let create = |parent| request::create(&format!("{parent}/{number}"), EPHEMERAL);
            let creates = request::multi(parents.iter().map(create));
            client.send_all(&[(op::SET_WATCHES, set_watches.clone()), creates])?;
        }
        receive_all(&mut wave)?;
        fleet.append(&mut wave);
        if fleet.len() == count || pinged.elapsed() > SESSION_TIMEOUT / 3 {
            pinged = Instant::now();
            for client in &mut fleet {
                client.send_all(&[(op::PING, JuteWriter::new())])?;
            }
            receive_all(&mut fleet)?;
        }
    }
    Ok(fleet)
}

fn receive_all(clients: &mut [Client]) -> io::Result<()> {
    let mut replies = clients.iter_mut().map(Client::receive_replies);
    replies.try_for_each(|reply| reply.map(drop))
}
