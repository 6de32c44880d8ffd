//! Derives an ensemble, a load and a fault from a seed.

use std::fmt;
use std::time::Duration;

use compat_tests::faults::router::LinkConditions;
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

/// The members that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Leader,
    Follower,
    Observer,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fault {
    /// No packet passes between the target and the other members.
    Blip(Target, Duration),
    Pause(Target, Duration),
    /// The target's links are slow or lossy for a while.
    BadLinks(Target, LinkConditions),
    Kill(Target),
    /// No name resolves, and the leader is killed.
    KillWithoutDns,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topology {
    Voters,
    Observer,
    ObserverMaster,
    /// Server 3, which usually leads, runs Apache ZooKeeper in both runs.
    Mixed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    /// Clients only ping.
    Idle,
    /// One client per member writes this many bytes, one request at a time.
    Writes(usize),
    /// A client reads, one request at a time. Each member has one under any load.
    Reads,
    /// One client per member keeps many small writes in flight.
    Saturated,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    pub(super) seed: u64,
    pub(super) topology: Topology,
    pub(super) load: Load,
    /// The additional duration of every sync, on all members.
    pub(super) sync_delay: Duration,
    pub(super) fault: Fault,
}

fn choose<T: Copy>(random: &mut StdRng, options: &[T]) -> T {
    *options.choose(random).expect("there are options")
}

impl Schedule {
    /// Consecutive seeds cycle through the kinds of fault.
    pub(super) fn generate(seed: u64) -> Self {
        use Topology::{Mixed, Observer, ObserverMaster, Voters};
        let random = &mut StdRng::seed_from_u64(seed);
        let topology = choose(random, &[Voters, Voters, Observer, ObserverMaster, Mixed]);
        let targets = [
            Target::Leader,
            Target::Follower,
            Target::All,
            Target::Observer,
        ];
        let has_observer = matches!(topology, Observer | ObserverMaster);
        let target = choose(random, &targets[..3 + usize::from(has_observer)]);
        // `syncLimit` is 10 s.
        let milliseconds = [200, 500, 1000, 2000, 3000, 5000, 8000, 12_000, 20_000];
        let duration = Duration::from_millis(choose(random, &milliseconds));
        let mut load = choose(random, &[Load::Idle, Load::Writes(100), Load::Saturated]);
        let mut sync_delay = Duration::ZERO;
        let fault = match seed % 10 {
            0..=2 => Fault::Blip(target, duration),
            3..=5 => Fault::Pause(target, duration),
            6 | 7 => {
                load = choose(
                    random,
                    &[load, Load::Writes(50_000), Load::Writes(1_000_000)],
                );
                let conditions = LinkConditions {
                    delay: Duration::from_millis(choose(random, &[1, 25, 150])),
                    loss: choose(random, &[0.0, 0.005, 0.02]),
                    megabits: choose(random, &[None, Some(10), Some(50)]),
                };
                Fault::BadLinks(target, conditions)
            }
            8 => {
                sync_delay = Duration::from_millis(choose(random, &[100, 500, 1000]));
                let pause = Fault::Pause(Target::Leader, Duration::from_secs(2));
                choose(
                    random,
                    &[
                        pause,
                        Fault::Kill(Target::Leader),
                        Fault::Kill(Target::Follower),
                    ],
                )
            }
            _ => Fault::KillWithoutDns,
        };
        Self {
            seed,
            topology,
            load,
            sync_delay,
            fault,
        }
    }

    /// Returns the longest interruption between members, if the fault determines it. After a blip,
    /// TCP's backoff can take as long again.
    pub(super) fn longest_interruption(&self) -> Option<Duration> {
        match self.fault {
            Fault::Blip(_, duration) => Some(2 * duration + Duration::from_millis(200)),
            Fault::Pause(_, duration) => Some(duration),
            Fault::Kill(_) | Fault::KillWithoutDns => {
                Some(Duration::from_secs(1) + 8 * self.sync_delay)
            }
            Fault::BadLinks(..) => None,
        }
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} | {:?} | {:?} | ",
            self.seed, self.topology, self.load
        )?;
        match self.fault {
            Fault::Blip(target, duration) => write!(f, "{target:?}: blip of {duration:?}")?,
            Fault::Pause(target, duration) => write!(f, "{target:?}: pause of {duration:?}")?,
            Fault::BadLinks(target, link) => {
                write!(
                    f,
                    "{target:?}: {:?} delay, {}% loss",
                    link.delay,
                    link.loss * 100.0
                )?;
                (link.megabits).map_or(Ok(()), |megabits| write!(f, ", {megabits} Mbit/s"))?;
            }
            Fault::Kill(target) => write!(f, "{target:?}: kill")?,
            Fault::KillWithoutDns => write!(f, "Leader: kill without DNS")?,
        }
        if self.sync_delay.is_zero() {
            Ok(())
        } else {
            write!(f, ", syncs of {:?}", self.sync_delay)
        }
    }
}
