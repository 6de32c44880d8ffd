//! Tests which followers the leader reports as late.

use std::thread;
use std::time::{Duration, Instant};

use compat_tests::cluster_command::{cluster, config_path, connect, plan, wait_for_run};
use compat_tests::ensemble::{ENSEMBLE_TIMEOUT, Ensemble, ServerId};
use compat_tests::faults::router::{LinkConditions, Routing};
use compat_tests::lab::Lab;
use compat_tests::output::CommandOutput;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};

use super::requests::assert_contains;

/// The pace of the writer.
const WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// A lag is reported after 30 s.
const OBSERVATION_TIME: Duration = Duration::from_secs(40);

struct Members {
    ensemble: Ensemble,
    leader: ServerId,
    follower: ServerId,
    lab: Lab,
}

impl Members {
    fn start() -> Result<Self, SkipReason> {
        let plan = plan(&[ServerKind::Oxkeeper; 3]).with_sample_timing();
        let plan = plan.with_config("4lw.commands.whitelist", "srvr");
        let mut lab = Lab::create(3, Routing::Hosts, 1)?;
        let mut ensemble = lab.build(plan);
        ensemble.start_all()?;
        let (leader, follower) = (ensemble.wait_for_leader(), ensemble.learner_ids()[0]);
        Ok(Self {
            ensemble,
            leader,
            follower,
            lab,
        })
    }

    /// Writes through the leader until it logs a lag, for at most `limit`. Returns whether it has.
    fn write_until_reported(&self, link: LinkConditions, limit: Duration) -> bool {
        let mut client = connect(self.ensemble.client_address(self.leader));
        self.lab.router.set_conditions(&[self.follower], link);
        let start = Instant::now();
        while start.elapsed() < limit {
            client.set_data("/", b"");
            if self.ensemble.read_log(self.leader).contains(" lags: ") {
                print_line(format!("   reported after {} s", start.elapsed().as_secs()));
                return true;
            }
            thread::sleep(WRITE_INTERVAL);
        }
        false
    }

    fn run(&self, command: &str) -> CommandOutput {
        let config = config_path(self.ensemble.home_dir(self.leader));
        wait_for_run(&[command, &config], 0, |_| true)
    }
}

fn check_reported(link: LinkConditions) -> Result<(), SkipReason> {
    let members = Members::start()?;
    assert!(members.write_until_reported(link, 3 * ENSEMBLE_TIMEOUT));
    // The report outlasts its cause.
    members.lab.router.set_conditions(&[], link);
    let (status, follower) = (members.run("status").stdout, members.follower);
    assert_contains(
        &status,
        &[&format!("Note: member {follower} keeps lagging")],
    );
    let last = status.lines().last();
    assert!(
        last.is_some_and(|line| line.starts_with("Health: healthy")),
        "{status}"
    );
    assert_eq!(status.matches("Note:").count(), 1, "{status}");
    assert_contains(
        &members.run("events").stdout,
        &[&format!("follower {follower} lags")],
    );
    let anonymous = cluster(&[
        "status",
        &members.ensemble.client_address(members.leader).to_string(),
    ]);
    assert!(anonymous.stdout.contains("Health:") && !anonymous.stdout.contains("Note:"));
    Ok(())
}

pub(super) fn lag_on_a_delayed_link_is_reported() -> Result<(), SkipReason> {
    check_reported(LinkConditions {
        delay: Duration::from_millis(400),
        ..LinkConditions::default()
    })
}

pub(super) fn lag_on_a_lossy_link_is_reported() -> Result<(), SkipReason> {
    check_reported(LinkConditions {
        loss: 0.2,
        ..LinkConditions::default()
    })
}

pub(super) fn lag_of_a_distant_follower_is_not_reported() -> Result<(), SkipReason> {
    let members = Members::start()?;
    let link = LinkConditions {
        delay: Duration::from_millis(80),
        ..LinkConditions::default()
    };
    assert!(!members.write_until_reported(link, OBSERVATION_TIME));
    assert!(!members.run("status").stdout.contains("Note:"));
    Ok(())
}
