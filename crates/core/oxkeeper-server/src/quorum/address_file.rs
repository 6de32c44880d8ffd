//! Keeps the addresses of recently moved members across a restart.
//!
//! The last member of a rolling restart may resolve every other member to its old address, as they
//! resolve it to its own. Invariant: the file holds hints, which the transport verifies. It is not
//! synced, and is ignored if it is missing, damaged, old or a copy. Source: decision 0029.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use ox_proto::ServerId;
use ox_zab_net::MemberSightings;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::clock::wall_ms;

/// The file's name in `dataDir`. The first line has the time of writing in milliseconds since the
/// epoch, and the file's [identity](file_identity). Each further line has a server ID and an IP
/// address.
const FILE_NAME: &str = "oxkeeper.addresses";

/// The age at which the file is ignored. It exceeds the usual DNS cache times.
const MAX_AGE_MS: u64 = 300_000;

const MAX_FILE_BYTES: u64 = 64 << 10;
const MIN_WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the addresses that an earlier run stored in `data_dir`.
pub(super) async fn load(data_dir: &Path) -> MemberSightings {
    let path = data_dir.join(FILE_NAME);
    let sightings = spawn_blocking(move || read(&path, wall_ms())).await;
    sightings.ok().flatten().unwrap_or_default()
}

/// Returns the inode number and creation time, which differ in a copy. A copy's hints would lead to
/// the original ensemble.
fn file_identity(file: &File) -> io::Result<String> {
    let metadata = file.metadata()?;
    let created = metadata.created().unwrap_or(UNIX_EPOCH);
    let created = created.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(format!("{} {}", metadata.ino(), created.as_nanos()))
}

fn read(path: &Path, now_ms: i64) -> Option<MemberSightings> {
    let file = File::open(path).ok()?;
    let identity = file_identity(&file).ok()?;
    let text = io::read_to_string(file.take(MAX_FILE_BYTES)).ok()?;
    let mut lines = text.lines();
    let (written_ms, written_to) = lines.next()?.split_once(' ')?;
    if written_to != identity || now_ms.abs_diff(written_ms.parse().ok()?) > MAX_AGE_MS {
        return None;
    }
    let parse_line = |line: &str| {
        let (server, ip) = line.split_once(' ')?;
        Some((ServerId(server.parse().ok()?), ip.parse().ok()?))
    };
    lines.map(parse_line).collect()
}

fn write(path: &Path, sightings: &MemberSightings, now_ms: i64) -> io::Result<()> {
    // A server that ran as another user may have left the file.
    let _ = std::fs::remove_file(path);
    let mut file = File::create(path)?;
    let lines = sightings.iter().map(|(id, ip)| format!("{} {ip}\n", id.0));
    let (identity, lines) = (file_identity(&file)?, lines.collect::<String>());
    file.write_all(format!("{now_ms} {identity}\n{lines}").as_bytes())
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
        let (sightings, file) = (moves.borrow_and_update().clone(), path.clone());
        if let Ok(Err(error)) = spawn_blocking(move || write(&file, &sightings, wall_ms())).await {
            tracing::warn!(%error, "cannot store the members' addresses in {}", path.display());
        }
        let pause = tokio::time::sleep(MIN_WRITE_INTERVAL);
        stop.run_until_cancelled(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_a_recent_and_intact_original_is_used() {
        let dir = tempfile::tempdir().unwrap();
        let [path, copy] = [FILE_NAME, "copy"].map(|name| dir.path().join(name));
        let entries = [(2, "10.0.0.2"), (3, "fd00::3")];
        let sightings = entries.map(|(id, ip)| (ServerId(id), ip.parse().unwrap()));
        write(&path, &sightings.into(), 1000).unwrap();
        assert_eq!(read(&path, 301_000), Some(sightings.into()));
        assert_eq!(read(&path, 301_001), None);
        assert_eq!(read(&path, i64::MIN), None);
        fs::copy(&path, &copy).unwrap();
        assert_eq!(read(&copy, 1000), None);
        let text = fs::read_to_string(&path).unwrap();
        for damaged in ["", "x", &format!("{text}2"), &format!("{text}2 10.0.")] {
            fs::write(&path, damaged).unwrap();
            assert_eq!(read(&path, 1000), None, "{damaged}");
        }
    }
}
