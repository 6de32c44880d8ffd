//! Runs `oxkeeper cluster`, and prepares the servers and clients that it reports on.

use std::net::SocketAddr;
use std::path::Path;

use serde_json::Value;

use crate::ensemble::{EnsembleBuilder, wait_for};
use crate::output::{Capture as _, CommandOutput};
use crate::programs::oxkeeper_command;
use crate::server::ServerKind;
use crate::wire::Client;

/// Keeps a busy test machine from counting as a slow or full disk.
pub const NO_DISK_PROBLEMS: [(&str, &str); 2] = [
    ("fsync.warningthresholdms", "600000"),
    ("diskAlarmThresholdInMb", "0"),
];

/// Runs `oxkeeper cluster` with these arguments.
pub fn cluster(arguments: &[&str]) -> CommandOutput {
    oxkeeper_command(&["cluster"]).args(arguments).capture()
}

/// Repeats a query until it exits with `code` and its output is accepted.
#[track_caller]
pub fn wait_for_run(
    arguments: &[&str],
    code: i32,
    accept: impl Fn(&CommandOutput) -> bool,
) -> CommandOutput {
    /// Prints the last result if the wait fails.
    struct LastRun(Option<CommandOutput>);
    impl Drop for LastRun {
        fn drop(&mut self) {
            if std::thread::panicking() {
                eprintln!("last result: {:#?}", self.0);
            }
        }
    }
    let mut last = LastRun(None);
    wait_for(&format!("cluster {arguments:?}"), || {
        last.0 = Some(cluster(arguments));
        last.0
            .take_if(|run| run.code() == Some(code) && accept(run))
    })
}

/// Returns the path of the zoo.cfg in a server's home directory.
pub fn config_path(home: &Path) -> String {
    home.join("zoo.cfg").display().to_string()
}

/// Opens a session that outlasts the test without pings.
pub fn connect(address: SocketAddr) -> Client {
    Client::open_session(address, 600_000).expect("complete the handshake")
}

/// Returns a client's session ID and address, as the commands print them.
pub fn describe_client(client: &mut Client) -> (String, String) {
    let address = client.connection().stream().local_addr();
    let address = address.expect("a connected socket").to_string();
    (format!("{:#x}", client.session), address)
}

/// Returns the values of one field in a list of objects.
pub fn column(list: &Value, field: &str) -> Value {
    let entries = list.as_array().into_iter().flatten();
    entries.map(|entry| entry[field].clone()).collect()
}

/// Returns an ensemble that allows the sessions of [`connect`], and reports no disk problems.
pub fn plan(kinds: &[ServerKind]) -> EnsembleBuilder {
    let plan = EnsembleBuilder::with_voters(kinds).with_config("maxSessionTimeout", "600000");
    let settings = NO_DISK_PROBLEMS.into_iter();
    settings.fold(plan, |plan, (key, value)| plan.with_config(key, value))
}

/// Waits until the audit log in a server's home directory contains `text`.
pub fn wait_for_audit_line(home: &Path, text: &str) {
    wait_for(text, || {
        let log = std::fs::read_to_string(home.join("zookeeper_audit.log")).ok()?;
        log.contains(text).then_some(())
    });
}
