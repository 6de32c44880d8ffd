//! Runs the test suites of client libraries, and some of Apache's own tests, against both servers.
//!
//! The suites are unmodified. They start servers as `java ... QuorumPeerMain zoo.cfg`, so a `java`
//! stub is put first in PATH to test Oxkeeper. Every test must pass on Oxkeeper, unless `excuses.rs`
//! covers its failure.
//!
//! They are slow and need extra downloads, so they run only with `OX_PEERS=full`.

mod excuses;
mod suites;

use std::fs;
use std::thread;

use compat_tests::comparison::check_results;
use compat_tests::faults::namespaces::reexec_in_namespaces;
use compat_tests::server::ServerKind;
use compat_tests::suite::{self, SkipReason, TestCase, print_line};
use suites::ClientTestSuite;

pub(crate) fn tests() -> Vec<TestCase> {
    let full = std::env::var("OX_PEERS").is_ok_and(|form| form == "full");
    let chosen = suites::all_suites().into_iter().filter(|_| full);
    let cases = chosen.map(|suite| TestCase {
        name: suite.subject.name.replace([' ', '/'], "_"),
        run: Box::new(move || run_case(&suite)),
    });
    // Some suites resolve host names and dial unused ports.
    suite::with_setup(reexec_in_namespaces, cases.collect())
}

fn run_case(suite: &ClientTestSuite) -> Result<(), SkipReason> {
    let mut home = tempfile::tempdir().expect("create a temporary directory");
    let run = |kind: ServerKind| {
        let home = home.path().join(kind.to_string());
        fs::create_dir(&home).expect("create the directory");
        (suite.run)(kind, &home, None)
    };
    let (here, reference) = if suite.waits {
        thread::scope(|scope| {
            let reference = scope.spawn(|| run(ServerKind::reference()));
            (run(ServerKind::under_test()), reference.join())
        })
    } else {
        (
            run(ServerKind::under_test()),
            Ok(run(ServerKind::reference())),
        )
    };
    let reference = reference.expect("the suite does not panic")?;
    let here = here?;
    // The servers' logs are kept if the check fails.
    home.disable_cleanup(true);
    print_line(format!(
        "   after a failure, logs are kept in {}",
        home.path().display()
    ));
    check_results(suite.subject, &here, Some(&reference), |test| {
        let home = tempfile::tempdir().expect("create a temporary directory");
        (suite.run)(ServerKind::under_test(), home.path(), Some(test)).expect("repeat the test")
    });
    home.disable_cleanup(false);
    Ok(())
}
