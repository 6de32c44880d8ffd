//! Tests disks that run out of space or inodes.
//!
//! Expected: the server exits with an error code, never with SIGBUS, and other members continue.
//! Once space is freed, it restarts with every acknowledged write.

use std::fs;
use std::path::Path;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use compat_tests::ensemble::wait_for;
use compat_tests::faults::disk::Tmpfs;
use compat_tests::faults::seeded_rng;
use compat_tests::load::{
    WriteLoad, WriterProgress, assert_all_writes_present, count_acknowledged,
};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, count_from_env, print_line};
use compat_tests::txnlog;
use compat_tests::wire::Client;
use rand::RngExt;
use rand::seq::IndexedRandom;

use crate::faults::load::{EnsembleUnderLoad, three_voter_ensemble_builder};
use crate::faults::power::ExitCounts;

/// The tmpfs mount options that provide enough space and inodes for any test round.
const LARGE_DISK_MOUNT_OPTIONS: &str = "size=400m,nr_inodes=10000";

/// Alternately exhausts the disk space and the inodes of a standalone server, in some rounds before
/// the server has started.
pub(crate) fn full_disk_standalone() -> Result<(), SkipReason> {
    let rounds = count_from_env("OX_FULL_DISKS", 4);
    let mut random = seeded_rng();
    let mut exits = ExitCounts::default();
    let (mut acknowledged, mut starts) = (0, 0);
    for round in 0..rounds {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let limits = match round % 2 {
            0 => format!("size={}k,nr_inodes=10000", random.random_range(4..6_000)),
            _ => format!("size=400m,nr_inodes={}", random.random_range(2..40)),
        };
        let disk = Tmpfs::mount(&home.path().join("disk"), &limits)?;
        let preallocate = ["64", "1024", "0"].choose(&mut random).expect("not empty");
        let setup = ServerSetup::new(ServerKind::Oxkeeper, &home.path().join("server"))
            .with_config("dataDir", &disk.path().join("data").display().to_string())
            .with_config("snapCount", &random.random_range(20..3_000).to_string())
            .with_config("preAllocSize", preallocate);
        let mut written = Vec::new();
        match setup.try_start()? {
            Err(refused) => {
                starts += 1;
                assert!(
                    refused.code.is_some(),
                    "{limits}: killed by a signal:\n{}",
                    refused.log
                );
                assert!(
                    !refused.log.contains("panicked"),
                    "{limits}:\n{}",
                    refused.log
                );
            }
            Ok(server) => {
                // The first writes are sent one at a time, because there may be no space for even
                // one.
                written.push(WriterProgress::write_sequentially(server.address(), 0, 10));
                if written[0].acknowledged_count() == 10 {
                    written.extend(
                        WriteLoad::start_best_effort(server.address(), round + 1, 4).join_writers(),
                    );
                }
                let (status, log) = server.wait_for_exit(Duration::from_secs(20));
                check_exit(&limits, status, &log);
                exits.record_exit(status.expect("just checked"));
            }
        }
        acknowledged += count_acknowledged(&written);
        disk.set_limits(LARGE_DISK_MOUNT_OPTIONS);
        let server = setup.start()?;
        let mut client = Client::connect(server.address());
        assert_all_writes_present(&mut client, &written);
        client.create("/writable-again", b"", 0);
        client.close();
        server.kill();
    }
    print_line(format!(
        "   {rounds} full disks ({starts} too small to start on), {acknowledged} \
         acknowledged writes, 0 lost, 0 failed restarts; exit statuses: {exits:?}"
    ));
    Ok(())
}

#[track_caller]
fn check_exit(limits: &str, status: Option<ExitStatus>, log: &str) {
    let code = status.map(|status| status.code());
    assert!(
        matches!(code, Some(Some(1 | 10))),
        "{limits}: {status:?}\n{log}"
    );
    assert!(
        log.contains("No space left on device"),
        "{limits}: the log does not report a full disk:\n{log}"
    );
    assert!(!log.contains("panicked"), "{limits}:\n{log}");
}

/// Fills the disk of a follower or the leader, and checks that the other members keep serving.
pub(crate) fn full_disk_ensemble() -> Result<(), SkipReason> {
    let rounds = count_from_env("OX_FULL_MEMBERS", 2);
    let mut random = seeded_rng();
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut disks = Vec::new();
    for sid in 1..=3 {
        disks.push(Tmpfs::mount(
            &home.path().join(format!("server-{sid}/data")),
            LARGE_DISK_MOUNT_OPTIONS,
        )?);
    }
    let plan = three_voter_ensemble_builder().with_config("snapCount", "100");
    let mut loaded = EnsembleUnderLoad::start(&plan, home.path())?;
    let mut exits = ExitCounts::default();
    for round in 0..rounds {
        loaded.run_writes(20);
        for sid in loaded.ensemble.server_ids() {
            remove_intermediate_snapshots(&loaded.ensemble.data_dir(sid));
        }
        let leader = loaded.ensemble.wait_for_leader();
        let sid = loaded.choose_member(round, leader, &mut random);
        disks[sid - 1].limit_free_space(random.random_range(0..400_000));
        // A failed snapshot or a trimmed log can free more space than a slow workload fills.
        let deadline = Instant::now() + Duration::from_secs(5);
        wait_for("the member to exit", || {
            if deadline < Instant::now() {
                disks[sid - 1].limit_free_space(0);
            }
            (!loaded.ensemble.is_running(sid)).then_some(())
        });
        let (status, log) = loaded.ensemble.wait_for_exit(sid);
        check_exit("a member's disk", Some(status), &log);
        exits.record_exit(status);
        loaded.run_writes(50);
        disks[sid - 1].set_limits(LARGE_DISK_MOUNT_OPTIONS);
        loaded.ensemble.start(sid)?;
        loaded.wait_for_recovery();
    }
    print_line(format!("   exit statuses: {exits:?}"));
    loaded.stop_and_verify(rounds, "a member's disk full")?;
    Ok(())
}

/// Keeps the snapshots of many rounds from filling every member's disk. A purge would also remove
/// the logs and the oldest snapshot, which the history check reads.
fn remove_intermediate_snapshots(dir: &Path) {
    let snapshots = txnlog::files_by_zxid(dir, "snapshot.");
    for (_, path) in snapshots.iter().skip(1).rev().skip(3) {
        fs::remove_file(path).expect("remove the snapshot");
    }
}
