//! Tests the Maven artifacts.

use std::fs;
use std::process::Command;

use compat_tests::cache;
use compat_tests::comparison::{TestOutcome, TestOutcomes};
use compat_tests::ports::ReservedPort;
use compat_tests::programs::{assert_succeeds, compile_java_sources, driver_source_path};
use compat_tests::suite::SkipReason;

use super::project::{
    PACKAGE_VERSION, TestProject, library_source_path, read_docs_example, run_and_capture_stdout,
};

/// Options that reduce the CPU time of a short-lived JVM.
pub(crate) const LIGHT_JVM: [&str; 2] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

/// The number of tests in the example.
const EXAMPLE_TESTS: usize = 1;

/// Returns the number of tests in a class of `java/tests`.
pub(crate) fn count_tests(class: &str) -> usize {
    let source = fs::read_to_string(library_source_path(&format!("java/tests/{class}.java")));
    source.expect("read the file").matches("@Test\n").count()
}

/// Returns the path of a jar that [`ClassPaths::unpack`] has unpacked.
pub(crate) fn artifact_path(project: &TestProject, name: &str) -> String {
    let jar =
        format!("oxkeeper-maven/oxkeeper/{name}/{PACKAGE_VERSION}/{name}-{PACKAGE_VERSION}.jar");
    project.path(&jar).display().to_string()
}

/// The class paths of the Maven artifacts under test and of their dependencies.
pub(crate) struct ClassPaths {
    pub(crate) ours: String,
    /// The Curator class path, including JUnit and ZooKeeper.
    pub(crate) curator: String,
}

impl ClassPaths {
    pub(crate) fn unpack(project: &TestProject) -> Result<Self, SkipReason> {
        cache::require_command("javac")?;
        let curator = format!("{}/*", cache::client_suite_dir("curator")?.display());
        project.build_and_unpack_package("java");
        let ours =
            ["oxkeeper-test", "oxkeeper-curator-test"].map(|name| artifact_path(project, name));
        Ok(Self {
            ours: ours.join(":"),
            curator,
        })
    }
}

pub(crate) fn configure_java_command(project: &TestProject, java: &mut Command, class_path: &str) {
    java.env("XDG_CACHE_HOME", project.path("cache"));
    java.arg(format!("-Djava.io.tmpdir={}", project.temp_dir().display()));
    java.args(LIGHT_JVM);
    java.args(["-Xmx512m", "-XX:-UsePerfData", "-cp", class_path]);
}

/// Reserves the ports for `ReservedCluster.java` until the result is dropped.
#[must_use]
pub(crate) fn reserve_cluster_ports(command: &mut Command) -> [ReservedPort; 9] {
    let ports = std::array::from_fn(|_| ReservedPort::reserve());
    let numbers = ports.each_ref().map(|port| port.number().to_string());
    command.env("RESERVED_PORTS", numbers.join(" "));
    ports
}

/// Runs the JUnit tests in the project's `classes` directory, and returns their outcomes.
pub(crate) fn run_junit(project: &TestProject, class_path: &str) -> TestOutcomes {
    let mut java = project.command("java");
    configure_java_command(project, &mut java, class_path);
    let _ports = reserve_cluster_ports(&mut java);
    assert_succeeds(java.args(["RunTests", "classes", "outcomes", "0", "1"]));
    let text = fs::read_to_string(project.path("outcomes")).expect("read the file");
    text.lines().filter_map(TestOutcome::parse_line).collect()
}

pub(crate) fn java_tests_run_with_the_jars() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let ClassPaths { ours, curator } = ClassPaths::unpack(&project)?;
    let files = [
        project.write("ExampleTest.java", &read_docs_example("java")),
        library_source_path("java/tests/LibraryTest.java"),
        library_source_path("java/tests/ReservedCluster.java"),
        library_source_path("java/tests/UnsupportedPlatform.java"),
        library_source_path("java/tests/Victim.java"),
        driver_source_path("stand-ins/curator/RunTests.java"),
    ];
    let class_path = compile_java_sources(&project.path(""), &format!("{ours}:{curator}"), &files)?;
    let expected = vec![TestOutcome::Passed; count_tests("LibraryTest") + EXAMPLE_TESTS];
    let outcomes = run_junit(&project, &class_path);
    assert!(outcomes.values().eq(&expected), "{outcomes:#?}");
    project.assert_no_leftover_processes_or_dirs();

    // Hide any installed Oxkeeper binary.
    let mut java = project.command("sh");
    java.args([
        "-c",
        r#"java=$(command -v java); PATH="$PWD/missing" exec "$java" "$@""#,
        "sh",
    ]);
    configure_java_command(&project, &mut java, &class_path);
    let _ports = reserve_cluster_ports(&mut java);
    assert_succeeds(java.arg("UnsupportedPlatform"));

    // Run without JUnit, and with a truncated binary in the cache.
    assert_succeeds(
        project
            .command("sh")
            .args(["-c", "truncate -s 9 cache/oxkeeper/*/oxkeeper"]),
    );
    let mut victim = project.command_without_timeout("java");
    configure_java_command(&project, &mut victim, &format!("classes:{ours}"));
    project.assert_no_leftovers_after_kill(victim.arg("Victim"));
    project.assert_no_leftovers_after_kill(
        victim.env("XDG_CACHE_HOME", project.write("not-a-directory", "")),
    );
    Ok(())
}

/// Checks that a project builds with the Maven snippet from the documentation, a current JUnit
/// version, and Maven's class path order.
pub(crate) fn maven_resolves_the_artifacts() -> Result<(), SkipReason> {
    cache::require_command("mvn")?;
    let project = TestProject::new();
    ClassPaths::unpack(&project)?;
    let read = |name| {
        fs::read_to_string(library_source_path("java/tests").join(name)).expect("read the file")
    };
    let manual = read_docs_example("xml").replace("</dependencies>", "");
    project.write(
        "pom.xml",
        &read("pom.xml").replace("<dependencies>", &manual),
    );
    project.write("src/test/java/ExampleTest.java", &read_docs_example("java"));
    for name in ["LibraryTest.java", "ReservedCluster.java"] {
        project.write(&format!("src/test/java/{name}"), &read(name));
    }
    let local = cache::cache_dir().join("test-servers/maven");
    // Maven would keep the jars of an earlier run, if there was one.
    let _ = fs::remove_dir_all(local.join("oxkeeper"));
    let mut maven = project.command("mvn");
    maven.env("XDG_CACHE_HOME", project.path("cache"));
    maven.arg(format!("-Dmaven.repo.local={}", local.display()));
    maven.arg(format!("-Doxkeeper.version={PACKAGE_VERSION}"));
    let _ports = reserve_cluster_ports(&mut maven);
    let report = run_and_capture_stdout(maven.args(["-B", "-ntp", "test"]));
    let count = count_tests("LibraryTest") + EXAMPLE_TESTS;
    let passed = format!("Tests run: {count}, Failures: 0, Errors: 0, Skipped: 0");
    assert!(report.contains(&passed), "{report}");
    project.assert_no_leftover_processes_or_dirs();
    Ok(())
}
