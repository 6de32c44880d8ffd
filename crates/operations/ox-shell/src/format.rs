//! Formatting of stats, ACLs, data, lists and events.

use std::fmt::Write;

use jiff::tz::TimeZone;
use ox_proto::{Acl, Stat};
use ox_toolkit::acl::{PERMISSION_LETTERS, format_permissions};
use ox_toolkit::java::format_java_date;

/// Formats a stat with one field per line.
pub(crate) fn format_stat(stat: &Stat, zone: &TimeZone) -> String {
    format!(
        "cZxid = {:#x}\nctime = {}\nmZxid = {:#x}\nmtime = {}\npZxid = {:#x}\ncversion = {}\n\
         dataVersion = {}\naclVersion = {}\nephemeralOwner = {:#x}\ndataLength = {}\n\
         numChildren = {}",
        stat.czxid,
        format_java_date(stat.ctime, zone),
        stat.mzxid,
        format_java_date(stat.mtime, zone),
        stat.pzxid,
        stat.cversion,
        stat.version,
        stat.aversion,
        stat.ephemeral_owner,
        stat.data_length,
        stat.num_children,
    )
}

/// Formats a list as `[a, b, c]`.
pub(crate) fn format_list(items: &[String]) -> String {
    format!("[{}]", items.join(", "))
}

/// Formats an ACL with two lines per entry.
pub(crate) fn format_acl(entries: &[Acl]) -> String {
    entries
        .iter()
        .map(|Acl { perms, id }| {
            format!(
                "'{},'{}\n: {}",
                id.scheme,
                id.id,
                format_permissions(*perms)
            )
        })
        .collect::<Vec<_>>()
        .join("\n")
}

/// Returns the permission bit for a letter.
pub(crate) fn parse_permission_letter(letter: char) -> Option<i32> {
    PERMISSION_LETTERS
        .iter()
        .find(|(known, _)| *known == letter)
        .map(|&(_, bit)| bit)
}

/// Formats data as a hex dump with 16 bytes per row. Returns an empty string for empty data.
pub(crate) fn hex_dump(data: &[u8]) -> String {
    const TABLE_BORDER: &str =
        "+--------+-------------------------------------------------+----------------+";
    if data.is_empty() {
        return String::new();
    }
    let mut out = format!(
        "         +-------------------------------------------------+\n         |{}|\n{TABLE_BORDER}\n",
        "  0  1  2  3  4  5  6  7  8  9  a  b  c  d  e  f "
    );
    for (row, bytes) in data.chunks(16).enumerate() {
        let hex: String = bytes.iter().map(|byte| format!(" {byte:02x}")).collect();
        let text: String = bytes
            .iter()
            .map(|&byte| match byte {
                b' '..=b'~' => char::from(byte),
                _ => '.',
            })
            .collect();
        // Writing to a string cannot fail.
        let _ = writeln!(out, "|{:08x}|{hex:<48} |{text:<16}|", row * 16);
    }
    out + TABLE_BORDER
}

/// Formats a session state change.
pub(crate) fn format_state_change(state: &str) -> String {
    format_watcher_message(state, "None", "null", -1)
}

/// Formats an event as zkCli's watcher prints it.
pub(crate) fn format_watcher_message(state: &str, kind: &str, path: &str, zxid: i64) -> String {
    format!("\nWATCHER::\n\nWatchedEvent state:{state} type:{kind} path:{path} zxid: {zxid}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permission_letters_use_zkcli_order() {
        assert_eq!(format_permissions(31), "cdrwa");
        assert_eq!(format_permissions(9), "dr");
        assert_eq!(parse_permission_letter('a'), Some(16));
        assert_eq!(parse_permission_letter('x'), None);
    }

    #[test]
    fn hex_dump_has_sixteen_bytes_per_row() {
        let dump = hex_dump(b"0123456789abcdef\xc3\xa4");
        let rows: Vec<_> = dump.lines().skip(3).collect();
        assert_eq!(
            rows[0],
            "|00000000| 30 31 32 33 34 35 36 37 38 39 61 62 63 64 65 66 |0123456789abcdef|"
        );
        assert_eq!(
            rows[1],
            "|00000010| c3 a4                                           |..              |"
        );
        assert_eq!(rows.len(), 3);
        assert_eq!(hex_dump(b""), "");
    }
}
