//! Sends valid and malformed SASL tokens, one exchange per connection. The server under test must
//! respond and close connections exactly as Apache ZooKeeper does.

use std::net::SocketAddr;

use compat_tests::server::Server;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{
    AUTH_XID, Client, JuteReader, JuteWriter, ReceiveResult, WAIT_TIMEOUT, auth_body, op,
    path_body, read_body,
};
use ox_sasl::{DigestInitiator, ExpectedRspauth, SaslService};
use ox_secret::Secret;

use super::tampered_responses::RESPONSE_REPLACEMENTS;
use super::{both_implementations, sasl_server_setup};

/// A client connection that performs a SASL exchange and records the server's responses.
struct SaslExchange {
    address: SocketAddr,
    client: Client,
    challenge: Vec<u8>,
    transcript: Vec<String>,
    is_open: bool,
}

impl SaslExchange {
    fn open(address: SocketAddr) -> Self {
        Self {
            address,
            client: Client::connect(address),
            challenge: Vec::new(),
            transcript: Vec::new(),
            is_open: true,
        }
    }

    /// Sends a token and records the response.
    fn send_token(&mut self, token: &[u8]) -> &mut Self {
        if !self.is_open {
            return self;
        }
        self.client
            .send(op::SASL, &JuteWriter::new().write_buffer(Some(token)));
        let outcome = match self.client.receive_reply() {
            Err(_) => {
                self.is_open = false;
                "closed without a response".to_owned()
            }
            Ok(reply) => {
                let mut record = JuteReader(&reply.body);
                let token = record.read_buffer().map(<[u8]>::to_vec);
                assert!(record.0.is_empty() && reply.zxid == 0, "{reply:?}");
                let kind = match &token {
                    None => "no token",
                    Some(token) if token.starts_with(b"realm=") => "a challenge",
                    Some(token) if token.starts_with(b"rspauth=") => "a proof",
                    Some(_) => "something else",
                };
                if kind == "a challenge" {
                    self.challenge = token.unwrap_or_default();
                }
                if reply.error == 0 {
                    kind.to_owned()
                } else {
                    let end = self.client.connection().receive_frame(WAIT_TIMEOUT);
                    assert_eq!(end, ReceiveResult::Closed, "after error {}", reply.error);
                    self.is_open = false;
                    format!("{}, {kind}, closed", reply.error)
                }
            }
        };
        self.transcript.push(outcome);
        self
    }

    /// Returns a valid response to the last challenge, and the `rspauth` proof that the server
    /// should send back.
    fn valid_response(&self) -> (String, ExpectedRspauth) {
        self.compute_response("bob", "bobsecret")
    }

    fn compute_response(&self, user: &str, password: &str) -> (String, ExpectedRspauth) {
        let initiator =
            DigestInitiator::new(SaslService::CLIENT_AUTH, user.into(), Secret::new(password));
        let received = initiator.respond_to_challenge(&self.challenge, [5; 30]);
        let (response, proof) = received.expect("respond to the challenge");
        (String::from_utf8(response).expect("text"), proof)
    }

    fn read(&mut self, path: &str) {
        let error = self
            .client
            .call(op::GET_DATA, &read_body(path, false))
            .error;
        self.transcript.push(format!("get {error}"));
    }

    /// Requests a challenge, and sends an otherwise valid response with `pattern` replaced by `replacement`.
    fn respond_with_replacement(&mut self, pattern: &str, replacement: &str) {
        self.send_token(b"");
        let (valid, _) = self.valid_response();
        assert!(valid.contains(pattern), "no {pattern} in {valid}");
        self.send_token(valid.replace(pattern, replacement).as_bytes());
    }

    /// Sends an `exists` request, and records its result and the connection's authenticated
    /// identities.
    fn send_probe_request(&mut self) -> &mut Self {
        if self.is_open {
            self.client.send(op::EXISTS, &read_body("/", false));
            let outcome = match self.client.receive_reply() {
                Err(_) => "closed".to_owned(),
                Ok(reply) => format!("exists {}", reply.error),
            };
            self.transcript.push(outcome);
        }
        if self.is_open
            && self
                .transcript
                .last()
                .is_some_and(|transcript| transcript == "exists 0")
        {
            let reply = self
                .client
                .call_expecting_success(op::WHO_AM_I, &JuteWriter::new());
            let mut record = JuteReader(&reply.body);
            let count = record.read_int();
            let mut ids: Vec<String> = (0..count)
                .map(|_| format!("{}={}", record.read_string(), record.read_string()))
                .collect();
            ids.sort();
            self.transcript.push(ids.join(" "));
        }
        self
    }
}

/// A test case: its name, and a function that performs the client's side of the SASL exchange.
type ExchangeCase<F = fn(&mut SaslExchange)> = (&'static str, F);

/// Runs the cases against both server implementations, checks that the results are equal, and
/// returns them.
fn compare_implementations<F: Fn(&mut SaslExchange)>(
    description: &str,
    cases: &[ExchangeCase<F>],
    start: impl Fn(compat_tests::server::ServerKind, &std::path::Path) -> Result<Server, SkipReason>,
) -> Result<Vec<Vec<String>>, SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut reported = Vec::new();
    for kind in both_implementations() {
        let server = start(kind, &home.path().join(kind.to_string()))?;
        let outcomes = cases.iter().map(|(_, act)| {
            let mut exchange = SaslExchange::open(server.address());
            act(&mut exchange);
            exchange.send_probe_request();
            exchange.transcript
        });
        reported.push(outcomes.collect::<Vec<_>>());
        server.terminate();
    }
    let mut differences = Vec::new();
    for (index, (name, _)) in cases.iter().enumerate() {
        let ours = reported[0][index].join("; ");
        print_line(format!("   {description}: {name}: {ours}"));
        if reported[0][index] != reported[1][index] {
            differences.push(format!(
                "{name}: {ours}, but {}",
                reported[1][index].join("; ")
            ));
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
    Ok(reported.swap_remove(0))
}

const TOKEN_CASES: &[ExchangeCase] = &[
    ("nothing", |_| {}),
    ("right", |exchange| {
        exchange.send_token(b"");
        let (valid, proof) = exchange.valid_response();
        exchange.client.send(
            op::SASL,
            &JuteWriter::new().write_buffer(Some(valid.as_bytes())),
        );
        let reply = exchange.client.receive_reply().expect("receive a reply");
        let token = JuteReader(&reply.body)
            .read_buffer()
            .expect("a token")
            .to_vec();
        proof
            .verify_server_token(&token)
            .expect("the server's own proof");
        exchange.transcript.push("a valid proof".into());
    }),
    ("wrong password", |exchange| {
        exchange.send_token(b"");
        let (wrong, _) = exchange.compute_response("bob", "wrong");
        exchange.send_token(wrong.as_bytes());
    }),
    ("another user's password", |exchange| {
        exchange.send_token(b"");
        let (wrong, _) = exchange.compute_response("bob", "adminsecret");
        exchange.send_token(wrong.as_bytes());
    }),
    ("unknown user", |exchange| {
        exchange.send_token(b"");
        let (wrong, _) = exchange.compute_response("eve", "bobsecret");
        exchange.send_token(wrong.as_bytes());
    }),
    ("nobody", |exchange| {
        exchange.send_token(b"");
        let (wrong, _) = exchange.compute_response("", "");
        exchange.send_token(wrong.as_bytes());
    }),
    ("super user", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.compute_response("super", "adminsecret");
        exchange.send_token(valid.as_bytes());
    }),
    ("quotes and special characters", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.compute_response("ann", "p\"\\ =,");
        exchange.send_token(valid.as_bytes());
    }),
    ("non-ASCII credentials", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.compute_response("jörg", "pässwörd");
        exchange.send_token(valid.as_bytes());
    }),
    ("begins with text", |exchange| {
        exchange.send_token(b"hello");
        let (valid, _) = exchange.valid_response();
        exchange.send_token(valid.as_bytes());
    }),
    ("begins with GSSAPI", |exchange| {
        exchange.send_token(b"\x60\x82\x01\x02");
    }),
    ("oversized initial token", |exchange| {
        exchange.send_token(&[b'a'; 4097]);
    }),
    ("initial token of maximum length", |exchange| {
        exchange.send_token(&[b'a'; 4096]);
    }),
    ("too long", |exchange| {
        exchange.send_token(b"").send_token(&[b'a'; 4097]);
    }),
    ("response of maximum length", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.valid_response();
        let pad = "x".repeat(4096 - valid.len() - 3);
        exchange.send_token(format!("{valid},a={pad}").as_bytes());
    }),
    ("empty response", |exchange| {
        exchange.send_token(b"").send_token(b"");
    }),
    ("truncated early", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.valid_response();
        exchange.send_token(&valid.as_bytes()[..30]);
    }),
    ("truncated late", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.valid_response();
        exchange.send_token(&valid.as_bytes()[..valid.len() - 25]);
    }),
    ("truncated in quotes", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.valid_response();
        exchange.send_token(&valid.as_bytes()[..valid.len() - 1]);
    }),
    ("replayed", |exchange| {
        let mut other = SaslExchange::open(exchange.address);
        other.send_token(b"");
        let (old, _) = other.valid_response();
        other.send_token(old.as_bytes());
        exchange.send_token(b"").send_token(old.as_bytes());
    }),
    ("twice", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.valid_response();
        exchange
            .send_token(valid.as_bytes())
            .send_token(valid.as_bytes());
    }),
    ("restart after success", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.valid_response();
        exchange.send_token(valid.as_bytes()).send_token(b"");
    }),
    ("response before the challenge", |exchange| {
        exchange.challenge = b"realm=\"zk-sasl-md5\",nonce=\"x\",algorithm=md5-sess".to_vec();
        let (early, _) = exchange.valid_response();
        exchange.send_token(early.as_bytes());
    }),
    ("other realm", |exchange| {
        exchange.respond_with_replacement("realm=\"zk-sasl-md5\"", "realm=\"other\"")
    }),
    ("no realm", |exchange| {
        exchange.respond_with_replacement(",realm=\"zk-sasl-md5\"", "")
    }),
    ("other nonce", |exchange| {
        exchange.respond_with_replacement("nonce=\"", "nonce=\"A")
    }),
    ("no nonce", |exchange| {
        exchange.respond_with_replacement(",nonce=", ",n=")
    }),
    ("other count", |exchange| {
        exchange.respond_with_replacement("nc=00000001", "nc=00000001,nonce-count=00000002")
    }),
    ("non-numeric count", |exchange| {
        exchange.respond_with_replacement("nc=00000001", "nonce-count=x")
    }),
    ("no count", |exchange| {
        exchange.respond_with_replacement("nc=00000001,", "")
    }),
    ("no cnonce", |exchange| {
        exchange.respond_with_replacement(",cnonce=", ",c=")
    }),
    ("other service", |exchange| {
        exchange.respond_with_replacement("\"zookeeper/", "\"ftp/")
    }),
    ("no uri", |exchange| {
        exchange.respond_with_replacement(",digest-uri=", ",u=")
    }),
    ("with integrity", |exchange| {
        exchange.respond_with_replacement("qop=auth", "qop=auth-int")
    }),
    ("with confidentiality", |exchange| {
        exchange.respond_with_replacement("qop=auth", "qop=auth-conf")
    }),
    ("other protection", |exchange| {
        exchange.respond_with_replacement("qop=auth", "qop=none")
    }),
    ("no protection", |exchange| {
        exchange.respond_with_replacement(",qop=auth", "")
    }),
    ("other charset", |exchange| {
        exchange.respond_with_replacement("charset=utf-8", "charset=latin")
    }),
    ("no charset", |exchange| {
        exchange.respond_with_replacement("charset=utf-8,", "")
    }),
    ("non-numeric buffer size", |exchange| {
        exchange.respond_with_replacement("maxbuf=65536", "maxbuf=much")
    }),
    ("negative buffer", |exchange| {
        exchange.respond_with_replacement("maxbuf=65536", "maxbuf=-1")
    }),
    ("no user", |exchange| {
        exchange.respond_with_replacement("username=\"bob\",", "")
    }),
    ("two users", |exchange| {
        exchange.respond_with_replacement("username=\"bob\"", "username=\"bob\",username=\"bob\"")
    }),
    ("capitals", |exchange| {
        exchange.respond_with_replacement("username=", "USERNAME=")
    }),
    ("bare user", |exchange| {
        exchange.respond_with_replacement("\"bob\",realm", "bob,realm")
    }),
    ("escaped user", |exchange| {
        exchange.respond_with_replacement("\"bob\",realm", "\"b\\ob\",realm")
    }),
    ("open quotes", |exchange| {
        exchange.respond_with_replacement("\"bob\",realm", "\"bob,realm")
    }),
    ("text after quotes", |exchange| {
        exchange.respond_with_replacement("\"bob\",realm", "\"bob\"x,realm")
    }),
    ("blanks", |exchange| {
        exchange.respond_with_replacement(",realm=", " ,,\t realm = ")
    }),
    ("key without value", |exchange| {
        exchange.respond_with_replacement(",realm=", ",key,realm=")
    }),
    ("value without key", |exchange| {
        exchange.respond_with_replacement(",realm=", ",=x,realm=")
    }),
    ("unknown directives", |exchange| {
        exchange.respond_with_replacement(",realm=", ",a=1,a=2,realm=")
    }),
    ("claim to be super", |exchange| {
        exchange.respond_with_replacement("authzid=\"bob\"", "authzid=\"super\"")
    }),
    ("no response", |exchange| {
        exchange.respond_with_replacement("response=", "r=")
    }),
    ("short response", |exchange| {
        exchange.respond_with_replacement("response=", "response=0,x=")
    }),
    ("invalid UTF-8", |exchange| {
        exchange
            .send_token(b"")
            .send_token(b"username=\"\xff\xfe\",realm=\"zk-sasl-md5\"");
    }),
];

pub(super) fn token_handling_matches_apache() -> Result<(), SkipReason> {
    let reported = compare_implementations("plain", TOKEN_CASES, |kind, home| {
        sasl_server_setup(kind, home).start()
    })?;
    let of = |name: &str| {
        let index = TOKEN_CASES.iter().position(|(known, _)| *known == name);
        reported[index.expect("a case")].join("; ")
    };
    assert_eq!(
        of("right"),
        "a challenge; a valid proof; exists 0; ip=127.0.0.1 sasl=bob"
    );
    assert_eq!(of("wrong password"), "a challenge; -115, no token, closed");
    assert_eq!(of("unknown user"), of("wrong password"));
    Ok(())
}

pub(super) fn mutated_responses_match_apache() -> Result<(), SkipReason> {
    let cases: Vec<_> = RESPONSE_REPLACEMENTS
        .iter()
        .map(|&(name, part, by)| {
            (name, move |exchange: &mut SaslExchange| {
                exchange.respond_with_replacement(part, by)
            })
        })
        .collect();
    compare_implementations("replaced", &cases, |kind, home| {
        sasl_server_setup(kind, home).start()
    })?;
    Ok(())
}

const BASIC_CASES: &[ExchangeCase] = &[
    ("nothing", |_| {}),
    ("right", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.valid_response();
        exchange.send_token(valid.as_bytes());
    }),
    ("challenge only", |exchange| {
        exchange.send_token(b"");
    }),
    ("wrong password", |exchange| {
        exchange.send_token(b"");
        let (wrong, _) = exchange.compute_response("bob", "wrong");
        exchange.send_token(wrong.as_bytes());
    }),
    ("wrong password and again", |exchange| {
        exchange.send_token(b"");
        let (wrong, _) = exchange.compute_response("bob", "wrong");
        exchange.send_token(wrong.as_bytes()).send_token(b"");
        exchange.send_token(wrong.as_bytes());
    }),
    ("restart after success", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.valid_response();
        exchange.send_token(valid.as_bytes()).send_token(b"");
    }),
    ("too long, then right", |exchange| {
        exchange.send_token(b"").send_token(&[b'a'; 4097]);
        let (valid, _) = exchange.valid_response();
        exchange.send_token(valid.as_bytes());
    }),
    ("by digest", |exchange| {
        let packet = auth_body("digest", "bob:bobsecret");
        let reply = exchange.client.call_with_xid(AUTH_XID, op::AUTH, &packet);
        exchange.transcript.push(format!("digest {}", reply.error));
    }),
];

pub(super) fn a_server_may_require_sasl() -> Result<(), SkipReason> {
    let reported =
        compare_implementations("sessionRequireClientSASLAuth", BASIC_CASES, |kind, home| {
            let setup =
                sasl_server_setup(kind, home).with_config("sessionRequireClientSASLAuth", "true");
            // This setting has no effect where authentication is required.
            setup.with_config("allowSaslFailedClients", "true").start()
        })?;
    assert_eq!(reported[0].join("; "), "exists -124");
    assert_eq!(
        reported[3].join("; "),
        "a challenge; -124, no token, closed"
    );
    compare_implementations("enforce.auth of sasl", BASIC_CASES, |kind, home| {
        let setup = sasl_server_setup(kind, home).with_config("enforce.auth.enabled", "true");
        setup.with_config("enforce.auth.schemes", "sasl").start()
    })?;
    let reported = compare_implementations(
        "enforce.auth of sasl and digest",
        BASIC_CASES,
        |kind, home| {
            let setup = sasl_server_setup(kind, home).with_config("enforce.auth.enabled", "true");
            setup
                .with_config("enforce.auth.schemes", "sasl,digest")
                .start()
        },
    )?;
    assert!(reported[7].join("; ").starts_with("digest 0; exists 0"));
    Ok(())
}

pub(super) fn a_client_that_fails_may_stay_connected() -> Result<(), SkipReason> {
    let reported = compare_implementations("allowSaslFailedClients", BASIC_CASES, |kind, home| {
        sasl_server_setup(kind, home)
            .with_config("allowSaslFailedClients", "true")
            .start()
    })?;
    assert_eq!(
        reported[3].join("; "),
        "a challenge; no token; exists 0; ip=127.0.0.1"
    );
    Ok(())
}

/// Test cases that create, read and write a znode that only `sasl:reader` may read.
const READER_ACL_CASES: &[ExchangeCase] = &[
    ("made", |exchange| {
        exchange
            .client
            .create_with_acl("/for-reader", b"x", &[(1, "sasl", "reader")]);
    }),
    ("read anonymously", |exchange| exchange.read("/for-reader")),
    ("read by bob", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.valid_response();
        exchange.send_token(valid.as_bytes());
        exchange.read("/for-reader");
    }),
    ("written by bob", |exchange| {
        exchange.send_token(b"");
        let (valid, _) = exchange.valid_response();
        exchange.send_token(valid.as_bytes());
        let body = path_body("/for-reader").write_buffer(None).write_int(-1);
        let error = exchange.client.call(op::SET_DATA, &body).error;
        exchange.transcript.push(format!("set {error}"));
    }),
];

pub(super) fn any_sasl_user_can_be_granted_read_access() -> Result<(), SkipReason> {
    let reported = compare_implementations("letAnySaslUserDoX", READER_ACL_CASES, |kind, home| {
        sasl_server_setup(kind, home)
            .with_config("letAnySaslUserDoX", "reader")
            .start()
    })?;
    let has =
        |case: usize, transcript: &str| reported[case].iter().any(|found| found == transcript);
    assert!(
        has(1, "get -102") && has(2, "get 0") && has(3, "set -102"),
        "{reported:?}"
    );
    Ok(())
}
