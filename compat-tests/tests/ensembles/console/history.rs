//! Tests which descendants, ACLs and users the console's history shows.

use compat_tests::cluster_command::plan;
use compat_tests::ensemble::wait_for;
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{ANN_DIGEST, OPEN_ACL};
use serde_json::{Value, json};

use super::cluster_commands::start_ensemble;
use super::{
    AUTHENTICATED_HEADERS, HOST_HEADER, connect_as, create_private_znode, get, get_json,
    post_change, start,
};

const SUPERUSER_HEADERS: &str = "Host: 127.0.0.1\r\nAuthorization: digest super:secret\r\n";

fn history(port: &ReservedPort, headers: &str, path: &str) -> Value {
    get_json(port, headers, &format!("history?path={path}"))
}

fn deleted_paths(history: &Value) -> Vec<&Value> {
    let changes = history["changes"].as_array().expect("a list").iter();
    let deletions = changes.filter(|change| change["what"] == "deleted");
    deletions.map(|change| &change["path"]).collect()
}

pub(super) fn descendants_need_ancestors_that_could_be_listed() -> Result<(), SkipReason> {
    let (_home, server, port) = start("read")?;
    let mut ann = connect_as(&server, "ann:secret");
    ann.create("/t", b"", 0);
    for path in ["/t/private", "/t/opened"] {
        create_private_znode(&mut ann, path, b"");
    }
    for path in [
        "/t/private/a",
        "/t/opened/a",
        "/t/opened/b",
        "/t/opened/b/c",
    ] {
        ann.create(path, b"", 0);
    }
    // These names were gone before anyone else could list their ancestor.
    ann.delete("/t/opened/a");
    ann.delete("/t/opened/b/c");
    ann.set_acl("/t/opened", OPEN_ACL);
    for path in [
        "/t/private/a",
        "/t/private",
        "/t/opened/b",
        "/t/opened",
        "/t",
    ] {
        ann.delete(path);
    }
    let anonymous = history(&port, HOST_HEADER, "/t");
    assert_eq!(
        deleted_paths(&anonymous),
        ["/t", "/t/opened", "/t/opened/b"]
    );
    assert_eq!(anonymous["page"]["total"], 7, "{anonymous}");
    for headers in [AUTHENTICATED_HEADERS, SUPERUSER_HEADERS] {
        assert_eq!(deleted_paths(&history(&port, headers, "/t")).len(), 7);
    }
    server.terminate();
    Ok(())
}

pub(super) fn password_hashes_are_masked() -> Result<(), SkipReason> {
    let (_home, server, port) = start("read")?;
    create_private_znode(&mut connect_as(&server, "ann:secret"), "/ann", b"");
    let acl = |headers| history(&port, headers, "/ann")["changes"][0]["after"]["text"].clone();
    assert_eq!(acl(AUTHENTICATED_HEADERS), "digest:ann:x:cdrwa");
    assert_eq!(acl(SUPERUSER_HEADERS), format!("digest:{ANN_DIGEST}:cdrwa"));
    server.terminate();
    Ok(())
}

pub(super) fn large_deleted_subtree_is_shown_without_descendants() -> Result<(), SkipReason> {
    let (_home, server, port) = start("read")?;
    let mut client = connect_as(&server, "ann:secret");
    client.create("/t", b"", 0);
    let paths = Vec::from_iter((0..70).map(|number| format!("/t/{number}")));
    for path in &paths {
        client.create(path, &vec![0xff; 1_000_000], 0);
    }
    for path in paths.iter().map(String::as_str).chain(["/t"]) {
        client.delete(path);
    }
    let history = history(&port, HOST_HEADER, "/t");
    assert_eq!(deleted_paths(&history), ["/t"]);
    assert!(
        history["notes"].to_string().contains("too large"),
        "{history}"
    );
    server.terminate();
    Ok(())
}

pub(super) fn user_of_another_members_console_is_named() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let plan = plan(&[ServerKind::Oxkeeper; 3])
        .with_config("admin.console", "write")
        .with_config(
            "DigestAuthenticationProvider.superDigest",
            super::SUPER_DIGEST,
        );
    let (_ensemble, [first, second, _]) = start_ensemble(&plan, home.path())?;
    let open = json!({"scheme": "world", "id": "anyone", "permissions": "cdrwa"});
    let create =
        json!({"what": "create", "path": "/a", "data": "", "kind": "persistent", "acl": [open]});
    let bare_password = "Host: 127.0.0.1\r\nAuthorization: digest password\r\n";
    assert_eq!(
        post_change(&first, bare_password, &create.to_string()).status,
        200
    );
    let czxid = get(&first, HOST_HEADER, "znode?path=/a").parse_json()["stat"]["czxid"].clone();
    for (czxid, status) in [(json!("0x1"), 409), (json!("new"), 400), (czxid, 200)] {
        let delete = json!({"what": "delete", "path": "/a", "version": 0, "czxid": czxid});
        let response = post_change(&first, AUTHENTICATED_HEADERS, &delete.to_string());
        assert_eq!(response.status, status, "{}", response.body);
    }
    let changes = wait_for("the second member to apply the deletion", || {
        let history = history(&second, SUPERUSER_HEADERS, "/a");
        (history["page"]["total"] == 2).then(|| history["changes"].clone())
    });
    assert_eq!(changes[0]["users"], json!(["digest:ann", "via:console"]));
    assert_eq!(changes[1]["users"], json!(["via:console"]));
    Ok(())
}
