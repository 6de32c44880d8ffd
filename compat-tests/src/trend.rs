//! Decides whether a series of measurements keeps growing.
//!
//! The first quarter of the series is the warm-up, and each other quarter is a window. A window is
//! summarized by its low and high levels, which noise and cycles shorter than the window leave
//! unchanged. A leak raises one of them from each window to the next.

/// The shortest series whose windows have enough samples for a level to ignore an outlier.
pub const MIN_SAMPLES: usize = 48;

/// The levels of a series in three consecutive windows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trend {
    /// The 10th percentile of each window.
    pub low: [u64; 3],
    /// The 90th percentile of each window. It reveals a leak that shows only part of the time, such
    /// as in a leader's metrics.
    pub high: [u64; 3],
}

impl Trend {
    /// Summarizes samples that were taken at regular intervals.
    ///
    /// # Panics
    /// Panics if there are fewer than [`MIN_SAMPLES`].
    #[track_caller]
    pub fn of(samples: &[u64]) -> Self {
        let count = samples.len();
        assert!(count >= MIN_SAMPLES, "only {count} samples");
        let windows = [1, 2, 3].map(|quarter| {
            let mut window = samples[count * quarter / 4..count * (quarter + 1) / 4].to_vec();
            window.sort_unstable();
            window
        });
        Self {
            low: windows.each_ref().map(|it| it[it.len() / 10]),
            high: (windows.each_ref()).map(|it| it[it.len() - 1 - it.len() / 10]),
        }
    }

    /// Returns whether a level rises by more than `tolerance` from each window to the next. Each
    /// rise must also exceed a fifth of their sum, or one step plus noise would count as growth.
    pub fn is_growing(&self, tolerance: u64) -> bool {
        let rises = |levels: &[u64; 3]| {
            let threshold = tolerance.max(levels[2].saturating_sub(levels[0]) / 5);
            levels.windows(2).all(|pair| pair[1] > pair[0] + threshold)
        };
        rises(&self.low) || rises(&self.high)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    use super::*;

    const SAMPLES: u64 = 720;
    const TOLERANCE: u64 = 100;

    /// Returns the percentage of series that grow, each with different noise of three times the tolerance.
    fn growing_percent(shape: impl Fn(u64) -> u64) -> usize {
        let is_growing = |seed: &u64| {
            let mut rng = StdRng::seed_from_u64(*seed);
            let sample = |time| 10_000 + shape(time) + rng.random_range(0..3 * TOLERANCE);
            Trend::of(&Vec::from_iter((0..SAMPLES).map(sample))).is_growing(TOLERANCE)
        };
        (0..20).filter(is_growing).count() * 5
    }

    fn sawtooth(time: u64) -> u64 {
        time % 45 * 100
    }

    #[test]
    fn slow_leak_is_growth() {
        assert_eq!(growing_percent(|time| time), 100);
    }

    #[test]
    fn slow_leak_under_a_sawtooth_is_growth() {
        assert_eq!(growing_percent(|time| 2 * time + sawtooth(time)), 100);
    }

    #[test]
    fn leak_in_steps_is_growth() {
        assert_eq!(growing_percent(|time| time / 130 * 1000), 100);
    }

    #[test]
    fn leak_that_shows_part_of_the_time_is_growth() {
        let as_leader = |time| if time % 60 < 20 { 500 + 2 * time } else { 0 };
        assert_eq!(growing_percent(as_leader), 100);
    }

    #[test]
    fn noise_is_not_growth() {
        assert_eq!(growing_percent(|_| 0), 0);
    }

    #[test]
    fn warm_up_is_not_growth() {
        assert_eq!(growing_percent(|time| 20 * time.min(SAMPLES / 2)), 0);
    }

    #[test]
    fn sawtooth_is_not_growth() {
        assert_eq!(growing_percent(sawtooth), 0);
    }

    #[test]
    fn single_step_is_not_growth() {
        for step in (0..SAMPLES).step_by(30) {
            let shape = |time| if time < step { 0 } else { 5000 };
            assert_eq!(growing_percent(shape), 0, "step at {step}");
        }
    }

    #[test]
    fn rising_spikes_are_not_growth() {
        let spikes = |time| if time % 100 == 0 { 50 * time } else { 0 };
        assert_eq!(growing_percent(spikes), 0);
    }

    #[test]
    #[should_panic(expected = "only 47 samples")]
    fn short_series_is_rejected() {
        Trend::of(&[0; MIN_SAMPLES - 1]);
    }
}
