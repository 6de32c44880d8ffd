//! A series of timestamped full backups in one directory, and its retention.
//!
//! A file belongs to the series only if its name is the series name followed by the start time in
//! its own manifest. Invariant: a backup gets that name only after verification, and only a newly
//! verified backup deletes others, all of which started earlier. The newest backup therefore
//! survives concurrent runs without a lock.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use ox_proto::Zxid;
use ox_toolkit::time::format_utc_time;
use ox_txnlog::{Disk, IoContext, IoFailure, RealDisk};

use super::directory::BackupOutcome;
use super::manifest::{BackupManifest, InvalidBackup};
use super::verify::{BackupChainVerifier, VerifiedBackup, check_backup};

/// The extension that a backup has until it is verified.
const UNVERIFIED_EXTENSION: &str = "unverified";

/// The backups named after one file: `dir/zk.tar` stands for `dir/zk-<UTC time>.tar`.
#[derive(Debug)]
pub struct BackupSeries {
    dir: PathBuf,
    name: String,
}

/// A backup that was just verified and added to its series.
#[derive(Debug)]
pub struct NewestBackup<'a> {
    series: &'a BackupSeries,
    pub backup: VerifiedBackup,
}

/// The reason a backup was not added to a series, or retention did not complete.
#[derive(Debug, thiserror::Error)]
pub enum SeriesError {
    #[error(transparent)]
    Io(#[from] IoFailure),
    #[error(
        "{} is not a file name: with --keep, pass a name in an existing directory, such as \
         /backups/zookeeper.tar", .0.display()
    )]
    NotFileName(PathBuf),
    #[error(
        "the new backup failed verification and was discarded, and no backups were deleted: {}",
        .0.join("; ")
    )]
    Unverified(Vec<String>),
    #[error(
        "no backups were deleted, because an unreadable file may be an incremental backup that \
         needs one of them: {0}"
    )]
    UnreadableFile(IoFailure),
}

/// What retention did with an older file.
#[derive(Debug)]
pub enum RetentionEvent {
    Deleted(PathBuf),
    /// The backup is corrupt, so it does not count towards the number to keep.
    Corrupt(InvalidBackup),
    /// The backup has expired, but an incremental backup continues from it.
    KeptAsBase {
        path: PathBuf,
        incremental: PathBuf,
    },
    /// The backup has expired, but its zxid is later than the new backup's: the source may have lost
    /// data.
    KeptAsAhead(PathBuf),
}

/// The files in the directory that matter for retention.
#[derive(Default)]
struct SeriesListing {
    /// The earlier backups of the series, newest first.
    earlier: Vec<(PathBuf, BackupManifest)>,
    /// Backups left by earlier runs that were killed during verification.
    unverified: Vec<PathBuf>,
    /// All incremental backups, each with the zxid that it continues from.
    incrementals: Vec<(PathBuf, Zxid)>,
}

impl BackupSeries {
    /// Returns the series that is named after `file`.
    pub fn new(file: &Path) -> Result<Self, SeriesError> {
        let names_dir = file.is_dir() || file.as_os_str().as_encoded_bytes().ends_with(b"/");
        let name = file.file_name().and_then(OsStr::to_str);
        let name = name.filter(|_| !names_dir);
        let name = name.ok_or_else(|| SeriesError::NotFileName(file.to_path_buf()))?;
        let dir = file.parent().filter(|dir| !dir.as_os_str().is_empty());
        Ok(Self {
            dir: dir.unwrap_or(Path::new(".")).to_path_buf(),
            name: name.strip_suffix(".tar").unwrap_or(name).to_owned(),
        })
    }

    /// Returns the path at which to write the backup that starts at `now_ms`, in milliseconds since
    /// the Unix epoch.
    pub(crate) fn unverified_path(&self, now_ms: i64) -> PathBuf {
        self.path_for(&format_utc_time(now_ms))
            .with_added_extension(UNVERIFIED_EXTENSION)
    }

    /// Verifies a backup that was written to [`Self::unverified_path`], and adds it to the series.
    ///
    /// # Errors
    ///
    /// Deletes the backup and returns [`SeriesError::Unverified`] if it or its source is corrupt.
    pub(crate) fn add(&self, outcome: BackupOutcome) -> Result<NewestBackup<'_>, SeriesError> {
        let path = self.path_for(&outcome.manifest.made);
        let unverified = path.with_added_extension(UNVERIFIED_EXTENSION);
        let mut problems = outcome.warnings;
        problems.extend(find_problems(&unverified));
        if !problems.is_empty() {
            fs::remove_file(&unverified).io_context("delete", &unverified)?;
            return Err(SeriesError::Unverified(problems));
        }
        if path.symlink_metadata().is_ok() {
            return Err(io::Error::from(ErrorKind::AlreadyExists)).io_context("create", &path)?;
        }
        fs::rename(&unverified, &path).io_context("create", &path)?;
        RealDisk.sync_dir(&self.dir).io_context("sync", &self.dir)?;
        let manifest = outcome.manifest;
        Ok(NewestBackup {
            series: self,
            backup: VerifiedBackup { path, manifest },
        })
    }

    /// Returns the path of the backup whose manifest has the start time `made`.
    fn path_for(&self, made: &str) -> PathBuf {
        let time = made.replace(['-', ':'], "");
        self.dir.join(format!("{}-{time}.tar", self.name))
    }

    /// Reads the manifests in the directory. `made` is the start time of the newest backup.
    fn list_before(
        &self,
        made: &str,
        report: &mut dyn FnMut(RetentionEvent),
    ) -> Result<SeriesListing, SeriesError> {
        let mut listing = SeriesListing::default();
        for entry in fs::read_dir(&self.dir).io_context("list", &self.dir)? {
            let entry = entry.io_context("list", &self.dir)?;
            let path = entry.path();
            if !path.is_file() {
                continue;
            }
            let manifest = match BackupManifest::read(&path) {
                Ok(manifest) => manifest,
                Err(InvalidBackup::Io(failure)) if failure.source.raw_os_error().is_some() => {
                    match failure.source.kind() {
                        ErrorKind::NotFound => continue,
                        _ => return Err(SeriesError::UnreadableFile(failure)),
                    }
                }
                Err(error) => {
                    let name = entry.file_name().to_string_lossy().into_owned();
                    if name.starts_with(&format!("{}-", self.name)) && name.ends_with("Z.tar") {
                        report(RetentionEvent::Corrupt(error));
                    }
                    continue;
                }
            };
            if let Some(base) = manifest.base_zxid() {
                listing.incrementals.push((path, base));
            } else if *manifest.made < *made && !path.is_symlink() {
                let own = self.path_for(&manifest.made);
                if path == own {
                    listing.earlier.push((path, manifest));
                } else if path == own.with_added_extension(UNVERIFIED_EXTENSION) {
                    listing.unverified.push(path);
                }
            }
        }
        listing.earlier.sort_by(|left, right| right.0.cmp(&left.0));
        Ok(listing)
    }
}

impl NewestBackup<'_> {
    /// Deletes the backups that are older than the `keep` newest intact ones, including this one.
    pub(crate) fn delete_expired(
        &self,
        keep: NonZeroUsize,
        report: &mut dyn FnMut(RetentionEvent),
    ) -> Result<(), SeriesError> {
        let newest = &self.backup.manifest;
        let listing = self.series.list_before(&newest.made, report)?;
        let state = |manifest: &BackupManifest| (manifest.last_zxid(), manifest.tree_digest());
        let mut kept = vec![state(newest)];
        let mut expired = listing.unverified;
        for (path, manifest) in listing.earlier {
            // An idle source yields many backups of one state, and an incremental backup needs only one.
            let mut incrementals = listing.incrementals.iter();
            let dependent = incrementals
                .find(|(_, base)| *base == manifest.last_zxid())
                .filter(|_| !kept.contains(&state(&manifest)));
            let is_expired = kept.len() >= keep.get();
            if !is_expired || dependent.is_some() {
                match check_backup(&path) {
                    Ok(_) => kept.push(state(&manifest)),
                    Err(error) => report(RetentionEvent::Corrupt(error)),
                }
                if is_expired && let Some((incremental, _)) = dependent {
                    let incremental = incremental.clone();
                    report(RetentionEvent::KeptAsBase { path, incremental });
                }
            } else if manifest.last_zxid() > newest.last_zxid() {
                report(RetentionEvent::KeptAsAhead(path));
            } else {
                expired.push(path);
            }
        }
        for path in expired {
            match fs::remove_file(&path) {
                // A concurrent run has deleted it.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                removed => removed.io_context("delete", &path)?,
            }
            report(RetentionEvent::Deleted(path));
        }
        Ok(())
    }
}

/// Verifies a full backup as `oxkeeper backup verify` does, and returns what is wrong with it.
fn find_problems(path: &Path) -> Vec<String> {
    let replayed = check_backup(path).map_err(Into::into).and_then(|manifest| {
        let path = path.to_path_buf();
        BackupChainVerifier::default().replay_backup(&VerifiedBackup { path, manifest })
    });
    replayed.unwrap_or_else(|error| vec![error.to_string()])
}
