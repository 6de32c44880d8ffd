//! Why a container does not start, and what its user can do.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Why nothing can be run.
#[derive(Debug)]
pub(super) enum Failure {
    /// A step failed, with its path.
    Step(&'static str, PathBuf, io::Error),
    /// The configuration, or `java.env`, is refused.
    Refused(String),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (step, path, error) = match self {
            Self::Step(step, path, error) => (step, path.display(), error),
            Self::Refused(reason) => return f.write_str(reason),
        };
        write!(f, "cannot {step} {path}: {error}")?;
        if error.kind() == io::ErrorKind::PermissionDenied {
            let user = rustix::process::geteuid().as_raw();
            write!(
                f,
                "; this is user {user}: give it the folder (chown {user}), or start the container as \
                 the folder's owner (--user)"
            )?;
        }
        Ok(())
    }
}

pub(super) fn step<'a>(
    step: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> Failure + 'a {
    move |error| Failure::Step(step, path.to_owned(), error)
}

/// The exit code of a command, after its failure is printed.
pub(super) fn report(done: Result<ExitCode, Failure>) -> ExitCode {
    done.unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::FAILURE
    })
}
