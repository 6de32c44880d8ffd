//! `oxkeeper container-entrypoint`: the variables, paths and commands of the official ZooKeeper
//! image (operations.md 2.4), for an image without a shell.
//!
//! Invariant: existing files are never changed. The settings in `java.env` reach the process that
//! they are for, or nothing starts.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use ox_server::config::{Config, Sources, Variables};

use super::environment::Environment;
use super::failure::{Failure, report, step};
use super::process::{User, this_program};
use super::{drop_in, files};
use crate::version;

/// The exit code for an unknown command.
const UNKNOWN: u8 = 2;

const COMMANDS: &str = "`zkServer.sh start-foreground`, `zkServer.sh status`, \
    `zkServer.sh version`, `zkCli.sh` and `zkCleanup.sh`";

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// A command of the official image: `zkServer.sh start-foreground` (also without any), `zkCli.sh
    /// -server host:port`, `zkServer.sh status`, `zkCleanup.sh -n 3`.
    #[arg(
        value_name = "COMMAND",
        trailing_var_arg = true,
        allow_hyphen_values = true
    )]
    command: Vec<String>,
}

/// The arguments of a process that was started under the name of one of ZooKeeper's scripts, as
/// `docker exec` does. The image has links with these names.
pub(crate) fn started_as_script() -> Option<Arguments> {
    let mut words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    let name = words.next()?;
    let name = Path::new(&name).file_name()?.to_str()?.to_owned();
    let is_script = matches!(&*name, "zkServer.sh" | "zkCli.sh" | "zkCleanup.sh");
    is_script.then(|| Arguments {
        command: std::iter::once(name).chain(words).collect(),
    })
}

pub(crate) fn run(arguments: &Arguments) -> ExitCode {
    let command: Vec<&str> = arguments.command.iter().map(String::as_str).collect();
    let container = Container::from_environment(|name| std::env::var(name).ok());
    let done = match &command[..] {
        [] | ["zkServer.sh", "start-foreground"] => container.serve(),
        ["zkServer.sh", "status"] => container.status(),
        ["zkServer.sh", "version"] => return version::run(),
        ["zkCli.sh", words @ ..] => container.shell(words),
        ["zkCleanup.sh", words @ ..] => container.clean_up(words),
        _ => {
            let command = command.join(" ");
            eprintln!(
                "`{}` is not known here, only {COMMANDS}",
                command.escape_debug()
            );
            return ExitCode::from(UNKNOWN);
        }
    };
    report(done)
}

/// The settings in the variables.
pub(super) struct Container {
    conf_dir: PathBuf,
    data_dir: PathBuf,
    data_log_dir: PathBuf,
    log_dir: PathBuf,
    id: String,
    /// True if `ZOO_MY_ID` was given.
    has_own_id: bool,
    /// The lines of `zoo.cfg`.
    config: Vec<String>,
    /// The lines of `ZOO_SERVERS`, if it was given.
    servers: Vec<String>,
}

impl Container {
    pub(super) fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Self {
        // A variable that is set to an empty text counts as not set, as in the image's own script.
        let value = |name: &str, default: &str| {
            variable(name)
                .filter(|text| !text.is_empty())
                .unwrap_or_else(|| default.to_owned())
        };
        let data_dir = value("ZOO_DATA_DIR", "/data");
        let data_log_dir = value("ZOO_DATA_LOG_DIR", "/datalog");
        let mut config = vec![
            format!("dataDir={data_dir}"),
            format!("dataLogDir={data_log_dir}"),
        ];
        for (key, name, default) in [
            ("tickTime", "ZOO_TICK_TIME", "2000"),
            ("initLimit", "ZOO_INIT_LIMIT", "5"),
            ("syncLimit", "ZOO_SYNC_LIMIT", "2"),
            (
                "autopurge.snapRetainCount",
                "ZOO_AUTOPURGE_SNAPRETAINCOUNT",
                "3",
            ),
            (
                "autopurge.purgeInterval",
                "ZOO_AUTOPURGE_PURGEINTERVAL",
                "0",
            ),
            ("maxClientCnxns", "ZOO_MAX_CLIENT_CNXNS", "60"),
            ("standaloneEnabled", "ZOO_STANDALONE_ENABLED", "true"),
            ("admin.enableServer", "ZOO_ADMINSERVER_ENABLED", "true"),
        ] {
            config.push(format!("{key}={}", value(name, default)));
        }
        let given = value("ZOO_SERVERS", "");
        let servers = value("ZOO_SERVERS", "server.1=localhost:2888:3888;2181");
        config.extend(servers.split_whitespace().map(str::to_owned));
        let words = value("ZOO_4LW_COMMANDS_WHITELIST", "");
        if !words.is_empty() {
            config.push(format!("4lw.commands.whitelist={words}"));
        }
        let extra = value("ZOO_CFG_EXTRA", "");
        config.extend(extra.split_whitespace().map(str::to_owned));
        // Files for the image of 3.4 name no port for clients, or name it by ZOO_PORT. Kubernetes
        // puts an address into that variable if a service is called zoo.
        let names_port =
            |line: &String| line.contains(';') || line.to_lowercase().contains("clientport");
        if !config.iter().any(names_port) {
            let port = value("ZOO_PORT", "").parse().unwrap_or(2181u16);
            config.push(format!("clientPort={port}"));
        }
        Self {
            conf_dir: value("ZOO_CONF_DIR", "/conf").into(),
            data_dir: data_dir.into(),
            data_log_dir: data_log_dir.into(),
            log_dir: value("ZOO_LOG_DIR", "/logs").into(),
            id: value("ZOO_MY_ID", "1"),
            has_own_id: !value("ZOO_MY_ID", "").is_empty(),
            config,
            servers: given.split_whitespace().map(str::to_owned).collect(),
        }
    }

    fn serve(&self) -> Result<ExitCode, Failure> {
        drop_in::check_minimal(&Environment::of_process(), &self.data_dir)?;
        self.drop_root()?;
        self.prepare()?;
        let variables = self.variables()?;
        let config = self.config_file(&variables);
        let mut arguments = vec!["serve".to_owned()];
        if !variables.value("ZOO_DATADIR_AUTOCREATE_DISABLE").is_empty() {
            arguments.push("-Dzookeeper.datadir.autocreate=false".to_owned());
        }
        arguments.push(config.to_string_lossy().into_owned());
        become_oxkeeper(&variables, &arguments)
    }

    fn shell(&self, words: &[&str]) -> Result<ExitCode, Failure> {
        let words = words.iter().map(|&word| word.to_owned());
        let arguments: Vec<_> = std::iter::once("shell".to_owned()).chain(words).collect();
        become_oxkeeper(&self.variables()?, &arguments)
    }

    /// Deletes old snapshots. If only a count is given, these are the server's own.
    fn clean_up(&self, words: &[&str]) -> Result<ExitCode, Failure> {
        let variables = self.variables()?;
        let mut arguments = vec!["purge".to_owned()];
        if words.first().is_none_or(|word| word.starts_with("-n")) {
            let config = self.config(&variables)?;
            let folders = [config.data_log_dir, config.data_dir];
            arguments.extend(folders.map(|path| path.to_string_lossy().into_owned()));
        }
        arguments.extend(words.iter().map(|&word| word.to_owned()));
        become_oxkeeper(&variables, &arguments)
    }

    /// Asks this container's server for its mode.
    fn status(&self) -> Result<ExitCode, Failure> {
        let variables = self.variables()?;
        let config = self.config_file(&variables).to_string_lossy().into_owned();
        become_oxkeeper(&variables, &["status".to_owned(), config])
    }

    /// The environment that `zkEnv.sh` would make.
    fn variables(&self) -> Result<Variables, Failure> {
        let mut variables = Variables::default();
        for name in Variables::FILES {
            let read = variables.read(&self.conf_dir.join(name));
            read.map_err(|problem| Failure::Refused(problem.to_string()))?;
        }
        Ok(variables)
    }

    fn config_file(&self, variables: &Variables) -> PathBuf {
        match variables.value("ZOOCFG") {
            name if name.is_empty() => self.conf_dir.join("zoo.cfg"),
            name => self.conf_dir.join(name),
        }
    }

    fn config(&self, variables: &Variables) -> Result<Config, Failure> {
        let file = self.config_file(variables);
        let sources = Sources {
            log_dir: variables.value("ZOO_LOG_DIR"),
            server_jvm_flags: variables.value("SERVER_JVMFLAGS"),
            jvm_flags: variables.value("JVMFLAGS"),
            flags: Vec::new(),
            arguments: vec![file.to_string_lossy().into_owned()],
        };
        Config::load(&sources).map_err(|errors| Failure::Refused(errors.to_string()))
    }

    /// If run by root, gives the directories to the image's user and starts again as that user.
    /// Returns only if that is not necessary, or on an error.
    pub(super) fn drop_root(&self) -> Result<(), Failure> {
        User::OFFICIAL.take_over(&[&self.data_dir, &self.data_log_dir, &self.log_dir])
    }

    /// Creates the folders, and writes `zoo.cfg` and `myid` where they are missing.
    pub(super) fn prepare(&self) -> Result<(), Failure> {
        let config = self.conf_dir.join("zoo.cfg");
        if !config.is_file() {
            let text: String = self.config.iter().map(|line| format!("{line}\n")).collect();
            files::write_whole(&config, &text, files::PUBLIC)?;
        } else if let Some(line) = self.ignored_server(&config) {
            let config = config.display();
            eprintln!("{config} exists, so ZOO_SERVERS has no effect; the file has no line {line}");
        }
        for folder in [&self.data_dir, &self.data_log_dir] {
            fs::create_dir_all(folder).map_err(step("create", folder))?;
        }
        let given = self.has_own_id.then_some("ZOO_MY_ID");
        files::keep_or_write_id(&self.data_dir, &self.id, given)
    }

    /// A server line that was given, but is missing in the configuration in use. If a dynamic file
    /// holds the members, none counts as missing.
    fn ignored_server(&self, config: &Path) -> Option<&str> {
        let text = fs::read_to_string(config).ok()?;
        let is_there = |line: &&String| text.lines().any(|found| found.trim() == line.as_str());
        let missing = self.servers.iter().find(|line| !is_there(line))?;
        (!text.contains("dynamicConfigFile")).then_some(missing)
    }
}

/// Replaces this process with another command of the program. Returns only if that fails.
fn become_oxkeeper(variables: &Variables, arguments: &[String]) -> Result<ExitCode, Failure> {
    let program = this_program()?;
    let error = Command::new(&program)
        .args(arguments)
        .envs(variables.assigned())
        .exec();
    Err(step("run", &program)(error))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Checks the `zoo.cfg` and the `myid` that these variables produce, beside existing files.
    #[track_caller]
    fn check(variables: &[(&str, &str)], before: &[(&str, &str)], config: &[&str], id: &str) {
        let root = tempfile::tempdir().unwrap();
        let mut all: BTreeMap<String, String> = variables
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        for (name, directory) in [
            ("ZOO_CONF_DIR", "conf"),
            ("ZOO_DATA_DIR", "data"),
            ("ZOO_DATA_LOG_DIR", "datalog"),
        ] {
            let path = root.path().join(directory);
            all.insert(name.to_owned(), path.display().to_string());
        }
        fs::create_dir(root.path().join("conf")).unwrap();
        for (name, text) in before {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let container = Container::from_environment(|name| all.get(name).cloned());
        container.prepare().unwrap();
        let text = fs::read_to_string(root.path().join("conf/zoo.cfg")).unwrap();
        let text = text.replace(&root.path().display().to_string(), "");
        assert_eq!(text.lines().collect::<Vec<_>>(), config);
        assert_eq!(
            fs::read_to_string(root.path().join("data/myid")).unwrap(),
            id
        );
    }

    const DEFAULT: [&str; 11] = [
        "dataDir=/data",
        "dataLogDir=/datalog",
        "tickTime=2000",
        "initLimit=5",
        "syncLimit=2",
        "autopurge.snapRetainCount=3",
        "autopurge.purgeInterval=0",
        "maxClientCnxns=60",
        "standaloneEnabled=true",
        "admin.enableServer=true",
        "server.1=localhost:2888:3888;2181",
    ];

    #[test]
    fn without_variables_it_is_the_official_images_file() {
        check(&[], &[], &DEFAULT, "1\n");
        check(
            &[("ZOO_SERVERS", ""), ("ZOO_MY_ID", "")],
            &[],
            &DEFAULT,
            "1\n",
        );
    }

    #[test]
    fn every_variable_has_its_line() {
        check(
            &[
                ("ZOO_TICK_TIME", "1"),
                ("ZOO_INIT_LIMIT", "2"),
                ("ZOO_SYNC_LIMIT", "3"),
                ("ZOO_AUTOPURGE_SNAPRETAINCOUNT", "4"),
                ("ZOO_AUTOPURGE_PURGEINTERVAL", "5"),
                ("ZOO_MAX_CLIENT_CNXNS", "6"),
                ("ZOO_STANDALONE_ENABLED", "false"),
                ("ZOO_ADMINSERVER_ENABLED", "false"),
                ("ZOO_SERVERS", "server.7=a:1:2;3  server.8=b:1:2;3"),
                ("ZOO_4LW_COMMANDS_WHITELIST", "srvr, ruok"),
                ("ZOO_CFG_EXTRA", "snapCount=9 forceSync=no"),
                ("ZOO_MY_ID", "7"),
            ],
            &[],
            &[
                "dataDir=/data",
                "dataLogDir=/datalog",
                "tickTime=1",
                "initLimit=2",
                "syncLimit=3",
                "autopurge.snapRetainCount=4",
                "autopurge.purgeInterval=5",
                "maxClientCnxns=6",
                "standaloneEnabled=false",
                "admin.enableServer=false",
                "server.7=a:1:2;3",
                "server.8=b:1:2;3",
                "4lw.commands.whitelist=srvr, ruok",
                "snapCount=9",
                "forceSync=no",
            ],
            "7\n",
        );
    }

    #[test]
    fn the_file_of_three_servers_is_an_ensemble() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name).display().to_string();
        let container = Container::from_environment(|name| match name {
            "ZOO_CONF_DIR" | "ZOO_DATA_DIR" | "ZOO_DATA_LOG_DIR" => Some(path("")),
            "ZOO_MY_ID" => Some("2".to_owned()),
            "ZOO_SERVERS" => Some(
                "server.1=127.0.0.1:1:2;3 server.2=127.0.0.1:4:5;6 server.3=127.0.0.1:7:8;9\n"
                    .to_owned(),
            ),
            _ => None,
        });
        container.prepare().unwrap();
        let config = container.config(&Variables::default()).unwrap();
        let ensemble = config.ensemble.unwrap();
        assert_eq!((ensemble.id.0, ensemble.members.members.len()), (2, 3));
        assert_eq!(ensemble.settings.init_limit.count, 5);
        assert_eq!(ensemble.settings.sync_limit.count, 2);
        assert_eq!(config.client.unwrap().port, 6);
    }

    #[test]
    fn a_file_that_exists_makes_all_variables_but_the_id_ignored() {
        let variables = [("ZOO_TICK_TIME", "1"), ("ZOO_MY_ID", "7")];
        check(
            &variables,
            &[("conf/zoo.cfg", "tickTime=9\n")],
            &["tickTime=9"],
            "7\n",
        );
    }

    #[test]
    fn a_server_that_the_file_does_not_know_is_named() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("zoo.cfg");
        let servers = "server.1=a:1:2;3 server.2=b:1:2;3";
        let container =
            Container::from_environment(|name| (name == "ZOO_SERVERS").then(|| servers.to_owned()));
        let check = |text: &str, expected: Option<&str>| {
            fs::write(&file, text).unwrap();
            assert_eq!(container.ignored_server(&file), expected);
        };
        check("server.1=a:1:2;3\nserver.2=b:1:2;3 \n", None);
        check(
            "server.1=a:1:2;3\nserver.2=c:1:2;3\n",
            Some("server.2=b:1:2;3"),
        );
        check("dynamicConfigFile=/conf/zoo.cfg.dynamic.1\n", None);
    }

    #[test]
    fn clients_get_a_port_only_where_nothing_names_one() {
        let servers = ("ZOO_SERVERS", "server.1=a:1:2");
        for (variable, line) in [
            (("ZOO_PORT", "7"), "clientPort=7"),
            (("ZOO_PORT", "tcp://a:7"), "clientPort=2181"),
            (
                ("ZOO_CFG_EXTRA", "secureClientPort=7"),
                "secureClientPort=7",
            ),
        ] {
            let config = [&DEFAULT[..10], &[servers.1, line]].concat();
            check(&[servers, variable], &[], &config, "1\n");
        }
    }

    #[test]
    fn an_id_that_exists_is_kept() {
        check(&[("ZOO_MY_ID", "7")], &[("data/myid", "3")], &DEFAULT, "3");
    }

    #[test]
    fn a_directory_that_is_not_there_is_named() {
        let container = Container::from_environment(|name| {
            (name == "ZOO_CONF_DIR").then(|| "/nowhere/conf".to_owned())
        });
        let error = container.prepare().unwrap_err().to_string();
        assert!(
            error.starts_with("cannot write /nowhere/conf/zoo.cfg: "),
            "{error}"
        );
    }

    #[test]
    fn files_for_a_shell_are_honoured_or_refused_by_name() {
        let root = tempfile::tempdir().unwrap();
        let conf = root.path().display().to_string();
        let container =
            Container::from_environment(|name| (name == "ZOO_CONF_DIR").then(|| conf.clone()));
        let write = |name: &str, text: &str| fs::write(root.path().join(name), text).unwrap();
        write("zookeeper-env.sh", "ZOOCFG=mine.cfg");
        write("java.env", "export SERVER_JVMFLAGS=-Da=$ZOOCFG\r\n");
        let variables = container.variables().unwrap();
        assert_eq!(variables.value("SERVER_JVMFLAGS"), "-Da=mine.cfg");
        assert_eq!(
            container.config_file(&variables),
            root.path().join("mine.cfg")
        );
        write("java.env", "\nSERVER_JVMFLAGS=$(cat flags)");
        let error = container.variables().err().unwrap().to_string();
        let expected = format!("{conf}/java.env:2: `$(` needs a shell");
        assert!(error.starts_with(&expected), "{error}");
    }
}
