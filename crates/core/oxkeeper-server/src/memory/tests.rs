//! Tests the memory ceiling together with the growth trigger.

use std::pin::pin;
use std::task::{Context, Waker};

use ox_replica::MemoryCeiling;

use super::MemorySample;
use super::guard::next_ceiling;
use crate::resources::MIB;
use crate::tree_growth::GrowthTrigger;

#[test]
fn underestimated_burst_stops_at_the_reserve_after_few_samples() {
    let (trigger, mut ceiling) = (GrowthTrigger::default(), None);
    let (mut tree, mut samples) = (0, 0);
    let resident = |tree: usize| 2 * tree as u64;
    while ceiling.is_none_or(|ceiling: MemoryCeiling| tree < ceiling.tree_bytes()) {
        tree += 50_000;
        trigger.on_tree_size(tree);
        let mut context = Context::from_waker(Waker::noop());
        if pin!(trigger.wait()).poll(&mut context).is_ready() {
            let sample = MemorySample {
                tree: tree as u64,
                resident: Some(resident(tree)),
                available: 256 * MIB,
            };
            ceiling = next_ceiling(sample, ceiling);
            trigger.on_sample(tree, ceiling);
            samples += 1;
        }
    }
    assert_eq!(resident(tree) / MIB, 224);
    assert!(samples < 12, "{samples} samples");
}
