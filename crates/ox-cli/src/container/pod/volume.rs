//! What a pod finds and keeps on its volume.
//!
//! Invariant: a pod does not begin empty beside data that its values overlook.

use std::fs;
use std::path::{Path, PathBuf};

use super::stage::Stage;
use crate::container::bitnami::Places;
use crate::container::failure::Failure;
use crate::container::files::{self, has_data};

const STAGE: &str = "oxkeeper.members";

/// How far below the volume other charts keep their data.
const DEPTH: usize = 2;

/// Refuses a volume that does not fit the values.
pub(super) fn check(volume: &Path, places: &Places, id: u64) -> Result<(), Failure> {
    let file = places.data.join("myid");
    if let Some(found) = files::read_if_there(&file)?
        && found.trim() != id.to_string()
    {
        return Err(Failure::Refused(format!(
            "{} says {:?}, but this pod is server {id}: set minServerId, or give the pod its own volume",
            file.display(),
            found.trim()
        )));
    }
    // Copies beside data that this chart has served are the operator's.
    if places.data.join(STAGE).exists() {
        return Ok(());
    }
    let known = places.data_folders();
    let mut volumes = std::iter::once(volume).chain(places.data_log.as_deref());
    match volumes.find_map(|volume| overlooked(volume, &known, DEPTH)) {
        None => Ok(()),
        Some(folder) => Err(Failure::Refused(format!(
            "{} has snapshots or logs that this server would not read: name the folder by \
             persistence.dataDir or dataLogDir, or rename its version-2 if it is an old copy",
            folder.display()
        ))),
    }
}

fn overlooked(folder: &Path, known: &[&Path], depth: usize) -> Option<PathBuf> {
    if has_data(folder) && !known.contains(&folder) {
        return Some(folder.to_owned());
    }
    let depth = depth.checked_sub(1)?;
    let entries = fs::read_dir(folder).ok()?.flatten();
    // Some storage shows its own copies in hidden folders.
    let mut visible =
        entries.filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    visible.find_map(|entry| overlooked(&entry.path(), known, depth))
}

pub(super) fn stage(places: &Places) -> Result<Option<Stage>, Failure> {
    let file = places.data.join(STAGE);
    let damaged = || {
        let file = file.display();
        Failure::Refused(format!(
            "{file} is damaged: delete it while the other pods run"
        ))
    };
    let text = files::read_if_there(&file)?;
    text.map(|text| Stage::parse(&text).ok_or_else(damaged))
        .transpose()
}

pub(super) fn keep(places: &Places, stage: Stage) -> Result<(), Failure> {
    files::write_whole(
        &places.data.join(STAGE),
        &format!("{stage}\n"),
        files::PUBLIC,
    )
}
