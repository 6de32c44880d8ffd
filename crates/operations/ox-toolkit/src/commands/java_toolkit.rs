//! `oxkeeper java-toolkit`: the implementation of `zkTxnLogToolkit.sh` and the related scripts.

use std::process::ExitCode;

#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub struct JavaToolkitArgs {
    /// The tool's Java class name
    tool: String,
    /// Arguments passed to the tool unchanged
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

pub fn run(arguments: &JavaToolkitArgs) -> ExitCode {
    crate::java::run(&arguments.tool, &arguments.arguments)
}
