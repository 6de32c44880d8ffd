//! Planted bugs (mutants) for checking the simulator and the tests, and the switch that enables one.
//!
//! Each file `patches/ID-name.patch` breaks one rule of the server behind a call to [`is_enabled`],
//! and some seed or a named [`CrateTest`] must detect it. `plant.sh` applies all of them to a copy of
//! the sources, so one build serves every bug. At most one is enabled per thread: the one passed to
//! [`set_active_mutant`], or else the one whose ID is in the `OX_MUTANT` environment variable.

mod crate_test;

use std::cell::Cell;
use std::path::Path;
use std::sync::LazyLock;

pub use crate_test::CrateTest;

/// Whether this is the patched copy. The first patch changes it.
const IS_PLANTED: bool = false;

/// A planted bug, as described by the name and the header of its patch.
#[derive(Debug)]
pub struct Mutant {
    pub id: String,
    pub description: String,
    /// The `ox-check` properties that are expected to detect the bug. `Z` stands for the Zab
    /// invariants (quorum.md 16), `L` for liveness, and `trace` for the lines that a stored plan
    /// requires or avoids. Alternatively, the command of a [`CrateTest`].
    pub detecting_properties: String,
}

impl Mutant {
    /// Returns all planted bugs, ordered by ID.
    ///
    /// # Panics
    /// Panics if a patch is unreadable or lacks its header.
    pub fn all() -> &'static [Self] {
        static ALL: LazyLock<Vec<Mutant>> = LazyLock::new(|| {
            let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("patches");
            let entries = dir.read_dir().expect("the patches are listed");
            let paths = entries.map(|entry| entry.expect("the patches are listed").path());
            let mut all: Vec<_> = paths.filter_map(|path| Mutant::read(&path)).collect();
            all.sort_by(|one, other| one.id.cmp(&other.id));
            all
        });
        &ALL
    }

    /// Returns the bug with the given ID, if there is one.
    pub fn from_id(id: &str) -> Option<&'static Self> {
        Self::all().iter().find(|mutant| mutant.id == id)
    }

    /// Returns the test that must detect this bug, or `None` if the simulator must.
    pub fn crate_test(&self) -> Option<CrateTest<'_>> {
        Some(CrateTest {
            mutant_id: &self.id,
            arguments: self.detecting_properties.strip_prefix("cargo test ")?,
        })
    }

    /// Returns `None` for a file that is not a patch, or whose name does not start with a letter.
    fn read(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?.strip_suffix(".patch")?;
        let id = name
            .split('-')
            .next()
            .filter(|id| id.starts_with(char::is_alphabetic))?;
        let text = std::fs::read_to_string(path).expect("the patch is readable");
        let header = |field| match text.lines().find_map(|line| line.strip_prefix(field)) {
            Some(value) => value.to_owned(),
            None => panic!("{} has no line that starts with {field:?}", path.display()),
        };
        Some(Self {
            id: id.to_owned(),
            description: header("Bug: "),
            detecting_properties: header("Detected by: "),
        })
    }
}

thread_local! {
    static ACTIVE_MUTANT: Cell<Option<&'static Mutant>> =
        Cell::new(std::env::var("OX_MUTANT").ok().map(|id| Mutant::from_id(&id).expect("OX_MUTANT is the ID of a planted bug")));
}

/// Enables `mutant` on this thread, and disables any other. Returns whether this build contains the
/// planted bugs.
pub fn set_active_mutant(mutant: Option<&'static Mutant>) -> bool {
    ACTIVE_MUTANT.set(mutant);
    IS_PLANTED
}

/// Returns whether the bug `id` is enabled on this thread.
#[inline]
pub fn is_enabled(id: &str) -> bool {
    ACTIVE_MUTANT.get().is_some_and(|mutant| mutant.id == id)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::{Command, Output};

    use super::*;

    fn plant(copy: &Path) -> Output {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("plant.sh");
        Command::new(script).arg(copy).output().unwrap()
    }

    #[test]
    fn directory_that_is_not_a_patched_copy_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("kept"), "").unwrap();
        assert!(!plant(dir.path()).status.success());
        assert!(dir.path().join("kept").exists());
    }

    #[test]
    fn patches_apply_and_each_bug_has_a_switch() {
        let dir = tempfile::tempdir().unwrap();
        let copy = dir.path().join("copy");
        let output = plant(&copy);
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );

        let mut grep = Command::new("grep");
        grep.args([
            "-rhoE",
            "--include=*.rs",
            r#"ox_mutant::is_enabled\("[A-Z0-9]+"\)"#,
        ]);
        let switches = String::from_utf8(grep.arg(&copy).output().unwrap().stdout).unwrap();
        let mut planted: Vec<_> = switches
            .lines()
            .filter_map(|it| it.split('"').nth(1))
            .collect();
        planted.sort_unstable();
        planted.dedup();
        let listed: Vec<_> = Mutant::all().iter().map(|mutant| &mutant.id).collect();
        assert_eq!(planted, listed);
    }

    #[test]
    fn named_crate_tests_exist() {
        let core = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../core");
        for test in Mutant::all().iter().filter_map(Mutant::crate_test) {
            let function = format!("fn {}()", test.name().rsplit("::").next().unwrap());
            let mut grep = Command::new("grep");
            grep.args(["-rqF", "--include=*.rs", &function]).arg(&core);
            assert!(grep.status().unwrap().success(), "{test:?} does not exist");
        }
    }

    #[test]
    fn only_the_chosen_mutant_is_enabled() {
        set_active_mutant(Mutant::from_id("M02"));
        assert!(is_enabled("M02") && !is_enabled("M01"));
        set_active_mutant(None);
        assert!(!is_enabled("M02"));
    }
}
