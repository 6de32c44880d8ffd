//! kazoo has no read timeout while it sends, so the server must close a connection that it does not read.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::Duration;

use compat_tests::programs::kazoo_command;
use compat_tests::server::require_oxkeeper;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{PERSISTENT, request};

use super::fixture::{MEGABYTE, Standalone};
use super::pipeline::Pipeline;

const DRIVER_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn unread_kazoo_holder_keeps_its_lock() -> Result<(), SkipReason> {
    write_behind_a_slow_disk(false)
}

pub(super) fn unread_kazoo_holder_with_events_keeps_its_lock() -> Result<(), SkipReason> {
    write_behind_a_slow_disk(true)
}

/// The holder's write queues behind others that take several session timeouts to commit.
fn write_behind_a_slow_disk(is_watching: bool) -> Result<(), SkipReason> {
    const WRITERS: usize = 30;
    require_oxkeeper()?;
    let mut driver = kazoo_command(DRIVER_TIMEOUT, "../flow/lock_holder.py")?;
    let fixture = Standalone::start()?;
    driver.arg(fixture.server.connect_string());
    let mut writers = Vec::new();
    for index in 0..WRITERS {
        let mut writer = fixture.connect();
        let path = writer.create(&format!("/{index}"), b"", PERSISTENT);
        if is_watching {
            driver.arg(&path);
        }
        writers.push((writer, path));
    }
    driver.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut holder = driver.spawn().expect("run the driver");
    let output = BufReader::new(holder.stdout.take().expect("the stream is piped"));
    let mut lines = output.lines().map_while(Result::ok);
    assert_eq!(lines.next().as_deref(), Some("holding"));

    fixture.sync.set_duration(Duration::from_secs(1));
    for (writer, path) in &mut writers {
        Pipeline::start(writer, &[request::set_data(path, &vec![0; MEGABYTE])], 1);
    }
    drop(holder.stdin.take());
    assert_eq!(lines.next().as_deref(), Some("suspended"));
    fixture.sync.set_duration(Duration::ZERO);
    let status = holder.wait().expect("wait for the driver");
    assert!(status.success(), "the holder has lost its lock");
    fixture.server.wait_for_log("pings could not be read");
    Ok(())
}
