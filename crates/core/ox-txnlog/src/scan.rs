//! Scans the bytes after the last valid entry of a log.

use std::io;

use ox_proto::Zxid;

use crate::disk::DiskFile;
use crate::format::{
    END_OF_RECORD, LENGTH_OFFSET, PREFIX_LENGTH, TXN_HEADER_LENGTH, compute_checksum,
    parse_payload_zxid, read_i32_at, read_i64_at,
};

/// The number of bytes read at a time.
const CHUNK_BYTES: usize = 64 << 10;

/// The number of bytes needed to decide whether a log entry could start at an offset.
const PROBE_LENGTH: usize = PREFIX_LENGTH + TXN_HEADER_LENGTH;

/// Returns the offset of the first nonzero byte at or after `start`.
pub(crate) fn find_nonzero(file: &dyn DiskFile, start: u64) -> io::Result<Option<u64>> {
    let zeros = [0; CHUNK_BYTES];
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut at = start;
    loop {
        let length = read_fully_at(file, &mut chunk, at)?;
        if chunk[..length] != zeros[..length]
            && let Some(place) = chunk[..length].iter().position(|&byte| byte != 0)
        {
            return Ok(Some(at + place as u64));
        }
        if length < CHUNK_BYTES {
            return Ok(None);
        }
        at += length as u64;
    }
}

/// Returns the offset after the last nonzero byte, or `start` if only zeros follow it.
pub(crate) fn find_data_end(file: &dyn DiskFile, start: u64) -> io::Result<u64> {
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut end = start;
    while let Some(at) = find_nonzero(file, end)? {
        let length = read_fully_at(file, &mut chunk, at)?;
        let last = chunk[..length].iter().rposition(|&byte| byte != 0);
        end = at + last.unwrap_or(0) as u64 + 1;
    }
    Ok(end)
}

/// Returns whether part of the byte range `start..end` may have been copied before the server wrote
/// it. A file is copied in chunks, each at a different time, so a chunk that was read too early
/// ends in zeros even if later chunks do not.
pub(crate) fn has_unwritten_region(file: &dyn DiskFile, start: u64, end: u64) -> io::Result<bool> {
    /// Copy tools are assumed to read in chunks whose boundaries are multiples of this size in
    /// bytes.
    const COPY_ALIGNMENT_BYTES: u64 = 512;
    /// The minimum run of zeros that is treated as unwritten space.
    const MIN_ZERO_RUN_BYTES: u64 = 16;
    /// The number of zero bytes at the start of every valid log entry.
    const LEADING_ZERO_BYTES: u64 = 4;
    let mut boundary = start;
    while boundary < end {
        boundary = (boundary + 1).next_multiple_of(COPY_ALIGNMENT_BYTES);
        let from = if boundary < end {
            boundary.saturating_sub(MIN_ZERO_RUN_BYTES).max(start)
        } else {
            end - 1
        };
        let mut piece = vec![0; usize::try_from(boundary - from).map_err(io::Error::other)?];
        let length = read_fully_at(file, &mut piece, from)?;
        if boundary - start > LEADING_ZERO_BYTES && piece[..length].iter().all(|&byte| byte == 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the offset and zxid of the last valid record at or after `start` whose zxid exceeds
/// `after_zxid`. Every byte offset is tried.
pub(crate) fn find_last_record(
    file: &dyn DiskFile,
    start: u64,
    after_zxid: Zxid,
    max_record_len: usize,
) -> io::Result<Option<(u64, Zxid)>> {
    let mut last = None;
    for_each_record(file, start, after_zxid, max_record_len, |found| {
        last = Some(found);
        false
    })?;
    Ok(last)
}

/// Like [`find_last_record`], but returns the first match.
pub(crate) fn find_first_record(
    file: &dyn DiskFile,
    start: u64,
    after_zxid: Zxid,
    max_record_len: usize,
) -> io::Result<Option<(u64, Zxid)>> {
    let mut first = None;
    for_each_record(file, start, after_zxid, max_record_len, |found| {
        first = Some(found);
        true
    })?;
    Ok(first)
}

/// Calls the callback `should_stop` with the offset and zxid of each valid record, and stops as
/// soon as it returns true.
fn for_each_record(
    file: &dyn DiskFile,
    start: u64,
    after_zxid: Zxid,
    max_record_len: usize,
    mut should_stop: impl FnMut((u64, Zxid)) -> bool,
) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut at = start;
    loop {
        let length = read_fully_at(file, &mut chunk, at)?;
        // Most of a preallocated log is zeros, which are faster to compare than to probe.
        let places = if chunk[..length] == [0; CHUNK_BYTES][..length] {
            0
        } else {
            (length + 1).saturating_sub(PROBE_LENGTH)
        };
        for place in 0..places {
            let candidate = &chunk[place..place + PROBE_LENGTH];
            if let Some(length) = plausible_payload_length(candidate, after_zxid, max_record_len) {
                let offset = at + place as u64;
                if is_valid_record_at(file, offset, length)?
                    && let Some(zxid) = parse_payload_zxid(&candidate[PREFIX_LENGTH..])
                    && should_stop((offset, zxid))
                {
                    return Ok(());
                }
            }
        }
        if length < CHUNK_BYTES {
            return Ok(());
        }
        at += (CHUNK_BYTES - PROBE_LENGTH + 1) as u64;
    }
}

/// Returns the payload length if the bytes in `entry` could be the start of a record whose zxid is
/// greater than `after_zxid`.
fn plausible_payload_length(
    entry: &[u8],
    after_zxid: Zxid,
    max_record_len: usize,
) -> Option<usize> {
    // Most positions fail at this first comparison: the upper half of a checksum field must be zero.
    if entry[..4] != [0; 4] || read_i32_at(entry, LENGTH_OFFSET) == 0 {
        return None;
    }
    let length = usize::try_from(read_i32_at(entry, LENGTH_OFFSET)).ok()?;
    let fits = (TXN_HEADER_LENGTH..=max_record_len).contains(&length);
    let later = parse_payload_zxid(&entry[PREFIX_LENGTH..]).is_some_and(|zxid| zxid > after_zxid);
    (fits && later).then_some(length)
}

fn is_valid_record_at(file: &dyn DiskFile, offset: u64, length: usize) -> io::Result<bool> {
    let size = file.length()?;
    let end = offset + (PREFIX_LENGTH + length) as u64;
    // Checking the end byte first rejects most false matches without reading the payload.
    let mut last = [0];
    if end >= size || read_fully_at(file, &mut last, end)? == 0 || last != [END_OF_RECORD] {
        return Ok(false);
    }
    let mut entry = vec![0; PREFIX_LENGTH + length + 1];
    if read_fully_at(file, &mut entry, offset)? < entry.len() {
        return Ok(false);
    }
    let payload = &entry[PREFIX_LENGTH..PREFIX_LENGTH + length];
    Ok(entry.last() == Some(&END_OF_RECORD)
        && read_i64_at(&entry, 0) == i64::from(compute_checksum(payload)))
}

/// Reads from offset `offset` until `chunk` is full or EOF is reached, and returns the number of bytes
/// read.
pub(crate) fn read_fully_at(
    file: &dyn DiskFile,
    chunk: &mut [u8],
    offset: u64,
) -> io::Result<usize> {
    let mut got = 0;
    while got < chunk.len() {
        match file.read_at(&mut chunk[got..], offset + got as u64) {
            Ok(0) => break,
            Ok(more) => got += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(got)
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::Write;
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::format::push_entry;

    fn build_payload(zxid: i64, length: usize) -> Vec<u8> {
        let mut payload = vec![1; length.max(TXN_HEADER_LENGTH)];
        payload[12..20].copy_from_slice(&zxid.to_be_bytes());
        payload
    }

    /// Creates a temporary file that is two read chunks long and has records at the given offsets.
    fn create_file_with_records(records: &[(u64, i64)]) -> File {
        let file = tempfile::tempfile().unwrap();
        file.set_len(2 * CHUNK_BYTES as u64).unwrap();
        for &(offset, zxid) in records {
            let mut entry = Vec::new();
            push_entry(&build_payload(zxid, 100), &mut entry);
            file.write_all_at(&entry, offset).unwrap();
        }
        file
    }

    #[test]
    fn first_nonzero_byte_is_found_at_any_offset() {
        for place in [0_u64, 1, 65_535, 65_536, 131_071] {
            let file = create_file_with_records(&[]);
            file.write_all_at(&[1], place).unwrap();
            assert_eq!(find_nonzero(&file, 0).unwrap(), Some(place));
            assert_eq!(find_nonzero(&file, place + 1).unwrap(), None);
        }
    }

    #[test]
    fn zeros_up_to_a_chunk_boundary_indicate_a_partially_written_record() {
        let whole = |from: u64, to: u64| {
            let file = create_file_with_records(&[]);
            let length = usize::try_from(to - from).unwrap();
            file.write_all_at(&vec![7; length], from).unwrap();
            file
        };
        let is_torn = |file: &File, start, end| has_unwritten_region(file, start, end).unwrap();
        for (start, end) in [(100, 300), (100, 512), (500, 513), (600, 5000)] {
            assert!(!is_torn(&whole(start, end), start, end), "{start}..{end}");
            // The end of the record and everything after it are missing.
            assert!(
                is_torn(&whole(start, end - 1), start, end),
                "{start}..{end}"
            );
        }
        let hole = whole(600, 5000);
        hole.write_all_at(&[0; 200], 4096 - 200).unwrap();
        assert!(is_torn(&hole, 600, 5000));
        let zeros = whole(600, 5000);
        zeros.write_all_at(&[0; 200], 4096 - 201).unwrap();
        assert!(!is_torn(&zeros, 600, 5000));
    }

    #[test]
    fn last_record_is_found_at_any_offset() {
        // Include records that span two reads.
        for place in (65_480..65_540).chain([17, 100_000]) {
            let file = create_file_with_records(&[(place, 7)]);
            let found = |above| find_last_record(&file, 3, Zxid(above), 1000).unwrap();
            assert_eq!(found(6), Some((place, Zxid(7))), "{place}");
            assert_eq!(found(7), None);
        }
        let file = create_file_with_records(&[(100, 7), (1000, 8), (100_000, 9)]);
        let found = find_last_record(&file, 0, Zxid(1), 1000).unwrap();
        assert_eq!(found, Some((100_000, Zxid(9))));
        let found = find_first_record(&file, 101, Zxid(1), 1000).unwrap();
        assert_eq!(found, Some((1000, Zxid(8))));
    }

    #[test]
    fn truncated_or_oversized_record_is_not_matched() {
        let mut whole = tempfile::tempfile().unwrap();
        let mut entry = Vec::new();
        push_entry(&build_payload(7, 100), &mut entry);
        whole.write_all(&entry[..entry.len() - 1]).unwrap();
        assert_eq!(find_last_record(&whole, 0, Zxid(1), 1000).unwrap(), None);
        assert_eq!(
            find_last_record(&create_file_with_records(&[(50, 7)]), 0, Zxid(1), 99).unwrap(),
            None
        );
    }
}
