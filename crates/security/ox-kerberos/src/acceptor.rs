//! The service side of Kerberos: validates a client's AP-REQ.
//!
//! Invariant: a client is authenticated only by a currently valid ticket encrypted with this
//! service's key, together with a fresh, previously unseen authenticator for the same client. As in
//! the JDK, a ticket's addresses and authorization data are ignored. Source: RFC 4120 3.2.3 and
//! 3.2.4.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use der::asn1::GeneralizedTime;

use crate::context::{self, AP_REP_TOKEN_ID, AP_REQ_TOKEN_ID, normalize_sequence_number};
use crate::crypto::{KerberosKey, KeyUsage};
use crate::messages::{
    AP_REP, AP_REQ, AUTHENTICATOR_TAG, ApRep, ApReq, Authenticator, ENC_AP_REP_PART,
    ENC_TICKET_PART, EncApRepPart, EncTicketPart, EncryptedData, EncryptionKey, PROTOCOL_VERSION,
    TICKET_FLAG_INVALID, TRANSITED_POLICY_CHECKED, WireTicket, decode, encode,
    random_nonce_or_sequence_number,
};
use crate::{Error, KeytabFile, Principal, RealmConfig, ReplayCache, SecurityContext, codes};

#[derive(Debug)]
pub struct KerberosAcceptor {
    pub service: Principal,
    pub keytab: KeytabFile,
    pub realms: Arc<RealmConfig>,
    pub replays: Arc<ReplayCache>,
    pub clock: fn() -> SystemTime,
}

/// Two acceptors are equal if they have the same configuration. Runtime state is ignored.
impl PartialEq for KerberosAcceptor {
    fn eq(&self, other: &Self) -> bool {
        self.service == other.service
            && self.keytab.path() == other.keytab.path()
            && self.realms == other.realms
    }
}

impl Eq for KerberosAcceptor {}

/// The result of a successful authentication.
#[derive(Debug)]
pub struct AuthenticatedClient {
    pub client: Principal,
    pub context: SecurityContext,
    /// The AP-REP token, if the client requested mutual authentication.
    pub proof: Option<Vec<u8>>,
}

impl KerberosAcceptor {
    /// Validates a client's initial token.
    ///
    /// # Errors
    /// Fails if the token is malformed or does not authenticate the client.
    pub fn accept_token(&self, token: &[u8]) -> Result<AuthenticatedClient, Error> {
        let request = decode::<AP_REQ, ApReq>(context::decode_gss_token(AP_REQ_TOKEN_ID, token)?)?;
        if (request.pvno, request.msg_type) != (PROTOCOL_VERSION, AP_REQ) {
            return Err(Error::malformed("token", "not a version 5 AP-REQ"));
        }
        let ticket = self.decrypt_ticket(&request.ticket.0)?;
        let client = Principal::from_wire_name_and_realm(&ticket.cname, &ticket.crealm)?;
        if client.is_anonymous() {
            return Err(Error::Anonymous);
        }
        if ticket.flags.get(TRANSITED_POLICY_CHECKED) != Some(true) {
            // The ticket's cleartext realm is not authenticated, so use our own.
            let capaths = &self.realms.capaths;
            capaths.check_transited_realms(&ticket.transited, &client, self.service.realm())?;
        }
        let rejected = |code| Error::protocol(code, format!("the authenticator of {client}"));
        let session_key = self.to_permitted_key(&ticket.key)?;
        let plain = request
            .authenticator
            .decrypt(&session_key, KeyUsage::Authenticator);
        let plain = plain.ok_or_else(|| rejected(codes::BAD_INTEGRITY))?;
        let authenticator = decode::<AUTHENTICATOR_TAG, Authenticator>(&plain)?;
        if Principal::from_wire_name_and_realm(&authenticator.cname, &authenticator.crealm)?
            != client
        {
            return Err(rejected(codes::TICKET_AUTHENTICATOR_MISMATCH));
        }
        let (timestamp, now) = (authenticator.ctime.to_system_time(), (self.clock)());
        self.check_clock_skew_and_ticket_validity(&client, &ticket, timestamp, now)?;
        let timestamp = timestamp + Duration::from_micros(authenticator.cusec.min(999_999).into());
        let ciphertext = &request.authenticator.cipher.0;
        if !self.replays.check_and_insert(
            &client,
            ciphertext,
            timestamp,
            now,
            self.realms.clock_skew,
        ) {
            return Err(rejected(codes::REPLAY_DETECTED));
        }
        let mut context = SecurityContext {
            is_acceptor: true,
            has_acceptor_key: false,
            key: self.to_permitted_key(authenticator.subkey.as_ref().unwrap_or(&ticket.key))?,
            // Without an AP-REP, the client's sequence number is used in both directions.
            next_out: normalize_sequence_number(authenticator.seq_number),
            next_in: normalize_sequence_number(authenticator.seq_number),
        };
        let proof = if context::parse_mutual_auth_flag(authenticator.cksum.as_ref())? {
            Some(build_ap_rep(&mut context, &authenticator, &session_key)?)
        } else {
            None
        };
        Ok(AuthenticatedClient {
            client,
            context,
            proof,
        })
    }

    /// Decrypts a ticket with this service's keys.
    ///
    /// The service name in the ticket is ignored because it is not authenticated. In addition,
    /// Active Directory uses the same keys for all service names of an account.
    fn decrypt_ticket(&self, ticket: &WireTicket) -> Result<EncTicketPart, Error> {
        let opened = self
            .realms
            .ensure_enctype_permitted(ticket.enc_part.etype)
            .and_then(|()| {
                let keytab = self.keytab.get_or_reload();
                keytab.decrypt(&self.service, &ticket.enc_part, KeyUsage::Ticket)
            });
        let error = match opened {
            Ok(plain) => return Ok(decode::<ENC_TICKET_PART, _>(&plain)?),
            Err(error) => error,
        };
        let target = Principal::from_wire_name_and_realm(&ticket.sname, &ticket.realm)?;
        if target.eq_ignore_case(&self.service) {
            return Err(error);
        }
        let detail = format!(
            "the ticket is for {target}, but this server is {} ({error})",
            self.service
        );
        Err(Error::protocol(codes::TICKET_FOR_OTHER_SERVICE, detail))
    }

    fn to_permitted_key(&self, key: &EncryptionKey) -> Result<KerberosKey, Error> {
        self.realms.ensure_enctype_permitted(key.keytype)?;
        key.to_key()
    }

    fn check_clock_skew_and_ticket_validity(
        &self,
        client: &Principal,
        ticket: &EncTicketPart,
        timestamp: SystemTime,
        now: SystemTime,
    ) -> Result<(), Error> {
        let skew = self.realms.clock_skew;
        let (difference, direction) = match now.duration_since(timestamp) {
            Ok(difference) => (difference, "behind"),
            Err(ahead) => (ahead.duration(), "ahead of"),
        };
        if skew < difference {
            let detail = format!(
                "the clock of {client} is {} s {direction} this server's (clockskew is {} s)",
                difference.as_secs(),
                skew.as_secs()
            );
            return Err(Error::protocol(codes::CLOCK_SKEW_TOO_GREAT, detail));
        }
        let rejected = |code, bound, time: GeneralizedTime| {
            let detail = format!(
                "the ticket of {client} is valid {bound} {}",
                time.to_date_time()
            );
            Err(Error::protocol(code, detail))
        };
        let start = ticket.starttime.unwrap_or(ticket.authtime);
        if now + skew < start.to_system_time()
            || ticket.flags.get(TICKET_FLAG_INVALID) == Some(true)
        {
            return rejected(codes::NOT_YET_VALID, "from", start);
        }
        if ticket.endtime.to_system_time() + skew < now {
            return rejected(codes::TICKET_EXPIRED, "until", ticket.endtime);
        }
        Ok(())
    }
}

/// Builds the AP-REP message. It includes a fresh subkey for the security context, so a recorded
/// exchange cannot be replayed, even against a different server.
fn build_ap_rep(
    context: &mut SecurityContext,
    authenticator: &Authenticator,
    session_key: &KerberosKey,
) -> Result<Vec<u8>, Error> {
    let seq_number = Some(random_nonce_or_sequence_number());
    context.key = KerberosKey::generate_random(context.key.enc_type());
    context.has_acceptor_key = true;
    context.next_out = normalize_sequence_number(seq_number);
    let plain = encode::<ENC_AP_REP_PART>(EncApRepPart {
        ctime: authenticator.ctime,
        cusec: authenticator.cusec,
        subkey: Some(EncryptionKey::from_key(&context.key)),
        seq_number,
    })?;
    let reply = encode::<AP_REP>(ApRep {
        pvno: PROTOCOL_VERSION,
        msg_type: AP_REP,
        enc_part: EncryptedData::encrypt(session_key, KeyUsage::ApReply, plain),
    })?;
    context::encode_gss_token(AP_REP_TOKEN_ID, &reply)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crypto::EncType;
    use crate::messages::{KerberosOctetString, KerberosString, build_flag_bits};
    use crate::testing::{self, SampleCredentials};

    fn protocol_error_code(result: Result<AuthenticatedClient, Error>) -> Option<i32> {
        match result {
            Ok(_) => None,
            Err(Error::Protocol { code, .. }) => Some(code),
            Err(other) => panic!("{other}"),
        }
    }

    /// Applies `modify` to a valid ticket and authenticator, and asserts the resulting error code.
    #[track_caller]
    fn assert_error_after_change(
        expected: Option<i32>,
        modify: fn(&mut EncTicketPart, &mut Authenticator),
    ) {
        let valid = SampleCredentials::for_client(&["bob"]);
        let mut ticket = decode::<ENC_TICKET_PART, _>(&valid.ticket).unwrap();
        let mut authenticator = decode::<AUTHENTICATOR_TAG, _>(&valid.authenticator).unwrap();
        modify(&mut ticket, &mut authenticator);
        let mut changed = valid;
        changed.ticket = encode::<ENC_TICKET_PART>(ticket).unwrap();
        changed.authenticator = encode::<AUTHENTICATOR_TAG>(authenticator).unwrap();
        assert_eq!(
            protocol_error_code(
                testing::make_acceptor().accept_token(&changed.build_initial_token())
            ),
            expected
        );
    }

    fn seconds_from_now(seconds: i64) -> GeneralizedTime {
        let span = Duration::from_secs(seconds.unsigned_abs());
        let time = if seconds < 0 {
            testing::fixed_time() - span
        } else {
            testing::fixed_time() + span
        };
        GeneralizedTime::from_system_time(time).unwrap()
    }

    #[test]
    fn clock_skew_is_tolerated_up_to_the_limit() {
        assert_error_after_change(None, |_, said| said.ctime = seconds_from_now(300));
        assert_error_after_change(None, |_, said| said.ctime = seconds_from_now(-300));
        assert_error_after_change(Some(codes::CLOCK_SKEW_TOO_GREAT), |_, said| {
            said.ctime = seconds_from_now(301)
        });
        assert_error_after_change(Some(codes::CLOCK_SKEW_TOO_GREAT), |_, said| {
            said.ctime = seconds_from_now(-301)
        });
        assert_error_after_change(None, |ticket, _| ticket.endtime = seconds_from_now(-300));
        assert_error_after_change(Some(codes::TICKET_EXPIRED), |ticket, _| {
            ticket.endtime = seconds_from_now(-301)
        });
        let early = Some(codes::NOT_YET_VALID);
        assert_error_after_change(None, |ticket, _| {
            ticket.starttime = Some(seconds_from_now(300))
        });
        assert_error_after_change(early, |ticket, _| {
            ticket.starttime = Some(seconds_from_now(301))
        });
        assert_error_after_change(early, |ticket, _| ticket.authtime = seconds_from_now(301));
        assert_error_after_change(early, |ticket, _| {
            ticket.flags = build_flag_bits(&[TICKET_FLAG_INVALID]).unwrap()
        });
    }

    #[test]
    fn authenticator_must_match_ticket() {
        let mismatch = Some(codes::TICKET_AUTHENTICATOR_MISMATCH);
        assert_error_after_change(mismatch, |_, said| {
            said.crealm = KerberosString::new("OTHER")
        });
        assert_error_after_change(mismatch, |_, said| {
            said.cname.name_string[0] = KerberosString::new("Bob")
        });
        assert_error_after_change(Some(codes::WRONG_CHECKSUM), |_, said| said.cksum = None);
        assert_error_after_change(Some(codes::BAD_INTEGRITY), |ticket, _| {
            ticket.key.keyvalue.0[0] ^= 1
        });
        assert_error_after_change(Some(codes::UNSUPPORTED_ENCRYPTION), |ticket, _| {
            ticket.key.keytype = 23
        });
    }

    #[test]
    fn replayed_token_is_rejected_on_all_ports() {
        let (token, one) = (
            SampleCredentials::for_client(&["bob"]).build_initial_token(),
            testing::make_acceptor(),
        );
        let other = KerberosAcceptor {
            replays: Arc::clone(&one.replays),
            ..testing::make_acceptor()
        };
        assert_eq!(one.accept_token(&token).unwrap().client.name(), "bob");
        assert_eq!(
            protocol_error_code(one.accept_token(&token)),
            Some(codes::REPLAY_DETECTED)
        );
        assert_eq!(
            protocol_error_code(other.accept_token(&token)),
            Some(codes::REPLAY_DETECTED)
        );
    }

    #[test]
    fn enctype_not_permitted_by_krb5_conf_is_rejected() {
        let mut acceptor = testing::make_acceptor();
        Arc::make_mut(&mut acceptor.realms).permitted = vec![EncType::Aes256Sha2];
        let result =
            acceptor.accept_token(&SampleCredentials::for_client(&["bob"]).build_initial_token());
        assert_eq!(
            protocol_error_code(result),
            Some(codes::UNSUPPORTED_ENCRYPTION)
        );
    }

    #[test]
    fn anonymous_ticket_is_rejected() {
        let token =
            SampleCredentials::for_client(&["WELLKNOWN", "ANONYMOUS"]).build_initial_token();
        assert_eq!(
            testing::make_acceptor().accept_token(&token).unwrap_err(),
            Error::Anonymous
        );
    }

    #[test]
    fn transited_realms_are_checked_unless_kdc_checked_them() {
        assert_error_after_change(Some(codes::NO_TRANSIT_PATH), |ticket, _| {
            ticket.transited.contents = KerberosOctetString::new("OTHER.TEST");
        });
        assert_error_after_change(None, |ticket, _| {
            ticket.transited.contents = KerberosOctetString::new("OTHER.TEST");
            ticket.flags = build_flag_bits(&[TRANSITED_POLICY_CHECKED]).unwrap();
        });
        assert_error_after_change(None, |ticket, authenticator| {
            ticket.transited.contents = KerberosOctetString::new("TEST");
            ticket.crealm = KerberosString::new("OTHER.TEST");
            authenticator.crealm = KerberosString::new("OTHER.TEST");
        });
    }

    #[test]
    fn ticket_is_matched_by_key_not_service_name() {
        let token = SampleCredentials::for_client(&["bob"]).build_initial_token();
        let mut request =
            decode::<AP_REQ, ApReq>(context::decode_gss_token(AP_REQ_TOKEN_ID, &token).unwrap())
                .unwrap();
        let acceptor = testing::make_acceptor();
        let accept = |request: &ApReq| {
            let request = encode::<AP_REQ>(request.clone()).unwrap();
            protocol_error_code(
                acceptor
                    .accept_token(&context::encode_gss_token(AP_REQ_TOKEN_ID, &request).unwrap()),
            )
        };
        request.ticket.0.sname.name_string[1] = KerberosString::new("alias");
        assert_eq!(accept(&request), None);
        assert_eq!(
            protocol_error_code(acceptor.accept_token(&token)),
            Some(codes::REPLAY_DETECTED)
        );
        request.ticket.0.enc_part.cipher.0[0] ^= 1;
        assert_eq!(accept(&request), Some(codes::TICKET_FOR_OTHER_SERVICE));
    }
}
