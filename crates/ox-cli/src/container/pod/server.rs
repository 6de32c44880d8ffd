//! The server of a pod, as a child process.
//!
//! Invariant: it has ended when this value is gone, and its `zoo.cfg` is gone too, by which the
//! liveness probe knows that no server is due.

use std::path::PathBuf;
use std::process::{Child, Command, ExitCode};

use ox_server::config::Variables;
use rustix::process::{Pid, Signal, kill_process};

use crate::container::bitnami::{self, Places};
use crate::container::environment::Environment;
use crate::container::failure::{Failure, step};
use crate::container::process::this_program;

pub(super) struct Server {
    child: Child,
    port: u16,
    config: PathBuf,
}

impl Server {
    pub(super) fn start(environment: &Environment, places: &Places) -> Result<Self, Failure> {
        if environment.is_on("ZOO_RECONFIG_ENABLED")? {
            let reason = "ZOO_RECONFIG_ENABLED: in this chart replicaCount changes the members";
            return Err(Failure::Refused(reason.to_owned()));
        }
        bitnami::configure(environment, places)?;
        let mut variables =
            Variables::default().with("JVMFLAGS", &environment.text("JVMFLAGS", "")?);
        let read = variables.read(&places.conf.join("java.env"));
        read.map_err(|problem| Failure::Refused(problem.to_string()))?;
        let (program, config) = (this_program()?, places.config_file());
        let port = bitnami::client_port(environment)?;
        let child = Command::new(&program)
            .arg("serve")
            .arg(&config)
            .envs(bitnami::exported(environment, places)?)
            .envs(variables.assigned())
            .spawn()
            .map_err(step("run", &program))?;
        Ok(Self {
            child,
            port,
            config,
        })
    }

    /// Whether it takes writes, and so has all that was committed.
    pub(super) async fn serves(&self) -> bool {
        let port = self.port;
        let answer = tokio::task::spawn_blocking(move || bitnami::srvr(port)).await;
        let is_mode =
            |line: &str| matches!(line, "Mode: standalone" | "Mode: leader" | "Mode: follower");
        matches!(answer, Ok(Ok(text)) if text.lines().any(is_mode))
    }

    /// Its exit code, if it has ended by itself.
    pub(super) fn ended(&mut self) -> Option<ExitCode> {
        let status = self.child.try_wait().ok()??;
        eprintln!("the server has ended: {status}");
        let code = status.code().and_then(|code| u8::try_from(code).ok());
        Some(code.map_or(ExitCode::FAILURE, ExitCode::from))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // These fail only if there is nothing left to do.
        if let Ok(None) = self.child.try_wait() {
            let _ = kill_process(Pid::from_child(&self.child), Signal::TERM);
            let _ = self.child.wait();
        }
        let _ = std::fs::remove_file(&self.config);
    }
}
