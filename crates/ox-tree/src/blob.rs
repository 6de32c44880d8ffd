//! The name and the data of a znode in one allocation.
//!
//! Layout: a variable-length integer (seven bits a byte, low bits first) of twice the name's
//! length, plus one if there is data; the name; the data. A name below 64 bytes costs one byte of
//! header, which keeps 8 + 100 bytes within the allocator's class of 112 bytes; six bytes of header
//! would cost 16 more for each znode. Only the default is empty: a slot without a znode.

#[derive(Default)]
pub(crate) struct Blob(Box<[u8]>);

impl Blob {
    pub(crate) fn new(name: &[u8], data: Option<&[u8]>) -> Self {
        let mut header = [0; 10];
        let mut header_len = 0;
        let mut rest = name.len() << 1 | usize::from(data.is_some());
        loop {
            let [low, ..] = rest.to_le_bytes();
            rest >>= 7;
            header[header_len] = if rest == 0 { low } else { low | 0x80 };
            header_len += 1;
            if rest == 0 {
                break;
            }
        }
        let data = data.unwrap_or_default();
        let mut bytes = Vec::with_capacity(header_len + name.len() + data.len());
        bytes.extend_from_slice(&header[..header_len]);
        bytes.extend_from_slice(name);
        bytes.extend_from_slice(data);
        Self(bytes.into_boxed_slice())
    }

    /// Replaces the data. Data of the same length, as counters and states have, keep their place.
    pub(crate) fn set_data(&mut self, data: Option<&[u8]>) {
        match (self.data(), data) {
            (Some(old), Some(new)) if old.len() == new.len() => {
                let start = self.0.len() - new.len();
                self.0[start..].copy_from_slice(new);
            }
            _ => *self = Self::new(self.name(), data),
        }
    }

    /// The name, and the data right after it.
    #[inline]
    pub(crate) fn name_and_data(&self) -> &[u8] {
        &self.0[self.header().0..]
    }

    /// True for a slot without a znode.
    pub(crate) fn is_vacant(&self) -> bool {
        self.0.is_empty()
    }

    /// The first byte of the allocation; `None` if the slot is vacant.
    pub(crate) fn first_byte(&self) -> Option<u8> {
        self.0.first().copied()
    }

    #[inline]
    pub(crate) fn name(&self) -> &[u8] {
        let (header_len, name_len, _) = self.header();
        &self.0[header_len..header_len + name_len]
    }

    /// The data; `None` is null, which differs from empty.
    #[inline]
    pub(crate) fn data(&self) -> Option<&[u8]> {
        let (header_len, name_len, has_data) = self.header();
        has_data.then(|| &self.0[header_len + name_len..])
    }

    /// Length of the header and of the name, and whether there is data.
    #[inline]
    fn header(&self) -> (usize, usize, bool) {
        if let Some(&byte @ ..0x80) = self.0.first() {
            return (1, usize::from(byte >> 1), byte & 1 == 1);
        }
        let (mut value, mut len) = (0, 0);
        for byte in &self.0 {
            value |= usize::from(byte & 0x7f) << (7 * len);
            len += 1;
            if byte & 0x80 == 0 {
                break;
            }
        }
        (len, value >> 1, value & 1 == 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(name: &[u8], data: Option<&[u8]>, len: usize) {
        let blob = Blob::new(name, data);
        assert_eq!((blob.name(), blob.data(), blob.0.len()), (name, data, len));
        assert!(!blob.is_vacant());
    }

    #[test]
    fn name_and_data_come_back() {
        check(b"n0000123", Some(&[7; 100]), 109);
        check(b"n", None, 2);
        check(b"n", Some(b""), 2);
        check(b"", Some(b""), 1);
        check(&[b'x'; 63], Some(b"y"), 65);
        check(&[b'x'; 64], Some(b"y"), 67);
        check(&[b'x'; 1_000_000], Some(b"y"), 1_000_004);
    }

    #[test]
    fn only_the_default_is_vacant() {
        assert!(Blob::default().is_vacant());
    }
}
