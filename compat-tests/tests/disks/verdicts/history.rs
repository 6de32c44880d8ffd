//! Gives a new server the data of one that has been in use.

use std::fs;

use compat_tests::wire::{Client, PERSISTENT, PERSISTENT_WITH_TTL, create_ttl_body, op};
use ox_launch::WAIT_TIMEOUT;

use super::site::{SNAP_COUNT, Site};
use super::wait::poll;

/// Few enough znodes that the server stays far from its next snapshot.
pub(super) const FEW_ZNODES: usize = 4;

const HOUR_MS: i64 = 3_600_000;

/// Writes through a member until it has a new snapshot, and then some more that only its log holds.
pub(super) fn write_past_snapshot(site: &mut Site, id: usize) {
    let before = count_files(site, id, "snapshot.");
    let logs = count_files(site, id, "log.");
    // A snapshot begins with a new log, after at least half of `snapCount`. A start also begins one.
    site.create_znodes(id, 1).expect("write");
    let logs = logs.max(count_files(site, id, "log."));
    while count_files(site, id, "log.") == logs {
        site.create_znodes(id, SNAP_COUNT / 6).expect("write");
    }
    let snapshot = poll(WAIT_TIMEOUT, || {
        (count_files(site, id, "snapshot.") > before).then_some(())
    });
    snapshot.expect("a snapshot");
    site.create_znodes(id, FEW_ZNODES).expect("write");
}

fn count_files(site: &Site, id: usize, prefix: &str) -> usize {
    let names = list_data_files(site, id).into_iter();
    names.filter(|name| name.starts_with(prefix)).count()
}

/// Returns the names in the `version-2` directories that a member was installed with.
pub(super) fn list_data_files(site: &Site, id: usize) -> Vec<String> {
    let mut dirs = site.layout.data_dirs().to_vec();
    dirs.dedup();
    let list = |dir| fs::read_dir(site.home(id).join(dir).join("version-2"));
    let entries = dirs.into_iter().flat_map(list).flatten().flatten();
    Vec::from_iter(entries.map(|entry| entry.file_name().display().to_string()))
}

/// Creates the TTL node and the large znodes, if the layout has them.
pub(super) fn create_special_znodes(site: &Site, id: usize) {
    let mut client = Client::connect(site.member(id).ports.client_address());
    if site.layout.has_ttl_node {
        let body = create_ttl_body("/ttl", None, PERSISTENT_WITH_TTL, HOUR_MS);
        client.call_expecting_success(op::CREATE_TTL, &body);
    }
    if site.layout.has_full_tree {
        for path in ["/large-1", "/large-2"] {
            client.create(path, &vec![0; 600_000], PERSISTENT);
        }
    }
    client.close();
}
