//! What other clients observe during a large operation.

use std::path::Path;

use ox_client::{Acl, Client, Create, MultiOp};
use ox_jute::{Decoder, Jute, end_frame, start_frame};
use ox_proto::{
    AddWatchMode, AddWatchRequest, ConnectRequest, OpCode, ReadRequest, ReplyHeader, RequestHeader,
    SessionId, Xid, Zxid,
};
use ox_server::{ConfigBuilder, Server};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::embedded::TEST_TIMEOUT;
use crate::embedded::ensemble::{TestResult, connect};

/// Starts a server whose sessions outlast the consistency checks of a debug build.
async fn start_server(dir: &Path) -> TestResult<Server> {
    let builder = ConfigBuilder::new(dir).set_option("tickTime", 300_000);
    Ok(Server::start(builder.build()?).await?)
}

async fn create_children(client: &Client, parent: &str, count: usize, flags: i32) -> TestResult {
    let create = |path, flags| {
        MultiOp::Create(Create {
            op: OpCode::Create,
            path,
            data: None,
            acl: Some(vec![Acl::world(Acl::ALL).into()]),
            flags,
            ttl: -1,
        })
    };
    let mut ops = vec![create(parent.to_owned(), 0)];
    ops.extend((0..count).map(|n| create(format!("{parent}/{n}"), flags)));
    client.multi(&ops).await?;
    Ok(())
}

pub(super) fn push_request(out: &mut Vec<u8>, op: OpCode, write_body: impl FnOnce(&mut Vec<u8>)) {
    let start = start_frame(out);
    let (xid, r#type) = (Xid(1), op.code());
    RequestHeader { xid, r#type }.encode(out);
    write_body(out);
    end_frame(out, start);
}

pub(super) async fn read_frame(socket: &mut TcpStream) -> TestResult<Vec<u8>> {
    let mut frame = vec![0; socket.read_u32().await?.try_into()?];
    socket.read_exact(&mut frame).await?;
    Ok(frame)
}

/// Returns a socket on which a session has been established.
pub(super) async fn open_session(server: &Server) -> TestResult<TcpStream> {
    let mut out = Vec::new();
    let start = start_frame(&mut out);
    let handshake = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid::ZERO,
        timeout_ms: 60_000,
        session_id: SessionId::NONE,
        password: Some(vec![0; 16].into()),
        read_only: Some(false),
    };
    handshake.encode(&mut out);
    end_frame(&mut out, start);
    let mut socket = TcpStream::connect(server.client_addr().ok_or("no client port")?).await?;
    socket.write_all(&out).await?;
    read_frame(&mut socket).await?;
    Ok(socket)
}

#[tokio::test]
async fn large_listing_is_ordered_with_watch_events() -> TestResult {
    const CHILDREN: usize = 16_500;
    const LISTINGS: usize = 5;
    let data = tempfile::tempdir()?;
    let server = start_server(data.path()).await?;
    let writer = connect(&server).await?;
    create_children(&writer, "/a", CHILDREN, 0).await?;

    let mut out = Vec::new();
    let (path, mode) = (Some("/a".to_owned()), AddWatchMode::Persistent.code());
    let watch = AddWatchRequest { path, mode };
    push_request(&mut out, OpCode::AddWatch, |out| watch.encode(out));
    let (path, watch) = ("/a".to_owned(), false);
    let list = ReadRequest { path, watch };
    (0..LISTINGS).for_each(|_| push_request(&mut out, OpCode::GetChildren, |out| list.encode(out)));
    let mut socket = open_session(&server).await?;
    socket.write_all(&out).await?;

    let read_listings = async {
        let (mut zxids, mut listings) = (Vec::new(), 0);
        while listings < LISTINGS {
            let frame = read_frame(&mut socket).await?;
            let mut input = Decoder::new(&frame);
            let header = ReplyHeader::decode(&mut input)?;
            let is_response = header.xid != Xid::NOTIFICATION;
            // The first response is that of addWatch.
            if is_response && !zxids.is_empty() {
                assert_eq!(Vec::<String>::decode(&mut input)?.len(), CHILDREN);
                listings += 1;
            }
            zxids.push((header.zxid, is_response));
        }
        TestResult::Ok(zxids)
    };
    let write = async { while writer.set_data("/a", None, -1).await.is_ok() {} };
    let zxids = tokio::select! {
        zxids = timeout(TEST_TIMEOUT, read_listings) => zxids??,
        () = write => panic!("a write failed"),
    };
    assert!(zxids.is_sorted(), "{zxids:?}");
    Ok(server.shutdown().await?)
}

#[tokio::test]
async fn reads_that_wait_for_a_large_close_see_all_or_none_of_it() -> TestResult {
    const EPHEMERALS: usize = 5000;
    let data = tempfile::tempdir()?;
    let server = start_server(data.path()).await?;
    let (owner, reader) = (connect(&server).await?, connect(&server).await?);
    create_children(&owner, "/a", EPHEMERALS, 1).await?;
    let wait_until_empty = async {
        loop {
            let stat = reader.exists("/a", false).await?.ok_or("no parent")?;
            match usize::try_from(stat.num_children)? {
                0 => return TestResult::Ok(()),
                count => assert_eq!(count, EPHEMERALS),
            }
        }
    };
    let (closed, emptied) = tokio::join!(owner.close(), timeout(TEST_TIMEOUT, wait_until_empty));
    closed?;
    emptied??;
    Ok(server.shutdown().await?)
}
