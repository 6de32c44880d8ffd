use tokio::time::sleep;

use super::*;

const HIGHER_ID: ServerId = ServerId(7);
const LOWER_ID: ServerId = ServerId(2);

const LOOKING_VOTE: [u8; 40] = [0; 40];

/// Resends a vote, as an election does, until the peer gets a new connection.
async fn resend_until_dialed(mesh: &ElectionTransport, to: ServerId, peer: &FakePeer) -> TcpStream {
    let resend = async {
        loop {
            mesh.send(to, LOOKING_VOTE.to_vec());
            sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        (stream, _) = peer.accept_with_initial_message() => stream,
        stream = resend => stream,
    }
}

#[tokio::test]
async fn silent_connection_to_lower_id_is_replaced_before_it_is_closed() {
    let (mesh, mut votes, _, peer) = start_with_peer(LOWER_ID).await;
    let old = resend_until_dialed(&mesh, LOWER_ID, &peer).await;
    let mut new = resend_until_dialed(&mesh, LOWER_ID, &peer).await;
    assert_eq!(receive_message(&mut new).await, LOOKING_VOTE);
    send_message(&mut new, b"answer").await;
    assert_eq!(
        receive_vote(&mut votes).await,
        (LOWER_ID, b"answer".to_vec())
    );
    let mut old = old.into_std().unwrap();
    let still_open = io::copy(&mut old, &mut io::sink()).unwrap_err();
    assert_eq!(still_open.kind(), io::ErrorKind::WouldBlock);
    mesh.shutdown().await;
}

#[tokio::test]
async fn silent_higher_id_is_asked_to_dial_back() {
    let (mesh, mut votes, port, peer) = start_with_peer(HIGHER_ID).await;
    let greeting = encode_initial_message(HIGHER_ID, peer.port);
    let mut old = connect_and_send(port, &greeting).await;
    send_message(&mut old, b"here").await;
    receive_vote(&mut votes).await;
    expect_closed(&mut resend_until_dialed(&mesh, HIGHER_ID, &peer).await).await;
    let mut new = connect_and_send(port, &greeting).await;
    assert_eq!(receive_message(&mut new).await, LOOKING_VOTE);
    mesh.shutdown().await;
}

#[test]
fn close_is_not_reported_unless_the_replacement_failed() {
    for has_failed in [false, true] {
        let members = build_member_configs(&[(OWN_ID, 1), (HIGHER_ID, 2)]);
        let mut peers = PeerTable::new(OWN_ID, members);
        let old = peers.register_connection(HIGHER_ID, false);
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let vote = Bytes::from_static(&LOOKING_VOTE);
        let dials = [0, 1, 2, 3].map(|it| peers.replace_if_silent(HIGHER_ID, &vote, at(it)));
        assert_eq!(dials.map(|it| it.is_some()), [false, false, true, false]);
        if has_failed {
            peers.cancel_replacement(HIGHER_ID)
        } else {
            peers.on_dial_back_requested(HIGHER_ID, at(3))
        }
        peers.on_dial_failed(HIGHER_ID);
        assert_eq!(peers.on_closed(HIGHER_ID, old.number, at(60)), has_failed);
    }
}
