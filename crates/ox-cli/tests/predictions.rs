//! Tests what the checks predict about a member's addresses and an unknown source version.
//!
//! The addresses in 203.0.113.0/24 are reserved for documentation, and receive no packets.

use std::fs;
use std::process::Command;

use ox_launch::ports::reserve_until_exit;

/// Runs `command` on the configuration of member 1, and returns the exit code and the output. The
/// members share the quorum port, and have different election ports.
fn run(command: &str, hosts: [&str; 2], setting: &str) -> (Option<i32>, String) {
    let dir = tempfile::tempdir().unwrap();
    let [client, quorum, first, second] = [(); 4].map(|()| reserve_until_exit());
    let [own, other] = hosts;
    let text = format!(
        "dataDir=.\ninitLimit=10\nsyncLimit=5\nclientPortAddress=127.0.0.1\nclientPort={client}\n\
         server.1={own}:{quorum}:{first}\nserver.2={other}:{quorum}:{second}\n{setting}"
    );
    fs::write(dir.path().join("zoo.cfg"), text).unwrap();
    fs::write(dir.path().join("myid"), "1").unwrap();
    let mut oxkeeper = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
    oxkeeper.args(command.split(' ')).arg("zoo.cfg");
    let output = oxkeeper.current_dir(dir.path()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code(), text)
}

const LISTEN_ON_ALL: &str = "quorumListenOnAllIPs=true";

#[test]
fn quorum_port_shared_on_one_host_is_a_blocker() {
    for (hosts, setting, is_blocked) in [
        (["127.0.0.1", "127.0.0.1"], "", true),
        (["127.0.0.1", "localhost"], "", true),
        (["0.0.0.0", "127.0.0.1"], "", true),
        (["127.0.0.1", "127.0.0.2"], LISTEN_ON_ALL, true),
        (["127.0.0.1", "127.0.0.2"], "", false),
        (["0.0.0.0", "203.0.113.2"], "", false),
        (["203.0.113.1", "203.0.113.2"], LISTEN_ON_ALL, false),
    ] {
        let (code, text) = run("trial check", hosts, setting);
        let is_named = text.contains("blocker: server.2 is on this host and has the same quorum");
        let expected = (Some(if is_blocked { 3 } else { 0 }), is_blocked);
        assert_eq!((code, is_named), expected, "{hosts:?} {setting}: {text}");
    }
}

#[test]
fn own_address_that_is_not_local_is_explained() {
    let hosts = ["203.0.113.1", "203.0.113.2"];
    for (command, prefix) in [
        ("serve --check-config", "warning: "),
        ("doctor check", "PORT-1"),
        ("trial check", "remedy: "),
        ("serve", "exiting abnormally"),
    ] {
        let (_, text) = run(command, hosts, "electionPortBindRetry=1");
        let (_, rest) = text.split_once(prefix).expect(&text);
        assert!(text.contains("is not an address of this host"), "{text}");
        assert!(rest.contains(LISTEN_ON_ALL), "{command}: {text}");
    }
    let (_, text) = run("serve --check-config", hosts, LISTEN_ON_ALL);
    assert!(!text.contains("is not an address"), "{text}");
}

#[test]
fn unknown_version_lists_all_changes_without_blocking() {
    let (code, text) = run("trial check", ["127.0.0.1", "127.0.0.2"], "");
    assert_eq!(code, Some(0), "{text}");
    for topic in ["is unknown", "exists", "container", "zk_followers"] {
        assert!(text.contains(topic), "{topic}: {text}");
    }
}
