//! The state that the shell keeps between commands, and the printing of session events.

use std::io::ErrorKind;
use std::time::Duration;

use bytes::Bytes;
use jiff::tz::TimeZone;
use ox_client::tls::TlsError;
use ox_client::{
    Client, Error, ErrorCode, ManagedSession, SessionEvent, SessionEvents, SessionOptions,
    SessionState, Stat,
};
use ox_cluster::target::Target;
use ox_command::access::ClientSecurity;
use ox_config::ClientConfig;
use ox_proto::Endpoint;
use ox_toolkit::time::local_time_zone;
use serde_json::json;
use tokio::time::timeout;

use crate::console::{Console, OutputMode};
use crate::error::CommandError;
use crate::format;
use crate::invocation::{ShellCredentials, ShellInvocation};

/// The maximum number of session events that can be queued for printing. The limit is large because
/// events are only printed between commands, and a single `deleteall` can trigger an event for
/// every znode in a subtree.
const EVENT_CAPACITY: usize = 1 << 20;

/// How long an exiting shell waits for the server to close its session.
const EXIT_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

const CERTIFICATE_REQUIRED: rustls::Error =
    rustls::Error::AlertReceived(rustls::AlertDescription::CertificateRequired);

/// The state of the shell's session, as of the last session event that was handled.
#[derive(Debug)]
enum ShellSessionState {
    Open(ManagedSession, SessionEvents),
    Closed,
    AuthFailed,
}

pub(crate) struct Shell {
    pub(crate) console: Console,
    zone: TimeZone,
    /// The connect string, as the user entered it.
    servers: String,
    options: SessionOptions,
    client_config: ClientConfig,
    jaas_section_missing: bool,
    /// The credentials from `--digest-auth-file`.
    digests: Vec<Bytes>,
    /// Whether the current session has them. It restores them when it reconnects.
    has_added_digests: bool,
    /// Whether the current session may have created an ephemeral znode.
    pub(crate) has_ephemerals: bool,
    /// An option that was not understood, which rules out commands that change data.
    pub(crate) unknown_option: Option<String>,
    /// The last TLS error that was printed. It is kept to avoid printing the same error on every
    /// retry.
    last_tls_error: Option<String>,
    state: ShellSessionState,
    /// The `printwatches` setting.
    pub(crate) print_watches: bool,
    /// The lines entered in interactive mode.
    pub(crate) history: Vec<String>,
    pub(crate) quit_requested: bool,
    /// The exit code of the last command.
    pub(crate) exit_code: u8,
    /// The number of the current line, if the commands come from a file or a pipe.
    pub(crate) script_line: Option<u64>,
    /// Whether a line of that script was not run, although zkCli would run it.
    pub(crate) has_skipped_line: bool,
}

impl Shell {
    /// Creates the shell and starts connecting.
    pub(crate) fn new(invocation: &ShellInvocation, credentials: ShellCredentials) -> Self {
        let access = ClientSecurity::from(credentials.config.clone());
        let mut options = access.session_options();
        options.connect.timeout = invocation.timeout;
        options.connect.read_only = invocation.read_only;
        options.event_capacity = EVENT_CAPACITY;
        let mut shell = Self {
            console: Console::new(invocation.output_mode),
            zone: local_time_zone(),
            servers: invocation.servers.clone(),
            options,
            client_config: credentials.config,
            jaas_section_missing: access.is_jaas_section_missing(),
            digests: credentials.digests,
            has_added_digests: false,
            has_ephemerals: false,
            unknown_option: invocation.unknown_option.clone(),
            last_tls_error: None,
            state: ShellSessionState::Closed,
            print_watches: true,
            history: Vec::new(),
            quit_requested: false,
            exit_code: 0,
            script_line: None,
            has_skipped_line: false,
        };
        shell
            .console
            .print_banner(&format!("Connecting to {}", shell.servers));
        shell.start_session();
        shell
    }

    fn start_session(&mut self) {
        let Ok(servers) = self.servers.parse();
        let (session, events) = ManagedSession::start(servers, self.options.clone());
        self.state = ShellSessionState::Open(session, events);
        self.has_added_digests = false;
        self.has_ephemerals = false;
    }

    /// Closes the current session and starts a new one. Connects to `servers` if given, and
    /// otherwise to the same servers as before.
    pub(crate) async fn connect(&mut self, servers: Option<&str>) {
        self.close().await;
        if let Some(servers) = servers {
            self.servers = servers.to_owned();
        }
        self.start_session();
    }

    /// Closes the session. If the server is unreachable, the session is left to expire.
    pub(crate) async fn close(&mut self) {
        if let ShellSessionState::Open(session, _) =
            std::mem::replace(&mut self.state, ShellSessionState::Closed)
        {
            if session.try_client().is_some()
                && let Err(error) = session.close().await
            {
                self.console
                    .print_error(&format!("Failed to close the session cleanly: {error}"));
            }
            self.print_state("Closed");
        }
    }

    /// Closes the session silently, so that the server does not report a lost client. A session with
    /// ephemeral znodes is left to expire, because scripts for zkCli expect them to outlive the shell.
    pub(crate) async fn release_session(self) {
        if let ShellSessionState::Open(session, _) = &self.state
            && !self.has_ephemerals
        {
            // After a failure the session expires, which does not affect the commands' results.
            let _ = timeout(EXIT_CLOSE_TIMEOUT, session.close()).await;
        }
    }

    /// Returns the session, which may still be connecting, or an error if it has ended.
    pub(crate) fn require_session(&self) -> Result<&ManagedSession, CommandError> {
        match &self.state {
            ShellSessionState::Open(session, _) => Ok(session),
            ShellSessionState::Closed | ShellSessionState::AuthFailed => {
                Err(CommandError::NotConnected)
            }
        }
    }

    /// Returns the current connection, waiting for at most one connection attempt.
    pub(crate) async fn connected_client(&mut self) -> Result<Client, CommandError> {
        let client = self.wait_for_client().await?;
        if !self.has_added_digests {
            for digest in &self.digests {
                let added = client.add_auth("digest", Some(digest.clone())).await;
                added.map_err(|error| CommandError::Request { error, path: None })?;
            }
            self.has_added_digests = true;
        }
        Ok(client)
    }

    async fn wait_for_client(&mut self) -> Result<Client, CommandError> {
        if let Some(client) = self.require_session()?.try_client() {
            return Ok(client);
        }
        while let ShellSessionState::Open(session, events) = &mut self.state {
            // Print state changes before the command's output. Errors are also reported as events.
            let event = tokio::select! {
                biased;
                event = events.next() => event,
                Ok(client) = session.client() => return Ok(client),
            };
            let Some(event) = event else { break };
            if let Some(error) = self.on_event(event) {
                return Err(CommandError::Request { error, path: None });
            }
        }
        Err(CommandError::NotConnected)
    }

    /// Like [`Shell::connected_client`], but includes `path` in the error.
    pub(crate) async fn connected_client_for_path(
        &mut self,
        path: &str,
    ) -> Result<Client, CommandError> {
        match self.connected_client().await {
            Err(CommandError::Request { error, .. }) => Err(CommandError::for_path(path)(error)),
            result => result,
        }
    }

    /// Returns the server of `client` as a target for cluster commands, with the shell's credentials.
    pub(crate) fn cluster_target(&self, client: &Client) -> Option<Target> {
        let endpoint = Endpoint::parse(client.host())?;
        let config = self.client_config.clone();
        Some(Target::new(endpoint, config, self.digests.clone(), None))
    }

    /// Waits until the session is connected or `max_wait` has elapsed. Failed connection attempts do
    /// not end the wait.
    pub(crate) async fn wait_for_connection(
        &mut self,
        max_wait: Duration,
    ) -> Result<(), CommandError> {
        let attempts = async {
            while let Err(CommandError::Request { .. }) = self.connected_client().await {}
        };
        timeout(max_wait, attempts)
            .await
            .map_err(|_| CommandError::Request {
                error: Error::ConnectionLoss,
                path: None,
            })
    }

    /// Waits for the next session event. Never completes if the session has ended.
    pub(crate) async fn next_event(&mut self) -> SessionEvent {
        if let ShellSessionState::Open(_, events) = &mut self.state
            && let Some(event) = events.next().await
        {
            return event;
        }
        std::future::pending().await
    }

    /// Prints an event and updates the state. Returns the error if the event reports a failed
    /// connection attempt or the end of the session.
    pub(crate) fn on_event(&mut self, event: SessionEvent) -> Option<Error> {
        match event {
            SessionEvent::Connected { read_only } => {
                self.last_tls_error = None;
                // zkCli reports this as an authentication failure, but continues without SASL.
                if self.jaas_section_missing {
                    self.print_state("AuthFailed");
                }
                self.print_state(if read_only {
                    "ConnectedReadOnly"
                } else {
                    "SyncConnected"
                });
            }
            SessionEvent::ConnectFailed(error) => {
                self.report_tls_error(&error);
                return Some(error);
            }
            SessionEvent::Disconnected => self.print_state("Disconnected"),
            SessionEvent::SaslAuthenticated => self.print_state("SaslAuthenticated"),
            SessionEvent::SaslSkipped(reason) => {
                self.console.print_warning(&format!("SASL: {reason}"));
                self.print_state("AuthFailed");
            }
            SessionEvent::SaslFailed(reason) => {
                self.console.print_error(&format!("SASL: {reason}"))
            }
            SessionEvent::AuthFailed => {
                self.on_auth_failed();
                return Some(Error::Server(ErrorCode::AuthFailed));
            }
            SessionEvent::Expired => {
                self.state = ShellSessionState::Closed;
                self.print_state("Expired");
                return Some(Error::SessionExpired);
            }
            SessionEvent::Watch(event) => {
                let kind = format!("{:?}", event.kind);
                self.print_watch_event(&kind, &event.path, Some(event.zxid.0));
            }
            SessionEvent::Overflow { dropped } => {
                self.console.print_warning(&format!(
                    "The event queue overflowed; {dropped} events were dropped"
                ));
            }
            _ => {}
        }
        None
    }

    /// Reports that the current line is not run, although zkCli would run it.
    pub(crate) fn refuse_line(&mut self, reason: &str) {
        self.has_skipped_line = self.script_line.is_some();
        self.console.print_error(&match self.script_line {
            Some(number) => format!("Line {number} of standard input was not run. {reason}"),
            None => reason.to_owned(),
        });
    }

    pub(crate) fn on_auth_failed(&mut self) {
        self.state = ShellSessionState::AuthFailed;
        self.print_state("AuthFailed");
    }

    /// Prints the cause of a TLS failure, which would otherwise only appear as `ConnectionLoss`.
    fn report_tls_error(&mut self, error: &Error) {
        let Error::Connect(cause) = error else {
            return;
        };
        let message = match cause.get_ref() {
            Some(inner) if inner.is::<TlsError>() => inner.to_string(),
            // With TLS 1.3, the server's alert arrives after the client has finished its handshake.
            Some(inner) if inner.downcast_ref() == Some(&CERTIFICATE_REQUIRED) => format!(
                "{inner}; the server requires a client certificate: add \
                 -Dzookeeper.ssl.keyStore.location to CLIENT_JVMFLAGS"
            ),
            Some(inner) if cause.kind() == ErrorKind::InvalidData => {
                format!(
                    "{inner}; add -Dzookeeper.client.secure=true to CLIENT_JVMFLAGS to enable TLS"
                )
            }
            Some(_) | None => return,
        };
        if self.last_tls_error.as_ref() != Some(&message) {
            self.console.print_error(&message);
            self.last_tls_error = Some(message);
        }
    }

    /// Prints a stat as text. JSON mode omits it, because its results always include the stat.
    pub(crate) fn print_stat(&self, stat: &Stat) {
        if self.console.mode != OutputMode::Json {
            self.console
                .print_line(&format::format_stat(stat, &self.zone));
        }
    }

    /// Prints a watch event, unless `printwatches` is off.
    pub(crate) fn print_watch_event(&self, kind: &str, path: &str, zxid: Option<i64>) {
        if !self.print_watches {
            return;
        }
        let text = match self.console.mode {
            OutputMode::Quiet => format!("{kind} {path}"),
            _ => format::format_watcher_message("SyncConnected", kind, path, zxid.unwrap_or(-1)),
        };
        let zxid = zxid.filter(|zxid| *zxid >= 0);
        let zxid = zxid.map(|zxid| format!("{zxid:#x}"));
        self.console.print_result(
            &text,
            || json!({ "event": kind, "path": path, "zxid": zxid }),
        );
    }

    /// Prints a session state change. The scripting modes print only failures, to stderr.
    fn print_state(&self, state: &str) {
        if self.console.is_scripting() {
            if matches!(state, "Disconnected" | "Expired" | "AuthFailed") {
                self.console
                    .print_warning(&format!("Session state: {state}"));
            }
        } else if self.print_watches {
            self.console.print_line(&format::format_state_change(state));
        }
    }

    /// Prints the events that have arrived.
    pub(crate) fn print_pending_events(&mut self) {
        while let ShellSessionState::Open(_, events) = &mut self.state
            && let Some(event) = events.try_next()
        {
            self.on_event(event);
        }
    }

    /// Returns the prompt, such as `[zk: host:port(CONNECTED) 3] `.
    pub(crate) fn format_prompt(&self) -> String {
        let state = match &self.state {
            ShellSessionState::Open(session, _) => session.state(),
            ShellSessionState::Closed => SessionState::Closed,
            ShellSessionState::AuthFailed => SessionState::AuthFailed,
        };
        let state = match state {
            SessionState::Connecting => "CONNECTING",
            SessionState::Connected => "CONNECTED",
            SessionState::ConnectedReadOnly => "CONNECTEDREADONLY",
            SessionState::Expired | SessionState::Closed => "CLOSED",
            SessionState::AuthFailed => "AUTH_FAILED",
        };
        format!("[zk: {}({state}) {}] ", self.servers, self.history.len())
    }
}
