//! A TCP relay that passes a server's output on slowly, and its client's requests at once.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

/// One chunk per interval is 60 kB/s.
const CHUNK_BYTES: usize = 6000;
const CHUNK_INTERVAL: Duration = Duration::from_millis(100);

/// Starts a relay that runs until the process exits, and returns its address.
pub(super) fn start_slow_relay(server: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("bind a port");
    let address = listener.local_addr().expect("the socket is bound");
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || relay(&client, &TcpStream::connect(server)?));
        }
    });
    address
}

/// Relays until either direction fails, so the client notices a reset before the buffered output.
fn relay(client: &TcpStream, server: &TcpStream) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let pump = |mut from: &TcpStream, mut to: &TcpStream, pause| {
        let mut chunk = [0; CHUNK_BYTES];
        while let Ok(length @ 1..) = from.read(&mut chunk)
            && to.write_all(&chunk[..length]).is_ok()
        {
            thread::sleep(pause);
        }
        from.shutdown(Shutdown::Both)
            .and(to.shutdown(Shutdown::Both))
    };
    thread::scope(|scope| {
        scope.spawn(|| pump(client, server, Duration::ZERO));
        pump(server, client, CHUNK_INTERVAL)
    })
}
