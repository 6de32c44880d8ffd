//! The client side of DIGEST-MD5: responds to the challenge, then authenticates the server.
//!
//! Source: `DigestMD5Client.java`, `SaslQuorumAuthLearner.java`.

use ox_secret::Secret;
use subtle::ConstantTimeEq as _;

use crate::digest::{DigestInput, HexDigest, NONCE_COUNT, QOP_AUTH};
use crate::directives::{DirectiveList, MAX_CHALLENGE_BYTES, decode_value, write_quoted};
use crate::{Nonce, SaslError, SaslService, encode_nonce};

/// Challenge directives that may appear only once. `realm` may be repeated.
const UNIQUE_DIRECTIVES: &[&str] = &[
    "qop",
    "algorithm",
    "nonce",
    "maxbuf",
    "charset",
    "cipher",
    "rspauth",
    "stale",
];

/// DIGEST-MD5 credentials for a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DigestInitiator {
    service: SaslService,
    user: String,
    password: Secret,
}

/// The `rspauth` value expected in the server's final token.
pub struct ExpectedRspauth(HexDigest);

impl DigestInitiator {
    pub fn new(service: SaslService, user: String, password: Secret) -> Self {
        Self {
            service,
            user,
            password,
        }
    }

    /// Returns a salted digest of the user and the password. It reveals no more than an exchange does.
    pub fn fingerprint(&self, salt: u64) -> [u8; 32] {
        crate::digest::fingerprint(salt, &self.user, self.password.reveal())
    }

    /// Computes the response to a challenge.
    ///
    /// # Errors
    /// Fails if the challenge is malformed or unsupported.
    pub fn respond_to_challenge(
        &self,
        challenge: &[u8],
        nonce: Nonce,
    ) -> Result<(Vec<u8>, ExpectedRspauth), SaslError> {
        let directives = DirectiveList::parse(challenge, MAX_CHALLENGE_BYTES, UNIQUE_DIRECTIVES)?;
        let rejection = |key, value: &[u8]| {
            let value = decode_value(value);
            Err(SaslError::Value { key, value })
        };
        let charset = directives.get("charset");
        if let Some(other) = charset.filter(|&charset| charset != b"utf-8") {
            return rejection("charset", other);
        }
        let algorithm = directives.get_required("algorithm")?;
        if algorithm != b"md5-sess" {
            return rejection("algorithm", algorithm);
        }
        let server_nonce = directives.get_required("nonce")?;
        if let Some(offered) = directives.get("qop")
            && !offered
                .split(|byte| b", \t\n".contains(byte))
                .any(|qop| qop == QOP_AUTH.as_bytes())
        {
            return rejection("qop", offered);
        }
        let realm = directives
            .get("realm")
            .map(decode_value)
            .unwrap_or_default();
        let cnonce = encode_nonce(nonce);
        let uri = self.service.digest_uri();
        let parts = DigestInput {
            user: &self.user,
            realm: &realm,
            password: self.password.reveal(),
            nonce: server_nonce,
            cnonce: cnonce.as_bytes(),
            authzid: Some(self.user.as_bytes()),
            uri: &uri,
        };
        let mut out = Vec::new();
        if charset.is_some() {
            out.extend_from_slice(b"charset=utf-8,");
        }
        write_directive(&mut out, "username=", self.user.as_bytes());
        if !realm.is_empty() {
            write_directive(&mut out, ",realm=", realm.as_bytes());
        }
        write_directive(&mut out, ",nonce=", server_nonce);
        out.extend_from_slice(format!(",nc={NONCE_COUNT}").as_bytes());
        write_directive(&mut out, ",cnonce=", cnonce.as_bytes());
        write_directive(&mut out, ",digest-uri=", uri.as_bytes());
        out.extend_from_slice(b",maxbuf=65536,response=");
        out.extend_from_slice(&parts.compute_response());
        out.extend_from_slice(format!(",qop={QOP_AUTH}").as_bytes());
        write_directive(&mut out, ",authzid=", self.user.as_bytes());
        Ok((out, ExpectedRspauth(parts.compute_rspauth())))
    }
}

fn write_directive(out: &mut Vec<u8>, key: &str, value: &[u8]) {
    out.extend_from_slice(key.as_bytes());
    write_quoted(value, out);
}

impl ExpectedRspauth {
    /// Verifies that the server's final token proves knowledge of the password.
    ///
    /// # Errors
    /// Fails if the token is malformed or its value does not match.
    pub fn verify_server_token(&self, token: &[u8]) -> Result<(), SaslError> {
        let directives = DirectiveList::parse(token, MAX_CHALLENGE_BYTES, UNIQUE_DIRECTIVES)?;
        let is_valid: bool = self.0[..].ct_eq(directives.get_required("rspauth")?).into();
        is_valid
            .then_some(())
            .ok_or(SaslError::ServerNotAuthenticated)
    }
}
