//! Notifies systemd of the server's readiness, role and shutdown.
//!
//! Invariant: the server never blocks on systemd. Ready means that the data is loaded, and that the
//! ports are open or [`MAX_PORT_WAIT`] has passed. It does not mean that there is a leader; otherwise
//! members that are started sequentially would deadlock. Source: sd_notify(3).

use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::net;
use std::sync::Arc;
use std::time::Duration;

use ox_server::Server;
use tokio::net::UnixDatagram;
use tokio_util::sync::CancellationToken;

/// How often the status text shown by `systemctl status` is refreshed.
const STATUS_UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// How long systemd waits for the ports once the data is loaded. The server itself waits for as long
/// as DNS fails, which is forever for some mistyped names.
const MAX_PORT_WAIT: Duration = Duration::from_secs(10);

fn notify_socket() -> Option<OsString> {
    std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty())
}

/// Completes systemd's start job after [`MAX_PORT_WAIT`]. To be dropped when the ports are open.
pub(super) async fn report_delayed_start() -> Infallible {
    if let Some(name) = notify_socket() {
        tokio::time::sleep(MAX_PORT_WAIT).await;
        let status = "Not serving: cannot open the ports yet; see the log";
        // The journal shows standard error, but not the log.
        eprintln!("{status}");
        // A failure is reported once the server has started.
        let _ = send(&name, &format!("READY=1\nSTATUS={status}\n")).await;
    }
    std::future::pending().await
}

/// Sends systemd notifications until `stop` is cancelled. Does nothing unless `NOTIFY_SOCKET` is
/// set.
pub(crate) async fn run(server: Arc<Server>, stop: CancellationToken) {
    let Some(name) = notify_socket() else {
        return;
    };
    let reported = stop
        .run_until_cancelled(send_status_updates(&name, &server))
        .await;
    let outcome = reported.unwrap_or_else(|| {
        let sent = connect(&name)?.send(b"STOPPING=1\nSTATUS=\n");
        sent.map(drop)
    });
    if let Err(error) = outcome {
        let name = name.display();
        tracing::warn!("cannot notify systemd at NOTIFY_SOCKET={name}: {error}");
    }
}

/// Sends status updates. Returns only on error.
async fn send_status_updates(socket_name: &OsStr, server: &Server) -> io::Result<()> {
    let mut last_sent = format_status(server);
    send(socket_name, &format!("READY=1\n{last_sent}")).await?;
    loop {
        tokio::time::sleep(STATUS_UPDATE_INTERVAL).await;
        let now = format_status(server);
        // Retry updates that fail, for example while systemd itself is being upgraded.
        if now != last_sent && send(socket_name, &now).await.is_ok() {
            last_sent = now;
        }
    }
}

fn format_status(server: &Server) -> String {
    match server.mode() {
        Some(mode) => format!("STATUS=Mode: {mode}\n"),
        None => "STATUS=Not serving: waiting for a leader\n".to_owned(),
    }
}

async fn send(socket_name: &OsStr, message: &str) -> io::Result<()> {
    let socket = UnixDatagram::from_std(connect(socket_name)?)?;
    socket.send(message.as_bytes()).await.map(drop)
}

fn connect(socket_name: &OsStr) -> io::Result<net::UnixDatagram> {
    let address = ox_platform::current().unix_socket_address(socket_name)?;
    let socket = net::UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    socket.connect_addr(&address)?;
    Ok(socket)
}
