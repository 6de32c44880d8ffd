//! The limits of a multiRead, and the effect of a large response on other clients.

use std::path::Path;

use ox_client::{Client, Creation, Error, MultiOp};
use ox_jute::Jute as _;
use ox_proto::{ErrorCode, MultiHeader, OpCode, ReadRequest};
use ox_server::{Config, ConfigBuilder, Server};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::embedded::TEST_TIMEOUT;
use crate::embedded::ensemble::{TestResult, connect};
use crate::embedded::large_operations::{open_session, push_request, read_frame};

const VALUE_BYTES: usize = 512 << 10;
/// The number of such values in 64 MiB.
const FULL_BATCH: usize = 128;

fn config(dir: &Path, options: &[(&str, i64)]) -> TestResult<Config> {
    let mut builder = ConfigBuilder::new(dir).set_option("tickTime", 300_000);
    for (key, value) in options {
        builder = builder.set_option(*key, value);
    }
    Ok(builder.build()?)
}

/// Starts a server with a large value in `/large`, and one byte in `/byte`.
async fn start_server(config: Config) -> TestResult<(Server, Client)> {
    let server = Server::start(config).await?;
    let client = connect(&server).await?;
    let large = Creation::new("/large", vec![7; VALUE_BYTES]);
    client.create(large).await?;
    client.create(Creation::new("/byte", "1")).await?;
    Ok((server, client))
}

fn read(path: &str) -> ReadRequest {
    let (path, watch) = (path.to_owned(), false);
    ReadRequest { path, watch }
}

fn get_data(path: &str, count: usize) -> Vec<MultiOp> {
    vec![MultiOp::GetData(read(path)); count]
}

fn full_batch_body() -> Vec<u8> {
    let mut body = Vec::new();
    for _ in 0..FULL_BATCH {
        let (r#type, done, err) = (OpCode::GetData.code(), false, -1);
        MultiHeader { r#type, done, err }.encode(&mut body);
        read("/large").encode(&mut body);
    }
    MultiHeader::TERMINATOR.encode(&mut body);
    body
}

async fn is_served(client: &Client, ops: &[MultiOp]) -> TestResult<bool> {
    match client.multi_read(ops).await {
        Ok(results) => assert_eq!(results.len(), ops.len()),
        Err(Error::Server(ErrorCode::BadArguments)) => return Ok(false),
        Err(error) => return Err(error.into()),
    }
    Ok(true)
}

#[tokio::test]
async fn client_rejects_a_watch() -> TestResult {
    let data = tempfile::tempdir()?;
    let (server, client) = start_server(config(data.path(), &[])?).await?;
    let watching = ReadRequest {
        watch: true,
        ..read("/byte")
    };
    for op in [MultiOp::GetData, MultiOp::GetChildren] {
        assert!(!is_served(&client, &[op(read("/byte")), op(watching.clone())]).await?);
    }
    Ok(server.shutdown().await?)
}

#[tokio::test]
async fn default_allows_64_mib_and_any_number_of_operations() -> TestResult {
    let data = tempfile::tempdir()?;
    let (server, client) = start_server(config(data.path(), &[])?).await?;
    assert!(is_served(&client, &get_data("/byte", 20_000)).await?);
    let mut ops = get_data("/large", FULL_BATCH);
    ops.extend(get_data("/missing", 1));
    // The last operation is not counted.
    ops.extend(get_data("/byte", 1));
    assert!(is_served(&client, &ops).await?);
    ops.extend(get_data("/missing", 1));
    assert!(!is_served(&client, &ops).await?);
    Ok(server.shutdown().await?)
}

#[tokio::test]
async fn configured_limits_count_as_in_apache_and_are_reloaded() -> TestResult {
    let data = tempfile::tempdir()?;
    let limits = |ops, bytes| {
        let options = [
            ("multiRead.maxOps", ops),
            ("multiRead.maxResponseBytes", bytes),
        ];
        config(data.path(), &options)
    };
    let (server, client) = start_server(limits(3, 0)?).await?;
    assert!(is_served(&client, &get_data("/byte", 3)).await?);
    assert!(!is_served(&client, &get_data("/byte", 4)).await?);

    // Each of the root's children counts as the length of its name plus four.
    server.reload(limits(0, 9 + 8 + 13 + 2)?);
    let mut ops = vec![MultiOp::GetChildren(read("/"))];
    ops.extend(get_data("/missing", 5));
    ops.extend(get_data("/byte", 2));
    assert!(is_served(&client, &ops).await?);
    ops.extend(get_data("/byte", 1));
    assert!(!is_served(&client, &ops).await?);

    server.reload(limits(-1, 0)?);
    assert!(is_served(&client, &get_data("/large", FULL_BATCH + 2)).await?);
    Ok(server.shutdown().await?)
}

#[tokio::test]
async fn unread_full_response_does_not_block_other_clients() -> TestResult {
    let data = tempfile::tempdir()?;
    let (server, writer) = start_server(config(data.path(), &[])?).await?;
    let body = full_batch_body();
    let mut request = Vec::new();
    for _ in 0..3 {
        push_request(&mut request, OpCode::MultiRead, |out| out.extend(&body));
    }
    let mut socket = open_session(&server).await?;
    socket.write_all(&request).await?;
    let mut first = vec![0; socket.read_u32().await?.try_into()?];
    assert!(FULL_BATCH * VALUE_BYTES < first.len());

    // If these had to wait for memory, the server would disconnect the stalled reader.
    let others = async {
        let value = Some(vec![8; VALUE_BYTES].into());
        writer.set_data("/large", value, -1).await?;
        is_served(&writer, &get_data("/large", FULL_BATCH)).await
    };
    assert!(timeout(TEST_TIMEOUT, others).await??);
    socket.read_exact(&mut first).await?;
    for _ in 1..3 {
        let next = timeout(TEST_TIMEOUT, read_frame(&mut socket)).await??;
        assert_eq!(next.len(), first.len());
    }
    Ok(server.shutdown().await?)
}

#[tokio::test]
async fn small_response_does_not_wait_for_unread_large_ones() -> TestResult {
    let data = tempfile::tempdir()?;
    let (server, client) = start_server(config(data.path(), &[])?).await?;
    let mut request = Vec::new();
    push_request(&mut request, OpCode::MultiRead, |out| {
        out.extend(full_batch_body())
    });
    let mut stalled = Vec::new();
    for _ in 0..2 {
        let mut socket = open_session(&server).await?;
        socket.write_all(&request).await?;
        stalled.push((usize::try_from(socket.read_u32().await?)?, socket));
    }
    // If this had to wait for memory, the server would disconnect a stalled reader.
    assert!(timeout(TEST_TIMEOUT, is_served(&client, &get_data("/byte", 5000))).await??);
    for (length, mut socket) in stalled {
        socket.read_exact(&mut vec![0; length]).await?;
    }
    Ok(server.shutdown().await?)
}
