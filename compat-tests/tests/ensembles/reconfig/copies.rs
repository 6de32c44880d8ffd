//! Tests that servers and tools working on a copy of the data stay away from the original ensemble.

use std::fs;
use std::path::Path;
use std::time::Duration;

use compat_tests::ensemble::{Ensemble, ServerId};
use compat_tests::output::Capture as _;
use compat_tests::ports::MemberPorts;
use compat_tests::programs;
use compat_tests::server::{ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;

use super::{ensemble_builder_with_one_initial_voter, read_config_znode, reconfigure_with_retries};

fn configure(home: &Path, name: &str, size: usize) -> Ensemble {
    ensemble_builder_with_one_initial_voter(&vec![ServerKind::under_test(); size])
        .with_initial_voters(size)
        .write_configs(&home.join(name))
}

/// Logs a reconfiguration that keeps the members. Returns the `version=` line's value.
fn log_reconfig(ensemble: &Ensemble) -> String {
    let line = format!("server.1={}", ensemble.server_line(1));
    let text = reconfigure_with_retries(ensemble, Some(&line), None);
    ensemble.wait_for_same_zxid();
    text.rsplit_once('=').expect("a version").1.to_owned()
}

/// Starts an ensemble of two, with a znode and a reconfiguration in its log.
fn start_original(home: &Path) -> Result<Ensemble, SkipReason> {
    let mut original = configure(home, "original", 2);
    original.start_all()?;
    Client::connect(original.client_address(1)).create("/kept", b"", 0);
    log_reconfig(&original);
    original.wait_for_cluster_id();
    Ok(original)
}

/// Copies the data of the original's server 1, which is paused meanwhile as for a volume snapshot.
fn copy_data(original: &mut Ensemble, to: &ServerSetup) {
    fs::create_dir_all(to.snapshot_dir()).expect("create the directory");
    original.pause(1);
    let mut command = programs::command_with_timeout(Duration::from_secs(60), "cp");
    let from = original.member_setup(1).snapshot_dir().join(".");
    programs::assert_succeeds(command.arg("-R").arg(from).arg(to.snapshot_dir()));
    original.resume(1);
}

/// Returns whether the command succeeded, and all of its output.
fn run_tool(args: &[&str]) -> (bool, String) {
    let mut command = programs::command_with_timeout(Duration::from_secs(60), oxkeeper_binary());
    let output = command.args(args).capture();
    let text = output.text();
    (output.status.success(), text)
}

#[track_caller]
fn assert_separate(copy: &Ensemble, sid: ServerId, original: &Ensemble) {
    let text = read_config_znode(copy, sid).expect("a configuration") + &copy.read_log(sid);
    assert!(!text.contains(original.server_line(1)), "{text}");
    assert!(
        Client::connect(copy.client_address(sid))
            .get("/kept")
            .is_some()
    );
}

pub(super) fn copy_forms_its_own_ensemble() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut original = start_original(home.path())?;
    let file = home.path().join("backup.tar").display().to_string();
    assert!(run_tool(&["backup", &original.connect_string(), &file]).0);
    for method in ["restore", "tar", "files"] {
        let mut copy = configure(home.path(), method, 2);
        for sid in [1, 2] {
            let setup = copy.member_setup(sid);
            let data = setup
                .snapshot_dir()
                .with_file_name("")
                .display()
                .to_string();
            match method {
                "restore" => assert!(run_tool(&["restore", &file, "--to", &data]).0),
                "tar" => {
                    programs::assert_succeeds(
                        programs::command_with_timeout(Duration::from_secs(60), "tar")
                            .args(["-xf", &file, "-C", &data]),
                    );
                }
                _ => copy_data(&mut original, setup),
            }
        }
        for _ in 0..2 {
            copy.start_all()?;
            assert_separate(&copy, 1, &original);
            log_reconfig(&copy);
            assert_separate(&copy, 2, &original);
            copy.kill(1);
            copy.kill(2);
        }
    }
    Ok(())
}

pub(super) fn copy_ignores_reconfigurations_in_a_diff() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut original = start_original(home.path())?;
    let mut copy = configure(home.path(), "copy", 2);
    copy_data(&mut original, copy.member_setup(1));
    // A learner activates a reconfiguration when it receives the next one.
    log_reconfig(&original);
    let version = log_reconfig(&original);
    copy_data(&mut original, copy.member_setup(2));
    copy.start_all()?;
    assert_separate(&copy, 1, &original);
    let log = copy.wait_for_log(1, "Getting a diff");
    assert!(!log.contains(&format!("{version} proposed")), "{log}");
    Ok(())
}

pub(super) fn copy_with_a_shared_address_needs_confirmation() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut original = start_original(home.path())?;
    let version = log_reconfig(&original);
    let mut copy = configure(home.path(), "copy", 3);
    for sid in [1, 3] {
        copy_data(&mut original, copy.member_setup(sid));
        copy.set_config_value(sid, "server.2", original.server_line(2));
    }
    original.kill(1);
    original.kill(2);
    let refused = copy.start_expecting_failure(1)?;
    let log = refused.log;
    assert!(
        refused.code == Some(2) && log.contains(&format!("add the line version={version}")),
        "{log}"
    );
    for sid in [1, 3] {
        copy.set_config_value(sid, "version", &version);
        copy.start(sid)?;
    }
    copy.wait_until_serving(3);
    assert_separate(&copy, 3, &original);
    Ok(())
}

/// Checks the guard's false alarm: a pending file in Apache's format that shares no address with the
/// active members.
pub(super) fn own_pending_file_may_move_every_member() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = configure(home.path(), "own", 2);
    ensemble.start_all()?;
    Client::connect(ensemble.client_address(1)).create("/kept", b"", 0);
    let ports = [MemberPorts::reserve(), MemberPorts::reserve()];
    let lines = [1, 2].map(|sid| {
        let (new, client) = (&ports[sid - 1], ensemble.client_address(sid));
        let (host, quorum, election) = (new.host, new.quorum, new.election);
        format!("server.{sid}={host}:{quorum}:{election}:participant;{client}\n")
    });
    for sid in [1, 2] {
        ensemble.kill(sid);
        let pending = ensemble.home_dir(sid).join("zoo.cfg.dynamic.next");
        fs::write(pending, lines.concat() + "version=200000000").expect("write the file");
    }
    // A start that elects no leader must not change the verdict.
    ensemble.start(1)?;
    ensemble.wait_for_log(1, "LOOKING");
    ensemble.kill(1);
    ensemble.start_all()?;
    let config = read_config_znode(&ensemble, 2).expect("a configuration");
    assert!(config.contains(&lines.concat()), "{config}");
    assert!(
        Client::connect(ensemble.client_address(2))
            .get("/kept")
            .is_some()
    );
    Ok(())
}

pub(super) fn copy_does_not_lead_tools_to_the_original() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut original = start_original(home.path())?;
    let file = home.path().join("backup.tar").display().to_string();
    let other = original.client_address(2).to_string();
    let check = |server: &str, refusal: &str| {
        let (is_ok, text) = run_tool(&["backup", server, &file]);
        assert!(!is_ok && text.contains(refusal), "{text}");
        for [tool, verb] in [["doctor", "check"], ["cluster", "status"]] {
            let (_, text) = run_tool(&[tool, verb, server]);
            assert!(!text.contains(&other), "{text}");
        }
    };
    let setup = ServerSetup::new(ServerKind::under_test(), &home.path().join("standalone"))
        .with_config("4lw.commands.whitelist", "srvr");
    copy_data(&mut original, &setup);
    check(&setup.start()?.connect_string(), "is a standalone server");

    let mut copy = configure(home.path(), "apache", 1);
    copy.set_config_value(1, "reconfigEnabled", "false");
    copy.set_config_value(1, "4lw.commands.whitelist", "srvr");
    copy_data(&mut original, copy.member_setup(1));
    copy.start_as(1, ServerKind::reference())?;
    copy.wait_until_serving(1);
    check(&copy.connect_string(), "is not listed in its own");

    let mut unrelated = configure(home.path(), "unrelated", 1);
    unrelated.set_kind(1, ServerKind::reference());
    copy.kill(1);
    for (ensemble, words) in [(&mut copy, "*"), (&mut unrelated, "srvr")] {
        ensemble.set_config_value(1, "4lw.commands.whitelist", words);
        ensemble.start_all()?;
        let (is_ok, text) = run_tool(&["backup", &ensemble.connect_string(), &file]);
        let address: Vec<_> = ensemble.server_line(1).split(':').take(2).collect();
        let expected = format!("Read from the leader, server.1 at {}.", address.join(":"));
        assert!(is_ok && text.contains(&expected), "{text}");
        fs::remove_file(&file).expect("delete the backup");
    }
    Ok(())
}
