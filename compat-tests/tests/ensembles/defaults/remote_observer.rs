//! A leader change with an observer that misses more writes than the leader keeps in memory.

use std::time::{Duration, Instant};

use compat_tests::ensemble::{EnsembleBuilder, ServerId, wait_for};
use compat_tests::faults::router::{LinkConditions, Routing};
use compat_tests::lab::Lab;
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::synchronization::sync_methods_since_startup;
use compat_tests::wire::Client;

use super::load::{SteadyLoad, fill_tree};
use super::usage::received_bytes;

const OBSERVER: ServerId = 4;

const REMOTE_LINK: LinkConditions = LinkConditions {
    delay: Duration::from_millis(40),
    loss: 0.0,
    megabits: Some(48),
};

pub(super) fn remote_observer_keeps_its_connections() -> Result<(), SkipReason> {
    super::requested_duration()?;
    let lab = Lab::create(4, Routing::Hosts, 1)?;
    let mut ensemble = super::build_with_defaults(
        EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper; 3])
            .with_observers(&[ServerKind::Oxkeeper])
            .with_namespaces(lab.hosts()),
    );
    ensemble.start_all()?;
    let leader = ensemble.wait_for_leader();
    fill_tree(ensemble.client_address(leader), 40);
    let filled = ensemble.wait_for_same_zxid();
    lab.router.set_conditions(&[OBSERVER], REMOTE_LINK);
    let load = SteadyLoad::start(&ensemble.client_addresses()[..3], 500, 10);
    wait_for("the load", || {
        ensemble
            .last_zxid(OBSERVER)
            .filter(|zxid| *zxid > filled + 7500)
    });

    let mut client = Client::connect(ensemble.client_address(OBSERVER));
    let earlier_syncs = sync_methods_since_startup(&ensemble, OBSERVER).len();
    let (before, stopped_at) = (received_bytes(ensemble.server(OBSERVER)), Instant::now());
    ensemble.stop(leader);
    let method = wait_for("the observer to synchronize", || {
        sync_methods_since_startup(&ensemble, OBSERVER)
            .get(earlier_syncs)
            .copied()
    });
    ensemble.wait_until_serving(OBSERVER);
    let bytes = received_bytes(ensemble.server(OBSERVER)) - before;
    print_line(format!(
        "   {method:?}: {bytes} bytes in {:.1?}",
        stopped_at.elapsed()
    ));
    client.create("/on-the-same-connection", b"", 0);
    assert!(bytes < 1_000_000);
    load.finish();
    Ok(())
}
