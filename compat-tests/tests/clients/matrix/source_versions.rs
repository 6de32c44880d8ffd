//! Checks the changes that `oxkeeper trial check` lists against what clients observe on old servers.

use std::process::Command;

use compat_tests::apache::ApacheVersion::{V3_4_14, V3_5_10, V3_6_4, V3_8_0, V3_8_7, V3_9_7};
use compat_tests::output::Capture as _;
use compat_tests::server::{Server, ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{
    Client, NO_WATCHER, add_watch_body, create_body_with_acl, op, path_body, read_body,
};

/// Returns observations, each with a phrase of the warning that announces a change in it.
fn observe(server: &Server, has_persistent_watches: bool) -> [(&'static str, bool); 6] {
    let mut client = Client::connect(server.address());

    for watched in ["/closed", "/open"] {
        client.call(op::EXISTS, &read_body(watched, true));
    }
    let acl = [(31, "ip", "203.0.113.1")];
    let closed = create_body_with_acl("/closed", None, &acl, 0);
    client.call_expecting_success(op::CREATE, &closed);
    client.create("/open", b"", 0);
    let is_notified = client.receive_event().path == "/closed";
    let exists = client.call(op::EXISTS, &read_body("/closed", false));
    let acl = client.call(op::GET_ACL, &path_body("/closed"));
    let removes_as_data_watch = has_persistent_watches && {
        client.call_expecting_success(op::ADD_WATCH, &add_watch_body("/open", 0));
        let removal = client.call(op::REMOVE_WATCHES, &path_body("/open").write_int(2));
        removal.error != NO_WATCHER
    };
    let srvr = server.four_letter_word("srvr").expect("send srvr");
    let latency = srvr.lines().find(|line| line.starts_with("Latency"));
    [
        ("answers exists", exists.error == 0),
        ("sends watch events", is_notified),
        ("answers getACL", acl.error == 0),
        ("remove a persistent watch", removes_as_data_watch),
        (
            "/zookeeper/config",
            client.get("/zookeeper/config").is_some(),
        ),
        ("average latency", latency.expect(&srvr).contains('.')),
    ]
}

pub(super) fn trial_check_lists_the_changes_from_old_servers() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let new = ServerSetup::new(ServerKind::Oxkeeper, &home.path().join("new")).start()?;
    let after = observe(&new, true);
    for version in [V3_4_14, V3_5_10, V3_6_4, V3_8_0, V3_8_7, V3_9_7] {
        let dir = home.path().join(version.to_string());
        let old = ServerSetup::new(ServerKind::Apache(version), &dir).start()?;
        let before = observe(&old, ![V3_4_14, V3_5_10].contains(&version));
        let mut check = Command::new(oxkeeper_binary());
        check.args(["trial", "check"]).arg(dir.join("zoo.cfg"));
        let report = check.capture().stdout;
        for ((phrase, before), (_, after)) in before.into_iter().zip(after) {
            assert_eq!(
                report.contains(phrase),
                before != after,
                "{phrase}: {report}"
            );
        }
    }
    Ok(())
}
