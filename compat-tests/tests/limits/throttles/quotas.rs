//! Setting and enforcing quotas on a running ensemble.

use std::fs;

use compat_tests::cluster_command::{config_path, connect, plan, wait_for_run};
use compat_tests::ensemble::Ensemble;
use compat_tests::programs::run_oxkeeper;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{ALL_PERMISSIONS, BAD_ARGUMENTS, EPHEMERAL, QUOTA_EXCEEDED};
use rustix::process::Signal;

use super::overload::try_create;

fn enforce_quotas(ensemble: &Ensemble, sid: usize) {
    let path = config_path(ensemble.home_dir(sid));
    let text = fs::read_to_string(&path).expect("read zoo.cfg");
    fs::write(&path, text + "enforceQuota=true\n").expect("write zoo.cfg");
    ensemble.server(sid).send_signal(Signal::HUP);
    ensemble.wait_for_log(sid, "enforceQuota changed from the default to true");
}

pub(crate) fn reload_enforces_and_logs_quotas() -> Result<(), SkipReason> {
    let mut ensemble = plan(&[ServerKind::Oxkeeper; 3]).start()?;
    ensemble.wait_until_all_serving();
    let (leader, followers) = (ensemble.wait_for_leader(), ensemble.learner_ids());
    let address = ensemble.client_address(followers[0]);
    let config = config_path(ensemble.home_dir(followers[0]));
    let server = address.to_string();
    let shell =
        |command: &[&str]| run_oxkeeper(&[&["shell", "-q", "-server", &server], command].concat());
    let doctor = || run_oxkeeper(&["doctor", "check", &config]).text();
    let mut client = connect(address);
    client.create("/hard", b"", 0);
    client.create("/soft", b"", 0);

    enforce_quotas(&ensemble, followers[0]);
    shell(&["setquota", "-N", "1", "/hard"]).expect_exit(0, &["enforceQuota is off"]);
    assert_eq!(try_create(&mut client, "/hard/a", 0), 0);
    let note = format!(
        "member {} has enforceQuota=true, but the leader",
        followers[0]
    );
    wait_for_run(&["status", &config], 0, |run| run.text().contains(&note));
    assert!(
        doctor().contains("the hard quotas of /hard are not enforced"),
        "{}",
        doctor()
    );

    enforce_quotas(&ensemble, leader);
    assert_eq!(shell(&["setquota", "-n", "1", "/soft"]).text().trim(), "");
    assert_eq!(try_create(&mut client, "/hard/b", 0), QUOTA_EXCEEDED);
    ensemble.wait_for_log(
        leader,
        "Quota exceeded: /hard [current count=3, hardCountLimit=1]",
    );
    for number in 0..20 {
        assert_eq!(try_create(&mut client, &format!("/soft/{number}"), 0), 0);
    }
    let log = ensemble.wait_for_log(
        leader,
        "Quota exceeded: /soft [current count=21, softCountLimit=1]",
    );
    assert!(log.matches("Quota exceeded").count() <= 3, "{log}");

    enforce_quotas(&ensemble, followers[1]);
    assert!(
        doctor().contains("any client can change the hard quotas of /hard"),
        "{}",
        doctor()
    );
    shell(&["setAcl", "-R", "/zookeeper/quota", "world:anyone:r"]).expect_success();
    ensemble.wait_for_same_zxid();
    assert!(!doctor().contains("QUOTA-3"), "{}", doctor());
    Ok(())
}

pub(crate) fn quota_is_set_during_the_memory_alarm() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("memoryLimitInMb", "1")
        .with_config("enforceQuota", "true")
        .start()?;
    let address = server.address().to_string();
    let shell =
        |command: &[&str]| run_oxkeeper(&[&["shell", "-q", "-server", &address], command].concat());
    let mut client = connect(server.address());
    let acl = [(ALL_PERMISSIONS, "ip", "127.0.0.0/8")];
    client.set_acl("/zookeeper/quota", &acl);
    for path in ["/a", "/b"] {
        client.create(path, &vec![b'x'; 530_000], 0);
    }
    assert_eq!(try_create(&mut client, "/a/leak", 0), BAD_ARGUMENTS);
    assert_eq!(try_create(&mut client, "/b/lock", EPHEMERAL), 0);

    shell(&["setquota", "-N", "1", "/a"]).expect_success();
    shell(&["setquota", "-B", "123456789012", "/a"]).expect_success();
    // An interrupted command leaves this state.
    client.delete("/zookeeper/quota/a/zookeeper_stats");
    shell(&["setquota", "-N", "1", "/a"]).expect_success();
    assert_eq!(
        try_create(&mut client, "/a/leak", EPHEMERAL),
        QUOTA_EXCEEDED
    );
    for name in ["", "/zookeeper_limits", "/zookeeper_stats"] {
        shell(&["getAcl", &format!("/zookeeper/quota/a{name}")]).expect_exit(0, &["127.0.0.0/8"]);
    }
    Ok(())
}
