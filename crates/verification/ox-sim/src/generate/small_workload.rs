//! Generates the workload of a small run: bursts of requests on a few znodes, with ACLs, a quota,
//! malformed requests, idle clients and ClickHouse's extensions.

use crate::plan::{ClickHouseOp, ClientOp, EnsembleSetup, ScheduledOp, ZnodeMode};
use crate::random::SeededRng;

/// The period in which clients send requests, in virtual microseconds.
const REQUEST_PERIOD_US: (i64, i64) = (700_000, 9_000_000);

const QUOTA_LIMITS_PATH: &str = "/zookeeper/quota/q/zookeeper_limits";
const QUOTA_STATS_PATH: &str = "/zookeeper/quota/q/zookeeper_stats";

/// The znodes that the first client creates, which include a subtree with a quota of four znodes.
const INITIAL_ZNODES: [(&str, &str); 6] = [
    ("/q", ""),
    ("/zookeeper/quota/q", ""),
    (QUOTA_LIMITS_PATH, "count=-1,bytes=-1=;countHardLimit=4"),
    (QUOTA_STATS_PATH, "count=1,bytes=0"),
    ("/d0", "x"),
    ("/d1", ""),
];

pub(super) fn generate_workload(random: &mut SeededRng, setup: &EnsembleSetup) -> Vec<ScheduledOp> {
    let uses_clickhouse = setup.servers.iter().any(|server| server.clickhouse);
    let mut ops = Vec::new();
    let mut add = |at, client, op| ops.push(ScheduledOp { at, client, op });
    for (path, data) in INITIAL_ZNODES {
        let (path, data, mode) = (path.to_owned(), data.to_owned(), ZnodeMode::Persistent);
        add(0, 0, ClientOp::Create { path, data, mode });
    }
    for client in 0..setup.clients.len() {
        let mut at = REQUEST_PERIOD_US.0;
        while at < REQUEST_PERIOD_US.1 {
            at += random.next_in_range(4000, 70_000);
            match random.next_below(100) {
                0..=5 => add(at, client, ClientOp::Reconnect),
                6..=8 => {
                    let micros = random.next_in_range(100_000, 2_500_000);
                    add(at, client, ClientOp::Idle { micros });
                    at += micros;
                }
                9..=28 => add(at, client, ClientOp::Ping),
                step => {
                    for _ in 0..*random.choose(&[1, 1, 1, 2, 3, 5]) {
                        if uses_clickhouse && random.chance_percent(50) {
                            add(at, client, clickhouse_request(random))
                        } else {
                            add(at, client, request(random))
                        }
                    }
                    if 98 <= step {
                        add(at, client, ClientOp::Close);
                    }
                }
            }
        }
    }
    ops.sort_by_key(|op| op.at);
    ops
}

fn directory(random: &mut SeededRng) -> String {
    format!("/d{}", random.next_below(2))
}

fn random_path(random: &mut SeededRng) -> String {
    match random.next_below(10) {
        0..=2 => directory(random),
        3 => format!("/q/x{}", random.next_below(6)),
        _ => format!("{}/n{}", directory(random), random.next_below(3)),
    }
}

/// Returns a path of up to three levels.
fn nested_path(random: &mut SeededRng) -> String {
    random_path(random) + *random.choose(&["", "", "", "", "/n0"])
}

/// Returns permissions that may lack READ or ADMIN.
fn random_perms(random: &mut SeededRng) -> i32 {
    *random.choose(&[31, 31, 31, 30, 15])
}

fn write(random: &mut SeededRng) -> ClientOp {
    use ZnodeMode::{Ephemeral, EphemeralSequential, Persistent, PersistentSequential};
    let (path, data) = (random_path(random), random.next().to_string());
    let version = *random.choose(&[-1, -1, -1, 0, 1]);
    match random.next_below(20) {
        0..=5 => ClientOp::CreateWithAcl {
            path,
            data,
            mode: *random.choose(&[Persistent, Ephemeral, Ephemeral]),
            perms: random_perms(random),
        },
        6 | 7 => ClientOp::Create {
            path: directory(random) + "/s",
            data,
            mode: *random.choose(&[PersistentSequential, EphemeralSequential]),
        },
        8..=12 => ClientOp::Delete { path, version },
        _ => ClientOp::Set {
            path,
            data,
            version,
        },
    }
}

fn request(random: &mut SeededRng) -> ClientOp {
    let (path, watch) = (random_path(random), random.chance_percent(60));
    match random.next_below(100) {
        0..=44 => write(random),
        45..=52 => {
            let mut ops: Vec<_> = (0..=random.next_below(3)).map(|_| write(random)).collect();
            if random.chance_percent(30) {
                ops.push(ClientOp::Check { path, version: -1 });
            }
            ClientOp::Multi { ops }
        }
        53 => ClientOp::SetAcl {
            path,
            perms: random_perms(random),
        },
        54 => ClientOp::Undecodable,
        55..=57 => ClientOp::GetAcl { path },
        58..=60 => ClientOp::Get {
            path: QUOTA_STATS_PATH.to_owned(),
            watch: false,
        },
        61..=72 => ClientOp::Get { path, watch },
        73..=80 => ClientOp::Exists { path, watch },
        81..=88 => ClientOp::Children {
            path: directory(random),
            watch,
        },
        89..=91 => ClientOp::AddWatch {
            path: directory(random),
            recursive: random.chance_percent(60),
        },
        _ => ClientOp::Sync { path },
    }
}

fn clickhouse_request(random: &mut SeededRng) -> ClientOp {
    let count = 1 + random.next_below(4);
    match random.next_below(10) {
        0..=3 => clickhouse_write(random),
        4..=6 => {
            let mut ops = vec![clickhouse_write(random)];
            for _ in 0..count {
                let op = if random.chance_percent(80) {
                    clickhouse_write(random)
                } else {
                    write(random)
                };
                ops.insert(random.next_below(ops.len() + 1), op);
            }
            ClientOp::Multi { ops }
        }
        7 | 8 => clickhouse_list(random),
        _ => ClientOp::MultiRead {
            ops: (0..count).map(|_| multi_read_part(random)).collect(),
        },
    }
}

fn clickhouse_write(random: &mut SeededRng) -> ClientOp {
    let version = *random.choose(&[-1, -1, -1, 0, 1]);
    let op = match random.next_below(12) {
        0 => ClickHouseOp::CheckNotExists { version },
        1 => ClickHouseOp::TryRemove { version },
        2 | 3 => ClickHouseOp::RemoveRecursive {
            limit: *random.choose(&[0, 1, 2, 3, 100, 100]),
        },
        4 => ClickHouseOp::CheckStat {
            version,
            stat_version: *random.choose(&[-1, -1, 0]),
            cversion: *random.choose(&[-1, 0, 1, 2]),
            ephemeral_owner: *random.choose(&[-1, -1, 0]),
            num_children: *random.choose(&[-1, -1, 0, 1]),
        },
        _ => ClickHouseOp::CreateIfNotExists {
            data: random.next().to_string(),
            mode: match random.next_below(20) {
                0 => ZnodeMode::PersistentSequential,
                1..=3 => ZnodeMode::Ephemeral,
                _ => ZnodeMode::Persistent,
            },
            // Some znodes cannot be read, and some cannot be removed recursively.
            perms: *random.choose(&[31, 31, 31, 31, 31, 31, 30, 23]),
        },
    };
    ClientOp::ClickHouse(nested_path(random), op)
}

fn clickhouse_list(random: &mut SeededRng) -> ClientOp {
    let op = if random.chance_percent(25) {
        ClickHouseOp::ListRecursive {
            limit: *random.choose(&[0, 2, 100, 100]),
        }
    } else {
        ClickHouseOp::FilteredList {
            watch: random.chance_percent(50),
            ephemeral: *random.choose(&[None, Some(false), Some(true)]),
            stats: random.chance_percent(40),
            data: random.chance_percent(40),
        }
    };
    ClientOp::ClickHouse(directory(random), op)
}

fn multi_read_part(random: &mut SeededRng) -> ClientOp {
    let (path, watch) = (nested_path(random), random.chance_percent(40));
    match random.next_below(4) {
        0 => ClientOp::Exists { path, watch },
        1 => ClientOp::Get { path, watch },
        2 => ClientOp::Children { path, watch },
        _ => clickhouse_list(random),
    }
}
