//! Gives a process that was started without the scripts the flags that they would have set.
//!
//! Invariants: no file is executed. A server never starts without a security property that one of
//! the files names. An inherited property is never overridden. Source: `zkEnv.sh`, `zkPackageEnv.sh`.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use ox_platform::java::{OPTION_VARIABLES, is_option_file};

use super::flags;
use super::java_env::{EnvironmentVariables, FLAG_VARIABLES, UNSET_DELIMITER};
use super::launcher_variables;
use super::problem::{ConfigProblem, SettingOrigin};
use super::reader::ConfigReader;
use super::security_scan::{PropertyDefinitions, SecurityScan, is_security_property};

/// The result of reading `java.env` and the other environment files that belong to a `zoo.cfg`.
#[derive(Clone, Debug, Default)]
pub struct EnvFiles {
    /// The files whose assignments are in effect.
    pub applied: Vec<PathBuf>,
    /// The reasons why the scripts might set flags that this process lacks.
    pub unresolved: Vec<ConfigProblem>,
    /// Whether a missing security property is an error. Tools only warn.
    pub is_for_server: bool,
    /// The files that were looked for.
    pub(crate) candidates: Vec<PathBuf>,
    security: SecurityScan,
    /// Whether the environment has system properties, so that a launcher has probably loaded the files.
    has_inherited_flags: bool,
    /// The security properties whose values lost their enclosing quotes.
    pub(crate) unquoted: Vec<String>,
}

impl EnvFiles {
    /// Returns the system properties that appear in the files, including those that need a shell.
    pub fn definitions(&self) -> &PropertyDefinitions {
        &self.security.definitions
    }

    /// Returns the files that were searched for system properties.
    pub fn scanned_files(&self) -> impl Iterator<Item = &PathBuf> {
        self.security.scanned.iter()
    }

    /// Returns a file that could not be searched, unless a launcher has probably loaded it.
    pub fn unscanned_file(&self) -> Option<&str> {
        let file = self.security.missing_file.as_deref();
        file.filter(|_| !self.has_inherited_flags)
    }

    /// Applies the files that belong to the configuration file in `arguments`, unless a script has
    /// already done so.
    pub(crate) fn apply(arguments: &[String], variables: &mut EnvironmentVariables) -> Self {
        let [config] = arguments else {
            return Self::default();
        };
        let config = Path::new(config);
        let loaded_for = variables.value_or_empty(EnvironmentVariables::LOADED_FOR);
        if is_same_file(loaded_for.as_ref(), config) || !config.is_file() {
            return Self::default();
        }
        let config = std::path::absolute(config).unwrap_or_else(|_| config.to_owned());
        Self::read_all(&config, Path::new("/etc"), variables)
    }

    /// Returns the files that this process or its launcher has looked for.
    pub(crate) fn list_candidates(config: &Path) -> Vec<PathBuf> {
        let mut variables = EnvironmentVariables::default();
        let script_dir = variables.value_or_empty("ZOOCFGDIR");
        let config = std::path::absolute(config).unwrap_or_else(|_| config.to_owned());
        let mut files = Self::read_all(&config, Path::new("/etc"), &mut variables).candidates;
        if !script_dir.is_empty() {
            let names = EnvironmentVariables::ENV_FILE_NAMES;
            files.extend(names.map(|name| Path::new(&script_dir).join(name)));
        }
        files
    }

    fn read_all(config: &Path, etc: &Path, variables: &mut EnvironmentVariables) -> Self {
        let (mut files, mut script) =
            Self::read_package(config, etc, variables).unwrap_or_else(|| {
                let dir = config.parent().unwrap_or(config);
                (Self::default(), variables.for_script_in(dir))
            });
        let dir = PathBuf::from(script.value_or_empty("ZOOCFGDIR"));
        for name in EnvironmentVariables::ENV_FILE_NAMES {
            files.read(&dir.join(name), config, &mut script);
        }
        let [server, common, client] = FLAG_VARIABLES.map(|name| variables.value_or_empty(name));
        // A launcher that names another configuration has not loaded these files.
        let loaded_for = variables.value_or_empty(EnvironmentVariables::LOADED_FOR);
        files.has_inherited_flags =
            loaded_for.is_empty() && (server.contains("-D") || common.contains("-D"));
        // A skipped file may override the others.
        if !files.unresolved.is_empty() {
            files.applied.clear();
            return files;
        }
        files.unquoted = find_unquoted_security_properties(&script);
        let inherited = server_properties(variables);
        for (name, value) in server_properties(&script) {
            if is_security_property(&name) && inherited.get(&name).is_some_and(|it| *it != value) {
                let file = files.applied.last().cloned().unwrap_or_default();
                let reason = format!("the environment overrides -D{name} with another value");
                files.add_unresolved(SettingOrigin::File(file), &reason);
            }
        }
        let overriding = [[&server, &common], [&server, &common], [&client, &common]];
        for (name, [first, second]) in FLAG_VARIABLES.into_iter().zip(overriding) {
            let (inherited, assigned) =
                (variables.value_or_empty(name), script.value_or_empty(name));
            let added = files.resolve_flags(name, &assigned, &format!("{first} {second}"));
            if assigned != inherited {
                variables.set(name, &format!("{added} {inherited}"));
            }
        }
        for name in OPTION_VARIABLES
            .into_iter()
            .chain(launcher_variables::NAMES)
        {
            let (inherited, assigned) =
                (variables.value_or_empty(name), script.value_or_empty(name));
            if script.is_exported(name) && assigned != inherited {
                let added = files.resolve_jvm_options(name, &assigned);
                variables.set(name, &format!("{added} {inherited}"));
            }
        }
        for name in [
            "ZOO_LOG_DIR",
            "ZOO_LOG4J_PROP",
            "ZOO_DATADIR_AUTOCREATE_DISABLE",
        ] {
            let assigned = script
                .overrides()
                .get(name)
                .filter(|_| variables.value_or_empty(name).is_empty());
            if let Some(value) = assigned.filter(|value| !value.contains(UNSET_DELIMITER)) {
                variables.set(name, value);
            }
        }
        files
    }

    /// Reads the files of the .deb and the .rpm. Returns `None` if `config` is another server's.
    fn read_package(
        config: &Path,
        etc: &Path,
        variables: &EnvironmentVariables,
    ) -> Option<(Self, EnvironmentVariables)> {
        let dir = etc.join("zookeeper/conf");
        let (mut files, mut script) = (Self::default(), variables.for_script_in(&dir));
        if script.value_or_empty("ZOO_LOG_DIR").is_empty() {
            script.set("ZOO_LOG_DIR", "/var/log/zookeeper");
        }
        files.read(&dir.join("environment"), config, &mut script);
        let defaults = ["default/zookeeper", "default/oxkeeper"].map(|name| etc.join(name));
        if let Some(path) = defaults.iter().find(|path| path.exists()) {
            files.read(path, config, &mut script);
        }
        let flags = ["JAVA_OPTS", "SERVER_JVMFLAGS"].map(|name| script.value_or_empty(name));
        script.set("SERVER_JVMFLAGS", &flags.join(" "));
        let named = script.overrides().get("ZOOCFG");
        let is_named = named.is_some_and(|name| is_same_file(&dir.join(name), config));
        (is_named || is_same_file(&dir, config.parent()?)).then_some((files, script))
    }

    /// Applies all assignments in a file, or none.
    fn read(&mut self, path: &Path, config: &Path, script: &mut EnvironmentVariables) {
        self.candidates.push(path.to_owned());
        if !path.is_file() {
            return;
        }
        self.security
            .scan(path, &script.value_or_empty("ZOOCFGDIR"));
        if is_untrusted(path, config) {
            let reason = "the directory is world-writable, and the owner of this file is neither \
                          root nor the owner of the configuration";
            return self.add_unresolved(SettingOrigin::File(path.to_owned()), reason);
        }
        let mut changed = script.clone();
        match changed.read(path) {
            Ok(()) => {
                *script = changed;
                self.applied.push(path.to_owned());
            }
            Err(problem) => self.add_unresolved(problem.origin, &problem.reason),
        }
    }

    /// Returns the flags without JVM tuning options, those that depend on an unset variable, and
    /// those that are also in `inherited`.
    fn resolve_flags(&mut self, variable: &str, flags: &str, inherited: &str) -> String {
        let inherited = parse_properties(inherited);
        let is_inherited =
            |flag: &str| split_property(flag).is_some_and(|(name, _)| inherited.contains_key(name));
        let mut resolved = Vec::new();
        for word in flags::split_flags(flags) {
            match word.split(UNSET_DELIMITER).nth(1) {
                _ if is_inherited(&word) => {}
                _ if is_tuning_option(&word) => {}
                None => resolved.push(flags::quote(&word)),
                Some(_) if variable == "CLIENT_JVMFLAGS" => {}
                Some(unset) => self.add_unset_variable(variable, unset),
            }
        }
        resolved.join(" ")
    }

    /// Returns the value of an exported variable without the words that depend on an unset one.
    /// The JVM's syntax may apply to it, so nothing is quoted again.
    fn resolve_jvm_options(&mut self, variable: &str, options: &str) -> String {
        let mut resolved = String::new();
        for word in options.split_inclusive(char::is_whitespace) {
            match word.split(UNSET_DELIMITER).nth(1) {
                None => resolved.push_str(word),
                Some(_) if is_tuning_option(word) || !OPTION_VARIABLES.contains(&variable) => {}
                Some(unset) => self.add_unset_variable(variable, unset),
            }
        }
        resolved
    }

    /// Records that `variable` depends on the one in the placeholder `unset`.
    fn add_unset_variable(&mut self, variable: &str, unset: &str) {
        let (name, file) = unset.split_once('=').unwrap_or((unset, ""));
        let reason = format!("{variable} depends on ${name}, which is not set");
        self.add_unresolved(SettingOrigin::File(file.into()), &reason);
    }

    fn add_unresolved(&mut self, origin: SettingOrigin, reason: &str) {
        let reason = format!("cannot resolve the JVM flags: {reason}");
        self.unresolved.push(ConfigProblem::new(origin, reason));
    }

    /// Reports unresolved flags: as errors if a server could lack a security property because of
    /// them, and otherwise as warnings.
    pub(crate) fn report(&self, reader: &mut ConfigReader) {
        let is_set = |name: &str| {
            let key = name.strip_prefix("zookeeper.");
            reader.system_properties().contains_key(name)
                || key.is_some_and(|key| reader.file_settings().contains_key(key))
        };
        let missing = self.security.properties.iter().find(|name| !is_set(name));
        let unknown = self.unscanned_file();
        let detail = missing
            .map(|name| format!(". -D{name} is not in effect"))
            .or_else(|| {
                unknown.map(|file| format!(". Cannot check {file:?} for security properties"))
            });
        let is_error = self.is_for_server && detail.is_some();
        for problem in &self.unresolved {
            let text = format!(
                "{}{}. If you trust the file, use 'zkServer.sh start' or \
                 'zkServer.sh check-config' with --config and its directory, which run it in a shell. To ignore the file, set {} to \
                 the path of zoo.cfg",
                problem.reason,
                detail.as_deref().unwrap_or_default(),
                EnvironmentVariables::LOADED_FOR
            );
            if is_error {
                reader.report_error(problem.origin.clone(), "", text, "")
            } else {
                reader.report_warning(problem.origin.clone(), "", text)
            }
        }
    }
}

fn is_tuning_option(word: &str) -> bool {
    let mut prefixes = ["-X", "-server", "-verbose"].into_iter();
    prefixes.any(|prefix| word.starts_with(prefix)) && !is_option_file(word)
}

fn split_property(flag: &str) -> Option<(&str, &str)> {
    let property = flag.strip_prefix("-D")?;
    Some(property.split_once('=').unwrap_or((property, "")))
}

/// Returns the security properties in `variables` whose values are in quotes, which Apache
/// ZooKeeper's scripts would pass on.
pub(crate) fn find_unquoted_security_properties(variables: &EnvironmentVariables) -> Vec<String> {
    let text = ["SERVER_JVMFLAGS", "JVMFLAGS"].map(|name| variables.value_or_empty(name));
    let words = text.iter().flat_map(|flags| flags.split_whitespace());
    let is_quoted = |value: &str| {
        let mut quotes = ['\'', '"'].into_iter();
        quotes.any(|quote| value.len() > 1 && value.starts_with(quote) && value.ends_with(quote))
    };
    words
        .filter_map(split_property)
        .filter(|(name, value)| is_security_property(name) && is_quoted(value))
        .map(|(name, _)| name.to_owned())
        .collect()
}

/// Returns the value of each system property that a server would get from `variables`.
fn server_properties(variables: &EnvironmentVariables) -> BTreeMap<String, String> {
    let [tool, launcher, overriding] = OPTION_VARIABLES;
    let names = [tool, launcher, "SERVER_JVMFLAGS", "JVMFLAGS", overriding];
    parse_properties(&names.map(|name| variables.value_or_empty(name)).join(" "))
}

/// Returns the last value of each system property in `flags`.
fn parse_properties(flags: &str) -> BTreeMap<String, String> {
    let words = flags::split_flags(flags);
    let properties = words.iter().filter_map(|word| split_property(word));
    properties
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Returns whether any user could have created `file`, as next to `/tmp/zoo.cfg`.
fn is_untrusted(file: &Path, config: &Path) -> bool {
    let dir = file.parent().and_then(|dir| dir.metadata().ok());
    let owner = |path: &Path| path.symlink_metadata().ok().map(|found| found.uid());
    dir.is_some_and(|dir| dir.mode() & 0o002 != 0)
        && ![Some(0), owner(config)].contains(&owner(file))
}

pub(crate) fn is_same_file(first: &Path, second: &Path) -> bool {
    matches!((first.canonicalize(), second.canonicalize()), (Ok(first), Ok(second)) if first == second)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn package_files_apply_only_to_the_packaged_server() {
        let root = tempfile::tempdir().unwrap();
        let etc = root.path();
        for (name, text) in [
            (
                "zookeeper/conf/environment",
                "JAVA_OPTS=-Da\nZOOCFG=$ZOOCFGDIR/../moved.cfg",
            ),
            ("default/zookeeper", "JAVA_OPTS=\"$JAVA_OPTS -Db\""),
            (
                "zookeeper/conf/java.env",
                "SERVER_JVMFLAGS=\"$SERVER_JVMFLAGS -Dc\"",
            ),
            ("zookeeper/moved.cfg", ""),
        ] {
            fs::create_dir_all(etc.join(name).parent().unwrap()).unwrap();
            fs::write(etc.join(name), text).unwrap();
        }
        for (config, expected) in [
            ("zookeeper/conf/zoo.cfg", "-Da -Db -Dc"),
            ("zookeeper/moved.cfg", "-Da -Db -Dc"),
            ("zookeeper/other.cfg", ""),
        ] {
            let mut variables =
                EnvironmentVariables::default().with_variable("SERVER_JVMFLAGS", "");
            EnvFiles::read_all(&etc.join(config), etc, &mut variables);
            let words = flags::split_flags(&variables.value_or_empty("SERVER_JVMFLAGS"));
            assert_eq!(words.join(" "), expected, "{config}");
        }
    }
}
