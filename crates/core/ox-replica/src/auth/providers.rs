//! The `key` authentication scheme, a sample provider that ships with ZooKeeper.
//!
//! Source: `KeyAuthenticationProvider.java`.

use ox_state::Database;

/// The path of the znode that stores the numeric key for the `key` authentication scheme.
pub const KEY_PATH: &str = "/key";

/// Returns the data of [`KEY_PATH`]. A discarded database has an empty key, which matches nothing.
pub fn read_key(database: &Database) -> Option<Vec<u8>> {
    if database.is_discarded() {
        return Some(Vec::new());
    }
    database.tree.get_node(KEY_PATH)?.data().map(<[u8]>::to_vec)
}

/// Returns true if `credentials` is a multiple of the numeric key stored at [`KEY_PATH`], or if no
/// key is set.
pub(crate) fn is_multiple_of_key(key: Option<&[u8]>, credentials: &[u8]) -> bool {
    let Some(key) = key else {
        return true;
    };
    let number = |text: &[u8]| std::str::from_utf8(text).ok()?.parse::<i32>().ok();
    match (number(key), number(credentials)) {
        (Some(0), Some(_)) => true,
        (Some(key), Some(multiple)) => multiple.wrapping_rem(key) == 0,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks which credentials the `key` authentication scheme accepts. The expected results were
    /// observed on Apache ZooKeeper 3.9.5.
    #[test]
    fn key_provider_accepts_multiples_of_key_or_anything_if_unset() {
        for (key, credentials, is_good) in [
            (None, "x", true),
            (Some("5"), "10", true),
            (Some("5"), "7", false),
            (Some("5"), "-5", true),
            (Some("5"), "+10", true),
            (Some("5"), " 10", false),
            (Some("5"), "abc", false),
            (Some("5"), "", false),
            (Some("5"), "0", true),
            (Some("5"), "99999999999", false),
            (Some("0"), "7", true),
            (Some("0"), "x", false),
            (Some("-1"), "-2147483648", true),
            (Some("abc"), "1", false),
            (Some(" 5"), "5", false),
            (Some(""), "1", false),
        ] {
            let found = is_multiple_of_key(key.map(str::as_bytes), credentials.as_bytes());
            assert_eq!(found, is_good, "{key:?} {credentials:?}");
        }
    }
}
