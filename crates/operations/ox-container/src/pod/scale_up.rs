//! Detects a volume that was not in use when its pod was added to the release.
//!
//! Such a volume may belong to an earlier ensemble. Its content cannot show that: the pods look like
//! a majority that restarted while the others are down. The chart therefore assigns a new token to
//! each pod that a scale-up adds. Where it cannot look up the release, it assigns no tokens at all,
//! and any start may be a scale-up.
//!
//! Invariant: a token is copied to the volume only while the membership on it is trusted.

use std::fs;
use std::path::{Path, PathBuf};

use crate::failure::{StartupError, io_error_context};
use crate::files::{self, PUBLIC_FILE_MODE};

/// The ConfigMap key next to `replicas`, with `<ordinal>=<token>` entries separated by spaces.
const TOKENS_FILE: &str = "added";

/// Replaces the ordinal in the entry for the pods that no scale-up has added.
const INITIAL_PODS: &str = "*";

/// The ConfigMap key with the chart value `trustClaim`.
const OVERRIDE_FILE: &str = "trustClaim";

/// The pod's token. It is next to the membership, so both are copied or removed together.
const RECORD_FILE: &str = "version-2/oxkeeper.added";

/// Whether the membership on the volume may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VolumeTrust {
    Trusted,
    /// The tokens do not show whether the pod was just added, so another pod must confirm it.
    Unconfirmed,
    PredatesScaleUp,
    ExceedsReplicaCount,
}

pub(super) struct ScaleUpCheck {
    ordinal: u8,
    tokens_file: PathBuf,
    record_file: PathBuf,
    /// The `trustClaim` that ends the wait. It is random, so a forgotten value ends no later one.
    override_code: String,
    is_trusted: bool,
}

impl ScaleUpCheck {
    pub(super) fn new(ordinal: u8, replicas_file: &Path, data_dir: &Path) -> Self {
        Self {
            ordinal,
            tokens_file: replicas_file.with_file_name(TOKENS_FILE),
            record_file: data_dir.join(RECORD_FILE),
            override_code: format!("pod{ordinal}-{:08x}", rand::random::<u32>()),
            is_trusted: ordinal == 0,
        }
    }

    pub(super) fn is_trusted(&self) -> bool {
        self.is_trusted
    }

    /// Tells the operator how to end a wait.
    pub(super) fn describe_override(&self) -> String {
        format!(
            "If this pod's claim has the current data, set the chart value trustClaim={}",
            self.override_code
        )
    }

    /// Trusts the membership on the volume from now on.
    pub(super) fn trust(&mut self) {
        self.is_trusted = true;
    }

    /// Judges the membership on the volume. If it is trusted, records the current token, which a
    /// rollback can change.
    pub(super) fn poll(&mut self, desired_size: u8) -> Result<VolumeTrust, StartupError> {
        let tokens = files::read_if_exists(&self.tokens_file)?.unwrap_or_default();
        let find_token = |pods: &str| {
            let mut entries = tokens.split_whitespace();
            entries.find_map(|entry| entry.strip_prefix(pods)?.strip_prefix('='))
        };
        let own_token = find_token(&self.ordinal.to_string());
        let token = own_token.or_else(|| find_token(INITIAL_PODS));
        let recorded = files::read_if_exists(&self.record_file)?.unwrap_or_default();
        let new_token = token.filter(|&token| token != recorded.trim());
        if !self.is_trusted && self.ordinal >= desired_size {
            return Ok(VolumeTrust::ExceedsReplicaCount);
        }
        if !self.is_trusted && token != Some(recorded.trim()) {
            let value = files::read_if_exists(&self.tokens_file.with_file_name(OVERRIDE_FILE))?;
            if value.unwrap_or_default().trim() != self.override_code {
                return Ok(match own_token {
                    Some(_) => VolumeTrust::PredatesScaleUp,
                    None => VolumeTrust::Unconfirmed,
                });
            }
            eprintln!("trusting this pod's claim, because trustClaim names it");
        }
        self.trust();
        if let Some(token) = new_token {
            let dir = self.record_file.with_file_name("");
            fs::create_dir_all(&dir).map_err(io_error_context("create", &dir))?;
            files::write_atomic(&self.record_file, &format!("{token}\n"), PUBLIC_FILE_MODE)?;
        }
        Ok(VolumeTrust::Trusted)
    }
}

#[cfg(test)]
mod tests {
    use super::VolumeTrust::{ExceedsReplicaCount, PredatesScaleUp, Trusted, Unconfirmed};
    use super::*;

    struct TestPod(tempfile::TempDir);

    impl TestPod {
        fn new() -> Self {
            Self(tempfile::tempdir().unwrap())
        }

        fn start(&self) -> ScaleUpCheck {
            ScaleUpCheck::new(1, &self.0.path().join("replicas"), self.0.path())
        }

        fn restart(&self) -> VolumeTrust {
            self.start().poll(3).unwrap()
        }

        fn set(&self, key: &str, value: &str) {
            fs::write(self.0.path().join(key), value).unwrap();
        }
    }

    #[test]
    fn volume_is_suspect_until_it_has_the_token_of_its_pod() {
        let pod = TestPod::new();
        pod.set(TOKENS_FILE, "*= 11=a 2=a");
        assert_eq!(pod.restart(), Trusted);
        assert_eq!(pod.start().poll(1).unwrap(), ExceedsReplicaCount);

        pod.set(TOKENS_FILE, "*= 1=a 2=a");
        let mut check = pod.start();
        assert_eq!(check.poll(3).unwrap(), PredatesScaleUp);
        assert_eq!(pod.restart(), PredatesScaleUp);
        check.trust();
        assert_eq!((check.poll(3).unwrap(), pod.restart()), (Trusted, Trusted));

        // A running member is not affected by a rollback or a scale-down.
        pod.set(TOKENS_FILE, "1=b");
        assert_eq!(pod.restart(), PredatesScaleUp);
        assert_eq!((check.poll(1).unwrap(), pod.restart()), (Trusted, Trusted));
    }

    #[test]
    fn confirmation_lasts_only_if_the_chart_assigns_tokens() {
        for (tokens, after_restart) in [("", Unconfirmed), ("*=a", Trusted)] {
            let pod = TestPod::new();
            pod.set(TOKENS_FILE, tokens);
            let mut check = pod.start();
            assert_eq!(check.poll(3).unwrap(), Unconfirmed);
            check.trust();
            assert_eq!(check.poll(3).unwrap(), Trusted);
            assert_eq!(pod.restart(), after_restart);
        }
    }

    #[test]
    fn chart_value_ends_only_the_wait_that_names_it() {
        for tokens in ["", "*= 1=a"] {
            let pod = TestPod::new();
            pod.set(TOKENS_FILE, tokens);
            let mut check = pod.start();
            let advice = check.describe_override();
            pod.set(OVERRIDE_FILE, advice.split_once("trustClaim=").unwrap().1);
            assert_ne!(pod.restart(), Trusted);
            assert_eq!(check.poll(3).unwrap(), Trusted);
        }
    }
}
