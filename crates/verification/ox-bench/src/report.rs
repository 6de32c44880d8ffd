//! Prints results as Markdown tables and counts the checks.

use std::fmt::Display;
use std::process::ExitCode;

/// Prints a line to standard output.
#[expect(
    clippy::print_stdout,
    reason = "a benchmark reports on standard output"
)]
pub(crate) fn print_line(line: impl Display) {
    println!("{line}");
}

/// Prints a title and the header of a table.
pub(crate) fn print_table_header(
    title: &str,
    first: &str,
    columns: impl IntoIterator<Item = impl Into<String>>,
) {
    let columns: Vec<String> = columns.into_iter().map(Into::into).collect();
    let rule = vec!["---".to_owned(); columns.len()];
    print_line(format!("\n### {title}\n"));
    print_table_row(first, columns);
    print_table_row("---", rule);
}

pub(crate) fn print_table_row(first: &str, cells: impl IntoIterator<Item = String>) {
    print_line(format!(
        "| {first} | {} |",
        Vec::from_iter(cells).join(" | ")
    ));
}

/// The content of a cell that was not measured.
pub(crate) const NO_VALUE: &str = "-";

/// Formats a non-negative number as an integer with three significant digits and thousands
/// separators.
pub(crate) fn format_number(value: f64) -> String {
    let unit = 10_f64.powf((value.log10().floor() - 2.0).max(0.0));
    let mut text = format!("{:.0}", (value / unit).round() * unit);
    for position in (1..text.len().saturating_sub(2)).rev().step_by(3) {
        text.insert(position, ',');
    }
    text
}

/// Formats a small number with two decimals, or with one from 10 upward.
pub(crate) fn format_ratio(value: f64) -> String {
    let decimals = if value < 10.0 { 2 } else { 1 };
    format!("{value:.decimals$}")
}

/// The number of performance checks that have passed, failed or been skipped.
#[derive(Debug, Default)]
pub(crate) struct BenchmarkReport {
    passed: usize,
    failed: usize,
    skipped: usize,
    /// The failures that have not been printed yet, because they would interrupt a table.
    failures: Vec<String>,
}

impl BenchmarkReport {
    pub(crate) fn record_check(&mut self, passed: bool, check: &str, actual: impl Display) {
        if passed {
            self.passed += 1;
        } else {
            self.failed += 1;
            self.failures.push(format!("\nFAILED: {check}: {actual}"));
        }
    }

    /// Checks a reproducible quantity, such as memory or instructions, against its budget.
    pub(crate) fn check_budget(&mut self, what: &str, budget: u64, actual: u64) {
        let check = format!("{what}: at most {budget}");
        self.record_check((1..=budget).contains(&actual), &check, actual);
    }

    /// Prints the failures since the previous call.
    pub(crate) fn print_failures(&mut self) {
        self.failures.drain(..).for_each(print_line);
    }

    /// Records and prints that a performance check was skipped.
    pub(crate) fn record_skipped(&mut self, check: &str, reason: impl Display) {
        self.skipped += 1;
        print_line(format!("{check} ... skipped: {reason}"));
    }

    /// Prints the summary line and returns the exit code.
    pub(crate) fn print_summary(&self) -> ExitCode {
        let Self {
            passed,
            failed,
            skipped,
            ..
        } = self;
        print_line(format!(
            "\n{passed} passed, {failed} failed, {skipped} skipped"
        ));
        match failed {
            0 => ExitCode::SUCCESS,
            _ => ExitCode::FAILURE,
        }
    }
}

/// Returns the median, or 0 if there are no values.
pub(crate) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_rounded_and_grouped() {
        let formatted = [0.0, 42.4, 999.6, 12_345.0, 875_400.0, 1_524_000.0].map(format_number);
        assert_eq!(
            formatted,
            ["0", "42", "1,000", "12,300", "875,000", "1,520,000"]
        );
    }

    #[test]
    fn median_is_the_middle_value() {
        assert_eq!(median(vec![9.0, 1.0, 5.0]), 5.0);
        assert_eq!(median(vec![]), 0.0);
    }
}
