//! Observers that connect to a follower instead of the leader. Each server may be Oxkeeper or
//! Apache ZooKeeper's.
//!
//! There are only two voters, because all members use the same port number for observers and run on
//! one machine, where one follower can open it.

use std::fs;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, wait_for};
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::service;
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::wire::{Client, EPHEMERAL, JuteWriter, op};

const FOLLOWER_ID: usize = 1;
const LEADER_ID: usize = 2;
const OBSERVER_IDS: [usize; 2] = [3, 4];

pub(crate) fn tests() -> Vec<TestCase> {
    let (ours, java) = (ServerKind::under_test(), ServerKind::reference());
    let case =
        |name: &str, leader: ServerKind, follower: ServerKind, observer: ServerKind| TestCase {
            name: name.to_owned(),
            run: Box::new(move || check_observer_master(leader, follower, observer)),
        };
    vec![
        case("oxkeeper_observers_on_oxkeeper_follower", ours, ours, ours),
        case("apache_observers_on_oxkeeper_follower", ours, ours, java),
        case("oxkeeper_observers_on_apache_follower", java, java, ours),
        case(
            "oxkeeper_follower_between_apache_leader_and_observers",
            java,
            ours,
            java,
        ),
    ]
}

fn check_observer_master(
    leader: ServerKind,
    follower: ServerKind,
    observer: ServerKind,
) -> Result<(), SkipReason> {
    let port = ReservedPort::reserve();
    let plan = EnsembleBuilder::with_voters(&[follower, leader])
        .with_observers(&[observer; 2])
        .with_config("observerMasterPort", &port.number().to_string());
    let mut ensemble = plan.build();
    ensemble.start(LEADER_ID)?;
    ensemble.start(FOLLOWER_ID)?;
    ensemble.wait_until_all_serving();
    assert_eq!(
        ensemble.wait_for_leader(),
        LEADER_ID,
        "the higher ID must lead"
    );
    let mut client = Client::connect(ensemble.client_address(LEADER_ID));
    client.create("/before", b"what observers are brought up to", 0);
    client.close();
    ensemble.start_all()?;
    wait_for_observer_connections(port.number());
    let metrics = ensemble.send_four_letter_word(OBSERVER_IDS[0], "mntr");
    let master = format!("zk_observer_master_id\t{FOLLOWER_ID}\n");
    // Apache ZooKeeper may name the leader, whose observer master address is the same on one host.
    assert!(
        observer != ServerKind::Oxkeeper || metrics.contains(&master),
        "{metrics}"
    );
    service::run_service_checks(&ensemble, "/service");
    check_pings_are_forwarded(&ensemble);

    print_line("   observers reconnect to a restarted follower");
    for observer in OBSERVER_IDS {
        ensemble.kill(observer);
    }
    ensemble.kill(FOLLOWER_ID);
    ensemble.start_all()?;
    wait_for_observer_connections(port.number());
    let mut client = Client::connect(ensemble.client_address(OBSERVER_IDS[0]));
    client.create("/after", b"", 0);
    client.close();
    ensemble.assert_members_consistent();
    ensemble.stop_all();
    Ok(())
}

/// Waits until the observers have connected to the observer master port, on which only a follower
/// listens.
#[track_caller]
fn wait_for_observer_connections(port: u16) {
    wait_for("the observers at the follower", || {
        (count_connections_to_port(port) == OBSERVER_IDS.len()).then_some(())
    });
}

/// Returns the number of connections to this port on this machine.
fn count_connections_to_port(port: u16) -> usize {
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"];
    let texts = tables.map(|table| fs::read_to_string(table).unwrap_or_default());
    let lines = texts.iter().flat_map(|text| text.lines().skip(1));
    let expected = format!(":{port:04X}");
    // The columns are number, local address, remote address and state; 01 is an established
    // connection.
    let ours = lines.filter(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        matches!(columns[..], [_, _, remote, "01", ..] if remote.ends_with(&expected))
    });
    ours.count()
}

/// Checks that a session on an observer stays alive past its timeout when the client sends only
/// pings. This requires the follower to report the session's activity to the leader.
#[track_caller]
fn check_pings_are_forwarded(ensemble: &Ensemble) {
    print_line("   a session that only pings stays alive");
    let mut clients = OBSERVER_IDS.map(|sid| {
        let client = Client::open_session(ensemble.client_address(sid), 4000);
        let mut client = client.expect("a handshake");
        client.create(&format!("/alive-{sid}"), b"", EPHEMERAL);
        client
    });
    for _ in 0..12 {
        std::thread::sleep(std::time::Duration::from_millis(500));
        for client in &mut clients {
            let reply = client.call_with_xid(-2, op::PING, &JuteWriter::new());
            assert_eq!(reply.error, 0);
        }
    }
    let mut other = Client::connect(ensemble.client_address(LEADER_ID));
    for sid in OBSERVER_IDS {
        assert!(
            other.get(&format!("/alive-{sid}")).is_some(),
            "server {sid}"
        );
    }
    other.close();
    for client in clients {
        client.close();
    }
}
