//! Replication, mixed ensembles and monitoring.

pub(crate) mod admin_server;
pub(crate) mod aged;
pub(crate) mod audit;
pub(crate) mod catch_up;
pub(crate) mod collectors;
pub(crate) mod console;
pub(crate) mod defaults;
pub(crate) mod ensemble;
pub(crate) mod events;
pub(crate) mod leader_changes;
pub(crate) mod members;
pub(crate) mod membership;
pub(crate) mod metrics;
pub(crate) mod mixed;
pub(crate) mod observer_masters;
pub(crate) mod observer_without_log;
pub(crate) mod preferred_leader;
pub(crate) mod reconfig;
pub(crate) mod rolling;
