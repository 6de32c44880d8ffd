//! Declares suites for the test runner, `ox-test`, and reads the settings of a run.

use std::process::ExitCode;
use std::time::Duration;

pub use ox_test::{SkipReason, TestCase, print_line};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::jvm;

/// A test function, which panics on failure.
pub type TestFn = fn() -> Result<(), SkipReason>;

/// Runs the tests that the command line selects. `suites` has the name and tests of each suite.
pub fn main(suites: Vec<(&str, Vec<TestCase>)>) -> ExitCode {
    let prepare = || {
        jvm::prepare_class_archive();
        Ok(())
    };
    let suites = suites.into_iter();
    ox_test::run_suites(Vec::from_iter(
        suites.map(|(name, tests)| (name, with_setup(prepare, tests))),
    ))
}

/// Lists tests. A function's name is its test's name, and `"name" => call(arguments)` declares one
/// case of a parameterized test.
#[macro_export]
macro_rules! test_cases {
    (@case $name:expr => $body:expr) => {
        $crate::suite::TestCase::new($name, || $body)
    };
    (@case $function:expr) => {
        $crate::suite::named_after(stringify!($function), $function)
    };
    ($($test:expr $(=> $body:expr)?),+ $(,)?) => {
        vec![$($crate::test_cases!(@case $test $(=> $body)?)),+]
    };
}

/// Returns a test whose name is the last segment of `path`.
pub fn named_after(path: &str, test: TestFn) -> TestCase {
    TestCase::new(path.rsplit(':').next().unwrap_or(path).trim(), test)
}

/// Prepends `prefix` to the name of each test.
pub fn with_prefix(prefix: &str, mut tests: Vec<TestCase>) -> Vec<TestCase> {
    for test in &mut tests {
        test.name.insert_str(0, prefix);
    }
    tests
}

/// Calls `setup` in the process of each test, before the test.
pub fn with_setup(setup: TestFn, tests: Vec<TestCase>) -> Vec<TestCase> {
    tests.into_iter().map(|it| it.with_setup(setup)).collect()
}

/// Enforces a latency budget in `make bench-latency`. Elsewhere the machine may be busy, and the
/// server is not optimized.
#[track_caller]
pub fn check_latency(what: &str, actual: Duration, budget: Duration) {
    if std::env::var_os("OX_LATENCY_BUDGETS").is_some() {
        print_line(format!("   {what}: {actual:.1?} of {budget:?}"));
        assert!(actual < budget, "{what} took {actual:?} of {budget:?}");
    }
}

/// Raises the limit on open files for this many connections, or skips the test. Servers that start
/// later inherit the limit.
pub fn allow_connections(count: usize) -> Result<(), SkipReason> {
    let needed = count as u64 + 500;
    let limit = getrlimit(Resource::Nofile);
    if limit.maximum.is_some_and(|maximum| maximum < needed) {
        return Err(SkipReason(format!("needs `ulimit -n {needed}`")));
    }
    let current = limit.current.map(|current| current.max(needed));
    setrlimit(Resource::Nofile, Rlimit { current, ..limit }).expect("raise the soft limit");
    Ok(())
}

/// Reads an iteration count from the environment variable, or returns `default` if it is unset.
/// Full test runs set a higher count.
pub fn count_from_env(variable: &str, default: usize) -> usize {
    match std::env::var(variable) {
        Ok(text) => text
            .parse()
            .unwrap_or_else(|_| panic!("{variable}={text} is not a number")),
        Err(_) => default,
    }
}
