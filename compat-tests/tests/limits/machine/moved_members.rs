//! A rolling restart in which each member gets a new IP address, and DNS is never updated.
//!
//! As in a Kubernetes pod, only a member's own hosts file has its new address. Packets to the old
//! address are dropped.

use std::fmt::Write;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Instant;

use compat_tests::ensemble::{HostNamespace, wait_for};
use compat_tests::faults::network::VirtualNetwork;
use compat_tests::faults::run;
use compat_tests::hosts::PrivateHostsFile;
use compat_tests::pki::{CertificateAuthority, CertificateValidity, StoreFormat};
use compat_tests::server::{Server, ServerKind, ServerSetup};
use compat_tests::suite::{SkipReason, print_line};

const SERVER_IDS: [usize; 3] = [1, 2, 3];

pub(crate) fn moved_members_rejoin_despite_stale_dns() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    restart_with_new_addresses(home.path(), None, [3, 2, 1])
}

/// Each certificate has only its member's host name.
pub(crate) fn moved_members_rejoin_with_host_verification() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let authority = CertificateAuthority::new(&home.path().join("pki"))?;
    for name in SERVER_IDS.map(host_name) {
        let (subject, names) = (format!("CN={name}"), format!("san=dns:{name}"));
        authority.issue_with_extension(&name, &subject, CertificateValidity::Now, &names);
    }
    restart_with_new_addresses(home.path(), Some(&authority), [1, 2, 3])
}

fn host_name(sid: usize) -> String {
    format!("zk{sid}.test")
}

fn restart_with_new_addresses(
    home: &Path,
    authority: Option<&CertificateAuthority>,
    order: [usize; 3],
) -> Result<(), SkipReason> {
    if ServerKind::under_test() != ServerKind::Oxkeeper {
        return Err(SkipReason("Apache ZooKeeper waits for DNS".into()));
    }
    let network = VirtualNetwork::create(3)?;
    let places = network.host_namespaces();
    let start = |sid: usize, ip| member_setup(home, &places, authority, sid, ip)?.spawn();
    let mut servers = Vec::new();
    for sid in SERVER_IDS {
        servers.push(start(sid, places[sid - 1].host)?);
    }
    wait_until_all_serving(&servers);
    for sid in order {
        servers.remove(sid - 1).terminate();
        wait_until_all_serving(&servers);
        let ip = change_address(&places[sid - 1]);
        servers.insert(sid - 1, start(sid, ip)?);
        let started = Instant::now();
        wait_until_all_serving(&servers);
        let took = started.elapsed().as_millis();
        print_line(format!("   server {sid} rejoined in {took} ms"));
    }
    servers.into_iter().for_each(Server::terminate);
    Ok(())
}

fn wait_until_all_serving(servers: &[Server]) {
    wait_for("a leader and its followers", || {
        let report = |server: &Server| server.four_letter_word("srvr").unwrap_or_default();
        let reports: Vec<_> = servers.iter().map(report).collect();
        let count = |mode| reports.iter().filter(|it| it.contains(mode)).count();
        (count("Mode: leader") == 1 && count("Mode: ") == servers.len()).then_some(())
    });
}

/// Replaces a host's address with a new one, and returns that.
fn change_address(place: &HostNamespace) -> Ipv4Addr {
    let [a, b, c, last] = place.host.octets();
    let new = Ipv4Addr::new(a, b, c, 100 + last);
    for (action, ip) in [("del", place.host), ("add", new)] {
        let (enter, address) = (place.enter.iter().map(String::as_str), format!("{ip}/24"));
        let command = ["ip", "address", action, &address, "dev", "eth0"];
        run(&enter.chain(command).collect::<Vec<_>>()).expect("change the address");
    }
    new
}

fn member_setup(
    home: &Path,
    places: &[HostNamespace],
    authority: Option<&CertificateAuthority>,
    sid: usize,
    ip: Ipv4Addr,
) -> Result<ServerSetup, SkipReason> {
    let dir = home.join(format!("server-{sid}"));
    let mut setup = ServerSetup::new(ServerKind::Oxkeeper, &dir)
        .with_host(ip)
        .with_config("clientPort", "2181")
        .with_config("tickTime", "2000")
        .with_config("initLimit", "30")
        .with_config("syncLimit", "30");
    fs::create_dir_all(dir.join("data")).expect("create the directory");
    fs::write(dir.join("data/myid"), sid.to_string()).expect("write the file");
    let mut hosts = String::new();
    for (other, place) in SERVER_IDS.into_iter().zip(places) {
        let (name, known) = (host_name(other), if other == sid { ip } else { place.host });
        writeln!(hosts, "{known} {name}").expect("write to a String");
        setup = setup.with_config(&format!("server.{other}"), &format!("{name}:2888:3888"));
    }
    if let Some(authority) = authority {
        setup = setup.with_config("sslQuorum", "true");
        let stores = authority.config_entries("ssl.quorum", &host_name(sid), StoreFormat::Pem);
        for (key, value) in stores {
            setup = setup.with_config(&key, &value);
        }
    }
    let mount = PrivateHostsFile::create(&dir, &hosts)?.wrapper_command();
    let wrapper = places[sid - 1].enter.iter().chain(&mount);
    Ok(setup.with_wrapper(&wrapper.map(String::as_str).collect::<Vec<_>>()))
}
