//! Tests that shadows and backups cost the leader a bounded amount of memory, and leave no state.

use std::fs;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Stdio};

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, wait_for};
use compat_tests::faults::require_root_and_commands;
use compat_tests::http;
use compat_tests::output::Capture as _;
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, oxkeeper_binary};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::Client;
use rustix::process::{Pid, Signal, kill_process};

use super::super::{command, run, temporary_dir};
use super::mock_leader::{
    DIFF, MockLeader, NEW_LEADER, PING, SNAP, UP_TO_DATE, encode_packet, send_packet,
    send_transaction, start_synchronization,
};
use super::{Shadow, config_path};

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        backup_refuses_a_diff_without_the_epoch_start,
        shadow_frozen_with_quorum_tls_is_dropped,
        shadow_frozen_as_pid_1_is_killed,
        shadow_frozen_by_blocked_output_disconnects,
        backup_has_no_note_for_an_oxkeeper_leader,
        shadow_and_backup_announce_a_missing_watchdog,
        shadows_and_backups_add_no_metrics_to_apache,
        shadows_and_backups_add_no_metrics_to_oxkeeper,
    ]
}

fn shadow_frozen_with_quorum_tls_is_dropped() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let plan = EnsembleBuilder::with_voters(&[ServerKind::reference()])
        .with_config("standaloneEnabled", "false")
        .with_quorum_tls_and_sasl(dir)?;
    let mut ensemble = plan.write_configs(dir);
    ensemble.start_all()?;
    let leader = ensemble.wait_for_leader();
    let target = format!("{} {}", config_path(&ensemble, 1), plan.property_flags());
    let connect = || Client::connect(ensemble.client_address(leader));
    let data = vec![b'x'; 512 << 10];
    connect().create("/large", &data, 0);

    // Neither a backup whose consumer is slow nor a shadow that was briefly paused may be killed.
    let backup = command(dir, &format!("backup {target} -"))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut backup = backup.expect("start oxkeeper");
    let archive = backup.stdout.as_mut().expect("the output is piped");
    archive.read_exact(&mut [0]).expect("read the backup");
    let [paused, mut frozen] = ["paused", "frozen"].map(|name| Shadow::start(dir, name, &target));
    paused.process.send_signal(Signal::STOP);
    wait_for("the pause", || paused.process.is_stopped().then_some(()));
    let mut client = connect();
    client.create("/during-the-pause", b"", 0);
    paused.process.send_signal(Signal::CONT);

    frozen.process.send_signal(Signal::STOP);
    // This exceeds the socket buffers, so that the leader's writer blocks.
    for _ in 0..32 {
        client.set_data("/large", &data);
    }
    client.close();
    let status = wait_for("the frozen shadow to be killed", || {
        frozen.process.exit_status()
    });
    assert_eq!(status.signal(), Some(Signal::KILL.as_raw()));
    wait_for("the leader to drop the frozen shadow", || {
        ensemble
            .send_four_letter_word(leader, "mntr")
            .find("zk_learners\t1\n")
    });
    paused.wait_for_write(&mut connect());
    paused.stop().expect_exit(0, &[" 0 mismatched"]);
    backup.capture().expect_exit(0, &[]);
    Ok(())
}

/// Returns the descendants of a process, each before its children.
fn descendants(pid: i32) -> Vec<i32> {
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
    let children = children.expect("list the children");
    let children = children.split_whitespace().flat_map(str::parse);
    children
        .flat_map(|child| [vec![child], descendants(child)].concat())
        .collect()
}

fn shadow_frozen_as_pid_1_is_killed() -> Result<(), SkipReason> {
    require_root_and_commands(&["unshare"])?;
    let home = temporary_dir();
    let dir = home.path();
    let leader = MockLeader::listen(dir);
    let start = |name: &str, arguments: &str| {
        let mut command = Command::new("unshare");
        command
            .args(["--pid", "--kill-child"])
            .arg(oxkeeper_binary());
        command
            .current_dir(dir)
            .args(arguments.split(' '))
            .arg(name);
        let shadow = Shadow::launch(command, dir.join(name));
        let mut stream = leader.accept();
        start_synchronization(&mut stream, SNAP);
        let pids = descendants(shadow.process.pid().cast_signed());
        (shadow, stream, pids)
    };
    let signal = |pids: &[i32], signal| {
        for pid in pids.iter().copied().filter_map(Pid::from_raw) {
            kill_process(pid, signal).expect("send the signal");
        }
    };
    let shadow = "trial shadow zoo.cfg --data-dir";
    let (healthy, _stream, healthy_pids) = start("healthy", shadow);
    let frozen = [start("frozen", shadow), start("backup", "backup zoo.cfg")];
    for (_, _, pids) in &frozen {
        signal(pids, Signal::STOP);
    }
    for (shadow, mut stream, pids) in frozen {
        let read = stream.read(&mut [0]).map_err(|error| error.kind());
        assert!(
            matches!(read, Ok(0) | Err(std::io::ErrorKind::ConnectionReset)),
            "still connected: {read:?}"
        );
        signal(&pids[..1], Signal::CONT);
        shadow
            .wait_for_exit()
            .expect_exit(137, &["may have been frozen"]);
    }
    signal(&healthy_pids[..1], Signal::TERM);
    healthy
        .wait_for_exit()
        .expect_exit(1, &["stopped before the first synchronization"]);
    Ok(())
}

/// Output that nobody reads blocks the same thread as a hung disk.
fn shadow_frozen_by_blocked_output_disconnects() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let leader = MockLeader::listen(home.path());
    let (mut output, _unread) = UnixStream::pair().expect("create a socket pair");
    let stderr = OwnedFd::from(output.try_clone().expect("duplicate the socket"));
    let shadow = command(home.path(), "trial shadow zoo.cfg --data-dir shadow")
        .stderr(stderr)
        .spawn();
    let mut shadow = shadow.expect("start oxkeeper");
    let mut stream = leader.accept();
    output.set_nonblocking(true).expect("configure the socket");
    while output.write(&[0; 1024]).is_ok() {}
    output.set_nonblocking(false).expect("configure the socket");
    start_synchronization(&mut stream, DIFF);
    for packet in [NEW_LEADER, UP_TO_DATE] {
        send_packet(&mut stream, packet);
    }
    wait_for("the shadow to disconnect", || {
        stream.write_all(&encode_packet(PING)).err()
    });
    assert_eq!(shadow.try_wait().expect("poll the shadow"), None);
    shadow.kill().expect("kill the shadow");
    shadow.wait().expect("wait for the shadow");
    Ok(())
}

fn backup_has_no_note_for_an_oxkeeper_leader() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let plan = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper]);
    let ensemble = plan.with_config("standaloneEnabled", "false").start()?;
    let mut backup = command(
        home.path(),
        &format!("backup {} out", config_path(&ensemble, 1)),
    );
    let output = backup.env("OX_TEST_FALLBACKS", "1").capture();
    assert!(!output.expect_exit(0, &[]).contains("Apache"), "{output:?}");
    Ok(())
}

fn shadow_and_backup_announce_a_missing_watchdog() -> Result<(), SkipReason> {
    for arguments in ["backup zoo.cfg out", "trial shadow zoo.cfg --data-dir out"] {
        for has_watchdog in [cfg!(target_os = "linux"), false] {
            let home = temporary_dir();
            let leader = MockLeader::listen(home.path());
            let mut command = command(home.path(), arguments);
            if has_watchdog {
                command.env_remove("OX_TEST_FALLBACKS");
            } else {
                command.env("OX_TEST_FALLBACKS", "1");
            }
            let shadow = Shadow::launch(command, home.path().join("out"));
            let mut stream = leader.accept();
            start_synchronization(&mut stream, SNAP);
            drop(stream);
            let log = if arguments.starts_with("backup") {
                shadow.wait_for_exit().text()
            } else {
                shadow.process.read_log()
            };
            assert_eq!(
                log.contains("note: if this command is frozen"),
                !has_watchdog,
                "{log}"
            );
        }
    }
    Ok(())
}

#[expect(clippy::unnecessary_wraps, reason = "every test case has this type")]
fn backup_refuses_a_diff_without_the_epoch_start() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let leader = MockLeader::listen(home.path());
    for (arguments, zxids, code, text) in [
        ("full.tar", &[1, 2][..], 0, "0x2"),
        (
            "a.tar --since full.tar",
            &[2, 0x1_0000_0001],
            0,
            "0x100000001",
        ),
        (
            "b.tar --since full.tar",
            &[2, 0x1_0000_0002],
            1,
            "0x100000002 are missing",
        ),
    ] {
        std::thread::scope(|scope| {
            let backup = scope.spawn(|| run(home.path(), &format!("backup zoo.cfg {arguments}")));
            let mut stream = leader.accept();
            start_synchronization(&mut stream, DIFF);
            for zxid in zxids {
                send_transaction(&mut stream, *zxid);
            }
            // The backup may have disconnected already.
            let _ = stream.write_all(&[NEW_LEADER, UP_TO_DATE, PING].map(encode_packet).concat());
            backup
                .join()
                .expect("run the backup")
                .expect_exit(code, &[text]);
        });
    }
    Ok(())
}

/// Runs two shadows and three backups at once, and asserts that none displaces another.
fn run_concurrently(dir: &Path, ensemble: &Ensemble, round: &str) {
    let config = config_path(ensemble, 1);
    let shadows = ["a", "b"].map(|name| Shadow::start(dir, &format!("{round}-{name}"), &config));
    std::thread::scope(|scope| {
        for number in 0..3 {
            let arguments = format!("backup {config} {round}-{number}.tar");
            scope.spawn(move || run(dir, &arguments).expect_exit(0, &[]));
        }
    });
    let mut client = Client::connect(ensemble.client_address(1));
    for shadow in shadows {
        shadow.wait_for_write(&mut client);
        let report = shadow.stop().expect_exit(0, &[]);
        assert_eq!(report.matches("following server.").count(), 1, "{report}");
    }
}

fn shadows_and_backups_add_no_metrics_to_apache() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::reference()])
        .with_config("standaloneEnabled", "false")
        .write_configs(home.path());
    ensemble.start_all()?;
    let [first, second] = ["first", "second"].map(|round| {
        run_concurrently(home.path(), &ensemble, round);
        let mntr = ensemble.send_four_letter_word(ensemble.wait_for_leader(), "mntr");
        mntr.matches("learner_handler_qp_size").count()
    });
    assert!(first > 0);
    assert_eq!(first, second);
    Ok(())
}

fn shadows_and_backups_add_no_metrics_to_oxkeeper() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let prometheus = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 2])
        .with_config("metricsProvider.className", prometheus)
        .with_config("metricsProvider.httpHost", "127.0.0.1")
        .write_configs(home.path());
    let ports = [1, 2].map(|sid| (sid, ReservedPort::reserve()));
    for (sid, port) in &ports {
        ensemble.set_config_value(*sid, "metricsProvider.httpPort", &port.number().to_string());
    }
    ensemble.start_all()?;
    run_concurrently(home.path(), &ensemble, "first");
    for (sid, port) in &ports {
        let metrics = http::send(port.number(), "GET", "/metrics").body;
        assert_eq!(metrics.lines().find(|line| line.contains("key=\"-")), None);
        let has_lag = metrics.contains("zk_ext_peer_lag_transactions{");
        assert_eq!(has_lag, *sid == ensemble.wait_for_leader());
    }
    Ok(())
}
