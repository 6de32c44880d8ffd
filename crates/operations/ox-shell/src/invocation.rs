//! Parses the command line of `oxkeeper shell`: zkCli options, followed by an optional command.

use std::path::PathBuf;
use std::time::Duration;

use ox_config::{ClientConfig, ClientSources, ConnectionPurpose};

use crate::access::{self, ClientSecurity};
use crate::console::OutputMode;

/// The parsed command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ShellInvocation {
    /// The connect string, as the user entered it.
    pub(crate) servers: String,
    pub(crate) timeout: Duration,
    pub(crate) help: bool,
    pub(crate) output_mode: OutputMode,
    pub(crate) read_only: bool,
    pub(crate) wait_for_connection: bool,
    /// The Java system properties given with `-D`.
    pub(crate) properties: Vec<String>,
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

/// zkCli's exit code for an invalid client configuration.
const EXIT_BAD_CONFIGURATION: u8 = 2;

impl ShellInvocation {
    pub(crate) fn parse(words: Vec<String>) -> Result<Self, StartupError> {
        let mut invocation = Self {
            servers: "localhost:2181".into(),
            timeout: Duration::from_secs(30),
            help: false,
            output_mode: OutputMode::ZkCli,
            read_only: false,
            wait_for_connection: false,
            properties: Vec::new(),
            configuration: None,
            command: None,
        };
        let mut words = words.into_iter();
        while let Some(word) = words.next() {
            let mut value = || {
                words.next().ok_or_else(|| StartupError {
                    text: format!("Error: no argument found for option {word}"),
                    exit_code: 1,
                })
            };
            match word.as_str() {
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
                "-r" => invocation.read_only = true,
                "-waitforconnection" => invocation.wait_for_connection = true,
                "-D" => invocation.properties.push(value()?),
                property if property.starts_with("-D") => {
                    invocation.properties.push(property[2..].to_owned());
                }
                // zkCli ignores unknown options.
                unknown if unknown.starts_with('-') => {}
                _ => {
                    let command = std::iter::once(word).chain(words).collect();
                    return Ok(Self {
                        command: Some(command),
                        ..invocation
                    });
                }
            }
        }
        Ok(invocation)
    }

    /// Loads the TLS and SASL settings, and returns them with any warnings.
    pub(crate) fn load_client_security(
        &self,
    ) -> Result<(ClientSecurity, Vec<String>), StartupError> {
        let sources = ClientSources {
            file: self.configuration.clone(),
            ..ClientSources::from_process(access::parse_property_flags(&self.properties))
        };
        match ClientConfig::load(&sources, ConnectionPurpose::Session) {
            Ok(config) => {
                let warnings = config.warnings.iter().map(ToString::to_string).collect();
                Ok((config.into(), warnings))
            }
            Err(errors) => Err(StartupError {
                text: access::format_config_errors(&errors),
                exit_code: EXIT_BAD_CONFIGURATION,
            }),
        }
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
                read_only: true,
                wait_for_connection: true,
                properties: Vec::new(),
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
        assert_eq!(parse("-timeout x ls /").unwrap_err().exit_code, 1);
        assert_eq!(parse("-server").unwrap_err().exit_code, 1);
        let missing = parse("-client-configuration /nonexistent ls /").unwrap();
        assert_eq!(
            missing.load_client_security().unwrap_err().exit_code,
            EXIT_BAD_CONFIGURATION
        );
    }

    #[test]
    fn properties_are_parsed_only_before_the_command() {
        let invocation = parse("-Da=b -D c=d -server a:1 ls -De=f").unwrap();
        assert_eq!(invocation.properties, ["a=b", "c=d"]);
        let command = ["ls", "-De=f"].map(str::to_owned);
        assert_eq!(invocation.command, Some(command.into()));
    }

    #[test]
    fn invalid_security_property_is_named_in_the_error() {
        for (property, expected) in [
            ("zookeeper.client.secure=yes", "zookeeper.client.secure"),
            (
                "zookeeper.clientCnxnSocket=my.Socket",
                "zookeeper.clientCnxnSocket",
            ),
            (
                "java.security.auth.login.config=/nonexistent",
                "java.security.auth.login.config",
            ),
            (
                "zookeeper.sasl.clientconfig=Me",
                "zookeeper.sasl.clientconfig",
            ),
        ] {
            let error = parse(&format!("-D{property} ls /"))
                .unwrap()
                .load_client_security();
            let error = error.unwrap_err();
            assert_eq!(error.exit_code, EXIT_BAD_CONFIGURATION);
            assert!(error.text.contains(expected), "{}", error.text);
        }
    }
}
