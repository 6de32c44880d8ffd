//! A reason why a start would fail, with its fault ID and exit code.

use ox_config::ConfigErrors;
use ox_server::ServeError;
use ox_server::service::RestartObstacle;

use crate::finding::{Finding, Severity};
use crate::id::Id;
use crate::startup_errors::{config_fault_id, fault_id};

/// The exit codes of `serve --check-config`.
pub(crate) const EXIT_CONFIG: u8 = 2;
pub(super) const EXIT_DATA: u8 = 3;

pub struct Obstacle {
    pub finding: Finding,
    /// The exit code of `serve --check-config`, if the finding is a problem.
    pub exit_code: u8,
}

impl Obstacle {
    pub(super) fn new(id: Id, what: impl Into<String>, exit_code: u8) -> Self {
        let finding = Finding::new_problem(id, what.into());
        Self { finding, exit_code }
    }

    pub fn from_config_errors(errors: &ConfigErrors) -> Vec<Self> {
        let id = config_fault_id(errors);
        let problems = errors.problems.iter();
        problems
            .map(|problem| Self::new(id, problem.to_string(), EXIT_CONFIG))
            .collect()
    }

    pub(super) fn into_warning(mut self) -> Self {
        self.finding.severity = Severity::Warning;
        self
    }

    pub fn is_error(&self) -> bool {
        self.finding.severity == Severity::Problem
    }
}

impl From<ServeError> for Obstacle {
    fn from(error: ServeError) -> Self {
        let is_config = matches!(
            error,
            ServeError::Backup { .. } | ServeError::AuditLog { .. }
        );
        let exit_code = if is_config { EXIT_CONFIG } else { EXIT_DATA };
        Self::new(fault_id(&error), error.describe_cause(), exit_code)
    }
}

impl From<&RestartObstacle> for Obstacle {
    fn from(obstacle: &RestartObstacle) -> Self {
        let (id, exit_code) = match obstacle {
            RestartObstacle::InaccessibleData { .. } => (Id::Dir2, EXIT_DATA),
            RestartObstacle::InvalidData { .. }
            | RestartObstacle::OtherDirectory { .. }
            | RestartObstacle::TtlNodes => (Id::Start1, EXIT_DATA),
            RestartObstacle::Hung
            | RestartObstacle::InvalidConfig { .. }
            | RestartObstacle::UnwritableFile { .. }
            | RestartObstacle::UnreadableEnvFile { .. }
            | RestartObstacle::PortClash { .. }
            | RestartObstacle::RejectedRenewal { .. }
            | RestartObstacle::RejectedLearner
            | RestartObstacle::Standalone { .. }
            | RestartObstacle::SoleVoter { .. }
            | RestartObstacle::OtherId { .. } => (Id::Start1, EXIT_CONFIG),
        };
        Self::new(id, obstacle.to_string(), exit_code)
    }
}
