//! Tests Hadoop's elector and HBase on three servers that require Kerberos from clients and peers.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use compat_tests::cache;
use compat_tests::ensemble::Ensemble;
use compat_tests::kerberos::kdc::{BOB_PRINCIPAL, Kdc};
use compat_tests::kerberos::login::{SystemProperties, keytab_login};
use compat_tests::ports::ReservedPort;
use compat_tests::programs::{ClientProgram, compile_java_sources, driver_source_path};
use compat_tests::server::ServerKind;
use compat_tests::suite::{SkipReason, print_line};
use rustix::process::Signal;

use super::quorum::{QUORUM_SASL_KEYS, ensemble_builder_with_host_names, write_configs};
use super::{assert_contains, implementations_to_test};

const WAIT_TIMEOUT: Duration = Duration::from_secs(400);

const SESSION_TIMEOUT_MS: &str = "20000";

const HBASE_PRINCIPAL: &str = "hbase/localhost@HOME.TEST";

/// A JVM child process that is killed on drop.
struct JvmProcess {
    program: ClientProgram,
    lines: Receiver<String>,
}

impl JvmProcess {
    fn start(flags: &SystemProperties, class_path: &str, args: &[&str]) -> Self {
        let mut command = Command::new("java");
        command.args(["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
        for package in [
            "java.lang",
            "java.lang.reflect",
            "java.nio",
            "sun.nio.ch",
            "jdk.internal.misc",
        ] {
            command.arg(format!("--add-opens=java.base/{package}=ALL-UNNAMED"));
        }
        command
            .args(flags.to_jvm_args())
            .args(["-cp", class_path])
            .args(args);
        let (program, lines) = ClientProgram::start(&mut command);
        Self { program, lines }
    }

    /// Waits until the JVM prints a line with the `expected` text.
    #[track_caller]
    fn wait_for_line(&self, expected: &str) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let mut before = Vec::new();
        loop {
            match self
                .lines
                .recv_timeout(deadline.saturating_duration_since(Instant::now()))
            {
                Ok(line) if line.contains(expected) => return,
                Ok(line) => before.push(line),
                Err(error) => panic!("{}\nno {expected:?}: {error}", before.join("\n")),
            }
        }
    }
}

impl Drop for JvmProcess {
    fn drop(&mut self) {
        self.program.send_signal(Signal::KILL);
    }
}

fn app_class_path(name: &str) -> Result<String, SkipReason> {
    cache::app_jars(name)
        .map_err(|SkipReason(why)| SkipReason(why.replace("fetch.sh apps", "fetch.sh kerberos")))
}

fn start(kdc: &Kdc, kind: ServerKind) -> Result<Ensemble, SkipReason> {
    let more = [
        "sessionRequireClientSASLAuth",
        "kerberos.removeHostFromPrincipal",
        "kerberos.removeRealmFromPrincipal",
    ];
    let mut ensemble = write_configs(
        kdc,
        ensemble_builder_with_host_names(&[kind; 3]),
        &[QUORUM_SASL_KEYS, more].concat(),
    );
    ensemble.start_all()?;
    Ok(ensemble)
}

fn run_shell_command(
    ensemble: &Ensemble,
    flags: &SystemProperties,
    command: &str,
    path: &str,
) -> String {
    let leader = ensemble
        .client_address(ensemble.wait_for_leader())
        .to_string();
    flags.run(&["shell", "-server", &leader, command, path])
}

pub(crate) fn hadoop_elector() -> Result<(), SkipReason> {
    const LOCK_PATH: &str = "/hadoop-ha/ActiveStandbyElectorLock";
    let kdc = Kdc::start()?;
    let sources = [driver_source_path("java/src/ElectorMember.java")];
    let classes = compile_java_sources(
        Path::new(&kdc.unique_path("java")),
        &app_class_path("hadoop")?,
        &sources,
    )?;
    let node = "nn/localhost@HOME.TEST";
    kdc.add_principal(node);
    let flags = SystemProperties::for_client(&kdc, &keytab_login(&kdc, node));
    for kind in implementations_to_test() {
        let mut ensemble = start(&kdc, kind)?;
        let leader = ensemble.wait_for_leader();
        // An elector reports its role again only after it reconnects, and Oxkeeper's followers keep
        // their connections. The first elector therefore connects to the leader.
        let electors = [
            (
                "first",
                "ACTIVE",
                ensemble.client_address(leader).to_string(),
            ),
            ("second", "STANDBY", ensemble.connect_string()),
        ];
        let [first, second] = electors.map(|(name, role, servers)| {
            let args = [
                "ElectorMember",
                &servers,
                SESSION_TIMEOUT_MS,
                "/hadoop-ha",
                name,
            ];
            let mut elector = JvmProcess::start(&flags, &classes, &args);
            elector.program.send_line("join");
            elector.wait_for_line(role);
            elector
        });
        ensemble.kill(leader);
        ensemble.start(leader)?;
        first.wait_for_line("ACTIVE");
        drop(first);
        second.wait_for_line("FENCES first");
        second.wait_for_line("ACTIVE");
        assert_contains(
            &run_shell_command(&ensemble, &flags, "get", LOCK_PATH),
            "second",
        );
        assert_contains(
            &run_shell_command(&ensemble, &SystemProperties(Vec::new()), "get", LOCK_PATH),
            "exit status: 1",
        );
        print_line(format!(
            "   {kind}: the active service survives a ZooKeeper failover, and is fenced \
             when killed"
        ));
    }
    Ok(())
}

pub(crate) fn hbase() -> Result<(), SkipReason> {
    const MASTER_READY_MESSAGE: &str = "Master has completed initialization";
    let jars = app_class_path("hbase")?;
    let kdc = Kdc::start()?;
    kdc.add_principal(HBASE_PRINCIPAL);
    let [flags, bob] = [HBASE_PRINCIPAL, BOB_PRINCIPAL]
        .map(|who| SystemProperties::for_client(&kdc, &keytab_login(&kdc, who)));
    for kind in implementations_to_test() {
        let mut ensemble = start(&kdc, kind)?;
        let class_path = format!("{}:{jars}", configure_hbase(&kdc, &ensemble));
        let ports = [(); 3].map(|()| ReservedPort::reserve());
        let run = |role: &str, class: &str, port: &ReservedPort| {
            let class = format!("org.apache.hadoop.hbase.{role}.{class}");
            let port = format!("-Dhbase.{role}.port={}", port.number());
            JvmProcess::start(&flags, &class_path, &[&class, &port, "start"])
        };
        let master = run("master", "HMaster", &ports[0]);
        let _regions = run("regionserver", "HRegionServer", &ports[1]);
        master.wait_for_line(MASTER_READY_MESSAGE);
        assert_contains(
            &run_shell_command(&ensemble, &flags, "getAcl", "/hbase/backup-masters"),
            "'sasl,'hbase\n",
        );
        assert_contains(
            &run_shell_command(&ensemble, &bob, "ls", "/hbase/backup-masters"),
            "Insufficient permission",
        );
        print_line(format!(
            "   {kind}: a master and a region server run, and their znodes are sasl:hbase's"
        ));
        let backup = run("master", "HMaster", &ports[2]);
        backup.wait_for_line("Another master is the active master");
        ensemble.kill(ensemble.wait_for_leader());
        drop(master);
        backup.wait_for_line(MASTER_READY_MESSAGE);
        let registered = format!("localhost,{},", ports[1].number());
        assert_contains(
            &run_shell_command(&ensemble, &flags, "ls", "/hbase/rs"),
            &registered,
        );
        print_line(format!(
            "   {kind}: ZooKeeper's leader and the master are killed, and the backup takes over"
        ));
    }
    Ok(())
}

/// Writes the HBase configuration and returns its directory, where HBase also stores its tables.
fn configure_hbase(kdc: &Kdc, ensemble: &Ensemble) -> String {
    let home = kdc.unique_path("hbase");
    let mut site = String::new();
    let mut set = |name: &str, value: &str| {
        site += &format!("<property><name>{name}</name><value>{value}</value></property>\n")
    };
    set("hadoop.security.authentication", "kerberos");
    set("hbase.security.authentication", "kerberos");
    set("hbase.cluster.distributed", "true");
    set("hbase.rootdir", &format!("file://{home}/root"));
    set("hbase.tmp.dir", &format!("{home}/tmp"));
    set("hbase.unsafe.stream.capability.enforce", "false");
    set("hbase.wal.provider", "filesystem");
    set("hbase.zookeeper.quorum", &ensemble.connect_string());
    set("zookeeper.session.timeout", SESSION_TIMEOUT_MS);
    for role in ["master", "regionserver"] {
        set(&format!("hbase.{role}.hostname"), "localhost");
        set(&format!("hbase.{role}.ipc.address"), "127.0.0.1");
        set(&format!("hbase.{role}.info.port"), "-1");
        set(&format!("hbase.{role}.kerberos.principal"), HBASE_PRINCIPAL);
        set(
            &format!("hbase.{role}.keytab.file"),
            &kdc.keytab_path(HBASE_PRINCIPAL),
        );
    }
    let site = format!("<configuration>\n{site}</configuration>\n");
    let logging = "log4j.rootLogger=INFO,out\nlog4j.appender.out=org.apache.log4j.ConsoleAppender\n\
                   log4j.appender.out.layout=org.apache.log4j.SimpleLayout\n";
    fs::create_dir(&home).expect("create the directory");
    for (name, text) in [
        ("core-site.xml", &*site),
        ("hbase-site.xml", &site),
        ("log4j.properties", logging),
    ] {
        fs::write(Path::new(&home).join(name), text).expect("write the file");
    }
    home
}
