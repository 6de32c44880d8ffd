//! HTTP requests over raw sockets and through curl.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use crate::output::Capture as _;

use serde_json::{Map, Value};

/// The response timeout.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// An HTTP response.
#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    /// The status line and headers, in lower case.
    pub head: String,
    pub body: String,
}

impl HttpResponse {
    #[track_caller]
    pub fn parse_json(&self) -> Map<String, Value> {
        let value: Value = serde_json::from_str(&self.body).expect("parse the JSON");
        value.as_object().expect("an object").clone()
    }
}

/// Returns the loopback socket address with this port.
pub fn loopback_address(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Sends a raw HTTP request to a loopback port, and reads the response until EOF.
#[track_caller]
pub fn send_raw_request(port: u16, request: &str) -> HttpResponse {
    let mut stream = TcpStream::connect(loopback_address(port)).expect("connect to the server");
    stream
        .write_all(request.as_bytes())
        .expect("write to the stream");
    read(&mut stream)
}

/// Reads an HTTP response until the server closes the connection.
#[track_caller]
pub fn read(stream: &mut TcpStream) -> HttpResponse {
    stream
        .set_read_timeout(Some(WAIT_TIMEOUT))
        .expect("set the socket timeout");
    let mut text = String::new();
    stream
        .read_to_string(&mut text)
        .expect("read from the stream");
    let (head, body) = text
        .split_once("\r\n\r\n")
        .expect("the response has headers");
    let status = head
        .split(' ')
        .nth(1)
        .and_then(|status| status.parse().ok());
    HttpResponse {
        status: status.expect("a status"),
        head: head.to_ascii_lowercase(),
        body: body.to_owned(),
    }
}

/// Sends an HTTP request to a loopback port. Each header in `headers` must end with CRLF.
#[track_caller]
pub fn send_request(
    port: u16,
    method: &str,
    path: &str,
    headers: &str,
    body: &str,
) -> HttpResponse {
    let length = body.len();
    send_raw_request(
        port,
        &format!(
            "{method} {path} HTTP/1.1\r\n{headers}Connection: close\r\n\
             Content-Length: {length}\r\n\r\n{body}"
        ),
    )
}

#[track_caller]
pub fn send(port: u16, method: &str, path: &str) -> HttpResponse {
    send_raw_request(
        port,
        &format!("{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"),
    )
}

/// Sends a GET request to the AdminServer.
#[track_caller]
pub fn get(port: u16, command: &str) -> HttpResponse {
    send(port, "GET", &format!("/commands/{command}"))
}

/// Runs curl and returns the response, if there is one.
pub fn run_curl(arguments: &[&str]) -> Option<HttpResponse> {
    let head = tempfile::NamedTempFile::new().expect("create a temporary file");
    let mut command = Command::new("curl");
    command.args(["--silent", "--max-time", "60", "--dump-header"]);
    let output = command.arg(head.path()).args(arguments).capture();
    let head = std::fs::read_to_string(head.path()).expect("read the file");
    // A `100 Continue` response adds a second header block.
    let head = head
        .trim_end()
        .rsplit("\r\n\r\n")
        .next()?
        .to_ascii_lowercase();
    let status = head.split(' ').nth(1)?.trim().parse().ok()?;
    output.status.success().then_some(HttpResponse {
        status,
        head,
        body: output.stdout,
    })
}
