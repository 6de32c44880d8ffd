//! Input that arrives during a hold.

use std::future::poll_fn;
use std::net::Ipv4Addr;
use std::task::Poll;
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::fixture::wait_until;
use crate::connection::socket::ClientSocket;
use crate::connection::stream::ClientStream;

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's SO_RCVLOWAT")]
async fn muted_input_is_reported_when_the_hold_ends() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut client = TcpStream::connect(address).await.unwrap();
    let mut stream = ClientStream::new(ClientSocket::Plain(listener.accept().await.unwrap().0));
    // A new socket counts as readable until a read has failed.
    stream.read_available(&mut [0; 100]).unwrap_err();

    stream.mute_input().unwrap();
    client.write_all(b"request").await.unwrap();
    wait_until(|| stream.unread_bytes() > 0).await;
    // This lets the runtime poll for I/O.
    tokio::task::yield_now().await;
    let readable = poll_fn(|cx| Poll::Ready(stream.poll_readable(cx))).await;
    assert!(readable.is_pending());

    stream.unmute_input().unwrap();
    let readable = timeout(Duration::from_secs(60), stream.readable()).await;
    readable.unwrap().unwrap();
    assert_eq!(stream.read_available(&mut [0; 100]).unwrap(), 7);
}
