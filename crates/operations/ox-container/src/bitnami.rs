//! Emulates the environment variables and paths of Bitnami's ZooKeeper 3.9 image.
//!
//! Invariant: `zoo.cfg` is written last, so if it exists, the files it refers to exist too.

mod config;
mod jaas;
mod paths;
pub(super) mod root_acl;

use std::ffi::OsString;
use std::fs;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::process::ExitCode;
use std::time::Duration;

use super::environment::Environment;
use super::failure::{StartupError, io_error_context};
use super::files::{self, PRIVATE_FILE_MODE, PUBLIC_FILE_MODE};
pub(super) use paths::{CONF_DIR, DATA_DIR, ServerPaths, client_port};

const LOG_DIR: &str = "/opt/bitnami/zookeeper/logs";

/// Exists in the configuration directory of a Helm chart pod while its server is not expected to
/// respond.
pub(super) const NOT_LISTENING_FILE: &str = "oxkeeper.not-listening";

/// The environment variables that choose how clients are authenticated. At least one must be
/// enabled.
pub(super) const CLIENT_AUTH_MODE_VARS: [&str; 3] = [
    "ZOO_ENABLE_AUTH",
    "ALLOW_ANONYMOUS_LOGIN",
    "ALLOW_EMPTY_PASSWORD",
];

/// Writes the configuration and `myid` unless they already exist.
pub(super) fn prepare_config_and_data(
    environment: &Environment,
    paths: &ServerPaths,
) -> Result<(), StartupError> {
    // Authentication without users restricts nothing. A mounted configuration may define its own.
    let has_users = environment.is_set("ZOO_SERVER_USERS") || paths.config_file().is_file();
    let mut has_access_policy = false;
    for name in CLIENT_AUTH_MODE_VARS {
        has_access_policy |=
            environment.is_enabled(name)? && (has_users || name != "ZOO_ENABLE_AUTH");
    }
    if !has_access_policy {
        return Err(StartupError::Invalid(
            "set ZOO_ENABLE_AUTH=yes with ZOO_SERVER_USERS and ZOO_SERVER_PASSWORDS, or \
             allow unauthenticated clients with ALLOW_ANONYMOUS_LOGIN=yes"
                .to_owned(),
        ));
    }
    let id: u64 = environment.get_number("ZOO_SERVER_ID", "1")?;
    let file = paths.config_file();
    if file.is_file() {
        eprintln!(
            "{} exists and takes precedence over the environment variables",
            file.display()
        );
    } else {
        write_config_files(environment, paths)?;
    }
    prepare_data_dirs(environment, paths, id, id == 1)
}

/// Creates the data directories and `myid`. On the first server of a new ensemble, also writes a
/// marker file that causes restrictive ACLs to be set on the top-level znodes after startup.
pub(super) fn prepare_data_dirs(
    environment: &Environment,
    paths: &ServerPaths,
    id: u64,
    is_first_server: bool,
) -> Result<(), StartupError> {
    for dir in paths.data_dirs() {
        fs::create_dir_all(dir).map_err(io_error_context("create", dir))?;
    }
    if is_first_server && !files::has_data(&paths.data) {
        root_acl::write_pending_marker(environment, &paths.data)?;
    }
    let given = Some("ZOO_SERVER_ID").filter(|name| environment.is_set(name));
    files::write_myid_if_missing(&paths.data, &id.to_string(), given)
}

/// Writes `zoo.cfg` and the JAAS file. `java.env` points to the JAAS file so that `zkCli.sh` finds
/// it too.
pub(super) fn write_config_files(
    environment: &Environment,
    paths: &ServerPaths,
) -> Result<(), StartupError> {
    let config = config::render_zoo_cfg(environment, paths)?;
    let users = jaas::render_jaas_config(environment)?;
    if !users.is_empty() {
        let file = paths.conf.join("zoo_jaas.conf");
        files::write_atomic(&file, &users, PRIVATE_FILE_MODE)?;
        let line = format!(
            "\nexport JVMFLAGS=\"$JVMFLAGS -Djava.security.auth.login.config={}\"\n",
            file.display()
        );
        let java_env = paths.conf.join("java.env");
        let before = files::read_if_exists(&java_env)?.unwrap_or_default();
        if !before.contains(&line) {
            files::write_atomic(&java_env, &(before + &line), PRIVATE_FILE_MODE)?;
        }
    }
    let mode = if config.contains(".password=") {
        PRIVATE_FILE_MODE
    } else {
        PUBLIC_FILE_MODE
    };
    files::write_atomic(&paths.config_file(), &config, mode)
}

/// Returns the environment variables to export to the scripts and the server.
pub(super) fn exported_variables(
    environment: &Environment,
    paths: &ServerPaths,
) -> Result<[(&'static str, OsString); 5], StartupError> {
    let level = environment.get_string("ZOO_LOG_LEVEL", "INFO")?;
    Ok([
        ("ZOOCFGDIR", paths.conf.clone().into()),
        ("ZOO_CONF_DIR", paths.conf.clone().into()),
        ("ZOO_LOG_DIR", LOG_DIR.into()),
        (
            "ZOO_LOG4J_PROP",
            environment.get_string("ZOO_LOG4J_PROP", &level)?.into(),
        ),
        ("JVMFLAGS", environment.get_string("JVMFLAGS", "")?.into()),
    ])
}

/// Sends `srvr`, the only four-letter word that is always enabled, to a server.
pub(super) fn send_srvr(address: SocketAddr) -> io::Result<String> {
    const SRVR_TIMEOUT: Duration = Duration::from_secs(5);
    const MAX_RESPONSE_BYTES: u64 = 64 << 10;
    let mut stream = TcpStream::connect_timeout(&address, SRVR_TIMEOUT)?;
    stream.set_read_timeout(Some(SRVR_TIMEOUT))?;
    stream.write_all(b"srvr")?;
    stream.shutdown(Shutdown::Write)?;
    io::read_to_string(stream.take(MAX_RESPONSE_BYTES))
}

/// Checks that the server on loopback responds. At a connection limit, the response is a reset.
fn check_local_server(port: u16) -> io::Result<()> {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, NotConnected};
    match send_srvr((Ipv4Addr::LOCALHOST, port).into()) {
        Err(error) if ![ConnectionReset, BrokenPipe, NotConnected].contains(&error.kind()) => {
            Err(error)
        }
        _ => Ok(()),
    }
}

/// Runs the liveness probe. A server without a quorum counts as alive, as does a pod whose server
/// is not running yet or is loading its data.
pub(super) fn run_liveness_probe(environment: &Environment) -> Result<ExitCode, StartupError> {
    let paths = ServerPaths::defaults(environment)?;
    if paths.config_file().exists() && !paths.conf.join(NOT_LISTENING_FILE).exists() {
        let port = client_port(environment)?;
        check_local_server(port)
            .map_err(|error| StartupError::Invalid(format!("port {port}: {error}")))?;
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use ox_config::{Config, ConfigSources, EnvironmentVariables};
    use tempfile::TempDir;

    use super::*;

    fn prepare_in_temp_dir(variables: &str) -> (TempDir, Result<String, String>) {
        let root = tempfile::tempdir().unwrap();
        let paths = ServerPaths {
            conf: root.path().into(),
            data: root.path().join("data"),
            data_log: None,
        };
        let environment =
            Environment::from_pairs(&format!("ALLOW_ANONYMOUS_LOGIN=yes|{variables}"));
        let text = prepare_config_and_data(&environment, &paths)
            .and_then(|()| files::read_small_file(&paths.config_file()));
        (root, text.map_err(|error| error.to_string()))
    }

    #[test]
    fn server_that_resets_the_connection_is_alive() {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        // Closing a connection with unread data resets it.
        let server = std::thread::spawn(move || listener.accept().unwrap().0.peek(&mut [0]));
        check_local_server(port).unwrap();
        server.join().unwrap().unwrap();
        assert!(check_local_server(0).is_err());
    }

    #[test]
    fn variables_map_to_config_keys() {
        for (variables, line) in [
            ("", "initLimit=10"),
            (
                "ZOO_SERVERS=a:1:2, b:3:4|ZOO_PORT_NUMBER=9",
                "server.2=b:3:4;9",
            ),
            (
                "ZOO_SERVERS=a:1:2::5 b:3:4:observer::7",
                "server.7=b:3:4:observer;2181",
            ),
            ("ZOO_SERVERS=[::1]:1:2;[::2]:3:4", "server.2=[::2]:3:4;2181"),
            ("ZOO_SNAPCOUNT=5|ZOO_CFG_snapCount=6", "snapCount=6"),
            ("ZOO_CFG_audit_enable=true", "audit.enable=true"),
            (
                "ZOO_ENABLE_PROMETHEUS_METRICS=TRUE",
                "metricsProvider.httpPort=7000",
            ),
            ("ZOO_CFG_a=\\ä\nb=c", r"a=\\\u00e4\u000ab=c"),
        ] {
            let text = prepare_in_temp_dir(variables).1.unwrap();
            assert!(
                text.lines().any(|found| found == line),
                "no {line} in {text}"
            );
        }
        let standalone = prepare_in_temp_dir("ZOO_SERVERS=a:1:2").1.unwrap();
        assert!(!standalone.contains("server.1"), "{standalone}");
    }

    #[test]
    fn invalid_variable_is_reported_and_nothing_is_written() {
        let dir = tempfile::tempdir().unwrap();
        let missing = dir.path().join("missing").display().to_string();
        for (variables, named) in [
            ("ALLOW_ANONYMOUS_LOGIN=no", "ALLOW_ANONYMOUS_LOGIN=yes"),
            ("ZOO_ENABLE_AUTH=yse", "ZOO_ENABLE_AUTH"),
            (
                "ALLOW_ANONYMOUS_LOGIN=no|ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USER=ann",
                "ZOO_SERVER_USERS",
            ),
            ("ZOO_SERVER_ID=one", "ZOO_SERVER_ID"),
            ("ZOO_PORT_NUMBER=70000", "ZOO_PORT_NUMBER"),
            ("ZOO_SERVERS=a:1,b:1:2", "\"a:1\""),
            ("ZOO_SERVERS=a:1:2::2,b:1:2", "twice"),
            ("ZOO_TLS_CLIENT_ENABLE=yes", "ZOO_TLS_CLIENT_KEYSTORE_FILE"),
            ("ZOO_ENABLE_QUORUM_AUTH=yes", "ZOO_QUORUM_LEARNER_USER"),
            (
                "ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USERS=a,b|ZOO_SERVER_PASSWORDS=x",
                "ZOO_SERVER_PASSWORDS",
            ),
            (
                "ZOO_ENABLE_AUTH=yes|ZOO_SERVER_USERS=a|ZOO_SERVER_PASSWORDS=${x}",
                "system property",
            ),
            (
                &format!("ZOO_TICK_TIME_FILE={missing}"),
                "ZOO_TICK_TIME_FILE",
            ),
            ("ZOO_TICK_TIME_FILE=/dev/zero", "larger than"),
        ] {
            let (root, text) = prepare_in_temp_dir(variables);
            let error = text.unwrap_err();
            assert!(error.contains(named), "{variables}: {error}");
            assert_eq!(fs::read_dir(&root).unwrap().count(), 0, "{variables}");
        }
    }

    #[test]
    fn generated_ensemble_config_with_sasl_loads() {
        let (root, text) = prepare_in_temp_dir(
            "ZOO_SERVER_ID=2|ZOO_SERVERS=127.0.0.1:1:2,127.0.0.1:3:4,127.0.0.1:5:6|ZOO_ENABLE_AUTH=yes|\
             ZOO_SERVER_USERS=ann,bob|ZOO_SERVER_PASSWORDS=a\"a,b\\|ZOO_ENABLE_QUORUM_AUTH=yes|\
             ZOO_QUORUM_LEARNER_USER=zk|ZOO_QUORUM_LEARNER_PASSWORD=1|ZOO_QUORUM_SERVER_USERS=zk|\
             ZOO_QUORUM_SERVER_PASSWORDS=1",
        );
        assert!(text.unwrap().contains("quorum.auth.serverRequireSasl=true"));
        let mut variables = EnvironmentVariables::default();
        variables.read(&root.path().join("java.env")).unwrap();
        let file = root.path().join("zoo.cfg").display().to_string();
        let sources = ConfigSources {
            jvm_flags: variables.value_or_empty("JVMFLAGS"),
            ..ConfigSources::from_process(Vec::new(), vec![file])
        };
        let ensemble = Config::load(&sources).unwrap().ensemble.unwrap();
        assert_eq!((ensemble.id.0, ensemble.members.members.len()), (2, 3));
        let users = fs::metadata(root.path().join("zoo_jaas.conf")).unwrap();
        assert_eq!(users.mode() & 0o077, 0);
    }
}
