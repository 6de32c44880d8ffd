//! The callers of the matrix. Each presents the same credentials over HTTP and on the client port.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::Ipv4Addr;

use compat_tests::ports::ReservedPort;
use compat_tests::tls::{Stream, TransportSecurity};
use compat_tests::wire::{
    JuteReader, JuteWriter, auth_body, encode_request, new_session_request, op,
};
use ox_sasl::{DigestInitiator, SaslService};
use ox_secret::Secret;

use super::configurations::RunningServer;

/// The IP address of clients that connect through the proxy. The proxy itself is at 127.0.0.1.
pub(super) const REMOTE_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);

pub(super) struct Caller {
    pub(super) name: &'static str,
    source: Ipv4Addr,
    pub(super) is_proxied: bool,
    pub(super) has_invalid_login: bool,
    pub(super) security: TransportSecurity,
    /// The authentication scheme and secret that the caller logs in with, if any.
    login: Option<(&'static str, &'static str)>,
}

pub(super) const ANONYMOUS_CALLER: Caller = Caller {
    name: "anonymous",
    source: Ipv4Addr::LOCALHOST,
    is_proxied: false,
    has_invalid_login: false,
    security: TransportSecurity::Plaintext,
    login: None,
};

/// The credentials of a client that passes every ACL check and meets the authentication
/// requirements of every tested configuration.
pub(super) const SUPERUSER_CALLER: Caller = Caller {
    security: TransportSecurity::Alice,
    ..caller_with_login("superuser", "digest", "root:root-secret")
};

const fn caller_with_login(
    name: &'static str,
    scheme: &'static str,
    secret: &'static str,
) -> Caller {
    Caller {
        name,
        login: Some((scheme, secret)),
        ..ANONYMOUS_CALLER
    }
}

pub(super) const ALL_CALLERS: &[Caller] = &[
    ANONYMOUS_CALLER,
    Caller {
        name: "another address",
        source: REMOTE_ADDRESS,
        ..ANONYMOUS_CALLER
    },
    Caller {
        name: "behind a proxy",
        is_proxied: true,
        ..ANONYMOUS_CALLER
    },
    caller_with_login("digest user", "digest", "ann:secret"),
    caller_with_login("SASL user", "digest", "bob:bob:secret"),
    caller_with_login("SASL user, scheme sasl", "sasl", "bob:bob:secret"),
    caller_with_login("wrong SASL password", "digest", "bob:wrong"),
    caller_with_login("valid key", "key", "14"),
    Caller {
        has_invalid_login: true,
        ..caller_with_login("invalid key", "key", "15")
    },
    Caller {
        name: "client certificate",
        security: TransportSecurity::Alice,
        ..ANONYMOUS_CALLER
    },
    Caller {
        name: "certificate from another CA",
        security: TransportSecurity::OtherAuthority,
        ..ANONYMOUS_CALLER
    },
    Caller {
        name: "first URI",
        security: TransportSecurity::FirstUri,
        ..ANONYMOUS_CALLER
    },
    Caller {
        name: "second URI",
        security: TransportSecurity::SecondUri,
        ..ANONYMOUS_CALLER
    },
    SUPERUSER_CALLER,
];

impl Caller {
    /// Returns the response to a GET request.
    pub(super) fn get(
        &self,
        server: &RunningServer<'_>,
        port: &ReservedPort,
        target: &str,
    ) -> String {
        self.send_http_requests(server, port, &[(target.to_owned(), None)])
    }

    /// Sends HTTP requests on one connection and returns all responses. Requests with a body are
    /// sent as POST.
    pub(super) fn send_http_requests(
        &self,
        server: &RunningServer<'_>,
        port: &ReservedPort,
        requests: &[(String, Option<String>)],
    ) -> String {
        let mut headers = "Host: 127.0.0.1\r\nContent-Type: application/json\r\n".to_owned();
        if let Some((scheme, secret)) = self.login {
            headers += &format!("Authorization: {scheme} {secret}\r\n");
        }
        if self.is_proxied {
            // The client wrote the first line, and the proxy appended the second.
            headers +=
                &format!("X-Forwarded-For: 127.0.0.1\r\nX-Forwarded-For: {REMOTE_ADDRESS}\r\n");
        }
        let mut text = String::new();
        for (index, (target, body)) in requests.iter().enumerate() {
            if index + 1 == requests.len() {
                headers += "Connection: close\r\n";
            }
            let method = if body.is_some() { "POST" } else { "GET" };
            let body = body.as_deref().unwrap_or_default();
            let length = body.len();
            text += &format!(
                "{method} {target} HTTP/1.1\r\n{headers}Content-Length: {length}\r\n\r\n{body}"
            );
        }
        let stream = server
            .certificates
            .connect(self.source, port.number(), self.security);
        let responses = send_and_read_to_end(stream, text.as_bytes());
        assert_eq!(
            responses.matches("HTTP/1.1 ").count(),
            requests.len(),
            "{responses}"
        );
        responses
    }

    /// Returns a copy of this client identity without its login credentials, to model a client that
    /// chooses not to authenticate.
    pub(super) fn without_login(&self) -> Self {
        Self {
            login: None,
            ..*self
        }
    }

    /// Connects to each client port in turn. If the simulated client has a TLS certificate, the
    /// connection that uses the certificate is returned first.
    pub(super) fn client_connections(
        &self,
        server: &RunningServer<'_>,
    ) -> impl Iterator<Item = Box<dyn Stream>> {
        let source = if self.is_proxied && server.configuration.trusts_proxy() {
            REMOTE_ADDRESS
        } else {
            self.source
        };
        let with_certificate = (self.security != TransportSecurity::Plaintext)
            .then_some((&server.secure, self.security));
        let without = match &server.plain {
            Some(plain) => (plain, TransportSecurity::Plaintext),
            None => (&server.secure, TransportSecurity::Anonymous),
        };
        let ways = with_certificate.into_iter().chain([without]);
        ways.map(move |(port, security)| {
            server.certificates.connect(source, port.number(), security)
        })
    }

    /// Opens a session and authenticates it with all of the caller's credentials.
    pub(super) fn open_session(&self, stream: Box<dyn Stream>) -> io::Result<ClientSession> {
        let mut session = ClientSession { stream, id: 0 };
        session.stream.write_all(&new_session_request(600_000))?;
        session.id = JuteReader(&session.read_frame()?[8..]).read_long();
        self.authenticate(session)
    }

    /// Sends a cluster command with all of the caller's credentials, but without the server's token.
    /// Returns the response, which is empty if authentication fails.
    pub(super) fn send_cluster_command(&self, stream: Box<dyn Stream>, command: &str) -> String {
        let mut connection = ClientSession { stream, id: 0 };
        let opened = connection.stream.write_all(b"oxk1");
        let challenge = opened.and_then(|()| connection.read_frame());
        match challenge.and_then(|_| self.authenticate(connection)) {
            Ok(connection) => {
                let body = JuteWriter::new()
                    .write_raw(&[0; 32])
                    .write_raw(command.as_bytes());
                send_and_read_to_end(connection.stream, &encode_request(0, 0, &body))
            }
            Err(error) => {
                assert_no_timeout::<()>(Err(error));
                String::new()
            }
        }
    }

    fn authenticate(&self, mut session: ClientSession) -> io::Result<ClientSession> {
        let Some((scheme, secret)) = self.login else {
            return Ok(session);
        };
        if scheme != "sasl" {
            session.send_request(op::AUTH, &auth_body(scheme, secret))?;
        }
        // A failed SASL login would close the connection and lose the digest identity.
        if let Some((user @ ("bob" | "root"), password)) = secret.split_once(':')
            && password != "wrong"
        {
            let (_, challenge) =
                session.send_request(op::SASL, &JuteWriter::new().write_string(""))?;
            let initiator =
                DigestInitiator::new(SaslService::CLIENT_AUTH, user.into(), Secret::new(password));
            let reply = initiator.respond_to_challenge(
                JuteReader(&challenge).read_buffer().unwrap_or_default(),
                [5; 30],
            );
            let (response, _) = reply.expect("a valid challenge");
            session.send_request(op::SASL, &JuteWriter::new().write_buffer(Some(&response)))?;
        }
        Ok(session)
    }
}

/// Sends `bytes` and returns everything received until the server closes or refuses the connection.
pub(super) fn send_and_read_to_end(mut stream: Box<dyn Stream>, bytes: &[u8]) -> String {
    let mut response = Vec::new();
    let sent = stream.write_all(bytes);
    assert_no_timeout(sent.and_then(|()| stream.read_to_end(&mut response)));
    String::from_utf8_lossy(&response).into_owned()
}

/// Panics if `result` is a timeout. Other I/O errors are accepted, because the server rejects a
/// caller by closing the connection.
pub(super) fn assert_no_timeout<T>(result: io::Result<T>) {
    if let Err(error) = result {
        let is_timeout = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
        assert!(!is_timeout, "{error}");
    }
}

/// A session on a client port, with or without TLS.
pub(super) struct ClientSession {
    stream: Box<dyn Stream>,
    pub(super) id: i64,
}

impl ClientSession {
    /// Sends a request and returns the error code and body of the response.
    pub(super) fn send_request(
        &mut self,
        opcode: i32,
        body: &JuteWriter,
    ) -> io::Result<(i32, Vec<u8>)> {
        self.send_repeated_request(1, opcode, body)
    }

    /// Pipelines a request several times and returns the last reply.
    pub(super) fn send_repeated_request(
        &mut self,
        times: usize,
        opcode: i32,
        body: &JuteWriter,
    ) -> io::Result<(i32, Vec<u8>)> {
        self.stream
            .write_all(&encode_request(1, opcode, body).repeat(times))?;
        let mut frame = Vec::new();
        for _ in 0..times {
            frame = self.read_frame()?;
        }
        let mut record = JuteReader(&frame[12..]);
        Ok((record.read_int(), record.0.to_vec()))
    }

    #[track_caller]
    pub(super) fn assert_request_succeeds(&mut self, opcode: i32, body: &JuteWriter) {
        assert_eq!(self.send_request(opcode, body).expect("a reply").0, 0);
    }

    fn read_frame(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame)?;
        Ok(frame)
    }
}
