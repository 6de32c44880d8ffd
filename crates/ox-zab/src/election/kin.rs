//! Whose data the voters hold, and which of them hold the same as this server.
//!
//! A server that comes back with another ensemble's directory may claim epochs and zxids above all
//! that this ensemble has, and would win every election. So a server of Oxkeeper tells with each
//! vote which ensemble's data it holds, and votes for no server that holds another's. Java's
//! servers tell nothing, and count as having the same.
//!
//! Invariant: what is kept is kept per server, of so many at most. Absent: what this server does
//! about a difference.

use std::collections::{BTreeMap, BTreeSet};

use ox_mutant::{Mutant, is_on};
use ox_proto::{DataId, HeldData, ServerId, Zxid};

use super::vote::Vote;

/// How the data of another server stand to ours.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub enum Relation {
    /// They are the same ensemble's, as far as is known.
    Same,
    /// They were, until the trees came to differ.
    Branch,
    /// They are another ensemble's.
    Foreign,
}

/// What this server says of its own data.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq, Eq)]
pub struct OwnData {
    /// What is told of them.
    pub held: HeldData,
    /// Its tree has come to differ from its leader's, and nobody has led it since.
    pub has_diverged: bool,
    /// There are none: it takes anybody's.
    pub is_void: bool,
    /// The last transaction that says something of its tree, and the digest after it.
    pub tree: (Zxid, i64),
}

impl OwnData {
    /// What the others are told. Nobody misses the name of nothing.
    pub(super) fn told(self) -> HeldData {
        match self.is_void {
            true => HeldData::default(),
            false => self.held,
        }
    }
}

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Kin {
    pub(super) own: OwnData,
    /// What servers have told of their data last: voters, and servers that may become voters.
    told: BTreeMap<ServerId, HeldData>,
    /// With which epoch and zxid voters have proposed themselves last.
    claims: BTreeMap<ServerId, (i64, Zxid)>,
    /// Voters whose difference was logged.
    logged: BTreeSet<ServerId>,
}

impl Kin {
    /// More servers than any ensemble has.
    const MOST: usize = 1024;

    /// Notes whose data a server has said that it holds.
    pub(super) fn learn(&mut self, from: ServerId, data: Option<HeldData>) {
        let before = match data {
            Some(data) if self.told.len() < Self::MOST => self.told.insert(from, data),
            _ => self.told.remove(&from),
        };
        if before.map(|data| data.id) != data.map(|data| data.id) {
            self.logged.remove(&from);
        }
    }

    /// Notes what a voter has said of itself.
    pub(super) fn hear(&mut self, from: ServerId, proposed: Option<Vote>) {
        if let Some(vote) = proposed
            && vote.leader == from
        {
            self.claims.insert(from, (vote.peer_epoch, vote.zxid));
        }
        if self.relation(from) == Relation::Foreign && self.logged.insert(from) {
            tracing::error!(
                sid = from.0,
                "server {} holds the data of another ensemble ({}, ours is {}) and is left out; it \
                 was given a wrong data directory, or this ensemble was. To give it this \
                 ensemble's data: oxkeeper serve --repair-from-peers there",
                from.0,
                self.told(from).unwrap_or_default(),
                self.own.held.id,
            );
        }
    }

    /// How a server's data stand to ours.
    pub(super) fn relation(&self, server: ServerId) -> Relation {
        let OwnData {
            held: HeldData { id: own, .. },
            has_diverged,
            is_void,
            ..
        } = self.own;
        let Some(other) = self.told(server) else {
            return match has_diverged {
                true => Relation::Branch,
                false => Relation::Same,
            };
        };
        if is_void || is_on(Mutant::D01) {
            Relation::Same
        } else if own.is_foreign_to(other) {
            Relation::Foreign
        } else if own.branch != other.branch {
            Relation::Branch
        } else {
            Relation::Same
        }
    }

    /// Whether two other servers hold the data of different ensembles.
    pub(super) fn are_foreign(&self, one: ServerId, other: ServerId) -> bool {
        let both = self.told(one).zip(self.told(other));
        both.is_some_and(|(one, other)| one.is_foreign_to(other))
    }

    /// What a server has told of its data; `None` if it is none that does.
    pub(super) fn told(&self, server: ServerId) -> Option<DataId> {
        self.told.get(&server).map(|data| data.id)
    }

    /// Whether a server's tree is known not to be ours.
    pub(super) fn has_other_tree(&self, server: ServerId) -> bool {
        let told = self.told.get(&server);
        !self.own.is_void && told.is_some_and(|told| told.differs_from(&self.own.held))
    }

    /// Whether a server that follows a leader with another tree than ours may have ours all the
    /// same, and not have noticed yet.
    pub(super) fn may_have_our_tree(&self, server: ServerId, leader: ServerId) -> bool {
        let (last, digest) = self.own.tree;
        // Writes that have failed move it ahead of us, and show it nothing.
        let has_our_digest = |server| {
            digest != 0
                && self
                    .told
                    .get(&server)
                    .is_some_and(|told| told.digest == digest)
        };
        let is_behind = self.told.get(&server).is_some_and(|told| told.last < last);
        is_behind || has_our_digest(server) && !has_our_digest(leader)
    }

    /// The epoch and the last zxid with which a voter has proposed itself last.
    pub(super) fn claim(&self, server: ServerId) -> Option<(i64, Zxid)> {
        self.claims.get(&server).copied()
    }

    /// A server's process has ended. It may hold something else when it comes again.
    pub(super) fn forget_claim(&mut self, server: ServerId) {
        self.claims.remove(&server);
    }

    /// Forgets what those have claimed that vote no more.
    pub(super) fn retain(&mut self, is_voter: impl Fn(ServerId) -> bool) {
        self.claims.retain(|&server, _| is_voter(server));
        self.logged.retain(|&server| is_voter(server));
    }
}
