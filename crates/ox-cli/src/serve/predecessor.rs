//! Waits for the server that has just been told to stop.
//!
//! Apache ZooKeeper's and Kafka's stop scripts only send a signal, so under their launchers a server
//! can start while the previous one still has the directories.

use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, Instant};

use ox_command::layout::{VERSION_DIR_NAME, is_locked};
use ox_config::Config;
use ox_toolkit::apache_process::find_apache_server;

/// As long as the packaged unit and Debian's init script allow for a shutdown.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until no server uses the directories, or the timeout expires. Returns whether one did.
pub(super) fn wait_for_exit(config: &Config) -> bool {
    let is_used =
        |dir: &&Path| is_locked(&dir.join(VERSION_DIR_NAME)) || find_apache_server(dir).is_some();
    let dirs = [&*config.data_dir, &*config.data_log_dir];
    let find_used = || dirs.into_iter().find(is_used);
    let Some(dir) = find_used() else {
        return false;
    };
    tracing::warn!(
        "another server is using {}; waiting up to {} s for it to exit",
        dir.display(),
        TIMEOUT.as_secs()
    );
    let started = Instant::now();
    while started.elapsed() < TIMEOUT && (find_used().is_some() || is_client_port_used(config)) {
        std::thread::sleep(POLL_INTERVAL);
    }
    true
}

/// Returns whether a client port has a listener. An exiting JVM can no longer be identified while
/// the kernel frees its memory, but its sockets are closed only after that.
fn is_client_port_used(config: &Config) -> bool {
    let secure = config.tls.client.iter().flat_map(|tls| &tls.listen);
    let mut addresses = config.client.iter().chain(secure).flat_map(|listen| {
        let host = listen.address.as_deref().unwrap_or("127.0.0.1");
        ox_net::resolve_host_blocking(host, listen.port, config.families).unwrap_or_default()
    });
    addresses.any(|address| {
        let reserved = ox_platform::current().reserve_port(address);
        reserved.is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
    })
}
