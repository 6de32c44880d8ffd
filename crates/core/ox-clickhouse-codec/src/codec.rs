//! Converts the request and response streams of one connection.
//!
//! Invariant: at most one block is decompressed at a time, and a large block only after
//! [`Codec::large_block_bytes`] has reported it.

use crate::CodecError;
use crate::block::{BlockHeader, compress_block};
use crate::frame::{FrameScanner, Piece};
use crate::handshake::Encoding;
use crate::xid::XidMap;

/// The size of a length prefix, a 64-bit xid and an opcode.
const WIDE_REQUEST_HEADER_BYTES: usize = 16;

/// The size of a length prefix and a 32-bit xid, or of a length prefix and a protocol version.
const RESPONSE_HEADER_BYTES: usize = 8;

/// The number of bytes that a 64-bit xid adds to a frame.
const XID_GROWTH: i32 = 4;

/// A block counts as large if its compressed and uncompressed forms together exceed this size.
const SMALL_BLOCK_BYTES: usize = 64 << 10;

/// The codec of one connection, from the connect response onwards.
#[derive(Debug)]
pub struct Codec {
    encoding: Encoding,
    is_established: bool,
    /// Received blocks that have not been decompressed.
    compressed: ByteQueue,
    /// Uncompressed request bytes that have not been read.
    plain: ByteQueue,
    large_block_bytes: usize,
    has_requests: bool,
    requests: FrameScanner<WIDE_REQUEST_HEADER_BYTES>,
    responses: FrameScanner<RESPONSE_HEADER_BYTES>,
    xids: XidMap,
    /// Encoded responses that have not been sent.
    output: ByteQueue,
}

impl Codec {
    pub fn new(encoding: Encoding) -> Self {
        Self {
            encoding,
            is_established: false,
            compressed: ByteQueue::default(),
            plain: ByteQueue::default(),
            large_block_bytes: 0,
            has_requests: false,
            requests: FrameScanner::new(),
            responses: FrameScanner::new(),
            xids: XidMap::default(),
            output: ByteQueue::default(),
        }
    }

    /// Buffers bytes from the client. To bound memory, call it only while [`Self::has_requests`] is
    /// false.
    ///
    /// # Errors
    /// Fails if the connect response has not been written. ClickHouse always waits for it.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<(), CodecError> {
        if !self.is_established {
            return Err(CodecError::EarlyRequest);
        }
        let queue = if self.encoding.compression {
            &mut self.compressed
        } else {
            &mut self.plain
        };
        queue.tail().extend_from_slice(bytes);
        self.has_requests = true;
        Ok(())
    }

    /// Returns whether [`Self::read_requests`] may make progress without more input.
    pub fn has_requests(&self) -> bool {
        self.has_requests
    }

    /// Returns the memory that the current block needs if it is large, and otherwise 0. The caller
    /// should reserve it before the next call to [`Self::read_requests`].
    pub fn large_block_bytes(&self) -> usize {
        self.large_block_bytes
    }

    /// Copies standard request frames, or parts of them, to `out`. Returns the number of bytes,
    /// which may be 0.
    ///
    /// # Errors
    /// Fails on a malformed block or frame.
    ///
    /// # Panics
    /// Panics unless `out` is longer than 16 bytes.
    pub fn read_requests(&mut self, out: &mut [u8]) -> Result<usize, CodecError> {
        assert!(out.len() > WIDE_REQUEST_HEADER_BYTES);
        let mut filled = 0;
        // A header that began in earlier input can make the output longer than the input.
        while let room @ 1.. = (out.len() - filled).saturating_sub(WIDE_REQUEST_HEADER_BYTES) {
            if self.plain.front().is_empty() && !self.decompress_block()? {
                break;
            }
            let count = room.min(self.plain.front().len());
            filled += self.convert_requests(count, &mut out[filled..])?;
            self.plain.consume(count);
            if self.plain.front().is_empty() {
                self.large_block_bytes = 0;
            }
        }
        Ok(filled)
    }

    /// Decompresses the next block. Returns `false` if it is incomplete, or large and not yet
    /// reported.
    fn decompress_block(&mut self) -> Result<bool, CodecError> {
        let Some(header) = BlockHeader::parse(self.compressed.front())? else {
            self.has_requests = false;
            return Ok(false);
        };
        let needed = header.total + header.plain;
        if needed > SMALL_BLOCK_BYTES && self.large_block_bytes == 0 {
            self.large_block_bytes = needed;
            return Ok(false);
        }
        let Some(block) = self.compressed.front().get(..header.total) else {
            self.has_requests = false;
            return Ok(false);
        };
        *self.plain.tail() = header.decompress(block)?;
        self.compressed.consume(header.total);
        Ok(true)
    }

    /// Converts the first `count` uncompressed bytes. Returns the number of bytes written.
    fn convert_requests(&mut self, count: usize, out: &mut [u8]) -> Result<usize, CodecError> {
        let mut input = &self.plain.front()[..count];
        let mut filled = 0;
        let mut write = |bytes: &[u8]| {
            out[filled..][..bytes.len()].copy_from_slice(bytes);
            filled += bytes.len();
        };
        if !self.encoding.xid_64 {
            write(input);
            return Ok(filled);
        }
        while let Some(piece) = self.requests.next_piece(&mut input)? {
            match piece {
                Piece::Header([a, b, c, d, xid @ .., e, f, g, h]) => {
                    let opcode = i32::from_be_bytes([e, f, g, h]);
                    let xid = self.xids.on_request(i64::from_be_bytes(xid), opcode)?;
                    for field in [i32::from_be_bytes([a, b, c, d]) - XID_GROWTH, xid, opcode] {
                        write(&field.to_be_bytes());
                    }
                }
                Piece::Body(bytes) => write(bytes),
            }
        }
        Ok(filled)
    }

    /// Encodes the next bytes of the server's output, which starts with the connect response.
    ///
    /// No block contains parts of two frames. ClickHouse polls the socket before each response, so
    /// it would not notice a second response in a block that it has already decompressed.
    ///
    /// # Panics
    /// Panics if the bytes are not a sequence of response frames.
    pub fn write_responses(&mut self, mut input: &[u8]) {
        let mut part = Vec::new();
        while let Some(piece) = self.responses.next_piece(&mut input).expect("valid frames") {
            match piece {
                Piece::Header([length @ .., _, _, _, _]) if !self.is_established => {
                    part.extend(length);
                    part.extend(self.encoding.version().to_be_bytes());
                }
                Piece::Header([a, b, c, d, xid @ ..]) if self.encoding.xid_64 => {
                    let length = i32::from_be_bytes([a, b, c, d]).saturating_add(XID_GROWTH);
                    part.extend(length.to_be_bytes());
                    part.extend(self.xids.on_response(i32::from_be_bytes(xid)).to_be_bytes());
                }
                Piece::Header(header) => part.extend(header),
                Piece::Body(bytes) => part.extend_from_slice(bytes),
            }
            let is_complete = self.responses.is_at_frame_end();
            if is_complete || input.is_empty() {
                if self.encoding.compression && self.is_established {
                    compress_block(&part, self.output.tail())
                } else {
                    self.output.tail().extend_from_slice(&part)
                }
                part.clear();
                self.is_established |= is_complete;
            }
        }
    }

    /// Returns the encoded bytes that are ready to be sent.
    pub fn output(&self) -> &[u8] {
        self.output.front()
    }

    /// Discards the first `count` bytes of [`Self::output`].
    pub fn consume_output(&mut self, count: usize) {
        self.output.consume(count);
    }
}

/// A FIFO of bytes that holds no memory while it is empty.
#[derive(Debug, Default)]
struct ByteQueue {
    bytes: Vec<u8>,
    start: usize,
}

impl ByteQueue {
    fn front(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    /// Returns the buffer to append to.
    fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.bytes
    }

    fn consume(&mut self, count: usize) {
        self.start += count;
        if self.start >= self.front().len() {
            self.bytes = self.front().to_vec();
            self.start = 0;
        }
    }
}

#[cfg(test)]
mod tests;
