use std::sync::atomic::AtomicUsize;
use std::thread;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, yield_now};

use super::*;

/// A runtime that runs its tasks only when told to, so that all other polls are those of a chain.
struct Fixture {
    runtime: Runtime,
    steps: Arc<AtomicUsize>,
}

impl Fixture {
    fn new() -> Self {
        Self {
            runtime: Builder::new_current_thread()
                .enable_time()
                .start_paused(true)
                .build()
                .unwrap(),
            steps: Arc::default(),
        }
    }

    /// Spawns a chained task that waits for the returned sender to be dropped, counts a step, runs
    /// `work`, and counts another.
    fn spawn(
        &self,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> (oneshot::Sender<()>, JoinHandle<()>) {
        let ((trigger, triggered), steps) = (oneshot::channel(), Arc::clone(&self.steps));
        let task = self.runtime.spawn(chained(async move {
            triggered.await.unwrap_err();
            steps.fetch_add(1, Ordering::Relaxed);
            work.await;
            steps.fetch_add(1, Ordering::Relaxed);
        }));
        self.steps_in_runtime();
        (trigger, task)
    }

    fn steps_in_chain<T>(&self, triggers: T) -> usize {
        run_chain(self.runtime.handle(), || drop(triggers));
        self.steps.swap(0, Ordering::Relaxed)
    }

    fn steps_in_runtime(&self) -> usize {
        self.runtime.block_on(yield_now());
        self.steps.swap(0, Ordering::Relaxed)
    }
}

#[test]
fn sequence_of_tasks_runs_on_the_waking_thread_up_to_the_limit() {
    let fixture = Fixture::new();
    let (mut trigger, last) = fixture.spawn(async {});
    for _ in 0..MAX_CHAIN_LENGTH {
        (trigger, _) = fixture.spawn(async { drop(trigger) });
    }
    assert_eq!(fixture.steps_in_chain(trigger), 2 * MAX_CHAIN_LENGTH);
    assert_eq!(fixture.steps_in_runtime(), 2);
    assert!(last.is_finished());
}

#[test]
fn burst_of_wake_ups_is_left_to_the_runtime() {
    let fixture = Fixture::new();
    let triggers = Vec::from_iter((0..=MAX_CHAIN_LENGTH).map(|_| fixture.spawn(async {})));
    assert_eq!(fixture.steps_in_chain(triggers), 0);
    assert_eq!(fixture.steps_in_runtime(), 2 * (MAX_CHAIN_LENGTH + 1));
}

#[test]
fn wake_up_after_a_chain_reaches_the_runtime() {
    let fixture = Fixture::new();
    let [first, second] = [(); 2].map(|()| fixture.spawn(async {}));
    assert_eq!(fixture.steps_in_chain(first.0), 2);
    drop(second.0);
    assert_eq!(fixture.steps_in_runtime(), 2);
    assert!(first.1.is_finished());
}

#[test]
fn yielding_task_continues_in_the_runtime() {
    let fixture = Fixture::new();
    assert_eq!(fixture.steps_in_chain(fixture.spawn(yield_now())), 1);
    assert_eq!(fixture.steps_in_runtime(), 1);
}

#[test]
fn busy_task_cannot_keep_the_waking_thread() {
    let fixture = Fixture::new();
    let (trigger, task) = fixture.spawn(async {
        for _ in 0..10_000 {
            tokio::task::consume_budget().await;
        }
    });
    assert_eq!(fixture.steps_in_chain(trigger), 1);
    fixture.runtime.block_on(task).unwrap();
}

#[test]
fn blocking_task_leaves_later_tasks_to_the_runtime() {
    let fixture = Fixture::new();
    let triggers = [
        fixture.spawn(async { release_chain() }),
        fixture.spawn(async {}),
    ];
    assert_eq!(fixture.steps_in_chain(triggers), 2);
    assert_eq!(fixture.steps_in_runtime(), 2);
}

#[test]
fn slow_task_leaves_later_tasks_to_the_runtime() {
    let fixture = Fixture::new();
    let slow = fixture.spawn(tokio::time::advance(MAX_CHAIN_DURATION));
    assert_eq!(fixture.steps_in_chain((slow, fixture.spawn(async {}))), 1);
    assert_eq!(fixture.steps_in_runtime(), 3);
}

#[test]
fn runtime_task_polls_others_only_if_it_wakes_several() {
    for count in [1, 2] {
        let fixture = Fixture::new();
        let (sender, pollers) = std::sync::mpsc::channel();
        let triggers =
            Vec::from_iter(std::iter::repeat_n(sender, count).map(|sender| {
                fixture.spawn(async move { sender.send(tokio::task::id()).unwrap() })
            }));
        let waking = fixture.spawn(async { drop(triggers) }).1.id();
        fixture.steps_in_runtime();
        let is_chained = Vec::from_iter(pollers.try_iter().map(|poller| poller == waking));
        assert_eq!(is_chained, vec![count > 1; count]);
    }
}

#[test]
fn panic_affects_only_its_own_task() {
    let fixture = Fixture::new();
    let (trigger, task) = fixture.spawn(async { panic!("expected") });
    assert_eq!(
        fixture.steps_in_chain((trigger, fixture.spawn(async {}))),
        3
    );
    assert!(fixture.runtime.block_on(task).unwrap_err().is_panic());
}

#[test]
fn runtime_shutdown_drops_a_future_whose_waker_is_still_held() {
    let fixture = Fixture::new();
    let (trigger, _) = fixture.spawn(async {});
    let handle = fixture.runtime.handle().clone();
    run_chain(&handle, || {
        drop(trigger);
        drop(fixture.runtime);
        assert_eq!(Arc::strong_count(&fixture.steps), 1);
    });
    assert_eq!(fixture.steps.load(Ordering::Relaxed), 0);
}

#[test]
fn concurrent_wake_ups_are_not_lost() {
    let runtime = Runtime::new().unwrap();
    let (requests, mut received) = mpsc::unbounded_channel::<std::sync::mpsc::Sender<()>>();
    runtime.spawn(chained(async move {
        while let Some(reply) = received.recv().await {
            reply.send(()).unwrap();
        }
    }));
    let call_repeatedly = |uses_chain: bool| {
        let (reply, replies) = std::sync::mpsc::channel();
        let send = || requests.send(reply.clone()).unwrap();
        for _ in 0..10_000 {
            if uses_chain {
                run_chain(runtime.handle(), send);
            } else {
                send();
            }
            replies.recv_timeout(Duration::from_secs(30)).unwrap();
        }
    };
    thread::scope(|scope| {
        for uses_chain in [true, true, false] {
            scope.spawn(move || call_repeatedly(uses_chain));
        }
    });
}
