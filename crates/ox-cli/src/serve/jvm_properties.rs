//! `oxkeeper jvm-properties`: lists a server's system properties for `zkServer.sh print-cmd`.

use std::io::Write;
use std::process::ExitCode;

use ox_command::output;
use ox_config::{Launch, SettingOrigin};

#[derive(clap::Args)]
pub(crate) struct JvmPropertiesArgs {
    config: String,
}

/// Prints each `-D` option followed by a NUL byte, from the lowest precedence to the highest.
pub(crate) fn run(arguments: &JvmPropertiesArgs) -> ExitCode {
    output::run(|out| {
        let launch = Launch::direct(Vec::new(), vec![arguments.config.clone()]);
        if let Some(problem) = launch.problem() {
            return Err(problem.to_string().into());
        }
        for flag in &launch.sources.flags {
            // The script passes its own variables separately.
            if !matches!(flag.origin, SettingOrigin::Variable(name) if name.starts_with("ZOO_")) {
                let equals = if flag.value.is_empty() { "" } else { "=" };
                write!(out, "-D{}{equals}{}\0", flag.name, flag.value)?;
            }
        }
        Ok(ExitCode::SUCCESS)
    })
}
