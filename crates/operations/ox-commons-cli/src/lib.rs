//! Option parsing that is compatible with Apache Commons CLI, which zkCli and ZooKeeper's offline
//! tools use.
//!
//! Options may appear anywhere among the arguments. Short options can be combined (`-sw`), a value
//! can be attached (`-v3`, `--zxid=3`), and `--` ends the options. Source: Apache Commons CLI,
//! `PosixParser`.

use std::collections::HashMap;
use std::fmt;

/// The definition of a command-line option.
#[derive(Clone, Copy, Debug)]
pub struct OptionSpec {
    name: &'static str,
    long: Option<&'static str>,
    has_value: bool,
}

impl OptionSpec {
    /// Adds a long name, which is written with two dashes.
    pub const fn with_long_name(self, long: &'static str) -> Self {
        Self {
            long: Some(long),
            ..self
        }
    }
}

/// Defines an option that takes no value.
pub const fn flag_option(name: &'static str) -> OptionSpec {
    OptionSpec {
        name,
        long: None,
        has_value: false,
    }
}

/// Defines an option that takes a value.
pub const fn value_option(name: &'static str) -> OptionSpec {
    OptionSpec {
        name,
        long: None,
        has_value: true,
    }
}

/// The options that a command accepts.
#[derive(Clone, Copy, Debug)]
pub struct OptionSet {
    pub all: &'static [OptionSpec],
    /// Whether the options are mutually exclusive.
    pub exclusive: bool,
    /// If set, one option is required, and this text lists the choices in the error message.
    pub required: Option<&'static str>,
}

impl OptionSet {
    pub const NONE: Self = Self::new(&[]);

    /// Creates an option set in which no option is required and any options can be combined.
    pub const fn new(all: &'static [OptionSpec]) -> Self {
        Self {
            all,
            exclusive: false,
            required: None,
        }
    }
}

/// A parse error. It is displayed as the message of the corresponding Java exception.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OptionError {
    Unrecognized(String),
    MissingValue(&'static str),
    AlreadySelected {
        second: &'static str,
        first: &'static str,
    },
    MissingOption(&'static str),
}

impl OptionError {
    /// Returns the class name of the corresponding Java exception.
    pub fn exception_class(&self) -> &'static str {
        match self {
            Self::Unrecognized(_) => "org.apache.commons.cli.UnrecognizedOptionException",
            Self::MissingValue(_) => "org.apache.commons.cli.MissingArgumentException",
            Self::AlreadySelected { .. } => "org.apache.commons.cli.AlreadySelectedException",
            Self::MissingOption(_) => "org.apache.commons.cli.MissingOptionException",
        }
    }
}

impl std::error::Error for OptionError {}

impl fmt::Display for OptionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unrecognized(word) => {
                write!(f, "Unrecognized option: {word}")
            }
            Self::MissingValue(name) => {
                write!(f, "Missing argument for option: {name}")
            }
            Self::AlreadySelected { second, first } => write!(
                f,
                "The option '{second}' was specified but an option from \
                 this group has already been selected: '{first}'"
            ),
            Self::MissingOption(names) => {
                write!(f, "Missing required option: [{names}]")
            }
        }
    }
}

/// A parsed command line.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ParsedCommandLine {
    options: Vec<(&'static str, String)>,
    /// The positional arguments.
    pub args: Vec<String>,
}

impl ParsedCommandLine {
    /// Treats all of `words` as positional arguments.
    pub fn from_positional_args(words: &[String]) -> Self {
        Self {
            options: Vec::new(),
            args: words.to_vec(),
        }
    }

    /// Returns `true` if the option is present.
    pub fn has_option(&self, name: &str) -> bool {
        self.first_value(name).is_some()
    }

    /// Returns the value of the first occurrence of an option.
    pub fn first_value(&self, name: &str) -> Option<&str> {
        self.options
            .iter()
            .find(|(option, _)| *option == name)
            .map(|(_, value)| value.as_str())
    }

    /// Returns the value of the last occurrence of an option.
    pub fn last_value(&self, name: &str) -> Option<&str> {
        let found = self.options.iter().rfind(|(option, _)| *option == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Returns the name of the first option that is given again with another value.
    pub fn find_conflicting_option(&self) -> Option<&'static str> {
        let mut first_values = HashMap::new();
        let mut options = self.options.iter();
        let found =
            options.find(|(name, value)| *first_values.entry(*name).or_insert(value) != value);
        found.map(|(name, _)| *name)
    }

    /// Returns the positional argument at `index`.
    pub fn arg(&self, index: usize) -> Option<&str> {
        self.args.get(index).map(String::as_str)
    }
}

/// Parses `words` into options and positional arguments.
///
/// # Errors
///
/// Returns an error if an option is unknown, lacks its value, conflicts with another or is missing.
pub fn parse(options: &OptionSet, words: &[String]) -> Result<ParsedCommandLine, OptionError> {
    parse_owned(options, words.to_vec())
}

/// Like [`parse`], but does not copy the arguments.
///
/// # Errors
///
/// Returns an error if an option is unknown, lacks its value, conflicts with another or is missing.
pub fn parse_owned(
    options: &OptionSet,
    words: Vec<String>,
) -> Result<ParsedCommandLine, OptionError> {
    let mut parsed = ParsedCommandLine::default();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        match word.strip_prefix('-') {
            Some("-") => parsed.args.extend(words.by_ref()),
            Some(name) if !name.is_empty() => {
                for (option, attached) in parse_word(options, &word, name)? {
                    let text = match (option.has_value, attached) {
                        (false, _) => String::new(),
                        (true, Some(text)) => text.to_owned(),
                        (true, None) => {
                            words.next().ok_or(OptionError::MissingValue(option.name))?
                        }
                    };
                    parsed.options.push((option.name, text));
                }
            }
            _ => parsed.args.push(word),
        }
    }
    check_option_group_constraints(options, &parsed)?;
    Ok(parsed)
}

/// Parses one command-line argument into the options that it contains, each with its attached
/// value, if any. `name` is `word` without its first dash.
fn parse_word<'a>(
    options: &OptionSet,
    word: &str,
    name: &'a str,
) -> Result<Vec<(OptionSpec, Option<&'a str>)>, OptionError> {
    if let Some(long) = name.strip_prefix('-') {
        let (long, attached) = match long.split_once('=') {
            Some((long, attached)) => (long, Some(attached)),
            None => (long, None),
        };
        return match options.all.iter().find(|option| option.long == Some(long)) {
            Some(option) => Ok(vec![(*option, attached)]),
            None => Err(OptionError::Unrecognized(word.to_owned())),
        };
    }
    let find = |name: &str| options.all.iter().find(|option| option.name == name);
    if let Some(option) = find(name) {
        return Ok(vec![(*option, None)]);
    }
    let mut found: Vec<(OptionSpec, _)> = Vec::new();
    for (index, letter) in name.char_indices() {
        let end = index + letter.len_utf8();
        let Some(option) = find(&name[index..end]) else {
            return Err(OptionError::Unrecognized(word.to_owned()));
        };
        let rest = Some(&name[end..]).filter(|rest| option.has_value && !rest.is_empty());
        // Repeating a flag has no effect, and must not cost memory.
        if option.has_value || found.iter().all(|(other, _)| other.name != option.name) {
            found.push((*option, rest));
        }
        if rest.is_some() {
            break;
        }
    }
    Ok(found)
}

fn check_option_group_constraints(
    options: &OptionSet,
    parsed: &ParsedCommandLine,
) -> Result<(), OptionError> {
    match (&parsed.options[..], options.required) {
        ([], Some(names)) => Err(OptionError::MissingOption(names)),
        ([(first, _), rest @ ..], _) if options.exclusive => {
            match rest.iter().find(|(second, _)| second != first) {
                Some(&(second, _)) => Err(OptionError::AlreadySelected { second, first }),
                None => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEST_OPTIONS: OptionSet = OptionSet::new(&[
        flag_option("s").with_long_name("stat"),
        flag_option("w"),
        value_option("v").with_long_name("version"),
        value_option("add"),
    ]);

    /// The expected options with their values, and the positional arguments.
    type ExpectedParse<'a> = (&'a [(&'static str, &'a str)], &'a [&'a str]);

    #[track_caller]
    fn assert_parse_result(words: &str, result: Result<ExpectedParse<'_>, OptionError>) {
        let words: Vec<_> = words.split_whitespace().map(str::to_owned).collect();
        let expected = result.map(|(options, args)| ParsedCommandLine {
            options: options
                .iter()
                .map(|&(name, text)| (name, text.to_owned()))
                .collect(),
            args: args.iter().map(|&arg| arg.to_owned()).collect(),
        });
        assert_eq!(parse(&TEST_OPTIONS, &words), expected);
    }

    #[test]
    fn options_can_appear_anywhere_and_be_combined() {
        assert_parse_result("-s /a", Ok((&[("s", "")], &["/a"])));
        assert_parse_result("/a -s", Ok((&[("s", "")], &["/a"])));
        assert_parse_result("-sw /a", Ok((&[("s", ""), ("w", "")], &["/a"])));
        assert_parse_result("-v 3 /a", Ok((&[("v", "3")], &["/a"])));
        assert_parse_result("-v3 /a", Ok((&[("v", "3")], &["/a"])));
        assert_parse_result("-v -1 /a", Ok((&[("v", "-1")], &["/a"])));
        assert_parse_result("-sv3 /a", Ok((&[("s", ""), ("v", "3")], &["/a"])));
        assert_parse_result("-add x /a", Ok((&[("add", "x")], &["/a"])));
        assert_parse_result("-- -s", Ok((&[], &["-s"])));
        assert_parse_result("- /a", Ok((&[], &["-", "/a"])));
    }

    #[test]
    fn long_options_are_reported_under_their_short_names() {
        assert_parse_result("--stat /a", Ok((&[("s", "")], &["/a"])));
        assert_parse_result("--version 3 /a", Ok((&[("v", "3")], &["/a"])));
        assert_parse_result("--version=3 /a", Ok((&[("v", "3")], &["/a"])));
        assert_parse_result("--version", Err(OptionError::MissingValue("v")));
    }

    #[test]
    fn repeated_option_keeps_its_first_and_last_values() {
        let parsed = parse(&TEST_OPTIONS, &["-v1".into(), "-v2".into()]).unwrap();
        assert_eq!(
            (parsed.first_value("v"), parsed.last_value("v")),
            (Some("1"), Some("2"))
        );
    }

    #[test]
    fn errors_name_the_invalid_option() {
        let unrecognized = |word: &str| Err(OptionError::Unrecognized(word.to_owned()));
        assert_parse_result("-q /a", unrecognized("-q"));
        assert_parse_result("-sz /a", unrecognized("-sz"));
        assert_parse_result("--s /a", unrecognized("--s"));
        assert_parse_result("/a -5", unrecognized("-5"));
        assert_parse_result("-v", Err(OptionError::MissingValue("v")));
    }

    #[test]
    fn required_exclusive_group_accepts_exactly_one_option() {
        let options = OptionSet {
            exclusive: true,
            required: Some("names"),
            ..TEST_OPTIONS
        };
        let parse = |words: &[&str]| {
            let words: Vec<_> = words.iter().map(|&word| word.to_owned()).collect();
            parse(&options, &words)
        };
        assert!(parse(&["-s", "-s"]).is_ok());
        assert_eq!(parse(&["/a"]), Err(OptionError::MissingOption("names")));
        let (second, first) = ("w", "s");
        assert_eq!(
            parse(&["-s", "-w"]),
            Err(OptionError::AlreadySelected { second, first })
        );
    }
}
