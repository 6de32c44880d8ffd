//! Applies a changed configuration to a running server.
//!
//! Invariant: [`ServerContext::current_config`] describes what is in effect. It is the startup
//! configuration with the reloadable settings replaced.

use std::sync::Arc;

use ox_config::keys::{self, Reload};
use ox_config::{Config, SaslSettings, SessionSettings};

use crate::context::ServerContext;
use crate::{resources, settings};

/// The outcome of a reload. It contains no secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReloadReport {
    /// A description of each change that is now in effect.
    pub applied: Vec<String>,
    /// The settings that differ from those at startup, but take effect only after a restart.
    pub needs_restart: Vec<String>,
    /// The number of connected sessions whose SASL password is no longer valid.
    pub outdated_sessions: usize,
}

impl ServerContext {
    /// Returns the minimum and maximum session timeout that are in effect, in milliseconds.
    pub(crate) fn session_timeout_bounds(&self) -> (i32, i32) {
        let sessions = &self.current.config.read().sessions;
        let ms = settings::session_timeout_ms;
        (ms(sessions.min_timeout), ms(sessions.max_timeout))
    }

    pub(crate) fn reload(&self, new: Config) -> ReloadReport {
        let _reloading = self.current.reloading.lock();
        let old = self.current_config();
        let mut report = compare_files(&self.config, &old, &new);
        reload_passwords(&self.config.sasl, &new.sasl, &mut report);
        report.outdated_sessions = self.count_outdated_sessions();

        let mut next = Config::clone(&old);
        if new.sessions.tick == old.sessions.tick {
            report_session_timeouts(&old.sessions, &new.sessions, &mut report);
            next.sessions = new.sessions;
        }
        next.limits.max_client_connections = new.limits.max_client_connections;
        next.limits.max_connections = new.limits.max_connections;
        next.throttles.connections = new.throttles.connections;
        next.throttles.rates = new.throttles.rates;
        next.four_letter_words = new.four_letter_words;
        next.clickhouse.whitelist = new.clickhouse.whitelist;
        next.overload = new.overload;
        next.quotas = new.quotas;
        next.logging.level = new.logging.level;
        next.extensions.reload(new.extensions);
        next.redacted = new.redacted;

        let change = self.apply_limits(&next);
        let is_same_key = next.overload.memory_limit == old.overload.memory_limit;
        report.applied.extend(change.filter(|_| is_same_key));
        let connections = settings::connection_limits(&next);
        self.clients.table.set_limits(connections);
        self.throttles.reload(&old.throttles, &next.throttles);
        *self.current.config.write() = Arc::new(next);
        report
    }

    fn count_outdated_sessions(&self) -> usize {
        let Some(acceptor) = &self.config.sasl.clients else {
            return 0;
        };
        let clients = self.clients.table.open_connections();
        let passwords = clients
            .iter()
            .filter_map(|client| client.session_id().and(client.sasl_password.get()));
        passwords
            .filter(|used| !acceptor.is_still_valid(used))
            .count()
    }

    /// Follows a resized cgroup. Returns a description if the memory limit has changed. Blocks.
    pub(crate) fn refresh_limits(&self) -> Option<String> {
        let _reloading = self.current.reloading.lock();
        self.apply_limits(&self.current_config())
    }

    fn apply_limits(&self, config: &Config) -> Option<String> {
        let limits = resources::resolve_limits(config, self.available_memory.refresh());
        if self.storage.database.read().limits == limits {
            return None;
        }
        let before = std::mem::replace(&mut self.storage.database.write().limits, limits);
        let bytes = (limits.memory_bytes).filter(|_| limits.memory_bytes != before.memory_bytes)?;
        Some(format!(
            "the default memory limit is now {} MiB",
            bytes >> 20
        ))
    }
}

/// Lists the reloadable keys that differ from `old`, and the others that differ from `startup`.
/// Omits unknown and ignored keys, which a restart would not apply either.
fn compare_files(startup: &Config, old: &Config, new: &Config) -> ReloadReport {
    let describe = |key: &str| {
        let [old, new] = [old, new].map(|it| it.redacted.file_value(key).unwrap_or("the default"));
        format!("{key} changed from {old} to {new}")
    };
    let applied = old.redacted.changed_keys(&new.redacted).into_iter();
    let applied = applied.filter(|key| keys::reload_policy(key) == Reload::Live);
    let ensemble = startup.ensemble.as_ref();
    let rewrites_file = ensemble.is_some_and(|it| it.reconfig.is_some());
    let is_handled = |key: &str| match keys::reload_policy(key) {
        Reload::Restart => false,
        Reload::Live => true,
        Reload::LiveWithSameTick => new.sessions.tick == old.sessions.tick,
        Reload::Rewritten => rewrites_file,
    };
    let pending = startup.redacted.changed_keys(&new.redacted).into_iter();
    let pending = pending.filter(|key| keys::is_read_by_server(key) && !is_handled(key));
    ReloadReport {
        applied: applied.map(describe).collect(),
        needs_restart: pending.map(str::to_owned).collect(),
        outdated_sessions: 0,
    }
}

fn report_session_timeouts(
    old: &SessionSettings,
    new: &SessionSettings,
    report: &mut ReloadReport,
) {
    for (key, old, new) in [
        (keys::MIN_SESSION_TIMEOUT, old.min_timeout, new.min_timeout),
        (keys::MAX_SESSION_TIMEOUT, old.max_timeout, new.max_timeout),
    ] {
        if old != new {
            let (old, new) = (old.as_millis(), new.as_millis());
            report
                .applied
                .push(format!("{key} changed from {old} to {new}"));
        }
    }
}

/// Replaces the passwords of clients. The passwords of members are kept, because a member that
/// changed them alone could not rejoin after a lost connection.
fn reload_passwords(running: &SaslSettings, new: &SaslSettings, report: &mut ReloadReport) {
    match (&running.clients, &new.clients) {
        (None, None) => {}
        (Some(running), Some(new)) if running.has_gssapi() == new.has_gssapi() => {
            if running.replace_passwords(new) {
                let change = "the SASL users or passwords of clients changed";
                report.applied.push(change.to_owned());
            }
        }
        _ => report
            .needs_restart
            .push("the JAAS login modules for clients".to_owned()),
    }
    if let (Some(running), Some(new)) = (&running.quorum, &new.quorum)
        && !(running.acceptor.has_gssapi() && new.acceptor.has_gssapi())
        && (running.acceptor != new.acceptor || running.initiator != new.initiator)
    {
        report
            .needs_restart
            .push("the JAAS credentials of the quorum".to_owned());
    }
}
