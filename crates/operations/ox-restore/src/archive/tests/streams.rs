//! Tests spooling backups to and from streams.

use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;

use super::*;

fn receive(stream: impl Read) -> SpoolFile {
    SpoolFile::receive(stream, Path::new("the stream")).unwrap()
}

fn read_backup_bytes() -> Vec<u8> {
    let root = create_data_dir(&["/a"]);
    let (_temp, file) = create_backup(root.path());
    fs::read(file).unwrap()
}

#[test]
fn streamed_backup_equals_the_file() {
    let root = create_data_dir(&["/a", "/b"]);
    let (_temp, file) = create_backup(root.path());
    // The spool file has longer contents from an earlier attempt.
    let spool = SpoolFile::create().unwrap();
    spool.write_at(&vec![1; 100_000], 0).unwrap();
    make_backup_source(root.path())
        .write_backup(
            BackupDestination::Spool(&spool),
            None,
            NOW_MS,
            OnWarnings::WriteBackup,
        )
        .unwrap();
    let mut sent = Vec::new();
    spool.send(&mut sent, Path::new("the stream")).unwrap();
    assert!(sent == fs::read(file).unwrap());

    let received = receive(&sent[..]);
    let (wrong, spans) = verify_backups(&[&received.path()]);
    assert_eq!((wrong.len(), spans.len()), (0, 1), "{wrong:?}");
    let metadata = fs::metadata(received.path()).unwrap();
    assert_eq!((metadata.mode() & 0o777, metadata.nlink()), (0o600, 0));
}

#[test]
fn truncated_changed_or_extended_stream_fails_verification() {
    let bytes = read_backup_bytes();
    let problems = |stream: &[u8]| verify_backups(&[&receive(stream).path()]).0;
    for at in (0..bytes.len()).step_by(64) {
        assert_eq!(problems(&bytes[..at]).len(), 1, "cut at {at}");
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        assert_eq!(problems(&changed).len(), 1, "changed at {at}");
    }
    assert!(problems(&[])[0].contains("it is empty"));
    assert!(problems(&bytes.repeat(2))[0].contains("as a separate argument"));
}

#[test]
fn garbage_is_not_copied_to_its_end() {
    let bytes = read_backup_bytes();
    let header = |kind, size| {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(size);
        header.set_cksum();
        header.as_bytes().to_vec()
    };
    let long_name = header(tar::EntryType::GNULongName, 1 << 40);
    let many_files = header(tar::EntryType::Regular, 0).repeat(10_000);
    for start in [&[][..], &bytes, &long_name, &many_files] {
        let spool = receive(start.chain(io::repeat(b'y').take(8 << 20)));
        assert!(fs::metadata(spool.path()).unwrap().len() < 2 << 20);
        assert_eq!(verify_backups(&[&spool.path()]).0.len(), 1);
    }
}

#[test]
fn read_error_names_the_stream() {
    let dir = tempfile::tempdir().unwrap();
    let unreadable = fs::File::open(dir.path()).unwrap();
    let error = SpoolFile::receive(unreadable, Path::new("the stream")).unwrap_err();
    assert!(error.to_string().starts_with("cannot read the stream: "));
}
