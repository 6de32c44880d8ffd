//! An observer that follows an ensemble without being a member, for backups and trials.
//!
//! [`LeaderConnection`] receives the leader's state and transactions. [`Shadow`] uses it to keep a
//! verified copy of the tree across leader changes.
//!
//! Invariant: this crate takes no part in elections and listens on no port, so no reconfiguration
//! can give it a vote or a client.

mod connection;
mod limits;
mod members;
mod shadow;
mod watchdog;

pub use connection::{BACKUP_ID, LeaderConnection, LeaderEvent, NoLeaderError};
pub use members::VotingMembers;
pub use shadow::{Shadow, ShadowStats, prepare_shadow_dir};
