//! A path of bounded size, for diagnostics.

use std::fmt;

/// With its length, a path takes 80 bytes.
const CAPACITY: usize = 79;
const ELLIPSIS: &[u8] = b"...";

/// The most bytes that are kept of each end of a long path.
const END_BYTES: usize = (CAPACITY - ELLIPSIS.len()) / 2;

/// A copy of a path that needs no allocation. A long path is shortened in the middle.
#[derive(Clone, Copy)]
pub struct ShortPath {
    length: u8,
    bytes: [u8; CAPACITY],
}

impl ShortPath {
    pub const EMPTY: Self = Self {
        length: 0,
        bytes: [0; CAPACITY],
    };

    pub fn new(path: &str) -> Self {
        let mut short = Self::EMPTY;
        short.set(path.as_bytes());
        short
    }

    /// Replaces the path with one in UTF-8.
    #[inline]
    pub fn set(&mut self, path: &[u8]) {
        match self.bytes.get_mut(..path.len()) {
            Some(bytes) => {
                bytes.copy_from_slice(path);
                self.length = path.len().to_le_bytes()[0];
            }
            None => self.set_shortened(path),
        }
    }

    fn set_shortened(&mut self, path: &[u8]) {
        let starts_character = |index: &usize| path[*index] & 0xc0 != 0x80;
        let head_end = (0..=END_BYTES).rev().find(starts_character);
        let tail_start = (path.len() - END_BYTES..path.len()).find(starts_character);
        let head = &path[..head_end.unwrap_or(0)];
        let tail = &path[tail_start.unwrap_or(path.len())..];
        let mut length = 0;
        for part in [head, ELLIPSIS, tail] {
            self.bytes[length..length + part.len()].copy_from_slice(part);
            length += part.len();
        }
        self.length = length.to_le_bytes()[0];
    }

    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Returns whether the path starts with `prefix`, or would if the omitted middle matched.
    pub(crate) fn may_start_with(&self, prefix: &str) -> bool {
        let (bytes, prefix) = (&self.bytes[..self.length.into()], prefix.as_bytes());
        // A character has up to four bytes, and is not split.
        let is_cut = |&end: &usize| {
            bytes
                .get(end..)
                .is_some_and(|rest| rest.starts_with(ELLIPSIS))
        };
        match (END_BYTES - 3..=END_BYTES).find(is_cut) {
            Some(end) if prefix.len() > end => prefix.starts_with(&bytes[..end]),
            _ => bytes.starts_with(prefix),
        }
    }
}

impl fmt::Display for ShortPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.bytes[..self.length.into()]))
    }
}

impl fmt::Debug for ShortPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_is_compared_with_the_bytes_that_are_kept() {
        let top = "/directory".repeat(6);
        let long = ShortPath::new(&format!("{top}{top}"));
        assert!(long.may_start_with("/directory/") && long.may_start_with(&top));
        assert!(!long.may_start_with("/other/") && !long.may_start_with(&format!("/other{top}")));
        let whole = ShortPath::new(&top);
        assert!(whole.may_start_with(&top[..50]) && !whole.may_start_with(&format!("{top}/")));
    }

    #[test]
    fn long_path_keeps_both_ends_and_whole_characters() {
        let fitting = "/".repeat(CAPACITY);
        assert_eq!(ShortPath::new(&fitting).to_string(), fitting);
        for padding in ["", "x", "xx"] {
            let path = format!("/first{padding}/{}/{padding}last", "語".repeat(40));
            let short = ShortPath::new(&path).to_string();
            let (head, tail) = short.split_once("...").unwrap();
            assert!(path.starts_with(head) && path.ends_with(tail), "{short}");
            assert!(END_BYTES - 2 <= head.len().min(tail.len()), "{short}");
        }
    }
}
