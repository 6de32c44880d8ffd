//! The load of a soak test: sessions, znodes, watches and ACLs that come and go.
//!
//! Invariant: no name is used twice, and the live data stays bounded even if rounds fail.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use compat_tests::wire::{
    Client, EPHEMERAL, JuteReader, PERSISTENT, RECURSIVE_WATCH, Request, add_watch_body,
    create_body_with_acl, op, path_body, request,
};

const RESIDENT_TIMEOUT: Duration = Duration::from_secs(30);
const VISITOR_TIMEOUT: Duration = Duration::from_secs(6);
const SESSIONS_PER_ROUND: usize = 3;
const ZNODES_PER_ROUND: usize = 10;
/// The number of rounds whose znodes exist at a time.
const LIVE_ROUNDS: usize = 20;
const ROUND_PREFIX: &str = "round-";
const SESSIONS_PATH: &str = "/sessions";

pub(super) struct Churn {
    addresses: Vec<SocketAddr>,
    /// A session on each member that lasts as long as its connection.
    residents: Vec<Option<Client>>,
    pub(super) rounds: usize,
    pub(super) sessions: usize,
}

impl Churn {
    pub(super) fn new(addresses: Vec<SocketAddr>) -> io::Result<Self> {
        let mut client = Client::try_connect(addresses[0], RESIDENT_TIMEOUT)?;
        client.try_call(request::create(SESSIONS_PATH, PERSISTENT))?;
        Ok(Self {
            residents: addresses.iter().map(|_| None).collect(),
            addresses,
            rounds: 0,
            sessions: 0,
        })
    }

    /// Runs one round on the next member. It fails if a connection is lost.
    pub(super) fn run_round(&mut self) -> io::Result<()> {
        self.rounds += 1;
        let member = self.rounds % self.addresses.len();
        let mut resident = match self.residents[member].take() {
            Some(resident) => resident,
            None => Client::try_connect(self.addresses[member], RESIDENT_TIMEOUT)?,
        };
        // Each top-level znode has its own metric series.
        let root = format!("/{ROUND_PREFIX}{:010}", self.rounds);
        delete_old_rounds(&mut resident)?;
        create_and_watch(&mut resident, &root, self.rounds)?;
        for _ in 0..SESSIONS_PER_ROUND {
            self.sessions += 1;
            self.visit(member, &root)?;
        }
        // A resident would otherwise keep its events for the whole run.
        resident.events.clear();
        self.residents[member] = Some(resident);
        Ok(())
    }

    /// Runs a short session that leaves its watches and its ephemeral to the server to remove.
    fn visit(&self, member: usize, root: &str) -> io::Result<()> {
        let number = self.sessions;
        let mut client = Client::try_connect(self.addresses[member], VISITOR_TIMEOUT)?;
        client.send_all(&[
            request::create(&format!("{SESSIONS_PATH}/{number}"), EPHEMERAL),
            request::read(op::GET_DATA, SESSIONS_PATH, true),
            request::read(op::GET_CHILDREN, root, true),
            (op::ADD_WATCH, add_watch_body(root, RECURSIVE_WATCH)),
            request::read(op::EXISTS, &format!("/missing-{number}"), true),
        ])?;
        client.receive_rejection()?;
        // The session expires, moves to another member and closes, or just closes.
        match number % 4 {
            0 => return Ok(()),
            1 => {
                client.reopen(self.addresses[(member + 1) % self.addresses.len()])?;
                client.send_handshake(VISITOR_TIMEOUT)?;
                client.receive_handshake()?;
            }
            _ => {}
        }
        client.try_call(request::close_session()).map(drop)
    }
}

/// Creates znodes with distinct ACLs and varying sizes. Their watches fire when they are deleted.
fn create_and_watch(client: &mut Client, root: &str, round: usize) -> io::Result<()> {
    let paths = Vec::from_iter((0..ZNODES_PER_ROUND).map(|index| format!("{root}/{index}")));
    let create = |path: &String| -> Request {
        let user = format!("{path}:hash");
        let acl = [(31, "world", "anyone"), (31, "digest", user.as_str())];
        (
            op::CREATE,
            create_body_with_acl(path, None, &acl, PERSISTENT),
        )
    };
    let creates = [request::create(root, PERSISTENT)].into_iter();
    let mut requests = vec![request::multi(creates.chain(paths.iter().map(create)))];
    for (index, path) in paths.iter().enumerate() {
        requests.push(request::set_data(
            path,
            &vec![0; (round * 7 + index * 97) % 1000],
        ));
        requests.push(request::read(op::GET_DATA, path, true));
    }
    client.send_all(&requests)?;
    client.receive_replies().map(drop)
}

fn delete_old_rounds(client: &mut Client) -> io::Result<()> {
    // The previous round ran on another member.
    client.send_all(&[(op::SYNC, path_body("/"))])?;
    let children = client.try_call(request::read(op::GET_CHILDREN, "/", true))?;
    let mut rounds = JuteReader(&children).read_strings();
    rounds.retain(|name| name.starts_with(ROUND_PREFIX));
    rounds.sort();
    for name in &rounds[..rounds.len().saturating_sub(LIVE_ROUNDS)] {
        let children = (0..ZNODES_PER_ROUND).map(|index| format!("/{name}/{index}"));
        let paths = children.chain([format!("/{name}")]);
        client.try_call(request::multi(paths.map(|path| request::delete(&path))))?;
    }
    Ok(())
}
