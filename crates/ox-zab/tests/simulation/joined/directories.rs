//! Members that come with the wrong data: another ensemble's, old ones, half of them, or those of a
//! server that was alone.

use ox_proto::{DataId, MemberRole, ServerId, Zxid};
use ox_zab::{ElectionTiming, Epochs, History, KnownData, Membership, Peer, Role};

use super::world::World;
use crate::support::{config, record, settings};

const OURS: DataId = DataId {
    ensemble: 7,
    branch: 0,
};

/// What a member of three finds on its disk.
struct Found {
    id: i64,
    /// Both epochs.
    epoch: u32,
    /// So many transactions of that epoch.
    entries: u32,
    known: KnownData,
}

impl Found {
    fn new(id: i64, epoch: u32, entries: u32) -> Self {
        Self {
            id,
            epoch,
            entries,
            known: KnownData::default(),
        }
    }

    fn of(mut self, id: DataId) -> Self {
        self.known.id = id;
        self
    }

    fn told_to_repair(mut self) -> Self {
        self.known.repairs = true;
        self
    }

    /// It has written all but so many transactions alone.
    fn alone_after(mut self, counter: u32) -> Self {
        self.known.alone_after = Some(Zxid::new(self.epoch, counter));
        self
    }

    fn without_its_log(mut self) -> Self {
        self.known.lost = Some(Zxid::new(self.epoch, 1));
        self.known.lost_until = Some(Zxid::new(self.epoch, self.entries));
        self.entries = 0;
        self
    }

    fn peer(&self) -> Peer {
        let mut history = History::new(Zxid::ZERO, 500);
        for counter in 1..=self.entries {
            let zxid = Zxid::new(self.epoch, counter);
            // Each server's own records, as of different ensembles.
            let (_, payload) = record(zxid, self.id, 1);
            history.recovered(zxid, &payload);
        }
        let membership = Membership {
            proposed: None,
            role: MemberRole::Participant,
            config: config(3, 0),
            epochs: Epochs {
                accepted: self.epoch,
                current: Some(self.epoch),
            },
            timing: ElectionTiming::default(),
        };
        let mut peer = Peer::member(settings(self.id), membership, history);
        peer.recall_data(self.known);
        peer
    }
}

fn start(found: &[Found]) -> World {
    let mut world = World::new(found.iter().map(|found| (found.id, found.peer())));
    for found in found {
        world.start(found.id);
    }
    world
}

/// Adds a member that comes when others are at work already.
fn join(world: &mut World, found: &Found) {
    let applied = (1..=found.entries).map(|counter| Zxid::new(found.epoch, counter));
    world.add(found.id, found.peer());
    world.server(found.id).applied = applied.collect();
    world.start(found.id);
}

/// Two members of an ensemble of three that serve, and have committed so many transactions.
fn two_that_serve(epoch: u32, writes: i32) -> World {
    let mut world = start(&[
        Found::new(1, epoch, 0).of(OURS),
        Found::new(2, epoch, 0).of(OURS),
    ]);
    world.run_until(5000, |world| world.leader() == Some(ServerId(2)));
    world.run(1000);
    for cxid in 0..writes {
        world.propose(9, cxid);
    }
    world.run(1000);
    world
}

fn role(world: &World, server: i64) -> Option<Role> {
    world.servers[&ServerId(server)].role.map(|(role, _)| role)
}

#[test]
fn another_ensembles_data_never_win_whatever_they_claim() {
    let foreign = DataId {
        ensemble: 8,
        branch: 0,
    };
    let mut world = two_that_serve(1, 5);
    join(&mut world, &Found::new(3, 9, 50).of(foreign));
    let before = world.servers[&ServerId(2)].role;
    world.run(20_000);
    assert_eq!(
        (world.servers[&ServerId(2)].role, role(&world, 3)),
        (before, None)
    );
    // Nor when the leader has gone, and only the one that holds the data is left.
    world.kill(2);
    world.run(20_000);
    assert_eq!((role(&world, 1), role(&world, 3)), (None, None));
    join(&mut world, &Found::new(2, 1, 0).of(OURS));
    world.run_until(20_000, |world| role(world, 1) == Some(Role::Leading));
    assert_eq!(role(&world, 3), None);
}

#[test]
fn who_was_told_to_takes_the_ensembles_data_in_place_of_foreign_ones() {
    let foreign = DataId {
        ensemble: 8,
        branch: 0,
    };
    let mut world = two_that_serve(1, 5);
    join(
        &mut world,
        &Found::new(3, 9, 50).of(foreign).told_to_repair(),
    );
    world.run_until(20_000, |world| role(world, 3) == Some(Role::Following));
    let third = &world.servers[&ServerId(3)];
    assert_eq!((third.set_aside.len(), third.named), (50, OURS));
    assert_eq!(third.applied, world.servers[&ServerId(2)].applied);
}

#[test]
fn a_history_that_nobody_here_has_acknowledged_is_not_made_way_for() {
    let mut world = two_that_serve(1, 5);
    join(&mut world, &Found::new(3, 9, 50));
    let before = world.servers[&ServerId(2)].role;
    world.run(20_000);
    assert_eq!(
        (world.servers[&ServerId(2)].role, role(&world, 3)),
        (before, None)
    );
}

#[test]
fn two_new_servers_make_way_for_the_one_that_has_data() {
    let mut world = start(&[Found::new(2, 0, 0), Found::new(3, 0, 0)]);
    world.run_until(5000, |world| world.leader().is_some());
    world.run(3000);
    join(&mut world, &Found::new(1, 0, 20));
    world.run_until(20_000, |world| {
        (1..=3).all(|server| role(world, server).is_some())
    });
    assert_eq!(world.leader(), Some(ServerId(1)));
    for server in world.servers.values() {
        assert_eq!(server.peer.history().last(), Zxid::new(0, 20));
    }
}

#[test]
fn a_server_that_was_alone_keeps_its_data_from_an_ensemble_that_lacks_them() {
    let mut world = two_that_serve(0, 5);
    let before = world.servers[&ServerId(2)].role;
    join(&mut world, &Found::new(3, 0, 20));
    world.run(30_000);
    assert_eq!(
        (world.servers[&ServerId(2)].role, role(&world, 3)),
        (before, None)
    );
    let third = &world.servers[&ServerId(3)];
    assert_eq!((third.applied.len(), third.set_aside.len()), (20, 0));
    // Until somebody says that they may go.
    world.kill(3);
    join(&mut world, &Found::new(3, 0, 20).told_to_repair());
    world.run_until(30_000, |world| role(world, 3) == Some(Role::Following));
    let third = &world.servers[&ServerId(3)];
    assert_eq!((third.applied.len(), third.set_aside.len()), (5, 20));
}

#[test]
fn a_member_keeps_what_it_has_written_alone_from_an_ensemble_that_lacks_it() {
    let mut world = two_that_serve(1, 5);
    join(&mut world, &Found::new(3, 1, 20).of(OURS).alone_after(5));
    world.run(30_000);
    let third = &world.servers[&ServerId(3)];
    assert_eq!((third.applied.len(), third.set_aside.len()), (20, 0));
    assert_eq!(role(&world, 3), None);
    world.kill(3);
    let told = Found::new(3, 1, 20).of(OURS).alone_after(5);
    join(&mut world, &told.told_to_repair());
    world.run_until(30_000, |world| role(world, 3) == Some(Role::Following));
    assert_eq!(world.servers[&ServerId(3)].set_aside.len(), 20);
}

/// The others went on meanwhile, and gave the same zxids to transactions of their own.
#[test]
fn what_a_member_has_written_alone_is_kept_apart_from_the_same_zxids_of_the_others() {
    let mut world = two_that_serve(1, 30);
    let epoch = world.servers[&ServerId(2)].role.unwrap().1;
    join(
        &mut world,
        &Found::new(3, epoch, 20).of(OURS).alone_after(5),
    );
    world.run(30_000);
    let third = &world.servers[&ServerId(3)];
    assert_eq!((third.applied.len(), third.set_aside.len()), (20, 0));
    assert_eq!(role(&world, 3), None);
}

#[test]
fn data_without_a_name_that_a_leader_has_refused_are_not_elected_when_it_is_gone() {
    let mut world = two_that_serve(1, 5);
    join(&mut world, &Found::new(3, 9, 50));
    world.run(20_000);
    let leader = world.leader().unwrap();
    world.kill(leader.0);
    world.run(30_000);
    assert_eq!(world.leader(), None);
    assert_eq!(world.servers[&ServerId(3)].applied.len(), 50);
}

#[test]
fn who_has_lost_its_log_is_never_elected_and_helps_when_all_are_there() {
    let forgetful = [
        Found::new(1, 4, 50).without_its_log(),
        Found::new(2, 4, 50).without_its_log(),
    ];
    let mut world = start(&forgetful);
    world.run(20_000);
    assert_eq!(world.leader(), None);
    join(&mut world, &Found::new(3, 4, 50));
    world.run_until(20_000, |world| {
        (1..=3).all(|server| role(world, server).is_some())
    });
    assert_eq!(world.leader(), Some(ServerId(3)));
    // One that has been brought to the leader's history is like any other.
    world.kill(3);
    world.run_until(20_000, |world| world.leader().is_some());
}

#[test]
fn a_quorum_without_its_logs_elects_nobody_who_may_have_less() {
    for (was_stopped, entries) in [(true, 49), (false, 50)] {
        let mut forgetful = [1, 2].map(|id| Found::new(id, 4, 50).without_its_log());
        for found in &mut forgetful {
            found.known.lost_until.take_if(|_| !was_stopped);
        }
        let mut world = start(&forgetful);
        join(&mut world, &Found::new(3, 4, entries));
        world.run(60_000);
        assert_eq!(world.leader(), None, "{entries}");
    }
}

/// Two members have lost everything and begun again, and the epochs are the same by chance.
#[test]
fn a_tail_that_its_leader_never_proposed_gives_a_member_away() {
    let mut world = start(&[Found::new(1, 0, 0), Found::new(2, 0, 0)]);
    world.run_until(5000, |world| world.leader().is_some());
    for cxid in 0..5 {
        world.propose(9, cxid);
    }
    world.run(1000);
    let epoch = world.servers[&ServerId(2)].role.unwrap().1;
    join(&mut world, &Found::new(3, epoch, 50));
    world.run_until(20_000, |world| role(world, 3) == Some(Role::Following));
    let third = &world.servers[&ServerId(3)];
    assert_eq!(third.set_aside.len(), 50);
    assert_eq!(third.applied, world.servers[&ServerId(2)].applied);
}

/// Gives the trees of servers these digests.
fn grow_trees(world: &mut World, digests: [i64; 3]) {
    for (id, digest) in (1..).zip(digests) {
        world.server(id).peer.has_applied(digest);
    }
}

/// Has the tree of a server differ from what was proposed.
fn differs(world: &mut World, server: i64, zxid: Zxid, digest: i64) {
    let now = world.now;
    let peer = &mut world.server(server).peer;
    peer.digest_differs(now, zxid, digest);
    world.perform(ServerId(server));
}

#[test]
fn a_follower_with_another_tree_takes_its_leaders() {
    let mut world = start(&[1, 2, 3].map(|id| Found::new(id, 1, 0)));
    world.run_until(5000, |world| (1..=3).all(|it| role(world, it).is_some()));
    let leader = world.leader().unwrap();
    let zxid = world.propose(9, 1);
    world.run(100);
    grow_trees(&mut world, [5, 6, 6]);
    differs(&mut world, 1, zxid, 5);
    assert_eq!(role(&world, 1), None);
    world.run_until(20_000, |world| role(world, 1) == Some(Role::Following));
    assert_eq!(world.leader(), Some(leader));
    assert_eq!(world.servers[&ServerId(1)].set_aside, [zxid]);
}

#[test]
fn a_leader_with_another_tree_than_the_others_is_left_and_takes_theirs() {
    let mut world = start(&[1, 2, 3].map(|id| Found::new(id, 1, 0)));
    world.run_until(5000, |world| (1..=3).all(|it| role(world, it).is_some()));
    let leader = world.leader().unwrap();
    let zxid = world.propose(9, 1);
    world.run(100);
    let others = [1, 2, 3].into_iter().filter(|&id| ServerId(id) != leader);
    let digest = |id| if ServerId(id) == leader { 6 } else { 5 };
    grow_trees(&mut world, [1, 2, 3].map(digest));
    // The second of them notices later, by another transaction.
    let mut differs_at = zxid;
    for id in others.clone() {
        differs(&mut world, id, differs_at, 5);
        world.run(3000);
        assert!(world.servers[&ServerId(id)].set_aside.is_empty());
        differs_at = Zxid(zxid.0 + 1);
    }
    world.run_until(30_000, |world| {
        world.servers[&leader].role.map(|(role, _)| role) == Some(Role::Following)
    });
    assert!(world.leader().is_some());
    assert_eq!(world.servers[&leader].set_aside, [zxid]);
    for id in others {
        assert!(world.servers[&ServerId(id)].set_aside.is_empty());
    }
}

/// A server with as many transactions as two others that serve, and another tree.
fn with_equal_zxids(alone_after: Option<u32>) -> World {
    let mut world = start(&[Found::new(1, 0, 0), Found::new(2, 0, 0)]);
    world.run_until(5000, |world| world.leader() == Some(ServerId(2)));
    let epoch = world.servers[&ServerId(2)].role.unwrap().1;
    world.propose(9, 1);
    world.run(1000);
    for id in [1, 2] {
        world.server(id).peer.has_applied(5);
    }
    let found = Found::new(3, epoch, 1);
    let found = match alone_after {
        Some(counter) => found.alone_after(counter),
        None => found,
    };
    let mut peer = found.peer();
    peer.has_applied(6);
    world.add(3, peer);
    world.server(3).applied = vec![Zxid::new(epoch, 1)];
    world.start(3);
    world
}

#[test]
fn equal_zxids_do_not_make_equal_trees() {
    let mut world = with_equal_zxids(None);
    world.run_until(20_000, |world| role(world, 3) == Some(Role::Following));
    assert_eq!(world.servers[&ServerId(3)].set_aside.len(), 1);
}

#[test]
fn a_tree_that_was_changed_alone_is_not_set_aside_without_a_word() {
    let mut world = with_equal_zxids(Some(0));
    world.run(30_000);
    let third = &world.servers[&ServerId(3)];
    assert_eq!((third.applied.len(), third.set_aside.len()), (1, 0));
    assert_eq!(role(&world, 3), None);
}
