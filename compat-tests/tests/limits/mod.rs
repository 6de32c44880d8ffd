//! Abusive clients, exhausted resources, flow control, large fleets and long uptimes.

pub(crate) mod disk_full;
pub(crate) mod fleet;
pub(crate) mod flood;
pub(crate) mod flow;
pub(crate) mod growth;
pub(crate) mod machine;
pub(crate) mod memory;
pub(crate) mod pressure;
pub(crate) mod soak;
pub(crate) mod throttles;
pub(crate) mod workloads;
