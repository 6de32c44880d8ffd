//! Java-compatible string encoding: lenient UTF-8 decoding, and surrogates encoded separately
//! (CESU-8).
//!
//! Invariant: decoding never fails, and its output is at most three times the size of its input.
//! Source: client-protocol.md 1.2 (`BinaryInputArchive.readString`,
//! `BinaryOutputArchive.stringToByteBuffer`).

/// Decodes UTF-8 as the JDK does: malformed sequences become U+FFFD.
#[inline]
#[expect(
    unsafe_code,
    reason = "`from_utf8` costs about 100 more instructions per path, which is 5% of a read"
)]
pub fn decode(bytes: &[u8]) -> String {
    if is_ascii(bytes) {
        // SAFETY: ASCII is valid UTF-8.
        unsafe { std::str::from_utf8_unchecked(bytes) }.to_owned()
    } else {
        decode_lossy(bytes)
    }
}

/// Returns whether all bytes are ASCII. For the length of a typical path, this executes a quarter as
/// many instructions as [`slice::is_ascii`].
#[inline]
pub fn is_ascii(bytes: &[u8]) -> bool {
    let is_ascii_word = |word: &[u8; 8]| u64::from_ne_bytes(*word) & 0x8080_8080_8080_8080 == 0;
    match bytes.last_chunk() {
        Some(last) => is_ascii_word(last) && bytes.as_chunks().0.iter().all(is_ascii_word),
        None => bytes.iter().all(u8::is_ascii),
    }
}

/// Decodes UTF-8 like `String::from_utf8_lossy`, except that a three-byte encoded surrogate, or the
/// first two bytes of one, is replaced by a single U+FFFD.
fn decode_lossy(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    let mut rest = bytes;
    while !rest.is_empty() {
        match std::str::from_utf8(rest) {
            Ok(valid) => {
                text.push_str(valid);
                break;
            }
            Err(error) => {
                let (valid, damaged) = rest.split_at(error.valid_up_to());
                text.push_str(&String::from_utf8_lossy(valid));
                text.push(char::REPLACEMENT_CHARACTER);
                let skip = match damaged {
                    [0xed, 0xa0..=0xbf, 0x80..=0xbf, ..] => 3,
                    [0xed, 0xa0..=0xbf, ..] => 2,
                    _ => error.error_len().unwrap_or(damaged.len()),
                };
                rest = &damaged[skip..];
            }
        }
    }
    text
}

/// Returns the encoded length of `text`.
pub(crate) fn encoded_len(text: &str) -> usize {
    text.chars()
        .map(|c| if c.len_utf8() == 4 { 6 } else { c.len_utf8() })
        .sum()
}

/// Encodes `text` as Apache ZooKeeper does: a character above U+FFFF becomes two three-byte
/// surrogates.
pub(crate) fn encode(text: &str, out: &mut Vec<u8>) {
    for c in text.chars() {
        let mut units = [0_u16; 2];
        match c.encode_utf16(&mut units) {
            [high, low] => {
                for unit in [*high, *low] {
                    let [top, bottom] = unit.to_be_bytes();
                    out.push(0xe0 | (top >> 4));
                    out.push(0x80 | ((top & 0x0f) << 2) | (bottom >> 6));
                    out.push(0x80 | (bottom & 0x3f));
                }
            }
            _ => out.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_decodes_to(bytes: &[u8], text: &str) {
        assert_eq!(decode(bytes), text);
    }

    #[test]
    fn malformed_utf8_is_replaced_like_the_jdk() {
        assert_decodes_to(b"/\xff\xfe", "/\u{fffd}\u{fffd}");
        assert_decodes_to(b"\xed\xa0\xbd\xed\xb8\x80", "\u{fffd}\u{fffd}");
        assert_decodes_to(b"a\xe2\x82", "a\u{fffd}");
        assert_decodes_to(b"\xed\xa0", "\u{fffd}");
        assert_decodes_to(b"\xed\xa0:\xed", "\u{fffd}:\u{fffd}");
        assert_decodes_to(b"\xf0\x9f\x98\x80", "\u{1f600}");
    }

    #[test]
    fn non_ascii_byte_is_found_at_any_position() {
        for length in 0..40 {
            let bytes = vec![0x7f; length];
            assert!(is_ascii(&bytes));
            for at in 0..length {
                let mut other = bytes.clone();
                other[at] = 0x80;
                assert!(!is_ascii(&other), "byte {at} of {length}");
            }
        }
    }

    #[test]
    fn supplementary_characters_are_encoded_as_surrogate_pairs() {
        let mut out = Vec::new();
        encode("/\u{1f600}\u{e9}", &mut out);
        assert_eq!(out, b"/\xed\xa0\xbd\xed\xb8\x80\xc3\xa9");
        assert_eq!(encoded_len("/\u{1f600}\u{e9}"), out.len());
    }
}
