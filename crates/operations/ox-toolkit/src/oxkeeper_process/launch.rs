//! Reads the options of a running Oxkeeper server.

use std::path::Path;

use ox_config::{Launch, SettingOrigin, SystemProperty};
use ox_platform::java::{JavaCommand, OptionError, OptionReader};

use super::OxkeeperProcess;

impl OxkeeperProcess {
    /// Returns the settings for a restart with the same launcher, and with the file `config`.
    ///
    /// # Errors
    /// Fails if an option file of the `java` stand-in cannot be read.
    pub fn to_launch(&self, config: String) -> Result<Launch, OptionError> {
        match self.read_java_command() {
            Some(command) => Ok(Launch::from_java(JavaCommand {
                arguments: vec![config],
                ..command?
            })),
            None => Ok(self.to_serve_launch(Vec::new(), config)),
        }
    }

    /// Returns the settings for a restart of `oxkeeper serve`, with `flags` added. The environment files
    /// are read again. The caller must have entered the server's working directory.
    pub fn to_serve_launch(&self, flags: Vec<SystemProperty>, config: String) -> Launch {
        let flags = [self.serve_flags(), flags].concat();
        Launch::of_running_server(self.environment.clone(), flags, vec![config])
    }

    /// Returns the command of a server that runs through the `java` stand-in.
    pub fn read_java_command(&self) -> Option<Result<JavaCommand, OptionError>> {
        // Any other command line starts with a subcommand.
        let first = self.arguments.first()?;
        let is_stand_in = first.starts_with(['-', '@']) || first.contains('.');
        let variable = |name: &str| self.environment.get(name).cloned().unwrap_or_default();
        let resolve = |path: &Path| self.working_dir().join(path);
        is_stand_in.then(|| OptionReader::new(&variable, &resolve).read_command(&self.arguments))
    }

    /// Returns the `-D` options of `oxkeeper serve`.
    fn serve_flags(&self) -> Vec<SystemProperty> {
        let mut flags = Vec::new();
        let mut words = self.arguments.iter().map(String::as_str);
        while let Some(word) = words.next() {
            let text = match word.strip_prefix("-D") {
                Some("") => words.next(),
                text => text,
            };
            flags.extend(text.map(|text| SystemProperty::parse(text, SettingOrigin::Arguments)));
        }
        flags
    }
}
