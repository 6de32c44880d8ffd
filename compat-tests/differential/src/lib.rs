//! Runs the same scripts against Apache ZooKeeper and Oxkeeper, and compares every byte.
//!
//! A seed determines a script ([`generate`]). Both clusters run it concurrently ([`script_runner`]). Their
//! output is normalized to remove run-specific values ([`normalize`]) and then compared ([`paired_run`]).

pub mod clusters;
pub mod digest;
mod display;
pub mod exemptions;
pub mod four_letter_words;
pub mod generate;
pub mod known_differences;
pub mod normalize;
pub mod outcome_counts;
pub mod paired_run;
pub mod reader;
pub mod runner;
pub mod script;
pub mod script_runner;
pub mod shrink;
pub mod target;
