//! Tests that the adapters replace in-JVM servers, and never start Apache ZooKeeper silently.

use std::fs;

use compat_tests::apache::ApacheVersion;
use compat_tests::cache;
use compat_tests::comparison::TestOutcome;
use compat_tests::output::Capture as _;
use compat_tests::ports::ReservedPort;
use compat_tests::programs::{assert_succeeds, compile_java_sources, driver_source_path};
use compat_tests::suite::SkipReason;

use super::java::{
    ClassPaths, LIGHT_JVM, artifact_path, configure_java_command, count_tests, run_junit,
};
use super::project::{TestProject, library_source_path, tools_dir};

const STARTED: &str = "oxkeeper: started Oxkeeper instead of Apache ZooKeeper";

pub(crate) fn java_passes_checkstyle() -> Result<(), SkipReason> {
    cache::require_command("java")?;
    let project = TestProject::new();
    let mut java = project.command("java");
    java.args(LIGHT_JVM)
        .arg("-cp")
        .arg(tools_dir("checkstyle")?.join("*"))
        .args(["com.puppycrawl.tools.checkstyle.Main", "-c"])
        .args(["java/checkstyle.xml", "java"].map(library_source_path))
        .args(
            [
                "app-suites",
                "degraded",
                "membership",
                "sharing",
                "stand-ins/apache",
            ]
            .map(driver_source_path),
        );
    assert_succeeds(&mut java);
    Ok(())
}

pub(crate) fn java_fixtures_work_with_3_6_and_3_10() -> Result<(), SkipReason> {
    run_fixture_tests(&[ApacheVersion::V3_6_4, ApacheVersion::V3_10_0])
}

pub(crate) fn java_fixtures_work_with_3_7_to_3_9() -> Result<(), SkipReason> {
    use ApacheVersion::{V3_7_2, V3_8_7, V3_9_5};
    run_fixture_tests(&[V3_7_2, V3_8_7, V3_9_5])
}

fn run_fixture_tests(versions: &[ApacheVersion]) -> Result<(), SkipReason> {
    let project = TestProject::new();
    let curator = ClassPaths::unpack(&project)?.curator;
    let ours = fixture_class_path(&project);
    let reference = cache::repository_root().join("docs/reference/configuration.md");
    fs::copy(reference, project.path("configuration.md")).expect("copy the file");
    let files = [
        library_source_path("java/tests/FixtureTest.java"),
        driver_source_path("stand-ins/curator/RunTests.java"),
        // Compiled here so that a change to the artifact cannot break them unnoticed.
        driver_source_path("app-suites/RequestCounter.java"),
        driver_source_path("app-suites/RunSuite.java"),
    ];
    compile_java_sources(&project.path(""), &format!("{ours}:{curator}"), &files)?;
    let expected = vec![TestOutcome::Passed; count_tests("FixtureTest")];
    for &version in versions {
        let zookeeper = cache::server_jars(version)?;
        let outcomes = run_junit(&project, &format!("classes:{ours}:{zookeeper}:{curator}"));
        assert!(outcomes.values().eq(&expected), "{version}: {outcomes:#?}");
        project.assert_no_leftover_processes_or_dirs();
    }
    Ok(())
}

fn fixture_class_path(project: &TestProject) -> String {
    ["oxkeeper-zookeeper-test", "oxkeeper-test"]
        .map(|name| artifact_path(project, name))
        .join(":")
}

#[derive(Debug, PartialEq)]
enum Started {
    Oxkeeper,
    Apache,
    Nothing,
}

pub(crate) fn java_adapters_never_start_apache_silently() -> Result<(), SkipReason> {
    use Started::{Apache, Nothing, Oxkeeper};

    let project = TestProject::new();
    let ClassPaths {
        ours: adapter,
        curator,
    } = ClassPaths::unpack(&project)?;
    let fixtures = fixture_class_path(&project);
    let v5_2 = format!("{}/*:{curator}", tools_dir("curator-5.2.0")?.display());
    let v5_4 = format!("{}/*:{curator}", tools_dir("curator-5.4.0")?.display());
    let agent = format!(
        "-javaagent:{}",
        artifact_path(&project, "oxkeeper-zookeeper-test")
    );
    let (agent, required) = (Some(agent.as_str()), Some("-Doxkeeper.required=true"));
    let source = library_source_path("java/tests/WhichServer.java");
    compile_java_sources(&project.path(""), &curator, &[source])?;
    for (first, second, option, expected, message) in [
        (&fixtures, &v5_2, None, Oxkeeper, STARTED),
        (&fixtures, &v5_4, None, Oxkeeper, STARTED),
        (&curator, &fixtures, agent, Oxkeeper, STARTED),
        (&curator, &fixtures, None, Nothing, "3.9.3.jar precedes"),
        (&adapter, &v5_4, required, Oxkeeper, STARTED),
        (&adapter, &v5_2, None, Apache, "before 5.4"),
        (&adapter, &v5_2, required, Nothing, "before 5.4"),
        (&curator, &adapter, required, Nothing, "5.9.0.jar precedes"),
    ] {
        let port = ReservedPort::reserve();
        let mut java = project.command("java");
        configure_java_command(&project, &mut java, &format!("classes:{first}:{second}"));
        java.args(option)
            .args(["WhichServer", &port.number().to_string()]);
        let output = java.capture();
        let started = if !output.status.success() {
            Nothing
        } else if output.stdout.contains("-oxkeeper") {
            Oxkeeper
        } else {
            Apache
        };
        let stderr = &output.stderr;
        let reports = stderr
            .lines()
            .filter(|line| line.starts_with("oxkeeper") && line.contains(message));
        assert_eq!(
            (started, reports.count()),
            (expected, 1),
            "{java:?}:\n{stderr}"
        );
    }
    Ok(())
}
