//! Prints the contents of a snapshot as text or JSON lines, up to any corruption.

use std::io::{self, Write};

use ox_command::output::{ToolOutcome, write_json_line};
use ox_command::text::{escape_for_display, format_znode_data};
use ox_proto::StatPersisted;
use ox_tree::OwnerKind;
use ox_txnlog::{CallerError, SnapshotError, SnapshotFile, SnapshotTail};

use crate::json;
use crate::operation::is_within_subtree;
use crate::snapshot::{SnapshotItem, SnapshotZnode, read};
use crate::time::format_local_time;

/// Prints the znodes at or below `paths`, in file order. With no paths, prints the entire snapshot.
pub(crate) fn print_snapshot_contents(
    out: &mut impl Write,
    file: &SnapshotFile,
    paths: &[String],
    json: bool,
) -> Result<ToolOutcome, CallerError> {
    let (mut znodes, mut printed) = (0, Ok(()));
    let done = read(file, &mut |part| {
        znodes += u64::from(matches!(part, SnapshotItem::Znode(_)));
        printed = print_snapshot_item(out, &part, paths, json);
        // The error itself is returned below.
        match printed {
            Ok(()) => Ok(()),
            Err(_) => Err(CallerError::from("cannot write the output")),
        }
    });
    printed?;
    print_summary(out, file, znodes, done, json)
}

fn print_snapshot_item(
    out: &mut impl Write,
    item: &SnapshotItem<'_>,
    paths: &[String],
    json: bool,
) -> io::Result<()> {
    let is_wanted =
        |path: &str| paths.is_empty() || paths.iter().any(|top| is_within_subtree(path, top));
    match item {
        SnapshotItem::Session { id, timeout_ms } if paths.is_empty() => {
            if json {
                write_json_line(out, &json::JsonSession::new(*id, *timeout_ms))
            } else {
                writeln!(out, "session {id}, timeout {timeout_ms} ms")
            }
        }
        SnapshotItem::Znode(znode) if is_wanted(&znode.path) => {
            if json {
                write_json_line(out, &json::JsonZnode::new(znode))
            } else {
                writeln!(out, "{}", describe_znode(znode))
            }
        }
        SnapshotItem::Session { .. } | SnapshotItem::Znode(_) => Ok(()),
    }
}

/// Prints the summary that ends a snapshot dump, or the error that prevented the snapshot from
/// being read completely.
fn print_summary(
    out: &mut impl Write,
    file: &SnapshotFile,
    znode_count: u64,
    read_result: Result<SnapshotTail, SnapshotError>,
    json: bool,
) -> Result<ToolOutcome, CallerError> {
    let tail = match read_result {
        Ok(tail) => tail,
        Err(error) => {
            let path = &file.path;
            if json {
                write_json_line(
                    out,
                    &json::JsonSnapshotError::new(path, znode_count, &error),
                )?
            } else {
                writeln!(out, "# {error}; readable znodes: {znode_count}")?
            }
            return Ok(ToolOutcome::Bad);
        }
    };
    if json {
        return Ok(ToolOutcome::Good);
    }
    write!(out, "# {}: {znode_count} znodes", file.path.display())?;
    if let Some(last) = tail.last_zxid {
        write!(out, ", consistent at zxid {last}")?;
    }
    if let Some(digest) = tail.digest {
        write!(out, ", digest {:#x} at zxid {}", digest.digest, digest.zxid)?;
    }
    writeln!(out)?;
    Ok(ToolOutcome::Good)
}

fn describe_znode(znode: &SnapshotZnode<'_>) -> String {
    let StatPersisted {
        czxid,
        mzxid,
        mtime,
        version,
        ..
    } = znode.stat;
    let owner = match znode.decode_owner_kind() {
        OwnerKind::Persistent => String::new(),
        OwnerKind::Ephemeral(session) => format!(", ephemeral owner {session}"),
        OwnerKind::Container => ", container".into(),
        OwnerKind::Ttl(ttl) => format!(", ttl {ttl} ms"),
    };
    let acl = match znode.acl {
        Some(acl) => crate::describe::format_acl_suffix(acl).to_string(),
        None => ", ACL missing".into(),
    };
    format!(
        "{} {}, version {version}, czxid {czxid:#x}, mzxid {mzxid:#x}, mtime {}{owner}{acl}",
        escape_for_display(&znode.path),
        format_znode_data(znode.data),
        format_local_time(mtime),
    )
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::snapshot::find_snapshot;
    use crate::testing::create_data_dir;
    use ox_command::layout::VERSION_DIR_NAME;

    fn dump_to_string(path: &std::path::Path, paths: &[&str], json: bool) -> (ToolOutcome, String) {
        let paths: Vec<String> = paths.iter().map(|&path| path.to_owned()).collect();
        let mut out = Vec::new();
        let verdict =
            print_snapshot_contents(&mut out, &find_snapshot(path).unwrap(), &paths, json).unwrap();
        (verdict, String::from_utf8(out).unwrap())
    }

    #[test]
    fn corrupt_snapshot_is_printed_up_to_the_error() {
        let root = create_data_dir(&[]);
        let (verdict, intact) = dump_to_string(root.path(), &[], false);
        assert_eq!((verdict, intact.lines().count()), (ToolOutcome::Good, 6));
        assert!(intact.starts_with("session 0x7, timeout 4000 ms\n/ \"\", version 0, "));
        let (_, below) = dump_to_string(root.path(), &["/zookeeper/quota"], true);
        assert!(below.starts_with("{\"path\":\"/zookeeper/quota\",\"data\":\"\""));
        assert_eq!(below.lines().count(), 1);

        let path = root.path().join(VERSION_DIR_NAME).join("snapshot.0");
        let bytes = fs::read(&path).unwrap();
        fs::write(&path, &bytes[..200]).unwrap();
        let (verdict, cut) = dump_to_string(&path, &[], false);
        assert_eq!(verdict, ToolOutcome::Bad);
        assert!(cut.starts_with("session 0x7"));
        assert!(
            cut.ends_with("unexpected end of file after 200 bytes; readable znodes: 1\n"),
            "{cut}"
        );
    }
}
