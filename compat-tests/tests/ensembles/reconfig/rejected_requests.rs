//! Compares with Apache ZooKeeper which reconfig requests are rejected, and for which clients.

use compat_tests::apache::ApacheVersion;
use compat_tests::ensemble::EnsembleBuilder;
use compat_tests::ports::MemberPorts;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{Client, JuteWriter, op, reconfig_body, set_acl_body};

use super::CONFIG_ZNODE_PATH;

/// Checks that Oxkeeper and Apache ZooKeeper reject invalid reconfig requests in the same way, with
/// reconfiguration enabled and disabled.
pub(crate) fn reconfig_errors_match_apache() -> Result<(), SkipReason> {
    let spare = MemberPorts::reserve();
    let ours = collect_rejections(ServerKind::under_test(), &spare)?;
    let java = collect_rejections(ServerKind::reference(), &spare)?;
    let mut wrong = Vec::new();
    for (ours, java) in ours.iter().zip(&java) {
        if ours != java {
            wrong.push(format!("{ours:?}, Apache: {java:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    print_line(format!("   {} requests rejected identically", ours.len()));
    Ok(())
}

fn collect_rejections(
    kind: ServerKind,
    spare_ports: &MemberPorts,
) -> Result<Vec<(String, i32)>, SkipReason> {
    let server = |id: &str, rest: &str| format!("server.{id}=127.0.0.1{rest}");
    let line = |id: &str| {
        let (quorum, election) = (spare_ports.quorum, spare_ports.election);
        server(
            id,
            &format!(":{quorum}:{election};127.0.0.1:{}", spare_ports.client),
        )
    };
    let long = format!("server.4={}:1:2;3", "h".repeat(200_000));
    let many = (10..3000)
        .map(|id| format!("server.{id}=10.0.0.1:{id}:{};1", id + 1))
        .collect::<Vec<_>>()
        .join(",");
    type ReconfigCase = (Option<String>, Option<String>, Option<String>, i64);
    let some = |text: &str| Some(text.to_owned());
    let mut asked: Vec<ReconfigCase> = vec![
        (some(&line("9")), None, None, 77),
        (some(&line("9")), None, None, -2),
        (some(&line("9")), some("1,2,3"), None, -1),
        (None, some("1,2,3"), None, -1),
        (None, some("one"), None, -1),
        (None, some("1,,x"), None, -1),
        (None, some("99999999999999999999"), None, -1),
        (some("server.x=127.0.0.1:1:2;3"), None, None, -1),
        (some("server.9"), None, None, -1),
        (some("server.9="), None, None, -1),
        (some("server.9=127.0.0.1"), None, None, -1),
        (some(&server("9", ":1:2")), None, None, -1),
        (some(&server("9", ":1;3")), None, None, -1),
        (some(&server("9", ":1:1;3")), None, None, -1),
        (some(&server("9", ":1:x;3")), None, None, -1),
        (some(&server("9", ":1:70000;3")), None, None, -1),
        (some(&server("9", ":1:2;x")), None, None, -1),
        (some(&server("9", ":1:2:leader;3")), None, None, -1),
        (some(&server("9", ":1:2;3=4")), None, None, -1),
        (
            some("server.8=10.1.2.3:1:2;3,server.9=10.1.2.3:1:4;5"),
            None,
            None,
            -1,
        ),
        (some(&server("9", ":1:2|127.0.0.1:3:4;5")), None, None, -1),
        (some(&long), some("1,2,3"), None, -1),
        (some(&many), some("1,2,3"), None, -1),
        (None, None, some(""), -1),
        (None, None, some("tickTime=5"), -1),
        (None, None, some("server.x=127.0.0.1:1:2;3"), -1),
        (None, None, some(&line("9")), -1),
        (None, None, some(&server("9", ":1:2:observer;3")), -1),
        (
            None,
            None,
            some("server.8=127.0.0.1:1:2,server.9=127.0.0.1:3:4:observer"),
            -1,
        ),
        (
            None,
            None,
            some("server.8=127.0.0.1:1:2,server.9=127.0.0.1:3:4"),
            -1,
        ),
        (
            None,
            None,
            some("server.8=127.0.0.1:1:2,server.9=127.0.0.1:3:4,group.1=8"),
            -1,
        ),
        (
            None,
            None,
            some("server.8=127.0.0.1:1:2,server.9=127.0.0.1:3:4,group.1=8:9,group.2=9"),
            -1,
        ),
        (
            None,
            None,
            some("server.8=127.0.0.1:1:2,server.9=127.0.0.1:3:4,group.1=8:x"),
            -1,
        ),
        (None, None, some("server.8=127.0.0.1:1:2,version=zz"), -1),
        (None, None, some("server.8=\\u12"), -1),
    ];
    // Earlier releases support only one client port per server line.
    if ApacheVersion::V3_10_0 <= ApacheVersion::reference() {
        asked.push((some(&server("9", ":1:2;3;4")), None, None, -1));
    }
    let mut refused = Vec::new();
    for (standalone, enabled, skips) in [
        ("true", "true", "yes"),
        ("false", "true", "yes"),
        ("true", "true", "no"),
        ("true", "false", "yes"),
    ] {
        let plan = EnsembleBuilder::with_voters(&[kind; 3])
            .with_config("standaloneEnabled", standalone)
            .with_config("reconfigEnabled", enabled)
            .with_property("zookeeper.skipACL", skips);
        let ensemble = plan.start()?;
        // The leader answers the first client; the other client's requests are forwarded to it.
        let addresses = [ensemble.wait_for_leader(), ensemble.learner_ids()[0]];
        let some_only = if skips == "yes" && enabled == "true" {
            asked.len()
        } else {
            4
        };
        for sid in addresses {
            let mut client = Client::connect(ensemble.client_address(sid));
            for (joining, leaving, members, version) in &asked[..some_only] {
                let (joining, leaving) = (joining.as_deref(), leaving.as_deref());
                let request = reconfig_body(joining, leaving, members.as_deref(), *version);
                let reply = client.call(op::RECONFIG, &request);
                let short = |text: Option<&str>| text.map(|it| it.chars().take(60).collect());
                let what: [Option<String>; 3] = [joining, leaving, members.as_deref()].map(short);
                refused.push((
                    format!("{standalone} {enabled} {skips}: {what:?} {version}"),
                    reply.error,
                ));
            }
            // This request changes only the version. It succeeds unless the ACL forbids it.
            let reply = client.call(op::RECONFIG, &reconfig_body(None, None, None, -1));
            refused.push((
                format!("{standalone} {enabled} {skips}: nothing"),
                reply.error,
            ));
        }
        ensemble.assert_members_consistent();
    }
    refused.extend(collect_standalone_rejections(kind)?);
    Ok(refused)
}

fn collect_standalone_rejections(kind: ServerKind) -> Result<Vec<(String, i32)>, SkipReason> {
    let mut refused = Vec::new();
    for enabled in ["true", "false"] {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let setup = ServerSetup::new(kind, home.path());
        let server = setup.with_config("reconfigEnabled", enabled).start()?;
        let mut client = Client::connect(server.address());
        let reply = client.call(op::RECONFIG, &reconfig_body(None, Some("1"), None, -1));
        refused.push((format!("standalone {enabled}"), reply.error));
        client.close();
        server.terminate();
    }
    Ok(refused)
}

/// Without `skipACL`, only the superuser and the users that it has granted permission may
/// reconfigure the ensemble.
pub(crate) fn reconfig_authorization_matches_apache() -> Result<(), SkipReason> {
    let ours = collect_authorization_results(ServerKind::under_test())?;
    let java = collect_authorization_results(ServerKind::reference())?;
    assert_eq!(ours, java);
    // In this order: an anonymous client reconfigures and reads, a user without permission and the
    // superuser reconfigure, the superuser grants the permission, and the user reconfigures.
    assert_eq!(ours, [-102, 0, -102, 0, 0, 0]);
    Ok(())
}

fn collect_authorization_results(kind: ServerKind) -> Result<Vec<i32>, SkipReason> {
    let ensemble = EnsembleBuilder::with_voters(&[kind])
        .with_config("standaloneEnabled", "false")
        .with_config("reconfigEnabled", "true")
        .with_property(
            "zookeeper.DigestAuthenticationProvider.superDigest",
            "super:lK75jTNcA+U9vtVEw5vB51mj/w4=",
        )
        .start()?;
    let address = ensemble.client_address(1);
    let named = |name: &str| {
        let mut client = Client::connect(address);
        client.authenticate(name);
        client
    };
    let nothing = reconfig_body(None, None, None, -1);
    let mut nobody = Client::connect(address);
    let mut user = named("user:password");
    let mut root = named("super:secret");
    let read = JuteWriter::new()
        .write_string(CONFIG_ZNODE_PATH)
        .write_bool(false);
    let mut found = vec![
        nobody.call(op::RECONFIG, &nothing).error,
        nobody.call(op::GET_DATA, &read).error,
        user.call(op::RECONFIG, &nothing).error,
        root.call(op::RECONFIG, &nothing).error,
    ];
    // This is the digest of user:password.
    let acl = [(31, "digest", "user:tpUq/4Pn5A64fVZyQ0gOJ8ZWqkY=")];
    let body = set_acl_body(CONFIG_ZNODE_PATH, &acl, -1);
    found.push(root.call(op::SET_ACL, &body).error);
    found.push(user.call(op::RECONFIG, &nothing).error);
    Ok(found)
}
