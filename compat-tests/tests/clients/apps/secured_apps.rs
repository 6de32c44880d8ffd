//! Runs the standard faults against applications that authenticate and protect their znodes with
//! ACLs.

use std::fs;

use compat_tests::kerberos::kdc::{Kdc, SERVICE_PRINCIPAL};
use compat_tests::kerberos::login::{DIGEST_LOGIN_MODULE, SystemProperties, keytab_login};
use compat_tests::pki::{CertificateAuthority, CertificateValidity, STORE_PASSWORD, StoreFormat};
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{self, ALL_PERMISSIONS, JuteReader, NO_AUTH, op, path_body};

use super::faults;
use super::run::ScenarioRun;
use super::servers::with_client;

/// Runs HBase with Kerberos, because HBase sets ACLs only if it uses Kerberos itself.
pub(crate) fn run_hbase_with_kerberos(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    const HBASE_PRINCIPAL: &str = "hbase/localhost@HOME.TEST";
    let kdc = Kdc::start()?;
    kdc.add_principal(HBASE_PRINCIPAL);
    let flags = SystemProperties::new(&kdc, &[("Server", &keytab_login(&kdc, SERVICE_PRINCIPAL))])
        .with_property("zookeeper.kerberos.removeHostFromPrincipal", "true")
        .with_property("zookeeper.kerberos.removeRealmFromPrincipal", "true");
    for sid in run.ensemble.server_ids() {
        run.ensemble
            .update_setup(sid, |setup| flags.apply_to(setup));
    }
    run.processes.options =
        SystemProperties::for_client(&kdc, &keytab_login(&kdc, HBASE_PRINCIPAL)).to_jvm_args();
    let keytab = kdc.keytab_path(HBASE_PRINCIPAL);
    let settings = [
        ("hadoop.security.authentication", "kerberos"),
        ("hbase.security.authentication", "kerberos"),
        ("hbase.master.kerberos.principal", HBASE_PRINCIPAL),
        ("hbase.master.keytab.file", &keytab),
        ("hbase.regionserver.kerberos.principal", HBASE_PRINCIPAL),
        ("hbase.regionserver.keytab.file", &keytab),
        ("hbase.client.keytab.principal", HBASE_PRINCIPAL),
        ("hbase.client.keytab.file", &keytab),
    ];
    let settings =
        settings.map(|(name, value)| format!("<property name=\"{name}\" value=\"{value}\"/>"));
    run.processes.set_variable("security", settings.join("\n"));
    faults::run_faults_with_extra_steps(run, |run| {
        assert_znode_acl_owner(run, "/hbase", "sasl", "hbase")
    })
}

pub(crate) fn run_solr_with_sasl(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    let jaas = run.processes.path("jaas.conf");
    let sections = format!(
        "Server {{ {DIGEST_LOGIN_MODULE} user_solr=\"secret\"; }};\n\
         Client {{ {DIGEST_LOGIN_MODULE} username=\"solr\" password=\"secret\"; }};\n"
    );
    fs::write(&jaas, sections).expect("write the file");
    let flags = SystemProperties(Vec::new())
        .with_property(
            "java.security.auth.login.config",
            &jaas.display().to_string(),
        )
        .with_property("zookeeper.fips-mode", "false");
    for sid in run.ensemble.server_ids() {
        run.ensemble
            .update_setup(sid, |setup| flags.apply_to(setup));
    }
    run.processes.options = flags
        .with_property(
            "zkACLProvider",
            "org.apache.solr.common.cloud.SaslZkACLProvider",
        )
        .to_jvm_args();
    faults::run_faults_with_extra_steps(run, |run| {
        assert_znode_acl_owner(run, "/collections/load", "sasl", "solr")
    })
}

/// Runs Kafka with mutual TLS. The plaintext ports stay open for the test itself.
pub(crate) fn run_kafka_with_tls(run: &mut ScenarioRun) -> Result<(), SkipReason> {
    let authority = CertificateAuthority::new(&run.processes.path("authority"))?;
    authority.issue("server", "CN=localhost", CertificateValidity::Now);
    authority.issue("kafka", "CN=kafka", CertificateValidity::Now);
    let mut servers = Vec::new();
    for sid in run.ensemble.server_ids() {
        let port = run
            .processes
            .get_or_reserve_port(&format!("server-{sid}"))
            .to_string();
        let is_apache = run.ensemble.server_kind(sid) != ServerKind::Oxkeeper;
        let mut set = |key: &str, value: &str| run.ensemble.set_config_value(sid, key, value);
        set("secureClientPort", &port);
        // Kafka offers only TLS 1.2 by default, and Apache 3.9.5 accepts only 1.3.
        if is_apache {
            set("ssl.enabledProtocols", "TLSv1.2,TLSv1.3");
        }
        set(
            "serverCnxnFactory",
            "org.apache.zookeeper.server.NettyServerCnxnFactory",
        );
        for (key, value) in authority.config_entries("ssl", "server", StoreFormat::Jks) {
            set(&key, &value);
        }
        servers.push(format!("localhost:{port}"));
    }
    run.processes.set_variable("servers", servers.join(","));
    let settings = format!(
        "zookeeper.set.acl=true\n\
         zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty\n\
         zookeeper.ssl.client.enable=true\n\
         zookeeper.ssl.keystore.location={}\n\
         zookeeper.ssl.keystore.password={STORE_PASSWORD}\n\
         zookeeper.ssl.truststore.location={}\n\
         zookeeper.ssl.truststore.password={STORE_PASSWORD}",
        authority.store_path("kafka", StoreFormat::Jks).display(),
        authority.store_path("trust", StoreFormat::Jks).display(),
    );
    run.processes.set_variable("security", settings);
    faults::run_faults_with_extra_steps(run, |run| {
        assert_znode_acl_owner(run, "/brokers/topics/load", "x509", "CN=kafka")
    })
}

#[track_caller]
fn assert_znode_acl_owner(run: &mut ScenarioRun, path: &str, scheme: &str, id: &str) {
    with_client(&run.ensemble, |anonymous| {
        let acl = JuteReader(
            &anonymous
                .call_expecting_success(op::GET_ACL, &path_body(path))
                .body,
        )
        .read_acl();
        let owner = (ALL_PERMISSIONS, scheme.to_owned(), id.to_owned());
        assert!(acl.contains(&owner), "{path}: {acl:?}");
        let create = wire::create_request_body(&format!("{path}/anonymous"), b"", 0);
        assert_eq!(anonymous.call(op::CREATE, &create).error, NO_AUTH);
    });
    run.steps.report_step(&format!(
        "{path} belongs to {scheme}:{id}, and others cannot write there"
    ));
}
