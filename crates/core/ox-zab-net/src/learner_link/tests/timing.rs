//! Timeout tests, which run on tokio's paused clock.

use tokio::io::{DuplexStream, duplex};
use tokio::time::Instant;

use super::*;
use crate::learner_link::inbound::InboundDecoder;
use crate::learner_link::run::{run_receive_loop, run_send_loop, run_until_closed};

const LINK_TIMEOUT: Duration = Duration::from_secs(10);

fn new_shared_state() -> Arc<SharedLinkState> {
    let settings = LinkSettings {
        read_timeout: LINK_TIMEOUT,
        ..test_link_settings()
    };
    SharedLinkState::new(CancellationToken::new(), &settings)
}

/// Receives data from a peer that never disconnects, until the local side closes the connection.
/// Returns the close reason and the time of the close.
async fn receive_until_closed(
    shared: &SharedLinkState,
    peer: DuplexStream,
) -> (CloseReason, Duration) {
    let (events, mut received) = mpsc::channel::<LinkEvent>(100);
    let begun = Instant::now();
    let inbound = InboundDecoder::from_learner(MAX_PACKET_LENGTH, Vec::new());
    let Err(reason) = run_receive_loop(shared, peer, inbound, &events).await;
    received.close();
    (reason, begun.elapsed())
}

#[tokio::test(start_paused = true)]
async fn partial_packet_hits_read_timeout() {
    let (peer, mut ours) = duplex(100);
    ours.write_all(&[0, 0, 0, 5]).await.unwrap();
    let (reason, after) = receive_until_closed(&new_shared_state(), peer).await;
    assert!(matches!(reason, CloseReason::ReadTimeout), "{reason}");
    assert_eq!(after.as_secs(), 10);
}

#[tokio::test(start_paused = true)]
async fn read_timeout_can_be_changed() {
    let (peer, mut ours) = duplex(100);
    let shared = new_shared_state();
    let link = QuorumLink::new(Arc::clone(&shared));
    let change = async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        link.set_read_timeout(Duration::from_secs(2));
        ours.write_all(&[0]).await.unwrap();
    };
    let ((reason, after), ()) = tokio::join!(receive_until_closed(&shared, peer), change);
    assert!(matches!(reason, CloseReason::ReadTimeout), "{reason}");
    assert_eq!(after.as_secs(), 7);
}

#[tokio::test(start_paused = true)]
async fn setting_the_read_timeout_restarts_it() {
    let (peer, _ours) = duplex(100);
    let shared = new_shared_state();
    let link = QuorumLink::new(Arc::clone(&shared));
    let restart = async {
        tokio::time::sleep(Duration::from_secs(5)).await;
        link.set_read_timeout(Duration::from_secs(10));
    };
    let ((_, after), ()) = tokio::join!(receive_until_closed(&shared, peer), restart);
    assert_eq!(after.as_secs(), 15);
}

#[tokio::test(start_paused = true)]
async fn read_timeout_starts_after_source_is_sent() {
    let (silent, _ours) = duplex(10);
    let (peer, mut ours) = duplex(10);
    let shared = new_shared_state();
    let link = QuorumLink::new(Arc::clone(&shared));
    link.append_source(Box::new(ChunkSource {
        left: vec![vec![1; 50]],
        failing: false,
    }));
    link.send_encoded(&[2; 10]);
    link.flush();
    let read_slowly = async {
        for _ in 0..6 {
            tokio::time::sleep(Duration::from_secs(6)).await;
            ours.read_exact(&mut [0; 10]).await.unwrap();
        }
        std::future::pending::<()>().await
    };
    let reports = std::cell::Cell::new(0);
    let (reason, after) = tokio::select! {
        receive_until_closed = receive_until_closed(&shared, silent) => receive_until_closed,
        ended = run_send_loop(&shared, peer, None, || reports.set(reports.get() + 1)) => match ended {
            Ok(never) => match never {},
            Err(reason) => panic!("{reason}"),
        },
        () = read_slowly => unreachable!(),
    };
    assert!(matches!(reason, CloseReason::ReadTimeout), "{reason}");
    // The source's last bytes are written at the fourth read. Writing the packet after it does not
    // extend the timeout.
    assert_eq!(after.as_secs(), 4 * 6 + 10);
    assert_eq!(reports.get(), 4);
}

#[tokio::test(start_paused = true)]
async fn write_times_out_only_without_progress() {
    let (peer, mut ours) = duplex(10);
    let shared = new_shared_state();
    let link = QuorumLink::new(Arc::clone(&shared));
    link.send_encoded(&[1; 100]);
    link.flush();
    let begun = Instant::now();
    let read_some = async {
        for _ in 0..6 {
            tokio::time::sleep(Duration::from_secs(9)).await;
            let mut piece = [0; 10];
            ours.read_exact(&mut piece).await.unwrap();
        }
        std::future::pending::<()>().await
    };
    let reason = tokio::select! {
        ended = run_send_loop(&shared, peer, None, || {}) => {
            let Err(reason) = ended;
            reason
        }
        () = read_some => unreachable!(),
    };
    assert!(matches!(reason, CloseReason::WriteTimeout), "{reason}");
    assert_eq!(begun.elapsed().as_secs(), 6 * 9 + 10);
}

#[tokio::test(start_paused = true)]
async fn idle_writer_does_not_time_out() {
    let (peer, _ours) = duplex(10);
    let shared = new_shared_state();
    let sending = timeout(
        Duration::from_secs(1000),
        run_send_loop(&shared, peer, None, || {}),
    );
    assert!(sending.await.is_err());
}

#[tokio::test(start_paused = true)]
async fn dropped_link_does_not_wait_for_a_stalled_peer() {
    let (peer, _ours) = duplex(10);
    let (events, _received) = mpsc::channel::<LinkEvent>(1);
    let shared = new_shared_state();
    let link = QuorumLink::new(Arc::clone(&shared));
    link.send_encoded(&[1; 100]);
    link.flush();
    drop(link);
    let sending = async {
        let Err(reason) = run_send_loop(&shared, peer, None, || {}).await;
        reason
    };
    let closing = run_until_closed(Arc::clone(&shared), &events, sending);
    assert!(timeout(Duration::from_millis(1), closing).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn timeout_after_drop_emits_no_event() {
    let (events, mut received) = mpsc::channel::<LinkEvent>(1);
    let shared = new_shared_state();
    drop(QuorumLink::new(Arc::clone(&shared)));
    run_until_closed(shared, &events, async { CloseReason::ReadTimeout }).await;
    assert!(received.try_recv().is_err());
}

#[tokio::test(start_paused = true)]
async fn link_without_room_is_not_read_and_does_not_time_out() {
    let (peer, mut ours) = duplex(1000);
    let shared = new_shared_state();
    let mut link = QuorumLink::new(Arc::clone(&shared));
    link.set_receive_room(1);
    let (events, mut received) = mpsc::channel::<LinkEvent>(100);
    let inbound = InboundDecoder::from_learner(MAX_PACKET_LENGTH, Vec::new());
    let packet = encode_packet(&follower_info());
    let owner = async {
        ours.write_all(&packet).await.unwrap();
        let first = receive_packets(&mut received, link.id(), 1).await;
        ours.write_all(&packet).await.unwrap();
        assert!(timeout(2 * LINK_TIMEOUT, received.recv()).await.is_err());
        link.on_packets_taken(&first);
        link.set_receive_room(1);
        assert_eq!(receive_packets(&mut received, link.id(), 1).await, first);
    };
    tokio::select! {
        Err(reason) = run_receive_loop(&shared, peer, inbound, &events) => panic!("{reason}"),
        () = owner => {}
    }
}
