//! Tests what `cluster status` and the console hide from callers who are not superusers.

use std::fs;
use std::net::SocketAddr;

use compat_tests::cluster_command::{
    cluster, column, config_path, connect, describe_client, plan, wait_for_run,
};
use compat_tests::ensemble::{Ensemble, wait_for};
use compat_tests::ports::ReservedPort;
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::wire::{ANN_DIGEST, EPHEMERAL, op};
use serde_json::{Value, json};

use super::{AUTHENTICATED_HEADERS, HOST_HEADER, get};

const SUPER_DIGEST_KEY: &str = "DigestAuthenticationProvider.superDigest";

/// Returns the sorted names of an object's fields that are neither null nor empty.
fn filled_fields(object: &Value) -> String {
    let fields = object.as_object().expect("an object").iter();
    let filled = fields.filter(|(_, value)| !value.is_null() && **value != json!([]));
    let mut names = Vec::from_iter(filled.map(|(name, _)| name.as_str()));
    names.sort_unstable();
    names.join(" ")
}

fn field_names<'a>(value: &'a Value, pointer: &str) -> Vec<&'a String> {
    let object = value.pointer(pointer).and_then(Value::as_object);
    object.expect("an object").keys().collect()
}

fn protect_membership(address: SocketAddr) {
    let mut superuser = connect(address);
    superuser.authenticate("ann:secret");
    superuser.set_acl("/zookeeper/config", &[(1, "auth", "")]);
}

pub(crate) fn status_follows_the_acl_and_the_whitelists() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let plan = plan(&[ServerKind::Oxkeeper; 2]).with_config(SUPER_DIGEST_KEY, ANN_DIGEST);
    let (mut ensemble, port) = (plan.write_configs(home.path()), ReservedPort::reserve());
    ensemble.set_config_value(1, "4lw.commands.whitelist", "srvr");
    ensemble.set_config_value(1, "diskAlarmThresholdInMb", "1000000000");
    ensemble.set_config_value(1, "admin.enableServer", "true");
    ensemble.set_config_value(1, "admin.serverPort", &port.number().to_string());
    ensemble.start_all()?;
    let [closed, open] = [1, 2].map(|sid| ensemble.client_address(sid).to_string());
    let config = config_path(ensemble.home_dir(1));
    let status = |target: &str| {
        wait_for_run(&["status", target, "--json"], 3, |run| {
            column(&run.json()["members"], "health") == json!(["degraded", "healthy"])
        })
    };
    let overview = |headers| Value::from(get(&port, headers, "overview").parse_json());

    // The whitelist of the member that is asked applies, and so does that of the one that reports.
    let public = "address clock_offset_ms connections enforces_quotas faults health host id lag problems role source version voter zxid";
    for (target, shows_second) in [(&closed, false), (&open, true)] {
        let run = status(target);
        let members = &run.json()["members"];
        assert_eq!(filled_fields(&members[0]), public);
        assert_eq!(members[1]["memory_bytes"].is_u64(), shows_second, "{run:?}");
        assert!(!run.stdout.contains("disk alarm"), "{run:?}");
    }
    assert!(
        cluster(&["status", &closed])
            .stdout
            .contains("details are hidden")
    );
    assert!(status(&config).stdout.contains("disk alarm"));
    let anonymous = overview(HOST_HEADER);
    assert_eq!(filled_fields(&anonymous["cluster"]["members"][0]), public);
    assert_eq!(
        filled_fields(&anonymous["counts"]),
        "connections outstanding znodes"
    );
    let full = overview(AUTHENTICATED_HEADERS);
    for pointer in ["", "/counts", "/cluster", "/cluster/members/0"] {
        assert_eq!(
            field_names(&anonymous, pointer),
            field_names(&full, pointer)
        );
    }

    protect_membership(ensemble.client_address(1));
    let denied = cluster(&["status", &closed, "--json"]);
    assert!(denied.stderr.contains("/zookeeper/config"), "{denied:?}");
    assert_eq!(denied.json()["config"], Value::Null);
    assert_eq!(
        column(&denied.json()["members"], "source"),
        json!(["four-letter-words"])
    );
    assert_eq!(
        filled_fields(&overview(HOST_HEADER)),
        "at counts may_change password_verified role serves version zxid"
    );
    let file = home.path().join("credentials").display().to_string();
    fs::write(&file, "ann:secret").expect("write the file");
    let as_superuser = cluster(&["status", &closed, "--json", "--digest-auth-file", &file]);
    for full in [
        status(&config).json(),
        as_superuser.json(),
        overview(AUTHENTICATED_HEADERS)["cluster"].clone(),
    ] {
        assert!(full["config"].is_string(), "{full}");
        assert_eq!(full["members"][0]["alarms"], json!(["disk"]), "{full}");
    }
    Ok(())
}

/// Starts two members, protects the membership and stops both. Member 1 has a console.
fn stopped_protected_ensemble(port: &ReservedPort) -> Result<Ensemble, SkipReason> {
    let plan = plan(&[ServerKind::Oxkeeper; 2]).with_config(SUPER_DIGEST_KEY, ANN_DIGEST);
    let mut ensemble = plan.build();
    ensemble.set_config_value(1, "admin.enableServer", "true");
    ensemble.set_config_value(1, "admin.serverPort", &port.number().to_string());
    ensemble.start_all()?;
    protect_membership(ensemble.client_address(1));
    ensemble.kill(1);
    ensemble.kill(2);
    Ok(ensemble)
}

pub(crate) fn denial_by_a_member_without_a_leader_is_reported() -> Result<(), SkipReason> {
    let port = ReservedPort::reserve();
    let mut ensemble = stopped_protected_ensemble(&port)?;
    ensemble.start(1)?;
    let address = ensemble.client_address(1).to_string();
    let run = wait_for_run(&["status", &address, "--json"], 3, |run| {
        run.stderr.contains("read permission on /zookeeper/config")
    });
    assert_eq!(run.json()["health"], "unknown", "{run:?}");
    assert_eq!(column(&run.json()["members"], "role"), json!(["looking"]));
    Ok(())
}

pub(crate) fn wiped_member_hides_the_membership() -> Result<(), SkipReason> {
    let port = ReservedPort::reserve();
    let mut ensemble = stopped_protected_ensemble(&port)?;
    fs::remove_dir_all(ensemble.data_dir(1)).expect("wipe the member");
    ensemble.start(1)?;
    let config = config_path(ensemble.home_dir(1));
    wait_for_run(&["status", &config, "--json"], 4, |run| {
        run.json()["reported_by"] == 1 && run.json()["config"].is_string()
    });
    let denied = cluster(&["status", &ensemble.client_address(1).to_string(), "--json"]);
    assert_eq!(denied.json()["config"], Value::Null, "{denied:?}");
    assert_eq!(denied.json()["health"], "unknown", "{denied:?}");
    for text in ["ACL of /zookeeper/config is unknown", "zoo.cfg"] {
        assert!(denied.stderr.contains(text), "{denied:?}");
    }
    let overview = |headers| Value::from(get(&port, headers, "overview").parse_json());
    assert_eq!(
        filled_fields(&overview(HOST_HEADER)),
        "at counts may_change password_verified role serves since_ms version zxid"
    );
    assert!(overview(AUTHENTICATED_HEADERS)["cluster"]["config"].is_string());
    let znode = get(&port, HOST_HEADER, "znode?path=/zookeeper/config");
    assert_eq!(
        Value::from(znode.parse_json())["stat"]["length"],
        0,
        "{}",
        znode.body
    );

    ensemble.kill(1);
    ensemble.set_config_value(1, "admin.consolePublicDetails", "true");
    ensemble.start(1)?;
    wait_for_run(&["status", &config], 4, |_| true);
    assert!(overview(HOST_HEADER)["cluster"]["config"].is_string());
    Ok(())
}

pub(crate) fn only_superusers_see_sessions() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let port = ReservedPort::reserve();
    let server = ServerSetup::new(ServerKind::Oxkeeper, home.path())
        .with_admin_port(&port)
        .with_config("maxSessionTimeout", "600000")
        .with_config("skipACL", "yes")
        .with_config(SUPER_DIGEST_KEY, ANN_DIGEST)
        .start()?;
    let mut client = connect(server.address());
    client.create("/watched", b"", 0);
    client.create("/lock", b"", EPHEMERAL);
    client.watch(op::GET_DATA, "/watched");
    let (id, address) = describe_client(&mut client);
    let other_user = "Host: 127.0.0.1\r\nAuthorization: digest ann:wrong\r\n";
    for (route, secret) in [
        ("sessions", &id),
        (&format!("session?id={id}"), &address),
        (&format!("events?session={id}"), &address),
        ("locks?path=/lock", &address),
        ("znode?path=/watched", &id),
        ("history?path=/watched", &id),
    ] {
        wait_for(route, || {
            let body = get(&port, AUTHENTICATED_HEADERS, route).body;
            body.contains(secret).then_some(())
        });
        for headers in [HOST_HEADER, other_user] {
            let response = get(&port, headers, route);
            assert!(
                !response.body.contains(secret),
                "{route}: {}",
                response.body
            );
            let status = if route.starts_with("session") || route.starts_with("events") {
                403
            } else {
                200
            };
            assert_eq!(response.status, status, "{route}");
        }
    }
    server.terminate();
    Ok(())
}
