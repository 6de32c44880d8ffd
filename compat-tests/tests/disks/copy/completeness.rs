//! Tests that the commands that traverse a server count or name every znode that they omit.

use compat_tests::programs::{expect_exit, expect_success_with_stderr};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;

use super::mock_keeper::{MockKeeper, Quirk};

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![
        wrong_child_counts_and_owners_hide_nothing,
        wrong_child_counts_hide_no_large_znode,
        unreadable_znodes_are_named,
        concurrent_deletions_are_only_counted,
        requests_grow_linearly_with_znodes,
    ]
}

fn wrong_child_counts_and_owners_hide_nothing() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let to = home.path().display().to_string();
    let znodes = [
        ("/a", Quirk::None),
        ("/a/container", Quirk::Owner(i64::MIN)),
        ("/a/container/empty", Quirk::Owner(i64::MIN)),
        ("/a/lock", Quirk::Owner(7)),
        ("/a/negative", Quirk::ChildCount(-3)),
        ("/a/negative/x", Quirk::None),
        ("/a/ttl", Quirk::Owner(i64::MIN + 5000)),
        ("/a/ttl/x", Quirk::None),
        ("/a/zero", Quirk::ChildCount(0)),
        ("/a/zero/x", Quirk::None),
    ];
    let keeper = &MockKeeper::start(&znodes).address;
    let counts = [
        r#""skipped_ephemerals":1"#,
        r#""skipped_reserved":2"#,
        r#""loaded":true"#,
    ];
    expect_exit(&["copy", keeper, "--to", &to, "--json"], 0, &counts);
    let (export, _) = expect_success_with_stderr(&["export", keeper, "/a"]);
    assert_eq!(expect_success_with_stderr(&["export", &to, "/a"]).0, export);
    let (found, _) = expect_success_with_stderr(&["shell", "-server", keeper, "find", "/a"]);
    for (path, _) in znodes {
        assert_eq!(
            export.lines().any(|line| line == path),
            path != "/a/lock",
            "{path}"
        );
        assert!(found.lines().any(|line| line == path), "{path}");
    }
    let smaller = &MockKeeper::start(&znodes[..znodes.len() - 1]).address;
    expect_exit(
        &["compare", keeper, smaller, "--ignore-stat"],
        3,
        &["- /a/zero/x\n"],
    );
    expect_exit(&["export", &to, "/"], 0, &["skipped 3 reserved znodes"]);
    expect_exit(&["compare", &to, &to], 0, &["Skipped 1 reserved znode"]);
    Ok(())
}

fn unreadable_znodes_are_named() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let to = home.path().display().to_string();
    let keeper = MockKeeper::start(&[
        ("/ghost", Quirk::Unreadable),
        ("/\u{fffd}", Quirk::Unreadable),
    ]);
    let keeper = &keeper.address;
    let messages = ["cannot read /ghost: its parent lists it", "not valid UTF-8"];
    expect_exit(&["export", keeper, "/"], 3, &messages);
    expect_exit(&["compare", keeper, keeper], 4, &messages);
    expect_exit(&["copy", keeper, "--to", &to], 1, &messages);
    assert!(!home.path().join("version-2").exists());
    Ok(())
}

fn concurrent_deletions_are_only_counted() -> Result<(), SkipReason> {
    let keeper = MockKeeper::start(&[
        ("/gone", Quirk::Deleted),
        ("/locks", Quirk::Busy),
        ("/locks/recreated", Quirk::Unreadable),
    ]);
    let keeper = &keeper.address;
    expect_exit(
        &["export", keeper, "/"],
        0,
        &["skipped 2 znodes deleted during"],
    );
    expect_exit(&["compare", keeper, keeper, "--ignore-stat"], 0, &["equal"]);
    Ok(())
}

fn requests_grow_linearly_with_znodes() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let to = home.path().display().to_string();
    let [small, large] = [30, 300].map(|count| {
        let paths: Vec<_> = (0..count).map(|index| format!("/{index}")).collect();
        let quirks = [Quirk::None, Quirk::Deleted, Quirk::Unreadable]
            .into_iter()
            .cycle();
        let znodes: Vec<_> = paths.iter().map(String::as_str).zip(quirks).collect();
        let keeper = MockKeeper::start(&znodes);
        expect_exit(&["export", &keeper.address, "/"], 3, &[]);
        expect_exit(&["compare", &keeper.address, &keeper.address], 4, &[]);
        expect_exit(&["copy", &keeper.address, "--to", &to], 1, &[]);
        keeper.work()
    });
    assert!(large <= 10 * small, "{small} grew to {large}");
    Ok(())
}

#[expect(clippy::unnecessary_wraps, reason = "every test case has this type")]
fn wrong_child_counts_hide_no_large_znode() -> Result<(), SkipReason> {
    let keeper = MockKeeper::start(&[
        ("/negative", Quirk::ChildCount(-3)),
        ("/negative/queue", Quirk::ChildCount(50_000)),
        ("/zero", Quirk::ChildCount(0)),
        ("/zero/queue", Quirk::ChildCount(50_000)),
    ]);
    expect_exit(
        &["doctor", "check", &keeper.address],
        4,
        &["/negative/queue", "/zero/queue"],
    );
    Ok(())
}
