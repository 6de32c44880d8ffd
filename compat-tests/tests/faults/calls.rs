//! Fails the k-th invocation of every disk system call, for every k, or kills the process there.
//! This covers first startup, writes, snapshots, log rolls and shutdown.
//!
//! Expected: the server exits or continues unaffected, and then restarts with every acknowledged
//! write. A failed log sync makes it exit with code 1, without retrying the sync or sending
//! anything more.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use compat_tests::ensemble::wait_for;
use compat_tests::faults::seeded_rng;
use compat_tests::faults::tracer::{
    AttachedTracer, FaultInjection, SyscallFault, SyscallTrace, require_strace, strace_wrapper,
};
use compat_tests::load::WriterProgress;
use compat_tests::server::{Server, ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::{SkipReason, count_from_env, print_line};
use compat_tests::wire::Client;
use rand::RngExt;
use rand::seq::SliceRandom;
use rustix::process::Signal;

use crate::faults::load::{EnsembleUnderLoad, three_voter_ensemble_builder};

/// The number of writes in one test run. With `SNAP_COUNT`, this is enough to trigger several
/// snapshots and log rolls.
const WRITES_PER_RUN: usize = 40;
const SNAP_COUNT: &str = "14";

/// How long a server may take to exit after a stop request or a failure.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);

/// The errors to inject, by system call.
const ERRORS_BY_SYSCALL: [(&str, &[&str]); 11] = [
    ("fsync", &["EIO", "ENOSPC"]),
    ("fdatasync", &["EIO", "ENOSPC"]),
    ("msync", &["EIO", "ENOSPC"]),
    ("rename", &["EIO", "ENOSPC"]),
    ("ftruncate", &["EIO"]),
    ("fallocate", &["ENOSPC", "EIO"]),
    ("openat", &["EIO", "EMFILE"]),
    ("pwrite64", &["ENOSPC", "EIO"]),
    ("pwritev", &["ENOSPC", "EIO"]),
    ("unlink", &["EIO"]),
    ("mkdir", &["ENOSPC"]),
];

/// Faults to inject into system calls on specific files, as (file, system call, errors). Each fault
/// is restricted to one file. Otherwise it would be triggered earlier, by a call on another file or
/// by a call that is not a disk operation.
const PER_FILE_SYSCALL_FAULTS: [(&str, &str, &[&str]); 6] = [
    ("tmp.snapshot.0", "write", &["EIO", "ENOSPC"]),
    ("tmp.log.1", "mmap", &["ENOMEM", "ENODEV"]),
    ("tmp.log.1", "pwrite64", &["EIO", "ENOSPC"]),
    // These calls come from the preallocation thread.
    ("log.1", "pwrite64", &["EIO", "ENOSPC"]),
    ("log.1", "fdatasync", &["EIO"]),
    ("log.1", "openat", &["EIO"]),
];

/// Injects system call failures into all server threads, beginning at startup.
pub(crate) fn every_syscall_fails_once() -> Result<(), SkipReason> {
    require_strace()?;
    let sweep = FaultInjectionSweep::new()?;
    let counts = sweep.count_syscalls(&sweep.home.path().join("counted"))?;
    let mut plan = Vec::new();
    for (call, errors) in ERRORS_BY_SYSCALL {
        plan.extend(build_injections(
            call,
            errors,
            counts.get(call).copied(),
            None,
        ));
    }
    for (file, call, errors) in PER_FILE_SYSCALL_FAULTS {
        plan.extend(build_injections(call, errors, Some(3), Some(file)));
    }
    sweep.run(plan, None)
}

/// Injects system call failures into the snapshot thread only. Other threads are excluded because
/// they would hit the same failures first and stop the server.
pub(crate) fn every_snapshot_syscall_fails_once() -> Result<(), SkipReason> {
    require_strace()?;
    let sweep = FaultInjectionSweep::new()?;
    let mut plan = Vec::new();
    for (call, errors) in [("write", &["ENOSPC", "EIO"][..])]
        .iter()
        .chain(&ERRORS_BY_SYSCALL)
    {
        // The number of calls that the thread makes for the few snapshots of a run.
        plan.extend(build_injections(call, errors, Some(6), None));
    }
    sweep.run(plan, Some("Snapshot Thread"))
}

/// Faults to inject into the system calls that access the epoch files during startup, leader
/// election and synchronization.
const EPOCH_FILE_SYSCALL_FAULTS: [(&str, &str, &[&str]); 8] = [
    ("acceptedEpoch.tmp", "openat", &["EIO"]),
    ("acceptedEpoch.tmp", "write", &["ENOSPC"]),
    ("acceptedEpoch.tmp", "fsync", &["EIO"]),
    ("acceptedEpoch.tmp", "rename", &["EIO"]),
    ("currentEpoch.tmp", "openat", &["EIO"]),
    ("currentEpoch.tmp", "write", &["ENOSPC"]),
    ("currentEpoch.tmp", "fsync", &["EIO"]),
    ("currentEpoch.tmp", "rename", &["EIO"]),
];

/// The number of injections per ensemble. Every restart writes a snapshot of the growing tree, so
/// one ensemble for all of them would need gigabytes.
const ROUNDS_PER_ENSEMBLE: usize = 34;

/// Injects system call failures into one ensemble member, beginning at startup.
pub(crate) fn every_member_syscall_fails_once() -> Result<(), SkipReason> {
    require_strace()?;
    let mut random = seeded_rng();
    let mut plan = Vec::new();
    for (call, errors) in ERRORS_BY_SYSCALL {
        plan.extend(build_injections(call, errors, Some(8), None));
    }
    for (file, call, errors) in EPOCH_FILE_SYSCALL_FAULTS {
        plan.extend(build_injections(call, errors, Some(2), Some(file)));
    }
    let planned = plan.len();
    plan.shuffle(&mut random);
    plan.truncate(count_from_env("OX_MEMBER_INJECTIONS", 4));
    let mut counts = ExitCounts::default();
    for injections in plan.chunks(ROUNDS_PER_ENSEMBLE) {
        inject_into_new_ensemble(injections, &mut random, &mut counts)?;
    }
    print_line(format!(
        "   {} of {planned} failures injected into a member ({} in log syncs), 0 failed \
         restarts; exit statuses: {:?}",
        plan.len(),
        counts.syncs,
        counts.exits
    ));
    Ok(())
}

/// Starts an ensemble and injects each failure into a random member. In every other round, all
/// three members restart, which begins a new epoch.
fn inject_into_new_ensemble(
    plan: &[FaultInjection],
    random: &mut rand::rngs::StdRng,
    counts: &mut ExitCounts,
) -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let mut loaded = EnsembleUnderLoad::start(&three_voter_ensemble_builder(), home.path())?;
    let binary = oxkeeper_binary().canonicalize().expect("the binary");
    for (round, injection) in plan.iter().enumerate() {
        loaded.run_writes(5);
        let sid = random.random_range(1..=3);
        let out = home.path().join(format!("trace-{round}"));
        let data = loaded.ensemble.data_dir(sid);
        let others: Vec<usize> = (1..=3).filter(|other| *other != sid).collect();
        let restarted = if round % 2 == 0 { &others[..] } else { &[] };
        loaded.ensemble.kill(sid);
        for other in restarted {
            loaded.ensemble.kill(*other);
            loaded.ensemble.start(*other)?;
        }
        let args = strace_wrapper(Some(injection), &data, &out);
        loaded
            .ensemble
            .start_with_wrapper(sid, &to_str_slices(&args))?;
        let pid = loaded.ensemble.server(sid).pid();
        // A process that is killed before strace has attached leaves no trace.
        wait_for("strace to start the server", || {
            let program = std::fs::read_link(format!("/proc/{pid}/exe"));
            let is_started = program.is_ok_and(|path| path == binary);
            (is_started || !loaded.ensemble.is_running(sid)).then_some(())
        });
        // The others continue, whatever happens to this one.
        loaded.run_writes(5);
        let deadline = Instant::now() + Duration::from_millis(random.random_range(100..800));
        wait_for("the time to kill the member", || {
            (deadline <= Instant::now() || !loaded.ensemble.is_running(sid)).then_some(())
        });
        // After a failed sync, the member must exit by itself, so the kill must not preempt that.
        let must_exit = SyscallTrace::read_partial(&out).has_failed_log_sync();
        let time_limit = if must_exit {
            EXIT_TIMEOUT
        } else {
            Duration::ZERO
        };
        let (status, log) = loaded.ensemble.wait_or_kill(sid, time_limit);
        assert!(!log.contains("panicked"), "{injection}:\n{log}");
        let trace = SyscallTrace::read(&out, pid);
        if trace.has_failed_log_sync() {
            counts.syncs += 1;
            let code = status.and_then(|status| status.code());
            let is_preempted = status.is_none() && !must_exit;
            // A failure during startup has a different exit code.
            assert!(
                is_preempted || code.is_some_and(|code| code != 0),
                "{injection}: {status:?}\n{log}"
            );
            let again = trace.repeated_syncs();
            assert!(again.is_empty(), "{injection}: {again:#?}");
        }
        let end = status.map_or("kept running".to_owned(), |status| status.to_string());
        *counts.exits.entry(end).or_default() += 1;
        std::fs::remove_file(&out).expect("remove the file");
        loaded.ensemble.start(sid)?;
        loaded.wait_for_recovery();
    }
    loaded.stop_and_verify(plan.len(), "failing calls of a member")?;
    Ok(())
}

fn build_injections(
    syscall: &str,
    errors: &[&'static str],
    call_count: Option<usize>,
    file: Option<&'static str>,
) -> Vec<FaultInjection> {
    let faults = errors.iter().map(|error| SyscallFault::Error(error));
    let faults: Vec<SyscallFault> = faults.chain([SyscallFault::Kill]).collect();
    let mut all = Vec::new();
    for when in 1..=call_count.unwrap_or_default() {
        for fault in &faults {
            all.push(FaultInjection {
                call: syscall.to_owned(),
                fault: fault.clone(),
                when: Some(when),
                file,
            });
        }
    }
    all
}

struct FaultInjectionSweep {
    home: tempfile::TempDir,
    random: std::cell::RefCell<rand::rngs::StdRng>,
}

/// Statistics of a fault injection run, including how many server processes ended with each exit
/// status.
#[derive(Default)]
struct ExitCounts {
    exits: BTreeMap<String, usize>,
    acknowledged: usize,
    syncs: usize,
    /// The number of injections that never triggered.
    missed: usize,
}

impl FaultInjectionSweep {
    fn new() -> Result<Self, SkipReason> {
        Ok(Self {
            home: tempfile::tempdir().expect("create a temporary directory"),
            random: std::cell::RefCell::new(seeded_rng()),
        })
    }

    fn server_setup(&self, dir: &Path) -> ServerSetup {
        ServerSetup::new(ServerKind::Oxkeeper, dir)
            .with_config("snapCount", SNAP_COUNT)
            .with_config("preAllocSize", "1024")
    }

    /// Counts how often the server makes each system call in a run without faults.
    fn count_syscalls(&self, dir: &Path) -> Result<BTreeMap<String, usize>, SkipReason> {
        let out = dir.join("trace");
        let setup = self.server_setup(dir);
        let server = setup
            .clone()
            .with_wrapper(&to_str_slices(&strace_wrapper(None, dir, &out)))
            .start()?;
        let written = WriterProgress::write_sequentially(server.address(), 0, WRITES_PER_RUN);
        assert_eq!(
            written.acknowledged_count(),
            WRITES_PER_RUN,
            "no fault was injected"
        );
        let pid = server.pid();
        server.terminate();
        Ok(SyscallTrace::read(&out, pid).max_call_counts())
    }

    /// Runs the planned fault injections in random order, stopping at the configured limit.
    fn run(
        &self,
        mut injections: Vec<FaultInjection>,
        thread: Option<&str>,
    ) -> Result<(), SkipReason> {
        let planned = injections.len();
        injections.shuffle(&mut self.random.borrow_mut());
        injections.truncate(count_from_env("OX_INJECTIONS", 12));
        let mut exits = ExitCounts::default();
        for (index, injection) in injections.iter().enumerate() {
            let dir = self.home.path().join(format!("run-{index}"));
            self.run_injection(&dir, injection, thread, &mut exits)?;
            std::fs::remove_dir_all(&dir).expect("remove the directory");
        }
        print_line(format!(
            "   {} of {planned} failures injected ({} in log syncs, {} never triggered), {} \
             acknowledged writes, 0 lost, 0 failed restarts; exit statuses: {:?}",
            injections.len(),
            exits.syncs,
            exits.missed,
            exits.acknowledged,
            exits.exits
        ));
        Ok(())
    }

    fn run_injection(
        &self,
        dir: &Path,
        injection: &FaultInjection,
        thread: Option<&str>,
        exits: &mut ExitCounts,
    ) -> Result<(), SkipReason> {
        let out = dir.join("trace");
        let setup = self.server_setup(dir);
        let traced = match thread {
            None => setup.clone().with_wrapper(&to_str_slices(&strace_wrapper(
                Some(injection),
                &setup.snapshot_dir(),
                &out,
            ))),
            Some(_) => setup.clone(),
        };
        let (written, end) = match traced.try_start()? {
            Err(refused) => (None, format!("exit {:?} at its start", refused.code)),
            Ok(server) => {
                let attached = thread.map(|thread| {
                    AttachedTracer::attach(&server, thread, injection, &setup.snapshot_dir(), &out)
                });
                let written =
                    WriterProgress::write_sequentially(server.address(), 0, WRITES_PER_RUN);
                let end = self.wait_for_exit(
                    server,
                    injection,
                    &written,
                    thread.is_none().then_some(&*out),
                    exits,
                );
                drop(attached);
                (Some(written), end)
            }
        };
        *exits.exits.entry(end).or_default() += 1;
        // Without faults it must start, whatever happened to the files.
        let server = setup.start()?;
        if let Some(written) = written {
            written.assert_writes_present(&mut Client::connect(server.address()));
            exits.acknowledged += written.acknowledged_count();
        }
        server.kill();
        Ok(())
    }

    /// Waits until a server has exited, and returns a description of its exit status.
    fn wait_for_exit(
        &self,
        server: Server,
        injection: &FaultInjection,
        written: &WriterProgress,
        trace_path: Option<&Path>,
        exits: &mut ExitCounts,
    ) -> String {
        let pid = server.pid();
        if written.acknowledged_count() == WRITES_PER_RUN {
            server.send_signal(Signal::TERM);
        }
        let (status, log) = server.wait_for_exit(EXIT_TIMEOUT);
        let Some(status) = status else {
            panic!(
                "{injection}: the server hangs after {} writes:\n{log}",
                written.acknowledged_count()
            );
        };
        assert!(!log.contains("panicked"), "{injection}:\n{log}");
        let Some(trace_path) = trace_path else {
            return status.to_string();
        };
        let trace = SyscallTrace::read(trace_path, pid);
        exits.missed += usize::from(
            trace.first_injected_call().is_none() && injection.fault != SyscallFault::Kill,
        );
        if trace.has_failed_log_sync() {
            exits.syncs += 1;
            assert_eq!(status.code(), Some(1), "{injection}:\n{log}");
            let wrong = trace.calls_after_failed_sync();
            assert!(
                wrong.is_empty(),
                "{injection}: after {:?}: {wrong:#?}",
                trace.first_injected_call()
            );
        }
        status.to_string()
    }
}

fn to_str_slices(strings: &[String]) -> Vec<&str> {
    strings.iter().map(String::as_str).collect()
}
