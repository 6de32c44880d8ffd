//! The directory of a `java` stand-in.
//!
//! It has a marker file, `bin/java`, which is a link to Oxkeeper, and possibly `real-home`, a link
//! to the real Java home. Every other link leads through `real-home`. A self-contained stand-in also
//! has its own copy of Oxkeeper, `bin/oxkeeper`.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ox_platform::java::STAND_IN_MARKER;
use ox_txnlog::shell_quote;

/// The name of the link that records the real Java home.
pub(super) const REAL_HOME_LINK: &str = "real-home";

/// The number of symbolic links that Linux follows in one path.
const MAX_LINKS: usize = 40;

pub(super) struct StandInHome(PathBuf);

impl StandInHome {
    /// Returns the stand-in that `program` belongs to, or that it is a link into.
    pub(super) fn of_program(program: &Path) -> Option<Self> {
        let mut path = locate_program(program)?;
        for _ in 0..MAX_LINKS {
            let bin = path.parent()?.canonicalize().ok()?;
            if let Some(home) = bin.parent().filter(|dir| is_stand_in(dir)) {
                return Some(Self(home.to_owned()));
            }
            path = bin.join(path.read_link().ok()?);
        }
        None
    }

    /// Returns the recorded Java home, or the reason why there is no usable one.
    pub(super) fn read_real_home(&self) -> Result<PathBuf, String> {
        let link = self.0.join(REAL_HOME_LINK);
        let Ok(target) = link.read_link() else {
            return Err(format!("no Java home is recorded in {}", self.0.display()));
        };
        let real_home = self.0.join(target);
        check_real_home(&real_home)?;
        Ok(real_home)
    }

    pub(super) fn format_record_command(&self) -> String {
        let program = std::env::current_exe().unwrap_or_else(|_| "oxkeeper".into());
        format!(
            "{} java-stand-in {} --java-home REAL_JAVA_HOME",
            shell_quote(&program),
            shell_quote(&self.0)
        )
    }
}

pub(super) fn is_stand_in(dir: &Path) -> bool {
    dir.join(STAND_IN_MARKER).exists()
}

/// Checks that `dir` has a `bin/java` that does not lead back to Oxkeeper.
pub(super) fn check_real_home(dir: &Path) -> Result<(), String> {
    let java = dir.join("bin/java");
    let found = java.metadata();
    let found = found.map_err(|error| format!("{} is unusable: {error}", java.display()))?;
    if !found.is_file() || found.mode() & 0o111 == 0 {
        return Err(format!("{} is not an executable file", java.display()));
    }
    let own = std::env::current_exe().and_then(|path| path.metadata());
    let is_own = own.is_ok_and(|own| (own.dev(), own.ino()) == (found.dev(), found.ino()));
    if is_own || StandInHome::of_program(&java).is_some() {
        return Err(format!("{} is a stand-in, not a JVM", java.display()));
    }
    Ok(())
}

/// Returns the path of a program, which may have been started by its name alone.
pub(super) fn locate_program(name: &Path) -> Option<PathBuf> {
    if name.parent() != Some(Path::new("")) {
        return Some(name.to_owned());
    }
    let search_path = std::env::var_os("PATH")?;
    let dirs = std::env::split_paths(&search_path);
    let mut candidates = dirs.map(|dir| Path::new(".").join(dir).join(name));
    candidates.find(|path| path.is_file())
}
