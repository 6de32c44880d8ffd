//! Runs the server's preflight for a tool that is about to restart it.
//!
//! Invariant: at most one thread does so, and nothing waits for it at shutdown, because it may hang on
//! a file.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use ox_server::service::NextStartReport;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::ClusterService;

/// The caller waits for 10 s, and needs the rest to ask for the status instead.
const PREFLIGHT_TIMEOUT: Duration = Duration::from_secs(6);

impl ClusterService {
    pub(super) async fn inspect_next_start(&self) -> Result<NextStartReport, String> {
        let inspect = async {
            let only_thread = Arc::clone(&self.preflight_lock).lock_owned().await;
            let context = Arc::clone(&self.context);
            let (finished, report) = oneshot::channel();
            let run = move || {
                let _only_thread = only_thread;
                // The caller may have given up.
                let _ = finished.send(NextStartReport::collect(&context));
            };
            let builder = thread::Builder::new().name("Preflight".to_owned());
            builder.spawn(run).ok()?;
            report.await.ok()
        };
        let report = timeout(PREFLIGHT_TIMEOUT, inspect).await.ok().flatten();
        report.ok_or_else(|| "the preflight did not finish".to_owned())
    }
}
