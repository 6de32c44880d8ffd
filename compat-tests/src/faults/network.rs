//! A virtual network: a bridge, and a namespace per host in which packets can be dropped or
//! rejected. Each host also has an address on a second network.
//!
//! The test process is on the bridge and can always reach every host.

use std::io::Write;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use super::{require_root_and_commands, run, stdout_if_successful};
use crate::ensemble::{HostNamespace, ServerId};
use crate::suite::{SkipReason, print_line};

/// The action applied to matching packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FilterAction {
    /// The packets are dropped silently.
    Dropped,
    /// The sender's connection is reset.
    Reset,
    /// This percentage of the packets is dropped.
    Lost(u8),
}

/// A filter rule for packets from one host to another.
#[derive(Clone, Copy, Debug)]
pub struct FilterRule {
    pub from: ServerId,
    pub to: ServerId,
    /// If set, the rule matches only packets from or to this port.
    pub port: Option<u16>,
    pub verdict: FilterAction,
}

/// One of the two networks on which each host has an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkId {
    /// The network that both clients and ensemble members use.
    First,
    /// The network used only between members.
    Second,
}

/// A virtual network of hosts, numbered from 1, that are connected by a bridge.
#[derive(Debug)]
pub struct VirtualNetwork {
    hosts: Vec<VirtualHost>,
    bridge: String,
    bridge_address: Ipv4Addr,
}

#[derive(Debug)]
struct VirtualHost {
    /// The bridge side of the veth pair.
    veth: String,
    namespace: String,
    address: Ipv4Addr,
    second: Ipv4Addr,
}

impl VirtualNetwork {
    /// Creates a network with this many hosts. Their names and addresses include this process's ID.
    pub fn create(hosts: u8) -> Result<Self, SkipReason> {
        require_root_and_commands(&["ip", "nft"])?;
        let pid = std::process::id();
        let [_, _, high, low] = pid.to_be_bytes();
        let address = |host| Ipv4Addr::new(10, high, low, host);
        // These addresses sort after the first ones, so servers try them last.
        let second = |host| Ipv4Addr::new(172, 16 | high & 15, low, host);
        // If a later step fails, dropping this removes what was created.
        let mut network = Self {
            hosts: Vec::new(),
            bridge: format!("oxb{pid}"),
            bridge_address: address(254),
        };
        network
            .create_hosts(hosts, address, second)
            .map_err(|error| SkipReason(format!("cannot create the network: {error}")))?;
        Ok(network)
    }

    fn create_hosts(
        &mut self,
        host_count: u8,
        address: impl Fn(u8) -> Ipv4Addr,
        second_address: impl Fn(u8) -> Ipv4Addr,
    ) -> Result<(), String> {
        let pid = std::process::id();
        let bridge = self.bridge.clone();
        run_ip(&format!("link add {bridge} type bridge"))?;
        run_ip(&format!(
            "address add {}/24 dev {bridge}",
            self.bridge_address
        ))?;
        run_ip(&format!("link set {bridge} up"))?;
        for number in 1..=host_count {
            let (veth, there) = (format!("oxv{pid}-{number}"), "eth0");
            let namespace = format!("ox-{pid}-{number}");
            let (address, second_address) = (address(number), second_address(number));
            run_ip(&format!("netns add {namespace}"))?;
            self.hosts.push(VirtualHost {
                veth: veth.clone(),
                namespace: namespace.clone(),
                address,
                second: second_address,
            });
            run_ip(&format!(
                "link add {veth} type veth peer name {there} netns {namespace}"
            ))?;
            run_ip(&format!("link set {veth} master {bridge} up"))?;
            for address in [address, second_address] {
                run_ip(&format!(
                    "-n {namespace} address add {address}/24 dev {there}"
                ))?;
            }
            run_ip(&format!("-n {namespace} link set {there} up"))?;
            run_ip(&format!("-n {namespace} link set lo up"))?;
        }
        Ok(())
    }

    /// Returns the address from which the test process reaches the hosts.
    pub fn bridge_address(&self) -> Ipv4Addr {
        self.bridge_address
    }

    /// Returns the network namespace of each host, in host order. Tests run ensemble members inside
    /// these namespaces.
    pub fn host_namespaces(&self) -> Vec<HostNamespace> {
        let place = |host: &VirtualHost| HostNamespace {
            host: host.address,
            second: host.second,
            enter: ["ip", "netns", "exec", &host.namespace]
                .map(str::to_owned)
                .into(),
        };
        self.hosts.iter().map(place).collect()
    }

    /// Replaces the filter rules. Packets that match no rule are delivered.
    #[track_caller]
    pub fn set_rules(&self, filter_rules: &[FilterRule]) {
        for (index, host) in self.hosts.iter().enumerate() {
            let mut rules = String::new();
            for cut in filter_rules.iter().filter(|cut| cut.to == index + 1) {
                let source = self.hosts[cut.from - 1].address;
                let what = match cut.verdict {
                    FilterAction::Dropped => "drop".to_owned(),
                    FilterAction::Reset => "reject with tcp reset".to_owned(),
                    FilterAction::Lost(percent) => {
                        format!("numgen random mod 100 < {percent} drop")
                    }
                };
                let ends: &[String] = &match (cut.port, cut.verdict) {
                    (Some(port), _) => ["sport", "dport"]
                        .map(|end| format!("tcp {end} {port}"))
                        .to_vec(),
                    (None, FilterAction::Reset) => vec!["meta l4proto tcp".to_owned()],
                    (None, _) => vec![String::new()],
                };
                for end in ends {
                    rules.push_str(&format!("ip saddr {source} {end} {what}\n"));
                }
            }
            set_input_rules(host, &rules);
        }
    }

    /// Disconnects all ensemble members from the given network.
    #[track_caller]
    pub fn disconnect_network(&self, network: NetworkId) {
        let lost = |host: &VirtualHost| match network {
            NetworkId::First => host.second,
            NetworkId::Second => host.address,
        };
        let drop = |host: &VirtualHost| format!("ip saddr {} drop\n", lost(host));
        for host in &self.hosts {
            let others = self.hosts.iter().filter(|it| it.address != host.address);
            set_input_rules(host, &others.map(drop).collect::<String>());
        }
    }

    /// Removes all filter rules.
    #[track_caller]
    pub fn clear_rules(&self) {
        self.set_rules(&[]);
    }
}

impl Drop for VirtualNetwork {
    fn drop(&mut self) {
        for host in &self.hosts {
            // A namespace remains while it has sockets whose peers do not answer.
            run_ip_cleanup(&format!("link delete {}", host.veth));
            run_ip_cleanup(&format!("netns delete {}", host.namespace));
        }
        run_ip_cleanup(&format!("link delete {}", self.bridge));
    }
}

/// Replaces a host's nftables rules for incoming packets.
#[track_caller]
fn set_input_rules(host: &VirtualHost, rules: &str) {
    // Creates the table if it is missing, so that it can be deleted and replaced in one step.
    let table = format!(
        "table inet ox {{ }}\ndelete table inet ox\ntable inet ox {{\n chain in {{\n type filter \
         hook input priority 0;\n{rules}}}\n}}\n"
    );
    run_nft(&host.namespace, &table);
}

fn run_ip_cleanup(args: &str) {
    if let Err(error) = run_ip(args) {
        print_line(format!("   cleanup failed: {error}"));
    }
}

fn run_ip(args: &str) -> Result<String, String> {
    let args: Vec<&str> = ["ip"].into_iter().chain(args.split(' ')).collect();
    run(&args)
}

#[track_caller]
fn run_nft(namespace: &str, rules: &str) {
    let args = ["ip", "netns", "exec", namespace, "nft", "-f", "-"];
    let mut child = Command::new(args[0])
        .args(&args[1..])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("spawn the process");
    let mut input = child.stdin.take().expect("the stream is piped");
    input
        .write_all(rules.as_bytes())
        .expect("write to the stream");
    drop(input);
    let output = child
        .wait_with_output()
        .expect("wait for the child process");
    stdout_if_successful(&args, &output).unwrap_or_else(|error| panic!("{error}\n{rules}"));
}
