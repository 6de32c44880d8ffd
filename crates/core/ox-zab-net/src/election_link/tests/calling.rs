use ox_sasl::{DigestInitiator, SaslAcceptor, SaslCredentials, SaslService, UserPasswords};
use ox_secret::Secret;
use tokio::sync::mpsc;

use super::super::control::{self, Header, MAGIC, Operation};
use super::*;

const OTHER_ID: ServerId = ServerId(7);

struct Member {
    mesh: ElectionTransport,
    channel: Arc<MemberChannel>,
    votes: ElectionReceiver,
    port: u16,
}

impl Member {
    async fn start(server: ServerId, sasl: Option<Arc<QuorumAuth>>) -> Self {
        let settings = ElectionSettings {
            sasl,
            ..test_election_settings(server)
        };
        let (mesh, votes, port) = start_transport(settings).await;
        let channel = Arc::clone(&mesh.mesh.channel);
        Self {
            mesh,
            channel,
            votes,
            port,
        }
    }

    fn set_other_port(&self, other: ServerId, port: u16) {
        let own = (self.mesh.mesh.settings.server, self.port);
        self.mesh
            .set_members(build_member_configs(&[own, (other, port)]));
    }

    async fn call(&self, to: ServerId, request: &[u8]) -> Result<Vec<u8>, MemberCallError> {
        self.channel.call(to, request.to_vec(), TEST_TIMEOUT).await
    }

    async fn call_error(&self, to: ServerId, request: &[u8]) -> String {
        let outcome = self.call(to, request).await;
        outcome.map(|it| it.len()).unwrap_err().to_string()
    }

    /// Responds to each request with the caller's ID and the request.
    fn echo_requests(&self) {
        self.channel.set_handler(|from, request| async move {
            [format!("{}:", from.0).into_bytes(), request].concat()
        });
    }
}

async fn start_pair(sasl: [Option<Arc<QuorumAuth>>; 2]) -> (Member, Member) {
    let [first, second] = sasl;
    let own = Member::start(OWN_ID, first).await;
    let other = Member::start(OTHER_ID, second).await;
    own.set_other_port(OTHER_ID, other.port);
    other.set_other_port(OWN_ID, own.port);
    (own, other)
}

/// Returns SASL settings that either require and present a password, or do neither.
fn password_auth(password: &str, required: bool) -> Option<Arc<QuorumAuth>> {
    let (service, user) = (SaslService::QUORUM_AUTH, || "test".to_owned());
    let users: UserPasswords = [(user(), Secret::new(password))].into_iter().collect();
    let initiator = DigestInitiator::new(SaslService::QUORUM_AUTH, user(), Secret::new(password));
    Some(Arc::new(QuorumAuth {
        acceptor: SaslAcceptor::new(service, users),
        required,
        initiator: required.then_some(SaslCredentials::Password(initiator)),
        hosts: ox_kerberos::MemberHosts::default(),
        nonce: rand::random,
    }))
}

async fn open_control(port: u16, header: Header) -> TcpStream {
    let mut stream = connect_and_send(port, &MAGIC).await;
    stream.read_exact(&mut [0; MAGIC.len()]).await.unwrap();
    header.write(&mut stream).await.unwrap();
    stream
}

fn header(operation: Operation, from: ServerId, to: ServerId, argument: &[u8]) -> Header {
    Header {
        operation,
        from,
        to,
        argument: argument.to_vec(),
    }
}

#[tokio::test]
async fn members_call_each_other_and_themselves() {
    for sasl in [None, password_auth("a", true), password_auth("a", false)] {
        let (own, other) = start_pair([sasl.clone(), sasl]).await;
        own.echo_requests();
        other.echo_requests();
        assert_eq!(own.call(OTHER_ID, b"a").await.unwrap(), b"5:a");
        assert_eq!(other.call(OWN_ID, b"").await.unwrap(), b"7:");
        assert_eq!(own.call(OWN_ID, b"c").await.unwrap(), b"5:c");
        let error = own.call_error(ServerId(9), b"").await;
        assert_eq!(error, "not a member of the ensemble");
    }
}

#[tokio::test]
async fn call_requires_the_quorum_credentials() {
    for (sasl, expected) in [
        (password_auth("b", true), "the user or password differs"),
        (None, "connection to the election port failed"),
    ] {
        let (own, other) = start_pair([sasl, password_auth("a", true)]).await;
        other.echo_requests();
        let error = own.call_error(OTHER_ID, b"").await;
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn size_limits_are_enforced() {
    let (own, other) = start_pair([None, None]).await;
    other.channel.set_handler(|_, request| async move {
        vec![1; MemberChannel::MAX_RESPONSE_BYTES + usize::from(request.is_empty())]
    });
    let largest = vec![0; MemberChannel::MAX_REQUEST_BYTES];
    assert_eq!(own.call(OTHER_ID, &largest).await.unwrap().len(), 16 << 20);
    let error = own.call_error(OTHER_ID, b"").await;
    assert!(error.contains("response of 16777217 bytes"), "{error}");
    let error = own.call_error(OTHER_ID, &vec![0; 65_537]).await;
    assert_eq!(error, "the request exceeds 65536 bytes");

    let oversized = [&[0][..], &u32::MAX.to_be_bytes()].concat();
    let error = control::read_frame(&mut &oversized[..], 10).await;
    assert!(error.unwrap_err().to_string().contains("limit of 10"));
}

#[tokio::test]
async fn only_a_failure_to_connect_back_is_reported_as_such() {
    let (own, other) = start_pair([None, None]).await;
    let without_handler = own.call(OTHER_ID, b"").await;
    assert!(matches!(without_handler, Err(MemberCallError::Refused(_))));
    other.set_other_port(OWN_ID, other.port);
    let misdirected = own.call(OTHER_ID, b"").await;
    assert!(matches!(
        misdirected,
        Err(MemberCallError::NoConnectionBack(_))
    ));
}

#[tokio::test]
async fn process_that_claims_a_member_id_is_refused() {
    let (own, other) = start_pair([None, None]).await;
    // A request from the impostor, if it were read, would be echoed to it.
    own.echo_requests();
    other.echo_requests();
    for (from, to, expected) in [
        (OWN_ID, OTHER_ID, "cannot confirm the request"),
        (OTHER_ID, OTHER_ID, "cannot confirm the request"),
        (
            ServerId(9),
            OTHER_ID,
            "server 9 is not in its configuration",
        ),
        (OWN_ID, ServerId(9), "its address belongs to server 7"),
    ] {
        let announce = header(Operation::Announce, from, to, &[1; 32]);
        let mut stream = open_control(other.port, announce).await;
        let reply = with_test_timeout(control::read_frame(&mut stream, 100)).await;
        let error = reply.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn request_is_released_only_once_and_only_for_its_nonce() {
    let own = Member::start(OWN_ID, None).await;
    let target = FakePeer::listen().await;
    own.set_other_port(OTHER_ID, target.port);
    let fetch =
        |nonce: &[u8]| open_control(own.port, header(Operation::Fetch, OTHER_ID, OWN_ID, nonce));
    let serve = async {
        let (mut first, _) = target.listener.accept().await.unwrap();
        first.write_all(&MAGIC).await.unwrap();
        let mut announcement = [0; 8 + 21 + 32];
        first.read_exact(&mut announcement).await.unwrap();
        let nonce = &announcement[29..];
        expect_closed(&mut fetch(&[0; 32]).await).await;
        let mut second = fetch(nonce).await;
        let request = control::read_frame(&mut second, 100).await.unwrap();
        assert_eq!(request, b"secret");
        expect_closed(&mut fetch(nonce).await).await;
        let refusal = Err("no\x1b[2J".to_owned());
        control::write_frame(&mut second, &refusal).await.unwrap();
    };
    let (error, ()) = tokio::join!(own.call_error(OTHER_ID, b"secret"), serve);
    assert_eq!(error, "refused the request: no [2J");
}

#[tokio::test]
async fn unsupporting_member_is_left_alone_until_it_reconnects() {
    let mut own = Member::start(OWN_ID, None).await;
    let old = FakePeer::listen().await;
    own.set_other_port(OTHER_ID, old.port);
    let reject = async {
        let (mut stream, _) = old.listener.accept().await.unwrap();
        let error = read_initial_message(&mut stream).await.unwrap_err();
        assert!(error.to_string().contains("unrecognized protocol version"));
    };
    let (error, ()) = tokio::join!(own.call_error(OTHER_ID, b""), reject);
    assert!(error.starts_with("does not support"), "{error}");
    assert!(!own.mesh.mesh.support.may_attempt(OTHER_ID));

    let upgraded = Member::start(OTHER_ID, None).await;
    upgraded.set_other_port(OWN_ID, own.port);
    upgraded.echo_requests();
    own.set_other_port(OTHER_ID, upgraded.port);
    upgraded.mesh.send(OWN_ID, b"vote".to_vec());
    receive_vote(&mut own.votes).await;
    assert_eq!(own.call(OTHER_ID, b"").await.unwrap(), b"5:");

    // A vote without the data status comes from Apache ZooKeeper.
    upgraded.mesh.send(OWN_ID, vec![0; 40]);
    receive_vote(&mut own.votes).await;
    assert_eq!(own.call_error(OTHER_ID, b"").await, error);
}

#[tokio::test]
async fn clearing_the_handler_aborts_its_calls() {
    let (own, other) = start_pair([None, None]).await;
    let (started, mut starts) = mpsc::unbounded_channel();
    other.channel.set_handler(move |_, _| {
        let started = started.clone();
        async move {
            started.send(()).unwrap();
            std::future::pending().await
        }
    });
    let clear = async {
        starts.recv().await.unwrap();
        other.channel.clear_handler();
        assert_eq!(with_test_timeout(starts.recv()).await, None);
    };
    let (error, ()) = tokio::join!(own.call_error(OTHER_ID, b""), clear);
    assert!(error.contains("starting or stopping"), "{error}");
}

#[tokio::test]
async fn shutdown_drops_the_handler_and_ends_calls() {
    let (own, other) = start_pair([None, None]).await;
    let (held, mut released) = mpsc::unbounded_channel::<()>();
    other.channel.set_handler(move |_, _| {
        let _held = &held;
        std::future::pending()
    });
    let late = own
        .channel
        .call(OTHER_ID, vec![], Duration::from_millis(50));
    assert!(matches!(late.await, Err(MemberCallError::TimedOut)));
    with_test_timeout(other.mesh.shutdown()).await;
    assert_eq!(with_test_timeout(released.recv()).await, None);
    let stopped = other.channel.call(OWN_ID, vec![], TEST_TIMEOUT).await;
    assert!(matches!(stopped, Err(MemberCallError::NotRunning)));
}
