//! Tests the tarball, the .deb and the .rpm as users install them.
//!
//! By default it packages the server under test. If `OX_DIST` names the output directory of `make
//! dist`, the scripts in `drivers/packages` also run on fresh systems (`make compat-packages`).
//! `OX_PREVIOUS_DIST` then names the packages of the previous release, for the upgrade tests.

mod release;
mod system;

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use compat_tests::cache;
use compat_tests::output::Capture as _;
use compat_tests::programs::{
    ClientProgram, assert_succeeds, command_with_timeout, driver_source_path,
};
use compat_tests::server::{budget_binary, oxkeeper_binary};
use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;

use crate::packages::system::{RootFileSystem, TestContainer, find_download_dir};

const WAIT_TIMEOUT: Duration = Duration::from_secs(600);
const PACKAGE_VERSION: &str = env!("CARGO_PKG_VERSION");

fn local_tests() -> Vec<TestCase> {
    test_cases![
        unpacked_tarball_serves_from_any_directory,
        tarball_is_reproducible,
        allocator_settings_are_built_in,
        binary_has_function_names,
    ]
}

/// The test cases that run in a fresh container, as (name, root file system, script).
const FRESH_SYSTEM_CASES: [(&str, RootFileSystem, &str); 13] = [
    (
        "tarball_lifecycle_on_debian_11",
        RootFileSystem::Debian(11),
        "tarball.sh",
    ),
    (
        "tarball_lifecycle_on_debian_12",
        RootFileSystem::Debian(12),
        "tarball.sh",
    ),
    (
        "tarball_lifecycle_on_musl",
        RootFileSystem::Musl,
        "tarball.sh",
    ),
    (
        "deb_lifecycle_on_debian_11",
        RootFileSystem::Debian(11),
        "package.sh deb",
    ),
    (
        "deb_lifecycle_on_debian_12",
        RootFileSystem::Debian(12),
        "package.sh deb",
    ),
    (
        "rpm_lifecycle_on_debian_11",
        RootFileSystem::Debian(11),
        "package.sh rpm",
    ),
    (
        "tarball_upgrades_from_the_previous_release",
        RootFileSystem::Debian(12),
        "upgrade.sh tarball",
    ),
    (
        "deb_upgrades_from_the_previous_release",
        RootFileSystem::Debian(12),
        "upgrade.sh deb",
    ),
    (
        "rpm_upgrades_from_the_previous_release",
        RootFileSystem::Debian(12),
        "upgrade.sh rpm",
    ),
    (
        "a_member_is_ready_before_it_has_a_leader",
        RootFileSystem::Debian(12),
        "member.sh",
    ),
    (
        "purging_replaced_debian_packages_keeps_data",
        RootFileSystem::Debian(12),
        "swap.sh purge",
    ),
    (
        "debian_packages_can_be_reinstalled",
        RootFileSystem::Debian(12),
        "swap.sh back",
    ),
    (
        "migration_rejects_ambiguous_configurations",
        RootFileSystem::Debian(12),
        "swap.sh several",
    ),
];

pub(crate) fn tests() -> Vec<TestCase> {
    let mut cases = local_tests();
    cases.extend(release::test_cases());
    if let Some(dist) = std::env::var_os("OX_DIST").map(PathBuf::from) {
        cases.extend(FRESH_SYSTEM_CASES.map(|(name, root, script)| {
            let dist = dist.clone();
            TestCase::new(name, move || run_on_fresh_system(&dist, root, script))
        }));
        cases.push(TestCase::new("the_arm64_tarball_serves", move || {
            check_arm64_tarball(&dist)
        }));
    }
    cases
}

fn unpacked_tarball_serves_from_any_directory() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let home = home.path().join("with blanks");
    assert_succeeds(&mut packaging_command(
        "tarball",
        &oxkeeper_binary(),
        PACKAGE_VERSION,
        &home,
    ));
    let top = unpack_tarball(&home, ARCH, &home)?;
    for file in [
        "conf/zoo_sample.cfg",
        "docs/getting-started/install.md",
        "lib",
        "LICENSE.txt",
        "share/man/man1/oxkeeper-serve.1.gz",
        "share/bash-completion/completions/oxkeeper",
    ] {
        assert!(top.join(file).exists(), "{file}");
    }
    let notice = fs::read_to_string(top.join("NOTICE.txt")).expect("read the file");
    for part in [
        "Tokio Contributors",
        "======== GNU C Library 2.",
        "https://ftp.gnu.org/gnu/glibc/glibc-2.",
        "GNU LESSER GENERAL PUBLIC LICENSE",
        "======== Rust standard library 1.",
        "aws-lc/third_party/fiat/LICENSE",
    ] {
        assert!(notice.contains(part), "no {part:?} in NOTICE.txt");
    }
    let script = |name: &str| {
        let mut script = Command::new(top.join("bin").join(name));
        script.env_remove("OXKEEPER_BIN").current_dir("/");
        script
    };
    let version = assert_succeeds(script("zkServer.sh").arg("version"));
    assert!(
        version.ends_with(&format!("Oxkeeper {PACKAGE_VERSION}\n")),
        "{version}"
    );
    assert_installed_server_serves_requests(
        &top,
        script("zkServer.sh").arg("start-foreground"),
        &mut script("zkCli.sh"),
    );
    let java = |arguments: &[&str]| {
        Command::new(top.join("java/bin/java"))
            .args(arguments)
            .capture()
            .stderr
    };
    let advice = java(&["-version"]);
    assert!(advice.contains("/java' --java-home"), "{advice}");
    let refusal = java(&[
        "org.apache.zookeeper.server.ZooKeeperServerMain",
        "missing.cfg",
    ]);
    assert!(refusal.contains("Invalid config"), "{refusal}");
    Ok(())
}

fn check_arm64_tarball(dist: &Path) -> Result<(), SkipReason> {
    cache::require_command("qemu-aarch64")?;
    let home = tempfile::tempdir().expect("create a temporary directory");
    let top = unpack_tarball(dist, "aarch64", home.path())?;
    let emulated = |subcommand| {
        let mut qemu = Command::new("qemu-aarch64");
        qemu.current_dir(&top).args(["bin/oxkeeper", subcommand]);
        qemu
    };
    assert_installed_server_serves_requests(
        &top,
        emulated("serve").arg("conf/zoo.cfg"),
        &mut emulated("shell"),
    );
    Ok(())
}

fn tarball_is_reproducible() -> Result<(), SkipReason> {
    let name = "apache-zookeeper-3.9.5-bin";
    let sums = [(); 2].map(|()| {
        let out = tempfile::tempdir().expect("create a temporary directory");
        assert_succeeds(
            packaging_command("tarball", &oxkeeper_binary(), PACKAGE_VERSION, out.path()).arg(name),
        );
        let run = |line: String| {
            assert_succeeds(Command::new("sh").current_dir(&out).args(["-c", &line]))
        };
        run(format!("tar -tf {name}.tar.gz {name}/bin/zkServer.sh"));
        run(format!("sha512sum -c {name}.tar.gz.sha512"));
        assert_succeeds(Command::new(packaging_script_path("checksums")).arg(out.path()));
        run("sha256sum -c SHA256SUMS && cat SHA256SUMS".to_owned())
    });
    assert_eq!(sums[0], sums[1]);
    Ok(())
}

/// The allocator settings must apply even when the binary is built with `cargo install --git`,
/// which ignores the `.cargo` directory.
fn allocator_settings_are_built_in() -> Result<(), SkipReason> {
    let mut version = Command::new(budget_binary()?);
    version
        .arg("version")
        .env("_RJEM_MALLOC_CONF", "confirm_conf:true");
    let output_text = version.capture().stderr;
    if output_text.is_empty() {
        return Err(SkipReason("the server is built without jemalloc".into()));
    }

    assert!(
        output_text.contains("variable malloc_conf): \"dirty_decay_ms:1000,"),
        "{output_text}"
    );
    Ok(())
}

/// Backtraces and profiles need the symbol table. `make compat-packages` passes the shipped binary.
fn binary_has_function_names() -> Result<(), SkipReason> {
    let binary = budget_binary()?;
    cache::require_command("nm")?;
    let symbols = assert_succeeds(Command::new("nm").arg(&binary));
    assert!(
        symbols.contains("ox_server"),
        "{} has no function names",
        binary.display()
    );
    Ok(())
}

fn run_on_fresh_system(dist: &Path, root: RootFileSystem, script: &str) -> Result<(), SkipReason> {
    if script.ends_with(" rpm") {
        cache::require_command("rpmbuild")?;
    }
    let debian = find_download_dir("debian-zookeeper")?.join("packages");
    let scripts = driver_source_path("packages");
    let mut dirs = vec![
        (dist, "/dist"),
        (&debian, "/debian"),
        (&scripts, "/scripts"),
    ];
    let previous = std::env::var_os("OX_PREVIOUS_DIST").map(PathBuf::from);
    if script.starts_with("upgrade.sh") {
        let previous = previous
            .as_deref()
            .ok_or_else(|| SkipReason("OX_PREVIOUS_DIST is not set".into()))?;
        dirs.push((previous, "/previous"));
    }
    TestContainer::start(root, &dirs)?.run(&format!("/scripts/{script}"));
    Ok(())
}

/// Configures the tarball unpacked in the directory `install_dir`, starts the `server` command, and
/// checks that a write with the `shell` command succeeds.
fn assert_installed_server_serves_requests(
    install_dir: &Path,
    server: &mut Command,
    shell: &mut Command,
) {
    let port = compat_tests::ports::ReservedPort::reserve();
    let (port, data) = (port.number(), install_dir.join("data"));
    let config = format!(
        "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\n",
        data.display()
    );
    fs::write(install_dir.join("conf/zoo.cfg"), config).expect("write the file");
    let (server, log) = ClientProgram::start(server);
    while !log
        .recv_timeout(WAIT_TIMEOUT)
        .expect("the server is serving")
        .contains("binding to port")
    {}
    assert_succeeds(shell.args([
        "-server",
        &format!("localhost:{port}"),
        "create",
        "/written",
    ]));
    drop(server);
    let mut history = Command::new(oxkeeper_binary());
    let log = data.join("version-2/log.1");
    let history = assert_succeeds(history.args(["java-toolkit", "TxnLogToolkit"]).arg(log));
    assert!(history.contains("/written"), "{history}");
}

fn packaging_script_path(name: &str) -> PathBuf {
    cache::repository_root().join(format!("docker/packages/{name}.sh"))
}

fn packaging_command(kind: &str, binary: &Path, version: &str, output_dir: &Path) -> Command {
    let mut command = command_with_timeout(WAIT_TIMEOUT, packaging_script_path(kind));
    command.arg(binary).args([ARCH, version]).arg(output_dir);
    command
}

/// Unpacks the tarball, and returns its top-level directory.
fn unpack_tarball(dist: &Path, arch: &str, target_dir: &Path) -> Result<PathBuf, SkipReason> {
    let name = format!("oxkeeper-{PACKAGE_VERSION}-linux-{arch}");
    let tarball = dist.join(format!("{name}.tar.gz"));
    if arch != ARCH && !tarball.exists() {
        return Err(SkipReason(format!("{arch} could not be built")));
    }
    assert_succeeds(
        Command::new("tar")
            .arg("-xf")
            .arg(tarball)
            .arg("-C")
            .arg(target_dir),
    );
    Ok(target_dir.join(name))
}
