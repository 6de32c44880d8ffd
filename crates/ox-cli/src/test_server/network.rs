//! The network between the members of a test's ensemble, which can be cut without privileges.
//!
//! Invariant: every byte between two members goes through a relay that knows both. So each member has
//! `server.N` lines of its own, in which the others stand with the ports of its relays to them.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncWriteExt, copy, copy_bidirectional, sink};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::port::Port;

/// After a failed `accept`, which would fail again at once while file descriptors are lacking.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The servers on one side of the partition; none if there is no partition.
type Side = BTreeSet<usize>;

pub(super) struct Network {
    /// Where each member listens for learners and for votes.
    ports: Vec<(Port, Port)>,
    side: watch::Sender<Side>,
}

impl Network {
    pub(super) fn new(servers: usize) -> io::Result<Self> {
        let ports = (0..servers).map(|_| Ok((Port::reserve(0)?, Port::reserve(0)?)));
        Ok(Self {
            ports: ports.collect::<io::Result<_>>()?,
            side: watch::Sender::default(),
        })
    }

    /// Opens the way from one member to another. Returns `host:port:port` for the line of `to` in the
    /// configuration of `from`.
    pub(super) async fn open(&self, from: usize, to: usize) -> io::Result<String> {
        let (quorum, election) = &self.ports[to - 1];
        let (mut quorum, mut election) = (quorum.address, election.address);
        if from != to {
            let relay = |target, asks_for_call| Relay {
                from,
                to,
                target,
                asks_for_call,
                side: self.side.subscribe(),
            };
            quorum = relay(quorum, false).listen().await?;
            election = relay(election, from < to).listen().await?;
        }
        Ok(format!("{quorum}:{}", election.port()))
    }

    /// Closes the connections between these servers and the others, and all that come later.
    pub(super) fn partition(&self, side: Side) {
        self.side.send_replace(side);
    }

    pub(super) fn connects(&self, one: usize, other: usize) -> bool {
        together(&self.side.borrow(), one, other)
    }
}

fn together(side: &Side, one: usize, other: usize) -> bool {
    side.contains(&one) == side.contains(&other)
}

#[derive(Clone)]
struct Relay {
    from: usize,
    to: usize,
    target: SocketAddr,
    /// A smaller id dials the election port of a larger one only to be dialed back (quorum.md 2.1).
    asks_for_call: bool,
    side: watch::Receiver<Side>,
}

impl Relay {
    /// Relays for as long as the process runs.
    async fn listen(self) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        tokio::spawn(async move {
            loop {
                match listener.accept().await {
                    Ok((near, _)) => drop(tokio::spawn(self.clone().until_cut(near))),
                    Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
                }
            }
        });
        Ok(address)
    }

    async fn until_cut(self, near: TcpStream) {
        let mut side = self.side.clone();
        tokio::select! {
            biased;
            _ = side.wait_for(|side| !together(side, self.from, self.to)) => {}
            // The members see a failure as a closed connection.
            _ = self.carry(near) => {}
        }
    }

    async fn carry(&self, mut near: TcpStream) -> io::Result<()> {
        let mut far = TcpStream::connect(self.target).await?;
        near.set_nodelay(true)?;
        far.set_nodelay(true)?;
        if self.asks_for_call {
            // The member's own message names its real port, and the call would go around the relays.
            // After an id alone, as ZooKeeper 3.4 sent it, the other looks into its configuration.
            far.write_u64(self.from as u64).await?;
            copy(&mut near, &mut sink()).await?;
        } else {
            copy_bidirectional(&mut near, &mut far).await?;
        }
        Ok(())
    }
}
