//! An ensemble under a recorded load, with a fault in each round.

use std::path::Path;
use std::time::{Duration, Instant};

use compat_tests::ensemble::{Ensemble, EnsembleBuilder, ServerId, wait_for};
use compat_tests::history::{RecordedWorkload, WorkloadHistory};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, count_from_env, print_line};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use crate::faults::flood::{FLOOD_TIMEOUT_MS, WriteFlood};

const WRITER_COUNT: usize = 4;

/// The negotiated timeout of the workload's sessions.
const SESSION_TIMEOUT_MS: i32 = 6_000;

/// Returns the configuration of a three-voter ensemble with a two-second peer timeout. Snapshots
/// and log rolls are frequent, so that injected faults coincide with them.
pub(crate) fn three_voter_ensemble_builder() -> EnsembleBuilder {
    EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
        .with_config("syncLimit", "4")
        .with_config("snapCount", "1000")
        .with_config("preAllocSize", "1024")
}

#[derive(Clone, Copy)]
pub(crate) enum Load {
    /// Only the recorded clients, each with up to three requests in flight.
    Light,
    /// Also a [`WriteFlood`], against a `globalOutstandingLimit` that any write reaches.
    Saturating,
}

impl Load {
    /// Returns the number of rounds. A saturated run has fewer, because its logs grow much faster.
    pub(crate) fn rounds(self, variable: &str, default: usize) -> usize {
        match self {
            Self::Light => count_from_env(variable, default),
            Self::Saturating => count_from_env("OX_SATURATED_ROUNDS", 1),
        }
    }
}

/// A running ensemble together with the client workload that runs against it.
pub(crate) struct EnsembleUnderLoad {
    pub(crate) ensemble: Ensemble,
    recording: RecordedWorkload,
    flood: Option<WriteFlood>,
    /// The longest time that it took for all members to resume serving after a fault.
    longest: Duration,
}

impl EnsembleUnderLoad {
    /// Starts all ensemble members and the client workload.
    #[track_caller]
    pub(crate) fn start(plan: &EnsembleBuilder, work_dir: &Path) -> Result<Self, SkipReason> {
        let mut ensemble = plan.write_configs(work_dir);
        ensemble.start_all()?;
        let recording = RecordedWorkload::start(
            &ensemble.client_addresses(),
            0,
            WRITER_COUNT,
            SESSION_TIMEOUT_MS,
        );
        Ok(Self {
            ensemble,
            recording,
            flood: None,
            longest: Duration::ZERO,
        })
    }

    /// Like [`Self::start`], with the given load.
    #[track_caller]
    pub(crate) fn start_with(
        load: Load,
        plan: &EnsembleBuilder,
        work_dir: &Path,
    ) -> Result<Self, SkipReason> {
        if let Load::Light = load {
            return Self::start(plan, work_dir);
        }
        let plan = plan
            .clone()
            .with_config("globalOutstandingLimit", "1")
            .with_config("snapCount", "10000")
            .with_config("maxSessionTimeout", &FLOOD_TIMEOUT_MS.to_string());
        let mut loaded = Self::start(&plan, work_dir)?;
        loaded.flood = Some(WriteFlood::start(&loaded.ensemble.client_addresses()));
        Ok(loaded)
    }

    /// Waits until `writes` more of the workload's writes have been acknowledged.
    #[track_caller]
    pub(crate) fn run_writes(&self, writes: u64) {
        let expected = self.recording.acknowledged_count() + writes;
        wait_for("acknowledged writes", || {
            (expected <= self.recording.acknowledged_count()).then_some(())
        });
    }

    /// Returns the target of a round's fault: the leader in an even round, and otherwise a follower.
    pub(crate) fn choose_member(
        &self,
        round: usize,
        leader: ServerId,
        random: &mut StdRng,
    ) -> ServerId {
        if round.is_multiple_of(2) {
            return leader;
        }
        let followers = self.ensemble.learner_ids();
        *followers.choose(random).expect("followers")
    }

    /// Returns the number of writes acknowledged so far.
    pub(crate) fn acknowledged_write_count(&self) -> u64 {
        self.recording.acknowledged_count()
    }

    /// Waits until all members have resumed serving after a fault has ended.
    #[track_caller]
    pub(crate) fn wait_for_recovery(&mut self) {
        let started = Instant::now();
        self.ensemble.wait_until_all_serving();
        self.longest = self.longest.max(started.elapsed());
        self.recording.save_logged_txns(&self.ensemble);
    }

    /// Stops the workload and closes its sessions, then checks the history against the members'
    /// state.
    #[track_caller]
    pub(crate) fn stop_and_verify(
        mut self,
        rounds: usize,
        description: &str,
    ) -> Result<WorkloadHistory, SkipReason> {
        self.ensemble.start_all()?;
        self.run_writes(20);
        if let Some(flood) = self.flood.take() {
            let count = flood.saturated_connections();
            print_line(format!(
                "   {count} connections reached their limit of writes in flight"
            ));
        }
        let mut history = self.recording.finish();
        history.close_sessions();
        history.check_after_sessions_closed(&self.ensemble.assert_members_consistent());
        print_line(format!(
            "   {rounds} rounds of {description}, 0 acknowledged writes lost: {}; all served again after at \
             most {:.1} s",
            history.format_summary(),
            self.longest.as_secs_f64()
        ));
        Ok(history)
    }
}
