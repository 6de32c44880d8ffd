//! On-disk compatibility, recovery and the file tools.

pub(crate) mod backup;
pub(crate) mod copy;
pub(crate) mod datadirs;
pub(crate) mod doctor;
pub(crate) mod export;
pub(crate) mod kill9;
pub(crate) mod lost_disks;
pub(crate) mod operator_errors;
pub(crate) mod repair;
pub(crate) mod restore;
pub(crate) mod reverse;
pub(crate) mod rollback_check;
pub(crate) mod runbooks;
pub(crate) mod startup;
pub(crate) mod toolkits;
pub(crate) mod verdicts;
