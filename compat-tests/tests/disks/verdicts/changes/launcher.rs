//! Changes the files that `zkServer.sh` runs or opens before it starts the server.

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::{Change, Subject, pick};
use crate::disks::verdicts::layout::Layout;

pub(super) fn change(layout: Layout, random: &mut StdRng) -> Change {
    if random.random_bool(0.4) {
        return change_log_dir(random);
    }
    let append = |line: &str| format!("echo '{line}' >>conf/java.env");
    let add_option = |option| append(&format!("SERVER_JVMFLAGS=\"$SERVER_JVMFLAGS {option}\""));
    let mut changes = vec![
        Change::new(
            Subject::Options,
            add_option("-Xmx2g -Djute.maxbuffer=2000000"),
        ),
        Change::new(
            Subject::Options,
            add_option("-Dzookeeper.authProvider.9=com.example.Plugin"),
        ),
        Change::new(Subject::Launcher, append("JVMFLAGS=\"-Xmx2g")),
        Change::new(
            Subject::Launcher,
            "umask 077; echo JVMFLAGS= >conf/zookeeper-env.sh",
        ),
    ];
    if layout.has_java_env {
        changes.extend([
            Change::new(
                Subject::Options,
                "sed -i 's/-Djava.security.auth[^ \"]*//' conf/java.env",
            ),
            Change::new(
                Subject::Options,
                "sed -i 's/jaas.conf/missing.conf/' conf/java.env",
            ),
            Change::new(
                Subject::Settings,
                "chown 0:0 conf/java.env; chmod 600 conf/java.env",
            ),
            Change::new(Subject::Settings, "chmod a= conf/java.env"),
        ]);
    }
    if layout.has_java_env && layout.has_jaas_file() {
        // The running server's options no longer work, but the next server's do.
        let rename =
            "mv conf/jaas.conf conf/login.conf; sed -i s/jaas.conf/login.conf/ conf/java.env";
        changes.extend(vec![Change::new(Subject::Options, rename); 3]);
    }
    pick(&changes, random)
}

fn change_log_dir(random: &mut StdRng) -> Change {
    let scripts = [
        "chown 0:0 logs/*.out",
        "chown -R 0:0 logs",
        "rm logs/*.out",
        "rm logs/*.out; chown 0:0 logs",
        "rm -r logs",
        "rm -r logs; chown 0:0 .",
        "mkdir -p release; echo ZOO_LOG_DIR=$PWD/release/logs >>conf/java.env",
    ];
    Change::new(Subject::Launcher, pick(&scripts, random))
}
