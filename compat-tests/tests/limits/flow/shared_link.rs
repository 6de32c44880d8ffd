//! Herds of downloads and uploads, and a slow watcher, share one link to a server that the kernel
//! limits to 512 MiB.

use std::sync::Barrier;
use std::thread;
use std::time::{Duration, Instant};

use compat_tests::faults::cgroup::MemoryCgroup;
use compat_tests::faults::router::{LinkConditions, Routing};
use compat_tests::lab::{LONG_SESSION_MS, Lab};
use compat_tests::mntr::fetch_metric;
use compat_tests::programs::expect_success;
use compat_tests::server::{Server, ServerKind};
use compat_tests::suite::{SkipReason, allow_connections, print_line};
use compat_tests::wire::{
    Client, PERSISTENT, Request, create_request_body, encode_request, op, request,
};

use super::fixture::{MEGABYTE, assert_nobody_was_evicted, call, connect, wait_for_empty_accounts};
use super::pipeline::get_data;
use super::watchers::check_slow_watcher;

const MEMORY_MIB: u64 = 512;
const OUTPUT_CEILING_MIB: usize = 128;
const SHARED_LINK: LinkConditions = LinkConditions {
    delay: Duration::from_millis(5),
    loss: 0.0,
    megabits: Some(200),
};
const READERS: usize = 150;
const UPLOADERS: usize = 1000;
const UPLOAD_BYTES: usize = 900_000;
/// A client library gives up after two thirds of the session timeout.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(LONG_SESSION_MS as u64 * 2 / 3);

const ROOT: &str = "/data";
const UPLOAD_PATH: &str = "/data/upload";

pub(super) fn shared_link_in_512_mib() -> Result<(), SkipReason> {
    run_loads(0.0)
}

pub(super) fn shared_link_in_512_mib_with_a_full_tree() -> Result<(), SkipReason> {
    run_loads(0.9)
}

/// Runs the loads with a tree that takes at least `tree_share` of its default limit.
fn run_loads(tree_share: f64) -> Result<(), SkipReason> {
    allow_connections(READERS + UPLOADERS)?;
    let cgroup = MemoryCgroup::new(MEMORY_MIB)?;
    let mut lab = Lab::create(1, Routing::HostsAndClients, 0)?;
    let deployment = lab.deploy_standalone(ServerKind::Oxkeeper, |setup| cgroup.confine(setup))?;
    let server = deployment.server();
    let downloads = fill_tree(server, tree_share);
    let open = |_| connect(server.address(), LONG_SESSION_MS);
    let mut clients = Vec::from_iter((0..READERS + UPLOADERS).map(open));
    lab.router.set_client_conditions(SHARED_LINK);
    print_line(format!("   {}", deployment.measure_conditions()));

    let (readers, uploaders) = clients.split_at_mut(READERS);
    run_herd("downloads", server, readers, &downloads);
    let upload = request::set_data(UPLOAD_PATH, &vec![1; UPLOAD_BYTES]);
    run_herd("uploads", server, uploaders, &[upload]);
    // Only a client that is still connected gets a reply.
    run_herd("closes", server, &mut clients, &[request::close_session()]);
    assert_nobody_was_evicted(server);
    check_slow_watcher(server, OUTPUT_CEILING_MIB);

    // The shell needs a round trip for each znode.
    lab.router.set_client_conditions(LinkConditions::default());
    let address = server.connect_string();
    expect_success(&["shell", "-server", &address, "deleteall", ROOT]);
    assert!(Client::connect(server.address()).get(ROOT).is_none());
    wait_for_empty_accounts(server);
    Ok(())
}

/// Creates the znodes of the herds, and fills the tree up to `share` of its limit. Returns a
/// download for each reader.
fn fill_tree(server: &Server, share: f64) -> Vec<Request> {
    let limit = fetch_metric(server, "ext_tree_memory_limit_bytes");
    assert!(
        limit < (MEMORY_MIB << 20) as f64,
        "the server ignores its cgroup"
    );
    let mut client = connect(server.address(), LONG_SESSION_MS);
    client.create(ROOT, b"", PERSISTENT);
    client.create(UPLOAD_PATH, &vec![0; UPLOAD_BYTES], PERSISTENT);
    let value = vec![0; MEGABYTE];
    let downloads =
        (0..READERS).map(|n| get_data(&client.create(&format!("{ROOT}/{n}"), &value, PERSISTENT)));
    let downloads = Vec::from_iter(downloads);
    let mut numbers = 0..;
    while fetch_metric(server, "ext_tree_memory_bytes") < share * limit {
        let creates = numbers.by_ref().take(200).map(|n: u32| {
            let path = format!("{ROOT}/filler-{n}");
            let body = create_request_body(&path, &value[..4000], PERSISTENT);
            (op::CREATE, body)
        });
        call(&mut client, &request::multi(creates));
    }
    let used = fetch_metric(server, "ext_tree_memory_bytes") / limit;
    print_line(format!("   the tree is at {:.0}%", used * 100.0));
    client.close();
    downloads
}

/// Sends one request on each client at once, and asserts that all succeed. The requests are repeated
/// if there are more clients.
fn run_herd(name: &str, server: &Server, clients: &mut [Client], requests: &[Request]) {
    let encode = |(opcode, body): &Request| encode_request(1, *opcode, body);
    let frames = Vec::from_iter(requests.iter().map(encode));
    let count = clients.len();
    let barrier = &Barrier::new(count);
    let started = Instant::now();
    let failures = thread::scope(|scope| {
        let pairs = clients.iter_mut().zip(frames.iter().cycle());
        let threads = Vec::from_iter(pairs.map(|(client, frame)| {
            scope.spawn(move || {
                barrier.wait();
                exchange(client, frame).err()
            })
        }));
        let join = |thread: thread::ScopedJoinHandle<'_, _>| thread.join().expect("join a client");
        Vec::from_iter(threads.into_iter().filter_map(join))
    });
    assert!(
        failures.is_empty(),
        "{} of {count} {name} failed, the first with: {}",
        failures.len(),
        failures[0]
    );
    print_line(format!(
        "   {count} {name} took {:.1?}; peak memory {} MiB",
        started.elapsed(),
        server.peak_rss_bytes() >> 20
    ));
}

fn exchange(client: &mut Client, frame: &[u8]) -> std::io::Result<()> {
    let connection = client.connection();
    connection
        .stream()
        .set_write_timeout(Some(CLIENT_TIMEOUT))?;
    connection.try_send(frame)?;
    match client.receive_reply_with_timeout(CLIENT_TIMEOUT)?.error {
        0 => Ok(()),
        code => Err(std::io::Error::other(format!("error code {code}"))),
    }
}
