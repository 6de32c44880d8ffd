//! Real clients, their own test suites, applications and the shell.

pub(crate) mod apps;
pub(crate) mod clickhouse;
pub(crate) mod clients_ensemble;
pub(crate) mod deliberate;
pub(crate) mod failover;
pub(crate) mod libraries;
pub(crate) mod matrix;
pub(crate) mod peers;
pub(crate) mod shell;
pub(crate) mod test_servers;
