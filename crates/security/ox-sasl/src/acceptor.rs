//! The server side of SASL: issues a DIGEST-MD5 challenge and verifies the response. If GSSAPI is
//! configured, an initial GSSAPI token selects that mechanism instead.
//!
//! Invariant: an exchange ends at its first failure or success, and a nonce is valid for one
//! response. Response time does not reveal whether a user exists. Source: `DigestMD5Server.java`,
//! `SaslServerCallbackHandler.java`, `SaslQuorumServerCallbackHandler.java`.

use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use ox_kerberos::{MAX_TOKEN_BYTES, is_initial_context_token};
use ox_secret::Secret;
use subtle::ConstantTimeEq as _;

use crate::digest::{DigestInput, QOP_AUTH};
use crate::directives::{DirectiveList, MAX_RESPONSE_BYTES, decode_value};
use crate::gssapi::{GssapiConfig, GssapiState};
use crate::{Nonce, SaslError, SaslReply, SaslService, UserPasswords, encode_nonce};

/// The directives that may appear only once in a DIGEST-MD5 response.
///
/// Both `nc` and `nonce-count` are listed because the JDK ignores `nc` and reads `nonce-count`,
/// which no client sends. Conforming clients are not affected, because the nonce count is also an
/// input to the digest.
const UNIQUE_DIRECTIVES: &[&str] = &[
    "username",
    "realm",
    "nonce",
    "cnonce",
    "nc",
    "nonce-count",
    "qop",
    "digest-uri",
    "response",
    "maxbuf",
    "charset",
    "cipher",
    "authzid",
];

/// The server-side SASL configuration: the service and its users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaslAcceptor {
    service: SaslService,
    users: SharedPasswords,
    gssapi: Option<GssapiConfig>,
}

/// The passwords of an acceptor and its clones.
#[derive(Clone, Debug)]
struct SharedPasswords(Arc<RwLock<UserPasswords>>);

impl SharedPasswords {
    fn read(&self) -> RwLockReadGuard<'_, UserPasswords> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl PartialEq for SharedPasswords {
    fn eq(&self, other: &Self) -> bool {
        let own = self.read().clone();
        own == *other.read()
    }
}

impl Eq for SharedPasswords {}

/// A user, and the password with which it has authenticated.
#[derive(Debug)]
pub struct UsedPassword {
    user: String,
    password: Secret,
}

/// The server-side state of one authentication exchange.
#[derive(Debug, Default)]
pub struct ServerExchange(ExchangeState);

#[derive(Debug, Default)]
enum ExchangeState {
    #[default]
    Initial,
    /// The server has sent a challenge that contains this Base64-encoded nonce.
    Challenged(String),
    Gssapi(GssapiState),
    Finished,
}

impl SaslAcceptor {
    pub fn new(service: SaslService, users: UserPasswords) -> Self {
        Self {
            service,
            users: SharedPasswords(Arc::new(RwLock::new(users))),
            gssapi: None,
        }
    }

    /// Enables Kerberos (GSSAPI) authentication. If no DIGEST-MD5 users are configured, GSSAPI is
    /// the only accepted mechanism.
    #[must_use]
    pub fn with_gssapi(self, gssapi: Option<GssapiConfig>) -> Self {
        Self { gssapi, ..self }
    }

    pub fn has_gssapi(&self) -> bool {
        self.gssapi.is_some()
    }

    /// Replaces the users and passwords of this acceptor and its clones with those of `source`.
    /// Returns whether they differed.
    pub fn replace_passwords(&self, source: &Self) -> bool {
        let new = source.users.read().clone();
        let mut users = self.users.0.write().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut *users, new) != *users
    }

    /// Records the current password of a user who has just authenticated.
    pub fn record_password(&self, user: &str) -> Option<UsedPassword> {
        Some(UsedPassword {
            password: self.users.read().0.get(user)?.clone(),
            user: user.to_owned(),
        })
    }

    pub fn is_still_valid(&self, used: &UsedPassword) -> bool {
        self.check_password(&used.user, &used.password).is_ok()
    }

    /// Verifies a password received outside a SASL exchange.
    ///
    /// # Errors
    /// Fails if the user is unknown or the password is wrong.
    pub fn check_password(&self, user: &str, password: &Secret) -> Result<(), SaslError> {
        match self.users.read().0.get(user) {
            _ if user.is_empty() => Err(SaslError::EmptyUser),
            Some(known) if known == password => Ok(()),
            Some(_) => Err(SaslError::WrongPassword(user.to_owned())),
            None => Err(SaslError::UnknownUser(user.to_owned())),
        }
    }

    /// Returns the [fingerprint](crate::DigestInitiator::fingerprint) of each user that is accepted.
    pub fn fingerprints(&self, salt: u64) -> Vec<[u8; 32]> {
        let users = self.users.read();
        let users = users.0.iter();
        users
            .map(|(user, password)| crate::digest::fingerprint(salt, user, password.reveal()))
            .collect()
    }

    /// Returns the maximum size of a peer's token, in bytes.
    pub fn max_token_len(&self) -> usize {
        if self.has_gssapi() {
            MAX_TOKEN_BYTES
        } else {
            MAX_RESPONSE_BYTES
        }
    }

    fn build_challenge(&self, nonce: &str) -> Vec<u8> {
        let realm = self.service.realm;
        format!("realm=\"{realm}\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess").into_bytes()
    }

    fn verify_response(&self, nonce: &str, token: &[u8]) -> Result<SaslReply, SaslError> {
        let directives = DirectiveList::parse(token, MAX_RESPONSE_BYTES, UNIQUE_DIRECTIVES)?;
        let is_word = |key: &'static str, word: &str| match directives.get(key) {
            Some(value) if value != word.as_bytes() => {
                let value = decode_value(value);
                Err(SaslError::Value { key, value })
            }
            Some(_) | None => Ok(()),
        };
        is_word("charset", "utf-8")?;
        let is_number = |value: &[u8]| decode_value(value).parse::<i32>().is_ok();
        if !directives.get("maxbuf").is_none_or(is_number) {
            return Err(SaslError::Number("maxbuf"));
        }
        let user = decode_value(directives.get_required("username")?);
        directives.get_required("realm")?;
        is_word("realm", self.service.realm)?;
        if directives.get_required("nonce")? != nonce.as_bytes() {
            return Err(SaslError::Nonce);
        }
        let cnonce = directives.get_required("cnonce")?;
        for key in ["nc", "nonce-count"] {
            if let Some(value) = directives.get(key) {
                let value = decode_value(value);
                match i32::from_str_radix(&value, 16) {
                    Ok(1) => {}
                    Ok(_) => return Err(SaslError::Value { key, value }),
                    // The JDK ignores this directive.
                    Err(_) if key == "nc" => return Err(SaslError::Value { key, value }),
                    Err(_) => return Err(SaslError::Number(key)),
                }
            }
        }
        is_word("qop", QOP_AUTH)?;
        let uri = decode_value(directives.get_required("digest-uri")?);
        if !uri.eq_ignore_ascii_case(&self.service.digest_uri()) {
            let (key, value) = ("digest-uri", uri);
            return Err(SaslError::Value { key, value });
        }
        let response = directives.get_required("response")?;
        let authzid = directives.get("authzid");
        // The JDK rejects an empty name only after all other checks.
        if user.is_empty() {
            return Err(SaslError::EmptyUser);
        }
        let users = self.users.read();
        let known = users.0.get(&user);
        // Take the same time for an unknown user as for a wrong password.
        let password = known.map_or("", Secret::reveal);
        let parts = DigestInput {
            user: &user,
            realm: self.service.realm,
            password,
            nonce: nonce.as_bytes(),
            cnonce,
            authzid,
            uri: &uri,
        };
        let is_valid: bool = parts.compute_response()[..].ct_eq(response).into();
        if known.is_none() {
            return Err(SaslError::UnknownUser(user));
        }
        if !is_valid {
            return Err(SaslError::WrongPassword(user));
        }
        let token = [b"rspauth=", &parts.compute_rspauth()[..]].concat();
        let authzid = authzid.map(decode_value).filter(|authzid| *authzid != user);
        if let Some(authzid) = authzid {
            return Err(SaslError::AuthzidMismatch { user, authzid });
        }
        Ok(SaslReply::Granted { user, token })
    }
}

impl ServerExchange {
    /// Returns whether `token` starts a GSSAPI exchange. If Kerberos is not configured, the peer
    /// receives a DIGEST-MD5 challenge that it cannot parse, so the caller should log the cause.
    pub fn is_initial_gssapi_token(&self, token: &[u8]) -> bool {
        matches!(self.0, ExchangeState::Initial) && is_initial_context_token(token)
    }

    /// Evaluates the peer's next SASL token and returns the reply to send. `nonce` is called to
    /// generate a nonce when a challenge is needed.
    ///
    /// # Errors
    /// Fails if authentication fails. After a failure, any further token is rejected with
    /// [`SaslError::UnexpectedToken`].
    pub fn evaluate_token(
        &mut self,
        acceptor: &SaslAcceptor,
        token: &[u8],
        nonce: impl FnOnce() -> Nonce,
    ) -> Result<SaslReply, SaslError> {
        let (length, limit) = (token.len(), acceptor.max_token_len());
        if limit < length {
            return Err(SaslError::TooLong { length, limit });
        }
        match std::mem::replace(&mut self.0, ExchangeState::Finished) {
            ExchangeState::Initial
                if let Some(gssapi) = &acceptor.gssapi
                    && is_initial_context_token(token) =>
            {
                Ok(self.advance_gssapi_state(gssapi.accept_initial_token(token)?))
            }
            ExchangeState::Gssapi(state) => {
                Ok(self.advance_gssapi_state(state.evaluate_token(token)?))
            }
            ExchangeState::Initial if acceptor.has_gssapi() && acceptor.users.read().is_empty() => {
                Err(SaslError::GssapiRequired)
            }
            // The JDK ignores the content of the first token, because authentication is never
            // resumed.
            ExchangeState::Initial => {
                let nonce = encode_nonce(nonce());
                let challenge = acceptor.build_challenge(&nonce);
                self.0 = ExchangeState::Challenged(nonce);
                Ok(SaslReply::Challenge(challenge))
            }
            ExchangeState::Challenged(nonce) => acceptor.verify_response(&nonce, token),
            ExchangeState::Finished => Err(SaslError::UnexpectedToken),
        }
    }

    fn advance_gssapi_state(
        &mut self,
        (state, answer): (Option<GssapiState>, SaslReply),
    ) -> SaslReply {
        self.0 = state.map_or(ExchangeState::Finished, ExchangeState::Gssapi);
        answer
    }
}
