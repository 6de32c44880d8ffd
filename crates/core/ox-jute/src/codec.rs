//! Jute primitive types and the trait that every record implements.
//!
//! Invariant: decoders never panic, and allocate only in proportion to their input. Source:
//! client-protocol.md 1.1.

use bytes::Bytes;
use nom::Parser;
use nom::bytes::complete::take;

use crate::text;

/// A type with a jute encoding.
pub trait Jute: Sized {
    /// The record's name in `zookeeper.jute`, for error messages.
    const NAME: &'static str;

    /// The encoded size in bytes for integer types, and 0 for all others.
    const WIDTH: usize = 0;

    /// Writes an integer into a slice of [`WIDTH`](Self::WIDTH) bytes. Records that contain only
    /// integers use this to encode all fields into a temporary buffer and append it at once, which
    /// executes about a third as many instructions as appending each field separately.
    fn store(&self, _dest: &mut [u8]) {}

    /// Appends the encoding to `out`.
    fn encode(&self, out: &mut Vec<u8>);

    /// Decodes one value from the front of `input`.
    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError>;
}

/// An error decoding a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ends in the middle of a value.
    #[error("unexpected end of input")]
    End,
    /// The length of a string or buffer is below -1 or above the limit.
    #[error("unreasonable length {0}")]
    Length(i32),
    /// A required value is null.
    #[error("unexpected null value")]
    Null,
    /// An opcode, type or mode is not valid in this record.
    #[error("unexpected value {0}")]
    Value(i32),
}

/// A cursor over encoded bytes.
#[derive(Clone, Debug)]
pub struct Decoder<'a> {
    rest: &'a [u8],
    max_length: usize,
    /// The reference-counted buffer that contains `rest`. It is set only for zero-copy decoding, in
    /// which decoded values are slices of this buffer.
    shared: Option<&'a Bytes>,
}

type ParseError<'a> = nom::error::Error<&'a [u8]>;

impl<'a> Decoder<'a> {
    /// Apache ZooKeeper's default size limit for a string or buffer: twice the default
    /// `jute.maxbuffer`.
    pub const DEFAULT_MAX_LENGTH: usize = 2 * 0xf_ffff;

    /// Creates a decoder with the default size limit for strings and buffers.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            max_length: Self::DEFAULT_MAX_LENGTH,
            shared: None,
        }
    }

    /// Creates a zero-copy decoder. Decoded buffers are slices of `bytes` and keep all of it alive,
    /// so use this only if they are short-lived or make up most of the input.
    pub fn zero_copy(bytes: &'a Bytes) -> Self {
        Self {
            shared: Some(bytes),
            ..Self::new(bytes)
        }
    }

    /// Creates a decoder for a subslice of the same input, with the same size limit and zero-copy
    /// setting.
    #[inline]
    pub fn for_subslice(&self, subslice: &'a [u8]) -> Self {
        Self {
            rest: subslice,
            ..*self
        }
    }

    /// Sets the maximum size of a string or buffer, in bytes.
    pub fn with_limit(self, max_length: usize) -> Self {
        Self { max_length, ..self }
    }

    /// Returns the unread bytes.
    pub fn remaining(&self) -> &'a [u8] {
        self.rest
    }

    #[inline]
    fn run<O>(
        &mut self,
        mut parser: impl Parser<&'a [u8], Output = O, Error = ParseError<'a>>,
    ) -> Result<O, DecodeError> {
        // These parsers fail only on truncated input.
        let (rest, value) = parser.parse(self.rest).map_err(|_| DecodeError::End)?;
        self.rest = rest;
        Ok(value)
    }

    /// Reads `N` bytes as an array. This is used instead of nom's integer parsers, because they
    /// read one byte at a time.
    #[inline]
    fn read_array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (bytes, rest) = self.rest.split_first_chunk().ok_or(DecodeError::End)?;
        self.rest = rest;
        Ok(*bytes)
    }

    #[inline]
    pub fn read_byte(&mut self) -> Result<u8, DecodeError> {
        self.read_array().map(u8::from_be_bytes)
    }

    /// Reads a boolean. Any nonzero byte is true.
    #[inline]
    pub fn read_bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.read_byte()? != 0)
    }

    /// Reads a 32-bit integer.
    #[inline]
    pub fn read_int(&mut self) -> Result<i32, DecodeError> {
        self.read_array().map(i32::from_be_bytes)
    }

    /// Reads a 64-bit integer.
    #[inline]
    pub fn read_long(&mut self) -> Result<i64, DecodeError> {
        self.read_array().map(i64::from_be_bytes)
    }

    /// Reads `length` raw bytes.
    #[inline]
    pub fn read_raw_bytes(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        self.run(take(length))
    }

    /// Reads a string or buffer as a borrowed slice. Returns `None` for null.
    #[inline]
    pub fn read_slice(&mut self) -> Result<Option<&'a [u8]>, DecodeError> {
        let length = self.read_int()?;
        if length == -1 {
            return Ok(None);
        }
        match usize::try_from(length) {
            Ok(bytes) if bytes <= self.max_length => self.read_raw_bytes(bytes).map(Some),
            _ => Err(DecodeError::Length(length)),
        }
    }

    /// Reads a buffer. Returns `None` for null, which is distinct from empty.
    #[inline]
    pub fn read_buffer(&mut self) -> Result<Option<Bytes>, DecodeError> {
        Ok(self.read_slice()?.map(|slice| self.to_owned_bytes(slice)))
    }

    /// Converts a slice of the input to owned bytes: shared for a zero-copy decoder, and copied
    /// otherwise.
    #[inline]
    pub fn to_owned_bytes(&self, subslice: &'a [u8]) -> Bytes {
        match self.shared {
            Some(bytes) => bytes.slice_ref(subslice),
            None => Bytes::copy_from_slice(subslice),
        }
    }

    /// Reads a string. Returns `None` for null, which is distinct from empty.
    #[inline]
    pub fn read_nullable_string(&mut self) -> Result<Option<String>, DecodeError> {
        Ok(self.read_slice()?.map(text::decode))
    }

    /// Reads a string that must not be null.
    #[inline]
    pub fn read_string(&mut self) -> Result<String, DecodeError> {
        self.read_nullable_string()?.ok_or(DecodeError::Null)
    }

    /// Reads a vector. Returns `None` for a null vector, and an empty vector for any other count of
    /// zero or less. If an item contains an unexpected null, the error is reported only after all
    /// items have been read.
    pub fn read_vector<T: Jute>(&mut self) -> Result<Option<Vec<T>>, DecodeError> {
        let count = self.read_int()?;
        if count == -1 {
            return Ok(None);
        }
        // Most vectors are ACLs with one entry.
        let mut items = Some(Vec::with_capacity(usize::from(count == 1)));
        for _ in 0..count {
            match (null_error_to_none(T::decode(self))?, &mut items) {
                (Some(item), Some(items)) => items.push(item),
                _ => items = None,
            }
        }
        items.map(Some).ok_or(DecodeError::Null)
    }
}

/// Converts an unexpected-null error to `None`, so that the caller can keep decoding and report it
/// later.
pub fn null_error_to_none<T>(decoded: Result<T, DecodeError>) -> Result<Option<T>, DecodeError> {
    match decoded {
        Ok(value) => Ok(Some(value)),
        Err(DecodeError::Null) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Decodes one record from the front of `bytes`. Trailing bytes are ignored, as in Apache
/// ZooKeeper.
pub fn decode<T: Jute>(bytes: &[u8]) -> Result<T, DecodeError> {
    T::decode(&mut Decoder::new(bytes))
}

/// Writes a length-prefixed byte string. The length always fits in a jute int, because input sizes
/// are limited; an overflow indicates a bug.
#[inline]
fn encode_slice(bytes: &[u8], out: &mut Vec<u8>) {
    encode_length(bytes.len(), out);
    out.extend_from_slice(bytes);
}

#[inline]
fn encode_length(length: usize, out: &mut Vec<u8>) {
    let length = i32::try_from(length).expect("a record's lengths fit a jute int");
    out.extend_from_slice(&length.to_be_bytes());
}

impl Jute for bool {
    const NAME: &'static str = "boolean";

    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    #[inline]
    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        input.read_bool()
    }
}

impl Jute for i32 {
    const NAME: &'static str = "int";
    const WIDTH: usize = 4;

    #[inline]
    fn store(&self, dest: &mut [u8]) {
        dest.copy_from_slice(&self.to_be_bytes());
    }

    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_be_bytes());
    }

    #[inline]
    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        input.read_int()
    }
}

impl Jute for i64 {
    const NAME: &'static str = "long";
    const WIDTH: usize = 8;

    #[inline]
    fn store(&self, dest: &mut [u8]) {
        dest.copy_from_slice(&self.to_be_bytes());
    }

    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_be_bytes());
    }

    #[inline]
    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        input.read_long()
    }
}

impl Jute for String {
    const NAME: &'static str = "ustring";

    fn encode(&self, out: &mut Vec<u8>) {
        if text::is_ascii(self.as_bytes()) {
            return encode_slice(self.as_bytes(), out);
        }
        encode_length(text::encoded_len(self), out);
        text::encode(self, out);
    }

    #[inline]
    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        input.read_string()
    }
}

impl Jute for Bytes {
    const NAME: &'static str = "buffer";

    #[inline]
    fn encode(&self, out: &mut Vec<u8>) {
        encode_slice(self, out);
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        input.read_buffer()?.ok_or(DecodeError::Null)
    }
}

/// A vector that must not be null.
impl<T: Jute> Jute for Vec<T> {
    const NAME: &'static str = "vector";

    fn encode(&self, out: &mut Vec<u8>) {
        encode_length(self.len(), out);
        for item in self {
            item.encode(out);
        }
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        input.read_vector()?.ok_or(DecodeError::Null)
    }
}

/// Implements the jute encoding for a nullable type, where null is encoded as length -1. Only
/// strings, buffers and vectors can be null.
macro_rules! nullable {
    ($($type:ty, $read:ident;)*) => {$(
        impl Jute for Option<$type> {
            const NAME: &'static str = <$type as Jute>::NAME;

            #[inline]
            fn encode(&self, out: &mut Vec<u8>) {
                match self {
                    Some(value) => value.encode(out),
                    None => (-1_i32).encode(out),
                }
            }

            #[inline]
            fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
                input.$read()
            }
        }
    )*};
}

nullable! {
    String, read_nullable_string;
    Bytes, read_buffer;
}

impl<T: Jute> Jute for Option<Vec<T>> {
    const NAME: &'static str = "vector";

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Some(items) => items.encode(out),
            None => (-1_i32).encode(out),
        }
    }

    fn decode(input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        input.read_vector()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[track_caller]
    fn assert_decodes_and_round_trips<T: Jute + PartialEq + std::fmt::Debug>(
        bytes: &[u8],
        value: Result<T, DecodeError>,
    ) {
        assert_eq!(decode::<T>(bytes), value);
        if let Ok(value) = value {
            let mut out = Vec::new();
            value.encode(&mut out);
            assert_eq!(decode::<T>(&out), Ok(value));
        }
    }

    #[test]
    fn any_nonzero_byte_is_true() {
        assert_decodes_and_round_trips(&[5], Ok(true));
        assert_decodes_and_round_trips(&[0], Ok(false));
        assert_decodes_and_round_trips::<bool>(&[], Err(DecodeError::End));
    }

    #[test]
    fn null_and_empty_values_are_distinct() {
        assert_decodes_and_round_trips(&[255; 4], Ok(None::<String>));
        assert_decodes_and_round_trips(&[0; 4], Ok(Some(String::new())));
        assert_decodes_and_round_trips(&[255; 4], Ok(None::<Bytes>));
        assert_decodes_and_round_trips(&[0; 4], Ok(Some(Bytes::new())));
        assert_decodes_and_round_trips::<String>(&[255; 4], Err(DecodeError::Null));
        assert_decodes_and_round_trips(&[255; 4], Ok(None::<Vec<i32>>));
    }

    #[expect(unreachable_pub, dead_code, reason = "records are for other crates")]
    mod pair {
        crate::records! { Pair { name: String, number: i32 } }
    }

    #[test]
    fn truncation_takes_precedence_over_null_error() {
        use pair::Pair;
        let null = [255; 4];
        assert_decodes_and_round_trips::<Pair>(&[null, [0; 4]].concat(), Err(DecodeError::Null));
        assert_decodes_and_round_trips::<Pair>(
            &[&null[..], &[0; 2]].concat(),
            Err(DecodeError::End),
        );
        let two = [[0, 0, 0, 2], null, null].concat();
        assert_decodes_and_round_trips::<Vec<String>>(&two, Err(DecodeError::Null));
        assert_decodes_and_round_trips::<Vec<String>>(&two[..11], Err(DecodeError::End));
    }

    #[test]
    fn zero_copy_decoder_does_not_copy_buffers() {
        let bytes = Bytes::from_static(&[0, 0, 0, 2, 8, 9, 0, 0, 0, 0, 255, 255, 255, 255]);
        let mut input = Decoder::zero_copy(&bytes);
        let first = input.read_buffer().unwrap().unwrap();
        assert_eq!(first, [8, 9][..]);
        assert_eq!(first.as_ptr(), bytes[4..].as_ptr());
        assert_eq!(input.read_buffer(), Ok(Some(Bytes::new())));
        assert_eq!(input.read_buffer(), Ok(None));
        assert_eq!(input.read_buffer(), Err(DecodeError::End));
    }

    #[test]
    fn lengths_are_checked_before_allocation() {
        assert_decodes_and_round_trips::<Option<Bytes>>(
            &[0x7f, 255, 255, 255],
            Err(DecodeError::Length(i32::MAX)),
        );
        assert_decodes_and_round_trips::<Option<String>>(
            &[255, 255, 255, 254],
            Err(DecodeError::Length(-2)),
        );
        assert_decodes_and_round_trips::<Option<Bytes>>(&[0, 0, 0, 2, 1], Err(DecodeError::End));
        assert_decodes_and_round_trips::<Option<Vec<i64>>>(
            &[0x7f, 255, 255, 255],
            Err(DecodeError::End),
        );
    }

    #[test]
    fn negative_count_other_than_minus_one_is_empty_vector() {
        assert_decodes_and_round_trips(&(-5_i32).to_be_bytes(), Ok(Some(Vec::<i32>::new())));
    }

    #[test]
    fn length_limit_is_inclusive() {
        let bytes = [0, 0, 0, 3, 1, 2, 3];
        assert!(Decoder::new(&bytes).with_limit(3).read_buffer().is_ok());
        assert_eq!(
            Decoder::new(&bytes).with_limit(2).read_buffer(),
            Err(DecodeError::Length(3))
        );
    }

    proptest! {
        #[test]
        fn random_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _ = decode::<Option<Vec<Option<String>>>>(&bytes);
            let _ = decode::<Option<Bytes>>(&bytes);
        }

        #[test]
        fn bmp_strings_round_trip(text in "[\u{0}-\u{d7ff}]{0,40}") {
            let mut out = Vec::new();
            text.encode(&mut out);
            prop_assert_eq!(decode::<String>(&out), Ok(text));
        }
    }
}
