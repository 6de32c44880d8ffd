//! Fuzzes the parsers that read from a socket or a disk.
//!
//! A target must not panic, use memory out of proportion to its input, or exceed a time limit.
//! Where possible, it also checks that decoded data round-trips and that the state machine behind
//! the parser keeps working. `make fuzz` runs the targets under libFuzzer, and saves failing inputs
//! in `regressions`. The tests replay the stored inputs and mutations of them without libFuzzer.

mod disk;
mod harness;
mod memory;
mod mutate;
mod runner;
mod targets;

pub use harness::{FailureKind, FuzzTarget, input_dir, install_panic_hook, read_inputs, run_input};
pub use mutate::mutations;
pub use runner::{run_command_line, worker_target};
pub use targets::FUZZ_TARGETS;

#[global_allocator]
static ALLOCATOR: memory::CountingAllocator = memory::CountingAllocator;
