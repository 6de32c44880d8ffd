//! Injects faults into running servers, which the doctor must detect from their responses and logs.

use std::path::Path;
use std::thread;
use std::time::Duration;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, wait_for};
use compat_tests::fixtures;
use compat_tests::mntr::fetch_metric;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::Client;
use rustix::process::Signal;

use super::ensembles::{ALLOWED_COMMANDS, findings_by_id};
use super::offline_faults::{copy_data_dir, prepare_stopped_server};

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![
        digest_mismatch_is_detected,
        member_with_higher_epoch_is_detected,
        duplicate_member_address_is_detected,
        exceeded_quota_is_detected,
        process_pause_is_detected,
    ]
}

/// Checks that `oxkeeper doctor` detects members whose data trees differ at the same last zxid. The
/// servers themselves do not notice this until the next write.
fn digest_mismatch_is_detected() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let plan = EnsembleBuilder::with_voters(&[ServerKind::reference(); 2])
        .with_config("4lw.commands.whitelist", ALLOWED_COMMANDS);
    let mut ensemble = plan.write_configs(&home.path().join("ensemble"));
    let (_, base) = prepare_stopped_server(ServerKind::Oxkeeper, &home.path().join("base"))?;
    for (sid, name) in [(1, "/one"), (2, "/other")] {
        let standalone = home.path().join(name.trim_start_matches('/'));
        let data = copy_data_dir(&base, &standalone.join("data"));
        let server = ServerSetup::new(ServerKind::Oxkeeper, &standalone).start()?;
        let mut client = Client::connect(server.address());
        client.create(name, b"", 0);
        client.close();
        server.terminate();
        let dir = ensemble.data_dir(sid);
        copy_data_dir(&data, dir.parent().expect("the path has a parent"));
    }
    ensemble.start_all()?;
    // Servers record the digest of every 128th transaction.
    let mut client = Client::connect(ensemble.client_address(ensemble.wait_for_leader()));
    (0..130).for_each(|number| drop(client.create(&format!("/{number}"), b"", 0)));
    client.close();
    let address = ensemble.client_address(1).to_string();
    wait_for("both members to report the mismatch", || {
        let seen = findings_by_id(&[&address]);
        let printed = |args: &str| seen.get("DIV-1")?.iter().find(|what| what.contains(args));
        printed("had a digest mismatch with the leader")?;
        printed("the tree digests differ at ").map(drop)
    });
    Ok(())
}

/// Checks that `oxkeeper doctor` detects a member whose epoch is later than the rest of the
/// ensemble's. In this scenario two members are reinitialized, while the third keeps running on the
/// old data.
fn member_with_higher_epoch_is_detected() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = start_two_of_three_members(&home.path().join("ensemble"), |_| {})?;
    let old = fixtures::unpack_data_dir("e-ensemble-leader2", home.path());
    let third = ensemble.client_address(3);
    let standalone = ServerSetup::new(ServerKind::under_test(), &home.path().join("standalone"))
        .with_config("4lw.commands.whitelist", ALLOWED_COMMANDS)
        .with_config("dataDir", old.to_str().expect("the path is valid UTF-8"))
        .with_config("clientPort", &third.port().to_string())
        .with_config("clientPortAddress", &third.ip().to_string())
        .start()?;
    let seen = findings_by_id(&[&ensemble.client_address(1).to_string()]);
    let printed = format!("{third} zxid 0x2");
    assert!(seen["AHEAD-1"][0].starts_with(&printed), "{seen:?}");
    standalone.terminate();
    ensemble.kill(1);
    Ok(())
}

/// Checks that `oxkeeper doctor` detects that the third member's `server.N` line has a stale
/// address, which now belongs to the second member.
fn duplicate_member_address_is_detected() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let ensemble = start_two_of_three_members(home.path(), |ensemble| {
        let second = ensemble.server_line(2).to_owned();
        for sid in [1, 2] {
            ensemble.set_config_value(sid, "server.3", &second);
        }
    })?;
    let seen = findings_by_id(&[&ensemble.client_address(1).to_string()]);
    let printed = "server.2 and server.3 resolve to the same address";
    assert!(seen["NET-2"][0].contains(printed), "{seen:?}");
    Ok(())
}

/// Starts the first two of three members.
fn start_two_of_three_members(
    work_dir: &Path,
    change: impl FnOnce(&mut Ensemble),
) -> Result<Ensemble, SkipReason> {
    let plan = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .with_config("4lw.commands.whitelist", ALLOWED_COMMANDS);
    let mut ensemble = plan.write_configs(work_dir);
    change(&mut ensemble);
    for sid in [1, 2] {
        ensemble.start(sid)?;
    }
    for sid in [1, 2] {
        ensemble.wait_until_serving(sid);
    }
    Ok(ensemble)
}

/// Checks that `oxkeeper doctor` detects an exceeded quota on a running Apache server. A running
/// Oxkeeper server does not report this condition. Detection from data directories is tested
/// separately.
fn exceeded_quota_is_detected() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::reference(), home.path())
        .with_config("4lw.commands.whitelist", ALLOWED_COMMANDS)
        .with_property("zookeeper.enforceQuota", "true")
        .start()?;
    let mut client = Client::connect(server.address());
    let quota = "/zookeeper/quota/few";
    client.create("/few", b"", 0);
    client.create(quota, b"", 0);
    client.create(&format!("{quota}/zookeeper_limits"), b"count=2,bytes=-1", 0);
    client.create(&format!("{quota}/zookeeper_stats"), b"count=1,bytes=0", 0);
    for name in ["a", "b", "c"] {
        client.create(&format!("/few/{name}"), b"", 0);
    }
    client.close();
    let seen = findings_by_id(&[&server.address().to_string()]);
    let printed = "/few has 4 znodes, exceeding its quota of 2";
    assert!(seen["QUOTA-1"][0].contains(printed), "{seen:?}");
    let log = home.path().join("server.log").display().to_string();
    wait_for("the log to report the quota", || {
        findings_by_id(&[&log]).get("QUOTA-1").map(drop)
    });
    server.kill();
    Ok(())
}

/// Checks that `oxkeeper doctor` detects a process pause. The test uses Apache ZooKeeper, because
/// Oxkeeper has no pause monitor.
fn process_pause_is_detected() -> Result<(), SkipReason> {
    /// How long the server is paused, which is longer than a tick.
    const PAUSE_DURATION: Duration = Duration::from_millis(800);
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::reference(), home.path())
        .with_config("4lw.commands.whitelist", ALLOWED_COMMANDS)
        .with_config("tickTime", "500")
        .with_config("jvm.pause.monitor", "true")
        .with_config("jvm.pause.sleep.time.ms", "50")
        .start()?;
    // Apache's monitor misses a pause that starts before its thread does, or between two sleeps.
    wait_for("Apache to measure a pause", || {
        server.send_signal(Signal::STOP);
        wait_for("all threads to stop", || server.is_stopped().then_some(()));
        thread::sleep(PAUSE_DURATION);
        server.send_signal(Signal::CONT);
        (fetch_metric(&server, "max_jvm_pause_time_ms") >= 500.0).then_some(())
    });
    let seen = findings_by_id(&[&server.address().to_string()]);
    let is_pause = |printed: &String| printed.contains("the process paused for");
    assert!(seen["ENV-1"].iter().any(is_pause), "{seen:?}");
    server.kill();
    Ok(())
}
