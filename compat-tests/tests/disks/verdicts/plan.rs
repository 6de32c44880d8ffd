//! Chooses the member that a seed changes, and the circumstances of its restart.

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::launcher::Caller;
use super::layout::Layout;

/// How the changed member is restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restart {
    /// By `zkServer.sh restart`. If that refuses, by `stop` and `start`.
    Script(Caller),
    /// By SIGKILL and `zkServer.sh start`.
    Crash,
}

impl Restart {
    /// Returns the user who runs the next server.
    pub(super) fn caller(self) -> Caller {
        match self {
            Self::Script(caller) => caller,
            Self::Crash => Caller::ServerUser,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) layout: Layout,
    /// The member that is changed and restarted.
    pub(super) id: usize,
    /// Whether it has already been restarted once before the changes.
    pub(super) was_restarted: bool,
    /// A member that is down from before the changes.
    pub(super) stopped_peer: Option<usize>,
    pub(super) change_count: usize,
    /// Whether a change to the data is followed by a repair request.
    pub(super) requests_repair: bool,
    /// Whether clients still write after the changes.
    pub(super) has_late_writes: bool,
    /// Whether the restart follows at once, before an alarm is due and without asking the tools.
    pub(super) is_immediate: bool,
    pub(super) restart: Restart,
}

impl Plan {
    pub(super) fn generate(random: &mut StdRng) -> Self {
        let layout = Layout::generate(random);
        let id = if layout.is_ensemble {
            random.random_range(1..=3)
        } else {
            1
        };
        let stopped_peer = (layout.is_ensemble && random.random_bool(0.15)).then_some(id % 3 + 1);
        let restart = match random.random_range(0..10) {
            0 => Restart::Crash,
            1 | 2 => Restart::Script(Caller::Root),
            _ => Restart::Script(Caller::ServerUser),
        };
        Self {
            layout,
            id,
            was_restarted: random.random_bool(0.3),
            stopped_peer,
            // One fault easily hides another, so most seeds have a single change.
            change_count: random.random_range(0..=3).max(1),
            requests_repair: layout.is_ensemble
                && stopped_peer.is_none()
                && random.random_bool(0.3),
            has_late_writes: random.random(),
            is_immediate: restart != Restart::Crash && random.random_bool(0.2),
            restart,
        }
    }
}
