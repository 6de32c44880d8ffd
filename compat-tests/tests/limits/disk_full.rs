//! A full disk must stop the server with a clear message, and nothing acknowledged may be lost.

use std::time::Duration;

use compat_tests::faults::disk::Tmpfs;
use compat_tests::load::WriteLoad;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::wire::Client;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "disk_fills_with_log_records" => check_full_disk("100000", "256"),
        "disk_fills_with_snapshots_and_new_logs" => check_full_disk("2000", "64"),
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
    let acknowledged: usize = written
        .iter()
        .map(|written| written.acknowledged_count())
        .sum();
    print_line(format!("   full after {acknowledged} acknowledged writes"));

    disk.set_limits("size=64m");
    let server = setup.start()?;
    let mut client = Client::connect(server.address());
    written
        .iter()
        .for_each(|written| written.assert_writes_present(&mut client));
    client.create("/writable-again", b"", 0);
    client.close();
    server.kill();
    Ok(())
}
