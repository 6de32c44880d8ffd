//! A network between the members of a test ensemble that can be partitioned without privileges.
//!
//! Invariant: all traffic between two members passes through a relay dedicated to that pair. Each
//! member therefore has its own `server.N` lines, which point to its relays.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use ox_platform::PortReservation;
use tokio::io::{AsyncWriteExt, copy, copy_bidirectional, sink};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::port::reserve_port;

/// The delay after a failed `accept`. It prevents a busy loop while file descriptors are exhausted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// The servers on one side of the partition; empty if there is no partition.
type PartitionSide = BTreeSet<usize>;

pub(super) struct RelayNetwork {
    /// The quorum and election ports of each member.
    ports: Vec<(PortReservation, PortReservation)>,
    side: watch::Sender<PartitionSide>,
}

impl RelayNetwork {
    pub(super) fn new(servers: usize) -> io::Result<Self> {
        let ports = (0..servers).map(|_| Ok((reserve_port(0)?, reserve_port(0)?)));
        Ok(Self {
            ports: ports.collect::<io::Result<_>>()?,
            side: watch::Sender::default(),
        })
    }

    /// Starts the TCP relays that carry connections from member `from` to member `to`. Returns the
    /// `host:port:port` address that member `from` must use for member `to` in its configuration.
    pub(super) async fn start_relays(&self, from: usize, to: usize) -> io::Result<String> {
        let (quorum, election) = &self.ports[to - 1];
        let (mut quorum, mut election) = (quorum.address, election.address);
        if from != to {
            let relay = |target, requests_callback| TcpRelay {
                from,
                to,
                target,
                requests_callback,
                side: self.side.subscribe(),
            };
            quorum = relay(quorum, false).spawn_listener().await?;
            election = relay(election, from < to).spawn_listener().await?;
        }
        Ok(format!("{quorum}:{}", election.port()))
    }

    /// Partitions the given servers from the rest by closing all current and future connections
    /// between the two groups.
    pub(super) fn set_partition(&self, side: PartitionSide) {
        self.side.send_replace(side);
    }

    pub(super) fn can_communicate(&self, left: usize, right: usize) -> bool {
        are_on_same_side(&self.side.borrow(), left, right)
    }
}

fn are_on_same_side(side: &PartitionSide, left: usize, right: usize) -> bool {
    side.contains(&left) == side.contains(&right)
}

#[derive(Clone)]
struct TcpRelay {
    from: usize,
    to: usize,
    target: SocketAddr,
    /// Whether the connection only asks the peer to connect back. In leader election, a server with
    /// a lower ID connects to the election port of a server with a higher ID just to trigger a
    /// connection in the opposite direction (quorum.md 2.1).
    requests_callback: bool,
    side: watch::Receiver<PartitionSide>,
}

impl TcpRelay {
    /// Starts relaying in the background, and returns the listening address.
    async fn spawn_listener(self) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let mut side = self.side.clone();
        let accept = async move {
            loop {
                match listener.accept().await {
                    Ok((inbound, _)) => {
                        drop(tokio::spawn(self.clone().relay_until_partitioned(inbound)))
                    }
                    Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
                }
            }
        };
        tokio::spawn(async move {
            tokio::select! {
                () = accept => {}
                // This ends when the network is dropped.
                _ = side.wait_for(|_| false) => {}
            }
        });
        Ok(address)
    }

    async fn relay_until_partitioned(self, inbound: TcpStream) {
        let mut side = self.side.clone();
        tokio::select! {
            biased;
            _ = side.wait_for(|side| !are_on_same_side(side, self.from, self.to)) => {}
            // The members see a failure as a closed connection.
            _ = self.forward_connection(inbound) => {}
        }
    }

    async fn forward_connection(&self, mut inbound: TcpStream) -> io::Result<()> {
        let mut outbound = TcpStream::connect(self.target).await?;
        inbound.set_nodelay(true)?;
        outbound.set_nodelay(true)?;
        if self.requests_callback {
            // The member's own handshake contains its real port, so the callback would bypass the
            // relays. Given only an ID, as ZooKeeper 3.4 sent, the peer uses the address in its
            // configuration.
            outbound.write_u64(self.from as u64).await?;
            copy(&mut inbound, &mut sink()).await?;
        } else {
            copy_bidirectional(&mut inbound, &mut outbound).await?;
        }
        Ok(())
    }
}
