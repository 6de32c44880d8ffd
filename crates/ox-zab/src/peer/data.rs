//! Whose data this server holds, and what it does where they are not its ensemble's.
//!
//! People mix up directories, bring back old copies, and make one server into three. Votes and
//! epochs cannot tell: the server that claims the highest wins, and the others take its data. So
//! here
//!
//! - the leader names the data once all voters are there, and a server that holds another
//!   ensemble's is left out of elections until it is told to take this one's;
//! - a server whose tree came to differ from its leader's serves it no longer. It elects with those
//!   that have the same tree; if they are too few, it sets its own aside and takes the leader's;
//! - servers that have never taken a write make way for one that has;
//! - a server that was alone does not give up what it has acknowledged for a leader that lacks it.
//!
//! Invariant: nothing is deleted, and history is set aside only when a quorum has a leader. Java
//! does none of this, and sees nothing of it.

use std::collections::BTreeMap;
use std::sync::Arc;

use ox_mutant::{Mutant, is_on};
use ox_proto::{DataId, HeldData, Notification, PeerState, ServerId, Zxid};

use super::{Peer, State};
use crate::election::{OwnData, Relation};
use crate::event::DiskRequest;
use crate::leader::StepDown;
use crate::learner::Leave;
use crate::random::Random;

/// How often servers without data make way for one with data. If it cannot lead even then, they go
/// on.
const MAX_GAVE_WAY: u32 = 16;

/// What stays wrong is said again after so many milliseconds.
const SAID_AGAIN_MS: i64 = 60_000;

/// How long a server stays away from a leader that it cannot follow before somebody does something,
/// once it has tried more than so many times.
const AWAY_MS: i64 = 10_000;
const QUICK_TRIES: usize = 4;

/// What a start has found out about the data.
#[derive(Clone, Copy, Debug, Default, Hash, PartialEq, Eq)]
pub struct KnownData {
    /// Whose they are.
    pub id: DataId,
    /// The tree had come to differ from its leader's, and nobody has led this server since.
    pub has_diverged: bool,
    /// A leader with a quorum knew nothing of them. Such a server is never elected.
    pub is_refused: bool,
    /// After this transaction the server has written alone, although it had been a member.
    pub alone_after: Option<Zxid>,
    /// The end of the history is missing: it went up to here at least. Such a server is never
    /// elected.
    pub lost: Option<Zxid>,
    /// Where that history ended. It is known only if the server was stopped in order.
    pub lost_until: Option<Zxid>,
    /// The operator wants a leader's data in the place of those that do not fit
    /// (`--repair-from-peers`).
    pub repairs: bool,
}

impl KnownData {
    /// Whether these data are the branch of servers that left this epoch's leader because its tree
    /// differed. Their logs hold that leader's digests.
    pub fn has_left(&self, epoch: u32) -> bool {
        self.id.branch == branch(epoch.into())
    }
}

fn branch(cause: u64) -> u64 {
    Random::new(cause).any_but_zero()
}

/// What a member knows of its data.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Belonging {
    id: DataId,
    has_diverged: bool,
    is_refused: bool,
    pub(super) lost: Option<Zxid>,
    lost_until: Option<Zxid>,
    repairs: bool,
    /// The tree, when the core has told of it last.
    tree: (Zxid, i64),
    /// The transaction that has shown that the tree is not the leader's, and the digest after it.
    diverged_at: Option<(Zxid, i64)>,
    /// The epoch whose leader has sent all that this server holds.
    whole_from: Option<u32>,
    /// How often it has made way for a server with data.
    gave_way: u32,
    /// What was said last, and when.
    said: Option<(String, i64)>,
}

impl Belonging {
    /// Says what is wrong and what to do, but not without end.
    fn say(&mut self, now: i64, text: String) {
        let is_known = self
            .said
            .as_ref()
            .is_some_and(|(said, at)| *said == text && now - at < SAID_AGAIN_MS);
        if !is_known {
            tracing::error!("{text}");
            self.said = Some((text, now));
        }
    }
}

impl Peer {
    /// Tells what a start has found out about the data. Only before [`start`](Self::start).
    pub fn recall_data(&mut self, known: KnownData) {
        let KnownData {
            id,
            has_diverged,
            is_refused,
            alone_after,
            lost,
            lost_until,
            repairs,
        } = known;
        self.history.set_alone_after(alone_after);
        self.belonging = Belonging {
            id,
            has_diverged,
            is_refused,
            lost,
            lost_until,
            repairs,
            ..Belonging::default()
        };
    }

    /// The database has applied all that is committed, and this is its digest: 0 if that says
    /// nothing.
    pub fn has_applied(&mut self, digest: i64) {
        self.belonging.tree = (self.history.committed(), digest);
    }

    /// Whose data this server holds.
    pub fn data_id(&self) -> DataId {
        self.belonging.id
    }

    /// Whether a leader's whole state may take the place of what this server holds. It may not if
    /// the server has acknowledged something while it was alone, and the state does not go on from
    /// that: one that never was a member writes under epoch 0, and no ensemble does.
    pub fn may_be_replaced(&self, continues: impl FnOnce() -> bool) -> bool {
        let was_alone = !self.is_alone() && is_of_one_server(self.history.last());
        !self.history.ends_alone() && (!was_alone || continues())
    }

    /// A committed transaction has given our tree another digest than the leader's has: it is not
    /// the same tree, and must not be served.
    pub fn digest_differs(&mut self, now: i64, zxid: Zxid, digest: i64) {
        let epoch = match &self.state {
            State::Leading(leader) => leader.epoch(),
            State::Learning(learner) => learner.epoch(),
            State::Alone(_) | State::Waiting | State::Looking => return,
        };
        if is_on(Mutant::D05) {
            return;
        }
        if self.belonging.whole_from == Some(epoch) {
            let text =
                "the leader's digests do not fit the state that it has sent itself: they cannot \
                        tell whether the trees are the same"
                    .to_owned();
            return self.belonging.say(now, text);
        }
        tracing::error!(
            "with transaction {zxid} this server's tree is not the leader's any more, so it is not \
             served; the servers that have the same tree go on"
        );
        self.belonging.diverged_at = Some((zxid, digest));
        // Another server may get this transaction in a later epoch, and must join our branch.
        self.diverge(now, zxid.epoch().into());
        match &self.state {
            State::Leading(_) => self.step_down(now, &StepDown::Diverged),
            _ => self.look_again(now),
        }
    }

    /// The data are a branch of what they were. Servers that leave a leader because of its tree may
    /// notice the difference at different transactions, and are on the same branch all the same: if
    /// their trees differ, too, they notice when one of them leads.
    fn diverge(&mut self, now: i64, cause: u64) {
        let id = DataId {
            branch: branch(cause),
            ..self.belonging.id
        };
        self.belonging.has_diverged = true;
        self.name(now, id);
    }

    /// Notes whose data these are, here and on the disk.
    fn name(&mut self, now: i64, id: DataId) {
        self.belonging.id = id;
        let request = DiskRequest::NameData {
            id,
            has_diverged: self.belonging.has_diverged,
            is_refused: self.belonging.is_refused,
        };
        self.parts(now).1.disk(request);
        self.tell_election_of_data();
    }

    /// Says what is told to others, and by what they are judged.
    pub(super) fn tell_election_of_data(&mut self) {
        let own = OwnData {
            held: HeldData {
                id: self.belonging.id,
                last: self.belonging.tree.0,
                digest: self.belonging.tree.1,
            },
            has_diverged: self.belonging.has_diverged,
            is_void: self.is_void(),
            tree: self.belonging.diverged_at.unwrap_or(self.belonging.tree),
        };
        let is_electable = self.belonging.lost.is_none() && !self.belonging.is_refused;
        let lost_until = match self.belonging.lost {
            Some(_) => self.belonging.lost_until.unwrap_or(Zxid(i64::MAX)),
            None => Zxid::ZERO,
        };
        self.election.set_data(own, !is_electable, lost_until);
    }

    /// Whether there is nothing that anybody could miss.
    fn is_void(&self) -> bool {
        self.epochs.current.is_none() || self.history.last() == Zxid::ZERO
    }

    /// This server leads, or is led: its tree is the ensemble's.
    pub(super) fn belongs_again(&mut self, now: i64) {
        self.belonging.diverged_at = None;
        let had_diverged = std::mem::take(&mut self.belonging.has_diverged);
        let was_refused = std::mem::take(&mut self.belonging.is_refused);
        let was_alone = self.history.ends_alone();
        self.history.set_alone_after(None);
        if had_diverged || was_refused || was_alone {
            self.name(now, self.belonging.id);
        }
        if let State::Learning(learner) = &self.state {
            self.take_name(now, learner.leader());
        }
    }

    /// A leader can fail without closing its connections, and be back with other data before they
    /// time out. A learner that stayed would take the name of those data for its own.
    pub(super) fn leave_if_exchanged(
        &mut self,
        now: i64,
        from: ServerId,
        notification: &Notification,
    ) {
        if !matches!(&self.state, State::Learning(learner) if learner.leader() == from) {
            return;
        }
        let told = notification.data.unwrap_or_default().id;
        let is_exchanged = match self.election.data_of(from) {
            // A leader never changes the name that it has told.
            Some(before) if before.is_named() => before != told,
            // Only a leader gives the first one.
            Some(_) => told.is_named() && notification.state != Some(PeerState::Leading),
            // It was elected on the word of others.
            None => self.belonging.id.is_foreign_to(told),
        };
        if is_exchanged {
            tracing::warn!(
                sid = from.0,
                "leaving the leader: it holds other data now ({told})"
            );
            self.look_again(now);
        }
    }

    /// A server that is led holds its leader's data, whatever they were called here.
    pub(super) fn take_name(&mut self, now: i64, from: ServerId) {
        let is_led = matches!(&self.state, State::Learning(learner)
            if learner.is_serving() && learner.leader() == from);
        if let Some(id) = self.election.data_of(from)
            && is_led
            && id.is_named()
            && id != self.belonging.id
        {
            self.name(now, id);
            self.election.tell_data(from);
            self.after_election(now);
        }
    }

    /// A leader names the data when every voter follows it and can keep the name: so no voter can
    /// come later with another one. From then on it tells it to every server that has none.
    pub(super) fn name_data(&mut self, now: i64) {
        let State::Leading(leader) = &self.state else {
            return;
        };
        if !leader.is_serving() || self.is_void() || self.configs.is_pending() {
            return;
        }
        // Observers, too: they may be made voters.
        let learners = leader.learners().map(|(server, _)| server);
        let told: BTreeMap<ServerId, DataId> = learners
            .filter_map(|server| Some((server, self.election.data_of(server)?)))
            .collect();
        let epoch = leader.epoch();
        if !self.belonging.id.is_named() {
            let own = self.settings.own;
            let config = Arc::clone(self.configs.committed());
            if !config
                .voters()
                .all(|voter| voter == own || told.contains_key(&voter))
            {
                return;
            }
            let known = told.values().map(|data| data.ensemble).find(|&it| it != 0);
            let seed = self.settings.observers.seed ^ now.cast_unsigned().rotate_left(20);
            let drawn = Random::new(seed ^ u64::from(epoch).rotate_left(40)).any_but_zero();
            let id = DataId {
                ensemble: known.unwrap_or(drawn),
                ..self.belonging.id
            };
            tracing::info!("the data of this ensemble are called {id}");
            self.name(now, id);
        }
        for (server, data) in told {
            if data != self.belonging.id {
                self.election.tell_data(server);
            }
        }
        self.after_election(now);
    }

    /// Servers that hold nothing make way for one that does, though they may have begun later
    /// epochs: one server with data and two new ones, and the new ones were up first.
    pub(super) fn give_way_to_data(
        &mut self,
        now: i64,
        from: ServerId,
        notification: &Notification,
    ) {
        self.tell_election_of_data();
        let offers = notification.state == Some(PeerState::Looking)
            && notification.leader == from
            && notification.zxid > Zxid::ZERO
            && notification.zxid.counter() > 0;
        let current = self.epochs.current.filter(|&current| current > 0);
        let is_outvoted = current.is_some_and(|own| notification.peer_epoch <= own.into());
        let can = matches!(
            self.state,
            State::Leading(_) | State::Learning(_) | State::Looking
        );
        if !offers
            || !is_outvoted
            || !can
            || !self.is_void()
            // The history does not know yet of a state that is on its way to the disk.
            || self.half_replaced
            || self.belonging.lost.is_some()
            || self.belonging.gave_way >= MAX_GAVE_WAY
            || !self.configs.quorums().is_voter(from)
            || is_on(Mutant::D03)
        {
            return;
        }
        tracing::warn!(
            sid = from.0,
            "server {} holds data, up to {}, and this one has never held any: it begins again, so that \
             server {} can lead",
            from.0,
            notification.zxid,
            from.0,
        );
        self.belonging.gave_way += 1;
        self.parts(now).1.disk(DiskRequest::BeginAgain);
        self.look_again(now);
    }

    /// Whether a member that has promised a later epoch is to be made way for: then it must hold
    /// nothing that nobody here has acknowledged.
    pub(super) fn may_lead_by_its_history(&mut self, now: i64, server: ServerId) -> bool {
        let State::Leading(leader) = &self.state else {
            return false;
        };
        let ours = (i64::from(leader.epoch()), leader.last_proposed());
        if self.is_void() || is_on(Mutant::D04) {
            return true;
        }
        match self.election.claim_of(server) {
            None => !self.configs.quorums().is_voter(server),
            Some(claim) if claim <= ours => true,
            Some((epoch, last)) => {
                let text = format!(
                    "server {} claims a history that nobody here has acknowledged, of epoch {epoch} up \
                     to {last}, and is left out; it was given a wrong data directory. To give it this \
                     ensemble's data: oxkeeper serve --repair-from-peers there",
                    server.0
                );
                self.belonging.say(now, text);
                false
            }
        }
    }

    /// A quorum has a leader that this server cannot follow with the data it holds.
    pub(super) fn apart(&mut self, now: i64, leader: ServerId, relation: Relation) {
        let theirs = self.election.data_of(leader).unwrap_or_default();
        let text = match relation {
            Relation::Same => return,
            Relation::Branch if self.history.ends_alone() => {
                return self.left_for_its_data(now, leader, &Leave::WouldForget);
            }
            Relation::Branch => {
                let text = format!(
                    "the ensemble goes on without this server's tree (it has {theirs}, this is {}): \
                     server {}'s is taken in its place",
                    self.belonging.id, leader.0
                );
                self.belonging.say(now, text);
                return self.set_aside(now);
            }
            Relation::Foreign => format!(
                "this server holds the data of another ensemble ({}) than the one that it is configured \
                 for ({theirs}, led by server {}), and stays outside. If the data directory is the \
                 wrong one, correct dataDir and dataLogDir; to take the ensemble's data in its place, \
                 start it with oxkeeper serve --repair-from-peers",
                self.belonging.id, leader.0
            ),
        };
        self.belonging.say(now, text);
        if self.belonging.repairs {
            self.set_aside(now);
        }
    }

    /// A learner has left its leader, and is about to elect again.
    pub(super) fn left_for_its_data(&mut self, now: i64, leader: ServerId, reason: &Leave) {
        let sid = leader.0;
        match *reason {
            Leave::Diverged(_) => {
                let last = self.history.last();
                self.diverge(now, last.0.cast_unsigned().rotate_left(32));
            }
            Leave::Uncuttable => self.wants_state = true,
            Leave::WouldForget => {
                let text = format!(
                    "server {sid} leads an ensemble that has nothing of what this server has \
                     acknowledged while it was alone, up to {}, and this server stays outside. To keep \
                     its data: stop the others, empty their data directories and start them again. To \
                     take the ensemble's data in its place: start this one with oxkeeper serve \
                     --repair-from-peers",
                    self.history.last()
                );
                self.stay_outside(now, text);
                if self.failures > QUICK_TRIES {
                    self.look_at = self.look_at.max(now.saturating_add(AWAY_MS));
                }
            }
            Leave::OldEpoch(epoch) if self.epochs.current > Some(epoch) => {
                let text = format!(
                    "server {sid} leads in epoch {epoch}, and this server holds data of the later epoch \
                     {}, which nobody there has acknowledged: it stays outside. Either it was given a \
                     wrong data directory, or the others were given old ones. To take the ensemble's \
                     data: oxkeeper serve --repair-from-peers",
                    self.epochs.current_code()
                );
                self.refuse_own(now, leader);
                self.stay_outside(now, text);
            }
            _ => {}
        }
    }

    /// A leader with a quorum knows nothing of these data. If they are not known to be its
    /// ensemble's, this server must not be elected with them when that leader is gone.
    fn refuse_own(&mut self, now: i64, leader: ServerId) {
        let own = self.belonging.id;
        let theirs = self.election.data_of(leader).unwrap_or_default();
        let is_kin = own.is_named() && own.ensemble == theirs.ensemble;
        if !is_kin && !self.belonging.is_refused {
            self.belonging.is_refused = true;
            self.name(now, own);
        }
    }

    /// Says why this server stays outside, unless it was told what to do then.
    fn stay_outside(&mut self, now: i64, text: String) {
        self.belonging.say(now, text);
        // At first the others may be about to make way: then ours are the data that count.
        if self.belonging.repairs && self.failures > QUICK_TRIES {
            self.set_aside(now);
        }
    }

    /// Gives up our own data for a leader's. They stay on the disk, under other names.
    fn set_aside(&mut self, now: i64) {
        self.parts(now).1.disk(DiskRequest::SetAside);
        self.look_again(now);
    }

    /// There is nothing here any more.
    pub(super) fn is_set_aside(&mut self) {
        self.epochs.current = None;
        self.half_replaced = false;
        self.wants_state = false;
        self.history.restart(Zxid::ZERO);
        self.history.set_alone_after(None);
        self.belonging = Belonging {
            repairs: self.belonging.repairs,
            said: self.belonging.said.take(),
            ..Belonging::default()
        };
    }

    /// A leader's whole state is on the disk.
    pub(super) fn is_installed(&mut self) {
        if let State::Learning(learner) = &self.state {
            self.belonging.whole_from = Some(learner.epoch());
        }
    }
}

/// Whether an entry was written by a server that was alone: an ensemble's epochs begin with 1.
pub(crate) fn is_of_one_server(zxid: Zxid) -> bool {
    zxid > Zxid::ZERO && zxid.epoch() == 0
}
