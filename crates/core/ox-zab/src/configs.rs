//! The ensemble configurations of a member: the active one and the last proposed one.
//!
//! A reconfiguration is proposed like any other transaction. Until the new configuration is
//! activated, every decision needs a quorum of both. Invariants: the version of the active
//! configuration never decreases, and nothing changes unless `reconfigEnabled` is set. Source:
//! `QuorumPeer.setLastSeenQuorumVerifier`, `setQuorumVerifier`, `processReconfig`; quorum.md 11.

use std::sync::Arc;

use ox_proto::{EnsembleConfig, MemberRole, ServerId};

use crate::quorum::RequiredQuorums;

/// The active and the last proposed ensemble configuration of one member.
#[derive(Clone, Debug, Hash)]
pub(crate) struct ConfigState {
    own: ServerId,
    /// Whether `reconfigEnabled` is set.
    enabled: bool,
    committed: Arc<EnsembleConfig>,
    last_seen: Arc<EnsembleConfig>,
    /// This server's role in the active configuration. A server that is not listed acts as a
    /// non-voting follower.
    role: MemberRole,
    /// Whether the last leader has found that all members support URI identities.
    uses_uri_identities: bool,
    /// True if the configurations have changed and the change has not been passed to the election
    /// state machine yet.
    changed: bool,
}

/// The result of activating a configuration.
#[derive(Clone, Debug, Hash)]
pub(crate) struct ConfigActivation {
    /// The previously active configuration.
    pub(crate) previous: Arc<EnsembleConfig>,
    /// Whether this server's role changed.
    pub(crate) role_changed: bool,
}

impl ConfigState {
    pub(crate) fn new(
        own: ServerId,
        enabled: bool,
        role: MemberRole,
        committed: Arc<EnsembleConfig>,
    ) -> Self {
        Self {
            own,
            enabled,
            last_seen: Arc::clone(&committed),
            committed,
            role,
            uses_uri_identities: false,
            changed: false,
        }
    }

    /// Returns whether dynamic reconfiguration is enabled.
    pub(crate) fn is_reconfig_enabled(&self) -> bool {
        self.enabled
    }

    /// Returns the active configuration.
    pub(crate) fn committed(&self) -> &Arc<EnsembleConfig> {
        &self.committed
    }

    /// Returns the last proposed configuration, or the active one if none is pending.
    pub(crate) fn last_seen(&self) -> &Arc<EnsembleConfig> {
        &self.last_seen
    }

    pub(crate) fn role(&self) -> MemberRole {
        self.role
    }

    pub(crate) fn uses_uri_identities(&self) -> bool {
        self.uses_uri_identities
    }

    pub(crate) fn set_uri_identities(&mut self, is_enabled: bool) {
        self.uses_uri_identities = is_enabled;
    }

    /// Returns whether a proposed configuration is waiting to be activated.
    pub(crate) fn has_pending_config(&self) -> bool {
        self.last_seen.version > self.committed.version
    }

    /// Returns the quorums that are currently required: that of the active configuration, and that
    /// of the pending one, if any.
    pub(crate) fn required_quorums(&self) -> RequiredQuorums {
        RequiredQuorums::from_configs(&self.committed, &self.last_seen)
    }

    /// Returns whether `server` is a member of the active or the last proposed configuration.
    pub(crate) fn contains(&self, server: ServerId) -> bool {
        self.committed.members.contains_key(&server) || self.last_seen.members.contains_key(&server)
    }

    /// Records a configuration that was proposed in a reconfiguration or announced by a new leader.
    /// If a new leader announces an older configuration, the pending one is abandoned. Returns
    /// `false` if nothing changed.
    pub(crate) fn record_proposed_config(&mut self, config: EnsembleConfig) -> bool {
        let config = if config.version > self.committed.version {
            Arc::new(config)
        } else {
            Arc::clone(&self.committed)
        };
        // The initial configuration (version 0) has no dynamic configuration file.
        let is_known = config.version == self.last_seen.version || config.version == 0;
        if !self.enabled || is_known {
            return false;
        }
        self.last_seen = config;
        self.changed = true;
        true
    }

    /// Activates `config`. Returns `None` if it is not newer than the active configuration.
    pub(crate) fn activate_config(
        &mut self,
        config: &Arc<EnsembleConfig>,
    ) -> Option<ConfigActivation> {
        if !self.enabled || config.version <= self.committed.version {
            return None;
        }
        let role = config.members.get(&self.own).map(|member| member.role);
        let role = role.unwrap_or(MemberRole::Participant);
        let activated = ConfigActivation {
            previous: std::mem::replace(&mut self.committed, Arc::clone(config)),
            role_changed: role != self.role,
        };
        self.role = role;
        if self.last_seen.version < config.version {
            self.last_seen = Arc::clone(config);
        }
        self.changed = true;
        Some(activated)
    }

    /// Returns and clears the flag that records a configuration change.
    pub(crate) fn take_changed_flag(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }
}

impl ConfigActivation {
    /// Returns whether `new_config` differs from the previous configuration in more than its version.
    pub(crate) fn changes_members(&self, new_config: &EnsembleConfig) -> bool {
        !self.previous.has_same_members(new_config)
    }

    /// Returns whether followers must disconnect from `leader` after the reconfiguration. This is
    /// the case if the leader's address has changed, or if it is a non-voter in the previous or the
    /// new configuration.
    pub(crate) fn displaces_leader(&self, new_config: &EnsembleConfig, leader: ServerId) -> bool {
        let before = self.previous.addresses_of_voter(leader);
        let now = new_config.addresses_of_voter(leader);
        before.is_none() || before != now
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::config_with_voters;

    fn versioned_config(voter_count: i64, version: i64) -> EnsembleConfig {
        EnsembleConfig {
            version,
            ..config_with_voters(voter_count)
        }
    }

    fn new_config_state(enabled: bool) -> ConfigState {
        let committed = Arc::new(versioned_config(3, 5));
        ConfigState::new(ServerId(2), enabled, MemberRole::Participant, committed)
    }

    #[test]
    fn pending_config_adds_a_quorum_until_activated() {
        let mut configs = new_config_state(true);
        assert!(
            configs.record_proposed_config(versioned_config(1, 7)) && configs.has_pending_config()
        );
        assert!(
            !configs.record_proposed_config(versioned_config(1, 7)),
            "known"
        );
        let mut acks = configs.required_quorums().new_ack_tracker();
        acks.add(ServerId(2));
        acks.add(ServerId(3));
        assert!(
            !acks.has_all_quorums(),
            "no quorum of the new configuration"
        );
        let new = Arc::clone(configs.last_seen());
        let activated = configs.activate_config(&new).unwrap();
        assert!(
            activated.changes_members(&new)
                && !activated.role_changed
                && !configs.has_pending_config()
        );
        assert_eq!(configs.role(), MemberRole::Participant, "not a member");
        assert!(configs.activate_config(&new).is_none(), "once");
        assert!(configs.take_changed_flag() && !configs.take_changed_flag());
    }

    #[test]
    fn pending_config_unknown_to_new_leader_is_abandoned() {
        let mut configs = new_config_state(true);
        configs.record_proposed_config(versioned_config(4, 7));
        assert!(configs.record_proposed_config(versioned_config(3, 5)));
        assert!(!configs.has_pending_config());
        configs.record_proposed_config(versioned_config(4, 8));
        assert!(
            configs.record_proposed_config(versioned_config(4, 2)),
            "older than the active configuration"
        );
        assert_eq!(configs.last_seen().version, 5);
    }

    #[test]
    fn configs_are_fixed_when_reconfig_is_disabled() {
        let mut configs = new_config_state(false);
        assert!(!configs.record_proposed_config(versioned_config(4, 7)));
        assert!(
            configs
                .activate_config(&Arc::new(versioned_config(4, 7)))
                .is_none()
        );
        assert_eq!(configs.committed().version, 5);
    }

    #[test]
    fn moved_or_removed_leader_is_displaced() {
        let old = EnsembleConfig::parse("server.1=a:1:2\nserver.2=b:1:2\nversion=1").unwrap();
        let check = |text: &str, expected: bool| {
            let new = EnsembleConfig::parse(text).unwrap();
            let activated = ConfigActivation {
                previous: Arc::new(old.clone()),
                role_changed: false,
            };
            assert_eq!(
                activated.displaces_leader(&new, ServerId(1)),
                expected,
                "{text}"
            );
        };
        check("server.1=a:1:2\nserver.3=c:1:2", false);
        check("server.1=a:1:9;77", false);
        check("server.1=a:7:2\nserver.2=b:1:2", true);
        check("server.1=a:1:2:observer\nserver.2=b:1:2", true);
        check("server.2=b:1:2", true);
    }
}
