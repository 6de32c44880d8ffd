//! Tests connect strings with a chroot, and credential and export files in unusual forms.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use compat_tests::ensemble::{Ensemble, EnsembleBuilder};
use compat_tests::programs::{expect_exit, expect_failure, expect_success_with_stderr};
use compat_tests::server::{ServerKind, oxkeeper_binary};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::Client;

use super::start;

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![
        chroot_selects_a_subtree,
        received_snapshot_needs_no_log,
        whitespace_in_credentials_is_kept_and_named,
        invalid_exports_are_rejected_early_and_briefly,
        oversized_value_is_named_with_the_limit,
    ]
}

fn oversized_value_is_named_with_the_limit() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start(ServerKind::under_test(), &home.path().join("server"))?;
    let address = server.connect_string();
    let file = home.path().join("export").display().to_string();
    let write_export = |length| {
        let value = "a".repeat(length);
        let text = format!("oxkeeper export 2\n/app\n/app/large\n| {value}\n/app/small\nend\n");
        fs::write(&file, text).expect("write the file");
    };
    // The request has 75 bytes besides the value.
    let largest = 0xfffff - 75;
    write_export(largest + 1);
    let (_, warning) = expect_success_with_stderr(&["import", &file, &address]);
    assert!(
        warning.contains("/app/large needs a request of 1048576 bytes, so jute.maxbuffer"),
        "{warning}"
    );
    expect_exit(
        &["import", &file, &address, "--yes"],
        1,
        &["largest znode is /app/large", "raise jute.maxbuffer"],
    );
    write_export(largest);
    assert_eq!(
        expect_success_with_stderr(&["import", &file, &address]).1,
        ""
    );
    expect_success_with_stderr(&["import", &file, &address, "--yes"]);
    Ok(())
}

fn chroot_selects_a_subtree() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start(ServerKind::under_test(), &home.path().join("server"))?;
    let mut client = Client::connect(server.address());
    for path in ["/prod", "/prod/kafka", "/prod/kafka/brokers"] {
        client.create(path, b"", 0);
    }
    let address = server.connect_string();
    let [kafka, other, invalid] =
        ["/prod/kafka", "/other", "/a//b"].map(|chroot| format!("{address}{chroot}"));
    let [file, copy, backup, config] = ["export", "copy", "backup.tar", "server/zoo.cfg"]
        .map(|name| home.path().join(name).display().to_string());
    assert_eq!(
        expect_success_with_stderr(&["export", &kafka, "/brokers"]),
        expect_success_with_stderr(&["export", &address, "/prod/kafka/brokers"])
    );
    expect_success_with_stderr(&["export", &kafka, "/", "--to", &file]);
    expect_success_with_stderr(&["backup", &config, &backup]);
    expect_exit(
        &["copy", &kafka, "--to", &copy],
        0,
        &["chroot /prod/kafka is ignored"],
    );
    client.create("/prod/outside", b"", 0);
    expect_exit(
        &["compare", &copy, &kafka],
        0,
        &["Only the chroot", "equal: 2 znodes"],
    );
    expect_exit(
        &["compare", &copy, &address],
        3,
        &["Skipped 3 reserved znodes"],
    );
    for command in [
        &["import", &file, &kafka, "--yes"][..],
        &["restore", &backup, "--into", &kafka, "--yes"],
    ] {
        client.create("/prod/kafka/new", b"", 0);
        expect_exit(&["compare", &copy, &kafka], 3, &["+ /prod/kafka/new"]);
        expect_exit(command, 0, &["This includes 1 deletion."]);
        assert!(client.get("/prod/kafka/new").is_none() && client.get("/prod/outside").is_some());
    }
    expect_exit(
        &["import", &file, &other, "--yes"],
        1,
        &["outside the chroot /other"],
    );
    expect_exit(
        &["compare", &kafka, &other],
        1,
        &["/prod/kafka and /other differ"],
    );
    expect_exit(&["compare", &copy, &other], 1, &["exists in neither"]);
    expect_exit(&["export", &invalid, "/"], 1, &["not a valid znode path"]);
    Ok(())
}

fn whitespace_in_credentials_is_kept_and_named() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start(ServerKind::under_test(), home.path())?;
    for (path, credentials) in [("/plain", "ann:secret"), ("/padded", "ann:secret ")] {
        let mut client = Client::connect(server.address());
        client.authenticate(credentials);
        client.create(path, b"", 0);
        client.set_acl(path, &[(31, "auth", "")]);
    }
    let (address, file) = (
        server.connect_string(),
        home.path().join("auth").display().to_string(),
    );
    for (text, path, code, message) in [
        ("\u{feff} \t\r\nann:secret\r\n  \n", "/plain", 0, "/plain"),
        ("ann:secret \n", "/padded", 0, "/padded"),
        ("ann:secret \n", "/plain", 1, "auth:1: the whitespace"),
        ("ann: secret\n", "/plain", 1, "auth:1: the whitespace"),
        ("ann:secret\r", "/plain", 1, "auth:1: a carriage return"),
        ("ann:secret2\n", "/plain", 1, "are wrong"),
    ] {
        fs::write(&file, text).expect("write the file");
        let printed = expect_exit(
            &["export", &address, path, "--digest-auth-file", &file],
            code,
            &[message],
        );
        assert!(!printed.contains("secret"), "{printed}");
    }
    Ok(())
}

fn invalid_exports_are_rejected_early_and_briefly() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start(ServerKind::under_test(), home.path())?;
    let (address, file) = (
        server.connect_string(),
        home.path().join("export").display().to_string(),
    );
    let long = "\u{fc}".repeat(100_000);
    for (text, message) in [
        (
            format!("oxkeeper export 2\r\r/a\r| {long}\r\rend\r"),
            "carriage return",
        ),
        (
            format!("oxkeeper export 2\n/{long}/\nend\n"),
            "not a valid znode path",
        ),
        (
            format!("oxkeeper export 2\n/a\nacl {long}\nend\n"),
            "line 3: invalid ACL",
        ),
    ] {
        fs::write(&file, text).expect("write the file");
        let printed = expect_failure(&["import", &file, &address]);
        assert!(printed.len() < 2000, "{} bytes", printed.len());
        assert!(printed.contains(message), "{printed}");
    }
    let valid = format!("oxkeeper export 2\n/a\n| {long}\nend\n");
    for (input, is_valid) in [(valid.into_bytes(), true), (vec![0; 4 << 20], false)] {
        let mut command = Command::new(oxkeeper_binary());
        command
            .args(["import", "-", &address])
            .stdin(Stdio::piped());
        let mut child = command.spawn().expect("run oxkeeper");
        let is_consumed = child
            .stdin
            .take()
            .expect("a pipe")
            .write_all(&input)
            .is_ok();
        let status = child.wait().expect("wait for oxkeeper");
        assert_eq!((is_consumed, status.success()), (is_valid, is_valid));
    }
    Ok(())
}

fn received_snapshot_needs_no_log() -> Result<(), SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_config("forceSnapshotSync", "true")
        .build();
    ensemble.use_separate_log_dirs();
    ensemble.start(1)?;
    ensemble.start(2)?;
    ensemble.wait_until_all_serving();
    let mut client = Client::connect(ensemble.client_address(1));
    client.create("/app", b"", 0);
    client.close();
    ensemble.start_all()?;
    let export = |ensemble: &Ensemble, sid| {
        let config = ensemble.home_dir(sid).join("zoo.cfg");
        compat_tests::programs::run_oxkeeper(&["export", &config.to_string_lossy(), "/"])
            .status
            .code()
    };
    assert_eq!(export(&ensemble, 3), Some(0));

    (1..=3).for_each(|sid| ensemble.kill(sid));
    let [lost, unmounted] = [1, 3].map(|sid| ensemble.home_dir(sid).join("logs/version-2"));
    fs::remove_file(lost.join("log.100000001")).expect("remove the log");
    fs::remove_dir_all(unmounted).expect("remove the directory");
    assert_eq!([1, 3].map(|sid| export(&ensemble, sid)), [Some(3); 2]);

    // An incomplete copy has the same files as a member that has logged nothing.
    for dir in [lost, ensemble.home_dir(1).join("data/version-2")] {
        fs::remove_file(dir.join("oxkeeper.synced")).expect("remove the sync marker");
    }
    assert_eq!(export(&ensemble, 1), Some(3));
    Ok(())
}
