//! Gives a trigger to the next new session, on whichever member it connects.
//!
//! Invariant: at most one session takes the trigger, and it does so before its client receives the
//! connect response.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use ox_proto::SessionId;

use crate::fault_point::FaultPoint;
use crate::trigger_file::TriggerFile;

/// The owner of the trigger until a session takes it.
const UNASSIGNED: SessionId = SessionId::NONE;

/// The name of the file that holds the ID of the session that took the trigger.
const SELECTED_FILE: &str = "next-session";

pub(super) struct NextSession<'a> {
    pub(super) scratch_dir: &'a Path,
}

impl NextSession<'_> {
    pub(super) fn set_trigger(
        &self,
        point: Option<FaultPoint>,
        path_prefix: &str,
    ) -> io::Result<()> {
        TriggerFile::create(self.scratch_dir, UNASSIGNED, point, path_prefix)
    }

    pub(super) fn on_new_session(&self, session: SessionId) -> io::Result<()> {
        if TriggerFile::transfer(self.scratch_dir, UNASSIGNED, session)? {
            fs::write(self.scratch_dir.join(SELECTED_FILE), session.0.to_string())?;
        }
        Ok(())
    }

    /// Returns the session that took the trigger, if one has connected.
    pub(super) fn selected(&self) -> io::Result<Option<SessionId>> {
        match fs::read_to_string(self.scratch_dir.join(SELECTED_FILE)) {
            // The file is empty while a member is creating it.
            Ok(text) => Ok(text.parse().ok().map(SessionId)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}
