//! The benchmark workloads and the znodes they need.

use ox_proto::OpCode;

use crate::java_client::{JavaLoad, STREAM_IN_FLIGHT};
use crate::load::{self, Concurrency};
use crate::pool::{ConnectionPool, Endpoints};
use crate::readers::{CacheRecipe, Scenario, Target};
use crate::report::format_number;
use crate::template::{RequestTemplate, XorshiftRng};
use crate::{Error, clickhouse};

/// A set of numbered znodes under one parent.
pub(crate) struct ZnodeSet {
    pub(crate) path: &'static str,
    pub(crate) znodes: u64,
    /// The data size of each znode, in bytes.
    pub(crate) length: usize,
}

pub(crate) const SMALL_ZNODES: ZnodeSet = ZnodeSet {
    path: "/bench",
    znodes: 10_000,
    length: 100,
};
pub(crate) const LARGE_ZNODES: ZnodeSet = ZnodeSet {
    path: "/large",
    znodes: 200,
    length: 10 << 10,
};
pub(crate) const GET_CHILDREN_WORKLOAD_ZNODES: ZnodeSet = ZnodeSet {
    path: "/listed",
    znodes: 100,
    length: 100,
};
const CREATE_WORKLOAD_ZNODES: ZnodeSet = ZnodeSet {
    path: "/created",
    znodes: 0,
    length: 100,
};

pub(crate) const PATH_DIGITS: usize = 7;
const CREATED_PATH_DIGITS: usize = 10;

/// The number of setData operations in a multi.
pub(crate) const OPS_PER_MULTI: usize = 8;

impl ZnodeSet {
    pub(crate) fn child_path_prefix(&self) -> String {
        format!("{}/n", self.path)
    }

    pub(crate) fn child_path(&self, number: u64) -> String {
        format!("{}/n{number:0PATH_DIGITS$}", self.path)
    }

    pub(crate) fn create(&self, pool: &mut ConnectionPool) -> Result<(), Error> {
        load::create_parent(pool, self.path)?;
        let template =
            RequestTemplate::create_znode(&self.child_path_prefix(), PATH_DIGITS, self.length);
        load::send_numbered_requests(pool, &template, self.znodes)
    }
}

/// The benchmark workloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Workload {
    Get,
    Exists,
    Children,
    LargeGet,
    /// A mix of nine getData requests for each setData request.
    Mix,
    Set,
    Multi,
    /// Sends getData requests one at a time on a single connection.
    OneGet,
    OneSet,
    /// Sends setData requests one at a time on each of eight connections.
    EightSets,
    /// Offers 100 setData requests per second on eight connections.
    Set100,
    Set1000,
    Set5000,
    Sessions,
    FanOut,
    WideFanOut,
    LargeSet,
    /// Creates large znodes. Each znode is deleted by the next request, to bound memory usage.
    LargeCreate,
    Delete,
    Create,
    /// Offers the 90:10 mix at 5,000 requests per second.
    LowRate,
    /// Offers the 90:10 mix at 20,000 requests per second.
    HighRate,
    /// The requests of ClickHouse replicas during inserts.
    Clickhouse,
    /// Curator clients contend for one lock.
    Locks,
    /// 10,000 sessions reconnect and restore their watches.
    Storm,
    /// Resumes sessions on new TLS connections.
    Handshakes,
    /// Repeats getChildren2 on 100 names of 20 bytes.
    Names100,
    Names1000,
    Names20000,
    /// Repeats getChildren2 on 1,000 names of 600 bytes.
    LongNames,
    /// The same with getChildren, whose responses Apache ZooKeeper does not cache.
    LongNamesNoStat,
    /// Repeats getData on one value of 100 kB.
    Get100k,
    Get600k,
    /// All clients read a value of 100 kB again after it changes.
    Herd100k,
    Herd600k,
    /// The same with getChildren2 on 1,000 names of 600 bytes.
    HerdNames,
    /// All clients read at once, each a different value of 600 kB.
    HerdDistinct,
    /// Providers register again while five times as many clients watch their list.
    Deployment,
    /// Clients load 10,000 znodes under one recursive watch.
    CuratorCache,
    /// Clients load 10,000 znodes, and set two watches on each.
    TreeCache,
    /// Apache's Java client streams inserts: a failed setData, and then a create.
    JavaInserts,
    JavaHalfReads,
    JavaMostlyReads,
    JavaReads,
    /// 16 threads share a session of that client.
    JavaThreads,
    /// 100 such threads pause for 10 ms before each read.
    JavaPausingThreads,
    /// 32 such threads pause for 2 ms, as if the server were that far away.
    JavaDistantThreads,
    /// It sends 10,000 asynchronous reads per second.
    JavaPaced,
    /// Another client reads 1,000 times per second, while the Java client streams.
    BesideJava,
}

/// The client behavior that generates the load for a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoadPattern {
    /// Each response causes the next request.
    ClosedLoop,
    /// The given number of requests is sent per second.
    FixedRate(u32),
    SessionChurn,
    Handshakes,
    FanOut,
    ReconnectStorm,
    CuratorLocks,
    Java(JavaLoad),
    /// The given number of requests is sent per second, while the Java client streams.
    BesideJava(u32),
}

impl Workload {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Exists => "exists",
            Self::Children => "getChildren of 100",
            Self::LargeGet => "get of 10 KiB",
            Self::Mix => "90:10",
            Self::Set => "set",
            Self::Multi => "multi of 8",
            Self::OneGet => "get, 1 x 1",
            Self::OneSet => "set, 1 x 1",
            Self::EightSets => "set, 8 x 1",
            Self::Set100 => "set at 100/s",
            Self::Set1000 => "set at 1,000/s",
            Self::Set5000 => "set at 5,000/s",
            Self::Sessions => "session",
            Self::FanOut => "fan-out to 500",
            Self::WideFanOut => "fan-out to 5,000",
            Self::LargeSet => "set of 10 KiB",
            Self::LargeCreate => "create and delete of 10 KiB",
            Self::Delete => "delete",
            Self::Create => "create",
            Self::LowRate => "90:10 at 5,000/s",
            Self::HighRate => "90:10 at 20,000/s",
            Self::Clickhouse => "ClickHouse mix",
            Self::Locks => "Curator lock",
            Self::Storm => "reconnect storm",
            Self::Handshakes => "handshake",
            Self::Names100 => "getChildren2 of 100 short names",
            Self::Names1000 => "getChildren2 of 1,000 short names",
            Self::Names20000 => "getChildren2 of 20,000 short names",
            Self::LongNames => "getChildren2 of 1,000 long names",
            Self::LongNamesNoStat => "getChildren of 1,000 long names",
            Self::Get100k => "get of 100 kB",
            Self::Get600k => "get of 600 kB",
            Self::Herd100k => "herd on 100 kB",
            Self::Herd600k => "herd on 600 kB",
            Self::HerdNames => "herd on 1,000 long names",
            Self::HerdDistinct => "herd on distinct 600 kB values",
            Self::Deployment => "rolling deployment",
            Self::CuratorCache => "CuratorCache",
            Self::TreeCache => "TreeCache",
            Self::JavaInserts => "inserts",
            Self::JavaHalfReads => "50% reads",
            Self::JavaMostlyReads => "95% reads",
            Self::JavaReads => "reads",
            Self::JavaThreads => "16 threads",
            Self::JavaPausingThreads => "100 threads with pauses of 10 ms",
            Self::JavaDistantThreads => "32 threads at 2 ms",
            Self::JavaPaced => "reads at 10,000/s",
            Self::BesideJava => "get at 1,000/s beside 95% reads",
        }
    }

    /// Returns the scenario of a workload that [`crate::readers`] runs, in place of a load pattern.
    pub(crate) fn scenario(self) -> Option<Scenario> {
        let long_names = |op| Target::long_names(op, 1000);
        Some(match self {
            Self::Names100 => Scenario::Repeat(Target::short_names(100)),
            Self::Names1000 => Scenario::Repeat(Target::short_names(1000)),
            Self::Names20000 => Scenario::Repeat(Target::short_names(20_000)),
            Self::LongNames => Scenario::Repeat(long_names(OpCode::GetChildren2)),
            Self::LongNamesNoStat => Scenario::Repeat(long_names(OpCode::GetChildren)),
            Self::Get100k => Scenario::Repeat(Target::MEDIUM_VALUE),
            Self::Get600k => Scenario::Repeat(Target::LARGE_VALUE),
            Self::Herd100k => Scenario::Herd(Target::MEDIUM_VALUE),
            Self::Herd600k => Scenario::Herd(Target::LARGE_VALUE),
            Self::HerdNames => Scenario::Herd(long_names(OpCode::GetChildren2)),
            Self::HerdDistinct => Scenario::OwnValues,
            Self::Deployment => Scenario::Deployment,
            Self::CuratorCache => Scenario::Cache(CacheRecipe::CuratorCache),
            Self::TreeCache => Scenario::Cache(CacheRecipe::TreeCache),
            _ => return None,
        })
    }

    pub(crate) fn load_pattern(self) -> LoadPattern {
        match self {
            Self::Set100 => LoadPattern::FixedRate(100),
            Self::Set1000 => LoadPattern::FixedRate(1_000),
            Self::Set5000 | Self::LowRate => LoadPattern::FixedRate(5_000),
            Self::HighRate => LoadPattern::FixedRate(20_000),
            Self::Sessions => LoadPattern::SessionChurn,
            Self::Handshakes => LoadPattern::Handshakes,
            Self::FanOut | Self::WideFanOut => LoadPattern::FanOut,
            Self::Storm => LoadPattern::ReconnectStorm,
            Self::Locks => LoadPattern::CuratorLocks,
            Self::JavaInserts => LoadPattern::Java(JavaLoad::Inserts),
            Self::JavaHalfReads => LoadPattern::Java(JavaLoad::Mix { read_percent: 50 }),
            Self::JavaMostlyReads => LoadPattern::Java(JavaLoad::Mix { read_percent: 95 }),
            Self::JavaReads => LoadPattern::Java(JavaLoad::Mix { read_percent: 100 }),
            Self::JavaThreads => LoadPattern::Java(JavaLoad::Threads { pause_ms: 0 }),
            Self::JavaPausingThreads => LoadPattern::Java(JavaLoad::Threads { pause_ms: 10 }),
            Self::JavaDistantThreads => LoadPattern::Java(JavaLoad::Threads { pause_ms: 2 }),
            Self::JavaPaced => LoadPattern::Java(JavaLoad::Paced { per_second: 10_000 }),
            Self::BesideJava => LoadPattern::BesideJava(1_000),
            _ => LoadPattern::ClosedLoop,
        }
    }

    fn default_concurrency(self) -> Concurrency {
        match self {
            Self::OneGet | Self::OneSet => Concurrency::unpipelined(1),
            Self::EightSets | Self::Set100 | Self::Set1000 | Self::Set5000 => {
                Concurrency::unpipelined(8)
            }
            Self::FanOut => Concurrency::unpipelined(500),
            Self::LowRate | Self::HighRate => Concurrency::unpipelined(1000),
            Self::WideFanOut => Concurrency::unpipelined(5000),
            Self::Storm => Concurrency::unpipelined(10_000),
            Self::JavaThreads => Concurrency::one_session(16),
            Self::JavaPausingThreads => Concurrency::one_session(100),
            Self::JavaDistantThreads => Concurrency::one_session(32),
            Self::JavaInserts
            | Self::JavaHalfReads
            | Self::JavaMostlyReads
            | Self::JavaReads
            | Self::JavaPaced
            | Self::BesideJava => Concurrency::one_session(STREAM_IN_FLIGHT),
            _ => Concurrency::PIPELINED,
        }
    }
}

/// A workload at a given concurrency: one row of a results table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) workload: Workload,
    pub(crate) concurrency: Concurrency,
    /// Whether the row gets full rounds on all servers. Other rows are only checked for regressions.
    pub(crate) is_published: bool,
}

impl From<Workload> for Row {
    fn from(workload: Workload) -> Self {
        Self {
            workload,
            concurrency: workload.default_concurrency(),
            is_published: true,
        }
    }
}

impl Row {
    /// Returns a published row with one request in flight on each connection.
    pub(crate) fn unpipelined(workload: Workload, connections: usize) -> Self {
        Self {
            concurrency: Concurrency::unpipelined(connections),
            ..workload.into()
        }
    }

    pub(crate) fn name(self) -> String {
        let name = self.workload.name();
        if self.concurrency == self.workload.default_concurrency() {
            name.into()
        } else {
            format!(
                "{name}, {} x {}",
                format_number(self.concurrency.connections as f64),
                self.concurrency.outstanding
            )
        }
    }
}

/// Appends the next request of the connection with the given index.
pub(crate) type RequestGenerator<'a> = Box<dyn FnMut(usize, &mut Vec<u8>) + 'a>;

/// Tracks which znodes the workloads have created and deleted on one cluster.
#[derive(Debug, Default)]
pub(crate) struct WorkloadZnodes {
    /// The index of the next znode to create.
    created: u64,
    deleted: u64,
    /// The next unused number for a large znode or a ClickHouse replica.
    unused: u64,
}

impl WorkloadZnodes {
    /// Creates the initial znodes and waits until all servers have them.
    pub(crate) fn create_initial_znodes(endpoints: &Endpoints) -> Result<Self, Error> {
        let mut pool = ConnectionPool::open(endpoints, 1)?;
        for set in [
            SMALL_ZNODES,
            LARGE_ZNODES,
            GET_CHILDREN_WORKLOAD_ZNODES,
            CREATE_WORKLOAD_ZNODES,
        ] {
            set.create(&mut pool)?;
        }
        clickhouse::create_table(&mut pool)?;
        pool.close()?;
        load::wait_for_catch_up(endpoints)?;
        Ok(Self::default())
    }

    /// Returns the request generator for `connections` connections. The generator is infinite,
    /// except that it stops when there are no znodes left to delete.
    pub(crate) fn request_generator(
        &mut self,
        workload: Workload,
        connections: usize,
    ) -> RequestGenerator<'_> {
        let znodes = match workload {
            Workload::LargeGet | Workload::LargeSet | Workload::LargeCreate => LARGE_ZNODES,
            Workload::Create | Workload::Delete => CREATE_WORKLOAD_ZNODES,
            _ => SMALL_ZNODES,
        };
        let (prefix, length) = (znodes.child_path_prefix(), znodes.length);
        let get = RequestTemplate::read(OpCode::GetData, &prefix, PATH_DIGITS);
        let set = RequestTemplate::set_data(&prefix, PATH_DIGITS, length);
        let create = RequestTemplate::create_znode(&prefix, CREATED_PATH_DIGITS, length);
        let delete = RequestTemplate::delete_znode(&prefix, CREATED_PATH_DIGITS);
        let next = |number: &mut u64| std::mem::replace(number, *number + 1);
        let template = match workload {
            Workload::Get | Workload::OneGet | Workload::LargeGet => get,
            Workload::Set
            | Workload::OneSet
            | Workload::EightSets
            | Workload::Set100
            | Workload::Set1000
            | Workload::Set5000
            | Workload::LargeSet => set,
            Workload::Exists => RequestTemplate::read(OpCode::Exists, &prefix, PATH_DIGITS),
            Workload::Children => {
                RequestTemplate::read(OpCode::GetChildren, GET_CHILDREN_WORKLOAD_ZNODES.path, 0)
            }
            Workload::Multi => {
                RequestTemplate::multi_set_data(&prefix, PATH_DIGITS, length, OPS_PER_MULTI)
            }
            Workload::Mix | Workload::LowRate | Workload::HighRate => {
                return random_requests(vec![(get, 9), (set, 1)], znodes.znodes);
            }
            Workload::Create => {
                return Box::new(move |_, out| create.write(|| next(&mut self.created), out));
            }
            Workload::Delete => {
                return Box::new(move |_, out| {
                    if self.deleted < self.created {
                        delete.write(|| next(&mut self.deleted), out);
                    }
                });
            }
            Workload::LargeCreate => {
                let mut created = vec![None; connections];
                return Box::new(move |index, out| match created[index].take() {
                    Some(number) => delete.write(|| number, out),
                    None => create.write(|| *created[index].insert(next(&mut self.unused)), out),
                });
            }
            Workload::Clickhouse => {
                let mut replicas: Vec<_> = (0..connections)
                    .map(|_| clickhouse::Replica::new(next(&mut self.unused)))
                    .collect();
                return Box::new(move |index, out| replicas[index].write_request(out));
            }
            _ => unreachable!("{workload:?} is not a request workload"),
        };
        random_requests(vec![(template, 1)], znodes.znodes)
    }
}

/// Returns a generator that chooses a template by its weight, and znode numbers below `znodes`.
pub(crate) fn random_requests(
    templates: Vec<(RequestTemplate, u64)>,
    znodes: u64,
) -> RequestGenerator<'static> {
    let weights = templates.iter().map(|(_, weight)| *weight);
    let weights: Vec<_> = weights.enumerate().collect();
    let mut random = XorshiftRng::new(1);
    Box::new(move |_, out| {
        let (template, _) = &templates[random.choose(&weights)];
        template.write(|| random.next_below(znodes), out);
    })
}
