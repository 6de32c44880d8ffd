//! Writes changes to a running ensemble.

pub(crate) mod counter_budget;
pub(crate) mod destination;
pub(crate) mod status_probe;
