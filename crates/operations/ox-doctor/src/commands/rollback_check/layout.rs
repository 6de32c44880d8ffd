//! Reads the data directories and the server's mode from `zoo.cfg`, as Apache ZooKeeper would.
//!
//! The other settings are not validated, because they may depend on JVM flags that only the server's
//! launcher supplies.

use std::path::{Path, PathBuf};

use ox_proto::properties::{self, PropertyEntry};
use ox_txnlog::{IoContext, RealDisk, read_config_bytes};

use super::Obstacle;

pub(super) struct Layout {
    pub(super) data_dir: PathBuf,
    pub(super) data_log_dir: PathBuf,
    pub(super) is_member: bool,
    pub(super) has_dynamic_config: bool,
    is_relative: bool,
}

impl Layout {
    pub(super) fn read(config: &Path) -> Result<Self, Obstacle> {
        let entries = read_entries(config)?;
        let value = |key: &str| {
            let entry = entries.iter().rfind(|entry| entry.key == key)?;
            Some(entry.latin1.as_deref().unwrap_or(&entry.value))
        };
        let data_dir = value("dataDir").ok_or_else(|| {
            let reason = format!("{} does not set dataDir", config.display());
            Obstacle::new(reason, "pass the server's zoo.cfg")
        })?;
        let data_log_dir = value("dataLogDir").unwrap_or(data_dir);
        let count = |entries: &[PropertyEntry]| {
            let lines = entries.iter().filter(|it| it.key.starts_with("server."));
            lines.count()
        };
        let members = match value("dynamicConfigFile") {
            Some(file) => count(&read_entries(Path::new(file))?),
            None => count(&entries),
        };
        let must_be_member =
            value("standaloneEnabled").is_some_and(|it| it.eq_ignore_ascii_case("false"));
        Ok(Self {
            data_dir: locate(data_dir),
            data_log_dir: locate(data_log_dir),
            is_member: members > 1 || must_be_member,
            has_dynamic_config: value("dynamicConfigFile").is_some(),
            is_relative: [data_dir, data_log_dir]
                .iter()
                .any(|dir| Path::new(dir).is_relative()),
        })
    }

    pub(super) fn no_data_in(&self, dir: &Path) -> Obstacle {
        let remedy = if self.is_relative {
            "run this command in the server's working directory, or use absolute paths in zoo.cfg"
        } else {
            "check dataDir and dataLogDir, and that their volumes are mounted"
        };
        Obstacle::new(format!("no data found in {}", dir.display()), remedy)
    }

    /// Checks that a member has a `myid` that Apache can parse. Oxkeeper also accepts padding.
    pub(super) fn check_myid(&self) -> Result<(), Obstacle> {
        let path = self.data_dir.join("myid");
        if !self.is_member && !path.is_file() {
            return Ok(());
        }
        let bytes = read_config_bytes(&RealDisk, &path).io_context("read", &path)?;
        let text = String::from_utf8_lossy(&bytes);
        match text.split(['\n', '\r']).next().map(str::parse::<i64>) {
            Some(Ok(_)) => Ok(()),
            _ => Err(Obstacle::new(
                format!("Apache ZooKeeper cannot parse {}", path.display()),
                "leave only the server ID in it, without spaces or a byte-order mark",
            )),
        }
    }
}

fn read_entries(path: &Path) -> Result<Vec<PropertyEntry>, Obstacle> {
    let bytes = read_config_bytes(&RealDisk, path).map_err(|error| {
        let reason = format!("cannot read {}: {error}", path.display());
        Obstacle::new(reason, "check the path and its permissions")
    })?;
    let entries = properties::parse(&bytes).entries;
    if properties::strip_bom(&bytes).len() < bytes.len()
        && let Some(first) = entries.first().filter(|entry| entry.line == 1)
    {
        let (path, key) = (path.display(), &first.key);
        return Err(Obstacle::new(
            format!("{path} starts with a byte-order mark, so Apache ZooKeeper would ignore {key}"),
            "remove the byte-order mark",
        ));
    }
    Ok(entries)
}

/// Returns the absolute path of a directory. In an ASCII locale, the JVM replaces other characters
/// with question marks.
fn locate(value: &str) -> PathBuf {
    let ascii = value.replace(|c: char| !c.is_ascii(), "?");
    let existing = [value, &ascii]
        .into_iter()
        .find(|it| Path::new(it).is_dir());
    let dir = existing.unwrap_or(value);
    std::path::absolute(dir).unwrap_or_else(|_| dir.into())
}
