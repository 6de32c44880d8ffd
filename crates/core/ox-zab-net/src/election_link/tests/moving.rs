//! Members are configured as `localhost`, and a member that has moved listens on another loopback
//! address.

use super::super::locator::on_identify;
use super::*;

const MOVED_ID: ServerId = ServerId(2);
const WITNESS_ID: ServerId = ServerId(3);

const NEW_IP: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(127, 0, 0, 2));

fn parse_members(text: &str) -> MemberConfigs {
    MemberConfigs {
        committed: Arc::new(EnsembleConfig::parse(text).unwrap()),
        last_seen: None,
    }
}

/// Starts a transport on [`NEW_IP`]. The fake peer holds the same port on the old address.
async fn start_moved(server: ServerId) -> (ElectionTransport, ElectionReceiver, FakePeer) {
    for _ in 0..20 {
        let old = FakePeer::listen().await;
        let endpoint = [Endpoint::new(NEW_IP.to_string(), old.port)];
        let (settings, members) = (test_election_settings(server), build_member_configs(&[]));
        // The port may be taken on the new address.
        if let Ok((mesh, votes)) =
            ElectionTransport::bind(settings, &endpoint, members, Arc::default()).await
        {
            return (mesh, votes, old);
        }
    }
    panic!("cannot bind any port on {NEW_IP}");
}

fn set_members(meshes: &[&ElectionTransport], ports: &[(ServerId, u16)]) {
    let line = |(id, port): &(ServerId, u16)| format!("server.{}=localhost:0:{port}\n", id.0);
    let text: String = ports.iter().map(line).collect();
    for mesh in meshes {
        mesh.set_members(parse_members(&text));
    }
}

async fn next_message(votes: &mut ElectionReceiver) -> ServerId {
    loop {
        if let ElectionEvent::Message { from, .. } = with_test_timeout(votes.next()).await {
            return from;
        }
    }
}

/// Connects to a member with a configured attempt that never completes.
async fn connect_past_black_hole(mesh: &ElectionTransport, port: u16) -> TcpStream {
    let (route, endpoints) = (mesh.route_to(MOVED_ID), [Endpoint::new("localhost", port)]);
    let stream = route.connect(&endpoints, std::future::pending()).await;
    stream.unwrap()
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs 127.0.0.2")]
async fn moved_member_is_found_through_a_witness() {
    let (own, mut own_votes, own_port) = start_transport_under_test().await;
    let (witness, _, witness_port) = start_transport(test_election_settings(WITNESS_ID)).await;
    let (moved, mut moved_votes, old) = start_moved(MOVED_ID).await;
    let ports = [
        (OWN_ID, own_port),
        (WITNESS_ID, witness_port),
        (MOVED_ID, old.port),
    ];
    set_members(&[&own, &witness, &moved], &ports);
    let _refusing = old.refuse_connections().await;
    witness.restore_sightings([(MOVED_ID, NEW_IP)].into());
    let vote = Notification {
        config: Some(Bytes::new()),
        data: Some(ox_proto::DataStatus::default()),
        version: Notification::FORMAT_VERSION,
        ..Notification::parse(&[0; 40]).unwrap()
    };
    witness.send(OWN_ID, vote.to_bytes());
    assert_eq!(next_message(&mut own_votes).await, WITNESS_ID);
    let moves = own.watch_moves();
    own.send(MOVED_ID, b"vote".to_vec());
    let quorum_port = TcpListener::bind((NEW_IP, 0)).await.unwrap();
    let address = quorum_port.local_addr().unwrap();
    let stream = with_test_timeout(connect_past_black_hole(&own, address.port())).await;
    assert_eq!(stream.peer_addr().unwrap(), address);
    assert_eq!(next_message(&mut moved_votes).await, OWN_ID);
    assert_eq!(moves.borrow()[&MOVED_ID], NEW_IP);
    // The member channel uses configured addresses only.
    let call = own.mesh.channel.call(MOVED_ID, vec![], TEST_TIMEOUT).await;
    assert!(matches!(call, Err(MemberCallError::Unreachable(_))));
}

#[tokio::test]
async fn joining_server_is_sighted_once_it_is_a_member() {
    const JOINER_ID: ServerId = ServerId(OWN_ID.0 + 1);
    let (own, mut own_votes, own_port) = start_transport_under_test().await;
    let (joiner, _votes, joiner_port) = start_transport(test_election_settings(JOINER_ID)).await;
    let ports = [(OWN_ID, own_port), (JOINER_ID, joiner_port)];
    set_members(&[&own], &ports[..1]);
    set_members(&[&joiner], &ports);
    joiner.send(OWN_ID, b"vote".to_vec());
    assert_eq!(next_message(&mut own_votes).await, JOINER_ID);
    assert_eq!(own.mesh.addresses.sighting(JOINER_ID), None);
    set_members(&[&own], &ports);
    let sighting = own.mesh.addresses.sighting(JOINER_ID);
    assert!(sighting.is_some_and(|it| it.ip.is_loopback()));
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs 127.0.0.2")]
async fn member_that_answers_at_its_configured_address_is_not_redirected() {
    let (own, _, own_port) = start_transport_under_test().await;
    let (impostor, _, real) = start_moved(MOVED_ID).await;
    set_members(
        &[&own, &impostor],
        &[(OWN_ID, own_port), (MOVED_ID, real.port)],
    );
    own.restore_sightings([(MOVED_ID, NEW_IP)].into());
    // The quorum port hangs, but the election port answers.
    let search_ends = async {
        let mut changes = own.mesh.addresses.changes.subscribe();
        let _recheck = real.listener.accept().await.unwrap();
        changes.changed().await.unwrap();
    };
    tokio::select! {
        _ = connect_past_black_hole(&own, real.port) => panic!("connected to the impostor"),
        () = with_test_timeout(search_ends) => {}
    }
    assert_eq!(own.mesh.addresses.confirmed(MOVED_ID), None);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs 127.0.0.2")]
async fn other_server_at_the_source_address_is_not_used() {
    let (own, _, own_port) = start_transport_under_test().await;
    let (other, _, old) = start_moved(WITNESS_ID).await;
    let port = old.port;
    set_members(&[&own, &other], &[(OWN_ID, own_port), (MOVED_ID, port)]);
    let _refusing = old.refuse_connections().await;
    own.restore_sightings([(MOVED_ID, NEW_IP)].into());
    let rejected = async {
        let mut changes = own.mesh.addresses.changes.subscribe();
        while !own.mesh.addresses.is_rejected(MOVED_ID, NEW_IP) {
            changes.changed().await.unwrap();
        }
    };
    tokio::select! {
        _ = connect_past_black_hole(&own, port) => panic!("connected to the wrong server"),
        () = with_test_timeout(rejected) => {}
    }
}

#[tokio::test]
async fn member_of_another_ensemble_does_not_identify_itself() {
    let (own, _, _) = start_transport_under_test().await;
    for (own_host, names, expected) in [
        ("Five", "5=five\n2=elsewhere\n", true),
        ("five", "5=other\n2=two\n", false),
        ("0.0.0.0", "5=other\n2=two\n", true),
        ("0.0.0.0", "5=two\n2=elsewhere\n", false),
        ("0.0.0.0", "", false),
    ] {
        own.set_members(parse_members(&format!(
            "server.5={own_host}:1:2\nserver.2=two:1:2"
        )));
        let reply = on_identify(&own.mesh, names.as_bytes());
        assert_eq!(reply.is_ok(), expected, "{own_host} {names}");
    }
}

#[tokio::test]
async fn name_of_a_member_that_was_never_dialed_is_resolved() {
    // No other test uses this spelling.
    let endpoint = Endpoint::new("LocalHost", 1);
    let (own, _votes, _) = start_transport_under_test().await;
    own.set_members(parse_members("server.2=LocalHost:0:1"));
    own.restore_sightings([(MOVED_ID, NEW_IP)].into());
    with_test_timeout(async {
        while crate::last_resolved::known_addresses(&endpoint).is_none() {
            tokio::task::yield_now().await;
        }
    })
    .await;
}
