//! Describes a workload. A plan is printed, and stored in `plans`, as JSON without its defaults.

use std::fmt;
use std::fs;
use std::path::Path;

use compat_tests::suite::{SkipReason, TestCase};
use compat_tests::test_cases;
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Plan {
    /// What a stored plan imitates.
    pub(super) description: String,
    /// One voter is a standalone server.
    pub(super) voters: usize,
    pub(super) observers: usize,
    pub(super) quorum_tls: bool,
    pub(super) member_link: Link,
    pub(super) client_link: Link,
    pub(super) sync_ms: u64,
    /// The fixed size of the servers' socket buffers. By default, the kernel tunes them.
    pub(super) server_buffer_bytes: Option<usize>,
    pub(super) client_buffer_bytes: Option<usize>,
    /// The memory limit of each Oxkeeper member. Apache ZooKeeper always has a heap of 512 MiB.
    pub(super) memory_mib: Option<u64>,
    /// The size of the znodes that no client uses.
    pub(super) tree_megabytes: usize,
    pub(super) fault: Option<Fault>,
    /// How long the clients issue requests.
    pub(super) duration_ms: u64,
    pub(super) groups: Vec<Group>,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            description: String::new(),
            voters: 1,
            observers: 0,
            quorum_tls: false,
            member_link: Link::default(),
            client_link: Link::default(),
            sync_ms: 1,
            server_buffer_bytes: None,
            client_buffer_bytes: None,
            memory_mib: None,
            tree_megabytes: 0,
            fault: None,
            duration_ms: 3000,
            groups: Vec::new(),
        }
    }
}

impl Plan {
    /// Returns whether the clients send more than the servers can process.
    pub(super) fn is_overload(&self) -> bool {
        self.groups.iter().any(|group| group.burst)
    }

    /// Returns the member on which the clients of `group` resume their sessions, if theirs crashes.
    pub(super) fn destination(&self, group: &Group) -> Option<Member> {
        let has_crash = matches!(self.fault, Some(Fault::Crash { .. }));
        (has_crash && group.member == FAULTY_MEMBER).then_some(Member::FirstFollower)
    }
}

pub(super) const FAULTY_MEMBER: Member = Member::SecondFollower;

/// What happens to [`FAULTY_MEMBER`] at the start of a run. It lasts until the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Fault {
    /// Its syncs do not return.
    StalledDisk,
    /// It is killed, and each sync of the leader takes this long.
    Crash { leader_sync_ms: u64 },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Link {
    pub(super) round_trip_ms: u64,
    pub(super) megabits: Option<u32>,
}

/// Clients that behave alike. Each has its own session, and writes its own znode.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Group {
    pub(super) member: Member,
    pub(super) clients: usize,
    pub(super) tls: bool,
    pub(super) session_timeout_ms: u64,
    /// The most requests that a client has in flight.
    pub(super) depth: usize,
    /// Whether each client sends `depth` requests in one write, and none after them. All clients send the
    /// same requests, so these cannot be locks. The responses are counted, but not timed.
    pub(super) burst: bool,
    /// A client issues at most `depth` requests per interval, which bounds the CPU time.
    pub(super) interval_ms: u64,
    /// When the first client begins.
    pub(super) start_ms: u64,
    /// Whether all clients begin together, instead of evenly during the first interval.
    pub(super) simultaneous: bool,
    /// The operations, which each client repeats in this order.
    pub(super) operations: Vec<Operation>,
    pub(super) read_bytes: usize,
    pub(super) write_bytes: usize,
    /// Lengthens the names of the written znodes, and therefore their watch events.
    pub(super) name_bytes: usize,
    pub(super) watch: Option<Watch>,
    pub(super) reading: Reading,
    pub(super) upload_bytes_per_second: Option<usize>,
}

impl Default for Group {
    fn default() -> Self {
        Self {
            member: Member::Leader,
            clients: 1,
            tls: false,
            session_timeout_ms: 30_000,
            depth: 1,
            burst: false,
            interval_ms: 20,
            start_ms: 0,
            simultaneous: false,
            operations: Vec::new(),
            read_bytes: 100,
            write_bytes: 100,
            name_bytes: 0,
            watch: None,
            reading: Reading::Eager,
            upload_bytes_per_second: None,
        }
    }
}

impl Group {
    /// Returns the share of the operations that satisfy `predicate`.
    pub(super) fn share_of(&self, predicate: impl Fn(Operation) -> bool) -> f64 {
        let matching = self.operations.iter().filter(|&&kind| predicate(kind));
        matching.count() as f64 / self.operations.len().max(1) as f64
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Member {
    /// The leader, or the standalone server.
    Leader,
    FirstFollower,
    SecondFollower,
    Observer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Operation {
    GetData,
    MultiRead,
    GetChildren,
    Exists,
    Sync,
    SetData,
    /// A version check and a setData.
    Multi,
    /// Alternately creates and deletes an ephemeral znode.
    Lock,
}

impl Operation {
    /// Returns whether the operation changes a znode, which triggers one event per recursive watch.
    pub(super) fn is_write(self) -> bool {
        self.writes_value() || self == Self::Lock
    }

    pub(super) fn writes_value(self) -> bool {
        matches!(self, Self::SetData | Self::Multi)
    }

    pub(super) fn reads_value(self) -> bool {
        matches!(self, Self::GetData | Self::MultiRead)
    }
}

/// A watch on the znodes of the group with this index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Watch {
    /// Each [`Operation::Exists`] sets a watch.
    OneShot(usize),
    /// A persistent recursive watch, whose events are timed.
    Recursive(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Reading {
    Eager,
    /// Like kazoo, the client does not read while it sends.
    AfterSending,
    BytesPerSecond(usize),
}

impl fmt::Display for Plan {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut plan = without_defaults(self);
        plan["groups"] = self.groups.iter().map(without_defaults).collect();
        plan.fmt(formatter)
    }
}

fn without_defaults<T: Default + Serialize>(value: &T) -> Value {
    let encode = |value: &T| serde_json::to_value(value).expect("a plan is valid JSON");
    let defaults = encode(&T::default());
    let mut encoded = encode(value);
    let fields = encoded.as_object_mut().expect("a struct");
    fields.retain(|name, field| defaults[name] != *field);
    encoded
}

/// Returns each plan in the directory `plans`, with its file stem.
pub(super) fn stored_plans() -> Vec<(String, Plan)> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/limits/workloads/plans");
    let mut plans = Vec::new();
    for entry in fs::read_dir(dir).expect("list the plans") {
        let path = entry.expect("list the plans").path();
        let text = fs::read(&path).expect("read the plan");
        let plan = serde_json::from_slice(&text);
        let plan = plan.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        let name = path.file_stem().expect("the file has a name");
        plans.push((name.to_string_lossy().into_owned(), plan));
    }
    plans.sort_by(|left, right| left.0.cmp(&right.0));
    plans
}

pub(super) fn tests() -> Vec<TestCase> {
    test_cases![printed_plan_can_be_stored]
}

fn printed_plan_can_be_stored() -> Result<(), SkipReason> {
    let stored = stored_plans().into_iter().map(|(_, plan)| plan);
    for plan in stored.chain((1..100).map(super::plan_of_seed)) {
        let parsed: Plan = serde_json::from_str(&plan.to_string()).expect("parse the plan");
        assert_eq!(parsed, plan);
    }
    Ok(())
}
