//! Parses the command line of `oxkeeper shell`: zkCli options, followed by an optional command.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use ox_command::access::{self, ClientOptions, TargetKind};
use ox_config::{ClientConfig, ClientSources};

use crate::console::OutputMode;

/// The parsed command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ShellInvocation {
    /// The connect string, as the user entered it.
    pub(crate) servers: String,
    pub(crate) timeout: Duration,
    pub(crate) help: bool,
    pub(crate) output_mode: OutputMode,
    /// Whether to imitate zkCli without JLine, which has no prompt.
    pub(crate) no_prompt: bool,
    pub(crate) read_only: bool,
    pub(crate) wait_for_connection: bool,
    pub(crate) client: ClientOptions,
    /// The first unknown option that makes it unsafe to change data. zkCli ignores all unknown
    /// options, but has none with two dashes and no scripting modes.
    pub(crate) unknown_option: Option<String>,
    /// The `-client-configuration` file, which overrides the system properties.
    pub(crate) configuration: Option<PathBuf>,
    /// The command to run, or `None` for interactive mode.
    pub(crate) command: Option<Vec<String>>,
}

/// An error that prevents the shell from starting.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct StartupError {
    pub(crate) text: String,
    pub(crate) exit_code: u8,
}

/// The credentials of the shell's sessions.
#[derive(Debug)]
pub(crate) struct ShellCredentials {
    pub(crate) config: ClientConfig,
    pub(crate) digests: Vec<Bytes>,
    /// Warnings about the client properties.
    pub(crate) warnings: Vec<String>,
}

/// The options that may also be written as `--name=FILE`, as in the other subcommands.
const FILE_OPTIONS: [&str; 4] = ["--digest-auth-file", "--cacert", "--cert", "--key"];

/// zkCli's exit code for an invalid client configuration.
const EXIT_BAD_CONFIGURATION: u8 = 2;

impl ShellInvocation {
    pub(crate) fn parse(words: Vec<String>) -> Result<Self, StartupError> {
        let mut invocation = Self {
            servers: access::default_target().unwrap_or_else(|| "localhost:2181".into()),
            timeout: Duration::from_secs(30),
            help: false,
            output_mode: OutputMode::ZkCli,
            no_prompt: false,
            read_only: false,
            wait_for_connection: false,
            client: ClientOptions::default(),
            unknown_option: None,
            configuration: None,
            command: None,
        };
        let mut words = words.into_iter();
        let mut unknown = Vec::new();
        while let Some(word) = words.next() {
            let (name, attached) = match word.split_once('=') {
                Some((name, value)) if FILE_OPTIONS.contains(&name) => {
                    (name, Some(value.to_owned()))
                }
                _ => (word.as_str(), None),
            };
            let value = || {
                attached
                    .or_else(|| words.next())
                    .ok_or_else(|| StartupError {
                        text: format!("Error: no argument found for option {word}"),
                        exit_code: 1,
                    })
            };
            match name {
                "-server" => invocation.servers = value()?,
                "-timeout" => invocation.timeout = parse_timeout(&value()?)?,
                "-client-configuration" => invocation.configuration = Some(value()?.into()),
                "-h" | "--help" => {
                    return Ok(Self {
                        help: true,
                        ..invocation
                    });
                }
                "--json" => invocation.output_mode = OutputMode::Json,
                "-q" | "--quiet" if invocation.output_mode != OutputMode::Json => {
                    invocation.output_mode = OutputMode::Quiet;
                }
                "-q" | "--quiet" => {}
                "--digest-auth-file" => invocation.client.digest_auth_file = Some(value()?.into()),
                "--cacert" => invocation.client.cacert = Some(value()?.into()),
                "--cert" => invocation.client.cert = Some(value()?.into()),
                "--key" => invocation.client.key = Some(value()?.into()),
                "--no-prompt" => invocation.no_prompt = true,
                "-r" => invocation.read_only = true,
                "-waitforconnection" => invocation.wait_for_connection = true,
                "-D" => invocation.client.properties.push(value()?),
                property if property.starts_with("-D") => {
                    invocation.client.properties.push(property[2..].to_owned());
                }
                option if option.starts_with('-') => unknown.push(option.to_owned()),
                _ => {
                    invocation.command = Some(std::iter::once(word).chain(words).collect());
                    break;
                }
            }
        }
        let is_scripting = invocation.output_mode != OutputMode::ZkCli;
        let mut unknown = unknown.into_iter().filter(|option| option != "--");
        invocation.unknown_option = unknown.find(|it| is_scripting || it.starts_with("--"));
        if invocation.client.key.is_some() && invocation.client.cert.is_none() {
            return Err(StartupError {
                text: "--key requires --cert".into(),
                exit_code: 1,
            });
        }
        Ok(invocation)
    }

    /// Returns the shell's own `jute.maxbuffer`, if it is set.
    pub(crate) fn max_buffer(&self) -> Option<usize> {
        let sources = ClientSources {
            file: self.configuration.clone(),
            ..ClientSources::from_process(self.client.system_properties())
        };
        sources.max_buffer()
    }

    /// Loads the credentials. If `-server` names a `zoo.cfg`, replaces it with its client port.
    pub(crate) fn load_credentials(&mut self) -> Result<ShellCredentials, StartupError> {
        let invalid = |text| StartupError {
            text,
            exit_code: EXIT_BAD_CONFIGURATION,
        };
        let mut sources = ClientSources::from_process(Vec::new());
        if TargetKind::of(&self.servers) == TargetKind::Config {
            let found = access::locate_client_port(&self.servers, &self.client).map_err(invalid)?;
            (self.servers, sources) = (found.0.to_string(), found.1);
        }
        sources.file = self.configuration.clone();
        let config = access::load_session_config(&sources, &self.client).map_err(invalid)?;
        Ok(ShellCredentials {
            warnings: config.warnings.iter().map(ToString::to_string).collect(),
            config,
            digests: self.client.read_digests().map_err(invalid)?,
        })
    }
}

fn parse_timeout(text: &str) -> Result<Duration, StartupError> {
    match text.parse() {
        Ok(ms) => Ok(Duration::from_millis(ms)),
        Err(_) => Err(StartupError {
            text: format!("-timeout must be a number of milliseconds, not {text}"),
            exit_code: 1,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<ShellInvocation, StartupError> {
        ShellInvocation::parse(line.split_whitespace().map(str::to_owned).collect())
    }

    #[test]
    fn defaults_to_interactive_mode_on_localhost() {
        let invocation = parse("").unwrap();
        assert_eq!(invocation.servers, "localhost:2181");
        assert_eq!(invocation.timeout, Duration::from_secs(30));
        assert_eq!(invocation.command, None);
    }

    #[test]
    fn options_after_the_command_belong_to_the_command() {
        let invocation = parse("-server a:1,b:2/x -timeout 5000 -r -waitforconnection ls -s -r /");
        assert_eq!(
            invocation,
            Ok(ShellInvocation {
                servers: "a:1,b:2/x".into(),
                timeout: Duration::from_secs(5),
                help: false,
                output_mode: OutputMode::ZkCli,
                no_prompt: false,
                read_only: true,
                wait_for_connection: true,
                client: ClientOptions::default(),
                unknown_option: None,
                configuration: None,
                command: Some(["ls", "-s", "-r", "/"].map(str::to_owned).into()),
            })
        );
    }

    #[test]
    fn help_is_recognized_only_before_the_command() {
        for line in ["--help", "-h", "-server a:1 --help -timeout"] {
            assert!(parse(line).unwrap().help, "{line}");
        }
        assert!(!parse("create /a --help").unwrap().help);
    }

    #[test]
    fn invalid_options_use_zkcli_exit_codes() {
        let dir = tempfile::tempdir().unwrap();
        let missing = dir.path().join("missing").display().to_string();
        assert_eq!(parse("-timeout x ls /").unwrap_err().exit_code, 1);
        assert_eq!(parse("-server").unwrap_err().exit_code, 1);
        let mut invocation = parse(&format!("-client-configuration {missing} ls /")).unwrap();
        assert_eq!(
            invocation.load_credentials().unwrap_err().exit_code,
            EXIT_BAD_CONFIGURATION
        );
    }

    #[test]
    fn properties_are_parsed_only_before_the_command() {
        let invocation = parse("-Da=b -D c=d -server a:1 ls -De=f").unwrap();
        assert_eq!(invocation.client.properties, ["a=b", "c=d"]);
        let command = ["ls", "-De=f"].map(str::to_owned);
        assert_eq!(invocation.command, Some(command.into()));
    }

    #[test]
    fn unknown_options_are_recorded_unless_zkcli_scripts_may_use_them() {
        for (line, expected) in [
            ("--dry-run ls /", Some("--dry-run")),
            ("-x -q ls /", Some("-x")),
            ("-x ls /", None),
            ("--json --quiet --cert=a --key b ls --x", None),
        ] {
            assert_eq!(
                parse(line).unwrap().unknown_option.as_deref(),
                expected,
                "{line}"
            );
        }
    }

    #[test]
    fn invalid_security_property_is_named_in_the_error() {
        let dir = tempfile::tempdir().unwrap();
        let missing = dir.path().join("missing").display().to_string();
        for (property, expected) in [
            ("zookeeper.client.secure=yes", "zookeeper.client.secure"),
            (
                "zookeeper.clientCnxnSocket=my.Socket",
                "zookeeper.clientCnxnSocket",
            ),
            (
                &format!("java.security.auth.login.config={missing}"),
                "java.security.auth.login.config",
            ),
            (
                "zookeeper.sasl.clientconfig=Me",
                "zookeeper.sasl.clientconfig",
            ),
        ] {
            let error = parse(&format!("-D{property} ls /"))
                .unwrap()
                .load_credentials();
            let error = error.unwrap_err();
            assert_eq!(error.exit_code, EXIT_BAD_CONFIGURATION);
            assert!(error.text.contains(expected), "{}", error.text);
        }
    }
}
