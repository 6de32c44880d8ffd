//! Joining servers that already have a leader, and their replies to LOOKING servers.

use ox_proto::time::MonotonicMs;

use super::*;

#[test]
fn late_server_joins_leader_confirmed_by_quorum() {
    check_script(
        3,
        3,
        "look 0:0 0
         > 1 2: LOOKING 3 0:0 r1 e0
         1: FOLLOWING 2 0:0 r1 e1
         2: LEADING 2 0:0 r1 e1
         > FOLLOWING under 2",
    );
    check_script(
        4,
        5,
        "look 0:0 0
         > 1 2 3 5: LOOKING 4 0:0 r1 e0
         1: FOLLOWING 5 0:0 r1 e1
         2: FOLLOWING 5 0:0 r1 e1
         3: FOLLOWING 5 0:0 r1 e1
         5: LEADING 5 0:0 r1 e1
         > FOLLOWING under 5",
    );
}

/// A crashed leader must not be followed, even if all followers still report it as their leader
/// (ZOOKEEPER-975, ZOOKEEPER-1514 and similar bugs).
#[test]
fn leader_must_report_leading_to_be_followed() {
    check_script(
        4,
        5,
        "look 0:0 0
         > 1 2 3 5: LOOKING 4 0:0 r1 e0
         1: FOLLOWING 5 0:0 r1 e1
         2: FOLLOWING 5 0:0 r1 e1
         3: FOLLOWING 5 0:0 r1 e1
         5: LOOKING 5 0:9 r1 e1
         > 1 2 3 5: LOOKING 5 0:9 r1 e1",
    );
}

/// Votes for the same leader are counted together, even if its followers joined in different rounds
/// and with different zxids (ZOOKEEPER-1732).
#[test]
fn non_looking_votes_from_different_rounds_are_combined() {
    check_script(
        3,
        5,
        "look 0:0 0
         > 1 2 4 5: LOOKING 3 0:0 r1 e0
         1: FOLLOWING 2 1:7 r3 e2
         4: FOLLOWING 2 1:8 r9 e2
         2: LEADING 2 1:7 r3 e2
         > FOLLOWING under 2
         5: LOOKING 5 0:0 r1 e0
         > 5: FOLLOWING 2 1:7 r3 e2
         look 2:4 2
         > 1 2 4 5: LOOKING 3 2:4 r4 e2",
    );
}

/// Votes for the same leader are counted together only after their peer epochs have been updated to
/// the same value (ZOOKEEPER-1732).
#[test]
fn non_looking_votes_for_different_epochs_are_not_combined() {
    check_script(
        3,
        5,
        "look 0:0 0
         > 1 2 4 5: LOOKING 3 0:0 r1 e0
         1: FOLLOWING 2 1:7 r3 e1
         4: FOLLOWING 2 1:7 r3 e2
         2: LEADING 2 1:7 r3 e2
         1: FOLLOWING 2 1:7 r3 e2
         > FOLLOWING under 2",
    );
}

#[test]
fn non_looking_votes_of_current_round_match_by_leader_only() {
    check_script(
        3,
        5,
        "look 0:0 0
         > 1 2 4 5: LOOKING 3 0:0 r1 e0
         1: FOLLOWING 2 0:0 r1 e0
         4: FOLLOWING 2 0:0 r1 e1
         2: LEADING 2 0:0 r1 e1
         > FOLLOWING under 2",
    );
}

#[test]
fn server_leads_if_followed_in_its_round() {
    check_script(
        2,
        3,
        "look 0:0 0
         > 1 3: LOOKING 2 0:0 r1 e0
         1: FOLLOWING 2 0:0 r1 e0
         > LEADING under 2",
    );
    // Votes from another round refer to this server's leadership before it crashed.
    check_script(
        2,
        3,
        "look 0:0 0
         > 1 3: LOOKING 2 0:0 r1 e0
         1: FOLLOWING 2 0:0 r2 e1
         3: FOLLOWING 2 0:0 r2 e1",
    );
}

#[test]
fn every_state_replies_to_looking_servers() {
    check_script(
        2,
        3,
        "look 1:5 1
         > 1 3: LOOKING 2 1:5 r1 e1
         1: LOOKING 2 1:5 r1 e1
         timeout # at 200
         > LEADING under 2
         3: LOOKING 3 1:4 r1 e1
         > 3: LEADING 2 1:5 r1 e1
         established 2
         3: LOOKING 3 1:4 r7 e1
         > 3: LEADING 2 1:5 r1 e2
         3: FOLLOWING 2 1:5 r1 e2
         3: LEADING 3 1:5 r1 e2
         3: OBSERVING 3 1:5 r1 e2
         3: ? 3 1:5 r1 e2
         state FOLLOWING
         3: LOOKING 3 1:4 r1 e1
         > 3: FOLLOWING 2 1:5 r1 e2
         state OBSERVING
         3: LOOKING 3 1:4 r1 e1
         > 3: OBSERVING 2 1:5 r1 e2",
    );
}

/// A stale vote from a running leader must be harmless, because the transport resends its last
/// message on each new connection (quorum.md 2.3).
#[test]
fn stale_vote_from_running_leader_is_harmless() {
    check_script(
        1,
        3,
        "look 1:16 1
         > 2 3: LOOKING 1 1:16 r1 e1
         2: LOOKING 2 0:0 r1 e0
         3: LOOKING 3 0:0 r1 e0
         2: LEADING 2 0:0 r1 e1
         3: FOLLOWING 2 0:0 r1 e1
         > FOLLOWING under 2",
    );
    // A stale vote that ranks highest still does not form a quorum.
    check_script(
        1,
        5,
        "look 1:5 1
         > 2 3 4 5: LOOKING 1 1:5 r1 e1
         2: LOOKING 2 1:9 r1 e1
         > 2 3 4 5: LOOKING 2 1:9 r1 e1
         3: FOLLOWING 2 1:9 r1 e2
         4: FOLLOWING 2 1:9 r1 e2
         5: FOLLOWING 2 1:9 r1 e2
         2: LEADING 2 1:9 r1 e2
         > FOLLOWING under 2",
    );
}

#[test]
fn legacy_short_notifications_are_accepted() {
    let whole = parse_notification("LEADING 2 1:7 r3 e2").to_bytes();
    let mut server = ScriptRunner {
        election: Election::new(election_settings(3, config_with_voters(1..=3))),
        now_ms: MonotonicMs(0),
    };
    let mut transcript = String::new();
    server.run_step("look 0:0 0", &mut transcript);
    for (from, length) in [(1, 28), (2, 40)] {
        let mut notification = Notification::parse(&whole[..length]).unwrap();
        assert_eq!(notification.version, 0);
        if from == 1 {
            assert_eq!(notification.peer_epoch, 1);
            notification.state = Some(PeerState::Following);
        }
        server
            .election
            .on_notification(MonotonicMs(0), ServerId(from), &notification);
    }
    // Both use the old format, so their epochs are compared, and one is derived from the zxid.
    server.record_outputs(&mut transcript);
    assert_eq!(transcript, "look 0:0 0\n> 1 2: LOOKING 3 0:0 r1 e0\n");
    server.run_step("1: FOLLOWING 2 1:7 r3 e7", &mut transcript);
    assert!(
        transcript.ends_with("> FOLLOWING under 2\n"),
        "{transcript}"
    );
}

#[test]
fn designated_leader_needs_no_round_and_can_be_joined() {
    check_script(
        1,
        3,
        "look 0:0 0
         > 2 3: LOOKING 1 0:0 r1 e0
         2: LOOKING 2 0:0 r1 e0
         > 2 3: LOOKING 2 0:0 r1 e0
         timeout # at 200
         > FOLLOWING under 2
         designate 1 2:6
         established 3
         3: LOOKING 3 0:0 r1 e0
         > 3: LEADING 1 2:6 r-1 e3",
    );
    check_script(
        3,
        3,
        "look 0:0 0
         > 1 2: LOOKING 3 0:0 r1 e0
         1: LEADING 1 2:6 r-1 e3
         2: FOLLOWING 1 2:5 r-1 e3
         > FOLLOWING under 1
         look 3:1 3
         > 1 2: LOOKING 3 3:1 r0 e3",
    );
}
