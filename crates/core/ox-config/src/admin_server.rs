//! AdminServer settings.
//!
//! Source: operations.md 1.9.

use std::time::Duration;

use super::keys::{self, Key};
use super::listen::{ListenConfig, resolve_bind_address};
use super::reader::{ConfigReader, RawSetting};
use super::tls::{self, HttpTls};
use super::value::duration_from_ms;

/// The settings of an enabled AdminServer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminServerSettings {
    /// The listen address, from `admin.serverAddress` and `admin.serverPort`.
    pub listen: ListenConfig,
    /// TLS settings, if `admin.forceHttps` or `admin.portUnification` is set.
    pub tls: Option<HttpTls>,
    /// `admin.idleTimeout`: how long a connection may stay idle before it is closed.
    pub idle_timeout: Duration,
    /// `IPAuthenticationProvider.usexforwardedfor`: whether the client address is read from the
    /// `X-Forwarded-For` header.
    pub behind_proxy: bool,
    /// `admin.snapshot.enabled`: who may run the `snapshot` command.
    pub snapshots: CommandAccess,
    /// `admin.restore.enabled`: who may run the `restore` command.
    pub restores: CommandAccess,
    /// `admin.rateLimiterIntervalInMS`: the minimum interval between rate-limited commands. As in
    /// Apache ZooKeeper, it is in milliseconds for `restore` and in microseconds for `snapshot`.
    pub rate_interval: u64,
    /// `admin.commandURL`: the path prefix of all commands.
    pub url: String,
    /// `admin.console`: the access level of the web console.
    pub console: ConsoleAccess,
}

/// Who may run a command that reads or replaces the whole tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommandAccess {
    /// Nobody, because the command's key is `false`.
    Disabled,
    /// Only a superuser. This is the default, because anyone may change the default ACL of `/`.
    Superuser,
    /// Any identity with all permissions on `/`, as in Apache ZooKeeper, because the key is `true`.
    RootPermissions,
}

impl CommandAccess {
    fn read(reader: &mut ConfigReader, key: Key) -> Self {
        match reader.read_explicit_bool(key) {
            None => Self::Superuser,
            Some(true) => Self::RootPermissions,
            Some(false) => Self::Disabled,
        }
    }
}

/// The access level of the web console.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConsoleAccess {
    /// The console is disabled.
    Off,
    /// Read-only access, subject to ACLs.
    #[default]
    Read,
    /// Read and write access, subject to ACLs.
    Write,
}

impl ConsoleAccess {
    fn read(reader: &mut ConfigReader) -> Self {
        let key = keys::ADMIN_CONSOLE;
        let RawSetting { value, origin } = reader.read_or_default(key);
        match value.trim().to_ascii_lowercase().as_str() {
            "off" | "false" => Self::Off,
            "read" | "true" => Self::Read,
            "write" => Self::Write,
            _ => {
                let reason = "invalid console access level";
                reader.report_error(origin, key, reason, "off, read or write");
                Self::Off
            }
        }
    }
}

impl AdminServerSettings {
    /// Reads the AdminServer settings. Returns `None` unless `admin.enableServer` is `true`, as in
    /// Apache ZooKeeper 3.10.0.
    pub(crate) fn read(reader: &mut ConfigReader) -> Option<Self> {
        let switch = keys::ADMIN_ENABLE_SERVER;
        let is_on = reader.read_bool(switch);
        let port = reader.read_number(keys::ADMIN_SERVER_PORT);
        let idle_ms: i32 = reader.read_number_at_least(keys::ADMIN_IDLE_TIMEOUT, 1);
        let behind_proxy = reader.read_bool(keys::USE_X_FORWARDED_FOR);
        let snapshots = CommandAccess::read(reader, keys::ADMIN_SNAPSHOT_ENABLED);
        let restores = CommandAccess::read(reader, keys::ADMIN_RESTORE_ENABLED);
        let rate_interval: u64 =
            reader.read_number_at_least(keys::ADMIN_RATE_LIMITER_INTERVAL_IN_MS, 0);
        let url = reader.read_string(keys::ADMIN_COMMAND_URL);
        let host = reader.read_setting(keys::ADMIN_SERVER_ADDRESS);
        let tls = tls::read_admin_server_tls(reader, is_on);
        let console = ConsoleAccess::read(reader);
        if !is_on {
            if reader.read_setting(switch).is_none() {
                Self::warn_about_unused_keys(reader);
            }
            return None;
        }
        let address = host.and_then(|RawSetting { value, origin }| {
            resolve_bind_address(reader, keys::ADMIN_SERVER_ADDRESS, &value, origin)
        });
        Some(Self {
            listen: ListenConfig {
                address,
                port,
                backlog: None,
            },
            tls,
            idle_timeout: duration_from_ms(idle_ms),
            behind_proxy,
            snapshots,
            restores,
            rate_interval,
            url: format!("/{}", url.trim_matches('/')),
            console,
        })
    }

    /// Warns about AdminServer settings that have no effect because the AdminServer is disabled.
    /// The warning helps users of Apache ZooKeeper before 3.10.0, where the AdminServer was enabled
    /// by default.
    fn warn_about_unused_keys(reader: &mut ConfigReader) {
        for key in [
            keys::ADMIN_SERVER_PORT,
            keys::ADMIN_SERVER_ADDRESS,
            keys::ADMIN_COMMAND_URL,
        ] {
            let text = "no effect: the AdminServer is off unless admin.enableServer=true";
            reader.warn_if_set(key, text);
        }
    }
}
