//! Measures the disconnects and stalls of real clients on followers while the leader is replaced.
//! On Oxkeeper, any disconnect fails the test.
//!
//! Leadership moves, so every round opens new sessions on the current followers. The suite needs an
//! idle machine, and is skipped unless `OX_LEADER_CHANGES` sets the number of rounds. `make
//! compat-failover` sets it.

mod driver;
mod report;

use std::time::Instant;

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId};
use compat_tests::programs::{assert_succeeds, oxkeeper_command};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase, count_from_env, print_line};
use compat_tests::test_cases;
use compat_tests::wire::Client;

use crate::clients::failover::driver::{Driver, RoundResult};
use crate::clients::failover::report::{TABLE_HEADER, format_cells};

/// Apache ZooKeeper needs `syncLimit` to detect a frozen leader, so that fault gets fewer rounds.
const ROUNDS_PER_FREEZE: usize = 20;

#[derive(Clone, Copy)]
enum Fault {
    Kill,
    /// Apache ZooKeeper has no transfer, so its leader is stopped with SIGTERM.
    Transfer,
    Freeze,
}

impl Fault {
    fn name(self) -> &'static str {
        match self {
            Self::Kill => "SIGKILL",
            Self::Transfer => "transfer",
            Self::Freeze => "SIGSTOP",
        }
    }

    fn inject(self, ensemble: &mut Ensemble, leader: ServerId) {
        match (self, ensemble.server_kind(leader)) {
            (Self::Kill, _) => ensemble.kill(leader),
            (Self::Freeze, _) => ensemble.pause(leader),
            (Self::Transfer, ServerKind::Apache(_)) => ensemble.stop(leader),
            (Self::Transfer, ServerKind::Oxkeeper) => {
                assert_succeeds(
                    oxkeeper_command(&["cluster", "transfer-leader"])
                        .arg(ensemble.home_dir(leader).join("zoo.cfg")),
                );
            }
        }
    }
}

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        "leader_kills" => measure(Fault::Kill),
        "leadership_transfers" => measure(Fault::Transfer),
        "frozen_leaders" => measure(Fault::Freeze),
    ]
}

fn measure(fault: Fault) -> Result<(), SkipReason> {
    let rounds = match (count_from_env("OX_LEADER_CHANGES", 0), fault) {
        (0, _) => return Err(SkipReason("slow test: run make compat-failover".into())),
        (count, Fault::Freeze) => count.div_ceil(ROUNDS_PER_FREEZE),
        (count, Fault::Kill | Fault::Transfer) => count,
    };
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut drivers = Driver::start_all(home.path())?;
    let kind = ServerKind::under_test();
    let mut ensemble = EnsembleBuilder::with_voters(&[kind; 3])
        .with_sample_timing()
        // Apache ZooKeeper ignores this key.
        .with_config("leader.failureTimeoutMs", "1000")
        // Every restart creates a log file. The unit is KiB.
        .with_config("preAllocSize", "4096")
        .write_configs(home.path());
    ensemble.start_all()?;
    let mut client = Client::connect(ensemble.client_address(ensemble.wait_for_leader()));
    client.create("/load", b"", 0);
    client.close();

    let mut results: Vec<Vec<RoundResult>> = drivers.iter().map(|_| Vec::new()).collect();
    for round in 1..=rounds {
        let started = Instant::now();
        let outcomes = run_round(&mut ensemble, &mut drivers, fault)?;
        let stalls: Vec<u128> = outcomes.iter().map(|it| it.stall.as_millis()).collect();
        let disconnects: u64 = outcomes.iter().map(|it| it.disconnects).sum();
        print_line(format!(
            "   round {round} ({:.1} s): {disconnects} disconnects, stalls {stalls:?} ms",
            started.elapsed().as_secs_f64()
        ));
        for (results, outcome) in results.iter_mut().zip(outcomes) {
            results.push(outcome);
        }
    }

    print_line(TABLE_HEADER);
    for (driver, results) in drivers.iter().zip(&results) {
        let (fault, cells) = (fault.name(), format_cells(results));
        print_line(format!("| {kind} | {fault} | {} | {cells} |", driver.name));
    }
    if kind == ServerKind::Oxkeeper {
        let disconnects: u64 = results.iter().flatten().map(|it| it.disconnects).sum();
        assert_eq!(disconnects, 0, "disconnects");
    }
    Ok(())
}

/// Replaces the leader once under load, and then restores the ensemble.
fn run_round(
    ensemble: &mut Ensemble,
    drivers: &mut [Driver],
    fault: Fault,
) -> Result<Vec<RoundResult>, SkipReason> {
    let leader = ensemble.wait_for_leader();
    let followers = ensemble.learner_ids().into_iter();
    let followers: Vec<String> = followers
        .map(|sid| ensemble.client_address(sid).to_string())
        .collect();
    for driver in drivers.iter_mut() {
        driver.begin_round(&followers.join(","));
    }
    drivers.iter().for_each(Driver::wait_until_ready);
    fault.inject(ensemble, leader);
    // Only the next leader can commit a driver's last write.
    drivers.iter_mut().for_each(Driver::end_round);
    let results = drivers.iter().map(Driver::wait_for_result).collect();
    if matches!(fault, Fault::Freeze) {
        ensemble.kill(leader);
    }
    ensemble.start_all()?;
    Ok(results)
}
