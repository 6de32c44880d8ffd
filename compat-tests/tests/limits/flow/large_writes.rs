//! Bursts of large writes. They must fill a long link, and must not endanger `syncLimit` on a slow link
//! or disk.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, HostNamespace, ServerId};
use compat_tests::faults::router::{LinkConditions, Routing};
use compat_tests::faults::slow_sync::SlowSync;
use compat_tests::lab::Lab;
use compat_tests::mntr::parse_mntr;
use compat_tests::programs::assert_succeeds;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::synchronization::sync_methods_since_startup;
use compat_tests::wire::{Client, PERSISTENT, request};

use super::figures::JVM_OPTIONS;

const ROUND_TRIP: Duration = Duration::from_millis(50);
const SESSION_TIMEOUT: Duration = Duration::from_secs(40);
const PATH: &str = "/large";
const FOLLOWER: ServerId = 1;
const LEADER: ServerId = 3;
/// The measured rounds, which follow as many for the JIT and TCP's congestion window.
const ROUNDS: usize = 5;

#[derive(Clone, Copy, Debug)]
struct Burst {
    clients: usize,
    depth: usize,
    bytes: usize,
}

const fn burst(clients: usize, depth: usize, bytes: usize) -> Burst {
    Burst {
        clients,
        depth,
        bytes,
    }
}

const BURSTS: [Burst; 4] = [
    burst(1, 30, 900_000),
    burst(1, 200, 100_000),
    burst(200, 1, 100_000),
    burst(1, 20, 1_000_000),
];

impl Burst {
    fn connect(self, address: SocketAddr) -> io::Result<Vec<Client>> {
        let mut clients = Vec::new();
        for _ in 0..self.clients {
            let mut client = Client::open(address)?;
            client.send_handshake(SESSION_TIMEOUT)?;
            clients.push(client);
        }
        for client in &mut clients {
            client.receive_handshake()?;
        }
        Ok(clients)
    }

    /// Sends all writes, and returns the time until the last response.
    fn run(self, clients: &mut [Client]) -> io::Result<Duration> {
        let request = [request::set_data(PATH, &vec![b'x'; self.bytes])];
        let started = Instant::now();
        for client in &mut *clients {
            for _ in 0..self.depth {
                client.send_all(&request)?;
            }
        }
        for client in clients {
            client.receive_replies()?;
        }
        Ok(started.elapsed())
    }
}

/// Three members behind the packet router, of which [`LEADER`] leads.
struct Site {
    ensemble: Ensemble,
    /// The disk of each member.
    disks: Vec<SlowSync>,
}

impl Site {
    fn start(kinds: [ServerKind; 3], lab: &mut Lab) -> Result<Self, SkipReason> {
        let mut ensemble = lab.build(EnsembleBuilder::with_voters(&kinds).with_sample_timing());
        let mut disks = Vec::new();
        for sid in ensemble.server_ids() {
            let disk = SlowSync::new(ensemble.home_dir(sid))?;
            ensemble.update_setup(sid, |setup| tuned(disk.preload(setup)));
            disks.push(disk);
        }
        ensemble.start(LEADER)?;
        ensemble.start(2)?;
        assert_eq!(ensemble.wait_for_leader(), LEADER);
        ensemble.start(FOLLOWER)?;
        ensemble.wait_until_all_serving();
        create_znode(ensemble.client_address(LEADER));
        Ok(Self { ensemble, disks })
    }
}

/// Apache keeps its last 500 writes in memory, which needs a larger heap.
fn tuned(setup: ServerSetup) -> ServerSetup {
    setup
        .with_config("clientPortListenBacklog", "4096")
        .with_env_var("_JAVA_OPTIONS", &format!("{JVM_OPTIONS} -Xmx3g"))
}

fn create_znode(address: SocketAddr) {
    let mut client = Client::try_connect(address, SESSION_TIMEOUT).expect("open a session");
    let created = client.try_call(request::create(PATH, PERSISTENT));
    created.expect("create the znode");
}

#[derive(Clone, Copy, Debug)]
enum Bottleneck {
    Links,
    Disks,
    FollowerDisk,
}

pub(super) fn tests() -> Vec<TestCase> {
    let mut tests = Vec::new();
    for (slow, bottleneck) in [
        ("links", Bottleneck::Links),
        ("disks", Bottleneck::Disks),
        ("follower_disk", Bottleneck::FollowerDisk),
    ] {
        for (place, leader, member) in [
            ("leader", ServerKind::under_test(), LEADER),
            ("follower", ServerKind::under_test(), FOLLOWER),
            ("follower_of_apache", ServerKind::reference(), FOLLOWER),
        ] {
            let name = format!("large_writes_on_{place}_with_slow_{slow}");
            let test = move || ensemble_stays_intact(leader, member, bottleneck);
            tests.push(TestCase::new(name, test));
        }
    }
    let name = "large_writes_on_follower_when_links_slow_down";
    tests.push(TestCase::new(name, links_slow_down));
    if std::env::var_os("OX_FIGURE_ROUND_MS").is_some() {
        tests.push(TestCase::new("figures_of_large_writes", figures));
    }
    tests
}

/// The links have 10 Mbit/s, or the disks 5 MB/s.
fn ensemble_stays_intact(
    leader: ServerKind,
    member: ServerId,
    bottleneck: Bottleneck,
) -> Result<(), SkipReason> {
    let mut lab = Lab::create(3, Routing::Hosts, 0)?;
    let link = LinkConditions {
        megabits: matches!(bottleneck, Bottleneck::Links).then_some(10),
        ..LinkConditions::with_round_trip(ROUND_TRIP)
    };
    lab.router.set_all_conditions(link);
    let kinds = [ServerKind::under_test(), ServerKind::under_test(), leader];
    let Site { ensemble, disks } = Site::start(kinds, &mut lab)?;
    let slow_disks = match bottleneck {
        Bottleneck::Links => &[],
        Bottleneck::Disks => &disks[..],
        Bottleneck::FollowerDisk => &disks[..FOLLOWER],
    };
    for disk in slow_disks {
        disk.set_rate(5)?;
    }
    for burst in &BURSTS[..3] {
        let clients = burst.connect(ensemble.client_address(member));
        let took = clients.and_then(|mut clients| burst.run(&mut clients));
        print_line(format!("{bottleneck:?}, {burst:?}: {took:.1?}"));
        took.expect("no client is disconnected");
    }
    assert_intact(&ensemble);
    Ok(())
}

/// The links carry 25 MB within `syncLimit`, just after they have proved fast enough for 32 MiB.
fn links_slow_down() -> Result<(), SkipReason> {
    let mut lab = Lab::with_round_trip(3, Routing::LowOverhead, ROUND_TRIP)?;
    let link = LinkConditions::with_round_trip(ROUND_TRIP);
    let site = Site::start([ServerKind::under_test(); 3], &mut lab)?;
    let burst = burst(1, 45, 900_000);
    let clients = burst.connect(site.ensemble.client_address(FOLLOWER));
    let mut clients = clients.expect("connect");
    for megabits in [None, None, Some(20)] {
        lab.router
            .set_all_conditions(LinkConditions { megabits, ..link });
        let took = burst.run(&mut clients).expect("no client is disconnected");
        print_line(format!("{megabits:?} Mbit/s: {took:.1?}"));
    }
    assert_intact(&site.ensemble);
    Ok(())
}

fn assert_intact(ensemble: &Ensemble) {
    let zxid = ensemble.wait_for_same_zxid();
    assert_eq!(zxid >> 32, 1, "there was an election");
    for learner in ensemble.learner_ids() {
        let methods = sync_methods_since_startup(ensemble, learner);
        assert_eq!(methods.len(), 1, "server {learner}: {methods:?}");
    }
}

/// More would lengthen each sync of a slow disk, which must stay within `syncLimit`.
pub(super) fn slow_disk_gets_at_most_2_mib_per_sync() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let disk = SlowSync::new(home.path())?;
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path());
    let server = disk.preload(setup).start()?;
    create_znode(server.address());
    let burst = burst(1, 8, 900_000);
    let mut clients = burst.connect(server.address()).expect("connect");
    disk.set_duration(Duration::from_millis(300));
    burst.run(&mut clients).expect("write");
    let metrics = server.four_letter_word("mntr").expect("read the metrics");
    let largest = parse_mntr(&metrics)["zk_max_sync_processor_batch_size"];
    assert!(largest <= 2, "{largest} writes shared a sync");
    Ok(())
}

/// Prints the time of each burst on both servers, for `make bench-network`.
fn figures() -> Result<(), SkipReason> {
    let mut lab = Lab::with_round_trip(6, Routing::LowOverhead, ROUND_TRIP)?;
    lab.hosts().iter().for_each(tune_tcp_for_long_links);
    let kinds = [ServerKind::under_test(), ServerKind::reference()];
    let sites = [
        Site::start([kinds[0]; 3], &mut lab)?,
        Site::start([kinds[1]; 3], &mut lab)?,
    ];
    for (place, member) in [("Leader", LEADER), ("Follower", FOLLOWER)] {
        let addresses = sites.each_ref();
        compare(
            place,
            addresses.map(|site| site.ensemble.client_address(member)),
        );
    }
    drop(sites);

    let home = tempfile::tempdir().expect("create a temporary directory");
    let disk = SlowSync::new(home.path())?;
    let start = |side: usize| {
        let setup = ServerSetup::new(kinds[side], &home.path().join(side.to_string()));
        tuned(disk.preload(setup)).start()
    };
    let servers = [start(0)?, start(1)?];
    let addresses = servers.each_ref().map(|server| server.address());
    addresses.into_iter().for_each(create_znode);
    disk.set_duration(ROUND_TRIP);
    compare("Standalone with syncs of 50 ms", addresses);
    disk.set_rate(50)?;
    for burst in BURSTS {
        let p99 = addresses.map(|address| small_write_p99(burst, address));
        print_ratio("p99 of a small write at 50 MB/s", burst, p99);
    }
    Ok(())
}

/// With the default buffers, TCP itself would allow only 4 MiB per round trip.
fn tune_tcp_for_long_links(host: &HostNamespace) {
    let script = "cd /proc/sys/net/ipv4 && echo 0 >tcp_slow_start_after_idle \
        && echo 4096 33554432 67108864 | tee tcp_wmem >tcp_rmem";
    assert_succeeds(host.command().args(["sh", "-c", script]));
}

fn compare(place: &str, addresses: [SocketAddr; 2]) {
    for burst in BURSTS {
        let mut clients = addresses.map(|address| burst.connect(address).expect("connect"));
        let mut times = [Vec::new(), Vec::new()];
        for _ in 0..2 * ROUNDS {
            for (clients, times) in clients.iter_mut().zip(&mut times) {
                times.push(burst.run(clients).expect("write"));
            }
        }
        let medians = times.map(|mut times| {
            times[ROUNDS..].sort_unstable();
            times[ROUNDS + ROUNDS / 2]
        });
        print_ratio(place, burst, medians);
    }
}

/// Returns the p99 of a client that writes one byte at a time during the bursts.
fn small_write_p99(burst: Burst, address: SocketAddr) -> Duration {
    let mut clients = burst.connect(address).expect("connect");
    let mut small = Client::try_connect(address, SESSION_TIMEOUT).expect("connect");
    let is_done = AtomicBool::new(false);
    let mut times = Vec::new();
    thread::scope(|scope| {
        scope.spawn(|| {
            let result = (0..ROUNDS).try_for_each(|_| burst.run(&mut clients).map(drop));
            is_done.store(true, Ordering::Relaxed);
            result.expect("write");
        });
        while !is_done.load(Ordering::Relaxed) {
            let started = Instant::now();
            small
                .try_call(request::set_data(PATH, b"x"))
                .expect("write");
            times.push(started.elapsed());
        }
    });
    times.sort_unstable();
    times[times.len() * 99 / 100]
}

fn print_ratio(what: &str, burst: Burst, [oxkeeper, apache]: [Duration; 2]) {
    print_line(format!(
        "{what}, {} x {} writes of {} kB: Oxkeeper {oxkeeper:.0?}, Apache {apache:.0?}, ratio {:.2}",
        burst.clients,
        burst.depth,
        burst.bytes / 1000,
        oxkeeper.as_secs_f64() / apache.as_secs_f64()
    ));
}
