//! Tests of our GSSAPI client against our server, with and without DIGEST-MD5 users.

use std::sync::Arc;

use ox_kerberos::testing::{self, SampleCredentials};
use ox_secret::Secret;

use crate::{
    AuthAttempt, GssapiConfig, SaslAcceptor, SaslError, SaslReply, SaslService, ServerExchange,
    UserPasswords,
};

fn make_gssapi_acceptor(users: UserPasswords) -> SaslAcceptor {
    let gssapi = GssapiConfig {
        acceptor: Arc::new(testing::make_acceptor()),
        naming: None,
    };
    SaslAcceptor::new(SaslService::CLIENT_AUTH, users).with_gssapi(Some(gssapi))
}

/// Authenticates as the JDK's client does, and returns the authenticated user name.
/// `layer_selection` is the reply to the server's security layer offer.
fn authenticate_like_jdk(
    principal_parts: &[&str],
    layer_selection: &[u8],
) -> Result<String, SaslError> {
    let (acceptor, mut exchange) = (
        make_gssapi_acceptor(UserPasswords::default()),
        ServerExchange::default(),
    );
    let mut take = |token: &[u8]| exchange.evaluate_token(&acceptor, token, || [0; 30]);
    take(&SampleCredentials::for_client(principal_parts).build_initial_token())?;
    let result = take(&testing::make_client_context().wrap_message(layer_selection));
    assert_eq!(
        take(&SampleCredentials::for_client(principal_parts).build_initial_token()),
        Err(SaslError::UnexpectedToken)
    );
    match result? {
        SaslReply::KerberosGranted { user, .. } => Ok(user),
        other => panic!("{other:?}"),
    }
}

#[test]
fn identity_comes_from_ticket_not_authorization_id() {
    for choice in [&b"\x01\0\0\0"[..], b"\x01\x01\0\0super"] {
        assert_eq!(
            authenticate_like_jdk(&["bob"], choice).unwrap(),
            "bob@SAMPLE.TEST"
        );
    }
}

#[test]
fn security_layer_is_rejected() {
    for choice in [
        &b"\x02\0\0\0"[..],
        b"\x04\0\0\0",
        b"\x07\0\0\0",
        b"\x01",
        b"",
    ] {
        assert_eq!(
            authenticate_like_jdk(&["bob"], choice),
            Err(SaslError::SecurityLayer)
        );
    }
}

#[test]
fn ambiguous_principal_is_rejected() {
    for parts in [&["a/b"][..], &["a@B"], &["a", ""], &["a", "b", "c"]] {
        assert!(matches!(
            authenticate_like_jdk(parts, b"\x01\0\0\0"),
            Err(SaslError::InvalidPrincipal(_))
        ));
    }
}

#[test]
fn digest_challenge_is_sent_only_if_users_exist() {
    let begin = |users| {
        ServerExchange::default().evaluate_token(&make_gssapi_acceptor(users), b"", || [0; 30])
    };
    assert_eq!(
        begin(UserPasswords::default()),
        Err(SaslError::GssapiRequired)
    );
    let bob = UserPasswords::from_iter([("bob".to_owned(), Secret::new("b"))]);
    assert!(matches!(begin(bob), Ok(SaslReply::Challenge(_))));
}

#[test]
fn server_without_ap_rep_is_rejected() {
    let ticket = SampleCredentials::for_client(&["bob"]).build_ticket();
    let (mut attempt, _) = AuthAttempt::with_ticket(&ticket, testing::fixed_time()).unwrap();
    assert_eq!(
        attempt.evaluate_token(b"", || [0; 30]),
        Err(SaslError::GssapiUnavailable)
    );
    assert_eq!(
        attempt.evaluate_token(b"", || [0; 30]),
        Err(SaslError::UnexpectedToken)
    );
}
