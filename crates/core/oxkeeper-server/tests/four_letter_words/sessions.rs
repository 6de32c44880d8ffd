//! `dump`, `wchs`, `wchc` and `wchp`: sessions, ephemeral nodes and watches.

use std::collections::BTreeMap;

use jiff::tz::TimeZone;
use ox_proto::SessionId;
use ox_server::four_letter::*;
use ox_session::WatchCounts;

use crate::four_letter_words::{
    FIRST_SESSION, SECOND_SESSION, assert_matches_golden_file, loopback_address,
};

type PathsBySession = Vec<(SessionId, Vec<String>)>;

/// Passes the groups to `out`, as a stepped report does.
fn write_paths(mut out: GroupedText, groups: &[(SessionId, Vec<String>)]) -> String {
    for (session, paths) in groups {
        out.begin_group(ReportValue::Session(*session));
        for path in paths {
            out.add_entry(ReportValue::Path(path));
        }
    }
    out.text
}

fn format_dump(report: &SessionDump, ephemerals: &PathsBySession) -> String {
    let start = format_dump_start(report, ephemerals.len(), &TimeZone::UTC);
    let text = write_paths(GroupedText::for_ephemerals(start), ephemerals);
    text + &format_dump_end(report, &TimeZone::UTC)
}

#[test]
fn standalone_dump_matches_apache() {
    // Apache ZooKeeper also lists empty buckets, so this dump includes them.
    let path = |path: &str| path.to_owned();
    let ephemerals = vec![
        (SECOND_SESSION, vec![path("/app/eph-b")]),
        (
            FIRST_SESSION,
            vec![path("/app/leader"), path("/app/locks/lock-0000000001")],
        ),
    ];
    let report = SessionDump {
        local: None,
        global: GlobalSessions::ByExpiry(BTreeMap::from([
            (1_795_341_315_000, vec![]),
            (1_795_341_317_000, vec![FIRST_SESSION, SECOND_SESSION]),
        ])),
        connections: BTreeMap::from([
            (1_795_341_315_000, vec![]),
            (
                1_795_341_325_000,
                vec![
                    (loopback_address(60_800), FIRST_SESSION),
                    (loopback_address(60_816), SECOND_SESSION),
                    (loopback_address(60_832), SessionId::NONE),
                ],
            ),
        ]),
    };
    assert_matches_golden_file("standalone.dump", &format_dump(&report, &ephemerals));
}

fn sample_ephemerals_by_session() -> PathsBySession {
    let path = |path: &str| path.to_owned();
    vec![
        (SessionId(0x0300_000b_0fae_0001), vec![path("/app/eph-b")]),
        (
            SessionId(0x0300_000b_0fae_0000),
            vec![path("/app/leader"), path("/app/locks/lock-0000000000")],
        ),
        (SessionId(0x0100_000b_0d56_0000), vec![path("/app/eph-d")]),
    ]
}

const MEMBER_SESSIONS: [SessionId; 4] = [
    SessionId(0x0100_000b_0d56_0000),
    SessionId(0x0300_000b_0fae_0002),
    SessionId(0x0300_000b_0fae_0000),
    SessionId(0x0300_000b_0fae_0001),
];

#[test]
fn dump_shows_expiry_on_leader_and_timeouts_on_learners() {
    const EXPIRY_TIME_MS: i64 = 1_795_341_315_000;
    let ephemerals = sample_ephemerals_by_session();
    let leader = SessionDump {
        local: None,
        global: GlobalSessions::ByExpiry(BTreeMap::from([(
            EXPIRY_TIME_MS,
            MEMBER_SESSIONS.to_vec(),
        )])),
        connections: BTreeMap::from([(
            EXPIRY_TIME_MS,
            vec![
                (loopback_address(42_914), MEMBER_SESSIONS[2]),
                (loopback_address(42_924), MEMBER_SESSIONS[3]),
                (loopback_address(42_928), MEMBER_SESSIONS[1]),
                (loopback_address(42_954), SessionId::NONE),
            ],
        )]),
    };
    assert_matches_golden_file("leader.dump", &format_dump(&leader, &ephemerals));
    let timeouts = MEMBER_SESSIONS.map(|session| (session, 10_000));
    let follower = SessionDump {
        global: GlobalSessions::ByTimeout(timeouts.into()),
        connections: BTreeMap::from([(
            EXPIRY_TIME_MS,
            vec![
                (loopback_address(34_978), SessionId::NONE),
                (loopback_address(34_936), MEMBER_SESSIONS[0]),
            ],
        )]),
        ..leader.clone()
    };
    assert_matches_golden_file("follower.dump", &format_dump(&follower, &ephemerals));

    // With local sessions, both trackers are labelled.
    let some = BTreeMap::from([(EXPIRY_TIME_MS, vec![FIRST_SESSION])]);
    let text = |global| {
        let local = Some(some.clone());
        let report = SessionDump {
            local,
            global,
            ..leader.clone()
        };
        format_dump(&report, &ephemerals)
    };
    let begins = "SessionTracker dump:\nLocal Session Sets (1)/(1):\n1 expire at ";
    let leading = text(leader.global.clone());
    assert!(leading.starts_with(begins), "{leading}");
    assert!(
        leading.contains("\nGlobal Session Sets (1)/(4):\n"),
        "{leading}"
    );
    let learning = text(follower.global);
    assert!(learning.starts_with(begins), "{learning}");
    assert!(learning.contains("\nGlobal Sessions(4):\n"), "{learning}");
}

#[test]
fn watch_commands_match_apache() {
    let by_session = [
        (FIRST_SESSION, vec!["/app/config".to_owned()]),
        (
            SECOND_SESSION,
            vec!["/app/missing".to_owned(), "/app/config".to_owned()],
        ),
    ];
    let by_path = [
        ("/app/missing".to_owned(), vec![SECOND_SESSION]),
        (
            "/app/config".to_owned(),
            vec![SECOND_SESSION, FIRST_SESSION],
        ),
    ];
    assert_matches_golden_file(
        "standalone.wchs",
        &format_wchs_response(WatchCounts {
            clients: 2,
            paths: 2,
            watches: 3,
        }),
    );
    let text = write_paths(GroupedText::for_watches(), &by_session);
    assert_matches_golden_file("standalone.wchc", &(text + WATCH_LIST_END));
    let mut out = GroupedText::for_watches();
    for (path, sessions) in &by_path {
        out.begin_group(ReportValue::Path(path));
        for &session in sessions {
            out.add_entry(ReportValue::Session(session));
        }
    }
    assert_matches_golden_file("standalone.wchp", &(out.text + WATCH_LIST_END));
}
