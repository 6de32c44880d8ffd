//! Lets root access files with the permissions of another process.
//!
//! The file system IDs belong to one thread. The supplementary groups change for the whole process,
//! which does not restrict its other threads, because they remain root.

use std::io;

use nix::unistd::{Gid, Uid, getgroups, setfsgid, setfsuid, setgroups};
use procfs::process::Process;

/// The identity that is restored on drop.
pub(super) struct PreviousIdentity {
    user: Uid,
    group: Gid,
    groups: Vec<Gid>,
}

pub(super) fn adopt(pid: u32) -> io::Result<Option<PreviousIdentity>> {
    let status = Process::new(pid.cast_signed()).and_then(|process| process.status());
    let status = status.map_err(io::Error::other)?;
    if status.fuid == Uid::effective().as_raw() {
        return Ok(None);
    }
    let groups = getgroups()?;
    setgroups(&Vec::from_iter(
        status.groups.into_iter().map(Gid::from_raw),
    ))?;
    Ok(Some(PreviousIdentity {
        group: setfsgid(Gid::from_raw(status.fgid)),
        user: setfsuid(Uid::from_raw(status.fuid)),
        groups,
    }))
}

impl Drop for PreviousIdentity {
    fn drop(&mut self) {
        setfsuid(self.user);
        setfsgid(self.group);
        // Root does not depend on its groups.
        let _ = setgroups(&self.groups);
    }
}
