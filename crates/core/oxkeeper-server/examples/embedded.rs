//! Runs a standalone server inside this process and uses it through `ox-client`.
//!
//! Run it with `cargo run -p oxkeeper-server --example embedded`.

use std::error::Error;
use std::io::Write;

use ox_client::{Client, ConnectOptions, Creation};
use ox_server::{ConfigBuilder, Server};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut out = std::io::stdout();
    let data = tempfile::tempdir()?;
    let server = Server::start(ConfigBuilder::new(data.path()).build()?).await?;
    let mode = server.wait_until_ready().await?;
    let address = server.client_addr().ok_or("no client port")?;
    writeln!(out, "{mode} server listening on {address}")?;

    let servers = address.to_string().parse()?;
    let (client, _events) = Client::connect(&servers, &ConnectOptions::default()).await?;
    client.create(Creation::new("/greeting", "hello")).await?;
    let value = client.data("/greeting", false).await?.data;
    let value = value.unwrap_or_default();
    writeln!(out, "/greeting = {}", String::from_utf8_lossy(&value))?;
    client.close().await?;

    server.shutdown().await?;
    Ok(())
}
