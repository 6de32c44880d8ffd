//! Minimizes a plan by delta debugging over its faults, operations and drill.

use std::time::{Duration, Instant};

use crate::plan::SimulationPlan;

/// Minimizes a simulation plan within a time limit, by removing as much as possible while
/// `reproduces` still returns `true`.
pub(crate) fn shrink_plan(
    plan: &SimulationPlan,
    time_limit: Duration,
    reproduces: impl Fn(&SimulationPlan) -> bool,
) -> SimulationPlan {
    let deadline = Instant::now() + time_limit;
    let keeps = |plan: &SimulationPlan| Instant::now() < deadline && reproduces(plan);
    let mut plan = plan.clone();
    loop {
        let before = plan.clone();
        shrink_list(&mut plan, |plan| &mut plan.faults, keeps);
        shrink_list(&mut plan, |plan| &mut plan.ops, keeps);
        shrink_list(&mut plan, |plan| &mut plan.drill, keeps);
        if plan == before {
            return plan;
        }
    }
}

/// Minimizes one list in a simulation plan, such as its operations or faults. Removes progressively
/// smaller chunks as long as `reproduces` still returns `true`.
fn shrink_list<T>(
    plan: &mut SimulationPlan,
    select_list: fn(&mut SimulationPlan) -> &mut Vec<T>,
    reproduces: impl Fn(&SimulationPlan) -> bool,
) {
    let mut size = select_list(plan).len();
    while size > 0 {
        let mut start = 0;
        while start < select_list(plan).len() {
            let end = (start + size).min(select_list(plan).len());
            let mut smaller = plan.clone();
            select_list(&mut smaller).drain(start..end);
            if reproduces(&smaller) {
                *plan = smaller;
            } else {
                start = end;
            }
        }
        size /= 2;
    }
}
