//! Reads a snapshot in bounded memory and verifies its checksums.

use std::io::{BufReader, Read};
use std::path::Path;

use flate2::bufread::MultiGzDecoder;
use ox_proto::Zxid;
use simd_adler32::Adler32;

use super::read_ahead::ReadAhead;
use super::snappy::SnappyReader;
use super::{SECTION_TERMINATOR, SECTION_TRAILER_LENGTH, SnapshotError, SnapshotFile};
use crate::CallerError;
use crate::disk::{Disk, FileReader, OpenMode};
use crate::error::{IoContext, IoFailure};
use crate::format::{HEADER_LENGTH, SNAPSHOT_MAGIC, SnapshotCompression, read_i32_at, read_i64_at};

/// The number of bytes read at a time.
const CHUNK_BYTES: usize = 256 << 10;

/// The minimum file size for which a read-ahead thread is used.
const READ_AHEAD_THRESHOLD: u64 = 1 << 20;

/// The maximum length in bytes of a record in a snapshot, regardless of `jute.maxbuffer`.
const MAX_RECORD_LENGTH: usize = 256 << 20;

/// The maximum number of bytes read after the serialized tree. Valid snapshots have only a few
/// dozen such bytes.
const MAX_TAIL_LENGTH: u64 = 64 << 10;

/// The length in bytes of a snapshot's digest section, in digest version 2 and later.
const DIGEST_SECTION_BYTES: usize = 20 + SECTION_TRAILER_LENGTH;
const LAST_ZXID_SECTION_BYTES: usize = 8 + SECTION_TRAILER_LENGTH;

/// The first digest version that is stored as a number. Earlier versions are strings.
const FIRST_NUMERIC_DIGEST_VERSION: i32 = 2;

/// An incremental consumer of the serialized tree in a snapshot.
pub trait ImageSink {
    /// Receives the snapshot's file size before the first call to [`Self::feed`], as a hint for
    /// reserving memory.
    fn reserve(&mut self, _file_bytes: u64) {}

    /// Consumes complete records from the start of `buffered`. Returns the number of bytes consumed
    /// and whether the serialized tree is complete. A trailing partial record is passed again in
    /// the next call, with more data.
    fn feed(&mut self, buffered: &[u8]) -> Result<(usize, bool), CallerError>;
}

/// The sections that follow the serialized tree in a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotTail {
    /// The tree digest. It is `None` if the snapshot predates ZooKeeper 3.6, digests are disabled,
    /// or the digest version is obsolete.
    pub digest: Option<SnapshotDigest>,
    /// The last transaction that had been applied when serialization of the tree finished. It is
    /// `None` if the snapshot predates ZooKeeper 3.9.
    pub last_zxid: Option<Zxid>,
}

/// A tree digest and the zxid at which it was computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotDigest {
    /// The last transaction that had been applied when the digest was computed, which happens after
    /// the tree is serialized. It is at least the zxid in the file name.
    pub zxid: Zxid,
    /// The version of the digest algorithm.
    pub version: i32,
    pub digest: i64,
}

/// A reader for the uncompressed bytes of a snapshot.
pub(super) struct SnapshotStream<'a> {
    path: &'a Path,
    /// The length of the file.
    length: u64,
    pub(super) input: Box<dyn Read>,
}

impl<'a> SnapshotStream<'a> {
    pub(super) fn open(disk: &dyn Disk, file: &'a SnapshotFile) -> Result<Self, SnapshotError> {
        let path = &file.path;
        let input = disk.open(path, OpenMode::Read).io_context("open", path)?;
        let length = input.length().io_context("read", path)?;
        let input = FileReader::new(input);
        let input: Box<dyn Read + Send> = match file.compression {
            SnapshotCompression::None => Box::new(input),
            SnapshotCompression::Gz => Box::new(MultiGzDecoder::new(BufReader::new(input))),
            SnapshotCompression::Snappy => {
                let input = SnappyReader::new(BufReader::new(input));
                Box::new(input.io_context("decompress", path)?)
            }
        };
        let input: Box<dyn Read> = if length < READ_AHEAD_THRESHOLD {
            input
        } else {
            Box::new(ReadAhead::new(input).io_context("start reading", path)?)
        };
        Ok(Self {
            path,
            length,
            input,
        })
    }

    /// Appends `length` bytes to `buffer`, or fewer at EOF.
    fn read(&mut self, length: usize, buffer: &mut Vec<u8>) -> Result<usize, IoFailure> {
        (&mut self.input)
            .take(length as u64)
            .read_to_end(buffer)
            .io_context("read", self.path)
    }
}

/// Reads a snapshot into `sink` and verifies all checksums. On error, the sink's content must be
/// discarded.
pub fn load_snapshot(
    disk: &dyn Disk,
    file: &SnapshotFile,
    sink: &mut dyn ImageSink,
) -> Result<SnapshotTail, SnapshotError> {
    let mut stream = SnapshotStream::open(disk, file)?;
    let mut window = Vec::new();
    let mut content = ReadProgress::read_header(&mut stream, &mut window)?;
    sink.reserve(stream.length);
    loop {
        // Double the window, so that a long record is not parsed repeatedly.
        let wanted = CHUNK_BYTES.max(window.len());
        // Data read before an error is still passed to the sink.
        let read = stream.read(wanted, &mut window);
        let (used, done) = sink.feed(&window).map_err(|source| SnapshotError::Image {
            path: file.path.clone(),
            offset: content.offset,
            source,
        })?;
        content.advance_and_hash(&window[..used]);
        window.drain(..used);
        let read = read?;
        if done {
            break;
        }
        if read < wanted {
            return Err(content.eof_error(window.len()));
        }
        if used == 0 && window.len() >= MAX_RECORD_LENGTH {
            return Err(SnapshotError::RecordTooLarge {
                path: file.path.clone(),
                offset: content.offset,
                length: window.len(),
            });
        }
    }
    (&mut stream.input)
        .take(MAX_TAIL_LENGTH)
        .read_to_end(&mut window)
        .io_context("read", &file.path)?;
    let end = content.offset + window.len() as u64;
    let tail = content.read_trailing_sections(&window)?;
    // An older, shorter snapshot that overwrites the start of the file has valid checksums. Apache
    // ZooKeeper accepts unknown trailing sections and renamed files, so neither alone is an error.
    match tail.last_zxid {
        Some(last_zxid) if last_zxid < file.zxid && content.offset < end => {
            Err(SnapshotError::Overwritten {
                path: file.path.clone(),
                offset: content.offset,
                last_zxid,
            })
        }
        _ => Ok(tail),
    }
}

/// Verifies a snapshot without loading it. The last checksum must be at the end of the file and
/// must match all preceding bytes.
pub fn verify_snapshot(disk: &dyn Disk, file: &SnapshotFile) -> Result<(), SnapshotError> {
    read_tail(disk, file).map(drop)
}

/// Like [`verify_snapshot`], but also returns the trailing sections. The end of the serialized tree
/// is located by its checksum, so only known section layouts are recognized.
pub(crate) fn read_tail(
    disk: &dyn Disk,
    file: &SnapshotFile,
) -> Result<SnapshotTail, SnapshotError> {
    const MAX_KNOWN_TAIL_LENGTH: usize =
        SECTION_TRAILER_LENGTH + DIGEST_SECTION_BYTES + LAST_ZXID_SECTION_BYTES;
    const KNOWN_TAIL_LENGTHS: [usize; 4] = [
        MAX_KNOWN_TAIL_LENGTH,
        SECTION_TRAILER_LENGTH + DIGEST_SECTION_BYTES,
        SECTION_TRAILER_LENGTH + LAST_ZXID_SECTION_BYTES,
        SECTION_TRAILER_LENGTH,
    ];

    let mut stream = SnapshotStream::open(disk, file)?;
    let mut window = Vec::new();
    let mut content = ReadProgress::read_header(&mut stream, &mut window)?;
    while stream.read(CHUNK_BYTES, &mut window)? > 0 {
        let passed = window.len().saturating_sub(MAX_KNOWN_TAIL_LENGTH);
        content.advance_and_hash(&window[..passed]);
        window.drain(..passed);
    }
    let mut sealed = content.read_trailing_sections(&[]);
    for length in KNOWN_TAIL_LENGTHS {
        if let Some(image) = window.len().checked_sub(length) {
            let mut content = content.clone();
            content.advance_and_hash(&window[..image]);
            sealed = content.read_trailing_sections(&window[image..]);
            if sealed.is_ok() {
                break;
            }
        }
    }
    sealed
}

/// The offset and running checksum of a snapshot that is being read.
#[derive(Clone)]
struct ReadProgress<'a> {
    path: &'a Path,
    offset: u64,
    checksum: Adler32,
}

impl<'a> ReadProgress<'a> {
    /// Reads the header.
    fn read_header(
        stream: &mut SnapshotStream<'a>,
        window: &mut Vec<u8>,
    ) -> Result<Self, SnapshotError> {
        let mut content = Self {
            path: stream.path,
            offset: 0,
            checksum: Adler32::new(),
        };
        if stream.read(HEADER_LENGTH, window)? < HEADER_LENGTH {
            return Err(content.eof_error(window.len()));
        }
        let found = read_i32_at(window, 0);
        if found != SNAPSHOT_MAGIC {
            let path = content.path.to_path_buf();
            return Err(SnapshotError::Magic { path, found });
        }
        content.advance_and_hash(window);
        window.clear();
        Ok(content)
    }

    fn advance_and_hash(&mut self, bytes: &[u8]) {
        self.checksum.write(bytes);
        self.offset += bytes.len() as u64;
    }

    fn eof_error(&self, remaining_len: usize) -> SnapshotError {
        SnapshotError::UnexpectedEof {
            path: self.path.to_path_buf(),
            offset: self.offset + remaining_len as u64,
        }
    }

    fn take_bytes<'b>(
        &mut self,
        length: usize,
        rest: &mut &'b [u8],
    ) -> Result<&'b [u8], SnapshotError> {
        let Some((taken, left)) = rest.split_at_checked(length) else {
            return Err(self.eof_error(rest.len()));
        };
        *rest = left;
        self.advance_and_hash(taken);
        Ok(taken)
    }

    /// Verifies the next checksum in the snapshot. The string that follows the checksum is ignored,
    /// as in Apache ZooKeeper.
    fn verify_section_trailer(&mut self, rest: &mut &[u8]) -> Result<(), SnapshotError> {
        let (offset, computed) = (self.offset, self.checksum.finish());
        let found = read_i64_at(self.take_bytes(8, rest)?, 0);
        if found != i64::from(computed) {
            return Err(SnapshotError::Seal {
                path: self.path.to_path_buf(),
                offset,
                found,
                computed,
            });
        }
        self.take_bytes(SECTION_TERMINATOR.len(), rest)?;
        Ok(())
    }

    /// Reads the sections that follow the serialized tree. The sections have no type tags, so the
    /// remaining length determines which of them are present.
    fn read_trailing_sections(&mut self, rest: &[u8]) -> Result<SnapshotTail, SnapshotError> {
        let rest = &mut &*rest;
        let mut tail = SnapshotTail::default();
        self.verify_section_trailer(rest)?;
        if !matches!(rest.len(), 0 | LAST_ZXID_SECTION_BYTES) {
            tail.digest = self.read_digest_section(rest)?;
        }
        if rest.len() >= LAST_ZXID_SECTION_BYTES {
            tail.last_zxid = Some(Zxid(read_i64_at(self.take_bytes(8, rest)?, 0)));
            self.verify_section_trailer(rest)?;
        }
        Ok(tail)
    }

    fn read_digest_section(
        &mut self,
        rest: &mut &[u8],
    ) -> Result<Option<SnapshotDigest>, SnapshotError> {
        let start = self.take_bytes(12, rest)?;
        let (zxid, version) = (Zxid(read_i64_at(start, 0)), read_i32_at(start, 8));
        let digest = if version >= FIRST_NUMERIC_DIGEST_VERSION {
            let digest = read_i64_at(self.take_bytes(8, rest)?, 0);
            Some(SnapshotDigest {
                zxid,
                version,
                digest,
            })
        } else {
            let length = read_i32_at(self.take_bytes(4, rest)?, 0);
            self.take_bytes(usize::try_from(length).unwrap_or(0), rest)?;
            None
        };
        self.verify_section_trailer(rest)?;
        Ok(digest)
    }
}
