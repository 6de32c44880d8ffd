//! Deterministic, single-threaded simulation of ensembles in virtual time. It runs the production
//! state machines, storage and wire protocols on simulated networks, disks and clocks.
//!
//! A seed determines a [`SimulationPlan`], and the plan determines the run.
//!
//! There are two simulations. They and the presets detect different planted bugs (`make mutants`):
//!
//! - `world` runs an ensemble of complete servers, including their wire protocols, disks and clocks.
//!   A plan has one of two [`Preset`]s. The workload of a small run also covers ACLs, quotas,
//!   malformed requests, idle sessions and ClickHouse's extensions.
//! - `one_disk` runs the storage of a single server and injects power failures at every point.

mod client;
mod clock;
mod disk;
mod env;
mod exemptions;
mod generate;
mod invariants;
mod journal;
mod mutants;
mod net;
mod node;
mod one_disk;
mod paths;
mod plan;
mod preset;
mod queue;
mod random;
mod regression;
mod run;
mod shrink;
mod world;

pub use disk::{CorruptionKind, DiskFault, SkippedSyncs, StandaloneSimDisk};
pub use exemptions::{Exemption, ExemptionCounts};
pub use generate::{generate_plan, generate_small_plan};
pub use mutants::{MutantArgs, run_mutants};
pub use paths::CodePath;
pub use plan::{
    ClickHouseOp, ClientOp, EnsembleSetup, FaultTarget, InjectedFault, OperatorError,
    PostFaultState, RecoveryScenarioAction, ScheduledFault, ScheduledOp, ServerSetup, ShutdownKind,
    SimulationPlan, TargetRole, ZnodeMode,
};
pub use preset::Preset;
pub use regression::RegressionCase;
pub use run::{run, run_traced, run_with_corrupted_history};
pub use world::SimulationResult;
