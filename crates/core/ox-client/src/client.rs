//! The handle to a connection, with one method per ZooKeeper operation.
//!
//! Paths in arguments, responses and events are relative to the chroot.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::{Bytes, BytesMut};
use ox_jute::{Decoder, Jute};
use ox_proto::{
    Acl, AddWatchMode, AddWatchRequest, AuthPacket, ClientInfo, Create2Response, CreateMode,
    CreateRequest, CreateTtlRequest, DeleteRequest, ErrorCode, GetAclResponse,
    GetAllChildrenNumberResponse, GetChildren2Response, GetDataResponse, GetEphemeralsRequest,
    GetEphemeralsResponse, MultiOp, OpCode, PathRequest, ReadRequest, ReconfigRequest, SaslRequest,
    SaslResponse, SetAclRequest, SetDataRequest, SetWatches2, Stat, StatResponse, SyncRequest,
    WatcherType, WatchesRequest, WhoAmIResponse, Zxid, path,
};
use tokio::sync::{mpsc, oneshot};

use crate::connection::{Connection, EventSink, MAX_RESPONSE_SIZE, PendingRequests, QueuedRequest};
use crate::{
    ConnectOptions, Connector, Error, Events, OpResult, Reply, Servers, Session, handshake,
};

/// Capacity of the request queue. Callers wait while it is full.
const REQUEST_QUEUE_CAPACITY: usize = 1024;

/// A handle to a single connection and its session.
///
/// Clones share the connection, which closes when the last clone is dropped. The session then stays
/// open on the server until it expires or is resumed. See [`ManagedSession`](crate::ManagedSession)
/// for automatic reconnection.
#[derive(Clone, Debug)]
pub struct Client {
    servers: Arc<Servers>,
    host: Arc<str>,
    options: ConnectOptions,
    session: Session,
    last_zxid: Arc<AtomicI64>,
    calls: mpsc::Sender<QueuedRequest>,
    /// The custom connector, or `None` for plain TCP.
    connector: Option<Arc<dyn Connector>>,
}

/// The arguments of [`Client::create`].
#[derive(Clone, Debug)]
pub struct Creation {
    /// The path, without the sequence suffix.
    pub path: String,
    /// The initial data. ZooKeeper distinguishes null (`None`) from empty data.
    pub data: Option<Bytes>,
    /// The ACL of the new znode.
    pub acl: Vec<Acl>,
    /// The type of znode to create.
    pub mode: CreateMode,
    /// The time to live in milliseconds. Only used by the TTL modes.
    pub ttl_ms: i64,
}

impl Creation {
    /// Returns the arguments for a persistent znode with the open ACL (`world:anyone:cdrwa`).
    pub fn new(path: impl Into<String>, data: impl Into<Bytes>) -> Self {
        Self {
            path: path.into(),
            data: Some(data.into()),
            acl: vec![Acl::world(Acl::ALL)],
            mode: CreateMode::Persistent,
            ttl_ms: -1,
        }
    }

    /// Sets the create mode.
    pub fn with_mode(self, mode: CreateMode) -> Self {
        Self { mode, ..self }
    }
}

/// The response to a `getData` request.
pub type NodeData = GetDataResponse;

/// The response to a `getACL` request.
pub type Acls = GetAclResponse;

impl Client {
    /// Opens a session, or resumes the one in `options`, on the first server that accepts it.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Connect`] if no server is reachable, and [`Error::SessionExpired`] if the
    /// session to resume has expired.
    pub async fn connect(
        servers: &Servers,
        options: &ConnectOptions,
    ) -> Result<(Self, Events), Error> {
        let (host, (mut stream, session, input)) =
            handshake::connect(servers, options, &handshake::TcpConnector).await?;
        let (sink, events) = Events::channel(servers);
        let (client, connection) = Self::from_handshake(
            servers,
            host,
            options,
            session,
            input,
            None,
            EventSink::Channel(sink),
        );
        tokio::spawn(async move {
            let (reader, writer) = stream.split();
            connection.run(reader, writer).await;
        });
        Ok((client, events))
    }

    /// Connects like [`Client::connect`], but opens the transport with the custom `connector`.
    /// [`Client::reconnect`] uses the same connector.
    pub async fn connect_by(
        connector: Arc<dyn Connector>,
        servers: &Servers,
        options: &ConnectOptions,
    ) -> Result<(Self, Events), Error> {
        let (host, (stream, session, input)) =
            handshake::connect(servers, options, &*connector).await?;
        let (sink, events) = Events::channel(servers);
        let (client, connection) = Self::from_handshake(
            servers,
            host,
            options,
            session,
            input,
            Some(connector),
            EventSink::Channel(sink),
        );
        let (reader, writer) = tokio::io::split(stream);
        tokio::spawn(connection.run(reader, writer));
        Ok((client, events))
    }

    /// Creates a client handle and its connection from a completed handshake. The two communicate
    /// through the request queue.
    pub(crate) fn from_handshake(
        servers: &Servers,
        host: Arc<str>,
        options: &ConnectOptions,
        session: Session,
        input: BytesMut,
        connector: Option<Arc<dyn Connector>>,
        events: EventSink,
    ) -> (Self, Connection) {
        let (calls, queue) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
        let last_zxid = Arc::new(AtomicI64::new(session.last_zxid.0));
        let connection = Connection {
            calls: queue,
            events,
            last_zxid: last_zxid.clone(),
            session_timeout: session.timeout,
            input,
            output: BytesMut::new(),
            requests: PendingRequests::default(),
        };
        let client = Self {
            servers: Arc::new(servers.clone()),
            host,
            options: options.clone(),
            session,
            last_zxid,
            calls,
            connector,
        };
        (client, connection)
    }

    /// Resumes the session on a new connection.
    ///
    /// Watches and credentials added with [`Client::add_auth`] are not restored.
    pub async fn reconnect(&self) -> Result<(Self, Events), Error> {
        let options = ConnectOptions {
            session: Some(self.session()),
            ..self.options.clone()
        };
        match &self.connector {
            Some(connector) => {
                Self::connect_by(Arc::clone(connector), &self.servers, &options).await
            }
            None => Self::connect(&self.servers, &options).await,
        }
    }

    /// Returns the entry of [`Servers::hosts`] that this client is connected to.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the session details, including the last zxid seen.
    pub fn session(&self) -> Session {
        Session {
            last_zxid: Zxid(self.last_zxid.load(Ordering::Relaxed)),
            ..self.session.clone()
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.calls.is_closed()
    }

    /// Waits until the connection has closed.
    pub(crate) async fn wait_until_closed(&self) {
        self.calls.closed().await;
    }

    /// Sends a raw request and waits for the response. The chroot is not applied to its paths.
    pub async fn call(&self, op: OpCode, record: &impl Jute) -> Result<Reply, Error> {
        let mut body = Vec::new();
        record.encode(&mut body);
        self.send(op, body).await
    }

    async fn send(&self, op: OpCode, body: Vec<u8>) -> Result<Reply, Error> {
        let (reply, response) = oneshot::channel();
        let call = QueuedRequest { op, body, reply };
        self.calls
            .send(call)
            .await
            .map_err(|_| Error::ConnectionLoss)?;
        response.await.map_err(|_| Error::ConnectionLoss)?
    }

    async fn call_and_decode<R: Jute>(&self, op: OpCode, record: &impl Jute) -> Result<R, Error> {
        let reply = self.call(op, record).await?;
        Ok(R::decode(&mut reply_decoder(&reply))?)
    }

    /// Returns the server-side path for `path` by prepending the chroot.
    pub fn absolute(&self, path: &str) -> String {
        self.servers.prepend_chroot(path)
    }

    /// Creates a znode and returns its path, including any sequence suffix, and its stat.
    pub async fn create(&self, creation: Creation) -> Result<(String, Stat), Error> {
        let flags = creation.mode.flags();
        let path = self.absolute(&creation.path);
        let data = creation.data;
        let acl = Some(creation.acl.into_iter().map(Into::into).collect());
        let response: Create2Response = if creation.mode.is_ttl() {
            let request = CreateTtlRequest {
                path,
                data,
                acl,
                flags,
                ttl: creation.ttl_ms,
            };
            self.call_and_decode(OpCode::CreateTtl, &request).await?
        } else {
            let op = match creation.mode {
                CreateMode::Container => OpCode::CreateContainer,
                _ => OpCode::Create2,
            };
            let request = CreateRequest {
                path,
                data,
                acl,
                flags,
            };
            self.call_and_decode(op, &request).await?
        };
        Ok((self.servers.strip_chroot(response.path), response.stat))
    }

    /// Deletes a znode that has no children. A `version` of -1 matches any version.
    pub async fn delete(&self, path: &str, version: i32) -> Result<(), Error> {
        let path = self.absolute(path);
        let request = DeleteRequest { path, version };
        self.call(OpCode::Delete, &request).await?;
        Ok(())
    }

    /// Returns the stat of a znode, or `None` if it does not exist. If `watch` is true, a watch is
    /// set in either case.
    pub async fn exists(&self, path: &str, watch: bool) -> Result<Option<Stat>, Error> {
        let request = self.read_request(path, watch);
        match self
            .call_and_decode::<StatResponse>(OpCode::Exists, &request)
            .await
        {
            Ok(response) => Ok(Some(response.stat)),
            Err(Error::Server(ErrorCode::NoNode)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the data and stat of a znode.
    pub async fn data(&self, path: &str, watch: bool) -> Result<NodeData, Error> {
        self.call_and_decode(OpCode::GetData, &self.read_request(path, watch))
            .await
    }

    /// Returns the stat of a znode and the names of its children, in unspecified order.
    pub async fn children(&self, path: &str, watch: bool) -> Result<GetChildren2Response, Error> {
        self.call_and_decode(OpCode::GetChildren2, &self.read_request(path, watch))
            .await
    }

    fn read_request(&self, path: &str, watch: bool) -> ReadRequest {
        let path = self.absolute(path);
        ReadRequest { path, watch }
    }

    /// Replaces the data of a znode. A `version` of -1 matches any version.
    pub async fn set_data(
        &self,
        path: &str,
        data: Option<Bytes>,
        version: i32,
    ) -> Result<Stat, Error> {
        let request = SetDataRequest {
            path: self.absolute(path),
            data,
            version,
        };
        let response: StatResponse = self.call_and_decode(OpCode::SetData, &request).await?;
        Ok(response.stat)
    }

    /// Returns the ACL and stat of a znode.
    pub async fn acl(&self, path: &str) -> Result<Acls, Error> {
        let path = self.absolute(path);
        self.call_and_decode(OpCode::GetAcl, &PathRequest { path })
            .await
    }

    /// Replaces the ACL of a znode if `version` matches its ACL version. -1 matches any version.
    pub async fn set_acl(&self, path: &str, acl: Vec<Acl>, version: i32) -> Result<Stat, Error> {
        let request = SetAclRequest {
            path: self.absolute(path),
            acl: Some(acl.into_iter().map(Into::into).collect()),
            version,
        };
        let response: StatResponse = self.call_and_decode(OpCode::SetAcl, &request).await?;
        Ok(response.stat)
    }

    /// Waits until the server has caught up with the leader.
    pub async fn sync(&self, path: &str) -> Result<(), Error> {
        let path = Some(self.absolute(path));
        self.call(OpCode::Sync, &SyncRequest { path }).await?;
        Ok(())
    }

    /// Executes the writes atomically. If any result is an [`OpResult::Error`], none was applied.
    ///
    /// The chroot is not applied to request or response paths; see [`Client::absolute`].
    pub async fn multi(&self, ops: &[MultiOp]) -> Result<Vec<OpResult>, Error> {
        self.send_multi(OpCode::Multi, ops).await
    }

    /// Executes several reads in one request. The chroot is not applied to their paths.
    ///
    /// Fails with [`ErrorCode::BadArguments`] if a read asks for a watch, which no server would set.
    pub async fn multi_read(&self, ops: &[MultiOp]) -> Result<Vec<OpResult>, Error> {
        let has_watch = |op: &MultiOp| matches!(op, MultiOp::GetData(read) | MultiOp::GetChildren(read) if read.watch);
        if ops.iter().any(has_watch) {
            return Err(Error::Server(ErrorCode::BadArguments));
        }
        self.send_multi(OpCode::MultiRead, ops).await
    }

    async fn send_multi(&self, op: OpCode, ops: &[MultiOp]) -> Result<Vec<OpResult>, Error> {
        let mut body = Vec::new();
        MultiOp::encode_all(ops, &mut body);
        let reply = self.send(op, body).await?;
        Ok(OpResult::decode_all(&mut reply_decoder(&reply))?)
    }

    /// Adds a persistent or persistent recursive watch.
    pub async fn add_watch(&self, path: &str, mode: AddWatchMode) -> Result<(), Error> {
        let request = AddWatchRequest {
            path: Some(self.absolute(path)),
            mode: mode.code(),
        };
        self.call(OpCode::AddWatch, &request).await?;
        Ok(())
    }

    /// Removes the watches of type `kind` from `path`.
    pub async fn remove_watches(&self, path: &str, kind: WatcherType) -> Result<(), Error> {
        let request = WatchesRequest {
            path: Some(self.absolute(path)),
            r#type: kind.code(),
        };
        self.call(OpCode::RemoveWatches, &request).await?;
        Ok(())
    }

    /// Restores watches after [`Client::reconnect`]. Events for missed changes are delivered before
    /// this method returns.
    pub async fn set_watches(&self, watches: &SetWatches2) -> Result<(), Error> {
        let absolute = |paths: &[String]| {
            let paths = paths.iter();
            paths.map(|path| self.absolute(path)).collect()
        };
        let request = SetWatches2 {
            relative_zxid: watches.relative_zxid,
            data_watches: absolute(&watches.data_watches),
            exist_watches: absolute(&watches.exist_watches),
            child_watches: absolute(&watches.child_watches),
            persistent_watches: absolute(&watches.persistent_watches),
            persistent_recursive_watches: absolute(&watches.persistent_recursive_watches),
        };
        self.call(OpCode::SetWatches2, &request).await?;
        Ok(())
    }

    /// Returns the paths of this session's ephemeral znodes that start with `prefix`.
    pub async fn ephemerals(&self, prefix: &str) -> Result<Vec<String>, Error> {
        let prefix_path = Some(self.absolute(prefix));
        let request = GetEphemeralsRequest { prefix_path };
        let response: GetEphemeralsResponse = self
            .call_and_decode(OpCode::GetEphemerals, &request)
            .await?;
        let paths = response.ephemerals.into_iter();
        Ok(paths.map(|path| self.servers.strip_chroot(path)).collect())
    }

    /// Returns the number of descendants of a znode.
    pub async fn all_children_number(&self, path: &str) -> Result<i32, Error> {
        let path = self.absolute(path);
        let response: GetAllChildrenNumberResponse = self
            .call_and_decode(OpCode::GetAllChildrenNumber, &PathRequest { path })
            .await?;
        Ok(response.total_number)
    }

    /// Returns the identities that this connection is authenticated as.
    pub async fn who_am_i(&self) -> Result<Vec<ClientInfo>, Error> {
        let reply = self.send(OpCode::WhoAmI, Vec::new()).await?;
        Ok(WhoAmIResponse::decode(&mut reply_decoder(&reply))?.client_info)
    }

    /// Adds credentials to this connection. The server closes the connection if it rejects them.
    pub async fn add_auth(&self, scheme: &str, auth: Option<Bytes>) -> Result<(), Error> {
        let packet = AuthPacket {
            r#type: 0,
            scheme: Some(scheme.to_owned()),
            auth,
        };
        self.call(OpCode::Auth, &packet).await?;
        Ok(())
    }

    /// Performs one step of a SASL exchange: sends a token and returns the server's response token.
    /// No other request may be sent before the exchange is complete.
    pub async fn sasl(&self, token: Bytes) -> Result<Bytes, Error> {
        let request = SaslRequest { token: Some(token) };
        let response: SaslResponse = self.call_and_decode(OpCode::Sasl, &request).await?;
        Ok(response.token.unwrap_or_default())
    }

    /// Returns the ensemble configuration from `/zookeeper/config`, ignoring the chroot.
    pub async fn config(&self, watch: bool) -> Result<NodeData, Error> {
        let path = path::CONFIG_PATH.to_owned();
        self.call_and_decode(OpCode::GetData, &ReadRequest { path, watch })
            .await
    }

    /// Changes the ensemble membership and returns the new configuration.
    pub async fn reconfig(&self, request: &ReconfigRequest) -> Result<NodeData, Error> {
        self.call_and_decode(OpCode::Reconfig, request).await
    }

    /// Closes the session, which deletes its ephemeral znodes.
    pub async fn close(self) -> Result<(), Error> {
        self.send(OpCode::CloseSession, Vec::new()).await?;
        Ok(())
    }
}

fn reply_decoder(reply: &Reply) -> Decoder<'_> {
    Decoder::new(&reply.body).with_limit(MAX_RESPONSE_SIZE)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// Connects to a mock server through a stream that buffers writes until it is flushed.
    #[derive(Debug)]
    struct BufferedConnector;

    impl Connector for BufferedConnector {
        fn connect<'a>(&'a self, host: &'a str) -> crate::Connecting<'a> {
            assert_eq!(host, "anywhere:2181");
            let (ours, theirs) = tokio::io::duplex(1 << 10);
            tokio::spawn(run_mock_server(theirs));
            let stream: Box<dyn crate::Transport> = Box::new(tokio::io::BufStream::new(ours));
            Box::pin(async move { Ok(stream) })
        }
    }

    async fn run_mock_server(mut stream: tokio::io::DuplexStream) {
        let mut request = vec![0; 4 + 45];
        stream.read_exact(&mut request).await.unwrap();
        let session = ox_proto::ConnectResponse {
            protocol_version: 0,
            timeout_ms: 30_000,
            session_id: ox_proto::SessionId(7),
            password: [0; 16],
            read_only: Some(false),
        };
        let session = build_frame(|out| session.encode(out));
        stream.write_all(&session).await.unwrap();
        let mut request = vec![0; 4 + 8 + 4];
        stream.read_exact(&mut request).await.unwrap();
        let (xid, zxid, err) = (ox_proto::Xid(1), Zxid(5), 0);
        let header = ox_proto::ReplyHeader { xid, zxid, err };
        let token = Some(Bytes::from_static(b"hello"));
        let reply = build_frame(|out| {
            header.encode(out);
            SaslResponse { token }.encode(out);
        });
        stream.write_all(&reply).await.unwrap();
    }

    fn build_frame(fill: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
        let mut out = Vec::new();
        let start = ox_jute::start_frame(&mut out);
        fill(&mut out);
        ox_jute::end_frame(&mut out, start);
        out
    }

    #[tokio::test]
    async fn custom_transport_is_used_and_flushed() {
        let Ok(servers) = "anywhere".parse::<Servers>();
        let options = ConnectOptions::default();
        let connected = Client::connect_by(Arc::new(BufferedConnector), &servers, &options).await;
        let (client, _events) = connected.unwrap();
        assert_eq!(client.session().id, ox_proto::SessionId(7));
        assert_eq!(client.sasl(Bytes::new()).await.unwrap(), "hello");
    }
}
