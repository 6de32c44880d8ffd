//! Memoized transitions of [`Peer`].
//!
//! Millions of model states are combinations of far fewer peer states. A peer is deterministic and
//! performs no I/O, so each call runs once per peer state and its result is shared.

use std::cell::RefCell;
use std::hash::Hash;
use std::rc::Rc;

use bytes::Bytes;
use foldhash::quality::FixedState;
use ox_proto::time::MonotonicMs;
use ox_proto::{QuorumPacket, Zxid};
use ox_zab::{Peer, PeerInput, PeerOutput};

use super::copy_on_write::{HashCachingCow, hash_of};

/// The number of transitions at which the cache is cleared, which bounds its memory.
const MAX_TRANSITIONS: usize = 1 << 19;

/// A map whose keys are hashes.
#[expect(clippy::disallowed_types, reason = "the hasher has a fixed seed")]
type HashIndex<T> = std::collections::HashMap<u64, T, FixedState>;

/// A call that changes a peer.
#[derive(Hash)]
pub(super) enum PeerCall {
    Input(PeerInput),
    Propose(Zxid, Bytes),
    SendToLeader(QuorumPacket),
}

/// A peer after a call, and the outputs of that call.
#[derive(Clone)]
pub(super) struct Transition {
    pub(super) peer: HashCachingCow<Peer>,
    pub(super) outputs: Rc<[PeerOutput]>,
}

impl Transition {
    fn new(mut peer: Peer) -> Self {
        Self {
            outputs: std::iter::from_fn(|| peer.poll_output()).collect(),
            peer: HashCachingCow::new(peer),
        }
    }
}

#[derive(Default)]
struct Tables {
    transitions: HashIndex<Transition>,
    peers: HashIndex<HashCachingCow<Peer>>,
}

/// A handle to the cache that all states of one search share.
#[derive(Clone)]
pub(super) struct PeerCache(Option<Rc<RefCell<Tables>>>);

impl PeerCache {
    pub(super) fn new(is_enabled: bool) -> Self {
        Self(is_enabled.then(Rc::default))
    }

    /// Returns the result of performing `call` on `peer` at the time `now`.
    pub(super) fn call(&self, peer: &HashCachingCow<Peer>, now: i64, call: PeerCall) -> Transition {
        self.get_or_run(hash_of(&(peer, now, &call)), || {
            let mut peer = Peer::clone(peer);
            match call {
                PeerCall::Input(input) => peer.handle_input(MonotonicMs(now), input),
                PeerCall::Propose(zxid, payload) => peer.propose(MonotonicMs(now), zxid, payload),
                PeerCall::SendToLeader(packet) => peer.send_to_leader(MonotonicMs(now), packet),
            }
            peer
        })
    }

    /// Returns the result of `run`. `key` must be a hash of everything that `run` reads.
    pub(super) fn get_or_run(&self, key: u64, run: impl FnOnce() -> Peer) -> Transition {
        let Some(tables) = &self.0 else {
            return Transition::new(run());
        };
        let tables = &mut *tables.borrow_mut();
        if let Some(known) = tables.transitions.get(&key) {
            return known.clone();
        }
        if MAX_TRANSITIONS <= tables.transitions.len() {
            tables.transitions.clear();
            tables.peers.clear();
        }
        let Transition { peer, outputs } = Transition::new(run());
        let peer = tables.peers.entry(hash_of(&peer)).or_insert(peer).clone();
        let transition = Transition { peer, outputs };
        tables.transitions.insert(key, transition.clone());
        transition
    }
}
