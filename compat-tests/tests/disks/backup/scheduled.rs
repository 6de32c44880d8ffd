//! Runs the command of the systemd backup unit against a server.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use compat_tests::cache;
use compat_tests::output::Capture as _;
use compat_tests::programs::expect_success;
use compat_tests::server::{ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;

pub(crate) fn systemd_unit_keeps_verified_backups() -> Result<(), SkipReason> {
    let root = cache::repository_root();
    let unit = fs::read_to_string(root.join("docker/packages/service/zookeeper-backup.service"));
    let unit = unit.expect("read the unit");
    let command = unit
        .lines()
        .find_map(|line| line.strip_prefix("ExecStart=/usr/share/zookeeper/"));
    let command = command.expect("the unit runs a script of the package");

    let home = tempfile::tempdir().expect("create a temporary directory");
    let backups = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path());
    let server = setup.start()?;
    let run = |keep: &str| {
        let output = Command::new("sh")
            .args(["-c", command])
            .env(
                "OXKEEPER_BIN",
                oxkeeper_binary().canonicalize().expect("the binary"),
            )
            .env("ZOOCFGDIR", home.path())
            .env("BACKUP_FILE", backups.path().join("zk.tar"))
            .env("BACKUP_KEEP", keep)
            .current_dir(&root)
            .capture();
        let entries = fs::read_dir(&backups).expect("list the directory");
        let mut files: Vec<PathBuf> = entries
            .map(|entry| entry.expect("an entry").path())
            .collect();
        files.sort();
        (output, files)
    };
    let mut client = Client::connect(server.address());
    let mut written = Vec::new();
    for path in ["/1", "/2", "/3"] {
        client.create(path, b"", 0);
        let (output, files) = run("2");
        assert!(output.status.success(), "{output:?}");
        written.extend(files.last().cloned());
        assert_eq!(files, written[written.len().saturating_sub(2)..]);
    }
    client.close();
    server.terminate();
    let newest = written[2].display().to_string();
    assert!(expect_success(&["snapshot", "dump", &newest]).contains("/3"));

    let assert_fails_without_effect = |keep, code| {
        let (output, files) = run(keep);
        assert_eq!(output.code(), Some(code), "{output:?}");
        assert_eq!(files, written[1..]);
    };
    assert_fails_without_effect("0", 2);
    fs::write(setup.snapshot_dir().join("snapshot.3"), "junk").expect("write the file");
    assert_fails_without_effect("1", 3);
    fs::remove_dir_all(setup.snapshot_dir()).expect("remove the directory");
    assert_fails_without_effect("1", 1);
    Ok(())
}
