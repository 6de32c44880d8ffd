//! Tests an observer with `syncEnabled=false` in mixed ensembles. It serves committed writes
//! without a transaction log, and can be promoted to a voter.

use std::fs;
use std::net::TcpStream;

use compat_tests::cache::require_command;
use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::http::{loopback_address, run_curl};
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::wire::Client;

const OBSERVER_SID: ServerId = 4;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        observer_stays_current_without_a_log,
        promoted_observer_loses_nothing,
        observer_restarts_after_a_snapshot_download,
    ]
}

fn list_observer_log_files(ensemble: &Ensemble) -> Vec<String> {
    let dir = ensemble.data_dir(OBSERVER_SID);
    let names = fs::read_dir(dir).expect("list the directory");
    let names = names.map(|entry| entry.expect("an entry").file_name());
    let names = names.map(|name| name.to_string_lossy().into_owned());
    names.filter(|name| name.starts_with("log.")).collect()
}

fn write(ensemble: &Ensemble, sid: ServerId, path: &str) {
    let mut client = Client::connect(ensemble.client_address(sid));
    client.create(path, b"", 0);
    client.close();
}

#[track_caller]
fn wait_for_znode(ensemble: &Ensemble, path: &str) {
    wait_for(path, || {
        Client::connect(ensemble.client_address(OBSERVER_SID))
            .get(path)
            .map(drop)
    });
}

fn observer_stays_current_without_a_log() -> Result<(), SkipReason> {
    for observer in [ServerKind::under_test(), ServerKind::reference()] {
        let plan = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
            .with_observers(&[observer]);
        let mut ensemble = plan.with_config("syncEnabled", "false").start()?;
        write(&ensemble, 1, "/by-a-voter");
        write(&ensemble, OBSERVER_SID, "/by-the-observer");
        wait_for_znode(&ensemble, "/by-a-voter");
        assert_eq!(list_observer_log_files(&ensemble), [""; 0], "{observer}");
        print_line("   the observer reconnects after losing the leader");
        let leader = ensemble.wait_for_leader();
        ensemble.stop(leader);
        // The learners report their old roles until they notice that the leader is gone.
        ensemble.wait_for_leader();
        ensemble.wait_until_all_serving();
        let voter = if leader == 1 { 2 } else { 1 };
        write(&ensemble, voter, "/under-another-leader");
        wait_for_znode(&ensemble, "/under-another-leader");
        print_line("   the observer rejoins after SIGKILL");
        ensemble.kill(OBSERVER_SID);
        ensemble.start_all()?;
        ensemble.assert_members_consistent();
        assert_eq!(list_observer_log_files(&ensemble), [""; 0], "{observer}");
    }
    Ok(())
}

/// Checks that after an observer is promoted to a voter, it has persisted every transaction that it
/// acknowledges, as well as all earlier state.
fn promoted_observer_loses_nothing() -> Result<(), SkipReason> {
    let ours = ServerKind::under_test();
    let plan = EnsembleBuilder::with_voters(&[ours; 3]).with_observers(&[ours]);
    let mut ensemble = plan.with_config("syncEnabled", "false").start()?;
    write(&ensemble, 1, "/before");
    wait_for_znode(&ensemble, "/before");
    let line = ensemble
        .server_line(OBSERVER_SID)
        .replace(":observer", ":participant");
    for sid in ensemble.server_ids() {
        ensemble.stop(sid);
        ensemble.set_config_value(sid, &format!("server.{OBSERVER_SID}"), &line);
    }
    ensemble.set_config_value(OBSERVER_SID, "peerType", "participant");
    ensemble.start_all()?;
    write(&ensemble, OBSERVER_SID, "/as-a-voter");
    ensemble.assert_members_consistent();
    for sid in ensemble.server_ids() {
        ensemble.kill(sid);
    }
    ensemble.start_all()?;
    let state = ensemble.assert_members_consistent();
    assert!(state.contains_key("/before") && state.contains_key("/as-a-voter"));
    assert_ne!(list_observer_log_files(&ensemble), [""; 0]);
    Ok(())
}

fn observer_restarts_after_a_snapshot_download() -> Result<(), SkipReason> {
    require_command("curl")?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (ours, port) = (ServerKind::Oxkeeper, ReservedPort::reserve());
    let plan = EnsembleBuilder::with_voters(&[ours; 3]).with_observers(&[ours]);
    let mut ensemble = plan
        .with_config("syncEnabled", "false")
        .with_config("admin.rateLimiterIntervalInMS", "0")
        .with_config("admin.snapshot.enabled", "true")
        .write_configs(home.path());
    ensemble.set_config_value(OBSERVER_SID, "admin.enableServer", "true");
    ensemble.set_config_value(OBSERVER_SID, "admin.serverPort", &port.number().to_string());
    ensemble.start_all()?;
    write(&ensemble, OBSERVER_SID, "/in-the-snapshot");
    let address = loopback_address(port.number());
    wait_for("the AdminServer", || TcpStream::connect(address).ok());
    let file = home.path().join("download");
    let request = |query: &str| {
        let url = format!("http://{address}/commands/snapshot{query}");
        let output = file.display().to_string();
        let response = run_curl(&["--header", "Authorization: ip", "--output", &output, &url]);
        let body = fs::read(&file).expect("read the download");
        let body = String::from_utf8_lossy(&body).into_owned();
        (response.expect("receive an HTTP response").status, body)
    };
    let (status, body) = request("?streaming=false");
    assert!(
        status == 503 && body.contains("syncEnabled=false"),
        "{body}"
    );
    let (status, body) = request("");
    assert!(status == 200 && body.contains("/in-the-snapshot"), "{body}");
    ensemble.stop(OBSERVER_SID);
    ensemble.start_all()?;
    wait_for_znode(&ensemble, "/in-the-snapshot");
    Ok(())
}
