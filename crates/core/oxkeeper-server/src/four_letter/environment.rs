//! `envi`: the runtime environment.
//!
//! The keys match Apache ZooKeeper's. JVM-specific keys have its placeholder for unknown values.
//! Source: operations.md 3.2.

use ox_metrics::{REPORTED_VERSION, process};

/// Information about the host and the server process. Unknown values are empty strings, and memory
/// sizes are in bytes.
#[derive(Clone, Debug)]
pub struct RuntimeEnvironment {
    /// The host name.
    pub host_name: String,
    /// The operating system, such as `Linux`.
    pub os_name: String,
    /// The CPU architecture, as Java names it.
    pub os_arch: String,
    /// The kernel release.
    pub os_version: String,
    /// The user that runs the server.
    pub user_name: String,
    /// The user's home directory.
    pub user_home: String,
    /// The working directory.
    pub user_dir: String,
    /// The memory limit of the process.
    pub memory_limit: u64,
    /// The memory usage of the process.
    pub memory_used: u64,
}

impl RuntimeEnvironment {
    /// Returns the environment of the current process.
    pub fn current() -> Self {
        let system = rustix::system::uname();
        let text = |text: &std::ffi::CStr| text.to_string_lossy().into_owned();
        let arch = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            arch => arch,
        };
        let directory = std::env::current_dir().unwrap_or_default();
        Self {
            host_name: text(system.nodename()),
            os_name: text(system.sysname()),
            os_arch: arch.to_owned(),
            os_version: text(system.release()),
            user_name: process::user_name().unwrap_or_default(),
            user_home: std::env::var("HOME").unwrap_or_default(),
            user_dir: directory.to_string_lossy().into_owned(),
            memory_limit: process::memory_limit(),
            memory_used: process::memory_used().unwrap_or(0),
        }
    }
}

impl RuntimeEnvironment {
    /// Returns the environment as key-value pairs, using Apache ZooKeeper's key names.
    pub fn to_key_value_pairs(&self) -> Vec<(&'static str, String)> {
        const UNKNOWN_VALUE: &str = "<NA>";
        let free = self.memory_limit.saturating_sub(self.memory_used);
        let entries = [
            ("zookeeper.version", REPORTED_VERSION),
            ("host.name", &self.host_name),
            ("java.version", UNKNOWN_VALUE),
            ("java.vendor", UNKNOWN_VALUE),
            ("java.home", UNKNOWN_VALUE),
            ("java.class.path", UNKNOWN_VALUE),
            ("java.library.path", UNKNOWN_VALUE),
            ("java.io.tmpdir", UNKNOWN_VALUE),
            ("java.compiler", UNKNOWN_VALUE),
            ("os.name", &self.os_name),
            ("os.arch", &self.os_arch),
            ("os.version", &self.os_version),
            ("user.name", &self.user_name),
            ("user.home", &self.user_home),
            ("user.dir", &self.user_dir),
            ("jvm.memory.free", &format_mebibytes(free)),
            ("jvm.memory.max", &format_mebibytes(self.memory_limit)),
            ("jvm.memory.total", &format_mebibytes(self.memory_used)),
        ];
        let known = |value: &str| {
            if value.is_empty() {
                UNKNOWN_VALUE
            } else {
                value
            }
            .to_owned()
        };
        entries.map(|(key, value)| (key, known(value))).to_vec()
    }
}

/// Formats the response to the `envi` command.
pub fn format_envi_response(environment: &RuntimeEnvironment) -> String {
    let entries = environment.to_key_value_pairs().into_iter();
    let lines = entries.map(|(key, value)| format!("{key}={value}\n"));
    "Environment:\n".to_owned() + &lines.collect::<String>()
}

fn format_mebibytes(bytes: u64) -> String {
    format!("{}MB", bytes >> 20)
}
