//! GSS-API security contexts: establishment tokens, the initiator's side, and per-message tokens.
//!
//! Invariant: a message is accepted only once, in sequence, and from the opposite direction.
//! Source: RFC 2743 3.1, RFC 4121 4.

use std::time::SystemTime;

use der::asn1::{AnyRef, GeneralizedTime};
use der::{Decode as _, Encode as _, TagNumber};
use subtle::ConstantTimeEq as _;

use crate::crypto::{KerberosKey, KeyUsage};
use crate::messages::{
    AP_OPTION_MUTUAL_REQUIRED, AP_REP, ApRep, Checksum, ENC_AP_REP_PART, EncApRepPart,
    KerberosOctetString, decode, random_nonce_or_sequence_number,
};
use crate::{Error, Ticket, codes};

/// The maximum token size in bytes, large enough for Active Directory tickets with group lists.
pub const MAX_TOKEN_BYTES: usize = 65_536;

/// The DER-encoded Kerberos mechanism OID, 1.2.840.113554.1.2.2.
const KERBEROS_MECHANISM_OID: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";

/// The GSS-API token type identifier of an AP-REQ message.
pub(crate) const AP_REQ_TOKEN_ID: [u8; 2] = [1, 0];
pub(crate) const AP_REP_TOKEN_ID: [u8; 2] = [2, 0];
const WRAP_TOKEN_ID: [u8; 2] = [5, 4];

/// The type of the GSS-API authenticator checksum, which carries the channel bindings and the
/// initiator's context flags.
const GSS_CHECKSUM_TYPE: i32 = 0x8003;
const CHANNEL_BINDINGS_LEN: [u8; 4] = 16_u32.to_le_bytes();
const FLAGS_OFFSET: usize = 20;
const FLAG_MUTUAL: u8 = 2;
const FLAG_SEQUENCE: u8 = 8;
const FLAG_INTEGRITY: u8 = 32;

/// The wrap token flag that indicates that the acceptor sent the token.
const WRAP_FLAG_SENT_BY_ACCEPTOR: u8 = 1;
const WRAP_FLAG_SEALED: u8 = 2;
const WRAP_FLAG_ACCEPTOR_SUBKEY: u8 = 4;

const WRAP_HEADER_LEN: usize = 16;

/// Returns whether `token` looks like a GSS-API initial context token.
pub fn is_initial_context_token(token: &[u8]) -> bool {
    token.first() == Some(&0x60)
}

pub(crate) fn encode_gss_token(token_id: [u8; 2], message: &[u8]) -> Result<Vec<u8>, Error> {
    let body = [KERBEROS_MECHANISM_OID, &token_id, message].concat();
    Ok(AnyRef::new(TagNumber(0).application(true), &body)?.to_der()?)
}

pub(crate) fn decode_gss_token(token_id: [u8; 2], token: &[u8]) -> Result<&[u8], Error> {
    let invalid = |reason| Error::malformed("token", reason);
    if !is_initial_context_token(token) || MAX_TOKEN_BYTES < token.len() {
        return Err(invalid("not a GSS-API token"));
    }
    let body = AnyRef::from_der(token)?
        .value()
        .strip_prefix(KERBEROS_MECHANISM_OID);
    let body = body.ok_or_else(|| invalid("the mechanism is not Kerberos 5"))?;
    body.strip_prefix(&token_id)
        .ok_or_else(|| invalid("unexpected token type"))
}

pub(crate) fn build_gss_checksum(is_mutual: bool) -> Checksum {
    let mut bytes = [0; FLAGS_OFFSET + 4];
    bytes[..4].copy_from_slice(&CHANNEL_BINDINGS_LEN);
    bytes[FLAGS_OFFSET] = FLAG_SEQUENCE | FLAG_INTEGRITY | if is_mutual { FLAG_MUTUAL } else { 0 };
    Checksum {
        cksumtype: GSS_CHECKSUM_TYPE,
        checksum: KerberosOctetString::new(bytes),
    }
}

/// Returns whether the initiator requests mutual authentication. The flag is read from the GSS-API
/// checksum because its copy in the AP options is not integrity-protected.
pub(crate) fn parse_mutual_auth_flag(gss_checksum: Option<&Checksum>) -> Result<bool, Error> {
    let gss_checksum = gss_checksum.filter(|gss_checksum| {
        gss_checksum.cksumtype == GSS_CHECKSUM_TYPE
            && gss_checksum.checksum.0.starts_with(&CHANNEL_BINDINGS_LEN)
    });
    let flags = gss_checksum.and_then(|gss_checksum| gss_checksum.checksum.0.get(FLAGS_OFFSET));
    let invalid = || {
        Error::protocol(
            codes::WRONG_CHECKSUM,
            "the authenticator has no GSS-API checksum",
        )
    };
    Ok(flags.ok_or_else(invalid)? & FLAG_MUTUAL != 0)
}

/// An initiator that has sent its AP-REQ and is waiting for the AP-REP.
#[derive(Debug)]
pub struct PendingContext {
    key: KerberosKey,
    timestamp: (GeneralizedTime, u32),
    sequence: Option<i64>,
}

impl PendingContext {
    /// Starts context establishment and returns the initial token.
    ///
    /// # Errors
    /// Fails if the ticket is malformed.
    pub fn new(ticket: &Ticket, now: SystemTime) -> Result<(Self, Vec<u8>), Error> {
        let mut authenticator = ticket.build_authenticator(build_gss_checksum(true), now)?;
        authenticator.seq_number = Some(random_nonce_or_sequence_number());
        let offer = Self {
            key: ticket.session_key.clone(),
            timestamp: (authenticator.ctime, authenticator.cusec),
            sequence: authenticator.seq_number,
        };
        let request = ticket.build_ap_req(
            authenticator,
            KeyUsage::Authenticator,
            &[AP_OPTION_MUTUAL_REQUIRED],
        )?;
        Ok((offer, encode_gss_token(AP_REQ_TOKEN_ID, &request)?))
    }

    /// Verifies the acceptor's AP-REP and completes the context.
    ///
    /// # Errors
    /// Fails if the token is not a valid reply to this request.
    pub fn verify_ap_rep(self, token: &[u8]) -> Result<SecurityContext, Error> {
        let mismatch = || {
            Error::protocol(
                codes::MUTUAL_AUTH_FAILED,
                "the reply does not match the request",
            )
        };
        let reply = decode::<AP_REP, ApRep>(decode_gss_token(AP_REP_TOKEN_ID, token)?)?;
        let plain = reply
            .enc_part
            .decrypt(&self.key, KeyUsage::ApReply)
            .ok_or_else(mismatch)?;
        let proof = decode::<ENC_AP_REP_PART, EncApRepPart>(&plain)?;
        if (proof.ctime, proof.cusec) != self.timestamp {
            return Err(mismatch());
        }
        Ok(SecurityContext {
            is_acceptor: false,
            has_acceptor_key: proof.subkey.is_some(),
            key: proof
                .subkey
                .map_or(Ok(self.key), |subkey| subkey.to_key())?,
            next_out: normalize_sequence_number(self.sequence),
            next_in: normalize_sequence_number(proof.seq_number),
        })
    }
}

/// Normalizes a 32-bit initial sequence number, which some implementations encode as signed.
pub(crate) fn normalize_sequence_number(number: Option<i64>) -> u64 {
    number.unwrap_or(0).cast_unsigned() & u64::from(u32::MAX)
}

/// One side of an established security context.
#[derive(Debug)]
pub struct SecurityContext {
    pub(crate) is_acceptor: bool,
    /// Whether the key is the acceptor's subkey.
    pub(crate) has_acceptor_key: bool,
    pub(crate) key: KerberosKey,
    pub(crate) next_out: u64,
    pub(crate) next_in: u64,
}

impl SecurityContext {
    /// Returns the wrap token flags and key usage for messages sent by the acceptor or by the
    /// initiator.
    fn flags_and_key_usage(&self, from_acceptor: bool) -> (u8, KeyUsage) {
        let flags = if self.has_acceptor_key {
            WRAP_FLAG_ACCEPTOR_SUBKEY
        } else {
            0
        };
        if from_acceptor {
            (flags | WRAP_FLAG_SENT_BY_ACCEPTOR, KeyUsage::AcceptorWrap)
        } else {
            (flags, KeyUsage::InitiatorWrap)
        }
    }

    /// Creates a wrap token that protects the integrity of `message` without encrypting it.
    pub fn wrap_message(&mut self, message: &[u8]) -> Vec<u8> {
        let (flags, usage) = self.flags_and_key_usage(self.is_acceptor);
        let header = |extra| build_wrap_header(flags, extra, self.next_out);
        let checksum = self.key.compute_checksum(usage, &[message, &header(0)]);
        let token = [
            &header(self.key.enc_type().checksum_length().into()),
            message,
            &checksum,
        ]
        .concat();
        self.next_out += 1;
        token
    }

    /// Verifies a signed or encrypted wrap token and returns its message.
    ///
    /// # Errors
    /// Fails if the token is invalid, out of sequence, or not from the peer.
    pub fn unwrap_token(&mut self, token: &[u8]) -> Result<Vec<u8>, Error> {
        let parts = token
            .split_first_chunk::<WRAP_HEADER_LEN>()
            .filter(|_| token.starts_with(&WRAP_TOKEN_ID));
        let Some((&[_, _, flags, 0xff, e1, e0, r1, r0, ref number @ ..], body @ [_, ..])) = parts
        else {
            return Err(Error::malformed("token", "not a wrap token"));
        };
        let (extra, rotation) = (u16::from_be_bytes([e1, e0]), u16::from_be_bytes([r1, r0]));
        let number = u64::from_be_bytes(*number);
        let rejected = |code| Error::protocol(code, "security layer negotiation");
        let (expected, usage) = self.flags_and_key_usage(!self.is_acceptor);
        if (flags ^ expected) & WRAP_FLAG_SENT_BY_ACCEPTOR != 0 {
            return Err(rejected(codes::WRONG_DIRECTION));
        }
        let (end, start) = body.split_at(usize::from(rotation) % body.len());
        let body = [start, end].concat();
        let verified = || {
            if flags & WRAP_FLAG_SEALED == 0 {
                let (message, checksum) = body.split_at(body.len().checked_sub(extra.into())?);
                let valid = self
                    .key
                    .compute_checksum(usage, &[message, &build_wrap_header(flags, 0, number)]);
                return bool::from(valid.ct_eq(checksum)).then(|| message.to_vec());
            }
            let plain = self.key.decrypt(usage, &body)?;
            let padded = plain.strip_suffix(&build_wrap_header(flags, extra, number)[..])?;
            Some(padded[..padded.len().checked_sub(extra.into())?].to_vec())
        };
        let message = verified().ok_or_else(|| rejected(codes::MESSAGE_MODIFIED))?;
        if number != self.next_in {
            return Err(rejected(codes::OUT_OF_ORDER));
        }
        self.next_in += 1;
        Ok(message)
    }
}

/// Builds a wrap token header with a right rotation count (RRC) of zero. `extra_count` is the number of
/// bytes that follow the message.
fn build_wrap_header(flags: u8, extra_count: u16, sequence_number: u64) -> Vec<u8> {
    [
        &WRAP_TOKEN_ID[..],
        &[flags, 0xff],
        &extra_count.to_be_bytes(),
        &[0, 0],
        &sequence_number.to_be_bytes(),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, SampleCredentials};

    fn make_context_pair() -> (SecurityContext, SecurityContext) {
        let (offer, token) = PendingContext::new(
            &SampleCredentials::for_client(&["bob"]).build_ticket(),
            testing::fixed_time(),
        )
        .unwrap();
        let accepted = testing::make_acceptor().accept_token(&token).unwrap();
        (
            offer.verify_ap_rep(&accepted.proof.unwrap()).unwrap(),
            accepted.context,
        )
    }

    #[test]
    fn replayed_modified_or_reflected_message_is_rejected() {
        let (mut initiator, mut acceptor) = make_context_pair();
        let token = initiator.wrap_message(b"hello");
        for at in 0..token.len() {
            let mut changed = token.clone();
            changed[at] ^= 2;
            assert!(acceptor.unwrap_token(&changed).is_err(), "{at}");
            assert!(acceptor.unwrap_token(&token[..at]).is_err(), "{at}");
        }
        let unsigned = [
            &build_wrap_header(WRAP_FLAG_ACCEPTOR_SUBKEY, 0, acceptor.next_in)[..],
            b"hello",
        ]
        .concat();
        assert!(acceptor.unwrap_token(&unsigned).is_err());
        assert!(initiator.unwrap_token(&token).is_err());
        assert_eq!(acceptor.unwrap_token(&token).unwrap(), b"hello");
        assert!(acceptor.unwrap_token(&token).is_err());
    }

    #[test]
    fn encrypted_padded_and_rotated_message_is_unwrapped() {
        let (initiator, mut acceptor) = make_context_pair();
        let mut header = build_wrap_header(
            WRAP_FLAG_SEALED | WRAP_FLAG_ACCEPTOR_SUBKEY,
            3,
            initiator.next_out,
        );
        let mut body = initiator.key.encrypt(
            KeyUsage::InitiatorWrap,
            &[b"hello...", &header[..]].concat(),
        );
        body.rotate_right(28);
        header[7] = 28;
        assert_eq!(
            acceptor.unwrap_token(&[header, body].concat()).unwrap(),
            b"hello"
        );
    }

    #[test]
    fn ap_rep_for_another_request_is_rejected() {
        let ticket = SampleCredentials::for_client(&["bob"]).build_ticket();
        let (_, token) = PendingContext::new(&ticket, testing::fixed_time()).unwrap();
        let proof = testing::make_acceptor()
            .accept_token(&token)
            .unwrap()
            .proof
            .unwrap();
        let later = testing::fixed_time() + std::time::Duration::from_micros(1);
        assert!(
            PendingContext::new(&ticket, later)
                .unwrap()
                .0
                .verify_ap_rep(&proof)
                .is_err()
        );
    }
}
