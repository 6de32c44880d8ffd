//! Tests `cluster add-member` and `cluster remove-member`. `OX_MEMBERSHIP_SEEDS` sets the number of
//! random sequences.

mod interruptions;
mod refusals;
mod writers;

use std::fs;

use compat_tests::cluster_command::{cluster, column, config_path, plan};
use compat_tests::ensemble::{Ensemble, EnsembleBuilder, MemberRole, ServerId, wait_for};
use compat_tests::programs::oxkeeper_command;
use compat_tests::server::ServerKind::{self, Oxkeeper};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::wire::Client;
use ox_launch::Process;
use serde_json::json;

use writers::Writer;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "grow_replace_and_shrink" => grow_replace_and_shrink(&three_members_of(&[Oxkeeper; 6])),
        "grow_replace_and_shrink_with_quorum_tls" => {
            let dir = tempfile::tempdir().expect("create a temporary directory");
            let builder = three_members_of(&[Oxkeeper; 6]);
            grow_replace_and_shrink(&builder.with_quorum_tls_and_sasl(dir.path())?)
        },
        "grow_replace_and_shrink_with_apache_members" => {
            let apache = ServerKind::reference();
            let kinds = [Oxkeeper, Oxkeeper, apache, apache, Oxkeeper, Oxkeeper];
            grow_replace_and_shrink(&three_members_of(&kinds))
        },
        interruptions::no_command_costs_the_quorum,
        "member_of_another_ensemble_is_not_promoted" => refusals::foreign_server_is_not_promoted(Oxkeeper),
        "apache_member_of_another_ensemble_is_not_promoted" => {
            refusals::foreign_server_is_not_promoted(ServerKind::reference())
        },
        refusals::unsafe_changes_are_refused,
        refusals::unsupported_ensembles_are_refused,
    ]
}

/// Returns an ensemble whose servers from 4 on are not members yet.
fn three_members_of(kinds: &[ServerKind]) -> EnsembleBuilder {
    let builder = plan(kinds).with_initial_voters(3);
    builder.with_config("reconfigEnabled", "true")
}

fn start_three(builder: &EnsembleBuilder) -> Result<Ensemble, SkipReason> {
    let mut ensemble = builder.build();
    for sid in 1..=3 {
        ensemble.start(sid)?;
    }
    ensemble.wait_until_all_serving();
    Ok(ensemble)
}

fn line_of(ensemble: &Ensemble, sid: ServerId) -> String {
    format!("server.{sid}={}", ensemble.server_line(sid))
}

/// Starts a subcommand of `oxkeeper cluster` on the member `asked`.
fn spawn_command(
    ensemble: &Ensemble,
    asked: ServerId,
    subcommand: &str,
    argument: &str,
) -> Process {
    let config = config_path(ensemble.home_dir(asked));
    let mut command = oxkeeper_command(&["cluster", subcommand, &config, argument]);
    let log = tempfile::NamedTempFile::new_in(ensemble.home_dir(asked)).expect("create a log");
    let (_, log) = log.keep().expect("keep the log");
    Process::spawn(&mut command, &log).expect("run the command")
}

/// Starts a server without data, and with only the `server.N` lines in `text`.
fn start_new_host(ensemble: &mut Ensemble, sid: ServerId, text: &str) -> Result<(), SkipReason> {
    let home = ensemble.home_dir(sid).to_owned();
    for entry in fs::read_dir(&home).expect("list the directory") {
        let path = entry.expect("read the entry").path();
        if path.to_string_lossy().contains("zoo.cfg") {
            fs::remove_file(path).expect("delete the file");
        }
    }
    fs::remove_dir_all(home.join("data")).expect("delete the data");
    fs::create_dir(home.join("data")).expect("create the directory");
    fs::write(home.join("data/myid"), sid.to_string()).expect("write myid");
    for other in ensemble.server_ids() {
        ensemble.update_setup(sid, |setup| {
            setup.without_config(&format!("server.{other}"))
        });
    }
    for line in text.lines().filter(|line| line.starts_with("server.")) {
        let (key, value) = line.split_once('=').expect("a key and a value");
        ensemble.set_config_value(sid, key, value);
    }
    ensemble.start(sid)
}

/// Adds a voter as an operator would, and returns the command's output.
fn add_member(
    ensemble: &mut Ensemble,
    asked: ServerId,
    sid: ServerId,
) -> Result<String, SkipReason> {
    let mut command = spawn_command(ensemble, asked, "add-member", &line_of(ensemble, sid));
    let instructions = command.wait_while_running("the instructions", |log| {
        log.contains("Waiting for member").then(|| log.to_owned())
    });
    start_new_host(ensemble, sid, &instructions)?;
    let (status, output) = command.wait_for_exit(compat_tests::ensemble::ENSEMBLE_TIMEOUT);
    assert!(status.is_some_and(|status| status.success()), "{output}");
    Ok(output)
}

fn grow_replace_and_shrink(builder: &EnsembleBuilder) -> Result<(), SkipReason> {
    let mut ensemble = start_three(builder)?;
    let first_three = [1, 2, 3].map(|sid| ensemble.client_address(sid).to_string());
    let mut writers = Writer::start_both(&first_three.join(","))?;
    let mut wait_for_writes = || writers.iter_mut().for_each(Writer::wait_for_writes);
    wait_for_writes();
    for (sid, result) in [
        (4, "1, 2, 3, 4. The ensemble tolerates 1 "),
        (5, "tolerates 2 "),
    ] {
        let output = add_member(&mut ensemble, 1, sid)?;
        assert!(output.contains(result), "{output}");
        wait_for_writes();
    }

    let operator = config_path(ensemble.home_dir(5));
    ensemble.kill(2);
    ensemble.wait_until_all_serving();
    let removal = cluster(&["remove-member", &operator, "2"]);
    removal.expect_exit(
        0,
        &[
            "stop the server",
            "Voters: 1, 3, 4, 5. The ensemble tolerates 1 ",
        ],
    );
    add_member(&mut ensemble, 5, 6)?;
    wait_for_writes();

    // The replaced host returns with its old data and configuration.
    let leader = ensemble.wait_for_leader();
    ensemble.start(2)?;
    // With quorum SASL, the members do not authenticate to a server that they no longer list.
    let role = wait_for("the old host to reach the members", || {
        let role = ensemble.query_role(2);
        (role.is_some() || ensemble.read_log(2).contains("did not authenticate")).then_some(role)
    });
    assert_ne!(role, Some(MemberRole::Leader));
    let status = cluster(&["status", &operator, "--json"]).json();
    assert_eq!(column(&status["members"], "id"), json!([1, 3, 4, 5, 6]));
    assert_eq!(
        (&status["leader"], &status["failures_tolerated"]),
        (&json!(leader), &json!(2))
    );
    ensemble.stop(2);

    // kazoo knows only the first three servers, so one of them must remain.
    let other = if leader == 4 { 3 } else { 4 };
    for (sid, asked) in [(leader, 5), (other, if leader == 5 { 6 } else { 5 })] {
        let asked = config_path(ensemble.home_dir(asked));
        let result = cluster(&["remove-member", &asked, &sid.to_string(), "--json"]);
        result.expect_success();
        assert_eq!(result.json()["failures_tolerated"], 1);
        ensemble.stop(sid);
        wait_for_writes();
    }
    assert_eq!(ensemble.active_members().len(), 3);
    for sid in ensemble.active_members() {
        let mut client = Client::connect(ensemble.client_address(sid));
        let counts = writers
            .each_ref()
            .map(|writer| writer.assert_nothing_lost(&mut client));
        print_line(format!(
            "   member {sid} has the {counts:?} acknowledged writes"
        ));
    }
    Ok(())
}
