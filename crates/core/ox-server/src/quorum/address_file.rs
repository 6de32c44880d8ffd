//! Keeps the addresses of recently moved members across a restart.
//!
//! The last member of a rolling restart may resolve every other member to its old address, as they
//! resolve it to its own. Invariant: the file holds hints, which the transport verifies. It is not
//! synced, and is ignored if it is missing, damaged or old. Source: decision 0029.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ox_proto::ServerId;
use ox_zab_net::MemberSightings;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::clock::wall_ms;

/// The file's name in `dataDir`. The first line is the time of writing in milliseconds since the
/// epoch, and each further line has a server ID and an IP address.
const FILE_NAME: &str = "oxkeeper.addresses";

/// The age at which the file is ignored. It exceeds the usual DNS cache times, and keeps a server
/// that starts from a copy of the directory from contacting the original ensemble.
const MAX_AGE_MS: u64 = 300_000;

const MAX_FILE_BYTES: u64 = 64 << 10;
const MIN_WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the addresses that an earlier run stored in `data_dir`.
pub(super) async fn load(data_dir: &Path) -> MemberSightings {
    let path = data_dir.join(FILE_NAME);
    let read = move || {
        let mut text = String::new();
        let mut file = File::open(path).ok()?.take(MAX_FILE_BYTES);
        file.read_to_string(&mut text).ok()?;
        parse(&text, wall_ms())
    };
    let sightings = spawn_blocking(read).await;
    sightings.ok().flatten().unwrap_or_default()
}

fn parse(text: &str, now_ms: i64) -> Option<MemberSightings> {
    let mut lines = text.lines();
    if now_ms.abs_diff(lines.next()?.parse().ok()?) > MAX_AGE_MS {
        return None;
    }
    let parse_line = |line: &str| {
        let (server, ip) = line.split_once(' ')?;
        Some((ServerId(server.parse().ok()?), ip.parse().ok()?))
    };
    lines.map(parse_line).collect()
}

fn format(sightings: &MemberSightings, now_ms: i64) -> String {
    let lines = sightings.iter().map(|(id, ip)| format!("{} {ip}\n", id.0));
    format!("{now_ms}\n{}", lines.collect::<String>())
}

/// A task that rewrites the file whenever a member has moved.
pub(super) struct AddressFileWriter {
    task: JoinHandle<()>,
    stop: DropGuard,
}

impl AddressFileWriter {
    pub(super) fn spawn(data_dir: &Path, moves: watch::Receiver<MemberSightings>) -> Self {
        let stop = CancellationToken::new();
        Self {
            task: tokio::spawn(run_writer(data_dir.join(FILE_NAME), moves, stop.clone())),
            stop: stop.drop_guard(),
        }
    }

    /// Writes any pending change, and waits for the task to end.
    pub(super) async fn shutdown(self) {
        drop(self.stop);
        let _ = self.task.await;
    }
}

async fn run_writer(
    path: PathBuf,
    mut moves: watch::Receiver<MemberSightings>,
    stop: CancellationToken,
) {
    loop {
        tokio::select! {
            biased;
            Ok(()) = moves.changed() => {}
            () = stop.cancelled() => return,
        }
        let (text, file) = (format(&moves.borrow_and_update(), wall_ms()), path.clone());
        if let Ok(Err(error)) = spawn_blocking(move || fs::write(file, text)).await {
            tracing::warn!(%error, "cannot store the members' addresses in {}", path.display());
        }
        let pause = tokio::time::sleep(MIN_WRITE_INTERVAL);
        stop.run_until_cancelled(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_and_intact_files_are_used() {
        let entries = [(2, "10.0.0.2"), (3, "fd00::3")];
        let sightings = entries.map(|(id, ip)| (ServerId(id), ip.parse().unwrap()));
        let text = format(&sightings.into(), 1000);
        assert_eq!(parse(&text, 301_000), Some(sightings.into()));
        assert_eq!(parse(&text, 301_001), None);
        for damaged in ["", "x", "1000\n2", "1000\n2 10.0.", "-9223372036854775808"] {
            assert_eq!(parse(damaged, 1000), None, "{damaged}");
        }
    }
}
