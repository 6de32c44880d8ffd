//! Runs the load generator against a mock server with TLS.

use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::thread;

use ox_jute::{Jute as _, decode, end_frame, start_frame};
use ox_proto::{ConnectResponse, ReplyHeader, RequestHeader, SessionId, Zxid};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::*;
use crate::workload::LARGE_ZNODES;
use crate::{sessions, tls};

fn read_frame(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix)?;
    let mut frame = vec![0; u32::from_be_bytes(prefix) as usize];
    stream.read_exact(&mut frame)?;
    Ok(frame)
}

fn write_frame(stream: &mut impl Write, encode: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
    let mut frame = Vec::new();
    let start = start_frame(&mut frame);
    encode(&mut frame);
    end_frame(&mut frame, start);
    stream.write_all(&frame)?;
    stream.flush()
}

/// Accepts any session, and answers each request with success. The data of a znode is large.
fn serve(mut stream: impl Read + Write) -> io::Result<()> {
    read_frame(&mut stream)?;
    let response = ConnectResponse {
        timeout_ms: 30_000,
        session_id: SessionId(1),
        ..ConnectResponse::session_rejected(Some(false))
    };
    write_frame(&mut stream, |out| response.encode(out))?;
    loop {
        let request: RequestHeader = decode(&read_frame(&mut stream)?).unwrap();
        let op = OpCode::from_code(request.r#type);
        write_frame(&mut stream, |out| {
            ReplyHeader {
                xid: request.xid,
                zxid: Zxid(1),
                err: 0,
            }
            .encode(out);
            if op == Some(OpCode::GetData) {
                out.resize(out.len() + LARGE_ZNODES.length, 0);
            }
        })?;
        if op == Some(OpCode::CloseSession) {
            return Ok(());
        }
    }
}

/// Starts a mock server, and returns a pool of connections to it.
fn connect(dir: &Path, connections: usize) -> ConnectionPool {
    let key_store = dir.join("server.pem");
    let client = tls::create_key_store(&key_store).unwrap();
    let certificate = CertificateDer::from_pem_file(&key_store).unwrap();
    let key = PrivateKeyDer::from_pem_file(&key_store).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key);
    let config = Arc::new(config.unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints = Endpoints {
        addresses: vec![listener.local_addr().unwrap()],
        tls: Some(client),
    };
    thread::spawn(move || {
        for socket in listener.incoming() {
            let connection = ServerConnection::new(Arc::clone(&config)).unwrap();
            thread::spawn(move || serve(StreamOwned::new(connection, socket?)));
        }
    });
    ConnectionPool::open(&endpoints, connections).unwrap()
}

#[test]
fn every_operation_is_counted_once() {
    let dir = tempfile::tempdir().unwrap();
    let mut pool = connect(dir.path(), 3);
    let storm = sessions::run_reconnect_storm(&mut pool).unwrap();
    assert_eq!(storm.operations(), 3);
    // The responses to one batch span several TLS records.
    let get = RequestTemplate::read(OpCode::GetData, LARGE_ZNODES.path, 0);
    let mut left = 0..100;
    let result = run_closed_loop(&mut pool, 8, Duration::MAX, |_, out| {
        if left.next().is_some() {
            get.write(|| 0, out);
        }
    });
    assert_eq!(result.unwrap().operations(), 100);
    pool.close().unwrap();
}

#[test]
fn fixed_rate_latency_starts_at_the_intended_send_time() {
    let dir = tempfile::tempdir().unwrap();
    let mut pool = connect(dir.path(), 2);
    let get = RequestTemplate::read(OpCode::GetData, "/", 0);
    let mut stall = Some(Duration::from_millis(300));
    let is_done = |due| {
        thread::sleep(stall.take().unwrap_or_default());
        Duration::from_millis(100) <= due
    };
    let result = run_fixed_rate(&mut pool, 100, is_done, |_, out| get.write(|| 0, out));
    let result = result.unwrap();
    assert_eq!(result.operations(), 10);
    // The last request was due at 90 ms, and none was sent before 300 ms.
    assert!(result.quantile(0.0) >= 200_000.0);
}
