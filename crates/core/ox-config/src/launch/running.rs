//! Reconstructs the next launch of a running server from its environment and command line.
//!
//! Invariant: a property of the running server is dropped only if an environment file is known to have
//! set it, and no longer does.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use super::Launch;
use crate::env_files::is_same_file;
use crate::flags::SystemProperty;
use crate::java_env::EnvironmentVariables;

/// Each variable with flags, and the one in which `zkEnv.sh` keeps its value from before the files.
const SAVED_VARIABLES: [(&str, &str); 2] = [
    ("SERVER_JVMFLAGS", "OXKEEPER_INHERITED_SERVER_JVMFLAGS"),
    ("JVMFLAGS", "OXKEEPER_INHERITED_JVMFLAGS"),
];

type Environment = BTreeMap<String, String>;

#[derive(Clone)]
pub(super) struct RunningLaunch {
    pub(super) environment: Environment,
    has_new_properties: bool,
}

/// Omits the environment, which may hold passwords.
impl fmt::Debug for RunningLaunch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunningLaunch").finish_non_exhaustive()
    }
}

impl Launch {
    /// Collects the settings of the next start of a running `oxkeeper serve`, which reads the
    /// environment files again. Relative paths start at this process's working directory.
    pub fn of_running_server(
        environment: BTreeMap<String, String>,
        flags: Vec<SystemProperty>,
        arguments: Vec<String>,
    ) -> Self {
        let collect = |environment| {
            let variables = EnvironmentVariables::of_process(environment);
            Self::with_variables(variables, flags.clone(), arguments.clone())
        };
        // The server's own preflight has these settings.
        let own = collect(environment.clone());
        let mut before_files = environment.clone();
        let is_scripted = before_files.remove(EnvironmentVariables::LOADED_FOR);
        let mut next = own.clone();
        if is_scripted.is_some() {
            for (name, _) in SAVED_VARIABLES {
                before_files.insert(name.to_owned(), String::new());
            }
            next = collect(before_files);
            // The script runs the files that cannot be parsed.
            next.env_files.is_for_server = false;
            let is_resolved = next.env_files.unresolved.is_empty();
            let inherited = match restore_inherited_flags(&environment, &arguments) {
                Some(inherited) if is_resolved => collect(inherited),
                _ => own.clone(),
            };
            next.sources.flags.splice(..0, inherited.sources.flags);
            next.error = next.error.or(inherited.error);
        }
        next.running = Some(RunningLaunch {
            has_new_properties: next.properties() != own.properties(),
            environment,
        });
        next
    }

    /// Returns whether the environment files now set other properties than the running server's script
    /// has passed to it.
    pub fn has_new_properties(&self) -> bool {
        let running = self.running.as_ref();
        running.is_some_and(|running| running.has_new_properties)
    }

    /// Returns whether the command line, the environment or a script has given this process options.
    pub fn has_explicit_options(&self) -> bool {
        let variables = EnvironmentVariables::default();
        let has_property = |name| variables.value_or_empty(name).contains("-D");
        let mut flags = self.direct_flags.iter().flatten();
        flags.next().is_some()
            || SAVED_VARIABLES.iter().any(|(name, _)| has_property(name))
            || !variables
                .value_or_empty(EnvironmentVariables::LOADED_FOR)
                .is_empty()
    }

    fn properties(&self) -> BTreeMap<&str, &str> {
        let flags = self.sources.flags.iter();
        flags.map(|flag| (&*flag.name, &*flag.value)).collect()
    }
}

/// Returns `environment` without the flags that the environment files have added. Returns `None` if the
/// script has not saved that state, or has read the files of another directory.
fn restore_inherited_flags(environment: &Environment, arguments: &[String]) -> Option<Environment> {
    let config_dir = Path::new(arguments.first()?).parent()?;
    if !is_same_file(environment.get("ZOOCFGDIR")?.as_ref(), config_dir) {
        return None;
    }
    let mut restored = environment.clone();
    for (name, saved) in SAVED_VARIABLES {
        restored.insert(name.to_owned(), environment.get(saved)?.clone());
    }
    Some(restored)
}
