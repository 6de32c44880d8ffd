//! Scenarios that restore, drop, add, remove and fire watches of each kind.

use std::io;

use compat_tests::wire::{
    Client, JuteWriter, PERSISTENT, Request, add_watch_body, op, path_body, request,
};

use super::run::{READS_IN_FLIGHT, Run};

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Data,
    Exists,
    Child,
    Persistent,
    Recursive,
}

impl Kind {
    /// All kinds, in the order of their lists in a setWatches2 request.
    const ALL: [Self; 5] = [
        Self::Data,
        Self::Exists,
        Self::Child,
        Self::Persistent,
        Self::Recursive,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Data => "data",
            Self::Exists => "exists",
            Self::Child => "child",
            Self::Persistent => "persistent",
            Self::Recursive => "recursive",
        }
    }

    fn add(self, path: &str) -> Request {
        let add_watch = |mode| add_watch_body(path, mode);
        match self {
            Self::Data => request::read(op::GET_DATA, path, true),
            Self::Exists => request::read(op::EXISTS, path, true),
            Self::Child => request::read(op::GET_CHILDREN, path, true),
            Self::Persistent => (op::ADD_WATCH, add_watch(0)),
            Self::Recursive => (op::ADD_WATCH, add_watch(1)),
        }
    }

    fn remove(self, path: &str) -> Request {
        let watcher_type = match self {
            Self::Child => 1,
            Self::Data | Self::Exists => 2,
            Self::Persistent => 4,
            Self::Recursive => 5,
        };
        (op::REMOVE_WATCHES, path_body(path).write_int(watcher_type))
    }

    fn fire(self, path: &str) -> Request {
        match self {
            Self::Data | Self::Persistent => request::set_data(path, b"changed"),
            Self::Exists => request::create(path, PERSISTENT),
            Self::Child | Self::Recursive => request::create(&format!("{path}/child"), PERSISTENT),
        }
    }
}

/// The number of clients, and which paths they watch with each kind of watch.
#[derive(Clone, Copy)]
struct Shape {
    clients: usize,
    paths_per_client: usize,
    is_shared: bool,
}

impl Shape {
    fn path_count(self) -> usize {
        self.paths_per_client * if self.is_shared { 1 } else { self.clients }
    }

    fn watch_count(self) -> usize {
        self.paths_per_client * self.clients
    }

    fn paths_of(self, client: usize, paths: &[String]) -> &[String] {
        let position = if self.is_shared { 0 } else { client };
        &paths[position * self.paths_per_client..][..self.paths_per_client]
    }
}

/// A growing number of clients watch the same paths.
pub(super) fn shared_watches(run: &mut Run<'_>) -> io::Result<()> {
    let shape = Shape {
        clients: run.size,
        paths_per_client: 4,
        is_shared: true,
    };
    measure_watches(run, shape)
}

/// A growing number of clients watch paths of their own.
pub(super) fn distinct_watches(run: &mut Run<'_>) -> io::Result<()> {
    let shape = Shape {
        clients: run.size,
        paths_per_client: 4,
        is_shared: false,
    };
    measure_watches(run, shape)
}

/// One client watches a growing number of paths.
pub(super) fn watches_of_one_client(run: &mut Run<'_>) -> io::Result<()> {
    let shape = Shape {
        clients: 1,
        paths_per_client: run.size,
        is_shared: false,
    };
    measure_watches(run, shape)
}

fn measure_watches(run: &mut Run<'_>, shape: Shape) -> io::Result<()> {
    run.suspend_profiling();
    let paths = Kind::ALL.map(|kind| run.paths(kind.name(), shape.path_count()));
    for (kind, paths) in Kind::ALL.into_iter().zip(&paths) {
        if kind != Kind::Exists {
            run.create_all(paths)?;
        }
    }
    let mut clients = run.connect(shape.clients)?;
    let set_watches = |client| {
        // No znode has changed since this zxid, so no watch fires.
        let mut body = JuteWriter::new().write_long(i64::MAX);
        for paths in &paths {
            let own = shape.paths_of(client, paths).iter().map(String::as_str);
            body = body.write_strings(&Vec::from_iter(own));
        }
        (op::SET_WATCHES2, body)
    };
    run.measure("restoring all kinds", |run| {
        call_each(run, &mut clients, |client| vec![set_watches(client)], false)
    })?;
    // A persistent watch counts as a data and a child watch.
    run.assert_metric("zk_watch_count", 6 * shape.watch_count())?;
    run.measure("leaving with all kinds", |run| run.disconnect(&mut clients))?;
    run.assert_metric("zk_watch_count", 0)?;

    run.reconnect(&mut clients)?;
    for (kind, paths) in Kind::ALL.into_iter().zip(&paths) {
        measure_kind(run, &mut clients, shape, kind, paths)?;
    }
    run.disconnect(&mut clients)
}

fn measure_kind(
    run: &mut Run<'_>,
    clients: &mut [Client],
    shape: Shape,
    kind: Kind,
    paths: &[String],
) -> io::Result<()> {
    let requests = |request: fn(Kind, &str) -> Request| {
        move |client| {
            let own = shape.paths_of(client, paths).iter();
            Vec::from_iter(own.map(|path| request(kind, path)))
        }
    };
    let is_missing = kind == Kind::Exists;
    let name = kind.name();
    run.measure(&format!("adding {name} watches"), |run| {
        call_each(run, clients, requests(Kind::add), is_missing)
    })?;
    run.measure(&format!("removing {name} watches"), |run| {
        call_each(run, clients, requests(Kind::remove), false)
    })?;
    call_each(run, clients, requests(Kind::add), is_missing)?;
    // Shared watches fire one path at a time. Otherwise a client's events would take one socket
    // write or several, depending on how the server's threads are scheduled.
    let (writes, events) = if shape.is_shared {
        (1, 1)
    } else {
        (paths.len(), shape.paths_per_client)
    };
    run.measure(&format!("firing {name} watches"), |run| {
        paths.chunks(writes).try_for_each(|paths| {
            (run.client).pipeline(paths.iter().map(|path| kind.fire(path)))?;
            let mut clients = clients.iter_mut();
            clients.try_for_each(|client| client.receive_events(events))
        })
    })
}

/// Sends each client's reads, and receives the replies. All fail if their znodes are missing.
fn call_each(
    run: &Run<'_>,
    clients: &mut [Client],
    requests: impl Fn(usize) -> Vec<Request>,
    is_missing: bool,
) -> io::Result<()> {
    let receive = |client: &mut Client, count| {
        if is_missing {
            (0..count).try_for_each(|_| client.receive_rejection())
        } else {
            client.receive_replies().map(drop)
        }
    };
    if let [client] = clients {
        return requests(0).chunks(READS_IN_FLIGHT).try_for_each(|batch| {
            client.send_all(batch)?;
            receive(client, batch.len())
        });
    }
    let count = requests(0).len();
    run.send_all(clients, requests)?;
    clients
        .iter_mut()
        .try_for_each(|client| receive(client, count))
}
