//! Bounds the memory of a command that loads a tree, possibly on a production server's host.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use indicatif::HumanBytes;
use ox_txnlog::CallerError;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// Runs `task`, and fails once this process uses half of the memory that was available. The task
/// cannot be cancelled, so the caller must exit on an error.
pub fn run_within_memory_budget<T: Send + 'static>(
    task: impl FnOnce() -> Result<T, CallerError> + Send + 'static,
) -> Result<T, CallerError> {
    run_with_limit(memory_budget(), task)
}

/// Returns half of the available memory, if that is known.
pub fn memory_budget() -> Option<u64> {
    Some(ox_platform::current().available_memory()? / 2)
}

/// Like [`run_within_memory_budget`], but with the given limit in bytes.
pub fn run_with_limit<T: Send + 'static>(
    limit: Option<u64>,
    task: impl FnOnce() -> Result<T, CallerError> + Send + 'static,
) -> Result<T, CallerError> {
    let Some(limit) = limit else {
        return task();
    };
    let (sender, result) = mpsc::channel();
    std::thread::Builder::new().spawn(move || drop(sender.send(task())))?;
    loop {
        match result.recv_timeout(SAMPLE_INTERVAL) {
            Err(RecvTimeoutError::Timeout) => {}
            received => return received?,
        }
        check_limit(limit)?;
    }
}

/// Fails if this process uses more than `limit` bytes.
pub fn check_limit(limit: u64) -> Result<(), CallerError> {
    if ox_platform::current().resident_memory() > Some(limit) {
        return Err(format!(
            "stopped to protect this host: the data needs more than {}, which is half of the \
             available memory. Run this command on a host with more free memory",
            HumanBytes(limit)
        )
        .into());
    }
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn task_is_abandoned_above_the_limit() {
        assert_eq!(run_with_limit(Some(u64::MAX), || Ok(7)).unwrap(), 7);
        let (_release, blocked) = mpsc::channel::<()>();
        let task = move || Ok(blocked.recv_timeout(Duration::from_secs(30)).ok());
        let error = run_with_limit(Some(1024), task).unwrap_err();
        assert!(error.to_string().contains("more than 1.00 KiB"), "{error}");
    }
}
