//! Read-only accessors for a member's role, configuration and history.

use std::sync::Arc;

use ox_proto::time::MonotonicMs;
use ox_proto::{EnsembleConfig, MemberRole, PeerState, ServerId, Zxid};

use super::{Peer, RoleState};
use crate::epochs::PersistedEpochs;
use crate::event::LinkId;
use crate::history::LogHistory;
use crate::learner_handler::LearnerHandlers;
use crate::resumption::JoinStep;
use crate::settings::ZabSettings;

impl Peer {
    /// Returns whether this is a standalone server.
    pub fn is_standalone(&self) -> bool {
        matches!(self.state, RoleState::Standalone(_))
    }

    /// Returns whether an election is running, which implies that all local data is durable.
    /// Between leaving a role and starting the election, the database may be only partially
    /// synchronized.
    pub fn is_electing(&self) -> bool {
        matches!(self.state, RoleState::Looking)
    }

    /// Returns the step at which this server waits for a disk or for its leader's handshake. Returns
    /// `None` if it has no leader to join, or is receiving a snapshot.
    pub fn join_step(&self) -> Option<JoinStep> {
        let stage = match &self.state {
            RoleState::Waiting if !self.is_disk_idle() => 0,
            RoleState::Leading(leader) if leader.was_reached() => 0x10 + leader.stage_number(),
            RoleState::Learning(learner) => 0x20 + learner.joining_phase_number()?,
            _ => return None,
        };
        Some(JoinStep {
            stage,
            disk_requests: self.disk_requests,
            last_zxid: self.history.last_zxid(),
            is_long: matches!(&self.state, RoleState::Learning(it) if it.is_truncating()),
        })
    }

    /// Returns the timing and synchronization settings.
    pub fn settings(&self) -> &ZabSettings {
        &self.settings
    }

    /// Returns the ID of the learner on `link`, if this server is its leader.
    pub fn learner_id(&self, link: LinkId) -> Option<ServerId> {
        let RoleState::Leading(leader) = &self.state else {
            return None;
        };
        leader.handlers().get(link).map(|handler| handler.server)
    }

    /// Returns the server state: LOOKING, FOLLOWING, LEADING or OBSERVING.
    pub fn state(&self) -> PeerState {
        match &self.state {
            RoleState::Standalone(_) | RoleState::Leading(_) => PeerState::Leading,
            RoleState::Waiting | RoleState::Looking => PeerState::Looking,
            RoleState::Learning(learner) => {
                if learner.is_observer() {
                    PeerState::Observing
                } else {
                    PeerState::Following
                }
            }
        }
    }

    /// Returns the current leader, which may be this server.
    pub fn leader(&self) -> Option<ServerId> {
        match &self.state {
            RoleState::Standalone(_) | RoleState::Leading(_) => Some(self.settings.own),
            RoleState::Waiting | RoleState::Looking => None,
            RoleState::Learning(learner) => Some(learner.leader()),
        }
    }

    /// Returns the server that this one replicates from: its observer master, or else the leader.
    pub fn upstream(&self) -> Option<ServerId> {
        match &self.state {
            RoleState::Learning(learner) => Some(learner.upstream_server()),
            _ => self.leader(),
        }
    }

    /// Returns the active configuration.
    pub fn config(&self) -> &Arc<EnsembleConfig> {
        self.configs.committed()
    }

    /// Returns the last proposed configuration, or the active one if none is pending.
    pub fn last_seen_config(&self) -> &EnsembleConfig {
        self.configs.last_seen()
    }

    /// Returns this server's role in the active configuration. A server that is not listed in the
    /// configuration is treated as a participant.
    pub fn role(&self) -> MemberRole {
        self.configs.role()
    }

    /// Returns the epochs on stable storage.
    pub fn epochs(&self) -> PersistedEpochs {
        self.epochs
    }

    /// Returns the in-memory view of the transaction log.
    pub fn history(&self) -> &LogHistory {
        &self.history
    }

    /// Returns a learner's link to its leader, and how much more the driver may read from it. The driver asks
    /// again after each batch of inputs.
    #[inline]
    pub fn receive_room(&self) -> Option<(LinkId, usize)> {
        let RoleState::Learning(learner) = &self.state else {
            return None;
        };
        Some((learner.link()?, self.history.unflushed_room()))
    }

    /// Returns the ID of each learner that is serving clients, with a flag that is `true` for a
    /// follower.
    pub fn serving_learners(&self) -> Vec<(ServerId, bool)> {
        match &self.state {
            RoleState::Leading(leader) => leader.serving_learners().collect(),
            RoleState::Learning(learner) => match learner.observer_master() {
                Some(observers) => observers.handlers().serving_learners().collect(),
                None => Vec::new(),
            },
            RoleState::Standalone(_) | RoleState::Waiting | RoleState::Looking => Vec::new(),
        }
    }

    /// Returns the connection and server ID of each observer that is connected to this server and
    /// is serving clients.
    pub fn serving_observers(&self) -> Vec<(LinkId, ServerId)> {
        let handlers = match &self.state {
            RoleState::Leading(leader) => Some(leader.handlers()),
            RoleState::Learning(learner) => learner.observer_master().map(|it| it.handlers()),
            RoleState::Standalone(_) | RoleState::Waiting | RoleState::Looking => None,
        };
        handlers
            .map(LearnerHandlers::serving_observers)
            .unwrap_or_default()
    }

    /// Returns whether this server is a learner of Apache ZooKeeper 3.4.
    pub fn has_3_4_leader(&self) -> bool {
        matches!(&self.state, RoleState::Learning(learner) if learner.has_3_4_leader())
    }

    /// Returns whether this server is a learner whose leader or observer master lacks URI
    /// identities, as Apache ZooKeeper and Oxkeeper 0.8 do.
    pub fn has_older_leader(&self) -> bool {
        matches!(&self.state, RoleState::Learning(learner) if learner.has_older_leader())
    }

    /// Returns whether ACLs may name URI identities, because every member supports them.
    pub fn uses_uri_identities(&self) -> bool {
        self.is_standalone() || self.configs.uses_uri_identities()
    }

    /// Returns whether this server is a leader that has announced that it tracks session moves.
    pub fn tracks_session_moves(&self) -> bool {
        matches!(&self.state, RoleState::Leading(leader) if leader.sends_beacons())
    }

    /// Returns whether this server is a leader that has promised to log every move of a session away
    /// from a learner, even to the same one.
    pub fn logs_moves_from_learners(&self) -> bool {
        self.tracks_session_moves() && self.settings.keeps_relayed_connections()
    }

    /// Returns whether this server leads an ensemble, and no quorum has answered its pings for a tick.
    pub fn is_isolated_leader(&self, now: MonotonicMs) -> bool {
        let since = now.saturating_sub(self.settings.tick_ms);
        matches!(&self.state, RoleState::Leading(leader) if !leader.has_live_quorum(since))
    }

    /// Returns how long no other member has sent anything, in milliseconds. Silence is counted
    /// only after the first bytes.
    pub fn silence_ms(&self, now: MonotonicMs) -> i64 {
        self.heard_at.map_or(0, |heard_at| now - heard_at)
    }

    /// Returns whether the learner on `link` has acknowledged a notice about a moved session.
    pub fn is_move_acknowledged(&self, link: LinkId, notice: u64) -> bool {
        let RoleState::Leading(leader) = &self.state else {
            return false;
        };
        (leader.handlers().get(link)).is_some_and(|handler| notice <= handler.echoed_notice)
    }

    /// Returns whether this server is a leader with a transfer in progress.
    pub fn is_transferring(&self) -> bool {
        matches!(&self.state, RoleState::Leading(leader) if leader.is_transferring())
    }

    /// Returns the number of `sync` requests and revalidations that wait for a quorum.
    pub fn barrier_count(&self) -> usize {
        match &self.state {
            RoleState::Leading(leader) => leader.barrier_count(),
            _ => 0,
        }
    }

    /// Returns the number of uncommitted proposals.
    pub fn outstanding_count(&self) -> usize {
        match &self.state {
            RoleState::Standalone(leader) | RoleState::Leading(leader) => {
                leader.outstanding_count()
            }
            RoleState::Learning(learner) => learner.outstanding_count(),
            RoleState::Waiting | RoleState::Looking => 0,
        }
    }

    /// Returns the last proposed zxid on a leader, and the last logged zxid otherwise.
    pub fn last_proposed(&self) -> Zxid {
        match &self.state {
            RoleState::Standalone(leader) | RoleState::Leading(leader) => leader.last_proposed(),
            RoleState::Waiting | RoleState::Looking | RoleState::Learning(_) => {
                self.history.last_zxid()
            }
        }
    }

    /// Returns the zxid of the next proposal, or `None` if this server is not an established leader,
    /// is finishing a transfer, or has exhausted the epoch's counter. A standalone server rolls over to the next epoch
    /// instead, unless that would make the zxid negative.
    #[inline]
    pub fn next_zxid(&self) -> Option<Zxid> {
        match &self.state {
            RoleState::Standalone(leader) => leader.next_zxid().or_else(|| {
                let next = leader.last_proposed().next_epoch();
                next.filter(|zxid| zxid.epoch() <= PersistedEpochs::MAX_EPOCH)
            }),
            RoleState::Leading(leader) => leader.next_zxid(),
            RoleState::Waiting | RoleState::Looking | RoleState::Learning(_) => None,
        }
    }
}
