//! The cache directory into which `fetch.sh` downloads reference servers and clients.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::apache::ApacheVersion;
use crate::suite::SkipReason;

/// Returns the root of the repository.
pub fn repository_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("the path has a parent")
        .to_path_buf()
}

/// Returns the directory of the profile that this program was built with, such as `target/debug`.
pub(crate) fn profile_dir() -> PathBuf {
    let program = std::env::current_exe().expect("locate the test executable");
    // Cargo leaves a test program in `build/<package>/<hash>/out`.
    let is_test_program = program.parent().is_some_and(|dir| dir.ends_with("out"));
    let dir = program.ancestors().nth(if is_test_program { 5 } else { 1 });
    dir.expect("the program is in a target directory").into()
}

/// Returns the cache directory: `OX_CACHE`, or `.cache` at the root of the repository.
pub fn cache_dir() -> PathBuf {
    std::env::var_os("OX_CACHE").map_or_else(|| repository_root().join(".cache"), PathBuf::from)
}

/// Returns the class path of the reference server, client and shell. Requires `java` in PATH.
pub fn reference_class_path() -> Result<String, SkipReason> {
    server_jars(ApacheVersion::reference())
}

/// Returns the class path of an Apache ZooKeeper release. Requires `java` in PATH.
pub fn server_jars(version: ApacheVersion) -> Result<String, SkipReason> {
    require_command("java")?;
    let jars = download_dir(&format!("jars-{version}"), "fetch.sh, which needs Maven")?;
    Ok(format!("{}/*", jars.display()))
}

/// Returns the class path of a Java client release, such as `java-3.4.14`.
pub fn client_jars(name: &str) -> Result<String, SkipReason> {
    require_command("java")?;
    Ok(format!("{}/*", client_dir(name)?.display()))
}

/// Returns the extra class path that Apache's AdminServer needs.
pub fn admin_server_jars() -> Result<String, SkipReason> {
    let jars = download_dir("jars-admin", "fetch.sh, which needs Maven")?;
    Ok(format!("{}/*", jars.display()))
}

/// Returns the class path of a third-party application and its ZooKeeper client. Requires `java` in
/// PATH.
pub fn app_jars(name: &str) -> Result<String, SkipReason> {
    require_command("java")?;
    let jars = download_dir(&format!("jars-{name}"), "fetch.sh kerberos")?;
    Ok(format!("{}/*", jars.display()))
}

/// Returns the directory of a client library of the client compatibility matrix.
pub fn client_dir(name: &str) -> Result<PathBuf, SkipReason> {
    download_dir(&format!("clients/{name}"), "fetch.sh matrix")
}

/// Returns the directory of a client library's test suite.
pub fn client_suite_dir(name: &str) -> Result<PathBuf, SkipReason> {
    download_dir(&format!("peers/{name}"), "fetch.sh peers")
}

/// Returns a directory in the cache, or skips the test unless `script` has downloaded it completely.
pub fn download_dir(name: &str, script: &str) -> Result<PathBuf, SkipReason> {
    let dir = cache_dir().join(name);
    if dir.join(".stamp").exists() {
        return Ok(dir);
    }
    Err(SkipReason(format!(
        "{} is missing or incomplete: run compat-tests/{script}",
        dir.display()
    )))
}

/// Returns the path of the Python interpreter in the virtual environment where kazoo is installed.
pub fn python_path() -> Result<PathBuf, SkipReason> {
    let python = cache_dir().join("venv/bin/python");
    if python.exists() {
        return Ok(python);
    }
    Err(SkipReason(
        "no kazoo: install Python 3 with venv, and run make fetch".into(),
    ))
}

/// Returns the root of the unpacked Debian packages of the multi-threaded C client.
pub fn c_client_root() -> Result<PathBuf, SkipReason> {
    unpacked_packages_dir("debian")
}

/// Returns the root of the unpacked Debian packages of the single-threaded C client.
pub fn single_threaded_c_client_root() -> Result<PathBuf, SkipReason> {
    unpacked_packages_dir("debian-st")
}

/// Returns the path of shellcheck.
pub fn shellcheck_path() -> Result<PathBuf, SkipReason> {
    let program = unpacked_packages_dir("shellcheck")?.join("usr/bin/shellcheck");
    match Command::new(&program).arg("--version").output() {
        Ok(output) if output.status.success() => Ok(program),
        _ => Err(SkipReason(format!("cannot run {}", program.display()))),
    }
}

/// Returns the directory with Prometheus and promtool.
pub fn prometheus_bin_dir() -> Result<PathBuf, SkipReason> {
    Ok(unpacked_packages_dir("prometheus")?.join("usr/bin"))
}

/// Returns the Chromium binary, and the directory with the shared libraries that it needs.
pub fn chromium_paths() -> Result<(PathBuf, PathBuf), SkipReason> {
    let root = unpacked_packages_dir("browser")?;
    let own = root.join("usr/lib/chromium/chromium");
    let program = if own.exists() {
        own
    } else {
        PathBuf::from("/usr/lib/chromium/chromium")
    };
    Ok((
        program,
        root.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH)),
    ))
}

/// Returns the directory with the Node.js packages used to lint the web console and to test it in a
/// browser.
pub fn console_tools_dir() -> Result<PathBuf, SkipReason> {
    require_command("node")?;
    let dir = download_dir("console", "fetch.sh")?;
    Ok(dir.join("node_modules"))
}

fn unpacked_packages_dir(packages: &str) -> Result<PathBuf, SkipReason> {
    let packages = download_dir(packages, "fetch.sh")?;
    Ok(packages.join("root"))
}

/// Returns the program that runs Telegraf's zookeeper input once.
pub fn telegraf_path() -> Result<PathBuf, SkipReason> {
    let dir = download_dir("telegraf", "fetch.sh collectors")?;
    Ok(dir.join("gather"))
}

/// Returns the directory of the C client built with TLS and SASL. It contains `lib`, `include`, and
/// the client's dependencies under `root`.
pub fn secure_c_client_dir() -> Result<PathBuf, SkipReason> {
    download_dir("c-secure", "fetch.sh")
}

/// Returns an error that skips the test if the command cannot be run.
pub fn require_command(name: &str) -> Result<(), SkipReason> {
    let found = Command::new("sh")
        .args(["-c", &format!("command -v {name}")])
        .stdout(Stdio::null())
        .status()
        .is_ok_and(|status| status.success());
    match name {
        _ if found => Ok(()),
        "java" | "javac" => Err(SkipReason("no JDK in PATH: install a JDK and Maven".into())),
        _ => Err(SkipReason(format!("no {name} in PATH: install it"))),
    }
}
