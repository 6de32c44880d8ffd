//! Updates the configuration files after a reconfiguration.
//!
//! The static file, `zoo.cfg`, points to the dynamic file, `zoo.cfg.dynamic.<version>`, which lists
//! the members of the active configuration. A proposed configuration is stored in
//! `zoo.cfg.dynamic.next`. Invariants: files are replaced atomically; the static file points only
//! to a durable dynamic file; the new static file and its backup, which may contain passwords, are
//! no more accessible than the original. Source: `QuorumPeerConfig.writeDynamicConfig`,
//! `editStaticConfig`, `backupOldConfig`; quorum.md 11.2, operations.md 1.11.
//!
//! Apache ZooKeeper rewrites the static file without comments, in arbitrary order and with default
//! permissions; Oxkeeper preserves all three. As in Apache, a symbolic link is replaced by the new
//! file, because its target may be read-only or shared with other servers.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use ox_proto::{EnsembleConfig, ServerId, properties};

use crate::disk::{Disk, OpenMode};

/// Starts each line of the base. Apache ZooKeeper skips it as a comment.
const BASE_PREFIX: &str = "#base ";

/// The contents of `zoo.cfg.dynamic.next` or of a fallback file.
pub struct StoredConfig {
    pub config: EnsembleConfig,
    /// The membership that the writer's `zoo.cfg` led to, if it was recorded.
    pub base: Option<EnsembleConfig>,
}

impl StoredConfig {
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let base = text.lines().filter_map(|it| it.strip_prefix(BASE_PREFIX));
        let base = EnsembleConfig::parse(&base.collect::<Vec<_>>().join("\n"));
        Some(Self {
            config: EnsembleConfig::parse(text).ok()?,
            base: base.ok().filter(|base| !base.members.is_empty()),
        })
    }
}

/// Appends the comment lines that record `base` to the text of a configuration.
pub fn append_base(mut text: String, base: &EnsembleConfig) -> String {
    for line in base.to_string().lines() {
        text.extend(["\n", BASE_PREFIX, line]);
    }
    text
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigFiles {
    /// The path of the static configuration file. The paths of the other configuration files are
    /// formed by appending a suffix to it.
    pub path: PathBuf,
    pub own: ServerId,
    /// The membership that the static file lists or points to.
    pub active: EnsembleConfig,
}

impl ConfigFiles {
    /// The maximum size of a configuration file in bytes. Valid files are always smaller, because a
    /// configuration that does not fit in an election message is never proposed.
    const MAX_FILE_BYTES: u64 = 16 << 20;

    /// Returns the path of the file that stores the proposed configuration.
    pub fn proposed_config_path(&self) -> PathBuf {
        self.path_with_suffix(".dynamic.next")
    }

    /// Returns the path of the dynamic file that stores a committed configuration.
    pub fn committed_config_path(&self, config: &EnsembleConfig) -> PathBuf {
        self.path_with_suffix(&format!(".dynamic.{:x}", config.version))
    }

    /// Returns whether the active members come from a committed dynamic file that has not changed since
    /// the proposed configuration was written.
    pub fn is_proposal_newer_than_members(&self, disk: &dyn Disk) -> bool {
        let committed = self.committed_config_path(&self.active);
        let bytes = read_config_bytes(disk, &committed).unwrap_or_default();
        let modified = |path: &Path| path.metadata().and_then(|it| it.modified()).ok();
        StoredConfig::parse(&bytes).is_some_and(|it| it.config.members == self.active.members)
            && modified(&committed)
                .is_some_and(|time| Some(time) < modified(&self.proposed_config_path()))
    }

    fn path_with_suffix(&self, suffix: &str) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(suffix);
        name.into()
    }

    /// Backs up the static configuration file before the server first modifies it.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or the backup cannot be written.
    pub fn back_up_static_file(&self, disk: &dyn Disk) -> io::Result<()> {
        let bytes = read_config_bytes(disk, &self.path)?;
        replace_file_durably(
            disk,
            &self.path_with_suffix(".bak"),
            &bytes,
            Some(&self.path),
        )
    }

    /// Stores a proposed configuration.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn store_pending_config(&self, disk: &dyn Disk, config: &EnsembleConfig) -> io::Result<()> {
        let text = append_base(format_config_lines(config, true), &self.active);
        replace_file_durably(disk, &self.proposed_config_path(), text.as_bytes(), None)
    }

    /// Stores a committed configuration, so that the server uses it at the next startup.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or written.
    pub fn store_committed_config(
        &self,
        disk: &dyn Disk,
        config: &EnsembleConfig,
    ) -> io::Result<()> {
        let dynamic = self.committed_config_path(config);
        replace_file_durably(
            disk,
            &dynamic,
            format_config_lines(config, false).as_bytes(),
            None,
        )?;
        let own = config.members.get(&self.own);
        let in_line = own.is_some_and(|own| own.client.is_some());
        let secure_in_line = own.is_some_and(|own| own.secure_client.is_some());
        let is_moved = |key: &str| {
            let moved = [
                "server.",
                "group",
                "weight",
                "dynamicConfigFile",
                "peerType",
            ];
            moved.iter().any(|start| key.starts_with(start))
                || in_line && key.starts_with("clientPort")
                || secure_in_line && key.starts_with("secureClientPort")
        };
        let mut text = properties::remove_entries(&read_config_bytes(disk, &self.path)?, is_moved);
        let absolute = std::path::absolute(&dynamic)?;
        text.extend_from_slice(b"dynamicConfigFile=");
        let absolute = absolute.to_str().ok_or_else(|| {
            let text = format!(
                "{} is not valid UTF-8, so the configuration file cannot refer to it",
                absolute.display()
            );
            io::Error::new(ErrorKind::InvalidFilename, text)
        })?;
        text.extend_from_slice(properties::escape_value(absolute).as_bytes());
        text.push(b'\n');
        replace_file_durably(disk, &self.path, &text, Some(&self.path))?;
        self.remove_pending_config(disk, config.version)
    }

    /// Deletes the file that stores the proposed configuration, once that configuration has been
    /// committed or abandoned.
    fn remove_pending_config(&self, disk: &dyn Disk, version: i64) -> io::Result<()> {
        let next = self.proposed_config_path();
        let pending = match read_config_bytes(disk, &next) {
            Ok(bytes) => String::from_utf8(bytes).ok(),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        let pending = pending.and_then(|text| EnsembleConfig::parse(&text).ok());
        if pending.is_some_and(|pending| version < pending.version) {
            return Ok(());
        }
        disk.remove(&next)?;
        disk.sync_dir(parent_dir(&next))
    }
}

fn parent_dir(file: &Path) -> &Path {
    let parent_dir = file.parent();
    let parent_dir = parent_dir.filter(|parent_dir| !parent_dir.as_os_str().is_empty());
    parent_dir.unwrap_or(Path::new("."))
}

/// Durably replaces a file. The new file gets the permissions of the file at `permissions_source`, because the
/// static configuration may contain passwords. If `permissions_source` is `None`, it gets the default
/// permissions.
pub fn replace_file_durably(
    disk: &dyn Disk,
    path: &Path,
    bytes: &[u8],
    permissions_source: Option<&Path>,
) -> io::Result<()> {
    let mut temporary = path.to_owned().into_os_string();
    temporary.push(".tmp");
    let temporary = PathBuf::from(temporary);
    let file = match permissions_source {
        Some(permissions_source) => {
            disk.create_with_permissions_of(&temporary, permissions_source)?
        }
        None => disk.open(&temporary, OpenMode::Replace)?,
    };
    file.write_at([bytes, &[]], 0)?;
    file.sync_all()?;
    disk.rename(&temporary, path)?;
    disk.sync_dir(parent_dir(path))
}

/// Formats a configuration as sorted lines without a trailing newline.
fn format_config_lines(config: &EnsembleConfig, with_version: bool) -> String {
    let text = config.to_string();
    let mut lines: Vec<&str> = text
        .lines()
        .filter(|line| with_version || !line.starts_with("version="))
        .collect();
    lines.sort_unstable();
    lines.join("\n")
}

pub fn read_config_bytes(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let length = disk.length(path)?;
    if length > ConfigFiles::MAX_FILE_BYTES {
        let text = format!("{} is too large ({length} bytes)", path.display());
        return Err(io::Error::new(ErrorKind::FileTooLarge, text));
    }
    let mut bytes = vec![0; usize::try_from(length).unwrap_or(0)];
    let file = disk.open(path, OpenMode::Read)?;
    let mut at = 0;
    while at < bytes.len() {
        match file.read_at(&mut bytes[at..], at as u64)? {
            0 => break,
            count => at += count,
        }
    }
    bytes.truncate(at);
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::fs::{self, Permissions};
    use std::os::unix::ffi::OsStrExt;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;
    use crate::RealDisk;

    fn create_config_files(text: &str) -> (tempfile::TempDir, ConfigFiles) {
        let parent_dir = tempfile::tempdir().unwrap();
        let path = parent_dir.path().join("zoo.cfg");
        fs::write(&path, text).unwrap();
        let own = ServerId(2);
        let active = EnsembleConfig::parse("server.2=a:1:2").unwrap();
        (parent_dir, ConfigFiles { path, own, active })
    }

    fn read_config_file(files: &ConfigFiles, suffix: &str) -> Option<String> {
        fs::read_to_string(files.path_with_suffix(suffix)).ok()
    }

    #[test]
    fn active_configuration_is_written_to_a_dynamic_file() {
        let old = "# ours\ntickTime=2000\nclientPort=5\nserver.2=a:1:2\npeerType=observer\n";
        let (_dir, files) = create_config_files(old);
        let config = "server.10=c:1:2\nserver.2=b:1:2:observer\nversion=1f";
        let config = EnsembleConfig::parse(config).unwrap();
        files.back_up_static_file(&RealDisk).unwrap();
        files.store_pending_config(&RealDisk, &config).unwrap();
        let sorted = "server.10=c:1:2:participant\nserver.2=b:1:2:observer";
        assert_eq!(
            read_config_file(&files, ".dynamic.next").unwrap(),
            format!("{sorted}\nversion=1f\n#base server.2=a:1:2:participant\n#base version=0")
        );
        files.store_committed_config(&RealDisk, &config).unwrap();
        assert_eq!(read_config_file(&files, ".dynamic.1f").unwrap(), sorted);
        assert_eq!(read_config_file(&files, ".dynamic.next"), None);
        assert_eq!(read_config_file(&files, ".bak").unwrap(), old);
        let named = files.path_with_suffix(".dynamic.1f");
        let expected = format!(
            "# ours\ntickTime=2000\nclientPort=5\ndynamicConfigFile={}\n",
            named.display()
        );
        assert_eq!(read_config_file(&files, "").unwrap(), expected);
    }

    #[test]
    fn client_port_in_the_server_line_replaces_the_static_one() {
        let (_dir, files) = create_config_files("clientPortAddress=h\ndataDir=/d\nclientPort=5");
        let config = "server.2=b:1:2;9\nversion=20";
        let config = EnsembleConfig::parse(config).unwrap();
        files.store_committed_config(&RealDisk, &config).unwrap();
        let now = read_config_file(&files, "").unwrap();
        assert!(now.starts_with("dataDir=/d\ndynamicConfigFile="), "{now}");
    }

    #[test]
    fn secure_client_port_in_the_server_line_replaces_the_static_one() {
        let (_dir, files) =
            create_config_files("secureClientPort=6\nclientPort=5\nsecureClientPortAddress=h");
        let config = EnsembleConfig::parse("server.2=b:1:2;;9\nversion=20").unwrap();
        files.store_committed_config(&RealDisk, &config).unwrap();
        let now = read_config_file(&files, "").unwrap();
        assert!(now.starts_with("clientPort=5\ndynamicConfigFile="), "{now}");
        let dynamic = read_config_file(&files, ".dynamic.20").unwrap();
        assert_eq!(dynamic, "server.2=b:1:2:participant;;0.0.0.0:9");
    }

    #[test]
    fn newer_proposed_configuration_is_kept() {
        let (_dir, files) = create_config_files("");
        let parse = |text| EnsembleConfig::parse(text).unwrap();
        files
            .store_pending_config(&RealDisk, &parse("server.2=b:1:2\nversion=30"))
            .unwrap();
        files
            .store_committed_config(&RealDisk, &parse("server.2=b:1:2\nversion=20"))
            .unwrap();
        assert!(read_config_file(&files, ".dynamic.next").is_some());
    }

    fn read_file_mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o7777
    }

    #[test]
    fn new_static_file_and_backup_keep_the_permissions() {
        let (_dir, files) = create_config_files("ssl.keyStore.password=secret");
        let config = EnsembleConfig::parse("server.2=b:1:2;9\nversion=20").unwrap();
        for expected in [0o600, 0o640] {
            fs::set_permissions(&files.path, Permissions::from_mode(expected)).unwrap();
            files.back_up_static_file(&RealDisk).unwrap();
            files.store_committed_config(&RealDisk, &config).unwrap();
            assert_eq!(read_file_mode(&files.path), expected);
            assert_eq!(read_file_mode(&files.path_with_suffix(".bak")), expected);
        }
    }

    #[test]
    fn symbolic_link_is_replaced_with_a_regular_file() {
        let (parent_dir, mut files) = create_config_files("dataDir=/d");
        let shared = files.path.clone();
        let conf = parent_dir.path().join("conf");
        fs::create_dir(&conf).unwrap();
        files.path = conf.join("zoo.cfg");
        symlink("../zoo.cfg", &files.path).unwrap();
        let config = EnsembleConfig::parse("server.2=b:1:2;9\nversion=20").unwrap();
        files.store_committed_config(&RealDisk, &config).unwrap();
        assert!(!files.path.is_symlink());
        let dynamic = files.path_with_suffix(".dynamic.20");
        let expected = format!("dataDir=/d\ndynamicConfigFile={}\n", dynamic.display());
        assert_eq!(read_config_file(&files, "").unwrap(), expected);
        assert_eq!(fs::read_to_string(&shared).unwrap(), "dataDir=/d");
    }

    #[track_caller]
    fn assert_dynamic_file_is_found(dir_name: &OsStr) -> io::Result<()> {
        let (parent_dir, mut files) = create_config_files("");
        let conf = parent_dir.path().join(dir_name);
        fs::create_dir(&conf).unwrap();
        files.path = conf.join("zoo.cfg");
        // The file is Latin-1, so UTF-8 must not be appended to it.
        fs::write(&files.path, b"x=\xe9\n").unwrap();
        let config = EnsembleConfig::parse("server.2=b:1:2;9\nversion=20").unwrap();
        files.store_committed_config(&RealDisk, &config)?;
        let text = fs::read(&files.path).unwrap();
        let entries = properties::parse(&text).entries;
        assert_eq!(entries[0].value, "\u{e9}");
        assert_eq!(
            Path::new(&entries[1].value),
            files.path_with_suffix(".dynamic.20")
        );
        Ok(())
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs non-UTF-8 file names")]
    fn dynamic_file_is_found_in_a_directory_with_any_name() {
        for name in [
            "plain",
            r"back\slash\u1",
            "\u{fc}ber",
            "\u{4e2d}\u{1f600} #=:",
        ] {
            assert_dynamic_file_is_found(OsStr::new(name)).unwrap();
        }
        let error = assert_dynamic_file_is_found(OsStr::from_bytes(b"\xff")).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidFilename);
    }
}
