//! Clients that write through every pod, ready or not, and remember what was acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use compat_tests::suite::print_line;
use compat_tests::wire::{self, Client, op};

use super::stateful_set::StatefulSet;

const REQUEST_INTERVAL: Duration = Duration::from_millis(20);

type AcknowledgedWrites = Vec<(Instant, String)>;

/// One writer thread per pod. Each thread stops when its channel sender is dropped.
#[derive(Default)]
pub(crate) struct PodWriters(BTreeMap<SocketAddr, (Sender<()>, JoinHandle<AcknowledgedWrites>)>);

impl PodWriters {
    /// Starts a writer thread for each pod that does not have one yet.
    pub(crate) fn start_for_new_pods(&mut self, set: &StatefulSet) {
        for pod in set.pods.values() {
            self.0
                .entry(pod.client_address())
                .or_insert_with_key(|&address| {
                    let (sender, receiver) = channel();
                    (
                        sender,
                        thread::spawn(move || write_until_stopped(address, &receiver)),
                    )
                });
        }
    }

    /// Asserts that every pod has all acknowledged writes.
    pub(crate) fn assert_no_writes_lost(self, set: &StatefulSet) {
        let threads: Vec<_> = self.0.into_values().map(|(_, thread)| thread).collect();
        let mut all: AcknowledgedWrites = threads
            .into_iter()
            .flat_map(|thread| thread.join().expect("the thread does not panic"))
            .collect();
        all.sort();
        for (ordinal, pod) in &set.pods {
            let mut client = pod.connect_client();
            client.sync("/");
            let found = BTreeSet::from_iter(client.get_children("/"));
            let lost = all.iter().filter(|(_, name)| !found.contains(name)).count();
            assert_eq!(lost, 0, "pod {ordinal} lacks acknowledged writes");
        }
        let pause = all.windows(2).map(|pair| pair[1].0 - pair[0].0).max();
        let pause = pause.expect("writes were acknowledged");
        print_line(format!(
            "   {} writes acknowledged, none lost; longest pause {pause:.1?}",
            all.len()
        ));
    }
}

fn write_until_stopped(address: SocketAddr, stop_signal: &Receiver<()>) -> AcknowledgedWrites {
    let (mut acknowledged, mut client, mut number) = (Vec::new(), None, 0);
    while stop_signal.recv_timeout(REQUEST_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        number += 1;
        let name = format!("{}-{number}", address.ip());
        client = create_znode(address, client, &name).ok();
        if client.is_some() {
            acknowledged.push((Instant::now(), name));
        }
    }
    acknowledged
}

/// Creates a znode using `client`, and returns the client for reuse. If `client` is `None`, opens a
/// new session instead of resuming one, because even a server with stale data accepts a new
/// session.
fn create_znode(address: SocketAddr, client: Option<Client>, name: &str) -> io::Result<Client> {
    let mut client = client.map_or_else(|| Client::open_session(address, 30_000), Ok)?;
    client.send(
        op::CREATE,
        &wire::create_request_body(&format!("/{name}"), b"", 0),
    );
    match client.receive_reply()?.error {
        0 => Ok(client),
        code => Err(io::Error::other(code.to_string())),
    }
}
