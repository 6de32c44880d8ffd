//! Fuzzes GSSAPI tokens and Kerberos's binary file formats.
//!
//! The first byte selects what is fuzzed. Most of a token is encrypted, so mutations would stop at
//! the checksum. An input can therefore also be the plaintext of one part, which is then encrypted
//! with the correct key. Such exchanges run to completion, and many succeed.

use std::sync::Arc;

use ox_kerberos::testing::{self, SampleCredentials};
use ox_kerberos::{Keytab, NameMapper, RealmConfig, TicketCache};
use ox_sasl::{
    AuthAttempt, GssapiConfig, SaslAcceptor, SaslReply, SaslService, ServerExchange, UserPasswords,
};

use super::split_mode_byte;
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "kerberos",
    run: |bytes| _ = try_authenticate(bytes),
    memory: (256 << 10, 256),
    max_len: 2000,
    dictionary: &[
        b"\x1b\x03bob",
        b"\x1b\x0bSAMPLE.TEST",
        b"\x18\x0f20270115080000Z",
        b"\x02\x01\x12",
        b"\x05\x04\x02\xff",
        b"\x01\0\0\0",
        b"\x30\x84",
    ],
    short_run_inputs: 1500,
};

const USER_NAME: &str = "bob";

/// The SASL message with which the client selects "no security layer".
const NO_SECURITY_LAYER: &[u8] = b"\x01\0\0\0";

/// Runs a Kerberos exchange built from the fuzz input, and returns whether authentication
/// succeeded.
fn try_authenticate(bytes: &[u8]) -> bool {
    let (mode, input) = split_mode_byte(bytes);
    let (mut presented, mut first) = (SampleCredentials::for_client(&[USER_NAME]), None);
    let mut last = testing::make_client_context().wrap_message(NO_SECURITY_LAYER);
    let mut may_pass = true;
    match mode % 6 {
        0 => first = Some(input.to_vec()),
        1 => presented.ticket = input.to_vec(),
        2 => presented.authenticator = input.to_vec(),
        3 => {
            (may_pass, last) = (
                input.starts_with(&NO_SECURITY_LAYER[..1]),
                testing::make_client_context().wrap_message(input),
            )
        }
        4 => last = input.to_vec(),
        _ => {
            fuzz_client_side_parsers(&presented, input);
            return false;
        }
    }
    let first = first.unwrap_or_else(|| presented.build_initial_token());
    let acceptor = new_gssapi_acceptor();
    let Some(user) = run_sasl_exchange(&acceptor, &first, &last) else {
        return false;
    };
    // Only one part is mutated, and both the ticket and the authenticator name the client.
    assert_eq!(user, format!("{USER_NAME}@{}", testing::SAMPLE_REALM));
    assert!(may_pass, "a security layer was accepted");
    assert_eq!(
        run_sasl_exchange(&acceptor, &first, &last),
        None,
        "a replay was accepted"
    );
    true
}

fn new_gssapi_acceptor() -> SaslAcceptor {
    let gssapi = GssapiConfig {
        acceptor: Arc::new(testing::make_acceptor()),
        naming: NameMapper::parse("DEFAULT", Some(testing::SAMPLE_REALM)).ok(),
    };
    SaslAcceptor::new(SaslService::CLIENT_AUTH, UserPasswords::default()).with_gssapi(Some(gssapi))
}

fn run_sasl_exchange(
    acceptor: &SaslAcceptor,
    initial_token: &[u8],
    final_token: &[u8],
) -> Option<String> {
    let mut exchange = ServerExchange::default();
    let mut take = |token| {
        let result = exchange.evaluate_token(acceptor, token, || [0; 30]);
        if let Err(refusal) = &result {
            assert!(!refusal.to_string().contains('\n'), "{refusal}");
        }
        result.ok()
    };
    assert!(matches!(take(initial_token)?, SaslReply::Challenge(_)));
    match take(final_token)? {
        SaslReply::KerberosGranted { user, .. } => Some(user),
        SaslReply::Challenge(_) => None,
        SaslReply::Granted { .. } => panic!("DIGEST-MD5 succeeded without any users"),
    }
}

/// Parses the input as a keytab, a ticket cache and a server's AP-REP.
fn fuzz_client_side_parsers(credentials: &SampleCredentials, input: &[u8]) {
    let ticket = credentials.build_ticket();
    drop(
        Keytab::parse(input)
            .map(|keytab| keytab.ensure_usable_key(ticket.client(), &RealmConfig::default())),
    );
    drop(TicketCache::parse(input));
    let (mut attempt, _) = AuthAttempt::with_ticket(&ticket, testing::fixed_time())
        .expect("the sample ticket is valid");
    assert_ne!(attempt.evaluate_token(input, || [0; 30]), Ok(None));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::{input_dir, read_inputs};
    use crate::mutate::mutations;

    #[test]
    fn corpus_and_some_mutations_authenticate() {
        let mut corpus = read_inputs(&input_dir("corpus", &FUZZ_TARGET)).unwrap();
        corpus.retain(|input| try_authenticate(input));
        let modes: std::collections::BTreeSet<_> = corpus.iter().map(|input| input[0]).collect();
        assert_eq!(modes, [0, 1, 2, 3, 4].into());
        let granted = mutations(&FUZZ_TARGET, &corpus, 1)
            .take(500)
            .filter(|input| !corpus.contains(input) && try_authenticate(input))
            .count();
        println!("{granted} of 500 mutated inputs authenticated");
        assert!((10..250).contains(&granted), "{granted}");
    }
}
