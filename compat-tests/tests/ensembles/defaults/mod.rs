//! Routine operations on ensembles with the settings of Apache ZooKeeper's `zoo_sample.cfg`.

mod load;
mod maintenance;
mod remote_observer;
mod usage;

use std::time::Duration;

use compat_tests::ensemble::{ClientPorts, Ensemble, EnsembleBuilder};
use compat_tests::suite::{SkipReason, TestCase, count_from_env};
use compat_tests::test_cases;

pub(crate) fn tests() -> Vec<TestCase> {
    test_cases![
        maintenance::routine_maintenance_beside_apache,
        remote_observer::remote_observer_keeps_its_connections,
    ]
}

/// Returns the duration of the maintenance. It is only set together with an optimized binary, which the
/// load requires.
fn requested_duration() -> Result<Duration, SkipReason> {
    match count_from_env("OX_MAINTENANCE_SECONDS", 0) {
        0 => Err(SkipReason("run make compat-defaults".into())),
        seconds => Ok(Duration::from_secs(seconds as u64)),
    }
}

/// Configures an ensemble without the fixtures' usual settings. Each member needs its own host.
fn build_with_defaults(plan: EnsembleBuilder) -> Ensemble {
    let mut ensemble = plan
        .with_sample_timing()
        .client_ports(ClientPorts::InClientPortKey)
        .with_config("admin.enableServer", "true")
        .build();
    for sid in ensemble.server_ids() {
        for key in [
            "clientPortAddress",
            "maxClientCnxns",
            "maxSessionTimeout",
            "4lw.commands.whitelist",
        ] {
            ensemble.update_setup(sid, |setup| setup.without_config(key));
        }
    }
    ensemble
}
