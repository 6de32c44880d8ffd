//! Writes the files of a member: its directories, `zoo.cfg`, stores, JAAS file and `java.env`.

use std::fs;

use ox_launch::ports::MemberPorts;

use super::certificates::{Certificate, PASSWORD, issue_script};
use super::layout::{KeyStore, Sasl};
use super::site::{SNAP_COUNT, Site, USER};

const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

/// A member's settings, as they are being collected.
#[derive(Default)]
struct Settings {
    /// The lines of `zoo.cfg`.
    lines: Vec<String>,
    /// The `-D` options.
    options: Vec<String>,
}

/// Writes the files of a member, and returns the options that are in none of them.
pub(super) fn install(site: &Site, id: usize) -> Vec<String> {
    let layout = site.layout;
    fs::create_dir(site.home(id)).expect("create the home directory");
    site.shell_of(
        id,
        if layout.has_links {
            "mkdir -p conf volume/data volume/tls; ln -s volume/data volume/tls ."
        } else {
            "mkdir conf data tls"
        },
    );
    let mut settings = Settings::default();
    configure_server(site, id, &mut settings);
    if layout.is_ensemble {
        configure_ensemble(site, id, &mut settings);
    }
    if layout.key_store != KeyStore::None {
        configure_tls(site, id, &mut settings);
    }
    configure_sasl(site, id, &mut settings);
    if layout.has_java_env {
        let flags = std::mem::take(&mut settings.options).join(" ");
        write_conf(
            site,
            id,
            "java.env",
            format!("SERVER_JVMFLAGS=\"{flags}\"\n"),
        );
    }
    write_conf(site, id, "zoo.cfg", settings.lines.join("\n") + "\n");
    site.shell_of(id, &format!("chown -hR {USER}:{USER} ."));
    settings.options
}

fn write_conf(site: &Site, id: usize, name: &str, content: impl AsRef<[u8]>) {
    fs::write(site.home(id).join("conf").join(name), content).expect("write the file");
}

fn configure_server(site: &Site, id: usize, Settings { lines, .. }: &mut Settings) {
    let layout = site.layout;
    let home = site.home(id).display().to_string();
    let [data_dir, data_log_dir] = layout.data_dirs();
    lines.extend([
        format!("dataDir={home}/{data_dir}"),
        format!("clientPort={}", site.member(id).ports.client),
        format!("snapCount={SNAP_COUNT}\ntickTime=1000\ninitLimit=20\nsyncLimit=20"),
        "clientPortAddress=127.0.0.1\nadmin.enableServer=false\npreAllocSize=64".to_owned(),
        "4lw.commands.whitelist=srvr,mntr,ruok".to_owned(),
        // A slow sync on a busy machine must not degrade the status.
        "fsync.warningthresholdms=600000".to_owned(),
    ]);
    if layout.has_log_dir {
        lines.push(format!("dataLogDir={home}/{data_log_dir}"));
    }
    if layout.has_audit_log {
        lines.push("audit.enable=true".to_owned());
    }
    if layout.has_ttl_node {
        lines.push("extendedTypesEnabled=true".to_owned());
    }
    if layout.has_full_tree {
        lines.push("memoryLimitInMb=1".to_owned());
    }
}

fn configure_ensemble(site: &Site, id: usize, Settings { lines, .. }: &mut Settings) {
    site.shell_of(id, &format!("echo {id} >data/myid"));
    lines.push(format!("reconfigEnabled={}", site.layout.has_reconfig));
    for id in site.ids() {
        let MemberPorts {
            quorum,
            election,
            client,
            ..
        } = &site.member(id).ports;
        lines.push(format!(
            "server.{id}=127.0.0.1:{quorum}:{election};127.0.0.1:{client}"
        ));
    }
}

fn configure_tls(site: &Site, id: usize, Settings { lines, options }: &mut Settings) {
    let layout = site.layout;
    let home = site.home(id).display().to_string();
    let store = layout.store_name();
    let issue = issue_script(layout, Certificate::Valid, PASSWORD);
    site.shell_of(
        id,
        &format!(
            "[ -d ../issued ] || {issue}
             cp ../issued/store {store}; cp ../issued/ca.pem tls; echo {PASSWORD} >tls/password"
        ),
    );
    lines.extend([
        format!("secureClientPort={}", site.member(id).secure_port.number()),
        "secureClientPortAddress=127.0.0.1".to_owned(),
        format!("sslQuorum={}", layout.has_quorum_tls),
    ]);
    let quorum = layout.has_quorum_tls.then_some("ssl.quorum");
    for prefix in ["ssl"].into_iter().chain(quorum) {
        lines.push(format!("{prefix}.keyStore.location={home}/{store}"));
        lines.push(format!("{prefix}.trustStore.location={home}/tls/ca.pem"));
        let key = format!("{prefix}.keyStore.password");
        match layout.key_store {
            KeyStore::PasswordInConfig => lines.push(format!("{key}={PASSWORD}")),
            KeyStore::PasswordInFile => lines.push(format!("{key}Path={home}/tls/password")),
            KeyStore::PasswordInOption => options.push(format!("-Dzookeeper.{key}={PASSWORD}")),
            KeyStore::None | KeyStore::Pem => {}
        }
    }
}

fn configure_sasl(site: &Site, id: usize, Settings { lines, options }: &mut Settings) {
    let home = site.home(id).display().to_string();
    let mut jaas = match site.layout.sasl {
        Sasl::None => String::new(),
        Sasl::Digest => format!("Server {{ {DIGEST_MODULE} user_ann=\"ann-secret\"; }};\n"),
        Sasl::Kerberos => {
            write_conf(site, id, "keytab", encode_keytab());
            let krb5 = "[libdefaults]\ndefault_realm = A.TEST\ndns_lookup_kdc = false\n";
            write_conf(site, id, "krb5.conf", krb5);
            options.push(format!("-Djava.security.krb5.conf={home}/conf/krb5.conf"));
            format!(
                "Server {{ com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true \
                 storeKey=true keyTab=\"{home}/conf/keytab\" \
                 principal=\"zookeeper/localhost@A.TEST\"; }};\n"
            )
        }
    };
    if site.layout.has_quorum_sasl {
        jaas += &format!(
            "QuorumServer {{ {DIGEST_MODULE} user_zk=\"zk-secret\" user_spare=\"spare-secret\"; }};\n\
             QuorumLearner {{ {DIGEST_MODULE} username=\"zk\" password=\"zk-secret\"; }};\n"
        );
        let keys = ["enableSasl", "learnerRequireSasl", "serverRequireSasl"];
        lines.extend(keys.map(|key| format!("quorum.auth.{key}=true")));
    }
    if !jaas.is_empty() {
        write_conf(site, id, "jaas.conf", jaas);
        options.push(format!(
            "-Djava.security.auth.login.config={home}/conf/jaas.conf"
        ));
    }
}

/// Returns a keytab with an AES-128 key for `zookeeper/localhost@A.TEST`.
fn encode_keytab() -> Vec<u8> {
    let counted = |bytes: &[u8]| {
        [
            &u16::try_from(bytes.len())
                .expect("a short field")
                .to_be_bytes(),
            bytes,
        ]
        .concat()
    };
    let (components, name_type, timestamp, version, key_type) =
        ([0, 2], [0, 0, 0, 1], [0; 4], [1], [0, 17]);
    let principal = [
        counted(b"A.TEST"),
        counted(b"zookeeper"),
        counted(b"localhost"),
    ]
    .concat();
    let entry = [
        &components[..],
        &principal,
        &name_type,
        &timestamp,
        &version,
        &key_type,
        &counted(&[7; 16]),
    ]
    .concat();
    [
        &[5, 2][..],
        &u32::try_from(entry.len())
            .expect("a short field")
            .to_be_bytes(),
        &entry,
    ]
    .concat()
}
