//! A follower whose unflushed log reaches its share of the memory.

use super::harness::{SimulatedEnsemble, new_empty_member};
use crate::simulation::support::{default_settings, ensemble_config};

#[test]
fn follower_without_room_stays_only_while_its_disk_makes_progress() {
    let config = ensemble_config(3, 0);
    let members = (1..=3).map(|id| (id, new_empty_member(default_settings(id), &config)));
    let mut ensemble = SimulatedEnsemble::new(members);
    (1..=3).for_each(|id| ensemble.start(id));
    ensemble.run_for(3000);
    let tick_ms = default_settings(1).tick_ms;
    let room = |ensemble: &mut SimulatedEnsemble| {
        let limit = ensemble.server_mut(1).peer.receive_room();
        limit.map(|(_, bytes)| bytes)
    };
    ensemble.server_mut(1).peer.set_available_memory(800);
    ensemble.hang_disk(1);
    for cxid in 1..=3 {
        assert_eq!(room(&mut ensemble), Some(100));
        ensemble.propose(1, cxid);
        ensemble.run_for(tick_ms * 3 / 4);
        assert_eq!(room(&mut ensemble), Some(0));
        ensemble.flush(1);
        ensemble.deliver_ready_events();
    }
    ensemble.propose(1, 4);
    ensemble.run_for(tick_ms * 5 / 4);
    assert_eq!(room(&mut ensemble), None);
}
