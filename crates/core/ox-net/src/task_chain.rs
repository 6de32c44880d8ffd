//! Runs a few woken tasks on the thread that woke them, which saves waking another thread.
//!
//! A write passes through several tasks that each need only microseconds. When a [`chained`] task
//! wakes another, the latter joins the thread's *chain* and is polled next. A chain that becomes too
//! long is left to the runtime, so a busy server still uses all cores (decision 0027).
//!
//! Invariants: one thread at a time polls a future, never from within another chained future. Every
//! wake-up is followed by a poll, either in a chain or in the future's own runtime task.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::coop::has_budget_remaining;
use tokio::time::Instant;

/// The number of tasks that can join one chain.
const MAX_CHAIN_LENGTH: usize = 12;

/// The time after which a chain starts no further poll. The task or thread that began it waits
/// meanwhile.
const MAX_CHAIN_DURATION: Duration = Duration::from_millis(1);

// The bits of `Task::state`.
const WOKEN: u8 = 1;
const RUNNING: u8 = 2;
const FINISHED: u8 = 4;

thread_local! {
    static CHAIN: RefCell<Chain> = const {
        RefCell::new(Chain { tasks: VecDeque::new(), room: 0 })
    };
}

/// The tasks that the current thread will poll next.
struct Chain {
    tasks: VecDeque<Arc<Task>>,
    /// The number of tasks that may still join.
    room: usize,
}

struct Task {
    state: AtomicU8,
    /// Locked during a poll, so that cancellation waits for it.
    stage: Mutex<Stage>,
    /// Wakes the runtime task that owns the future.
    owner: OnceLock<Waker>,
}

enum Stage {
    /// The future and its waker. The waker refers to the task, so the owner must end this stage.
    Pending(Pin<Box<dyn Future<Output = ()> + Send>>, Option<Waker>),
    Panicked(Box<dyn std::any::Any + Send>),
    Finished,
}

/// Owns a [`Task`], and polls it whenever no chain does.
struct Owner(Arc<Task>);

/// Lets `future` take part in chains. The result must be spawned as a task of its own.
///
/// Dropping the result drops `future`. A panic in `future` is raised in that task only.
pub fn chained(future: impl Future<Output = ()> + Send + 'static) -> impl Future<Output = ()> {
    Owner(Arc::new(Task {
        state: AtomicU8::new(WOKEN),
        stage: Mutex::new(Stage::Pending(Box::pin(future), None)),
        owner: OnceLock::new(),
    }))
}

/// Calls `wake` on a thread outside `runtime`, and then polls the chained tasks that it has woken.
pub fn run_chain(runtime: &Handle, wake: impl FnOnce()) {
    begin_chain();
    wake();
    // This provides the runtime's context, and the budget that makes a busy task yield.
    runtime.block_on(async { poll_chain() });
}

/// Hands the tasks that wait in this thread's chain to the runtime. A task must call this before it
/// blocks or starts more work, because no other thread can take them.
pub fn release_chain() {
    // A thread that is exiting has no chain.
    let _ = CHAIN.try_with(|chain| {
        let mut chain = chain.borrow_mut();
        while let Some(task) = chain.tasks.pop_front() {
            task.wake_owner();
        }
    });
}

fn begin_chain() {
    CHAIN.with_borrow_mut(|chain| chain.room = MAX_CHAIN_LENGTH);
}

fn poll_chain() {
    let started = Instant::now();
    while has_budget_remaining()
        && started.elapsed() < MAX_CHAIN_DURATION
        && let Some(task) = CHAIN.with_borrow_mut(|chain| chain.tasks.pop_front())
    {
        task.poll();
    }
    end_chain();
}

fn end_chain() {
    CHAIN.with_borrow_mut(|chain| chain.room = 0);
    release_chain();
}

impl Task {
    /// Polls the future if it has been woken and no other thread is polling it.
    fn poll(self: &Arc<Self>) {
        let claimed =
            (self.state).compare_exchange(WOKEN, RUNNING, Ordering::AcqRel, Ordering::Acquire);
        if claimed.is_err() {
            return;
        }
        let mut stage = self.stage.lock();
        let Stage::Pending(future, waker) = &mut *stage else {
            return;
        };
        let waker = waker.get_or_insert_with(|| Waker::from(Arc::clone(self)));
        let poll = || future.as_mut().poll(&mut Context::from_waker(waker));
        match catch_unwind(AssertUnwindSafe(poll)) {
            Ok(Poll::Pending) => {
                drop(stage);
                // A task that was woken meanwhile may be yielding, so it does not rejoin the chain.
                if self.state.fetch_and(!RUNNING, Ordering::AcqRel) & WOKEN != 0 {
                    self.wake_owner();
                }
            }
            outcome => {
                *stage = outcome.map_or_else(Stage::Panicked, |_| Stage::Finished);
                drop(stage);
                self.state.store(FINISHED, Ordering::Release);
                self.wake_owner();
            }
        }
    }

    fn wake_owner(&self) {
        let owner = self.owner.get().expect("the owner makes the first poll");
        owner.wake_by_ref();
    }

    /// Joins this thread's chain. Returns false if there is none, or if it is full.
    fn join_chain(self: &Arc<Self>) -> bool {
        let joined = CHAIN.try_with(|chain| {
            let mut chain = chain.borrow_mut();
            chain.room = chain.room.checked_sub(1)?;
            chain.tasks.push_back(Arc::clone(self));
            Some(())
        });
        matches!(joined, Ok(Some(())))
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let was_idle = self.state.fetch_or(WOKEN, Ordering::AcqRel) == 0;
        if was_idle && !self.join_chain() {
            release_chain();
            self.wake_owner();
        }
    }
}

impl Future for Owner {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let task = &self.0;
        task.owner.get_or_init(|| cx.waker().clone());
        begin_chain();
        task.poll();
        // The runtime itself runs a single task next on this thread, without occupying this one.
        if CHAIN.with_borrow(|chain| chain.tasks.len() <= 1) {
            end_chain();
        } else {
            poll_chain();
        }
        if task.state.load(Ordering::Acquire) & FINISHED == 0 {
            return Poll::Pending;
        }
        match self.take_stage() {
            Stage::Panicked(panic) => resume_unwind(panic),
            Stage::Pending(..) | Stage::Finished => Poll::Ready(()),
        }
    }
}

impl Owner {
    fn take_stage(&self) -> Stage {
        std::mem::replace(&mut self.0.stage.lock(), Stage::Finished)
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        drop(self.take_stage());
    }
}

#[cfg(test)]
mod tests;
