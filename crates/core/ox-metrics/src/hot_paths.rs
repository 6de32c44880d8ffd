//! Tracks the most requested paths in bounded memory with the Space-Saving algorithm.
//!
//! Connections submit a sample of their requests. When the sketch is full, a new path replaces the
//! least requested one and inherits its count, so a frequently requested path is never missed.
//! Source: Metwally, Agrawal and El Abbadi, "Efficient computation of frequent and top-k elements
//! in data streams".

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ox_proto::OpCode;
use ox_replica::ClientRequest;
use parking_lot::Mutex;

/// The maximum number of paths in the frequency sketch. Any path that receives more than `1 /
/// SKETCH_CAPACITY` of the requests is guaranteed to be tracked.
const SKETCH_CAPACITY: usize = 256;

/// The number of paths reported.
const MAX_REPORTED_PATHS: usize = 10;

/// The maximum length of a tracked path. Longer paths are ignored, so that clients cannot inflate
/// the sketch's memory usage.
const MAX_PATH_LEN: usize = 1024;

/// The interval at which all counts are halved.
const HALF_LIFE: Duration = Duration::from_secs(60);

/// The average number of requests between samples. Requests are sampled because recording one costs
/// about as much as serving a read.
const SAMPLE_INTERVAL: u32 = 256;

/// Tracks the approximate request counts of the most frequently requested paths in bounded memory.
/// It is thread-safe.
#[derive(Debug, Default)]
pub struct HotPaths(Mutex<FrequencySketch>);

#[derive(Debug, Default)]
struct FrequencySketch {
    counts: BTreeMap<String, u64>,
    total: u64,
    last_decay: Option<Instant>,
}

/// Samples the requests of one connection. The interval is randomized to avoid aliasing with a
/// client that repeats a fixed sequence of requests.
#[derive(Debug)]
pub struct RequestSampler {
    state: u32,
    left: u32,
}

impl RequestSampler {
    /// Creates a sampler. Different seeds select different requests.
    pub fn new(seed: u32) -> Self {
        let mut sampler = Self {
            state: seed,
            left: 0,
        };
        sampler.pick_next_interval();
        sampler
    }

    /// Records the request in `paths` if it is selected for sampling. Each operation of a multi or a
    /// multiRead counts as a request.
    #[inline]
    pub fn sample_request(&mut self, request: &ClientRequest, paths: &HotPaths) {
        if matches!(request.op, OpCode::Multi | OpCode::MultiRead) {
            self.sample_operations(request, paths);
        } else if self.should_sample() {
            paths.record_request(request.work.path());
        }
    }

    #[inline(never)]
    fn sample_operations(&mut self, request: &ClientRequest, paths: &HotPaths) {
        let mut count = 0;
        request.work.for_each_operation(|_| count += 1);
        if count < self.left {
            self.left -= count;
            return;
        }
        request.work.for_each_operation(|operation| {
            if self.should_sample() {
                paths.record_request(Some(operation.path));
            }
        });
    }

    #[inline]
    fn should_sample(&mut self) -> bool {
        self.left -= 1;
        let should_sample = self.left == 0;
        if should_sample {
            self.pick_next_interval();
        }
        should_sample
    }

    /// Picks the number of requests until the next sample, using the high bits of a linear
    /// congruential generator. The generator's constants are from Numerical Recipes.
    fn pick_next_interval(&mut self) {
        self.state = self
            .state
            .wrapping_mul(1_664_525)
            .wrapping_add(1_013_904_223);
        self.left = 1 + (self.state >> 16) % (2 * SAMPLE_INTERVAL - 1);
    }
}

impl HotPaths {
    /// Records a sampled request, unless that would wait for another thread.
    fn record_request(&self, path: Option<&str>) {
        self.record_request_at(path, Instant::now());
    }

    fn record_request_at(&self, path: Option<&str>, now: Instant) {
        let Some(mut sketch) = self.0.try_lock() else {
            return;
        };
        sketch.decay_counts(now);
        sketch.total += 1;
        let Some(path) = path.filter(|path| path.len() <= MAX_PATH_LEN) else {
            return;
        };
        if let Some(count) = sketch.counts.get_mut(path) {
            *count += 1;
            return;
        }
        let mut count = 0;
        if sketch.counts.len() == SKETCH_CAPACITY {
            let fewest = sketch.counts.iter().min_by_key(|(_, count)| **count);
            if let Some(path) = fewest.map(|(path, _)| path.clone()) {
                count = sketch.counts.remove(&path).unwrap_or(0);
            }
        }
        sketch.counts.insert(path.to_owned(), count + 1);
    }

    /// Returns the most requested paths, each with its share of all requests.
    pub fn most_requested_paths(&self) -> Vec<(String, f64)> {
        self.most_requested_paths_at(Instant::now())
    }

    fn most_requested_paths_at(&self, now: Instant) -> Vec<(String, f64)> {
        let mut sketch = self.0.lock();
        sketch.decay_counts(now);
        let mut paths: Vec<_> = sketch.counts.iter().collect();
        paths.sort_unstable_by_key(|(path, count)| (std::cmp::Reverse(**count), *path));
        // Omit paths whose count may be inherited entirely from evicted entries.
        let min_count = sketch.total.div_ceil(SKETCH_CAPACITY as u64).max(2);
        let hottest = paths.into_iter().take(MAX_REPORTED_PATHS);
        hottest
            .filter(|(_, count)| min_count <= **count)
            .map(|(path, &count)| (path.clone(), count as f64 / sketch.total as f64))
            .collect()
    }

    pub(crate) fn reset(&self) {
        *self.0.lock() = FrequencySketch::default();
    }
}

impl FrequencySketch {
    /// Halves all counts once per elapsed half-life.
    fn decay_counts(&mut self, now: Instant) {
        let last_decay = *self.last_decay.get_or_insert(now);
        let minutes = now.duration_since(last_decay).as_secs() / HALF_LIFE.as_secs();
        let Ok(minutes) = u32::try_from(minutes) else {
            return;
        };
        if minutes == 0 {
            return;
        }
        self.last_decay = Some(last_decay + HALF_LIFE * minutes);
        self.total = self.total.checked_shr(minutes).unwrap_or(0);
        self.counts.retain(|_, count| {
            *count = count.checked_shr(minutes).unwrap_or(0);
            *count > 0
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hot_path_is_found_among_many_cold_paths() {
        let (paths, now) = (HotPaths::default(), Instant::now());
        for n in 0..20_000 {
            let other = format!("/once/{n}");
            let path = if n % 10 == 0 { "/hot" } else { &other };
            paths.record_request_at(Some(path), now);
        }
        paths.record_request_at(Some(&"/long".repeat(1000)), now);
        let hottest = paths.most_requested_paths_at(now);
        assert!(paths.0.lock().counts.len() <= SKETCH_CAPACITY);
        assert_eq!(hottest[0].0, "/hot");
        assert!((0.09..0.11).contains(&hottest[0].1), "{hottest:?}");
        assert!(hottest.len() <= MAX_REPORTED_PATHS);
    }

    #[test]
    fn idle_path_decays_out_of_the_sketch() {
        let (paths, start) = (HotPaths::default(), Instant::now());
        let at = |minutes| start + HALF_LIFE * minutes;
        for _ in 0..1000 {
            paths.record_request_at(Some("/before"), start);
        }
        for _ in 0..100 {
            paths.record_request_at(Some("/now"), at(5));
        }
        let hottest = paths.most_requested_paths_at(at(5));
        assert_eq!(hottest[0].0, "/now");
        assert_eq!(hottest[1], ("/before".to_owned(), 31.0 / 131.0));
        assert!(paths.most_requested_paths_at(at(20)).is_empty());
    }

    #[test]
    fn sampler_covers_every_step_of_a_periodic_workload() {
        let mut sampler = RequestSampler::new(7);
        let mut seen = [0; 4];
        for n in 0..4000 * SAMPLE_INTERVAL as usize {
            seen[n % 4] += u32::from(sampler.should_sample());
        }
        assert!(
            seen.iter().all(|seen| (800..1200).contains(seen)),
            "{seen:?}"
        );
    }
}
