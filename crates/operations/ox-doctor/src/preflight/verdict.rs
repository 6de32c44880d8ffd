//! The caller and the result of a check of the next start.

use super::obstacle::Obstacle;

/// Who asks about the next start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    CheckConfig,
    /// `zkServer.sh restart`, whose own user runs the next server.
    RestartScript,
    /// The doctor, which has its own checks of the data.
    Doctor,
}

/// What was found, apart from the errors in the configuration.
#[derive(Default)]
pub struct Verdict {
    pub obstacles: Vec<Obstacle>,
    /// The checks that were skipped, and why.
    pub unchecked: Vec<String>,
    /// Whether an Oxkeeper server is running.
    pub is_running: bool,
    /// Its process, if this user may inspect it.
    pub pid: Option<u32>,
    /// Why it has not answered.
    pub silence: Option<String>,
    /// What has raised its files alarm.
    pub lost_file: Option<String>,
    /// The steps that save its data, if a restart would leave files behind or lose them.
    pub rescue: Option<String>,
    /// The user as whom root has checked the files, if no running server shows its user.
    pub assumed_user: Option<u32>,
}

impl Verdict {
    pub fn has_error(&self) -> bool {
        self.obstacles.iter().any(Obstacle::is_error)
    }
}
