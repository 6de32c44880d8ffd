//! Compares writes on volumes with the limits of a cloud disk, and counts what reaches the device.

mod device;

use std::time::Duration;

use crate::load;
use crate::pool::ConnectionPool;
use crate::report::{
    BenchmarkReport, format_number, format_ratio, median, print_table_header, print_table_row,
};
use crate::server::{ApacheTuning, ServerDir, ServerImplementation, ServerProcess, ServerSpec};
use crate::template::{RequestTemplate, XorshiftRng};
use crate::workload::{PATH_DIGITS, ZnodeSet};
use crate::{BenchmarkPlan, Error};
use device::{Limits, Volume};

const LIMITS: [Limits; 2] = [
    Limits {
        iops: 3000,
        megabytes_per_second: 125,
    },
    Limits {
        iops: 1000,
        megabytes_per_second: 30,
    },
];

/// The connections, the requests in flight on each, and the bytes of a value.
type WriteLoad = (usize, usize, usize);

const LOADS: [WriteLoad; 11] = [
    (16, 16, 100),
    (8, 1, 100),
    (1, 1, 100),
    (1, 1, 1000),
    (1, 1, 4000),
    (8, 1, 1000),
    (8, 1, 4000),
    (100, 1, 1000),
    (16, 16, 1000),
    (16, 4, 10_240),
    (4, 1, 500_000),
];

const ZNODES: ZnodeSet = ZnodeSet {
    path: "/volume",
    znodes: 16,
    length: 0,
};

/// The least throughput of Oxkeeper in relation to Apache ZooKeeper.
const MIN_RATIO: f64 = 0.95;

const COLUMNS: [&str; 7] = [
    "Value, bytes",
    "Server",
    "Per second",
    "Per CPU second",
    "Device bytes per write",
    "Flushes per 1,000 writes",
    "Oxkeeper's throughput ratio",
];

/// The measured columns of one round.
type Round = [f64; 4];

pub(crate) fn run(
    plan: &BenchmarkPlan,
    specs: &[ServerSpec],
    report: &mut BenchmarkReport,
) -> Result<(), Error> {
    let specs =
        Vec::from_iter(
            specs
                .iter()
                .filter_map(|spec| match (spec.implementation, spec.tuning) {
                    (ServerImplementation::Oxkeeper, _) => Some(spec.clone()),
                    (ServerImplementation::Apache, None) => {
                        Some(spec.with_tuning(ApacheTuning::Inline).with_member_heap())
                    }
                    _ => None,
                }),
        );
    for file_system in ["ext4", "xfs"] {
        for limits in LIMITS {
            let title = format!(
                "{file_system}, {} IOPS and {} MB/s",
                limits.iops, limits.megabytes_per_second
            );
            let volumes = specs
                .iter()
                .map(|_| Volume::create(file_system, limits, &plan.data_dir));
            match volumes.collect::<Result<Vec<_>, _>>() {
                Ok(volumes) => {
                    let servers = specs
                        .iter()
                        .zip(&volumes)
                        .map(|(spec, volume)| ThrottledServer::start(spec, volume, plan));
                    compare(
                        &title,
                        &servers.collect::<Result<Vec<_>, _>>()?,
                        plan,
                        report,
                    )?;
                }
                Err(error) => report.record_skipped(&title, error),
            }
        }
    }
    Ok(())
}

fn compare(
    title: &str,
    servers: &[ThrottledServer<'_>],
    plan: &BenchmarkPlan,
    report: &mut BenchmarkReport,
) -> Result<(), Error> {
    print_table_header(title, "Sets", COLUMNS);
    for load @ (connections, outstanding, bytes) in LOADS {
        if !plan.connections.is_empty() && !plan.connections.contains(&connections) {
            continue;
        }
        let mut results = vec![Vec::new(); servers.len()];
        for _ in 0..plan.rounds {
            for (server, rounds) in servers.iter().zip(&mut results) {
                rounds.push(server.measure(load, plan.measure)?);
            }
        }
        let name = format!("{connections} x {outstanding}");
        for (server, rounds) in servers.iter().zip(&results) {
            let ratios = results[0]
                .iter()
                .zip(rounds)
                .map(|(ours, theirs)| ours[0] / theirs[0]);
            let ratio = median(ratios.collect());
            let values =
                (0..4).map(|column| median(rounds.iter().map(|round| round[column]).collect()));
            let cells = [bytes.to_string(), server.spec.name.clone()].into_iter();
            print_table_row(
                &name,
                cells
                    .chain(values.map(format_number))
                    .chain([format_ratio(ratio)]),
            );
            if !server.spec.is_oxkeeper() {
                let check =
                    format!("{title}, {name} of {bytes} bytes: {MIN_RATIO} of Apache's rate");
                report.record_check(MIN_RATIO <= ratio, &check, format_ratio(ratio));
            }
        }
    }
    Ok(())
}

/// A standalone server on its own volume.
struct ThrottledServer<'a> {
    spec: &'a ServerSpec,
    volume: &'a Volume,
    process: ServerProcess,
    dir: ServerDir,
}

impl<'a> ThrottledServer<'a> {
    fn start(
        spec: &'a ServerSpec,
        volume: &'a Volume,
        plan: &BenchmarkPlan,
    ) -> Result<Self, Error> {
        let dir = ServerDir::new(spec, volume.path())?;
        let (process, _) = dir.start(&["zookeeper.snapSizeLimitInKb=1048576"])?;
        ZNODES.create(&mut ConnectionPool::open(&process.endpoints(), 1)?)?;
        let server = Self {
            spec,
            volume,
            process,
            dir,
        };
        if !spec.is_oxkeeper() {
            server.measure((100, 1, 100), plan.warm_up * 2)?;
        }
        volume
            .throttle(server.process.pid())
            .map_err(Error::io("entering a cgroup"))?;
        Ok(server)
    }

    fn measure(
        &self,
        (connections, outstanding, bytes): WriteLoad,
        duration: Duration,
    ) -> Result<Round, Error> {
        // Only the newest log is kept, so that the volume does not fill.
        for (_, path) in self.dir.list_files("log.").iter().rev().skip(1) {
            std::fs::remove_file(path).map_err(Error::io("deleting an old log"))?;
        }
        let mut pool = ConnectionPool::open(&self.process.endpoints(), connections)?;
        let template = RequestTemplate::set_data(&ZNODES.child_path_prefix(), PATH_DIGITS, bytes);
        let mut random = XorshiftRng::new(1);
        let mut write_for = |duration| {
            load::run_closed_loop(&mut pool, outstanding, duration, |_, out| {
                template.write(|| random.next_below(ZNODES.znodes), out)
            })
        };
        let counters = || {
            self.volume
                .counters()
                .map_err(Error::io("reading the device's counters"))
        };
        // The controller allows a burst after a pause.
        write_for(Duration::from_millis(100))?;
        let (before, cpu_before) = (counters()?, self.process.cpu_time()?);
        let result = write_for(duration)?;
        let (after, cpu_time) = (counters()?, self.process.cpu_time()? - cpu_before);
        pool.close()?;
        let writes = result.operations() as f64;
        Ok([
            writes / result.elapsed.as_secs_f64(),
            writes / cpu_time.as_secs_f64(),
            (after.written_bytes - before.written_bytes) as f64 / writes,
            (after.flushes - before.flushes) as f64 / writes * 1000.0,
        ])
    }
}
