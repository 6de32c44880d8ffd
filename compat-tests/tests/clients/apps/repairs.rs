//! Follows the repair procedures of `docs/operating/backup.md` and `docs/operating/undo.md`, and
//! checks that the application survives them.
//!
//! With `OX_OLD_PROCEDURE=1`, the scenarios follow the procedures of Oxkeeper 0.6, and must fail.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use compat_tests::cache::repository_root;
use compat_tests::programs::{assert_succeeds, run_oxkeeper};
use compat_tests::server::oxkeeper_binary;
use compat_tests::suite::{SkipReason, print_line};

use super::run::ScenarioRun;
use super::servers::creation_zxid;

const BACKUP_PAGE: &str = "docs/operating/backup.md";
const UNDO_PAGE: &str = "docs/operating/undo.md";
const BROKERS: [&str; 2] = ["broker-1", "broker-2"];
const SOLR_NODES: [&str; 2] = ["node-1", "node-2"];

fn follows_old_procedure() -> bool {
    std::env::var_os("OX_OLD_PROCEDURE").is_some()
}

pub(crate) fn undo_kafka_topic_deletion(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    run.start_application()?;
    restart_in_turn(run, &BROKERS);
    let server = leader_address(run);
    oxkeeper(
        &["shell", "-server", &server, "deleteall", "/brokers/topics"],
        0,
    );
    run.steps.report_step("/brokers/topics is deleted");

    let source = run.ensemble.data_dir(run.ensemble.wait_for_leader());
    let source = source.display().to_string();
    let command = run.retry_until_ok(|_| {
        let history = oxkeeper(&["history", &source, "/brokers/topics"], 0);
        let command = history
            .lines()
            .find(|line| line.contains("oxkeeper restore"));
        command.map(str::to_owned).ok_or(history)
    });
    let command = command.replace("HOST:PORT", &server) + " --yes";
    let words: Vec<_> = command.split_whitespace().skip(1).collect();
    if follows_old_procedure() {
        let (first, _) = words[3].split_once("..").expect("a range");
        let first = i64::from_str_radix(&first[2..], 16).expect("a zxid");
        let at = format!("{:#x}", first - 1);
        let subtree = ["--path", "/brokers/topics", "--only-missing", "--yes"];
        oxkeeper(
            &[
                &["restore", &source, "--at", &at, "--into", &server],
                &subtree[..],
            ]
            .concat(),
            0,
        );
    } else {
        oxkeeper(&words, 0);
    }
    let election = creation_zxid(&run.ensemble, "/controller");
    run_manual_commands(run, UNDO_PAGE, "delete /controller");
    run.retry_until_ok(|run| match creation_zxid(&run.ensemble, "/controller") {
        current if current > election => Ok(()),
        _ => Err("no new controller".to_owned()),
    });
    run.retry_command("whole");
    run.trigger_zookeeper_operation();
    run.steps.report_step("the deletion is undone");
    restart_in_turn(run, &BROKERS);

    // After the restarts, this broker leads every partition.
    run.processes.stop(BROKERS[0]);
    run.measure_stall();
    run.steps
        .report_step("a broker is stopped, and the other takes over");
    run.stop_and_verify_workload();
    Ok(())
}

pub(crate) fn undo_wrong_kafka_retention(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    const DAY_MS: &str = "86400000";
    run.start_idle_application()?;
    run.retry_command(&format!("configure {DAY_MS}"));
    write_with_new_clients(run);
    restart_in_turn(run, &BROKERS);
    write_with_new_clients(run);
    run.retry_command("configure 60000");
    run.retry_command("uses 60000");
    run.steps.report_step("retention.ms is wrong");

    undo_last_value(run, "/config/topics/aged", "60000");
    restart_in_turn(run, &BROKERS);
    run.retry_command(&format!("uses {DAY_MS}"));
    run.steps.report_step("the old retention is in effect");
    write_with_new_clients(run);
    run.trigger_zookeeper_operation();
    run.processes.stop(BROKERS[0]);
    write_with_new_clients(run);
    run.steps
        .report_step("a broker is stopped, and the other takes over");
    run.stop_and_verify_workload();
    Ok(())
}

pub(crate) fn undo_wrong_solr_alias(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    run.start_idle_application()?;
    write_with_new_clients(run);
    run.retry_command("configure load");
    run.retry_command("make later");
    let indexes = list_solr_indexes(run);
    assert_eq!(indexes.len(), 5, "{indexes:?}");
    run.retry_command("configure later");
    run.retry_command("uses later");
    run.steps.report_step("the alias is wrong");

    undo_last_value(run, "/aliases.json", "later");
    run.retry_command("uses load");
    run.steps.report_step("the old alias is in effect");
    restart_in_turn(run, &SOLR_NODES);
    run.retry_command("uses load");
    assert_eq!(list_solr_indexes(run), indexes, "Solr has deleted an index");
    run.steps.report_step("every index is still on disk");
    write_with_new_clients(run);
    run.trigger_zookeeper_operation();
    run.stop_and_verify_workload();
    Ok(())
}

/// Follows the manual's procedure for a znode whose value contains `wrong`.
fn undo_last_value(run: &mut ScenarioRun, path: &str, wrong: &str) {
    let home = run.ensemble.home_dir(run.ensemble.wait_for_leader());
    let config = home.join("zoo.cfg").display().to_string();
    let history = |line: &str| {
        let words = line.split_whitespace().skip(1);
        let words = words.map(|word| if word == "zoo.cfg" { &config } else { word });
        oxkeeper(&Vec::from_iter(words), 0)
    };
    let documented =
        read_manual_block(UNDO_PAGE, "/app/config --op setData").replace("/app/config", path);
    let listing = run.retry_until_ok(|_| {
        let listing = history(&documented);
        if listing.contains(wrong) {
            Ok(listing)
        } else {
            Err(listing)
        }
    });
    // The application has made the change in a session that also writes its own state.
    for options in ["", "--op setData"] {
        let survey = history(&format!(
            "oxkeeper history zoo.cfg / --recursive --since 1h {options}"
        ));
        assert!(!survey.contains("oxkeeper restore"), "{survey}");
    }
    let (_, command) = listing.split_once("  oxkeeper ").expect("a command");
    let words = Vec::from_iter(command.split_whitespace().chain(["--yes"]));
    let applied = oxkeeper(&words, 0);
    assert!(applied.contains("Applied 1 change "), "{applied}");
    run.steps.report_step("the change is undone");
}

pub(crate) fn restore_all_data_under_kafka(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    run.start_idle_application()?;
    write_with_new_clients(run);
    let backup = take_backup(run);
    restart_in_turn(run, &BROKERS);
    write_with_new_clients(run);

    if follows_old_procedure() {
        restore_backup(run, &backup)?;
    } else {
        let first = run.processes.stop(BROKERS[0]);
        write_with_new_clients(run);
        let last = run.processes.stop(BROKERS[1]);
        restore_backup(run, &backup)?;
        run_manual_commands(run, BACKUP_PAGE, "latest_producer_id_block");
        run.processes.start(BROKERS[1], &last);
        write_with_new_clients(run);
        run.processes.start(BROKERS[0], &first);
    }
    run.retry_command("whole");
    write_with_new_clients(run);
    run.stop_and_verify_workload();
    run.trigger_zookeeper_operation();
    for broker in BROKERS {
        let line = run.processes.stop(broker);
        write_with_new_clients(run);
        run.steps
            .report_step(&format!("{broker} is stopped, and the other takes over"));
        run.stop_and_verify_workload();
        run.processes.start(broker, &line);
        run.retry_command("whole");
    }
    Ok(())
}

pub(crate) fn restore_all_data_under_solr(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    run.start_idle_application()?;
    write_with_new_clients(run);
    let backup = take_backup(run);
    restart_in_turn(run, &SOLR_NODES);
    run.retry_command("make later");
    write_with_new_clients(run);
    let indexes = list_solr_indexes(run);
    assert_eq!(indexes.len(), 5, "{indexes:?}");

    if follows_old_procedure() {
        restore_backup(run, &backup)?;
    } else {
        run.retry_command("disconnect");
        let lines = SOLR_NODES.map(|node| run.processes.stop(node));
        restore_backup(run, &backup)?;
        for (node, line) in SOLR_NODES.iter().zip(&lines) {
            run.processes.start(node, line);
        }
        run.retry_command("connect");
    }
    run.retry_command("whole");
    assert_eq!(list_solr_indexes(run), indexes, "Solr has deleted an index");
    write_with_new_clients(run);
    run.trigger_zookeeper_operation();
    run.stop_and_verify_workload();
    let kept = list_solr_indexes(run);
    assert!(indexes.iter().all(|index| kept.contains(index)), "{kept:?}");
    run.steps.report_step("every index is still on disk");
    Ok(())
}

fn list_solr_indexes(run: &ScenarioRun) -> Vec<PathBuf> {
    let homes =
        SOLR_NODES.map(|node| fs::read_dir(run.processes.path(node)).expect("list the home"));
    let cores = homes
        .into_iter()
        .flatten()
        .map(|core| core.expect("a directory entry").path());
    let mut cores: Vec<_> = cores.filter(|core| core.join("data").is_dir()).collect();
    cores.sort();
    cores
}

/// Restarts the processes one at a time, which raises the application's epochs and versions.
fn restart_in_turn(run: &mut ScenarioRun, names: &[&str]) {
    for name in names {
        let line = run.processes.stop(name);
        run.processes.start(name, &line);
        run.retry_command("whole");
    }
    run.steps
        .report_step("the application has had a rolling restart");
}

/// Writes twice to each of Kafka's partitions, each time with a new producer.
fn write_with_new_clients(run: &mut ScenarioRun) {
    for _ in 0..8 {
        run.retry_command("work");
    }
}

fn take_backup(run: &mut ScenarioRun) -> String {
    let file = run.processes.path("backup.tar").display().to_string();
    oxkeeper(&["backup", &leader_address(run), &file], 0);
    run.steps.report_step("a backup is taken");
    file
}

fn restore_backup(run: &mut ScenarioRun, backup: &str) -> Result<(), SkipReason> {
    let before = |run: &ScenarioRun, sid| run.ensemble.data_dir(sid).with_file_name("before");
    let leader = run.ensemble.wait_for_leader();
    run.ensemble.stop_all();
    for sid in run.ensemble.server_ids() {
        let current = run.ensemble.data_dir(sid);
        fs::rename(&current, before(run, sid)).expect("move the data away");
        let data = current.parent().expect("dataDir").display().to_string();
        oxkeeper(&["restore", backup, "--to", &data], 0);
    }
    run.ensemble.start_all()?;
    let before = before(run, leader).display().to_string();
    let differences = oxkeeper(&["compare", &before, &leader_address(run)], 3);
    run.steps.report_step(&format!(
        "the backup is restored, and compare prints {} lines",
        differences.lines().count()
    ));
    Ok(())
}

/// Returns the lines of the page's code block that contains `fragment`.
fn read_manual_block(page: &str, fragment: &str) -> String {
    let page = fs::read_to_string(repository_root().join(page)).expect("read the page");
    let mut blocks = page.split("```").skip(1).step_by(2);
    let block = blocks
        .find(|block| block.contains(fragment))
        .expect("the manual has the block");
    let (_, commands) = block.split_once('\n').expect("the block has lines");
    commands.to_owned()
}

fn run_manual_commands(run: &ScenarioRun, page: &str, fragment: &str) {
    let commands =
        read_manual_block(page, fragment).replace("localhost:2181", &leader_address(run));
    let script = format!("oxkeeper() {{ \"$0\" \"$@\"; }}\n{commands}");
    assert_succeeds(
        Command::new("bash")
            .args(["-ec", &script])
            .arg(oxkeeper_binary()),
    );
}

fn leader_address(run: &ScenarioRun) -> String {
    let leader = run.ensemble.wait_for_leader();
    run.ensemble.client_address(leader).to_string()
}

/// Runs a command that must exit with `code`, and returns all its output.
#[track_caller]
fn oxkeeper(args: &[&str], code: i32) -> String {
    let output = run_oxkeeper(args);
    let text = output.text();
    assert_eq!(output.code(), Some(code), "{args:?}: {text}");
    if args[0] == "restore" && args.contains(&"--yes") {
        print_line(format!(
            "       {}",
            text.lines().last().unwrap_or_default()
        ));
    }
    text
}
