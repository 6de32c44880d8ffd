//! Recognizes TCP health checks, which must not be logged as failed handshakes.

use tokio::net::TcpStream;

/// Waits for the first byte without consuming it. Returns whether the peer closed or reset the
/// connection instead. The caller enforces the timeout.
pub async fn is_tcp_health_check(stream: &TcpStream) -> bool {
    matches!(stream.peek(&mut [0]).await, Ok(0) | Err(_))
}
