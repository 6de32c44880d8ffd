//! The registry of configuration keys. Not part of the stable API.
//!
//! Invariant: every key that the parser reads or recognizes is declared once, in `table.rs`. The
//! declaration supplies its sources, type, default, reloadability and entry in the reference page.

mod definition;
#[cfg(test)]
pub(crate) mod reference_page;
mod table;

#[cfg(test)]
pub(crate) use definition::DefaultValue;
pub use definition::{Key, Reload};
pub(crate) use definition::{KeySource, SupportLevel, ValueType};
pub use table::*;

/// Returns the keys that a server recognizes, in table order.
pub(crate) fn server_keys() -> impl Iterator<Item = Key> + Clone {
    section_keys(false)
}

/// Returns the keys of servers and clients.
pub(crate) fn all_keys() -> impl Iterator<Item = Key> + Clone {
    server_keys().chain(section_keys(true))
}

fn section_keys(client_only: bool) -> impl Iterator<Item = Key> + Clone {
    KEY_SECTIONS
        .iter()
        .filter(move |(section, _)| section.client_only == client_only)
        .flat_map(|(section, keys)| {
            let prefixes = section.prefixes.iter();
            prefixes.flat_map(move |prefix| keys.iter().map(move |key| key.with_prefix(prefix)))
        })
}

/// Returns the first key with exactly this name.
pub(crate) fn find_key(name: &str) -> Option<Key> {
    all_keys().find(|key| key.has_name(name))
}

/// Returns whether `name` is `dataDir` or `dataLogDir`.
pub(crate) fn is_directory_key(name: &str) -> bool {
    DATA_DIR.matches_name(name) || DATA_LOG_DIR.matches_name(name)
}

/// Returns how a reload treats a change to the key `name` in the configuration file.
pub fn reload_policy(name: &str) -> Reload {
    let key = server_keys().find(|key| key.matches_name(name));
    key.map_or(Reload::Restart, |key| key.reload)
}

/// Returns whether a server reads the key `name` in any configuration.
pub fn is_read_by_server(name: &str) -> bool {
    let mut matching = server_keys().filter(|key| key.matches_name(name));
    matching.any(|key| key.support.is_read_by_parser() || key.support == SupportLevel::Family)
}

/// Returns whether `name` is a key of a server or a client, or matches a family of keys.
pub fn is_known(name: &str) -> bool {
    all_keys().any(|key| key.matches_name(name))
}
