//! A server, and connections whose tasks run only when the test polls them.

use std::future::poll_fn;
use std::io;
use std::net::Ipv4Addr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use ox_client::{Client, ConnectOptions};
use ox_jute::{Decoder, Jute, end_frame, start_frame};
use ox_proto::{
    ConnectRequest, ConnectResponse, OpCode, ReadRequest, ReplyHeader, RequestHeader, SessionId,
    Xid, Zxid,
};
use ox_replica::TrackedSessions;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use crate::clients::message::CoreMessage;
use crate::connection::run_client_connection;
use crate::connection::shutdown::ShutdownGuard;
use crate::service::{ClientHandle, ServerContext, Service, ServiceContext, TlsStores};
use crate::{Config, ConfigBuilder, ServeError, Server};

/// The time limit after which a hanging test fails.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A session timeout that outlasts any test.
pub(super) const LONG_TIMEOUT_MS: i32 = 600_000;

/// The xid of every request.
pub(super) const XID: Xid = Xid(1);

/// Passes the server's internals to the test.
struct Probe(Option<ServiceContext>);

impl Service for Probe {
    async fn bind(&mut self, _: &Config) -> Result<(), ServeError> {
        Ok(())
    }

    fn tls_stores(&self) -> TlsStores {
        Vec::new()
    }

    fn spawn(&mut self, service: ServiceContext) {
        self.0 = Some(service);
    }
}

pub(super) struct TestServer {
    server: Server,
    pub(super) context: Arc<ServerContext>,
    core: mpsc::Sender<CoreMessage>,
    _data: TempDir,
}

impl TestServer {
    /// Starts a standalone server whose core runs only when it gets a message.
    pub(super) async fn start() -> Self {
        Self::start_with(|builder| builder.set_option("tickTime", LONG_TIMEOUT_MS / 2)).await
    }

    pub(super) async fn start_with(configure: impl FnOnce(ConfigBuilder) -> ConfigBuilder) -> Self {
        let (data, mut probe) = (tempfile::tempdir().unwrap(), Probe(None));
        let builder = ConfigBuilder::new(data.path())
            .set_option("maxSessionTimeout", LONG_TIMEOUT_MS)
            .set_option("preAllocSize", 64);
        let server = Server::start_with_service(configure(builder).build().unwrap(), &mut probe);
        let server = server.await.unwrap();
        wait_until(|| server.mode().is_some()).await;
        let ServiceContext { context, core, .. } = probe.0.unwrap();
        Self {
            server,
            context,
            core: core.core,
            _data: data,
        }
    }

    /// Returns a client whose connection runs normally.
    pub(super) async fn client(&self) -> Client {
        let address = self.server.client_addr().unwrap().to_string();
        let (servers, options) = (address.parse().unwrap(), ConnectOptions::default());
        Client::connect(&servers, &options).await.unwrap().0
    }

    /// Opens a connection and sends `bytes`.
    pub(super) async fn connect(&self, bytes: &[u8]) -> TestConnection {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap());
        let mut socket = socket.await.unwrap();
        socket.write_all(bytes).await.unwrap();
        let (stream, address) = listener.accept().await.unwrap();
        let handle = self.context.clients.table.admit_exempt_connection(address);
        let (context, core) = (Arc::clone(&self.context), self.core.clone());
        let guard = ShutdownGuard::default();
        let task =
            run_client_connection(stream, Arc::clone(&handle), context, core, guard.signal());
        TestConnection {
            socket,
            handle,
            task: Task(Some(Box::pin(task))),
            shutdown: Some(guard),
        }
    }

    pub(super) async fn open_session(&self) -> TestConnection {
        let mut connection = self.connect(&connect_request(LONG_TIMEOUT_MS, None)).await;
        connection.receive::<ConnectResponse>().await;
        connection
    }

    /// Sends the `earlier` requests and a listing of the root with a watch. Runs `connection` until it
    /// waits for the first step of that listing.
    pub(super) async fn begin_listing(&self, connection: &mut TestConnection, earlier: &[u8]) {
        let (database, id) = (&self.context.storage.database, connection.handle.id);
        database.write().steps.listing_children = 0;
        let listing = read_root(OpCode::GetChildren, true);
        connection.send(&[earlier, &listing].concat()).await;
        let has_watch = || database.read().watches.client_watch_count(id) == 1;
        connection.task.run_until(has_watch).await;
    }

    pub(super) async fn tracked_sessions(&self) -> TrackedSessions {
        let (reply, sessions) = oneshot::channel();
        self.core.send(CoreMessage::Sessions(reply)).await.unwrap();
        timeout(TEST_TIMEOUT, sessions).await.unwrap().unwrap()
    }

    /// Keeps an idle core from taking any input until the result is dropped.
    pub(super) async fn pause_core(&self) -> impl Sized {
        let gate = self.context.clients.read_gate.enter_to_read().await;
        // The core answers this, and then waits at the read gate.
        self.tracked_sessions().await;
        gate
    }
}

/// The server's task for one connection, or `None` once it has ended.
pub(super) struct Task(Option<Pin<Box<dyn Future<Output = ()>>>>);

impl Task {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.0.take_if(|task| task.as_mut().poll(cx).is_ready());
        self.0.as_ref().map_or(Poll::Ready(()), |_| Poll::Pending)
    }

    /// Runs the task until its next wait.
    pub(super) async fn step(&mut self) {
        let _ = poll_fn(|cx| Poll::Ready(self.poll(cx))).await;
    }

    /// Runs the task until the first wait at which `is_reached` returns true.
    pub(super) async fn run_until(&mut self, is_reached: impl Fn() -> bool) {
        let started = Instant::now();
        while !is_reached() {
            assert!(started.elapsed() < TEST_TIMEOUT, "timed out");
            sleep(Duration::from_millis(1)).await;
            self.step().await;
        }
    }

    pub(super) async fn run_to_end(&mut self) {
        let end = poll_fn(|cx| self.poll(cx));
        timeout(TEST_TIMEOUT, end).await.unwrap();
    }

    async fn run_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(timeout(TEST_TIMEOUT, work));
        let both = poll_fn(|cx| {
            let _ = self.poll(cx);
            work.as_mut().poll(cx)
        });
        both.await.unwrap()
    }
}

/// Waits without running any [`Task`].
pub(super) async fn wait_until(is_reached: impl Fn() -> bool) {
    Task(None).run_until(is_reached).await;
}

pub(super) struct TestConnection {
    /// The client's end.
    pub(super) socket: TcpStream,
    pub(super) handle: Arc<ClientHandle>,
    pub(super) task: Task,
    /// Dropping this tells the task that the server is stopping.
    pub(super) shutdown: Option<ShutdownGuard>,
}

impl TestConnection {
    pub(super) async fn send(&mut self, bytes: &[u8]) {
        self.socket.write_all(bytes).await.unwrap();
    }

    pub(super) async fn read_frame(&mut self) -> io::Result<Vec<u8>> {
        let read = async {
            let mut frame = vec![0; self.socket.read_u32().await? as usize];
            self.socket.read_exact(&mut frame).await.map(|_| frame)
        };
        self.task.run_during(read).await
    }

    /// Returns the record at the start of the next frame.
    pub(super) async fn receive<T: Jute>(&mut self) -> T {
        T::decode(&mut Decoder::new(&self.read_frame().await.unwrap())).unwrap()
    }

    /// Returns the xids of the frames that arrive before the server closes the connection.
    pub(super) async fn remaining_xids(&mut self) -> Vec<Xid> {
        let mut xids = Vec::new();
        while let Ok(frame) = self.read_frame().await {
            xids.push(ReplyHeader::decode(&mut Decoder::new(&frame)).unwrap().xid);
        }
        xids
    }
}

fn frame(write_body: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    let start = start_frame(&mut out);
    write_body(&mut out);
    end_frame(&mut out, start);
    out
}

/// Encodes a request for a new session, or for the one in `resumed`.
pub(super) fn connect_request(timeout_ms: i32, resumed: Option<&ConnectResponse>) -> Vec<u8> {
    let password = resumed.map_or([0; 16], |session| session.password);
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid::ZERO,
        timeout_ms,
        session_id: resumed.map_or(SessionId::NONE, |session| session.session_id),
        password: Some(password.to_vec().into()),
        read_only: Some(false),
    };
    frame(|out| request.encode(out))
}

fn request(op: OpCode, write_body: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let (xid, r#type) = (XID, op.code());
    frame(|out| {
        RequestHeader { xid, r#type }.encode(out);
        write_body(out);
    })
}

pub(super) fn read_root(op: OpCode, watch: bool) -> Vec<u8> {
    let path = "/".to_owned();
    request(op, |out| ReadRequest { path, watch }.encode(out))
}

pub(super) fn close_session() -> Vec<u8> {
    request(OpCode::CloseSession, |_| {})
}

pub(super) fn write_root() -> Vec<u8> {
    request(OpCode::SetData, |out| {
        "/".to_owned().encode(out);
        "data".to_owned().encode(out);
        (-1_i32).encode(out);
    })
}
