//! Tests `leader.preferred` in real time, with 20 ms between the members. Each test takes over ten
//! minutes, and is skipped unless `OX_PREFERRED_LEADER` is set, as by `make compat`.

use std::env;
use std::thread::sleep;
use std::time::{Duration, Instant};

use compat_tests::cluster_command::{cluster, config_path, connect, plan};
use compat_tests::ensemble::{Ensemble, MemberRole, ServerId};
use compat_tests::faults::namespaces::reexec_in_namespaces;
use compat_tests::faults::router::Routing;
use compat_tests::lab::Lab;
use compat_tests::server::ServerKind;
use compat_tests::suite::{self, SkipReason, TestCase, print_line};
use compat_tests::test_cases;

const PREFERRED: ServerId = 1;

/// The pause between the requests of the clients.
const PAUSE: Duration = Duration::from_millis(200);

pub(crate) fn tests() -> Vec<TestCase> {
    let tests = test_cases![
        preferred_leader_returns_without_a_disconnect,
        flapping_member_causes_one_transfer_in_ten_minutes,
    ];
    suite::with_setup(reexec_in_namespaces, tests)
}

/// Starts an ensemble in which the preferred member has just been restarted as the leader.
fn start() -> Result<(Lab, Ensemble), SkipReason> {
    if env::var_os("OX_PREFERRED_LEADER").is_none() {
        return Err(SkipReason(
            "slow test: run make compat PART=preferred_leader".into(),
        ));
    }
    let mut lab = Lab::with_round_trip(3, Routing::Hosts, Duration::from_millis(20))?;
    let mut ensemble = lab.build(plan(&[ServerKind::Oxkeeper; 3]).with_sample_timing());
    ensemble.set_config_value(PREFERRED, "leader.preferred", "true");
    ensemble.start_all()?;
    let config = config_path(ensemble.home_dir(PREFERRED));
    cluster(&["transfer-leader", &config, "--to", "1"]).expect_success();
    restart_preferred(&mut ensemble)?;
    Ok((lab, ensemble))
}

fn restart_preferred(ensemble: &mut Ensemble) -> Result<(), SkipReason> {
    ensemble.stop(PREFERRED);
    // Otherwise the restarted member could win the election.
    ensemble.wait_until_all_serving();
    ensemble.start(PREFERRED)?;
    assert_eq!(ensemble.wait_until_serving(PREFERRED), MemberRole::Follower);
    Ok(())
}

fn preferred_leader_returns_without_a_disconnect() -> Result<(), SkipReason> {
    let (_lab, ensemble) = start()?;
    let restarted = Instant::now();
    let mut clients = Vec::from_iter(ensemble.client_addresses().into_iter().map(connect));
    clients[0].create("/value", b"", 0);
    let mut leads = false;
    while !leads {
        assert!(restarted.elapsed() < Duration::from_mins(12));
        sleep(PAUSE);
        leads = ensemble.query_role(PREFERRED) == Some(MemberRole::Leader);
        // These clients cannot reconnect.
        for client in &mut clients {
            client.set_data("/value", b"x");
        }
    }
    print_line(format!(
        "   the preferred member led after {:.0?}",
        restarted.elapsed()
    ));
    assert!(restarted.elapsed() > Duration::from_secs(590));
    let config = config_path(ensemble.home_dir(PREFERRED));
    cluster(&["events", &config])
        .expect_exit(0, &["transferred its leadership to a preferred leader"]);
    Ok(())
}

fn flapping_member_causes_one_transfer_in_ten_minutes() -> Result<(), SkipReason> {
    let (_lab, mut ensemble) = start()?;
    let started = Instant::now();
    let mut transfers = Vec::new();
    while started.elapsed() < Duration::from_mins(24) {
        // The member stays up for long enough to qualify.
        sleep(Duration::from_secs(80));
        if ensemble.query_role(PREFERRED) == Some(MemberRole::Leader) {
            transfers.push(started.elapsed());
        }
        restart_preferred(&mut ensemble)?;
    }
    print_line(format!("   the preferred member led at {transfers:.0?}"));
    assert_eq!(transfers.len(), 2);
    assert!(transfers[1] - transfers[0] >= Duration::from_mins(10));
    Ok(())
}
