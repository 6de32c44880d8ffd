//! Derives an overload from every fifth seed: three small members get more requests than they can
//! process, beside an ordinary client of each healthy member.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::generate::pick;
use super::plan::{FAULTY_MEMBER, Fault, Group, Member, Operation, Plan};

const SEEDS_PER_OVERLOAD: u64 = 5;
const MEMORY_MIB: u64 = 512;
/// A client gives up after 6.7 s without a response.
const SESSION_TIMEOUT_MS: u64 = 10_000;
/// The client waits for longer than two of the leader's slow syncs.
const CRASH_SESSION_TIMEOUT_MS: u64 = 20_000;

/// Returns `None` for the seed of a healthy workload. The classes alternate, so any 15 consecutive
/// seeds have one of each.
pub(super) fn generate(seed: u64) -> Option<Plan> {
    if !seed.is_multiple_of(SEEDS_PER_OVERLOAD) {
        return None;
    }
    let random = &mut StdRng::seed_from_u64(seed);
    let mut plan = match seed / SEEDS_PER_OVERLOAD % 3 {
        1 => burst(random),
        2 => stalled_disk(random),
        _ => crash(random),
    };
    plan.voters = 3;
    plan.memory_mib = Some(MEMORY_MIB);
    let session_timeout_ms = plan.groups[0].session_timeout_ms;
    let bystanders = [Member::Leader, Member::FirstFollower].map(|member| Group {
        member,
        session_timeout_ms,
        interval_ms: 200,
        operations: vec![Operation::SetData, Operation::GetData],
        ..Group::default()
    });
    plan.groups.extend(bystanders);
    Some(plan)
}

/// Many clients pipeline small writes. The commits are so slow that serving one pipeline after another
/// would take longer than the last client waits.
fn burst(random: &mut StdRng) -> Plan {
    let mut plan = Plan {
        duration_ms: 8000,
        ..Plan::default()
    };
    let clients = if random.random_bool(0.5) {
        plan.member_link.round_trip_ms = random.random_range(150..=200);
        random.random_range(450..=600)
    } else {
        plan.sync_ms = random.random_range(50..=80);
        random.random_range(300..=400)
    };
    plan.groups.push(Group {
        member: pick(
            random,
            &[Member::Leader, Member::FirstFollower, Member::FirstFollower],
        ),
        clients,
        session_timeout_ms: SESSION_TIMEOUT_MS,
        depth: random.random_range(1000..=1500),
        burst: true,
        simultaneous: true,
        operations: vec![Operation::SetData],
        write_bytes: pick(random, &[0, 10, 50]),
        ..Group::default()
    });
    plan
}

/// A follower's disk stalls during a bulk load, of which two copies exceed the follower's memory.
fn stalled_disk(random: &mut StdRng) -> Plan {
    let total_bytes: usize = random.random_range(270_000_000..=300_000_000);
    let clients: usize = random.random_range(2..=6);
    let write_bytes: usize = pick(random, &[50_000, 100_000, 200_000]);
    Plan {
        tree_megabytes: random.random_range(40..=60),
        fault: Some(Fault::StalledDisk),
        duration_ms: 15_000,
        groups: vec![Group {
            clients,
            session_timeout_ms: SESSION_TIMEOUT_MS,
            depth: total_bytes / clients / write_bytes,
            burst: true,
            operations: vec![Operation::SetData],
            write_bytes,
            ..Group::default()
        }],
        ..Plan::default()
    }
}

/// A follower crashes while the leader's log is slow. Its clients move to the other follower within a
/// second, and each pipelines about 64 KiB of small reads.
fn crash(random: &mut StdRng) -> Plan {
    Plan {
        fault: Some(Fault::Crash {
            leader_sync_ms: random.random_range(3000..=4000),
        }),
        duration_ms: 14_000,
        groups: vec![Group {
            member: FAULTY_MEMBER,
            clients: random.random_range(1600..=2000),
            session_timeout_ms: CRASH_SESSION_TIMEOUT_MS,
            depth: random.random_range(2300..=2700),
            burst: true,
            interval_ms: 1000,
            operations: vec![pick(random, &[Operation::GetData, Operation::Exists])],
            read_bytes: 10,
            ..Group::default()
        }],
        ..Plan::default()
    }
}
