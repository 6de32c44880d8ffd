//! Tests the refusals and warnings of an undo, and the situations in which they must not occur.

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use compat_tests::ensemble::{EnsembleBuilder, wait_for};
use compat_tests::faults::mock_cgroup::MockCgroup;
use compat_tests::faults::router::{LinkConditions, Routing};
use compat_tests::lab::Lab;
use compat_tests::output::Capture as _;
use compat_tests::programs::{expect_exit, run_oxkeeper};
use compat_tests::server::{ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::SkipReason;
use compat_tests::txnlog;
use compat_tests::wire::{Client, EPHEMERAL};

use super::scenarios::{Site, delete, read, set};

pub(in crate::disks::restore) fn undo_refuses_another_history() -> Result<(), SkipReason> {
    let (site, other) = (Site::start()?, Site::start()?);
    let ([mut app], [mut unrelated]) = (site.connect(), other.connect());
    for client in [&mut app, &mut unrelated] {
        client.create("/app", b"", 0);
        // The two servers must not create the znode in the same millisecond.
        let created = client.get("/app").expect("the znode").1.ctime;
        wait_for("the clock to advance", || {
            set(client, "/app", "");
            (client.get("/app")?.1.mtime > created).then_some(())
        });
    }
    app.create("/app/job", b"", 0);
    while set(&mut app, "/app", "") < other.server.last_zxid() + 50 {}
    delete(&mut app, &["/app/job"]);
    let options = format!("{} --yes", site.history("/app/job").1[0]);
    let mut command = vec!["restore", &site.config, "--into", &other.config];
    command.extend(options.split(' '));
    expect_exit(&command, 1, &["not have the history", "but it is only at"]);
    // The command's sessions take the other server just past the end of the logs.
    while set(&mut unrelated, "/app", "") < site.server.last_zxid() - 1 {}
    expect_exit(&command, 1, &["the stat of /app contradicts"]);
    assert_eq!(read(&mut unrelated, "/app/job"), None);
    site.restore(&options, 0, &["Applied 1 change "]);
    Ok(())
}

pub(in crate::disks::restore) fn undo_warns_of_an_applications_values() -> Result<(), SkipReason> {
    const WARNING: &str =
        "warning: the undo overwrites 2 values, such as /app/config, that a session";
    let site = Site::start()?;
    let [mut broker, mut script] = site.connect();
    for path in ["/app", "/app/config", "/app/ids"] {
        script.create(path, b"old", 0);
    }
    broker.create("/member", b"", EPHEMERAL);
    for (client, is_application) in [(&mut script, false), (&mut broker, true)] {
        let first = set(client, "/app/ids", &format!("{is_application}"));
        let last = set(client, "/app/config", &format!("{is_application}"));
        let undo = format!("--undo {first:#x}..{last:#x}");
        let text = site.restore(
            &undo,
            0,
            &["keep acting on the wrong value", "Planned 2 changes"],
        );
        assert_eq!(text.contains(WARNING), is_application, "{text}");
        let text = site.restore(&format!("{undo} --path /app/config"), 0, &["restart"]);
        assert!(!text.contains("warning"), "{text}");
    }
    Ok(())
}

pub(in crate::disks::restore) fn undo_works_through_a_lagging_follower() -> Result<(), SkipReason> {
    // A local session is opened without a transaction, so only the sync waits for the leader.
    for has_local_sessions in ["false", "true"] {
        let mut lab = Lab::create(3, Routing::Hosts, 1)?;
        let plan = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
            .with_sample_timing()
            .with_config("localSessionsEnabled", has_local_sessions);
        let mut ensemble = lab.build(plan);
        ensemble.start_all()?;
        let (leader, follower) = (ensemble.wait_for_leader(), ensemble.learner_ids()[0]);
        let link = LinkConditions {
            delay: Duration::from_millis(200),
            ..LinkConditions::default()
        };
        lab.router.set_conditions(&[follower], link);
        let config = |sid| ensemble.home_dir(sid).join("zoo.cfg").display().to_string();
        let (sources, into) = ([config(leader), config(follower)], config(follower));
        let [mut app, mut writer] =
            [(); 2].map(|()| Client::connect(ensemble.client_address(leader)));
        for path in ["/busy", "/app", "/app/a"] {
            app.create(path, b"old", 0);
        }
        for source in &sources {
            let first = set(&mut app, "/busy", "") + 1;
            delete(&mut app, &["/app/a", "/app"]);
            let range = format!("{first:#x}..{:#x}", first + 1);
            let command = [
                "restore", source, "--undo", &range, "--path", "/app", "--into", &into, "--yes",
            ];
            let is_done = AtomicBool::new(false);
            let output = std::thread::scope(|scope| {
                scope.spawn(|| {
                    while !is_done.load(Ordering::Relaxed) {
                        set(&mut writer, "/busy", "");
                    }
                });
                let output = run_oxkeeper(&command);
                is_done.store(true, Ordering::Relaxed);
                output
            });
            assert!(output.status.success(), "{output:?}");
            set(&mut app, "/busy", "");
            assert_eq!(read(&mut app, "/app/a"), Some(("old".into(), 0)));
        }
    }
    Ok(())
}

pub(in crate::disks::restore) fn purged_deletion_is_undone_with_a_backup() -> Result<(), SkipReason>
{
    let home = tempfile::tempdir().expect("create a temporary directory");
    let [config, backup] =
        ["zoo.cfg", "backup.tar"].map(|name| home.path().join(name).display().to_string());
    let setup = ServerSetup::new(ServerKind::under_test(), home.path());
    let server = setup.start()?;
    Client::connect(server.address()).create("/app", b"old", 0);
    server.terminate();
    let server = setup.start_and_snapshot()?;
    expect_exit(&["backup", &config, &backup], 0, &[]);
    delete(&mut Client::connect(server.address()), &["/app"]);
    let range = format!("{0:#x}..{0:#x}", server.last_zxid());
    let history = ["history", &config, "/app"];
    expect_exit(&history, 0, &[&format!("--undo {range} ")]);
    server.terminate();
    let server = setup.start_and_snapshot()?;
    let dir = setup.snapshot_dir();
    let mut purged = txnlog::files_by_zxid(&dir, "snapshot.");
    purged.pop();
    purged.push(txnlog::files_by_zxid(&dir, "log.").remove(0));
    for (_, file) in purged {
        fs::remove_file(file).expect("remove the file");
    }

    let text = expect_exit(&history, 0, &[&format!("cannot undo {range}"), "a backup"]);
    assert!(!text.contains("oxkeeper restore"), "{text}");
    let undo = [&config, "--undo", &range, "--into", &config, "--yes"];
    expect_exit(&[&["restore"], &undo[..]].concat(), 1, &["older than"]);
    expect_exit(&[&["restore", &backup], &undo[..]].concat(), 0, &[]);
    let mut app = Client::connect(server.address());
    assert_eq!(read(&mut app, "/app"), Some(("old".into(), 0)));
    Ok(())
}

pub(in crate::disks::restore) fn only_a_restore_into_a_server_is_limited_to_half_the_memory()
-> Result<(), SkipReason> {
    const MEMORY_MIB: u64 = 200;
    let cgroup = MockCgroup::new(MEMORY_MIB)?;
    let site = Site::start()?;
    let [mut app] = site.connect();
    app.create("/mode", b"good", 0);
    for index in 0..MEMORY_MIB * 7 / 10 * 4 {
        app.create(&format!("/{index}"), &[b'v'; 256 << 10], 0);
    }
    let zxid = set(&mut app, "/mode", "bad");
    let config = &site.config;
    let expect = |line: &str, code, fragment: &str| {
        let wrapper = cgroup.wrapper();
        let mut command = Command::new(wrapper[0]);
        command.args(&wrapper[1..]).arg(oxkeeper_binary());
        command
            .args(line.split(' '))
            .capture()
            .expect_exit(code, &[fragment]);
    };
    expect(
        &format!("backup {config} {config}.tar"),
        0,
        "contains the state at",
    );
    expect(
        &format!("restore {config}.tar --to {config}.restored"),
        0,
        "565 znodes",
    );
    let into = format!("restore {config} --path /mode --into {config} --yes");
    let undo = format!("{into} --undo {zxid:#x}..{zxid:#x}");
    for line in [&undo, &format!("{into} --at {:#x}", zxid - 1)] {
        expect(line, 1, "half of the available memory");
    }
    // On a busy machine, the commands outlast the idle session.
    let [mut app] = site.connect();
    assert_eq!(read(&mut app, "/mode"), Some(("bad".into(), 1)));
    cgroup.set_limit(4 * MEMORY_MIB);
    expect(&undo, 0, "Applied 1 change ");
    Ok(())
}
