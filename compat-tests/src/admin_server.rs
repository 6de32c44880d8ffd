//! Servers with an AdminServer, and its `snapshot` and `restore` commands.

use std::path::Path;

use crate::ensemble::wait_for;
use crate::http::{HttpResponse, loopback_address, run_curl};
use crate::ports::ReservedPort;
use crate::server::{Server, ServerKind, ServerSetup};
use crate::suite::SkipReason;

pub const IP_AUTH_HEADER: &str = "Authorization: ip";

/// Returns a setup in which `snapshot` and `restore` follow Apache ZooKeeper's rule.
pub fn admin_server_setup(kind: ServerKind, work_dir: &Path, port: &ReservedPort) -> ServerSetup {
    default_access_setup(kind, work_dir, port)
        .with_config("admin.snapshot.enabled", "true")
        .with_config("admin.restore.enabled", "true")
}

/// Returns a setup with the default access to `snapshot` and `restore`, and no rate limit.
pub fn default_access_setup(kind: ServerKind, work_dir: &Path, port: &ReservedPort) -> ServerSetup {
    ServerSetup::new(kind, work_dir)
        .with_admin_port(port)
        .with_config("admin.rateLimiterIntervalInMS", "0")
}

/// Starts a server, and waits until its AdminServer listens on `port`.
pub fn start_with_admin_server(
    setup: &ServerSetup,
    port: &ReservedPort,
) -> Result<Server, SkipReason> {
    let server = setup.start()?;
    wait_for("the AdminServer", || {
        std::net::TcpStream::connect(loopback_address(port.number())).ok()
    });
    Ok(server)
}

pub fn download_snapshot(port: u16, file: &Path) -> HttpResponse {
    let url = format!("http://127.0.0.1:{port}/commands/snapshot");
    let file = file.display().to_string();
    run_curl(&["--header", IP_AUTH_HEADER, "--output", &file, &url])
        .expect("receive an HTTP response")
}

pub fn send_restore_request(port: u16, file: &Path) -> HttpResponse {
    let url = format!("http://127.0.0.1:{port}/commands/restore");
    let body = format!("@{}", file.display());
    let kind = "Content-Type: application/octet-stream";
    let head = ["--header", IP_AUTH_HEADER, "--header", kind];
    run_curl(&[&head[..], &["--data-binary", &body, &url]].concat())
        .expect("receive an HTTP response")
}
