//! Compares the ports of the running JVM with those that Oxkeeper would open.
//!
//! Invariant: the suggested settings expose nothing that the JVM does not.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use ox_config::Config;
use ox_exporter::Agent;
use ox_platform::java::JvmOption;

use super::host::list_ports;
use super::jvm::{find_setting, is_unset};
use super::report::{Release, Report};

const DEFAULT_ADMIN_PORT: u16 = 8080;
const FIRST_WITH_SNAPSHOT_COMMAND: Release = (3, 9, 0);

/// Reports which of the JVM's `addresses` would close, and keeps the AdminServer as it is.
pub(super) fn check(
    config: &Config,
    mut addresses: Vec<SocketAddr>,
    options: &[JvmOption],
    exporter: Option<&Agent>,
    report: &mut Report,
) {
    for address in &mut addresses {
        address.set_ip(address.ip().to_canonical());
    }
    if let Some(port) = config.admin_server.as_ref().map(|admin| admin.listen.port) {
        if port != 0 && addresses.iter().all(|address| address.port() != port) {
            report.add_warning(
                format!("Oxkeeper will open the AdminServer's port {port}, on which the JVM does not listen"),
                "set admin.enableServer=false, unless this is intended",
            );
        }
        if let features @ [_, ..] = &disable_new_features(config, report)[..] {
            report.add_warning(
                format!(
                    "Oxkeeper's AdminServer offers more than the running one: {}",
                    features.join(", ")
                ),
                "add the suggested settings, unless this is intended",
            );
        }
    }
    let mut kept = list_own_ports(config);
    kept.extend(exporter.map(|agent| agent.listen.port));
    addresses.retain(|address| !kept.contains(&address.port()));

    let admin_port = find_implicit_admin_port(config, options, report.release);
    let (admin, others): (Vec<_>, Vec<_>) = addresses
        .into_iter()
        .partition(|address| Some(address.port()) == admin_port);
    if let Some(address) = admin.first() {
        report.add_stop(
            format!("the AdminServer on {address} will stop"),
            "add the suggested settings, or set admin.enableServer=false if nothing uses it",
        );
        report.suggest_setting("admin.enableServer", true);
        if !address.ip().is_unspecified() && is_unset(config, "admin.serverAddress") {
            report.suggest_setting("admin.serverAddress", address.ip());
        }
        disable_new_features(config, report);
    }
    if !others.is_empty() {
        let list = Vec::from_iter(others.iter().map(ToString::to_string)).join(", ");
        report.add_stop(
            format!("Oxkeeper will not listen on these addresses of the JVM: {list}"),
            "check that nothing depends on them. They usually belong to an agent, or to JMX, which also \
             opens a random port for local tools",
        );
    }
}

fn list_own_ports(config: &Config) -> BTreeSet<u16> {
    let mut ports = BTreeSet::from_iter(list_ports(config).into_iter().map(|(.., port)| port));
    if let Some(ensemble) = &config.ensemble {
        let addresses = ensemble.members.members[&ensemble.id].addresses.iter();
        ports.extend(addresses.flat_map(|address| [address.quorum_port, address.election_port]));
        ports.extend(
            ensemble
                .settings
                .observer_master
                .as_ref()
                .map(|master| master.port),
        );
    }
    ports
}

/// Returns the port of an AdminServer that is enabled only by Apache ZooKeeper's default, unless an
/// agent or JMX may have taken it.
fn find_implicit_admin_port(
    config: &Config,
    options: &[JvmOption],
    release: Option<Release>,
) -> Option<u16> {
    let port = match find_setting(config, "admin.serverPort") {
        Some(text) => text.trim().parse().ok()?,
        None => DEFAULT_ADMIN_PORT,
    };
    let is_taken = options.iter().any(|JvmOption { text, .. }| {
        ["-javaagent:", "-agent", "-Dcom.sun.management."]
            .iter()
            .any(|prefix| text.starts_with(prefix))
            && text
                .split([':', '=', ','])
                .any(|word| word.parse() == Ok(port))
    });
    let is_default = release.is_none_or(|release| ((3, 5, 0)..(3, 10, 0)).contains(&release));
    (is_default && !is_taken && is_unset(config, "admin.enableServer")).then_some(port)
}

/// Suggests disabling what the running release is not known to offer, and returns those features.
fn disable_new_features(config: &Config, report: &mut Report) -> Vec<&'static str> {
    let has_snapshots = report.release >= Some(FIRST_WITH_SNAPSHOT_COMMAND);
    let mut features = Vec::new();
    for (feature, key, value, is_offered) in [
        ("the web console", "admin.console", "off", false),
        ("snapshot", "admin.snapshot.enabled", "false", has_snapshots),
        ("restore", "admin.restore.enabled", "false", has_snapshots),
    ] {
        if !is_offered && is_unset(config, key) {
            report.suggest_setting(key, value);
            features.push(feature);
        }
    }
    features
}
