//! Zero-fills preallocated space ahead of the log, so that syncs overwrite initialized blocks.
//!
//! Writing to allocated but uninitialized space costs an extra journal write per sync. The zeros
//! use direct I/O, because large buffered writes would create huge pages in the page cache, and one
//! small record would then dirty a megabyte.
//!
//! Invariant: zero-filling never touches a block that the log has claimed. The log claims space
//! before writing, and waits for any overlapping step. A failed sync on this thread also fails the
//! log, because both use the same file.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The size and alignment of each zero-fill write, in bytes. It is large enough that no page in the
/// page cache holds both log records and space that is being zero-filled.
pub(crate) const ZERO_FILL_STEP_BYTES: u64 = ZERO_BUFFER.0.len() as u64;

/// The number of bytes to keep zero-filled ahead of the records.
pub(crate) const LOOKAHEAD_BYTES: u64 = 4 << 20;

/// If log writes overtake the zero-filled region, zero-filling resumes this many bytes ahead of the
/// write position.
const RESUME_DISTANCE_BYTES: u64 = 4 * ZERO_FILL_STEP_BYTES;

/// The pause between zero-fill writes, which keeps them from delaying log syncs.
const ZERO_FILL_PAUSE: Duration = Duration::from_millis(5);

/// The mean batch sizes at which zero-filling runs (decision 0004). Smaller batches rarely start a new
/// block. Larger ones can reach a volume's throughput limit, of which the zeros would take half.
const ZERO_FILLED_BATCH_BYTES: Range<u64> = 512..8 << 10;

/// An aligned buffer for direct I/O.
#[repr(align(4096))]
struct AlignedBuffer([u8; 256 << 10]);

static ZERO_BUFFER: AlignedBuffer = AlignedBuffer([0; 256 << 10]);

/// A file opened for direct I/O, bypassing the page cache.
#[derive(Debug)]
pub struct DirectFile {
    file: File,
    path: PathBuf,
}

impl DirectFile {
    /// Opens the file. Returns `None` if the file system, such as tmpfs, does not support direct
    /// I/O.
    pub(crate) fn open(path: &Path) -> Option<Self> {
        let file = ox_platform::current()
            .open_direct(path)
            .inspect_err(
                |error| tracing::debug!(path = %path.display(), %error, "cannot zero-fill the preallocated log space; syncs may be slower"),
            )
            .ok()?;
        let path = path.to_path_buf();
        Some(Self { file, path })
    }

    /// Writes [`ZERO_FILL_STEP_BYTES`] bytes of zeros at offset `start`.
    pub(crate) fn write_zeros(&self, start: u64) -> io::Result<()> {
        self.file.write_all_at(&ZERO_BUFFER.0, start)
    }

    /// Makes the zeros durable.
    pub(crate) fn sync_zeros(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

/// A handle to the background thread that zero-fills a log's preallocated space ahead of the write
/// position.
pub(crate) struct ZeroFiller {
    shared: Arc<SharedState>,
    thread: Option<JoinHandle<()>>,
}

struct SharedState {
    state: Mutex<ZeroFillState>,
    /// Wakes the zero-fill thread when there is work to do or when it must stop.
    wake: Condvar,
    /// Wakes the log writer when a zero-fill write that overlaps its target range completes.
    stepped: Condvar,
}

struct ZeroFillState {
    /// The file offset up to which log records have been written or are being written.
    claimed: u64,
    /// The length of the allocated space.
    allocated: u64,
    /// The offset up to which the file is zero-filled.
    zeroed: u64,
    /// The moving average of the bytes per sync of the log.
    mean_batch_bytes: u64,
    /// The start offset of the zero-fill write in progress, if any.
    step: Option<u64>,
    /// The error from a failed sync. The zero-fill thread exits after such an error.
    failed: Option<io::Error>,
    /// True while the zero-fill thread is waiting for work. The thread is not woken while it pauses
    /// between writes.
    idle: bool,
    stop: bool,
}

impl ZeroFillState {
    fn check_error(&mut self) -> io::Result<()> {
        self.failed.take().map_or(Ok(()), Err)
    }

    /// Returns the offset of the next range to zero-fill, or `None` if no zero-filling is needed
    /// now.
    fn next_zero_fill_offset(&self) -> Option<u64> {
        let start = if self.claimed > self.zeroed {
            (self.claimed + RESUME_DISTANCE_BYTES).next_multiple_of(ZERO_FILL_STEP_BYTES)
        } else {
            self.zeroed
        };
        let fits = start + ZERO_FILL_STEP_BYTES <= self.allocated
            && start < self.claimed + LOOKAHEAD_BYTES;
        (fits && ZERO_FILLED_BATCH_BYTES.contains(&self.mean_batch_bytes)).then_some(start)
    }
}

impl ZeroFiller {
    /// Spawns the thread that zero-fills a log file's preallocated space. The log must be written
    /// up to offset `write_offset`, and its first block must already be zero-filled. Returns `None`
    /// if the thread cannot be spawned, in which case the log still works but is slower.
    pub(crate) fn start(direct: DirectFile, write_offset: u64, allocated_len: u64) -> Option<Self> {
        let shared = Arc::new(SharedState {
            state: Mutex::new(ZeroFillState {
                claimed: write_offset,
                allocated: allocated_len,
                zeroed: ZERO_FILL_STEP_BYTES,
                mean_batch_bytes: write_offset,
                step: None,
                failed: None,
                idle: false,
                stop: false,
            }),
            wake: Condvar::new(),
            stepped: Condvar::new(),
        });
        let theirs = Arc::clone(&shared);
        let thread = thread::Builder::new()
            .name("log zeros".to_owned())
            .spawn(move || theirs.run_zero_fill_loop(&direct))
            .inspect_err(|error| tracing::warn!(%error, "cannot zero-fill the preallocated log space; syncs may be slower"))
            .ok()?;
        Some(Self {
            shared,
            thread: Some(thread),
        })
    }

    /// Reserves the file up to offset `end` for log records, waiting for any overlapping zero-fill
    /// write to finish.
    pub(crate) fn reserve_for_records(&self, end: u64) -> io::Result<()> {
        let mut state = self.shared.lock_state();
        state.claimed = end;
        while state.step.is_some_and(|start| start < end) {
            state = (self.shared.stepped.wait(state)).expect("the zero-fill thread does not panic");
        }
        if state.idle && state.next_zero_fill_offset().is_some() {
            self.shared.wake.notify_one();
        }
        state.check_error()
    }

    /// Records a sync of the log. Returns an error if a sync on the zero-fill thread has failed.
    pub(crate) fn on_synced(&self, batch_bytes: u64) -> io::Result<()> {
        let mut state = self.shared.lock_state();
        state.mean_batch_bytes = (state.mean_batch_bytes * 31 + batch_bytes) / 32;
        state.check_error()
    }

    /// Stops the thread. Returns an error if one of its syncs has failed.
    pub(crate) fn stop(mut self) -> io::Result<()> {
        self.stop_and_join_thread();
        self.shared.lock_state().check_error()
    }

    fn stop_and_join_thread(&mut self) {
        self.shared.lock_state().stop = true;
        self.shared.wake.notify_one();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the transaction log's zero-fill thread panicked");
        }
    }

    /// Records that the allocated space now ends at `allocated_len`.
    pub(crate) fn set_allocated_length(&self, allocated_len: u64) {
        self.shared.lock_state().allocated = allocated_len;
        self.shared.wake.notify_one();
    }

    /// Waits until the background thread has zero-filled all the space that currently needs it.
    #[cfg(test)]
    pub(crate) fn wait_until_idle(&self) {
        let mut state = self.shared.lock_state();
        self.shared.wake.notify_one();
        while state.failed.is_none()
            && (state.step.is_some() || state.next_zero_fill_offset().is_some())
        {
            state = self.shared.stepped.wait(state).unwrap();
        }
    }
}

impl Drop for ZeroFiller {
    fn drop(&mut self) {
        self.stop_and_join_thread();
    }
}

impl SharedState {
    fn lock_state(&self) -> MutexGuard<'_, ZeroFillState> {
        self.state.lock().expect("the lock is not poisoned")
    }

    fn run_zero_fill_loop(&self, direct: &DirectFile) {
        while let Some(start) = self.wait_for_next_range() {
            let zeroed = direct.write_zeros(start);
            {
                let mut state = self.lock_state();
                state.step = None;
                state.zeroed = start + ZERO_FILL_STEP_BYTES;
                self.stepped.notify_one();
            }
            let settled = zeroed.is_ok().then(|| direct.sync_zeros());
            if let Some(Err(error)) = settled {
                // The failed sync also covered the log's records.
                self.lock_state().failed = Some(error);
                self.stepped.notify_one();
                return;
            }
            if let Err(error) = zeroed {
                // The log continues in uninitialized space.
                tracing::warn!(path = %direct.path.display(), start, %error, "cannot zero-fill the preallocated log space; syncs may be slower");
                return;
            }
            let state = self.lock_state();
            let paused = self
                .wake
                .wait_timeout_while(state, ZERO_FILL_PAUSE, |state| !state.stop);
            drop(paused.expect("the lock is not poisoned"));
        }
    }

    /// Waits until there is a range to zero-fill, marks it as in progress and returns its offset.
    /// Returns `None` when the thread must stop.
    fn wait_for_next_range(&self) -> Option<u64> {
        let mut state = self.lock_state();
        loop {
            if state.stop {
                return None;
            }
            if let Some(start) = state.next_zero_fill_offset() {
                state.step = Some(start);
                return Some(start);
            }
            state.idle = true;
            state = (self.wake.wait(state)).expect("the lock is not poisoned");
            state.idle = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn build_state(write_offset: u64, zeroed: u64, allocated_len: u64) -> ZeroFillState {
        ZeroFillState {
            claimed: write_offset,
            allocated: allocated_len,
            zeroed,
            mean_batch_bytes: 1000,
            step: None,
            failed: None,
            idle: false,
            stop: false,
        }
    }

    #[test]
    fn writer_waits_only_for_an_overlapping_zero_fill() {
        let shared = Arc::new(SharedState {
            state: Mutex::new(ZeroFillState {
                step: Some(ZERO_FILL_STEP_BYTES),
                ..build_state(100, ZERO_FILL_STEP_BYTES, 1 << 30)
            }),
            wake: Condvar::new(),
            stepped: Condvar::new(),
        });
        let zeros = ZeroFiller {
            shared: Arc::clone(&shared),
            thread: None,
        };
        zeros.reserve_for_records(ZERO_FILL_STEP_BYTES).unwrap();
        let (claimed, wait) = mpsc::channel();
        let log = thread::spawn(move || {
            zeros.reserve_for_records(ZERO_FILL_STEP_BYTES + 1).unwrap();
            claimed.send(()).unwrap();
        });
        assert!(wait.recv_timeout(Duration::from_millis(50)).is_err());
        shared.lock_state().step = None;
        shared.stepped.notify_one();
        wait.recv().unwrap();
        log.join().unwrap();
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs direct I/O")]
    fn failed_sync_is_reported_to_the_log() {
        // This device accepts every write and cannot be synced.
        let path = PathBuf::from("/dev/null");
        let file = File::options().write(true).open(&path).unwrap();
        let zeros = ZeroFiller::start(DirectFile { file, path }, 1000, 1 << 30).unwrap();
        zeros.wait_until_idle();
        assert!(zeros.reserve_for_records(2000).is_err());
    }

    #[test]
    fn zero_fill_follows_the_batch_size() {
        let shared = Arc::new(SharedState {
            state: Mutex::new(build_state(100, ZERO_FILL_STEP_BYTES, 1 << 30)),
            wake: Condvar::new(),
            stepped: Condvar::new(),
        });
        let zeros = ZeroFiller {
            shared,
            thread: None,
        };
        let is_running = [200, 1100, 500_000, 4100, 16_000].map(|bytes| {
            (0..200).for_each(|_| zeros.on_synced(bytes).unwrap());
            zeros.shared.lock_state().next_zero_fill_offset().is_some()
        });
        assert_eq!(is_running, [false, true, false, true, false]);
    }

    #[test]
    fn zero_fill_continues_until_far_enough_ahead() {
        assert_eq!(
            build_state(100, ZERO_FILL_STEP_BYTES, 1 << 30).next_zero_fill_offset(),
            Some(ZERO_FILL_STEP_BYTES)
        );
        assert_eq!(
            build_state(100, LOOKAHEAD_BYTES, 1 << 30).next_zero_fill_offset(),
            Some(LOOKAHEAD_BYTES)
        );
        assert_eq!(
            build_state(100, LOOKAHEAD_BYTES + ZERO_FILL_STEP_BYTES, 1 << 30)
                .next_zero_fill_offset(),
            None
        );
    }

    #[test]
    fn zero_fill_stays_within_allocated_space() {
        assert_eq!(
            build_state(100, ZERO_FILL_STEP_BYTES, 2 * ZERO_FILL_STEP_BYTES)
                .next_zero_fill_offset(),
            Some(ZERO_FILL_STEP_BYTES)
        );
        assert_eq!(
            build_state(100, ZERO_FILL_STEP_BYTES, 2 * ZERO_FILL_STEP_BYTES - 1)
                .next_zero_fill_offset(),
            None
        );
    }

    #[test]
    fn zero_fill_resumes_ahead_of_the_writer_when_overtaken() {
        let state = build_state(3 * ZERO_FILL_STEP_BYTES + 1, ZERO_FILL_STEP_BYTES, 1 << 30);
        assert_eq!(
            state.next_zero_fill_offset(),
            Some(8 * ZERO_FILL_STEP_BYTES)
        );
    }
}
