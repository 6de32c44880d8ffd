//! A leader whose core is blocked sends no heartbeats, although its other tasks still run.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use ox_client::Creation;
use ox_server::service::{ServerContext, Service, ServiceContext, TlsStores};
use ox_server::{Config, ConfigBuilder, ServeError, Server, ServerMode};
use tokio::time::{sleep, timeout};

use crate::embedded::TEST_TIMEOUT;
use crate::embedded::ensemble::{TestResult, connect, reserve_port};

/// Passes the server's internals to the test.
struct ContextProbe(mpsc::Sender<Arc<ServerContext>>);

impl Service for ContextProbe {
    async fn bind(&mut self, _: &Config) -> Result<(), ServeError> {
        Ok(())
    }

    fn tls_stores(&self) -> TlsStores {
        Vec::new()
    }

    fn spawn(&mut self, service: ServiceContext) {
        self.0.send(service.context).expect("the test is running");
    }
}

/// Waits until a server other than `except` leads, and returns its index.
async fn wait_for_leader(servers: &[Server], except: Option<usize>) -> TestResult<usize> {
    let leads =
        |&index: &usize| Some(index) != except && servers[index].mode() == Some(ServerMode::Leader);
    let poll = async {
        loop {
            match (0..servers.len()).find(leads) {
                Some(index) => return index,
                None => sleep(Duration::from_millis(10)).await,
            }
        }
    };
    Ok(timeout(TEST_TIMEOUT, poll).await?)
}

#[test]
fn leader_with_a_blocked_core_is_replaced() -> TestResult {
    let data = tempfile::tempdir()?;
    let mut ports = Vec::new();
    for id in 1..=3 {
        ports.push((id, reserve_port()?, reserve_port()?));
    }
    let (contexts_in, contexts) = mpsc::channel();
    let (mut runtimes, mut servers) = (Vec::new(), Vec::new());
    for id in 1..=3 {
        let builder = ConfigBuilder::new(data.path().join(id.to_string())).server_id(id);
        let mut builder = builder
            .set_option("tickTime", 1000)
            .set_option("syncLimit", 3);
        for (id, quorum, election) in &ports {
            builder = builder.add_member(*id, quorum.local_addr()?, election.local_addr()?.port());
        }
        // Each member has its own threads, because those that need the lock will block.
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(4).enable_all().build()?;
        let mut probe = ContextProbe(contexts_in.clone());
        servers.push(runtime.block_on(Server::start_with_service(builder.build()?, &mut probe))?);
        runtimes.push(runtime);
    }
    let contexts = Vec::from_iter(contexts.iter().take(3));
    let runtime = tokio::runtime::Runtime::new()?;
    let stuck = runtime.block_on(wait_for_leader(&servers, None))?;
    let lock = contexts[stuck].storage.database.write();
    runtime.block_on(async {
        let successor = wait_for_leader(&servers, Some(stuck)).await?;
        let client = connect(&servers[successor]).await?;
        client.create(Creation::new("/after", "")).await?;
        TestResult::Ok(client.close().await?)
    })?;
    drop(lock);
    for server in servers {
        runtime.block_on(server.shutdown())?;
    }
    Ok(())
}
