//! Tests the limits on the transaction log that an import spends on sequence counters.

use std::path::Path;
use std::{fs, thread};

use compat_tests::ensemble::{EnsembleBuilder, wait_for};
use compat_tests::programs::expect_exit;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use compat_tests::wire::Client;
use rustix::process::Signal;

use super::{server_setup, start};

/// An alarm threshold that exceeds the free space of any volume.
const HUGE_THRESHOLD_MB: &str = "2000000000";

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![
        counters_have_a_total_limit,
        counters_are_skipped_at_a_disk_alarm,
        counters_stop_when_another_member_raises_its_disk_alarm,
    ]
}

/// Writes an export in which `/app/N` has the Nth counter, and returns its path.
fn write_export(dir: &Path, counters: &[u32]) -> String {
    let blocks = counters.iter().enumerate();
    let blocks: Vec<_> = blocks
        .map(|(index, counter)| format!("/app/{index}\nsequence {counter}\n\n"))
        .collect();
    let (file, text) = (dir.join("export"), blocks.concat());
    fs::write(&file, format!("oxkeeper export 2\n\n/app\n\n{text}end\n")).expect("write the file");
    file.display().to_string()
}

fn read_counter(client: &mut Client, path: &str) -> Option<i32> {
    client.get(path).map(|(_, stat)| stat.cversion / 2)
}

fn counters_have_a_total_limit() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = start(ServerKind::reference(), home.path())?;
    let address = server.connect_string();
    let file = write_export(home.path(), &[10_000_000]);
    let command = ["import", &file, &address];
    expect_exit(
        &command,
        0,
        &["not every member reveals its free disk space"],
    );
    write_export(home.path(), &[9_000_000, 9_000_000, 9_000_000, 5]);
    let expected = [
        "raise  /app/3 ",
        "Skipped 2 sequence counters.",
        "/app/2 from 0 to 9000000: the counters would add more than 2000 MB",
    ];
    expect_exit(&command, 3, &expected);
    Ok(())
}

fn counters_are_skipped_at_a_disk_alarm() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let server = server_setup(ServerKind::Oxkeeper, home.path())
        .without_config("4lw.commands.whitelist")
        .with_config("diskAlarmThresholdInMb", HUGE_THRESHOLD_MB)
        .start()?;
    let (address, mut client) = (server.connect_string(), Client::connect(server.address()));
    let config = home.path().join("zoo.cfg").display().to_string();
    let file = write_export(home.path(), &[20, 200_000]);
    expect_exit(
        &["import", &file, &config, "--yes"],
        3,
        &["has raised its disk alarm"],
    );
    assert_eq!(read_counter(&mut client, "/app/0"), Some(0));
    // Without the token, the default whitelist hides why the server is degraded.
    expect_exit(
        &["import", &file, &address, "--yes"],
        3,
        &["200000: the server is degraded"],
    );
    assert_eq!(read_counter(&mut client, "/app/0"), Some(20));

    let backup = home.path().join("backup.tar").display().to_string();
    expect_exit(&["backup", &config, &backup], 0, &[]);
    expect_exit(&["shell", "-server", &address, "deleteall", "/app"], 0, &[]);
    expect_exit(
        &["restore", &backup, "--into", &config, "--yes"],
        3,
        &["disk alarm"],
    );
    assert_eq!(read_counter(&mut client, "/app/0"), Some(0));
    Ok(())
}

fn counters_stop_when_another_member_raises_its_disk_alarm() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut ensemble =
        EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 2]).write_configs(home.path());
    ensemble.start_all()?;
    let address = ensemble.client_address(1);
    let file = write_export(home.path(), &[20_000]);
    // A long path produces the same volume with fewer operations.
    let under = format!("/{}", "x".repeat(8000));
    let path = format!("{under}/app/0");
    let import = thread::spawn(move || {
        let command = [
            "import",
            &file,
            &address.to_string(),
            "--under",
            &under,
            "--yes",
        ];
        expect_exit(&command, 3, &["member 2 has raised its disk alarm"]);
    });
    let mut client = Client::connect(address);
    wait_for("the counter to rise", || {
        read_counter(&mut client, &path).filter(|counter| *counter > 0)
    });
    let config = ensemble.home_dir(2).join("zoo.cfg");
    let text = fs::read_to_string(&config).expect("read the file");
    fs::write(
        config,
        format!("{text}\ndiskAlarmThresholdInMb={HUGE_THRESHOLD_MB}\n"),
    )
    .expect("write the file");
    ensemble.server(2).send_signal(Signal::HUP);
    import.join().expect("the import stops");
    assert!(read_counter(&mut Client::connect(address), &path) < Some(20_000));
    Ok(())
}
