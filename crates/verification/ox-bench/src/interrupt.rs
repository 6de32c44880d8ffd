//! Turns SIGINT and SIGTERM into an error, so that servers are stopped and their data is deleted.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use tokio::signal::unix::{SignalKind, signal};

use crate::Error;

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

pub(crate) fn install_handler() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let (mut interrupt, mut terminate) = {
        let _context = runtime.enter();
        (
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
        )
    };
    thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        });
        INTERRUPTED.store(true, Ordering::Relaxed);
    });
    Ok(())
}

/// Returns an error if a signal was received.
pub(crate) fn check() -> Result<(), Error> {
    if INTERRUPTED.load(Ordering::Relaxed) {
        Err(Error::Other("interrupted".into()))
    } else {
        Ok(())
    }
}

/// Polls until `is_done` returns `true`. `what` describes the condition for the timeout error.
pub(crate) fn wait_until(
    what: &str,
    mut is_done: impl FnMut() -> Result<bool, Error>,
) -> Result<(), Error> {
    const TIMEOUT: Duration = Duration::from_secs(600);
    let started = Instant::now();
    while !is_done()? {
        check()?;
        if TIMEOUT < started.elapsed() {
            return Err(Error::Other(format!("timed out waiting for {what}")));
        }
        // The interval grows with the wait, which bounds the measurement error at 1%.
        thread::sleep(Duration::from_millis(1).max(started.elapsed() / 100));
    }
    Ok(())
}
