//! Tests that the check finds a JVM's logs and ports, and that its settings keep them.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use compat_tests::apache::ApacheVersion;
use compat_tests::ensemble::wait_for;
use compat_tests::faults::require_root_and_commands;
use compat_tests::ports::ReservedPort;
use compat_tests::programs::assert_succeeds;
use compat_tests::server::Server;
use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;
use compat_tests::{cache, http};
use ox_launch::Process;

use super::{MAIN_CLASS, create_stand_in, run_tool, temporary_dir, write_file};

const CHECK: &str = "trial check --stand-in";

/// The logs have neutral names, whereas the GC log and standard output are named like server logs.
const LOGBACK: &str = "<configuration>
<appender name='A' class='ch.qos.logback.core.FileAppender'><file>logs/a b.txt</file><encoder><pattern>%c %m%n</pattern></encoder></appender>
<appender name='B' class='ch.qos.logback.core.FileAppender'><file>logs/trail</file><encoder><pattern>%m%n</pattern></encoder></appender>
<appender name='C' class='ch.qos.logback.core.ConsoleAppender'><encoder><pattern>%c %m%n</pattern></encoder></appender>
<logger name='org.apache.zookeeper.audit.Slf4jAuditLogger'><appender-ref ref='B'/></logger>
<root level='INFO'><appender-ref ref='A'/><appender-ref ref='C'/></root>
</configuration>";

fn configure(dir: &Path, port: &ReservedPort, more: &str) {
    let text = format!(
        "dataDir={}/data\nclientPortAddress=127.0.0.1\nclientPort={}\npreAllocSize=64\naudit.enable=true\n{more}\n",
        dir.display(),
        port.number()
    );
    write_file(dir.join("zoo.cfg"), &text);
}

fn start(java: &mut Command, dir: &Path, jars: &str, port: &ReservedPort) -> Server {
    java.current_dir(dir).args([
        "-Xmx128m",
        "-XX:TieredStopAtLevel=1",
        "-cp",
        jars,
        MAIN_CLASS,
        "zoo.cfg",
    ]);
    let process = Process::spawn(java, &dir.join("server.log")).expect("run java");
    let mut server = Server::new(process, http::loopback_address(port.number()), true, None);
    let started = wait_for("the server to serve", || server.poll_startup());
    started.unwrap_or_else(|failure| panic!("{}", failure.log));
    server
}

/// Appends the block in a check's output to `zoo.cfg`, and returns its settings.
fn paste_settings(dir: &Path, output: &str) -> Vec<String> {
    let block = output
        .split("\n\n")
        .find(|part| part.starts_with("# "))
        .expect(output);
    let config = fs::read_to_string(dir.join("zoo.cfg")).expect("read zoo.cfg");
    write_file(dir.join("zoo.cfg"), &format!("{config}{block}\n"));
    block
        .lines()
        .skip(1)
        .map(|line| line.replace(&*dir.to_string_lossy(), "DIR"))
        .collect()
}

pub(super) fn suggested_settings_keep_the_logs_and_the_admin_server() -> Result<(), SkipReason> {
    let jars = format!(
        ".:{}:{}",
        cache::server_jars(ApacheVersion::V3_8_7)?,
        cache::app_jars("admin-3.8")?
    );
    let home = temporary_dir();
    let dir = &home.path().canonicalize().expect("resolve the directory");
    let [port, admin] = [(); 2].map(|()| ReservedPort::reserve());
    configure(
        dir,
        &port,
        &format!(
            "admin.serverAddress=127.0.0.1\nadmin.serverPort={}",
            admin.number()
        ),
    );
    write_file(dir.join("logback.xml"), LOGBACK);
    let read = |name: &str| fs::read_to_string(dir.join(name)).expect("read the file");
    let start_and_audit = |java: &Path, znode: &str| {
        let options = [
            "-Xlog:gc:file=zookeeper.log",
            "-Dcom.sun.management.jmxremote",
        ];
        let server = start(Command::new(java).args(options), dir, &jars, &port);
        Client::connect(server.address()).create(znode, b"", 0);
        wait_for("the audit event", || read("logs/trail").find(znode));
        server
    };

    let apache = start_and_audit("java".as_ref(), "/first");
    let report = format!(
        "trial run --stand-in --output {}/report.html",
        dir.display()
    );
    run_tool(dir, &report, 4);
    let page = read("report.html");
    let order = [
        "3 about what will stop",
        "</section>",
        "What will stop",
        "\nlogFile=",
        "<dl>",
    ];
    assert!(
        order.map(|text| page.find(text).expect(&page)).is_sorted(),
        "{page}"
    );
    let text = run_tool(dir, CHECK, 0);
    assert!(
        !text.contains("will not listen")
            && !text.contains("AdminServer by default")
            && !text.contains("will not write"),
        "{text}"
    );
    for part in [
        "-Xmx128m, stops applying",
        "limits the tree to",
        "memoryLimitInMb",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let expected = [
        "znode.container.maxNeverUsedIntervalMs=0",
        "logFile=DIR/logs/a b.txt",
        "auditLogFile=DIR/logs/trail",
        "admin.enableServer=true",
        "admin.console=off",
        "admin.snapshot.enabled=false",
        "admin.restore.enabled=false",
    ];
    assert_eq!(paste_settings(dir, &text), expected);
    apache.kill();

    let oxkeeper = start_and_audit(&create_stand_in(dir)?.join("bin/java"), "/second");
    wait_for("the log", || {
        read("logs/a b.txt").find("through the java stand-in")
    });
    assert_eq!(
        http::send(admin.number(), "GET", "/commands/ruok").status,
        200
    );
    assert_eq!(http::send(admin.number(), "GET", "/console/").status, 404);
    oxkeeper.kill();

    let _apache = start_and_audit("java".as_ref(), "/third");
    let text = run_tool(dir, CHECK, 0);
    assert!(
        !text.contains("will stop") && !text.contains("\n# "),
        "{text}"
    );
    Ok(())
}

pub(super) fn root_check_uses_the_permissions_of_the_server() -> Result<(), SkipReason> {
    const NOBODY: u32 = 65534;
    require_root_and_commands(&["java"])?;
    let jars = cache::server_jars(ApacheVersion::V3_9_5)?;
    let (home, port) = (temporary_dir(), ReservedPort::reserve());
    let dir = home.path();
    configure(dir, &port, "admin.enableServer=false\nlogFile=relative.log");
    let script = format!("mkdir data lib && cp {jars} lib && chmod -R a+rX,go-w .");
    assert_succeeds(Command::new("sh").args(["-c", &script]).current_dir(dir));
    chown(dir.join("data"), Some(NOBODY), None).expect("change the owner");
    let _apache = start(
        Command::new("java").uid(NOBODY).gid(NOBODY),
        dir,
        "lib/*",
        &port,
    );

    let text = run_tool(dir, CHECK, 3);
    for expected in [
        "/zookeeper_audit.log: Permission denied",
        "/relative.log: Permission denied",
        "audit events will go only to",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    assert_eq!(
        paste_settings(dir, &text),
        [
            "znode.container.maxNeverUsedIntervalMs=0",
            "auditLogFile=DIR/data/zookeeper_audit.log"
        ]
    );
    run_tool(dir, CHECK, 0);

    // Only root can read this draft, but the files that it names are still checked as the server.
    let private = dir.join("private");
    fs::create_dir(&private).expect("create the directory");
    fs::set_permissions(&private, Permissions::from_mode(0o700)).expect("change the mode");
    let draft = fs::read_to_string(dir.join("zoo.cfg")).expect("read the file");
    write_file(private.join("zoo.cfg"), &draft);
    assert!(run_tool(&private, CHECK, 0).contains("Data: "));
    let audit_log = format!("auditLogFile={}/audit.log", private.display());
    write_file(private.join("zoo.cfg"), &format!("{draft}\n{audit_log}\n"));
    assert!(run_tool(&private, CHECK, 3).contains("/audit.log: Permission denied"));

    fs::set_permissions(dir.join("zoo.cfg"), Permissions::from_mode(0o600))
        .expect("change the mode");
    assert!(run_tool(dir, CHECK, 3).contains("Permission denied"));
    Ok(())
}
