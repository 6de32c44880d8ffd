//! Converts a snapshot to a different compression format.

use std::path::Path;

use ox_command::files::ArchiveAwareFs;
use ox_txnlog::{CallerError, SnapshotFile, convert_snapshot, snapshot_name};

use crate::new_file::AtomicFileWriter;
use crate::snapshot::{find_snapshot, parse_snapshot_path};

/// Copies the snapshot `source` to the new file `destination`. The extension selects the compression, as it
/// does for a server: `snapshot.5`, `snapshot.5.gz` or `snapshot.5.snappy`.
pub(crate) fn convert_snapshot_file(source: &Path, destination: &Path) -> Result<(), CallerError> {
    let old = find_snapshot(source)?;
    let (zxid, compression) = match (
        parse_snapshot_path(destination),
        parse_snapshot_path(&old.path),
    ) {
        (None, _) => {
            let example = snapshot_name(old.zxid, old.compression);
            let name = destination.display();
            return Err(format!(
                "{name} is not a valid snapshot file name; use a name such as {example}"
            )
            .into());
        }
        (Some(new), Some((zxid, _))) if new.0 != zxid => {
            // The zxid is stored only in the name. Changing it would make a server replay the wrong
            // records.
            let (new, old) = (destination.display(), old.path.display());
            return Err(
                format!("{new} and {old} must have the same zxid in their file names").into(),
            );
        }
        (Some(new), _) => new,
    };
    let mut file = AtomicFileWriter::create(destination)?;
    convert_snapshot(
        &ArchiveAwareFs,
        &SnapshotFile { zxid, ..old },
        &mut file,
        compression,
    )?;
    Ok(file.finish()?)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::testing::create_data_dir;
    use ox_command::layout::VERSION_DIR_NAME;

    #[test]
    fn conversion_round_trips_through_every_compression() {
        let root = create_data_dir(&[]);
        let path = |name: &str| root.path().join(name);
        let old = root.path().join(VERSION_DIR_NAME).join("snapshot.0");
        convert_snapshot_file(&old, &path("snapshot.0.gz")).unwrap();
        convert_snapshot_file(&path("snapshot.0.gz"), &path("snapshot.0.snappy")).unwrap();
        convert_snapshot_file(&path("snapshot.0.snappy"), &path("snapshot.0")).unwrap();
        assert_eq!(
            fs::read(path("snapshot.0")).unwrap(),
            fs::read(&old).unwrap()
        );
        assert!(
            fs::read(path("snapshot.0.gz"))
                .unwrap()
                .starts_with(&[0x1f, 0x8b])
        );
    }

    #[test]
    fn changed_zxid_and_corrupt_snapshot_are_rejected() {
        let root = create_data_dir(&[]);
        let old = root.path().join(VERSION_DIR_NAME).join("snapshot.0");
        let error_for = |name: &str| {
            convert_snapshot_file(&old, &root.path().join(name))
                .unwrap_err()
                .to_string()
        };
        assert!(error_for("snapshot.1.gz").contains("must have the same zxid"));
        assert!(error_for("backup.gz").contains("such as snapshot.0"));
        let mut bytes = fs::read(&old).unwrap();
        bytes[30] ^= 1;
        fs::write(&old, bytes).unwrap();
        assert!(error_for("snapshot.0.gz").contains("checksum"));
        assert!(!root.path().join("snapshot.0.gz").exists());
    }
}
