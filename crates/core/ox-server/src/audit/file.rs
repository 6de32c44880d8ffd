//! The file of the audit log.

pub(super) use crate::rolling_file::RollingFile;
