//! Tests connection floods against servers with established sessions.
//!
//! Existing sessions have priority: their pings get a response before they expire, and
//! they can resume on other servers after a leader failure. `OX_FLOOD_SECONDS` and
//! `OX_FLOOD_SESSIONS` set the duration and the number of sessions.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use compat_tests::ensemble::EnsembleBuilder;
use compat_tests::pki::{CertificateAuthority, CertificateValidity, StoreFormat};
use compat_tests::ports::ReservedPort;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::{self, SkipReason, TestCase, count_from_env, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{
    Client, WAIT_TIMEOUT, connect_request, new_session_request, session_password,
};
use rustix::net::sockopt::set_socket_linger;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ClientConfig, ClientConnection, RootCertStore};

/// The session timeout of the clients that must stay connected during a connection flood.
const SESSION_TIMEOUT: Duration = Duration::from_secs(12);

/// The number of half-open connections that each flooding thread keeps open.
const CONNECTIONS_PER_THREAD: usize = 200;

/// The number of sessions that one thread resumes in turn. Real clients reconnect concurrently.
const SESSIONS_PER_THREAD: usize = 5;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        pings_succeed_during_a_connection_flood,
        pings_succeed_during_a_tls_handshake_flood,
        sessions_fail_over_during_a_connection_flood,
    ]
}

fn flood_duration() -> Duration {
    let seconds = count_from_env("OX_FLOOD_SECONDS", 4);
    Duration::from_secs(u64::try_from(seconds).expect("the value is in range"))
}

/// A group of threads that flood a server with connections.
struct ConnectionFlood {
    stop: Arc<AtomicBool>,
    connections: Arc<AtomicU64>,
    threads: Vec<JoinHandle<()>>,
}

impl ConnectionFlood {
    fn new() -> Self {
        Self {
            stop: Arc::default(),
            connections: Arc::default(),
            threads: Vec::new(),
        }
    }

    /// Starts a thread that repeatedly connects and sends `bytes` without reading, keeping `max_open_connections`
    /// connections open.
    fn start_thread(&mut self, address: SocketAddr, bytes: Vec<u8>, max_open_connections: usize) {
        let (stop, connections) = (Arc::clone(&self.stop), Arc::clone(&self.connections));
        self.threads.push(thread::spawn(move || {
            let mut open = std::collections::VecDeque::with_capacity(max_open_connections + 1);
            while !stop.load(Ordering::Relaxed) {
                // The server may be busy, or refuse more.
                let Ok(mut stream) = TcpStream::connect_timeout(&address, Duration::from_secs(1))
                else {
                    continue;
                };
                // Avoid TIME_WAIT, which would exhaust the local ports within seconds.
                set_socket_linger(&stream, Some(Duration::ZERO)).expect("set SO_LINGER");
                let _ = stream.write_all(&bytes);
                connections.fetch_add(1, Ordering::Relaxed);
                open.push_back(stream);
                if open.len() > max_open_connections {
                    open.pop_front();
                }
            }
        }));
    }

    /// Stops the flood, and returns the number of connections made.
    fn stop_and_count_connections(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads {
            thread.join().expect("the thread does not panic");
        }
        self.connections.load(Ordering::Relaxed)
    }
}

/// Measures latency for `duration` by sending pings from all clients and writes from one client.
/// Returns the highest ping latency and the highest write latency.
fn measure_max_latencies(
    server: &Server,
    clients: &mut [Client],
    duration: Duration,
) -> (Duration, Duration) {
    let started = Instant::now();
    let (mut slowest, mut slowest_write) = (Duration::ZERO, Duration::ZERO);
    while started.elapsed() < duration {
        let sent = Instant::now();
        for client in &mut *clients {
            client.send_ping();
        }
        for client in &mut *clients {
            if let Err(error) = client.receive_reply() {
                panic!(
                    "session {:#x}: {error}:\n{}",
                    client.session,
                    log_tail(server)
                );
            }
        }
        slowest = slowest.max(sent.elapsed());
        let sent = Instant::now();
        clients[0].set_data("/", b"x");
        slowest_write = slowest_write.max(sent.elapsed());
        // Pace the pings, so that they do not become a flood themselves.
        thread::sleep(Duration::from_millis(20));
    }
    (slowest, slowest_write)
}

/// Returns the tail of the server's log, without messages about the flood.
fn log_tail(server: &Server) -> String {
    let log = server.read_log();
    let of_others = |line: &&str| !line.contains("handshake");
    let lines: Vec<_> = log.lines().rev().filter(of_others).take(50).collect();
    lines.into_iter().rev().collect::<Vec<_>>().join("\n")
}

fn open_sessions(address: SocketAddr, count: usize) -> Vec<Client> {
    let timeout_ms = i32::try_from(SESSION_TIMEOUT.as_millis()).expect("the value is in range");
    let connect = |_| Client::open_session(address, timeout_ms).expect("complete the handshake");
    (0..count).map(connect).collect()
}

#[track_caller]
fn check_sessions_survive_flood(server: &Server, clients: &mut [Client], flood: ConnectionFlood) {
    let duration = flood_duration();
    let (slowest, slowest_write) = measure_max_latencies(server, clients, duration);
    let connections = flood.stop_and_count_connections();
    let rate = connections / duration.as_secs().max(1);
    print_line(format!(
        "   {connections} connections, {rate} a second; the slowest ping of {} sessions took {slowest:?}, \
         the slowest write {slowest_write:?}",
        clients.len()
    ));
    suite::check_latency("a ping", slowest, SESSION_TIMEOUT / 3);
    for client in clients {
        client.sync("/");
    }
}

fn pings_succeed_during_a_connection_flood() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::under_test(), home.path()).start()?;
    let mut clients = open_sessions(server.address(), 100);
    let mut flood = ConnectionFlood::new();
    flood.start_thread(server.address(), new_session_request(30_000), 0);
    flood.start_thread(
        server.address(),
        new_session_request(30_000),
        CONNECTIONS_PER_THREAD,
    );
    // A length and nothing after it.
    flood.start_thread(server.address(), vec![0, 0, 0], CONNECTIONS_PER_THREAD);
    check_sessions_survive_flood(&server, &mut clients, flood);
    Ok(())
}

fn pings_succeed_during_a_tls_handshake_flood() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let authority = CertificateAuthority::new(&home.path().join("authority"))?;
    authority.issue("server", "CN=server", CertificateValidity::Now);
    let claim = ReservedPort::reserve();
    let mut setup = ServerSetup::new(ServerKind::under_test(), home.path())
        .with_property(
            "zookeeper.serverCnxnFactory",
            "org.apache.zookeeper.server.NettyServerCnxnFactory",
        )
        .with_config("secureClientPort", &claim.number().to_string())
        .with_config("secureClientPortAddress", "127.0.0.1");
    for (key, value) in authority.config_entries("ssl", "server", StoreFormat::Pkcs12) {
        setup = setup.with_config(&key, &value);
    }
    let server = setup.start()?;
    let secure = SocketAddr::from((Ipv4Addr::LOCALHOST, claim.number()));
    let mut clients = open_sessions(server.address(), 100);
    let mut flood = ConnectionFlood::new();
    for _ in 0..3 {
        flood.start_thread(secure, client_hello(), CONNECTIONS_PER_THREAD);
    }
    check_sessions_survive_flood(&server, &mut clients, flood);
    Ok(())
}

/// Returns a TLS ClientHello message, which forces the server to compute a signature.
fn client_hello() -> Vec<u8> {
    let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .expect("supported protocol versions")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let name = "localhost".try_into().expect("a valid server name");
    let mut client = ClientConnection::new(Arc::new(config), name).expect("a client");
    let mut bytes = Vec::new();
    client.write_tls(&mut bytes).expect("write to memory");
    bytes
}

fn sessions_fail_over_during_a_connection_flood() -> Result<(), SkipReason> {
    let plan = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3]);
    let mut ensemble = plan.start()?;
    let count = count_from_env("OX_FLOOD_SESSIONS", 300);
    let addresses = ensemble.client_addresses();
    let timeout_ms = 20_000;
    let ids = open_detached_sessions(&addresses, count, timeout_ms);
    let leader = ensemble.wait_for_leader();
    let others: Vec<SocketAddr> = ensemble
        .learner_ids()
        .iter()
        .map(|sid| ensemble.client_address(*sid))
        .collect();
    let mut flood = ConnectionFlood::new();
    for &address in &others {
        flood.start_thread(address, new_session_request(30_000), CONNECTIONS_PER_THREAD);
    }
    ensemble.kill(leader);
    // Flood the new leader for a while, which must not build up an unbounded backlog.
    thread::sleep(Duration::from_secs(3));
    let started = Instant::now();
    let threads: Vec<_> = ids
        .chunks(SESSIONS_PER_THREAD)
        .map(|ids| {
            let (ids, others) = (ids.to_vec(), others.clone());
            thread::spawn(move || -> Vec<Client> {
                let ids = ids.into_iter().enumerate();
                let attach = |(number, id)| resume_session(id, timeout_ms, number, &others);
                ids.map(attach).collect()
            })
        })
        .collect();
    let clients: Vec<Vec<Client>> = threads
        .into_iter()
        .map(|thread| thread.join().expect("the thread does not panic"))
        .collect();
    let took = started.elapsed();
    let connections = flood.stop_and_count_connections();
    print_line(format!(
        "   {count} sessions resumed after {took:?}, during {connections} flood connections"
    ));
    drop(clients);
    Ok(())
}

/// Opens sessions, disconnects from them, and returns their IDs. They are opened concurrently, or
/// on a slow machine the first would expire before the last exists.
fn open_detached_sessions(servers: &[SocketAddr], count: usize, timeout_ms: i32) -> Vec<i64> {
    const THREADS: usize = 50;
    let open = |number: usize| {
        let client = Client::open_session(servers[number % servers.len()], timeout_ms);
        client.expect("a session").session
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS)
            .map(|first| (first..count).step_by(THREADS))
            .map(|numbers| scope.spawn(move || numbers.map(open).collect::<Vec<_>>()))
            .collect();
        threads
            .into_iter()
            .flat_map(|thread| thread.join().expect("the thread does not panic"))
            .collect()
    })
}

/// Resumes a session on one of `servers`, retrying until one of them is serving.
#[track_caller]
fn resume_session(
    session: i64,
    timeout_ms: i32,
    first_server_index: usize,
    servers: &[SocketAddr],
) -> Client {
    let request = connect_request(session, &session_password(session), timeout_ms, 0);
    let deadline = Instant::now() + 3 * WAIT_TIMEOUT;
    for address in servers.iter().cycle().skip(first_server_index) {
        match Client::connect_with_request(*address, &request, Duration::from_secs(10)) {
            Ok(client) => {
                assert_ne!(client.timeout_ms, 0, "session {session:#x} has expired");
                return client;
            }
            Err(error) if Instant::now() > deadline => panic!("session {session:#x}: {error}"),
            // Retry until there is a leader.
            Err(_) => thread::sleep(Duration::from_millis(10)),
        }
    }
    unreachable!("the cycle is infinite")
}
