//! The Jute encoding of records.

use super::AclEntry;

use ox_check::Stat;

/// A builder that encodes fields in the Jute wire format.
#[derive(Clone, Debug, Default)]
pub struct JuteWriter(pub Vec<u8>);

impl JuteWriter {
    /// Creates an empty writer.
    pub fn new() -> Self {
        Self::default()
    }

    #[must_use]
    pub fn write_int(mut self, value: i32) -> Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    #[must_use]
    pub fn write_long(mut self, value: i64) -> Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    #[must_use]
    pub fn write_bool(mut self, value: bool) -> Self {
        self.0.push(u8::from(value));
        self
    }

    /// Appends a length-prefixed buffer. `None` is encoded as null.
    #[must_use]
    pub fn write_buffer(self, value: Option<&[u8]>) -> Self {
        let Some(bytes) = value else {
            return self.write_int(-1);
        };
        let mut fields = self.write_int(i32::try_from(bytes.len()).expect("the value is in range"));
        fields.0.extend(bytes);
        fields
    }

    #[must_use]
    pub fn write_string(self, value: &str) -> Self {
        self.write_buffer(Some(value.as_bytes()))
    }

    /// Appends a vector of strings.
    #[must_use]
    pub fn write_strings(self, values: &[&str]) -> Self {
        let count = i32::try_from(values.len()).expect("the value is in range");
        values.iter().fold(self.write_int(count), |fields, value| {
            fields.write_string(value)
        })
    }

    /// Appends an ACL, given as (perms, scheme, id) entries.
    #[must_use]
    pub fn write_acl(self, entries: &[AclEntry<'_>]) -> Self {
        let count = i32::try_from(entries.len()).expect("the value is in range");
        entries
            .iter()
            .fold(self.write_int(count), |fields, (perms, scheme, id)| {
                fields
                    .write_int(*perms)
                    .write_string(scheme)
                    .write_string(id)
            })
    }

    /// Appends raw bytes.
    #[must_use]
    pub fn write_raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend(bytes);
        self
    }

    /// Appends the header of an operation in a multi request.
    #[must_use]
    pub fn write_multi_header(self, opcode: i32) -> Self {
        self.write_int(opcode).write_bool(false).write_int(-1)
    }

    /// Appends the header that ends a multi request.
    #[must_use]
    pub fn write_multi_end(self) -> Self {
        self.write_int(-1).write_bool(true).write_int(-1)
    }

    /// Returns the encoded bytes with a length prefix.
    pub fn into_frame(self) -> Vec<u8> {
        Self::new().write_buffer(Some(&self.0)).0
    }
}

/// A reader that decodes fields in the Jute wire format. Its methods panic if the input is
/// truncated.
#[derive(Clone, Debug)]
pub struct JuteReader<'a>(pub &'a [u8]);

impl<'a> JuteReader<'a> {
    /// Takes the next `count` bytes.
    #[track_caller]
    pub fn read_bytes(&mut self, count: usize) -> &'a [u8] {
        assert!(
            count <= self.0.len(),
            "truncated record: need {count} bytes, have {}",
            hex::encode(self.0)
        );
        let (head, tail) = self.0.split_at(count);
        self.0 = tail;
        head
    }

    #[track_caller]
    pub fn read_int(&mut self) -> i32 {
        i32::from_be_bytes(self.read_bytes(4).try_into().expect("four bytes"))
    }

    #[track_caller]
    pub fn read_bool(&mut self) -> bool {
        self.read_bytes(1) != [0]
    }

    #[track_caller]
    pub fn read_long(&mut self) -> i64 {
        i64::from_be_bytes(self.read_bytes(8).try_into().expect("eight bytes"))
    }

    /// Reads a length-prefixed buffer. Returns `None` for a null buffer.
    #[track_caller]
    pub fn read_buffer(&mut self) -> Option<&'a [u8]> {
        let length = self.read_int();
        (length != -1)
            .then(|| self.read_bytes(usize::try_from(length).expect("the value is in range")))
    }

    /// Reads a string. A null string is returned as an empty one.
    #[track_caller]
    pub fn read_string(&mut self) -> String {
        String::from_utf8_lossy(self.read_buffer().unwrap_or_default()).into_owned()
    }

    /// Reads a vector of strings.
    #[track_caller]
    pub fn read_strings(&mut self) -> Vec<String> {
        let count = self.read_int();
        (0..count).map(|_| self.read_string()).collect()
    }

    #[track_caller]
    pub fn read_stat(&mut self) -> Stat {
        Stat {
            czxid: self.read_long(),
            mzxid: self.read_long(),
            ctime: self.read_long(),
            mtime: self.read_long(),
            version: self.read_int(),
            cversion: self.read_int(),
            aversion: self.read_int(),
            ephemeral_owner: self.read_long(),
            data_length: self.read_int(),
            num_children: self.read_int(),
            pzxid: self.read_long(),
        }
    }

    /// Reads an ACL as a list of (perms, scheme, id) entries.
    #[track_caller]
    pub fn read_acl(&mut self) -> Vec<(i32, String, String)> {
        let count = self.read_int();
        (0..count)
            .map(|_| (self.read_int(), self.read_string(), self.read_string()))
            .collect()
    }
}
