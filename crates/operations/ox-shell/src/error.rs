//! Command errors, formatted as zkCli prints them.
//!
//! Source: `org.apache.zookeeper.cli.CliWrapperException`, `KeeperException.Code`.

use std::{fmt, io};

use ox_client::Error;
use ox_commons_cli::OptionError;
use ox_proto::ErrorCode;

/// An error that aborts a shell command. Unless a variant notes otherwise, the error is printed to
/// stderr and the exit code is 1.
#[derive(Debug)]
pub(crate) enum CommandError {
    /// The arguments are missing or conflicting. The command's usage is printed.
    Usage,
    /// The options could not be parsed.
    Options(OptionError),
    /// An error detected on the client side.
    Message(String),
    /// A safeguard refused a command that zkCli would run.
    Refused(String),
    /// An error that aborts the command without printing a message or changing the exit code.
    Silent,
    /// The shell has no session. As in zkCli, the error is printed to stdout and the exit code is
    /// 0.
    NotConnected,
    /// Writing to stdout failed. A closed pipe ends the command without an error.
    Output(io::Error),
    /// A request failed.
    Request { error: Error, path: Option<String> },
}

impl CommandError {
    /// Returns a closure that converts the error of a request on `path` into a command error.
    pub(crate) fn for_path(path: &str) -> impl Fn(Error) -> Self {
        move |error| Self::Request {
            error,
            path: Some(path.to_owned()),
        }
    }
}

impl From<OptionError> for CommandError {
    fn from(error: OptionError) -> Self {
        Self::Options(error)
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // The dispatcher prints the usage of the command.
            Self::Usage | Self::Silent => Ok(()),
            Self::Options(error) => write!(f, "{}: {error}", error.exception_class()),
            Self::Message(text) | Self::Refused(text) => f.write_str(text),
            Self::NotConnected => f.write_str("Not connected"),
            Self::Output(error) => write!(f, "Cannot write to standard output: {error}"),
            Self::Request { error, path } => {
                let subject = path.as_deref().unwrap_or("null");
                match error.code().map(error_message_prefix) {
                    Some(Some(text)) => write!(f, "{text}{subject}"),
                    _ => f.write_str(&format_keeper_exception(error, path.as_deref())),
                }
            }
        }
    }
}

/// Returns zkCli's message prefix for an error code, or `None` if zkCli has no specific message for
/// it. The caller appends the znode path.
fn error_message_prefix(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::NoNode => "Node does not exist: ",
        ErrorCode::NoChildrenForEphemerals => "Ephemerals cannot have children: ",
        ErrorCode::NodeExists => "Node already exists: ",
        ErrorCode::NotEmpty => "Node not empty: ",
        ErrorCode::NotReadOnly => "Not a read-only call: ",
        ErrorCode::InvalidAcl => "Acl is not valid : ",
        ErrorCode::NoAuth => "Insufficient permission : ",
        ErrorCode::BadArguments => "Arguments are not valid : ",
        ErrorCode::BadVersion => "version No is not valid : ",
        ErrorCode::QuotaExceeded => "Quota has exceeded : ",
        _ => return None,
    })
}

/// Formats an error as the message of a Java `KeeperException`.
pub(crate) fn format_keeper_exception(error: &Error, path: Option<&str>) -> String {
    let name = match (error, error.code()) {
        (_, Some(code)) => code_name(code).to_owned(),
        (Error::UnknownCode(code), None) => format!("Unknown error {code}"),
        (error, None) => error.to_string(),
    };
    match path {
        Some(path) => format!("KeeperErrorCode = {name} for {path}"),
        None => format!("KeeperErrorCode = {name}"),
    }
}

fn code_name(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::Ok => "ok",
        ErrorCode::SystemError => "SystemError",
        ErrorCode::RuntimeInconsistency => "RuntimeInconsistency",
        ErrorCode::ConnectionLoss => "ConnectionLoss",
        ErrorCode::MarshallingError => "MarshallingError",
        ErrorCode::Unimplemented => "Unimplemented",
        ErrorCode::BadArguments => "BadArguments",
        ErrorCode::UnknownSession => "Unknown session",
        ErrorCode::NewConfigNoQuorum => "NewConfigNoQuorum",
        ErrorCode::ReconfigInProgress => "ReconfigInProgress",
        ErrorCode::NoNode => "NoNode",
        ErrorCode::NoAuth => "NoAuth",
        ErrorCode::BadVersion => "BadVersion",
        ErrorCode::NoChildrenForEphemerals => "NoChildrenForEphemerals",
        ErrorCode::NodeExists => "NodeExists",
        ErrorCode::NotEmpty => "Directory not empty",
        ErrorCode::SessionExpired => "Session expired",
        ErrorCode::InvalidAcl => "InvalidACL",
        ErrorCode::AuthFailed => "AuthFailed",
        ErrorCode::SessionMoved => "Session moved",
        ErrorCode::NotReadOnly => "Not a read-only call",
        ErrorCode::EphemeralOnLocalSession => "Ephemeral node on local session",
        ErrorCode::NoWatcher => "No such watcher",
        ErrorCode::ReconfigDisabled => "Reconfig is disabled",
        ErrorCode::SessionClosedRequireSaslAuth => {
            "Session closed because client failed to authenticate"
        }
        ErrorCode::QuotaExceeded => "Quota has exceeded",
        ErrorCode::ThrottledOp => "Op throttled due to high load",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_error_message(code: ErrorCode, text: &str) {
        let error = CommandError::for_path("/x")(Error::Server(code));
        assert_eq!(error.to_string(), text);
    }

    #[test]
    fn errors_with_a_path_match_zkcli() {
        assert_error_message(ErrorCode::NoNode, "Node does not exist: /x");
        assert_error_message(ErrorCode::BadVersion, "version No is not valid : /x");
        assert_error_message(
            ErrorCode::NoWatcher,
            "KeeperErrorCode = No such watcher for /x",
        );
    }

    #[test]
    fn errors_without_a_path_match_zkcli() {
        for (code, text) in [
            (ErrorCode::InvalidAcl, "Acl is not valid : null"),
            (
                ErrorCode::ReconfigDisabled,
                "KeeperErrorCode = Reconfig is disabled",
            ),
        ] {
            let error = CommandError::Request {
                error: Error::Server(code),
                path: None,
            };
            assert_eq!(error.to_string(), text);
        }
    }
}
