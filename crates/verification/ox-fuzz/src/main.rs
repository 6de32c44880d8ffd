//! The libFuzzer entry point for all targets.
//!
//! With `OX_FUZZ_TARGET=NAME`, this is an ordinary libFuzzer program. Without it, the program is
//! the runner, which starts itself once for each target.

#![no_main]

use std::sync::LazyLock;

use ox_fuzz::FuzzTarget;

static TARGET: LazyLock<Option<FuzzTarget>> = LazyLock::new(ox_fuzz::worker_target);

libfuzzer_sys::fuzz_target!(
    init: if TARGET.is_none() {
        std::process::exit(ox_fuzz::run_command_line());
    },
    |input: &[u8]| {
        let target = TARGET.as_ref().expect("the runner has exited");
        if let Err(failure) = ox_fuzz::run_input(target, input) {
            panic!("{failure}");
        }
    }
);
