//! Calibrates the simulated disk against the real kernel. The state after a power loss must be one
//! that the simulator's rules allow.
//!
//! Power is lost between two steps of a script. On the real disk the kernel decides what was
//! written; some steps request early write-back of a page.

mod model;
mod script;

use std::path::{Path, PathBuf};

use compat_tests::faults::disk::{Ext4Image, Tmpfs, simulate_power_failure};
use compat_tests::faults::seeded_rng;
use compat_tests::suite::{SkipReason, count_from_env, print_line};
use ox_sim::StandaloneSimDisk;
use ox_txnlog::RealDisk;
use rand::RngExt;
use rand::rngs::StdRng;

use model::DurabilityModel;
use script::{DirectoryState, DiskOperation, DiskScript, SECTORS_PER_PAGE, ScriptRunner};

/// Runs random sequences of disk operations on a real ext4 file system, simulates a power loss at a
/// random step, and checks the result against the durability model.
pub(crate) fn ext4_power_loss_matches_the_model() -> Result<(), SkipReason> {
    let rounds = count_from_env("OX_CALIBRATIONS", 10);
    let home = tempfile::tempdir().expect("create a temporary directory");
    let memory = Tmpfs::mount(&home.path().join("memory"), "size=200m")?;
    let image = memory.path().join("image");
    let mut disk = Ext4Image::create(&image, &home.path().join("disk"), 64)?;
    let mut random = seeded_rng();
    let mut seen = OutcomeCounts::default();
    for round in 0..rounds {
        let dir = disk.path().join(format!("round-{round}"));
        std::fs::create_dir(&dir).expect("create the directory");
        disk.sync();
        let script = DiskScript::generate_random(&mut random);
        let mut model = DurabilityModel::default();
        let steps = random.random_range(0..=script.steps.len());
        let mut files = ScriptRunner::new(&RealDisk, &dir);
        for step in &script.steps[..steps] {
            files.run(step);
            model.run(step);
        }
        simulate_power_failure(&[&disk]);
        drop(files);
        disk.unmount();
        disk.mount();
        let state = DirectoryState::read(&RealDisk, &dir);
        if let Err(error) = model.check_state_is_possible(&state) {
            let done: Vec<String> = script.steps[..steps]
                .iter()
                .map(|step| format!("{step:?}"))
                .collect();
            panic!(
                "round {round}: {error}\nleft: {state:?}\nof:\n{}",
                done.join("\n")
            );
        }
        seen.record_outcome(&model, &state);
        std::fs::remove_dir_all(&dir).expect("remove the directory");
    }
    disk.unmount();
    print_line(format!(
        "   {rounds} power losses, all states allowed; {} kept everything, {} kept only \
         synced data, {} in between",
        seen.all, seen.synced, seen.between
    ));
    Ok(())
}

/// Runs sequences of disk operations on the simulated disk, and checks the results against the same
/// durability model as for ext4.
pub(crate) fn simulated_power_loss_matches_the_model() -> Result<(), SkipReason> {
    let rounds = 10 * count_from_env("OX_CALIBRATIONS", 100);
    let dir = Path::new("/scripts");
    let mut random: StdRng = seeded_rng();
    let mut seen = OutcomeCounts::default();
    for round in 0..rounds {
        let script = DiskScript::generate_random(&mut random);
        let mut model = DurabilityModel::default();
        let steps = random.random_range(0..=script.steps.len());
        let mut disk = StandaloneSimDisk::new(random.random(), dir);
        let files = disk.disk_handle();
        let mut files = ScriptRunner::new(&files, dir);
        for step in &script.steps[..steps] {
            files.run(step);
            model.run(step);
            if matches!(step, DiskOperation::WriteBack { .. }) {
                disk.write_back();
            }
        }
        disk.cut_power();
        let state = DirectoryState::read(&disk.disk_handle(), dir);
        if let Err(error) = model.check_state_is_possible(&state) {
            panic!(
                "round {round}: {error}\nleft: {state:?}\nof:\n{:#?}",
                &script.steps[..steps]
            );
        }
        seen.record_outcome(&model, &state);
    }
    print_line(format!(
        "   {rounds} power losses, all states allowed; {} kept everything, {} kept only \
         synced data, {} in between",
        seen.all, seen.synced, seen.between
    ));
    Ok(())
}

/// Counts simulated power losses by outcome: all data survived, only synced data survived, or
/// something in between.
#[derive(Default)]
struct OutcomeCounts {
    all: usize,
    synced: usize,
    between: usize,
}

impl OutcomeCounts {
    fn record_outcome(&mut self, model: &DurabilityModel, state: &DirectoryState) {
        match state {
            state if *state == model.cached_state() => self.all += 1,
            state if *state == model.synced_state() => self.synced += 1,
            _ => self.between += 1,
        }
    }
}

/// Checks that the durability model accepts valid disk states and rejects states in which synced
/// data is lost.
pub(crate) fn disk_model_rejects_invalid_states() -> Result<(), SkipReason> {
    synced_length_is_kept();
    let mut random: StdRng = seeded_rng();
    let mut refused = 0;
    let rounds = 200;
    for _ in 0..rounds {
        let script = DiskScript::generate_random(&mut random);
        let mut model = DurabilityModel::default();
        script.steps.iter().for_each(|step| model.run(step));
        for state in [model.cached_state(), model.synced_state()] {
            model
                .check_state_is_possible(&state)
                .expect("the cached and synced states are valid");
            if let Some(lost) = model.simulate_synced_sector_loss(&state) {
                assert!(
                    model.check_state_is_possible(&lost).is_err(),
                    "{lost:?} of {:#?}",
                    script.steps
                );
                refused += 1;
            }
        }
    }
    assert!(rounds / 4 < refused, "too few rounds had durable data");
    Ok(())
}

/// Checks that once syncing a page has made the file length durable, syncing an earlier page does
/// not reduce the durable length.
fn synced_length_is_kept() {
    let mut model = DurabilityModel::default();
    model.run(&DiskOperation::Make(0));
    model.run(&DiskOperation::Write {
        file: 0,
        sector: 0,
        count: SECTORS_PER_PAGE + 1,
        tag: 1,
    });
    model.run(&DiskOperation::SyncDir);
    for sector in [SECTORS_PER_PAGE, 0] {
        model.run(&DiskOperation::SyncPage { file: 0, sector });
    }
    assert_eq!(model.synced_state(), model.cached_state());
    model
        .check_state_is_possible(&model.cached_state())
        .expect("the synced state is valid");
}

/// Returns the name of the file that a script of disk operations refers to by the index `file`.
fn file_name(file: u8) -> PathBuf {
    PathBuf::from(char::from(b'a' + file).to_string())
}
