//! Defines a fuzz target, and runs it on one input.
//!
//! Invariant: no input may cause a panic in any thread, use more memory than its length allows, or
//! exceed the time limit.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{fmt, io};

use crate::memory::measure_peak;

/// A fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct FuzzTarget {
    /// The name of the target and of its corpus directory.
    pub name: &'static str,
    /// The function that runs the code under test on one input. A panic counts as a failure.
    pub run: fn(&[u8]),
    /// The memory limit for one input: a fixed number of bytes plus a number of bytes per input
    /// byte.
    pub memory: (usize, usize),
    /// The maximum input length, in bytes.
    pub max_len: usize,
    /// Byte sequences that the mutator may insert.
    pub dictionary: &'static [&'static [u8]],
    /// The number of mutated inputs to try in the short fuzzing run that is part of the test suite.
    pub short_run_inputs: usize,
}

/// The way in which a fuzz target failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailureKind {
    Panic(String),
    /// The memory limit was exceeded. Contains the peak usage in bytes.
    Memory(usize),
    /// The time limit was exceeded. Contains the elapsed time.
    Slow(Duration),
}

impl fmt::Display for FailureKind {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Panic(message) => write!(out, "panic: {message}"),
            Self::Memory(bytes) => write!(out, "used {bytes} bytes of memory"),
            Self::Slow(time) => write!(out, "took {time:?}"),
        }
    }
}

/// The time limit per input, generous enough for a busy machine.
pub(crate) const INPUT_TIMEOUT: Duration = Duration::from_secs(5);

/// Holds the message of a panic in any thread.
static PANIC_MESSAGE: Mutex<Option<String>> = Mutex::new(None);

/// Returns a target's `corpus` or `regressions` directory.
pub fn input_dir(kind: &str, target: &FuzzTarget) -> PathBuf {
    let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    crate_dir.join(kind).join(target.name)
}

/// Reads the input files in a directory, sorted by name. Returns an empty list if the directory
/// does not exist.
///
/// # Errors
/// Fails if a file cannot be read.
pub fn read_inputs(dir: &Path) -> io::Result<Vec<Vec<u8>>> {
    let mut paths: Vec<PathBuf> = match dir.read_dir() {
        Ok(entries) => entries
            .map(|entry| Ok(entry?.path()))
            .collect::<io::Result<_>>()?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(error),
    };
    paths.sort();
    paths.iter().map(std::fs::read).collect()
}

/// Installs a hook that captures panic messages instead of printing them. Call it once, before the
/// first input.
pub fn install_panic_hook() {
    std::panic::set_hook(Box::new(|info| {
        if let Ok(mut panic) = PANIC_MESSAGE.lock() {
            panic.get_or_insert(info.to_string());
        }
    }));
}

/// Runs the target on one input.
///
/// # Errors
/// Returns the kind of failure if the target panics or exceeds a limit.
pub fn run_input(target: &FuzzTarget, input: &[u8]) -> Result<(), FailureKind> {
    let started = Instant::now();
    let (result, peak) = measure_peak(|| catch_unwind(AssertUnwindSafe(|| (target.run)(input))));
    let taken = started.elapsed();
    let message = PANIC_MESSAGE.lock().ok().and_then(|mut panic| panic.take());
    if message.is_some() || result.is_err() {
        return Err(FailureKind::Panic(message.unwrap_or_default()));
    }
    let (base, per_byte) = target.memory;
    if base + per_byte * input.len() < peak {
        return Err(FailureKind::Memory(peak));
    }
    match taken {
        taken if INPUT_TIMEOUT < taken => Err(FailureKind::Slow(taken)),
        _ => Ok(()),
    }
}
