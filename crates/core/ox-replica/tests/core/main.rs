//! Integration tests that drive the core and the database as a server does.

mod activity;
mod audit;
mod clickhouse;
mod connection;
mod digests;
mod ensemble;
mod expiry_notices;
mod large_operations;
mod leader_changes;
mod leaderless_clients;
mod lease_model;
mod local_sessions;
mod mass_expiry;
mod members;
mod random;
mod random_members;
mod read_only;
mod reads;
mod reconfig;
mod relayed_reports;
mod scenarios;
mod server;
mod session_lifetimes;
mod session_order;
mod sharing;
mod snapshot_restore;
