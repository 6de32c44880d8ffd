//! Finds the client port of a running server from its configuration, for status queries.
//!
//! Only the keys that determine the port are read. The rest of the file may have changed since the
//! server started, or refer to files that the current user cannot read. Source: `zkServer.sh
//! status`.

use std::path::{Path, PathBuf};

use super::flags::SystemProperty;
use super::keys::{self, Key};
use super::problem::ConfigErrors;
use super::reader::{ConfigReader, RawSetting};
use super::sources::ConfigSources;
use super::{ensemble, file, flags, value};

/// A server's client port and the settings needed to connect to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerEndpoint {
    /// A host name or an address without brackets; `localhost` if the server binds the wildcard
    /// address.
    pub host: String,
    /// The client port.
    pub port: u16,
    /// Whether the port requires TLS.
    pub secure: bool,
    /// Client properties that use the server's key store as both key store and trust store, and
    /// that name the server's trust store.
    pub server_stores: Vec<SystemProperty>,
}

impl ServerEndpoint {
    /// Finds the server's client port in the configuration file given by `sources`. A plaintext
    /// port is preferred over a TLS port.
    ///
    /// # Errors
    /// Fails if the file is unreadable or sets no client port.
    pub fn from_sources(sources: &ConfigSources) -> Result<Self, ConfigErrors> {
        let (flags, _) = sources.all_flags();
        let flags = flags.into_iter().map(flags::to_setting_entry).collect();
        let path = sources.arguments.first().map_or("", String::as_str);
        let mut reader = file::load(Path::new(path), flags);
        let found = plaintext_endpoint(&mut reader).or_else(|| secure_endpoint(&mut reader));
        found.ok_or_else(|| {
            if reader.problems.is_empty() {
                let origin = reader.default_origin.clone();
                let reason = "no client port is configured";
                let allowed = "clientPort, secureClientPort, or a server.N line with a port; a removed \
                               member has no line, so name another one";
                reader.report_error(origin, "", reason, allowed);
            }
            ConfigErrors {
                problems: reader.problems,
                warnings: reader.warnings,
            }
        })
    }

    fn new(host: Option<String>, port: u16) -> Self {
        let host = host.unwrap_or_default();
        let bare = host.trim_start_matches('[').trim_end_matches(']');
        let host = match bare {
            "" | "0.0.0.0" | "::" | "0:0:0:0:0:0:0:0" => "localhost",
            one => one,
        };
        Self {
            host: host.to_owned(),
            port,
            secure: false,
            server_stores: Vec::new(),
        }
    }
}

fn read_port(reader: &mut ConfigReader, key: Key) -> Option<u16> {
    let port = reader.read_setting(key)?;
    let port = value::parse_int(&port.value).and_then(|port| u16::try_from(port).ok());
    port.filter(|&port| port != 0)
}

fn read_host(reader: &mut ConfigReader, key: Key) -> Option<String> {
    reader.read_setting(key).map(|host| host.value)
}

fn plaintext_endpoint(reader: &mut ConfigReader) -> Option<ServerEndpoint> {
    if let Some(port) = read_port(reader, keys::CLIENT_PORT) {
        return Some(ServerEndpoint::new(
            read_host(reader, keys::CLIENT_PORT_ADDRESS),
            port,
        ));
    }
    let data_dir = reader.read_setting(keys::DATA_DIR);
    let data_dir = PathBuf::from(data_dir.map_or_else(String::new, |dir| dir.value));
    let own = ensemble::read_own_client_endpoint(reader, &data_dir)?.address;
    Some(ServerEndpoint::new(Some(own.host), own.port))
}

fn secure_endpoint(reader: &mut ConfigReader) -> Option<ServerEndpoint> {
    let port = read_port(reader, keys::SECURE_CLIENT_PORT)?;
    let server_stores = read_server_store_properties(reader);
    Some(ServerEndpoint {
        secure: true,
        server_stores,
        ..ServerEndpoint::new(read_host(reader, keys::SECURE_CLIENT_PORT_ADDRESS), port)
    })
}

fn read_server_store_properties(reader: &mut ConfigReader) -> Vec<SystemProperty> {
    let mut flags = Vec::new();
    for (part, key_store, trust_store) in [
        (
            "location",
            keys::TLS_KEY_STORE_LOCATION,
            keys::TLS_TRUST_STORE_LOCATION,
        ),
        (
            "password",
            keys::TLS_KEY_STORE_PASSWORD,
            keys::TLS_TRUST_STORE_PASSWORD,
        ),
        (
            "passwordPath",
            keys::TLS_KEY_STORE_PASSWORD_PATH,
            keys::TLS_TRUST_STORE_PASSWORD_PATH,
        ),
        ("type", keys::TLS_KEY_STORE_TYPE, keys::TLS_TRUST_STORE_TYPE),
    ] {
        for (store, key) in [
            ("keyStore", key_store),
            ("trustStore", key_store),
            ("server.trustStore", trust_store),
        ] {
            if let Some(RawSetting { value, origin }) = reader.read_setting(key.with_prefix("ssl."))
            {
                let name = format!("zookeeper.ssl.{store}.{part}");
                flags.push(SystemProperty {
                    name,
                    value,
                    origin,
                });
            }
        }
    }
    flags
}
