//! Reports the steps of a run and its workload stalls, and writes its table row for
//! `compat-tests/docs.sh`.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use compat_tests::comparison::results_dir;
use compat_tests::server::ServerKind;
use compat_tests::suite::print_line;

use super::application_table::{ResultTable, Scenario};

pub(crate) struct StepReporter {
    row: &'static Scenario,
    kind: ServerKind,
    started: Instant,
    done: usize,
    measurements: Vec<String>,
    /// A text summary of the workload operations that the application under test acknowledged.
    pub(crate) work: String,
}

impl StepReporter {
    pub(crate) fn start(scenario: &'static Scenario, kind: ServerKind) -> Self {
        print_line(format!("{} on {kind}", scenario.name));
        Self {
            row: scenario,
            kind,
            started: Instant::now(),
            done: 0,
            measurements: Vec::new(),
            work: String::new(),
        }
    }

    /// Reports a completed step.
    pub(crate) fn report_step(&mut self, description: &str) {
        self.done += 1;
        let at = self.started.elapsed().as_secs_f64();
        print_line(format!("   {:2}. {description} ({at:.1} s)", self.done));
    }

    /// Reports a completed step, and records how long the workload stalled as the next column of
    /// the results table.
    pub(crate) fn report_stall(&mut self, description: &str, stall: Duration) {
        let seconds = format!("{:.1}", stall.as_secs_f64());
        self.report_step(&format!("{description}; longest stall {seconds} s"));
        self.measurements.push(seconds);
    }

    /// Reports a count, and records it as the next column of the results table.
    pub(crate) fn report_count(&mut self, description: &str, count: &str) {
        print_line(format!("       {description}: {count}"));
        self.measurements.push(count.to_owned());
    }

    /// Saves this run's results, and writes the results table row that combines the runs on both
    /// server implementations.
    pub(crate) fn write_results(&self, has_passed: bool) {
        let Scenario {
            name,
            application,
            table,
            ..
        } = self.row;
        let mut cells = vec![if has_passed {
            self.done.to_string()
        } else {
            format!("FAILED after {}", self.done)
        }];
        cells.extend(self.measurements.clone());
        if matches!(table, ResultTable::Moves | ResultTable::Repairs) {
            cells.push(self.work.clone());
        }
        let file = |kind| create_results_dir("apps-runs").join(format!("{name}-on-{kind}"));
        fs::write(file(self.kind), cells.join("\n")).expect("write the file");

        let read = |kind| fs::read_to_string(file(kind)).unwrap_or_else(|_| "not run".to_owned());
        let runs: Vec<String> = self
            .row
            .initial_server_kinds()
            .into_iter()
            .map(read)
            .collect();
        let mut row = format!("| `{name}` | {} |", application.title);
        for column in 0..=table.metric_columns() {
            let cells: Vec<&str> = runs
                .iter()
                .map(|run| run.lines().nth(column).unwrap_or("-"))
                .collect();
            row += &format!(" {} |", cells.join("/"));
        }
        fs::write(create_results_dir(table.name()).join(name), row + "\n").expect("write the file");
    }
}

fn create_results_dir(name: &str) -> PathBuf {
    let dir = results_dir().join(name);
    fs::create_dir_all(&dir).expect("create the results directory");
    dir
}
