//! The integration tests, in one executable.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod check_config;
mod closed_stdout;
mod dependencies;
mod doctor_logs;
mod documented_api;
mod launcher_variables;
mod predictions;
mod released_data;
#[cfg(target_os = "linux")]
mod restarts;
mod scripts;
mod serving;
mod stand_in;
mod test_faults;
