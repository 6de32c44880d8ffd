//! Regression plans: minimized runs that once failed, with trace lines that prove they still reach
//! the relevant code.
//!
//! A change to the server shifts the random latencies of a run, so a race can move to another seed.
//! A stored plan is therefore run with consecutive seeds until the expected trace lines appear.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use ox_mutant::{Mutant, set_active_mutant};
use serde::{Deserialize, Serialize};

use crate::plan::SimulationPlan;
use crate::run::{run, run_traced};
use crate::shrink::shrink_plan;
use crate::world::SimulationResult;

/// The maximum number of seeds to try for one stored regression case.
const MAX_SEEDS: u64 = 500;

/// A regression test case, stored as a file in the `regressions` directory.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RegressionCase {
    /// A description of the bug that this regression case exposed.
    pub bug: String,
    /// Substrings that must appear in the trace, in this order.
    pub reaches: Vec<String>,
    /// Substrings that must not appear in the trace, such as a needless disconnection.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub avoids: Vec<String>,
    /// Substrings that must appear in the trace with every seed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requires: Vec<String>,
    /// The ID of a mutant (a deliberately injected bug) that makes this regression case fail.
    pub mutant: Option<String>,
    pub plan: SimulationPlan,
}

impl RegressionCase {
    /// Creates a regression case from a simulation plan, with no expected trace lines and no
    /// injected bug.
    pub fn new(plan: SimulationPlan) -> Self {
        Self {
            bug: String::new(),
            reaches: Vec::new(),
            avoids: Vec::new(),
            requires: Vec::new(),
            mutant: None,
            plan,
        }
    }

    /// Reads a regression case from a file.
    pub fn read(path: &Path) -> Result<Self, String> {
        let describe = |error: &dyn fmt::Display| format!("{}: {error}", path.display());
        let text = std::fs::read_to_string(path).map_err(|error| describe(&error))?;
        serde_json::from_str(&text).map_err(|error| describe(&error))
    }

    /// Loads all cases from this crate's `regressions` directory, and returns them with their file
    /// names.
    pub fn load_all() -> Result<Vec<(String, Self)>, String> {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("regressions");
        let describe = |error| format!("{}: {error}", dir.display());
        let mut all = Vec::new();
        for entry in std::fs::read_dir(&dir).map_err(describe)? {
            let entry = entry.map_err(describe)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            all.push((name, Self::read(&entry.path())?));
        }
        all.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(all)
    }

    /// Runs this case's simulation, and checks that it passes and that its trace contains the
    /// expected lines.
    pub fn run_and_verify(&self) -> Result<(), String> {
        if self.reaches.is_empty() {
            return Err("`reaches` is empty".to_owned());
        }
        for plan in self.plans_with_consecutive_seeds() {
            let outcome = self.run_and_check_trace(&plan);
            if let Some(failure) = outcome.failure {
                return Err(format!("with seed {}: {failure}", plan.seed));
            }
            if self.has_required_trace_lines(&outcome.trace) {
                return Ok(());
            }
        }
        Err(format!(
            "none of {MAX_SEEDS} seeds reaches {:?}",
            self.reaches
        ))
    }

    /// Returns the first seed for which this regression case fails only when the injected bug
    /// `mutant` is enabled. Also returns the failure message.
    pub(crate) fn find_seed_failing_with_mutant(
        &self,
        mutant: &'static Mutant,
    ) -> Option<(u64, String)> {
        self.plans_with_consecutive_seeds()
            .find_map(|plan| Some((plan.seed, self.run_with_mutant(mutant, &plan)?)))
    }

    /// Returns whether simulating `plan` reproduces this regression case.
    ///
    /// The trace must contain the expected lines, and the run must fail when the case's injected
    /// bug is enabled. If the case has no expected lines and no injected bug, any failing run
    /// counts as a reproduction.
    pub fn is_reproduced_by(&self, plan: &SimulationPlan) -> Result<bool, String> {
        if let Some(id) = &self.mutant {
            let mutant = Mutant::from_id(id).filter(|_| set_active_mutant(None));
            let mutant = mutant.ok_or_else(|| format!("this build has no planted bug {id}"))?;
            if self.run_with_mutant(mutant, plan).is_none() {
                return Ok(false);
            }
        }
        Ok(if self.reaches.is_empty() {
            self.mutant.is_some() || self.find_failure(plan).is_some()
        } else {
            self.has_required_trace_lines(&run_traced(plan).trace)
        })
    }

    /// Minimizes this regression case within a time limit, by removing everything from its
    /// simulation plan that is not needed to reproduce it.
    #[must_use]
    pub fn into_minimized(self, time_limit: Duration) -> Self {
        let plan = shrink_plan(&self.plan, time_limit, |plan| {
            self.is_reproduced_by(plan) == Ok(true)
        });
        Self { plan, ..self }
    }

    fn has_required_trace_lines(&self, trace: &[String]) -> bool {
        let mut lines = trace.iter();
        let mut texts = self.reaches.iter();
        texts.all(|text| lines.any(|line| line.contains(text)))
    }

    fn plans_with_consecutive_seeds(&self) -> impl Iterator<Item = SimulationPlan> {
        (0..MAX_SEEDS).map(|offset| SimulationPlan {
            seed: self.plan.seed.wrapping_add(offset),
            ..self.plan.clone()
        })
    }

    /// Runs `plan` with a trace, in which an avoided line or the lack of a required one is a failure.
    fn run_and_check_trace(&self, plan: &SimulationPlan) -> SimulationResult {
        let mut outcome = run_traced(plan);
        if outcome.failure.is_none() {
            let is_avoided = |line: &&String| self.avoids.iter().any(|text| line.contains(text));
            outcome.failure = outcome.trace.iter().find(is_avoided).cloned();
        }
        for text in &self.requires {
            if !outcome.trace.iter().any(|line| line.contains(text)) {
                outcome
                    .failure
                    .get_or_insert_with(|| format!("the trace lacks {text:?}"));
            }
        }
        outcome
    }

    fn find_failure(&self, plan: &SimulationPlan) -> Option<String> {
        if self.avoids.is_empty() && self.requires.is_empty() {
            run(plan).failure
        } else {
            self.run_and_check_trace(plan).failure
        }
    }

    fn run_with_mutant(&self, mutant: &'static Mutant, plan: &SimulationPlan) -> Option<String> {
        set_active_mutant(Some(mutant));
        let failure = self.find_failure(plan);
        set_active_mutant(None);
        failure.filter(|_| self.find_failure(plan).is_none())
    }
}

/// Formats the case as JSON, with one operation or fault per line.
impl fmt::Display for RegressionCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = serde_json::to_string(self).map_err(|_| fmt::Error)?;
        for key in [
            "reaches", "avoids", "requires", "mutant", "plan", "setup", "ops", "faults", "healing",
            "drill",
        ] {
            text = text.replace(&format!(",\"{key}\":"), &format!(",\n\"{key}\":"));
        }
        for before in ['[', ','] {
            text = text.replace(
                &format!("{before}{{\"at\":"),
                &format!("{before}\n  {{\"at\":"),
            );
        }
        f.write_str(&text)
    }
}
