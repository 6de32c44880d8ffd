//! Elections during a pending reconfiguration, and configurations carried by votes.

use ox_proto::time::MonotonicMs;

use super::*;

#[test]
fn pending_config_needs_its_own_quorum() {
    let mut newer = config_with_voters([2, 3, 4]);
    newer.version = 7;
    let settings = ElectionSettings {
        last_seen: Arc::new(newer),
        ..election_settings(2, config_with_voters([1, 2]))
    };
    check_script_with_settings(
        settings,
        "look 0:0 0
         > 1 3 4: LOOKING 2 0:0 r1 e0
         3: LOOKING 2 0:0 r1 e0
         4: LOOKING 2 0:0 r1 e0
         1: LOOKING 2 0:0 r1 e0
         > LEADING under 2",
    );
}

/// Verifies that a server joins a later election round that was started by a voter that cannot be
/// elected. Servers 3 and 4 vote only in the pending configuration, so only servers 1 and 2 can be
/// elected.
#[test]
fn server_joins_the_election_round_of_a_voter_that_cannot_be_elected() {
    let mut newer = config_with_voters([2, 3, 4]);
    newer.version = 7;
    let settings = |server| ElectionSettings {
        last_seen: Arc::new(newer.clone()),
        ..election_settings(server, config_with_voters([1, 2]))
    };
    check_script_with_settings(
        settings(2),
        "look 0:0 0
         > 1 3 4: LOOKING 2 0:0 r1 e0
         3: LOOKING - 0:0 r5 e0
         > 1 3 4: LOOKING 2 0:0 r5 e0
         4: LOOKING - 0:0 r3 e0
         > 4: LOOKING 2 0:0 r5 e0
         3: LOOKING 2 0:0 r5 e0
         1: LOOKING 2 0:0 r5 e0
         timeout # at 200
         > LEADING under 2",
    );
    check_script_with_settings(
        settings(3),
        "look 0:0 0
         > 1 2 4: LOOKING - 0:0 r1 e0
         2: LOOKING 2 0:0 r1 e0
         > 1 2 4: LOOKING 2 0:0 r1 e0",
    );
}

/// Covers a leader that proposed a configuration, crashed before logging it, and was then
/// re-elected without knowing about that configuration.
#[test]
fn leader_unaware_of_pending_config_is_followed() {
    let mut newer = config_with_voters([1, 2, 3]);
    newer.version = 7;
    let settings = |server| ElectionSettings {
        last_seen: Arc::new(newer.clone()),
        ..election_settings(server, config_with_voters([1]))
    };
    check_script_with_settings(
        settings(2),
        "look 1:5 1
         > 1 3: LOOKING - 1:5 r1 e1
         3: LOOKING - 1:5 r1 e1
         1: LEADING 1 1:4 r9 e2
         > FOLLOWING under 1",
    );
}

const INITIAL_CONFIG: &str = "server.1=h:1:2:participant server.2=h:1:2:participant version=0";
const CONFIG_WITH_NEW_VERSION: &str =
    "server.1=h:1:2:participant server.2=h:1:2:participant version=100000000";
const CONFIG_WITH_OBSERVER: &str = "server.1=h:1:2:participant server.2=h:1:2:participant \
                     server.3=h:1:2:observer version=200000005";

fn reconfig_enabled_settings(server: i64) -> ElectionSettings {
    ElectionSettings {
        reconfig_enabled: true,
        ..election_settings(server, parse_config(INITIAL_CONFIG))
    }
}

#[test]
fn newer_config_is_adopted_and_restarts_round() {
    let script = format!(
        "look 0:0 0
         > 2: LOOKING 1 0:0 r1 e0
         2: LOOKING 2 0:0 r1 e0 | {CONFIG_WITH_OBSERVER}
         > adopt {CONFIG_WITH_OBSERVER}
         2: LOOKING 2 0:0 r1 e0 | {CONFIG_WITH_OBSERVER}
         look 0:0 0
         > 2: LOOKING 1 0:0 r2 e0
         2: LOOKING 2 0:0 r2 e0 | {INITIAL_CONFIG}
         > 2: LOOKING 2 0:0 r2 e0
         > FOLLOWING under 2"
    );
    check_script_with_settings(reconfig_enabled_settings(1), &script);
}

#[test]
fn server_demoted_to_observer_stops_voting() {
    let script = format!(
        "look 0:0 0
         > 1 2: LOOKING - 0:0 r1 e0
         2: LEADING 2 0:0 r1 e0 | {CONFIG_WITH_OBSERVER}
         > adopt {CONFIG_WITH_OBSERVER}
         look 0:0 0
         > 1 2: LOOKING - - r2 e-"
    );
    check_script_with_settings(reconfig_enabled_settings(3), &script);
}

#[test]
fn version_only_config_change_keeps_round() {
    let script = format!(
        "look 0:0 0
         > 2: LOOKING 1 0:0 r1 e0
         2: LOOKING 2 0:0 r1 e0 | {CONFIG_WITH_NEW_VERSION}
         > 2: LOOKING 2 0:0 r1 e0
         > adopt {CONFIG_WITH_NEW_VERSION}
         > FOLLOWING under 2
         2: LOOKING 2 0:0 r1 e0 | {CONFIG_WITH_OBSERVER}
         > 2: FOLLOWING 2 0:0 r1 e0"
    );
    check_script_with_settings(reconfig_enabled_settings(1), &script);
}

#[test]
fn peer_configs_are_ignored_when_reconfig_is_disabled() {
    let script = format!(
        "look 0:0 0
         > 2: LOOKING 1 0:0 r1 e0
         2: LOOKING 2 0:0 r1 e0 | {CONFIG_WITH_OBSERVER}
         > 2: LOOKING 2 0:0 r1 e0
         > FOLLOWING under 2"
    );
    check_script_with_settings(election_settings(1, parse_config(INITIAL_CONFIG)), &script);
}

/// An invalid configuration in a notification is ignored (ZOOKEEPER-3769). This includes a
/// configuration without voters, which crashes Apache ZooKeeper's receiver thread.
#[test]
fn invalid_config_is_ignored() {
    for odd in [
        "version=9",
        "server.1=h:1:2:observer version=9",
        "server.1=h:1:2 nonsense=1 version=9",
        "server.x=h:1:2 version=9",
        "\u{fffd}\u{0}",
        "server.1=h:1:2 server.2=h:1:2 weight.1=3 version=9",
    ] {
        let script = format!(
            "look 0:0 0
             > 2: LOOKING 1 0:0 r1 e0
             2: LOOKING 2 0:0 r1 e0 | {odd}
             > 2: LOOKING 2 0:0 r1 e0
             > FOLLOWING under 2"
        );
        check_script_with_settings(reconfig_enabled_settings(1), &script);
    }
}

#[test]
fn only_the_same_members_in_version_0_count_as_unversioned() {
    let config = |voters: &[i64], version| EnsembleConfig {
        version,
        ..config_with_voters(voters.iter().copied())
    };
    let mut election = Election::new(election_settings(1, config(&[1, 2, 3], 7)));
    for (sent, expected) in [
        (config(&[1, 2, 3], 0), true),
        (config(&[1, 2, 3], 5), false),
        (config(&[1, 2], 0), false),
    ] {
        let vote = Vote {
            leader: ServerId(2),
            zxid: Zxid::ZERO,
            election_epoch: 1,
            peer_epoch: 0,
        };
        let notification = Notification {
            config: Some(sent.to_string().into()),
            ..election.build_notification(PeerState::Leading, vote)
        };
        election.on_notification(MonotonicMs(0), ServerId(2), &notification);
        assert_eq!(election.has_unversioned_config(ServerId(2)), expected);
    }
}
