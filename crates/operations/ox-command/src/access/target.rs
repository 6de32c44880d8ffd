//! The argument that names a server or its data, in every subcommand.

use std::path::Path;

use bytes::Bytes;
use ox_client::Servers;
use ox_config::{ClientConfig, ClientSources, Config, ConnectionPurpose, Launch, ServerEndpoint};
use ox_proto::Endpoint;

use super::options::{ClientOptions, format_config_errors};
use crate::file_type::{is_config_file, reject_data_file};
use crate::layout::VERSION_DIR_NAME;

/// Returns the target to use if the command line names none: `OXKEEPER_TARGET`.
pub fn default_target() -> Option<String> {
    std::env::var("OXKEEPER_TARGET")
        .ok()
        .filter(|it| !it.is_empty())
}

/// What a target refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetKind {
    /// A `zoo.cfg`, which stands for both its server and its data directories.
    Config,
    /// A data directory, a backup, or a single snapshot or log. It may not exist.
    Files,
    /// A connect string with at least one port number.
    Servers,
}

impl TargetKind {
    /// Classifies a target. An existing path takes precedence over a connect string.
    pub fn of(target: impl AsRef<Path>) -> Self {
        let path = target.as_ref();
        let hosts = path.to_str().and_then(|text| text.split('/').next());
        let mut hosts = hosts.unwrap_or_default().split(',');
        if is_config_file(path) {
            Self::Config
        } else if !path.exists() && hosts.any(|host| Endpoint::parse(host.trim()).is_some()) {
            Self::Servers
        } else {
            Self::Files
        }
    }
}

/// Running servers, and the credentials to connect to them.
#[derive(Clone, Debug)]
pub struct ServerTarget {
    pub servers: Servers,
    /// The settings for a session.
    pub session: ClientConfig,
    /// The settings for four-letter words.
    pub words: ClientConfig,
    /// The `user:password` credentials of the digest scheme.
    pub digests: Vec<Bytes>,
}

impl ServerTarget {
    /// Resolves a `zoo.cfg` or a connect string, whose port numbers default to 2181.
    ///
    /// # Errors
    /// Returns a message if the target names no server, or the options are invalid.
    pub fn resolve(target: &str, options: &ClientOptions) -> Result<Self, String> {
        let (servers, sources) = locate_servers(target, options)?;
        Self::new(servers, &sources, options)
    }

    /// Resolves the client port in a `zoo.cfg`.
    ///
    /// # Errors
    /// Returns a message if the file has no client port, or the options are invalid.
    pub fn from_config(path: &str, options: &ClientOptions) -> Result<Self, String> {
        let (endpoint, sources) = locate_client_port(path, options)?;
        let Ok(servers) = endpoint.to_string().parse();
        Self::new(servers, &sources, options)
    }

    fn new(
        servers: Servers,
        sources: &ClientSources,
        options: &ClientOptions,
    ) -> Result<Self, String> {
        let digests = options.read_digests()?;
        Ok(Self {
            servers,
            session: load_session_config(sources, options)?,
            words: options.load(sources, ConnectionPurpose::FourLetterWord)?,
            digests,
        })
    }
}

/// Returns the servers that a `zoo.cfg` or a connect string names, and the sources of the client's
/// settings.
///
/// # Errors
/// Returns a message if the target names no server.
pub fn locate_servers(
    target: &str,
    options: &ClientOptions,
) -> Result<(Servers, ClientSources), String> {
    let (connect_string, sources) = match TargetKind::of(target) {
        TargetKind::Config => {
            let (endpoint, sources) = locate_client_port(target, options)?;
            (endpoint.to_string(), sources)
        }
        TargetKind::Files if is_path(target) => {
            let reason = match Path::new(target).metadata() {
                Ok(_) => "not a zoo.cfg".to_owned(),
                Err(error) => error.to_string(),
            };
            return Err(format!(
                "{target}: {reason}; expected a zoo.cfg file or HOST:PORT"
            ));
        }
        TargetKind::Files | TargetKind::Servers => {
            (target.to_owned(), ClientSources::from_process(Vec::new()))
        }
    };
    let Ok(servers) = connect_string.parse();
    Ok((servers, sources))
}

/// Distinguishes a path from a host name without a port, which may have a chroot. A directory that
/// is only named after a host, as is common next to a Compose file, does not hide that host.
fn is_path(target: &str) -> bool {
    let path = Path::new(target);
    target.starts_with(['/', '.'])
        || target.ends_with(".cfg")
        || (target.contains('/') && path.exists())
        || path.join(VERSION_DIR_NAME).is_dir()
        || reject_data_file(path).is_err()
}

/// Returns the client port in a `zoo.cfg`, and the sources of the client's settings. If the port
/// requires TLS, they default to the server's own certificate.
///
/// # Errors
/// Returns a message if the file is unreadable or has no client port.
pub fn locate_client_port(
    path: &str,
    options: &ClientOptions,
) -> Result<(Endpoint, ClientSources), String> {
    reject_data_file(path.as_ref())?;
    let server = Launch::direct(options.system_properties(), vec![path.to_owned()]).sources;
    let found = ServerEndpoint::from_sources(&server);
    let found = found.map_err(|errors| format_config_errors(&errors))?;
    let secure_port = || Config::load(&server).ok()?.tls.client?.listen;
    let endpoint = match options.has_tls_files().then(secure_port).flatten() {
        Some(listen) => Endpoint::new(
            listen.address.as_deref().unwrap_or("localhost"),
            listen.port,
        ),
        None => Endpoint::new(found.host, found.port),
    };
    let sources = ClientSources {
        secure: Some(found.secure || options.has_tls_files()),
        server_stores: found.server_stores,
        ..server.to_client_sources()
    };
    Ok((endpoint, sources))
}

/// Loads the settings for a session.
pub fn load_session_config(
    sources: &ClientSources,
    options: &ClientOptions,
) -> Result<ClientConfig, String> {
    let is_from_config = sources.secure.is_some();
    if !is_from_config {
        return options.load(sources, ConnectionPurpose::Session);
    }
    // The server's JAAS file does not apply to the client.
    let own = ClientSources {
        file: sources.file.clone(),
        ..ClientSources::from_process(Vec::new())
    };
    let mut config = options.load(&own, ConnectionPurpose::Session)?;
    // The certificate need not name `localhost`, unless a password is going to be sent.
    let purpose = match options.digest_auth_file {
        None => ConnectionPurpose::FourLetterWord,
        Some(_) => ConnectionPurpose::Session,
    };
    config.tls = options.load(sources, purpose)?.tls;
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_classified_by_content_and_syntax() {
        let dir = tempfile::tempdir().unwrap();
        let (config, other) = (dir.path().join("server"), dir.path().join("zk:2181"));
        std::fs::write(&config, "tickTime=2000\ndataDir = /data\n").unwrap();
        std::fs::write(&other, "1\n").unwrap();
        assert_eq!(TargetKind::of(&config), TargetKind::Config);
        for files in [
            &*other,
            dir.path(),
            "missing".as_ref(),
            &dir.path().join("missing/a:1"),
        ] {
            assert_eq!(TargetKind::of(files), TargetKind::Files, "{files:?}");
        }
        for servers in ["zk:2181", "a,b:1/chroot", "[::1]:2181"] {
            assert_eq!(TargetKind::of(servers), TargetKind::Servers, "{servers}");
        }
    }
}
