//! Prolongs, holds and measures the syncs of a dynamically linked server, by preloading
//! `drivers/degraded/slow_sync.c`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ox_launch::wait_for;

use crate::cache::require_command;
use crate::jvm::build_fixture_once;
use crate::programs::{assert_succeeds, driver_source_path};
use crate::server::ServerSetup;
use crate::suite::SkipReason;

/// Longer than any test.
const HELD: Duration = Duration::from_secs(86_400);

/// Controls the syncs of the servers that were set up with [`Self::preload`].
#[derive(Debug)]
pub struct SlowSync {
    library: PathBuf,
    control_file: PathBuf,
}

impl SlowSync {
    /// Keeps the control file in `dir`. Syncs are not affected yet.
    pub fn new(dir: &Path) -> Result<Self, SkipReason> {
        require_command("cc")?;
        let source = driver_source_path("degraded/slow_sync.c");
        let text = fs::read(&source).expect("read the file");
        let built = build_fixture_once("slow-sync", text, |dir| {
            let mut cc = Command::new("cc");
            cc.args(["-shared", "-fPIC", "-Wall", "-Wextra", "-Werror", "-o"]);
            assert_succeeds(cc.arg(dir.join("slow_sync.so")).arg(&source));
        });
        Ok(Self {
            library: built.join("slow_sync.so"),
            control_file: dir.join("sync-delay"),
        })
    }

    /// Returns a setup whose syncs this value controls.
    pub fn preload(&self, setup: ServerSetup) -> ServerSetup {
        setup
            .with_env_var("LD_PRELOAD", &self.library.to_string_lossy())
            .with_env_var("OX_SYNC_DELAY_FILE", &self.control_file.to_string_lossy())
    }

    /// Makes each later sync take `duration`, unless the disk needs longer. Releases the syncs that
    /// are waiting, and discards the measurements.
    pub fn set_duration(&self, duration: Duration) {
        self.replace_control_file(&format!("{}\n", duration.as_micros()));
    }

    /// Makes each later sync take as long as a disk of this many MB/s needs for the file's dirty pages.
    /// A tmpfs has none.
    pub fn set_rate(&self, megabytes: u32) -> Result<(), SkipReason> {
        let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let version = release
            .split('.')
            .map_while(|part| part.parse::<u32>().ok());
        if version.lt([6, 5]) {
            return Err(SkipReason("counting dirty pages needs Linux 6.5".into()));
        }
        self.replace_control_file(&format!("0 {megabytes}\n"));
        Ok(())
    }

    fn replace_control_file(&self, text: &str) {
        let new = self.control_file.with_extension("new");
        fs::write(&new, text).expect("write the file");
        fs::rename(&new, &self.control_file).expect("rename the file");
    }

    /// Blocks each later sync until it is released. Releases the syncs that are already waiting.
    pub fn hold(&self) {
        self.set_duration(HELD);
    }

    /// Releases the waiting syncs, and stops affecting later ones.
    pub fn release(&self) {
        fs::remove_file(&self.control_file).expect("remove the file");
    }

    /// Returns whether a sync has started since the duration was set.
    pub fn has_affected_a_sync(&self) -> bool {
        self.read_control_file().contains('+')
    }

    /// Waits until a sync has started since the duration was set.
    #[track_caller]
    pub fn wait_for_sync(&self) {
        wait_for("a sync of a dynamically linked server", || {
            self.has_affected_a_sync().then_some(())
        });
    }

    /// Returns the median time of the syncs that have ended since the duration was set.
    #[track_caller]
    pub fn median_duration(&self) -> Duration {
        let text = self.read_control_file();
        let parse = |line: &str| line.strip_prefix('=')?.parse().ok();
        let mut micros: Vec<u64> = text.lines().filter_map(parse).collect();
        micros.sort_unstable();
        let median = micros.get(micros.len() / 2);
        Duration::from_micros(*median.expect("a sync of a dynamically linked server"))
    }

    fn read_control_file(&self) -> String {
        fs::read_to_string(&self.control_file).expect("read the file")
    }
}
