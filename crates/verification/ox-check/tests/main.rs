//! The integration tests, in one executable.

mod module_cycles;
mod references;
mod terminology;
