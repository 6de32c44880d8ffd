//! Networking helpers: JVM-compatible name resolution, listeners, the open file limit, and the
//! scheduling of connection tasks.
//!
//! Invariants: a host name resolves to all of its addresses, and connections never use the last
//! file descriptors. This crate is protocol-agnostic.

mod descriptors;
mod health_check;
mod host;
mod port;
mod rate_limit;
mod task_chain;

pub use descriptors::{ConnectionKind, DescriptorGuard, raise_open_file_limit};
pub use health_check::is_tcp_health_check;
pub use host::{AddressFamilies, connect, is_dns_outage, resolve_host, resolve_host_blocking};
pub use port::bind_listeners;
pub use rate_limit::LogRateLimiter;
pub use task_chain::{chained, release_chain, run_chain};
