//! Starts a secured server in every way, with its settings in every source.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use compat_tests::cache;
use compat_tests::ensemble::wait_for;
use compat_tests::jvm;
use compat_tests::ports::ReservedPort;
use compat_tests::server::{Server, ServerKind, ServerSetup, oxkeeper_binary};
use compat_tests::suite::{SkipReason, print_line};
use compat_tests::wire::{AUTH_XID, Client, auth_body, create_request_body, op};
use ox_launch::Process;

use super::{MAIN_CLASS, create_stand_in, real_java_home, run, temporary_dir, write_file};

const SECURE: &str =
    "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest";

/// A launcher that combines the command lines of Apache ZooKeeper's and Kafka's.
const LAUNCHER: &str = r#". "$0/java.env"
exec "$JAVA_HOME/bin/java" -Dzookeeper.log.dir="$0" $TEST_FLAGS $SERVER_JVMFLAGS $JVMFLAGS $KAFKA_OPTS "$@""#;

/// Where the security properties are. `SECURE` stands for them, and the file `options` has them.
#[derive(Clone, Copy, Debug)]
enum Source {
    JavaEnv(&'static str),
    Variable(&'static str, &'static str),
}

/// Each source, and whether Oxkeeper's own commands read it.
const SOURCES: [(Source, bool); 12] = [
    (Source::JavaEnv("SERVER_JVMFLAGS='SECURE'"), true),
    (Source::JavaEnv("export JAVA_TOOL_OPTIONS='SECURE'"), true),
    (Source::JavaEnv("export JDK_JAVA_OPTIONS=@FILE"), true),
    (
        Source::JavaEnv("_JAVA_OPTIONS='SECURE'; export _JAVA_OPTIONS"),
        true,
    ),
    (Source::JavaEnv("JVMFLAGS=-XX:VMOptionsFile=FILE"), true),
    (Source::JavaEnv("JVMFLAGS=@FILE"), true),
    (Source::Variable("JVMFLAGS", "SECURE"), true),
    (Source::Variable("JAVA_TOOL_OPTIONS", "SECURE"), true),
    (Source::Variable("JDK_JAVA_OPTIONS", "SECURE"), true),
    (Source::Variable("_JAVA_OPTIONS", "SECURE"), true),
    (Source::Variable("KAFKA_OPTS", "SECURE"), false),
    (Source::Variable("KAFKA_OPTS", "@FILE"), false),
];

struct Installation {
    dir: tempfile::TempDir,
    port: ReservedPort,
    variable: Option<(&'static str, String)>,
}

impl Installation {
    fn new(source: Source) -> Self {
        let (dir, port) = (temporary_dir(), ReservedPort::reserve());
        let options = dir.path().join("options");
        write_file(&options, SECURE);
        let expand = |text: &str| {
            let text = text.replace("SECURE", SECURE);
            text.replace("FILE", &options.to_string_lossy())
        };
        let (java_env, variable) = match source {
            Source::JavaEnv(text) => (expand(text), None),
            Source::Variable(name, text) => (String::new(), Some((name, expand(text)))),
        };
        write_file(dir.path().join("java.env"), &java_env);
        let installation = Self {
            dir,
            port,
            variable,
        };
        let config = format!(
            "dataDir={}/data\nclientPort={}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n\
             preAllocSize=64\n",
            installation.dir.path().display(),
            installation.port.number()
        );
        write_file(installation.config(), &config);
        installation
    }

    fn config(&self) -> PathBuf {
        self.dir.path().join("zookeeper.properties")
    }

    fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new(program.as_ref());
        command.envs(self.variable.clone()).current_dir("/");
        command.env("OXKEEPER_BIN", oxkeeper_binary());
        command.env("ZOO_LOG_DIR", self.dir.path());
        command
    }

    fn launcher(&self, java_home: &Path) -> Result<Command, SkipReason> {
        let jars = cache::reference_class_path()?;
        let mut command = self.command("bash");
        command.args(["-c", LAUNCHER]).arg(self.dir.path());
        command.args(["-cp", &jars, MAIN_CLASS]).arg(self.config());
        command.env("JAVA_HOME", java_home);
        command.env("TEST_FLAGS", jvm::startup_options(&jars).join(" "));
        Ok(command)
    }

    /// Returns the serving server, or the log of one that has refused to start.
    fn start(&self, command: &mut Command, is_jvm: bool) -> Result<Server, String> {
        let process = Process::spawn(command, &self.dir.path().join("server.log"));
        let address = SocketAddr::from(([127, 0, 0, 1], self.port.number()));
        let mut server = Server::new(process.expect("start it"), address, is_jvm, None);
        let started = wait_for("the server", || server.poll_startup());
        started.map(|_| server).map_err(|refusal| refusal.log)
    }

    fn is_ready(&self, options: &[&str]) -> bool {
        let mut command = self.command(oxkeeper_binary());
        command.args(["trial", "check"]).args(options);
        let (code, text) = run(command.arg(self.config()));
        assert!(matches!(code, Some(0 | 3)), "{text}");
        let is_inherited = text.contains("in its own variable");
        let has_variable = (self.variable.as_ref()).is_some_and(|(name, _)| *name != "KAFKA_OPTS");
        assert_eq!(is_inherited, has_variable && options.is_empty(), "{text}");
        code == Some(0)
    }
}

fn log_in(server: &Server) -> Client {
    let mut client = Client::connect(server.address());
    client.call_with_xid(AUTH_XID, op::AUTH, &auth_body("digest", "ann:secret"));
    client
}

fn refuses_anonymous_writes(server: &Server) -> bool {
    let mut client = Client::connect(server.address());
    client.send(op::CREATE, &create_request_body("/anonymous", b"", 0));
    !client.receive_reply().is_ok_and(|reply| reply.error == 0)
}

pub(super) fn matrix_ready_means_the_same_security_and_data() -> Result<(), SkipReason> {
    let home = temporary_dir();
    let (real_home, stand_in) = (real_java_home()?, create_stand_in(home.path())?);
    let script = cache::repository_root().join("bin/zkServer.sh");
    for (source, is_read_directly) in SOURCES {
        let place = Installation::new(source);
        let apache = place.start(&mut place.launcher(&real_home)?, true);
        let apache = apache.unwrap_or_else(|log| panic!("{source:?}: {log}"));
        assert!(refuses_anonymous_writes(&apache), "{source:?}");
        log_in(&apache).create("/kept", b"", 0);
        assert_eq!(place.is_ready(&[]), is_read_directly, "{source:?}");
        assert!(place.is_ready(&["--stand-in"]), "{source:?}");
        apache.terminate();

        let [mut serve, mut with_dir, mut with_file, mut with_variable] =
            [&oxkeeper_binary(), &script, &script, &script].map(|program| place.command(program));
        serve.arg("serve").arg(place.config());
        with_dir.arg("--config").arg(place.dir.path());
        with_dir.args(["start-foreground", "zookeeper.properties"]);
        with_file.arg("start-foreground").arg(place.config());
        with_variable
            .arg("start-foreground")
            .env("ZOOCFG", place.config());
        for (way, mut command, is_ready) in [
            ("the stand-in", place.launcher(&stand_in)?, true),
            ("serve", serve, is_read_directly),
            ("zkServer.sh --config", with_dir, is_read_directly),
            ("zkServer.sh FILE", with_file, is_read_directly),
            ("zkServer.sh with ZOOCFG", with_variable, is_read_directly),
        ] {
            match place.start(&mut command, false) {
                Ok(server) => {
                    assert!(refuses_anonymous_writes(&server), "{source:?}, {way}");
                    assert!(log_in(&server).get("/kept").is_some(), "{source:?}, {way}");
                    server.terminate();
                }
                Err(log) => assert!(
                    !is_ready && log.contains("KAFKA_OPTS: these properties would restrict"),
                    "{source:?}, {way}: {log}"
                ),
            }
        }
    }
    print_line(format!("{} sources, 5 ways of starting", SOURCES.len()));
    Ok(())
}

pub(super) fn check_blocks_a_relative_data_dir() -> Result<(), SkipReason> {
    let dir = temporary_dir();
    let setup = ServerSetup::new(ServerKind::reference(), dir.path());
    let _server = setup.with_config("dataDir", "data").start()?;
    let absolute = dir.path().canonicalize().expect("resolve the directory");
    let remedy = format!("\ndataDir={}/data\n", absolute.display());
    for (options, expected, label) in [(&[][..], 3, "blocker"), (&["--stand-in"], 0, "warning")] {
        let mut command = Command::new(oxkeeper_binary());
        command.args(["trial", "check"]).args(options);
        let (code, text) = run(command.arg(dir.path().join("zoo.cfg")));
        let is_reported = text.contains(&format!("{label}: dataDir is a relative path"));
        assert!(is_reported && text.contains(&remedy), "{text}");
        assert_eq!(text.matches("relative").count(), 1, "{text}");
        assert_eq!(code, Some(expected), "{text}");
    }
    Ok(())
}
