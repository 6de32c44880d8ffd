//! Faults of the network, and of synchronization with the leader.

use std::fs::File;
use std::io::Write;
use std::net::TcpListener;
use std::rc::Rc;

use compat_tests::cache;
use compat_tests::ensemble::EnsembleBuilder;
use compat_tests::faults::network::{FilterAction, FilterRule, VirtualNetwork};
use compat_tests::faults::tracer::SyscallFault;
use compat_tests::hosts::PrivateHostsFile;
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;

use super::Scenario;
use super::incident::{Incident, Outcome, three_voters};

pub(super) const SCENARIOS: &[Scenario] = &[
    ("NET-1", "open_the_ports", open_firewall),
    ("NET-2", "correct_the_record", correct_dns_record),
    ("SNAP-1", "raise_init_limit", raise_init_limit),
    ("SNAP-2", "wait", wait_for_throttled_sync),
    ("PORT-1", "stop_the_other_process", free_port),
    ("PORT-1", "move_the_port", move_quorum_port),
];

fn open_firewall(incident: &mut Incident) -> Outcome {
    let network = Rc::new(VirtualNetwork::create(3)?);
    incident.resource = Some(Box::new(network.clone()));
    incident.host = network.host_namespaces().remove(0).enter;
    incident.use_ensemble(three_voters().with_namespaces(network.host_namespaces()));
    incident.start()?;
    incident.stop_member();
    let leader = incident.ensemble.wait_for_leader();
    let (_, port) = incident.ensemble.peer_ports(leader);
    network.set_rules(&[FilterRule {
        from: 1,
        to: leader,
        port: Some(port),
        verdict: FilterAction::Reset,
    }]);
    incident.ensemble.start(1)?;
    let address = incident.ensemble.client_address(leader);
    let advice = incident.diagnose(&address.to_string());
    let report = advice.execute(&advice.command("oxkeeper doctor check"), &[3]);
    report.assert_contains(&format!("quorum port at {}:{port}", address.ip()));
    network.clear_rules();
    Ok(())
}

/// Member 1 resolves the name of the other members to stale addresses.
fn correct_dns_record(incident: &mut Incident) -> Outcome {
    const CORRECT: &str = "127.0.0.1 peers\n127.0.0.3 other\n";
    const STALE: &str = "127.0.0.2 peers\n127.0.0.3 peers\n";
    for (sid, records) in [(1, STALE), (2, CORRECT), (3, CORRECT)] {
        let hosts = PrivateHostsFile::create(incident.ensemble.home_dir(sid), records)?;
        let wrapper = hosts.wrapper_command();
        let words = Vec::from_iter(wrapper.iter().map(String::as_str));
        incident
            .ensemble
            .update_setup(sid, |setup| setup.with_wrapper(&words));
        if sid == 1 {
            incident.host = wrapper;
        } else {
            let line = incident
                .ensemble
                .server_line(sid)
                .replacen("127.0.0.1", "peers", 1);
            incident
                .ensemble
                .set_config_on_all(&format!("server.{sid}"), &line);
        }
    }
    incident.start_other_members()?;
    incident.ensemble.start(1)?;
    incident.ensemble.wait_for_log(1, "Cannot open channel");
    let advice = incident.diagnose(&incident.ensemble.client_address(2).to_string());
    advice.assert_contains("Correct the DNS record");
    assert_eq!(incident.ensemble.query_role(1), None);
    // The file is overwritten in place, so that no lookup falls back to a name server.
    let file = File::options().write(true).open(incident.path("hosts"));
    file.and_then(|mut file| file.write_all(CORRECT.as_bytes()))
        .expect("write the hosts file");
    Ok(())
}

/// Starts a single voter that sends one snapshot at a time. Members 2 and 3 are observers.
fn start_leader_of_observers(incident: &mut Incident, init_limit: &str) -> Outcome {
    incident.use_ensemble(
        EnsembleBuilder::with_voters(&[ServerKind::Oxkeeper])
            .with_observers(&[ServerKind::Oxkeeper; 2])
            .with_config("standaloneEnabled", "false")
            .with_config("tickTime", "100")
            .with_config("syncLimit", "200")
            .with_config("initLimit", init_limit)
            .with_property("zookeeper.leader.maxConcurrentSnapSyncs", "1")
            .with_property("zookeeper.forceSnapshotSync", "true"),
    );
    incident.ensemble.start(1)?;
    incident.write();
    Ok(())
}

fn raise_init_limit(incident: &mut Incident) -> Outcome {
    const SLOW_DISK: SyscallFault = SyscallFault::Delay(110_000);
    start_leader_of_observers(incident, "1")?;
    incident.start_on_faulty_disk(2, SLOW_DISK)?;
    let advice = incident.diagnose("../server-2/server.log");
    advice.assert_contains("increase `initLimit`");
    incident.ensemble.set_config_on_all("initLimit", "600");
    incident.ensemble.kill(2);
    incident.start_on_faulty_disk(2, SLOW_DISK)?;
    advice.assert_contains("then restart the others");
    incident.ensemble.stop(1);
    incident.ensemble.start_all()
}

fn wait_for_throttled_sync(incident: &mut Incident) -> Outcome {
    start_leader_of_observers(incident, "600")?;
    incident.start_on_faulty_disk(2, SyscallFault::Delay(600_000))?;
    incident
        .ensemble
        .wait_for_log(2, "Getting a snapshot from leader");
    incident.ensemble.start(3)?;
    incident
        .diagnose("server.log")
        .assert_contains("Wait for the retries");
    Ok(())
}

fn free_port(incident: &mut Incident) -> Outcome {
    cache::require_command("ss")?;
    incident.start()?;
    incident.stop_member();
    let (_, port) = incident.ensemble.peer_ports(1);
    let address = format!("127.0.0.1:{port}");
    let listener = TcpListener::bind(&address).expect("bind the quorum port");
    let sockets = incident.fail_to_start()?.run("ss ");
    let owner = format!("pid={},", std::process::id());
    let is_listener = |line: &str| line.contains(&address) && line.contains(&owner);
    assert!(sockets.text().lines().any(is_listener), "{sockets:?}");
    drop(listener);
    incident.ensemble.start(1)
}

fn move_quorum_port(incident: &mut Incident) -> Outcome {
    incident.start()?;
    incident.stop_member();
    let (_, old) = incident.ensemble.peer_ports(1);
    let listener = TcpListener::bind(("127.0.0.1", old)).expect("bind the quorum port");
    incident
        .fail_to_start()?
        .assert_contains("that `server.N` line on all members");
    let new = ReservedPort::reserve();
    let line = incident.ensemble.server_line(1);
    let line = line.replace(&format!(":{old}:"), &format!(":{}:", new.number()));
    incident.resource = Some(Box::new((listener, new)));
    incident.ensemble.set_config_on_all("server.1", &line);
    incident.ensemble.start_all()?;
    for sid in [2, 3] {
        incident.ensemble.stop(sid);
        incident.ensemble.start_all()?;
    }
    Ok(())
}
