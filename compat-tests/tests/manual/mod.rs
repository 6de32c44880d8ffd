//! Runs the commands of the manual as they are printed, on hosts that have the names, ports and
//! paths of its examples. A test fails if its page has a command block that it does not account
//! for.

mod backup;
mod evaluating;
mod host;
mod introduction;
mod membership;
mod migration;
mod page;
mod recovery;
mod sharing;
mod site;

use compat_tests::faults::namespaces::reexec_in_namespaces;
use compat_tests::suite::{self, TestCase};
use compat_tests::test_cases;

pub(crate) fn tests() -> Vec<TestCase> {
    let tests = test_cases![
        introduction::readme_can_be_followed,
        introduction::concepts_page_can_be_followed,
        evaluating::evaluation_page_can_be_followed,
        migration::migration_page_can_be_followed,
        backup::backup_page_can_be_followed,
        recovery::recovery_page_can_be_followed,
        membership::reconfiguration_page_can_be_followed,
        sharing::sharing_page_can_be_followed,
    ];
    suite::with_setup(reexec_in_namespaces, tests)
}
