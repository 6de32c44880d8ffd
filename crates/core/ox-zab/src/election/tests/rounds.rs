//! Vote ordering, resending, and transitions between rounds.

use ox_proto::time::MonotonicMs;

use super::*;

#[test]
fn votes_are_ordered_by_epoch_zxid_and_id() {
    check_script(
        2,
        5,
        "look 1:5 1
         > 1 3 4 5: LOOKING 2 1:5 r1 e1
         1: LOOKING 1 1:5 r1 e1
         3: LOOKING 3 1:4 r1 e1
         4: LOOKING 4 1:5 r1 e1
         > 1 3 4 5: LOOKING 4 1:5 r1 e1
         1: LOOKING 1 1:6 r1 e1
         > 1 3 4 5: LOOKING 1 1:6 r1 e1
         5: LOOKING 5 1:2 r1 e2
         > 1 3 4 5: LOOKING 5 1:2 r1 e2",
    );
}

#[test]
fn vote_is_resent_with_exponential_backoff() {
    check_script(
        1,
        3,
        "look 0:0 0
         > 2 3: LOOKING 1 0:0 r1 e0
         timeout # at 200
         > 2 3: LOOKING 1 0:0 r1 e0
         timeout undelivered # at 600
         > dial all
         timeout # at 1400
         > 2 3: LOOKING 1 0:0 r1 e0
         timeout # at 3000
         > 2 3: LOOKING 1 0:0 r1 e0
         timeout # at 6200
         > 2 3: LOOKING 1 0:0 r1 e0
         timeout # at 12600
         > 2 3: LOOKING 1 0:0 r1 e0
         timeout # at 25400
         > 2 3: LOOKING 1 0:0 r1 e0
         timeout # at 51000
         > 2 3: LOOKING 1 0:0 r1 e0
         timeout # at 102200
         > 2 3: LOOKING 1 0:0 r1 e0
         timeout # at 162200
         > 2 3: LOOKING 1 0:0 r1 e0",
    );
}

#[test]
fn earlier_round_gets_reply_and_later_round_is_joined() {
    check_script(
        1,
        4,
        "look 1:5 1
         > 2 3 4: LOOKING 1 1:5 r1 e1
         2: LOOKING 2 1:3 r5 e1
         > 2 3 4: LOOKING 1 1:5 r5 e1
         3: LOOKING 3 1:9 r4 e1
         > 3: LOOKING 1 1:5 r5 e1
         3: LOOKING 3 1:6 r5 e1
         > 2 3 4: LOOKING 3 1:6 r5 e1
         2: LOOKING 3 1:6 r6 e1
         > 2 3 4: LOOKING 3 1:6 r6 e1
         3: LOOKING 3 1:6 r6 e1
         timeout # at 200
         > FOLLOWING under 3
         look 1:6 1
         > 2 3 4: LOOKING 1 1:6 r7 e1",
    );
}

/// When this server joins a later round, it compares the received vote with its own initial vote,
/// not with the vote that it last sent.
#[test]
fn joining_later_round_resets_proposal() {
    check_script(
        1,
        5,
        "look 1:5 1
         > 2 3 4 5: LOOKING 1 1:5 r1 e1
         4: LOOKING 4 9:9 r1 e9
         > 2 3 4 5: LOOKING 4 9:9 r1 e9
         2: LOOKING 2 1:7 r2 e1
         > 2 3 4 5: LOOKING 2 1:7 r2 e1
         3: LOOKING 3 1:2 r3 e1
         > 2 3 4 5: LOOKING 1 1:5 r3 e1",
    );
}

#[test]
fn votes_of_servers_without_a_database_are_ignored() {
    check_script(
        1,
        3,
        "look 0:0 0
         > 2 3: LOOKING 1 0:0 r1 e0
         2: LOOKING 2 none r1 e-1
         2: LOOKING 2 none r8 e-1
         3: LOOKING 1 0:0 r1 e0
         timeout # at 200
         > LEADING under 1",
    );
    check_script(
        1,
        3,
        "look none -1
         > 2 3: LOOKING 1 none r1 e-1
         2: LOOKING 2 0:0 r1 e0
         3: LOOKING 2 0:0 r1 e0
         3: LOOKING 1 none r1 e-1
         timeout # at 200
         > 2 3: LOOKING 1 none r1 e-1
         2: LEADING 2 0:0 r1 e1
         3: FOLLOWING 2 0:0 r1 e1
         > FOLLOWING under 2",
    );
}

#[test]
fn next_round_votes_are_buffered_for_one_resend_interval() {
    let elected = "look 0:0 0
         > 2 3: LOOKING 1 0:0 r1 e0
         3: LOOKING 3 0:0 r1 e0
         > 2 3: LOOKING 3 0:0 r1 e0
         timeout # at 200
         > FOLLOWING under 3
         established 1";
    let early = "2: LOOKING 2 1:5 r2 e1
         > 2: FOLLOWING 3 0:0 r1 e1";
    let later = "2: LOOKING 2 1:5 r3 e1
         > 2: FOLLOWING 3 0:0 r1 e1";
    let look = "look 1:5 1
         > 2 3: LOOKING 1 1:5 r2 e1";
    let counted = "> 2 3: LOOKING 2 1:5 r2 e1
         > FOLLOWING under 2";
    let closed = "closed 3
         after 200";
    check_script(1, 3, &[elected, early, closed, look, counted].join("\n"));
    check_script(1, 3, &[elected, early, "after 201", look].join("\n"));
    check_script(1, 3, &[elected, later, look].join("\n"));
    check_script(1, 3, &[elected, early, "established 1", look].join("\n"));
}

/// Votes received while this server waits for a slow disk must be kept, because an isolated sender
/// may resend its vote only once a minute.
#[test]
fn votes_received_while_waiting_for_disk_never_expire() {
    let elected = "look 0:0 0
         > 2 3: LOOKING 1 0:0 r1 e0
         3: LOOKING 3 0:0 r1 e0
         > 2 3: LOOKING 3 0:0 r1 e0
         timeout # at 200
         > FOLLOWING under 3
         established 1
         state LOOKING
         closed 3";
    let look = "after 5000
         look 1:5 1
         > 2 3: LOOKING 1 1:5 r2 e1";
    let counted = "> 2 3: LOOKING 2 1:5 r2 e1
         > FOLLOWING under 2";
    let vote = "2: LOOKING 2 1:5 r2 e1";
    check_script(1, 3, &[elected, vote, look, counted].join("\n"));
    // A vote from the finished round is ignored.
    let of_old = "2: LOOKING 2 1:5 r1 e1";
    check_script(1, 3, &[elected, of_old, look].join("\n"));
    let later = "2: LOOKING 2 1:5 r7 e1";
    let joined = "> 2 3: LOOKING 2 1:5 r7 e1
         > FOLLOWING under 2";
    check_script(1, 3, &[elected, later, look, joined].join("\n"));
}

#[test]
fn missed_vote_is_resent_once() {
    check_script(
        2,
        3,
        "look 1:5 1
         > 1 3: LOOKING 2 1:5 r1 e1
         1: LOOKING 1 1:4 r1 e1
         1: FOLLOWING 3 1:0 r0 e1
         1: LOOKING 1 1:4 r1 e1
         1: LOOKING 1 1:3 r1 e1
         > 1: LOOKING 2 1:5 r1 e1
         1: LOOKING 1 1:3 r1 e1
         3: LOOKING 3 1:3 r1 e1
         1: LOOKING 2 1:5 r1 e1
         > LEADING under 2",
    );
}

#[test]
fn aborted_round_elects_no_leader() {
    check_script(
        1,
        3,
        "look 0:0 0
         > 2 3: LOOKING 1 0:0 r1 e0
         2: LOOKING 2 0:0 r1 e0
         > 2 3: LOOKING 2 0:0 r1 e0
         state LOOKING
         closed 3
         3: LOOKING 2 0:0 r1 e0
         3: LEADING 3 0:0 r1 e0
         3: LOOKING 3 0:0 r0 e0",
    );
}

#[test]
fn round_number_does_not_overflow() {
    check_script(
        1,
        3,
        "look 0:0 0
         > 2 3: LOOKING 1 0:0 r1 e0
         2: LOOKING 2 0:0 r9223372036854775807 e0
         > 2 3: LOOKING 2 0:0 r9223372036854775807 e0
         timeout # at 200
         > FOLLOWING under 2
         look 0:0 0
         > 2 3: LOOKING 1 0:0 r9223372036854775807 e0",
    );
}

#[test]
fn state_is_bounded_by_voter_count() {
    let mut election = Election::new(election_settings(1, config_with_voters(1..=3)));
    election.start_round(MonotonicMs(0), Zxid::ZERO, 0);
    for server in 2..2000 {
        for state in ["LOOKING", "FOLLOWING", "LEADING", "OBSERVING", "?"] {
            let notification = parse_notification(&format!("{state} {server} 0:0 r1 e0"));
            election.on_notification(MonotonicMs(0), ServerId(server), &notification);
            election.on_closed(MonotonicMs(0), ServerId(server));
            while election.poll_output().is_some() {}
        }
    }
    election.set_state(PeerState::Following);
    for server in 2..2000 {
        election.on_notification(
            MonotonicMs(0),
            ServerId(server),
            &parse_notification("LOOKING 2 0:0 r2 e0"),
        );
        while election.poll_output().is_some() {}
    }
    assert!(election.presence.len() <= 3 && election.early.len() <= 3);
}
