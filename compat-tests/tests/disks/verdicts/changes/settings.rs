//! Edits `zoo.cfg`, the dynamic configuration and `myid`.

use rand::rngs::StdRng;

use super::{Change, Subject, pick};
use crate::disks::verdicts::layout::KeyStore;
use crate::disks::verdicts::site::Site;

fn append(lines: &str) -> String {
    format!("[ -f conf/zoo.cfg ]; printf '%s\\n' {lines} >>conf/zoo.cfg")
}

/// Applies a sed program to `zoo.cfg` and to the files that a reconfiguration has written.
fn rewrite(program: &str) -> String {
    format!("sed -i '{program}' conf/zoo.cfg*")
}

pub(super) fn edit(site: &Site, id: usize, random: &mut StdRng) -> Change {
    let layout = site.layout;
    let mut edits = vec![
        append("maxClientCnxns=100"),
        append("autopurge.purgeInterval=1"),
        append("globalOutstandingLimit=500"),
        append("unknownKey=1"),
        append("tickTime=2s"),
        append("maxSessionTimeout=forever"),
        append("authProvider.9=com.example.Plugin"),
        append("dataDir=$PWD/elsewhere"),
        append("dataDir=$PWD/data/"),
        append("dataLogDir=$PWD/other-logs"),
        append("datadir.autocreate=false"),
        append("audit.enable=true"),
        append("ssl.keyStore.location=$PWD/tls/missing.pem"),
        rewrite("/keyStore.password/d"),
        rewrite("/^dataLogDir/d"),
        rewrite("/^initLimit/d"),
    ];
    // An edit that needs a certain layout is listed several times, or it would be rare.
    if layout.has_ttl_node {
        edits.extend(vec![rewrite("/^extendedTypesEnabled/d"); 8]);
    }
    if layout.is_ensemble {
        edits.extend(vec![rewrite("/^server\\./d; /^dynamicConfigFile/d"); 3]);
        edits.extend([
            append("reconfigEnabled=true"),
            rewrite(&format!("/^server.{id}=/d")),
            "echo 9 >data/myid".to_owned(),
            format!(
                "echo 9 >data/myid; {}",
                rewrite(&format!("s/^server.{id}=/server.9=/"))
            ),
        ]);
    }
    Change::new(Subject::Settings, pick(&edits, random))
}

/// Gives a listener a free port, or one that the member already uses.
pub(super) fn change_ports(site: &Site, id: usize, random: &mut StdRng) -> Change {
    let layout = site.layout;
    let member = site.member(id);
    let ports = &member.ports;
    let spare = member.spare_port.number();
    let mut taken = vec![ports.client];
    if layout.key_store != KeyStore::None {
        taken.push(member.secure_port.number());
    }
    if layout.is_ensemble {
        taken.push(ports.election);
    }
    let port = pick(&[pick(&taken, random), spare], random);
    let mut edits = vec![
        append(&format!(
            "admin.enableServer=true admin.serverAddress=127.0.0.1 admin.serverPort={port}"
        )),
        append(&format!(
            "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider \
             metricsProvider.httpHost=127.0.0.1 metricsProvider.httpPort={port}"
        )),
    ];
    if layout.key_store != KeyStore::None {
        edits.push(append(&format!("secureClientPort={port}")));
    }
    // With reconfiguration, the leader's configuration would bring the old port back.
    if !layout.has_reconfig {
        let client = ports.client;
        edits.push(rewrite(&format!("s/\\([=:]\\){client}$/\\1{port}/")));
    }
    Change::new(Subject::Settings, pick(&edits, random))
}
