//! The links on which urgent packets may overtake others.

use ox_proto::EnsembleConfig;
use ox_zab::ZabSettings;

use super::harness::{SimulatedEnsemble, new_empty_member};
use crate::simulation::support::{ensemble_config, reconfig_settings};

/// Starts three voters under leader 3, and the non-member 4. Server `older` lacks overtaking.
fn start_ensemble(older: i64) -> SimulatedEnsemble {
    let config = ensemble_config(3, 0);
    let mut ensemble = SimulatedEnsemble::new((1..=4).map(|id| {
        let settings = ZabSettings {
            supports_overtaking: id != older,
            ..reconfig_settings(id)
        };
        (id, new_empty_member(settings, &config))
    }));
    (1..=4).for_each(|id| ensemble.start(id));
    ensemble.run_for(3000);
    assert_eq!(ensemble.server_mut(3).peer.serving_learners().len(), 3);
    ensemble
}

fn overtaking_links(ensemble: &SimulatedEnsemble) -> Vec<(i64, i64)> {
    let links = ensemble.overtaking.iter();
    links
        .filter_map(|(&link, is_on)| is_on.then_some(link))
        .collect()
}

#[test]
fn older_leader_keeps_every_link_in_order() {
    assert_eq!(overtaking_links(&start_ensemble(3)), []);
}

#[test]
fn only_current_members_that_offer_it_get_overtaking() {
    let mut ensemble = start_ensemble(1);
    let without_fourth = [(2, 3), (3, 2)];
    assert_eq!(overtaking_links(&ensemble), without_fourth);
    let with_fourth = [(2, 3), (3, 2), (3, 4), (4, 3)];
    for (voters, expected) in [(4, &with_fourth[..]), (3, &without_fourth[..])] {
        ensemble.propose_reconfig(EnsembleConfig::clone(&ensemble_config(voters, 0)));
        ensemble.run_for(3000);
        assert_eq!(overtaking_links(&ensemble), expected);
    }
}
