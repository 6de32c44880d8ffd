//! The memory limit and the alarms.

use compat_tests::ensemble::EnsembleBuilder;
use compat_tests::mntr::fetch_metric;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{BAD_ARGUMENTS, Client, create_request_body, op};

/// A value of which two exceed a limit of 1 MiB.
fn large_value() -> Vec<u8> {
    vec![b'x'; 600_000]
}

pub(crate) fn try_create(client: &mut Client, path: &str, flags: i32) -> i32 {
    client
        .call(op::CREATE, &create_request_body(path, b"", flags))
        .error
}

pub(crate) fn leader_rejects_growth_until_data_is_deleted() -> Result<(), SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_config("memoryLimitInMb", "1")
        .start()?;
    ensemble.wait_until_all_serving();
    let (leader, follower) = (ensemble.wait_for_leader(), ensemble.learner_ids()[0]);
    let alarm = || fetch_metric(ensemble.server(follower), "ext_memory_alarm");
    let wait_for_log = |text: &str| {
        ensemble.wait_for_log(leader, text);
    };
    let mut writer = Client::connect(ensemble.client_address(follower));
    writer.create("/a", &large_value(), 0);
    assert_eq!(alarm(), 0.0);
    writer.create("/b", &large_value(), 0);
    assert_eq!(alarm(), 1.0);
    assert_eq!(try_create(&mut writer, "/c", 0), BAD_ARGUMENTS);
    wait_for_log("memory alarm raised");
    wait_for_log(&format!(
        "memoryLimitInMb count=1 last_session={:#x}",
        writer.session
    ));

    let mut other = Client::connect(ensemble.client_address(follower));
    assert!(other.get("/b").is_some());
    other.delete("/b");
    assert_eq!(alarm(), 0.0);
    writer.create("/c", b"", 0);
    wait_for_log("memory alarm cleared");
    ensemble.assert_members_consistent();
    Ok(())
}

pub(crate) fn data_above_the_memory_limit_is_loaded() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path());
    let server = setup
        .clone()
        .with_config("diskAlarmThresholdInMb", "0")
        .start()?;
    let mut client = Client::connect(server.address());
    for path in ["/a", "/b", "/c"] {
        client.create(path, &large_value(), 0);
    }
    let alarms = ["ext_memory_alarm", "ext_disk_alarm"];
    assert_eq!(alarms.map(|name| fetch_metric(&server, name)), [0.0; 2]);
    assert!(fetch_metric(&server, "ext_tree_memory_limit_bytes") > 1e7);
    server.terminate();

    let server = setup
        .with_config("memoryLimitInMb", "1")
        .with_config("diskAlarmThresholdInMb", "1000000000000")
        .start()?;
    let mut client = Client::connect(server.address());
    assert!(client.get("/c").is_some());
    assert_eq!(try_create(&mut client, "/d", 0), BAD_ARGUMENTS);
    assert_eq!(alarms.map(|name| fetch_metric(&server, name)), [1.0; 2]);
    server.wait_for_log("disk alarm raised");
    let config = home.path().join("zoo.cfg").display().to_string();
    let facts = ["memory alarm: the tree uses 1 MiB", "disk alarm: "];
    for [tool, verb] in [
        ["cluster", "status"],
        ["doctor", "check"],
        ["trial", "check"],
    ] {
        compat_tests::programs::expect_exit(&[tool, verb, &config], 3, &facts);
    }
    Ok(())
}
