//! Scripted tests of complete members, connected to each other or to fake learners.

mod data_directories;
mod differing_trees;
mod full_log;
mod harness;
mod higher_epoch;
mod lagging_learner;
mod observer_master;
mod overtaking;
mod pending_links;
mod reconfig;
mod restarted_election;
mod stalled_leader_disk;
mod unfollowed_leader;
mod uri_identities;
