//! Parses JAAS login configuration files: sections of login modules with options.
//!
//! The syntax matches the JDK's exactly: a slash starts a comment anywhere, a quoted string ends at
//! the end of the line, and a word that starts with a digit is a number, which is not a valid
//! value. Invariant: errors contain only section names, because any other word might be a password.
//! Source: `sun.security.provider.ConfigFile`, `java.io.StreamTokenizer`, `PropertyExpander`.

mod expand;
mod tokens;

use std::collections::{BTreeMap, BTreeSet};

use ox_secret::Secret;

use crate::UserPasswords;
use tokens::{TokenKind, TokenStream};

pub use expand::{ExpandError, expand_properties};

/// The maximum file size, in bytes.
pub const MAX_FILE_BYTES: usize = 1 << 20;

/// The class name of the JAAS login module for DIGEST-MD5 password authentication.
pub const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";

/// The class name of Kafka's login module, which Kafka's guides also use for ZooKeeper. ZooKeeper
/// reads only the module's options, so it is equivalent to [`DIGEST_MODULE`].
pub const KAFKA_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

/// Kafka's other login module for passwords, which is equivalent for the same reason.
const KAFKA_SCRAM_MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// The login module for Kerberos.
pub const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";

/// The prefix of options that define users.
const USER_PREFIX: &str = "user_";

/// A parsed JAAS file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JaasConfig {
    sections: BTreeMap<String, JaasSection>,
}

/// A named list of login modules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JaasSection {
    /// The 1-based line on which the section starts.
    pub line: usize,
    /// The section's login modules. Never empty.
    pub modules: Vec<LoginModule>,
}

/// A login module and its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginModule {
    /// The 1-based line on which the module starts.
    pub line: usize,
    pub class: String,
    /// The module's options, in file order.
    options: Vec<(String, Secret)>,
}

/// A syntax error in a JAAS file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct SyntaxError {
    /// The 1-based line number.
    pub line: usize,
    /// A message that describes what was found and what was expected.
    pub reason: String,
}

impl JaasConfig {
    /// Parses a JAAS file. `lookup_property` resolves `${name}` references to system properties.
    ///
    /// # Errors
    /// Returns the first syntax error.
    pub fn parse(
        file: &[u8],
        lookup_property: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, SyntaxError> {
        let mut parser = JaasParser {
            tokens: TokenStream::new(&String::from_utf8_lossy(file)),
            property: lookup_property,
        };
        let mut sections = BTreeMap::new();
        while parser.tokens.peek_kind() != TokenKind::End {
            let line = parser.tokens.peek_line();
            let name = parser.parse_name()?;
            let modules = parser.parse_modules()?;
            // The JDK treats a section without modules as absent.
            let section = JaasSection { line, modules };
            if sections.insert(name.clone(), section).is_some() {
                let reason = format!("duplicate section {name}");
                return Err(SyntaxError { line, reason });
            }
        }
        sections.retain(|_, section: &mut JaasSection| !section.modules.is_empty());
        Ok(Self { sections })
    }

    /// Returns the named section, unless it is missing or empty.
    pub fn section(&self, name: &str) -> Option<&JaasSection> {
        self.sections.get(name)
    }

    pub fn section_names(&self) -> impl Iterator<Item = &str> {
        self.sections.keys().map(String::as_str)
    }
}

impl JaasSection {
    /// Returns the login modules in this section that Oxkeeper does not support.
    pub fn unknown_modules(&self) -> impl Iterator<Item = &LoginModule> {
        let known = [
            DIGEST_MODULE,
            KAFKA_MODULE,
            KAFKA_SCRAM_MODULE,
            KERBEROS_MODULE,
        ];
        let unknown = move |module: &&LoginModule| !known.contains(&&*module.class);
        self.modules.iter().filter(unknown)
    }

    pub fn kerberos_modules(&self) -> impl Iterator<Item = &LoginModule> {
        self.modules
            .iter()
            .filter(|module| module.class == KERBEROS_MODULE)
    }

    /// Returns the users defined by `user_<name>=<password>` options.
    pub fn defined_users(&self) -> UserPasswords {
        // Leftover user options in a Kerberos module must not grant access.
        let modules = self
            .modules
            .iter()
            .filter(|module| module.class != KERBEROS_MODULE);
        let options = modules.flat_map(|module| &module.options);
        let users = options.filter_map(|(key, value)| {
            let name = key.strip_prefix(USER_PREFIX)?;
            Some((name.to_owned(), value.clone()))
        });
        users.collect()
    }

    /// Returns the `username` and `password` options of the first module that has a user name.
    pub fn client_credentials(&self) -> Option<(String, Secret)> {
        let module = |module: &&LoginModule| module.option("username").is_some();
        let module = self.modules.iter().find(module)?;
        let name = module.option("username")?.reveal().to_owned();
        Some((name, module.option("password")?.clone()))
    }
}

impl LoginModule {
    /// Returns the value of an option. If it is repeated, the last value wins.
    pub fn option(&self, name: &str) -> Option<&Secret> {
        let mut options = self.options.iter().rev();
        options.find(|(key, _)| key == name).map(|(_, value)| value)
    }

    pub fn option_names(&self) -> impl Iterator<Item = &str> {
        self.options.iter().map(|(key, _)| key.as_str())
    }

    /// Returns the names of options that appear more than once.
    pub fn repeated_options(&self) -> BTreeSet<&str> {
        let mut seen = BTreeSet::new();
        self.option_names()
            .filter(|&key| !seen.insert(key))
            .collect()
    }
}

struct JaasParser<'a> {
    tokens: TokenStream,
    property: &'a dyn Fn(&str) -> Option<String>,
}

impl JaasParser<'_> {
    fn parse_name(&mut self) -> Result<String, SyntaxError> {
        match self.tokens.peek_kind() {
            TokenKind::Word | TokenKind::Quoted | TokenKind::SingleQuoted => {
                Ok(self.tokens.consume_token().text)
            }
            _ => Err(self.unexpected_token_error("a section name")),
        }
    }

    fn parse_modules(&mut self) -> Result<Vec<LoginModule>, SyntaxError> {
        self.expect_symbol('{')?;
        let mut modules = Vec::new();
        while self.tokens.peek_kind() != TokenKind::Symbol('}') {
            modules.push(self.parse_module()?);
        }
        self.expect_symbol('}')?;
        self.expect_symbol(';')?;
        Ok(modules)
    }

    fn parse_module(&mut self) -> Result<LoginModule, SyntaxError> {
        let line = self.tokens.peek_line();
        let class = self.expect_word("a login module class or }")?;
        let flag_line = self.tokens.peek_line();
        let flag = self.expect_word("required, requisite, sufficient or optional")?;
        let flags = ["required", "requisite", "sufficient", "optional"];
        if !flags.iter().any(|known| flag.eq_ignore_ascii_case(known)) {
            return Err(SyntaxError {
                line: flag_line,
                reason: "expected required, requisite, sufficient or optional, found another word"
                    .to_owned(),
            });
        }
        let mut options = Vec::new();
        while self.tokens.peek_kind() != TokenKind::Symbol(';') {
            let key = self.expect_word("an option name or ;")?;
            self.expect_symbol('=')?;
            let line = self.tokens.peek_line();
            let value = self.expect_word("an option value")?;
            options.push((key, self.expand_option_value(value, line)?));
        }
        self.expect_symbol(';')?;
        Ok(LoginModule {
            line,
            class,
            options,
        })
    }

    fn expand_option_value(&self, value: String, line: usize) -> Result<Secret, SyntaxError> {
        let failed = |reason: &str| SyntaxError {
            line,
            reason: reason.to_owned(),
        };
        if value.is_empty() {
            return Ok(Secret::default());
        }
        match expand_properties(&value, self.property) {
            Ok(text) if text.is_empty() => Err(failed(
                "the value is empty after expanding system properties",
            )),
            Ok(text) => Ok(Secret::new(text)),
            Err(error) => Err(failed(&error.to_string())),
        }
    }

    fn expect_word(&mut self, expected: &str) -> Result<String, SyntaxError> {
        match self.tokens.peek_kind() {
            TokenKind::Word | TokenKind::Quoted => Ok(self.tokens.consume_token().text),
            _ => Err(self.unexpected_token_error(expected)),
        }
    }

    fn expect_symbol(&mut self, symbol: char) -> Result<(), SyntaxError> {
        if self.tokens.peek_kind() == TokenKind::Symbol(symbol) {
            self.tokens.consume_token();
            return Ok(());
        }
        Err(self.unexpected_token_error(&symbol.to_string()))
    }

    fn unexpected_token_error(&self, expected: &str) -> SyntaxError {
        let found = match self.tokens.peek_kind() {
            TokenKind::End => "the end of the file",
            TokenKind::Word => "a word",
            TokenKind::Quoted => "a quoted string",
            TokenKind::SingleQuoted => "a single-quoted string; use double quotes",
            TokenKind::Number => {
                "a number; quote values that start with a digit, dot or minus sign"
            }
            TokenKind::Symbol('{') => "{",
            TokenKind::Symbol('}') => "}",
            TokenKind::Symbol('=') => "=",
            TokenKind::Symbol(';') => ";",
            TokenKind::Symbol(_) => "a character that must be quoted",
        };
        SyntaxError {
            line: self.tokens.peek_line(),
            reason: format!("expected {expected}, found {found}"),
        }
    }
}
