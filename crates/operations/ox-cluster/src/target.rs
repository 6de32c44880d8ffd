//! The member that a cluster command is sent to, and the credentials that it is sent with.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use ox_admin::cluster::{
    AdminToken, CallError, ClusterStatus, Command, Credentials, ImageReceiver, ImageState,
    Response, send_command,
};
use ox_command::access::{self, ClientOptions, ServerTarget, TargetKind, format_config_errors};
use ox_command::four_letter_word::{connect, query_async, select_server};
use ox_command::srvr::SrvrResponse;
use ox_config::{ClientConfig, Config, Launch, SaslIdentity};
use ox_proto::{Endpoint, EnsembleConfig, ServerId};
use ox_txnlog::CallerError;
use tokio::time::timeout;

/// The time limit for a four-letter word, including name resolution.
const WORD_TIMEOUT: Duration = Duration::from_secs(5);

/// The time limits for commands. They leave the member time to wait for the other members.
const QUERY_TIMEOUT: Duration = Duration::from_secs(15);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

const BACKUP_TIMEOUT: Duration = Duration::from_secs(1800);

const WRONG_DIGEST_ADVICE: &str =
    "The digest user name or password does not match the server's superDigest";

const CREDENTIALS_ADVICE: &str = "Pass the member's zoo.cfg on its machine, or --data-dir if it \
    has none, or a superuser's credentials with --digest-auth-file or in CLIENT_JVMFLAGS";

const MISSING_SCHEME_ADVICE: &str = "This also applies to a superuser. Authenticate with one of \
    them, or pass the member's zoo.cfg on its machine to use its token";

#[derive(clap::Args)]
pub struct TargetArgs {
    /// Any member: its zoo.cfg, the HOST:PORT of its client port, or a connect string
    member: String,
    /// Print the result as JSON
    #[arg(long)]
    pub(super) json: bool,
    /// The member's dataDir, which holds its token file (default: from zoo.cfg)
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    client: ClientOptions,
}

impl TargetArgs {
    pub(super) fn for_config(zoo_cfg: &Path) -> Self {
        Self::new(zoo_cfg.display().to_string(), ClientOptions::default())
    }

    pub fn new(member: String, client: ClientOptions) -> Self {
        Self {
            member,
            json: false,
            data_dir: None,
            client,
        }
    }
}

#[derive(Clone)]
pub struct Target {
    pub(super) endpoint: Endpoint,
    pub(super) client: ClientConfig,
    /// The member's ID and ensemble according to its `zoo.cfg`.
    pub(super) membership: Option<(ServerId, EnsembleConfig)>,
    credentials: Credentials,
    /// Why the token did not authorize a caller who is denied, if a `zoo.cfg` or `dataDir` was given.
    token_advice: Option<String>,
    /// Whether the caller chose the port, which may therefore not be a client port.
    is_port_explicit: bool,
}

pub(super) struct CallFailure {
    /// What failed on which member, and what to do.
    pub(super) message: String,
    pub(super) is_denial: bool,
    pub(super) error: CallError,
}

impl Target {
    pub fn resolve(arguments: &TargetArgs) -> Result<Self, CallerError> {
        let member = &arguments.member;
        let options = &arguments.client;
        let is_config_file = Path::new(member).is_file();
        let ServerTarget {
            servers,
            session: client,
            words,
            digests,
        } = match TargetKind::of(member) {
            _ if is_config_file => ServerTarget::from_config(member, options)?,
            TargetKind::Servers => ServerTarget::resolve(member, options)?,
            _ => {
                let reason = match Path::new(member).metadata() {
                    Ok(_) => String::new(),
                    Err(error) => format!("{error}; "),
                };
                return Err(
                    format!("{member}: {reason}expected a zoo.cfg file or HOST:PORT").into(),
                );
            }
        };
        let endpoint = select_server(&servers, words.tls.as_ref())?;
        let mut data_dir = arguments.data_dir.clone().ok_or(None);
        let mut membership = None;
        if is_config_file {
            let server = Launch::direct(options.system_properties(), vec![member.clone()]).sources;
            match Config::load(&server) {
                Ok(config) => {
                    data_dir = data_dir.or(Ok(config.data_dir));
                    membership = config
                        .ensemble
                        .map(|it| (it.id, ox_config::KnownHosts::read(&it).resolve(&it.members)));
                }
                Err(errors) => {
                    let errors = format_config_errors(&errors);
                    let advice = format!("Pass --data-dir, because {member} is invalid:\n{errors}");
                    // The running server still has its token there.
                    let named = ox_config::read_data_dir(Path::new(member));
                    let named = named.filter(|dir| dir.join(AdminToken::FILE_NAME).exists());
                    data_dir = data_dir.or(named.ok_or(Some(advice)));
                }
            }
        }
        let (token, token_advice) = match data_dir.map(|dir| read_token(&dir)) {
            Ok((token, advice)) => (token, Some(advice)),
            Err(advice) => (None, advice),
        };
        Ok(Self {
            membership,
            token_advice,
            is_port_explicit: !is_config_file,
            ..Self::new(endpoint, client, digests, token)
        })
    }

    pub fn new(
        endpoint: Endpoint,
        client: ClientConfig,
        digests: Vec<Bytes>,
        token: Option<AdminToken>,
    ) -> Self {
        let sasl = match &client.sasl {
            SaslIdentity::Known(credentials) if token.is_none() => Some(credentials.clone()),
            SaslIdentity::Known(_) | SaslIdentity::None | SaslIdentity::Missing => None,
        };
        Self {
            endpoint,
            client,
            membership: None,
            credentials: Credentials {
                token,
                digests,
                sasl,
            },
            token_advice: None,
            is_port_explicit: false,
        }
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Adds a token to the other credentials, for a server that it may not belong to.
    pub fn with_token(mut self, token: Option<AdminToken>) -> Self {
        self.credentials.token = token;
        self
    }

    /// Returns the ensemble's status, or `None` if the member is not a running Oxkeeper server or
    /// reveals no status in time.
    pub async fn fetch_status(&self, time_limit: Duration) -> Option<ClusterStatus> {
        let request = async {
            // Apache ZooKeeper would log a control connection as an error.
            if !SrvrResponse::parse(&self.send_word("srvr").await.ok()?).is_oxkeeper() {
                return None;
            }
            self.execute(&Command::Status).await.ok()
        };
        timeout(time_limit, request).await.ok()?
    }

    /// Returns the target for a member of the same ensemble. The token is sent only to its own server.
    pub(super) fn for_server(&self, endpoint: &Endpoint) -> Self {
        let mut target = self.clone();
        if *endpoint != self.endpoint {
            target.endpoint = endpoint.clone();
            target.credentials.token = None;
            target.is_port_explicit = false;
        }
        target
    }

    /// Fails if the member runs Apache ZooKeeper, which would log a control connection as an
    /// oversized request.
    pub(super) async fn reject_apache(&self) -> Result<(), String> {
        if self.credentials.token.is_some() {
            return Ok(());
        }
        // Any other failure is reported by the command itself.
        let srvr = self.send_word("srvr").await.unwrap_or_default();
        if SrvrResponse::parse(&srvr).is_apache() {
            return Err(format!(
                "{}: this is not the client port of an Oxkeeper server; Apache ZooKeeper \
                 supports only 'cluster status'",
                self.endpoint
            ));
        }
        Ok(())
    }

    /// Executes a command. The error message names the member.
    pub async fn execute<T: Response>(&self, command: &Command) -> Result<T, String> {
        self.call(command).await.map_err(|failure| failure.message)
    }

    /// Executes a command, and distinguishes a denial from other failures.
    pub(super) async fn call<T: Response>(&self, command: &Command) -> Result<T, CallFailure> {
        self.exchange(command, &mut |_| Ok(())).await
    }

    /// Reads the tree from the memory of a standalone server that has raised its files alarm.
    pub async fn fetch_tree(&self, on_image: &mut ImageReceiver<'_>) -> Result<ImageState, String> {
        let state = self.exchange(&Command::Backup, on_image).await;
        state.map_err(|failure| failure.message)
    }

    async fn exchange<T: Response>(
        &self,
        command: &Command,
        on_image: &mut ImageReceiver<'_>,
    ) -> Result<T, CallFailure> {
        let is_change = command.is_change();
        let time_limit = match command {
            Command::Backup => BACKUP_TIMEOUT,
            _ if is_change => CHANGE_TIMEOUT,
            _ => QUERY_TIMEOUT,
        };
        let Endpoint { host, port } = &self.endpoint;
        let mut is_connected = false;
        let call = async {
            let mut stream = connect(host, *port).await?;
            let Some(tls) = &self.client.tls else {
                is_connected = true;
                return send_command(&mut stream, host, &self.credentials, command, on_image).await;
            };
            let failed = |error| io::Error::other(access::describe_handshake_error(&error));
            let mut stream = tls.perform_handshake(stream, host).await.map_err(failed)?;
            is_connected = true;
            send_command(&mut stream, host, &self.credentials, command, on_image).await
        };
        let result = timeout(time_limit, call).await;
        let result = result.unwrap_or_else(|_| Err(timed_out(time_limit).into()));
        result.map_err(|error| {
            let advice = match &error {
                CallError::Denied(_) => format!(". {}", self.advice_for_denial(&error)),
                CallError::Io(error) if is_change && is_connected => {
                    let cause = match error.kind() {
                        ErrorKind::TimedOut => self.suggest_cause(error),
                        _ => "",
                    };
                    format!(". The change may have been applied{cause}")
                }
                CallError::Io(error) => self.suggest_cause(error).to_owned(),
                CallError::Unsupported | CallError::Failed(_) => String::new(),
            };
            CallFailure {
                message: format!("{}: {error}{advice}", self.endpoint),
                is_denial: matches!(error, CallError::Denied(_)),
                error,
            }
        })
    }

    fn advice_for_denial(&self, denial: &CallError) -> String {
        let cause = if denial.is_missing_scheme() {
            Some(MISSING_SCHEME_ADVICE)
        } else {
            (!self.credentials.digests.is_empty()).then_some(WRONG_DIGEST_ADVICE)
        };
        match (cause, self.token_advice.as_deref()) {
            (Some(cause), Some(token)) => format!("{cause}. {token}"),
            (cause, token) => cause.or(token).unwrap_or(CREDENTIALS_ADVICE).to_owned(),
        }
    }

    /// Returns a sentence to append to a connection error, or an empty string.
    pub(super) fn suggest_cause(&self, error: &io::Error) -> &'static str {
        match error.kind() {
            ErrorKind::TimedOut if self.is_port_explicit => {
                ". Check that this is the client port, not the quorum or election port"
            }
            ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::NotConnected => {
                ". The server has probably reached a connection limit: raise maxCnxns or \
                 maxClientCnxns in its zoo.cfg, and send it SIGHUP"
            }
            _ => "",
        }
    }

    pub(super) async fn send_word(&self, word: &str) -> io::Result<String> {
        let response = query_async(&self.endpoint, word, self.client.tls.as_ref());
        timeout(WORD_TIMEOUT, response)
            .await
            .map_err(|_| timed_out(WORD_TIMEOUT))?
    }
}

/// Reads the token file, and returns it with the advice for a caller who is denied.
fn read_token(data_dir: &Path) -> (Option<AdminToken>, String) {
    let path = data_dir.join(AdminToken::FILE_NAME);
    let token = AdminToken::read(&path);
    let path = path.display();
    let advice = match &token {
        Ok(_) => format!("The token in {path} does not belong to this server process"),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            format!("Cannot read {path}: {error}. Run the command as the server's user")
        }
        Err(error) => format!("Cannot read {path}: {error}. Check dataDir, or pass --data-dir"),
    };
    (token.ok(), advice)
}

pub(super) fn timed_out(time_limit: Duration) -> io::Error {
    let text = format!("no response within {} s", time_limit.as_secs());
    io::Error::new(ErrorKind::TimedOut, text)
}
