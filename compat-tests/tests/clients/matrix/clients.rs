//! The clients of the matrix, and how their programs are built.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use compat_tests::apache::ApacheVersion;
use compat_tests::cache;
use compat_tests::comparison::SuiteInfo;
use compat_tests::programs::{
    assert_succeeds, command_with_timeout, compile_java_sources, driver_source_path,
    find_c_library_dir, java_command_with_runtime, kazoo_command,
};
use compat_tests::suite::SkipReason;

use super::driver_steps::CommandFactory;

/// The timeout for a client's driver program to complete its test steps.
const WAIT_TIMEOUT: Duration = Duration::from_secs(240);

/// A function that builds a client's driver program in a directory.
type PrepareProgramFn = dyn Fn(&Path) -> Result<CommandFactory, SkipReason>;

/// One version of a client library under test.
pub(crate) struct ClientLibrary {
    pub(crate) subject: SuiteInfo,
    /// Whether this client library is tested by default, and not only in a full test run.
    pub(crate) quick: bool,
    /// Builds the client's driver program in a directory.
    pub(crate) program: Box<PrepareProgramFn>,
}

impl ClientLibrary {
    fn new(
        (name, version, from): (&'static str, &'static str, &'static str),
        program: impl Fn(&Path) -> Result<CommandFactory, SkipReason> + 'static,
    ) -> Self {
        Self {
            subject: SuiteInfo {
                suite: "matrix",
                name,
                version,
                from,
                passing: STEP_COUNT,
                excuses: &[],
            },
            quick: false,
            program: Box::new(program),
        }
    }

    fn include_in_quick_run(self) -> Self {
        Self {
            quick: true,
            ..self
        }
    }

    /// Returns the test name for command-line filters.
    pub(crate) fn test_name(&self) -> String {
        self.subject
            .to_string()
            .replace(", ", "_")
            .replace([' ', '/'], "_")
    }
}

/// The number of test steps. Every client passes all of them against the reference server.
const STEP_COUNT: usize = 11;

pub(crate) fn all_clients() -> Vec<ClientLibrary> {
    let newest = ApacheVersion::ALL
        .into_iter()
        .filter(|&version| version >= ApacheVersion::V3_9_5);
    let mut clients: Vec<ClientLibrary> = newest
        .map(|version| {
            let what = ("Java client", version.name(), "Maven Central");
            let client = ClientLibrary::new(what, move |home| {
                let jars = cache::server_jars(version)?;
                prepare_java_program(home, "java".into(), &jars, "Plain")
            });
            if version == ApacheVersion::reference() {
                client.include_in_quick_run()
            } else {
                client
            }
        })
        .collect();
    for version in ["3.8.6", "3.7.2", "3.6.4", "3.5.10", "3.4.14"] {
        let what = ("Java client", version, "Maven Central");
        clients.push(ClientLibrary::new(what, move |home| {
            let jars = cache::client_jars(&format!("java-{version}"))?;
            prepare_java_program(home, java_runtime_for_version(version)?, &jars, "Plain")
        }));
    }
    for version in ["5.9.0", "4.3.0", "2.13.0"] {
        let what = ("Curator", version, "Maven Central");
        clients.push(ClientLibrary::new(what, move |home| {
            let jars = cache::client_jars(&format!("curator-{version}"))?;
            prepare_java_program(home, "java".into(), &jars, "WithCurator")
        }));
    }
    clients.extend([
        ClientLibrary::new(("kazoo", "2.11.0", "PyPI"), |_| {
            kazoo_command(WAIT_TIMEOUT, "matrix.py")?;
            Ok(Box::new(|| {
                kazoo_command(WAIT_TIMEOUT, "matrix.py").expect("kazoo is available")
            }))
        })
        .include_in_quick_run(),
        ClientLibrary::new(("C client, threads", "3.8.0", "Debian 12"), |home| {
            prepare_c_program(
                home,
                &cache::c_client_root()?,
                "zookeeper_mt",
                &["-DTHREADED"],
            )
        })
        .include_in_quick_run(),
        ClientLibrary::new(("C client, no threads", "3.8.0", "Debian 12"), |home| {
            prepare_c_program(
                home,
                &cache::single_threaded_c_client_root()?,
                "zookeeper_st",
                &[],
            )
        })
        .include_in_quick_run(),
        ClientLibrary::new(("go-zookeeper/zk", "1.0.4", "Go proxy"), prepare_go_program),
        ClientLibrary::new(("node-zookeeper-client", "1.2.1", "npm"), |_| {
            prepare_node_program()
        }),
        ClientLibrary::new(("zookeeper-client (Rust)", "0.11.3", "crates.io"), |_| {
            let program = cache::client_dir("rust")?.join("debug/matrix");
            Ok(Box::new(move || {
                command_with_timeout(WAIT_TIMEOUT, &program)
            }))
        }),
    ]);
    clients
}

/// Returns the Java runtime for a version of the ZooKeeper client.
fn java_runtime_for_version(version: &str) -> Result<PathBuf, SkipReason> {
    Ok(match version {
        // This version cannot parse addresses as formatted by Java 14 and later, and fails to
        // connect.
        "3.4.14" => cache::download_dir("jdk-11", "fetch.sh matrix")?.join("lib/jvm/bin/java"),
        _ => "java".into(),
    })
}

fn prepare_java_program(
    work_dir: &Path,
    runtime: PathBuf,
    jars: &str,
    class: &'static str,
) -> Result<CommandFactory, SkipReason> {
    let sources =
        ["Stage", class].map(|name| driver_source_path("java/matrix").join(format!("{name}.java")));
    let class_path = compile_java_sources(work_dir, jars, &sources)?;
    Ok(Box::new(move || {
        java_command_with_runtime(&runtime, WAIT_TIMEOUT, &class_path, class)
    }))
}

fn prepare_c_program(
    work_dir: &Path,
    root: &Path,
    library: &str,
    options: &[&str],
) -> Result<CommandFactory, SkipReason> {
    cache::require_command("cc")?;
    let libraries = find_c_library_dir(root, library);
    let program = work_dir.join("matrix");
    let mut cc = Command::new("cc");
    cc.args([
        "-std=gnu23",
        "-O1",
        "-Wall",
        "-Wextra",
        "-Werror",
        "-pthread",
    ]);
    cc.args(options).arg("-I").arg(root.join("usr/include"));
    cc.arg(driver_source_path("c/matrix.c"))
        .arg("-o")
        .arg(&program);
    cc.arg("-L").arg(&libraries).arg(format!("-l{library}"));
    assert_succeeds(cc.arg(format!("-Wl,-rpath,{}", libraries.display())));
    Ok(Box::new(move || {
        command_with_timeout(WAIT_TIMEOUT, &program)
    }))
}

fn prepare_go_program(work_dir: &Path) -> Result<CommandFactory, SkipReason> {
    let modules = cache::client_dir("go")?;
    cache::require_command("go")?;
    let program = work_dir.join("matrix");
    let mut go = Command::new("go");
    go.current_dir(driver_source_path("go"))
        .env("GOMODCACHE", modules);
    // Only modules that were fetched may be used.
    go.env("GOPROXY", "off").env("GOFLAGS", "-buildvcs=false");
    assert_succeeds(go.args(["build", "-o"]).arg(&program).arg("."));
    Ok(Box::new(move || {
        command_with_timeout(WAIT_TIMEOUT, &program)
    }))
}

fn prepare_node_program() -> Result<CommandFactory, SkipReason> {
    let modules = cache::client_dir("node")?.join("node_modules");
    cache::require_command("node")?;
    Ok(Box::new(move || {
        let mut command = command_with_timeout(WAIT_TIMEOUT, "node");
        command.env("NODE_PATH", &modules);
        command.arg(driver_source_path("node/matrix.js"));
        command
    }))
}
