//! Parses the command line of `java`, with the options that it takes from files and variables.
//!
//! Invariant: options are in the order in which the JVM applies them, so the last definition of a
//! system property wins. Source: java(1).

mod syntax;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// The variables from which a JVM takes options. The last one overrides the command line.
pub const OPTION_VARIABLES: [&str; 3] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];

/// The main class of an ensemble member, which also runs a standalone server.
pub(crate) const QUORUM_MAIN_CLASS: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
/// The main class that runs only a standalone server.
pub const STANDALONE_MAIN_CLASS: &str = "org.apache.zookeeper.server.ZooKeeperServerMain";
/// The main class of the server that HBase manages, which is configured in `hbase-site.xml`.
pub const HBASE_MAIN_CLASS: &str = "org.apache.hadoop.hbase.zookeeper.HQuorumPeer";

/// The file that marks a Java home as a stand-in, whose `bin/java` is Oxkeeper.
pub const STAND_IN_MARKER: &str = "oxkeeper-stand-in";

/// The total size of the option files of one command.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// The options whose value is the next word.
const OPTIONS_WITH_VALUE: [&str; 14] = [
    "-cp",
    "-classpath",
    "--class-path",
    "-p",
    "--module-path",
    "--upgrade-module-path",
    "--add-modules",
    "--enable-native-access",
    "--limit-modules",
    "--add-exports",
    "--add-opens",
    "--add-reads",
    "--patch-module",
    "--source",
];

/// The options with which `java` runs no main class from its command line.
const OPTIONS_WITHOUT_MAIN_CLASS: [&str; 16] = [
    "-jar",
    "-version",
    "--version",
    "-fullversion",
    "--full-version",
    "-?",
    "-h",
    "-help",
    "--help",
    "-X",
    "--help-extra",
    "--dry-run",
    "-d",
    "--describe-module",
    "--list-modules",
    "--validate-modules",
];

/// Where an option was given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OptionSource {
    CommandLine,
    Variable(&'static str),
    File(PathBuf),
}

/// One word of a JVM's options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JvmOption {
    pub text: String,
    pub source: OptionSource,
}

impl JvmOption {
    /// Returns an option for each of `words`.
    pub fn from_words(words: impl IntoIterator<Item = String>, source: &OptionSource) -> Vec<Self> {
        let to_option = |text| Self {
            text,
            source: source.clone(),
        };
        words.into_iter().map(to_option).collect()
    }
}

/// The reason why options cannot be read. It never quotes an option, which may be a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OptionError {
    pub source: OptionSource,
    pub reason: String,
}

/// What a `java` command runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JavaCommand {
    /// The options from all sources, except the class path and the module options.
    pub options: Vec<JvmOption>,
    /// The main class, unless the command runs a jar or only prints information.
    pub main_class: Option<String>,
    /// The words after the main class.
    pub arguments: Vec<String>,
}

impl JavaCommand {
    /// Returns whether the main class is that of a ZooKeeper server.
    pub fn is_server(&self) -> bool {
        self.main_class.as_deref().is_some_and(is_server_class)
    }
}

/// Returns whether `name` is the main class of a ZooKeeper server.
pub fn is_server_class(name: &str) -> bool {
    [QUORUM_MAIN_CLASS, STANDALONE_MAIN_CLASS].contains(&name)
}

/// Returns whether `word` names a file of options.
pub fn is_option_file(word: &str) -> bool {
    word.starts_with('@') || vm_options_file(word).is_some()
}

fn vm_options_file(word: &str) -> Option<&str> {
    // The second spelling is OpenJ9's.
    let mut prefixes = ["-XX:VMOptionsFile=", "-Xoptionsfile="].into_iter();
    prefixes.find_map(|prefix| word.strip_prefix(prefix))
}

/// Reads options in the environment and the file system of one process.
pub struct OptionReader<'a> {
    variable: &'a dyn Fn(&str) -> String,
    resolve: &'a dyn Fn(&Path) -> PathBuf,
    remaining_file_bytes: u64,
    pending: VecDeque<JvmOption>,
    options: Vec<JvmOption>,
}

impl<'a> OptionReader<'a> {
    /// Creates a reader. `variable` returns an empty string for an unset variable, and `resolve`
    /// translates the path of an option file.
    pub fn new(
        variable: &'a dyn Fn(&str) -> String,
        resolve: &'a dyn Fn(&Path) -> PathBuf,
    ) -> Self {
        Self {
            variable,
            resolve,
            remaining_file_bytes: MAX_FILE_BYTES,
            pending: VecDeque::new(),
            options: Vec::new(),
        }
    }

    /// Parses the words that follow `java`.
    ///
    /// # Errors
    /// Fails if a file is unreadable or a quote is unmatched, which also stops a JVM.
    pub fn read_command(mut self, words: &[String]) -> Result<JavaCommand, OptionError> {
        let words = JvmOption::from_words(words.iter().cloned(), &OptionSource::CommandLine);
        self.begin(words)?;
        let main_class = self.read_until_main_class()?;
        let arguments = self.pending.drain(..).map(|word| word.text).collect();
        Ok(JavaCommand {
            main_class: main_class.map(|word| word.text.replace('/', ".")),
            arguments,
            options: self.finish()?,
        })
    }

    /// Returns the options of a JVM that is given `words`. A word that is not an option is kept.
    ///
    /// # Errors
    /// Fails if a file is unreadable or a quote is unmatched, which also stops a JVM.
    pub fn read_options(mut self, words: Vec<JvmOption>) -> Result<Vec<JvmOption>, OptionError> {
        self.begin(words)?;
        while !self.pending.is_empty() {
            let stray = self.read_until_main_class()?;
            self.options.extend(stray);
        }
        self.finish()
    }

    fn begin(&mut self, words: Vec<JvmOption>) -> Result<(), OptionError> {
        let [tool, launcher, _] = OPTION_VARIABLES;
        for option in self.split_variable(tool)? {
            self.add_option(option)?;
        }
        self.pending = self.split_variable(launcher)?.into();
        self.pending.extend(words);
        Ok(())
    }

    fn finish(mut self) -> Result<Vec<JvmOption>, OptionError> {
        let [_, _, overriding] = OPTION_VARIABLES;
        for option in self.split_variable(overriding)? {
            self.add_option(option)?;
        }
        Ok(self.options)
    }

    fn read_until_main_class(&mut self) -> Result<Option<JvmOption>, OptionError> {
        while let Some(mut word) = self.next_word()? {
            let text = word.text.as_str();
            if OPTIONS_WITH_VALUE.contains(&text) {
                // If the value was an empty shell variable, the next option must not take its place.
                if let Some(next) = self.next_word()?.filter(|next| next.text.starts_with('-')) {
                    self.pending.push_front(next);
                }
            } else if OPTIONS_WITHOUT_MAIN_CLASS.contains(&text) {
                break;
            } else if ["-m", "--module"].contains(&text) || text.starts_with("--module=") {
                if !text.contains('=') {
                    word = self.next_word()?.unwrap_or(word);
                }
                let class = word.text.split_once('/').map(|(_, class)| class.to_owned());
                return Ok(class.map(|text| JvmOption { text, ..word }));
            } else if text.starts_with('-') {
                self.add_option(word)?;
            } else {
                return Ok(Some(word));
            }
        }
        Ok(None)
    }

    /// Returns the next word, after replacing `@file` with the words in that file.
    fn next_word(&mut self) -> Result<Option<JvmOption>, OptionError> {
        while let Some(word) = self.pending.pop_front() {
            let is_in_file = matches!(word.source, OptionSource::File(_));
            let path = word.text.strip_prefix('@');
            let Some(path) = path.filter(|path| !is_in_file && !path.starts_with('@')) else {
                return Ok(Some(word));
            };
            let (text, source) = self.read_file(path).map_err(|mut error| {
                // In a variable, the word may be the rest of a password with a space.
                if word.source != OptionSource::CommandLine && !path.contains('/') {
                    error.source = word.source.clone();
                    error.reason += " (in a word that starts with @)";
                }
                error
            })?;
            let words = JvmOption::from_words(syntax::split_argument_file(&text), &source);
            self.check_word_count(&words)?;
            for word in words.into_iter().rev() {
                self.pending.push_front(word);
            }
        }
        Ok(None)
    }

    fn add_option(&mut self, option: JvmOption) -> Result<(), OptionError> {
        let Some(path) = vm_options_file(&option.text) else {
            self.options.push(option);
            return Ok(());
        };
        let (text, source) = self.read_file(path)?;
        let options = if option.text.starts_with("-XX:") {
            split_options(&text, &source)?
        } else {
            JvmOption::from_words(syntax::split_argument_file(&text), &source)
        };
        if options.iter().any(|nested| is_option_file(&nested.text)) {
            let reason = "a VM options file cannot name another file of options".to_owned();
            return Err(OptionError { source, reason });
        }
        self.check_word_count(&options)?;
        self.options.extend(options);
        Ok(())
    }

    fn check_word_count(&self, added: &[JvmOption]) -> Result<(), OptionError> {
        match added.get(syntax::MAX_WORDS.saturating_sub(self.options.len())) {
            None => Ok(()),
            Some(word) => Err(OptionError {
                source: word.source.clone(),
                reason: format!("there are more than {} JVM options", syntax::MAX_WORDS),
            }),
        }
    }

    fn split_variable(&self, name: &'static str) -> Result<Vec<JvmOption>, OptionError> {
        let options = split_options(&(self.variable)(name), &OptionSource::Variable(name))?;
        self.check_word_count(&options).map(|()| options)
    }

    fn read_file(&mut self, path: &str) -> Result<(String, OptionSource), OptionError> {
        let source = OptionSource::File(path.into());
        match read_text(
            &(self.resolve)(path.as_ref()),
            &mut self.remaining_file_bytes,
        ) {
            Ok(text) => Ok((text, source)),
            Err(error) => {
                let reason = format!("cannot read the JVM options: {error}");
                Err(OptionError { source, reason })
            }
        }
    }
}

fn split_options(text: &str, source: &OptionSource) -> Result<Vec<JvmOption>, OptionError> {
    let words = syntax::split_quoted(text).ok_or_else(|| OptionError {
        source: source.clone(),
        reason: "unmatched quote in the JVM options".to_owned(),
    })?;
    Ok(JvmOption::from_words(words, source))
}

/// Reads a text file, and subtracts its size from `remaining_bytes`.
fn read_text(path: &Path, remaining_bytes: &mut u64) -> io::Result<String> {
    // A pipe could block, and a real JVM could not read it again.
    if !path.metadata()?.is_file() && !path.ends_with("dev/null") {
        return Err(io::Error::other("not a regular file"));
    }
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(*remaining_bytes + 1);
    let length = file.read_to_end(&mut bytes)? as u64;
    *remaining_bytes = remaining_bytes.checked_sub(length).ok_or_else(|| {
        io::Error::other(format!("the files are larger than {MAX_FILE_BYTES} bytes"))
    })?;
    if bytes.contains(&0) {
        let reason = "the file is UTF-16 or binary; save it as UTF-8";
        return Err(io::Error::other(reason));
    }
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}
