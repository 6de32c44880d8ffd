//! Derives a plan from a seed: an ordinary deployment and workload, with a few dimensions pushed to
//! their extremes.
//!
//! Invariant: each group's interval keeps it within a [`Load`], so that neither the CPU nor a link
//! is saturated, however fast the server responds.

use std::time::Duration;

use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::plan::{Group, Link, Member, Operation, Plan, Reading, Watch};

/// The group whose dimensions are pushed. The others are ordinary clients, which it must not harm.
const FOCUS: usize = 0;
const FOCUS_LOAD_PER_SECOND: Load = Load {
    messages: 600.0,
    bytes: 2e6,
};
const OTHER_LOAD_PER_SECOND: Load = Load {
    messages: 150.0,
    bytes: 2e5,
};

/// Much more than the scheduling delay of a busy machine.
const MIN_INTERVAL_MS: u64 = 10;
/// Limits a burst, in which the CPU and the links are busy.
const MAX_INTERVAL_MS: u64 = 2000;

const MIXES: [&[Operation]; 10] = {
    use Operation::{Exists, GetChildren, GetData, Lock, Multi, MultiRead, SetData, Sync};
    [
        &[SetData],
        &[GetData],
        &[SetData, GetData],
        &[SetData, GetChildren],
        &[Multi, MultiRead],
        &[Lock, GetChildren, Lock],
        &[GetData, GetData, GetData, GetData, SetData],
        &[Exists, GetData, Multi, GetChildren, Lock],
        &[Sync, GetData],
        &[SetData, Sync, GetData, Exists],
    ]
};

#[derive(Clone, Copy)]
enum Extreme {
    DistantMembers,
    DistantClients,
    SlowDisk,
    NarrowLinks,
    SmallBuffers,
    LargeBuffers,
    ShortSessions,
    DeepPipeline,
    ManyClients,
    LargeReads,
    LargeWrites,
    SlowReader,
    SlowUploader,
    BlockingSender,
    LaggingWatcher,
}

const ENVIRONMENT_EXTREMES: [Extreme; 7] = [
    Extreme::DistantMembers,
    Extreme::DistantClients,
    Extreme::SlowDisk,
    Extreme::NarrowLinks,
    Extreme::SmallBuffers,
    Extreme::LargeBuffers,
    Extreme::ShortSessions,
];

const CLIENT_EXTREMES: [Extreme; 8] = [
    Extreme::DeepPipeline,
    Extreme::ManyClients,
    Extreme::LargeReads,
    Extreme::LargeWrites,
    Extreme::SlowReader,
    Extreme::SlowUploader,
    Extreme::BlockingSender,
    Extreme::LaggingWatcher,
];

/// An amount of work for the servers and the packet router.
#[derive(Clone, Copy)]
struct Load {
    messages: f64,
    bytes: f64,
}

pub(super) fn generate(seed: u64) -> Plan {
    let random = &mut StdRng::seed_from_u64(seed);
    let mut plan = ordinary_plan(random);
    let mut extremes = Vec::from_iter(ENVIRONMENT_EXTREMES.sample(random, 2).copied());
    // Two extremes of one group share its load, so each is less extreme than it is alone.
    let count = random.random_range(1..=2);
    extremes.extend(CLIENT_EXTREMES.sample(random, count));
    for extreme in extremes {
        push(&mut plan, extreme, random);
    }
    let focus = &mut plan.groups[FOCUS];
    // A rate cannot be measured if a single operation takes the whole run.
    if let Some(rate) = &mut focus.upload_bytes_per_second {
        *rate = (*rate).max(2 * focus.write_bytes);
    }
    if let Reading::BytesPerSecond(rate) = &mut focus.reading {
        *rate = (*rate).max(2 * focus.read_bytes);
    }
    for index in 0..plan.groups.len() {
        limit_load(&mut plan, index);
    }
    plan
}

pub(super) fn pick<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(random).expect("there are choices")
}

fn ordinary_plan(random: &mut StdRng) -> Plan {
    let mut plan = Plan {
        voters: pick(random, &[1, 1, 3, 3, 3, 3, 3, 3, 3, 5]),
        client_link: ordinary_link(random),
        sync_ms: pick(random, &[1, 2, 5, 10]),
        ..Plan::default()
    };
    if plan.voters > 1 {
        plan.observers = usize::from(random.random_bool(0.3));
        plan.quorum_tls = random.random_bool(0.2);
        plan.member_link = ordinary_link(random);
    }
    let has_tls = random.random_bool(0.3);
    for index in 0..random.random_range(3..=4) {
        let mut group = Group {
            member: pick_member(&plan, random),
            clients: pick(random, &[1, 1, 2, 5]),
            tls: has_tls && random.random_bool(0.7),
            depth: pick(random, &[1, 1, 4, 16]),
            interval_ms: MIN_INTERVAL_MS,
            operations: pick(random, &MIXES).to_vec(),
            read_bytes: pick(random, &[10, 100, 1000, 5000]),
            write_bytes: pick(random, &[10, 100, 1000]),
            ..Group::default()
        };
        let source = random.random_range(0..=index);
        match random.random_range(0..4) {
            0 => group.watch = Some(Watch::Recursive(source)),
            1 => {
                group.watch = Some(Watch::OneShot(source));
                group.operations.push(Operation::Exists);
            }
            _ => {}
        }
        plan.groups.push(group);
    }
    plan
}

fn ordinary_link(random: &mut StdRng) -> Link {
    Link {
        round_trip_ms: pick(random, &[1, 2, 3, 5, 10]),
        megabits: pick(random, &[None, Some(1000), Some(200)]),
    }
}

fn pick_member(plan: &Plan, random: &mut StdRng) -> Member {
    let mut members = vec![Member::Leader];
    if plan.voters > 1 {
        members.extend([Member::FirstFollower, Member::SecondFollower]);
    }
    if plan.observers > 0 {
        members.extend([Member::Observer; 2]);
    }
    pick(random, &members)
}

fn push(plan: &mut Plan, extreme: Extreme, random: &mut StdRng) {
    let focus = &mut plan.groups[FOCUS];
    match extreme {
        Extreme::DistantMembers if plan.voters > 1 => {
            plan.member_link.round_trip_ms = pick(random, &[20, 40, 80]);
        }
        Extreme::DistantMembers | Extreme::SlowDisk => plan.sync_ms = pick(random, &[20, 50, 100]),
        Extreme::DistantClients => plan.client_link.round_trip_ms = pick(random, &[20, 40, 80]),
        Extreme::NarrowLinks => {
            plan.member_link.megabits = Some(100);
            plan.client_link.megabits = Some(100);
        }
        Extreme::SmallBuffers => {
            plan.server_buffer_bytes = Some(128 << 10);
            plan.client_buffer_bytes = Some(64 << 10);
        }
        Extreme::LargeBuffers => {
            plan.server_buffer_bytes = Some(4 << 20);
            plan.client_buffer_bytes = Some(2 << 20);
        }
        Extreme::ShortSessions => {
            plan.duration_ms = 6000;
            for group in &mut plan.groups {
                group.session_timeout_ms = 4000;
            }
        }
        Extreme::DeepPipeline => {
            focus.clients = 1;
            focus.depth = pick(random, &[64, 160, 400]);
        }
        Extreme::ManyClients => {
            focus.clients = pick(random, &[30, 60, 120]);
            focus.simultaneous = random.random_bool(0.5);
        }
        Extreme::LargeReads => {
            focus.read_bytes = pick(random, &[50_000, 200_000, 900_000]);
            focus.operations.insert(0, Operation::GetData);
        }
        Extreme::LargeWrites => {
            focus.write_bytes = pick(random, &[50_000, 200_000, 900_000]);
            focus.operations.push(Operation::SetData);
        }
        Extreme::SlowReader => {
            focus.reading = Reading::BytesPerSecond(pick(random, &[100_000, 500_000]));
            focus.read_bytes = focus.read_bytes.max(20_000);
            focus.depth = focus.depth.max(32);
            focus.operations.insert(0, Operation::GetData);
        }
        Extreme::SlowUploader => {
            focus.upload_bytes_per_second = Some(pick(random, &[200_000, 1_000_000]));
            focus.write_bytes = focus.write_bytes.max(100_000);
            focus.operations.push(Operation::SetData);
        }
        Extreme::BlockingSender => {
            focus.reading = Reading::AfterSending;
            focus.depth = focus.depth.max(6);
            focus.read_bytes = focus.read_bytes.max(400_000);
            focus.write_bytes = focus.write_bytes.max(900_000);
            focus.operations = [vec![Operation::GetData; 5], vec![Operation::SetData]].concat();
        }
        Extreme::LaggingWatcher => add_lagging_watcher(plan, random),
    }
}

/// Adds a source of large events, a watcher that reads them too slowly, and a client that watches the
/// writes of that watcher.
fn add_lagging_watcher(plan: &mut Plan, random: &mut StdRng) {
    let source = Group {
        member: pick_member(plan, random),
        depth: 8,
        operations: vec![Operation::Lock],
        name_bytes: 50_000,
        ..Group::default()
    };
    let laggard = Group {
        member: pick_member(plan, random),
        interval_ms: 100,
        start_ms: plan.duration_ms * 2 / 3,
        operations: vec![Operation::Lock],
        watch: Some(Watch::Recursive(plan.groups.len())),
        reading: Reading::BytesPerSecond(pick(random, &[50_000, 200_000])),
        ..Group::default()
    };
    let witness = Group {
        member: pick_member(plan, random),
        watch: Some(Watch::Recursive(plan.groups.len() + 1)),
        ..Group::default()
    };
    plan.groups.extend([source, laggard, witness]);
}

/// Returns the average load of one of a group's requests, including its replication and its events.
fn request_load(plan: &Plan, index: usize) -> Load {
    let group = &plan.groups[index];
    let is_watcher = |other: &&Group| other.watch == Some(Watch::Recursive(index));
    let watchers = plan.groups.iter().filter(is_watcher);
    let watchers = watchers.map(|other| other.clients).sum::<usize>() as f64;
    // A proposal crosses one link per learner, but these are separate links.
    let copies = if plan.voters > 1 { 2.0 } else { 1.0 };
    let writes = group.share_of(Operation::is_write);
    Load {
        messages: 1.0 + writes * (copies - 1.0 + watchers / 2.0),
        bytes: group.share_of(Operation::reads_value) * group.read_bytes as f64
            + group.share_of(Operation::writes_value) * group.write_bytes as f64 * copies
            + writes * group.name_bytes as f64 * (copies + watchers),
    }
}

/// Lengthens a group's interval until it is within its load. If the interval would be too long,
/// the group shrinks.
fn limit_load(plan: &mut Plan, index: usize) {
    let is_event_source = plan.groups[index].name_bytes > 0;
    let mut limit = if index == FOCUS || is_event_source {
        FOCUS_LOAD_PER_SECOND
    } else {
        OTHER_LOAD_PER_SECOND
    };
    if let Some(window) = plan.server_buffer_bytes {
        // A small TCP window limits the bandwidth between members too.
        let round_trips_per_second = 1000.0 / plan.member_link.round_trip_ms.max(1) as f64;
        limit.bytes = limit
            .bytes
            .min(window as f64 * round_trips_per_second / 4.0);
    }
    loop {
        let load = request_load(plan, index);
        let group = &mut plan.groups[index];
        let seconds = (load.messages / limit.messages).max(load.bytes / limit.bytes);
        let interval = seconds * (group.clients * group.depth) as f64;
        let interval = Duration::from_secs_f64(interval).as_millis();
        let interval_ms = u64::try_from(interval).expect("the value is in range");
        if interval_ms <= MAX_INTERVAL_MS || group.clients * group.depth == 1 {
            group.interval_ms = group.interval_ms.max(interval_ms);
            return;
        }
        if group.clients > 1 && (group.clients > group.depth || group.depth < 32) {
            group.clients = group.clients * 3 / 4;
        } else {
            group.depth = group.depth * 3 / 4;
        }
    }
}

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![generated_plans_do_not_saturate_a_link]
}

fn generated_plans_do_not_saturate_a_link() -> Result<(), SkipReason> {
    for seed in 1..2000 {
        let plan = generate(seed);
        let mut megabits = 0.0;
        for (index, group) in plan.groups.iter().enumerate() {
            let requests = (group.clients * group.depth) as f64 * 1e3 / group.interval_ms as f64;
            assert!(requests > 0.0, "seed {seed} has an empty group");
            megabits += requests * request_load(&plan, index).bytes * 8.0 / 1e6;
        }
        for link in [plan.member_link, plan.client_link] {
            let capacity = link.megabits.map_or(f64::INFINITY, f64::from);
            assert!(megabits < capacity / 2.0, "seed {seed}: {megabits} Mbit/s");
        }
    }
    Ok(())
}
