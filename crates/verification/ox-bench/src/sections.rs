//! The tables of the comparison: which rows run on which topology.

use std::time::Duration;

use crate::BenchmarkPlan;
use crate::cluster::Topology;
use crate::load::Concurrency;
use crate::workload::Row;
use crate::workload::Workload::{self, *};

/// A table of results.
pub(crate) struct Table {
    pub(crate) title: String,
    /// The name of the chart file, without its extension.
    pub(crate) chart: &'static str,
    pub(crate) topology: Topology,
    pub(crate) rows: Vec<Row>,
}

const CONNECTION_COUNTS: [usize; 3] = [100, 1000, 10_000];

/// The microbenchmarks. Those that leave many znodes in the tree run last.
const MICROBENCHMARKS: [Workload; 16] = [
    Get,
    Exists,
    Children,
    LargeGet,
    Mix,
    Set,
    Multi,
    OneGet,
    OneSet,
    Sessions,
    FanOut,
    WideFanOut,
    LargeSet,
    LargeCreate,
    Delete,
    Create,
];

/// The microbenchmarks that run on an ensemble unless others are selected.
const ENSEMBLE_MICROBENCHMARKS: [Workload; 4] = [Set, Multi, OneSet, Create];

/// Returns rows for each connection count, of which those in `published` are published.
fn unpipelined_rows(connection_counts: &[usize], published: &[(Workload, usize)]) -> Vec<Row> {
    let rows = connection_counts.iter().flat_map(|&connections| {
        // The mix is first because it warms up both reads and writes.
        [Mix, Get, Set].map(|workload| Row {
            is_published: published.contains(&(workload, connections)),
            ..Row::unpipelined(workload, connections)
        })
    });
    rows.collect()
}

fn rows(workloads: &[Workload], published: &[Workload]) -> Vec<Row> {
    let rows = workloads.iter().map(|&workload| Row {
        is_published: published.contains(&workload),
        ..workload.into()
    });
    rows.collect()
}

fn table(title: &str, chart: &'static str, topology: Topology, rows: Vec<Row>) -> Table {
    Table {
        title: title.into(),
        chart,
        topology,
        rows,
    }
}

pub(crate) fn java_client() -> Table {
    let streams = [JavaInserts, JavaHalfReads, JavaMostlyReads, JavaReads].map(Row::from);
    let pipelines = [1, 10, 64, 256].map(|outstanding| Row {
        concurrency: Concurrency::one_session(outstanding),
        ..JavaReads.into()
    });
    let others = [
        JavaThreads,
        JavaPausingThreads,
        JavaDistantThreads,
        JavaPaced,
        BesideJava,
    ]
    .map(Row::from);
    let rows = [&streams[..], &pipelines, &others].concat();
    table(
        "Apache's Java client",
        "java-client",
        Topology::Standalone,
        rows,
    )
}

pub(crate) fn clients() -> Table {
    let rows = unpipelined_rows(
        &CONNECTION_COUNTS,
        &[(Get, 1000), (Set, 1000), (Mix, 10_000)],
    );
    table("Many clients", "clients", Topology::Standalone, rows)
}

/// Returns the light loads. In an ensemble, the first connection is to a follower.
pub(crate) fn light(topology: Topology) -> Table {
    let mut rows = vec![Row::unpipelined(Mix, 100)];
    rows.extend([EightSets, Set5000, Set1000, Set100, OneSet].map(Row::from));
    match topology {
        Topology::Standalone => table("Light load", "light", topology, rows),
        _ => table(
            "Light load, three servers",
            "light-three-servers",
            topology,
            rows,
        ),
    }
}

pub(crate) fn applications() -> Table {
    let rows = rows(
        &[LowRate, HighRate, Clickhouse, Locks, Storm],
        &[LowRate, Clickhouse, Locks, Storm],
    );
    table("Applications", "applications", Topology::Standalone, rows)
}

pub(crate) fn standalone() -> Table {
    let rows = rows(
        &MICROBENCHMARKS,
        &[Get, Set, Multi, OneGet, LargeSet, Create],
    );
    table("Microbenchmarks", "one-server", Topology::Standalone, rows)
}

pub(crate) fn tls() -> Table {
    let mut rows = unpipelined_rows(&CONNECTION_COUNTS, &[(Mix, 100), (Get, 1000), (Set, 1000)]);
    // Warming up the handshake first shortens the opening of the largest pool.
    rows.insert(6, Handshakes.into());
    table("TLS", "tls", Topology::StandaloneTls, rows)
}

pub(crate) fn ensemble(has_selection: bool) -> Table {
    let microbenchmarks = if has_selection {
        &MICROBENCHMARKS[..]
    } else {
        &ENSEMBLE_MICROBENCHMARKS
    };
    let rows = [
        unpipelined_rows(&[1000], &[(Get, 1000), (Set, 1000)]),
        rows(&[Clickhouse], &[]),
        rows(microbenchmarks, &[Set]),
    ];
    let topology = Topology::Ensemble;
    table("Three servers", "three-servers", topology, rows.concat())
}

/// Returns a table for each round-trip time. The one without a delay shows the cost of the proxy.
pub(crate) fn latency() -> Vec<Table> {
    let rows = [(1, 1), (1000, 1), (100, 100)].map(|(connections, outstanding)| Row {
        workload: Set,
        is_published: true,
        concurrency: Concurrency {
            connections,
            outstanding,
        },
    });
    let tables = [0, 1, 30].map(|ms| {
        let title = format!("Three servers, {ms} ms added per round trip");
        let topology = Topology::Distant(Duration::from_millis(ms));
        table(&title, "latency", topology, rows.to_vec())
    });
    tables.into()
}

pub(crate) fn observers() -> Table {
    let (title, rows) = (
        "Three voters and ten observers",
        unpipelined_rows(&[1000], &[]),
    );
    table(title, "observers", Topology::Observers, rows)
}

/// Returns a row for each workload and number of clients, with fewer clients in a quick run.
fn reader_rows(plan: &BenchmarkPlan, rows: &[(Workload, u64)]) -> Vec<Row> {
    let rows = rows.iter().map(|&(workload, clients)| {
        let clients = usize::try_from(plan.scale_down(clients)).expect("the count is small");
        Row::unpipelined(workload, clients.max(1))
    });
    rows.collect()
}

/// Returns the large reads. They share their servers, so those that take the most memory run last.
pub(crate) fn large_reads(plan: &BenchmarkPlan) -> Table {
    let rows = [
        (Names100, 100),
        (Names1000, 100),
        (Get600k, 1),
        (Names20000, 100),
        (LongNames, 100),
        (Get100k, 1000),
        (Get600k, 1000),
        (LongNames, 1000),
        (LongNamesNoStat, 1000),
    ];
    table(
        "Large reads",
        "large-reads",
        Topology::Standalone,
        reader_rows(plan, &rows),
    )
}

pub(crate) fn herd(plan: &BenchmarkPlan, topology: Topology) -> Table {
    let mut rows = reader_rows(plan, &[(Herd600k, 2000), (HerdNames, 2000)]);
    match topology {
        Topology::Standalone => {
            let memory_checks = reader_rows(plan, &[(Herd100k, 10_000), (HerdDistinct, 2000)]);
            rows.extend(memory_checks.into_iter().map(|row| Row {
                is_published: false,
                ..row
            }));
            rows.extend(reader_rows(plan, &[(Deployment, 1000)]));
            table("Herds", "herd", topology, rows)
        }
        Topology::StandaloneTls => table("Herds, TLS", "herd-tls", topology, rows),
        _ => table("Herds, three servers", "herd-three-servers", topology, rows),
    }
}

pub(crate) fn caches(plan: &BenchmarkPlan) -> Table {
    let mut rows = reader_rows(plan, &[(CuratorCache, 200), (TreeCache, 200)]);
    for row in &mut rows {
        // Curator has no such limit, but the load generator must not block on a full socket.
        row.concurrency.outstanding = 1000;
    }
    table("Caches", "caches", Topology::Standalone, rows)
}
