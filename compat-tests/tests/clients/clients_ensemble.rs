//! Runs kazoo and the Java client against three servers whose leader is restarted repeatedly,
//! alternating between SIGTERM and SIGKILL.
//!
//! The driver programs are those of `clients`. A restart coincides with the start of a step, and an
//! interrupted step is retried. By default every third step has a restart; `OX_STEPS_PER_RESTART=1`
//! gives every step one.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};
use std::time::Duration;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder};
use compat_tests::programs::{ClientProgram, compile_java, java_command, kazoo_command};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase, count_from_env, print_line};
use compat_tests::test_cases;

/// The timeout for a client program, including repeated steps.
const WAIT_TIMEOUT: Duration = Duration::from_secs(900);

/// The test steps to skip, each with the reason.
type SkippedSteps<'a> = &'a [(&'a str, &'a str)];

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "kazoo_client_api" => {
            let client = kazoo_command(WAIT_TIMEOUT, "client_api.py")?;
            let why = "it requires a standalone server with ID 1";
            run_with_leader_restarts(client, &[("session", why)])
        },
        "kazoo_recipes" => {
            let client = kazoo_command(WAIT_TIMEOUT, "recipes.py")?;
            run_with_leader_restarts(client, &[])
        },
        "java_client_api" => {
            let class_path = compile_java()?;
            let client = java_command(WAIT_TIMEOUT, &class_path, "ClientApi");
            let why = "it requires the empty config of a standalone server";
            run_with_leader_restarts(client, &[("stepConfig", why)])
        },
    ]
}

/// Configures an ensemble with the settings that the client test programs need: extended znode
/// types and a superuser (super:secret).
fn configure_ensemble() -> Ensemble {
    EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .with_property("zookeeper.extendedTypesEnabled", "true")
        .with_property(
            "zookeeper.DigestAuthenticationProvider.superDigest",
            "super:lK75jTNcA+U9vtVEw5vB51mj/w4=",
        )
        .build()
}

/// Runs a client program to completion while the leader is restarted repeatedly.
fn run_with_leader_restarts(
    mut client: Command,
    skipped_steps: SkippedSteps<'_>,
) -> Result<(), SkipReason> {
    let steps_per_restart = count_from_env("OX_STEPS_PER_RESTART", 3);
    let mut ensemble = configure_ensemble();
    ensemble.start_all()?;
    client.arg(ensemble.connect_string()).arg("unsettled");
    for (step, why) in skipped_steps {
        print_line(format!("   without {step}: {why}"));
        client.arg(format!("without={step}"));
    }
    let (mut program, lines) = ClientProgram::start(client.stderr(Stdio::null()));
    let (mut printed, mut restarts, mut started) = (Vec::new(), 0, BTreeSet::new());
    while let Ok(line) = lines.recv() {
        let is_new = line.starts_with("begin ") && started.insert(line.clone());
        printed.push(line);
        if is_new && started.len().is_multiple_of(steps_per_restart) {
            restart_leader(&mut ensemble, restarts)?;
            restarts += 1;
        }
    }
    let status = program.wait();
    assert!(status.success(), "{status}:\n{}", printed.join("\n"));
    let again = printed
        .iter()
        .filter(|line| line.starts_with("interrupted "))
        .count();
    let count = printed.last().map_or("no output", String::as_str);
    print_line(format!(
        "   {count}; {restarts} leader restarts, {again} steps retried"
    ));
    assert!(
        0 < restarts,
        "no leader was restarted:\n{}",
        printed.join("\n")
    );
    ensemble.assert_members_consistent();
    Ok(())
}

fn restart_leader(ensemble: &mut Ensemble, restarts: usize) -> Result<(), SkipReason> {
    let leader = ensemble.wait_for_leader();
    if restarts.is_multiple_of(2) {
        ensemble.kill(leader);
    } else {
        ensemble.stop(leader);
    }
    ensemble.start(leader)?;
    ensemble.wait_until_all_serving();
    Ok(())
}
