//! Logs what happens to sessions and to the ensemble, and keeps it for `oxkeeper cluster events`.
//!
//! Invariants: the record does not depend on the log level, and no ordinary request adds to it.

mod event;
mod file;
mod flood;
mod rings;

use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ox_config::Config;
use ox_tree::DataTree;
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::Level;

use crate::monitor_thread::MonitorThread;
use file::EventFile;
use flood::FloodLimiter;
use rings::EventRings;

pub use event::{
    DisconnectReason, Disconnection, Event, EventKind, Reaction, RefusalReason, Trigger,
};
pub use rings::{Category, Reach};

/// The time after which a failed write of the event file is repeated, if no event comes earlier.
const SAVE_RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// How long a server that stops waits for the event file.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the mean sync latency above which a disk is slow.
pub fn slow_disk_threshold(config: &Config) -> Duration {
    config.log.fsync_warning / 10
}

/// The recent events of one server.
pub struct EventRecord {
    started_ms: i64,
    rings: Mutex<EventRings>,
    limiter: Mutex<FloodLimiter>,
    /// The thread that writes the event file. No request waits for it, because the disk may hang.
    writer: Mutex<Option<MonitorThread>>,
    /// The position of the newest ensemble event that the thread has written, or has failed to write.
    handled: watch::Sender<u64>,
    /// The name of the signal that has requested the shutdown.
    pub(crate) stop_signal: OnceLock<&'static str>,
}

impl EventRecord {
    /// Starts a record with the ensemble events of earlier runs. Blocks while they are read.
    pub(crate) fn load(config: &Config, current_epoch: Option<u32>, tree: &DataTree) -> Self {
        let earlier = event_file(config).load(current_epoch.unwrap_or(0));
        let dir = std::path::absolute(&config.data_dir).unwrap_or_else(|_| config.data_dir.clone());
        let message = format!(
            "{} (zxid {}, {} znodes, dataDir {})",
            describe_start(&earlier),
            tree.last_zxid(),
            tree.node_count(),
            dir.display()
        );
        Self::start_after(earlier, message)
    }

    #[cfg(test)]
    pub(crate) fn start() -> Self {
        Self::start_after(Vec::new(), String::new())
    }

    fn start_after(earlier: Vec<Event>, message: String) -> Self {
        let started = Event::new(EventKind::ServerStarted, message);
        let record = Self {
            started_ms: started.time_ms,
            rings: Mutex::new(EventRings::with_earlier_events(earlier)),
            limiter: Mutex::default(),
            writer: Mutex::default(),
            handled: watch::Sender::default(),
            stop_signal: OnceLock::new(),
        };
        record.store(started);
        record
    }

    /// Writes the ensemble events to the event file, until the shutdown.
    pub(crate) fn start_saving(self: &Arc<Self>, config: &Config) {
        let mut file = event_file(config);
        let mut writer = self.writer.lock();
        let spawned = MonitorThread::spawn("Event Writer", self, move |record| {
            let newest = record.newest_ensemble_sequence();
            file.save(record);
            record.handled.send_replace(newest);
            SAVE_RETRY_INTERVAL
        });
        *writer = spawned
            .inspect_err(|error| {
                tracing::warn!("cannot start the thread that saves events: {error}")
            })
            .ok();
    }

    /// Logs and records an event. In a flood, it is logged at DEBUG instead of `level`.
    pub(crate) fn emit(&self, level: Level, event: Event) {
        self.emit_and_report(level, event);
    }

    /// Like [`Self::emit`]. Returns whether the event was logged at `level`.
    pub(crate) fn emit_and_report(&self, level: Level, event: Event) -> bool {
        let is_admitted = self.limiter.lock().admit(&event, Instant::now());
        event.log(if is_admitted { level } else { Level::DEBUG });
        self.store(event);
        is_admitted
    }

    /// Logs the suppressed start of a session that has changed a znode, within a separate limit.
    pub(crate) fn log_writer(&self, event: &Event) {
        if self.limiter.lock().admit_writer(event, Instant::now()) {
            event.log(Level::INFO);
        }
    }

    /// Records an event that is logged elsewhere.
    pub(crate) fn store(&self, event: Event) {
        let is_saved = Category::of(&event) == Category::Ensemble;
        self.rings.lock().push(event);
        if is_saved && let Some(writer) = &*self.writer.lock() {
            writer.wake();
        }
    }

    /// Logs and records the refusal of a client that has not named a session.
    pub(crate) fn emit_refusal(
        &self,
        level: Level,
        client: SocketAddr,
        reason: RefusalReason,
        message: impl Into<Cow<'static, str>>,
    ) {
        self.emit(
            level,
            Event::new(EventKind::refused(reason), message).with_client(client),
        );
    }

    /// Logs and records a four-letter word that the whitelist denies, at most once per host and hour.
    pub(crate) fn emit_refused_word(&self, client: SocketAddr, word: &str) {
        /// The words that `oxkeeper` commands try, and can do without.
        const OWN_WORDS: [&str; 5] = ["conf", "cons", "gtmk", "hash", "mntr"];
        if OWN_WORDS.contains(&word) {
            return;
        }
        let message = format!("refused {word}, which is not in 4lw.commands.whitelist");
        let event = Event::new(EventKind::refused(RefusalReason::NotWhitelisted), message)
            .with_client(client);
        if self.rings.lock().push_refused_word(event.clone()) {
            event.log(Level::INFO);
        }
    }

    /// Adds the client that last disconnected from the event's session on this server, if any.
    pub(crate) fn with_last_client(&self, mut event: Event) -> Event {
        let rings = self.rings.lock();
        if let Some(last) = event.session.and_then(|id| rings.last_disconnection(id)) {
            (event.client, event.users) = (last.client, last.users.clone());
        }
        event
    }

    /// Logs the number of suppressed lines when that is due.
    pub(crate) fn on_tick(&self) {
        self.limiter.lock().on_tick(Instant::now());
    }

    pub(crate) fn on_shutdown(&self, has_failed: bool) {
        if !has_failed {
            let cause = self.stop_signal.get().map(|signal| format!(" by {signal}"));
            let message = format!("server stopped{}", cause.unwrap_or_default());
            self.store(Event::new(EventKind::ServerStopped, message));
        }
        self.limiter.lock().log_summary();
    }

    /// Waits until the event file has the events so far, for at most [`FLUSH_TIMEOUT`].
    pub(crate) async fn flush(&self) {
        let newest = self.newest_ensemble_sequence();
        let mut handled = self.handled.subscribe();
        if self.writer.lock().is_some() {
            let written = handled.wait_for(|handled| *handled >= newest);
            let _ = tokio::time::timeout(FLUSH_TIMEOUT, written).await;
        }
    }

    pub(crate) async fn stop_saving(&self) {
        self.flush().await;
        *self.writer.lock() = None;
    }

    fn newest_ensemble_sequence(&self) -> u64 {
        let rings = self.rings.lock();
        let newest = rings.ensemble_events().next_back();
        newest.map_or(0, |event| event.sequence)
    }

    /// Returns the matching events, oldest first.
    pub fn select(&self, is_wanted: impl Fn(&Event) -> bool) -> Vec<Event> {
        self.rings.lock().select(is_wanted)
    }

    /// Returns the last `limit` matching ensemble events, oldest first.
    pub fn select_ensemble(&self, limit: usize, is_wanted: impl Fn(&Event) -> bool) -> Vec<Event> {
        let rings = self.rings.lock();
        let newest = rings
            .ensemble_events()
            .rev()
            .filter(|event| is_wanted(event));
        let mut events: Vec<_> = newest.take(limit).cloned().collect();
        events.reverse();
        events
    }

    pub fn reach(&self) -> Reach {
        self.rings.lock().reach(self.started_ms)
    }
}

fn describe_start(earlier: &[Event]) -> &'static str {
    let last_boundary = earlier.iter().rfind(|event| {
        matches!(
            event.kind,
            EventKind::ServerStarted | EventKind::ServerStopped | EventKind::ServerFailed
        )
    });
    let has_ended = last_boundary.is_some_and(|event| event.kind != EventKind::ServerStarted);
    if has_ended || earlier.is_empty() {
        "server started"
    } else {
        "server started; the previous run has no recorded end, as after a kill, a crash or a power failure"
    }
}

fn event_file(config: &Config) -> EventFile {
    let member = config.ensemble.as_ref().map(|ensemble| ensemble.id);
    // A member that is started without its `server.N` lines keeps its events.
    let member = member.or_else(|| ox_config::read_my_id(&config.data_dir));
    EventFile::new(&config.data_dir, member.map(|id| id.0))
}
