//! Injects system call failures with `strace`, either as a wrapper or attached to one thread.
//!
//! `strace` counts calls per thread, so "the third fsync" affects every thread that makes three.
//! The trace shows what the server did after the failure.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use ox_launch::{Process, wait_for};

use super::run;
use crate::cache;
use crate::server::Server;
use crate::suite::SkipReason;

/// The fault to inject into a system call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyscallFault {
    /// The call fails with this error and has no effect.
    Error(&'static str),
    /// The process is killed when it enters the call.
    Kill,
    /// The call is delayed by this many microseconds.
    Delay(u64),
}

/// A fault, and the system calls into which `strace` injects it.
#[derive(Clone, Debug)]
pub struct FaultInjection {
    /// The name of the system call, or several names separated by commas.
    pub call: String,
    pub fault: SyscallFault,
    /// Which invocation of the system call is affected, counted per thread from 1. `None` affects
    /// every invocation.
    pub when: Option<usize>,
    /// Restricts the injection to calls on this data file.
    pub file: Option<&'static str>,
}

impl std::fmt::Display for FaultInjection {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            call, fault, when, ..
        } = self;
        let when = when.map_or("every".to_owned(), |when| format!("#{when}"));
        write!(formatter, "{when} {call}: {fault:?}")?;
        self.file
            .map_or(Ok(()), |name| write!(formatter, " on {name}"))
    }
}

impl FaultInjection {
    /// Returns the `strace` arguments for this injection, except for the list of traced calls.
    /// Network sends to clients are also traced.
    fn strace_args(&self, data_dir: &Path, trace_path: &Path) -> Vec<String> {
        let Self { call, fault, .. } = self;
        let what = match fault {
            SyscallFault::Error(name) => format!("error={name}"),
            SyscallFault::Kill => "signal=KILL".to_owned(),
            SyscallFault::Delay(microseconds) => format!("delay_enter={microseconds}"),
        };
        let when = self
            .when
            .map_or(String::new(), |when| format!(":when={when}"));
        let mut args: Vec<String> = ["-yy", "-q", "-o"].map(str::to_owned).into();
        args.push(trace_path.display().to_string());
        args.extend([
            "-e".to_owned(),
            format!("trace={TRACED_CALLS},sendto,{call}"),
        ]);
        args.extend(["-e".to_owned(), format!("inject={call}:{what}{when}")]);
        if let Some(name) = self.file {
            args.extend(["-P".to_owned(), data_dir.join(name).display().to_string()]);
        }
        args
    }
}

/// The system calls that `strace` records: those that modify a disk or open files.
const TRACED_CALLS: &str = "fsync,fdatasync,msync,rename,ftruncate,fallocate,openat,pwrite64,pwritev,\
                      write,unlink,unlinkat,mkdir,mmap,flock";

/// Returns an error that skips the test if `strace` cannot trace processes on this machine.
pub fn require_strace() -> Result<(), SkipReason> {
    cache::require_command("strace")?;
    match run(&["strace", "-o", "/dev/null", "true"]) {
        Ok(_) => Ok(()),
        Err(error) => Err(SkipReason(format!("cannot trace processes: {error}"))),
    }
}

/// Returns a wrapper command that traces all threads of a server, which remains a direct child
/// process. `data_dir` is the directory of its snapshots and logs.
pub fn strace_wrapper(
    injection: Option<&FaultInjection>,
    data_dir: &Path,
    trace_path: &Path,
) -> Vec<String> {
    let mut args: Vec<String> = ["strace", "-D", "-f"].map(str::to_owned).into();
    match injection {
        Some(injection) => args.extend(injection.strace_args(data_dir, trace_path)),
        None => {
            let trace_path = trace_path.display().to_string();
            let traced = format!("trace={TRACED_CALLS}");
            args.extend(["-yy", "-q", "-o", &trace_path, "-e", &traced].map(str::to_owned));
        }
    }
    args
}

/// An `strace` process attached to a running server. It is killed on drop.
#[derive(Debug)]
pub struct AttachedTracer {
    _strace: Process,
}

impl AttachedTracer {
    /// Attaches to the thread with this name.
    #[track_caller]
    pub fn attach(
        server: &Server,
        thread: &str,
        injection: &FaultInjection,
        data_dir: &Path,
        trace_path: &Path,
    ) -> Self {
        let task = wait_for("the thread", || thread_id(server.pid(), thread));
        let args = injection.strace_args(data_dir, trace_path);
        Self::spawn(&task.to_string(), args, trace_path)
    }

    /// Attaches to all present and future threads.
    #[track_caller]
    pub fn attach_to_process(
        server: &Server,
        injection: &FaultInjection,
        data_dir: &Path,
        trace_path: &Path,
    ) -> Self {
        let mut args = injection.strace_args(data_dir, trace_path);
        args.push("-f".to_owned());
        Self::spawn(&server.pid().to_string(), args, trace_path)
    }

    #[track_caller]
    fn spawn(task: &str, mut args: Vec<String>, trace_path: &Path) -> Self {
        args.retain(|arg| arg != "-q");
        let messages = trace_path.with_added_extension("stderr");
        let mut command = Command::new("strace");
        command.args(["-p", task]).args(args);
        let strace = Process::spawn(&mut command, &messages).expect("start strace");
        // `TracerPid` is set earlier, while the thread can still make untraced calls.
        strace.wait_for_log("attached");
        Self { _strace: strace }
    }
}

fn thread_id(pid: u32, name: &str) -> Option<u32> {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).expect("list the directory");
    let mut threads = threads.flatten();
    let found = threads.find(|thread| {
        let comm = fs::read_to_string(thread.path().join("comm")).unwrap_or_default();
        comm.trim() == name
    });
    found?.file_name().to_string_lossy().parse().ok()
}

/// The output of `strace`.
#[derive(Clone, Debug)]
pub struct SyscallTrace {
    lines: Vec<String>,
}

/// The calls that make a file durable.
const SYNC_CALLS: [&str; 3] = ["fsync(", "fdatasync(", "msync("];

impl SyscallTrace {
    /// Reads the trace of a server that has exited.
    #[track_caller]
    pub fn read(trace_path: &Path, pid: u32) -> Self {
        let pid = pid.to_string();
        let end = |line: &str| {
            let rest = line.strip_prefix(&pid).unwrap_or_default();
            rest.trim_start().starts_with("+++ ")
        };
        Self::parse(&wait_for("strace to finish", || {
            Some(read_trace_file(trace_path)).filter(|text| text.lines().any(end))
        }))
    }

    /// Reads the calls that a server, which may still be running, has made so far.
    pub fn read_partial(trace_path: &Path) -> Self {
        Self::parse(&read_trace_file(trace_path))
    }

    fn parse(text: &str) -> Self {
        // An interrupted call is printed on two lines, and the second has the result.
        let mut started: BTreeMap<String, String> = BTreeMap::new();
        let mut lines = Vec::new();
        for line in text.lines() {
            let (thread, call) = line.split_once(' ').unwrap_or((line, ""));
            let call = call.trim_start();
            if let Some(begin) = call.strip_suffix(" <unfinished ...>") {
                started.insert(thread.to_owned(), begin.to_owned());
            } else if let Some((_, end)) = call.split_once(" resumed>") {
                let begin = started.remove(thread).unwrap_or_default();
                lines.push(format!("{thread} {begin}{end}"));
            } else {
                lines.push(format!("{thread} {call}"));
            }
        }
        Self { lines }
    }

    /// Returns, for each system call, the highest number of times that any one thread invoked it.
    pub fn max_call_counts(&self) -> BTreeMap<String, usize> {
        let mut by_thread: BTreeMap<(&str, &str), usize> = BTreeMap::new();
        for line in &self.lines {
            if let Some((thread, rest)) = line.split_once(' ')
                && let Some((call, _)) = rest.split_once('(')
            {
                *by_thread.entry((call, thread)).or_default() += 1;
            }
        }
        let mut counts = BTreeMap::new();
        for ((call, _), count) in by_thread {
            let most = counts.entry(call.to_owned()).or_default();
            *most = count.max(*most);
        }
        counts
    }

    /// Returns the first call into which a failure was injected.
    pub fn first_injected_call(&self) -> Option<&str> {
        self.first_injected_call_index()
            .map(|at| self.lines[at].as_str())
    }

    fn first_injected_call_index(&self) -> Option<usize> {
        self.lines
            .iter()
            .position(|line| line.contains("(INJECTED)"))
    }

    /// Returns whether the injected failure hit a sync of the transaction log or of
    /// `oxkeeper.synced`, the file that records how much of the log has been fsynced.
    pub fn has_failed_log_sync(&self) -> bool {
        self.first_injected_call().is_some_and(|line| {
            let of_log = line.contains("log.") || line.contains("oxkeeper.synced");
            SYNC_CALLS.iter().any(|call| line.contains(call)) && (of_log || line.contains("msync("))
        })
    }

    /// Returns the forbidden system calls that the server made after a failed fsync. Retrying the
    /// fsync and sending data over the network are both forbidden.
    pub fn calls_after_failed_sync(&self) -> Vec<&str> {
        let mut wrong = self.repeated_syncs();
        let reported = |line: &&str| line.contains("sendto(") && !line.contains("= -1");
        wrong.extend(self.calls_after_injection().filter(reported));
        wrong
    }

    /// Returns the traced system calls that retry the failed fsync on the same file.
    ///
    /// The log writer and the zero-fill thread sync the log concurrently, each through its own
    /// descriptor, to which Linux reports errors separately. Another thread's sync through another
    /// descriptor is therefore a retry only if the file has been reopened since the failure.
    pub fn repeated_syncs(&self) -> Vec<&str> {
        let failed = self.first_injected_call().unwrap_or_default();
        let target = parse_call_target(failed);
        let is_concurrent = |line: &str| {
            let callers = parse_caller(line).zip(parse_caller(failed));
            callers.is_some_and(|(ours, theirs)| ours.0 != theirs.0 && ours.1 != theirs.1)
        };
        let mut is_reopened = false;
        let mut repeated = Vec::new();
        for line in self.calls_after_injection() {
            is_reopened |=
                line.contains("openat(") && target.is_some_and(|file| line.contains(file));
            let is_sync = SYNC_CALLS.iter().any(|call| line.contains(call));
            if is_sync && parse_call_target(line) == target && (is_reopened || !is_concurrent(line))
            {
                repeated.push(line);
            }
        }
        repeated
    }

    fn calls_after_injection(&self) -> impl Iterator<Item = &str> {
        let first = self
            .first_injected_call_index()
            .map_or(self.lines.len(), |at| at + 1);
        self.lines[first..].iter().map(String::as_str)
    }
}

fn read_trace_file(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// Returns the file path in an `strace` line such as `fsync(4</dir/file>)`, or the address in a
/// line such as `msync(0x7f00, 20)`.
fn parse_call_target(line: &str) -> Option<&str> {
    let (_, arguments) = line.split_once('(')?;
    match arguments.split_once('<') {
        Some((_, rest)) => rest.split_once('>').map(|(file, _)| file),
        None => arguments.split_once(',').map(|(address, _)| address),
    }
}

/// Returns the thread and the descriptor in an `strace` line such as `10 fsync(4</dir/file>)`.
fn parse_caller(line: &str) -> Option<(&str, u32)> {
    let (thread, call) = line.split_once(' ')?;
    let (descriptor, _) = call.split_once('(')?.1.split_once('<')?;
    Some((thread, descriptor.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_TRACE: &str = "\
10 fsync(4</d/version-2>) = 0
11 fdatasync(5</d/version-2/log.1> <unfinished ...>
10 write(1</d/out>, \"x\", 1) = 1
11 <... fdatasync resumed>) = -1 EIO (Input/output error) (INJECTED)
11 write(1</d/out>, \"x\", 1) = 1
10 +++ exited with 1 +++
";

    #[test]
    fn detects_forbidden_calls_after_a_failed_sync() {
        let trace = SyscallTrace::parse(SAMPLE_TRACE);
        assert!(trace.has_failed_log_sync());
        assert_eq!(trace.calls_after_failed_sync(), [""; 0]);
        let again = SAMPLE_TRACE.replace(
            "11 write",
            "11 fdatasync(5</d/version-2/log.1>) = 0\n11 write",
        );
        assert_eq!(
            SyscallTrace::parse(&again).calls_after_failed_sync().len(),
            1
        );
        let reported = SAMPLE_TRACE.replace(
            "11 write",
            "10 sendto(9<TCP:[a->b]>, \"x\", 1) = 1\n11 write",
        );
        assert_eq!(
            SyscallTrace::parse(&reported)
                .calls_after_failed_sync()
                .len(),
            1
        );
    }

    #[test]
    fn only_a_concurrent_sync_through_another_descriptor_is_not_a_retry() {
        let reopen =
            "12 openat(AT_FDCWD</>, \"/d/version-2/log.1\", O_RDWR) = 6</d/version-2/log.1>";
        for (before, thread, descriptor, retries) in [
            ("", 12, 6, 0),
            ("", 12, 5, 1),
            ("", 11, 6, 1),
            (reopen, 12, 6, 1),
        ] {
            let calls =
                format!("{before}\n{thread} fdatasync({descriptor}</d/version-2/log.1>) = 0");
            let trace = SyscallTrace::parse(&format!("{SAMPLE_TRACE}{calls}"));
            assert_eq!(trace.repeated_syncs().len(), retries, "{calls}");
        }
    }

    #[test]
    fn calls_are_counted_by_thread() {
        let counts = SyscallTrace::parse(SAMPLE_TRACE).max_call_counts();
        assert_eq!((counts["fsync"], counts["write"]), (1, 1));
    }
}
