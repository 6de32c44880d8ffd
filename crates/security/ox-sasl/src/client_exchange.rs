//! The client side of one authentication attempt, with either mechanism.
//!
//! Invariant: an attempt succeeds only if the server is authenticated too. Source:
//! `ZooKeeperSaslClient.java`, `SaslQuorumAuthLearner.java`, `SaslServerPrincipal.java`.

use std::sync::Arc;
use std::time::SystemTime;

use ox_kerberos::{
    KerberosLogin, PendingContext, Principal, SecurityContext, Ticket, canonical_host,
};

use crate::{DigestInitiator, ExpectedRspauth, Nonce, SaslError, gssapi};

/// The placeholder for the host name in a principal.
pub const HOST_PLACEHOLDER: &str = "_HOST";

/// A client's credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SaslCredentials {
    Password(DigestInitiator),
    Kerberos {
        login: Arc<KerberosLogin>,
        /// The server principal, which may contain [`HOST_PLACEHOLDER`].
        service: String,
        /// Whether the `_HOST` placeholder expands to the server's canonical host name rather than
        /// the name used to connect.
        is_canonical: bool,
    },
}

/// An authentication attempt that is waiting for the server's reply.
pub struct AuthAttempt {
    step: AttemptState,
    /// The Kerberos login that obtained the ticket, and the ticket's service principal.
    ticket: Option<(Arc<KerberosLogin>, Principal)>,
}

enum AttemptState {
    AwaitingChallenge(DigestInitiator),
    AwaitingProof(ExpectedRspauth),
    AwaitingApRep(PendingContext),
    AwaitingLayerOffer(SecurityContext),
    AwaitingResult,
    Finished,
}

impl SaslCredentials {
    /// Starts an authentication attempt and returns the first token to send to the server at
    /// `host`. May contact a KDC.
    ///
    /// # Errors
    /// Fails if no ticket can be obtained for the server.
    pub async fn start_attempt(
        &self,
        host: &str,
        clock: fn() -> SystemTime,
    ) -> Result<(AuthAttempt, Vec<u8>), SaslError> {
        match self {
            Self::Password(initiator) => {
                let step = AttemptState::AwaitingChallenge(initiator.clone());
                Ok((AuthAttempt { step, ticket: None }, Vec::new()))
            }
            Self::Kerberos {
                login,
                service,
                is_canonical,
            } => {
                let host = if *is_canonical && service.contains(HOST_PLACEHOLDER) {
                    canonical_host(host).await
                } else {
                    host.to_owned()
                };
                let service =
                    service.replace(HOST_PLACEHOLDER, &host.trim_end_matches('.').to_lowercase());
                let ticket = login.get_or_fetch_ticket(&service).await?;
                let (mut attempt, token) = AuthAttempt::with_ticket(&ticket, clock())?;
                attempt.ticket = Some((Arc::clone(login), ticket.service().clone()));
                Ok((attempt, token))
            }
        }
    }
}

impl AuthAttempt {
    /// Starts an attempt with an existing ticket and returns the first token.
    ///
    /// # Errors
    /// Fails if the ticket is malformed.
    pub fn with_ticket(ticket: &Ticket, now: SystemTime) -> Result<(Self, Vec<u8>), SaslError> {
        let (offer, token) = PendingContext::new(ticket, now)?;
        let step = AttemptState::AwaitingApRep(offer);
        Ok((Self { step, ticket: None }, token))
    }

    /// Returns whether the server's next reply is the final one.
    pub fn awaits_final_reply(&self) -> bool {
        matches!(
            self.step,
            AttemptState::AwaitingProof(_) | AttemptState::AwaitingResult
        )
    }

    /// Evaluates a SASL token from the server. Returns the next token to send, or `None` once
    /// authentication has succeeded.
    ///
    /// # Errors
    /// Fails if the token is invalid or does not authenticate the server.
    pub fn evaluate_token(
        &mut self,
        token: &[u8],
        nonce: impl FnOnce() -> Nonce,
    ) -> Result<Option<Vec<u8>>, SaslError> {
        let (step, next) = match std::mem::replace(&mut self.step, AttemptState::Finished) {
            AttemptState::AwaitingChallenge(initiator) => {
                let (response, proof) = initiator.respond_to_challenge(token, nonce())?;
                (AttemptState::AwaitingProof(proof), response)
            }
            AttemptState::AwaitingProof(proof) => {
                return proof.verify_server_token(token).map(|()| None);
            }
            AttemptState::AwaitingApRep(_) if !ox_kerberos::is_initial_context_token(token) => {
                return Err(SaslError::GssapiUnavailable);
            }
            AttemptState::AwaitingApRep(offer) => (
                AttemptState::AwaitingLayerOffer(offer.verify_ap_rep(token)?),
                Vec::new(),
            ),
            AttemptState::AwaitingLayerOffer(mut context) => (
                AttemptState::AwaitingResult,
                gssapi::select_security_layer(&mut context, token)?,
            ),
            AttemptState::AwaitingResult => return Ok(None),
            AttemptState::Finished => return Err(SaslError::UnexpectedToken),
        };
        self.step = step;
        Ok(Some(next))
    }

    /// Ends an attempt that the server rejected, and returns the service principal if a ticket was
    /// presented. If the ticket itself was rejected, it is evicted from the cache so that the next
    /// attempt fetches a new one.
    pub fn on_rejected(self) -> Option<Principal> {
        let (login, service) = self.ticket?;
        if let AttemptState::AwaitingApRep(_) = self.step {
            login.evict_ticket(&service);
        }
        Some(service)
    }
}
