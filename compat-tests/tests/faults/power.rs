//! Tests power loss at random times, with servers on ext4 file systems.
//!
//! In every other round, the kernel is concurrently writing back random pages of the newest log, as
//! it would under memory pressure.

use std::fs::File;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use compat_tests::faults::disk::{Ext4Image, Tmpfs, simulate_power_failure};
use compat_tests::faults::seeded_rng;
use compat_tests::load::{WriteLoad, WriterProgress, assert_all_writes_present};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, count_from_env, print_line};
use compat_tests::wire::Client;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rustix::fs::{Advice, fadvise};

use crate::faults::load::{EnsembleUnderLoad, three_voter_ensemble_builder};

const WRITER_COUNT: usize = 4;
/// The number of test rounds after which a fresh data directory is used, because the disk is small.
const ROUNDS_PER_DIRECTORY: usize = 8;
const PAGE_BYTES: u64 = 4096;

/// Simulates power losses on a standalone server during writes or startup.
pub(crate) fn power_loss_standalone() -> Result<(), SkipReason> {
    let rounds = count_from_env("OX_POWER_CUTS", 4);
    let mut random = seeded_rng();
    let home = tempfile::tempdir().expect("create a temporary directory");
    let memory = Tmpfs::mount(&home.path().join("memory"), "size=600m")?;
    let mut disk = Ext4Image::create(&memory.path().join("image"), &home.path().join("disk"), 512)?;
    let data = disk.path().join("data");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, &home.path().join("server"))
        .with_config("dataDir", &data.display().to_string())
        .with_config("snapCount", "2000")
        .with_config("preAllocSize", "1024");
    let mut all: Vec<WriterProgress> = Vec::new();
    let mut acknowledged = 0;
    let mut exits = ExitCounts::default();
    for round in 0..rounds {
        let server = setup.start()?;
        // Small batches are written through a memory mapping, larger ones with write calls.
        let window = [32, 1][round / 2 % 2];
        let load = WriteLoad::start_with_max_in_flight(
            server.address(),
            round,
            if window == 1 { 1 } else { WRITER_COUNT },
            window,
        );
        let writeback = (round % 2 == 1).then(|| WritebackThread::start(&data, random.random()));
        thread::sleep(Duration::from_micros(random.random_range(0..300_000)));
        simulate_power_failure(&[&disk]);
        drop(writeback);
        // The server detects the I/O errors and exits.
        let (status, log) = server.wait_for_exit(Duration::from_secs(20));
        exits.record_exit(
            status.unwrap_or_else(|| panic!("the server kept running without a disk:\n{log}")),
        );
        let written = load.join_writers();
        disk.unmount();
        disk.mount();
        if round % 4 == 3 {
            // Lose power again during startup.
            let server = setup.spawn()?;
            thread::sleep(Duration::from_micros(random.random_range(0..60_000)));
            simulate_power_failure(&[&disk]);
            server.kill();
            disk.unmount();
            disk.mount();
        }
        let server = setup.start()?;
        check_writes_survived(server.address(), &written);
        all.extend(written);
        if round % ROUNDS_PER_DIRECTORY == ROUNDS_PER_DIRECTORY - 1 || round + 1 == rounds {
            check_writes_survived(server.address(), &all);
            acknowledged += all
                .drain(..)
                .map(|written| written.acknowledged_count())
                .sum::<usize>();
            server.kill();
            std::fs::remove_dir_all(&data).expect("remove the directory");
        } else {
            server.kill();
        }
    }
    disk.unmount();
    print_line(format!(
        "   {rounds} power losses, {acknowledged} acknowledged writes, 0 lost, 0 failed \
         restarts; exit statuses: {exits:?}"
    ));
    Ok(())
}

/// Verifies the test harness: with fsync disabled, a power loss must lose acknowledged writes, and
/// the harness must detect the loss.
pub(crate) fn power_loss_without_fsync_loses_data() -> Result<(), SkipReason> {
    /// The maximum number of rounds. It is high enough to observe data loss even if the kernel
    /// writes most dirty pages back early.
    const MAX_ROUNDS: usize = 20;
    let mut random = seeded_rng();
    let home = tempfile::tempdir().expect("create a temporary directory");
    let memory = Tmpfs::mount(&home.path().join("memory"), "size=600m")?;
    let image = memory.path().join("image");
    let mut disk = Ext4Image::create(&image, &home.path().join("disk"), 512)?;
    let setup = ServerSetup::new(ServerKind::Oxkeeper, &home.path().join("server"))
        .with_config("dataDir", &disk.path().join("data").display().to_string())
        .with_config("forceSync", "no");
    let mut server = setup.start()?;
    for round in 0..MAX_ROUNDS {
        let load = WriteLoad::start(server.address(), round, WRITER_COUNT);
        thread::sleep(Duration::from_micros(random.random_range(0..300_000)));
        simulate_power_failure(&[&disk]);
        server.kill();
        let written = load.join_writers();
        disk.unmount();
        disk.mount();
        server = match setup.try_start()? {
            Ok(server) => server,
            Err(refused) => {
                print_line(format!(
                    "   refused to start in round {round}: {:?}",
                    refused.code
                ));
                return Ok(());
            }
        };
        let mut client = Client::connect(server.address());
        let mut wrong = written
            .iter()
            .filter_map(|written| written.find_violation(&mut client));
        if let Some(wrong) = wrong.next() {
            let wrong: String = wrong.chars().take(100).collect();
            print_line(format!("   seen in round {round}: {wrong}"));
            return Ok(());
        }
    }
    panic!("{MAX_ROUNDS} power cuts without syncs have lost nothing");
}

/// Simulates a simultaneous power loss on one, two or all three members of an ensemble.
pub(crate) fn power_loss_ensemble() -> Result<(), SkipReason> {
    let rounds = count_from_env("OX_ENSEMBLE_POWER_CUTS", 2);
    let mut random = seeded_rng();
    let home = tempfile::tempdir().expect("create a temporary directory");
    let memory = Tmpfs::mount(&home.path().join("memory"), "size=1g")?;
    let mut disks = Vec::new();
    for sid in 1..=3 {
        let image = memory.path().join(format!("image-{sid}"));
        let data = home.path().join(format!("server-{sid}/data"));
        disks.push(Ext4Image::create(&image, &data, 256)?);
    }
    let mut loaded = EnsembleUnderLoad::start(&three_voter_ensemble_builder(), home.path())?;
    // Sync the `myid` files, which are test setup.
    disks.iter().for_each(Ext4Image::sync);
    let mut counts = [0; 4];
    for round in 0..rounds {
        loaded.run_writes(20);
        let writeback = (round % 2 == 1)
            .then(|| WritebackThread::start(&loaded.ensemble.data_dir(1), random.random()));
        thread::sleep(Duration::from_micros(random.random_range(0..200_000)));
        let count = if round % 3 == 2 {
            random.random_range(1..=2)
        } else {
            3
        };
        let victims: Vec<usize> = [1, 2, 3].sample(&mut random, count).copied().collect();
        power_cycle_members(&mut loaded, &mut disks, &victims);
        drop(writeback);
        counts[count] += 1;
        if count == 1 {
            loaded.run_writes(1);
        }
        for sid in &victims {
            loaded.ensemble.start(*sid)?;
        }
        if round % 4 == 3 {
            // Lose power again during election and synchronization.
            thread::sleep(Duration::from_micros(random.random_range(0..400_000)));
            power_cycle_members(&mut loaded, &mut disks, &victims);
            counts[count] += 1;
            for sid in &victims {
                loaded.ensemble.start(*sid)?;
            }
        }
        loaded.wait_for_recovery();
    }
    let what = format!("power cuts (of 1, 2, 3 members: {:?})", &counts[1..]);
    loaded.stop_and_verify(rounds, &what)?;
    Ok(())
}

/// Simulates a power loss on the members in `sids`, then restores their power.
#[track_caller]
fn power_cycle_members(loaded: &mut EnsembleUnderLoad, disks: &mut [Ext4Image], sids: &[usize]) {
    let gone: Vec<&Ext4Image> = sids.iter().map(|sid| &disks[sid - 1]).collect();
    simulate_power_failure(&gone);
    for sid in sids {
        loaded.ensemble.kill(*sid);
        disks[sid - 1].unmount();
        disks[sid - 1].mount();
    }
}

#[track_caller]
fn check_writes_survived(address: std::net::SocketAddr, written: &[WriterProgress]) {
    let mut client = Client::connect(address);
    assert_all_writes_present(&mut client, written);
    client.close();
}

/// Counts how many server processes ended with each exit code or signal.
#[derive(Default)]
pub(crate) struct ExitCounts(std::collections::BTreeMap<String, usize>);

impl ExitCounts {
    pub(crate) fn record_exit(&mut self, status: std::process::ExitStatus) {
        *self.0.entry(status.to_string()).or_default() += 1;
    }
}

impl std::fmt::Debug for ExitCounts {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts: Vec<String> = self
            .0
            .iter()
            .map(|(end, times)| format!("{end} ({times} times)"))
            .collect();
        formatter.write_str(&parts.join(", "))
    }
}

/// A background thread that repeatedly triggers write-back of random pages of the newest
/// transaction log.
struct WritebackThread {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl WritebackThread {
    fn start(data_dir: &Path, seed: u64) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let (stopped, data_dir) = (Arc::clone(&stop), data_dir.to_path_buf());
        let thread = thread::spawn(move || {
            let mut random = StdRng::seed_from_u64(seed);
            while !stopped.load(Ordering::Relaxed) {
                write_back_random_pages(&data_dir, &mut random);
            }
        });
        Self {
            stop,
            thread: Some(thread),
        }
    }
}

impl Drop for WritebackThread {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the thread does not panic");
        }
    }
}

/// Triggers write-back of random dirty pages with `fadvise`.
fn write_back_random_pages(data_dir: &Path, rng: &mut StdRng) {
    let Some(log) = newest_log(data_dir) else {
        return;
    };
    let Ok(file) = File::open(log) else { return };
    let pages = file
        .metadata()
        .map_or(0, |metadata| metadata.len() / PAGE_BYTES);
    for _ in 0..8 {
        let page = rng.random_range(0..pages.max(1));
        // This is only advice, and does nothing on a disk without power.
        let _ = fadvise(
            &file,
            page * PAGE_BYTES,
            NonZeroU64::new(PAGE_BYTES),
            Advice::DontNeed,
        );
    }
}

fn newest_log(data_dir: &Path) -> Option<PathBuf> {
    let logs = std::fs::read_dir(data_dir)
        .ok()?
        .flatten()
        .map(|entry| entry.path());
    let logs = logs.filter(|path| {
        path.file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with("log."))
    });
    logs.max_by_key(|path| {
        path.metadata()
            .and_then(|metadata| metadata.modified())
            .ok()
    })
}
