//! The connection options that all subcommands share.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ox_config::{
    ClientConfig, ClientSources, ConfigErrors, ConnectionPurpose, SettingOrigin, SystemProperty,
};

const MAX_AUTH_FILE_BYTES: usize = 64 << 10;

/// The credentials and TLS settings of a client.
#[derive(clap::Args, Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientOptions {
    /// Set a Java system property, such as -Dzookeeper.client.secure=true
    #[arg(short = 'D', value_name = "NAME=VALUE", help_heading = HEADING)]
    pub properties: Vec<String>,
    /// Authenticate with the digest scheme. FILE contains one user:password per line; use
    /// /dev/stdin to read from standard input
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    pub digest_auth_file: Option<PathBuf>,
    /// Connect with TLS, and trust the CA certificates in this PEM file
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    pub cacert: Option<PathBuf>,
    /// Connect with TLS, and present the client certificate in this PEM file
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    pub cert: Option<PathBuf>,
    /// The private key of --cert, if it is in a separate PEM file
    #[arg(long, value_name = "FILE", requires = "cert", help_heading = HEADING)]
    pub key: Option<PathBuf>,
}

const HEADING: &str = "Connection options";

impl ClientOptions {
    /// Returns the system properties that were set with `-D`.
    pub fn system_properties(&self) -> Vec<SystemProperty> {
        let parse = |text: &String| SystemProperty::parse(text, SettingOrigin::Arguments);
        self.properties.iter().map(parse).collect()
    }

    /// Returns whether `--cacert` or `--cert` is set.
    pub(super) fn has_tls_files(&self) -> bool {
        self.cacert.is_some() || self.cert.is_some()
    }

    /// Loads the TLS and SASL settings. These options override `sources`.
    ///
    /// # Errors
    /// Returns a message that names each invalid setting.
    pub fn load(
        &self,
        sources: &ClientSources,
        purpose: ConnectionPurpose,
    ) -> Result<ClientConfig, String> {
        let mut sources = sources.clone();
        sources.flags.extend(self.system_properties());
        for (store, path) in [("trustStore", &self.cacert), ("keyStore", &self.cert)] {
            let Some(path) = path else { continue };
            let settings = [format!("location={}", path.display()), "type=PEM".into()];
            sources.flags.extend(settings.map(|setting| {
                let text = format!("zookeeper.ssl.{store}.{setting}");
                SystemProperty::parse(&text, SettingOrigin::Arguments)
            }));
            sources.secure = Some(true);
        }
        ClientConfig::load(&sources, purpose, self.key.as_deref())
            .map_err(|errors| format_config_errors(&errors))
    }

    /// Reads the `user:password` credentials of the digest scheme. They come from a file, because
    /// command lines are visible to other users.
    ///
    /// # Errors
    /// Returns a message that never includes the file's contents.
    pub fn read_digests(&self) -> Result<Vec<Bytes>, String> {
        let file = self.digest_auth_file.as_deref();
        file.map_or(Ok(Vec::new()), read_digest_file)
    }
}

/// Formats configuration warnings and errors, one per line.
pub fn format_config_errors(errors: &ConfigErrors) -> String {
    let warnings = errors.warnings.iter().map(ToString::to_string);
    let problems = errors.problems.iter().map(ToString::to_string);
    warnings.chain(problems).collect::<Vec<_>>().join("\n")
}

fn read_digest_file(path: &Path) -> Result<Vec<Bytes>, String> {
    let (shown, mut text) = (path.display(), String::new());
    let limit = MAX_AUTH_FILE_BYTES as u64 + 1;
    let read = File::open(path).and_then(|file| file.take(limit).read_to_string(&mut text));
    if read.map_err(|error| format!("cannot read {shown}: {error}"))? > MAX_AUTH_FILE_BYTES {
        return Err(format!(
            "the digest credentials file {shown} is larger than {MAX_AUTH_FILE_BYTES} bytes"
        ));
    }
    let lines = (1_u32..).zip(text.trim_start_matches('\u{feff}').lines());
    let mut credentials = Vec::new();
    for (number, line) in lines.filter(|(_, line)| !line.trim().is_empty()) {
        let Some((user, password)) = line.split_once(':') else {
            return Err(format!("{shown}:{number}: expected user:password"));
        };
        // Any character is valid in a password, so none is removed.
        if line.contains('\r') {
            eprintln!(
                "warning: {shown}:{number}: a carriage return (CR) is used as part of the \
                 credentials; if it is a line ending, save the file with LF or CRLF line endings"
            );
        } else if [user, password].iter().any(|part| part.trim() != *part) {
            eprintln!(
                "warning: {shown}:{number}: the whitespace around the user name or password is \
                 used as part of it; remove it unless that is intended"
            );
        }
        credentials.push(Bytes::copy_from_slice(line.as_bytes()));
    }
    if credentials.is_empty() {
        Err(format!("{shown}: empty; expected user:password"))
    } else {
        Ok(credentials)
    }
}
