//! Scenarios whose size is the number of sessions.

use std::io;

use compat_tests::wire::{Client, EPHEMERAL, Request, request};

use super::run::Run;
use super::znodes::{QUOTA_ROOT, define_quota};

pub(super) fn sessions(run: &mut Run<'_>) -> io::Result<()> {
    let mut clients = run.measure("connecting", |run| run.connect(run.size))?;
    run.measure("leaving", |run| run.disconnect(&mut clients))?;
    run.measure("reconnecting", |run| run.reconnect(&mut clients))?;
    run.measure("replacing open connections", |run| {
        run.reconnect(&mut clients)
    })?;
    run.measure_close(clients)?;
    run.measure_expiry(run.connect(run.size)?)
}

/// Every session registers under the same few parents, as in service discovery.
pub(super) fn sessions_with_ephemerals(run: &mut Run<'_>) -> io::Result<()> {
    let parents = run.paths("service", 5);
    run.create_all(&parents)?;
    let requests = |index| Vec::from_iter(ephemerals(&parents, index));
    let mut clients = run.connect(run.size)?;
    run.measure("creating", |run| run.call_all(&mut clients, requests))?;
    run.measure_close(clients)?;

    let mut clients = run.connect(run.size)?;
    run.call_all(&mut clients, requests)?;
    run.measure_expiry(clients)?;
    run.assert_metric("zk_ephemerals_count", 0)
}

/// Every session has an ephemeral under each of 1,100 parents, as ClickHouse replicas do.
pub(super) fn large_sessions(run: &mut Run<'_>) -> io::Result<()> {
    run.suspend_profiling();
    let parents = run.paths("table", 1100);
    run.create_all(&parents)?;
    let clients = connect_with_ephemerals(run, |_| &parents)?;
    run.measure_expiry(clients)?;
    run.assert_metric("zk_ephemerals_count", 0)
}

/// Every session has ephemerals under quotas of its own.
pub(super) fn sessions_under_quotas(run: &mut Run<'_>) -> io::Result<()> {
    const QUOTAS_PER_SESSION: usize = 8;
    run.suspend_profiling();
    let parents = run.paths("tenant", run.size * QUOTAS_PER_SESSION);
    run.create_all(&parents)?;
    run.create_all(&[format!("{QUOTA_ROOT}{}", run.root())])?;
    let by_session = Vec::from_iter(parents.chunks(QUOTAS_PER_SESSION));
    for parents in &by_session {
        let quotas = parents.iter().flat_map(|parent| define_quota(parent));
        run.client.try_call(request::multi(quotas))?;
    }
    let clients = connect_with_ephemerals(run, |index| by_session[index])?;
    run.measure_expiry(clients)?;
    run.assert_metric("zk_ephemerals_count", 0)
}

/// Opens the sessions of a run. `parents` returns the parents of a session's ephemerals.
fn connect_with_ephemerals<'a>(
    run: &Run<'_>,
    parents: impl Fn(usize) -> &'a [String],
) -> io::Result<Vec<Client>> {
    let mut clients = run.connect(run.size)?;
    for (index, client) in clients.iter_mut().enumerate() {
        client.try_call(request::multi(ephemerals(parents(index), index)))?;
    }
    Ok(clients)
}

fn ephemerals(parents: &[String], session: usize) -> impl Iterator<Item = Request> {
    let create = move |parent| request::create(&format!("{parent}/{session:06}"), EPHEMERAL);
    parents.iter().map(create)
}
