//! JVM-compatible networking helpers: name resolution, listeners and the open file limit.
//!
//! Invariants: a host name resolves to all of its addresses, and connections never use the last
//! file descriptors. This crate is protocol-agnostic.

mod descriptors;
mod health_check;
mod host;
mod port;
mod rate_limit;

pub use descriptors::{ConnectionKind, DescriptorGuard, raise_open_file_limit};
pub use health_check::is_tcp_health_check;
pub use host::{AddressFamilies, connect, is_dns_outage, resolve_host, resolve_host_blocking};
pub use port::bind_listeners;
pub use rate_limit::LogRateLimiter;
