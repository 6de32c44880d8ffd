//! Computes the DIGEST-MD5 response value, which proves knowledge of the password.
//!
//! Source: RFC 2831, 2.1.2.1 and 2.1.3; `DigestMD5Base.generateResponseValue`.

use md5::{Digest, Md5};

/// The DIGEST-MD5 nonce count. It is always 1, because a nonce is never reused for a subsequent
/// authentication.
pub(crate) const NONCE_COUNT: &str = "00000001";

/// The only supported quality of protection: authentication without integrity or confidentiality.
pub(crate) const QOP_AUTH: &str = "auth";

/// A hex-encoded DIGEST-MD5 response value.
pub(crate) type HexDigest = [u8; 32];

/// Returns a salted digest of a user and a password, by which two processes can compare them.
pub(crate) fn fingerprint(salt: u64, user: &str, password: &str) -> HexDigest {
    let input = DigestInput {
        user,
        realm: "",
        password,
        nonce: &salt.to_be_bytes(),
        cnonce: &[],
        authzid: None,
        uri: "",
    };
    input.compute_response()
}

/// The inputs for computing a DIGEST-MD5 response value.
#[derive(Clone, Copy)]
pub(crate) struct DigestInput<'a> {
    pub(crate) user: &'a str,
    pub(crate) realm: &'a str,
    pub(crate) password: &'a str,
    pub(crate) nonce: &'a [u8],
    pub(crate) cnonce: &'a [u8],
    /// The authorization ID. It is included in the digest only if the client sent one.
    pub(crate) authzid: Option<&'a [u8]>,
    pub(crate) uri: &'a str,
}

impl DigestInput<'_> {
    /// Returns the client's `response` value.
    pub(crate) fn compute_response(&self) -> HexDigest {
        self.compute_digest("AUTHENTICATE")
    }

    /// Returns the server's `rspauth` value.
    pub(crate) fn compute_rspauth(&self) -> HexDigest {
        self.compute_digest("")
    }

    fn compute_digest(&self, method: &str) -> HexDigest {
        let a2 = hex_digest(Md5::new().chain_update(format!("{method}:{}", self.uri)));
        let mut secret = Md5::new();
        hash_text(&mut secret, self.user);
        secret.update(":");
        hash_text(&mut secret, self.realm);
        secret.update(":");
        hash_text(&mut secret, self.password);
        let mut a1 = Md5::new();
        for part in [&secret.finalize()[..], b":", self.nonce, b":", self.cnonce] {
            a1.update(part);
        }
        if let Some(authzid) = self.authzid {
            a1.update(":");
            a1.update(authzid);
        }
        let mut value = Md5::new();
        for part in [
            &hex_digest(a1)[..],
            b":",
            self.nonce,
            b":",
            NONCE_COUNT.as_bytes(),
            b":",
            self.cnonce,
            b":",
            QOP_AUTH.as_bytes(),
            b":",
            &a2,
        ] {
            value.update(part);
        }
        hex_digest(value)
    }
}

fn hex_digest(hash: Md5) -> HexDigest {
    let mut digits = [0; 32];
    hex::encode_to_slice(hash.finalize(), &mut digits).expect("two digits per byte");
    digits
}

/// Hashes the text as Latin-1 if possible, and otherwise as UTF-8.
fn hash_text(hash: &mut Md5, text: &str) {
    if text.chars().all(|c| u8::try_from(c).is_ok()) {
        for c in text.chars() {
            hash.update([u8::try_from(c).expect("checked above")]);
        }
    } else {
        hash.update(text);
    }
}
