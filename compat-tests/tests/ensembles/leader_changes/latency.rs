//! Tests which statistics an election resets.

use std::thread;
use std::time::Duration;

use compat_tests::ensemble::wait_for;
use compat_tests::mntr::parse_mntr;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{op, set_data_body};

use super::cluster::Cluster;
use super::session::Session;

const HANG_MS: u16 = 2000;

pub(super) fn election_resets_the_latency_but_no_counter() -> Result<(), SkipReason> {
    let mut cluster = Cluster::start(&[])?;
    let (leader, [follower, _]) = cluster.roles();
    let mut session = Session::open(&cluster, follower);
    let stats_after = |cluster: &Cluster, writes: usize| {
        wait_for("the writes to be counted", || {
            let text = cluster.ensemble.send_four_letter_word(follower, "mntr");
            let stats = parse_mntr(&text);
            (stats.get("zk_cnt_updatelatency") == Some(&writes))
                .then(|| (stats["zk_max_latency"], stats["zk_max_updatelatency"]))
        })
    };
    session.set("/");
    assert_ne!(stats_after(&cluster, 2).0, 0);

    cluster.ensemble.pause(leader);
    session.send(op::SET_DATA, &set_data_body("/", b"held", -1));
    thread::sleep(Duration::from_millis(HANG_MS.into()));
    cluster.ensemble.kill(leader);
    assert_eq!(session.receive().error, 0);
    let (max_latency, max_update_latency) = stats_after(&cluster, 3);
    assert_eq!(max_latency, 0);
    assert!(usize::from(HANG_MS / 2) < max_update_latency);

    session.set("/");
    assert_ne!(stats_after(&cluster, 4).0, 0);
    Ok(())
}
