//! Writes log lines on a separate thread, so that a blocked output does not stop the server.
//!
//! Invariants: logging never waits for the output; lines keep their order; a line that is not written
//! is counted. The process must flush each output before it exits.

use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use ox_server::DROPPED_LOG_LINES;

/// The size of the buffer at which further lines are dropped.
const MAX_BUFFERED_BYTES: usize = 2 << 20;

/// The buffer of one destination of the log.
pub(super) struct LogOutput {
    state: Mutex<OutputState>,
    filled: Condvar,
    drained: Condvar,
}

struct OutputState {
    buffer: Vec<u8>,
    /// The number of lines accepted, and the number of those that the writer has finished.
    accepted: u64,
    finished: u64,
    /// The number of dropped lines that have not been reported yet.
    dropped: u64,
}

impl OutputState {
    fn record_dropped(&mut self, lines: u64) {
        self.dropped += lines;
        DROPPED_LOG_LINES.add(lines);
    }
}

impl LogOutput {
    /// Starts the thread that passes batches of lines to `write`. `name` identifies the output in
    /// the report of dropped lines.
    pub(super) fn start(
        name: String,
        write: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Arc<Self>> {
        let output = Arc::new(Self {
            state: Mutex::new(OutputState {
                buffer: Vec::new(),
                accepted: 0,
                finished: 0,
                dropped: 0,
            }),
            filled: Condvar::new(),
            drained: Condvar::new(),
        });
        let writer = Arc::clone(&output);
        let thread = std::thread::Builder::new().name("log".to_owned());
        thread.spawn(move || writer.run_writer(&name, write))?;
        Ok(output)
    }

    /// Queues complete lines. Returns false if they are dropped because the buffer is full.
    pub(super) fn push(&self, line: &[u8]) -> bool {
        let mut state = self.lock();
        if state.buffer.len() >= MAX_BUFFERED_BYTES {
            state.record_dropped(1);
            return false;
        }
        state.buffer.extend_from_slice(line);
        state.accepted += 1;
        self.filled.notify_one();
        true
    }

    /// Waits until all queued lines are written, or until `deadline`.
    pub(super) fn flush(&self, deadline: Instant) {
        let limit = deadline.saturating_duration_since(Instant::now());
        let is_behind = |state: &mut OutputState| state.finished < state.accepted;
        drop(
            self.drained
                .wait_timeout_while(self.lock(), limit, is_behind),
        );
    }

    fn run_writer(&self, name: &str, mut write: impl FnMut(&[u8]) -> io::Result<()>) {
        let mut last_error = None;
        loop {
            let filled = self
                .filled
                .wait_while(self.lock(), |it| it.finished == it.accepted);
            let mut state = filled.unwrap_or_else(PoisonError::into_inner);
            let (batch, last) = (std::mem::take(&mut state.buffer), state.accepted);
            drop(state);
            let written = write(&batch);
            let mut state = self.lock();
            match written {
                Err(error) => {
                    let lines = last - state.finished;
                    state.record_dropped(lines);
                    drop(state);
                    if last_error.replace(error.to_string()).is_none() {
                        // Another output may still work.
                        tracing::warn!("cannot write the log to {name}: {error}");
                    }
                }
                Ok(()) if state.dropped > 0 && state.buffer.is_empty() => {
                    let count = std::mem::take(&mut state.dropped);
                    drop(state);
                    let reason = last_error
                        .take()
                        .unwrap_or_else(|| "the output blocked".into());
                    tracing::warn!("dropped {count} log lines for {name}: {reason}");
                }
                Ok(()) => drop(state),
            }
            self.lock().finished = last;
            self.drained.notify_all();
        }
    }

    fn lock(&self) -> MutexGuard<'_, OutputState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    #[test]
    fn blocked_output_keeps_the_oldest_lines_and_counts_the_rest() {
        let (unblock, blocked) = mpsc::channel::<()>();
        let (send, written) = mpsc::channel();
        let output = LogOutput::start("test".to_owned(), move |lines| {
            send.send(lines.to_vec()).unwrap();
            // Blocks until the sender is dropped.
            let _ = blocked.recv();
            Ok(())
        });
        let output = output.unwrap();
        output.push(b"first\n");
        assert_eq!(written.recv().unwrap(), b"first\n");
        let kept = vec![b'a'; MAX_BUFFERED_BYTES];
        for line in [&kept[..], b"lost\n", b"lost\n"] {
            output.push(line);
        }
        assert_eq!(output.lock().dropped, 2);

        drop(unblock);
        output.flush(Instant::now() + Duration::from_secs(120));
        assert!(written.try_recv().unwrap() == kept);
        assert_eq!(output.lock().dropped, 0);
    }
}
