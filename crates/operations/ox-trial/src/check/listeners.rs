//! Compares the ports of the running JVM with those that Oxkeeper would open.
//!
//! Invariant: the suggested settings expose nothing that the JVM does not.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use ox_config::Config;
use ox_exporter::Agent;
use ox_platform::java::JvmOption;
use ox_server::preflight::list_ports;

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
                "add the suggested settings, unless this is intended",
            );
            report.suggest_setting("admin.enableServer", false);
        } else if let features @ [_, ..] = &disable_new_features(config, report)[..] {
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
    let (admin, mut others): (Vec<_>, Vec<_>) = addresses
        .into_iter()
        .partition(|address| Some(address.port()) == admin_port);
    if let Some(address) = admin.first() {
        report.add_stop(
            format!("the AdminServer on {address} will stop"),
            "add the suggested settings, unless nothing uses it",
        );
        report.suggest_setting("admin.enableServer", true);
        if !address.ip().is_unspecified() && is_unset(config, "admin.serverAddress") {
            report.suggest_setting("admin.serverAddress", address.ip());
        }
        disable_new_features(config, report);
    }
    remove_jmx_ports(&mut others, options);
    if !others.is_empty() {
        let list = Vec::from_iter(others.iter().map(ToString::to_string)).join(", ");
        report.add_stop(
            format!("Oxkeeper will not listen on these addresses of the JVM: {list}"),
            "check that nothing depends on them. They usually belong to an agent",
        );
    }
}

/// Removes the ports of JMX, which `zkServer.sh` enables by default. It opens a random port for local
/// tools, and another for remote JMX, which has its own warning.
fn remove_jmx_ports(addresses: &mut Vec<SocketAddr>, options: &[JvmOption]) {
    const FIRST_EPHEMERAL_PORT: u16 = 32768;
    let jmx = Vec::from_iter(
        options
            .iter()
            .filter(|option| option.text.starts_with("-Dcom.sun.management.")),
    );
    if jmx.is_empty() {
        return;
    }
    addresses.retain(|address| !jmx.iter().any(|option| names_port(option, address.port())));
    let is_random = |port| {
        port >= FIRST_EPHEMERAL_PORT && !options.iter().any(|option| names_port(option, port))
    };
    let random = BTreeSet::from_iter(
        addresses
            .iter()
            .map(SocketAddr::port)
            .filter(|port| is_random(*port)),
    );
    let is_remote = jmx.iter().any(|option| {
        option
            .text
            .starts_with("-Dcom.sun.management.jmxremote.port=")
    });
    // With more such ports than JMX opens, it is unknown which are its own.
    if random.len() <= 1 + usize::from(is_remote) {
        addresses.retain(|address| !random.contains(&address.port()));
    }
}

fn names_port(option: &JvmOption, port: u16) -> bool {
    option
        .text
        .split([':', '=', ','])
        .any(|word| word.parse() == Ok(port))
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
    let is_taken = options.iter().any(|option| {
        ["-javaagent:", "-agent", "-Dcom.sun.management."]
            .iter()
            .any(|prefix| option.text.starts_with(prefix))
            && names_port(option, port)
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

#[cfg(test)]
mod tests {
    use ox_platform::java::OptionSource;

    use super::*;

    #[test]
    fn only_the_ports_of_jmx_are_omitted() {
        let local = "-Dcom.sun.management.jmxremote";
        for (options, ports, expected) in [
            (local, &[40000, 8778][..], &[8778][..]),
            (local, &[40000, 40001], &[40000, 40001]),
            ("-Xmx1g", &[40000], &[40000]),
            (
                "-Dcom.sun.management.jmxremote.port=9999",
                &[9999, 40000, 40001],
                &[],
            ),
            (
                &format!("{local} -javaagent:a.jar=port=40001"),
                &[40000, 40001],
                &[40001],
            ),
        ] {
            let words = options.split(' ').map(str::to_owned);
            let options = JvmOption::from_words(words, &OptionSource::CommandLine);
            let mut addresses =
                Vec::from_iter(ports.iter().map(|&port| SocketAddr::from(([0; 4], port))));
            remove_jmx_ports(&mut addresses, &options);
            assert_eq!(
                Vec::from_iter(addresses.iter().map(SocketAddr::port)),
                expected
            );
        }
    }
}
