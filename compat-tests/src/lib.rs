//! Shared test support: server processes, a protocol client, and the test runner.
//!
//! It uses std sockets and a separate minimal codec instead of the crates under test, so that a
//! codec bug cannot cancel out on both sides of a connection.

pub mod admin_server;
pub mod advice;
pub mod apache;
pub mod cache;
pub mod cluster_command;
pub mod comparison;
pub mod containers;
pub mod ensemble;
pub mod excuses;
pub mod failover_client;
pub mod faults;
pub mod fixtures;
pub mod history;
pub mod hosts;
pub mod http;
pub mod jvm;
pub mod kerberos;
mod keytool;
pub mod lab;
pub mod load;
pub mod mntr;
pub mod output;
pub mod pki;
pub mod programs;
pub mod prometheus;
pub mod server;
pub mod service;
pub mod shells;
pub mod state;
pub mod suite;
pub mod synchronization;
pub mod tls;
pub mod tree;
pub mod trend;
pub mod txnlog;
pub mod wire;

pub use ox_launch::ports;
