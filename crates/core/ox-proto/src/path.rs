//! Validation and manipulation of znode paths.
//!
//! The server always represents the root as `/`, although some Apache ZooKeeper files and requests
//! use the empty string. Source: `org.apache.zookeeper.common.PathUtils`; client-protocol.md 4.4.

pub const ROOT_PATH: &str = "/";
/// The path of the subtree that is reserved for system znodes.
pub const ZOOKEEPER_PATH: &str = "/zookeeper";
/// The path of the subtree that stores quota limits and usage.
pub const QUOTA_PATH: &str = "/zookeeper/quota";
/// The znode that holds the ensemble's membership.
pub const CONFIG_PATH: &str = "/zookeeper/config";

/// Returns whether the path is one of the four znodes that cannot be deleted.
pub fn is_reserved(path: &str) -> bool {
    matches!(path, ROOT_PATH | ZOOKEEPER_PATH | QUOTA_PATH | CONFIG_PATH)
}

/// Performs the preliminary path check that create and delete run before looking up the parent.
pub fn contains_slash_and_no_nul(path: &str) -> bool {
    path.bytes().any(|byte| byte == b'/') && !path.contains('\0')
}

/// Returns whether `path` is a valid znode path.
pub fn is_valid(path: &str) -> bool {
    let Some(names) = path.strip_prefix('/') else {
        return false;
    };
    if is_plain(path.as_bytes()) {
        !names.ends_with('/')
    } else {
        has_valid_names(names)
    }
}

/// Returns a word in which every byte is `byte`.
const fn repeat_byte(byte: u8) -> u64 {
    u64::from_ne_bytes([byte; 8])
}

/// Returns whether the bytes after the first are printable ASCII, and no slash is followed by a
/// slash or a dot. This holds for nearly all paths, and is checked eight bytes at a time.
#[inline]
fn is_plain(path: &[u8]) -> bool {
    let is_plain_window = |window: &[u8; 9]| {
        let ([before @ .., _], [_, bytes @ ..]) = (*window, *window);
        let (before, bytes) = (u64::from_le_bytes(before), u64::from_le_bytes(bytes));
        // Each term sets the high bit of an offending byte. Carries arise only from such bytes.
        let unprintable =
            bytes | bytes.wrapping_add(repeat_byte(1)) | bytes.wrapping_sub(repeat_byte(b' '));
        // A dot differs from a slash only in the lowest bit.
        let pairs = (before ^ repeat_byte(b'/')) | ((bytes | repeat_byte(1)) ^ repeat_byte(b'/'));
        (unprintable | pairs.wrapping_sub(repeat_byte(1))) & repeat_byte(0x80) == 0
    };
    let Some(last) = path.last_chunk() else {
        let mut padded = [b'a'; 9];
        padded[..path.len()].copy_from_slice(path);
        return is_plain_window(&padded);
    };
    let mut rest = path;
    while let Some(window) = rest.first_chunk() {
        if !is_plain_window(window) {
            return false;
        }
        rest = &rest[8..];
    }
    is_plain_window(last)
}

#[cold]
fn has_valid_names(names: &str) -> bool {
    let is_name = |name: &[u8]| !matches!(name, b"" | b"." | b"..");
    names.as_bytes().split(|byte| *byte == b'/').all(is_name) && names.chars().all(is_valid_char)
}

fn is_valid_char(c: char) -> bool {
    !matches!(c,
        '\u{0}'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..)
}

/// Splits a path at its last `/` into the parent path and the znode name. For typical znode names,
/// this is several times as fast as `rsplit_once`.
#[inline]
pub fn split_parent_and_name(path: &str) -> Option<(&str, &str)> {
    let at = find_last_slash(path.as_bytes())?;
    Some((&path[..at], &path[at + 1..]))
}

#[inline]
fn find_last_slash(mut path: &[u8]) -> Option<usize> {
    while let Some((before, word)) = path.split_last_chunk() {
        // The last byte is the lowest, so a borrow can only mark bytes that precede a slash.
        let word = u64::from_be_bytes(*word) ^ repeat_byte(b'/');
        let slashes = word.wrapping_sub(repeat_byte(1)) & !word & repeat_byte(0x80);
        if slashes != 0 {
            return Some(path.len() - 1 - slashes.trailing_zeros() as usize / 8);
        }
        path = before;
    }
    path.iter().rposition(|byte| *byte == b'/')
}

/// Returns the parent path. The root is its own parent.
#[inline]
pub fn parent_path(path: &str) -> &str {
    match split_parent_and_name(path) {
        None | Some(("", _)) => ROOT_PATH,
        Some((parent, _)) => parent,
    }
}

/// Returns the last path component, which is empty for the root.
pub fn name(path: &str) -> &str {
    split_parent_and_name(path).map_or(path, |(_, name)| name)
}

/// Joins `parent` and `name` into a child path.
pub fn join_child(parent: &str, name: &str) -> String {
    match parent {
        ROOT_PATH | "" => format!("/{name}"),
        _ => format!("{parent}/{name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_paths_are_accepted() {
        for path in [
            "/",
            "/a",
            "/a b",
            "/a..b",
            "/.a",
            "/\u{a0}",
            "/\u{f900}",
            "/\u{ffef}",
            "/a/b",
        ] {
            assert!(is_valid(path), "{path:?}");
        }
    }

    #[test]
    fn invalid_paths_are_rejected() {
        for path in [
            "",
            "a",
            "a/b",
            "/a/",
            "//",
            "/a//b",
            "/.",
            "/a/..",
            "/\u{0}",
            "/\u{1f}",
            "/\u{7f}",
            "/\u{9f}",
            "/\u{e000}",
            "/\u{f8ff}",
            "/\u{fff0}",
            "/\u{ffff}",
            "/\u{1f600}",
        ] {
            assert!(!is_valid(path), "{path:?}");
        }
    }

    #[test]
    fn any_pair_of_characters_is_checked_at_any_position() {
        let letters = [
            '/', '.', '0', '-', ' ', '~', '\0', '\u{1f}', '\u{7f}', '\u{80}', '\u{af}',
        ];
        let pairs = letters.iter().flat_map(|&a| letters.map(|b| [a, b]));
        for [a, b] in pairs {
            for (before, after) in (0..20).flat_map(|before| (0..20).map(move |it| (before, it))) {
                let path = format!("/{}{a}{b}{}", "x".repeat(before), "x".repeat(after));
                assert_eq!(is_valid(&path), has_valid_names(&path[1..]), "{path:?}");
                assert_eq!(split_parent_and_name(&path), path.rsplit_once('/'));
            }
        }
    }

    proptest::proptest! {
        #[test]
        fn path_is_valid_if_all_components_are_valid(names in "[//.a0~ \\-\u{1f}\u{7f}\u{e9}]{1,5}") {
            let is_name = |name: &str| !["", ".", ".."].contains(&name) && name.chars().all(is_valid_char);
            assert_eq!(is_valid(&format!("/{names}")), names.split('/').all(is_name));
            assert_eq!(split_parent_and_name(&names), names.rsplit_once('/'));
        }
    }

    #[test]
    fn path_splits_into_parent_and_name() {
        for (path, above, last) in [
            ("/", "/", ""),
            ("/a", "/", "a"),
            ("/a/b", "/a", "b"),
            ("/a/", "/a", ""),
            ("", "/", ""),
        ] {
            assert_eq!((parent_path(path), name(path)), (above, last), "{path:?}");
        }
        assert_eq!(join_child("/", "a"), "/a");
        assert_eq!(join_child("/a", "b"), "/a/b");
    }
}
