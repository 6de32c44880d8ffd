//! Resolves a command's argument to a server's configuration or directories.

use std::path::Path;

use ox_config::{Config, SystemProperty};

use crate::access::{ClientOptions, format_config_errors};
use crate::target::{CheckTarget, ServerDirs};

/// Resolves a `dataDir` or a `zoo.cfg` to a server's data directories.
pub fn resolve_server_dirs(
    target: &str,
    data_log_dir: Option<&Path>,
) -> Result<ServerDirs, String> {
    resolve_server(target, data_log_dir).map(|(dirs, _)| dirs)
}

/// Like [`resolve_server_dirs`], but also returns the configuration if the target is a `zoo.cfg`.
pub fn resolve_server(
    target: &str,
    data_log_dir: Option<&Path>,
) -> Result<(ServerDirs, Option<Box<Config>>), String> {
    match resolve_data_target(target, data_log_dir)? {
        CheckTarget::Directory(dirs) => Ok((dirs, None)),
        CheckTarget::Config(_, config) => Ok((ServerDirs::from_config(&config), Some(config))),
        CheckTarget::InvalidConfig(_, errors) => Err(format_config_errors(&errors)),
        CheckTarget::Servers(_) | CheckTarget::ServerLog(_) => Err(format!(
            "{target} is not a data directory or a zoo.cfg; pass the data directory or \
             zoo.cfg of a stopped server"
        )),
    }
}

/// Resolves the argument of a command that works on a server's data.
pub fn resolve_data_target(
    target: &str,
    data_log_dir: Option<&Path>,
) -> Result<CheckTarget, String> {
    let target = CheckTarget::from_argument(target, data_log_dir)?;
    Ok(drop_invalid_env_files(target))
}

/// Loads a `zoo.cfg` for a command that needs the server's addresses and credentials.
pub fn load_server_config(path: &Path, options: &ClientOptions) -> Result<Box<Config>, String> {
    let flags = server_properties(options);
    let target = CheckTarget::from_argument_with_flags(&path.to_string_lossy(), None, flags)?;
    match drop_invalid_env_files(target) {
        CheckTarget::Config(_, config) => Ok(config),
        CheckTarget::InvalidConfig(_, errors) => Err(format_config_errors(&errors)),
        _ => Err(format!("{} is not a zoo.cfg file", path.display())),
    }
}

/// Returns the `-D` options, except for the one that only a client understands.
pub fn server_properties(options: &ClientOptions) -> Vec<SystemProperty> {
    let mut properties = options.system_properties();
    properties.retain(|property| property.name != "zookeeper.client.secure");
    properties
}

fn drop_invalid_env_files(target: CheckTarget) -> CheckTarget {
    let (target, errors) = target.without_invalid_env_files();
    if let Some(errors) = errors {
        eprintln!(
            "Warning: ignoring the JVM flags in java.env and zookeeper-env.sh: {}",
            format_config_errors(&errors)
        );
    }
    target
}
