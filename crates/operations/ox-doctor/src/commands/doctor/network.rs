//! Network access for `oxkeeper doctor check`.
//!
//! Invariant: every call has a timeout of a few seconds, and responses are bounded in size.

mod large_znodes;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use ox_admin::cluster::{AdminToken, ClusterStatus, Command, MemberDiagnostics, Response};
use ox_client::{Client, ConnectOptions, Servers};
use ox_cluster::survey::Transport;
use ox_cluster::target::Target;
use ox_command::access::{ClientOptions, ClientSecurity};
use ox_command::four_letter_word::{TlsRequired, connect, send_on_stream, with_time_limit};
use ox_command::membership::{fetch_own_config, probe_port, resolve_host};
use ox_command::session::block_on;
use ox_config::{ClientConfig, ClientSources, ConnectionPurpose};
use ox_proto::Endpoint;

use crate::ensemble::{LargeZnode, Network};

/// The timeout for one request, including name resolution.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// The maximum response size, enough for `cons` with 5,000 connections.
const MAX_RESPONSE_BYTES: usize = 4 << 20;

/// A TCP client that uses TLS and SASL if the options or the environment enable them.
pub(super) struct TcpNetwork {
    words: ClientConfig,
    session: ClientConfig,
    /// The tokens of the servers that were named by their `zoo.cfg`.
    pub(super) tokens: BTreeMap<Endpoint, AdminToken>,
    digests: Vec<Bytes>,
    /// Caches name resolution results.
    addresses: Mutex<BTreeMap<String, Result<Vec<IpAddr>, String>>>,
    /// The ports to which a connection has timed out, so that no check waits for them again.
    silent_ports: Mutex<BTreeSet<Endpoint>>,
    /// The same for the servers that have not answered `srvr` in time, with the error.
    silent_servers: Mutex<BTreeMap<Endpoint, String>>,
    /// The ports that have answered a plaintext request with a TLS alert.
    tls_ports: Mutex<BTreeSet<Endpoint>>,
}

impl TcpNetwork {
    pub(super) fn new(options: &ClientOptions) -> Result<Self, String> {
        let sources = ClientSources::from_process(Vec::new());
        Ok(Self::with_settings(
            options.load(&sources, ConnectionPurpose::FourLetterWord)?,
            options.load(&sources, ConnectionPurpose::Session)?,
            options.read_digests()?,
        ))
    }

    pub(super) fn with_settings(
        words: ClientConfig,
        session: ClientConfig,
        digests: Vec<Bytes>,
    ) -> Self {
        Self {
            words,
            session,
            digests,
            tokens: BTreeMap::new(),
            addresses: Mutex::default(),
            silent_ports: Mutex::default(),
            silent_servers: Mutex::default(),
            tls_ports: Mutex::default(),
        }
    }

    /// Returns a message if all `servers` were unreachable only because they require TLS and it is not
    /// enabled.
    pub(super) fn describe_missing_tls(&self, servers: &[Endpoint]) -> Option<String> {
        let tls_ports = self.tls_ports.lock().expect("the lock is never poisoned");
        let first = servers.first().filter(|_| self.words.tls.is_none())?;
        let is_missing = servers.iter().all(|server| tls_ports.contains(server));
        is_missing.then(|| format!("{first}: {TlsRequired}"))
    }

    /// Executes a cluster command, with the server's token if that is known.
    fn execute<T: Response>(&self, server: &Endpoint, command: &Command) -> io::Result<T> {
        let token = self.tokens.get(server).cloned();
        let target = Target::new(
            server.clone(),
            self.session.clone(),
            self.digests.clone(),
            token,
        );
        // The member waits for its peers before it responds.
        run_with_timeout(3 * REQUEST_TIMEOUT, async {
            target.execute(command).await.map_err(io::Error::other)
        })
    }

    fn send_word(&self, server: &Endpoint, word: &str) -> io::Result<String> {
        let mut response = vec![0; MAX_RESPONSE_BYTES];
        let mut free = response.as_mut_slice();
        let mut check_chain = false;
        let asked = run(async {
            let stream = connect(&server.host, server.port).await?;
            check_chain = true;
            let tls = self.words.tls.as_ref();
            send_on_stream(stream, &server.host, word, tls, &mut free).await
        });
        let used = MAX_RESPONSE_BYTES - free.len();
        match asked {
            // Another service may respond without closing the connection; keep the partial
            // response.
            Err(error) if error.kind() == ErrorKind::TimedOut && used > 0 => {}
            Err(error) if error.kind() == ErrorKind::TimedOut && check_chain => {
                let text = format!(
                    "connected, but no response within {} s: the server is hung, or another \
                     program owns the port",
                    REQUEST_TIMEOUT.as_secs()
                );
                return Err(io::Error::new(ErrorKind::TimedOut, text));
            }
            Err(error)
                if error
                    .get_ref()
                    .is_some_and(|cause| cause.is::<TlsRequired>()) =>
            {
                let mut tls_ports = self.tls_ports.lock().expect("the lock is never poisoned");
                tls_ports.insert(server.clone());
                return Err(error);
            }
            asked => asked?,
        }
        response.truncate(used);
        Ok(String::from_utf8_lossy(&response).into_owned())
    }

    async fn open_session(&self, server: &Endpoint) -> io::Result<Client> {
        let Ok(servers) = server.to_string().parse::<Servers>();
        let session = ClientSecurity::from(self.session.clone())
            .connect(&servers, &ConnectOptions::default())
            .await;
        let (client, _, _) = session.map_err(io::Error::other)?;
        for digest in &self.digests {
            let added = client.add_auth("digest", Some(digest.clone())).await;
            added.map_err(io::Error::other)?;
        }
        Ok(client)
    }
}

fn run<T>(future: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    run_with_timeout(REQUEST_TIMEOUT, future)
}

fn run_with_timeout<T>(
    limit: Duration,
    future: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    block_on(with_time_limit(limit, future))?
}

impl Transport for TcpNetwork {
    fn send_four_letter_word(&self, server: &Endpoint, word: &str) -> io::Result<String> {
        let silent = || {
            self.silent_servers
                .lock()
                .expect("the lock is never poisoned")
        };
        if let Some(error) = silent().get(server) {
            return Err(io::Error::new(ErrorKind::TimedOut, error.clone()));
        }
        self.send_word(server, word).inspect_err(|error| {
            if word == "srvr" && error.kind() == ErrorKind::TimedOut {
                silent().insert(server.clone(), error.to_string());
            }
        })
    }

    fn fetch_config(&self, server: &Endpoint) -> io::Result<String> {
        let srvr = self.send_four_letter_word(server, "srvr")?;
        run(async {
            let client = self.open_session(server).await?;
            fetch_own_config(client, server, &srvr, self.words.tls.is_some()).await
        })
    }

    fn fetch_view(&self, server: &Endpoint) -> io::Result<ClusterStatus> {
        self.execute(server, &Command::Status)
    }

    fn connect(&self, to: &Endpoint) -> io::Result<()> {
        let silent = || {
            self.silent_ports
                .lock()
                .expect("the lock is never poisoned")
        };
        if silent().contains(to) {
            return Err(ErrorKind::TimedOut.into());
        }
        probe_port(to, REQUEST_TIMEOUT).or_else(|error| {
            match error.kind() {
                // A server at its connection limit can reset the connection before `connect` returns.
                ErrorKind::ConnectionReset => return Ok(()),
                ErrorKind::TimedOut => _ = silent().insert(to.clone()),
                _ => {}
            }
            Err(error)
        })
    }

    fn resolve_host(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        let lock = || self.addresses.lock().expect("the lock is never poisoned");
        let known = lock().get(host).cloned();
        let found = known.unwrap_or_else(|| {
            let found = resolve_host(host, REQUEST_TIMEOUT);
            let found = found.map_err(|error| error.to_string());
            lock().insert(host.to_owned(), found.clone());
            found
        });
        found.map_err(io::Error::other)
    }
}

impl Network for TcpNetwork {
    fn fetch_reports(&self, server: &Endpoint) -> io::Result<Vec<MemberDiagnostics>> {
        self.execute(server, &Command::Diagnostics)
    }

    fn find_large_znodes(&self, server: &Endpoint) -> io::Result<Vec<LargeZnode>> {
        run_with_timeout(REQUEST_TIMEOUT + large_znodes::TIME_LIMIT, async {
            let client = self.open_session(server).await?;
            let found = large_znodes::search(&client).await;
            let _ = client.exists(ox_server::requests::PROBE_PATH, false).await;
            let _ = client.close().await;
            Ok(found)
        })
    }
}
