//! Compares what lock holders with Curator, kazoo and go-zookeeper experience in fixed situations.

mod cluster;
mod drivers;
mod history;
mod holders;
mod relay;
mod report;
mod rivals;
mod run;
mod situation;

use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase};

use super::known;
use report::Report;
use situation::{SITUATIONS, Situation};

pub(super) fn comparisons() -> impl Iterator<Item = TestCase> {
    SITUATIONS.iter().map(|&(name, situation)| {
        let name = format!("situation_{name}");
        TestCase::new(name.clone(), move || compare(&name, situation))
    })
}

pub(super) fn checker_tests() -> Vec<TestCase> {
    history::tests()
        .into_iter()
        .chain(report::tests())
        .collect()
}

/// With `OX_SERVER`, only that server is measured, and nothing is compared.
fn compare(name: &str, situation: Situation) -> Result<(), SkipReason> {
    let measure = |kind| -> Result<Report, SkipReason> {
        let report = run::measure(situation, kind)?;
        if kind == ServerKind::Oxkeeper {
            report.print(name, "Oxkeeper");
            // These are guarantees, so neither the noise margin nor the list applies.
            assert_eq!(report.find_violation(situation), None);
        } else {
            report.print(name, "Apache");
        }
        Ok(report)
    };
    if std::env::var_os("OX_SERVER").is_some() {
        return measure(ServerKind::under_test()).map(drop);
    }
    known::assert_no_new_difference(name, |_| {
        let apache = measure(ServerKind::reference())?;
        Ok(measure(ServerKind::Oxkeeper)?.differences(&apache))
    })
}
