//! Tests migrations of ensembles whose members serve different trees, and their detection by
//! `oxkeeper trial check`.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId};
use compat_tests::output::{Capture as _, CommandOutput};
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, oxkeeper_binary};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, EPHEMERAL_SEQUENTIAL, JuteWriter};
use compat_tests::{http, tree, txnlog};

use super::{run, temporary_dir};

const PERSISTENT: i64 = 0;

/// A session that no server knows.
const LOST_SESSION: i64 = 0x0100_0000_0000_1234;

const DIFFERENT: &str = "warning: the members serve different trees";
const UNCHECKED: &str = "warning: could not check whether the members serve the same tree";

/// Gives a member a snapshot of epoch 3. `/app` has the given child, with its ephemeral owner.
fn plant_snapshot(ensemble: &Ensemble, sid: ServerId, child: Option<(&str, i64)>) {
    const CREATED: i64 = 0x1_0000_0003;
    let header = JuteWriter::new().write_raw(b"ZKSN").write_int(2);
    // The database ID, and the numbers of sessions and ACLs.
    let mut image = header.write_long(-1).write_int(0).write_int(0);
    let built_in = ["", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];
    let built_in = built_in.into_iter().map(|path| (path, PERSISTENT, 0));
    let created = [("/app", PERSISTENT)].into_iter().chain(child);
    for (path, owner, zxid) in built_in.chain(created.map(|(path, owner)| (path, owner, CREATED))) {
        // Empty data, and the open ACL.
        image = image.write_string(path).write_int(0).write_long(-1);
        image = [zxid; 4].into_iter().fold(image, JuteWriter::write_long);
        let cversion = i32::from(["", "/app"].contains(&path));
        image = [0, cversion, 0]
            .into_iter()
            .fold(image, JuteWriter::write_int);
        image = image.write_long(owner).write_long(zxid);
    }
    let image = image.write_string("/").into_frame().split_off(4);
    let sealed = JuteWriter::new().write_raw(&image);
    let sealed = sealed.write_long(txnlog::adler32(&image).into());
    let dir = ensemble.data_dir(sid);
    fs::create_dir_all(&dir).expect("create the directory");
    let files = [
        (
            "snapshot.30000000c",
            sealed.write_string("/").into_frame().split_off(4),
        ),
        ("currentEpoch", b"3".to_vec()),
        ("acceptedEpoch", b"3".to_vec()),
    ];
    for (name, bytes) in files {
        fs::write(dir.join(name), bytes).expect("write the file");
    }
}

/// Runs the command that a member has logged for its replaced tree.
fn run_logged_comparison(ensemble: &Ensemble, sid: ServerId) -> CommandOutput {
    const PREFIX: &str = "To list the differences, run: oxkeeper";
    let log = ensemble.wait_for_log(sid, PREFIX);
    let (_, arguments) = (log.lines().find_map(|line| line.split_once(PREFIX))).expect("a command");
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("\"$0\"{arguments}")]);
    shell.arg(oxkeeper_binary()).capture()
}

/// Writes through each active member, and checks that all then serve the same `/app`. Returns its
/// children.
fn assert_same_tree(ensemble: &mut Ensemble) -> Vec<String> {
    ensemble.wait_until_all_serving();
    let mut trees = Vec::new();
    for sid in ensemble.active_members() {
        let mut client = Client::connect(ensemble.client_address(sid));
        client.set_data("/", b"");
        let mut znodes = tree::read(&mut client);
        znodes.retain(|path, _| path.starts_with("/app"));
        trees.push(znodes);
    }
    for znodes in &trees {
        tree::assert_trees_equal("the members", znodes, &trees[0]);
    }
    trees[0].keys().skip(1).cloned().collect()
}

/// Returns three Oxkeeper members, of which the last lacks `/app/config`.
fn build_migrated_ensemble(dir: &Path, init_limit: &str) -> Ensemble {
    let ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_config("initLimit", init_limit)
        .write_configs(dir);
    for sid in 1..=3 {
        plant_snapshot(
            &ensemble,
            sid,
            (sid < 3).then_some(("/app/config", PERSISTENT)),
        );
    }
    ensemble
}

pub(super) fn differing_trees_yield_to_the_majority() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let mut ensemble = build_migrated_ensemble(home.path(), "600");
    let port = ReservedPort::reserve();
    let provider = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    ensemble.set_config_value(3, "metricsProvider.className", provider);
    ensemble.set_config_value(3, "metricsProvider.httpHost", "127.0.0.1");
    ensemble.set_config_value(3, "metricsProvider.httpPort", &port.number().to_string());
    ensemble.start(3)?;
    ensemble.start(2)?;
    ensemble.wait_for_log(2, "for a majority that has the same tree");
    ensemble.start(1)?;
    assert_eq!(assert_same_tree(&mut ensemble), ["/app/config"]);
    run_logged_comparison(&ensemble, 3).expect_exit(3, &["+ /app/config"]);
    let metrics = http::send(port.number(), "GET", "/metrics").body;
    assert!(metrics.contains("\nzk_ext_quarantine_entries 1.0\n"));
    for sid in [1, 2] {
        assert!(!ensemble.data_dir(sid).join("oxkeeper.quarantine").exists());
    }
    Ok(())
}

pub(super) fn differing_trees_without_a_majority_elect_after_init_limit() -> Result<(), SkipReason>
{
    let home = temporary_dir();
    let mut ensemble = build_migrated_ensemble(home.path(), "10");
    ensemble.start(2)?;
    ensemble.start(3)?;
    ensemble.wait_until_serving(2);
    assert_eq!(assert_same_tree(&mut ensemble), [""; 0]);
    run_logged_comparison(&ensemble, 2).expect_exit(3, &["- /app/config"]);

    // The leader has moved on, so the difference shows only after a DIFF.
    ensemble.start(1)?;
    run_logged_comparison(&ensemble, 1).expect_exit(3, &["- /app/config"]);
    assert_eq!(assert_same_tree(&mut ensemble), [""; 0]);
    Ok(())
}

/// Writes enough for every member to record a digest.
fn write_past_a_digest(client: &mut Client) {
    for _ in 0..130 {
        client.set_data("/", b"");
    }
}

fn check(ensemble: &Ensemble, sid: ServerId) -> String {
    run(ensemble.home_dir(sid), "trial check zoo.cfg").expect_exit(0, &["\nready"])
}

/// Starts Apache ZooKeeper with an orphaned ephemeral znode, which its leader deletes without a
/// transaction. Each member has a separate `dataLogDir`.
fn start_apache_with_orphan(dir: &Path) -> Result<Ensemble, SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::reference(); 3])
        .with_config("initLimit", "30")
        .with_config("preAllocSize", "64")
        .write_configs(dir);
    for sid in ensemble.server_ids() {
        plant_snapshot(&ensemble, sid, Some(("/app/orphan", LOST_SESSION)));
    }
    ensemble.use_separate_log_dirs();
    // A member that joins an established leader receives its tree. Server 1 therefore starts with
    // the leader, and keeps the orphan because it never leads.
    ensemble.start(3)?;
    ensemble.start(1)?;
    ensemble.wait_until_serving(1);
    ensemble.start_all()?;
    Client::connect(ensemble.client_address(1)).create("/app/first", b"", 0);
    ensemble.wait_for_same_zxid();
    Ok(ensemble)
}

/// Restarts the leader, and makes every member record a digest in the next epoch.
fn change_apache_leader(ensemble: &mut Ensemble) -> Result<(), SkipReason> {
    let leader = ensemble.wait_for_leader();
    ensemble.stop(leader);
    ensemble.wait_until_all_serving();
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(1));
    write_past_a_digest(&mut client);
    client.close();
    ensemble.wait_for_same_zxid();
    Ok(())
}

/// Checks that the migrated ensemble has one tree, and survives the loss of its leader.
fn assert_migrated(ensemble: &mut Ensemble) {
    ensemble.wait_for_cluster_id();
    assert_eq!(assert_same_tree(ensemble), ["/app/first"]);
    let is_replaced = |&sid: &ServerId| ensemble.data_dir(sid).join("oxkeeper.quarantine").exists();
    let replaced: Vec<_> = ensemble
        .server_ids()
        .into_iter()
        .filter(is_replaced)
        .collect();
    assert!(!replaced.is_empty());
    for sid in replaced {
        run_logged_comparison(ensemble, sid).expect_exit(3, &["/app"]);
    }
    ensemble.kill(ensemble.wait_for_leader());
    assert_eq!(assert_same_tree(ensemble), ["/app/first"]);
}

pub(super) fn differing_trees_are_reported_and_migrated_member_by_member() -> Result<(), SkipReason>
{
    let home = temporary_dir();
    let mut ensemble = start_apache_with_orphan(home.path())?;
    let text = check(&ensemble, 1);
    assert!(
        text.contains(DIFFERENT) && text.contains("znodes and server"),
        "{text}"
    );
    let remedy = text
        .split("'oxkeeper ")
        .find(|it| it.starts_with("compare 127"));
    let (command, _) = remedy
        .and_then(|it| it.split_once('\''))
        .expect("a command");
    run(home.path(), command).expect_exit(3, &["/app/orphan"]);

    change_apache_leader(&mut ensemble)?;
    let leader = ensemble.wait_for_leader();
    for sid in ensemble.learner_ids() {
        ensemble.stop(sid);
        ensemble.start_as(sid, ServerKind::Oxkeeper)?;
        ensemble.wait_until_serving(sid);
    }
    // The versions now differ, so only the digests can be compared.
    let text = check(&ensemble, leader);
    assert!(text.contains(DIFFERENT), "{text}");
    ensemble.stop(leader);
    ensemble.wait_until_all_serving();
    ensemble.start_as(leader, ServerKind::Oxkeeper)?;
    assert_migrated(&mut ensemble);
    Ok(())
}

pub(super) fn differing_trees_are_migrated_all_at_once() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let mut ensemble = start_apache_with_orphan(home.path())?;
    change_apache_leader(&mut ensemble)?;
    for sid in ensemble.server_ids() {
        ensemble.stop(sid);
        ensemble.set_kind(sid, ServerKind::Oxkeeper);
    }
    ensemble.start_all()?;
    assert_migrated(&mut ensemble);
    Ok(())
}

pub(super) fn differing_trees_are_not_reported_for_a_busy_ensemble() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::reference(); 2])
        .with_config("preAllocSize", "64")
        .write_configs(home.path());
    ensemble.start_all()?;
    let text = check(&ensemble, 1);
    assert!(
        text.contains(UNCHECKED) && text.contains("reports no digest"),
        "{text}"
    );

    let address = ensemble.client_address(1);
    write_past_a_digest(&mut Client::connect(address));
    let is_done = AtomicBool::new(false);
    let reports = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let mut client = Client::connect(address);
                for _ in 0..20 {
                    client.create("/lock", b"", EPHEMERAL_SEQUENTIAL);
                }
                client.close();
            }
        });
        let reports = [1, 2, 1, 2].map(|sid| run(ensemble.home_dir(sid), "trial check zoo.cfg"));
        is_done.store(true, Ordering::Relaxed);
        reports
    });
    for report in reports {
        let text = report.expect_exit(0, &["\nready"]);
        assert!(
            !text.contains(DIFFERENT) && !text.contains(UNCHECKED),
            "{text}"
        );
    }
    Ok(())
}
