//! Authentication settings, TLS contexts and the audit log of a server.

pub(crate) mod tls_acceptor;
pub(crate) mod tls_reload;

use std::sync::Arc;

use ox_config::{Config, QuorumSasl};
use ox_replica::AuthSettings;
use ox_sasl::Nonce;
use ox_tls::{LoadError, QuorumTls, TlsContext};
use ox_zab_net::QuorumAuth;

use crate::audit::AuditLog;
use tls_acceptor::TlsAcceptor;
use tls_reload::TlsStores;

/// The authentication, TLS and audit state for client and peer connections.
pub struct SecurityContext {
    pub auth: AuthSettings,
    pub(crate) audit: Option<AuditLog>,
    pub client_tls: Option<TlsAcceptor>,
    /// The TLS context whose trust store verifies `x509` identities. If it is `None`, no
    /// certificate grants an identity.
    pub x509_trust: Option<Arc<TlsContext>>,
    pub(crate) quorum: QuorumCredentials,
}

impl SecurityContext {
    /// Loads the key stores and trust stores specified in `config`.
    pub(crate) fn load(
        config: &Config,
        auth: AuthSettings,
        audit: Option<AuditLog>,
    ) -> Result<Self, LoadError> {
        let client_tls = config.tls.client.clone().map(TlsAcceptor::new);
        let client_tls = client_tls.transpose()?;
        Ok(Self {
            auth,
            audit,
            x509_trust: x509_trust_context(config, client_tls.as_ref())?,
            client_tls,
            quorum: QuorumCredentials::from_config(config)?,
        })
    }

    /// Returns the TLS key stores and trust stores for client and quorum connections.
    pub(crate) fn tls_stores(&self) -> TlsStores {
        let client = self.client_tls.as_ref().map(|acceptor| &acceptor.context);
        let client = client.or(self.x509_trust.as_ref()).into_iter();
        let client = client.map(|context| ("clients", Arc::clone(context)));
        let quorum = self.quorum.tls.iter();
        let quorum = quorum.map(|tls| ("servers", Arc::clone(&tls.context)));
        client.chain(quorum).collect()
    }
}

/// The credentials with which a server, or a tool acting as one, authenticates to its peers.
#[derive(Clone, Debug, Default)]
pub struct QuorumCredentials {
    pub sasl: Option<Arc<QuorumAuth>>,
    pub tls: Option<Arc<QuorumTls>>,
}

impl QuorumCredentials {
    /// Loads the quorum credentials specified in a server's configuration.
    ///
    /// # Errors
    /// Fails if a key store or trust store cannot be read.
    pub fn from_config(config: &Config) -> Result<Self, LoadError> {
        Ok(Self {
            sasl: config.sasl.quorum.as_ref().map(build_quorum_auth),
            tls: load_quorum_tls(config)?,
        })
    }
}

fn build_quorum_auth(settings: &QuorumSasl) -> Arc<QuorumAuth> {
    Arc::new(QuorumAuth {
        acceptor: settings.acceptor.clone(),
        required: settings.required,
        initiator: settings.initiator.clone(),
        hosts: settings.hosts.clone(),
        nonce: random_nonce,
    })
}

/// Returns an unpredictable SASL challenge.
pub(crate) fn random_nonce() -> Nonce {
    let mut nonce = Nonce::default();
    rand::fill(&mut nonce);
    nonce
}

/// Loads the quorum TLS context, if configured.
fn load_quorum_tls(config: &Config) -> Result<Option<Arc<QuorumTls>>, LoadError> {
    let (Some(tls), Some(ensemble)) = (&config.tls.quorum, &config.ensemble) else {
        return Ok(None);
    };
    let context = TlsContext::load(tls.settings.clone())?;
    Ok(Some(Arc::new(tls.to_policy(context, ensemble))))
}

/// Returns the TLS context whose trust store verifies x509 identities. The system's root CAs are
/// never used for this, because anyone can obtain a certificate from them.
fn x509_trust_context(
    config: &Config,
    client_tls: Option<&TlsAcceptor>,
) -> Result<Option<Arc<TlsContext>>, LoadError> {
    let context = match (client_tls, &config.tls.admin_x509) {
        (Some(acceptor), _) => Arc::clone(&acceptor.context),
        (None, Some(settings)) => Arc::new(TlsContext::load(settings.clone())?),
        (None, None) => return Ok(None),
    };
    Ok(context.settings().trust_store.is_some().then_some(context))
}
