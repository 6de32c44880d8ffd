//! Runs deep pipelines on a healthy ensemble, and measures them in simulated time.

use std::collections::BTreeSet;

use ox_sim::{
    ClickHouseOp, ClientOp, CodePath, EnsembleSetup, PostFaultState, Preset, ScheduledOp,
    ServerSetup, SimulationPlan, ZnodeMode, run_traced,
};

/// From this time on, a small run neither delays tasks at random nor lets a request time out.
const STABLE_US: i64 = 8_600_000;

/// The time between two pipelines.
const INTERVAL_US: i64 = 150_000;

const PAIRS: usize = 100;

/// Returns a plan without faults, in which one client sends `pipelines` to `server` at intervals.
fn plan(
    voters: usize,
    observers: usize,
    server: usize,
    pipelines: &[Vec<ClientOp>],
) -> SimulationPlan {
    let servers = voters + observers;
    let schedule = |at, op| ScheduledOp { at, client: 0, op };
    let mut ops = vec![schedule(2_000_000, ClientOp::MoveTo { server })];
    for path in ["/a", "/a/b"] {
        let (path, data, mode) = (path.to_owned(), String::new(), ZnodeMode::Persistent);
        ops.push(schedule(3_000_000, ClientOp::Create { path, data, mode }));
    }
    for (at, pipeline) in start_times().zip(pipelines) {
        ops.extend(pipeline.iter().map(|op| schedule(at, op.clone())));
    }
    let server_setup = ServerSetup {
        snap_count: 100_000,
        commit_log: 500,
        clickhouse: true,
    };
    SimulationPlan {
        seed: 1,
        setup: EnsembleSetup {
            preset: Preset::Small,
            voters,
            observers,
            servers: vec![server_setup; servers],
            tick_ms: 100,
            sync_limit: 5,
            init_limit: 10,
            max_notification_ms: 320,
            preallocate: 4096,
            autocreate: true,
            latency: (1500, 1500),
            disk: (5000, 5000),
            drifts: vec![0; servers],
            clients: vec![2000],
            ..EnsembleSetup::default()
        },
        ops,
        faults: Vec::new(),
        healing: PostFaultState {
            at: 6_000_000,
            core: (0..servers).collect(),
            others: (false, false, false),
        },
        drill: Vec::new(),
    }
}

fn start_times() -> impl Iterator<Item = i64> {
    (0..).map(|number| STABLE_US + number * INTERVAL_US)
}

/// Returns the trace of a run in which every request is answered.
fn run_to_completion(plan: &SimulationPlan) -> Vec<String> {
    let result = run_traced(plan);
    assert_eq!(result.failure, None);
    let is_request = |op: &&ScheduledOp| !matches!(op.op, ClientOp::Ping | ClientOp::MoveTo { .. });
    let requests = plan.ops.iter().filter(is_request).count();
    assert_eq!(response_times(&result.trace).count(), requests);
    result.trace
}

/// Returns when the client has received each response, in milliseconds.
fn response_times(trace: &[String]) -> impl Iterator<Item = f64> {
    let times = trace
        .iter()
        .filter_map(|line| line.split_once(" client 0 received response "));
    times.map(|(time, _)| time.trim().parse().expect("a line begins with its time"))
}

fn write(length: usize) -> ClientOp {
    ClientOp::Set {
        path: "/a".to_owned(),
        data: "x".repeat(length),
        version: -1,
    }
}

fn get() -> ClientOp {
    ClientOp::Get {
        path: "/a".to_owned(),
        watch: false,
    }
}

fn small_reads() -> Vec<ClientOp> {
    let (path, watch) = (|| "/a".to_owned(), false);
    let list = |stats, data| ClickHouseOp::FilteredList {
        watch,
        ephemeral: None,
        stats,
        data,
    };
    vec![
        ClientOp::Exists {
            path: path(),
            watch,
        },
        get(),
        ClientOp::Get {
            path: path(),
            watch: true,
        },
        ClientOp::Children {
            path: path(),
            watch,
        },
        ClientOp::GetAcl { path: path() },
        ClientOp::Ping,
        ClientOp::MultiRead {
            ops: vec![
                get(),
                ClientOp::Children {
                    path: path(),
                    watch,
                },
            ],
        },
        ClientOp::ClickHouse(path(), list(false, false)),
        ClientOp::ClickHouse(path(), list(true, true)),
        ClientOp::ClickHouse(path(), ClickHouseOp::ListRecursive { limit: 100 }),
    ]
}

#[test]
fn pairs_of_a_write_and_a_small_read_take_at_most_three_commit_times() {
    let mut groups = Vec::new();
    for read in small_reads() {
        let sync = ClientOp::Sync {
            path: "/a".to_owned(),
        };
        groups.push(vec![write(1), read.clone()]);
        groups.push(vec![write(1), sync, read]);
    }
    // The first pipeline measures the commit time. A final write follows each unrecorded ping.
    let mut pipelines = vec![vec![write(1)]];
    for group in &groups {
        let pairs = std::iter::repeat_n(group, PAIRS).flatten().cloned();
        pipelines.push(pairs.chain([write(1)]).collect());
    }
    let mut roles = BTreeSet::new();
    for (voters, observers, server) in [(1, 0, 0), (3, 1, 0), (3, 1, 1), (3, 1, 2), (3, 1, 3)] {
        let trace = run_to_completion(&plan(voters, observers, server, &pipelines));
        let mode = format!("server {server} has mode Some(");
        let role = trace
            .iter()
            .rev()
            .find_map(|line| line.split_once(&mode)?.1.split(')').next());
        let role = role.expect("the server has a role");
        let mut times = response_times(&trace).skip(2);
        let mut durations = start_times().zip(&pipelines).map(|(start, pipeline)| {
            let responses = pipeline.iter().filter(|op| **op != ClientOp::Ping).count();
            times.nth(responses - 1).expect("every request is answered") - start as f64 / 1000.0
        });
        let commit_ms = durations.next().expect("the first pipeline is a write");
        for (group, ms) in groups.iter().zip(durations) {
            assert!(
                ms <= 3.0 * commit_ms,
                "{group:?} takes {ms} ms on a {role} of {voters} voters, and a commit {commit_ms} ms"
            );
        }
        roles.insert(role.to_owned());
    }
    assert_eq!(Vec::from_iter(roles), ["Follower", "Leader", "Observer"]);
}

#[test]
fn client_that_does_not_read_while_it_sends_gets_every_response() {
    let mut pipeline = vec![get(); 20];
    pipeline.extend([write(2000), get(), write(2000)]);
    for server in 0..4 {
        let mut plan = plan(3, 1, server, &[vec![write(1000)], pipeline.clone()]);
        plan.setup.low_limits = true;
        plan.setup.bounded_uploads = true;
        plan.setup.blocking_clients = vec![0];
        let trace = run_to_completion(&plan);
        for path in [CodePath::BlockedSender, CodePath::DeferredInput] {
            assert!(
                trace.iter().any(|line| line.contains(path.label())),
                "{path:?} is not reached"
            );
        }
    }
}
