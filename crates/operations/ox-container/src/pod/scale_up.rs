//! Detects a volume that was not in use when its pod was added to the release.
//!
//! Such a volume may belong to an earlier ensemble. Its content cannot show that: the pods look like
//! a majority that restarted while the others are down. The chart therefore assigns a new token to
//! each pod that a scale-up adds.
//!
//! Invariant: a token is copied to the volume only while the membership on it is trusted.

use std::fs;
use std::path::{Path, PathBuf};

use crate::failure::{StartupError, io_error_context};
use crate::files::{self, PUBLIC_FILE_MODE};

/// The ConfigMap key next to `replicas`, with `<ordinal>=<token>` entries separated by spaces.
const TOKENS_FILE: &str = "added";

/// The pod's token. It is next to the membership, so both are copied or removed together.
const RECORD_FILE: &str = "version-2/oxkeeper.added";

pub(super) struct ScaleUpCheck {
    ordinal: u8,
    tokens_file: PathBuf,
    record_file: PathBuf,
    is_trusted: bool,
}

impl ScaleUpCheck {
    pub(super) fn new(ordinal: u8, replicas_file: &Path, data_dir: &Path) -> Self {
        Self {
            ordinal,
            tokens_file: replicas_file.with_file_name(TOKENS_FILE),
            record_file: data_dir.join(RECORD_FILE),
            is_trusted: ordinal == 0,
        }
    }

    /// Trusts the membership on the volume from now on.
    pub(super) fn trust(&mut self) {
        self.is_trusted = true;
    }

    /// Returns why the membership on the volume must not be used. If there is no reason, trusts it
    /// and records the current token, which a rollback can change.
    pub(super) fn poll(&mut self, desired_size: u8) -> Result<Option<&'static str>, StartupError> {
        let tokens = files::read_if_exists(&self.tokens_file)?.unwrap_or_default();
        let prefix = format!("{}=", self.ordinal);
        let mut entries = tokens.split_whitespace();
        let recorded = files::read_if_exists(&self.record_file)?.unwrap_or_default();
        let token = entries.find_map(|entry| entry.strip_prefix(&prefix));
        let new_token = token.filter(|&token| token != recorded.trim());
        if !self.is_trusted && self.ordinal >= desired_size {
            return Ok(Some("this pod exceeds replicaCount"));
        }
        if !self.is_trusted && new_token.is_some() {
            return Ok(Some("it predates the scale-up that added this pod"));
        }
        self.trust();
        if let Some(token) = new_token {
            let dir = self.record_file.with_file_name("");
            fs::create_dir_all(&dir).map_err(io_error_context("create", &dir))?;
            files::write_atomic(&self.record_file, &format!("{token}\n"), PUBLIC_FILE_MODE)?;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_is_suspect_until_it_has_the_token_of_its_pod() {
        let root = tempfile::tempdir().unwrap();
        let start = || ScaleUpCheck::new(1, &root.path().join("replicas"), root.path());
        let assign = |tokens| fs::write(root.path().join(TOKENS_FILE), tokens).unwrap();
        let is_suspect = |check: &mut ScaleUpCheck, size| check.poll(size).unwrap().is_some();
        assert!(!is_suspect(&mut start(), 3));
        assert!(is_suspect(&mut start(), 1));
        assign("11=a 2=a");
        assert!(!is_suspect(&mut start(), 3));

        assign("1=a 2=a");
        let mut check = start();
        assert!(is_suspect(&mut check, 3) && is_suspect(&mut start(), 3));
        check.trust();
        assert!(!is_suspect(&mut check, 3) && !is_suspect(&mut start(), 3));

        // A running member is not affected by a rollback or a scale-down.
        assign("1=b");
        assert!(is_suspect(&mut start(), 3));
        assert!(!is_suspect(&mut check, 1) && !is_suspect(&mut start(), 3));
    }
}
