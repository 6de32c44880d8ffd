//! Tests the extended handshakes with a minimal client.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;

use compat_tests::faults::mock_cgroup::MockCgroup;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    Client, JuteReader, JuteWriter, WAIT_TIMEOUT, auth_body, create_request_body,
    new_session_request, op, read_body,
};
use ox_clickhouse_codec::compress_block;
use rand::RngExt as _;

use super::{COMPRESSED, COMPRESSED_XID_64, EXTENSIONS_KEY, Protocol, XID_64};

const BLOCK_HEADER_BYTES: usize = 25;
const MAX_BLOCK_BYTES: usize = 1 << 20;

fn start_server(home: &Path, extensions: bool) -> Result<Server, SkipReason> {
    setup(home, extensions).start()
}

fn setup(home: &Path, extensions: bool) -> ServerSetup {
    ServerSetup::new(ServerKind::Oxkeeper, home)
        .with_config(EXTENSIONS_KEY, &extensions.to_string())
        .with_config("maxSessionTimeout", "600000")
        .with_property("jute.maxbuffer", "2000000")
}

/// Sends a connect request as ClickHouse does. Returns the version and the session in the response.
fn handshake(server: &Server, version: i32, flags: &[u8]) -> (TcpStream, i32, i64) {
    let mut stream = TcpStream::connect(server.address()).expect("connect to the server");
    stream
        .set_read_timeout(Some(WAIT_TIMEOUT))
        .expect("set the timeout");
    let standard = new_session_request(600_000);
    let request = [
        &standard[..4],
        &version.to_be_bytes(),
        flags,
        &standard[8..],
    ];
    stream.write_all(&request.concat()).expect("send");
    let mut response = [0; 41];
    stream.read_exact(&mut response).expect("a response");
    let mut fields = JuteReader(&response);
    assert_eq!(fields.read_int(), 37);
    let (version, _timeout) = (fields.read_int(), fields.read_int());
    (stream, version, fields.read_long())
}

#[track_caller]
fn assert_closed(mut stream: &TcpStream) {
    match stream.read(&mut [0]) {
        Ok(0) => {}
        Err(error) if error.kind() == ErrorKind::ConnectionReset => {}
        other => panic!("the connection is open: {other:?}"),
    }
}

pub(crate) struct ExtendedClient {
    pub(crate) stream: TcpStream,
    protocol: Protocol,
}

impl ExtendedClient {
    pub(crate) fn connect(server: &Server, protocol: Protocol) -> Self {
        let (version, flags) = if protocol.xid_64 {
            (11, vec![u8::from(protocol.compression)])
        } else {
            (10, vec![])
        };
        let (stream, echoed, session) = handshake(server, version, &flags);
        assert!(echoed == version && session != 0, "{echoed}, {session}");
        Self { stream, protocol }
    }

    pub(crate) fn send(&mut self, xid: i64, opcode: i32, body: &JuteWriter) {
        let header = if self.protocol.xid_64 {
            JuteWriter::new().write_long(xid)
        } else {
            JuteWriter::new().write_int(xid.try_into().expect("a 32-bit xid"))
        };
        let mut bytes = header.write_int(opcode).write_raw(&body.0).into_frame();
        if self.protocol.compression {
            for chunk in std::mem::take(&mut bytes).chunks(MAX_BLOCK_BYTES) {
                compress_block(chunk, &mut bytes);
            }
        }
        self.stream.write_all(&bytes).expect("send");
    }

    fn read_bytes(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        self.stream.read_exact(&mut bytes).expect("a response");
        bytes
    }

    fn read_block(&mut self) -> Vec<u8> {
        let header = self.read_bytes(BLOCK_HEADER_BYTES);
        let size = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|it| header[at + it])) as usize;
        let data = self.read_bytes(size(17) - 9);
        lz4_flex::block::decompress(&data, size(21)).expect("valid LZ4 data")
    }

    /// Asserts that the next response is a success with this xid, and returns its body.
    #[track_caller]
    pub(crate) fn receive(&mut self, xid: i64) -> Vec<u8> {
        self.receive_with_error(xid, 0)
    }

    #[track_caller]
    pub(crate) fn receive_with_error(&mut self, xid: i64, error: i32) -> Vec<u8> {
        let length = |frame: &[u8]| usize::try_from(JuteReader(frame).read_int()).expect("a size");
        let mut frame = Vec::new();
        while frame.len() < 4 || frame.len() < 4 + length(&frame) {
            let more = match (self.protocol.compression, frame.is_empty()) {
                (true, _) => self.read_block(),
                (false, true) => self.read_bytes(4),
                (false, false) => self.read_bytes(length(&frame)),
            };
            frame.extend(more);
        }
        assert_eq!(frame.len(), 4 + length(&frame), "a block spans two frames");
        let mut fields = JuteReader(&frame[4..]);
        let received = if self.protocol.xid_64 {
            fields.read_long()
        } else {
            fields.read_int().into()
        };
        let _zxid = fields.read_long();
        assert_eq!((received, fields.read_int()), (xid, error));
        fields.0.to_vec()
    }
}

pub(crate) fn extended_handshakes_carry_a_session() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start_server(home.path(), true)?;
    let mut ordinary = Client::connect(server.address());
    // The value spans two blocks, and its first half is incompressible.
    let mut value = vec![0; 1_200_000];
    rand::rng().fill(&mut value[..600_000]);
    for protocol in [COMPRESSED, XID_64, COMPRESSED_XID_64] {
        let mut client = ExtendedClient::connect(&server, protocol);
        let (first, close) = if protocol.xid_64 {
            ((1 << 32) - 4, i64::MAX)
        } else {
            (1, i32::MAX.into())
        };
        client.send(-4, op::AUTH, &auth_body("digest", "ann:secret"));
        client.receive(-4);
        client.send(-2, op::PING, &JuteWriter::new());
        client.receive(-2);

        // These responses exceed the socket buffers, so the server has to resume partial writes.
        client.send(first, op::CREATE, &create_request_body("/big", &value, 0));
        let reads = first + 1..=first + 8;
        for xid in reads.clone() {
            client.send(xid, op::GET_DATA, &read_body("/big", true));
        }
        client.receive(first);
        for xid in reads {
            let body = client.receive(xid);
            assert!(JuteReader(&body).read_buffer() == Some(&value[..]));
        }

        ordinary.delete("/big");
        assert!(client.receive(-1).ends_with(b"/big"));
        client.send(close, op::CLOSE_SESSION, &JuteWriter::new());
        client.receive(close);
        assert_closed(&client.stream);
    }
    Ok(())
}

pub(crate) fn unsupported_handshakes_name_the_setting() -> Result<(), SkipReason> {
    for extensions in [false, true] {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let server = start_server(home.path(), extensions)?;
        let mut refused = vec![
            (
                12,
                &[1, 1][..],
                "pass_opentelemetry_tracing_context enabled",
            ),
            (13, &[0, 0, 1], "unsupported handshake version 13"),
        ];
        if !extensions {
            refused.push((11, &[1], "disable use_xid_64 in ClickHouse"));
            // Like Apache ZooKeeper, the server ignores the version. ClickHouse then falls back.
            let (_, version, session) = handshake(&server, 10, &[]);
            assert!(version == 0 && session != 0);
        }
        for (version, flags, message) in refused {
            let (stream, version, session) = handshake(&server, version, flags);
            assert_eq!((version, session), (0, 0));
            assert_closed(&stream);
            server.wait_for_log(message);
        }
    }
    Ok(())
}

pub(crate) fn malformed_streams_close_the_connection() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start_server(home.path(), true)?;
    let block = |plain: &[u8], change: fn(&mut [u8])| {
        let mut bytes = Vec::new();
        compress_block(plain, &mut bytes);
        change(&mut bytes);
        bytes
    };
    let oversized = JuteWriter::new().write_int(i32::MAX).write_raw(&[0; 12]).0;
    for (protocol, bytes, message) in [
        (
            COMPRESSED,
            block(b"x", |it| it[0] ^= 1),
            "checksum mismatch",
        ),
        (COMPRESSED, block(b"x", |it| it[24] = 0x7f), "invalid sizes"),
        (COMPRESSED_XID_64, block(&oversized, |_| {}), "Len error"),
        (XID_64, vec![0, 0, 0, 8], "frame length 8 is too small"),
    ] {
        let mut client = ExtendedClient::connect(&server, protocol);
        client.stream.write_all(&bytes).expect("send");
        assert_closed(&client.stream);
        server.wait_for_log(message);
    }
    Ok(())
}

/// Clients that announce a large block and then stall are disconnected once memory runs short.
pub(crate) fn incomplete_blocks_count_against_the_memory_limit() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let cgroup = MockCgroup::new(512)?;
    let server = cgroup.confine(setup(home.path(), true)).start()?;
    let size = u32::try_from(MAX_BLOCK_BYTES)
        .expect("a size")
        .to_le_bytes();
    let header = [&[0; 16][..], &[0x82], &size, &size].concat();
    let stall = |_| {
        let mut client = ExtendedClient::connect(&server, COMPRESSED);
        client.stream.write_all(&header).expect("send");
        client
    };
    let _stalled: Vec<ExtendedClient> = (0..40).map(stall).collect();
    let mut client = ExtendedClient::connect(&server, COMPRESSED);
    client.send(1, op::GET_DATA, &read_body("/", false));
    client.receive(1);
    server.wait_for_log("a large request has stalled");
    Ok(())
}
