//! Tests that under the Java agent, a fixture either starts Oxkeeper or fails with the reason.

use std::fs;
use std::process::Command;

use compat_tests::apache::ApacheVersion;
use compat_tests::cache;
use compat_tests::programs::{assert_succeeds, compile_java_sources};
use compat_tests::suite::SkipReason;

use super::java::{artifact_path, configure_java_command, reserve_cluster_ports};
use super::project::{TestProject, library_source_path, run_and_capture_stdout, tools_dir};

/// Compiles the test programs, and returns Curator's class path.
fn compile_scenarios(project: &TestProject) -> Result<String, SkipReason> {
    let curator = format!("{}/*", cache::client_suite_dir("curator")?.display());
    let sources = [
        "AgentScenario",
        "Isolated",
        "ReservedCluster",
        "WithoutZooKeeper",
    ]
    .map(|name| library_source_path(&format!("java/tests/{name}.java")));
    compile_java_sources(&project.path(""), &curator, &sources)?;
    Ok(curator)
}

fn java_with_agent(project: &TestProject, class_path: &str) -> Command {
    let mut java = project.command("java");
    java.env("JAVA_TOOL_OPTIONS", "-javaagent:oxkeeper-agent.jar");
    configure_java_command(project, &mut java, &format!("classes:{class_path}"));
    java
}

/// Runs methods of `AgentScenario.java`, and asserts that each result contains the given text.
#[track_caller]
fn assert_results(java: &mut Command, expected: &[(&str, &str)]) {
    let _ports = reserve_cluster_ports(java);
    let output = run_and_capture_stdout(java.args(expected.iter().map(|(method, _)| method)));
    let mut results = output.lines().filter(|line| line.starts_with("result: "));
    for (method, text) in expected {
        let result = results.next().unwrap_or_default();
        assert!(result.contains(text), "{method}: {result}\n{java:?}");
    }
}

const OK: &str = "result: ok";

pub(crate) fn java_agent_is_self_contained() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let curator = compile_scenarios(&project)?;
    let jar = project.build_package("agent");
    fs::rename(jar, project.path("oxkeeper-agent.jar")).expect("rename the file");

    let mut java = java_with_agent(&project, "");
    java.env("OXKEEPER_REPORT", "report").arg("Isolated");
    java.arg(cache::client_suite_dir("curator")?);
    assert_results(&mut java, &[("embedded", OK), ("server", OK)]);

    let mut java = java_with_agent(&project, &curator);
    java.env("OXKEEPER_REPORT", "report").arg("AgentScenario");
    assert_results(&mut java, &[("cluster", OK), ("javaLangStaysClosed", OK)]);

    let report = fs::read_to_string(project.path("report")).expect("read the file");
    assert_eq!(report.matches("started Oxkeeper").count(), 5, "{report}");

    let mut java = java_with_agent(&project, &curator);
    java.args(["-Dzookeeper.4lw.commands.whitelist=conf", "AgentScenario"]);
    assert_results(&mut java, &[("connectionLimit", OK)]);
    project.assert_no_leftover_processes_or_dirs();
    Ok(())
}

pub(crate) fn java_agent_reports_failed_starts() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let curator = compile_scenarios(&project)?;
    let v5_2 = format!("{}/*:{curator}", tools_dir("curator-5.2.0")?.display());
    let others = jars_without_zookeeper()?;
    let v3_5 = format!("{}:{others}", cache::server_jars(ApacheVersion::V3_5_10)?);
    assert_succeeds(project.package_command().args(["jars", "."]));
    let scenario = |class_path: &str| {
        let mut java = java_with_agent(&project, class_path);
        java.env("OXKEEPER_BIN", project.binary_dir().join("oxkeeper"));
        java.arg("AgentScenario");
        java
    };

    assert_results(
        scenario(&curator).env("OXKEEPER_BIN", "missing/oxkeeper"),
        &["server", "cluster", "embedded"].map(|method| (method, "No such file")),
    );
    assert_results(
        scenario(&curator).env("OXKEEPER_REPORT", "missing/report"),
        &[("server", "missing/report")],
    );
    assert_results(
        &mut scenario(&curator),
        &[("embedded", OK), ("embeddedWithInvalidTls", "missing.jks")],
    );
    assert_results(
        scenario(&v5_2).env("OXKEEPER_BIN", "missing/oxkeeper"),
        &[("server", "interrupted"), ("cluster", "FailedServerStart")],
    );
    assert_results(
        &mut scenario(&v3_5),
        &[
            ("factory", "needs ZooKeeper 3.6"),
            ("server", "interrupted"),
        ],
    );
    project.assert_no_leftover_processes_or_dirs();

    // A parent POM passes the agent or the dependency to modules without ZooKeeper too.
    let dependency = artifact_path(&project, "oxkeeper-zookeeper-test");
    let mut java = java_with_agent(&project, &format!("{others}:{dependency}"));
    assert_succeeds(java.arg("WithoutZooKeeper"));
    let adapter =
        ["oxkeeper-test", "oxkeeper-curator-test"].map(|name| artifact_path(&project, name));
    let mut java = project.command("java");
    let class_path = format!("classes:{}:{others}", adapter.join(":"));
    configure_java_command(&project, &mut java, &class_path);
    assert_succeeds(java.arg("WithoutZooKeeper"));
    Ok(())
}

/// Returns Curator's class path without ZooKeeper's jars.
fn jars_without_zookeeper() -> Result<String, SkipReason> {
    let jars = fs::read_dir(cache::client_suite_dir("curator")?).expect("list the directory");
    let class_path: Vec<_> = jars
        .flatten()
        .filter(|jar| !jar.file_name().to_string_lossy().starts_with("zookeeper"))
        .map(|jar| jar.path().display().to_string())
        .collect();
    Ok(class_path.join(":"))
}

pub(crate) fn maven_runs_the_guide_commands() -> Result<(), SkipReason> {
    cache::require_command("mvn")?;
    let project = TestProject::new();
    let root = cache::repository_root();
    let guide = root.join("docs/getting-started/testing.md");
    let guide = fs::read_to_string(guide).expect("read the file");
    let [build, test] = ["package.sh jars", "mvn test"].map(|command| {
        let mut blocks = guide
            .split("```")
            .filter_map(|block| block.strip_prefix("bash\n"));
        blocks.find(|block| block.contains(command)).expect(command)
    });
    let script = format!(
        r#"ln -s "$1/crates" .
        mkdir target
        ln -s "$2" target/quick
        cp -R crates/test-servers/java/tests/unmodified .
        {build}
        cd unmodified
        {test}"#
    );
    let mut shell = project.command("sh");
    // Without the cache, the script has to resolve its dependencies with Maven.
    shell.env("OX_CACHE", project.path("missing"));
    shell
        .args(["-ec", &script, "sh"])
        .arg(root)
        .arg(project.binary_dir());
    let output = run_and_capture_stdout(&mut shell);
    assert_eq!(
        output.matches("started Oxkeeper on ").count(),
        1,
        "{output}"
    );
    Ok(())
}
