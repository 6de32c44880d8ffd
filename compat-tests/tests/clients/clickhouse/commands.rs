//! Tests ClickHouse Keeper's four-letter words, and its variants of `mntr` and `dirs`.

use std::fs;

use compat_tests::ensemble::{EnsembleBuilder, MemberRole, wait_for};
use compat_tests::server::{ServerKind, ServerSetup};
use compat_tests::suite::SkipReason;
use compat_tests::txnlog;
use compat_tests::wire::Client;

use super::EXTENSIONS_KEY;

const WHITELIST_KEY: &str = "4lw.commands.whitelist";

/// Returns the value of `key` in a response, if it is an integer.
fn integer(response: &str, key: &str) -> Option<i64> {
    let mut lines = response
        .lines()
        .filter_map(|line| line.split_once(['\t', ':']));
    lines.find(|(name, _)| *name == key)?.1.trim().parse().ok()
}

pub(crate) fn keeper_words_need_the_key_and_the_whitelist() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let setup = ServerSetup::new(ServerKind::Oxkeeper, home.path());
    let named = setup.clone().with_config(WHITELIST_KEY, "*,csnp,rqld,ydld");
    let server = named.start()?;
    let send = |word| server.four_letter_word(word).unwrap_or_default();
    for word in ["ftfl", "lgif", "csnp", "rqld", "ydld"] {
        assert_eq!(send(word), "", "{word}");
    }
    assert!(send("mntr").contains("zk_avg_latency\t0.0"));
    assert_eq!(send("dirs").lines().count(), 2);
    server.terminate();

    let setup = setup.with_config("clickhouse.availabilityZone", "eu-1a");
    let setup = setup.with_config("clickhouse.maxReadBytes", "8000000");
    let server = setup.with_config(EXTENSIONS_KEY, "true").start()?;
    let send = |word| server.four_letter_word(word).expect("a response");
    for word in ["csnp", "rqld", "ydld"] {
        let refusal = format!("{word} is not executed because it is not in the whitelist.\n");
        assert_eq!(send(word), refusal);
    }
    let mut client = Client::connect(server.address());
    let mut read = |path| client.get(path).and_then(|(data, _)| data).expect(path);
    assert_eq!(read("/keeper/availability_zone"), b"eu-1a");
    assert_eq!(read("/keeper/max_request_size"), b"2000000");
    let flags = read("/keeper/feature_flags");
    let bits: String = send("ftfl")
        .lines()
        .filter_map(|it| it.chars().last())
        .collect();
    assert_eq!(bits, format!("{:08b}{:08b}", flags[0], flags[1]));
    assert!(send("ftfl").starts_with("filtered_list\t1\nmulti_read\t1\n"));
    assert!(integer(&send("mntr"), "zk_avg_latency").is_some());
    let dirs = send("dirs");
    for (keeper, apache) in [
        ("snapshot_dir_size", "datadir_size"),
        ("log_dir_size", "logdir_size"),
    ] {
        let size = integer(&dirs, keeper);
        assert!(size.is_some() && size == integer(&dirs, apache), "{dirs}");
    }
    Ok(())
}

pub(crate) fn keeper_words_snapshot_and_move_the_leader() -> Result<(), SkipReason> {
    let mut ensemble = EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_config(EXTENSIONS_KEY, "true")
        .with_config(WHITELIST_KEY, "*,csnp,rqld,ydld")
        .with_config("audit.enable", "true")
        .build();
    for sid in ensemble.server_ids() {
        let directory = ensemble.home_dir(sid).display().to_string();
        ensemble.update_setup(sid, |it| it.with_property("zookeeper.log.dir", &directory));
    }
    let audit_logs: Vec<_> = (1..=3)
        .map(|sid| ensemble.home_dir(sid).join("zookeeper_audit.log"))
        .collect();
    let wait_for_audit = |sid: usize, operation: &str, result: &str| {
        let line = format!("user=4lw\tip=127.0.0.1\toperation={operation}\tresult={result}");
        wait_for(&line, || {
            let log = fs::read_to_string(&audit_logs[sid - 1]).ok()?;
            log.contains(&line).then_some(())
        });
    };

    // One member is not a quorum.
    ensemble.start(1)?;
    for (word, operation, response) in [
        (
            "csnp",
            "snapshot",
            "Failed to schedule snapshot creation task.",
        ),
        (
            "rqld",
            "requestLeadership",
            "Failed to send leadership request to leader.",
        ),
        (
            "ydld",
            "yieldLeadership",
            "Failed to send yield leadership request to leader.",
        ),
    ] {
        let answer = || Some(ensemble.send_four_letter_word(1, word)).filter(|it| !it.is_empty());
        assert_eq!(wait_for(word, answer), response);
        wait_for_audit(1, operation, "failure");
    }
    assert!(
        ensemble
            .send_four_letter_word(1, "lgif")
            .contains("not currently serving")
    );

    ensemble.start_all()?;
    let send = |sid, word| ensemble.send_four_letter_word(sid, word);
    let wait_for_followers = |leader| {
        let followers = || integer(&send(leader, "mntr"), "zk_followers");
        wait_for("two followers", || followers().filter(|&count| count == 2));
    };
    let (leader, follower) = (ensemble.wait_for_leader(), ensemble.learner_ids()[0]);
    wait_for_followers(leader);
    assert_eq!(integer(&send(follower, "mntr"), "zk_followers"), None);

    let mut client = Client::connect(ensemble.client_address(follower));
    client.create("/written", b"", 0);
    client.close();
    let zxid = ensemble.wait_for_same_zxid();
    txnlog::wait_until_logged(&ensemble.data_dir(follower), zxid);
    let positions = send(follower, "lgif");
    assert_eq!(integer(&positions, "last_committed_log_idx"), Some(zxid));
    assert_eq!(integer(&positions, "last_log_term"), Some(zxid >> 32));
    assert_eq!(integer(&positions, "first_log_idx"), Some(zxid - 2));
    assert!(integer(&positions, "last_snapshot_idx") < Some(zxid));
    assert_eq!(send(follower, "csnp"), zxid.to_string());
    wait_for("the snapshot", || {
        integer(&send(follower, "lgif"), "last_snapshot_idx").filter(|&it| it == zxid)
    });
    wait_for_audit(follower, "snapshot", "success");

    // A transfer is abandoned if the successor needs more than 1 s, as it may on a busy machine.
    let send_until = |sid, word, response: &str| {
        wait_for(response, || (send(sid, word) == response).then_some(()));
    };
    let yielded = "Sent yield leadership request to leader.";
    assert_eq!(send(follower, "ydld"), yielded);
    assert_eq!(ensemble.wait_for_leader(), leader);
    send_until(follower, "rqld", "Sent leadership request to leader.");
    wait_for_followers(follower);
    wait_for_audit(follower, "requestLeadership", "success");
    send_until(follower, "ydld", yielded);
    assert_ne!(ensemble.query_role(follower), Some(MemberRole::Leader));
    wait_for_audit(follower, "yieldLeadership", "success");
    Ok(())
}
