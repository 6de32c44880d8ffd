//! Runs the same steps with old and new clients in several languages, against Oxkeeper and Apache
//! ZooKeeper.
//!
//! Each client has a driver that performs the steps and prints the results; see `driver_steps.rs`.
//! By default only the newest
//! clients of three languages run, and only against Oxkeeper; `OX_MATRIX=full` runs everything.

mod clients;
mod driver_steps;
mod source_versions;

use clients::ClientLibrary;
use compat_tests::comparison::check_results;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use driver_steps::run_all_steps;

/// `OX_MATRIX=full` runs every client on both servers. `OX_MATRIX=rest` runs the clients that the
/// default form omits, without Apache ZooKeeper.
pub(crate) fn tests() -> Vec<TestCase> {
    let form = std::env::var("OX_MATRIX").unwrap_or_default();
    let (full, rest) = (form == "full", form == "rest");
    let chosen = clients::all_clients()
        .into_iter()
        .filter(|client| full || client.quick != rest);
    let cases = chosen.map(|client| TestCase {
        name: client.test_name(),
        run: Box::new(move || run_case(&client, full)),
    });
    if rest {
        return cases.collect();
    }
    let source_versions =
        test_cases![source_versions::trial_check_lists_the_changes_from_old_servers];
    cases.chain(source_versions).collect()
}

fn run_case(client: &ClientLibrary, is_full_run: bool) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let program = (client.program)(home.path())?;
    let here = run_all_steps(
        &program,
        ServerKind::under_test(),
        &home.path().join("here"),
    )?;
    let reference = home.path().join("reference");
    let reference = is_full_run
        .then(|| run_all_steps(&program, ServerKind::reference(), &reference))
        .transpose()?;
    check_results(client.subject, &here, reference.as_ref(), |step| {
        unreachable!("{step} has no excuse")
    });
    Ok(())
}
