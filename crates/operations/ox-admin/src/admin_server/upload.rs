//! Stores an uploaded snapshot in a temporary file.
//!
//! Invariant: an upload never uses the disk space reserved for the transaction log, and the file is
//! deleted on drop.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use hyper::StatusCode;
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;

use super::error::CommandError;
use crate::http::RequestBody;

/// The start of an upload's file name. It has the prefix of temporary snapshots, so that startup
/// deletes the file after a crash.
const UPLOAD_FILE_PREFIX: &str = "tmp.snapshot.upload.";

/// Numbers the uploads, because the threads of an abandoned request may still be using its files.
static NEXT_UPLOAD: AtomicU64 = AtomicU64::new(1);

/// The disk space to keep free during an upload, in bytes, because a failed transaction log write
/// would stop the server.
const MIN_FREE_DISK_BYTES: u64 = 512 << 20;

/// The maximum number of chunks queued for the writer.
const QUEUE_CAPACITY: usize = 4;

/// An uploaded file, deleted on drop.
#[derive(Debug)]
pub(super) struct UploadedFile(PathBuf);

impl UploadedFile {
    /// Writes the request body to a temporary file in `dir`.
    pub(super) async fn from_request_body(
        tasks: &TaskTracker,
        dir: &Path,
        mut body: RequestBody,
    ) -> Result<Self, CommandError> {
        let number = NEXT_UPLOAD.fetch_add(1, Ordering::Relaxed);
        let path = dir.join(format!("{UPLOAD_FILE_PREFIX}{number}"));
        let (chunks, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let declared = body.declared_length();
        let writing = tasks.spawn_blocking(move || write_upload_file(path, declared, receiver));
        loop {
            // If the writer has stopped, its result holds the reason.
            let chunk = tokio::select! {
                () = chunks.closed() => break,
                chunk = body.next_chunk() => chunk?,
            };
            let Some(chunk) = chunk else { break };
            if chunks.send(chunk).await.is_err() {
                break;
            }
        }
        drop(chunks);
        let written = writing.await.map_err(io::Error::other);
        written.flatten().map_err(|error| {
            let status = match error.kind() {
                ErrorKind::StorageFull => StatusCode::INSUFFICIENT_STORAGE,
                _ => StatusCode::INTERNAL_SERVER_ERROR,
            };
            CommandError::new(
                status,
                format!("Failed to write the uploaded snapshot: {error}"),
            )
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for UploadedFile {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.0) {
            tracing::warn!(path = %self.0.display(), %error, "failed to delete the uploaded snapshot");
        }
    }
}

fn write_upload_file(
    path: PathBuf,
    declared_length: u64,
    mut chunks: mpsc::Receiver<Bytes>,
) -> io::Result<UploadedFile> {
    let mut file = File::create(&path)?;
    let upload = UploadedFile(path);
    check_free_space(&file, declared_length)?;
    while let Some(chunk) = chunks.blocking_recv() {
        check_free_space(&file, chunk.len() as u64)?;
        file.write_all(&chunk)?;
    }
    Ok(upload)
}

fn check_free_space(file: &File, bytes: u64) -> io::Result<()> {
    let disk = rustix::fs::fstatvfs(file)?;
    if bytes > 0
        && disk.f_bavail.saturating_mul(disk.f_frsize) < MIN_FREE_DISK_BYTES.saturating_add(bytes)
    {
        let text = "the last 512 MiB of the disk are reserved for the transaction log";
        return Err(io::Error::new(ErrorKind::StorageFull, text));
    }
    Ok(())
}
