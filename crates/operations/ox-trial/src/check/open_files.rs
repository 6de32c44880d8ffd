//! Finds the logs among the files that a JVM writes, by their names and contents. That works for
//! every logging framework.
//!
//! Invariant: data files, the JVM's own files and its standard streams are never returned.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use ox_command::layout::VERSION_DIR_NAME;
use ox_platform::JavaProcess;
use ox_platform::java::JvmOption;

/// How much is read at each end of a file.
const SAMPLE_BYTES: usize = 256 << 10;

/// Parts of the lines that a ZooKeeper server logs, in lower case.
const SERVER_WORDS: [&str; 5] = [
    "apache.zookeeper.",
    "o.a.z.",
    "myid",
    "server environment:",
    "quorumpeer",
];

#[derive(Default)]
pub(super) struct OpenFiles {
    pub(super) server_log: Option<PathBuf>,
    /// The file with the audit events, which may be the server log.
    pub(super) audit_log: Option<PathBuf>,
    pub(super) others: Vec<PathBuf>,
}

impl OpenFiles {
    pub(super) fn of(process: &JavaProcess, options: &[JvmOption]) -> Self {
        let streams = process.standard_streams();
        let mut files = Vec::new();
        for path in BTreeSet::from_iter(&process.writable_files) {
            let local = process.resolve(path);
            let is_stream = streams.iter().any(|stream| is_same_file(stream, &local));
            if local.is_file() && !is_stream && !is_internal(path, options) {
                files.push((path.clone(), Evidence::read(&local)));
            }
        }
        let best = |rank: fn(&Evidence) -> Rank| {
            let candidates = files
                .iter()
                .filter(|(_, evidence)| rank(evidence) > Rank::default());
            candidates
                .max_by_key(|(_, evidence)| rank(evidence))
                .map(|(path, _)| path.clone())
        };
        let (server_log, audit_log) = (best(|file| file.server), best(|file| file.audit));
        let others = files.into_iter().map(|(path, _)| path);
        let others =
            others.filter(|path| ![server_log.as_ref(), audit_log.as_ref()].contains(&Some(path)));
        Self {
            others: others.collect(),
            server_log,
            audit_log,
        }
    }
}

/// Whether a file has the expected lines, whether it is named or used for nothing else, and the
/// number of those lines.
type Rank = (bool, bool, usize);

#[derive(Default)]
struct Evidence {
    server: Rank,
    audit: Rank,
}

impl Evidence {
    fn read(path: &Path) -> Self {
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase();
        let (mut server, mut audit) = (0, 0);
        for line in read_sample(path).unwrap_or_default().lines() {
            if line.contains("operation=") && line.contains("result=") {
                audit += 1;
            } else if SERVER_WORDS.iter().any(|word| line.contains(word)) {
                server += 1;
            }
        }
        // A log is empty after its rotation, or at a high level.
        let has_server_name = name.ends_with(".log")
            && ["zookeeper", "server", "zk"]
                .iter()
                .any(|word| name.contains(word))
            && !["audit", "trace", "gc.log", "error"]
                .iter()
                .any(|word| name.contains(word));
        let is_dedicated = name.contains("audit") || audit > 0 && server == 0 && !has_server_name;
        Self {
            server: if is_dedicated {
                Rank::default()
            } else {
                (server > 0, has_server_name, server)
            },
            audit: (audit > 0, is_dedicated, audit),
        }
    }
}

/// Returns the complete lines at both ends of a file, in lower case.
fn read_sample(path: &Path) -> Option<String> {
    let (file, mut sample) = (File::open(path).ok()?, String::new());
    let tail = file
        .metadata()
        .ok()?
        .len()
        .saturating_sub(SAMPLE_BYTES as u64);
    for offset in BTreeSet::from([0, tail]) {
        let mut bytes = vec![0; SAMPLE_BYTES];
        let length = file.read_at(&mut bytes, offset).ok()?;
        let text = String::from_utf8_lossy(&bytes[..length]).to_ascii_lowercase();
        let lines = text.split_inclusive('\n').skip(usize::from(offset > 0));
        sample.extend(lines.filter(|line| line.ends_with('\n') && !line.contains('\0')));
    }
    Some(sample)
}

/// Returns whether a file holds ZooKeeper's data, or the JVM's own statistics or log.
fn is_internal(path: &Path, options: &[JvmOption]) -> bool {
    let to_name = |path: &Path| {
        path.file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned()
    };
    let (name, dir) = (to_name(path), to_name(path.parent().unwrap_or(path)));
    let mut jvm_logs = options
        .iter()
        .filter_map(|option| find_jvm_log(&option.text));
    dir == VERSION_DIR_NAME
        || dir.starts_with("hsperfdata_")
        || name.ends_with(".jfr")
        || jvm_logs.any(|log| is_expansion(&name, &to_name(log.as_ref())))
}

fn find_jvm_log(option: &str) -> Option<&str> {
    let unified = || option.strip_prefix("-Xlog:")?.split(':').nth(1);
    let file = option
        .strip_prefix("-Xloggc:")
        .or(option.strip_prefix("-XX:LogFile="))
        .or_else(unified)?;
    Some(file.trim_start_matches("file=").trim_matches('"'))
}

/// Returns whether the JVM may derive `name` from `template`, with a time, a PID or a rotation suffix.
fn is_expansion(name: &str, template: &str) -> bool {
    let (prefix, separator) = template
        .split_once('%')
        .map_or((template, "."), |(prefix, _)| (prefix, "pid"));
    name.strip_prefix(prefix).is_some_and(|rest| {
        rest.trim_start_matches(separator)
            .chars()
            .next()
            .is_none_or(|next| next.is_ascii_digit())
    })
}

pub(super) fn is_same_file(first: &Path, second: &Path) -> bool {
    let identify = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
    identify(first).is_some_and(|id| Some(id) == identify(second))
}

#[cfg(test)]
mod tests {
    use ox_platform::java::OptionSource;

    use super::*;

    #[test]
    fn jvm_logs_are_told_from_server_logs() {
        for (option, file, expected) in [
            ("-Xlog:gc*:file=/l/zk.log:time", "/l/zk.log", true),
            ("-Xloggc:zk.log", "/l/zk.log.0.current", true),
            ("-Xloggc:/l/zk-%p.log", "/l/zk-pid7.log", true),
            ("-Xlog:gc:zk-%t.log", "/l/zk-2026-01-01_00-00-00.log", true),
            ("-Xlog:gc:zk-%t.log", "/l/zk-server.log", false),
            ("-Xlog:gc::time", "/l/zk.log", false),
            ("-Xmx1g", "/l/version-2/log.1", true),
        ] {
            let options = [JvmOption {
                text: option.to_owned(),
                source: OptionSource::CommandLine,
            }];
            assert_eq!(
                is_internal(file.as_ref(), &options),
                expected,
                "{option} {file}"
            );
        }
    }
}
