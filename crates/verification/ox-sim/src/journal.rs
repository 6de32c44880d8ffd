//! Collects the trace of a run: the simulator's own lines and the servers' log messages.
//!
//! The subscriber is global and the journal is thread-local, because `tracing` caches the interest
//! in a call site for all threads.

use std::cell::RefCell;
use std::fmt::{self, Write};
use std::sync::Once;

use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};

use crate::queue::NodeIndex;

#[derive(Default)]
struct TraceBuffer {
    lines: Vec<String>,
    /// The prefix for log messages, consisting of the virtual time and the server.
    context: String,
}

thread_local! {
    static TRACE_BUFFER: RefCell<Option<TraceBuffer>> = const { RefCell::new(None) };
}

/// Starts collecting the trace of a simulation run on this thread. Nothing is collected unless
/// `is_traced` is set.
pub(crate) fn start_trace(is_traced: bool) {
    static INSTALL_SUBSCRIBER: Once = Once::new();
    INSTALL_SUBSCRIBER.call_once(|| {
        // A program that has its own subscriber keeps it.
        let _ = tracing::subscriber::set_global_default(TraceSubscriber);
    });
    TRACE_BUFFER.set(is_traced.then(TraceBuffer::default));
}

/// Stops collecting and returns the trace lines of the current run.
pub(crate) fn finish_trace() -> Vec<String> {
    TRACE_BUFFER.take().unwrap_or_default().lines
}

pub(crate) fn record_line(line: String) {
    with_trace_buffer(|journal| journal.lines.push(line));
}

/// Sets the prefix for subsequent log messages: the virtual time and, if known, the server.
pub(crate) fn set_context(now: i64, node_index: Option<NodeIndex>) {
    let node_index = node_index.map_or("-".to_owned(), |node_index| node_index.to_string());
    with_trace_buffer(|journal| {
        journal.context = format!("{:>12.3} {node_index}", now as f64 / 1000.0)
    });
}

fn with_trace_buffer(change: impl FnOnce(&mut TraceBuffer)) {
    TRACE_BUFFER.with_borrow_mut(|journal| journal.as_mut().map(change));
}

struct TraceSubscriber;

impl Subscriber for TraceSubscriber {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if metadata.is_event() && *metadata.level() <= Level::INFO {
            Interest::sometimes()
        } else {
            Interest::never()
        }
    }

    fn enabled(&self, _: &Metadata<'_>) -> bool {
        TRACE_BUFFER.with_borrow(Option::is_some)
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = event.metadata().level().to_string();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(text, " {value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
        });
        with_trace_buffer(|journal| journal.lines.push(format!("{} {text}", journal.context)));
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
