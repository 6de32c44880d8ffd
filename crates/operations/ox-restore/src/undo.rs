//! Inverts selected transactions in a running ensemble.
//!
//! [`UndoGoals`] derives from the logs the state to which each znode returns, and [`UndoPlan`]
//! compares that with the live znodes. Invariant: a conflict in the logs is permanent. A later run
//! reads longer logs, so it can do less than an earlier preview, but never more.

mod goal;
mod landmarks;
pub(crate) mod live;
mod plan;
mod selection;
mod tracker;
mod update;
mod znodes;

pub(crate) use goal::{KeepReason, UndoGoal};
pub(crate) use plan::UndoPlan;
pub(crate) use selection::UndoSelection;
pub(crate) use tracker::UndoGoals;
pub(crate) use update::{Increments, UpdateRequest, ZnodeUpdate};
pub(crate) use znodes::LiveZnode;

#[cfg(test)]
mod tests;
