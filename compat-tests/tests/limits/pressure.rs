//! Tests memory usage under abusive clients. It may grow by at most 64 MiB, or more with hundreds
//! of clients, and must shrink back afterwards. Meanwhile a well-behaved client must be served.
//!
//! The limits on client buffers scale with the available memory, so Oxkeeper is shown 512 MiB.
//! Memory is not checked for Apache ZooKeeper, because a JVM's size does not reflect its load.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use compat_tests::ensemble::wait_for;
use compat_tests::faults::mock_cgroup::MockCgroup;
use compat_tests::faults::seeded_rng;
use compat_tests::mntr::fetch_metric;
use compat_tests::server::{Server, ServerKind, ServerSetup, budget_binary};
use compat_tests::suite::{self, SkipReason, TestCase, count_from_env, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{
    Client, Connection, JuteWriter, ReceiveResult, SEQUENTIAL, WAIT_TIMEOUT, add_watch_body,
    connect_from, create_request_body, encode_request, multi_body, new_session_request, op,
    read_body, request, set_data_body,
};
use rand::{Rng, RngExt};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The available memory of the server.
const AVAILABLE_MEMORY_MIB: u64 = 512;
/// The maximum allowed growth of the server's memory usage during a test.
const MAX_MEMORY_GROWTH_BYTES: u64 = 64 << 20;
/// The maximum allowed growth of the server's memory usage in tests with hundreds of clients. It
/// covers the data queued for all clients, one batch of responses from the request processor, and
/// memory that the allocator has not yet released. Without backpressure, the growth would exceed
/// 340 MiB.
const MAX_MEMORY_GROWTH_WITH_MANY_CLIENTS_BYTES: u64 = 256 << 20;
/// The memory growth that may remain after the load ends, because the allocator does not return all
/// freed memory to the operating system.
const MAX_RESIDUAL_MEMORY_GROWTH_BYTES: u64 = 16 << 20;
/// The maximum time that a well-behaved client may wait for a response while the server is under
/// load.
const WELL_BEHAVED_CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of consecutive responses to the well-behaved client after which the server is
/// considered idle. The server must make no progress for other clients during that time.
const IDLE_THRESHOLD_RESPONSE_COUNT: u64 = 50;
/// The command-line argument that makes this test binary run as a client that opens connections and
/// never completes their handshakes.
const HALF_OPEN_CLIENT_ARG: &str = "half-open-client";

/// Runs the client of [`ten_thousand_half_open_handshakes`] and exits, if this process was
/// started for that.
pub(crate) fn take_over_if_requested() {
    let arguments: Vec<String> = std::env::args().collect();
    if let [_, word, address, count] = &arguments[..]
        && word == HALF_OPEN_CLIENT_ARG
    {
        open_half_open_connections(
            address.parse().expect("parse the value"),
            count.parse().expect("parse the value"),
        );
        std::process::exit(0);
    }
}

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        a_client_that_never_reads_its_replies,
        a_client_that_never_reads_its_events,
        hundreds_of_clients_that_never_read,
        hundreds_of_clients_that_write_and_never_read,
        hundreds_of_clients_that_read_different_znodes,
        hundreds_of_versions_with_two_stalled_clients_each,
        stalled_herd_is_not_disconnected,
        hundreds_of_partial_requests,
        large_write_among_partial_requests,
        a_burst_of_events_for_clients_that_read,
        clients_that_send_a_byte_at_a_time,
        clients_that_announce_the_longest_frame_and_stop,
        ten_thousand_half_open_handshakes,
        random_bytes,
        requests_with_flipped_bits,
        writes_whose_replies_are_never_read,
    ]
}

/// A server under load, together with a well-behaved client that checks its responsiveness.
struct StressedServer {
    server: Server,
    memory: MemorySampler,
    bystander: WellBehavedClient,
    /// The allowed growth of the server's memory, in bytes.
    growth: u64,
    _cgroup: Option<MockCgroup>,
    _home: tempfile::TempDir,
}

impl StressedServer {
    fn start(configure: impl Fn(ServerSetup) -> ServerSetup) -> Result<Self, SkipReason> {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let mut setup = ServerSetup::new(ServerKind::under_test(), home.path());
        let mut cgroup = None;
        if should_check_memory_usage() {
            setup = setup.with_binary(&budget_binary()?);
            let cgroup = cgroup.insert(MockCgroup::new(AVAILABLE_MEMORY_MIB)?);
            setup = cgroup.confine(setup);
        }
        let server = configure(setup).start()?;
        if cgroup.is_some() {
            let tree_limit = fetch_metric(&server, "ext_tree_memory_limit_bytes");
            assert!(
                tree_limit < (AVAILABLE_MEMORY_MIB << 20) as f64,
                "the server ignores the mock cgroup"
            );
        }
        // Memory that every run allocates once is not counted.
        let mut client = Client::connect(server.address());
        client.create("/big", &[b'x'; 1_000_000], 0);
        for _ in 0..20 {
            client.get("/big");
        }
        client.close();
        let bystander = WellBehavedClient::start(server.address());
        let memory = MemorySampler::start_sampling(&server);
        Ok(Self {
            server,
            memory,
            bystander,
            growth: MAX_MEMORY_GROWTH_BYTES,
            _cgroup: cgroup,
            _home: home,
        })
    }

    /// Waits until the server stops making progress for the misbehaving clients. Their socket
    /// queues and the server's peak memory usage must stay unchanged while the server keeps
    /// responding to the well-behaved client.
    ///
    /// The wait is measured in responses rather than time, so that a server starved of CPU does not
    /// appear idle.
    #[track_caller]
    fn wait_until_idle(&self) {
        let mut peak_mib = 0;
        let mut observe = || {
            if should_check_memory_usage() {
                peak_mib = peak_mib.max(self.server.anonymous_rss_bytes() >> 20);
            }
            let port = self.server.address().port();
            (socket_queues(port, self.bystander.port), peak_mib)
        };
        let mut before = observe();
        wait_for("the server to settle", || {
            self.bystander
                .wait_for_responses(IDLE_THRESHOLD_RESPONSE_COUNT);
            let now = observe();
            (std::mem::replace(&mut before, now) == before).then_some(())
        });
    }

    /// Asserts, after the misbehaving clients have disconnected, that the server is still running,
    /// has released its memory, and has served the well-behaved client.
    #[track_caller]
    fn assert_recovered(mut self, description: &str) {
        self.bystander.wait_for_responses(1);
        let served = self.bystander.stop_and_collect_stats();
        let peak = self.memory.stop_sampling();
        assert!(
            self.server.is_running(),
            "{description}: the server has exited:\n{}",
            self.server.read_log()
        );
        let base = self.memory.base;
        let mut left = u64::MAX;
        let deadline = Instant::now() + Duration::from_secs(30);
        while left > MAX_RESIDUAL_MEMORY_GROWTH_BYTES
            && Instant::now() < deadline
            && should_check_memory_usage()
        {
            left = self.server.anonymous_rss_bytes().saturating_sub(base);
            std::thread::sleep(Duration::from_millis(20));
        }
        let mib = |bytes: u64| format!("{} MiB", bytes.div_ceil(1 << 20));
        print_line(format!(
            "   memory {} + {}, afterwards + {}; bystander: {} responses, the slowest after {:?}",
            mib(base),
            mib(peak.saturating_sub(base)),
            mib(left),
            served.replies,
            served.slowest
        ));
        suite::check_latency("a response", served.slowest, WELL_BEHAVED_CLIENT_TIMEOUT);
        if ServerKind::under_test() == ServerKind::Oxkeeper {
            assert!(
                peak.saturating_sub(base) <= self.growth,
                "{description}: memory grew too much"
            );
            assert!(
                left <= MAX_RESIDUAL_MEMORY_GROWTH_BYTES,
                "{description}: memory was not released"
            );
        }
    }
}

/// Returns the addresses and queue lengths of both ends of each established connection to `port`.
/// The connection from client port `excluded_client_port` is excluded.
fn socket_queues(port: u16, excluded_client_port: u16) -> BTreeSet<String> {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(std::fs::read_to_string);
    let lines = tables.iter().flatten().flat_map(|table| table.lines());
    let queues = lines.filter_map(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        let [_, local, remote, "01", queues, ..] = columns[..] else {
            return None;
        };
        let has = |port: u16| {
            let suffix = format!(":{port:04X}");
            local.ends_with(&suffix) || remote.ends_with(&suffix)
        };
        (has(port) && !has(excluded_client_port)).then(|| format!("{local} {remote} {queues}"))
    });
    queues.collect()
}

/// Returns whether this test run checks the server's memory usage.
fn should_check_memory_usage() -> bool {
    ServerKind::under_test() == ServerKind::Oxkeeper
}

/// Samples the server's memory usage on a background thread to find its peak.
struct MemorySampler {
    base: u64,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<u64>>,
}

impl MemorySampler {
    fn start_sampling(server: &Server) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let pid = server.pid();
        let base = server.anonymous_rss_bytes();
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let mut peak = 0;
            while !stopped.load(Ordering::Relaxed) {
                let bytes = ox_launch::memory_status_bytes(pid, "RssAnon");
                peak = peak.max(bytes.expect("the server is running"));
                std::thread::sleep(Duration::from_millis(5));
            }
            peak
        });
        Self {
            base,
            stop,
            thread: Some(thread),
        }
    }

    fn stop_sampling(&mut self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        let thread = self.thread.take().expect("finished once");
        thread.join().expect("the thread does not panic")
    }
}

/// A well-behaved client that continuously sends small reads and writes.
struct WellBehavedClient {
    /// The local port of the client's connection.
    port: u16,
    responses: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<WellBehavedClientStats>>,
}

#[derive(Default)]
struct WellBehavedClientStats {
    replies: u64,
    slowest: Duration,
}

impl WellBehavedClient {
    fn start(address: SocketAddr) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let mut client = Client::connect(address);
        client.create("/bystander", b"", 0);
        let local = client.connection().stream().local_addr();
        let port = local.expect("it is connected").port();
        let responses = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&responses);
        let thread = std::thread::spawn(move || {
            let mut served = WellBehavedClientStats::default();
            while !stopped.load(Ordering::Relaxed) {
                let started = Instant::now();
                if served.replies % 4 == 0 {
                    client.set_data("/bystander", b"x");
                } else {
                    client.get("/bystander");
                }
                served.replies += 1;
                counted.store(served.replies, Ordering::Relaxed);
                served.slowest = served.slowest.max(started.elapsed());
                std::thread::sleep(Duration::from_millis(10));
            }
            served
        });
        Self {
            port,
            responses,
            stop,
            thread: Some(thread),
        }
    }

    #[track_caller]
    fn wait_for_responses(&self, count: u64) {
        let target = self.responses.load(Ordering::Relaxed) + count;
        wait_for("responses to the bystander", || {
            (target <= self.responses.load(Ordering::Relaxed)).then_some(())
        });
    }

    #[track_caller]
    fn stop_and_collect_stats(&mut self) -> WellBehavedClientStats {
        self.stop.store(true, Ordering::Relaxed);
        let thread = self.thread.take().expect("finished once");
        thread.join().expect("the thread does not panic")
    }
}

/// Memory usage stays bounded when clients request 1 MB responses as fast as the server allows and
/// never read them.
fn a_client_that_never_reads_its_replies() -> Result<(), SkipReason> {
    let stressed = StressedServer::start(|setup| setup)?;
    let requests: Vec<u8> = (0..100)
        .flat_map(|xid| encode_request(xid, op::GET_DATA, &read_body("/big", false)))
        .collect();
    let mut clients: Vec<Client> = (0..8)
        .map(|_| Client::connect(stressed.server.address()))
        .collect();
    for client in &mut clients {
        let stream = client.connection().stream();
        stream
            .set_write_timeout(Some(Duration::from_millis(200)))
            .expect("set the socket timeout");
        for _ in 0..30 {
            if client.connection().try_send(&requests).is_err() {
                break; // Full, or closed: both are fine.
            }
        }
    }
    stressed.wait_until_idle();
    drop(clients);
    stressed.assert_recovered("unread replies");
    Ok(())
}

/// Memory usage stays bounded when clients watch all znodes and never read their events while
/// another client writes.
fn a_client_that_never_reads_its_events() -> Result<(), SkipReason> {
    let stressed = StressedServer::start(|setup| setup)?;
    let mut watchers: Vec<Client> = (0..4)
        .map(|_| {
            let mut client = Client::connect(stressed.server.address());
            client.call_expecting_success(op::ADD_WATCH, &add_watch_body("/", 1));
            client
        })
        .collect();
    let mut writer = Client::connect(stressed.server.address());
    let path = format!("/{}", "long".repeat(250));
    writer.create(&path, b"", 0);
    let set = set_data_body(&path, b"x", -1);
    let writes = count_from_env("OX_UNREAD_EVENTS", 30_000);
    for sent in 0..writes {
        writer.send(op::SET_DATA, &set);
        if sent >= 100 {
            writer.receive_reply().expect("receive a reply");
        }
    }
    for _ in 0..100 {
        writer.receive_reply().expect("receive a reply");
    }
    writer.close();
    // Clients that are still connected receive complete events.
    let reads = watchers.iter_mut().map(|client| {
        let mut events = 0;
        while let ReceiveResult::Frame(_) = client
            .connection()
            .receive_frame(Duration::from_millis(300))
        {
            events += 1;
        }
        events
    });
    let events: Vec<u64> = reads.collect();
    print_line(format!("   events still queued: {events:?} of {writes}"));
    drop(watchers);
    stressed.assert_recovered("unread events");
    Ok(())
}

/// The combined memory usage of many clients that never read is bounded, and a client that does
/// read still receives large responses.
fn hundreds_of_clients_that_never_read() -> Result<(), SkipReason> {
    run_many_clients("hundreds that do not read", &reads_that_fill_the_socket())
}

/// Checks that memory usage stays bounded as in `hundreds_of_clients_that_never_read`, but with the reads
/// queued behind writes, so that they go through the request processor.
fn hundreds_of_clients_that_write_and_never_read() -> Result<(), SkipReason> {
    let get = read_body("/big", false);
    let set = set_data_body("/", b"x", -1);
    let requests = (0..20).flat_map(|xid| {
        let write = encode_request(2 * xid, op::SET_DATA, &set);
        [write, encode_request(2 * xid + 1, op::GET_DATA, &get)].concat()
    });
    run_many_clients(
        "hundreds that write and do not read",
        &requests.collect::<Vec<_>>(),
    )
}

/// A connection keeps no buffer for the responses that it has sent, whatever their size.
fn hundreds_of_clients_that_read_different_znodes() -> Result<(), SkipReason> {
    const CLIENTS: usize = 600;
    let mut stressed = StressedServer::start(|setup| {
        (setup.with_config("maxClientCnxns", "0")).with_config("forceSync", "no")
    })?;
    let mut clients: Vec<_> = (0..CLIENTS)
        .map(|_| Client::connect(stressed.server.address()))
        .collect();
    let reads = || [200_000, 60_000].map(|size| (0..CLIENTS).map(move |n| (n, size)));
    for (n, size) in reads().into_iter().flatten() {
        clients[0].create(&format!("/{n}-{size}"), &vec![b'x'; size], 0);
    }
    stressed.wait_until_idle();
    stressed.memory.stop_sampling();
    stressed.memory = MemorySampler::start_sampling(&stressed.server);
    for (n, size) in reads().into_iter().flatten() {
        let (data, _) = clients[n].get(&format!("/{n}-{size}")).expect("a znode");
        assert_eq!(data.map(|data| data.len()), Some(size));
    }
    // The clients are still connected.
    stressed.assert_recovered("different znodes");
    Ok(())
}

/// Returns more reads of `/big` than a socket has room to answer.
fn reads_that_fill_the_socket() -> Vec<u8> {
    let get = read_body("/big", false);
    let reads = (0..20).flat_map(|xid| encode_request(xid, op::GET_DATA, &get));
    reads.collect()
}

/// A shared copy is freed only when all of its stalled holders have been disconnected.
fn hundreds_of_versions_with_two_stalled_clients_each() -> Result<(), SkipReason> {
    let mut stressed = StressedServer::start(|setup| {
        (setup.with_config("maxClientCnxns", "0")).with_config("forceSync", "no")
    })?;
    stressed.growth = MAX_MEMORY_GROWTH_WITH_MANY_CLIENTS_BYTES;
    let (mut client, mut stalled) = (Client::connect(stressed.server.address()), Vec::new());
    for version in (0..=u8::MAX).chain(0..50) {
        let data = vec![version; 1_000_000];
        client.set_data("/big", &data);
        stalled.push(connect_stalled_clients(
            &stressed,
            2,
            &reads_that_fill_the_socket(),
        ));
        assert!(client.get("/big").expect("a znode").0 == Some(data));
    }
    if should_check_memory_usage() {
        stressed.server.wait_for_log("(output_limit)");
    }
    drop(stalled);
    stressed.assert_recovered("stalled holders of many versions");
    Ok(())
}

/// Clients that pause while they read the same large znode need little memory, and lose nothing.
fn stalled_herd_is_not_disconnected() -> Result<(), SkipReason> {
    let stressed = StressedServer::start(|setup| setup.with_config("maxClientCnxns", "0"))?;
    let mut clients = connect_stalled_clients(&stressed, 150, &reads_that_fill_the_socket());
    stressed.wait_until_idle();
    // Reading all responses would let the last sessions expire.
    for client in clients.iter_mut().step_by(149) {
        for _ in 0..20 {
            let reply = client.receive_reply().expect("receive a reply");
            assert_eq!(reply.body.len(), 4 + 1_000_000 + 68);
        }
    }
    assert!(!stressed.server.read_log().contains("(output_limit)"));
    stressed.assert_recovered("a stalled herd");
    Ok(())
}

/// Memory stays bounded when hundreds of clients start large requests and never complete them.
fn hundreds_of_partial_requests() -> Result<(), SkipReason> {
    run_many_clients("hundreds of partial requests", &partial_request())
}

fn partial_request() -> Vec<u8> {
    JuteWriter::new()
        .write_int(1_000_000)
        .write_raw(&[0; 900_000])
        .0
}

/// A large write succeeds even when incomplete requests exhaust the memory budget for large
/// requests, because the stalled clients are eventually disconnected.
fn large_write_among_partial_requests() -> Result<(), SkipReason> {
    let mut stressed = StressedServer::start(|setup| setup.with_config("maxClientCnxns", "0"))?;
    stressed.growth = MAX_MEMORY_GROWTH_WITH_MANY_CLIENTS_BYTES;
    let clients = connect_stalled_clients(&stressed, 100, &partial_request());
    let mut writer = Client::connect(stressed.server.address());
    let started = Instant::now();
    writer.create("/long", &[b'x'; 900_000], 0);
    print_line(format!("   a long write took {:?}", started.elapsed()));
    drop(clients);
    stressed.assert_recovered("a long write among partial requests");
    Ok(())
}

/// Connects hundreds of clients that send `bytes` and never read, while another client reads large
/// responses.
fn run_many_clients(description: &str, bytes: &[u8]) -> Result<(), SkipReason> {
    let mut stressed = StressedServer::start(|setup| setup.with_config("maxClientCnxns", "0"))?;
    stressed.growth = MAX_MEMORY_GROWTH_WITH_MANY_CLIENTS_BYTES;
    let clients = connect_stalled_clients(&stressed, 400, bytes);
    let mut reader = Client::connect(stressed.server.address());
    let get = read_body("/big", false);
    let started = Instant::now();
    for _ in 0..3 {
        reader.send(op::GET_DATA, &get);
        let reply = reader.receive_reply_with_timeout(WELL_BEHAVED_CLIENT_TIMEOUT);
        let reply = reply.expect("a client that reads is served");
        assert_eq!(reply.body.len(), 4 + 1_000_000 + 68);
    }
    print_line(format!(
        "   three large responses took {:?}",
        started.elapsed()
    ));
    drop(clients);
    stressed.assert_recovered(description);
    Ok(())
}

/// Connects `count` clients that send `bytes` and then neither read nor write.
fn connect_stalled_clients(server: &StressedServer, count: usize, bytes: &[u8]) -> Vec<Client> {
    let connect = |_| {
        let mut client = Client::connect(server.server.address());
        let stream = client.connection().stream();
        stream
            .set_write_timeout(Some(Duration::from_millis(20)))
            .expect("set the socket timeout");
        // The server may take only some of it.
        let _ = client.connection().try_send(bytes);
        client
    };
    (0..count).map(connect).collect()
}

/// Triggers a burst of watch events by closing a session that owns many ephemeral znodes, each
/// watched by several clients.
fn a_burst_of_events_for_clients_that_read() -> Result<(), SkipReason> {
    const ZNODE_COUNT: usize = 20_000;
    let mut stressed = StressedServer::start(|setup| setup)?;
    // As many znodes and four times as many watches need memory too, besides the events.
    stressed.growth = 2 * MAX_MEMORY_GROWTH_BYTES;
    let address = stressed.server.address();
    let name = "n".repeat(300);
    let path = |n: usize| format!("/big/{name}{n:06}");
    let pipeline = |client: &mut Client, opcode, body: &dyn Fn(usize) -> JuteWriter| {
        for first in (0..ZNODE_COUNT).step_by(500) {
            for n in first..first + 500 {
                client.send(opcode, &body(n));
            }
            for _ in first..first + 500 {
                assert_eq!(client.receive_reply().expect("receive a reply").error, 0);
            }
        }
    };
    let mut owner = Client::connect(address);
    pipeline(&mut owner, op::CREATE, &|n| {
        create_request_body(&path(n), b"", 1)
    });
    let watchers: Vec<_> = (0..4)
        .map(|_| {
            let mut watcher = Client::connect(address);
            pipeline(&mut watcher, op::EXISTS, &|n| read_body(&path(n), true));
            std::thread::spawn(move || {
                let paths = (0..ZNODE_COUNT).map(|_| watcher.receive_event().path);
                let mut paths: Vec<_> = paths.collect();
                paths.sort();
                paths
            })
        })
        .collect();
    owner.close();
    for watcher in watchers {
        let paths = watcher.join().expect("the thread does not panic");
        assert!(paths.into_iter().eq((0..ZNODE_COUNT).map(path)));
    }
    stressed.assert_recovered("a burst of events");
    Ok(())
}

/// Checks that the server serves many connections that send their handshakes and requests one byte
/// at a time, at 50 bytes per second.
fn clients_that_send_a_byte_at_a_time() -> Result<(), SkipReason> {
    let stressed = StressedServer::start(|setup| setup)?;
    let mut bytes = new_session_request(30_000);
    bytes.extend(encode_request(1, op::EXISTS, &read_body("/", false)));
    bytes.extend(encode_request(2, op::PING, &JuteWriter::new()));
    let mut connections: Vec<Connection> = (0..200)
        .map(|_| Connection::open(stressed.server.address()).expect("connect to the server"))
        .collect();
    for byte in bytes {
        for connection in &mut connections {
            connection.send(&[byte]);
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    for connection in &mut connections {
        for length in [37, 16 + 68, 16] {
            let ReceiveResult::Frame(frame) = connection.receive_frame(WAIT_TIMEOUT) else {
                panic!("a slow client is not served");
            };
            assert_eq!(frame.len(), length);
        }
    }
    drop(connections);
    stressed.assert_recovered("slow clients");
    Ok(())
}

/// Checks that memory usage stays bounded when 300 clients each send the length prefix of a frame
/// of nearly a megabyte, followed by only the start of that frame.
fn clients_that_announce_the_longest_frame_and_stop() -> Result<(), SkipReason> {
    let stressed = StressedServer::start(|setup| setup)?;
    let mut clients: Vec<Client> = (0..300)
        .map(|_| Client::connect(stressed.server.address()))
        .collect();
    let mut first: Vec<Connection> = (0..300)
        .map(|_| Connection::open(stressed.server.address()).expect("connect to the server"))
        .collect();
    let beginning = JuteWriter::new().write_int(0xf_ffff).write_raw(&[0; 100]).0;
    for client in &mut clients {
        client.connection().send(&beginning);
    }
    for connection in &mut first {
        connection.send(&beginning);
    }
    stressed.wait_until_idle();
    for client in &mut clients {
        client.connection().send(&[0; 1000]);
    }
    stressed.wait_until_idle();
    drop((clients, first));
    stressed.assert_recovered("announced frames");
    Ok(())
}

/// Memory usage stays bounded when clients from 200 addresses connect and never complete their
/// handshakes.
fn ten_thousand_half_open_handshakes() -> Result<(), SkipReason> {
    let count = 10_000;
    let files = getrlimit(Resource::Nofile);
    let needed = count + 500;
    if files.maximum.is_some_and(|maximum| maximum < needed) {
        return Err(SkipReason(format!(
            "only {files:?} open files are allowed, {needed} are needed"
        )));
    }
    // The server inherits this limit.
    let raised = files.current.map(|current| current.max(needed));
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: raised,
            ..files
        },
    )
    .expect("below the maximum");
    let stressed = StressedServer::start(|setup| {
        setup
            .with_config("maxClientCnxns", "60")
            .with_property("zookeeper.nio.sessionlessCnxnTimeout", "60000")
    })?;
    let mut child = Command::new(std::env::current_exe().expect("locate the test executable"))
        .args([
            HALF_OPEN_CLIENT_ARG,
            &stressed.server.connect_string(),
            &count.to_string(),
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("spawn the process");
    let mut line = [0; 6];
    child
        .stdout
        .take()
        .expect("the stream is piped")
        .read_exact(&mut line)
        .expect("read from the stream");
    assert_eq!(&line, b"ready\n");
    wait_for("the server to accept all connections", || {
        let srvr = stressed.server.four_letter_word("srvr");
        let srvr = srvr.expect("receive the srvr response");
        let mut lines = srvr.lines();
        let line = lines.find_map(|line| line.strip_prefix("Connections: "));
        let connections = line.expect("a line of srvr").trim().parse::<u64>();
        (count <= connections.expect("a number")).then_some(())
    });
    stressed.wait_until_idle();
    // The client exits when its stdin is closed.
    drop(child.stdin.take());
    assert!(child.wait().expect("wait for the child process").success());
    stressed.assert_recovered("half-open handshakes");
    Ok(())
}

/// Runs in a child process: opens `count` connections, notifies the parent, and keeps them open
/// until standard input is closed.
fn open_half_open_connections(address: SocketAddr, count: usize) {
    let handshake = new_session_request(30_000);
    let streams: Vec<TcpStream> = (0..count)
        .map(|index| {
            let host = u8::try_from(2 + index / 50 % 200).expect("the value is in range");
            let stream = connect_from(Ipv4Addr::new(127, 0, 1, host), address);
            let mut stream = stream.unwrap_or_else(|error| panic!("connection {index}: {error}"));
            // Some connections send nothing, the others a part of a handshake.
            stream
                .write_all(&handshake[..index % handshake.len()])
                .expect("write to the stream");
            stream
        })
        .collect();
    let mut out = std::io::stdout();
    out.write_all(b"ready\n")
        .and_then(|()| out.flush())
        .expect("report to the parent");
    std::io::stdin()
        .read_to_end(&mut Vec::new())
        .expect("read from the stream");
    drop(streams);
}

/// The server survives random bytes before and after the handshake.
fn random_bytes() -> Result<(), SkipReason> {
    let stressed = StressedServer::start(|setup| setup)?;
    let mut random = seeded_rng();
    for _ in 0..count_from_env("OX_NOISE", 1000) {
        let mut noise = vec![0; random.random_range(0..2000)];
        random.fill_bytes(&mut noise);
        let mut connection =
            Connection::open(stressed.server.address()).expect("connect to the server");
        connection.send(&noise);

        // The bytes are in frames, so that the server reads them as records. None is a request that
        // ends the session.
        let mut client = Client::connect(stressed.server.address());
        for xid in 0..10 {
            let mut noise = vec![0; random.random_range(0..200)];
            random.fill_bytes(&mut noise);
            let opcode = random.random_range(1..120);
            client.connection().send(&encode_request(
                xid,
                opcode,
                &JuteWriter::new().write_raw(&noise),
            ));
        }
        client.connection().receive_frame(WAIT_TIMEOUT);
    }
    stressed.assert_recovered("random bytes");
    Ok(())
}

/// The server survives valid requests with a few flipped bits.
fn requests_with_flipped_bits() -> Result<(), SkipReason> {
    let stressed = StressedServer::start(|setup| setup)?;
    let mut random = seeded_rng();
    let good = [
        new_session_request(30_000),
        encode_request(1, op::CREATE, &create_request_body("/flipped", b"data", 0)),
        encode_request(2, op::SET_DATA, &set_data_body("/flipped", b"d", -1)),
        encode_request(3, op::GET_CHILDREN2, &read_body("/flipped", true)),
        encode_request(
            4,
            op::MULTI,
            &multi_body([request::create("/flipped/m", SEQUENTIAL)]),
        ),
        encode_request(
            5,
            op::SET_WATCHES,
            &JuteWriter::new()
                .write_long(0)
                .write_strings(&["/a"])
                .write_int(0)
                .write_int(0),
        ),
    ];
    for _ in 0..count_from_env("OX_NOISE", 1000) {
        let mut bytes = good.concat();
        for _ in 0..random.random_range(1..4) {
            let at = random.random_range(0..bytes.len());
            bytes[at] ^= 1 << random.random_range(0..8);
        }
        let mut connection =
            Connection::open(stressed.server.address()).expect("connect to the server");
        connection.send(&bytes);
        // Most get a response; for some, the server waits for more bytes.
        connection.receive_frame(Duration::from_millis(20));
    }
    stressed.assert_recovered("flipped bits");
    Ok(())
}

/// Checks that memory usage stays bounded when a client pipelines far more large writes than the
/// server's outstanding request limit allows, and reads no responses.
fn writes_whose_replies_are_never_read() -> Result<(), SkipReason> {
    let stressed = StressedServer::start(|setup| setup.with_config("snapCount", "10000000"))?;
    let mut client = Client::connect(stressed.server.address());
    client.create("/written", b"", 0);
    let set = set_data_body("/written", &[b'x'; 50_000], -1);
    let bytes: Vec<u8> = (0..40)
        .flat_map(|xid| encode_request(xid, op::SET_DATA, &set))
        .collect();
    let stream = client.connection().stream();
    stream
        .set_write_timeout(Some(Duration::from_millis(500)))
        .expect("set the socket timeout");
    for _ in 0..64 {
        if client.connection().try_send(&bytes).is_err() {
            break;
        }
    }
    stressed.wait_until_idle();
    drop(client);
    stressed.assert_recovered("pipelined writes");
    Ok(())
}
