//! Records when a rival on any member could first have taken each lock.
//!
//! Each holder has an ephemeral in [`SESSIONS`], which is deleted in the same transaction as its
//! lock. A deletion is noticed late rather than early, so a reported overlap is real.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, SystemTime};

use compat_tests::ensemble::wait_for;
use compat_tests::wire::{Client, JuteReader, op, read_body};

pub(super) const SESSIONS: &str = "/sessions";

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const TIMEOUT_MS: i32 = 40_000;

#[derive(Default)]
struct Observations {
    freed_at: BTreeMap<String, SystemTime>,
    listed_at: BTreeMap<SocketAddr, SystemTime>,
}

/// One polling thread per member. The threads end after this is dropped.
pub(super) struct Rivals(Arc<Mutex<Observations>>);

impl Rivals {
    pub(super) fn start(members: &[SocketAddr]) -> Self {
        let rivals = Self(Arc::default());
        for &member in members {
            let observations = Arc::downgrade(&rivals.0);
            thread::spawn(move || poll(member, &observations));
        }
        rivals
    }

    /// Waits for a new listing from each of `members`, and returns when each ephemeral was first missed.
    pub(super) fn wait_for_listings(&self, members: &[SocketAddr]) -> BTreeMap<String, SystemTime> {
        let now = SystemTime::now();
        wait_for("a listing from each member", || {
            let observations = self.0.lock().expect("no thread has panicked");
            let is_current = |member| observations.listed_at.get(member) > Some(&now);
            members
                .iter()
                .all(is_current)
                .then(|| observations.freed_at.clone())
        })
    }
}

fn poll(member: SocketAddr, observations: &Weak<Mutex<Observations>>) {
    let (mut session, mut previous) = (0, BTreeSet::new());
    while observations.strong_count() > 0 {
        thread::sleep(POLL_INTERVAL);
        let Ok(mut client) = Client::resume_session(member, session, TIMEOUT_MS) else {
            continue;
        };
        // The ID is 0 after an expiry, so the next attempt opens a new session.
        session = client.session;
        while let Some(names) = list(&mut client)
            && let Some(shared) = observations.upgrade()
        {
            let mut observations = shared.lock().expect("no thread has panicked");
            let now = SystemTime::now();
            for name in &previous - &names {
                observations.freed_at.entry(name).or_insert(now);
            }
            observations.listed_at.insert(member, now);
            previous = names;
            drop(observations);
            drop(shared);
            thread::sleep(POLL_INTERVAL);
        }
    }
}

fn list(client: &mut Client) -> Option<BTreeSet<String>> {
    client.send(op::GET_CHILDREN, &read_body(SESSIONS, false));
    let reply = client.receive_reply().ok()?;
    (reply.error == 0).then(|| BTreeSet::from_iter(JuteReader(&reply.body).read_strings()))
}
