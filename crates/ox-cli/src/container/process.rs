//! As whom a container's server runs.
//!
//! Invariant: root hands the folders over and starts again as the image's user, before it writes
//! into them.

use std::fs;
use std::os::unix::fs::{MetadataExt, lchown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::failure::{Failure, step};

#[derive(Clone, Copy)]
pub(super) struct User {
    id: u32,
    group: u32,
}

impl User {
    pub(super) const OFFICIAL: Self = Self {
        id: 1000,
        group: 1000,
    };
    pub(super) const BITNAMI: Self = Self { id: 1001, group: 0 };

    /// If run by root, gives the folders to this user and starts again as this user, with the same
    /// arguments. Returns only if that is not necessary, or on an error.
    pub(super) fn take_over(self, folders: &[&Path]) -> Result<(), Failure> {
        if !rustix::process::geteuid().is_root() {
            return Ok(());
        }
        for folder in folders {
            fs::create_dir_all(folder).map_err(step("create", folder))?;
            self.receive(folder)?;
        }
        let mut arguments = std::env::args_os();
        let error = Command::new(this_program()?)
            .arg0(arguments.next().unwrap_or_default())
            .args(arguments)
            .uid(self.id)
            .gid(self.group)
            .exec();
        Err(Failure::Refused(format!(
            "cannot run as user {0}: {error}; start the container with --user {0}",
            self.id
        )))
    }

    /// `chown -R` for links themselves, not their targets. Files that belong to the user already are
    /// skipped, because not every volume lets root change owners.
    fn receive(self, path: &Path) -> Result<(), Failure> {
        let metadata = fs::symlink_metadata(path).map_err(step("look at", path))?;
        if metadata.uid() != self.id {
            lchown(path, Some(self.id), Some(self.group)).map_err(|error| {
                let (path, id) = (path.display(), self.id);
                Failure::Refused(format!(
                    "cannot change the owner of {path}: {error}; start the container with --user \
                     {id}, or as another user who may write there"
                ))
            })?;
        }
        if metadata.is_dir() {
            for entry in fs::read_dir(path).map_err(step("list", path))? {
                self.receive(&entry.map_err(step("list", path))?.path())?;
            }
        }
        Ok(())
    }
}

pub(super) fn this_program() -> Result<PathBuf, Failure> {
    std::env::current_exe().map_err(step("find", Path::new("this program")))
}
