//! Quorum SASL authentication. It runs after TLS: first on a learner connection, and after the
//! initial message on an election connection.
//!
//! Invariants: a peer that fails gets only an error status, and is disconnected. If authentication
//! is required, no data from an unauthenticated peer is processed. Lengths sent by a peer are
//! checked before allocating. Source: `QuorumAuth.java`, `SaslQuorumAuthServer.java`,
//! `SaslQuorumAuthLearner.java`; quorum.md 13.2.

use std::io;
use std::time::{Duration, SystemTime};

use ox_kerberos::{MemberHosts, Principal};
use ox_sasl::{
    MAX_RESPONSE_BYTES, Nonce, SaslAcceptor, SaslCredentials, SaslError, SaslReply, ServerExchange,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout_at};

/// The first bytes of every SASL packet. No other quorum traffic starts with them.
const SASL_PACKET_MAGIC: [u8; 8] = 0x5f24_3501_3501_edcc_u64.to_be_bytes();

const STATUS_IN_PROGRESS: i32 = 0;
const STATUS_SUCCESS: i32 = 1;
const STATUS_ERROR: i32 = -1;

/// The settings for SASL authentication between servers.
#[derive(Clone, Debug)]
pub struct QuorumAuth {
    /// Verifies the credentials of connecting peers.
    pub acceptor: SaslAcceptor,
    /// Whether unauthenticated peers are rejected (`quorum.auth.serverRequireSasl`).
    pub required: bool,
    /// The credentials for outgoing connections (`quorum.auth.learnerRequireSasl`).
    pub initiator: Option<SaslCredentials>,
    /// The hosts whose Kerberos principals are authorized.
    pub hosts: MemberHosts,
    /// The nonce generator, which must be unpredictable.
    pub nonce: fn() -> Nonce,
}

/// The reason why quorum authentication failed.
#[derive(Debug, thiserror::Error)]
enum AuthError {
    #[error("the peer did not authenticate, but authentication is required")]
    Missing,
    #[error("the peer failed to authenticate: {0}")]
    Refused(SaslError),
    #[error(
        "the peer rejected this server's credentials: the user or password differs between \
         the two configurations"
    )]
    Rejected,
    #[error(
        "the peer rejected this server's Kerberos ticket for {0}; see the peer's log for \
         the reason"
    )]
    TicketRejected(Principal),
    #[error("cannot obtain a Kerberos ticket for the peer: {0}")]
    NoTicket(SaslError),
    #[error(
        "{0} is not authorized to connect: the principal does not name the host of any ensemble \
     member"
    )]
    Unauthorized(Principal),
    #[error("mutual authentication of the peer failed: {0}")]
    MutualAuthFailed(SaslError),
    #[error(
        "the peer closed the connection during authentication; check that it sets \
         quorum.auth.enableSasl"
    )]
    Ended,
    #[error("malformed authentication packet: {0}")]
    Malformed(&'static str),
}

impl From<AuthError> for io::Error {
    fn from(error: AuthError) -> Self {
        Self::new(io::ErrorKind::PermissionDenied, error)
    }
}

/// Returns whether `error` shows that the TLS or SASL credentials of either side were rejected. A
/// closed connection or a generic handshake failure does not, because a timeout causes those too.
pub fn is_credential_rejection(error: &io::Error) -> bool {
    let sasl = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(
        sasl,
        Some(AuthError::Rejected | AuthError::TicketRejected(_) | AuthError::MutualAuthFailed(_))
    ) || ox_tls::HandshakeError::is_certificate_rejection(error)
}

/// Authenticates an incoming connection. If authentication is optional, a peer that stays idle for
/// `time_limit` or disconnects is not an error. Returns any bytes already read that belong to the
/// election or quorum protocol.
///
/// # Errors
/// Returns an error if the peer is rejected. The connection must then be closed.
pub(crate) async fn authenticate_incoming(
    auth: Option<&QuorumAuth>,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    time_limit: Duration,
) -> io::Result<Vec<u8>> {
    let (early, user) = identify_incoming(auth, stream, time_limit).await?;
    if let Some(user) = user {
        tracing::info!("quorum peer authenticated as {user}");
    }
    Ok(early)
}

/// Works like [`authenticate_incoming`], but returns the authenticated user instead of logging it.
///
/// # Errors
/// Returns an error if the peer is rejected.
pub(crate) async fn identify_incoming(
    auth: Option<&QuorumAuth>,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    time_limit: Duration,
) -> io::Result<(Vec<u8>, Option<String>)> {
    let Some(auth) = auth else {
        return Ok((Vec::new(), None));
    };
    let deadline = Instant::now() + time_limit;
    let mut first = Vec::with_capacity(SASL_PACKET_MAGIC.len());
    while first.len() < SASL_PACKET_MAGIC.len() {
        let mut rest = (&mut *stream).take((SASL_PACKET_MAGIC.len() - first.len()) as u64);
        match timeout_at(deadline, rest.read_buf(&mut first)).await {
            Ok(Err(error)) if auth.required => return Err(error),
            Ok(Ok(0) | Err(_)) | Err(_) => break,
            Ok(Ok(_)) => {}
        }
    }
    if first == SASL_PACKET_MAGIC {
        let user = timeout_at(deadline, run_server_exchange(auth, stream)).await??;
        return Ok((Vec::new(), Some(user)));
    }
    if auth.required {
        Err(AuthError::Missing.into())
    } else {
        Ok((first, None))
    }
}

/// Runs the server side of the SASL exchange and returns the user. The caller has already read the
/// magic number of the first packet.
async fn run_server_exchange(
    auth: &QuorumAuth,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
) -> io::Result<String> {
    let mut exchange = ServerExchange::default();
    let mut is_first = true;
    let limit = auth.acceptor.max_token_len();
    let (user, token) = loop {
        // The first packet's magic number has already been read.
        let packet = if is_first {
            AuthPacket::read_after_magic(stream, limit).await?
        } else {
            AuthPacket::read(stream, limit).await?
        };
        is_first = false;
        match exchange.evaluate_token(&auth.acceptor, &packet.token, auth.nonce) {
            Ok(SaslReply::Challenge(token)) => {
                AuthPacket::write(stream, STATUS_IN_PROGRESS, &token).await?
            }
            Ok(SaslReply::Granted { user, token }) => break (user, token),
            Ok(SaslReply::KerberosGranted { user, principal }) => {
                if auth.hosts.is_authorized(&principal).await {
                    break (user, Vec::new());
                } else {
                    return reject_peer(stream, AuthError::Unauthorized(principal)).await;
                }
            }
            Err(refusal) => return reject_peer(stream, AuthError::Refused(refusal)).await,
        }
    };
    AuthPacket::write(stream, STATUS_SUCCESS, &token).await?;
    Ok(user)
}

async fn reject_peer<T>(stream: &mut (impl AsyncWrite + Unpin), error: AuthError) -> io::Result<T> {
    // The peer may have disconnected already.
    let _ = AuthPacket::write(stream, STATUS_ERROR, b"").await;
    Err(error.into())
}

/// Authenticates an outgoing connection if this server has credentials. As in Apache ZooKeeper, the
/// last entry in `hosts` determines the peer's Kerberos principal.
///
/// # Errors
/// Returns an error if either side fails to authenticate.
pub(crate) async fn authenticate_outgoing(
    auth: Option<&QuorumAuth>,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    hosts: &[String],
) -> io::Result<()> {
    if run_client_exchange(auth, stream, hosts).await? {
        tracing::info!("mutual authentication with quorum peer completed");
    }
    Ok(())
}

/// Works like [`authenticate_outgoing`], but returns whether it authenticated instead of logging it.
///
/// # Errors
/// Returns an error if either side fails to authenticate.
pub(crate) async fn run_client_exchange(
    auth: Option<&QuorumAuth>,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    hosts: &[String],
) -> io::Result<bool> {
    let Some((auth, initiator)) = auth.and_then(|auth| Some((auth, auth.initiator.as_ref()?)))
    else {
        return Ok(false);
    };
    let host = hosts.last().map_or("", String::as_str);
    let begun = initiator.start_attempt(host, SystemTime::now).await;
    let (mut attempt, first) = begun.map_err(AuthError::NoTicket)?;
    let mut next = Some(first);
    while let Some(token) = next {
        AuthPacket::write(stream, STATUS_IN_PROGRESS, &token).await?;
        let answer = AuthPacket::read(stream, MAX_RESPONSE_BYTES).await?;
        let expected = if attempt.awaits_final_reply() {
            STATUS_SUCCESS
        } else {
            STATUS_IN_PROGRESS
        };
        if answer.status != expected {
            let service = attempt.on_rejected();
            return Err(service
                .map_or(AuthError::Rejected, AuthError::TicketRejected)
                .into());
        }
        next = attempt
            .evaluate_token(&answer.token, auth.nonce)
            .map_err(AuthError::MutualAuthFailed)?;
    }
    Ok(true)
}

/// Apache ZooKeeper's `QuorumAuthPacket`.
struct AuthPacket {
    status: i32,
    token: Vec<u8>,
}

impl AuthPacket {
    async fn read(stream: &mut (impl AsyncRead + Unpin), max_len: usize) -> io::Result<Self> {
        let mut magic = [0; SASL_PACKET_MAGIC.len()];
        read_exact(stream, &mut magic).await?;
        if magic != SASL_PACKET_MAGIC {
            return Err(AuthError::Malformed("wrong magic number").into());
        }
        Self::read_after_magic(stream, max_len).await
    }

    async fn read_after_magic(
        stream: &mut (impl AsyncRead + Unpin),
        max_len: usize,
    ) -> io::Result<Self> {
        let mut numbers = [[0; 4]; 2];
        for number in &mut numbers {
            read_exact(stream, number).await?;
        }
        let [status, length] = numbers.map(i32::from_be_bytes);
        let length = match usize::try_from(length) {
            Ok(length) if length <= max_len => length,
            // A null token.
            Err(_) if length == -1 => 0,
            _ => return Err(AuthError::Malformed("the token is too long").into()),
        };
        let mut token = vec![0; length];
        read_exact(stream, &mut token).await?;
        Ok(Self { status, token })
    }

    /// Sends an authentication packet with a single write call.
    async fn write(
        stream: &mut (impl AsyncWrite + Unpin),
        status: i32,
        token: &[u8],
    ) -> io::Result<()> {
        let length = i32::try_from(token.len()).map_err(io::Error::other)?;
        let packet = [
            &SASL_PACKET_MAGIC[..],
            &status.to_be_bytes(),
            &length.to_be_bytes(),
            token,
        ];
        stream.write_all(&packet.concat()).await?;
        stream.flush().await
    }
}

async fn read_exact(stream: &mut (impl AsyncRead + Unpin), bytes: &mut [u8]) -> io::Result<()> {
    match stream.read_exact(bytes).await {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(AuthError::Ended.into()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use ox_kerberos::testing::{self, SampleCredentials};
    use ox_sasl::{DigestInitiator, GssapiConfig, SaslService, UserPasswords};
    use ox_secret::Secret;
    use tokio::io::{DuplexStream, duplex};

    use super::*;
    use crate::golden;

    const AUTH_TIMEOUT: Duration = Duration::from_secs(30);

    fn new_quorum_auth(password: &str, required: bool, nonce: fn() -> Nonce) -> QuorumAuth {
        let user = || "test".to_owned();
        let users: UserPasswords = [(user(), Secret::new(password))].into_iter().collect();
        let initiator =
            DigestInitiator::new(SaslService::QUORUM_AUTH, user(), Secret::new(password));
        QuorumAuth {
            acceptor: SaslAcceptor::new(SaslService::QUORUM_AUTH, users),
            required,
            initiator: Some(SaslCredentials::Password(initiator)),
            hosts: MemberHosts::default(),
            nonce,
        }
    }

    fn fixed_nonce() -> Nonce {
        [1; 30]
    }

    /// Extracts a nonce from a captured stream.
    fn nonce_from_capture(name: &str, from_dialer: bool, key: &str) -> Nonce {
        let bytes = golden::load_stream_bytes(name, from_dialer);
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let start = text.find(&format!(",{key}=\"")).unwrap() + key.len() + 3;
        let nonce = &text[start..start + 40];
        STANDARD.decode(nonce).unwrap().try_into().unwrap()
    }

    const CAPTURE_NAME: &str = "auth-misc/012-learner-1-to-2";

    fn captured_nonce() -> Nonce {
        nonce_from_capture(CAPTURE_NAME, false, "nonce")
    }

    fn captured_cnonce() -> Nonce {
        nonce_from_capture(CAPTURE_NAME, true, "cnonce")
    }

    /// Returns the SASL packets at the start of the capture.
    fn captured_sasl_packets(from_dialer: bool) -> Vec<u8> {
        let whole = golden::load_stream_bytes(CAPTURE_NAME, from_dialer);
        let rest = golden::skip_sasl_packets(&whole).len();
        whole[..whole.len() - rest].to_vec()
    }

    async fn read_to_end_of(mut stream: DuplexStream) -> Vec<u8> {
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).await.unwrap();
        bytes
    }

    #[tokio::test]
    async fn both_sides_match_apache_capture() {
        let (mut ours, mut java) = duplex(10_000);
        java.write_all(&captured_sasl_packets(true)).await.unwrap();
        java.write_all(b"what follows").await.unwrap();
        let acceptor = new_quorum_auth("mypassword", true, captured_nonce);
        assert_eq!(
            authenticate_incoming(Some(&acceptor), &mut ours, AUTH_TIMEOUT)
                .await
                .unwrap(),
            b""
        );
        let mut follows = [0; 12];
        ours.read_exact(&mut follows).await.unwrap();
        assert_eq!(&follows, b"what follows");
        drop(ours);
        assert_eq!(read_to_end_of(java).await, captured_sasl_packets(false));

        let (mut ours, mut java) = duplex(10_000);
        java.write_all(&captured_sasl_packets(false)).await.unwrap();
        let initiator = new_quorum_auth("mypassword", true, captured_cnonce);
        authenticate_outgoing(Some(&initiator), &mut ours, &[])
            .await
            .unwrap();
        drop(ours);
        assert_eq!(read_to_end_of(java).await, captured_sasl_packets(true));
    }

    #[tokio::test]
    async fn wrong_password_fails_on_both_sides() {
        let (mut ours, mut theirs) = duplex(10_000);
        let (acceptor, initiator) = (
            new_quorum_auth("a", false, fixed_nonce),
            new_quorum_auth("b", false, fixed_nonce),
        );
        let (accepted, dialed) = tokio::join!(
            authenticate_incoming(Some(&acceptor), &mut ours, AUTH_TIMEOUT),
            authenticate_outgoing(Some(&initiator), &mut theirs, &[])
        );
        assert_eq!(
            accepted.unwrap_err().to_string(),
            "the peer failed to authenticate: wrong password for user 'test'"
        );
        let error = dialed.unwrap_err().to_string();
        assert!(error.contains("the user or password differs"), "{error}");
    }

    #[tokio::test]
    async fn cve_2023_44981_only_member_host_principals_are_authorized() {
        let mut auth = new_quorum_auth("a", true, fixed_nonce);
        let gssapi = GssapiConfig {
            acceptor: testing::make_acceptor().into(),
            naming: None,
        };
        auth.acceptor = auth.acceptor.with_gssapi(Some(gssapi));
        auth.hosts
            .set_hosts(vec!["Zk1".to_owned(), testing::SAMPLE_REALM.to_owned()]);
        for (parts, is_member) in [
            (&["zk", "zk1"][..], true),
            (&["eve"], false),
            (&["zk1"], false),
            (&["zk", ""], false),
            (&["zk", "zk2"], false),
            (&["zk", "ZK1"], false),
            (&["zk", "z\u{212a}1"], false),
            (&["zk/zk1"], false),
            (&["zk", "zk1", "more"], false),
        ] {
            let (mut ours, mut theirs) = duplex(10_000);
            let claim =
                testing::make_client_context().wrap_message(b"\x01\0\0\0zk/zk1@SAMPLE.TEST");
            for token in [
                SampleCredentials::for_client(parts).build_initial_token(),
                claim,
            ] {
                AuthPacket::write(&mut theirs, STATUS_IN_PROGRESS, &token)
                    .await
                    .unwrap();
            }
            let verdict = authenticate_incoming(Some(&auth), &mut ours, AUTH_TIMEOUT).await;
            assert_eq!(verdict.is_ok(), is_member, "{parts:?}: {verdict:?}");
        }
    }

    #[tokio::test]
    async fn unauthenticated_peer_is_accepted_only_if_optional() {
        for (required, sent) in [
            (false, &b"12345678 and more"[..]),
            (false, b"123"),
            (true, b"12345678 and more"),
            (true, b""),
        ] {
            let (mut ours, mut theirs) = duplex(100);
            theirs.write_all(sent).await.unwrap();
            drop(theirs);
            let heard = authenticate_incoming(
                Some(&new_quorum_auth("a", required, fixed_nonce)),
                &mut ours,
                AUTH_TIMEOUT,
            )
            .await;
            match (required, heard) {
                (false, Ok(early)) => {
                    let rest = read_to_end_of(ours).await;
                    assert_eq!([early, rest].concat(), sent);
                }
                (true, Err(error)) => {
                    assert!(error.to_string().contains("is required"), "{error}")
                }
                (_, other) => panic!("{other:?}"),
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn idle_peer_times_out() {
        for (required, sent) in [
            (false, &b""[..]),
            (false, b"123"),
            (true, b"123"),
            (true, &SASL_PACKET_MAGIC),
            (false, &SASL_PACKET_MAGIC),
        ] {
            let (mut ours, mut theirs) = duplex(100);
            theirs.write_all(sent).await.unwrap();
            let begun = Instant::now();
            let heard = authenticate_incoming(
                Some(&new_quorum_auth("a", required, fixed_nonce)),
                &mut ours,
                AUTH_TIMEOUT,
            )
            .await;
            assert_eq!(begun.elapsed().as_secs(), AUTH_TIMEOUT.as_secs());
            match heard {
                Ok(early) => assert!(!required && early == sent && sent != SASL_PACKET_MAGIC),
                Err(error) => assert!(required || sent == SASL_PACKET_MAGIC, "{error}"),
            }
            drop(theirs);
        }
    }

    #[tokio::test]
    async fn malformed_packets_are_rejected_without_allocating() {
        let begin = |status: i32, length: i32| {
            let numbers = [status.to_be_bytes(), length.to_be_bytes()].concat();
            [&SASL_PACKET_MAGIC[..], &numbers].concat()
        };
        for (sent, expected) in [
            (begin(0, i32::MAX), "too long"),
            (begin(0, 4097), "too long"),
            (begin(0, -2), "too long"),
            (begin(0, 10), "during authentication"),
            (SASL_PACKET_MAGIC.to_vec(), "during authentication"),
            (
                [begin(0, 0), b"12345678".to_vec()].concat(),
                "wrong magic number",
            ),
            (
                [begin(0, 0), begin(0, 0)].concat(),
                "missing directive username",
            ),
            (
                [begin(0, -1), begin(0, -1)].concat(),
                "missing directive username",
            ),
        ] {
            let (mut ours, mut theirs) = duplex(10_000);
            theirs.write_all(&sent).await.unwrap();
            theirs.shutdown().await.unwrap();
            let error = authenticate_incoming(
                Some(&new_quorum_auth("a", false, fixed_nonce)),
                &mut ours,
                AUTH_TIMEOUT,
            )
            .await;
            let error = error.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        for (sent, expected) in [
            (begin(STATUS_ERROR, 0), "the peer rejected"),
            (begin(STATUS_SUCCESS, 0), "the peer rejected"),
            (begin(0, 0), "missing directive algorithm"),
            (Vec::new(), "check that it sets quorum.auth.enableSasl"),
        ] {
            let (mut ours, mut theirs) = duplex(10_000);
            theirs.write_all(&sent).await.unwrap();
            theirs.shutdown().await.unwrap();
            let error = authenticate_outgoing(
                Some(&new_quorum_auth("a", false, fixed_nonce)),
                &mut ours,
                &[],
            )
            .await;
            let error = error.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
