//! Produces the series of the Prometheus JMX exporter, without JMX. Not part of the stable API.
//!
//! A [`ServerView`] gives Oxkeeper's metrics the names of Apache ZooKeeper's beans, and the [`Rules`]
//! of the operator's [`Agent`] turn those into series.
//!
//! Invariant: an attribute that Oxkeeper does not have is omitted, and a rule file is applied
//! completely or not at all.

mod agent;
mod beans;
mod filter;
mod pattern;
mod rules;
mod series;
#[cfg(test)]
mod tests;
mod yaml;

pub use agent::Agent;
pub use beans::ServerView;
pub use rules::Rules;
pub use series::find_missing_series;
