//! Builds a [`Config`] in code, with the keys and the validation of `zoo.cfg`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, ErrorKind, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::{fs, path};

use ox_config::{Config, ConfigErrors, ListenConfig};

/// Builds the configuration of an embedded server.
///
/// The defaults differ from those of `zoo.cfg`: the server listens on a free client port on
/// 127.0.0.1, the AdminServer is disabled, and `tickTime=2000`, `initLimit=10` and `syncLimit=5`
/// are preset. Environment variables are not read.
#[derive(Clone)]
#[must_use]
pub struct ConfigBuilder {
    data_dir: PathBuf,
    settings: BTreeMap<String, String>,
    client_addr: Option<SocketAddr>,
    server_id: Option<u8>,
}

/// The reason why [`ConfigBuilder::build`] failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BuildError {
    #[error(transparent)]
    Invalid(#[from] ConfigErrors),
    #[error("cannot prepare the data directory {}", path.display())]
    DataDir { path: PathBuf, source: io::Error },
    #[error(
        "reconfigEnabled requires a configuration file, because membership changes are stored \
     on disk"
    )]
    Reconfig,
}

impl ConfigBuilder {
    /// Creates a builder for a standalone server that stores its data in `data_dir`.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        let builder = Self {
            data_dir: data_dir.into(),
            settings: BTreeMap::new(),
            client_addr: None,
            server_id: None,
        };
        builder
            .set_option("tickTime", 2000)
            .set_option("initLimit", 10)
            .set_option("syncLimit", 5)
            .set_option("admin.enableServer", false)
    }

    /// Sets a `zoo.cfg` option. The data directory can only be set with [`new`](Self::new).
    pub fn set_option(mut self, key: impl Into<String>, value: impl Display) -> Self {
        self.settings.insert(key.into(), value.to_string());
        self
    }

    /// Sets the address of the plaintext client port. Port 0 selects a free port.
    pub fn client_addr(mut self, address: SocketAddr) -> Self {
        self.client_addr = Some(address);
        self
    }

    /// Sets the ID of this server. It must be the ID of a member that is added with
    /// [`add_member`](Self::add_member).
    pub fn server_id(mut self, id: u8) -> Self {
        self.server_id = Some(id);
        self
    }

    /// Adds a voting member with its quorum address and its election port on the same host.
    pub fn add_member(self, id: u8, quorum: SocketAddr, election_port: u16) -> Self {
        self.set_option(format!("server.{id}"), format!("{quorum}:{election_port}"))
    }

    /// Validates the settings and builds the configuration. Creates the data directory and, if a
    /// server ID is set, the `myid` file.
    ///
    /// # Errors
    /// Fails if a setting is invalid, if the directory cannot be written or belongs to a server
    /// with another ID, or if dynamic reconfiguration is enabled.
    pub fn build(self) -> Result<Config, BuildError> {
        let data_dir = self
            .prepare_data_dir()
            .map_err(|source| BuildError::DataDir {
                path: self.data_dir.clone(),
                source,
            })?;
        let mut settings = self.settings;
        settings.insert("dataDir".to_owned(), data_dir);
        let mut config = Config::from_pairs(settings)?;
        if config.reconfig_enabled {
            return Err(BuildError::Reconfig);
        }
        let tls = config.tls.client.as_ref();
        let has_port = config.client.is_some() || tls.is_some_and(|tls| tls.listen.is_some());
        let default = (!has_port).then(|| (Ipv4Addr::LOCALHOST, 0).into());
        if let Some(address) = self.client_addr.or(default) {
            config.client = Some(ListenConfig {
                address: Some(address.ip().to_string()),
                port: address.port(),
                backlog: config.client.and_then(|listen| listen.backlog),
            });
        }
        Ok(config)
    }

    /// Creates the data directory and the `myid` file. Returns the absolute path of the directory.
    fn prepare_data_dir(&self) -> io::Result<String> {
        let data_dir = path::absolute(&self.data_dir)?;
        let name = data_dir.to_str();
        let name = name.ok_or_else(|| io::Error::other("the path is not valid UTF-8"))?;
        fs::create_dir_all(&data_dir)?;
        if let Some(id) = self.server_id {
            let path = data_dir.join("myid");
            match fs::read_to_string(&path) {
                Ok(found) if found.trim() == id.to_string() => {}
                Ok(_) => {
                    return Err(io::Error::other(format!(
                        "the existing myid file does not contain the server ID {id}"
                    )));
                }
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    let mut file = fs::File::create(&path)?;
                    writeln!(file, "{id}")?;
                    file.sync_all()?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(name.to_owned())
    }
}
