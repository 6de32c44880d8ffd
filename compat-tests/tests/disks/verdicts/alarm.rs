//! The restart alarm and the preflight's users, in the cases that the search does not judge.

use std::process::Command;

use compat_tests::ensemble::wait_for;
use compat_tests::output::Capture as _;
use compat_tests::programs::oxkeeper_command;
use compat_tests::server::oxkeeper_binary;
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use rustix::process::Signal;

use super::certificates::{Certificate, issue_script};
use super::layout::{KeyStore, Layout};
use super::site::{Site, USER};
use super::wait::{ALARM_DELAY, poll};

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![
        alarm_names_the_file_only_to_a_privileged_caller,
        hung_file_delays_neither_status_nor_shutdown,
        password_in_an_option_makes_the_alarm_conditional,
        root_checks_as_the_servers_user,
        restore_and_check_say_that_the_data_belongs_to_root,
        doctor_of_a_third_user_passes_only_while_the_server_checks_itself,
        doctor_reports_a_read_only_volume,
        configuration_from_a_pipe_raises_no_alarm,
        reconfiguration_raises_no_alarm,
        unlisted_member_raises_the_alarm,
        unlisted_member_of_a_pod_raises_no_alarm,
        lost_files_are_saved_despite_an_invalid_configuration,
        check_needs_neither_the_working_directory_nor_a_regular_file,
        probes_of_the_doctor_cause_no_finding,
    ]
}

/// Waits for the restart alarm of member 1 for as long as it can take, and returns its log line.
fn await_alarm(site: &mut Site) -> Option<String> {
    poll(ALARM_DELAY, || {
        let log = site.process().read_log();
        let last = log.lines().rfind(|line| line.contains("restart alarm "))?;
        last.contains("restart alarm raised")
            .then(|| last.to_owned())
    })
}

fn with_store(key_store: KeyStore) -> Layout {
    Layout {
        key_store,
        ..Layout::default()
    }
}

fn alarm_names_the_file_only_to_a_privileged_caller() -> Result<(), SkipReason> {
    let mut site = Site::start(with_store(KeyStore::Pem))?;
    site.shell("chown 0 tls/store.pem; chmod 600 tls/store.pem");
    let alarm = await_alarm(&mut site).expect("an alarm");
    assert!(!alarm.contains("new options"), "{alarm}");
    site.run(&[], "cluster status").expect_exit(
        3,
        &[
            "degraded",
            "restart alarm",
            "store.pem",
            "Permission denied",
        ],
    );
    let (member, _) = site.anonymous_status().expect("a status");
    assert_eq!(
        (&member["health"], &member["alarms"][0]),
        (&"degraded".into(), &"restart".into())
    );
    assert!(!member.to_string().contains("store.pem"), "{member}");
    assert!(site.ask(1, "mntr").contains("zk_ext_restart_alarm\t1\n"));
    assert_eq!(site.ask(1, "ruok"), "imok");
    site.run(&[], "status").expect_success();

    site.shell(&format!("chown {USER} tls/store.pem"));
    site.process().wait_for_log("restart alarm cleared");
    assert!(site.ask(1, "mntr").contains("zk_ext_restart_alarm\t0\n"));
    site.run(&[], "cluster status").expect_success();
    Ok(())
}

fn hung_file_delays_neither_status_nor_shutdown() -> Result<(), SkipReason> {
    let mut site = Site::start(with_store(KeyStore::Pem))?;
    site.shell("mkfifo pipe; mv pipe tls/store.pem");
    let alarm = await_alarm(&mut site).expect("an alarm");
    assert!(alarm.contains("has taken over 15 s"), "{alarm}");
    let (member, _) = site.anonymous_status().expect("a status");
    assert_eq!(member["health"], "degraded");
    site.write().expect("the server still serves");
    site.stop(1, Signal::TERM);
    Ok(())
}

fn password_in_an_option_makes_the_alarm_conditional() -> Result<(), SkipReason> {
    let mut site = Site::start(with_store(KeyStore::PasswordInOption))?;
    let issue = issue_script(site.layout, Certificate::Valid, "new-secret");
    site.shell(&format!("{issue}; cat ../issued/store >tls/store.p12"));
    let alarm = await_alarm(&mut site).expect("an alarm");
    assert!(
        alarm.contains("a restart with new options may work"),
        "{alarm}"
    );
    assert!(!alarm.contains("secret"), "{alarm}");
    Ok(())
}

fn root_checks_as_the_servers_user() -> Result<(), SkipReason> {
    let mut site = Site::start(Layout::default())?;
    site.shell("chown -R 0:0 data/version-2");
    let denied = "data/version-2: Permission denied";
    let running = format!("checked as user {USER}, who runs the server");
    site.run(&[], "serve --check-config")
        .expect_exit(3, &[denied, &running]);
    site.run(&[], "doctor check")
        .expect_exit(3, &["DIR-2", denied]);
    site.run(&[], "trial check").expect_exit(3, &[denied]);
    // The next server of `zkServer.sh restart` would run as root.
    site.run(&["OXKEEPER_CHECK_AS_CALLER=1"], "serve --check-config")
        .expect_success();

    site.stop(1, Signal::KILL);
    let assumed = format!("assuming that the server runs as user {USER}");
    for (command, code) in [
        ("serve --check-config", 0),
        ("doctor check", 4),
        ("trial check", 0),
    ] {
        site.run(&[], command)
            .expect_exit(code, &[denied, &assumed]);
    }
    Ok(())
}

fn restore_and_check_say_that_the_data_belongs_to_root() -> Result<(), SkipReason> {
    let mut site = Site::start(Layout::default())?;
    let running = site.run(&[], "serve --check-config");
    assert!(!running.stdout.contains("assuming"), "{}", running.stdout);
    site.stop(1, Signal::TERM);
    site.shell("mv data old");
    let (old, data) = (site.home(1).join("old"), site.home(1).join("data"));
    let mut restore = oxkeeper_command(&["restore", "--at", "0x1"]);
    let restored = restore.arg(old).arg("--to").arg(&data).capture();
    restored.expect_exit(0, &[&format!("chown -R USER {}\n", data.display())]);
    site.run(&[], "serve --check-config")
        .expect_exit(0, &["assuming that it runs as user 0."]);
    Ok(())
}

fn doctor_of_a_third_user_passes_only_while_the_server_checks_itself() -> Result<(), SkipReason> {
    let mut site = Site::start(Layout::default())?;
    site.shell("echo autopurge.purgeInterval=1 >>conf/zoo.cfg");
    let other = [
        "setpriv",
        "--reuid=65534",
        "--regid=65534",
        "--clear-groups",
    ];
    let skipped = "permissions were not checked";
    site.run(&other, "doctor check").expect_exit(0, &[skipped]);
    site.stop(1, Signal::TERM);
    site.run(&other, "doctor check").expect_exit(1, &[skipped]);
    // A volume that belongs to root and to the server's group, as with `fsGroup` in Kubernetes.
    site.shell("chown 0 data; chmod g+w data");
    let (user, group) = (format!("--reuid={USER}"), format!("--regid={USER}"));
    site.run(
        &["setpriv", &user, &group, "--clear-groups"],
        "doctor check",
    )
    .expect_success();
    Ok(())
}

fn doctor_reports_a_read_only_volume() -> Result<(), SkipReason> {
    let mut site = Site::start(Layout::default())?;
    site.stop(1, Signal::TERM);
    let data = site.home(1).join("data").display().to_string();
    let script = r#"mount --bind -o ro "$0" "$0" && exec "$@""#;
    site.run(
        &["unshare", "--mount", "sh", "-c", script, &data],
        "doctor check",
    )
    .expect_exit(4, &["Read-only file system"]);
    Ok(())
}

fn configuration_from_a_pipe_raises_no_alarm() -> Result<(), SkipReason> {
    let mut site = Site::create(Layout::default())?;
    site.shell("mv conf/zoo.cfg text; mkfifo conf/zoo.cfg");
    site.spawn(1, &[]);
    site.shell("cat text >conf/zoo.cfg");
    site.wait_until_serving();
    site.shell("rm conf/zoo.cfg");
    assert_eq!(await_alarm(&mut site), None);
    Ok(())
}

fn reconfiguration_raises_no_alarm() -> Result<(), SkipReason> {
    let mut site = Site::create(Layout {
        is_ensemble: true,
        has_reconfig: true,
        ..Layout::default()
    })?;
    site.shell("for file in ../member-*/conf/zoo.cfg; do echo skipACL=yes >>$file; done");
    (1..=3).for_each(|id| site.spawn(id, &[]));
    site.wait_until_serving();
    let address = site.members[0].ports.client_address().to_string();
    let reconfig = ["shell", "-server", &address, "reconfig", "-remove", "3"];
    Command::new(oxkeeper_binary())
        .args(reconfig)
        .capture()
        .expect_success();
    let config = site.home(1).join("conf/zoo.cfg");
    wait_for("the rewritten zoo.cfg", || {
        std::fs::read_to_string(&config)
            .ok()
            .filter(|text| text.contains("dynamicConfigFile"))
    });
    assert_eq!(await_alarm(&mut site), None);
    Ok(())
}

fn unlisted_member_raises_the_alarm() -> Result<(), SkipReason> {
    let alarm = await_alarm(&mut unlist_member(&[])?).expect("an alarm");
    assert!(alarm.contains("My id 1 not in the peer list"), "{alarm}");
    Ok(())
}

fn unlisted_member_of_a_pod_raises_no_alarm() -> Result<(), SkipReason> {
    let mut site = unlist_member(&["OXKEEPER_LAUNCHER_WRITES_MEMBERS=1"])?;
    assert_eq!(await_alarm(&mut site), None);
    site.shell("echo 7 >data/myid");
    let alarm = await_alarm(&mut site).expect("an alarm");
    assert!(alarm.contains("My id 7 not in the peer list"), "{alarm}");
    Ok(())
}

/// Starts an ensemble with these variables, and deletes the own line of member 1 from its `zoo.cfg`.
fn unlist_member(variables: &[&str]) -> Result<Site, SkipReason> {
    let mut site = Site::create(Layout {
        is_ensemble: true,
        ..Layout::default()
    })?;
    (1..=3).for_each(|id| site.spawn(id, variables));
    site.wait_until_serving();
    site.shell("sed -i /^server.1=/d conf/zoo.cfg");
    Ok(site)
}

fn probes_of_the_doctor_cause_no_finding() -> Result<(), SkipReason> {
    let mut site = Site::start(Layout {
        is_ensemble: true,
        has_quorum_tls: true,
        ..with_store(KeyStore::Pem)
    })?;
    site.shell("for file in ../member-*/conf/zoo.cfg; do echo 4lw.commands.whitelist=srvr,conf >>$file; done");
    for id in 1..=3 {
        let process = site.members[id - 1].process.as_ref().expect("a server");
        process.send_signal(Signal::HUP);
        process.wait_for_log("configuration reloaded");
    }
    site.run(&[], "doctor check");
    for id in 1..=3 {
        // This flushes the log.
        site.stop(id, Signal::TERM);
        let log = site.home(id).with_file_name(format!("{id}.log"));
        let report = Command::new(oxkeeper_binary())
            .args(["doctor", "check"])
            .arg(log)
            .capture();
        assert!(!report.text().contains("TLS-1"), "{}", report.text());
    }
    Ok(())
}

fn lost_files_are_saved_despite_an_invalid_configuration() -> Result<(), SkipReason> {
    let mut site = Site::start(Layout::default())?;
    site.shell("rm data/version-2/snapshot.*");
    site.process().wait_for_log("files alarm raised");
    site.run(&[], "serve --check-config")
        .expect_exit(3, &["files alarm", "oxkeeper backup"]);
    site.shell("echo tickTime=2s >>conf/zoo.cfg");
    site.shell("../oxkeeper backup conf/zoo.cfg saved; ../oxkeeper backup verify saved");
    await_alarm(&mut site).expect("an alarm");
    site.run(&[], "cluster status")
        .expect_exit(3, &["restart alarm", "tickTime"]);
    Ok(())
}

fn check_needs_neither_the_working_directory_nor_a_regular_file() -> Result<(), SkipReason> {
    let mut site = Site::create(Layout::default())?;
    site.shell("echo dataDir=./member-1/data >>conf/zoo.cfg");
    site.spawn(1, &[]);
    site.wait_until_serving();
    site.shell(
        "config=$PWD/conf/zoo.cfg; cd conf; chown 0 .; ../../oxkeeper serve --check-config $config",
    );
    site.shell("cd ..; cat member-1/conf/zoo.cfg | ./oxkeeper serve --check-config /dev/stdin >report; if grep 'warning.*assuming' report; then exit 1; fi");
    Ok(())
}
