//! Applies Java client properties for TLS and SASL to the connections of the command-line tools.
//!
//! Invariant: if the properties enable TLS, nothing is sent in plaintext.

mod options;
mod target;

use std::sync::Arc;

use ox_client::sasl::{self, SaslError};
use ox_client::tls::TlsConnector;
use ox_client::{Client, ConnectOptions, Connector, Error, Events, Servers, SessionOptions};
use ox_config::{ClientConfig, SaslIdentity};

pub use options::{ClientOptions, format_config_errors};
pub use target::load_session_config;
pub use target::{ServerTarget, TargetKind, default_target, locate_client_port, locate_servers};

/// Formats a TLS handshake error for display on a terminal.
pub fn describe_handshake_error(error: &ox_client::tls::HandshakeError) -> String {
    ox_client::tls::describe_handshake_error(error)
}

/// The TLS and SASL settings of a client.
#[derive(Clone, Debug, Default)]
pub struct ClientSecurity {
    /// The TLS connector, or `None` for plaintext.
    connector: Option<Arc<dyn Connector>>,
    identity: SaslIdentity,
}

/// The result of SASL authentication.
#[derive(Debug)]
pub enum SaslOutcome {
    /// SASL is not configured.
    None,
    /// A JAAS file is configured, but has no client section.
    JaasSectionMissing,
    /// There is no usable Kerberos login: `kinit` has not been run, or the ticket has expired.
    LoginUnavailable(String),
    /// Authentication succeeded.
    Succeeded,
    /// The server rejected the credentials or failed to prove its own identity.
    Failed(String),
}

impl From<ClientConfig> for ClientSecurity {
    fn from(config: ClientConfig) -> Self {
        let tls = config.tls.map(TlsConnector::new);
        Self {
            connector: tls.map(|tls| -> Arc<dyn Connector> { Arc::new(tls) }),
            identity: config.sasl,
        }
    }
}

impl ClientSecurity {
    /// Opens a session on a single connection and authenticates it.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection fails. SASL failures are returned as [`SaslOutcome`].
    pub async fn connect(
        &self,
        servers: &Servers,
        options: &ConnectOptions,
    ) -> Result<(Client, Events, SaslOutcome), Error> {
        let (client, events) = match &self.connector {
            Some(connector) => Client::connect_by(Arc::clone(connector), servers, options).await?,
            None => Client::connect(servers, options).await?,
        };
        let authentication = match &self.identity {
            SaslIdentity::None => SaslOutcome::None,
            SaslIdentity::Missing => SaslOutcome::JaasSectionMissing,
            SaslIdentity::Known(credentials) => {
                match sasl::authenticate(&client, credentials).await {
                    Ok(()) => SaslOutcome::Succeeded,
                    Err(SaslError::LoginUnavailable(reason)) => {
                        SaslOutcome::LoginUnavailable(reason)
                    }
                    Err(SaslError::Failed(reason)) => SaslOutcome::Failed(reason),
                    Err(SaslError::Connection(error)) => return Err(error),
                }
            }
        };
        Ok((client, events, authentication))
    }

    /// Returns the options for creating a managed client session with these TLS and SASL settings.
    pub fn session_options(&self) -> SessionOptions {
        let mut options = SessionOptions::default();
        options.connector = self.connector.clone();
        if let SaslIdentity::Known(credentials) = &self.identity {
            options.sasl = Some(credentials.clone());
            options.sasl_fallback = true;
        }
        options
    }

    /// Returns `true` if a JAAS file is configured but has no client section.
    pub fn is_jaas_section_missing(&self) -> bool {
        matches!(self.identity, SaslIdentity::Missing)
    }
}
