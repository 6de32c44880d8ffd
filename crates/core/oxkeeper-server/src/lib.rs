//! The Oxkeeper server, as a library.
//!
//! [`Server::start`] runs a standalone server or an ensemble member on the caller's Tokio runtime.
//! It installs no signal handlers or log subscriber, changes no resource limits and never exits the
//! process.
//!
//! ```no_run
//! use ox_server::{ConfigBuilder, Server};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let server = Server::start(ConfigBuilder::new("/tmp/oxkeeper").build()?).await?;
//! server.wait_until_ready().await?;
//! let address = server.client_addr();
//! server.shutdown().await?;
//! # Ok(())
//! # }
//! ```
//!
//! The AdminServer, the console and the Prometheus endpoint are in `ox-admin`, which attaches to a
//! server as a [`service::Service`]. `docs/ARCHITECTURE.md` describes the read and write paths.

mod address;
mod audit;
mod available_memory;
mod builder;
mod clickhouse;
mod clients;
mod clock;
mod connection;
mod context;
mod control;
mod diagnostics;
mod dry_run;
mod error;
pub mod events;
mod file_monitor;
pub mod four_letter;
mod handle;
mod handler;
pub mod health;
mod link_traffic;
mod listen;
mod memory;
mod monitor_thread;
mod multi_read_log;
mod pipeline;
pub mod preflight;
mod quorum;
mod reload;
mod reports;
pub mod requests;
mod resource_monitor;
mod resources;
mod restart_alarm;
mod restart_monitor;
mod rolling_file;
mod samples;
mod security;
pub mod service;
mod settings;
mod slowness;
mod startup;
mod status;
mod storage;
mod supervisor;
mod throttle;
mod tree_growth;

pub use builder::{BuildError, ConfigBuilder};
pub use clients::request_filter::ConnectionLoss;
pub use dry_run::dry_run_startup;
pub use error::{FatalError, PortError, ServeError, ServerStopped};
pub use handle::Server;
pub use memory::{Defragmenter, set_defragmenter};
pub use ox_config as config;
pub use ox_config::Config;
pub use ox_metrics::process::DROPPED_LOG_LINES;
pub use ox_replica::ServerMode;
pub use reload::ReloadReport;
pub use resources::tree_memory_limit;
pub use rolling_file::RollingFile;
pub use security::QuorumCredentials;
pub use startup::LoadedServer;
