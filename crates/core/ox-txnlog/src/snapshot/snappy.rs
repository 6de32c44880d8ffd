//! The stream format of snappy-java, which is not the framing format of snappy itself.
//!
//! ```text
//! header   82 "SNAPPY" 00 | int version 1 | int lowest compatible version 1
//! chunks   int length | one raw snappy block
//! ```
//!
//! The end of the file ends the stream, and nothing has a checksum. Another stream may follow: then
//! its magic is in the place of a length. Source: storage.md 7.2.

use std::io::{self, Read, Write};

use snap::raw::{Decoder, Encoder, decompress_len, max_compress_len};

/// The magic bytes at the start of a snappy-java stream.
pub(super) const STREAM_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];

const STREAM_HEADER: [u8; 16] = [
    0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0, 0, 0, 0, 1, 0, 0, 0, 1,
];

/// The block size for writing, which is snappy-java's default.
const BLOCK_BYTES: usize = 32 << 10;

/// The maximum block size for reading, far above what any server writes.
const MAX_BLOCK_BYTES: usize = 4 << 20;

pub(super) struct SnappyReader<R> {
    input: R,
    decoder: Decoder,
    compressed: Vec<u8>,
    block: Vec<u8>,
    /// The number of bytes consumed from `block`.
    used: usize,
}

impl<R: Read> SnappyReader<R> {
    pub(super) fn new(mut input: R) -> io::Result<Self> {
        let mut header = [0; STREAM_HEADER.len()];
        input.read_exact(&mut header)?;
        check_magic(&header)?;
        Ok(Self {
            input,
            decoder: Decoder::new(),
            compressed: Vec::new(),
            block: Vec::new(),
            used: 0,
        })
    }

    /// Reads the next block. Returns false at the end of the stream.
    fn next_block(&mut self) -> io::Result<bool> {
        let Some(prefix) = self.read_chunk_prefix()? else {
            return Ok(false);
        };
        if prefix == STREAM_HEADER[..4] {
            let mut header = STREAM_HEADER;
            self.input.read_exact(&mut header[4..])?;
            check_magic(&header)?;
            self.block.clear();
            self.used = 0;
            return Ok(true);
        }
        let length = u32::from_be_bytes(prefix);
        let length = usize::try_from(length).map_err(io::Error::other)?;
        if length == 0 || length > max_compress_len(MAX_BLOCK_BYTES) {
            return Err(invalid_data(format!(
                "invalid block length of {length} bytes"
            )));
        }
        self.compressed.resize(length, 0);
        self.input.read_exact(&mut self.compressed)?;
        let length = decompress_len(&self.compressed)?;
        if length > MAX_BLOCK_BYTES {
            return Err(invalid_data(format!(
                "uncompressed block is too large ({length} bytes)"
            )));
        }
        self.block.resize(length, 0);
        self.decoder.decompress(&self.compressed, &mut self.block)?;
        self.used = 0;
        Ok(true)
    }

    /// Reads the four-byte prefix of a chunk. Returns `None` at EOF.
    fn read_chunk_prefix(&mut self) -> io::Result<Option<[u8; 4]>> {
        let mut prefix = [0; 4];
        let mut got = 0;
        while got < prefix.len() {
            match self.input.read(&mut prefix[got..]) {
                Ok(0) if got == 0 => return Ok(None),
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(more) => got += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Some(prefix))
    }
}

impl<R: Read> Read for SnappyReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.used == self.block.len() {
            if !self.next_block()? {
                return Ok(0);
            }
        }
        let rest = &self.block[self.used..];
        let length = rest.len().min(out.len());
        out[..length].copy_from_slice(&rest[..length]);
        self.used += length;
        Ok(length)
    }
}

fn check_magic(header: &[u8; STREAM_HEADER.len()]) -> io::Result<()> {
    if header.starts_with(&STREAM_MAGIC) {
        Ok(())
    } else {
        Err(invalid_data("not a snappy-java stream".to_owned()))
    }
}

fn invalid_data(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

pub(super) struct SnappyWriter<W> {
    output: W,
    encoder: Encoder,
    block: Vec<u8>,
    compressed: Vec<u8>,
}

impl<W: Write> SnappyWriter<W> {
    pub(super) fn new(mut output: W) -> io::Result<Self> {
        output.write_all(&STREAM_HEADER)?;
        Ok(Self {
            output,
            encoder: Encoder::new(),
            block: Vec::with_capacity(BLOCK_BYTES),
            compressed: vec![0; max_compress_len(BLOCK_BYTES)],
        })
    }

    pub(super) fn get_mut(&mut self) -> &mut W {
        &mut self.output
    }

    fn end_block(&mut self) -> io::Result<()> {
        if self.block.is_empty() {
            return Ok(());
        }
        let length = (self.encoder).compress(&self.block, &mut self.compressed)?;
        let prefix = u32::try_from(length).map_err(io::Error::other)?;
        self.output.write_all(&prefix.to_be_bytes())?;
        self.output.write_all(&self.compressed[..length])?;
        self.block.clear();
        Ok(())
    }

    /// Flushes the last block and returns the inner writer.
    pub(super) fn finish(mut self) -> io::Result<W> {
        self.end_block()?;
        Ok(self.output)
    }
}

impl<W: Write> Write for SnappyWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len().min(BLOCK_BYTES - self.block.len());
        self.block.extend_from_slice(&bytes[..length]);
        if self.block.len() == BLOCK_BYTES {
            self.end_block()?;
        }
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn compress_bytes(bytes: &[u8]) -> Vec<u8> {
        let mut writer = SnappyWriter::new(Vec::new()).unwrap();
        writer.write_all(bytes).unwrap();
        writer.finish().unwrap()
    }

    fn decompress_bytes(stream: &[u8]) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        SnappyReader::new(stream)?.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    #[test]
    fn blocks_hold_32_kib_each() {
        let stream = compress_bytes(&[9; BLOCK_BYTES + 1]);
        assert_eq!(stream[..16], STREAM_HEADER);
        let first = u32::from_be_bytes(stream[16..20].try_into().unwrap()) as usize;
        assert_eq!(
            decompress_len(&stream[20..20 + first]).unwrap(),
            BLOCK_BYTES
        );
        assert_eq!(decompress_len(&stream[24 + first..]).unwrap(), 1);
    }

    #[test]
    fn concatenated_streams_are_read() {
        let mut stream = compress_bytes(b"one, ");
        stream.extend_from_slice(&compress_bytes(b""));
        stream.extend_from_slice(&compress_bytes(b"two"));
        assert_eq!(decompress_bytes(&stream).unwrap(), b"one, two");
    }

    #[test]
    fn unreasonable_lengths_are_rejected_before_allocation() {
        for length in [0_u32, u32::MAX, 0x7fff_ffff] {
            let mut stream = STREAM_HEADER.to_vec();
            stream.extend_from_slice(&length.to_be_bytes());
            assert_eq!(
                decompress_bytes(&stream).unwrap_err().kind(),
                io::ErrorKind::InvalidData
            );
        }
        // A block that claims to hold 4 GiB.
        let mut stream = STREAM_HEADER.to_vec();
        stream.extend_from_slice(&[0, 0, 0, 6, 0xff, 0xff, 0xff, 0xff, 0x0f, 0]);
        assert_eq!(
            decompress_bytes(&stream).unwrap_err().kind(),
            io::ErrorKind::InvalidData
        );
    }

    proptest! {
        #[test]
        fn stream_round_trips(length in 0_usize..100_000, period in 1_usize..300) {
            let byte = |at: usize| u8::try_from(at % period % 251).unwrap();
            let bytes: Vec<_> = (0..length).map(byte).collect();
            prop_assert!(decompress_bytes(&compress_bytes(&bytes)).unwrap() == bytes);
        }

        #[test]
        fn corrupt_streams_never_panic(at in 16_usize..3000, bits in 1_u8..) {
            let mut stream = compress_bytes(&[1, 2, 3, 4, 5, 6, 7].repeat(5_000));
            let at = at % stream.len();
            stream[at] ^= bits;
            let _ = decompress_bytes(&stream);
            let _ = decompress_bytes(&stream[..at]);
        }
    }
}
