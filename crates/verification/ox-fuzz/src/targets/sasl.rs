//! Fuzzes DIGEST-MD5 tokens: a response for the server, or a challenge or final token for the
//! client.
//!
//! The first byte selects the token type. The nonces are constant, so the corpus can contain a
//! valid response.

use ox_sasl::{
    DigestInitiator, Nonce, SaslAcceptor, SaslError, SaslReply, SaslService, ServerExchange,
    UserPasswords,
};
use ox_secret::Secret;

use super::split_mode_byte;
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "sasl",
    run,
    memory: (64 << 10, 256),
    max_len: 6000,
    dictionary: &[
        b"username=",
        b"realm=\"zk-sasl-md5\",",
        b"nonce=\"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcH\",",
        b"nc=00000001,",
        b"nonce-count=",
        b"cnonce=\"",
        b"digest-uri=\"zookeeper/zk-sasl-md5\",",
        b"maxbuf=65536,",
        b"response=",
        b"rspauth=",
        b"qop=auth,",
        b"charset=utf-8,",
        b"algorithm=md5-sess",
        b"authzid=\"",
        b"\\\"",
        b"\"",
        b",",
        b"=",
    ],
    short_run_inputs: 6000,
};

/// The fixed nonce used by both the client and the server.
const FIXED_NONCE: Nonce = [7; 30];

/// The name of the only configured user. The valid sample response uses the same name.
const USER_NAME: &str = "bob";

/// The user's password. It must never appear in an error message.
const CANARY_PASSWORD: &str = "fuzz-canary";

fn run(bytes: &[u8]) {
    let (side, token) = split_mode_byte(bytes);
    let initiator = DigestInitiator::new(
        SaslService::CLIENT_AUTH,
        USER_NAME.to_owned(),
        Secret::new(CANARY_PASSWORD),
    );
    match side % 4 {
        0 => check_initial_token(token),
        1 => check_challenge(&initiator, token),
        2 => check_server_proof(&initiator, token),
        _ => check_response(token),
    }
}

fn new_digest_acceptor() -> SaslAcceptor {
    let users = [(USER_NAME.to_owned(), Secret::new(CANARY_PASSWORD))];
    SaslAcceptor::new(
        SaslService::CLIENT_AUTH,
        users.into_iter().collect::<UserPasswords>(),
    )
}

/// Checks that any initial token gets a challenge unless it is too long.
fn check_initial_token(token: &[u8]) {
    let started =
        ServerExchange::default().evaluate_token(&new_digest_acceptor(), token, || FIXED_NONCE);
    assert!(matches!(
        started,
        Ok(SaslReply::Challenge(_)) | Err(SaslError::TooLong { .. })
    ));
}

/// Checks that only the configured user authenticates, and only once per challenge.
fn check_response(token: &[u8]) {
    let acceptor = new_digest_acceptor();
    let mut exchange = ServerExchange::default();
    let started = exchange.evaluate_token(&acceptor, b"", || FIXED_NONCE);
    assert!(matches!(started, Ok(SaslReply::Challenge(_))));
    let mut next = |token: &[u8]| exchange.evaluate_token(&acceptor, token, || FIXED_NONCE);
    let result = next(token);
    if let Ok(answer) = &result {
        assert!(
            matches!(answer, SaslReply::Granted { user, .. } if user == USER_NAME),
            "{answer:?}"
        );
    }
    assert_no_password_leak(&result);
    // An oversized token is rejected without being parsed, so the challenge remains valid.
    let is_too_long = matches!(result, Err(SaslError::TooLong { .. }));
    if !is_too_long {
        assert_eq!(next(token), Err(SaslError::UnexpectedToken));
    }
}

/// Checks that the server can parse the client's response to an arbitrary challenge.
fn check_challenge(initiator: &DigestInitiator, token: &[u8]) {
    match initiator.respond_to_challenge(token, FIXED_NONCE) {
        Ok((response, _)) => {
            let text = String::from_utf8_lossy(&response);
            assert!(!text.contains(CANARY_PASSWORD), "{text}");
            check_response(&response);
        }
        Err(refusal) => assert_no_password_leak(&Err(refusal)),
    }
}

fn check_server_proof(initiator: &DigestInitiator, token: &[u8]) {
    let acceptor = new_digest_acceptor();
    let mut exchange = ServerExchange::default();
    let Ok(SaslReply::Challenge(challenge)) =
        exchange.evaluate_token(&acceptor, b"", || FIXED_NONCE)
    else {
        panic!("expected a challenge");
    };
    let (response, proof) = initiator
        .respond_to_challenge(&challenge, FIXED_NONCE)
        .expect("our own challenge is valid");
    let Ok(SaslReply::Granted { token: right, .. }) =
        exchange.evaluate_token(&acceptor, &response, || FIXED_NONCE)
    else {
        panic!("the valid response was rejected");
    };
    proof
        .verify_server_token(&right)
        .expect("our own proof is valid");
    if let Err(refusal) = proof.verify_server_token(token) {
        assert_no_password_leak(&Err(refusal));
    }
}

fn assert_no_password_leak(result: &Result<SaslReply, SaslError>) {
    if let Err(refusal) = result {
        let message_text = format!("{refusal} {refusal:?}");
        assert!(!message_text.contains(CANARY_PASSWORD), "{message_text}");
        assert!(!message_text.contains('\n'), "{message_text}");
    }
}
