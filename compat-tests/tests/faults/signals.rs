//! Tests ensemble members that are killed or paused.

use std::time::{Duration, Instant};

use compat_tests::ensemble::ServerId;
use compat_tests::faults::seeded_rng;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{Client, create_request_body, op};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

use crate::faults::load::{EnsembleUnderLoad, Load, three_voter_ensemble_builder};

/// A process pause duration that is longer than both `syncLimit` (2 s) and the workload's session
/// timeout (6 s).
const LONG_PAUSE: Duration = Duration::from_millis(6_500);
/// A process pause duration that is longer than `syncLimit` but shorter than the session timeout.
const MEDIUM_PAUSE: Duration = Duration::from_millis(2_500);
/// A process pause duration that is shorter than both `syncLimit` and the session timeout, so the
/// other members may not notice the pause.
const SHORT_PAUSE: Duration = Duration::from_millis(500);

/// Kills one, two or all three members with SIGKILL at random times.
pub(crate) fn kill_random_members(load: Load) -> Result<(), SkipReason> {
    let rounds = load.rounds("OX_ENSEMBLE_KILLS", 3);
    let mut random = seeded_rng();
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut loaded =
        EnsembleUnderLoad::start_with(load, &three_voter_ensemble_builder(), home.path())?;
    let mut killed = [0; 4];
    for _ in 0..rounds {
        loaded.run_writes(20);
        std::thread::sleep(Duration::from_micros(random.random_range(0..50_000)));
        let victims = random_members(&mut random);
        victims.iter().for_each(|sid| loaded.ensemble.kill(*sid));
        killed[victims.len()] += 1;
        if victims.len() == 1 {
            loaded.run_writes(1);
        }
        for sid in victims {
            loaded.ensemble.start(sid)?;
        }
        loaded.wait_for_recovery();
    }
    let what = format!("kill -9 (1, 2, 3 members: {:?})", &killed[1..]);
    loaded.stop_and_verify(rounds, &what)?;
    Ok(())
}

/// Picks one, two or all three members.
fn random_members(rng: &mut StdRng) -> Vec<ServerId> {
    let count = rng.random_range(1..=3);
    [1, 2, 3].sample(rng, count).copied().collect()
}

/// Pauses the leader or a follower with SIGSTOP. After resuming, a paused leader may acknowledge
/// its pending requests only if it is still the leader.
pub(crate) fn pause_random_members(load: Load) -> Result<(), SkipReason> {
    let rounds = load.rounds("OX_PAUSES", 2);
    let mut random = seeded_rng();
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut loaded =
        EnsembleUnderLoad::start_with(load, &three_voter_ensemble_builder(), home.path())?;
    let mut accepted = Vec::new();
    let mut reported = (0, 0);
    for round in 0..rounds {
        loaded.run_writes(20);
        let leader = loaded.ensemble.wait_for_leader();
        let sid = loaded.choose_member(round, leader, &mut random);
        // Each duration is used for the leader and for a follower.
        let length = [LONG_PAUSE, MEDIUM_PAUSE, SHORT_PAUSE][round % 3];
        let mut client = Client::connect(loaded.ensemble.client_address(sid));
        loaded.ensemble.pause(sid);
        let started = Instant::now();
        let path = format!("/asked-in-its-sleep-{round}");
        client.send(op::CREATE, &create_request_body(&path, b"", 0));
        if sid != leader || SHORT_PAUSE < length {
            // The others continue meanwhile, after an election if the leader is stopped.
            loaded.run_writes(1);
        }
        std::thread::sleep(length.saturating_sub(started.elapsed()));
        loaded.ensemble.resume(sid);
        match client.receive_reply_with_timeout(Duration::from_secs(5)) {
            Ok(reply) => {
                assert_eq!(reply.error, 0, "create {path}");
                accepted.push(path);
                reported.0 += 1;
            }
            Err(_) => reported.1 += 1,
        }
        loaded.wait_for_recovery();
    }
    let mut client = Client::connect(
        loaded
            .ensemble
            .client_address(loaded.ensemble.wait_for_leader()),
    );
    for path in accepted {
        assert!(client.get(&path).is_some(), "{path} was acknowledged");
    }
    print_line(format!(
        "   of the writes sent to paused servers, {} were acknowledged and kept, and {} \
         lost their connection",
        reported.0, reported.1
    ));
    loaded.stop_and_verify(rounds, "SIGSTOP for 0.5, 2.5 and 6.5 s")?;
    Ok(())
}
