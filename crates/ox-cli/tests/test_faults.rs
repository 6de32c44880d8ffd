//! Tests the faults of `oxkeeper test-server`, with clients that do not reconnect by themselves.

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use ox_client::{Client, ConnectOptions, Creation, Error, Session};
use ox_launch::{POLL_INTERVAL, WAIT_TIMEOUT};
use ox_proto::CreateMode;
use tempfile::TempDir;
use tokio::time::timeout;

mod at_request;
mod search;

struct Supervisor {
    process: Child,
    responses: Lines<BufReader<ChildStdout>>,
    addresses: Vec<String>,
    _dir: TempDir,
}

impl Supervisor {
    fn start(arguments: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut process = Command::new(env!("CARGO_BIN_EXE_oxkeeper"))
            .arg("test-server")
            .args(arguments)
            .env("TMPDIR", dir.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut responses = BufReader::new(process.stdout.take().unwrap()).lines();
        let line = responses.next().unwrap().unwrap();
        let addresses = line.strip_prefix("ok ").expect(&line).split(',');
        Self {
            process,
            responses,
            addresses: addresses.map(str::to_owned).collect(),
            _dir: dir,
        }
    }

    fn ask(&mut self, command: &str) -> String {
        writeln!(self.process.stdin.as_mut().unwrap(), "{command}").unwrap();
        self.responses.next().unwrap().unwrap()
    }

    #[track_caller]
    fn run(&mut self, command: &str, target: impl std::fmt::Display) {
        assert_eq!(self.ask(&format!("{command} {target}")), "ok");
    }

    #[track_caller]
    fn assert_fails(&mut self, command: &str, expected: &str) {
        let response = self.ask(command);
        let is_expected = response.starts_with("error ") && response.contains(expected);
        assert!(is_expected, "{command}: {response}");
    }

    /// Returns the leader and the two followers.
    fn roles(&mut self) -> [usize; 3] {
        let leader: usize = self.ask("leader")["ok ".len()..].parse().unwrap();
        [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
    }

    async fn connect_with(&self, id: usize, session: Option<Session>) -> Result<Client, Error> {
        let Ok(servers) = self.addresses[id - 1].parse();
        let options = ConnectOptions {
            session,
            ..ConnectOptions::default()
        };
        Ok(Client::connect(&servers, &options).await?.0)
    }

    async fn connect(&self, id: usize) -> Client {
        self.connect_with(id, None).await.unwrap()
    }

    async fn reconnect(&self, id: usize, client: &Client) -> Result<Client, Error> {
        // A member that lags behind the client's last zxid would refuse it too.
        let session = Session {
            last_zxid: ox_proto::Zxid(0),
            ..client.session()
        };
        self.connect_with(id, Some(session)).await
    }

    async fn assert_refused(&self, id: usize, client: &Client) {
        let error = self.reconnect(id, client).await.err();
        assert!(
            matches!(error, Some(Error::Connect(_) | Error::ConnectionLoss)),
            "{error:?}"
        );
    }

    async fn assert_expired(&self, id: usize, client: &Client) {
        let error = self.reconnect(id, client).await.err();
        assert!(matches!(error, Some(Error::SessionExpired)), "{error:?}");
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        // Waiting closes standard input, which stops the servers.
        let _ = self.process.wait();
    }
}

async fn take_lock(client: &Client) {
    let lock = Creation::new("/lock", "").with_mode(CreateMode::Ephemeral);
    client.create(lock).await.unwrap();
}

async fn sees_lock(client: &Client) -> bool {
    client.exists("/lock", false).await.unwrap().is_some()
}

async fn is_connected(client: &Client) -> bool {
    client.exists("/", false).await.is_ok()
}

#[tokio::test]
async fn expiry_deletes_ephemerals_on_every_member() {
    let mut servers = Supervisor::start(&["--servers=3"]);
    let mut readers = Vec::new();
    for id in 1..=3 {
        readers.push(servers.connect(id).await);
    }
    for id in 1..=3 {
        let owner = servers.connect(id).await;
        take_lock(&owner).await;
        servers.run("expire", owner.session().id);
        for reader in &readers {
            assert!(!sees_lock(reader).await);
        }
        assert!(!is_connected(&owner).await);
        servers.assert_expired(id, &owner).await;
    }
}

#[tokio::test]
async fn local_sessions_can_be_cut_off_and_expired() {
    let mut servers = Supervisor::start(&[
        "--servers=3",
        "localSessionsEnabled=true",
        "leaderServes=no",
    ]);
    let [_, followers @ ..] = servers.roles();
    for id in followers {
        let client = servers.connect(id).await;
        servers.run("cut-off", client.session().id);
        servers.run("expire", client.session().id);
        servers.assert_refused(id, &client).await;
        servers.run("restore", client.session().id);
        servers.assert_expired(id, &client).await;
    }
    servers.assert_fails("expire 7", "session 0x7 does not exist");
}

#[tokio::test]
async fn faults_need_no_credentials() {
    let mut server = Supervisor::start(&[
        "sessionRequireClientSASLAuth=true",
        "authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
    ]);
    let client = server.connect(1).await;
    server.run("disconnect", client.session().id);
    let client = server.reconnect(1, &client).await.unwrap();
    server.run("expire", client.session().id);
    server.assert_expired(1, &client).await;
    assert!(!is_connected(&server.connect(1).await).await);
}

#[tokio::test]
async fn disconnect_keeps_the_session_and_other_connections() {
    let mut servers = Supervisor::start(&["--servers=3"]);
    let (owner, neighbour) = (servers.connect(2).await, servers.connect(2).await);
    let remote = servers.connect(3).await;
    take_lock(&owner).await;
    servers.run("disconnect", owner.session().id);
    assert!(!is_connected(&owner).await && is_connected(&neighbour).await);
    servers.run("disconnect", owner.session().id.0);
    let owner = servers.reconnect(2, &owner).await.unwrap();
    assert!(sees_lock(&owner).await);
    servers.run("disconnect-all", 2);
    assert!(!is_connected(&owner).await && !is_connected(&neighbour).await);
    assert!(is_connected(&remote).await);
}

#[tokio::test]
async fn cut_off_applies_to_running_paused_and_restarted_members() {
    let mut servers = Supervisor::start(&["--servers=3"]);
    let [leader, paused, restarted] = servers.roles();
    let owner = servers.connect(paused).await;
    take_lock(&owner).await;
    servers.run("pause", paused);
    servers.run("cut-off", owner.session().id);
    servers.run("resume", paused);
    assert!(!is_connected(&owner).await);
    servers.run("restart", restarted);
    for id in 1..=3 {
        servers.assert_refused(id, &owner).await;
        assert!(sees_lock(&servers.connect(id).await).await);
    }
    servers.run("restore", owner.session().id);
    assert!(sees_lock(&servers.reconnect(leader, &owner).await.unwrap()).await);
}

#[tokio::test]
async fn paused_server_responds_only_after_it_resumes() {
    let mut server = Supervisor::start(&[]);
    let client = server.connect(1).await;
    server.run("pause", 1);
    server.run("pause", 1);
    let mut read = std::pin::pin!(is_connected(&client));
    assert!(
        timeout(Duration::from_millis(200), &mut read)
            .await
            .is_err()
    );
    server.run("resume", 1);
    server.run("resume", 1);
    assert!(timeout(WAIT_TIMEOUT, read).await.unwrap());
}

#[tokio::test]
async fn paused_leader_is_replaced_and_rejoins() {
    let mut servers = Supervisor::start(&["--servers=3", "syncLimit=20"]);
    let [old, ..] = servers.roles();
    servers.run("pause", old);
    let [new, ..] = servers.roles();
    assert_ne!(new, old);
    let owner = servers.connect(new).await;
    take_lock(&owner).await;
    servers.run("resume", old);
    assert!(sees_lock(&servers.connect(old).await).await);
}

#[tokio::test]
async fn leader_change_can_disconnect_clients() {
    let mut servers = Supervisor::start(&["--servers=3", "keepConnectionsOnLeaderChange=false"]);
    let [leader, follower, _] = servers.roles();
    let client = servers.connect(follower).await;
    servers.run("kill", leader);
    assert!(!is_connected(&client).await);
    assert!(is_connected(&servers.reconnect(follower, &client).await.unwrap()).await);
}

#[test]
fn fault_that_cannot_take_effect_is_an_error() {
    let mut server = Supervisor::start(&[]);
    for command in ["expire", "disconnect", "cut-off"] {
        server.assert_fails(&format!("{command} 0x7"), "session 0x7 does not exist");
        server.assert_fails(&format!("{command} -1"), "0xffffffffffffffff does not");
        server.assert_fails(&format!("{command} 0"), "until the client has connected");
        server.assert_fails(&format!("{command} ../x"), "invalid session \"../x\"");
    }
    server.assert_fails("restore 7", "session 0x7 is not cut off");
    server.assert_fails("pause 2", "unknown server");
    server.run("pause", 1);
    server.assert_fails("disconnect-all 1", "server 1 is paused");
    server.assert_fails("disconnect 7", "server 1 is paused");
    server.assert_fails("cut-off 7", "stopped or paused");
    server.assert_fails("expire 7", "no server is serving");
    server.run("stop", 1);
    for command in ["pause 1", "resume 1", "disconnect-all 1"] {
        server.assert_fails(command, "server 1 is stopped");
    }
}

#[tokio::test]
async fn paused_server_does_not_outlive_its_supervisor() {
    for is_killed in [false, true] {
        // The client must not time out before the test does.
        let mut server =
            Supervisor::start(&["minSessionTimeout=600000", "maxSessionTimeout=600000"]);
        let client = server.connect(1).await;
        server.run("pause", 1);
        if is_killed {
            server.process.kill().unwrap();
        }
        server.process.wait().unwrap();
        let exit = async {
            while is_connected(&client).await {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        timeout(WAIT_TIMEOUT, exit).await.expect("the server exits");
    }
}
