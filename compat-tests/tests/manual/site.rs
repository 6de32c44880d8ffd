//! The hosts of the manual's examples: the members `zk1` to `zkN`, and `scratch`.

use std::fs;

use compat_tests::faults::network::VirtualNetwork;
use compat_tests::faults::require_root_and_commands;
use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;

use super::host::Host;

/// The znode whose value shows which data a server has.
pub(super) const ZNODE: &str = "/app/config";

const CONFIG: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=/data\nclientPort=2181\n\
    preAllocSize=64\nadmin.enableServer=false\n4lw.commands.whitelist=*\n";

pub(super) struct Site {
    pub(super) members: Vec<Host>,
    /// A host that is configured as a standalone server.
    pub(super) scratch: Host,
    _network: VirtualNetwork,
}

impl Site {
    /// Boots and configures the hosts, with `settings` in each member's `zoo.cfg`.
    pub(super) fn create(member_count: u8, settings: &str) -> Result<Self, SkipReason> {
        require_root_and_commands(&["unshare", "nsenter", "pivot_root"])?;
        let network = VirtualNetwork::create(member_count + 1)?;
        let namespaces = network.host_namespaces();
        let scratch = Host::boot(&namespaces[usize::from(member_count)])?;
        let mut members = Vec::new();
        let mut names = format!("127.0.0.1 localhost\n{} scratch\n", scratch.address.ip());
        let mut config = format!("{CONFIG}{settings}\n");
        for (id, namespace) in (1..=member_count).zip(&namespaces) {
            let host = Host::boot(namespace)?;
            host.run(&format!("echo {id} > /data/myid"));
            names += &format!("{} zk{id}\n", namespace.host);
            config += &format!("server.{id}=zk{id}:2888:3888\n");
            members.push(host);
        }
        let configs = members.iter().map(|host| (host, config.as_str()));
        for (host, config) in configs.chain([(&scratch, CONFIG)]) {
            host.run(&format!(
                "rm -f /etc/hosts; echo \"{names}127.0.1.1 $HOSTNAME\" > /etc/hosts"
            ));
            fs::write(host.path("/etc/zookeeper/conf/zoo.cfg"), config).expect("write zoo.cfg");
        }
        Ok(Self {
            members,
            scratch,
            _network: network,
        })
    }

    /// Runs a command of Oxkeeper's `zkServer.sh` on every member.
    pub(super) fn control_all(&self, command: &str) {
        for host in &self.members {
            host.control(command);
        }
    }

    pub(super) fn wait_until_serving(&self) {
        for host in &self.members {
            host.wait_until_serving();
        }
    }

    /// Sets the value of [`ZNODE`] once all members serve, and returns the zxid.
    pub(super) fn write(&self, value: &str) -> i64 {
        self.wait_until_serving();
        let mut client = Client::connect(self.members[0].address);
        if client.get("/app").is_none() {
            client.create("/app", b"", 0);
            client.create(ZNODE, b"", 0);
        }
        let zxid = client.set_data(ZNODE, value.as_bytes()).zxid;
        client.close();
        self.assert_serves(value);
        zxid
    }

    #[track_caller]
    pub(super) fn assert_serves(&self, value: &str) {
        for host in &self.members {
            assert_serves(host, value);
        }
    }
}

/// Asserts that a server accepts a new session, which is a write, and has `value` in [`ZNODE`].
#[track_caller]
pub(super) fn assert_serves(host: &Host, value: &str) {
    host.wait_until_serving();
    let mut client = Client::connect(host.address);
    client.sync("/");
    let data = client.get(ZNODE).and_then(|(data, _)| data);
    let data = data.as_deref().map(String::from_utf8_lossy);
    assert_eq!(data.as_deref(), Some(value), "{}", host.address);
    client.close();
}
