//! Jute, ZooKeeper's serialization format, and its length-prefixed framing.
//!
//! Values are big-endian, without tags, padding or alignment. Lengths are untrusted, so they are
//! checked before allocating, and a vector's count is never used to size an allocation. Source:
//! `org.apache.jute.BinaryInputArchive` and `BinaryOutputArchive`; client-protocol.md 1.

mod codec;
mod frame;
mod record;
mod text;

pub use codec::{DecodeError, Decoder, Jute, decode, null_error_to_none};
pub use frame::{FrameError, FrameSplitter, end_frame, start_frame};
pub use text::{decode as decode_text, is_ascii};
