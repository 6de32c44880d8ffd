//! Tests write-back errors, using an ext4 that is larger than the tmpfs that holds its image. The
//! file system has free space, but the device runs out during write-back.
//!
//! Expected: the first failed sync stops the server, and every acknowledged write is present after
//! the disk is repaired. Retrying the sync would report success for pages that were lost.

use std::time::Duration;

use compat_tests::faults::disk::{Ext4Image, Tmpfs};
use compat_tests::faults::seeded_rng;
use compat_tests::load::{WriteLoad, assert_all_writes_present, count_acknowledged};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, count_from_env, print_line};
use compat_tests::wire::Client;
use rand::RngExt;

use crate::faults::power::ExitCounts;

/// The tmpfs size option that is applied to repair the disk after a simulated failure. The size is
/// large enough for any test round.
const REPAIRED_DISK_SIZE: &str = "size=600m";

pub(crate) fn write_back_errors() -> Result<(), SkipReason> {
    let rounds = count_from_env("OX_WRITE_BACK_ERRORS", 2);
    let mut random = seeded_rng();
    let mut exits = ExitCounts::default();
    let mut acknowledged = 0;
    for round in 0..rounds {
        let home = tempfile::tempdir().expect("create a temporary directory");
        let memory = Tmpfs::mount(&home.path().join("memory"), REPAIRED_DISK_SIZE)?;
        let image = memory.path().join("image");
        let mut disk = Ext4Image::create(&image, &home.path().join("disk"), 256)?;
        let limit = disk.limit_writes_to_one_page();
        disk.sync();
        let data = disk.path().join("data");
        let preallocate = ["256", "1024", "65536"][round % 3];
        let setup = ServerSetup::new(ServerKind::Oxkeeper, &home.path().join("server"))
            .with_config("dataDir", &data.display().to_string())
            .with_config("snapCount", if round % 2 == 0 { "1000000" } else { "5000" })
            .with_config("preAllocSize", preallocate);
        let server = setup.start()?;
        let load = WriteLoad::start(server.address(), round, if round % 4 == 3 { 1 } else { 4 });
        memory.limit_free_space(random.random_range(0..8 << 20));
        let (status, log) = server.wait_for_exit(Duration::from_secs(120));
        let status =
            status.unwrap_or_else(|| panic!("the server kept running on a failed disk:\n{log}"));
        assert!(!log.contains("panicked"), "{log}");
        exits.record_exit(status);
        let written = load.join_writers();
        acknowledged += count_acknowledged(&written);

        memory.set_limits(REPAIRED_DISK_SIZE);
        drop(limit);
        disk.unmount();
        disk.mount();
        let server = setup.start()?;
        let mut client = Client::connect(server.address());
        assert_all_writes_present(&mut client, &written);
        client.create("/writable-again", b"", 0);
        client.close();
        server.kill();
        disk.unmount();
    }
    print_line(format!(
        "   {rounds} disk failures, {acknowledged} acknowledged writes, 0 lost, 0 failed \
         restarts; exit statuses: {exits:?}"
    ));
    Ok(())
}
