//! Fuzzes ClickHouse's handshakes, compressed blocks and 64-bit xids.
//!
//! The input is a mode byte, a connect request and a stream. Decoding must not depend on how the
//! stream is compressed or split, and every response must get the xid of its request.

use ox_clickhouse_codec::{Codec, CodecError, Encoding, Handshake, compress_block};
use ox_jute::FrameSplitter;
use ox_proto::OpCode;

use super::split_mode_byte;
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "clickhouse-codec",
    run,
    // One block of the maximum size, whatever the length of the input.
    memory: (2 << 20, 512),
    max_len: 4096,
    dictionary: &[
        b"\x82",
        b"\0\0\x10\0",
        b"\0\0\0\x0c",
        b"\x7f\xff\xff\xff\xff\xff\xff\xff",
        b"\xff\xff\xff\xff\xff\xff\xff\xfe",
    ],
    short_run_inputs: 1500,
};

const CHECKSUM_BYTES: usize = 16;

fn run(bytes: &[u8]) {
    let (mode, bytes) = split_mode_byte(bytes);
    let chunk_size = usize::from(mode) + 1;
    let Handshake::Extended {
        encoding, consumed, ..
    } = Handshake::detect(bytes, true)
    else {
        return;
    };
    let stream = &bytes[consumed..];
    let decoded = decode(&mut establish(encoding), stream, chunk_size);
    if encoding.compression {
        // Mutations rarely keep a checksum valid, and would then never reach the decompressor.
        let block = stream.get(CHECKSUM_BYTES..).unwrap_or_default();
        let checksum = cityhash_rs::cityhash_102_128(block).rotate_left(64);
        let block = [&checksum.to_le_bytes(), block].concat();
        let _ = decode(&mut establish(encoding), &block, chunk_size);
        return;
    }
    let mut blocks = Vec::new();
    for chunk in stream.chunks(chunk_size) {
        compress_block(chunk, &mut blocks);
    }
    let compressed = Encoding {
        compression: true,
        ..encoding
    };
    assert_eq!(decode(&mut establish(compressed), &blocks, 1000), decoded);
    check_xids(establish(encoding), stream);
}

/// Returns a codec that has sent its connect response.
fn establish(encoding: Encoding) -> Codec {
    let mut codec = Codec::new(encoding);
    codec.write_responses(&[0, 0, 0, 4, 0, 0, 0, 0]);
    codec.consume_output(codec.output().len());
    codec
}

fn decode(codec: &mut Codec, stream: &[u8], chunk_size: usize) -> Result<Vec<u8>, CodecError> {
    let (mut decoded, mut buffer) = (Vec::new(), [0; 300]);
    for chunk in stream.chunks(chunk_size) {
        codec.receive(chunk)?;
        while codec.has_requests() {
            let count = codec.read_requests(&mut buffer)?;
            decoded.extend_from_slice(&buffer[..count]);
        }
    }
    Ok(decoded)
}

/// Echoes the decoded requests as responses, which must restore the client's bytes.
fn check_xids(mut codec: Codec, stream: &[u8]) {
    let mut frames = FrameSplitter::new(stream, stream.len());
    let ping = OpCode::Ping.code().to_be_bytes();
    let is_echoed = |frame: &&[u8]| frame.get(8..12).is_some_and(|opcode| opcode != ping);
    let echoed = std::iter::from_fn(|| frames.next_frame().ok().flatten()).take_while(is_echoed);
    let requests = &stream[..echoed.map(|frame| 4 + frame.len()).sum()];
    let decoded = decode(&mut codec, requests, 1000).expect("the frames are valid");
    codec.write_responses(&decoded);
    assert_eq!(codec.output(), requests);
}
