//! Follows the output of `history` after a deletion, and tests `restore --undo`.

pub(super) mod guards;
mod oracle;
pub(super) mod random;
pub(super) mod scenarios;

use compat_tests::programs::expect_exit;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, op, version_body};

pub(super) fn repeated_deletion_is_attributed_and_undone() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = ServerSetup::new(ServerKind::under_test(), home.path()).start()?;
    let [config, log] =
        ["zoo.cfg", "server.log"].map(|name| home.path().join(name).display().to_string());
    let [mut app, mut first, mut second] = [(); 3].map(|()| Client::connect(server.address()));
    let delete = |client: &mut Client, path: &str| {
        client.call(op::DELETE, &version_body(path, -1));
    };
    for path in ["/jobs", "/jobs/a", "/jobs/b"] {
        app.create(path, b"old", 0);
    }
    delete(&mut first, "/jobs/a");
    app.create("/jobs/between", b"old", 0);
    delete(&mut first, "/jobs/b");
    delete(&mut first, "/jobs");
    let text = expect_exit(&["history", &config, "/jobs", "--recursive"], 0, &[]);
    assert!(!text.contains("undo"), "{text}");
    delete(&mut second, "/jobs/between");
    delete(&mut second, "/jobs");
    let culprit = format!("{:#x} from 127.0.0.1", second.session);
    second.close();
    for path in ["/jobs", "/jobs/a", "/jobs/after"] {
        app.create(path, b"new", 0);
    }

    let history = ["history", &config, "/jobs", "--since", "1h"];
    let text = expect_exit(
        &history,
        0,
        &["of /jobs removed 4 znodes in 4 transactions", &culprit],
    );
    assert!(!text.contains("--server-log"), "{text}");
    let (_, command) = text.split_once("  oxkeeper ").expect("a command");
    let command = Vec::from_iter(command.split_whitespace().chain(["--yes"]));
    expect_exit(&command, 3, &["Applied", "keep   /jobs/a: "]);
    for (name, value) in [
        ("a", "new"),
        ("after", "new"),
        ("b", "old"),
        ("between", "old"),
    ] {
        let (data, _) = app.get(&format!("/jobs/{name}")).expect(name);
        assert_eq!(data.as_deref(), Some(value.as_bytes()), "{name}");
    }

    server.terminate();
    assert!(!expect_exit(&history, 0, &["--server-log"]).contains(&culprit));
    expect_exit(
        &["history", &config, "/jobs", "--server-log", &log],
        0,
        &[&culprit],
    );
    let other_log = ["history", &config, "/jobs", "--server-log", "/dev/null"];
    let text = expect_exit(&other_log, 0, &["The given logs lack the session"]);
    assert!(!text.contains("add --server-log"), "{text}");
    Ok(())
}
