//! Tests a follower whose clients write faster than it can send to its leader.

use std::thread;

use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{op, set_data_body};

use super::cluster::Cluster;
use super::session::Session;

pub(super) fn forwarded_writes_do_not_disconnect_a_follower() -> Result<(), SkipReason> {
    let settings = [
        ("tickTime", "1000"),
        ("syncLimit", "5"),
        ("maxSessionTimeout", "120000"),
    ];
    let mut cluster = Cluster::configure([ServerKind::Oxkeeper; 3], &settings);
    for sid in cluster.ensemble.server_ids() {
        cluster.ensemble.update_setup(sid, |setup| {
            setup.with_property("jute.maxbuffer", "8000000")
        });
    }
    cluster.ensemble.start_all()?;
    let (leader, [follower, _]) = cluster.roles();
    let mut sessions: Vec<_> = (0..24).map(|_| Session::open(&cluster, follower)).collect();
    let write = |session: &mut Session, bytes| {
        session.call(op::SET_DATA, &set_data_body("/", &vec![1; bytes], -1));
    };
    // This request alone exceeds the limit on forwarded requests.
    write(&mut sessions[0], 7_000_000);

    // The link carries 12 MB within `syncLimit`, and the clients keep 24 MB in flight.
    cluster.relay(follower, leader).limit_uplink(2_400_000);
    thread::scope(|scope| {
        for session in &mut sessions {
            scope.spawn(|| (0..2).for_each(|_| write(session, 1_000_000)));
        }
    });
    let log = cluster.ensemble.read_log(leader);
    assert!(!log.contains("not acknowledged within syncLimit"), "{log}");
    Ok(())
}
