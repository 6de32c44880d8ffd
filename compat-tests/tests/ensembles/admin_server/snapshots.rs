//! Tests snapshot and restore over HTTP: interoperability with Apache ZooKeeper, rejected requests,
//! and the state after a restore.

use compat_tests::admin_server::{
    IP_AUTH_HEADER, admin_server_setup, default_access_setup, download_snapshot,
    send_restore_request, start_with_admin_server,
};
use compat_tests::cache::require_command;
use compat_tests::ensemble::{EnsembleBuilder, wait_for};
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{Client, op, read_body};

use super::fields::write_configs;
use compat_tests::http::{HttpResponse, run_curl};

/// The values of `snapshot.compression.method`.
const COMPRESSION_METHODS: [&str; 3] = ["", "gz", "snappy"];

fn header_value<'a>(response: &'a HttpResponse, name: &str) -> &'a str {
    let mut lines = response
        .head
        .lines()
        .filter_map(|line| line.split_once(": "));
    let found = lines.find(|(found, _)| *found == name);
    found
        .unwrap_or_else(|| panic!("no {name}: {}", response.head))
        .1
}

/// Checks that Oxkeeper and Apache ZooKeeper can restore each other's snapshots, and that Oxkeeper
/// accepts every compression format.
pub(crate) fn snapshots_are_interchangeable_with_apache() -> Result<(), SkipReason> {
    require_command("curl")?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let (ours, java) = (ServerKind::Oxkeeper, ServerKind::reference());
    let from_java = COMPRESSION_METHODS.map(|compression| (java, compression, ours));
    let all = [(ours, "", ours), (ours, "gz", ours), (ours, "", java)];
    for (number, (from, compression, to)) in all.into_iter().chain(from_java).enumerate() {
        let name = format!("{from}, {compression:?}, to {to}");
        let home = |role| home.path().join(format!("{number}-{role}"));
        let port = ReservedPort::reserve();
        let mut source = admin_server_setup(from, &home("from"), &port);
        if !compression.is_empty() {
            source = source.with_config("snapshot.compression.method", compression);
        }
        let server = start_with_admin_server(&source, &port)?;
        let mut client = Client::connect(server.address());
        for count in 0..300 {
            client.create(&format!("/n{count}"), &[b'x'; 100], 0);
        }
        let file = home("snapshot");
        let port_conflict = download_snapshot(port.number(), &file);
        assert_eq!(port_conflict.status, 200, "{name}");
        assert_eq!(
            header_value(&port_conflict, "content-type"),
            "application/octet-stream"
        );
        let zxid = format!("{:#x}", server.last_zxid());
        assert_eq!(header_value(&port_conflict, "last_zxid"), zxid, "{name}");
        let size = file.metadata().expect("read the file metadata").len();
        assert_eq!(
            header_value(&port_conflict, "snapshot_size"),
            size.to_string(),
            "{name}"
        );
        server.kill();

        let port = ReservedPort::reserve();
        let target = admin_server_setup(to, &home("to"), &port);
        let server = start_with_admin_server(&target, &port)?;
        let restored = send_restore_request(port.number(), &file);
        assert_eq!(restored.status, 200, "{name}: {}", restored.body);
        assert!(
            restored.parse_json()["last_zxid"].as_i64() > Some(300),
            "{name}"
        );
        let mut client = Client::connect(server.address());
        let found = client.get("/n299").expect("the znode exists");
        assert_eq!(found.0.as_deref(), Some(&[b'x'; 100][..]), "{name}");
        print_line(format!("   {name}"));
    }
    Ok(())
}

/// Checks that Oxkeeper and Apache ZooKeeper reject the same invalid requests, and that Oxkeeper's
/// response includes the reason.
pub(crate) fn snapshot_rejections_match_apache() -> Result<(), SkipReason> {
    require_command("curl")?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    for kind in [ServerKind::Oxkeeper, ServerKind::reference()] {
        let home = home.path().join(kind.to_string());
        let port = ReservedPort::reserve();
        let of = |lines: &[(&str, &str)], name: &str| {
            let setup = admin_server_setup(kind, &home.join(name), &port);
            let setup = lines
                .iter()
                .fold(setup, |setup, (key, value)| setup.with_config(key, value));
            start_with_admin_server(&setup, &port)
        };
        let url = |rest: &str| format!("http://127.0.0.1:{}/commands/{rest}", port.number());
        let query = |arguments: &[&str]| {
            run_curl(arguments)
                .expect("receive an HTTP response")
                .status
        };
        let file = home.join("snapshot");

        // 5,000 seconds for a restore, and as many milliseconds for a snapshot.
        let server = of(&[("admin.rateLimiterIntervalInMS", "5000000")], "limited")?;
        assert_eq!(query(&[&url("snapshot")]), 401);
        assert_eq!(
            query(&["--header", "Authorization: nobody", &url("snapshot")]),
            401
        );
        let short = run_curl(&["--header", IP_AUTH_HEADER, &url("snap?streaming=false")])
            .expect("receive an HTTP response");
        assert_eq!(short.status, 200);
        assert!(
            short.parse_json()["error"].is_null() && short.parse_json()["command"] == "snapshot"
        );
        assert!(header_value(&short, "last_zxid").starts_with("0x"));
        assert_eq!(
            query(&["--header", IP_AUTH_HEADER, &url("snapshot")]),
            429,
            "{kind}"
        );
        wait_for("the next snapshot", || {
            (download_snapshot(port.number(), &file).status == 200).then_some(())
        });
        assert_eq!(
            send_restore_request(port.number(), &file).status,
            200,
            "{kind}"
        );
        assert_eq!(
            send_restore_request(port.number(), &file).status,
            429,
            "{kind}"
        );
        let counted = server
            .four_letter_word("mntr")
            .expect("send the four-letter word");
        for line in [
            "zk_restore_rate_limited_count\t1",
            "zk_restore_error_count\t0",
            "zk_snapshot_error_count\t0",
        ] {
            assert!(counted.lines().any(|found| found == line), "{kind}: {line}");
        }
        server.kill();

        let off = [
            ("admin.snapshot.enabled", "false"),
            ("admin.restore.enabled", "false"),
        ];
        let server = of(&off, "off")?;
        assert_eq!(
            query(&["--header", IP_AUTH_HEADER, &url("snapshot")]),
            503,
            "{kind}"
        );
        assert_eq!(
            send_restore_request(port.number(), &file).status,
            503,
            "{kind}"
        );
        server.kill();
    }
    Ok(())
}

pub(crate) fn snapshot_and_restore_need_a_superuser_by_default() -> Result<(), SkipReason> {
    const SUPER_DIGEST_KEY: &str = "DigestAuthenticationProvider.superDigest";
    const SUPERUSER: &str = "Authorization: digest super:secret";
    const ANN: &str = "Authorization: digest ann:secret";
    require_command("curl")?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let file = home.path().join("snapshot").display().to_string();
    // Each key opens only its own command.
    for opened in ["neither", "snapshot", "restore"] {
        let port = ReservedPort::reserve();
        let mut setup = default_access_setup(
            ServerKind::Oxkeeper,
            &home.path().join(format!("{opened}-open")),
            &port,
        )
        .with_config(SUPER_DIGEST_KEY, "super:lK75jTNcA+U9vtVEw5vB51mj/w4=");
        if opened != "neither" {
            setup = setup.with_config(&format!("admin.{opened}.enabled"), "true");
        }
        let server = start_with_admin_server(&setup, &port)?;
        let url = |name: &str| format!("http://127.0.0.1:{}/commands/{name}", port.number());
        let request = |command: &str, header: &str| {
            let upload = format!("@{file}");
            let response = if command == "snapshot" {
                run_curl(&["--header", header, &url("snap?streaming=false")])
            } else {
                run_curl(&["--header", header, "--data-binary", &upload, &url(command)])
            };
            response.expect("receive an HTTP response")
        };
        let download = run_curl(&["--header", SUPERUSER, "--output", &file, &url("snapshot")]);
        assert_eq!(download.expect("receive an HTTP response").status, 200);
        Client::connect(server.address()).create("/later", b"", 0);
        let exists = || Client::connect(server.address()).get("/later").is_some();

        for command in ["snapshot", "restore"] {
            if command == opened {
                assert_eq!(request(command, ANN).status, 200, "{command}");
                continue;
            }
            for (header, status) in [(ANN, 403), (IP_AUTH_HEADER, 403), ("Accept: */*", 401)] {
                let refused = request(command, header);
                assert_eq!(refused.status, status, "{command}, {header}");
                for way in [SUPER_DIGEST_KEY, &format!("admin.{command}.enabled=true")] {
                    assert!(refused.body.contains(way), "{way}: {}", refused.body);
                }
            }
        }
        assert_eq!(exists(), opened != "restore");
        assert_eq!(request("restore", SUPERUSER).status, 200);
        assert!(!exists());
    }
    Ok(())
}

pub(crate) fn restore_is_durable_and_visible_to_clients() -> Result<(), SkipReason> {
    require_command("curl")?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let port = ReservedPort::reserve();
    let setup = admin_server_setup(ServerKind::Oxkeeper, &home.path().join("server"), &port);
    let server = start_with_admin_server(&setup, &port)?;
    let mut client = Client::connect(server.address());
    client.create("/kept", b"old", 0);
    let file = home.path().join("snapshot");
    assert_eq!(download_snapshot(port.number(), &file).status, 200);
    let watch = |client: &mut Client, path: &str| {
        client.call(op::EXISTS, &read_body(path, true));
    };
    client.set_data("/kept", b"new");
    client.create("/later", b"", 0);
    watch(&mut client, "/kept");
    watch(&mut client, "/later");

    // An invalid snapshot changes nothing.
    let junk = home.path().join("junk");
    let complete = std::fs::read(&file).expect("read the file");
    let mut flipped = complete.clone();
    flipped[complete.len() / 2] ^= 1;
    for bytes in [&b"junk"[..], &complete[..complete.len() / 2], &flipped, &[]] {
        std::fs::write(&junk, bytes).expect("write the file");
        let response = send_restore_request(port.number(), &junk);
        assert_eq!(response.status, 400, "{}", response.body);
        let error = response.parse_json()["error"].to_string();
        assert!(
            error.starts_with("\"Restore failed: the uploaded snapshot"),
            "{error}"
        );
    }
    assert!(client.get("/later").is_some());

    let before = server.last_zxid();
    let response = send_restore_request(port.number(), &file);
    assert_eq!(response.status, 200, "{}", response.body);
    assert_eq!(response.parse_json()["last_zxid"], before + 1);
    let warning = response.parse_json()["warning"].to_string();
    assert!(warning.contains("Restart all clients"), "{warning}");
    let mut heard =
        [client.receive_event(), client.receive_event()].map(|event| (event.path, event.kind));
    heard.sort();
    assert_eq!(heard, [("/kept".to_owned(), 3), ("/later".to_owned(), 2)]);

    // Writes after the restore must survive an immediate kill.
    let mut client = Client::connect(server.address());
    client.create("/after", b"", 0);
    server.kill();
    let server = start_with_admin_server(&setup, &port)?;
    let mut client = Client::connect(server.address());
    assert_eq!(
        client.get("/kept").expect("the znode exists").0.as_deref(),
        Some(&b"old"[..])
    );
    assert!(client.get("/later").is_none() && client.get("/after").is_some());
    assert!(
        !server.read_log().contains("Digests are not matching"),
        "{}",
        server.read_log()
    );
    server.terminate();
    Ok(())
}

/// Checks that a follower redirects a restore request to the leader, which applies it to all
/// members.
pub(crate) fn leader_restores_the_entire_ensemble() -> Result<(), SkipReason> {
    require_command("curl")?;
    let kinds = [
        ServerKind::Oxkeeper,
        ServerKind::Oxkeeper,
        ServerKind::Oxkeeper,
    ];
    let (home, mut ensemble, ports) = write_configs(
        EnsembleBuilder::with_voters(&kinds)
            .with_config("admin.snapshot.enabled", "true")
            .with_config("admin.restore.enabled", "true"),
    );
    ensemble.start_all()?;
    ensemble.wait_until_all_serving();
    let (leader, follower) = (ensemble.wait_for_leader(), ensemble.learner_ids()[0]);
    let mut client = Client::connect(ensemble.client_address(follower));
    client.create("/kept", b"", 0);
    let file = home.path().join("snapshot");
    let port_conflict = wait_for("a snapshot", || {
        let port_conflict = download_snapshot(ports[&leader].number(), &file);
        (port_conflict.status == 200).then_some(port_conflict)
    });
    assert!(header_value(&port_conflict, "last_zxid").starts_with("0x1"));
    client.create("/later", b"", 0);

    let sent_on = send_restore_request(ports[&follower].number(), &file);
    assert_eq!(sent_on.status, 409);
    let error = sent_on.parse_json()["error"].to_string();
    assert!(error.contains(&format!("to server {leader}")), "{error}");
    let response = send_restore_request(ports[&leader].number(), &file);
    assert_eq!(response.status, 200, "{}", response.body);
    ensemble.wait_until_all_serving();
    let check = |ensemble: &compat_tests::ensemble::Ensemble| {
        for sid in ensemble.server_ids() {
            let mut client = Client::connect(ensemble.client_address(sid));
            client.sync("/");
            assert!(client.get("/kept").is_some(), "server {sid}");
            assert!(client.get("/later").is_none(), "server {sid}");
        }
    };
    check(&ensemble);
    ensemble.assert_members_consistent();
    for sid in ensemble.server_ids() {
        ensemble.kill(sid);
    }
    ensemble.start_all()?;
    ensemble.wait_until_all_serving();
    check(&ensemble);
    Ok(())
}
