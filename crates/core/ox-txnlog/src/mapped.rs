//! Writes small batches through a memory mapping of the log file.
//!
//! Invariant: a batch becomes visible atomically, even if the process is killed. Source: storage.md
//! 13.2.

#![expect(
    unsafe_code,
    reason = "writing through a shared memory mapping requires raw pointers"
)]

use std::fs::File;
use std::io;
use std::ptr;
use std::sync::atomic::{Ordering, fence};

use memmap2::{MmapOptions, MmapRaw};

use crate::disk::Window;
use crate::format::{LENGTH_OFFSET, PREFIX_LENGTH};

/// A shared, writable memory mapping of a file range.
pub(crate) struct MappedRange {
    map: MmapRaw,
    /// The offset in the file of the first mapped byte.
    start: u64,
}

impl MappedRange {
    /// Maps `start..end`, which must be allocated. `start` must be page-aligned.
    pub(crate) fn open(file: &File, start: u64, end: u64) -> io::Result<Self> {
        let length = usize::try_from(end - start).map_err(io::Error::other)?;
        let map = MmapOptions::new().offset(start).len(length).map_raw(file)?;
        Ok(Self { map, start })
    }

    /// Converts the file offset `start_offset` to an offset within the mapping. Returns `None` if
    /// the range up to `end_offset` is not fully mapped.
    fn offset_in_mapping(&self, start_offset: u64, end_offset: u64) -> Option<usize> {
        let place = usize::try_from(start_offset.checked_sub(self.start)?).ok()?;
        let end = usize::try_from(end_offset.checked_sub(self.start)?).ok()?;
        (end <= self.map.len()).then_some(place)
    }
}

impl Window for MappedRange {
    fn covers(&self, from: u64, to: u64) -> bool {
        self.offset_in_mapping(from, to).is_some()
    }

    fn store(&mut self, at: u64, batch: &[u8]) {
        let place = self
            .offset_in_mapping(at, at + batch.len() as u64)
            .expect("the caller checked that the window covers the batch");
        let (checksum, rest) = batch.split_at(LENGTH_OFFSET);
        let (length, rest) = rest
            .split_first_chunk::<{ PREFIX_LENGTH - LENGTH_OFFSET }>()
            .expect("a batch begins with an entry");
        // SAFETY: `place..place + batch.len()` is within the mapping, as checked above, and `batch`
        // does not overlap it. The mapping is writable, there are no references into it (`MmapRaw`
        // exposes none), and `&mut self` excludes concurrent writes. The pages stay backed: they
        // were allocated before being mapped, on a file system that overwrites in place
        // (`supports_mapped_writes`); this process truncates the file only after the window is
        // dropped; `DirLock` excludes other servers; and the caller has just checked the file's
        // length. A truncation after that check raises SIGBUS. `[u8; 4]` has no alignment
        // requirement.
        unsafe {
            let to = self.map.as_mut_ptr().add(place);
            ptr::copy_nonoverlapping(checksum.as_ptr(), to, checksum.len());
            ptr::copy_nonoverlapping(rest.as_ptr(), to.add(PREFIX_LENGTH), rest.len());
            fence(Ordering::Release);
            to.add(LENGTH_OFFSET)
                .cast::<[u8; 4]>()
                .write_volatile(*length);
        }
    }

    fn sync(&self, from: u64, to: u64) -> io::Result<()> {
        let place = self
            .offset_in_mapping(from, to)
            .expect("the caller checked that the window covers the range");
        let length = usize::try_from(to - from).map_err(io::Error::other)?;
        self.map.flush_range(place, length)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::format::push_entry;

    #[test]
    fn stored_batch_matches_the_file_content() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(3 * 4096).unwrap();
        let mut window = MappedRange::open(&file, 4096, 3 * 4096).unwrap();
        let mut batch = Vec::new();
        push_entry(b"the first payload", &mut batch);
        push_entry(&[7; 5000], &mut batch);
        window.store(4099, &batch);
        window.sync(4099, 4099 + batch.len() as u64).unwrap();
        let mut read = vec![0; batch.len()];
        file.read_exact_at(&mut read, 4099).unwrap();
        assert_eq!(read, batch);
    }

    #[test]
    fn mapping_covers_only_the_mapped_range() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(3 * 4096).unwrap();
        let window = MappedRange::open(&file, 4096, 2 * 4096).unwrap();
        assert!(window.covers(4096, 8192));
        assert!(!window.covers(4095, 8192));
        assert!(!window.covers(4096, 8193));
    }
}
