//! Counts instructions per request under callgrind. Unlike timings, the counts are reproducible on
//! a busy machine, so the test suite can enforce budgets.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ox_proto::{OpCode, SyncRequest};

use crate::Error;
use crate::cluster::{Cluster, Topology};
use crate::load;
use crate::pool::ConnectionPool;
use crate::report::{BenchmarkReport, print_table_header, print_table_row};
use crate::server::{ServerProcess, ServerSpec};
use crate::workload::{Workload, WorkloadZnodes};

/// The per-request instruction budgets, for the `quick` build profile on x86-64. Each is 9% to
/// 26% above the measured count, to allow for other CPUs, C libraries and compilers. Lower a
/// budget after optimizing the corresponding request.
const STANDALONE_BUDGETS: [(Workload, [u64; 1]); 7] = [
    (Workload::Get, [2_700]),
    (Workload::Exists, [2_700]),
    (Workload::Children, [10_300]),
    (Workload::Set, [8_200]),
    (Workload::Multi, [40_000]),
    (Workload::Create, [11_300]),
    (Workload::Delete, [8_200]),
];

/// The budgets of the leader and of a follower, for requests that are sent to the leader.
const ENSEMBLE_BUDGETS: [(Workload, [u64; 2]); 4] = [
    (Workload::Set, [15_200, 9_000]),
    (Workload::Multi, [49_500, 30_500]),
    (Workload::Create, [18_700, 11_400]),
    (Workload::Delete, [16_000, 8_900]),
];

/// The number of requests sent per workload. It is small enough that no snapshot is triggered.
const REQUESTS_PER_WORKLOAD: u64 = 4096;
const BATCH_SIZE: usize = 32;

/// Checks each workload's instruction count against its budget, and writes the profiles to the
/// `data_dir` directory for use with `callgrind_annotate`.
pub(crate) fn run(
    spec: &ServerSpec,
    data_dir: &Path,
    report: &mut BenchmarkReport,
) -> Result<(), Error> {
    let missing = match Command::new("vgdb").arg("--help").output() {
        _ if !cfg!(target_arch = "x86_64") => Some("the budgets apply only to x86-64"),
        Err(_) => Some("valgrind not found in PATH"),
        Ok(_) => None,
    };
    if let Some(reason) = missing {
        report.record_skipped("instruction budgets", reason);
        return Ok(());
    }
    print_table_header(
        "Instructions per request",
        "Request",
        ["Instructions", "Budget"],
    );
    let mut profiler = Profiler {
        spec,
        data_dir,
        report,
    };
    profiler.check(Topology::Standalone, ["standalone"], &STANDALONE_BUDGETS)?;
    profiler.check(
        Topology::Ensemble,
        ["leader", "follower"],
        &ENSEMBLE_BUDGETS,
    )
}

struct Profiler<'a> {
    spec: &'a ServerSpec,
    data_dir: &'a Path,
    report: &'a mut BenchmarkReport,
}

impl Profiler<'_> {
    /// Sends each workload to the first server of a new cluster, and checks the counts of its first
    /// `N` servers, which have the given roles.
    fn check<const N: usize>(
        &mut self,
        topology: Topology,
        roles: [&str; N],
        budgets: &[(Workload, [u64; N])],
    ) -> Result<(), Error> {
        let dir = tempfile::tempdir_in(self.data_dir)
            .map_err(Error::io("creating the profile directory"))?;
        let file = format!("--callgrind-out-file={}/%p", dir.path().display());
        let wrapper = [&ox_launch::CALLGRIND[..], &[&file]].concat();
        let spec = self.spec.with_wrapper_command(&wrapper);
        let cluster = Cluster::start(&spec, topology, self.data_dir)?;
        let servers = &cluster.servers()[..N];
        let mut znodes = WorkloadZnodes::create_initial_znodes(&servers[0].endpoints())?;
        let mut client = ConnectionPool::open(&servers[0].endpoints(), 1)?;
        // A sync on these sessions waits until every server has applied the workload.
        let mut members = ConnectionPool::open(&cluster.endpoints, cluster.servers().len())?;
        for (number, (workload, budgets)) in (1..).zip(budgets) {
            let mut requests = znodes.request_generator(*workload, 1);
            let mut left = 0..REQUESTS_PER_WORKLOAD;
            members.call_on_all(OpCode::Sync, &sync_request())?;
            send_callgrind_command(servers, "zero")?;
            load::run_closed_loop(&mut client, BATCH_SIZE, Duration::MAX, |index, out| {
                if left.next().is_some() {
                    requests(index, out);
                }
            })?;
            members.call_on_all(OpCode::Sync, &sync_request())?;
            send_callgrind_command(servers, "dump")?;
            for ((server, role), budget) in servers.iter().zip(roles).zip(*budgets) {
                let dump = dir.path().join(format!("{}.{number}", server.pid()));
                let profile = format!("callgrind.{role}.{workload:?}").to_lowercase();
                let total = keep_profile(&dump, &self.data_dir.join(profile))?;
                let each = total / REQUESTS_PER_WORKLOAD;
                let name = format!("{}, {role}", workload.name());
                print_table_row(&name, [each, budget].map(|count| count.to_string()));
                (self.report).check_budget(&format!("instructions per {name}"), budget, each);
            }
        }
        cluster.stop();
        Ok(())
    }
}

fn sync_request() -> SyncRequest {
    let path = Some("/".into());
    SyncRequest { path }
}

/// Moves a callgrind dump to `profile`, and returns its number of instructions.
fn keep_profile(dump: &Path, profile: &Path) -> Result<u64, Error> {
    let text = fs::rename(dump, profile)
        .and_then(|()| fs::read_to_string(profile))
        .map_err(Error::io("reading a callgrind profile"))?;
    let total = text
        .lines()
        .find_map(|line| line.strip_prefix("totals: ")?.parse().ok());
    total.ok_or_else(|| Error::Other(format!("no totals in {}", profile.display())))
}

/// Sends a command to each server's callgrind and waits for it to complete.
fn send_callgrind_command(servers: &[ServerProcess], command: &str) -> Result<(), Error> {
    for server in servers {
        let mut vgdb = Command::new("vgdb");
        vgdb.arg(format!("--pid={}", server.pid())).arg(command);
        let output = vgdb.output().map_err(Error::io("vgdb"))?;
        if !output.status.success() {
            let message = String::from_utf8_lossy(&output.stderr);
            return Err(Error::Other(format!("{vgdb:?}: {message}")));
        }
    }
    Ok(())
}
