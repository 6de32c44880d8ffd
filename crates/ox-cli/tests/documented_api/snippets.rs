//! The snippets of docs/getting-started/embedding.md and docs/getting-started/rust-client.md, and the
//! other items that these pages name. Programs depend on them, so a change that breaks this file
//! needs an upgrade step.

#![expect(
    dead_code,
    unused_variables,
    clippy::print_stdout,
    reason = "this only has to compile"
)]

use std::path::Path;
use std::sync::Arc;

use ox_client::{
    Client, ConnectOptions, Error, Servers, SessionEvent, SessionEvents, SessionOptions,
};
use ox_server::config::ConfigSources;
use ox_server::{Config, ConfigBuilder, Server};

type Outcome = Result<(), Box<dyn std::error::Error>>;

#[rustfmt::skip]
async fn start_and_stop() -> Outcome {
    use ox_server::{ConfigBuilder, Server};

    let config = ConfigBuilder::new("data").set_option("maxClientCnxns", 0).build()?;
    let server = Server::start(config).await?;
    server.wait_until_ready().await?;
    let address = server.client_addr();
    // Connect any ZooKeeper client to this address.
    server.shutdown().await?;
    Ok(())
}

#[rustfmt::skip]
async fn run_an_ensemble() -> Outcome {
    let config = ConfigBuilder::new("data/1")
        .server_id(1)
        .add_member(1, "127.0.0.1:2881".parse()?, 3881)
        .add_member(2, "127.0.0.1:2882".parse()?, 3882)
        .add_member(3, "127.0.0.1:2883".parse()?, 3883)
        .build()?;
    Ok(())
}

#[rustfmt::skip]
async fn serve_http() -> Outcome {
    let config = ConfigBuilder::new("data")
        .set_option("admin.enableServer", true)
        .set_option("admin.serverAddress", "127.0.0.1")
        .set_option("admin.serverPort", 0)
        .build()?;
    let mut http = ox_admin::HttpServices::default();
    let server = Server::start_with_service(config, &mut http).await?;
    let admin_address = http.admin_addr();
    Ok(())
}

#[rustfmt::skip]
mod sessions {
    use ox_client::{Creation, Error, ManagedSession, SessionOptions};

    #[tokio::main(flavor = "current_thread")]
    async fn main() -> Result<(), Error> {
        let Ok(servers) = "zk1:2181,zk2:2181,zk3:2181".parse();
        let (session, _events) = ManagedSession::start(servers, SessionOptions::default());

        let client = session.client().await?;
        client.create(Creation::new("/greeting", "hello")).await?;
        println!("{:?}", client.data("/greeting", false).await?.data);
        session.close().await
    }
}

#[rustfmt::skip]
async fn authenticate(password: String) -> Outcome {
    use ox_client::{sasl, tls::TlsConnector};

    let mut options = SessionOptions::default();
    options.connector = Some(Arc::new(TlsConnector::from_pem_files(Path::new("ca.pem"), None)?));
    options.sasl = Some(sasl::digest_md5("bob", &password));
    Ok(())
}

async fn use_server(server: Server, sources: &ConfigSources) -> Outcome {
    let builder = ConfigBuilder::new("data").client_addr("127.0.0.1:0".parse()?);
    let config = Config::load(sources)?;
    let fields = (&config.warnings, &config.redacted, config.extensions());
    let (address, mode) = (server.secure_client_addr(), server.mode());
    server.reload_tls();
    server.reload(config);
    let error = server.wait_for_fatal_error().await;
    Ok(server.wait().await?)
}

async fn use_client(servers: &Servers, mut events: SessionEvents) -> Outcome {
    let connection = Client::connect(servers, &ConnectOptions::default()).await?;
    let methods = (
        Client::multi_read,
        Client::set_watches,
        ox_client::tls::TlsConnector::new,
    );
    let capacity = SessionOptions::default().event_capacity;
    let credentials: Option<ox_client::sasl::SaslCredentials> = None;
    let is_lost = matches!(
        connection.0.add_auth("digest", None).await,
        Err(Error::ConnectionLoss)
    );
    let is_documented = matches!(
        events.next().await,
        Some(
            SessionEvent::Connected { .. }
                | SessionEvent::Watch(_)
                | SessionEvent::Disconnected
                | SessionEvent::ConnectFailed(_)
                | SessionEvent::SaslAuthenticated
                | SessionEvent::SaslSkipped(_)
                | SessionEvent::SaslFailed(_)
                | SessionEvent::Expired
                | SessionEvent::AuthFailed
                | SessionEvent::Overflow { .. }
        )
    );
    Ok(())
}
