//! Reads the metrics on a Prometheus port.

use std::io::{self, ErrorKind};
use std::time::Duration;

use ox_proto::Endpoint;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_METRICS_BYTES: u64 = 16 << 20;

/// Returns the response to `GET /metrics`, including its header.
pub(crate) async fn scrape(port: &Endpoint) -> io::Result<String> {
    let response = timeout(SCRAPE_TIMEOUT, fetch(port)).await;
    response.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
}

async fn fetch(port: &Endpoint) -> io::Result<String> {
    let mut stream = TcpStream::connect((&*port.host, port.port)).await?;
    // HTTP/1.0 has no chunked encoding, so the response ends with the connection.
    let request = format!("GET /metrics HTTP/1.0\r\nHost: {port}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    stream
        .take(MAX_METRICS_BYTES)
        .read_to_end(&mut response)
        .await?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}
