//! Runs the steps of the matrix with zookeeper-client. The arguments are the connect string and the
//! steps.
//!
//! For each step it prints "ok NAME" or "FAILED NAME: why". If the servers must be changed during a
//! step, it prints "please WHAT" and waits for a line.

use std::future::Future;
use std::pin::pin;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use tokio::time::{sleep, timeout};
use zookeeper_client::{
    Acls, Client, CreateMode, CreateOptions, Error, EventType, OneshotWatcher, SessionState,
    WatchedEvent,
};

const TIMEOUT: Duration = Duration::from_secs(30);
const OPEN: CreateOptions<'static> = CreateMode::Persistent.with_acls(Acls::anyone_all());
const EPHEMERAL: CreateOptions<'static> = CreateMode::Ephemeral.with_acls(Acls::anyone_all());

type Step = Result<(), Box<dyn std::error::Error + Send + Sync>>;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let mut failed = 0;
    for name in &arguments[1..] {
        let hosts = arguments[0].clone();
        let step = name.clone();
        // Each step has its own task, so that a panic ends only the step.
        let exited = runtime.block_on(runtime.spawn(async move { run(&step, &hosts).await }));
        let why = match exited {
            Ok(Ok(())) => {
                println!("ok {name}");
                continue;
            }
            Ok(Err(error)) => error.to_string(),
            Err(panic) => panic.to_string(),
        };
        println!("FAILED {name}: {}", why.replace('\n', " "));
        failed += 1;
    }
    ExitCode::from(u8::from(failed > 0))
}

async fn run(step: &str, hosts: &str) -> Step {
    match step {
        "connect" => connect(hosts).await,
        "crud" => crud(hosts).await,
        "exists_children" => exists_children(hosts).await,
        "data_watch" => data_watch(hosts).await,
        "child_watch" => child_watch(hosts).await,
        "exists_watch" => exists_watch(hosts).await,
        "multi" => multi(hosts).await,
        "acl" => acl(hosts).await,
        "idle_events" => idle_events(hosts).await,
        "restart" | "leader_change" => survive(hosts, step).await,
        _ => Err("no such step".into()),
    }
}

async fn open(hosts: &str) -> Result<Client, Error> {
    let connector = Client::connector().with_session_timeout(TIMEOUT);
    connector.connect(hosts).await
}

async fn expect(watcher: OneshotWatcher, kind: EventType, path: &str) -> Step {
    let event = timeout(Duration::from_secs(15), watcher.changed()).await?;
    assert_eq!((event.event_type, event.path.as_str()), (kind, path));
    Ok(())
}

/// Tests that a second client can resume the session of the first. The first client must be
/// dropped, because otherwise both would keep reconnecting and taking the session from each other.
async fn connect(hosts: &str) -> Step {
    let connector = || Client::connector().with_session_timeout(TIMEOUT);
    let client = connector().with_detached().connect(hosts).await?;
    assert_eq!(client.state(), SessionState::SyncConnected);
    assert_eq!(client.session_timeout(), TIMEOUT);
    client.create("/connect", b"", &EPHEMERAL).await?;
    let session = client.into_session();
    let id = session.id();
    let again = connector().with_session(session).connect(hosts).await?;
    assert_eq!(again.session_id(), id);
    let stat = again.check_stat("/connect").await?;
    let owner = stat.ok_or("the ephemeral znode has gone")?.ephemeral_owner;
    assert_eq!(id.to_string(), format!("{owner:#x}"));
    Ok(())
}

async fn crud(hosts: &str) -> Step {
    let client = open(hosts).await?;
    client.create("/crud", b"one", &OPEN).await?;
    assert_eq!(
        client.create("/crud", b"", &OPEN).await.err(),
        Some(Error::NodeExists)
    );
    let (data, stat) = client.get_data("/crud").await?;
    assert_eq!((data.as_slice(), stat.version), (&b"one"[..], 0));
    assert_eq!(client.set_data("/crud", b"two", Some(0)).await?.version, 1);
    assert_eq!(
        client.set_data("/crud", b"", Some(0)).await,
        Err(Error::BadVersion)
    );
    let sequential = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
    for count in 0..2 {
        let (_, sequence) = client.create("/crud/s-", b"", &sequential).await?;
        assert_eq!(sequence.into_i64(), count);
    }
    assert_eq!(client.delete("/crud", None).await, Err(Error::NotEmpty));
    client.delete("/crud/s-0000000000", None).await?;
    client.delete("/crud/s-0000000001", None).await?;
    client.delete("/crud", None).await?;
    assert_eq!(client.get_data("/crud").await.err(), Some(Error::NoNode));
    Ok(())
}

async fn exists_children(hosts: &str) -> Step {
    let client = open(hosts).await?;
    assert_eq!(client.check_stat("/none").await?, None);
    client.create("/children", b"", &OPEN).await?;
    for name in ["a", "b", "ü"] {
        let path = format!("/children/{name}");
        client.create(&path, b"x", &OPEN).await?;
    }
    let (mut names, stat) = client.get_children("/children").await?;
    names.sort();
    assert_eq!(
        (names, stat.num_children),
        (vec!["a".into(), "b".into(), "ü".into()], 3)
    );
    let stat = client.check_stat("/children/ü").await?;
    assert_eq!(stat.map(|stat| stat.data_length), Some(1));
    Ok(())
}

async fn data_watch(hosts: &str) -> Step {
    let (client, other) = (open(hosts).await?, open(hosts).await?);
    client.create("/data", b"", &OPEN).await?;
    let (_, _, watcher) = client.get_and_watch_data("/data").await?;
    other.set_data("/data", b"x", None).await?;
    expect(watcher, EventType::NodeDataChanged, "/data").await?;
    let (_, _, watcher) = client.get_and_watch_data("/data").await?;
    other.delete("/data", None).await?;
    expect(watcher, EventType::NodeDeleted, "/data").await
}

async fn child_watch(hosts: &str) -> Step {
    let (client, other) = (open(hosts).await?, open(hosts).await?);
    client.create("/child", b"", &OPEN).await?;
    let (_, watcher) = client.list_and_watch_children("/child").await?;
    other.create("/child/c", b"", &OPEN).await?;
    expect(watcher, EventType::NodeChildrenChanged, "/child").await
}

async fn exists_watch(hosts: &str) -> Step {
    let (client, other) = (open(hosts).await?, open(hosts).await?);
    let (stat, watcher) = client.check_and_watch_stat("/later").await?;
    assert_eq!(stat, None);
    other.create("/later", b"", &OPEN).await?;
    expect(watcher, EventType::NodeCreated, "/later").await
}

async fn multi(hosts: &str) -> Step {
    let client = open(hosts).await?;
    client.create("/gone", b"", &OPEN).await?;
    let mut writer = client.new_multi_writer();
    writer.add_create("/multi", b"m", &OPEN)?;
    writer.add_set_data("/multi", b"n", Some(0))?;
    writer.add_check_version("/multi", 1)?;
    writer.add_delete("/gone", Some(0))?;
    assert_eq!(writer.commit().await?.len(), 4);
    assert_eq!(client.check_stat("/gone").await?, None);
    let mut writer = client.new_multi_writer();
    writer.add_create("/undone", b"", &OPEN)?;
    writer.add_check_version("/multi", 7)?;
    let error: Error = writer.commit().await.expect_err("it must fail").into();
    assert_eq!(error, Error::BadVersion);
    assert_eq!(client.check_stat("/undone").await?, None);
    Ok(())
}

async fn acl(hosts: &str) -> Step {
    let (client, other) = (open(hosts).await?, open(hosts).await?);
    client.auth("digest", b"user:secret").await?;
    let mine = CreateMode::Persistent.with_acls(Acls::creator_all());
    client.create("/acl", b"mine", &mine).await?;
    let (acls, _) = client.get_acl("/acl").await?;
    assert_eq!(acls[0].scheme(), "digest");
    assert_eq!(other.get_data("/acl").await.err(), Some(Error::NoAuth));
    other.auth("digest", b"user:wrong").await?;
    assert_eq!(other.get_data("/acl").await.err(), Some(Error::NoAuth));
    other.auth("digest", b"user:secret").await?;
    assert_eq!(other.get_data("/acl").await?.0, b"mine");
    let readable = Acls::anyone_read();
    assert_eq!(
        client.set_acl("/acl", &readable, Some(0)).await?.aversion,
        1
    );
    assert_eq!(client.set_data("/acl", b"", None).await, Err(Error::NoAuth));
    Ok(())
}

async fn idle_events(hosts: &str) -> Step {
    let client = open(hosts).await?;
    let mut watchers = Vec::new();
    for path in ["/idle-1", "/idle-2", "/idle-3"] {
        watchers.push((path, client.check_and_watch_stat(path).await?.1));
    }
    request("idle_events").await?;
    for (path, watcher) in watchers {
        expect(watcher, EventType::NodeCreated, path).await?;
    }
    Ok(())
}

/// Asks the test harness to cause `event`, and waits for its response.
async fn request(event: &str) -> Step {
    println!("please {event}");
    let response = tokio::task::spawn_blocking(|| std::io::stdin().lines().next());
    let response = response
        .await?
        .ok_or("no response from the test harness")??;
    assert_eq!(response, "done");
    Ok(())
}

/// Retries a request on connection loss.
async fn connected<T, F: Future<Output = Result<T, Error>>>(
    mut call: impl FnMut() -> F,
) -> Result<T, Error> {
    let deadline = Instant::now() + 2 * TIMEOUT;
    loop {
        match call().await {
            Err(Error::ConnectionLoss) if Instant::now() < deadline => {
                sleep(Duration::from_millis(20)).await;
            }
            response => return response,
        }
    }
}

/// Creates a watched znode at `path` and waits for its event, which guarantees that all earlier
/// watch events have been delivered.
async fn end(client: &Client, path: &str) -> Step {
    let (stat, watcher) = client.check_and_watch_stat(path).await?;
    assert_eq!(stat, None);
    client.create(path, b"", &OPEN).await?;
    expect(watcher, EventType::NodeCreated, path).await
}

/// Returns the type and path of the watch event if it has already arrived, without waiting.
async fn reported(event: impl Future<Output = WatchedEvent>) -> Option<(EventType, String)> {
    let event = timeout(Duration::ZERO, event).await.ok()?;
    Some((event.event_type, event.path))
}

/// Checks that the session, its ephemeral znode and its watches survive the server-side disruption
/// named by `event`, which the test harness performs. In this client library, each watcher reports
/// only one event.
async fn survive(hosts: &str, event: &str) -> Step {
    let client = open(hosts).await?;
    let session = client.session_id();
    let path = format!("/{event}");
    client.create(&path, b"here", &EPHEMERAL).await?;
    let (kept, later) = (format!("{path}-kept"), format!("{path}-later"));
    client.create(&kept, b"", &OPEN).await?;
    let (_, _, changed) = client.get_and_watch_data(&kept).await?;
    let (_, child) = client.list_and_watch_children(&kept).await?;
    let (stat, created) = client.check_and_watch_stat(&later).await?;
    assert_eq!(stat, None);
    request(event).await?;
    let stat = connected(|| client.check_stat(&path)).await?;
    let owner = stat.ok_or("the ephemeral znode has gone")?.ephemeral_owner;
    assert_eq!(session.to_string(), format!("{owner:#x}"));
    assert_eq!(client.session_id(), session);
    let stat = connected(|| client.set_data(&path, b"there", Some(0))).await?;
    assert_eq!(stat.version, 1);
    end(&client, &format!("{path}-before")).await?;
    let (mut changed, mut child) = (pin!(changed.changed()), pin!(child.changed()));
    let mut created = pin!(created.changed());
    assert_eq!(reported(&mut changed).await, None);
    assert_eq!(reported(&mut child).await, None);
    assert_eq!(reported(&mut created).await, None);
    let other = open(hosts).await?;
    other.set_data(&kept, b"changed", Some(0)).await?;
    other.create(&format!("{kept}/child"), b"", &OPEN).await?;
    other.create(&later, b"", &OPEN).await?;
    for (event, kind, path) in [
        (changed, EventType::NodeDataChanged, &kept),
        (child, EventType::NodeChildrenChanged, &kept),
        (created, EventType::NodeCreated, &later),
    ] {
        let event = timeout(Duration::from_secs(15), event).await?;
        assert_eq!((event.event_type, &event.path), (kind, path));
    }
    // This closes the session, but does not report when.
    drop(client);
    let deadline = Instant::now() + TIMEOUT / 2;
    loop {
        other.sync("/").await?;
        if other.check_stat(&path).await?.is_none() {
            return Ok(());
        }
        assert!(Instant::now() < deadline, "the session was not closed");
        sleep(Duration::from_millis(20)).await;
    }
}
