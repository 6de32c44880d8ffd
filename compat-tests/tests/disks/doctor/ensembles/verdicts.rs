//! Tests that the doctor and `cluster status` do not mistake one bad member for a lost quorum,
//! whether they are given its address or its `zoo.cfg`.

use std::fs;

use compat_tests::ensemble::{ClientPorts, Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::output::CommandOutput;
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, op, reconfig_body};

use super::super::{run_doctor, run_oxkeeper};
use super::ALLOWED_COMMANDS;

const AT_RISK: &str = "QUORUM-1 (warning): quorum at risk";

fn plan(first: ServerKind) -> EnsembleBuilder {
    EnsembleBuilder::with_voters(&[first, ServerKind::Oxkeeper, ServerKind::Oxkeeper])
        .with_config("4lw.commands.whitelist", ALLOWED_COMMANDS)
}

fn start(plan: &EnsembleBuilder) -> Result<Ensemble, SkipReason> {
    let ensemble = plan.start()?;
    Client::connect(ensemble.client_address(1)).close();
    Ok(ensemble)
}

fn address_and_config(ensemble: &Ensemble, sid: ServerId) -> [String; 2] {
    let config = ensemble.home_dir(sid).join("zoo.cfg");
    [
        ensemble.client_address(sid).to_string(),
        config.display().to_string(),
    ]
}

fn wait_until_leaderless(ensemble: &Ensemble, sid: ServerId) {
    wait_for("a member without a leader", || {
        std::net::TcpStream::connect(ensemble.client_address(sid)).ok()?;
        ensemble
            .send_four_letter_word(sid, "srvr")
            .contains("not currently serving")
            .then_some(())
    });
}

fn stop_first_member(ensemble: &mut Ensemble) {
    ensemble.stop(1);
    ensemble.wait_for_leader();
    ensemble.wait_until_all_serving();
}

/// Asserts that a command prints all `texts`, and does not declare an outage.
#[track_caller]
fn assert_no_outage(output: &CommandOutput, texts: &[&str]) {
    let all = format!("{}{}", output.stdout, output.stderr);
    assert!(
        texts.iter().all(|text| all.contains(text)),
        "{texts:?}\n{all}"
    );
    for claim in ["quorum lost", "is unavailable", "no quorum"] {
        assert!(!all.contains(claim), "{all}");
    }
    assert_eq!(output.code(), Some(3), "{all}");
}

/// Asserts that the check of a stopped member reports the state of the ensemble only in notes.
#[track_caller]
fn assert_may_start(config: &str, note: &str) {
    let output = run_doctor(&["check", config]);
    assert!(
        output.stderr.contains("note: NET-1") && output.stderr.contains(note),
        "{output:?}"
    );
    assert!(
        matches!(output.code(), Some(0 | 4)) && !output.stdout.contains("QUORUM-1"),
        "{output:?}"
    );
}

fn status(target: &str) -> CommandOutput {
    run_oxkeeper(&["cluster", "status", target])
}

pub(super) fn fenced_member() -> Result<(), SkipReason> {
    let plan = plan(ServerKind::Oxkeeper).client_ports(ClientPorts::InClientPortKey);
    let mut ensemble = start(&plan)?;
    ensemble.wait_for_cluster_id();
    stop_first_member(&mut ensemble);
    let [address, config] = address_and_config(&ensemble, 1);
    assert_may_start(&config, "unknown: server.2, server.3");
    fs::write(ensemble.data_dir(1).join("oxkeeper.meta"), "corrupt").expect("write the file");
    for (whitelist, by_address) in [
        (ALLOWED_COMMANDS, "Data state: fenced"),
        ("srvr", "does not allow mntr"),
    ] {
        ensemble.set_config_value(1, "4lw.commands.whitelist", whitelist);
        ensemble.start(1)?;
        wait_for("the member to be fenced, and to reach its peers", || {
            let text = status(&config).stdout;
            (text.contains("fenced") && text.contains("serving: 2 of 3")).then_some(())
        });
        assert_no_outage(&run_doctor(&["check", &address]), &[AT_RISK, by_address]);
        assert_no_outage(
            &run_doctor(&["check", &config]),
            &[AT_RISK, "Data state: fenced"],
        );
        ensemble.kill(1);
    }
    // One bad directory of two says nothing about the majority of three.
    let [_, intact] = address_and_config(&ensemble, 2);
    let check = || run_doctor(&["check", &config, &intact]);
    assert_no_outage(&check(), &["The ensemble has a leader"]);
    ensemble.kill(2);
    ensemble.kill(3);
    assert_no_outage(
        &check(),
        &["A member that was not checked", "only the files"],
    );
    Ok(())
}

/// Stops member 1, and restarts it with peer ports that lead nowhere.
pub(super) fn isolated_member(kind: ServerKind) -> Result<(), SkipReason> {
    let mut ensemble = start(&plan(ServerKind::Oxkeeper))?;
    let [address, config] = address_and_config(&ensemble, 1);
    stop_first_member(&mut ensemble);
    assert_no_outage(&run_doctor(&["check", &address]), &["NET-1 (problem)"]);
    assert_may_start(&config, "QUORUM-1: 2 of 3");

    let ports = [(); 3].map(|()| [(); 2].map(|()| ReservedPort::reserve()));
    for (sid, [quorum, election]) in (1..).zip(&ports) {
        let line = format!(
            "127.0.0.1:{}:{};{}",
            quorum.number(),
            election.number(),
            ensemble.client_address(sid)
        );
        ensemble.set_config_value(1, &format!("server.{sid}"), &line);
    }
    ensemble.start_as(1, kind)?;
    ensemble.wait_for_log(1, "LOOKING");
    wait_until_leaderless(&ensemble, 1);
    for target in [&address, &config] {
        // Without a leader, Apache ZooKeeper does not list its members.
        let (doctor, health) = if kind != ServerKind::Oxkeeper && *target == address {
            ("cannot list the members", "Health: unknown")
        } else {
            (AT_RISK, "serving: 2 of 3")
        };
        assert_no_outage(
            &run_doctor(&["check", target]),
            &["running but not serving", doctor],
        );
        assert_no_outage(&status(target), &[health]);
    }
    Ok(())
}

/// From here, frozen members look the same as members that serve behind a partition.
pub(super) fn silent_majority() -> Result<(), SkipReason> {
    let mut ensemble = start(&plan(ServerKind::Oxkeeper))?;
    let targets = address_and_config(&ensemble, 1);
    ensemble.stop(1);
    ensemble.pause(2);
    ensemble.pause(3);
    ensemble.start(1)?;
    ensemble.wait_for_log(1, "LOOKING");
    wait_until_leaderless(&ensemble, 1);
    std::thread::scope(|scope| {
        for target in &targets {
            scope.spawn(move || {
                assert_no_outage(
                    &run_doctor(&["check", target]),
                    &["unknown: server.2, server.3"],
                )
            });
            scope.spawn(move || {
                assert_no_outage(&status(target), &["Health: unknown", "2 unknown"])
            });
        }
    });
    ensemble.kill(2);
    ensemble.kill(3);
    let lost = run_doctor(&["check", &targets[1]]);
    assert!(
        lost.stdout.contains("QUORUM-1 (problem): quorum lost"),
        "{lost:?}"
    );
    Ok(())
}

pub(super) fn removed_member() -> Result<(), SkipReason> {
    let plan = plan(ServerKind::Oxkeeper)
        .with_config("reconfigEnabled", "true")
        .with_config("skipACL", "yes");
    let ensemble = start(&plan)?;
    let removed = ensemble.learner_ids()[0];
    let request = reconfig_body(None, Some(&removed.to_string()), None, -1);
    Client::connect(ensemble.client_address(ensemble.wait_for_leader()))
        .call_expecting_success(op::RECONFIG, &request);
    let [address, _] = address_and_config(&ensemble, removed);
    let text = "is not in the ensemble's configuration";
    let output = wait_for("the new configuration", || {
        Some(status(&address)).filter(|output| output.stdout.contains("serving: 2 of 2"))
    });
    assert_no_outage(&output, &[text, &address]);
    let output = run_doctor(&["check", &address]);
    assert!(output.stdout.contains(text), "{output:?}");
    Ok(())
}
