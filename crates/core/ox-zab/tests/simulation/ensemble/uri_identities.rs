//! When a leader enables URI identities.

use std::sync::Arc;

use ox_proto::{EnsembleConfig, ServerId};
use ox_zab::UriIdentitySupport::{self, Unsupported, Unused, Used};
use ox_zab::{Peer, ZabSettings};

use super::harness::{SimulatedEnsemble, new_empty_member};
use crate::simulation::support::{ensemble_config, reconfig_settings};

struct Members {
    ensemble: SimulatedEnsemble,
    config: Arc<EnsembleConfig>,
    has_masters: bool,
}

impl Members {
    /// Starts one server for each element of `support`. Servers 1 to 3 vote, and 3 leads.
    fn start(support: &[UriIdentitySupport], observers: i64, has_masters: bool) -> Self {
        let mut members = Self {
            ensemble: SimulatedEnsemble::new([]),
            config: ensemble_config(3, observers),
            has_masters,
        };
        for (id, &support) in (1..).zip(support) {
            let peer = members.new_peer(id, support);
            members.ensemble.add_member(id, peer);
        }
        for (id, _) in (1..).zip(support) {
            members.ensemble.start(id);
        }
        members.ensemble.run_for(3000);
        assert_eq!(members.ensemble.leader(), Some(ServerId(3)));
        members
    }

    fn new_peer(&self, id: i64, uri_identities: UriIdentitySupport) -> Peer {
        let mut settings = ZabSettings {
            uri_identities,
            ..reconfig_settings(id)
        };
        settings.observers.master_limit = self.has_masters.then_some(1 << 20);
        new_empty_member(settings, &self.config)
    }

    fn kill(&mut self, id: i64) {
        self.ensemble.kill_server(id);
        self.ensemble.run_for(10_000);
    }

    /// Starts a server that was killed, without its data.
    fn restart(&mut self, id: i64, support: UriIdentitySupport) {
        self.ensemble.add_member(id, self.new_peer(id, support));
        self.ensemble.start(id);
        self.ensemble.run_for(10_000);
        assert!(self.ensemble.server_mut(id).role.is_some());
    }

    fn is_enabled(&mut self) -> bool {
        let leader = self.ensemble.leader().expect("a leader");
        self.ensemble
            .server_mut(leader.0)
            .peer
            .uses_uri_identities()
    }
}

#[test]
fn older_member_is_awaited_while_it_is_down_and_after_an_election() {
    let mut members = Members::start(&[Unsupported, Used, Used], 0, false);
    assert!(!members.is_enabled());
    members.kill(1);
    assert!(!members.is_enabled());
    members.ensemble.close_links(3);
    members.ensemble.run_for(10_000);
    assert!(!members.is_enabled());
    members.restart(1, Unused);
    assert!(members.is_enabled());
}

#[test]
fn decision_survives_the_leader_until_an_older_member_joins() {
    let mut members = Members::start(&[Unsupported, Used, Used], 0, false);
    members.kill(1);
    members.restart(1, Used);
    members.kill(3);
    assert!(members.is_enabled());
    members.restart(3, Unsupported);
    assert!(!members.is_enabled());
    for id in [1, 2] {
        assert!(!members.ensemble.server_mut(id).peer.uses_uri_identities());
    }
}

#[test]
fn observers_count_also_behind_a_master() {
    for has_masters in [false, true] {
        let mut members = Members::start(&[Used, Used, Used, Unsupported], 1, has_masters);
        assert!(!members.is_enabled());
        members.kill(4);
        members.restart(4, Used);
        assert!(members.is_enabled());
        assert!(!members.ensemble.server_mut(4).peer.has_older_leader());
    }
}

#[test]
fn every_learner_detects_an_older_leader() {
    let mut members = Members::start(&[Used, Used, Unsupported, Used], 1, true);
    for id in [1, 2, 4] {
        let server = members.ensemble.server_mut(id);
        assert!(server.role.is_some() && server.peer.has_older_leader());
    }
}

#[test]
fn older_server_counts_only_while_it_is_a_member() {
    let mut members = Members::start(&[Used, Used, Used, Unsupported], 0, false);
    assert!(members.is_enabled());
    for (voters, is_enabled) in [(4, false), (3, true)] {
        let config = EnsembleConfig::clone(&ensemble_config(voters, 0));
        members.ensemble.propose_reconfig(config);
        members.ensemble.run_for(3000);
        assert_eq!(members.is_enabled(), is_enabled);
    }
}

#[test]
fn new_ensemble_does_not_wait_for_its_last_member() {
    let mut members = Members::start(&[Used, Used, Used], 1, false);
    assert!(members.is_enabled());
}
