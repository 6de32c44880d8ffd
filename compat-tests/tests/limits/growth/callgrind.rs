//! A server under callgrind, whose instructions are counted for one operation at a time.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use compat_tests::cache::require_command;
use compat_tests::ensemble::wait_for;
use compat_tests::programs::assert_succeeds;
use compat_tests::server::{Server, ServerSetup};
use compat_tests::suite::SkipReason;
use rustix::process::Signal;

pub(super) struct ProfiledServer {
    pub(super) server: Server,
    /// The directory to which callgrind writes.
    dumps: PathBuf,
}

impl ProfiledServer {
    pub(super) fn start(setup: ServerSetup) -> Result<Self, SkipReason> {
        require_command("valgrind")?;
        let dumps = setup.home_dir().join("callgrind");
        fs::create_dir(&dumps).expect("create the directory");
        let output = format!("--callgrind-out-file={}/out", dumps.display());
        let wrapper = [&ox_launch::CALLGRIND[..], &["--instr-atstart=no", &output]].concat();
        let server = setup.with_wrapper(&wrapper).start()?;
        Ok(Self { server, dumps })
    }

    /// Resets the count, once the server has finished its earlier work.
    pub(super) fn start_counting(&self) {
        self.wait_until_idle();
        self.send_command(&["instrumentation", "on"]);
        self.send_command(&["zero"]);
    }

    /// Returns the number of instructions since [`Self::start_counting`], and moves their profile
    /// to `profile`.
    pub(super) fn finish_counting(&self, profile: &Path) -> u64 {
        self.wait_until_idle();
        self.send_command(&["dump"]);
        let mut files = fs::read_dir(&self.dumps).expect("list the directory");
        // Dumps are numbered. The file without a number is written at exit.
        let dump = files.find_map(|file| Some(file.ok()?.path()).filter(|it| !it.ends_with("out")));
        let dump = dump.expect("callgrind has written a profile");
        let text = fs::read_to_string(&dump).expect("read the profile");
        fs::remove_file(dump).expect("remove the file");
        fs::write(profile, &text).expect("write the profile");
        let mut totals = text.lines().filter_map(|it| it.strip_prefix("totals: "));
        let total = totals.next().and_then(|total| total.parse().ok());
        total.expect("the profile has a total")
    }

    /// Makes the server several times faster until the next count. It costs about a second, because
    /// valgrind translates all code again.
    pub(super) fn suspend_profiling(&self) {
        self.send_command(&["instrumentation", "off"]);
    }

    /// Runs `action` while the server is stopped. The server then finds all input at once, so its
    /// batches, and with them its instruction count, do not depend on the load of the machine.
    pub(super) fn while_paused<T>(&self, action: impl FnOnce() -> T) -> T {
        self.server.send_signal(Signal::STOP);
        wait_for("the server to stop", || {
            self.server.is_stopped().then_some(())
        });
        let result = action();
        self.server.send_signal(Signal::CONT);
        result
    }

    /// Waits for work that follows the last response. Asking the server would add to the count.
    fn wait_until_idle(&self) {
        let tasks = format!("/proc/{}/task", self.server.pid());
        let is_sleeping = |thread: fs::DirEntry| {
            let status = fs::read_to_string(thread.path().join("status"));
            status.is_ok_and(|status| status.contains("State:\tS"))
        };
        // One pass can miss work that moves from one thread to another.
        let mut idle_passes = 0;
        wait_for("the server to be idle", || {
            let threads = fs::read_dir(&tasks).expect("list the threads");
            let is_idle = threads.flatten().all(is_sleeping);
            idle_passes = if is_idle { idle_passes + 1 } else { 0 };
            (idle_passes == 3).then_some(())
        });
    }

    fn send_command(&self, words: &[&str]) {
        let pid = format!("--pid={}", self.server.pid());
        assert_succeeds(Command::new("vgdb").arg(pid).args(words));
    }
}
