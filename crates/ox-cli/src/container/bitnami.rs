//! The variables and paths of Bitnami's image of ZooKeeper 3.9.
//!
//! Invariant: `zoo.cfg` is written last, so that one that exists has all its other files.

mod config;
mod jaas;
pub(super) mod root_acl;

use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::environment::Environment;
use super::failure::{Failure, step};
use super::files::{self, PRIVATE, PUBLIC};
use super::process::User;
use crate::four_letter_word::ask;

pub(super) const CONF: &str = "/opt/bitnami/zookeeper/conf";
pub(super) const DATA: &str = "/bitnami/zookeeper/data";
const LOGS: &str = "/opt/bitnami/zookeeper/logs";

/// One of these switches must say who gets in.
pub(super) const ADMISSIONS: [&str; 3] = [
    "ZOO_ENABLE_AUTH",
    "ALLOW_ANONYMOUS_LOGIN",
    "ALLOW_EMPTY_PASSWORD",
];

/// The folders of a server.
pub(super) struct Places {
    pub(super) conf: PathBuf,
    pub(super) data: PathBuf,
    pub(super) data_log: Option<PathBuf>,
}

impl Places {
    pub(super) fn usual(environment: &Environment) -> Result<Self, Failure> {
        let data_log = environment.text("ZOO_DATA_LOG_DIR", "")?;
        Ok(Self {
            conf: CONF.into(),
            data: DATA.into(),
            data_log: (!data_log.is_empty()).then(|| data_log.into()),
        })
    }

    pub(super) fn config_file(&self) -> PathBuf {
        self.conf.join("zoo.cfg")
    }

    pub(super) fn data_folders(&self) -> Vec<&Path> {
        std::iter::once(&*self.data)
            .chain(self.data_log.as_deref())
            .collect()
    }

    pub(super) fn drop_root(&self) -> Result<(), Failure> {
        User::BITNAMI.take_over(&self.data_folders())
    }
}

/// Writes the configuration and `myid` where they are missing.
pub(super) fn prepare(environment: &Environment, places: &Places) -> Result<(), Failure> {
    // Without users the switch keeps nobody out. A mounted configuration may bring its own.
    let has_users = environment.has("ZOO_SERVER_USERS") || places.config_file().is_file();
    let mut is_admitted = false;
    for name in ADMISSIONS {
        is_admitted |= environment.is_on(name)? && (has_users || name != "ZOO_ENABLE_AUTH");
    }
    if !is_admitted {
        return Err(Failure::Refused(
            "set ZOO_ENABLE_AUTH=yes with ZOO_SERVER_USERS and ZOO_SERVER_PASSWORDS, or let \
             everybody in with ALLOW_ANONYMOUS_LOGIN=yes"
                .to_owned(),
        ));
    }
    let id: u64 = environment.number("ZOO_SERVER_ID", "1")?;
    let file = places.config_file();
    if file.is_file() {
        eprintln!(
            "{} exists, and counts in place of the variables",
            file.display()
        );
    } else {
        configure(environment, places)?;
    }
    prepare_data(environment, places, id, id == 1)
}

/// Makes the folders and `myid`. The first server of an ensemble also protects its top znodes.
pub(super) fn prepare_data(
    environment: &Environment,
    places: &Places,
    id: u64,
    is_first: bool,
) -> Result<(), Failure> {
    for folder in places.data_folders() {
        fs::create_dir_all(folder).map_err(step("create", folder))?;
    }
    if is_first && !files::has_data(&places.data) {
        root_acl::order(environment, &places.data)?;
    }
    let given = Some("ZOO_SERVER_ID").filter(|name| environment.has(name));
    files::keep_or_write_id(&places.data, &id.to_string(), given)
}

/// Writes `zoo.cfg` and the users. `java.env` names their file, so that `zkCli.sh` finds it too.
pub(super) fn configure(environment: &Environment, places: &Places) -> Result<(), Failure> {
    let config = config::text(environment, places)?;
    let users = jaas::text(environment)?;
    if !users.is_empty() {
        let file = places.conf.join("zoo_jaas.conf");
        files::write_whole(&file, &users, PRIVATE)?;
        let line = format!(
            "\nexport JVMFLAGS=\"$JVMFLAGS -Djava.security.auth.login.config={}\"\n",
            file.display()
        );
        let java_env = places.conf.join("java.env");
        let before = files::read_if_there(&java_env)?.unwrap_or_default();
        if !before.contains(&line) {
            files::write_whole(&java_env, &(before + &line), PRIVATE)?;
        }
    }
    let mode = if config.contains(".password=") {
        PRIVATE
    } else {
        PUBLIC
    };
    files::write_whole(&places.config_file(), &config, mode)
}

/// The variables that the scripts and the server get.
pub(super) fn exported(
    environment: &Environment,
    places: &Places,
) -> Result<[(&'static str, OsString); 5], Failure> {
    let level = environment.text("ZOO_LOG_LEVEL", "INFO")?;
    Ok([
        ("ZOOCFGDIR", places.conf.clone().into()),
        ("ZOO_CONF_DIR", places.conf.clone().into()),
        ("ZOO_LOG_DIR", LOGS.into()),
        (
            "ZOO_LOG4J_PROP",
            environment.text("ZOO_LOG4J_PROP", &level)?.into(),
        ),
        ("JVMFLAGS", environment.text("JVMFLAGS", "")?.into()),
    ])
}

pub(super) fn client_port(environment: &Environment) -> Result<u16, Failure> {
    environment.number("ZOO_PORT_NUMBER", "2181")
}

/// What this container's server answers to `srvr`, the word that is always allowed.
pub(super) fn srvr(port: u16) -> io::Result<String> {
    let mut answer = Vec::new();
    ask("127.0.0.1", port, "srvr", None, &mut answer)?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// A server without a quorum is alive too, and so is a pod that waits for its turn.
pub(super) fn alive(environment: &Environment) -> Result<ExitCode, Failure> {
    if Places::usual(environment)?.config_file().exists() {
        let port = client_port(environment)?;
        srvr(port).map_err(|error| Failure::Refused(format!("port {port}: {error}")))?;
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use ox_server::config::{Config, Sources, Variables};
    use tempfile::TempDir;

    use super::*;

    fn prepared(variables: &str) -> (TempDir, Result<String, String>) {
        let root = tempfile::tempdir().unwrap();
        let places = Places {
            conf: root.path().into(),
            data: root.path().join("data"),
            data_log: None,
        };
        let environment = Environment::of(&format!("ALLOW_ANONYMOUS_LOGIN=yes|{variables}"));
        let text =
            prepare(&environment, &places).and_then(|()| files::read_small(&places.config_file()));
        (root, text.map_err(|error| error.to_string()))
    }

    #[test]
    fn variables_become_lines() {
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
            let text = prepared(variables).1.unwrap();
            assert!(
                text.lines().any(|found| found == line),
                "no {line} in {text}"
            );
        }
        let alone = prepared("ZOO_SERVERS=a:1:2").1.unwrap();
        assert!(!alone.contains("server.1"), "{alone}");
    }

    #[test]
    fn a_mistake_is_named_and_leaves_no_file() {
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
            ("ZOO_TICK_TIME_FILE=/nowhere", "ZOO_TICK_TIME_FILE"),
            ("ZOO_TICK_TIME_FILE=/dev/zero", "longer than"),
        ] {
            let (root, text) = prepared(variables);
            let error = text.unwrap_err();
            assert!(error.contains(named), "{variables}: {error}");
            assert_eq!(fs::read_dir(&root).unwrap().count(), 0, "{variables}");
        }
    }

    #[test]
    fn the_server_takes_the_files_of_an_ensemble_with_users() {
        let (root, text) = prepared(
            "ZOO_SERVER_ID=2|ZOO_SERVERS=127.0.0.1:1:2,127.0.0.1:3:4,127.0.0.1:5:6|ZOO_ENABLE_AUTH=yes|\
             ZOO_SERVER_USERS=ann,bob|ZOO_SERVER_PASSWORDS=a\"a,b\\|ZOO_ENABLE_QUORUM_AUTH=yes|\
             ZOO_QUORUM_LEARNER_USER=zk|ZOO_QUORUM_LEARNER_PASSWORD=1|ZOO_QUORUM_SERVER_USERS=zk|\
             ZOO_QUORUM_SERVER_PASSWORDS=1",
        );
        assert!(text.unwrap().contains("quorum.auth.serverRequireSasl=true"));
        let mut variables = Variables::default();
        variables.read(&root.path().join("java.env")).unwrap();
        let file = root.path().join("zoo.cfg").display().to_string();
        let sources = Sources {
            jvm_flags: variables.value("JVMFLAGS"),
            ..Sources::from_process(Vec::new(), vec![file])
        };
        let ensemble = Config::load(&sources).unwrap().ensemble.unwrap();
        assert_eq!((ensemble.id.0, ensemble.members.members.len()), (2, 3));
        let users = fs::metadata(root.path().join("zoo_jaas.conf")).unwrap();
        assert_eq!(users.mode() & 0o077, 0);
    }
}
