//! Tests common host conditions: open file limits, host names with several addresses or none yet,
//! stale DNS records, network outages, and signals that a JVM handles.
//!
//! Source: HotSpot's `MaxFDLimit`, `InetAddress`, `QuorumCnxManager`, `Leader.createServerSocket`.

mod moved_members;

use std::net::{Ipv6Addr, SocketAddr};
use std::os::unix::net::UnixDatagram;

use compat_tests::cache;
use compat_tests::ensemble::{ClientPorts, EnsembleBuilder, wait_for};
use compat_tests::faults::network::{NetworkId, VirtualNetwork};
use compat_tests::faults::{namespaces, run};
use compat_tests::hosts::{self, PrivateHostsFile};
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{self, SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::{Client, op, set_data_body};
use rustix::process::Signal;

pub(crate) fn tests() -> Vec<TestCase> {
    let tests = test_cases![
        soft_file_limit_is_raised,
        file_descriptors_are_reserved_for_storage,
        clients_reach_every_address_of_a_name,
        ipv4_address_does_not_listen_on_ipv6,
        start_waits_for_the_end_of_a_dns_outage,
        systemd_does_not_wait_for_dns,
        unresolved_host_name_is_retried,
        elections_survive_the_loss_of_one_network,
        moved_members::moved_members_rejoin_despite_stale_dns,
        moved_members::moved_members_rejoin_with_host_verification,
        sigquit_dumps_threads_and_keeps_running,
    ];
    suite::with_setup(namespaces::reexec_in_namespaces, tests)
}

/// Returns a server setup with the given soft and hard limits on open files.
fn setup_with_file_limit(
    soft_limit: u32,
    hard_limit: u32,
    temp_dir: &tempfile::TempDir,
) -> Result<ServerSetup, SkipReason> {
    cache::require_command("prlimit")?;
    let limit = format!("--nofile={soft_limit}:{hard_limit}");
    Ok(ServerSetup::new(ServerKind::under_test(), temp_dir.path())
        .with_wrapper(&["prlimit", &limit]))
}

fn soft_file_limit_is_raised() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = setup_with_file_limit(200, 4096, &home)?.start()?;
    let clients: Vec<Client> = (0..300)
        .map(|_| Client::connect(server.address()))
        .collect();
    assert_eq!(clients.len(), 300);
    server.terminate();
    Ok(())
}

/// Checks that the server keeps enough file descriptors in reserve to write snapshots and
/// transaction logs.
fn file_descriptors_are_reserved_for_storage() -> Result<(), SkipReason> {
    if ServerKind::under_test() != ServerKind::Oxkeeper {
        return Err(SkipReason(
            "Apache ZooKeeper reserves no file descriptors".into(),
        ));
    }
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = setup_with_file_limit(200, 200, &home)?.with_config("snapCount", "100");
    let mut server = setup.start()?;
    let mut first = Client::connect(server.address());
    let guests: Vec<_> = (0..250)
        .filter_map(|_| std::net::TcpStream::connect(server.address()).ok())
        .collect();
    server.wait_for_log("Too many open files");
    first.create("/busy", b"", 0);
    for _ in 0..500 {
        let set = set_data_body("/busy", b"x", -1);
        assert_eq!(first.call(op::SET_DATA, &set).error, 0);
    }
    wait_for("a snapshot of these writes", || {
        let log = server.read_log();
        (2 <= log.matches("Snapshot taken in").count()).then_some(())
    });
    assert!(server.is_running(), "{}", server.read_log());
    let reported = server.read_log().matches("Too many open files").count();
    assert!(reported <= 3, "logged {reported} times");
    drop(guests);
    wait_for("room for a client", || {
        server
            .four_letter_word("ruok")
            .ok()
            .filter(|it| it == "imok")
    });
    server.terminate();
    Ok(())
}

/// Configures a server with `clientPortAddress=localhost`, which resolves to 127.0.0.1 and ::1.
fn setup_with_host_name(
    temp_dir: &tempfile::TempDir,
    port: &ReservedPort,
) -> Result<ServerSetup, SkipReason> {
    let hosts = PrivateHostsFile::create(temp_dir.path(), hosts::DUAL_STACK_LOCALHOST)?;
    let enter = hosts.wrapper_command();
    let enter: Vec<&str> = enter.iter().map(String::as_str).collect();
    Ok(ServerSetup::new(ServerKind::under_test(), temp_dir.path())
        .with_wrapper(&enter)
        .with_config("clientPort", &port.number().to_string())
        .with_config("clientPortAddress", "localhost"))
}

fn clients_reach_every_address_of_a_name() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let port = ReservedPort::reserve();
    let server = setup_with_host_name(&home, &port)?.start()?;
    Client::connect(server.address()).close();
    // Apache's server listens only on the first address.
    if ServerKind::under_test() == ServerKind::Oxkeeper {
        let other = SocketAddr::from((Ipv6Addr::LOCALHOST, port.number()));
        Client::connect(other).close();
    }
    server.terminate();
    Ok(())
}

fn ipv4_address_does_not_listen_on_ipv6() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let port = ReservedPort::reserve();
    let setup =
        setup_with_host_name(&home, &port)?.with_property("java.net.preferIPv4Stack", "true");
    let other = SocketAddr::from((Ipv6Addr::LOCALHOST, port.number()));
    for address in ["localhost", "0.0.0.0"] {
        let server = setup
            .clone()
            .with_config("clientPortAddress", address)
            .start()?;
        Client::connect(server.address()).close();
        let dialed = std::net::TcpStream::connect(other);
        assert!(dialed.is_err(), "{address} is open at {other}");
        server.terminate();
    }
    Ok(())
}

/// Checks that the server responds before its own host name resolves. This is required because
/// Kubernetes publishes a pod's DNS name only once the pod is ready.
fn unresolved_host_name_is_retried() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let hosts = PrivateHostsFile::create(home.path(), "127.0.0.1 localhost\n")?;
    let name = "zk.headless.default.svc.cluster.local";
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .client_ports(ClientPorts::InClientPortKey)
        .with_host_name(name, hosts.wrapper_command())
        .with_property("zookeeper.electionPortBindRetry", "0")
        .write_configs(home.path());
    for sid in ensemble.server_ids() {
        ensemble.start(sid)?;
    }
    for sid in ensemble.server_ids() {
        wait_for("a response before the name resolves", || {
            (ensemble.send_four_letter_word(sid, "ruok") == "imok").then_some(())
        });
        ensemble.wait_for_log(sid, name);
    }
    hosts.add_entry(&format!("127.0.0.1 {name}"));
    ensemble.wait_until_all_serving();
    ensemble.stop_all();
    Ok(())
}

fn start_waits_for_the_end_of_a_dns_outage() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let hosts = PrivateHostsFile::create(home.path(), "")?;
    let enter = hosts.wrapper_command();
    let enter: Vec<&str> = enter.iter().map(String::as_str).collect();
    let port = ReservedPort::reserve();
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_wrapper(&enter)
        .with_config("clientPort", &port.number().to_string())
        .with_config("clientPortAddress", "zk.test");
    let server = setup.spawn()?;
    server.wait_for_log("retrying every second");
    hosts.add_entry("127.0.0.1 zk.test");
    server.wait_for_log("binding to port");
    Client::connect(server.address()).close();
    server.terminate();

    // The wait can be interrupted.
    hosts.clear();
    let other_home = tempfile::tempdir().expect("create a temporary directory");
    let server = setup.with_home(other_home.path()).spawn()?;
    server.wait_for_log("retrying every second");
    server.terminate();
    Ok(())
}

fn systemd_does_not_wait_for_dns() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let hosts = PrivateHostsFile::create(home.path(), "")?;
    let enter = hosts.wrapper_command();
    let enter: Vec<&str> = enter.iter().map(String::as_str).collect();
    let socket = home.path().join("notify");
    let systemd = UnixDatagram::bind(&socket).expect("bind the socket");
    systemd
        .set_nonblocking(true)
        .expect("set the socket option");
    let receive = || {
        let mut message = [0; 200];
        let length = wait_for("a notification", || systemd.recv(&mut message).ok());
        String::from_utf8_lossy(&message[..length]).into_owned()
    };
    let port = ReservedPort::reserve();
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_wrapper(&enter)
        .with_env_var("NOTIFY_SOCKET", &socket.display().to_string())
        .with_config("clientPort", &port.number().to_string())
        .with_config("clientPortAddress", "zk.test")
        .spawn()?;
    let first = receive();
    assert!(first.starts_with("READY=1\nSTATUS=Not serving"), "{first}");
    hosts.add_entry("127.0.0.1 zk.test");
    assert_eq!(receive(), "READY=1\nSTATUS=Mode: standalone\n");
    server.terminate();
    Ok(())
}

fn elections_survive_the_loss_of_one_network() -> Result<(), SkipReason> {
    let network = VirtualNetwork::create(3)?;
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .with_namespaces(network.host_namespaces())
        .with_multi_address()
        .with_property("zookeeper.cnxTimeout", "1000")
        .build();
    // All connections use the first network. Each line also has an address that does not exist.
    network.disconnect_network(NetworkId::First);
    ensemble.start_all()?;
    let leader = ensemble.wait_for_leader();
    wait_for("connection attempts on the second network to stop", || {
        let attempts = network.host_namespaces().into_iter().map(|place| {
            let enter = place.enter.iter().map(String::as_str);
            let args: Vec<&str> = enter.chain(["ss", "-Htn", "state", "syn-sent"]).collect();
            run(&args).expect("run ss")
        });
        attempts.collect::<String>().is_empty().then_some(())
    });
    network.disconnect_network(NetworkId::Second);
    ensemble.kill(leader);
    let next = ensemble.wait_for_leader();
    assert_ne!(next, leader);
    ensemble.start_all()?;
    ensemble.stop_all();
    Ok(())
}

fn sigquit_dumps_threads_and_keeps_running() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut server = ServerSetup::new(ServerKind::under_test(), home.path()).start()?;
    server.send_signal(Signal::QUIT);
    let threads = match ServerKind::under_test() {
        ServerKind::Oxkeeper => "Snapshot Thread",
        ServerKind::Apache(_) => "Full thread dump",
    };
    wait_for("a thread dump", || {
        // A thread sets its own name, so an early dump can lack it.
        server.send_signal(Signal::QUIT);
        server.read_log().contains(threads).then_some(())
    });
    assert!(server.is_running());
    Client::connect(server.address()).close();
    server.terminate();
    Ok(())
}
