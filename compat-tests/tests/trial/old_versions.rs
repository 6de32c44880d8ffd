//! Tests offline migrations from the releases before 3.8, and the rollbacks to them.

use std::fs;
use std::path::Path;

use compat_tests::apache::ApacheVersion::{V3_4_14, V3_5_10, V3_6_4, V3_7_2};
use compat_tests::ensemble::{ClientPorts, Ensemble, EnsembleBuilder, wait_for};
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, EPHEMERAL, SEQUENTIAL, create_request_body, op};
use compat_tests::{tree, txnlog};

use super::{run, setup, temporary_dir};

const TRUST_EMPTY: &str = "snapshot.trust.empty";

pub(super) fn old_directories_migrate_and_roll_back() -> Result<(), SkipReason> {
    for version in [V3_4_14, V3_5_10, V3_6_4, V3_7_2] {
        let home = temporary_dir();
        let old = setup(ServerKind::Apache(version), home.path());
        let new = old.clone().with_kind(ServerKind::Oxkeeper);
        let new = new.with_config(TRUST_EMPTY, &(version == V3_4_14).to_string());
        let mut expected = None;
        for (step, setup) in [&old, &new, &old].into_iter().enumerate() {
            let server = setup.start()?;
            let mut client = Client::connect(server.address());
            let read = |client: &mut Client| {
                let mut znodes = tree::read(client);
                znodes.retain(|path, _| path.starts_with("/step"));
                znodes
            };
            if let Some(expected) = &expected {
                tree::assert_trees_equal(
                    &format!("{version}, step {step}"),
                    &read(&mut client),
                    expected,
                );
            }
            let path = client.create(&format!("/step{step}"), b"data", 0);
            let mut owner = Client::connect(server.address());
            owner.create(&format!("{path}/lock"), b"", EPHEMERAL);
            owner.close();
            expected = Some(read(&mut client));
            server.terminate();
        }
    }
    Ok(())
}

pub(super) fn member_without_snapshot_names_the_remedy() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Apache(V3_4_14); 3])
        .client_ports(ClientPorts::InClientPortKey)
        .write_configs(home.path());
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(1));
    client.create("/a", b"logged", 0);
    client.close();
    ensemble.wait_for_same_zxid();
    // A follower may have been synchronized with a snapshot.
    let leader = ensemble.wait_for_leader();
    let expected = [
        "ZooKeeper 3.4.14",
        "remedy: if the data comes from ZooKeeper 3.4",
    ];
    run(ensemble.home_dir(leader), "trial check zoo.cfg").expect_exit(3, &expected);
    for sid in ensemble.server_ids() {
        ensemble.stop(sid);
        ensemble.set_kind(sid, ServerKind::Oxkeeper);
    }
    let log = ensemble.start_expecting_failure(leader)?.log;
    assert!(
        log.contains("start once with snapshot.trust.empty=true"),
        "{log}"
    );
    assert!(
        !log.contains("oxkeeper repair") && !log.contains("oxkeeper recover"),
        "{log}"
    );

    for value in ["true", "false"] {
        ensemble.set_config_on_all(TRUST_EMPTY, value);
        ensemble.start_all()?;
        for sid in ensemble.server_ids() {
            let found = Client::connect(ensemble.client_address(sid)).get("/a");
            assert_eq!(found.and_then(|(data, _)| data), Some(b"logged".to_vec()));
        }
        ensemble
            .server_ids()
            .into_iter()
            .for_each(|sid| ensemble.stop(sid));
    }
    Ok(())
}

pub(super) fn snapshot_gains_the_config_znode() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let old = ServerKind::Apache(V3_4_14);
    let mut ensemble = EnsembleBuilder::with_voters(&[old; 3])
        .client_ports(ClientPorts::InClientPortKey)
        .with_config("snapCount", "4")
        .write_configs(home.path());
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(1));
    wait_for("a snapshot", || {
        client.create("/n", b"", SEQUENTIAL);
        txnlog::files_by_zxid(&ensemble.data_dir(1), "snapshot.")
            .get(1)
            .cloned()
    });
    ensemble.stop(1);
    ensemble.start_as(1, ServerKind::Oxkeeper)?;
    ensemble.wait_until_serving(1);
    let found = Client::connect(ensemble.client_address(1)).get("/zookeeper/config");
    assert!(
        found
            .and_then(|(data, _)| data)
            .is_some_and(|it| it.starts_with(b"server.1="))
    );
    Ok(())
}

pub(super) fn reads_newer_transactions_after_a_restore() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let new = setup(ServerKind::Oxkeeper, dir);
    let server = new.start()?;
    let mut client = Client::connect(server.address());
    client.call_expecting_success(op::CREATE2, &create_request_body("/new", b"create2", 0));
    server.terminate();
    run(dir, "backup zoo.cfg last.tar").expect_exit(0, &[]);
    run(dir, "restore last.tar --to old/data").expect_exit(0, &[]);

    let old = ServerKind::Apache(V3_4_14);
    assert!(
        new.with_kind(old).try_start()?.is_err(),
        "3.4 has read a create2"
    );
    let server = setup(old, &dir.join("old")).start()?;
    let found = Client::connect(server.address()).get("/new");
    assert_eq!(found.and_then(|(data, _)| data), Some(b"create2".to_vec()));
    Ok(())
}

fn start_3_4_ensemble(dir: &Path) -> Result<Ensemble, SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Apache(V3_4_14); 2])
        .client_ports(ClientPorts::InClientPortKey)
        .with_config("preAllocSize", "64")
        .write_configs(dir);
    ensemble.start_all()?;
    Ok(ensemble)
}

fn stop_all(ensemble: &mut Ensemble, next: ServerKind) {
    for sid in ensemble.server_ids() {
        ensemble.stop(sid);
        ensemble.set_kind(sid, next);
    }
}

/// Restores `last.tar` on each stopped member, and checks that all of them then serve `/a`.
fn assert_restored(dir: &Path, ensemble: &mut Ensemble) -> Result<(), SkipReason> {
    for sid in ensemble.server_ids() {
        let data = ensemble.home_dir(sid).join("data");
        fs::remove_dir_all(data.join("version-2")).expect("delete the old data");
        run(dir, &format!("restore last.tar --to {}", data.display())).expect_exit(0, &[]);
    }
    ensemble.start_all()?;
    for sid in ensemble.server_ids() {
        let mut client = Client::connect(ensemble.client_address(sid));
        assert_eq!(
            client.get("/a").and_then(|(data, _)| data),
            Some(b"kept".to_vec())
        );
        client.create("/a/n", b"", SEQUENTIAL);
    }
    Ok(())
}

pub(super) fn logs_from_a_later_epoch_name_the_remedy() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let mut ensemble = start_3_4_ensemble(dir)?;
    stop_all(&mut ensemble, ServerKind::Apache(V3_4_14));
    ensemble.start_all()?;
    Client::connect(ensemble.client_address(1)).create("/a", b"kept", 0);
    // A follower may have been synchronized with a snapshot.
    let leader = ensemble.wait_for_leader();
    let config = ensemble
        .home_dir(leader)
        .join("zoo.cfg")
        .display()
        .to_string();
    let advice = "while 3.4 is running, and restore that backup on every member";
    run(dir, &format!("trial check {config}")).expect_exit(3, &[advice]);
    run(dir, &format!("backup {config} last.tar")).expect_exit(0, &[]);

    ensemble.stop(leader);
    ensemble.set_kind(leader, ServerKind::Oxkeeper);
    let log = ensemble.start_expecting_failure(leader)?.log;
    assert!(log.contains(advice), "{log}");
    let follower = 3 - leader;
    ensemble.stop(follower);
    ensemble.set_kind(follower, ServerKind::Oxkeeper);
    assert_restored(dir, &mut ensemble)
}

pub(super) fn ensemble_rolls_back_after_a_create2() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let dir = home.path();
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .client_ports(ClientPorts::InClientPortKey)
        .write_configs(dir);
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(1));
    client.call_expecting_success(op::CREATE2, &create_request_body("/a", b"kept", 0));
    client.close();
    ensemble.wait_for_same_zxid();
    let config = ensemble.home_dir(1).join("zoo.cfg").display().to_string();
    run(dir, &format!("backup {config} last.tar")).expect_exit(0, &[]);
    stop_all(&mut ensemble, ServerKind::Apache(V3_4_14));
    ensemble.start_expecting_failure(1)?;
    assert_restored(dir, &mut ensemble)
}
