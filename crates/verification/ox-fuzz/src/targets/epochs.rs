//! Fuzzes loading of the epoch files.
//!
//! The input is an eight-byte last zxid followed by the NUL-terminated files. After a successful
//! load, a second load must return the same result.

use ox_proto::Zxid;
use ox_txnlog::EpochFiles;

use crate::disk::data_dirs_with_files;
use crate::harness::FuzzTarget;

pub(super) const FUZZ_TARGET: FuzzTarget = FuzzTarget {
    name: "epochs",
    run,
    memory: (16 << 10, 16),
    max_len: 512,
    dictionary: &[
        b"1",
        b"-1",
        b"\0",
        b"4294967295",
        b"9223372036854775807",
        b" 2\n",
        b"+3",
    ],
    short_run_inputs: 6000,
};

const EPOCH_FILE_NAMES: [&str; 4] = [
    "acceptedEpoch",
    "currentEpoch",
    "currentEpoch.tmp",
    "acceptedEpoch.tmp",
];

fn run(bytes: &[u8]) {
    let Some((zxid, files)) = bytes.split_first_chunk::<8>() else {
        return;
    };
    let contents = files.split(|byte| *byte == 0).map(<[u8]>::to_vec);
    // Files that the input omits do not exist.
    let files: Vec<(&str, Vec<u8>)> = EPOCH_FILE_NAMES
        .into_iter()
        .zip(contents)
        .filter(|(_, content)| content != b"none")
        .collect();
    let dirs = data_dirs_with_files(&files);
    let last = Zxid(i64::from_be_bytes(*zxid).max(-1));
    let epochs = EpochFiles::open(&dirs);
    if let Ok(found) = epochs.load(last) {
        assert!(found.current <= found.accepted, "{found:?}");
        let again = epochs.load(last).expect("the second load succeeds");
        assert_eq!(again, found, "the second load returned a different result");
    }
}
