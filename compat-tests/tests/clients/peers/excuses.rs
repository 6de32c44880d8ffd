//! The tolerated failures of upstream tests. An entry with several tests has their combined rate.

use compat_tests::excuses::Excuse;
use compat_tests::excuses::ExcuseKind::{AlwaysFails, Race};

/// `testNewMembers` checks the same update, and is not excused.
const ENSEMBLE_TRACKER_RACE: &str = "the test reads the new configuration, and expects Curator's \
    background read to have updated the connect string by then. It follows within 0.1 s";

pub(super) const EXCUSES: &[Excuse] = &[
    // Apache: 11 of 340, and 54 of 60 when `start()` is delayed by 30 ms. None of 200 runs failed
    // when the rejection was delayed by 20 ms.
    Excuse {
        tests: &[
            "kazoo/tests/test_sasl.py::TestSASLDigestAuthentication::test_invalid_sasl_auth",
            "kazoo/tests/test_sasl.py::TestLegacySASLDigestAuthentication::test_invalid_sasl_auth",
        ],
        cause: "kazoo's start() wakes up on connection and then rechecks the state, and the \
                rejection may arrive in between",
        messages: &["KazooTimeoutError"],
        kind: Race {
            failures: 23,
            runs: 340,
        },
    },
    // Apache: 7 of 154 as a one-member ensemble, and 0 of 335 standalone, where reads wait for all
    // earlier writes.
    Excuse {
        tests: &["TestPersistentEphemeralNode.testRecreatesNodeWhenSessionReconnectsMultipleTimes"],
        cause: "the test mistakes a late Curator write for the znode's deletion and checks \
                twice, and the session may end in between",
        messages: &["node should exist: /test/foo"],
        kind: Race {
            failures: 2,
            runs: 231,
        },
    },
    // Apache, which responds later: 0 of 39.
    Excuse {
        tests: &["TestSharedCount.testMultiClients"],
        cause: "the test reads a znode to flush the connection event before adding its listener, \
                but the response may overtake the event, so the listener also receives the initial \
                value, 10",
        messages: &["expected: <[10, "],
        kind: Race {
            failures: 20,
            runs: 54,
        },
    },
    // Apache: 1 of 8. The Java client pauses for 1.1 to 2.1 s before it reconnects. Of 100 clients, 2 were
    // late after restarts of 0.1 s, and none after Apache's restarts of 1 s.
    Excuse {
        tests: &["TestSharedCount.testDisconnectReconnectEventDoesNotFireValueWatcher"],
        cause: "the test counts events that arrive on a different thread than the response it \
                waits for, and allows 2 s after a restart for a client that may pause for 2.1 s",
        messages: &[
            "expected: <2> but was: <1>",
            // The wait for the reconnection, in Curator 5.9.0.
            "but was: <false> at TestSharedCount.java:374",
        ],
        kind: Race {
            failures: 2,
            runs: 8,
        },
    },
    // Apache: 0 of 18.
    Excuse {
        tests: &["TestLeaderLatch.testResettingOfLeadershipAfterConcurrentLeadershipChange"],
        cause: "the test resets two latches: one deletes its znode, while the other first \
                releases leadership on a new thread. With a faster server, the second becomes \
                leader earlier and then releases the leadership that the test expects",
        messages: &[
            "expected: <true> but was: <false>",
            "but was: <TestEvent{eventType=LOST_LEADERSHIP, id='id1'}>",
        ],
        kind: Race {
            failures: 2,
            runs: 24,
        },
    },
    // Apache: 0 of 10. The same steps with timeouts of 80 ms failed in 456 of 1,500 rounds, and in
    // 398 on Apache. The second thread never had the lock before the first began to release it.
    Excuse {
        tests: &["TestInterProcessMutex.testReentrant2Threads"],
        cause: "one thread holds the lock for 10 s while another waits 10 s for it, so the second \
                may acquire it before the first asserts that it is free",
        messages: &["expected: <false> but was: <true>"],
        kind: Race {
            failures: 1,
            runs: 20,
        },
    },
    // Apache: 2 of 8.
    Excuse {
        tests: &["TestLeaderLatch.testCallbackNotifyLeader"],
        cause: "the test reads a counter before its executor has run the last callback",
        messages: &["expected: <16> but was: <17>"],
        kind: Race {
            failures: 2,
            runs: 16,
        },
    },
    // Apache: 2 of 16. With pauses of 50 ms on the client's event thread, both servers show it in 10 of
    // 10 rounds. No message is consumed twice.
    Excuse {
        tests: &["TestDistributedQueue.testCustomExecutor"],
        cause: "the queue reads its cached list of items before the event thread has refreshed \
                it, and the test counts the attempt on a deleted item as a second use",
        messages: &["AssertionFailedError: [queue-"],
        kind: Race {
            failures: 1,
            runs: 16,
        },
    },
    // Apache, which responds later: 0 of 8. Both rates include the next test.
    Excuse {
        tests: &[
            "TestReconfiguration.testAdd",
            "TestReconfiguration.testAddAndRemove",
            "TestReconfiguration.testAddAsync",
        ],
        cause: ENSEMBLE_TRACKER_RACE,
        messages: &["> but was: <127.0.0.1:"],
        kind: Race {
            failures: 14,
            runs: 32,
        },
    },
    Excuse {
        tests: &["TestReconfiguration.testRemoveWithChroot"],
        cause: ENSEMBLE_TRACKER_RACE,
        messages: &["/pretty-long-chroot> but was: <127.0.0.1:"],
        kind: Race {
            failures: 14,
            runs: 32,
        },
    },
    // Apache: 2 of 20.
    Excuse {
        tests: &["TestReconfiguration.testBasicGetConfig"],
        cause: ENSEMBLE_TRACKER_RACE,
        messages: &["> but was: <127.0.0.1:"],
        kind: Race {
            failures: 1,
            runs: 20,
        },
    },
    // Apache: 0 of 14. With a pause of 20 ms before the listener is added, both servers miss the event in
    // 20 of 20 rounds. With the listener added first, Oxkeeper misses it in 0 of 100.
    Excuse {
        tests: &["TestEnabledSessionExpiredState.testInjectedWatchedEvent"],
        cause: "the test adds its listener after it starts the client, which may have connected \
                by then",
        messages: &["expected: <null> but was: <CONNECTED>"],
        kind: Race {
            failures: 1,
            runs: 14,
        },
    },
    // Apache: 2 of 5.
    Excuse {
        tests: &["TestIntegration_DNSHostProviderReconnect"],
        cause: "the test kills its server and sends a write at once, which fails if the client \
                has not noticed the disconnect yet",
        messages: &["zk: connection closed"],
        kind: Race {
            failures: 1,
            runs: 22,
        },
    },
    Excuse {
        tests: &[
            "TestLeaderSelectorEdges.createProtectedNodeInBackgroundTest",
            "TestLeaderSelectorEdges.createProtectedNodeInBackgroundTestNoRetry",
            "TestLeaderSelectorEdges.flappingTest",
        ],
        cause: "the test loads its own Java class into the server",
        messages: &[
            "Connection has not been lost",
            "Callback has not been called",
        ],
        kind: AlwaysFails,
    },
    Excuse {
        tests: &[
            "test_zookeeper_old_server::case_1_version_3_3",
            "test_zookeeper_old_server::case_2_version_3_4",
        ],
        cause: "the test needs ZooKeeper 3.3 or 3.4",
        messages: &["tests/zookeeper.rs:1258:"],
        kind: AlwaysFails,
    },
    Excuse {
        tests: &["ReconfigBackupTest.testBackupStatic"],
        cause: "the test compares zoo.cfg.bak with the file that it wrote, to which the harness \
                must add reconfigEnabled",
        messages: &["  reconfigEnabled=true  standaloneEnabled=true >"],
        kind: AlwaysFails,
    },
];
