//! Runs one situation against one kind of ensemble.

use std::fs::File;
use std::sync::atomic::Ordering;
use std::thread::{self, sleep};
use std::time::{Duration, SystemTime};

use compat_tests::ensemble::{ServerId, wait_for};
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{Client, EPHEMERAL, PERSISTENT};

use super::cluster::{Cluster, EVENTS};
use super::drivers::Drivers;
use super::history::Event;
use super::holders::{Holder, Holders};
use super::report::{Group, Report};
use super::rivals::{Rivals, SESSIONS};
use super::situation::{Role, Situation};
use crate::faults::degraded::client::{EndOfRun, ObservedClient, PATH, Progress};
use crate::faults::degraded::schedule::Load;

/// How long the holders are observed after the fault: a session timeout of 18 s and one tick.
const COOL_DOWN: Duration = Duration::from_secs(20);

pub(super) fn measure(situation: Situation, kind: ServerKind) -> Result<Report, SkipReason> {
    let startup = lock_startup();
    let drivers = Drivers::start()?;
    let mut cluster = Cluster::start(kind, situation.voters())?;
    let mut client = Client::connect(cluster.address(Role::Leader));
    for path in [PATH, SESSIONS, EVENTS, "/locks"] {
        client.create(path, b"", PERSISTENT);
    }
    client.close();
    drop(startup);
    let mut holders = Holders::acquire(drivers, &cluster, situation);
    let groups = find_groups(&cluster, situation, holders.update());
    let rivals = Rivals::start(&cluster.running_addresses());

    // Without writes, a stalled disk would have no effect.
    let (first_member, progress) = (cluster.address(Role::OtherFollower), Progress::default());
    let writer = ObservedClient {
        members: &[first_member],
        first_member,
        timeout: Duration::from_secs(40),
        load: Load::Writes(100),
        seed: 0,
        progress: &progress,
    };
    let (dead_clients, start) = thread::scope(|scope| {
        let _end = EndOfRun(&progress);
        scope.spawn(|| writer.run());
        wait_for("the writer", || {
            (progress.started.load(Ordering::Relaxed) > 0).then_some(())
        });
        holders.spread_pings();
        let dead_clients = open_dead_clients(&cluster, situation);
        rivals.wait_for_listings(&cluster.running_addresses());
        let start = SystemTime::now();
        cluster.inject(situation);
        sleep(COOL_DOWN);
        (dead_clients, start)
    });
    let freed_at = rivals.wait_for_listings(&cluster.running_addresses());
    let end = SystemTime::now();

    let (mut report, mut excluded) = (Report::default(), 0);
    for (id, holder) in holders.update().iter().enumerate() {
        let disturbed_at = holder.history.first(&[Event::Disconnected, Event::Ended]);
        if let Some(group) = groups[id]
            && disturbed_at.is_none_or(|time| start < time)
        {
            let outcome = holder
                .history
                .outcome(freed_at.get(&id.to_string()).copied(), end);
            report.add(group, holder.library, holder.timeout, outcome);
        } else {
            assert!(
                !holder.is_watcher,
                "{kind}: a watcher failed before the fault"
            );
            excluded += 1;
        }
    }
    assert!(
        excluded <= groups.len() / 20,
        "{kind}: {excluded} holders failed before the fault; lower OX_LANES"
    );
    for (name, timeout, _connection) in dead_clients {
        let held = freed_at.get(&name).unwrap_or(&end).duration_since(start);
        report
            .dead_clients
            .push((timeout, held.unwrap_or_default()));
    }
    Ok(report)
}

/// Lets one test at a time start its JVMs, which would otherwise starve the running measurements.
fn lock_startup() -> File {
    let program = std::env::current_exe().and_then(File::open);
    let program = program.expect("open the test executable");
    program.lock().expect("lock the test executable");
    program
}

/// Returns the group of each holder that has a session. It depends on the member that has really
/// opened the session, whose ID is the first byte of the session's.
fn find_groups(cluster: &Cluster, situation: Situation, holders: &[Holder]) -> Vec<Option<Group>> {
    let minority = situation.minority().map(|role| cluster.member(role));
    let mut client = Client::connect(cluster.address(Role::Leader));
    let groups = Vec::from_iter(holders.iter().enumerate().map(|(id, holder)| {
        let (_, stat) = client.get(&format!("{SESSIONS}/{id}"))?;
        let member = ServerId::from(stat.ephemeral_owner.to_be_bytes()[0]);
        Some(if holder.is_watcher {
            Group::Watchers
        } else if Some(member) == minority {
            Group::Minority
        } else {
            Group::Majority
        })
    }));
    client.close();
    groups
}

/// Opens the sessions that never send again, and returns each with its ephemeral's name and its timeout.
fn open_dead_clients(cluster: &Cluster, situation: Situation) -> Vec<(String, Duration, Client)> {
    if situation != Situation::DeadClientsOnFlappingLink {
        return Vec::new();
    }
    let open = |&seconds: &u64| {
        let timeout_ms = (seconds * 1000).try_into().expect("the timeout is short");
        let client = Client::open_session(cluster.address(Role::Follower), timeout_ms);
        let (mut client, name) = (client.expect("open a session"), format!("dead-{seconds}"));
        client.create(&format!("{SESSIONS}/{name}"), b"", EPHEMERAL);
        (name, Duration::from_secs(seconds), client)
    };
    situation.session_timeouts().iter().map(open).collect()
}
