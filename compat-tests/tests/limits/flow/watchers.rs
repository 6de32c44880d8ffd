//! A backlog of events blocks nobody, and only the ceiling disconnects its holder.

use std::io::{self, Read as _};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use compat_tests::ensemble::wait_for;
use compat_tests::lab::LONG_SESSION_MS;
use compat_tests::server::{Server, budget_binary, require_oxkeeper};
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{EPHEMERAL, PERSISTENT, WAIT_TIMEOUT, request};

use super::event_feed::{EventFeed, WatchMode, add_watch};
use super::fixture::{
    MEGABYTE, OUTPUT_LIMIT, Standalone, assert_nobody_was_evicted, call, connect, expect_proposals,
    resume, wait_for_empty_accounts,
};
use super::pipeline::Pipeline;

pub(super) fn lagging_watcher_can_delete_its_lock() -> Result<(), SkipReason> {
    let fixture = Standalone::start()?;
    let mut observer = fixture.connect();
    let mut feed = EventFeed::create(fixture.server.address());
    let mut watcher = feed.watch();
    let lock = watcher.client.create("/lock", b"", EPHEMERAL);
    // This is twice what the socket buffers can hold.
    feed.publish(20);
    let unlock = Pipeline::start(&mut watcher.client, &[request::delete(&lock)], 1);
    wait_for("the lagging watcher's delete", || {
        observer.get(&lock).is_none().then_some(())
    });
    feed.catch_up(&mut watcher);
    unlock.finish(&mut watcher.client);
    Ok(())
}

/// The watcher's write queues behind more large writes than the server takes in during two syncs.
pub(super) fn waiting_writer_receives_events() -> Result<(), SkipReason> {
    let fixture = Standalone::start()?;
    let (server, sync) = (&fixture.server, &fixture.sync);
    let mut watcher = fixture.connect();
    let mut trigger = fixture.connect();
    let mut writers = Vec::from_iter((0..10).map(|_| fixture.connect()));
    watcher.create("/watched", b"", PERSISTENT);
    watcher.create("/large", b"", PERSISTENT);
    call(&mut watcher, &add_watch("/watched", WatchMode::Persistent));

    sync.hold();
    let change = Pipeline::start(&mut trigger, &[request::set_data("/watched", b"")], 1);
    sync.wait_for_sync();
    let large = [request::set_data("/large", &vec![0; MEGABYTE])];
    let writes = expect_proposals(server, 2, || {
        let start = |writer| Pipeline::start(writer, &large, 1);
        Vec::from_iter(writers.iter_mut().map(start))
    });
    let own_write = Pipeline::start(&mut watcher, &large, 1);
    // This commits only the watched change.
    sync.hold();
    change.finish(&mut trigger);
    assert_eq!(watcher.receive_event().path, "/watched");

    sync.release();
    own_write.finish(&mut watcher);
    for (write, writer) in writes.into_iter().zip(&mut writers) {
        write.finish(writer);
    }
    wait_for_empty_accounts(server);
    Ok(())
}

/// Needs a gigabyte of available memory, so that the backlog stays below the ceiling.
pub(super) fn watcher_170_mb_behind_receives_every_event() -> Result<(), SkipReason> {
    require_oxkeeper()?;
    let fixture = Standalone::start_with(|setup| setup.with_config("forceSync", "no"))?;
    let mut feed = EventFeed::create(fixture.server.address());
    let mut watcher = feed.watch();
    feed.publish(170);
    feed.catch_up(&mut watcher);
    assert_nobody_was_evicted(&fixture.server);
    wait_for_empty_accounts(&fixture.server);
    Ok(())
}

pub(super) fn only_the_laggard_is_disconnected_at_the_ceiling() -> Result<(), SkipReason> {
    let fixture = Standalone::start_with_low_ceilings()?;
    check_slow_watcher(&fixture.server, 16);
    wait_for_empty_accounts(&fixture.server);
    Ok(())
}

/// Publishes events until a watcher that reads 250 kB/s is disconnected. Meanwhile,
/// another watcher must receive all of them, and another client's large writes must succeed.
pub(super) fn check_slow_watcher(server: &Server, ceiling_mib: usize) {
    const TIME_PER_EVENT: Duration = Duration::from_millis(20);
    let mut feed = EventFeed::create(server.address());
    let mut healthy = feed.watch();
    let mut slow = feed.watch();
    let lock = slow.client.create("/slow-watcher", b"", EPHEMERAL);
    let mut bystander = connect(server.address(), LONG_SESSION_MS);
    let value = vec![0; 200_000];
    let path = bystander.create("/bystander", &value, PERSISTENT);

    let (pacing, paced) = mpsc::channel::<()>();
    let slow_reader = thread::spawn(move || {
        let mut frames = Vec::new();
        while let Some(frame) = slow.receive_frame() {
            frames.push(frame);
            // This returns at once when `pacing` has been dropped.
            let _ = paced.recv_timeout(TIME_PER_EVENT);
        }
        (slow, frames)
    });
    // The socket buffers and the allowance above the ceiling need less than this.
    let max_batches = 2 * ceiling_mib + 20;
    let mut batches = 0;
    while !server.read_log().contains(OUTPUT_LIMIT) {
        assert!(batches < max_batches, "the watcher is still connected");
        batches += 1;
        feed.publish(1);
        feed.catch_up(&mut healthy);
        call(&mut bystander, &request::set_data(&path, &value));
    }
    print_line(format!(
        "   the slow watcher was disconnected after {batches} MB of events"
    ));
    drop(pacing);
    let (mut slow, frames) = slow_reader.join().expect("the connection is closed");
    for frame in frames {
        feed.check_next(&mut slow, &frame);
    }
    assert!(resume(server.address(), &slow.client).get(&lock).is_some());
    feed.publish(1);
    feed.catch_up(&mut healthy);
}

/// A session with 50,000 ephemerals closes, and 100 clients watch all of them. Another one watches
/// their parent, so that consecutive events have different recipients.
pub(super) fn event_burst_returns_its_memory() -> Result<(), SkipReason> {
    const EPHEMERALS: usize = 50_000;
    const EPHEMERALS_PER_MULTI: usize = 1000;
    /// The size of an event's frame without its path.
    const EVENT_OVERHEAD_BYTES: usize = 32;
    /// The sizing guideline for this tree and these clients.
    const MAX_PEAK_MIB: u64 = 285;
    const MAX_RESIDUAL_BYTES: u64 = 64 << 20;
    require_oxkeeper()?;
    let binary = budget_binary()?;
    let fixture =
        Standalone::start_with(|setup| setup.with_binary(&binary).with_config("forceSync", "no"))?;
    let mut owner = fixture.connect();
    let parent = owner.create("/members", b"", PERSISTENT);
    let paths = Vec::from_iter((0..EPHEMERALS).map(|n| format!("{parent}/{n:070}")));
    for chunk in paths.chunks(EPHEMERALS_PER_MULTI) {
        let creates = chunk.iter().map(|path| request::create(path, EPHEMERAL));
        call(&mut owner, &request::multi(creates));
    }
    let mut watches = vec![(WatchMode::Recursive, &paths[0]); 100];
    watches.push((WatchMode::Persistent, &parent));
    let mut watchers = Vec::from_iter(watches.into_iter().map(|(mode, event_path)| {
        let mut watcher = fixture.connect();
        call(&mut watcher, &add_watch(&parent, mode));
        let expected = EPHEMERALS * (EVENT_OVERHEAD_BYTES + event_path.len());
        (watcher, expected as u64)
    }));

    thread::scope(|scope| {
        for (watcher, expected) in &mut watchers {
            let expected = *expected;
            scope.spawn(move || {
                let stream = watcher.connection().stream();
                let set = stream.set_read_timeout(Some(WAIT_TIMEOUT));
                set.expect("set the socket timeout");
                let received = io::copy(&mut stream.take(expected), &mut io::sink());
                assert_eq!(received.expect("receive the events"), expected);
            });
        }
        owner.close();
    });
    let peak_mib = fixture.server.peak_rss_bytes() >> 20;
    print_line(format!("   peak memory: {peak_mib} MiB"));
    assert!(peak_mib < MAX_PEAK_MIB, "the burst took {peak_mib} MiB");
    drop(watchers);
    wait_for("the memory to be returned", || {
        (fixture.server.anonymous_rss_bytes() < MAX_RESIDUAL_BYTES).then_some(())
    });
    wait_for_empty_accounts(&fixture.server);
    Ok(())
}
