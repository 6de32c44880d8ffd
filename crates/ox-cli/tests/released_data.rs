//! Opens the data that each release has stored, and compares it with what that release served.
//!
//! `released_data/record.py` writes the archives, and describes their content.
//!
//! Invariant: an archive is never changed, because users keep their data as that release wrote it.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use ox_client::{Client, ConnectOptions};
use ox_launch::ports::MemberPorts;
use ox_launch::{Process, Server, wait_for};
use serde_json::{Value, json};
use tempfile::TempDir;

const OXKEEPER_BINARY: &str = env!("CARGO_BIN_EXE_oxkeeper");

/// The identity that may read every znode.
const CREDENTIALS: &str = "alice:secret";

const EPHEMERAL_PATH: &str = "/app/ephemeral";

/// The release whose export shows the types and sequence counters that all releases have written.
const EXPORT_REFERENCE: &str = "0.7";

const SETTINGS: &str = "tickTime=200\ninitLimit=100\nsyncLimit=50\nmaxSessionTimeout=3600000\n\
    preAllocSize=4\nextendedTypesEnabled=true\nadmin.enableServer=false\n\
    4lw.commands.whitelist=*\nclientPortAddress=127.0.0.1\n";

macro_rules! releases {
    ($($module:ident = $name:literal: $($check:ident),+;)+) => {$(
        mod $module {$(
            #[test]
            fn $check() {
                super::$check(&super::Release::unpack($name));
            }
        )+}
    )+};
}

releases! {
    format_1 = "format-1": ensemble_opens, standalone_opens;
    v0_1 = "0.1": ensemble_opens, standalone_opens, backups_open, export_imports;
    v0_2 = "0.2": ensemble_opens, standalone_opens, backups_open, export_imports;
    v0_3 = "0.3": ensemble_opens, standalone_opens, backups_open, export_imports;
    v0_4 = "0.4": ensemble_opens, standalone_opens, backups_open, export_imports;
    v0_5 = "0.5": ensemble_opens, standalone_opens, backups_open, export_imports;
    v0_6 = "0.6": ensemble_opens, standalone_opens, backups_open, export_imports;
    v0_7 = "0.7": ensemble_opens, standalone_opens, backups_open, export_imports;
    v0_8 = "0.8": ensemble_opens, standalone_opens, backups_open, export_imports;
}

/// The second start reads the files as the first one has migrated them.
fn ensemble_opens(release: &Release) {
    let names = ["member-1", "member-2", "member-3"];
    let events = names.map(|name| release.read_events(name));
    for is_first_start in [true, false] {
        let servers = release.start(&names);
        for (server, name) in servers.iter().zip(names) {
            assert_eq!(read_tree(server), release.written("ensemble"), "{name}");
            let mntr = server.four_letter_word("mntr").unwrap();
            assert!(mntr.contains("zk_data_state\thealthy\n"), "{name}: {mntr}");
            if let Some(cluster_id) = release.written["cluster_id"].as_str() {
                let line = format!("zk_cluster_id\t{cluster_id}\n");
                assert!(mntr.contains(&line), "{name}: {mntr}");
            }
            if is_first_start {
                // The other members must not hide that this one could not read its data.
                let log = server.read_log();
                assert!(!log.contains("Getting a snapshot"), "{log}");
            }
        }
        servers.into_iter().for_each(Server::terminate);
    }
    for (name, stored) in names.into_iter().zip(events) {
        release.assert_types_and_counters(name);
        release.assert_events_kept(name, &stored);
    }
}

fn standalone_opens(release: &Release) {
    let events = release.read_events("standalone");
    release.assert_serves("standalone", "standalone");
    release.assert_events_kept("standalone", &events);
}

fn backups_open(release: &Release) {
    release.run_oxkeeper("backup verify base.tar incremental.tar full.tar");
    release.run_oxkeeper("restore base.tar incremental.tar --to from-chain --end-sessions=false");
    release.run_oxkeeper("restore full.tar --to from-full --end-sessions=false");
    fs::create_dir(release.path("unpacked")).unwrap();
    release.run("tar", &["-xf", "full.tar", "-C", "unpacked"]);
    for name in ["from-chain", "from-full", "unpacked", "restored"] {
        release.assert_serves(name, "ensemble");
    }
}

fn export_imports(release: &Release) {
    let server = release.start(&["imported"]).remove(0);
    fs::write(release.path("credentials"), CREDENTIALS).unwrap();
    let address = server.connect_string();
    release.run_oxkeeper(&format!(
        "import export.txt {address} --yes --digest-auth-file credentials"
    ));

    // An export has neither stats nor ephemeral znodes.
    let mut expected = release.written("ensemble");
    expected.remove(EPHEMERAL_PATH).unwrap();
    let mut imported = read_tree(&server);
    for znode in expected.values_mut().chain(imported.values_mut()) {
        znode["stat"].take();
    }
    assert_eq!(imported, expected);

    server.terminate();
    let stored = fs::read_to_string(release.path("export.txt")).unwrap();
    let has_counters = !stored.starts_with("oxkeeper export 1\n");
    let body = |export: &str| -> Vec<String> {
        let lines = export.lines().skip(1);
        let lines = lines.filter(|line| has_counters || !line.starts_with("sequence "));
        lines.map(str::to_owned).collect()
    };
    let exported = release.run_oxkeeper("export imported /app");
    assert_eq!(body(&exported), body(&release.reference_export));
}

/// The data, ACL and stat of each znode, by path.
type Tree = BTreeMap<String, Value>;

/// The unpacked archive of a release.
struct Release {
    home: TempDir,
    written: Value,
    reference_export: String,
}

impl Release {
    fn unpack(name: &str) -> Self {
        let archives = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released_data");
        let archive = |name| format!("{}/{name}.tar.gz", archives.display());
        let mut release = Self {
            home: tempfile::tempdir().unwrap(),
            written: Value::Null,
            reference_export: String::new(),
        };
        release.run("tar", &["-xzf", &archive(name)]);
        let written = fs::read(release.path("written.json")).unwrap();
        release.written = serde_json::from_slice(&written).unwrap();
        release.reference_export =
            release.run("tar", &["-xzOf", &archive(EXPORT_REFERENCE), "export.txt"]);
        release
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn written(&self, key: &str) -> Tree {
        serde_json::from_value(self.written[key].clone()).unwrap()
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.home.path());
        command.env_remove("JVMFLAGS").env_remove("SERVER_JVMFLAGS");
        command
    }

    /// Runs a program that must succeed, and returns its standard output.
    #[track_caller]
    fn run(&self, program: &str, arguments: &[&str]) -> String {
        let output = self.command(program).args(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    fn run_oxkeeper(&self, arguments: &str) -> String {
        self.run(OXKEEPER_BINARY, &Vec::from_iter(arguments.split(' ')))
    }

    /// Starts a server on each of the data directories, and waits until all of them serve.
    fn start(&self, names: &[&str]) -> Vec<Server> {
        let ports: Vec<_> = names.iter().map(|_| MemberPorts::reserve()).collect();
        let mut members = String::new();
        if names.len() > 1 {
            for (id, member) in (1..).zip(&ports) {
                let (quorum, election) = (member.quorum, member.election);
                members += &format!("server.{id}=127.0.0.1:{quorum}:{election}\n");
            }
        }
        let mut servers = Vec::new();
        for (name, member) in names.iter().zip(&ports) {
            let config = self.path(&format!("{name}.cfg"));
            let own = format!("dataDir=./{name}\nclientPort={}\n", member.client);
            fs::write(&config, format!("{SETTINGS}{own}{members}")).unwrap();
            let mut command = self.command(OXKEEPER_BINARY);
            command.arg("serve").arg(&config);
            let process = Process::spawn(&mut command, &config.with_extension("log")).unwrap();
            servers.push(Server::new(process, member.client_address(), false, None));
        }
        for server in &mut servers {
            wait_for("the server to serve", || server.poll_startup()).unwrap();
        }
        servers
    }

    /// Checks that a standalone server serves the tree `key` from a directory, also after a restart.
    fn assert_serves(&self, name: &str, key: &str) {
        for _ in 0..2 {
            let server = self.start(&[name]).remove(0);
            assert_eq!(read_tree(&server), self.written(key), "{name}");
            server.terminate();
        }
        self.assert_types_and_counters(name);
    }

    /// Checks what a client cannot read.
    fn assert_types_and_counters(&self, name: &str) {
        let exported = self.run_oxkeeper(&format!("export {name} /app"));
        assert_eq!(exported, self.reference_export, "{name}");
    }

    /// Returns the lines of the event file, which Oxkeeper 0.5 and earlier do not write.
    fn read_events(&self, name: &str) -> Vec<Value> {
        let text = fs::read_to_string(self.path(name).join("oxkeeper.events")).unwrap_or_default();
        let events = text.lines().map(|line| serde_json::from_str(line).unwrap());
        events.collect()
    }

    /// Checks the event file, which each start rewrites with the events that it has read.
    fn assert_events_kept(&self, name: &str, stored: &[Value]) {
        let rewritten = self.read_events(name);
        assert!(rewritten.len() > stored.len(), "{name}: {rewritten:?}");
        for (before, after) in stored.iter().zip(&rewritten) {
            for (field, value) in before.as_object().unwrap() {
                assert_eq!(after[field], *value, "{name}: {field} of {before}");
            }
        }
    }
}

/// Reads `/app` in the format of `written.json`.
fn read_tree(server: &Server) -> Tree {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().build().unwrap().block_on(async {
        let Ok(servers) = server.connect_string().parse();
        let options = ConnectOptions::default();
        let (client, _events) = Client::connect(&servers, &options).await.unwrap();
        let credentials = Some(CREDENTIALS.into());
        client.add_auth("digest", credentials).await.unwrap();
        let mut tree = Tree::new();
        let mut paths = vec!["/app".to_owned()];
        while let Some(path) = paths.pop() {
            let children = client.children(&path, false).await.unwrap().children;
            paths.extend(children.iter().map(|name| format!("{path}/{name}")));
            let znode = read_znode(&client, &path).await;
            tree.insert(path, znode);
        }
        client.close().await.unwrap();
        tree
    })
}

async fn read_znode(client: &Client, path: &str) -> Value {
    let znode = client.data(path, false).await.unwrap();
    let hex = |data: &[u8]| -> String { data.iter().map(|byte| format!("{byte:02x}")).collect() };
    let acl = client.acl(path).await.unwrap().acl;
    let acl = acl
        .iter()
        .map(|entry| json!([entry.perms, entry.id.scheme, entry.id.id]));
    let stat = znode.stat;
    json!({
        "data": znode.data.as_deref().map(hex),
        "acl": Vec::from_iter(acl),
        "stat": {
            "czxid": stat.czxid,
            "mzxid": stat.mzxid,
            "pzxid": stat.pzxid,
            "ctime": stat.ctime,
            "mtime": stat.mtime,
            "version": stat.version,
            "cversion": stat.cversion,
            "aversion": stat.aversion,
            "ephemeralOwner": stat.ephemeral_owner,
            "dataLength": stat.data_length,
            "numChildren": stat.num_children,
        },
    })
}
