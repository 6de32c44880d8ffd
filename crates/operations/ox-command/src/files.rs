//! A file system view in which a backup archive appears as a directory.
//!
//! Archive members have paths such as `monday.tar/version-2/snapshot.5`, so any code that reads a
//! data directory can also read a backup. Invariant: members are read in place and never written.
//! Only their names are held in memory.

use std::any::Any;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ox_txnlog::{Disk, DiskFile, FileReader, OpenMode, RealDisk, Window};
use tar::{Archive, EntryType};

pub(crate) const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];

pub(crate) const TAR_HEADER_BYTES: u64 = 512;

const TAR_MAGIC_AND_OFFSET: (&[u8], usize) = (b"ustar", 257);

/// Bytes read and written by this process, for progress reporting.
static IO_BYTES: [AtomicU64; 2] = [AtomicU64::new(0), AtomicU64::new(0)];

/// Returns the number of bytes read and written so far.
pub(crate) fn io_bytes() -> (u64, u64) {
    let [read, written] = &IO_BYTES;
    (read.load(Relaxed), written.load(Relaxed))
}

/// Adds bytes that were read from a non-file source to the progress counter.
pub fn record_bytes_read(bytes: usize) {
    IO_BYTES[0].fetch_add(bytes as u64, Relaxed);
}

pub fn record_bytes_written(bytes: usize) {
    IO_BYTES[1].fetch_add(bytes as u64, Relaxed);
}

/// A view of the file system in which backup archives can be read like directories.
#[derive(Clone, Copy, Debug, Default)]
pub struct ArchiveAwareFs;

/// A file in a backup archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveMember {
    /// The path within the archive.
    pub name: PathBuf,
    /// The offset of the content in the archive.
    pub start: u64,
    pub length: u64,
}

/// Lists the files in a backup, in archive order.
pub fn list_archive_members(backup: &Path) -> io::Result<Vec<ArchiveMember>> {
    let mut file = File::open(backup)?;
    if !is_tar(&file)? {
        let text = match ArchiveAwareFs.read(backup, 2).as_deref() {
            Ok(GZIP_MAGIC) => "the file is compressed; decompress it with gunzip",
            Ok([]) => "it is empty",
            _ => "the file is not a backup, or its header is corrupt",
        };
        return Err(io::Error::new(ErrorKind::InvalidData, text));
    }
    let length = file.metadata()?.len();
    let mut archive = Archive::new(&mut file);
    let mut found: Vec<ArchiveMember> = Vec::new();
    for entry in archive.entries_with_seek()? {
        let entry = entry.map_err(|error| add_archive_position_to_error(error, &found))?;
        if entry.header().entry_type() != EntryType::Regular {
            continue;
        }
        let name = entry
            .path()
            .map_err(|error| add_archive_position_to_error(error, &found))?;
        let member = ArchiveMember {
            name: name.strip_prefix(".").unwrap_or(&name).to_path_buf(),
            start: entry.raw_file_position(),
            length: entry.size(),
        };
        if length.saturating_sub(member.start) < member.length {
            let text = format!("the archive is truncated in {}", member.name.display());
            return Err(io::Error::new(ErrorKind::UnexpectedEof, text));
        }
        found.push(member);
    }
    Ok(found)
}

/// Adds the byte offset within the archive to a corruption error. Operating system errors are
/// returned unchanged.
fn add_archive_position_to_error(
    error: io::Error,
    preceding_members: &[ArchiveMember],
) -> io::Error {
    if error.raw_os_error().is_some() {
        return error;
    }
    let place = match preceding_members.last() {
        Some(member) => format!("after {}", member.name.display()),
        None => "at the start".into(),
    };
    let text = format!("the archive is truncated or corrupt {place}: {error}");
    io::Error::new(ErrorKind::InvalidData, text)
}

/// Returns whether the first bytes of a file have a tar signature.
pub(crate) fn has_tar_magic(start: &[u8]) -> bool {
    let (magic, offset) = TAR_MAGIC_AND_OFFSET;
    start
        .get(offset..)
        .is_some_and(|rest| rest.starts_with(magic))
}

/// Returns whether the file has a tar signature.
fn is_tar(file: &File) -> io::Result<bool> {
    let mut start = [0; TAR_MAGIC_AND_OFFSET.1 + TAR_MAGIC_AND_OFFSET.0.len()];
    match file.read_exact_at(&mut start, 0) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|()| has_tar_magic(&start)),
    }
}

impl ArchiveAwareFs {
    /// Reads up to `limit` bytes from the start of a file.
    pub fn read(self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        FileReader::new(self.open(path, OpenMode::Read)?)
            .take(limit)
            .read_to_end(&mut content)?;
        Ok(content)
    }

    /// Like [`Path::canonicalize`], but also accepts paths inside a backup.
    pub fn canonicalize(self, path: &Path) -> io::Result<PathBuf> {
        match split_archive_path(path) {
            // A spool file has no other path.
            Some((backup, _)) if backup.parent() == ox_platform::current().descriptor_dir() => {
                Ok(path.to_path_buf())
            }
            Some((backup, name)) => Ok(backup.canonicalize()?.join(name)),
            None => path.canonicalize(),
        }
    }
}

/// Splits a path that points into a backup archive into the archive's path and the path within the
/// archive.
fn split_archive_path(path: &Path) -> Option<(&Path, &Path)> {
    let backup = path.ancestors().skip(1).find(|above| above.is_file())?;
    Some((backup, path.strip_prefix(backup).ok()?))
}

impl Disk for ArchiveAwareFs {
    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        let (backup, below) = if dir.is_file() {
            (dir, Path::new(""))
        } else {
            match split_archive_path(dir) {
                Some(split) => split,
                None => return RealDisk.list(dir),
            }
        };
        let mut names: Vec<OsString> = Vec::new();
        for member in list_archive_members(backup)? {
            let rest = member.name.strip_prefix(below).ok();
            let first = rest.and_then(|rest| rest.components().next());
            names.extend(first.map(|name| name.as_os_str().to_owned()));
        }
        names.sort();
        names.dedup();
        Ok(names)
    }

    fn is_dir(&self, path: &Path) -> bool {
        if path.is_file() {
            return File::open(path)
                .and_then(|file| is_tar(&file))
                .unwrap_or(false);
        }
        match split_archive_path(path) {
            None => path.is_dir(),
            Some((backup, name)) => list_archive_members(backup).is_ok_and(|members| {
                let is_within =
                    |member: &ArchiveMember| member.name != name && member.name.starts_with(name);
                members.iter().any(is_within)
            }),
        }
    }

    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        let Some((backup, name)) = split_archive_path(path).filter(|_| how == OpenMode::Read)
        else {
            let file = RealDisk.open(path, how)?;
            return Ok(match how {
                OpenMode::Read => Box::new(FileRange {
                    file,
                    start: 0,
                    length: None,
                }),
                _ => file,
            });
        };
        let found = list_archive_members(backup)?
            .into_iter()
            .find(|member| member.name == name);
        let Some(ArchiveMember { start, length, .. }) = found else {
            return Err(ErrorKind::NotFound.into());
        };
        let file = RealDisk.open(backup, OpenMode::Read)?;
        let length = Some(length);
        Ok(Box::new(FileRange {
            file,
            start,
            length,
        }))
    }

    fn length(&self, path: &Path) -> io::Result<u64> {
        self.open(path, OpenMode::Read)?.length()
    }

    fn create_dirs(&self, dir: &Path) -> io::Result<()> {
        RealDisk.create_dirs(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn Any + Send + Sync>>> {
        RealDisk.lock(path)
    }
}

/// A read-only view of an entire file or of a byte range within a file.
#[derive(Debug)]
struct FileRange {
    file: Box<dyn DiskFile>,
    start: u64,
    /// The length of the range in bytes, or `None` if the view covers the entire file, which may
    /// still grow.
    length: Option<u64>,
}

impl DiskFile for FileRange {
    fn length(&self) -> io::Result<u64> {
        self.length.map_or_else(|| self.file.length(), Ok)
    }

    fn file_id(&self) -> io::Result<u64> {
        self.file.file_id()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let left = self.length.unwrap_or(u64::MAX).saturating_sub(offset);
        let wanted = usize::try_from(left).map_or(buffer.len(), |left| left.min(buffer.len()));
        let read = self
            .file
            .read_at(&mut buffer[..wanted], self.start + offset)?;
        record_bytes_read(read);
        Ok(read)
    }

    fn write_at(&self, _: [&[u8]; 2], _: u64) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn allocate(&self, _: u64, _: u64) -> io::Result<bool> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn set_length(&self, _: u64) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        Ok(())
    }

    fn map(&self, _: u64, _: u64) -> io::Result<Box<dyn Window>> {
        Err(ErrorKind::Unsupported.into())
    }
}
