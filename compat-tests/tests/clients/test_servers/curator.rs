//! Runs unmodified Curator recipe tests with Curator's in-process server and with Oxkeeper.
//!
//! Timings are reported but not asserted. The `peers` suite runs all test classes.

use std::time::{Duration, Instant};

use compat_tests::cache;
use compat_tests::comparison::TestOutcome;
use compat_tests::programs::{assert_succeeds, compile_java_sources, driver_source_path};
use compat_tests::suite::{SkipReason, print_line};

use super::java::{ClassPaths, run_junit};
use super::project::TestProject;

const CURATOR_TEST_GROUPS: [(&str, &[&str]); 2] = [
    (
        "TestingServer",
        &[
            "atomic/TestDistributedAtomicLong",
            "barriers/TestDistributedBarrier",
            "cache/TestCuratorCache",
            "cache/TestNodeCache",
            "cache/TestTreeCache",
            "locks/TestInterProcessMutex",
            "queue/TestSimpleDistributedQueue",
        ],
    ),
    (
        "TestingCluster",
        &[
            "leader/TestLeaderLatchCluster",
            "leader/TestLeaderSelectorCluster",
            "watch/TestPersistentWatcher",
        ],
    ),
];

pub(crate) fn curator_tests_pass_on_both_servers() -> Result<(), SkipReason> {
    let tests = cache::client_suite_dir("curator")?.join("curator-recipes-5.9.0-tests.jar");
    for (group, classes) in CURATOR_TEST_GROUPS {
        let project = TestProject::new();
        let ClassPaths { ours, curator } = ClassPaths::unpack(&project)?;
        let runner = [driver_source_path("stand-ins/curator/RunTests.java")];
        let theirs = compile_java_sources(&project.path(""), &curator, &runner)?;
        let file = |class| format!("org/apache/curator/framework/recipes/{class}.class");
        let mut jar = project.command("jar");
        jar.current_dir(project.path("classes"))
            .arg("xf")
            .arg(&tests);
        assert_succeeds(jar.args(classes.iter().map(file)));
        let run = |server: &str, class_path: &str| {
            let (started, used) = (Instant::now(), children_cpu_time());
            let outcomes = run_junit(&project, class_path);
            let passed = outcomes
                .values()
                .filter(|&outcome| *outcome == TestOutcome::Passed)
                .count();
            let (all, took) = (outcomes.len(), started.elapsed());
            let used = children_cpu_time() - used;
            print_line(format!(
                "{group} with {server}: {passed} of {all} tests pass in {took:.1?}, CPU {used:.1?}"
            ));
            assert!(classes.len() <= passed, "{outcomes:#?}");
            outcomes
        };
        let before = run("Apache's server", &theirs);
        assert!(!project.path("cache").exists(), "Oxkeeper was unpacked");
        let after = run("Oxkeeper", &format!("{ours}:{theirs}"));
        assert!(project.path("cache").exists(), "Oxkeeper was not unpacked");
        for (test, outcome) in before {
            match outcome {
                TestOutcome::Passed => assert_eq!(after.get(&test), Some(&outcome), "{test}"),
                _ => print_line(format!("{test} with Apache's server: {outcome:?}")),
            }
        }
    }
    Ok(())
}

/// Returns the CPU time of all terminated descendants: fields 16 and 17 in proc_pid_stat(5).
fn children_cpu_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("read the file");
    let (_, from_third) = stat.rsplit_once(") ").expect("the end of the name");
    let fields = from_third.split(' ').skip(13).take(2);
    let ticks: u64 = fields.map(|field| field.parse::<u64>().expect(field)).sum();
    Duration::from_millis(1000 * ticks / rustix::param::clock_ticks_per_second())
}
