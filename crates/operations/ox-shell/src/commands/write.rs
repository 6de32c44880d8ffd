//! Commands that create, change and delete znodes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ox_client::{Creation, Error};
use ox_proto::{Acl, CreateMode, ErrorCode};

use super::acl::parse_acl;
use super::common::{
    CommandError, CommandResult, ParsedCommandLine, Shell, parse_numeric_option,
    parse_version_option, warn_deprecated,
};
use crate::console::OutputMode;
use crate::error::format_keeper_exception;
use crate::{json, paths};

/// Maximum TTL of a znode, in milliseconds.
const MAX_TTL_MS: i64 = (1 << 40) - 1;

pub(super) async fn run_create(shell: &mut Shell, mut parsed: ParsedCommandLine) -> CommandResult {
    let (mode, ttl_ms) = parse_create_mode(&parsed)?;
    let data = parsed.args.get_mut(1).map(std::mem::take);
    let path = parsed.arg(0).ok_or(CommandError::Usage)?;
    let acl = match parsed.arg(2) {
        Some(text) => parse_acl(shell, text)?,
        None => vec![Acl::world(Acl::ALL)],
    };
    // The server appends a sequence number, so the path may end with a slash.
    if mode.is_sequential() {
        paths::validate_path(&format!("{path}1"))?
    } else {
        paths::validate_path(path)?
    }
    if acl.is_empty() {
        return Err(report_invalid_acl(shell, None));
    }
    let creation = Creation {
        path: path.to_owned(),
        data: data.map(Bytes::from),
        acl,
        mode,
        ttl_ms,
    };
    let client = shell.connected_client_for_path(path).await?;
    let result = client.create(creation).await;
    // Without a response, the znode may exist.
    shell.has_ephemerals |= parsed.has_option("e") && !matches!(result, Err(Error::Server(_)));
    match result {
        Ok((created, stat)) => {
            let console = &shell.console;
            match console.mode {
                OutputMode::ZkCli => console.print_error(&format!("Created {created}")),
                _ => console.print_result(&created, || json::znode(&created, &stat)),
            }
            Ok(())
        }
        Err(Error::Server(ErrorCode::InvalidAcl)) => Err(report_invalid_acl(shell, Some(path))),
        Err(error) => Err(CommandError::for_path(path)(error)),
    }
}

/// Prints the extra line that zkCli emits for an invalid ACL, and returns the `InvalidAcl` command
/// error.
fn report_invalid_acl(shell: &Shell, path: Option<&str>) -> CommandError {
    let error = Error::Server(ErrorCode::InvalidAcl);
    if !shell.console.is_scripting() {
        shell
            .console
            .print_error(&format_keeper_exception(&error, path));
    }
    CommandError::Request {
        error,
        path: path.map(str::to_owned),
    }
}

/// Returns the create mode and TTL selected by the options.
fn parse_create_mode(parsed: &ParsedCommandLine) -> Result<(CreateMode, i64), CommandError> {
    let reject = |text: &str| Err(CommandError::Message(text.to_owned()));
    let (ephemeral, sequential) = (parsed.has_option("e"), parsed.has_option("s"));
    let container = parsed.has_option("c");
    if container && (ephemeral || sequential) {
        return reject(
            "-c cannot be combined with -s or -e. Containers cannot be ephemeral or sequential.",
        );
    }
    let Some(ttl) = parse_numeric_option(parsed, "t", "a long")? else {
        let mode = match (ephemeral, sequential) {
            _ if container => CreateMode::Container,
            (false, false) => CreateMode::Persistent,
            (false, true) => CreateMode::PersistentSequential,
            (true, false) => CreateMode::Ephemeral,
            (true, true) => CreateMode::EphemeralSequential,
        };
        return Ok((mode, -1));
    };
    if ephemeral {
        return reject("TTLs cannot be used with Ephemeral znodes");
    }
    if container {
        return reject("TTLs cannot be used with Container znodes");
    }
    if !(1..=MAX_TTL_MS).contains(&ttl) {
        return Err(CommandError::Message(format!(
            "ttl must be positive and cannot be larger than: {MAX_TTL_MS}"
        )));
    }
    let mode = if sequential {
        CreateMode::PersistentSequentialWithTtl
    } else {
        CreateMode::PersistentWithTtl
    };
    Ok((mode, ttl))
}

pub(super) async fn run_set(shell: &mut Shell, mut parsed: ParsedCommandLine) -> CommandResult {
    let data = parsed.args.get_mut(1).map(std::mem::take);
    let (path, data) = parsed.arg(0).zip(data).ok_or(CommandError::Usage)?;
    let data = if parsed.has_option("b") {
        STANDARD.decode(data).map_err(|error| {
            CommandError::Message(format!("-b requires base64-encoded data: {error}"))
        })?
    } else {
        data.into_bytes()
    };
    let version = parse_version_option(&parsed)?;
    paths::validate_path(path)?;
    let client = shell.connected_client_for_path(path).await?;
    let stat = client
        .set_data(path, Some(data.into()), version)
        .await
        .map_err(CommandError::for_path(path))?;
    shell.console.print_json(|| json::znode(path, &stat));
    if parsed.has_option("s") {
        shell.print_stat(&stat);
    }
    Ok(())
}

pub(super) async fn run_delete(shell: &mut Shell, parsed: &ParsedCommandLine) -> CommandResult {
    let [path, rest @ ..] = &parsed.args[..] else {
        return Err(CommandError::Usage);
    };
    // Like zkCli, ignore the deprecated positional version.
    if !rest.is_empty() {
        warn_deprecated(shell, "delete path [version]", "delete [-v version] path");
    }
    let version = parse_version_option(parsed)?;
    paths::validate_path(path)?;
    let client = shell.connected_client_for_path(path).await?;
    client
        .delete(path, version)
        .await
        .map_err(CommandError::for_path(path))
}
