//! Raises the memory alarm and limits the tree as the process approaches the available memory.
//!
//! Invariant: the ceiling is a size of the tree, so it also stops growth between two samples.

use ox_metrics::resources::Alarm;
use ox_replica::MemoryCeiling;
use tracing::Level;

use super::MemorySample;
use crate::events::{Event, EventKind, EventRecord};
use crate::resources::MIB;

/// Returns the part of the available memory that is left for the kernel, buffers and locks.
fn reserve(available: u64) -> u64 {
    (available / 16).clamp((available / 8).min(32 * MIB), 1024 * MIB)
}

pub(super) fn alarm_threshold(available: u64) -> u64 {
    available - 2 * reserve(available)
}

/// Returns whether the sample would raise the alarm.
pub(super) fn is_high(sample: MemorySample) -> bool {
    sample.resident >= Some(alarm_threshold(sample.available))
}

/// Returns the size that the tree can reach before the process uses its reserve. Once it does, the
/// ceiling never rises, because locks would otherwise get a new allowance with every sample.
pub(super) fn next_ceiling(
    sample: MemorySample,
    previous: Option<MemoryCeiling>,
) -> Option<MemoryCeiling> {
    let size = |bytes| usize::try_from(bytes).unwrap_or(usize::MAX);
    let reserve = reserve(sample.available);
    let bytes = match (sample.available - reserve).checked_sub(sample.resident?) {
        Some(room) => size(sample.tree + room),
        None => size(sample.tree).min(previous.map_or(usize::MAX, MemoryCeiling::tree_bytes)),
    };
    Some(MemoryCeiling::new(bytes, size(reserve / 4)))
}

/// The state of the alarm on resident memory.
#[derive(Default)]
pub(super) struct MemoryGuard {
    has_alarm: bool,
}

impl MemoryGuard {
    /// Raises or clears the alarm, and returns whether it is active. It is cleared only some way below
    /// its threshold, so that it does not flap.
    pub(super) fn update_alarm(&mut self, events: &EventRecord, sample: MemorySample) -> bool {
        let MemorySample { available, .. } = sample;
        let clear_below = alarm_threshold(available) - reserve(available) / 4;
        if !self.has_alarm && is_high(sample) {
            self.has_alarm = true;
            let message = format!(
                "memory alarm raised: resident memory is close to the limit of the host or cgroup, \
                 near which a leader rejects writes that grow the tree; delete data or add memory \
                 (oxkeeper doctor explain {})",
                Alarm::Memory.fault_id()
            );
            tracing::error!(
                resident_mib = sample.resident.unwrap_or(0) / MIB,
                tree_mib = sample.tree / MIB,
                reject_at_mib = (available - reserve(available)) / MIB,
                available_mib = available / MIB,
                "{message}"
            );
            events.store(Event::new(EventKind::Alarm, message));
        } else if self.has_alarm && sample.resident < Some(clear_below) {
            self.has_alarm = false;
            events.emit(
                Level::INFO,
                Event::new(EventKind::Alarm, "resident memory alarm cleared"),
            );
        }
        self.has_alarm
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(tree_mib: u64, resident_mib: u64) -> MemorySample {
        MemorySample {
            tree: tree_mib * MIB,
            resident: Some(resident_mib * MIB),
            available: 512 * MIB,
        }
    }

    #[test]
    fn reserve_scales_with_the_available_memory() {
        let reserves = [128, 256, 512, 4096, 65_536].map(|mib| reserve(mib * MIB) / MIB);
        assert_eq!(reserves, [16, 32, 32, 256, 1024]);
    }

    #[test]
    fn ceiling_leaves_the_reserve_and_does_not_rise_within_it() {
        let mut ceiling = None;
        let samples = [(100, 300), (200, 490), (204, 494), (150, 494), (150, 400)];
        let ceilings = samples.map(|(tree, resident)| {
            ceiling = next_ceiling(sample(tree, resident), ceiling);
            ceiling.unwrap().tree_bytes() >> 20
        });
        assert_eq!(ceilings, [280, 200, 200, 150, 230]);
    }

    #[test]
    fn alarm_does_not_flap_at_its_threshold() {
        let mut guard = MemoryGuard::default();
        let events = EventRecord::start();
        let alarms =
            [447, 448, 447, 439, 447].map(|mib| guard.update_alarm(&events, sample(1, mib)));
        assert_eq!(
            events.select(|event| event.kind == EventKind::Alarm).len(),
            2
        );
        assert_eq!(alarms, [false, true, true, false, false]);
    }

    #[test]
    fn unknown_resident_memory_limits_nothing() {
        let sample = MemorySample {
            resident: None,
            ..sample(600, 0)
        };
        assert_eq!(next_ceiling(sample, None), None);
        assert!(!MemoryGuard::default().update_alarm(&EventRecord::start(), sample));
    }
}
