//! Samples the resources that a member uses, from the operating system and by scraping it.

use std::fs;
use std::path::Path;

use compat_tests::ensemble::{Ensemble, ServerId};
use compat_tests::http;

/// The directory with replaced history, which a member keeps until an operator deletes it.
const QUARANTINE: &str = "oxkeeper.quarantine";

/// The resources, each with the rise from one window to the next that is not yet growth. The order
/// is that of [`sample`].
pub(super) const RESOURCES: [(&str, u64); 7] = [
    ("anonymous memory, KiB", 512),
    ("descriptors", 1),
    ("threads", 1),
    ("files", 2),
    ("size of the files, KiB", 2048),
    ("mntr lines", 4),
    ("Prometheus series", 4),
];

/// Measures each resource. Returns `None` if the member is not serving.
pub(super) fn sample(
    ensemble: &Ensemble,
    sid: ServerId,
    metrics_port: u16,
) -> Option<[u64; RESOURCES.len()]> {
    let mntr = ensemble.send_four_letter_word(sid, "mntr");
    if !mntr.contains("zk_server_state") {
        return None;
    }
    let metrics = http::send(metrics_port, "GET", "/metrics");
    assert_eq!(metrics.status, 200, "the scrape of server {sid}");
    let series = metrics.body.lines().filter(|line| !line.starts_with('#'));
    let server = ensemble.server(sid);
    let process = Path::new("/proc").join(server.pid().to_string());
    let sizes = file_sizes(&ensemble.home_dir(sid).join("data"));
    Some([
        server.anonymous_rss_bytes() >> 10,
        count_entries(&process.join("fd")),
        count_entries(&process.join("task")),
        sizes.len() as u64,
        sizes.iter().sum::<u64>() >> 10,
        mntr.lines().count() as u64,
        series.count() as u64,
    ])
}

/// Returns the number of entries in a member's quarantine, which the samples leave out.
pub(super) fn quarantine_entries(ensemble: &Ensemble, sid: ServerId) -> u64 {
    count_entries(&ensemble.data_dir(sid).join(QUARANTINE))
}

fn count_entries(dir: &Path) -> u64 {
    fs::read_dir(dir).map_or(0, |entries| entries.count() as u64)
}

/// Returns the size of each file below `dir`. Files that are being purged are skipped.
fn file_sizes(dir: &Path) -> Vec<u64> {
    let mut sizes = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(metadata) if metadata.is_file() => sizes.push(metadata.len()),
            Ok(_) if entry.file_name() != QUARANTINE => sizes.extend(file_sizes(&entry.path())),
            _ => {}
        }
    }
    sizes
}
