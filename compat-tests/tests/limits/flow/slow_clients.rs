//! Clients that upload slowly, read slowly, or do not read while they send.

use std::io::{ErrorKind, Read as _, Write as _};
use std::thread;
use std::time::{Duration, Instant};

use compat_tests::ensemble::wait_for;
use compat_tests::faults::mock_cgroup::MockCgroup;
use compat_tests::mntr::fetch_metric;
use compat_tests::server::require_oxkeeper;
use compat_tests::suite::{SkipReason, check_latency};
use compat_tests::wire::{Client, EPHEMERAL, PERSISTENT, Request, encode_request, request};
use rustix::net::sockopt::set_socket_recv_buffer_size;

use super::fixture::{
    CLICKHOUSE_EXTENSIONS, MEGABYTE, Standalone, assert_nobody_was_evicted, call, connect,
    is_oxkeeper, wait_for_empty_accounts,
};
use super::pipeline::{Pipeline, get_data, multi_read};

const PATH: &str = "/value";
const SHORT_SESSION_MS: i32 = 4000;
const SHORT_SESSION: Duration = Duration::from_millis(SHORT_SESSION_MS as u64);

/// Like kazoo, the client reads nothing until its request has left. The responses and the requests
/// each exceed the socket buffers. Needs 2 GiB of available memory.
pub(super) fn client_may_send_without_reading() -> Result<(), SkipReason> {
    const COUNT: usize = 100;
    let fixture = Standalone::start()?;
    let mut client = fixture.connect();
    let value = vec![0; MEGABYTE];
    client.create(PATH, &value, PERSISTENT);
    let requests = [get_data(PATH), request::set_data(PATH, &value)];
    for (opcode, body) in &requests {
        let frame = encode_request(1, *opcode, body);
        for _ in 0..COUNT {
            let sent = client.connection().try_send(&frame);
            sent.expect("the server keeps receiving");
        }
    }
    for _ in 0..requests.len() * COUNT {
        assert_eq!(client.receive_reply().expect("receive a reply").error, 0);
    }
    wait_for_empty_accounts(&fixture.server);
    Ok(())
}

/// The unread responses exceed the lowest limit of the account for large reads.
pub(super) fn unread_multi_reads_do_not_block_another_one() -> Result<(), SkipReason> {
    require_oxkeeper()?;
    let cgroup = MockCgroup::new(4096)?;
    // ClickHouse's extensions would raise that limit.
    let fixture = Standalone::start_with(|setup| {
        (cgroup.confine(setup)).with_property(CLICKHOUSE_EXTENSIONS, "false")
    })?;
    let mut client = fixture.connect();
    client.create(PATH, &vec![0; MEGABYTE], PERSISTENT);
    let _readers = [(); 3].map(|()| {
        let mut reader = fixture.connect();
        let (opcode, body) = multi_read(&[PATH; 50]);
        reader.send(opcode, &body);
        let started = reader.connection().stream().read_exact(&mut [0; 4]);
        started.expect("receive the start of the response");
        reader
    });
    assert!(call(&mut client, &multi_read(&[PATH; 10])).body.len() > 10 * MEGABYTE);
    assert_nobody_was_evicted(&fixture.server);
    wait_for("the responses to be counted", || {
        let used = fetch_metric(&fixture.server, "ext_client_large_read_bytes");
        (used > (150 * MEGABYTE) as f64).then_some(())
    });
    Ok(())
}

/// Clients that each send the start of one request at once, and then trickle the rest.
struct SlowUploads {
    /// Each client, and the number of bytes that it has sent.
    clients: Vec<(Client, usize)>,
    frame: Vec<u8>,
    initial_bytes: usize,
    started: Instant,
}

impl SlowUploads {
    /// Above the rate at which the server considers an upload stalled.
    const BYTES_PER_MILLISECOND: usize = 8;

    fn start(clients: Vec<Client>, request: &Request, initial_bytes: usize) -> Self {
        let mut uploads = Self {
            clients: clients.into_iter().map(|client| (client, 0)).collect(),
            frame: encode_request(1, request.0, &request.1),
            initial_bytes,
            started: Instant::now(),
        };
        for (client, _) in &mut uploads.clients {
            set_nonblocking(client, true);
        }
        uploads.advance();
        uploads
    }

    /// Sends the bytes that are due and fit in the sockets. The last byte is never due.
    fn advance(&mut self) {
        let elapsed_ms = usize::try_from(self.started.elapsed().as_millis());
        let trickled = elapsed_ms.expect("the value is in range") * Self::BYTES_PER_MILLISECOND;
        let due = (self.initial_bytes + trickled).min(self.frame.len() - 1);
        for (client, sent) in &mut self.clients {
            match client.connection().stream().write(&self.frame[*sent..due]) {
                Ok(count) => *sent += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => panic!("an uploader was disconnected: {error}"),
            }
        }
    }

    /// Completes all uploads at once, and asserts that they succeed.
    fn finish(self) {
        let frame = &self.frame;
        thread::scope(|scope| {
            for (mut client, sent) in self.clients {
                scope.spawn(move || {
                    set_nonblocking(&mut client, false);
                    client.connection().send(&frame[sent..]);
                    assert_eq!(client.receive_reply().expect("receive a reply").error, 0);
                });
            }
        });
    }
}

fn set_nonblocking(client: &mut Client, nonblocking: bool) {
    let stream = client.connection().stream();
    let set = stream.set_nonblocking(nonblocking);
    set.expect("configure the socket");
}

pub(super) fn slow_uploads_do_not_block_another_write() -> Result<(), SkipReason> {
    write_beside_slow_uploads(&Standalone::start()?, 40, 100_000, 200_000);
    Ok(())
}

pub(super) fn slow_uploads_do_not_block_a_large_write_in_512_mib() -> Result<(), SkipReason> {
    require_oxkeeper()?;
    let cgroup = MockCgroup::new(512)?;
    let fixture =
        Standalone::start_with(|setup| cgroup.confine(setup).with_config("maxClientCnxns", "0"))?;
    wait_for("the limits to follow the available memory", || {
        let limit = fetch_metric(&fixture.server, "ext_client_output_limit_bytes");
        (limit == f64::from(128 << 20)).then_some(())
    });
    write_beside_slow_uploads(&fixture, 55, 700_000, MEGABYTE);
    Ok(())
}

/// The uploads cannot finish before the write of `bytes` has.
fn write_beside_slow_uploads(
    fixture: &Standalone,
    count: usize,
    initial_bytes: usize,
    bytes: usize,
) {
    let mut writer = fixture.connect();
    writer.create(PATH, b"", PERSISTENT);
    let uploaders = Vec::from_iter((0..count).map(|_| fixture.connect()));
    let upload = request::set_data(PATH, &vec![0; MEGABYTE]);
    let mut uploads = SlowUploads::start(uploaders, &upload, initial_bytes);
    wait_for("the server to read the uploads", || {
        uploads.advance();
        let used = || fetch_metric(&fixture.server, "ext_client_input_bytes");
        (!is_oxkeeper() || used() >= (count * initial_bytes) as f64).then_some(())
    });
    writer.create("/other", b"", PERSISTENT);

    let (opcode, body) = request::set_data("/other", &vec![0; bytes]);
    writer.send(opcode, &body);
    let reply = wait_for("the write among the uploads", || {
        uploads.advance();
        let reply = writer.receive_reply_with_timeout(Duration::from_millis(10));
        reply.ok()
    });
    assert_eq!(reply.error, 0);
    uploads.finish();
    assert_nobody_was_evicted(&fixture.server);
    wait_for_empty_accounts(&fixture.server);
}

/// Waiting must not renew a session, or a dead client would keep its locks.
pub(super) fn dead_client_expires_while_waiting_for_memory() -> Result<(), SkipReason> {
    let fixture = Standalone::start_with_low_ceilings()?;
    let server = &fixture.server;
    let mut observer = fixture.connect();
    observer.create(PATH, b"", PERSISTENT);
    let uploaders = Vec::from_iter((0..40).map(|_| fixture.connect()));
    let upload = request::set_data(PATH, &vec![0; MEGABYTE]);
    let mut uploads = SlowUploads::start(uploaders, &upload, 700_000);
    wait_for("the uploads to take the input account", || {
        uploads.advance();
        let used = fetch_metric(server, "ext_client_input_bytes");
        (used > fetch_metric(server, "ext_client_input_limit_bytes") / 2.0).then_some(())
    });

    let mut dead = connect(server.address(), SHORT_SESSION_MS);
    let lock = dead.create("/lock", b"", EPHEMERAL);
    let _dead = SlowUploads::start(vec![dead], &upload, MEGABYTE);
    let died = Instant::now();
    wait_for("the dead client's session to expire", || {
        uploads.advance();
        observer.get(&lock).is_none().then_some(())
    });
    check_latency("the expiry", died.elapsed(), SHORT_SESSION * 3 / 2);
    server.wait_for_log("a request has waited for memory");
    uploads.finish();
    wait_for_empty_accounts(server);
    Ok(())
}

/// Neither client pings. On loopback, the server's send buffer is so large that the steady reader
/// does not make it writable within a session timeout.
pub(super) fn steady_reader_keeps_its_session_and_frozen_one_expires() -> Result<(), SkipReason> {
    const VALUE_BYTES: usize = 50_000;
    const TIME_PER_VALUE: Duration = Duration::from_millis(300);
    if !is_oxkeeper() {
        return Err(SkipReason("only requests renew a session on Apache".into()));
    }
    let fixture = Standalone::start()?;
    let mut observer = fixture.connect();
    observer.create(PATH, &vec![0; VALUE_BYTES], PERSISTENT);
    observer.create("/counter", b"", PERSISTENT);
    let pair = [
        request::multi([request::set_data("/counter", b"")]),
        get_data(PATH),
    ];
    let start_download = |lock| {
        let mut client = connect(fixture.server.address(), SHORT_SESSION_MS);
        // A larger buffer would hide the reads from the server for longer.
        set_socket_recv_buffer_size(client.connection().stream(), 64 << 10)
            .expect("configure the socket");
        client.create(lock, b"", EPHEMERAL);
        let pipeline = Pipeline::start(&mut client, &pair, 300);
        (client, pipeline)
    };
    let _frozen = start_download("/frozen");
    let (mut steady, mut pipeline) = start_download("/steady");

    let started = Instant::now();
    while started.elapsed() < SHORT_SESSION * 3 {
        let remaining = steady.in_flight() - pair.len();
        pipeline.drain_to(&mut steady, remaining);
        assert!(observer.get("/steady").is_some(), "the reader has expired");
        thread::sleep(TIME_PER_VALUE);
    }
    pipeline.finish(&mut steady);
    wait_for("the frozen client's session to expire", || {
        observer.get("/frozen").is_none().then_some(())
    });
    Ok(())
}
