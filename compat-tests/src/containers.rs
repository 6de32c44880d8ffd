//! Builds container images from the binary under test, and runs them with podman.
//!
//! Invariant: containers can reach only each other. They use an internal network in the test's
//! namespace, and resolve names through a shared hosts file instead of DNS.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};

use crate::cache;
use crate::faults::{self, namespaces};
use crate::output::{Capture as _, CommandOutput};
use crate::programs::{assert_succeeds, command_with_timeout};
use crate::server::oxkeeper_binary;
use crate::suite::{self, SkipReason, TestCase, print_line};
use crate::wire::Client;

pub const DROP_IN_IMAGE: &str = concat!("localhost/oxkeeper:", env!("CARGO_PKG_VERSION"));
pub const MINIMAL_IMAGE: &str =
    concat!("localhost/oxkeeper:", env!("CARGO_PKG_VERSION"), "-minimal");

const ENABLE_VAR: &str = "OX_CONTAINERS";
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
const CLIENT_PORT: u16 = 2181;

static PODMAN_ENGINE: OnceLock<Result<PodmanEngine, SkipReason>> = OnceLock::new();

/// Runs each container test in its own namespaces, which hold the mounts and the network of its
/// [`engine`].
pub fn in_namespaces(tests: Vec<TestCase>) -> Vec<TestCase> {
    match std::env::var_os(ENABLE_VAR) {
        Some(_) => suite::with_setup(namespaces::reexec_in_namespaces, tests),
        None => tests,
    }
}

/// Returns the test's podman engine. The first call builds both container images.
pub fn engine() -> Result<&'static PodmanEngine, SkipReason> {
    PODMAN_ENGINE
        .get_or_init(PodmanEngine::build)
        .as_ref()
        .map_err(SkipReason::clone)
}

/// Waits until the condition holds.
#[track_caller]
pub fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    let end = Instant::now() + WAIT_TIMEOUT;
    let mut pause = Duration::from_millis(1);
    while !condition() {
        assert!(
            Instant::now() < end,
            "timed out waiting until {description}"
        );
        std::thread::sleep(pause);
        pause = Duration::from_millis(500).min(pause + pause / 4);
    }
}

pub struct PodmanEngine {
    store: PathBuf,
    /// The last octet of the next container IP address. Addresses are never reused.
    next: AtomicU8,
    names: Mutex<BTreeMap<Ipv4Addr, String>>,
    is_static: bool,
}

impl PodmanEngine {
    fn build() -> Result<Self, SkipReason> {
        if std::env::var_os(ENABLE_VAR).is_none() {
            return Err(SkipReason(
                "container tests run only with `make compat-images`".into(),
            ));
        }
        faults::require_root_and_commands(&["podman", "runc", "iptables"])?;
        if std::env::var_os("OX_ENCLOSED").is_none() {
            return Err(SkipReason(
                "podman cannot run: cannot create namespaces".into(),
            ));
        }
        let base = cache::cache_dir().join("base-image/base.tar");
        if !base.exists() {
            return Err(SkipReason(
                "no base image: run compat-tests/fetch.sh images".into(),
            ));
        }
        // Podman records allocated addresses here, regardless of its storage location.
        fs::create_dir_all("/run/containers").expect("create the directory");
        assert_succeeds(Command::new("mount").args(["-t", "tmpfs", "tmpfs", "/run/containers"]));
        // Otherwise a client in this namespace waits two minutes for a container that is gone.
        fs::write("/proc/sys/net/ipv4/tcp_syn_retries", "1").expect("write the file");
        let binary = oxkeeper_binary();
        let store = tempfile::tempdir().expect("create a temporary directory");
        let mut build = Command::new(cache::repository_root().join("docker/image/build.sh"));
        assert_succeeds(
            build
                .args([store.path(), &binary, &base])
                .arg(env!("CARGO_PKG_VERSION")),
        );
        let engine = Self {
            store: store.keep(),
            next: AtomicU8::new(2),
            names: Mutex::default(),
            is_static: !Command::new("ldd")
                .arg(binary)
                .capture()
                .text()
                .contains("libc.so"),
        };
        let network = "network create --internal --disable-dns --subnet=10.89.0.0/24 --gateway=10.89.0.1 test";
        assert_succeeds(engine.podman_command().args(network.split(' ')));
        Ok(engine)
    }

    pub fn podman_command(&self) -> Command {
        let mut command = command_with_timeout(
            WAIT_TIMEOUT,
            cache::repository_root().join("docker/image/podman.sh"),
        );
        command.arg(&self.store);
        command
    }

    /// Starts a container with the given host name and `podman run` options.
    #[track_caller]
    pub fn run(
        &'static self,
        host: &str,
        options: &[&str],
        image: &str,
        command: &[&str],
    ) -> Container {
        let ip = Ipv4Addr::new(10, 89, 0, self.next.fetch_add(1, Ordering::Relaxed));
        let short = host.split('.').next().unwrap_or(host);
        self.set_host_name(ip, Some(format!("{host} {short}")));
        let mut podman = self.podman_command();
        podman.args([
            "run",
            "--detach",
            "--pull=never",
            "--log-driver=k8s-file",
            "--http-proxy=false",
        ]);
        podman.args(["--ulimit=nofile=1024:1024", "--ulimit=nproc=1024:1024"]);
        podman.args([
            "--network=test",
            "--dns=none",
            "--no-hosts",
            "--hostname",
            short,
        ]);
        podman.args([format!("--ip={ip}"), format!("--name={ip}")]);
        podman.arg(volume_option(&self.store.join("hosts"), "/etc/hosts:ro"));
        if image == MINIMAL_IMAGE && !self.is_static {
            let dirs = ["/lib", "/lib64"]
                .into_iter()
                .filter(|dir| Path::new(dir).exists());
            podman.args(dirs.map(|dir| format!("--volume={dir}:{dir}:ro")));
        }
        let container = Container { engine: self, ip };
        assert_succeeds(podman.args(options).arg(image).args(command));
        container
    }

    fn set_host_name(&self, ip: Ipv4Addr, name: Option<String>) {
        let mut names = self.names.lock().expect("the mutex is not poisoned");
        names.remove(&ip);
        names.extend(name.map(|name| (ip, name)));
        let lines: String = names
            .iter()
            .map(|(ip, name)| format!("{ip} {name}\n"))
            .collect();
        // Containers bind-mount this file, so it is overwritten in place and never truncated.
        let text = format!("127.0.0.1 localhost\n{lines:\n<2000}");
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.store.join("hosts"));
        file.and_then(|mut file| file.write_all(text.as_bytes()))
            .expect("the hosts can be written");
    }
}

/// Returns the `--volume` option that mounts a file or directory into a container.
pub fn volume_option(source: &Path, target: &str) -> String {
    format!("--volume={}:{target}", source.display())
}

/// A container that is killed and removed on drop. Its log is printed if the test fails.
pub struct Container {
    engine: &'static PodmanEngine,
    pub ip: Ipv4Addr,
}

impl Container {
    /// Runs a podman command, with the container name between the two argument lists.
    pub fn run_podman(&self, leading_args: &[&str], trailing_args: &[&str]) -> CommandOutput {
        self.engine
            .podman_command()
            .args(leading_args)
            .arg(self.ip.to_string())
            .args(trailing_args)
            .capture()
    }

    pub fn exec(&self, command: &[&str]) -> CommandOutput {
        self.run_podman(&["exec"], command)
    }

    pub fn run_bash(&self, script: &str) -> CommandOutput {
        self.exec(&["bash", "-ec", script])
    }

    pub fn read_log(&self) -> String {
        self.run_podman(&["logs"], &[]).text()
    }

    pub fn await_log(&self, expected_text: &str) {
        wait_until(expected_text, || self.read_log().contains(expected_text));
    }

    /// Waits for the container to exit.
    pub fn wait_for_exit(self) -> CommandOutput {
        let code = self.run_podman(&["wait"], &[]).text().trim().parse();
        CommandOutput::new(code.expect("an exit code"), &self.read_log(), "")
    }

    /// Sends SIGTERM and waits for the container to exit.
    pub fn stop(self) -> CommandOutput {
        self.run_podman(&["kill", "--signal=TERM"], &[])
            .expect_exit(0, &[]);
        self.wait_for_exit()
    }

    pub fn client_address(&self) -> SocketAddr {
        (self.ip, CLIENT_PORT).into()
    }

    /// Sends a request to a container port and reads the response until EOF. Returns an empty
    /// string if the port is unreachable.
    pub fn send_request(&self, port: u16, request: &str) -> String {
        let mut response = String::new();
        let _ = TcpStream::connect((self.ip, port)).and_then(|mut stream| {
            stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
            stream.write_all(request.as_bytes())?;
            stream.read_to_string(&mut response)
        });
        response
    }

    pub fn is_serving(&self) -> bool {
        self.send_request(CLIENT_PORT, "srvr").contains("Mode: ")
    }

    /// Waits until the server is serving, and opens a session.
    #[track_caller]
    pub fn connect_client(&self) -> Client {
        wait_until("the container serves", || self.is_serving());
        Client::connect(self.client_address())
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        if std::thread::panicking() {
            print_line(format!(
                "--- the log of {}\n{}",
                self.ip,
                self.run_podman(&["logs", "--tail=40"], &[]).text()
            ));
        }
        self.run_podman(&["rm", "--force", "--time=0", "--volumes"], &[]);
        self.engine.set_host_name(self.ip, None);
    }
}
