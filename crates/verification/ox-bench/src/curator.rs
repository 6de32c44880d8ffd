//! Runs `CuratorLocks.java`, in which sessions of the Java client contend for one lock.

use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::Error;
use crate::java_program::JavaProgram;
use crate::load::LoadResult;
use crate::pool::Endpoints;

/// A running client JVM. Dropping it closes its sessions and waits for it to exit.
pub(crate) struct CuratorLocks(JavaProgram);

impl CuratorLocks {
    pub(crate) fn start(jars: &Path, endpoints: &Endpoints, sessions: usize) -> io::Result<Self> {
        let hosts: Vec<_> = endpoints.addresses.iter().map(|a| a.to_string()).collect();
        let mut java = Command::new("java");
        // The optimizing compiler would compete with the server for most of the run.
        java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"])
            .arg(jars.join("*"));
        let arguments = [hosts.join(","), sessions.to_string()];
        let source = include_str!("CuratorLocks.java");
        JavaProgram::start(&mut java, "CuratorLocks", source, &arguments).map(Self)
    }

    /// Acquires and releases the lock for `duration`. Latency includes the wait for other sessions.
    pub(crate) fn run(&mut self, duration: Duration) -> Result<LoadResult, Error> {
        let mut result = LoadResult::start();
        self.0.send(&duration.as_millis().to_string())?;
        self.0.receive(|line| {
            for micros in line.split_whitespace() {
                result.record(Duration::from_micros(micros.parse().ok()?));
            }
            Some(result.finish())
        })
    }
}
