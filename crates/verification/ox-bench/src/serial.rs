//! Estimates the part of a server's work that more cores cannot share, from sampled call stacks.
//!
//! The server needs no instrumentation, but must have symbols, as the `quick` build does.

use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::cluster::Topology;
use crate::contender::Contender;
use crate::perf::Perf;
use crate::report::{format_number, format_ratio, print_table_header, print_table_row};
use crate::server::ServerSpec;
use crate::workload::{Row, Workload};
use crate::{BenchmarkPlan, Error};

/// The CPU time that a sample represents. It is not a divisor of the timer tick.
const SAMPLE_PERIOD: Duration = Duration::from_micros(997);
/// Symbols have the form `<path::Type>::method`.
const CORE_TASK_FRAME: &str = "CoreTask>::";
/// The function that holds the database lock exclusively, except while it calls [`UNLOCKED_FRAME`].
const LOCKED_FRAME: &str = "CoreTask>::process_slice";
const UNLOCKED_FRAME: &str = "::wake_task";
/// A stack that was unwound to one of these frames shows whether it belongs to the core task.
const ROOT_FRAMES: [&str; 3] = [CORE_TASK_FRAME, "worker::Context>::run", "thread_start"];

/// Numbers of samples.
#[derive(Debug, Default, PartialEq, Eq)]
struct Profile {
    total: u32,
    core_task: u32,
    locked: u32,
    unattributed: u32,
}

impl Profile {
    fn read(path: &Path) -> io::Result<Self> {
        let mut perf = Command::new("perf");
        let output = perf
            .args(["script", "--no-inline", "-F", "tid,ip,sym", "-i"])
            .arg(path)
            .output()?;
        if !output.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&output.stderr)));
        }
        Ok(Self::parse(&String::from_utf8_lossy(&output.stdout)))
    }

    fn parse(stacks: &str) -> Self {
        let mut profile = Self::default();
        for stack in stacks.split_terminator("\n\n") {
            let has = |frame| stack.contains(frame);
            profile.total += 1;
            profile.core_task += u32::from(has(CORE_TASK_FRAME));
            profile.locked += u32::from(has(LOCKED_FRAME) && !has(UNLOCKED_FRAME));
            profile.unattributed += u32::from(!ROOT_FRAMES.into_iter().any(has));
        }
        profile
    }
}

pub(crate) fn rows() -> Vec<Row> {
    use Workload::{Create, Get, Mix, Multi, OneSet, Set};
    let mut rows = Vec::from([Get, Mix, Set].map(|workload| Row::unpipelined(workload, 1000)));
    rows.extend([OneSet, Set, Multi, Create].map(Row::from));
    rows
}

/// Profiles a standalone server and a leader.
pub(crate) fn run(plan: &BenchmarkPlan, spec: &ServerSpec, rows: &[Row]) -> Result<(), Error> {
    for (role, topology) in [
        ("a standalone server", Topology::Standalone),
        ("the leader of three servers", Topology::Ensemble),
    ] {
        let mut contender = Contender::start(spec, topology, &plan.data_dir)?;
        let columns = [
            "Samples",
            "Core task, %",
            "Exclusive lock, %",
            "Unattributed, %",
            "Core task per operation, µs",
            "Exclusive lock per operation, µs",
        ];
        print_table_header(&format!("Serial CPU time of {role}"), "Workload", columns);
        for &row in rows {
            let (profile, operations) = record(plan, &mut contender, row)?;
            if profile.locked == 0 && row.workload != Workload::Get {
                return Err(Error::Other(format!(
                    "{}: none of {} samples is in {LOCKED_FRAME}; use a build with symbols, as in \
                     `make bench-quick ONLY=serial`",
                    row.name(),
                    profile.total
                )));
            }
            let percent = |samples| 100.0 * f64::from(samples) / f64::from(profile.total);
            let micros = |samples: u32| (SAMPLE_PERIOD * samples).as_micros() as f64 / operations;
            let mut cells = vec![format_number(profile.total.into())];
            cells.extend(
                [profile.core_task, profile.locked, profile.unattributed]
                    .map(percent)
                    .map(format_number),
            );
            cells.extend(
                [profile.core_task, profile.locked]
                    .map(micros)
                    .map(format_ratio),
            );
            print_table_row(&row.name(), cells);
        }
    }
    Ok(())
}

/// Returns the profile of the first server during `row`, and the number of operations.
fn record(
    plan: &BenchmarkPlan,
    contender: &mut Contender,
    row: Row,
) -> Result<(Profile, f64), Error> {
    let failed = || Error::io("profiling with perf");
    let dir = tempfile::tempdir().map_err(failed())?;
    let path = dir.path().join("perf.data");
    let mut perf = Command::new("perf");
    perf.args([
        "record",
        "--no-buildid",
        "--no-buildid-cache",
        "--no-bpf-event",
    ]);
    // The buffer is large, because perf competes with the servers for the cores.
    perf.args([
        "-e",
        "cpu-clock",
        "--call-graph",
        "dwarf,16384",
        "-m",
        "32M",
    ]);
    perf.arg(format!("--count={}", SAMPLE_PERIOD.as_nanos()))
        .arg("-o")
        .arg(&path);
    contender.warm_up(plan, row)?;
    let perf = Perf::attach(&mut perf, &contender.cluster.servers()[..1]).map_err(failed())?;
    let sample = contender.run_round(plan, row, plan.measure * 8);
    let detached = perf.detach();
    let operations = sample?.operations;
    contender.close_clients()?;
    let profile = detached.and_then(|_| Profile::read(&path));
    Ok((profile.map_err(failed())?, operations))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_attributed_by_their_callers() {
        let stacks = [
            "apply\n<CoreTask>::process_slice\n<CoreTask>::run\n\n",
            "<ClientHandle>::wake_task\n<CoreTask>::process_slice\n<CoreTask>::run\n\n",
            "fdatasync\nthread_start\n\n",
            "[unknown]\n\n",
        ];
        let expected = Profile {
            total: 4,
            core_task: 2,
            locked: 1,
            unattributed: 1,
        };
        assert_eq!(Profile::parse(&stacks.concat()), expected);
    }
}
