//! The resource monitor's latest measurements, which other threads read without waiting for the disk.

mod cpu;
mod fsync;

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use ox_txnlog::DataDirs;
use parking_lot::Mutex;

use crate::resources::Volume;
use cpu::CpuSampler;
use fsync::FsyncSampler;

pub(crate) use fsync::FsyncTotals;

/// The unit of a file's block count.
const BLOCK_BYTES: u64 = 512;

pub(crate) struct Samples {
    disk: Mutex<Option<DiskSample>>,
    pub(crate) syncs: FsyncSampler,
    pub(crate) cpu: CpuSampler,
}

/// The volume of the data directory that is closest to being full.
#[derive(Clone, Copy)]
pub(crate) struct DiskSample {
    pub(crate) volume: Volume,
    /// The space that the server's files take on it. It is measured only during the disk alarm.
    pub(crate) own_bytes: u64,
}

impl Samples {
    /// Takes the first sample of the disk. Blocks.
    pub(crate) fn new(dirs: &DataDirs) -> Self {
        let samples = Self {
            disk: Mutex::default(),
            syncs: FsyncSampler::default(),
            cpu: CpuSampler::default(),
        };
        samples.sample_disk(dirs, |_| true);
        samples
    }

    pub(crate) fn disk(&self) -> Option<DiskSample> {
        *self.disk.lock()
    }

    /// Samples the volumes of `dirs`, and also the server's files if the fullest `raises_alarm`. Blocks.
    pub(crate) fn sample_disk(&self, dirs: &DataDirs, raises_alarm: impl FnOnce(Volume) -> bool) {
        let volumes = dirs
            .distinct_dirs()
            .filter_map(|dir| Some((dir, Volume::of(dir)?)));
        let fullest = volumes.min_by_key(|(_, volume)| (!volume.lacks_inodes, volume.free));
        let sample = fullest.map(|(dir, volume)| DiskSample {
            volume,
            own_bytes: if raises_alarm(volume) {
                measure_own_files(dirs, dir)
            } else {
                0
            },
        });
        *self.disk.lock() = sample;
    }
}

/// Returns the space that the server's files take on the volume of `fullest`.
fn measure_own_files(dirs: &DataDirs, fullest: &Path) -> u64 {
    let device = |dir: &Path| dir.metadata().ok().map(|dir| dir.dev());
    let on_volume = dirs
        .distinct_dirs()
        .filter(|dir| device(dir) == device(fullest));
    on_volume.map(measure_tree).sum()
}

/// Returns the space that the files below `dir` take. A file that cannot be inspected counts as empty.
fn measure_tree(dir: &Path) -> u64 {
    let measure = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => measure_tree(&entry.path()),
        Ok(found) => found.blocks() * BLOCK_BYTES,
        Err(_) => 0,
    };
    fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(measure)
        .sum()
}
