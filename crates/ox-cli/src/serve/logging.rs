//! Sets up the server log: its level, its format and its outputs.

use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ox_config::{Config, ConfigWarning, LogLevel, LoggingSettings};
use ox_server::RollingFile;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::{EnvFilter, Registry, reload};

use super::log_format::{FieldFormatter, LogLayout};
use super::log_output::LogOutput;

/// How long an exiting process waits for buffered log lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

static OUTPUTS: OnceLock<Outputs> = OnceLock::new();

struct Outputs {
    stdout: Option<Arc<LogOutput>>,
    file: Option<Arc<LogOutput>>,
    is_stdout_muted: AtomicBool,
    /// Whether the file's buffer can hold lines that standard output has not received.
    was_stdout_muted: AtomicBool,
}

impl Outputs {
    /// Passes lines that the file has not accepted to standard output, if that was muted.
    fn fall_back_to_stdout(&self, lines: &[u8]) {
        if self.was_stdout_muted.load(Ordering::Relaxed)
            && let Some(stdout) = &self.stdout
        {
            stdout.push(lines);
        }
    }
}

/// A handle that changes the log level.
pub(super) struct LogFilter(reload::Handle<EnvFilter, Registry>);

impl LogFilter {
    /// Applies the level of `settings`. Runs `log` under the more verbose of the old and the new
    /// level.
    pub(super) fn set_level_and_log(&self, settings: &LoggingSettings, log: impl FnOnce()) {
        let filter = build_filter(settings);
        let is_quieter = filter
            .max_level_hint()
            .is_some_and(|it| it < LevelFilter::current());
        // This fails only if another subscriber is installed.
        let set_level = || drop(self.0.reload(filter));
        if is_quieter {
            log();
            set_level();
        } else {
            set_level();
            log();
        }
    }
}

/// Installs the global subscriber, which logs to standard output and to the optional log file.
pub(super) fn init_logging(settings: &LoggingSettings) -> LogFilter {
    let stdout = LogOutput::start("standard output".to_owned(), |lines| {
        let mut stdout = io::stdout().lock();
        stdout.write_all(lines).and_then(|()| stdout.flush())
    });
    let stdout = stdout.inspect_err(|error| eprintln!("cannot start the log thread: {error}"));
    let path = settings.file.as_deref();
    let duplicate = path.filter(|path| is_standard_output(path).unwrap_or(false));
    let path = path.filter(|_| duplicate.is_none());
    let (file, failure) = match path.map(|it| (it, start_file_output(it))) {
        Some((_, Ok(file))) => (Some(file), None),
        Some((path, Err(error))) => (None, Some((path, error))),
        None => (None, None),
    };
    OUTPUTS.get_or_init(|| Outputs {
        stdout: stdout.ok(),
        file,
        is_stdout_muted: AtomicBool::new(false),
        was_stdout_muted: AtomicBool::new(false),
    });

    let (filter, handle) = reload::Layer::new(build_filter(settings));
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .with_writer(|| AllOutputs)
        .fmt_fields(FieldFormatter)
        .event_format(LogLayout(settings.format));
    // If a subscriber is already installed, keep it.
    let _ = tracing::subscriber::set_global_default(Registry::default().with(filter).with(lines));

    let report_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        flush();
        report_panic(panic);
    }));
    if let Some((path, error)) = failure {
        let path = path.display();
        tracing::warn!("cannot open the log file {path}, logging only to standard output: {error}");
    }
    if let Some(path) = duplicate {
        tracing::info!(
            "the log file {} is also standard output: writing each line once, without rotation",
            path.display()
        );
    }
    LogFilter(handle)
}

/// Stops logging to standard output, except for the lines that the log file does not accept.
pub(super) fn mute_standard_output(file: &Path) {
    if let Some(outputs) = OUTPUTS.get().filter(|outputs| outputs.file.is_some()) {
        tracing::info!("the log continues only in {}", file.display());
        outputs.was_stdout_muted.store(true, Ordering::Relaxed);
        outputs.is_stdout_muted.store(true, Ordering::Relaxed);
    }
}

/// Resumes logging to standard output.
pub(super) fn unmute_standard_output() {
    if let Some(outputs) = OUTPUTS.get() {
        outputs.is_stdout_muted.store(false, Ordering::Relaxed);
    }
}

/// Returns the log file if it replaces standard output once the server has started.
pub(super) fn exclusive_log_file(config: &Config) -> Option<PathBuf> {
    // Nothing rotates a file that a launcher has redirected standard output to.
    let is_redirected = stdout_metadata().is_ok_and(|stdout| stdout.is_file());
    if config.logs_only_to_file() || (is_redirected && !config.has_console_appender()) {
        config.logging.file.clone()
    } else {
        None
    }
}

fn stdout_metadata() -> io::Result<Metadata> {
    File::from(io::stdout().as_fd().try_clone_to_owned()?).metadata()
}

fn is_standard_output(path: &Path) -> io::Result<bool> {
    let stdout = stdout_metadata()?;
    let file = fs::metadata(path)?;
    Ok((file.dev(), file.ino()) == (stdout.dev(), stdout.ino()))
}

fn start_file_output(path: &Path) -> io::Result<Arc<LogOutput>> {
    let mut file = RollingFile::open(path)?;
    LogOutput::start(path.display().to_string(), move |lines| {
        file.append_lines(lines).inspect_err(|_| {
            if let Some(outputs) = OUTPUTS.get() {
                outputs.fall_back_to_stdout(lines);
            }
        })
    })
}

/// Returns the filter for `logLevel`, `RUST_LOG` or the root logger, in that order of precedence.
fn build_filter(settings: &LoggingSettings) -> EnvFilter {
    if settings.level.is_none()
        && let Ok(filter) = EnvFilter::try_from_default_env()
    {
        return filter;
    }
    EnvFilter::new(match settings.level.unwrap_or(settings.root_logger_level) {
        LogLevel::Trace => "trace",
        LogLevel::Debug => "debug",
        LogLevel::Info => "info",
        LogLevel::Warn => "warn",
        LogLevel::Error => "error",
        LogLevel::Off => "off",
    })
}

/// Waits until the buffered lines are written, for at most [`FLUSH_TIMEOUT`].
pub(super) fn flush() {
    let deadline = Instant::now() + FLUSH_TIMEOUT;
    let outputs = OUTPUTS.get().into_iter();
    // The file comes first, because its failed lines go to standard output.
    for output in outputs.flat_map(|outputs| outputs.file.iter().chain(&outputs.stdout)) {
        output.flush(deadline);
    }
}

/// Passes each line to every output. The subscriber writes a complete line per call.
struct AllOutputs;

impl Write for AllOutputs {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(outputs) = OUTPUTS.get() {
            let is_muted = outputs.is_stdout_muted.load(Ordering::Relaxed);
            let is_in_file = outputs.file.as_ref().is_some_and(|file| file.push(line));
            if !(is_muted && is_in_file)
                && let Some(stdout) = &outputs.stdout
            {
                stdout.push(line);
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Logs the errors that prevent startup, and prints them to standard error.
pub(super) fn report_startup_errors(errors: &[String]) {
    for error in errors {
        tracing::error!("{error}");
    }
    // Both streams often share a file, in which the lines would otherwise be interleaved.
    flush();
    for error in errors {
        eprintln!("{error}");
    }
}

pub(super) fn log_warnings(warnings: &[ConfigWarning]) {
    for warning in warnings {
        if warning.severe {
            tracing::error!("{warning}");
        } else {
            tracing::warn!("{warning}");
        }
    }
}
