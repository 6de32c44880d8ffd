//! Tests that trouble stays visible in the timeline after it is over.

use compat_tests::cluster_command::{cluster, config_path, connect, plan, wait_for_run};
use compat_tests::ensemble::wait_for;
use compat_tests::faults::tracer::{AttachedTracer, FaultInjection, SyscallFault, require_strace};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;

pub(super) fn lost_quorum_is_shown_after_all_members_restart() -> Result<(), SkipReason> {
    let mut ensemble = plan(&[ServerKind::Oxkeeper; 3]).start()?;
    let leader = ensemble.wait_for_leader();
    let followers = ensemble.learner_ids();
    let config = config_path(ensemble.home_dir(leader));
    let file = ensemble.data_dir(leader).with_file_name("oxkeeper.events");
    let wait_until_saved = |text: &str| {
        wait_for(text, || {
            std::fs::read_to_string(&file)
                .ok()
                .filter(|saved| saved.contains(text))
        })
    };
    connect(ensemble.client_address(leader)).create("/secret", b"", 0);
    let lost = format!(
        "lost follower {}; voters left, including the leader: 2 of 3",
        followers[0]
    );
    ensemble.kill(followers[0]);
    wait_until_saved(&lost);
    ensemble.kill(followers[1]);
    let saved = wait_until_saved("lost the quorum");
    assert!(
        !saved.contains("secret") && !saved.contains("\"session\":\""),
        "{saved}"
    );
    ensemble.kill(leader);

    ensemble.start_all()?;
    let run = wait_for_run(&["events", &config], 0, |_| true);
    for text in [&lost, "lost the quorum", "ensemble events reach back to"] {
        assert!(run.stdout.contains(text), "{run:?}");
    }
    Ok(())
}

pub(super) fn slow_disk_and_slow_writes_are_recorded() -> Result<(), SkipReason> {
    require_strace()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_config("maxSessionTimeout", "600000");
    let server = setup.start()?;
    let mut client = connect(server.address());
    let injection = FaultInjection {
        call: "fsync,fdatasync,msync".to_owned(),
        fault: SyscallFault::Delay(400_000),
        when: None,
        file: None,
    };
    let trace = home.path().join("trace");
    let _tracer = AttachedTracer::attach(
        &server,
        "SyncThread:0",
        &injection,
        &setup.snapshot_dir(),
        &trace,
    );
    let config = config_path(home.path());
    wait_for("both events", || {
        client.set_data("/", b"");
        let timeline = cluster(&["events", &config]).stdout;
        let expected = ["slow disk: fsync takes", "the slowest stage is 'synced'"];
        expected
            .iter()
            .all(|text| timeline.contains(text))
            .then_some(())
    });
    Ok(())
}
