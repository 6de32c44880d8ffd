//! Tests the Python package.

use std::path::{Path, PathBuf};

use compat_tests::cache;
use compat_tests::programs::assert_succeeds;
use compat_tests::suite::SkipReason;

use super::project::{
    PACKAGE_VERSION, TestProject, library_source_path, read_docs_example, run_and_capture_stdout,
    tools_dir,
};

pub(crate) fn python_passes_ruff_and_mypy() -> Result<(), SkipReason> {
    let tools = tools_dir("python")?;
    let project = TestProject::new();
    let runner = "../../../compat-tests/drivers/app-suites";
    let holders = "../../../compat-tests/drivers/degraded";
    let flow = "../../../compat-tests/drivers/flow";
    let membership = "../../../compat-tests/drivers/membership";
    let candidate = "../../../docker/release/candidate";
    for args in [
        &[
            "ruff",
            "check",
            "--no-cache",
            runner,
            holders,
            flow,
            membership,
            candidate,
        ][..],
        &[
            "ruff",
            "format",
            "--no-cache",
            "--diff",
            runner,
            holders,
            flow,
            membership,
            candidate,
        ],
        &[
            "mypy",
            "--strict",
            "--exclude=test_fault_points",
            runner,
            holders,
            flow,
            membership,
            candidate,
        ],
        &[
            "ruff",
            "check",
            "--no-cache",
            "--isolated",
            "../../../docker/kubernetes",
        ],
    ] {
        let mut python = project.command(tools.join("bin/python"));
        python.env("MYPY_CACHE_DIR", tools.join("mypy-cache"));
        assert_succeeds(
            python
                .current_dir(library_source_path("python"))
                .arg("-m")
                .args(args)
                .arg("."),
        );
    }
    Ok(())
}

pub(crate) fn app_suite_runner_excuses_only_known_failures() -> Result<(), SkipReason> {
    let tools = tools_dir("python")?;
    let project = TestProject::new();
    assert_succeeds(
        project
            .command(tools.join("bin/python"))
            .args(["-B", "-m", "pytest", "-p", "no:cacheprovider"])
            .arg(cache::repository_root().join("compat-tests/drivers/app-suites")),
    );
    Ok(())
}

pub(crate) fn python_tests_run_with_the_wheel() -> Result<(), SkipReason> {
    let tools = tools_dir("python")?;
    let project = TestProject::new();
    let python = install_in_venv(&project, &tools, &project.build_package("python"));
    run_pytest(&project, &python);
    project.assert_no_leftovers_after_kill(
        project
            .command_without_timeout(python)
            .arg(library_source_path("python/tests/victim.py")),
    );
    Ok(())
}

/// Checks that the Python package passes its tests when installed from the source checkout. Cargo
/// has nothing to rebuild if `make quick` has run.
pub(crate) fn pip_installs_a_checkout() -> Result<(), SkipReason> {
    let project = TestProject::new();
    let python = install_in_venv(&project, &tools_dir("python")?, &cache::repository_root());
    run_pytest(&project, &python);
    Ok(())
}

/// Installs the package into a new virtual environment that reuses pip, pytest and kazoo from
/// `tools`. Returns the path of its Python interpreter.
pub(crate) fn install_in_venv(project: &TestProject, tools: &Path, package: &Path) -> PathBuf {
    let (lender, python) = (tools.join("bin/python"), project.path("venv/bin/python"));
    assert_succeeds(
        project
            .command(&lender)
            .args(["-m", "venv", "--without-pip", "venv"]),
    );
    let [lent, own] = [&lender, &python].map(|python| {
        let script = "import sysconfig; print(sysconfig.get_path('purelib'), end='')";
        run_and_capture_stdout(project.command(python).args(["-c", script]))
    });
    project.write(&format!("{own}/borrowed.pth"), &lent);
    let mut pip = project.command(&python);
    pip.env("PYTHONDONTWRITEBYTECODE", "1");
    pip.args(["-m", "pip", "install", "--no-index", "--no-build-isolation"]);
    assert_succeeds(pip.arg(package));
    let version = run_and_capture_stdout(project.command("venv/bin/oxkeeper").arg("version"));
    assert!(version.contains(PACKAGE_VERSION), "{version}");
    python
}

fn run_pytest(project: &TestProject, python: &Path) {
    let mut pytest = project.command(python);
    pytest.args([
        "-B",
        "-m",
        "pytest",
        "--strict-markers",
        "-p",
        "no:cacheprovider",
    ]);
    project.write("test_example.py", &read_docs_example("python"));
    let library = std::fs::read_to_string(library_source_path("python/tests/test_library.py"));
    project.write("test_library.py", &library.expect("the tests"));
    let report = run_and_capture_stdout(&mut pytest);
    assert!(report.contains("test_example.py .."), "{report}");
    project.assert_no_leftover_processes_or_dirs();
}
