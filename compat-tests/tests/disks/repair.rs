//! Tests that a member with corrupt data reports the file and offset, and does not join the
//! ensemble. If the operator allows it, the member resynchronizes from its peers.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::output::Capture as _;
use compat_tests::programs::oxkeeper_command;
use compat_tests::server::{ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::{SkipReason, TestCase, print_line};
use compat_tests::test_cases;
use compat_tests::txnlog::files_with_prefix;
use compat_tests::wire::Client;

/// The number of writes in each phase: before the corruption, while the member is down, and after
/// it rejoins.
const WRITES_PER_PHASE: usize = 300;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "corrupt_record" => corrupt_and_repair("log.", |file| corrupt_byte(file, 100)),
        "zeroed_page_in_a_log" => corrupt_and_repair("log.", zero_page),
        "corrupt_snapshots" => corrupt_and_repair("snapshot.", |file| corrupt_byte(file, 30)),
        "corrupt_current_epoch" => corrupt_and_repair("currentEpoch", truncate_file),
        "corrupt_accepted_epoch" => corrupt_and_repair("acceptedEpoch", truncate_file),
        two_wiped_members_do_not_form_a_quorum,
        request_lasts_until_the_member_joins,
        one_lost_disk_loses_nothing_without_autocreate,
        stale_request_is_discarded,
        repair_keeps_java_env,
        live_apache_directory_is_refused,
    ]
}

const REQUEST_FILE: &str = "oxkeeper.repair-request";

/// Returns a stopped ensemble in which member 1 has a corrupt epoch file.
fn ensemble_with_corrupt_member() -> Result<Ensemble, SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3]).start()?;
    Client::connect(ensemble.client_address(1)).create("/kept", b"data", 0);
    ensemble.wait_for_same_zxid();
    ensemble.stop_all();
    truncate_file(&ensemble.data_dir(1).join("currentEpoch"));
    Ok(ensemble)
}

#[track_caller]
fn run_on_config(ensemble: &Ensemble, sid: ServerId, arguments: &[&str]) {
    let mut command = Command::new(oxkeeper_binary());
    command
        .args(arguments)
        .arg(ensemble.home_dir(sid).join("zoo.cfg"));
    command.capture().expect_success();
}

fn request_lasts_until_the_member_joins() -> Result<(), SkipReason> {
    let mut ensemble = ensemble_with_corrupt_member()?;
    let requests = [1, 2].map(|sid| ensemble.data_dir(sid).join(REQUEST_FILE));
    run_on_config(&ensemble, 1, &["repair-from-peers"]);
    ensemble.start(1)?;
    ensemble.wait_for_log(1, "binding to port");
    ensemble.stop(1);
    assert!(requests[0].exists());
    // A request for a healthy member changes nothing.
    ensemble.request_repair(2);
    ensemble.start_all()?;
    assert_member_has_writes(&ensemble, 1, &["/kept".to_owned()]);
    wait_for("the requests to be removed", || {
        requests.iter().all(|it| !it.exists()).then_some(())
    });
    assert!(
        !ensemble
            .data_dir(2)
            .join("oxkeeper.quarantine/1-repair")
            .exists()
    );
    Ok(())
}

fn stale_request_is_discarded() -> Result<(), SkipReason> {
    let mut ensemble = ensemble_with_corrupt_member()?;
    let [request, other] = [1, 2].map(|sid| ensemble.data_dir(sid).join(REQUEST_FILE));
    let read = |path| fs::read_to_string(path).expect("read the request");
    ensemble.request_repair(2);
    for reason in ["was copied", "has expired", "is malformed"] {
        ensemble.request_repair(1);
        let text = match reason {
            "was copied" => read(&other),
            // The time loses its first digit.
            "has expired" => read(&request).split_off(1),
            _ => String::new(),
        };
        fs::write(&request, text).expect("write the request");
        let log = ensemble.start_expecting_failure(1)?.log;
        assert!(log.contains(reason) && !request.exists(), "{log}");
    }
    ensemble.request_repair(1);
    run_on_config(&ensemble, 1, &["repair-from-peers", "--cancel"]);
    run_on_config(&ensemble, 2, &["recover", "--yes"]);
    assert!(!request.exists() && !other.exists());
    Ok(())
}

fn repair_keeps_java_env() -> Result<(), SkipReason> {
    let mut ensemble = ensemble_with_corrupt_member()?;
    let java_env = ensemble.home_dir(1).join("java.env");
    ensemble.update_setup(1, |setup| setup.with_options(&["--repair-from-peers"]));
    fs::write(&java_env, ". ./secrets.sh").expect("write the file");
    let refused = ensemble.start_expecting_failure(1)?;
    assert!(
        refused.code == Some(2) && refused.log.contains("java.env:1"),
        "{}",
        refused.log
    );
    assert!(
        !ensemble
            .data_dir(1)
            .join("oxkeeper.quarantine/1-repair")
            .exists()
    );

    let flags = "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest";
    fs::write(&java_env, format!("SERVER_JVMFLAGS='{flags}'")).expect("write the file");
    ensemble.start_all()?;
    for (sid, is_allowed) in [(1, false), (2, true)] {
        let server = ensemble.client_address(sid).to_string();
        let mut shell = oxkeeper_command(&["shell", "-server", &server, "get", "/kept"]);
        let output = shell.capture();
        assert_eq!(output.status.success(), is_allowed, "{output:?}");
    }
    Ok(())
}

fn live_apache_directory_is_refused() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let original = ServerSetup::new(ServerKind::reference(), &home.path().join("apache"));
    let apache = original.start()?;
    let dir = original.snapshot_dir();
    let separate = ServerSetup::new(ServerKind::Oxkeeper, &home.path().join("oxkeeper"));
    let data_dir = original.config_value("dataDir").expect("dataDir is set");
    let shared = separate.clone().with_config("dataDir", data_dir);
    let assert_refused = || {
        let before = files_with_prefix(&dir, "");
        let Err(refused) = shared.try_start()? else {
            panic!("the server started in Apache's directory");
        };
        assert!(
            refused.code == Some(3) && refused.log.contains("DIR-3"),
            "{}",
            refused.log
        );
        assert_eq!(files_with_prefix(&dir, ""), before);
        Ok::<_, SkipReason>(())
    };
    // Apache has no open log yet.
    assert_refused()?;
    Client::connect(apache.address()).create("/kept", b"data", 0);
    // A copy is usable, even if Apache's configuration has been edited to name it.
    copy_files(&dir, &separate.snapshot_dir());
    let copy = separate.config_value("dataDir").expect("dataDir is set");
    fs::write(
        original.home_dir().join("zoo.cfg"),
        format!("dataDir={copy}"),
    )
    .expect("write the file");
    assert_refused()?;
    separate.start()?.terminate();
    // A reader, such as a backup, does not prevent a start.
    apache.terminate();
    let _reader = fs::File::open(dir.join("log.1")).expect("open the log");
    shared.start()?.terminate();
    Ok(())
}

/// Corrupts every file of one member whose name starts with `prefix`, then repairs the member.
fn corrupt_and_repair(prefix: &str, corrupt_file: fn(&Path)) -> Result<(), SkipReason> {
    let plan = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .with_config("snapCount", "200");
    let mut ensemble = plan.start()?;
    let mut written = Vec::new();
    write(
        &ensemble,
        ensemble.wait_for_leader(),
        "before",
        &mut written,
    );
    let corrupted = ensemble.wait_for_leader();
    ensemble.stop(corrupted);
    for other in ensemble.active_members() {
        ensemble.wait_until_serving(other);
    }
    write(
        &ensemble,
        ensemble.wait_for_leader(),
        "meanwhile",
        &mut written,
    );

    let dir = ensemble.data_dir(corrupted);
    let files = files_with_prefix(&dir, prefix);
    assert!(!files.is_empty(), "no {prefix} in {}", dir.display());
    files.iter().for_each(|file| corrupt_file(file));
    let refused = ensemble.start_expecting_failure(corrupted)?;
    assert_ne!(refused.code, Some(0));
    for reported in [prefix, "oxkeeper repair-from-peers"] {
        assert!(
            refused.log.contains(reported),
            "no {reported} in:\n{}",
            refused.log
        );
    }
    assert_eq!(
        files,
        files_with_prefix(&dir, prefix),
        "the files must not be modified"
    );

    ensemble.start_with_options(corrupted, &["--repair-from-peers"])?;
    ensemble.wait_until_serving(corrupted);
    assert_member_has_writes(&ensemble, corrupted, &written);
    let kept = files_with_prefix(&dir.join("oxkeeper.quarantine/1-repair/version-2"), prefix);
    assert!(!kept.is_empty());
    // The repaired member restarts normally.
    ensemble.stop(corrupted);
    ensemble.start(corrupted)?;
    ensemble.wait_until_serving(corrupted);
    for sid in ensemble.server_ids() {
        if sid != corrupted {
            ensemble.stop(sid);
            ensemble.wait_until_serving(corrupted);
            ensemble.start_all()?;
        }
    }
    write(&ensemble, corrupted, "after", &mut written);
    assert_member_has_writes(&ensemble, corrupted, &written);
    print_line(format!(
        "   {prefix}: {} files quarantined, {} acknowledged writes, none lost",
        kept.len(),
        written.len()
    ));
    Ok(())
}

/// Writes `/acknowledged` while member 1 is down, kills the others, and wipes member 2. Then starts
/// members 1 and 2, neither of which has that write.
fn start_stale_and_wiped_members() -> Result<Ensemble, SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .with_property("zookeeper.db.autocreate", "false")
        .build();
    for sid in ensemble.server_ids() {
        fs::write(ensemble.data_dir(sid).with_file_name("initialize"), "").expect("write the file");
    }
    ensemble.start_all()?;
    Client::connect(ensemble.client_address(1)).create("/shared", b"data", 0);
    ensemble.wait_for_cluster_id();
    ensemble.stop(1);
    let leader = ensemble.wait_for_leader();
    Client::connect(ensemble.client_address(leader)).create("/acknowledged", b"data", 0);
    ensemble.kill(2);
    ensemble.kill(3);
    fs::remove_dir_all(ensemble.data_dir(2)).expect("remove the directory");
    ensemble.start(1)?;
    ensemble.start(2)?;
    Ok(ensemble)
}

fn one_lost_disk_loses_nothing_without_autocreate() -> Result<(), SkipReason> {
    let started = Instant::now();
    let mut ensemble = start_stale_and_wiped_members()?;
    ensemble.wait_for_log(2, "no data found");
    // The setup included an election, so this leaves time for several at the current load.
    let deadline = Instant::now() + 3 * started.elapsed();
    wait_for("several election attempts", || {
        assert_eq!(ensemble.query_role(1), None, "the stale member serves");
        (deadline <= Instant::now()).then_some(())
    });
    ensemble.start_all()?;
    assert_member_has_writes(&ensemble, 2, &["/acknowledged".to_owned()]);
    Ok(())
}

/// Checks that with `db.autocreate=false`, two members with empty data directories cannot form a
/// quorum.
fn two_wiped_members_do_not_form_a_quorum() -> Result<(), SkipReason> {
    let plan = EnsembleBuilder::with_voters(&[ServerKind::under_test(); 3])
        .with_property("zookeeper.db.autocreate", "false");
    let mut ensemble = plan.build();
    for sid in ensemble.server_ids() {
        let dir = ensemble.data_dir(sid);
        fs::write(dir.with_file_name("initialize"), "").expect("write the file");
    }
    let started = Instant::now();
    ensemble.start_all()?;
    let took = started.elapsed();
    let mut written = Vec::new();
    write(
        &ensemble,
        ensemble.wait_for_leader(),
        "before",
        &mut written,
    );
    ensemble.wait_for_same_zxid();
    ensemble.stop_all();
    for sid in [1, 2] {
        fs::remove_dir_all(ensemble.data_dir(sid)).expect("remove the directory");
        ensemble.start(sid)?;
    }
    for sid in [1, 2] {
        ensemble.wait_for_log(sid, "has no vote");
    }
    ensemble.start(3)?;
    // The only member with data is not a majority either. Many elections have been attempted by
    // now.
    let started = Instant::now();
    while started.elapsed() < 10 * took {
        for sid in ensemble.server_ids() {
            assert_eq!(ensemble.query_role(sid), None, "server {sid} serves");
        }
    }
    ensemble.stop_all();
    // With another copy there is a majority.
    let (from, to) = (ensemble.data_dir(3), ensemble.data_dir(2));
    fs::remove_dir_all(&to).expect("remove the directory");
    copy_files(&from, &to);
    ensemble.start_all()?;
    assert_member_has_writes(&ensemble, 1, &written);
    print_line(format!(
        "   {} acknowledged writes, none lost",
        written.len()
    ));
    Ok(())
}

fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("create the directory");
    for file in files_with_prefix(from, "") {
        let name = file.file_name().expect("the path has a file name");
        fs::copy(&file, to.join(name)).expect("copy the file");
    }
}

/// Creates znodes on the given member, and appends the path of each successfully created znode to
/// `written`.
fn write(ensemble: &Ensemble, sid: ServerId, name: &str, written: &mut Vec<String>) {
    let mut client = Client::connect(ensemble.client_address(sid));
    for number in 0..WRITES_PER_PHASE {
        written.push(client.create(&format!("/{name}-{number}"), b"data", 0));
    }
    client.close();
}

/// Asserts that a member has all written znodes, and that all members have the same state.
#[track_caller]
fn assert_member_has_writes(ensemble: &Ensemble, sid: ServerId, written: &[String]) {
    ensemble.assert_members_consistent();
    let mut client = Client::connect(ensemble.client_address(sid));
    for path in written {
        assert!(client.get(path).is_some(), "{path} is lost");
    }
    client.close();
}

fn corrupt_byte(file: &Path, offset: usize) {
    let mut bytes = fs::read(file).expect("read the file");
    // Logs roll at random points, so the newest one may hold a single short record.
    let offset = if offset < bytes.len() {
        offset
    } else {
        bytes.len() / 2
    };
    bytes[offset] ^= 0x10;
    fs::write(file, bytes).expect("write the file");
}

/// Overwrites a page in the middle of a file with zeros.
fn zero_page(file: &Path) {
    let mut bytes = fs::read(file).expect("read the file");
    let end = bytes.len().min(4096);
    bytes[end / 2..end].fill(0);
    fs::write(file, bytes).expect("write the file");
}

fn truncate_file(file: &Path) {
    fs::write(file, "").expect("write the file");
}
