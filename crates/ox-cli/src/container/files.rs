//! The small files that a container reads and writes before its server starts.
//!
//! Invariant: a file has its name only when it is whole.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::failure::{Failure, step};

/// The mode of an ordinary file, before the umask.
pub(super) const PUBLIC: u32 = 0o666;

/// The mode of a file with passwords or keys.
pub(super) const PRIVATE: u32 = 0o600;

/// No secret of Kubernetes is longer.
const MAX_SMALL: u64 = 1 << 20;

pub(super) fn read_small(path: &Path) -> Result<String, Failure> {
    let read = || {
        let mut file = File::open(path)?.take(MAX_SMALL + 1);
        let text = io::read_to_string(&mut file)?;
        match file.limit() {
            0 => Err(io::Error::other("it is longer than 1 MiB")),
            _ => Ok(text),
        }
    };
    read().map_err(step("read", path))
}

pub(super) fn read_if_there(path: &Path) -> Result<Option<String>, Failure> {
    match read_small(path) {
        Err(Failure::Step(_, _, error)) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// Writes a file under another name first, and makes it durable.
pub(super) fn write_whole(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let temporary = path.with_added_extension("tmp");
    let write = || {
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(mode);
        let mut file = options.open(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        match File::open(path.with_file_name("."))?.sync_all() {
            // Some volumes cannot sync a folder.
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported
                ) =>
            {
                Ok(())
            }
            synced => synced,
        }
    };
    write().map_err(step("write", path))
}

/// Writes `myid` if it is missing. `variable` names where `id` is from, unless it is a default.
pub(super) fn keep_or_write_id(
    data_dir: &Path,
    id: &str,
    variable: Option<&str>,
) -> Result<(), Failure> {
    let file = data_dir.join("myid");
    match (read_if_there(&file), variable) {
        (Ok(None), _) => write_whole(&file, &format!("{id}\n"), PUBLIC)?,
        (Ok(Some(found)), Some(variable)) if found.trim() != id.trim() => eprintln!(
            "{} says {}, and {variable} {id}: the file counts. If this folder is another \
             server's, stop this one",
            file.display(),
            found.trim().escape_debug()
        ),
        // The server reports what is wrong with the file.
        _ => {}
    }
    Ok(())
}

/// Whether a server has left logs or snapshots in this `dataDir` or `dataLogDir`.
pub(super) fn has_data(folder: &Path) -> bool {
    let entries = fs::read_dir(folder.join("version-2")).into_iter().flatten();
    entries.flatten().any(|entry| {
        let name = entry.file_name().into_encoded_bytes();
        name.starts_with(b"log.") || name.starts_with(b"snapshot.")
    })
}
