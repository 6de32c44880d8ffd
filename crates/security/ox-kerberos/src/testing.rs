//! A fixture realm for tests and fuzzing, with known keys, a fixed clock and no KDC. Encrypted
//! parts can be modified and encrypted again.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::context::{self, AP_REQ_TOKEN_ID};
use crate::crypto::{EncType, KerberosKey, KeyUsage};
use crate::keytab::KeytabEntry;
use crate::messages::{
    AUTHENTICATOR_TAG, DOMAIN_X500_COMPRESS, ENC_TICKET_PART, EncTicketPart, EncryptedData,
    EncryptionKey, KerberosOctetString, PROTOCOL_VERSION, TICKET_TAG, TransitedEncoding,
    WireTicket, build_flag_bits, encode, to_kerberos_time,
};
use crate::{Error, KerberosAcceptor, Keytab, KeytabFile, Principal, SecurityContext, Ticket};

pub const SAMPLE_REALM: &str = "SAMPLE.TEST";

const SAMPLE_ENC_TYPE: EncType = EncType::Aes256Sha1;

const SERVICE_KEY_BYTE: u8 = 1;
const SESSION_KEY_BYTE: u8 = 2;

const VALID_SAMPLE_EXPECT_MESSAGE: &str = "the sample is well formed";

pub fn fixed_time() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000)
}

fn make_key(byte: u8) -> KerberosKey {
    KerberosKey::new(SAMPLE_ENC_TYPE.etype_number(), &[byte; 32])
        .expect(VALID_SAMPLE_EXPECT_MESSAGE)
}

fn service_principal() -> Principal {
    Principal::parse("zookeeper/localhost", Some(SAMPLE_REALM)).expect(VALID_SAMPLE_EXPECT_MESSAGE)
}

/// Returns an acceptor for the sample service `zookeeper/localhost`.
pub fn make_acceptor() -> KerberosAcceptor {
    let entry = KeytabEntry {
        principal: service_principal(),
        version: 1,
        kind: SAMPLE_ENC_TYPE.etype_number(),
        key: Some(make_key(SERVICE_KEY_BYTE)),
    };
    KerberosAcceptor {
        service: service_principal(),
        keytab: KeytabFile::in_memory(Keytab(vec![entry])),
        realms: Arc::default(),
        replays: Arc::default(),
        clock: fixed_time,
    }
}

/// Returns the client side of the context that [`SampleCredentials::build_initial_token`] establishes.
pub fn make_client_context() -> SecurityContext {
    SecurityContext {
        is_acceptor: false,
        has_acceptor_key: false,
        key: make_key(SESSION_KEY_BYTE),
        next_out: 0,
        next_in: 0,
    }
}

/// Returns the KDC addresses listed in a DNS response.
pub fn parse_kdcs_from_dns_response(response: &[u8]) -> Vec<String> {
    let records = rsdns::records::RecordSet::from_msg(response);
    crate::dns::order_by_priority(records.map(|records| records.rdata).unwrap_or_default())
}

/// A client's ticket and authenticator in plaintext.
#[derive(Clone, Debug)]
pub struct SampleCredentials {
    held: Ticket,
    pub ticket: Vec<u8>,
    pub authenticator: Vec<u8>,
}

impl SampleCredentials {
    /// Creates valid sample credentials for the client principal with the given name components.
    pub fn for_client(parts: &[&str]) -> Self {
        Self::issue_credentials(parts, SAMPLE_REALM, b"").expect(VALID_SAMPLE_EXPECT_MESSAGE)
    }

    /// Creates sample credentials for a user in another realm. `transited` lists the transited
    /// realms, which the KDC has not checked.
    pub fn for_foreign_realm(realm: &str, transited: &[u8]) -> Self {
        Self::issue_credentials(&["carol"], realm, transited).expect(VALID_SAMPLE_EXPECT_MESSAGE)
    }

    fn issue_credentials(parts: &[&str], realm: &str, transited: &[u8]) -> Result<Self, Error> {
        let held = Ticket {
            client: Principal::from_bytes(
                parts.iter().map(|part| part.as_bytes()),
                realm.as_bytes(),
            )?,
            service: service_principal(),
            session_key: make_key(SESSION_KEY_BYTE),
            end: fixed_time() + Duration::from_secs(3600),
            encoded: Vec::new(),
        };
        let (cname, crealm) = held.client.to_wire_name_and_realm();
        let ticket = encode::<ENC_TICKET_PART>(EncTicketPart {
            flags: build_flag_bits(&[])?,
            key: EncryptionKey::from_key(&held.session_key),
            crealm,
            cname,
            transited: TransitedEncoding {
                tr_type: DOMAIN_X500_COMPRESS,
                contents: KerberosOctetString::new(transited),
            },
            authtime: to_kerberos_time(fixed_time())?.0,
            starttime: None,
            endtime: to_kerberos_time(held.end)?.0,
            renew_till: None,
            caddr: None,
            authorization_data: None,
        })?;
        let authenticator = encode::<AUTHENTICATOR_TAG>(
            held.build_authenticator(context::build_gss_checksum(false), fixed_time())?,
        )?;
        Ok(Self {
            held,
            ticket,
            authenticator,
        })
    }

    pub fn build_ticket(&self) -> Ticket {
        let (sname, realm) = service_principal().to_wire_name_and_realm();
        let enc_part = EncryptedData::encrypt(
            &make_key(SERVICE_KEY_BYTE),
            KeyUsage::Ticket,
            self.ticket.clone(),
        );
        let enc_part = encode::<TICKET_TAG>(WireTicket {
            tkt_vno: PROTOCOL_VERSION,
            realm,
            sname,
            enc_part,
        });
        Ticket {
            encoded: enc_part.expect(VALID_SAMPLE_EXPECT_MESSAGE),
            ..self.held.clone()
        }
    }

    /// Builds the initial GSS-API token. Like the Java client's token, it does not request mutual
    /// authentication.
    pub fn build_initial_token(&self) -> Vec<u8> {
        let enc_part = EncryptedData::encrypt(
            &make_key(SESSION_KEY_BYTE),
            KeyUsage::Authenticator,
            self.authenticator.clone(),
        );
        let request = self
            .build_ticket()
            .encode_ap_req(enc_part, &[])
            .expect(VALID_SAMPLE_EXPECT_MESSAGE);
        context::encode_gss_token(AP_REQ_TOKEN_ID, &request).expect(VALID_SAMPLE_EXPECT_MESSAGE)
    }
}
