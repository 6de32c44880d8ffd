//! At the ceiling, the client that causes the pressure is disconnected.

use ox_proto::time::MonotonicMs;
use ox_replica::EvictionReason::{self, SlowWatcher, StalledReader};
use ox_replica::{ConnectionDriver as _, Eviction, Evictor, Holding, OutputHolders};

use super::*;
use crate::test_driver::memory_with;

struct Clients<const N: usize> {
    memory: Arc<ClientMemory>,
    all: [Client; N],
    evictor: Evictor,
    now: MonotonicMs,
}

impl<const N: usize> Clients<N> {
    fn with_ceiling(bytes: usize) -> Self {
        let memory = memory_with(bytes, MB);
        Self {
            all: [(); N].map(|()| Client::new(&memory)),
            memory,
            evictor: Evictor::default(),
            now: MonotonicMs(0),
        }
    }

    /// Lets `seconds` pass, in which the clients that `progress` read a little.
    fn run(&mut self, seconds: usize, progress: [bool; N]) -> [Option<EvictionReason>; N] {
        let database = TestServer::new().database;
        for _ in 0..seconds {
            for (client, progresses) in self.all.iter_mut().zip(progress) {
                if !client.driver.is_closing {
                    client.driver.socket_room = usize::from(progresses);
                    let wait = client.send(&database, &[]);
                    client.pass_time(wait, 1000);
                }
            }
            self.now += 1000;
            let mut evictor = std::mem::take(&mut self.evictor);
            evictor.poll(&Arc::clone(&self.memory), self.now, self);
            self.evictor = evictor;
        }
        self.all
            .each_ref()
            .map(|client| client.driver.eviction.map(|it| it.reason))
    }
}

impl<const N: usize> OutputHolders for Clients<N> {
    type Connection = usize;

    fn holdings(&mut self) -> Vec<(usize, Holding)> {
        let holding = |index: usize| Some((index, self.all[index].driver.outbox.holding()?));
        (0..N).filter_map(holding).collect()
    }

    fn evict(&mut self, index: usize, eviction: Eviction) {
        self.all[index].driver.evict(eviction);
    }
}

#[test]
fn nobody_is_evicted_below_the_ceiling() {
    let mut clients = Clients::<2>::with_ceiling(10 * MB);
    clients.all[0].driver.queue_response(MB);
    queue_events(&clients.memory, [&mut clients.all[1]], 8 * MB);
    assert_eq!(clients.run(60, [false; 2]), [None; 2]);
}

#[test]
fn largest_stalled_reader_is_evicted_after_five_seconds() {
    let mut clients = Clients::<3>::with_ceiling(10 * MB);
    for (client, megabytes) in clients.all.iter_mut().zip([1, 4, 6]) {
        client.driver.queue_response(megabytes * MB);
    }
    let progress = [false, false, true];
    assert_eq!(clients.run(5, progress), [None; 3]);
    assert_eq!(clients.run(1, progress), [None, Some(StalledReader), None]);
    assert_eq!(clients.run(60, progress), [None, Some(StalledReader), None]);
}

#[test]
fn progressing_clients_stay_while_responses_hold_most_of_the_account() {
    let mut clients = Clients::<2>::with_ceiling(10 * MB);
    clients.all[0].driver.queue_response(50 * MB);
    queue_events(&clients.memory, [&mut clients.all[1]], 2 * MB);
    assert_eq!(clients.run(60, [true; 2]), [None; 2]);
}

#[test]
fn only_the_watcher_with_the_oldest_backlog_is_evicted() {
    let mut clients = Clients::<3>::with_ceiling(10 * MB);
    queue_events(&clients.memory, [&mut clients.all[1]], 3 * MB);
    queue_events(&clients.memory, &mut clients.all, 4 * MB);
    queue_events(&clients.memory, [&mut clients.all[0]], 4 * MB);
    assert_eq!(clients.run(5, [true; 3]), [None; 3]);
    assert_eq!(clients.run(60, [true; 3]), [None, Some(SlowWatcher), None]);
}

#[test]
fn old_event_behind_a_download_does_not_make_a_laggard() {
    let mut clients = Clients::<2>::with_ceiling(10 * MB);
    clients.all[0].driver.queue_response(2 * MB);
    queue_events(&clients.memory, [&mut clients.all[0]], 100);
    queue_events(&clients.memory, [&mut clients.all[1]], 9 * MB);
    assert_eq!(clients.run(60, [true; 2]), [None, Some(SlowWatcher)]);
}

#[test]
fn events_a_quarter_above_the_ceiling_evict_at_once() {
    let mut clients = Clients::<3>::with_ceiling(10 * MB);
    let memory = Arc::clone(&clients.memory);
    clients.all[0].driver.queue_response(MB);
    queue_events(&memory, [&mut clients.all[1]], 11 * MB);
    assert!(!memory.has_event_overflow());
    queue_events(&memory, &mut clients.all[1..], MB);
    Evictor::relieve_overflow(&memory, &mut clients);
    assert_eq!(clients.run(0, [true; 3]), [None, Some(SlowWatcher), None]);
    assert_eq!(memory.usage().output / MB, 2);
}
