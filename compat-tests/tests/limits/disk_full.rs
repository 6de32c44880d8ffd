//! A full disk must stop the server with a clear message, and nothing acknowledged may be lost.

use std::path::Path;
use std::time::Duration;

use compat_tests::cluster_command::wait_for_run;
use compat_tests::faults::disk::Tmpfs;
use compat_tests::load::{WriteLoad, assert_all_writes_present, count_acknowledged};
use compat_tests::programs::expect_success;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::wire::{Client, op, set_data_body};

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "disk_fills_with_log_records" => check_full_disk("100000", "256"),
        "disk_fills_with_snapshots_and_new_logs" => check_full_disk("2000", "64"),
        small_tree_does_not_fill_its_volume_with_autopurge,
        full_volume_with_nothing_to_purge_is_freed_by_a_restore,
        disk_alarm_shows_whose_files_fill_the_volume,
        exhausted_inodes_raise_the_disk_alarm,
    ]
}

/// Fills a small disk until the server exits. The server must restart once there is more space.
fn check_full_disk(snap_count: &str, preallocate_kb: &str) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let disk = Tmpfs::mount(&home.path().join("disk"), "size=6m")?;
    let setup = ServerSetup::new(ServerKind::under_test(), &home.path().join("server"))
        .with_config("dataDir", &disk.path().join("data").display().to_string())
        .with_config("snapCount", snap_count)
        .with_config("preAllocSize", preallocate_kb);
    let server = setup.start()?;
    let load = WriteLoad::start(server.address(), 0, 4);
    let (status, log) = server.wait_for_exit(Duration::from_secs(120));
    let status = status.unwrap_or_else(|| panic!("the server kept running on a full disk:\n{log}"));
    let written = load.join_writers();
    if ServerKind::under_test() == ServerKind::Oxkeeper {
        // A failed snapshot is only skipped; a failed log write is fatal.
        assert_eq!(status.code(), Some(1), "exit code:\n{log}");
        assert!(
            log.contains("No space left on device"),
            "the log does not report a full disk:\n{log}"
        );
        assert!(
            log.contains("version-2"),
            "the error does not name the file:\n{log}"
        );
        assert!(!log.contains("panicked"), "{log}");
    }
    let acknowledged: usize = count_acknowledged(&written);
    print_line(format!("   full after {acknowledged} acknowledged writes"));

    disk.set_limits("size=64m");
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    assert_all_writes_present(&mut client, &written);
    client.create("/writable-again", b"", 0);
    client.close();
    server.kill();
    Ok(())
}

fn setup_with_autopurge(home: &Path, disk: &Tmpfs) -> ServerSetup {
    ServerSetup::new(ServerKind::Oxkeeper, &home.join("server"))
        .with_config("dataDir", &disk.path().display().to_string())
        .with_config("autopurge.purgeInterval", "1")
}

/// Rewrites the root with 200 kB up to `count` times. Returns the number of acknowledged writes.
fn rewrite_root(client: &mut Client, count: usize) -> usize {
    let body = set_data_body("/", &vec![1; 200_000], -1);
    let is_acknowledged = |_: &usize| {
        client.send(op::SET_DATA, &body);
        client.receive_reply().is_ok_and(|reply| reply.error == 0)
    };
    (0..count).take_while(is_acknowledged).count()
}

fn small_tree_does_not_fill_its_volume_with_autopurge() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let disk = Tmpfs::mount(&home.path().join("disk"), "size=200m")?;
    let setup = setup_with_autopurge(home.path(), &disk);
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    assert_eq!(rewrite_root(&mut client, 500), 500);
    assert!(
        disk.path().join("version-2/log.1").exists(),
        "purged although there is room"
    );
    assert_eq!(rewrite_root(&mut client, 1500), 1500);
    server.kill();
    let server = setup.start()?;
    let (_, stat) = Client::connect(server.address())
        .get("/")
        .expect("the root exists");
    assert_eq!(stat.version, 2000);
    Ok(())
}

fn disk_alarm_shows_whose_files_fill_the_volume() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let disk = Tmpfs::mount(&home.path().join("disk"), "size=40m")?;
    let setup = setup_with_autopurge(home.path(), &disk).with_config("preAllocSize", "64");
    let server = setup.start()?;
    assert_eq!(rewrite_root(&mut Client::connect(server.address()), 6), 6);
    std::fs::write(disk.path().join("neighbor"), vec![1; 36 << 20]).expect("fill the volume");
    server.wait_for_log("MiB are free of 40 MiB, and the server's own files take 1 MiB");
    Ok(())
}

fn exhausted_inodes_raise_the_disk_alarm() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let disk = Tmpfs::mount(&home.path().join("disk"), "size=200m,nr_inodes=100")?;
    let _server = setup_with_autopurge(home.path(), &disk).start()?;
    let config = home.path().join("server/zoo.cfg").display().to_string();
    wait_for_run(&["status", &config], 0, |_| true);
    let files = (0..).map(|number| disk.path().join(format!("empty-{number}")));
    let files = Vec::from_iter(files.take_while(|file| std::fs::write(file, "").is_ok()));
    wait_for_run(&["status", &config], 3, |run| {
        run.stdout
            .contains("disk alarm: the volume has run out of inodes")
    });
    for file in files {
        std::fs::remove_file(file).expect("delete the file");
    }
    wait_for_run(&["status", &config], 0, |_| true);
    Ok(())
}

/// Follows the last resort of DISK-1.
fn full_volume_with_nothing_to_purge_is_freed_by_a_restore() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let disk = Tmpfs::mount(&home.path().join("disk"), "size=40m")?;
    let setup =
        setup_with_autopurge(home.path(), &disk).with_config("snapSizeLimitInKb", "4194304");
    let server = setup.start()?;
    let acknowledged = rewrite_root(&mut Client::connect(server.address()), 300);
    assert!(acknowledged < 300, "the explicit limit was ignored");
    server.wait_for_exit(Duration::from_secs(60));

    let [data, backup] =
        [disk.path(), &home.path().join("backup.tar")].map(|path| path.display().to_string());
    assert_eq!(expect_success(&["purge", &data, "-n", "3"]), "");
    expect_success(&["backup", &data, &backup]);
    expect_success(&["backup", "verify", &backup]);
    std::fs::remove_dir_all(disk.path().join("version-2")).expect("remove the directory");
    expect_success(&["restore", &backup, "--to", &data]);
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    let (_, stat) = client.get("/").expect("the root exists");
    assert_eq!(usize::try_from(stat.version), Ok(acknowledged));
    assert_eq!(rewrite_root(&mut client, 100), 100);
    Ok(())
}
