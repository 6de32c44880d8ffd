//! The `config` and `reconfig` commands.
//!
//! Source: `GetConfigCommand`, `ReconfigCommand`, `ConfigUtils`.

use std::fs;

use ox_client::NodeData;
use ox_command::membership::{describe_missing_client_ports, parse_membership};
use ox_proto::{ReconfigRequest, path};

use super::common::{CommandError, CommandResult, ParsedCommandLine, Shell};
use crate::json;

pub(super) async fn run_config(shell: &mut Shell, parsed: &ParsedCommandLine) -> CommandResult {
    let client = shell.connected_client().await?;
    let node = client
        .config(parsed.has_option("w"))
        .await
        .map_err(CommandError::for_path(path::CONFIG_PATH))?;
    let text = node_data_to_string(&node);
    let text = if parsed.has_option("c") {
        format_client_config(&text)
    } else {
        text
    };
    print_config(shell, &text, &node);
    if parsed.has_option("s") {
        shell.print_stat(&node.stat);
    }
    Ok(())
}

fn print_config(shell: &Shell, text: &str, node: &NodeData) {
    let value = || json::znode_with_data(path::CONFIG_PATH, &node.stat, Some(text.as_bytes()));
    shell.console.print_result(text, value);
}

fn node_data_to_string(node: &NodeData) -> String {
    String::from_utf8_lossy(node.data.as_deref().unwrap_or_default()).into_owned()
}

/// Returns the output of `config -c`: the version, followed by the client addresses.
fn format_client_config(config: &str) -> String {
    let version = config
        .lines()
        .find_map(|line| line.strip_prefix("version="))
        .unwrap_or_default();
    let addresses: Vec<_> = config
        .lines()
        .filter(|line| line.starts_with("server."))
        .filter_map(|line| line.split_once(';'))
        .map(|(_, address)| address)
        .collect();
    format!("{version} {}", addresses.join(","))
}

pub(super) async fn run_reconfig(shell: &mut Shell, parsed: &ParsedCommandLine) -> CommandResult {
    let request = build_reconfig_request(parsed)?;
    let client = shell.connected_client().await?;
    let node = client
        .reconfig(&request)
        .await
        .map_err(|error| CommandError::Request { error, path: None })?;
    shell.console.print_banner("Committed new configuration:");
    let text = node_data_to_string(&node);
    print_config(shell, &text, &node);
    if let Some(warning) = parse_membership(&text)
        .as_ref()
        .and_then(describe_missing_client_ports)
    {
        shell.console.print_warning(&format!("Warning: {warning}"));
    }
    if parsed.has_option("s") {
        shell.print_stat(&node.stat);
    }
    Ok(())
}

/// Builds an incremental (`-add`, `-remove`) or non-incremental (`-file`, `-members`) request.
fn build_reconfig_request(parsed: &ParsedCommandLine) -> Result<ReconfigRequest, CommandError> {
    let reject = |text: &str| Err(CommandError::Message(text.to_owned()));
    let version = parsed
        .first_value("v")
        // The version is hexadecimal, as in the configuration.
        .map(|text| i64::from_str_radix(text, 16))
        .transpose();
    let Ok(version) = version else {
        return reject("-v must be followed by a long (configuration version)");
    };
    let lower = |option| parsed.first_value(option).map(str::to_lowercase);
    let (joining, leaving) = (lower("add"), lower("remove"));
    let non_incremental = parsed.has_option("file") || parsed.has_option("members");
    if non_incremental && (joining.is_some() || leaving.is_some()) {
        return reject(
            "Can't use -file or -members together with -add or -remove (mixing incremental and \
             non-incremental modes is not allowed)",
        );
    }
    let new_members = match (parsed.first_value("file"), lower("members")) {
        (Some(_), Some(_)) => {
            return reject(
                "Can't use -file and -members together (conflicting non-incremental modes)",
            );
        }
        (Some(file), None) => Some(read_members(file)?),
        (None, members) => members,
    };
    if !non_incremental && joining.is_none() && leaving.is_none() {
        return Err(CommandError::Usage);
    }
    Ok(ReconfigRequest {
        joining_servers: joining,
        leaving_servers: leaving,
        new_members,
        current_config_id: version.unwrap_or(-1),
    })
}

/// Reads the member list from a dynamic configuration file.
fn read_members(file: &str) -> Result<String, CommandError> {
    let bytes = fs::read(file)
        .map_err(|error| CommandError::Message(format!("Error processing {file}: {error}")))?;
    // A comment can have any encoding.
    let text = String::from_utf8_lossy(&bytes);
    let lines = text.trim_start_matches('\u{feff}').lines();
    let mut members = Vec::new();
    for (number, line) in (1_u64..).zip(lines.map(str::trim)) {
        let key = line.split('=').next().unwrap_or_default().trim();
        match key {
            "" | "version" => {}
            comment if comment.starts_with(['#', '!']) => {}
            _ if line.contains(char::REPLACEMENT_CHARACTER) => {
                return Err(CommandError::Message(format!(
                    "Error processing {file}: line {number} is not valid UTF-8"
                )));
            }
            _ if ["server.", "group.", "weight."]
                .iter()
                .any(|kind| key.starts_with(kind)) =>
            {
                members.push(line.to_lowercase());
            }
            _ => {
                return Err(CommandError::Message(format!(
                    "Error processing {file}: Unrecognised parameter: {key}"
                )));
            }
        }
    }
    Ok(members.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ox_commons_cli::{OptionSet, parse, value_option};

    const RECONFIG_OPTIONS: OptionSet = OptionSet::new(&[
        value_option("v"),
        value_option("file"),
        value_option("members"),
        value_option("add"),
        value_option("remove"),
    ]);

    #[track_caller]
    fn parse_reconfig_line(line: &str) -> Result<ReconfigRequest, String> {
        let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
        let parsed = parse(&RECONFIG_OPTIONS, &words).unwrap();
        build_reconfig_request(&parsed).map_err(|error| match error {
            CommandError::Usage => "usage".to_owned(),
            other => other.to_string(),
        })
    }

    #[test]
    fn builds_incremental_and_non_incremental_requests() {
        let incremental = parse_reconfig_line("-add server.5=A:1:2 -remove 3 -v 1000").unwrap();
        assert_eq!(
            incremental.joining_servers.as_deref(),
            Some("server.5=a:1:2")
        );
        assert_eq!(incremental.leaving_servers.as_deref(), Some("3"));
        assert_eq!(incremental.current_config_id, 0x1000);
        let non_incremental = parse_reconfig_line("-members server.1=a:1:2").unwrap();
        assert_eq!(
            non_incremental.new_members.as_deref(),
            Some("server.1=a:1:2")
        );
        assert_eq!(non_incremental.current_config_id, -1);
    }

    #[test]
    fn invalid_option_combinations_are_rejected() {
        assert_eq!(parse_reconfig_line(""), Err("usage".into()));
        assert!(parse_reconfig_line("-add x -members y").is_err());
        assert!(parse_reconfig_line("-file x -members y").is_err());
        assert!(parse_reconfig_line("-v z -add y").is_err());
    }

    #[test]
    fn reads_members_from_dynamic_config_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("dynamic");
        let path = file.to_str().unwrap();
        fs::write(
            &file,
            "# two\nserver.1=A:1:2;3\n\nserver.2=b:1:2;3\nversion=5\n",
        )
        .unwrap();
        assert_eq!(
            read_members(path).unwrap(),
            "server.1=a:1:2;3\nserver.2=b:1:2;3"
        );
        fs::write(&file, b"\xef\xbb\xbf# caf\xe9\nserver.1=a:1:2\n").unwrap();
        assert_eq!(read_members(path).unwrap(), "server.1=a:1:2");
        fs::write(&file, b"\nserver.1=caf\xe9:1:2\n").unwrap();
        let error = read_members(path).unwrap_err().to_string();
        assert!(error.ends_with("line 2 is not valid UTF-8"), "{error}");
        fs::write(&file, "tickTime=5\n").unwrap();
        assert!(read_members(path).is_err());
    }

    #[test]
    fn client_config_lists_version_and_addresses() {
        let config = "server.1=a:1:2:participant;0.0.0.0:2181\nserver.2=b:1:2\nversion=f";
        assert_eq!(format_client_config(config), "f 0.0.0.0:2181");
        assert_eq!(format_client_config(""), " ");
    }
}
