//! Fuzzes the parser of export files. The znodes must round-trip, also after an editor has changed
//! the line endings and stripped trailing whitespace.

use ox_restore::DesiredZnode;
use ox_restore::export_format::{ExportReader, ExportWriter, ReadError};

use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "export",
    run: |bytes| _ = round_trip(bytes),
    memory: (64 << 10, 256),
    max_len: 8192,
    dictionary: &[
        b"\nacl ",
        b"\nbase64 ",
        b"\nttl ",
        b"\nsequence ",
        b"\n| ",
        b"\n\\ ",
        b"\nend\n",
        b"\\u{a0}",
        b"\xef\xbb\xbf",
        b"\xe2\x80\xa8",
        b"\r\n",
    ],
    short_run_inputs: 2000,
};

/// Returns whether the export is valid.
fn round_trip(bytes: &[u8]) -> bool {
    let Ok(znodes) = read(bytes) else {
        return false;
    };
    let mut writer = ExportWriter::new(Vec::new());
    for znode in &znodes {
        writer.write(znode).expect("a vector is writable");
    }
    let written = writer.finish().expect("a vector is writable");
    let written = String::from_utf8(written).expect("an export is UTF-8");
    let edited: String = written
        .lines()
        .flat_map(|line| [line.trim_end(), "\r\n"])
        .collect();
    for text in [written, edited] {
        assert_eq!(read(text.as_bytes()).expect("the output is valid"), znodes);
    }
    true
}

fn read(bytes: &[u8]) -> Result<Vec<DesiredZnode>, ReadError> {
    ExportReader::new(bytes)?.collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn seeds_are_valid() {
        crate::targets::assert_seeds_are_accepted(&super::FUZZ_TARGET, super::round_trip);
    }
}
