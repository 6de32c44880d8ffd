use tokio::net::TcpSocket;

use super::*;
use crate::golden;

#[tokio::test]
async fn accepted_link_starts_with_follower_info() {
    let (mesh, mut events, port) = start_leader_transport(test_link_settings()).await;
    let (mut stream, link) = connect_fake_learner(port, &mut events).await;
    let ack = QuorumPacket::without_data(PacketType::Ack, Zxid(7));
    for byte in encode_packet(&ack) {
        stream.write_all(&[byte]).await.unwrap();
    }
    assert_eq!(receive_packets(&mut events, link.id(), 1).await[0], ack);
    link.send_packet_parts(PacketType::Ping, Zxid(9), None);
    link.send(&ack);
    link.flush();
    let expected = [
        encode_packet(&QuorumPacket::without_data(PacketType::Ping, Zxid(9))),
        encode_packet(&ack),
    ]
    .concat();
    assert_eq!(read_exactly(&mut stream, expected.len()).await, expected);
    mesh.shutdown().await;
}

#[tokio::test]
async fn captured_learner_stream_is_delivered() {
    let (mesh, mut events, port) = start_leader_transport(test_link_settings()).await;
    let bytes = golden::load_stream_bytes("basic/033-learner-1-to-2", true);
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let address = stream.local_addr().unwrap();
    let sent = bytes.clone();
    let sender = tokio::spawn(async move {
        stream.write_all(&sent).await.unwrap();
        stream
    });
    let link = expect_accepted_event(&mut events, address).await;
    let mut written = Vec::new();
    while written.len() < bytes.len() {
        for packet in receive_packets(&mut events, link.id(), 1).await {
            packet.encode(&mut written);
        }
    }
    assert!(written == bytes);
    drop(sender.await.unwrap());
    let reason = expect_close_event(&mut events, link.id()).await;
    assert!(matches!(reason, CloseReason::Ended), "{reason}");
    mesh.shutdown().await;
}

#[tokio::test]
async fn invalid_first_packet_closes_without_event() {
    let (mesh, mut events, port) = start_leader_transport(test_link_settings()).await;
    let ack = encode_packet(&QuorumPacket::without_data(PacketType::Ack, Zxid(7)));
    let mut long = Vec::new();
    QuorumPacket::write(
        PacketType::FollowerInfo,
        Zxid::ZERO,
        Some(&[0; 257]),
        &mut long,
    );
    let mut endless = encode_packet(&follower_info());
    endless.truncate(36);
    endless.extend_from_slice(&(1_i32 << 10).to_be_bytes());
    endless.extend_from_slice(&[0; 400]);
    for bytes in [ack, long[..16].to_vec(), endless] {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        stream.write_all(&bytes).await.unwrap();
        expect_closed(&mut stream).await;
    }
    // An event for any of those connections would precede this learner's.
    connect_fake_learner(port, &mut events).await;
    mesh.shutdown().await;
}

#[tokio::test]
async fn incomplete_handshake_times_out() {
    let (mesh, _events, port) = start_leader_transport(LinkSettings {
        read_timeout: Duration::from_millis(20),
        ..test_link_settings()
    })
    .await;
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    stream
        .write_all(&encode_packet(&follower_info())[..39])
        .await
        .unwrap();
    expect_closed(&mut stream).await;
    mesh.shutdown().await;
}

#[tokio::test]
async fn idle_connections_do_not_lock_out_learner() {
    let (mesh, mut events, port) = start_leader_transport(test_link_settings()).await;
    let mut silent = std::collections::VecDeque::new();
    for _ in 0..1000 {
        silent.push_back(TcpStream::connect(("127.0.0.1", port)).await.unwrap());
        if 400 < silent.len() {
            // The handshake limit has been exceeded since this connection arrived, so it was
            // evicted.
            expect_closed(&mut silent.pop_front().unwrap()).await;
        }
    }
    connect_fake_learner(port, &mut events).await;
    mesh.shutdown().await;
}

#[tokio::test]
async fn oversized_packet_closes_link() {
    let (mesh, mut events, port) = start_leader_transport(test_link_settings()).await;
    let (mut stream, link) = connect_fake_learner(port, &mut events).await;
    let mut packet = Vec::new();
    QuorumPacket::write(
        PacketType::Ack,
        Zxid(7),
        Some(&[0; MAX_PACKET_LENGTH + 1]),
        &mut packet,
    );
    stream.write_all(&packet[..16]).await.unwrap();
    let reason = expect_close_event(&mut events, link.id()).await;
    assert!(matches!(reason, CloseReason::Malformed(_)), "{reason}");
    expect_closed(&mut stream).await;
    mesh.shutdown().await;
}

#[tokio::test]
async fn eof_inside_packet_is_an_error() {
    let (mesh, mut events, port) = start_leader_transport(test_link_settings()).await;
    let (mut stream, link) = connect_fake_learner(port, &mut events).await;
    stream.write_all(&[0, 0, 0]).await.unwrap();
    drop(stream);
    let reason = expect_close_event(&mut events, link.id()).await;
    assert!(matches!(reason, CloseReason::Broken(_)), "{reason}");
    link.send_packet_parts(PacketType::Ping, Zxid(9), None);
    assert_eq!(link.queued_bytes(), 0);
    mesh.shutdown().await;
}

#[tokio::test]
async fn dropped_link_closes_without_event() {
    let (mesh, mut events, port) = start_leader_transport(test_link_settings()).await;
    let (mut first, link) = connect_fake_learner(port, &mut events).await;
    drop(link);
    expect_closed(&mut first).await;
    connect_fake_learner(port, &mut events).await;
    mesh.shutdown().await;
}

#[tokio::test]
async fn packet_flushed_before_drop_is_delivered() {
    let (_transport, mut events, port) = start_leader_transport(test_link_settings()).await;
    let ping = QuorumPacket::without_data(PacketType::Ping, Zxid(1));
    let expected = encode_packet(&ping);
    // `select!` polls its branches in random order.
    for _ in 0..32 {
        let (mut stream, link) = connect_fake_learner(port, &mut events).await;
        // The runtime has one thread, so the writer cannot run before the drop.
        link.send(&ping);
        link.flush();
        drop(link);
        assert_eq!(read_exactly(&mut stream, expected.len()).await, expected);
        expect_closed(&mut stream).await;
    }
}

#[tokio::test]
async fn links_close_when_transport_or_receiver_is_dropped() {
    let (mesh, mut events, port) = start_leader_transport(test_link_settings()).await;
    let (mut stream, _link) = connect_fake_learner(port, &mut events).await;
    with_test_timeout(mesh.shutdown()).await;
    expect_closed(&mut stream).await;
    assert!(TcpStream::connect(("127.0.0.1", port)).await.is_err());

    let (mesh, mut events, port) = start_leader_transport(test_link_settings()).await;
    let (mut stream, _link) = connect_fake_learner(port, &mut events).await;
    drop(events);
    let ack = encode_packet(&QuorumPacket::without_data(PacketType::Ack, Zxid(7)));
    stream.write_all(&ack).await.unwrap();
    expect_closed(&mut stream).await;
    drop(mesh);
}

#[tokio::test]
async fn full_event_queue_applies_backpressure() {
    let (mesh, mut events, port) = start_leader_transport(test_link_settings()).await;
    let (stream, link) = connect_fake_learner(port, &mut events).await;
    let (mut reader, mut writer) = stream.into_split();
    const PACKET_COUNT: i64 = 2000;
    let sender = tokio::spawn(async move {
        for zxid in 0..PACKET_COUNT {
            let packet = QuorumPacket::with_data(PacketType::Ack, Zxid(zxid), vec![0; 20_000]);
            writer.write_all(&encode_packet(&packet)).await.unwrap();
        }
        writer
    });
    // The link still writes while it does not read.
    link.send_packet_parts(PacketType::Ping, Zxid(9), None);
    link.flush();
    let mut ping = [0; 20];
    with_test_timeout(reader.read_exact(&mut ping))
        .await
        .unwrap();
    assert!(!sender.is_finished());
    let all = receive_packets(
        &mut events,
        link.id(),
        usize::try_from(PACKET_COUNT).unwrap(),
    )
    .await;
    assert!((0..PACKET_COUNT).eq(all.iter().map(|packet| packet.zxid.0)));
    sender.await.unwrap();
    mesh.shutdown().await;
}

/// Connects from another loopback address, because repeated attempts to connect to an unused local
/// port can cause a TCP self-connection.
async fn connect_from_other_address(port: u16) -> io::Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(([127, 0, 0, 2], 0).into())?;
    socket.connect(([127, 0, 0, 1], port).into()).await
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs 127.0.0.2")]
async fn observer_port_binds_when_free_and_closes_on_drop() {
    let (mesh, mut events) = create_transport(test_link_settings());
    let reservation = ox_platform::current().reserve_port(([127, 0, 0, 1], 0).into());
    let reservation = reservation.unwrap();
    let taken = TcpListener::bind(reservation.address).await.unwrap();
    let port = reservation.address.port();
    let serving = mesh.serve_observers(vec![loopback_endpoint(port)]);
    // The runtime has one thread, so the first bind attempt has failed by now.
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    drop(taken);
    let dialing = async {
        loop {
            match connect_from_other_address(port).await {
                Ok(stream) => break stream,
                Err(_) => tokio::time::sleep(Duration::from_millis(1)).await,
            }
        }
    };
    let mut observer = with_test_timeout(dialing).await;
    observer
        .write_all(&encode_packet(&follower_info()))
        .await
        .unwrap();
    let LinkEvent::Accepted { link, port: at, .. } = next_link_event(&mut events).await else {
        panic!("not accepted");
    };
    assert_eq!(at, LearnerPortKind::ObserverMaster);
    receive_packets(&mut events, link.id(), 1).await;
    drop(serving);
    let closing = async {
        while connect_from_other_address(port).await.is_ok() {
            tokio::task::yield_now().await;
        }
    };
    with_test_timeout(closing).await;
    // Existing links stay open.
    link.send(&follower_info());
    link.flush();
    read_exactly(&mut observer, 40).await;
    mesh.shutdown().await;
}
