//! Tests that slow disks and clock jumps do not expire sessions.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use compat_tests::cache;
use compat_tests::cluster_command::{column, config_path, plan, wait_for_run};
use compat_tests::ensemble::{EnsembleBuilder, wait_for};
use compat_tests::faults::seeded_rng;
use compat_tests::faults::tracer::{AttachedTracer, FaultInjection, SyscallFault, require_strace};
use compat_tests::programs::run_oxkeeper;
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, count_from_env, print_line};
use compat_tests::wire::{Client, JuteWriter, create_request_body, op};
use rand::RngExt;
use serde_json::json;

use crate::faults::load::{EnsembleUnderLoad, Load, three_voter_ensemble_builder};

pub(crate) const LOG_THREAD: &str = "SyncThread:0";

/// Returns a fault injection that delays each transaction log sync by `milliseconds`.
fn sync_delay_injection(milliseconds: u64) -> FaultInjection {
    FaultInjection {
        call: "fsync,fdatasync,msync".to_owned(),
        fault: SyscallFault::Delay(milliseconds * 1000),
        when: None,
        file: None,
    }
}

/// Blocks the syncs of a server's log thread until the result is dropped.
pub(crate) fn stall_disk(server: &Server, thread: &str, home: &Path) -> AttachedTracer {
    let delay = sync_delay_injection(600_000);
    AttachedTracer::attach(server, thread, &delay, home, &home.join("stall"))
}

/// Keeps sessions alive until the sender of `done` is dropped.
fn ping_until_closed(mut clients: [&mut Client; 2], done: &Receiver<()>) {
    while done.recv_timeout(Duration::from_millis(50)) == Err(RecvTimeoutError::Timeout) {
        for client in &mut clients {
            client.call(op::PING, &JuteWriter::new());
        }
    }
}

/// Sessions on a standalone server must survive log syncs that take longer than the session
/// timeout.
pub(crate) fn sessions_outlast_slow_syncs() -> Result<(), SkipReason> {
    require_strace()?;
    let rounds = count_from_env("OX_SLOW_SYNCS", 2);
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path()).with_config("tickTime", "500");
    let server = setup.start()?;
    let connect = || {
        let client = Client::open_session(server.address(), 2_000);
        client.expect("a handshake")
    };
    let (mut writer, mut idle) = (connect(), connect());
    assert_eq!((writer.timeout_ms, idle.timeout_ms), (2_000, 2_000));
    writer.create("/ephemeral", b"", 1);
    let out = home.path().join("trace");
    // Starting strace can take longer than the session timeout.
    let _slow = std::thread::scope(|scope| {
        let (_attaching, attached) = channel::<()>();
        let clients = [&mut writer, &mut idle];
        scope.spawn(move || ping_until_closed(clients, &attached));
        let delay = sync_delay_injection(3_000);
        AttachedTracer::attach(&server, LOG_THREAD, &delay, &setup.snapshot_dir(), &out)
    });
    let mut longest = Duration::ZERO;
    for round in 0..rounds {
        let started = Instant::now();
        writer.send(
            op::CREATE,
            &create_request_body(&format!("/n{round}"), b"", 0),
        );
        // Meanwhile both clients send only pings, as client libraries do.
        loop {
            idle.call(op::PING, &JuteWriter::new());
            match writer.receive_reply_with_timeout(Duration::from_millis(300)) {
                Ok(reply) if reply.xid == -2 => {}
                Ok(reply) => {
                    assert_eq!(reply.error, 0, "create in round {round}");
                    break;
                }
                Err(error) if error.kind() == std::io::ErrorKind::TimedOut => {
                    writer.send_ping();
                }
                Err(error) => panic!("round {round}, after {:?}: {error}", started.elapsed()),
            }
        }
        longest = longest.max(started.elapsed());
    }
    assert!(
        Duration::from_millis(3_000) < longest,
        "the disk is not slow"
    );
    let (_, stat) = idle.get("/ephemeral").expect("the znode exists");
    assert_eq!(stat.ephemeral_owner, writer.session);
    print_line(format!(
        "   {rounds} writes of up to {:.1} s in sessions of 2 s, none expired",
        longest.as_secs_f64()
    ));
    Ok(())
}

/// Slows down the disk of the leader or a follower for several seconds.
pub(crate) fn slow_down_member_disk(load: Load) -> Result<(), SkipReason> {
    require_strace()?;
    let rounds = load.rounds("OX_SLOW_MEMBERS", 2);
    let mut random = seeded_rng();
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut loaded =
        EnsembleUnderLoad::start_with(load, &three_voter_ensemble_builder(), home.path())?;
    let mut rates: [Vec<u64>; 2] = [Vec::new(), Vec::new()];
    for round in 0..rounds {
        loaded.run_writes(20);
        let leader = loaded.ensemble.wait_for_leader();
        let sid = loaded.choose_member(round, leader, &mut random);
        let delay = random.random_range(20..500);
        let out = home.path().join("trace");
        let data = loaded.ensemble.data_dir(sid);
        let before = loaded.acknowledged_write_count();
        let slow = AttachedTracer::attach(
            loaded.ensemble.server(sid),
            LOG_THREAD,
            &sync_delay_injection(delay),
            &data,
            &out,
        );
        std::thread::sleep(Duration::from_secs(2));
        rates[round % 2].push((loaded.acknowledged_write_count() - before) / 2);
        drop(slow);
        loaded.wait_for_recovery();
    }
    print_line(format!(
        "   writes a second with a slow leader {:?}, with a slow follower {:?}",
        rates[0], rates[1]
    ));
    let history = loaded.stop_and_verify(rounds, "slow disks (20 to 500 ms a sync)")?;
    assert_eq!(
        history.expired_session_count(),
        0,
        "active sessions expired"
    );
    Ok(())
}

/// Moves the wall clock forward and backward by up to a month, while the monotonic clock runs
/// normally.
pub(crate) fn clock_jumps() -> Result<(), SkipReason> {
    let library = find_faketime_library()?;
    let rounds = count_from_env("OX_CLOCK_JUMPS", 4);
    let mut random = seeded_rng();
    let home = tempfile::tempdir().expect("create a temporary directory");
    let clock = home.path().join("clock");
    fs::write(&clock, "+0").expect("write the file");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, &home.path().join("server"))
        .with_config("tickTime", "500")
        .with_env_var("LD_PRELOAD", &library.display().to_string())
        .with_env_var("FAKETIME_TIMESTAMP_FILE", &clock.display().to_string())
        .with_env_var("FAKETIME_NO_CACHE", "1")
        .with_env_var("FAKETIME_DONT_FAKE_MONOTONIC", "1")
        .with_env_var("DONT_FAKE_MONOTONIC", "1");
    let server = setup.start()?;
    let mut client = Client::open_session(server.address(), 4_000).expect("complete the handshake");
    client.create("/ephemeral", b"", 1);
    client.create("/n", b"", 0);
    let (mut zxid, mut jumped, mut largest) = (0, 0, 0);
    for _ in 0..rounds {
        let days: i64 = random.random_range(-30..=30);
        fs::write(&clock, format!("{days:+}d")).expect("write the file");
        // Longer than a tick, after which sessions are checked, and with pings.
        let until = Instant::now() + Duration::from_millis(1_200);
        while Instant::now() < until {
            client.call(op::PING, &JuteWriter::new());
            std::thread::sleep(Duration::from_millis(100));
        }
        let reply = client.set_data("/n", b"x");
        assert!(zxid < reply.zxid, "zxids must increase");
        zxid = reply.zxid;
        let (_, stat) = client.get("/n").expect("the znode exists");
        let seen = (stat.mtime - stat.ctime) / 86_400_000;
        assert!((seen - days).abs() <= 1, "{days} days, {seen} seen");
        jumped += usize::from(days != 0);
        largest = largest.max(days.abs());
        assert!(
            client.get("/ephemeral").is_some(),
            "expired by a jump of {days} days"
        );
    }
    server.kill();
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    let (_, stat) = client.get("/n").expect("the znode exists");
    assert_eq!(stat.mzxid, zxid);
    print_line(format!(
        "   {jumped} jumps of the wall clock by up to {largest} days, no session expired"
    ));
    Ok(())
}

pub(crate) fn wrong_clock_is_reported_by_every_member() -> Result<(), SkipReason> {
    let library = find_faketime_library()?.display().to_string();
    let mut ensemble = plan(&[ServerKind::Oxkeeper; 3]).build();
    for (sid, offset) in [(2, "+5"), (3, "-437")] {
        ensemble.update_setup(sid, |setup| {
            setup
                .with_env_var("LD_PRELOAD", &library)
                .with_env_var("FAKETIME", offset)
                .with_env_var("FAKETIME_DONT_FAKE_MONOTONIC", "1")
                .with_env_var("DONT_FAKE_MONOTONIC", "1")
        });
    }
    ensemble.start_all()?;
    for sid in ensemble.server_ids() {
        let config = config_path(ensemble.home_dir(sid));
        let status = wait_for_run(&["status", &config, "--json"], 3, |run| {
            column(&run.json()["members"], "health") == json!(["healthy", "healthy", "degraded"])
        });
        assert!(status.stdout.contains("s behind the median"), "{status:?}");
        let doctor = run_oxkeeper(&["doctor", "check", &config]).text();
        assert_eq!(doctor.matches(": its clock is ").count(), 1, "{doctor}");
        let expected = format!("{}: its clock is 43", ensemble.client_address(3));
        assert!(doctor.contains(&expected), "{doctor}");
    }
    Ok(())
}

/// Returns the path of the multi-threaded variant of libfaketime.
fn find_faketime_library() -> Result<PathBuf, SkipReason> {
    let downloaded = cache::cache_dir().join("kerberos/root/usr/lib");
    let parents = [PathBuf::from("/usr/lib"), downloaded].map(fs::read_dir);
    let dirs = parents.into_iter().flatten().flatten().flatten();
    let mut dirs: Vec<PathBuf> = dirs.map(|entry| entry.path()).collect();
    dirs.extend(["/usr/lib", "/usr/local/lib"].map(PathBuf::from));
    let library = |dir: &PathBuf| dir.join("faketime/libfaketimeMT.so.1");
    let found = dirs.iter().map(library).find(|path| path.exists());
    found.ok_or_else(|| SkipReason("no libfaketime: install it, or run make fetch".into()))
}

/// Checks that a new leader and its follower log writes while they store the term.
pub(crate) fn writes_do_not_wait_for_the_term() -> Result<(), SkipReason> {
    require_strace()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let builder = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3]);
    let mut ensemble = builder.write_configs(home.path());
    ensemble.start_all()?;
    let (leader, survivors) = (ensemble.wait_for_leader(), ensemble.learner_ids());
    Client::connect(ensemble.client_address(leader)).create("/before", b"", 0);
    ensemble.wait_for_cluster_id();
    let injection = FaultInjection {
        file: Some("oxkeeper.meta.tmp"),
        ..sync_delay_injection(600_000)
    };
    let dirs: Vec<_> = survivors
        .iter()
        .map(|&sid| ensemble.data_dir(sid))
        .collect();
    // The term of the first leader is stored after the cluster ID.
    let is_stored = |dir: &PathBuf| {
        let meta = fs::read_to_string(dir.join("oxkeeper.meta")).unwrap_or_default();
        meta.contains("terms=") && !dir.join("oxkeeper.meta.tmp").exists()
    };
    wait_for("the first term", || {
        dirs.iter().all(is_stored).then_some(())
    });
    let stall = |(&sid, dir): (_, &PathBuf)| {
        let trace = home.path().join(format!("trace{sid}"));
        AttachedTracer::attach_to_process(ensemble.server(sid), &injection, dir, &trace)
    };
    let _stalls: Vec<_> = survivors.iter().zip(&dirs).map(stall).collect();
    ensemble.kill(leader);
    let mut client = Client::connect(ensemble.client_address(ensemble.wait_for_leader()));
    let is_stalled = |dir: &PathBuf| dir.join("oxkeeper.meta.tmp").exists();
    wait_for("the stalled terms", || {
        dirs.iter().all(is_stalled).then_some(())
    });
    client.create("/after", b"", 0);
    Ok(())
}
