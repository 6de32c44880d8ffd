//! Limits the size of the requests between the connections and the disk, and divides it among the
//! connections that wait.
//!
//! Waiters get room in the order of their arrival, each an equal share. Large submissions first queue among
//! themselves, for all but a 32nd of the limit. A small one therefore waits behind none of the large ones in
//! that queue, and cannot starve them in the second.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use super::limits::AdmissionLimits;

/// The limit divided by this is kept for small submissions.
const SMALL_DIVISOR: usize = 32;

/// The room for requests on their way to the disk, which all connections of a server share.
#[derive(Debug)]
pub struct Intake {
    pub(super) limits: AdmissionLimits,
    has_waiters: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    used: Room,
    waiters: BTreeMap<Ticket, Waiter>,
    /// The queues may still list waiters that have left.
    large_queue: VecDeque<Ticket>,
    main_queue: VecDeque<Ticket>,
    last_ticket: Ticket,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Ticket(u64);

/// A part of the limit, and the same for that of the large submissions.
#[derive(Clone, Copy, Debug, Default)]
struct Room {
    all: usize,
    large: usize,
}

/// The sizes of a submission's remaining requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    pub(super) first_bytes: usize,
    pub(super) total_bytes: usize,
}

#[derive(Debug)]
struct Waiter {
    demand: Demand,
    /// The size of the requests that it may submit, once that is decided.
    share: Option<usize>,
    /// It has its turn once this includes a part of the whole limit.
    held: Room,
    waker: Waker,
}

impl Intake {
    /// Creates an empty intake.
    pub fn new(limits: AdmissionLimits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            has_waiters: AtomicBool::new(false),
            state: Mutex::default(),
        })
    }

    #[inline]
    pub(super) fn has_waiters(&self) -> bool {
        self.has_waiters.load(Relaxed)
    }

    /// Takes room for a whole submission, unless it would have to wait or would overtake a waiter.
    #[inline]
    pub(super) fn try_take(self: &Arc<Self>, bytes: usize) -> Option<IntakePermit> {
        let room = self.room_for(bytes, bytes);
        let mut state = self.lock();
        let is_next =
            state.main_queue.is_empty() && (room.large == 0 || state.large_queue.is_empty());
        if !is_next || !self.fits(state.used, room) {
            return None;
        }
        state.used.add(room);
        drop(state);
        Some(IntakePermit {
            intake: Arc::clone(self),
            room,
        })
    }

    /// Joins the queue. `waker` is woken once [`Place::take_share`] will succeed.
    pub(super) fn join(self: &Arc<Self>, demand: Demand, waker: &Waker) -> Place {
        let mut state = self.lock();
        state.last_ticket.0 += 1;
        let ticket = state.last_ticket;
        let waiter = Waiter {
            demand,
            share: None,
            held: Room::default(),
            waker: waker.clone(),
        };
        state.waiters.insert(ticket, waiter);
        if demand.total_bytes > self.limits.small_submission_bytes {
            state.large_queue.push_back(ticket);
        } else {
            state.main_queue.push_back(ticket);
        }
        self.give_turns(&mut state);
        Place {
            intake: Arc::clone(self),
            ticket,
        }
    }

    /// Returns the room for `bytes` of a submission of `total_bytes`. Requests above the limit take all the
    /// room for large ones. These are discounted like their limit, so that two of half the limit still fit.
    #[inline]
    fn room_for(&self, bytes: usize, total_bytes: usize) -> Room {
        let bytes = bytes.min(self.limits.intake_bytes);
        if total_bytes > self.limits.small_submission_bytes {
            let large = bytes - bytes / SMALL_DIVISOR;
            Room { all: large, large }
        } else {
            Room {
                all: bytes,
                large: 0,
            }
        }
    }

    #[inline]
    fn fits(&self, used: Room, more: Room) -> bool {
        let limit = self.limits.intake_bytes;
        used.all + more.all <= limit && used.large + more.large <= limit - limit / SMALL_DIVISOR
    }

    /// Gives the free room to the oldest waiters.
    fn give_turns(&self, state: &mut State) {
        self.has_waiters.store(!state.waiters.is_empty(), Relaxed);
        let equal_share = self.limits.intake_bytes / state.waiters.len().max(1);
        while let Some(&ticket) = state.large_queue.front() {
            if let Some(waiter) = state.waiters.get_mut(&ticket) {
                let share = waiter.demand.clamp(equal_share);
                let room = Room {
                    all: 0,
                    ..self.room_for(share, waiter.demand.total_bytes)
                };
                if !self.fits(state.used, room) {
                    break;
                }
                state.used.add(room);
                waiter.held.add(room);
                waiter.share = Some(share);
                state.main_queue.push_back(ticket);
            }
            state.large_queue.pop_front();
        }
        while let Some(&ticket) = state.main_queue.front() {
            if let Some(waiter) = state.waiters.get_mut(&ticket) {
                let share = waiter.share.unwrap_or(waiter.demand.clamp(equal_share));
                let room = Room {
                    large: 0,
                    ..self.room_for(share, waiter.demand.total_bytes)
                };
                if !self.fits(state.used, room) {
                    break;
                }
                state.used.add(room);
                waiter.held.add(room);
                waiter.share = Some(share);
                waiter.waker.wake_by_ref();
            }
            state.main_queue.pop_front();
        }
    }

    #[inline]
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Demand {
    /// Returns the size that is nearest to `share`. A request cannot be divided.
    fn clamp(self, share: usize) -> usize {
        share.clamp(self.first_bytes, self.total_bytes)
    }
}

impl Room {
    #[inline]
    fn add(&mut self, more: Self) {
        self.all += more.all;
        self.large += more.large;
    }

    #[inline]
    fn release(&mut self, part: Self) {
        assert!(
            part.all <= self.all && part.large <= self.large,
            "no more is released than was held"
        );
        self.all -= part.all;
        self.large -= part.large;
    }
}

/// A place in the queue, which is given up when this is dropped.
#[derive(Debug)]
pub(super) struct Place {
    intake: Arc<Intake>,
    ticket: Ticket,
}

impl Place {
    /// Returns the permit if this waiter has its turn. `fill` then receives its share, and returns how much
    /// of that it uses.
    pub(super) fn take_share(&self, fill: impl FnOnce(usize) -> usize) -> Option<IntakePermit> {
        let intake = &self.intake;
        let mut state = intake.lock();
        let waiter = state.waiters.get_mut(&self.ticket).expect("it has joined");
        let share = waiter.share.filter(|_| waiter.held.all > 0)?;
        let room = intake.room_for(fill(share), waiter.demand.total_bytes);
        waiter.held.release(room);
        Some(IntakePermit {
            intake: Arc::clone(intake),
            room,
        })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut state = self.intake.lock();
        let waiter = state.waiters.remove(&self.ticket).expect("it has joined");
        state.used.release(waiter.held);
        self.intake.give_turns(&mut state);
    }
}

/// Room in the intake, which is released when this is dropped.
#[derive(Debug)]
pub(super) struct IntakePermit {
    intake: Arc<Intake>,
    room: Room,
}

impl IntakePermit {
    #[inline]
    pub(super) fn merge(&mut self, mut other: Self) {
        self.room.add(std::mem::take(&mut other.room));
    }
}

impl Drop for IntakePermit {
    #[inline]
    fn drop(&mut self) {
        if self.room.all > 0 {
            let mut state = self.intake.lock();
            state.used.release(self.room);
            if !state.waiters.is_empty() {
                self.intake.give_turns(&mut state);
            }
        }
    }
}
