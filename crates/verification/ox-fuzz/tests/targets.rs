//! Runs every target on its corpus, its regressions and a few thousand mutated inputs.
//!
//! This must be the only test in its process, because memory is counted across all threads.

use std::fmt::Write;
use std::time::Instant;

use ox_fuzz::{
    FUZZ_TARGETS, FailureKind, FuzzTarget, input_dir, mutations, read_inputs, run_input,
};

const MUTATOR_SEED: u64 = 1;

#[test]
fn every_target_survives_mutated_inputs() {
    ox_fuzz::install_panic_hook();
    let mut failures = String::new();
    for target in FUZZ_TARGETS {
        let started = Instant::now();
        let mut stored = vec![Vec::new()];
        for kind in ["corpus", "regressions"] {
            stored.extend(read_inputs(&input_dir(kind, target)).unwrap());
        }
        let mutated = mutations(target, &stored, MUTATOR_SEED).take(target.short_run_inputs);
        let mut count = 0;
        for input in stored.iter().cloned().chain(mutated) {
            count += 1;
            if let Err(fault) = run_input(target, &input) {
                let input = hex::encode(input);
                writeln!(failures, "{}: {fault}, on hex {input}", target.name).unwrap();
                break;
            }
        }
        println!("{}: {count} inputs in {:?}", target.name, started.elapsed());
    }
    // The harness must detect each kind of failure.
    let bad = |run: fn(&[u8])| {
        let target = FuzzTarget {
            run,
            ..FUZZ_TARGETS[0]
        };
        run_input(&target, b"any")
    };
    let panics = bad(|_| panic!("deliberate panic"));
    let other_thread = bad(|_| drop(std::thread::spawn(|| panic!("deliberate panic")).join()));
    let allocates = bad(|_| drop(Vec::<u8>::with_capacity(1 << 30)));
    // From here on, a panic fails the test itself.
    drop(std::panic::take_hook());
    assert!(
        matches!(allocates, Err(FailureKind::Memory(bytes)) if 1 << 30 <= bytes),
        "{allocates:?}"
    );
    for result in [panics, other_thread] {
        let seen =
            matches!(&result, Err(FailureKind::Panic(text)) if text.contains("deliberate panic"));
        assert!(seen, "{result:?}");
    }
    assert!(failures.is_empty(), "{failures}");
}
