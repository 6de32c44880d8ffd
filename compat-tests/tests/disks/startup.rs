//! Tests that the server starts where Apache ZooKeeper does: after a start as root, on restrictive
//! volumes, and after a crash of 3.4. Apache is the control, in the test itself or with `OX_SERVER=apache`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use compat_tests::apache::ApacheVersion;
use compat_tests::ensemble::{ClientPorts, ENSEMBLE_TIMEOUT, EnsembleBuilder, wait_for};
use compat_tests::faults::{require_root_and_commands, tracer};
use compat_tests::programs::assert_succeeds;
use compat_tests::server::{Server, ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::txnlog::tear_newest_log;
use compat_tests::wire::{Client, create_request_body, op};
use tempfile::TempDir;

/// Runs a server as an unprivileged user, who may read the programs wherever they are.
const AS_SERVICE_USER: [&str; 6] = [
    "setpriv",
    "--reuid=1500",
    "--regid=1500",
    "--clear-groups",
    "--inh-caps=+dac_read_search",
    "--ambient-caps=+dac_read_search",
];

/// Makes every change of a mode or an owner fail, as on an SMB share.
const WITHOUT_CHMOD: [&str; 10] = [
    "strace",
    "-D",
    "-f",
    "--seccomp-bpf",
    "-o",
    "/dev/null",
    "-e",
    "trace=/ch(mod|own)",
    "-e",
    "inject=/ch(mod|own):error=EPERM",
];

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        standalone_starts_after_root,
        members_rejoin_after_root,
        running_server_of_root_is_refused,
        server_with_relative_paths_is_identified_by_its_port,
        server_and_tools_work_without_chmod,
        only_version_2_must_be_writable,
        epoch_update_of_3_4_is_completed,
    ]
}

fn create_home() -> Result<TempDir, SkipReason> {
    require_root_and_commands(&["setpriv", "chown"])?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    fs::set_permissions(&home, Permissions::from_mode(0o755)).expect("set the permissions");
    Ok(home)
}

fn give_to_service_user(dir: &Path) {
    assert_succeeds(Command::new("chown").args(["-R", "1500:1500"]).arg(dir));
}

/// Creates a znode, and asserts that it and the earlier ones exist.
#[track_caller]
fn add_znode(server: &Server, written: &mut Vec<String>) {
    let mut client = Client::connect(server.address());
    written.push(client.create(&format!("/znode-{}", written.len()), b"data", 0));
    for path in written {
        assert!(client.get(path).is_some(), "{path} is missing");
    }
    client.close();
}

fn standalone_starts_after_root() -> Result<(), SkipReason> {
    let (home, mut written) = (create_home()?, Vec::new());
    let ours = ServerKind::under_test();
    let root = ServerSetup::new(ours, home.path())
        .with_config("dataLogDir", &home.path().join("logs").to_string_lossy())
        .with_config("preAllocSize", "64");
    let (user, apache) = (
        root.clone().with_wrapper(&AS_SERVICE_USER),
        root.clone().with_kind(ServerKind::reference()),
    );
    let logs = home.path().join("logs/version-2");
    for dir in [&logs, &root.snapshot_dir()] {
        fs::create_dir_all(dir).expect("create the directory");
    }
    give_to_service_user(home.path());
    let (stop, kill) = (Server::terminate as fn(Server), Server::kill as fn(Server));
    for (setup, end, is_torn) in [
        // Root creates the lock file and the sync marker.
        (&root, stop, false),
        (&user, stop, false),
        (&apache, stop, false),
        (&user, stop, false),
        (&root, kill, false),
        (&user, kill, true),
        // Root creates the quarantine directory, to which the user must then add an entry.
        (&root, kill, true),
        (&user, stop, false),
    ] {
        let server = setup.start()?;
        add_znode(&server, &mut written);
        end(server);
        if is_torn {
            tear_newest_log(&logs);
        }
    }
    if ours == ServerKind::Oxkeeper {
        let entries = fs::read_dir(logs.join("oxkeeper.quarantine")).expect("list the directory");
        assert_eq!(entries.count(), 2);
    }
    Ok(())
}

fn members_rejoin_after_root() -> Result<(), SkipReason> {
    let (home, mut written) = (create_home()?, Vec::new());
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_config("reconfigEnabled", "true")
        .with_config("preAllocSize", "64")
        .write_configs(home.path());
    for sid in ensemble.server_ids() {
        fs::create_dir(ensemble.data_dir(sid)).expect("create the directory");
    }
    give_to_service_user(home.path());
    ensemble.start_all()?;
    let (leader, followers) = (ensemble.wait_for_leader(), ensemble.learner_ids());
    add_znode(ensemble.server(leader), &mut written);
    ensemble.wait_for_cluster_id();
    let mut client = Client::connect(ensemble.client_address(leader));
    let committed = ensemble.wait_for_same_zxid();
    followers.iter().for_each(|&sid| ensemble.pause(sid));
    client.send(op::CREATE, &create_request_body("/uncommitted", b"", 0));
    compat_tests::txnlog::wait_until_logged(&ensemble.data_dir(leader), committed + 1);
    for sid in ensemble.server_ids() {
        ensemble.kill(sid);
        // A crash while the metadata is being replaced leaves this file.
        fs::write(ensemble.data_dir(sid).join("oxkeeper.meta.tmp"), "").expect("write the file");
    }
    for &sid in &followers {
        ensemble.start_with_wrapper(sid, &AS_SERVICE_USER)?;
    }
    ensemble.wait_until_all_serving();
    add_znode(ensemble.server(followers[0]), &mut written);
    ensemble.start_with_wrapper(leader, &AS_SERVICE_USER)?;
    ensemble.wait_until_serving(leader);
    add_znode(ensemble.server(leader), &mut written);
    assert!(
        !ensemble
            .assert_members_consistent()
            .contains_key("/uncommitted")
    );
    assert!(
        ensemble
            .data_dir(leader)
            .join("oxkeeper.quarantine")
            .exists()
    );
    Ok(())
}

fn running_server_of_root_is_refused() -> Result<(), SkipReason> {
    for kind in [ServerKind::reference(), ServerKind::Oxkeeper] {
        let (home, mut written) = (create_home()?, Vec::new());
        let root = ServerSetup::new(kind, &home.path().join("first"));
        let user = root
            .with_home(&home.path().join("second"))
            .with_kind(ServerKind::Oxkeeper)
            .with_wrapper(&AS_SERVICE_USER);
        fs::create_dir_all(root.snapshot_dir()).expect("create the directory");
        give_to_service_user(home.path());
        let server = root.start()?;
        add_znode(&server, &mut written);
        let refused = user.try_start()?.expect_err("a second server has started");
        let is_explained = refused.log.contains("another server is using");
        assert!(refused.code == Some(3) && is_explained, "{refused:?}");
        add_znode(&server, &mut written);
        server.terminate();
        // Root's server on another directory is no reason to refuse.
        let _other = ServerSetup::new(kind, &home.path().join("other")).start()?;
        add_znode(&user.start()?, &mut written);
    }
    Ok(())
}

fn server_with_relative_paths_is_identified_by_its_port() -> Result<(), SkipReason> {
    let (home, mut written) = (create_home()?, Vec::new());
    let start_as_root = |name| {
        ServerSetup::new(ServerKind::reference(), &home.path().join(name))
            .with_config("dataDir", "data")
            .start()
    };
    let user = ServerSetup::new(ServerKind::Oxkeeper, &home.path().join("first"))
        .with_home(&home.path().join("second"))
        .with_wrapper(&AS_SERVICE_USER);
    fs::create_dir_all(user.snapshot_dir()).expect("create the directory");
    give_to_service_user(home.path());
    let server = start_as_root("first")?;
    add_znode(&server, &mut written);
    let port = server.address().port().to_string();
    let second = user.clone().with_config("clientPort", &port).spawn()?;
    let (status, log) = second.wait_for_exit(ENSEMBLE_TIMEOUT);
    assert_eq!(status.and_then(|status| status.code()), Some(3), "{log}");
    add_znode(&server, &mut written);
    server.terminate();
    let _unrelated = start_as_root("unrelated")?;
    add_znode(&user.start()?, &mut written);
    Ok(())
}

fn server_and_tools_work_without_chmod() -> Result<(), SkipReason> {
    tracer::require_strace()?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::under_test()])
        .with_config("standaloneEnabled", "false")
        .with_config("reconfigEnabled", "true")
        .with_config("preAllocSize", "64")
        .write_configs(home.path());
    let mut written = Vec::new();
    for is_first in [true, false] {
        ensemble.start_with_wrapper(1, &WITHOUT_CHMOD)?;
        ensemble.wait_until_serving(1);
        add_znode(ensemble.server(1), &mut written);
        wait_for("the rewritten zoo.cfg", || {
            let config = fs::read_to_string(ensemble.home_dir(1).join("zoo.cfg")).ok()?;
            config.contains("dynamicConfigFile=").then_some(())
        });
        ensemble.kill(1);
        if is_first {
            tear_newest_log(&ensemble.data_dir(1));
        }
    }
    for arguments in [
        "backup server-1/data backup.tar",
        "restore backup.tar --to restored",
        "export restored / --to tree.txt",
        "export restored / --to tree.txt",
    ] {
        let mut command = Command::new(WITHOUT_CHMOD[0]);
        command.args(&WITHOUT_CHMOD[1..]).arg(oxkeeper_binary());
        assert_succeeds(command.args(arguments.split(' ')).current_dir(&home));
    }
    let tree = fs::read_to_string(home.path().join("tree.txt")).expect("read the file");
    assert!(tree.contains("znode-1"), "{tree}");
    Ok(())
}

/// A container with a read-only root file system may have a volume only at `version-2`.
fn only_version_2_must_be_writable() -> Result<(), SkipReason> {
    require_root_and_commands(&["unshare", "mount"])?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let script = "mount --bind data data && mount --bind data/version-2 data/version-2 && \
                  mount -o remount,bind,ro data && exec \"$@\"";
    for kind in [ServerKind::reference(), ServerKind::under_test()] {
        let setup = ServerSetup::new(kind, home.path())
            .with_wrapper(&["unshare", "--mount", "sh", "-c", script, "sh"]);
        fs::create_dir_all(setup.snapshot_dir()).expect("create the directory");
        let server = setup.start()?;
        Client::connect(server.address()).create(&format!("/{kind}"), b"", 0);
        server.terminate();
    }
    Ok(())
}

/// ZooKeeper 3.4 can be killed between storing a leader's snapshot and storing its epoch.
fn epoch_update_of_3_4_is_completed() -> Result<(), SkipReason> {
    let (old, mut written) = (ServerKind::Apache(ApacheVersion::V3_4_14), Vec::new());
    let mut ensemble = EnsembleBuilder::with_voters(&[old; 2])
        .client_ports(ClientPorts::InClientPortKey)
        .with_config("snapshot.trust.empty", "true")
        .start()?;
    add_znode(ensemble.server(1), &mut written);
    let data = ensemble.data_dir(1);
    for kind in [old, ServerKind::Oxkeeper] {
        ensemble.kill(1);
        fs::write(data.join("currentEpoch"), "0").expect("write the file");
        ensemble.set_kind(1, kind);
        assert_eq!(ensemble.start_expecting_failure(1)?.code, Some(1));
        fs::write(data.join("updatingEpoch"), "").expect("write the file");
        ensemble.start_all()?;
        add_znode(ensemble.server(1), &mut written);
        assert!(!data.join("updatingEpoch").exists());
    }
    Ok(())
}
