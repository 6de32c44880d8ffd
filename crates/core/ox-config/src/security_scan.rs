//! Finds the system properties that a shell script may set, without running or fully parsing it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use ox_platform::java::{OPTION_VARIABLES, is_option_file};

use super::java_env::EnvironmentVariables;
use super::text;

/// The maximum number of files that are scanned, including sourced ones.
const MAX_FILES: usize = 32;

/// The values that scripts may give to each system property. `None` is a value that needs a shell.
pub type PropertyDefinitions = BTreeMap<String, BTreeSet<Option<String>>>;

#[derive(Clone, Debug, Default)]
pub(crate) struct SecurityScan {
    /// The server's authentication, authorization and TLS properties that appear in the files.
    pub(crate) properties: BTreeSet<String>,
    /// All properties that the files may pass to the server.
    pub(crate) definitions: PropertyDefinitions,
    /// The first file that could not be read or located.
    pub(crate) missing_file: Option<String>,
    pub(crate) scanned: BTreeSet<PathBuf>,
}

impl SecurityScan {
    /// Scans a script and the files that it sources. `conf_dir` is the value of `ZOOCFGDIR`.
    pub(crate) fn scan(&mut self, path: &Path, conf_dir: &str) {
        let unlocated = self.scan_file(path, conf_dir);
        self.missing_file = self.missing_file.take().or(unlocated);
    }

    /// Returns a file that the script sources and that cannot be located.
    fn scan_file(&mut self, path: &Path, conf_dir: &str) -> Option<String> {
        if !path.is_file() || !self.scanned.insert(path.to_owned()) {
            return None;
        }
        let Some(text) = text::read(path)
            .ok()
            .filter(|_| self.scanned.len() <= MAX_FILES)
        else {
            self.missing_file
                .get_or_insert_with(|| path.display().to_string());
            return None;
        };
        let script = String::from_utf8_lossy(&text.bytes).replace("\r\n", "\n");
        self.properties.extend(find_security_properties(&script));
        // The variables of any other file may be used by the one that loads it.
        let is_last = EnvironmentVariables::ENV_FILE_NAMES
            .iter()
            .any(|name| path.ends_with(name));
        for (name, value) in find_definitions(&script, is_last) {
            self.definitions.entry(name).or_default().insert(value);
        }
        let mut unlocated = None;
        let expand = |word: String| {
            word.replace("${ZOOCFGDIR}", conf_dir)
                .replace("$ZOOCFGDIR", conf_dir)
        };
        for word in find_option_files(&script).into_iter().map(expand) {
            let is_located = word.starts_with('/') && Path::new(&word).is_file();
            let found = if is_located {
                self.scan_file(word.as_ref(), conf_dir)
            } else {
                Some(word)
            };
            unlocated = unlocated.or(found);
        }
        for word in find_sourced_files(&script).map(expand) {
            if word.starts_with('/') && !word.contains(['$', '`', '*']) {
                if is_shell_startup_file(&word) {
                    // The shell's startup files source others in loops.
                    self.scan_file(word.as_ref(), conf_dir);
                } else {
                    unlocated = unlocated.or(self.scan_file(word.as_ref(), conf_dir));
                }
            } else {
                _ = unlocated.get_or_insert(word);
            }
        }
        unlocated
    }
}

fn is_shell_startup_file(path: &str) -> bool {
    let names = ["/profile", "/.profile", "/.bash_profile", "bashrc"];
    path.starts_with("/etc/profile.d/") || names.iter().any(|name| path.ends_with(name))
}

/// Returns the unexpanded arguments of the `.` and `source` commands.
fn find_sourced_files(script: &str) -> impl Iterator<Item = String> {
    let lines = script
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    lines
        .filter_map(|line| line.split(" #").next())
        .flat_map(|line| line.split([';', '&', '|']))
        .filter_map(|command| {
            let mut words = shlex::Shlex::new(command)
                .skip_while(|word| ["then", "else", "do", "{"].contains(&word.as_str()));
            words
                .next()
                .filter(|name| name == "." || name == "source")?;
            Some(words.next().unwrap_or_default())
        })
}

/// Returns the unexpanded paths of the files of JVM options that a script's variables name.
fn find_option_files(script: &str) -> Vec<String> {
    let words = shlex::split(script).unwrap_or_default();
    let assignments = words.iter().filter_map(|word| word.split_once('='));
    assignments
        .filter(|(name, _)| *name != "CLIENT_JVMFLAGS")
        .flat_map(|(_, value)| value.split(|c: char| c.is_whitespace() || ";&|".contains(c)))
        .filter(|option| is_option_file(option))
        .filter_map(|option| option.split_once(['@', '=']))
        .map(|(_, path)| path.to_owned())
        .collect()
}

/// Returns the `-D` flags in a script, each with its value if that is a literal. If `is_last` is
/// set, flags in a variable that neither the script nor `zkServer.sh` uses are omitted.
fn find_definitions(script: &str, is_last: bool) -> Vec<(String, Option<String>)> {
    let words = shlex::split(script).unwrap_or_else(|| {
        let lines = script.lines().filter_map(|line| line.split('#').next());
        lines
            .map(|line| line.trim().trim_start_matches("export ").to_owned())
            .collect()
    });
    let is_variable_char = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let assigned = words.iter().map(|word| {
        let name = word.split_once('=')?.0.trim_end_matches('+');
        name.chars().all(is_variable_char).then_some(name)
    });
    let words: Vec<(&String, Option<&str>)> = words.iter().zip(assigned).collect();
    let mut used = BTreeSet::from(["SERVER_JVMFLAGS", "JVMFLAGS"]);
    used.extend(OPTION_VARIABLES);
    for (word, variable) in &words {
        let expanded = word.split('$').skip(1).map(|it| it.trim_start_matches('{'));
        let expanded = expanded.filter_map(|it| it.split(|c| !is_variable_char(c)).next());
        used.extend(expanded.filter(|name| Some(*name) != *variable));
    }
    let is_used = |name: &str| used.contains(name) || !is_last && name != "CLIENT_JVMFLAGS";
    let words = words
        .iter()
        .filter(|(_, variable)| variable.is_none_or(is_used));
    let flags = words.flat_map(|(word, _)| word.split_whitespace());
    flags.filter_map(parse_definition).collect()
}

/// Parses a `-D` flag that may be surrounded by shell syntax.
fn parse_definition(text: &str) -> Option<(String, Option<String>)> {
    let (before, flag) = text.trim_end_matches(';').split_once("-D")?;
    if !before.is_empty() && !before.ends_with(['=', '"', '\'', '(', '-']) {
        return None;
    }
    let (name, rest) = flag.split_at(flag.find(is_separator).unwrap_or(flag.len()));
    let value = rest.strip_prefix('=').or(rest.is_empty().then_some(""));
    let literal = value.filter(|it| !it.contains(['$', '`', '"', '\'', '\\', ')', '}']));
    Some((name.to_owned(), literal.map(str::to_owned)))
}

/// Returns whether a character ends a property name.
fn is_separator(c: char) -> bool {
    !c.is_ascii_alphanumeric() && !matches!(c, '.' | '_' | '-')
}

fn find_security_properties(script: &str) -> Vec<String> {
    // Splitting removes the comments. If it fails, all of the text counts.
    let words = shlex::split(script).map(|mut words| {
        let is_for_clients = |word: &String| word.starts_with("CLIENT_JVMFLAGS=");
        let copies_client_flags = |word: &String| {
            word.contains('=') && word.contains("CLIENT_JVMFLAGS") && !is_for_clients(word)
        };
        if !words.iter().any(copies_client_flags) {
            words.retain(|word| !is_for_clients(word));
        }
        words
    });
    let words = words.unwrap_or_else(|| vec![script.to_owned()]);
    words
        .iter()
        .flat_map(|word| word.split(is_separator))
        .filter_map(|word| Some(word.split_once("-D")?.1))
        .filter(|name| is_security_property(name))
        .map(str::to_owned)
        .collect()
}

/// Returns whether a system property concerns authentication, authorization or TLS.
pub(crate) fn is_security_property(name: &str) -> bool {
    const PREFIXES: [&str; 3] = ["zookeeper.", "java.security.auth.", "jdk.tls."];
    const KEYWORDS: [&str; 12] = [
        "auth",
        "sasl",
        "ssl",
        "tls",
        "https",
        "acl",
        "superuser",
        "kerberos",
        "fips",
        "reconfigdigest",
        "admin.",
        "audit.enable",
    ];
    let lowercase = name.to_ascii_lowercase();
    PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        && KEYWORDS.iter().any(|keyword| lowercase.contains(keyword))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn definitions_that_can_reach_the_server_are_found() {
        for (script, expected) in [
            (
                "if x; then JVMFLAGS=\"-Da=1 -Db=$B -Dc\"; fi # -Dd",
                "a=1 b=? c=",
            ),
            (
                "A=-Da=1\nexport SERVER_JVMFLAGS+=\" ${A} ${B:--Db=2}\"",
                "a=1 b=?",
            ),
            ("JAVA_OPTS=\"$JAVA_OPTS -Da\"\nCLIENT_JVMFLAGS=-Db", ""),
            ("cat <<E\nit's\nE\n# JVMFLAGS=-Da\nJVMFLAGS=-Db=2", "b=2"),
        ] {
            let found = find_definitions(script, true).into_iter();
            let found =
                found.map(|(name, value)| format!("{name}={}", value.unwrap_or("?".into())));
            assert_eq!(found.collect::<Vec<_>>().join(" "), expected, "{script}");
        }
    }
}
