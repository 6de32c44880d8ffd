//! Formats the measurements as a Markdown table.

use std::time::Duration;

use super::driver::RoundResult;

pub(crate) const TABLE_HEADER: &str = "\
| Server | Fault | Client | Rounds | Disconnects | SUSPENDED | Lost `LeaderLatch` | Stall (ms): median | p99 | Longest |
| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |";

/// Returns the cells from "Rounds" on. The percentiles are over each round's longest stall.
pub(crate) fn format_cells(rounds: &[RoundResult]) -> String {
    let total = |count: fn(&RoundResult) -> Option<u64>| {
        let sum: Option<u64> = rounds.iter().map(count).sum();
        sum.map_or("-".to_owned(), |sum| sum.to_string())
    };
    let mut stalls: Vec<Duration> = rounds.iter().map(|round| round.stall).collect();
    stalls.sort();
    let percentile = |percent: usize| {
        let stall = stalls[(stalls.len() * percent).div_ceil(100) - 1];
        stall.as_millis().to_string()
    };
    let cells = [
        rounds.len().to_string(),
        total(|round| Some(round.disconnects)),
        total(|round| round.suspensions),
        total(|round| round.lost_leaderships),
        percentile(50),
        percentile(99),
        percentile(100),
    ];
    cells.join(" | ")
}
