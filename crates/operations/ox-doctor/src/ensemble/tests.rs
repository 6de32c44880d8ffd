use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::IpAddr;

use ox_admin::cluster::{ClusterStatus, MemberDiagnostics};
use ox_cluster::survey::Transport;
use ox_proto::Endpoint;

use super::*;

/// The `server.N` lines of a three-member ensemble on localhost, with client ports 11, 12 and 13.
const SERVER_LINES: &str = "server.1=127.0.0.1:21:31:participant;127.0.0.1:11\n\
                     server.2=127.0.0.1:22:32:participant;127.0.0.1:12\n\
                     server.3=127.0.0.1:23:33:participant;127.0.0.1:13\n\
                     version=100000000";

const BLOCKED_BY_DEFAULT: [&str; 4] = ["conf", "mntr", "cons", "hash"];

/// A fake network with canned four-letter word responses.
struct FakeNetwork {
    responses: BTreeMap<(u16, &'static str), String>,
    closed: Vec<u16>,
    reports: Vec<MemberDiagnostics>,
}

impl FakeNetwork {
    /// Returns a healthy ensemble led by member 2.
    fn with_healthy_ensemble() -> Self {
        let mut responses = BTreeMap::new();
        for id in 1..=3_u16 {
            let mode = if id == 2 { "leader" } else { "follower" };
            let mut respond = |word, text: String| responses.insert((10 + id, word), text);
            respond(
                "srvr",
                format!(
                    "Zookeeper version: 3.10.0\nLatency min/avg/max: 0/0.0/0\nZxid: 0x100000009\nMode: {mode}\n"
                ),
            );
            respond(
                "conf",
                format!(
                    "clientPort={}\nserverId={id}\ntickTime=2000\nsyncLimit=5\nmaxClientCnxns=60\nmembership: \n{SERVER_LINES}",
                    10 + id
                ),
            );
            respond(
                "mntr",
                "zk_avg_fsynctime\t0.3\nzk_max_fsynctime\t7\nzk_num_alive_connections\t2\n".into(),
            );
            respond(
                "cons",
                " /127.0.0.1:5[0](queued=0,recved=1,sent=0)\n\n".into(),
            );
            respond("hash", "100000008: -77\n".into());
            respond(
                "gtmk",
                "gtmk is not executed because it is not in the whitelist.\n".into(),
            );
        }
        Self {
            responses,
            closed: Vec::new(),
            reports: Vec::new(),
        }
    }

    /// Turns the members into Oxkeeper servers that provide their reports, but block these words.
    fn with_reports_instead_of(mut self, words: &[&str]) -> Self {
        for id in 1..=3_u16 {
            let mut reports = MemberDiagnostics {
                id: Some(id.into()),
                ..MemberDiagnostics::default()
            };
            for ((_, word), text) in self.responses.range_mut((10 + id, "")..(11 + id, "")) {
                reports.responses.insert((*word).to_owned(), text.clone());
                if words.contains(word) {
                    *text = format!("{word} is not executed because it is not in the whitelist.\n");
                }
            }
            self.reports.push(reports);
            self = self.replace_in_response(10 + id, "srvr", "3.10.0", "3.10.0-oxkeeper-0.6.0");
        }
        self
    }

    fn replace_in_response(mut self, port: u16, word: &'static str, from: &str, to: &str) -> Self {
        let text = self.responses.get_mut(&(port, word)).unwrap();
        assert!(text.contains(from), "{text}");
        *text = text.replace(from, to);
        self
    }

    fn append_to_response(mut self, port: u16, word: &'static str, line: &str) -> Self {
        self.responses
            .get_mut(&(port, word))
            .unwrap()
            .push_str(line);
        self
    }

    fn with_member_down(mut self, id: u16) -> Self {
        self.responses.retain(|(port, _), _| *port != 10 + id);
        self.closed.extend([10 + id, 20 + id, 30 + id]);
        self
    }

    fn run_checks(&self) -> DiagnosticReport {
        self.run_checks_with_config(None)
    }

    fn run_checks_with_config(
        &self,
        configured_members: Option<&EnsembleConfig>,
    ) -> DiagnosticReport {
        let mut report = DiagnosticReport::default();
        let server = Endpoint::new("127.0.0.1", 11);
        check_ensemble(&[server.into()], configured_members, self, &mut report);
        report
    }

    /// Runs the checks and returns the only finding.
    #[track_caller]
    fn expect_single_finding(&self) -> Finding {
        let report = self.run_checks();
        let [found] = &report.findings[..] else {
            panic!("{:?}", report.findings);
        };
        found.clone()
    }
}

impl Transport for FakeNetwork {
    fn send_four_letter_word(&self, server: &Endpoint, word: &str) -> io::Result<String> {
        let mut responses = self.responses.iter();
        let found = responses.find(|((port, known), _)| (*port, *known) == (server.port, word));
        found
            .map(|(_, text)| text.clone())
            .ok_or(ErrorKind::ConnectionRefused.into())
    }

    fn fetch_config(&self, _: &Endpoint) -> io::Result<String> {
        Ok(SERVER_LINES.into())
    }

    fn fetch_view(&self, _: &Endpoint) -> io::Result<ClusterStatus> {
        Err(ErrorKind::Unsupported.into())
    }

    fn connect(&self, to: &Endpoint) -> io::Result<()> {
        if self.closed.contains(&to.port) {
            Err(ErrorKind::ConnectionRefused.into())
        } else {
            Ok(())
        }
    }

    fn resolve_host(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        host.parse().map(|ip| vec![ip]).map_err(io::Error::other)
    }
}

impl Network for FakeNetwork {
    fn fetch_reports(&self, _: &Endpoint) -> io::Result<Vec<MemberDiagnostics>> {
        let copy = |reports: &MemberDiagnostics| MemberDiagnostics {
            responses: reports.responses.clone(),
            static_members: reports.static_members.clone(),
            quotas: reports.quotas.clone(),
            ..*reports
        };
        Ok(self.reports.iter().map(copy).collect())
    }

    fn find_large_znodes(&self, _: &Endpoint) -> io::Result<Vec<LargeZnode>> {
        let znode = |path: &str, data_bytes, children, child_list_bytes| LargeZnode {
            path: path.into(),
            data_bytes,
            children,
            child_list_bytes,
        };
        Ok(vec![
            znode("/blob", 900_000, 0, Some(0)),
            znode("/queue", 0, 2_000_000, None),
        ])
    }
}

#[test]
fn healthy_ensemble_is_discovered_without_findings() {
    let network = FakeNetwork::with_healthy_ensemble();
    let report = network.run_checks();
    assert_eq!((report.findings, report.unchecked), (vec![], vec![]));
    let ensemble =
        DiscoveredEnsemble::discover(&[Endpoint::new("127.0.0.1", 13).into()], None, &network);
    let ids: Vec<_> = ensemble
        .members
        .iter()
        .map(|member| member.id.unwrap().0)
        .collect();
    assert_eq!(ids, [1, 2, 3]);
    assert_eq!(ensemble.leader().unwrap().at.port, 12);
}

#[test]
fn down_member_is_reported_with_quorum_risk() {
    let report = FakeNetwork::with_healthy_ensemble()
        .with_member_down(3)
        .run_checks();
    let found: Vec<_> = report
        .findings
        .iter()
        .map(|found| (found.id, &*found.what))
        .collect();
    assert_eq!(found[0].0, Id::Quorum1);
    assert_eq!(
        found[0].1,
        "2 of 3 voters are serving; one more failure will lose the quorum"
    );
    assert!(
        found[1..].iter().all(|(id, _)| *id == Id::Net1),
        "{found:?}"
    );
    assert_eq!(found.len(), 3, "{found:?}");
}

#[test]
fn quorum_verdicts_follow_groups_and_weights() {
    let not_serving = "This ZooKeeper instance is not currently serving requests\n";
    let weights = "group.1=1:2:3\nweight.3=3\n";
    for (lines, has_leader, expected) in [
        (
            "group.1=1:2:3\n",
            true,
            "2 of 3 voters are serving; one more failure",
        ),
        (
            weights,
            false,
            "2 of 3 voters are running, and they are not a quorum",
        ),
    ] {
        let lines = SERVER_LINES.replace("version=", &format!("{lines}version="));
        let mut network = FakeNetwork::with_healthy_ensemble().with_member_down(3);
        for port in [11, 12] {
            network = network.replace_in_response(port, "conf", SERVER_LINES, &lines);
            if !has_leader {
                network.responses.insert((port, "srvr"), not_serving.into());
            }
        }
        let report = network.run_checks_with_config(Some(&EnsembleConfig::parse(&lines).unwrap()));
        assert_eq!(report.findings[0].id, Id::Quorum1, "{report:?}");
        assert!(report.findings[0].what.contains(expected), "{report:?}");
    }
}

#[test]
fn member_unreachable_only_from_this_host_is_not_reported() {
    let network = FakeNetwork::with_healthy_ensemble().with_member_down(3);
    let report = network
        .append_to_response(12, "mntr", "zk_synced_followers\t2\n")
        .run_checks();
    assert_eq!(report.findings, []);
    assert_eq!(report.unchecked.len(), 2, "{:?}", report.unchecked);
    assert!(report.unchecked[0].contains("this machine only"));
}

#[test]
fn config_of_a_stopped_member_passes_with_notes() {
    let lines = EnsembleConfig::parse(SERVER_LINES).unwrap();
    for (stopped, exit_code) in [(1, 0), (3, 3)] {
        let network = FakeNetwork::with_healthy_ensemble().with_member_down(stopped);
        let own = NamedServer {
            is_from_config: true,
            ..Endpoint::new("127.0.0.1", 11).into()
        };
        let mut report = DiagnosticReport::default();
        check_ensemble(&[own], Some(&lines), &network, &mut report);
        assert_eq!(report.exit_code(), exit_code, "{report:?}");
        assert_eq!(
            report.notes.concat().contains("QUORUM-1: 2 of 3"),
            exit_code == 0
        );
    }
}

#[test]
fn closed_client_ports_are_no_fault_but_hung_members_are() {
    for (closed, faults) in [(vec![12, 13], 0), (vec![12], 1)] {
        let mut network = FakeNetwork::with_healthy_ensemble();
        network.responses.retain(|(port, _), _| *port == 11);
        network.closed = closed;
        let report = network.run_checks();
        assert_eq!(report.findings.len(), faults, "{report:?}");
    }
}

#[test]
fn lost_quorum_lists_missing_members() {
    let silent = "This ZooKeeper instance is not currently serving requests\n";
    let mut network = FakeNetwork::with_healthy_ensemble()
        .with_member_down(2)
        .with_member_down(3);
    for word in ["srvr", "conf"] {
        network.responses.insert((11, word), silent.into());
    }
    let report = network.run_checks();
    assert_eq!(report.findings[0].id, Id::Net1);
    assert!(
        report.findings[0].what.contains("not serving"),
        "{report:?}"
    );
    let lines = EnsembleConfig::parse(SERVER_LINES).unwrap();
    let report = network.run_checks_with_config(Some(&lines));
    let expected = "no leader: 1 of 3 voters are running, and they are not a quorum. Missing: server.2, server.3";
    assert_eq!(report.findings[0].what, expected);
}

#[test]
fn fenced_or_recovering_member_is_reported() {
    let silent = "This ZooKeeper instance is not currently serving requests\n";
    let lines = |state, reason, cluster| {
        format!(
            "zk_data_state\t{state}\nzk_data_state_reason\t{reason}\nzk_cluster_id\t{cluster}\n"
        )
    };
    let healthy = || {
        FakeNetwork::with_healthy_ensemble().append_to_response(
            12,
            "mntr",
            &lines("healthy", "none", "aa"),
        )
    };
    assert_eq!(healthy().run_checks().findings, []);
    for (state, reason, id) in [
        ("fenced", "other_cluster", Id::Id1),
        ("fenced", "digest_mismatch", Id::Div1),
        ("recovering", "missing_log", Id::Log5),
    ] {
        let mut network = healthy();
        let mntr = format!("{silent}{}", lines(state, reason, "bb"));
        network
            .responses
            .extend([((13, "srvr"), silent.into()), ((13, "mntr"), mntr)]);
        let report = network.run_checks();
        let found = report.findings.iter().find(|found| found.id == id).unwrap();
        let what =
            format!("Data state: {state}. Reason: {reason}. Cluster ID: bb (the leader's: aa)");
        let caution = found.what.strip_prefix(&what).unwrap();
        assert_eq!(caution.contains("only real data"), id == Id::Id1);
        assert_eq!(found.server.as_deref(), Some("127.0.0.1:13"));
    }
}

#[test]
fn idle_member_without_a_data_state_is_reported() {
    let silent = "This ZooKeeper instance is not currently serving requests\n";
    let observer = "server.4=127.0.0.1:24:34:observer;127.0.0.1:14\nversion=";
    let mut network = FakeNetwork::with_healthy_ensemble();
    for port in 11..=13 {
        network = network.replace_in_response(port, "conf", "version=", observer);
    }
    let responses = ["srvr", "mntr"].map(|word| ((14, word), silent.into()));
    network.responses.extend(responses);
    let found = network.expect_single_finding();
    assert_eq!(
        (found.id, found.server.as_deref()),
        (Id::Net1, Some("127.0.0.1:14"))
    );
}

#[test]
fn blocked_commands_are_reported_as_skipped() {
    let mut network = FakeNetwork::with_healthy_ensemble();
    for ((_, word), text) in &mut network.responses {
        if *word != "srvr" {
            *text = format!("{word} is not executed because it is not in the whitelist.\n");
        }
    }
    let report = network.run_checks();
    assert_eq!(report.findings, []);
    assert_eq!(report.unchecked.len(), 3, "{:?}", report.unchecked);
    assert!(report.unchecked[0].contains("does not allow conf, mntr, cons, hash"));
}

#[test]
fn load_that_only_the_reports_reveal_is_a_note() {
    let metrics = "zk_connection_rejected\t3\nzk_max_client_response_size\t75000000\n";
    for (blocked, findings, notes) in [
        (&BLOCKED_BY_DEFAULT[..], &[][..], &["CONN-1", "JUTE-1"][..]),
        (&["conf", "cons"], &[Id::Conn1, Id::Jute1], &[]),
    ] {
        let report = FakeNetwork::with_healthy_ensemble()
            .append_to_response(13, "mntr", metrics)
            .with_reports_instead_of(blocked)
            .run_checks();
        let found = Vec::from_iter(report.findings.iter().map(|found| found.id));
        let noted = report.observations.iter().map(|found| found.id.name());
        assert_eq!((&found[..], &Vec::from_iter(noted)[..]), (findings, notes));
        assert_eq!(report.unchecked, [""; 0]);
    }
}

#[test]
fn accepted_write_near_the_limit_is_only_a_note() {
    for blocked in [&BLOCKED_BY_DEFAULT[..], &["conf", "cons"]] {
        let report = FakeNetwork::with_healthy_ensemble()
            .append_to_response(12, "mntr", "zk_max_proposal_size\t900107\n")
            .with_reports_instead_of(blocked)
            .run_checks();
        assert_eq!(report.exit_code(), 0, "{report:?}");
        assert_eq!(report.observations, []);
        let notes = report.notes.iter();
        let notes = notes.filter(|note| note.contains("an accepted write was 900107 bytes"));
        assert_eq!(notes.count(), 1, "{report:?}");
    }
}

#[test]
fn digests_are_compared_without_the_whitelist_unless_they_are_disabled() {
    for (digest, exit_code) in [("-78", 3), ("0", 0)] {
        let report = FakeNetwork::with_healthy_ensemble()
            .replace_in_response(13, "hash", "-77", digest)
            .with_reports_instead_of(&BLOCKED_BY_DEFAULT)
            .run_checks();
        assert_eq!(report.exit_code(), exit_code, "{report:?}");
    }
}

#[test]
fn wrong_member_addresses_are_reported() {
    let found = FakeNetwork::with_healthy_ensemble()
        .replace_in_response(13, "conf", "serverId=3", "serverId=1")
        .expect_single_finding();
    let expected = "the address of server.3 belongs to a server whose myid is 1";
    assert_eq!((found.id, &*found.what), (Id::Net2, expected));

    let replace = |from: &str, to: &str| {
        let mut network = FakeNetwork::with_healthy_ensemble();
        for port in 11..=13 {
            network = network.replace_in_response(port, "conf", from, to);
        }
        let found = network.expect_single_finding();
        assert_eq!(found.id, Id::Net2);
        found.what
    };
    let what = replace("127.0.0.1:23", "nowhere:23");
    assert!(
        what.starts_with("server.3: cannot resolve nowhere"),
        "{what}"
    );
    let what = replace("127.0.0.1:23:33", "127.0.0.1:23:32");
    assert!(
        what.starts_with("server.2 and server.3 resolve to the same address"),
        "{what}"
    );
}

#[test]
fn responses_map_to_fault_ids() {
    let network = FakeNetwork::with_healthy_ensemble;
    for (network, id, expected) in [
        (network().replace_in_response(13, "hash", "-77", "-78"), Id::Div1, "server.1 (127.0.0.1:11) and server.2"),
        (network().append_to_response(11, "mntr", "zk_digest_mismatches_count\t2\n"), Id::Div1, "2 transactions had"),
        (network().replace_in_response(13, "srvr", "0x1000", "0x2000"), Id::Ahead1, "0x200000009"),
        (network().replace_in_response(12, "srvr", "leader", "follower").replace_in_response(12, "srvr", "follower", "leader").replace_in_response(13, "conf", "tickTime=2000", "tickTime=3000"), Id::Cfg1, "tickTime is 2000 on"),
        (network().replace_in_response(13, "conf", "127.0.0.1:22:32", "127.0.0.1:22:42"), Id::Cfg1, "server.2"),
        (network().replace_in_response(11, "mntr", "fsynctime\t0.3", "fsynctime\t80.0"), Id::Disk2, "80 ms on average"),
        (network().append_to_response(11, "mntr", "zk_max_jvm_pause_time_ms\t9000\n"), Id::Env1, "9000 ms"),
        (network().append_to_response(11, "mntr", "zk_stale_sessions_expired\t500\nzk_uptime\t60000\n"), Id::Sess1, "500 sessions"),
        (network().append_to_response(11, "mntr", "zk_watch_count\t2000000\n"), Id::Watch1, "2000000 watches"),
        (network().append_to_response(12, "mntr", "zk_max_inflight_snap_count\t0\nzk_snap_count\t40\n"), Id::Snap1, "40 times"),
        (network().append_to_response(12, "mntr", "zk_max_inflight_snap_count\t12\n"), Id::Snap2, "12 members"),
        (network().append_to_response(11, "mntr", "zk_connection_rejected\t3\n"), Id::Conn1, "rejected 3"),
        (network().replace_in_response(11, "conf", "Cnxns=60", "Cnxns=1"), Id::Conn1, "127.0.0.1 has 1 connections"),
        (network().append_to_response(11, "mntr", "zk_open_file_descriptor_count\t90\nzk_max_file_descriptor_count\t100\n"), Id::Fd1, "90 of 100"),
        (network().append_to_response(12, "mntr", "zk_max_client_response_size\t75000000\n"), Id::Jute1, "/queue (2000000 children), /blob (900000 bytes of data)"),
        (network().append_to_response(11, "mntr", "zk_app_quota_count_limit_per_namespace\t5\nzk_app_quota_count_usage_per_namespace\t7\n"), Id::Quota1, "/app has 7 znodes"),
        (network().replace_in_response(11, "gtmk", "gtmk is not executed because it is not in the whitelist.\n", "306"), Id::Expose1, "every four-letter command"),
    ] {
        let found = network.expect_single_finding();
        assert_eq!(found.id, id, "{found:?}");
        assert!(found.what.contains(expected), "{found:?}");
    }
}

#[test]
fn non_zookeeper_service_on_client_port_is_identified() {
    for (response, name) in [
        ("HTTP/1.1 400 Bad Request\r\n\r\n", "an HTTP server"),
        ("SSH-2.0-OpenSSH_9.6\r\n", "an SSH server"),
        ("220 ready\r\n", "another program"),
    ] {
        let mut network = FakeNetwork::with_healthy_ensemble();
        network.responses.insert((11, "srvr"), response.into());
        let report = network.run_checks();
        assert_eq!(report.findings, []);
        let [expected] = &report.unchecked[..] else {
            panic!("{:?}", report.unchecked);
        };
        assert!(
            expected.starts_with("127.0.0.1:11: ") && expected.contains(name),
            "{expected}"
        );
        // This port is in a `server.N` line, so a member is missing from it.
        let lines = EnsembleConfig::parse(SERVER_LINES).unwrap();
        let report = network.run_checks_with_config(Some(&lines));
        let mut findings = report.findings.iter().map(|found| (found.id, &found.what));
        assert!(
            findings.any(|(id, what)| id == Id::Net1 && what.contains(name)),
            "{report:?}"
        );
    }
}

#[test]
fn quorum_is_lost_only_if_unknown_voters_cannot_form_one() {
    let lines = EnsembleConfig::parse(SERVER_LINES).unwrap();
    for srvr in [
        "This ZooKeeper instance is not currently serving requests\n",
        "Zookeeper version: 3.10.0\nMode: read-only\n",
    ] {
        for (closed, id) in [(vec![], Id::Net1), (vec![32], Id::Quorum1)] {
            let responses = [((11, "srvr"), srvr.to_owned())].into();
            let report = FakeNetwork {
                responses,
                closed,
                reports: Vec::new(),
            }
            .run_checks_with_config(Some(&lines));
            assert_eq!(report.findings[0].id, id, "{report:?}");
            let is_unknown = report
                .unchecked
                .concat()
                .contains("unknown: server.2, server.3");
            assert_eq!(is_unknown, id == Id::Net1, "{report:?}");
        }
    }
}

#[test]
fn members_may_list_themselves_with_a_wildcard() {
    let mut network = FakeNetwork::with_healthy_ensemble();
    for id in 1..=3 {
        let [from, to] = ["127.0.0.1", "0.0.0.0"].map(|host| format!("server.{id}={host}"));
        network = network.replace_in_response(10 + id, "conf", &from, &to);
    }
    assert_eq!(network.run_checks().findings, []);
}
