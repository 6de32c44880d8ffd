//! What the next start must have in common with the running server.
//!
//! Invariant: the restart alarm and the tools use the same comparison.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use ox_config::Config;
use ox_proto::{EnsembleConfig, ServerId};
use ox_sasl::SaslCredentials;
use ox_zab::contains_quorum;
use serde::{Deserialize, Serialize};

use crate::restart_alarm::RestartObstacle;
use crate::settings::loads_ttl_nodes;

/// The facts about a running server that its files do not show.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunningState {
    pub data_dir: DataDirectory,
    pub data_log_dir: DataDirectory,
    /// The server ID, or `None` for a standalone server.
    pub id: Option<i64>,
    /// Whether the server is a member that is no quorum by itself.
    needs_peers: bool,
    has_ttl_nodes: bool,
    /// Present if the server authenticates its peers, and accepts its own credentials.
    learners: Option<AcceptedLearners>,
}

/// A `dataDir` or `dataLogDir`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DataDirectory {
    /// The absolute path.
    pub path: String,
    /// The device and inode of `version-2`, which other paths may lead to.
    file_id: Option<(u64, u64)>,
}

/// The fingerprints of the users in the running `QuorumServer` section.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct AcceptedLearners {
    salt: u64,
    fingerprints: Vec<[u8; 32]>,
    is_sasl_required: bool,
}

impl RunningState {
    /// Returns the state of a server that runs with `config` in this working directory. `members`
    /// is its current ensemble, which a reconfiguration may have changed.
    pub(crate) fn of_server(
        config: &Config,
        members: Option<&EnsembleConfig>,
        has_ttl_nodes: bool,
    ) -> Self {
        let learners = config.sasl.quorum.as_ref().map(|sasl| {
            let salt = rand::random();
            AcceptedLearners {
                salt,
                fingerprints: sasl.acceptor.fingerprints(salt),
                is_sasl_required: sasl.required,
            }
        });
        Self {
            data_dir: DataDirectory::new(&config.data_dir),
            data_log_dir: DataDirectory::new(&config.data_log_dir),
            id: config.ensemble.as_ref().map(|ensemble| ensemble.id.0),
            needs_peers: config
                .ensemble
                .as_ref()
                .zip(members)
                .is_some_and(|(ensemble, members)| !is_quorum_alone(members, ensemble.id)),
            has_ttl_nodes,
            learners: learners.filter(|learners| !learners.rejects(config)),
        }
    }

    /// Returns the state of a server that has not reported it, and is assumed to match `config`.
    pub fn assumed_from(config: &Config) -> Self {
        Self {
            learners: None,
            ..Self::of_server(config, None, false)
        }
    }

    /// Returns each difference that keeps a start with `next` from continuing this server.
    pub fn compare(&self, next: &Config) -> Vec<RestartObstacle> {
        let mut found = Vec::new();
        found.extend(self.data_dir.compare("dataDir", &next.data_dir));
        let has_own_log_dir =
            self.data_log_dir.path != self.data_dir.path || next.data_log_dir != next.data_dir;
        if has_own_log_dir {
            found.extend(self.data_log_dir.compare("dataLogDir", &next.data_log_dir));
        }
        match (self.id, &next.ensemble) {
            (Some(id), None) => found.push(RestartObstacle::Standalone { id }),
            (Some(running), Some(ensemble)) if running != ensemble.id.0 => {
                found.push(RestartObstacle::OtherId {
                    path: next.data_dir.join("myid").display().to_string(),
                    running,
                    next: ensemble.id.0,
                });
            }
            (Some(id), Some(ensemble))
                if self.needs_peers && is_quorum_alone(&ensemble.members, ensemble.id) =>
            {
                found.push(RestartObstacle::SoleVoter { id });
            }
            (Some(_), Some(_)) => {
                let mut learners = self.learners.iter();
                if learners.any(|learners| learners.rejects(next)) {
                    found.push(RestartObstacle::RejectedLearner);
                }
            }
            (None, _) => {}
        }
        if self.has_ttl_nodes && !loads_ttl_nodes(next) {
            found.push(RestartObstacle::TtlNodes);
        }
        found
    }
}

fn is_quorum_alone(members: &EnsembleConfig, id: ServerId) -> bool {
    contains_quorum(members, &[id].into())
}

impl DataDirectory {
    fn new(dir: &Path) -> Self {
        Self::of_version_dir(&dir.join("version-2"))
    }

    /// Returns the directory that holds the `version-2` directory `dir`.
    pub fn of_version_dir(dir: &Path) -> Self {
        let path = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
        Self {
            path: path.parent().unwrap_or(&path).display().to_string(),
            file_id: dir.metadata().ok().map(|dir| (dir.dev(), dir.ino())),
        }
    }

    /// Returns the obstacle if the setting `key` would lead to another directory.
    pub fn compare(&self, key: &str, next: &Path) -> Option<RestartObstacle> {
        let next = Self::new(next);
        let is_same = Path::new(&self.path) == Path::new(&next.path)
            || (self.file_id.is_some() && self.file_id == next.file_id);
        (!is_same).then(|| RestartObstacle::OtherDirectory {
            key: key.to_owned(),
            running: self.path.clone(),
            next: next.path,
        })
    }
}

impl AcceptedLearners {
    fn rejects(&self, config: &Config) -> bool {
        let sasl = config.sasl.quorum.as_ref();
        match sasl.and_then(|sasl| sasl.initiator.as_ref()) {
            Some(SaslCredentials::Password(learner)) => {
                !self.fingerprints.contains(&learner.fingerprint(self.salt))
            }
            // Only the KDC can tell.
            Some(SaslCredentials::Kerberos { .. }) => false,
            None => self.is_sasl_required,
        }
    }
}
