//! Scripted tests of a single member. Each step is an input, followed by the expected outputs on
//! lines starting with `>`.
//!
//! A scenario is a file in `scenarios`. It starts with the setup: the server (`server 2 of 3
//! observers 1`), its history (`snapshot 1:2`, `log 1:3 1:4`), its accepted and current epochs
//! (`epochs 1 1`), the number of entries cached in memory (`keep 9`), `force snapshots`, and
//! `without log` for an observer. The steps follow. A zxid is written as epoch:counter, a
//! connection as `L1`, and a vote as in the election tests; `#` starts a comment. `OX_REWRITE=1`
//! regenerates the expected outputs for review.

#![expect(
    clippy::unwrap_used,
    reason = "test helpers read fixtures that are checked in"
)]

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use ox_proto::time::MonotonicMs;
use ox_proto::{
    DataStatus, EnsembleConfig, EnsembleMember, ErrorTxn, LearnerInfo, MemberRole, Notification,
    OpCode, PacketType, PeerState, QuorumPacket, ServerId, SessionId, Txn, TxnHeader, TxnRecord,
    Zxid,
};
use ox_zab::{
    CoreAction, DiskCompletion, DiskRequest, ElectionTiming, InitialMembership, LinkId, LogHistory,
    LogSearchResult, NetworkAction, ObserverSettings, Peer, PeerInput, PeerOutput, PersistedEpochs,
    StartupState, ZabSettings,
};

macro_rules! scenarios {
    ($($(#[$meta:meta])* $name:ident,)*) => {
        const SCENARIO_NAMES: &[&str] = &[$(stringify!($name)),*];

        $($(#[$meta])* #[test] fn $name() { check_scenario(stringify!($name)); })*
    };
}

scenarios! {
    acks_from_earlier_connection_are_ignored,
    duplicate_connection_is_synchronized_once,
    epoch_space_cannot_be_exhausted,
    established_leader_does_not_truncate_across_epochs,
    failed_truncation_falls_back_to_snapshot,
    follower_bootstrap,
    forced_snapshot_skips_learner_with_uncommitted_tail,
    fuzzy_snapshot_is_served_after_its_commits,
    idle_connections_are_evicted,
    invalid_leader_epoch_is_rejected,
    late_follower_receives_diff,
    late_snapshot_ends_any_role,
    leader_bootstrap,
    leader_lost_before_uptodate,
    leader_restarted_with_foreign_data_is_rejected,
    leader_steps_down_when_a_timeout_removes_its_quorum,
    leader_synchronizes_late_learners,
    leader_that_exits_during_the_dial_is_abandoned,
    leader_yields_only_after_a_new_vote,
    leader_yields_to_one_of_two_members,
    leader_yields_to_higher_accepted_epoch,
    learner_disconnects_on_protocol_violation,
    new_leader_waits_for_a_progressing_transfer,
    no_proposals_before_newleader_quorum,
    non_member_does_not_affect_leader,
    observer_applies_reconfig_as_transaction,
    observer_receives_inform,
    observer_of_an_empty_tree_follows_an_empty_leader,
    observer_runs_without_log,
    pause_is_reported_and_explains_the_lost_quorum,
    server_without_vote_receives_snapshot,
    snapshot_being_stored_counts_as_data,
    snapshot_during_truncation_is_rejected,
    snapshot_replaces_history,
    sync_limit_starts_at_uptodate,
    tail_from_current_leader_is_kept,
    tail_from_older_epoch_is_truncated,
    zk2678_diff_and_trunc_take_no_snapshot,
    zk2845_uncommitted_tail_counts_in_next_election,
    zk3104_learner_defers_newleader_until_snapshot_arrives,
    zk3104_newleader_follows_snapshot_and_proposals,
    zk3642_unstored_snapshot_is_discarded,
    zk3701_leader_with_hung_disk_steps_down,
    zk3911_synced_commits_are_logged_before_ack,
    zk4394_commit_between_newleader_and_uptodate,
    zk4643_epoch_is_stored_after_log,
    zk4643_epoch_is_stored_after_snapshot,
    zk4646_newleader_ack_waits_for_fsync,
    zk4685_leader_tolerates_acks_before_newleader_ack,
    zk4685_newleader_is_acknowledged_first,
    zk4712_no_role_starts_while_disk_is_busy,
    zk4785_synced_transactions_are_not_acked_individually,
    zk4925_diff_with_gap_is_rejected,
    zk4925_synced_entries_are_forwarded_without_gap,
}

fn scenario_directory() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios")
}

#[test]
fn every_scenario_file_is_registered() {
    let files: BTreeSet<_> = std::fs::read_dir(scenario_directory())
        .unwrap()
        .map(|file| file.unwrap().file_name().into_string().unwrap())
        .collect();
    let played = SCENARIO_NAMES
        .iter()
        .map(|name| format!("{name}.txt"))
        .collect();
    assert_eq!(files, played);
}

#[track_caller]
fn check_scenario(name: &str) {
    let path = scenario_directory().join(format!("{name}.txt"));
    let expected = std::fs::read_to_string(&path).unwrap();
    let found = run_script(&expected);
    if std::env::var_os("OX_REWRITE").is_some() {
        std::fs::write(&path, &found).unwrap();
    }
    assert!(found == expected, "found\n{found}\nexpected\n{expected}");
}

fn run_script(script: &str) -> String {
    let mut setup = ScenarioSetup::default();
    let mut runner: Option<ScenarioRunner> = None;
    let mut transcript = String::new();
    for line in script.lines().filter(|line| !line.starts_with('>')) {
        writeln!(transcript, "{line}").unwrap();
        let step = line.split('#').next().unwrap().trim();
        let words: Vec<_> = step.split_whitespace().collect();
        match (&words[..], &mut runner) {
            ([], _) => {}
            (["start"], runner) => {
                let peer = runner.insert(setup.build());
                peer.peer.start(MonotonicMs(0));
                peer.record_outputs(&mut transcript);
            }
            (words, None) => setup.apply_directive(words),
            (words, Some(runner)) => {
                runner.run_step(words, &mut transcript);
                runner.record_outputs(&mut transcript);
            }
        }
    }
    transcript
}

fn parse_number<N: std::str::FromStr>(text: &str) -> N {
    text.parse()
        .ok()
        .unwrap_or_else(|| panic!("invalid number: {text}"))
}

fn parse_zxid(text: &str) -> Zxid {
    match text.split_once(':') {
        Some((epoch, counter)) => Zxid::new(parse_number(epoch), parse_number(counter)),
        None => Zxid(parse_number(text)),
    }
}

fn format_zxid(zxid: Zxid) -> String {
    match zxid.0 {
        ..0 => zxid.0.to_string(),
        0.. => format!("{}:{}", zxid.epoch(), zxid.counter()),
    }
}

/// Parses the optional recovery status at the end of a vote in a test script. For example, `data 7`
/// denotes a healthy member with cluster ID 7, and `empty` a member without data.
fn parse_data_status(words: &[&str]) -> Option<DataStatus> {
    let mut data = DataStatus::default();
    data.tip.zxid = Zxid(1);
    data.lineage.cluster.ensemble = match *words {
        [] => return None,
        ["empty"] => return Some(DataStatus::default()),
        ["data", name] => parse_number(name),
        ref other => panic!("unknown command: {other:?}"),
    };
    Some(data)
}

fn parse_link_id(text: &str) -> LinkId {
    LinkId(parse_number(text.strip_prefix('L').expect("a link")))
}

fn build_txn_payload(zxid: Zxid) -> Bytes {
    let record = TxnRecord {
        header: TxnHeader {
            client_id: SessionId::NONE,
            cxid: 0,
            zxid,
            time: 0,
            op: OpCode::Error,
        },
        txn: Txn::Error(ErrorTxn { err: -101 }),
        digest: None,
    };
    let mut payload = Vec::new();
    record.encode(&mut payload);
    payload.into()
}

#[derive(Default)]
struct ScenarioSetup {
    server: i64,
    voters: i64,
    observers: i64,
    snapshot: Zxid,
    log: Vec<Zxid>,
    accepted: u32,
    current: Option<u32>,
    keep: Option<usize>,
    force_snapshot_sync: bool,
    without_log: bool,
}

impl ScenarioSetup {
    fn apply_directive(&mut self, words: &[&str]) {
        match *words {
            ["server", server, "of", voters, ref rest @ ..] => {
                (self.server, self.voters) = (parse_number(server), parse_number(voters));
                self.current = Some(0);
                if let ["observers", observers] = *rest {
                    self.observers = parse_number(observers);
                }
            }
            ["snapshot", last] => self.snapshot = parse_zxid(last),
            ["log", ref entries @ ..] => {
                self.log = entries.iter().map(|it| parse_zxid(it)).collect()
            }
            ["epochs", accepted, current] => {
                self.accepted = parse_number(accepted);
                self.current = (current != "none").then(|| parse_number(current));
            }
            ["keep", entries] => self.keep = Some(parse_number(entries)),
            ["force", "snapshots"] => self.force_snapshot_sync = true,
            ["without", "log"] => self.without_log = true,
            ref other => panic!("unknown command: {other:?}"),
        }
    }

    fn build(&self) -> ScenarioRunner {
        let member = |server| {
            let id = ServerId(server);
            let role = if server <= self.voters {
                "participant"
            } else {
                "observer"
            };
            (
                id,
                EnsembleMember::parse(id, &format!("h:1:2:{role}")).unwrap(),
            )
        };
        let config = EnsembleConfig {
            members: (1..=self.voters + self.observers).map(member).collect(),
            ..EnsembleConfig::default()
        };
        let mut history = LogHistory::new(self.snapshot, self.keep.unwrap_or(100));
        for &entry in &self.log {
            history.push_recovered_entry(entry, &build_txn_payload(entry));
        }
        let settings = ZabSettings {
            force_snapshot_sync: self.force_snapshot_sync,
            observers: ObserverSettings {
                election_delay_ms: 0,
                keep_log: !self.without_log,
                ..ObserverSettings::default()
            },
            ..ZabSettings::with_tick_ms(ServerId(self.server), 1000)
        };
        let membership = InitialMembership {
            proposed: None,
            role: if self.server <= self.voters {
                MemberRole::Participant
            } else {
                MemberRole::Observer
            },
            config: Arc::new(config),
            epochs: PersistedEpochs {
                accepted: self.accepted,
                current: self.current,
            },
            timing: ElectionTiming::default(),
        };
        let mut peer = Peer::new_member(settings, membership, history);
        // A leader would otherwise store a proposal first.
        let mut startup = StartupState::default();
        startup.metadata.proposed_cluster.ensemble = 7;
        peer.set_startup_state(startup);
        ScenarioRunner {
            peer,
            now: MonotonicMs::START,
            shows_reports: false,
        }
    }
}

struct ScenarioRunner {
    peer: Peer,
    now: MonotonicMs,
    /// Set by the step `show reports`.
    shows_reports: bool,
}

impl ScenarioRunner {
    fn run_step(&mut self, words: &[&str], transcript: &mut String) {
        let input = match *words {
            ["at", now] => {
                self.now = MonotonicMs(parse_number(now));
                return;
            }
            ["show", "reports"] => {
                self.shows_reports = true;
                return;
            }
            ["propose"] => {
                let Some(zxid) = self.peer.next_zxid() else {
                    transcript.push_str("> may not propose\n");
                    return;
                };
                writeln!(transcript, "> may propose {}", format_zxid(zxid)).unwrap();
                return self.peer.propose(self.now, zxid, build_txn_payload(zxid));
            }
            ["roll", "over"] => return self.peer.step_down_for_zxid_rollover(self.now),
            ["answer", ref packet @ ..] => {
                return self.peer.send_to_leader(self.now, parse_packet(packet));
            }
            ["timeout"] => PeerInput::Timeout { delivered: true },
            ["silenced", server] => PeerInput::PeerDisconnected {
                server: ServerId(parse_number(server)),
            },
            ["accepted", show_link] => PeerInput::Accepted {
                link: parse_link_id(show_link),
            },
            ["closed", show_link] => PeerInput::Closed {
                link: parse_link_id(show_link),
            },
            ["sending", link] => PeerInput::Sending {
                link: parse_link_id(link),
            },
            ["timed", "out", link] => PeerInput::TimedOut {
                link: parse_link_id(link),
            },
            ["dialed", server, ref show_link @ ..] => PeerInput::Dialed {
                server: ServerId(parse_number(server)),
                link: show_link.first().map(|show_link| parse_link_id(show_link)),
            },
            ["replaced", show_link] => PeerInput::SnapshotReceived {
                link: parse_link_id(show_link),
                shared: Some(Zxid::ZERO),
            },
            ["flushed", last] => PeerInput::Flushed(parse_zxid(last)),
            ["done", ref done @ ..] => PeerInput::Done(parse_disk_completion(done)),
            ["found", show_link, ref found @ ..] => PeerInput::LogSearched {
                link: parse_link_id(show_link),
                found: match *found {
                    ["it"] => LogSearchResult::Found,
                    ["nothing"] => LogSearchResult::Unusable,
                    ["between", before, after] => LogSearchResult::Between {
                        before: parse_zxid(before),
                        after: parse_zxid(after),
                    },
                    ref other => panic!("unknown command: {other:?}"),
                },
            },
            [show_link, ref packet @ ..] if show_link.starts_with('L') => PeerInput::Received {
                link: parse_link_id(show_link),
                packet: parse_packet(packet),
            },
            [from, state, leader, last, round, epoch, ref data @ ..] if from.ends_with(':') => {
                PeerInput::Notification {
                    from: ServerId(parse_number(&from[..from.len() - 1])),
                    notification: Box::new(Notification {
                        state: Some(parse_peer_state(state)),
                        leader: ServerId(parse_number(leader)),
                        zxid: parse_zxid(last),
                        election_epoch: parse_number(&round[1..]),
                        peer_epoch: parse_number(&epoch[1..]),
                        version: 2,
                        config: None,
                        data: parse_data_status(data),
                    }),
                }
            }
            ref other => panic!("unknown command: {other:?}"),
        };
        self.peer.handle_input(self.now, input);
    }

    /// Appends the outputs to the transcript. Identical votes to several servers share a line.
    fn record_outputs(&mut self, transcript: &mut String) {
        let mut last = None;
        while let Some(output) = self.peer.poll_output() {
            if let PeerOutput::Network(NetworkAction::Notify { to, notification }) = output {
                let vote = format_vote(&notification);
                if last.as_ref() == Some(&vote) {
                    let show_link = transcript.rfind(": ").unwrap();
                    transcript.insert_str(show_link, &format!(" {}", to.0));
                } else {
                    writeln!(transcript, "> to {}: {vote}", to.0).unwrap();
                }
                last = Some(vote);
            } else if self.shows_reports
                || !matches!(output, PeerOutput::Core(CoreAction::Report(_)))
            {
                writeln!(transcript, "> {}", format_output(&output)).unwrap();
                last = None;
            }
        }
    }
}

fn parse_peer_state(text: &str) -> PeerState {
    (0..4)
        .filter_map(PeerState::from_code)
        .find(|state| format!("{state:?}").to_uppercase() == text)
        .unwrap()
}

fn parse_disk_completion(words: &[&str]) -> DiskCompletion {
    match *words {
        ["accepted", epoch] => DiskCompletion::EpochAccepted(parse_number(epoch)),
        ["announced", epoch] => DiskCompletion::EpochAnnounced(parse_number(epoch)),
        ["entered", epoch] => DiskCompletion::CurrentEpochStored(parse_number(epoch)),
        ["truncated", last] => DiskCompletion::Truncated {
            last: parse_zxid(last),
        },
        ["not", "truncated"] => DiskCompletion::NotTruncated,
        ["installed", last] => DiskCompletion::Installed {
            last: parse_zxid(last),
        },
        ["stored"] => DiskCompletion::MetadataStored,
        ["reloaded", last] => DiskCompletion::Reloaded {
            last: parse_zxid(last),
        },
        ref other => panic!("unknown command: {other:?}"),
    }
}

/// Parses a packet: its type, its zxid, and any type-specific fields.
fn parse_packet(words: &[&str]) -> QuorumPacket {
    let [name, last, rest @ ..] = words else {
        panic!("malformed packet: {words:?}");
    };
    let r#type = (0..20)
        .map(PacketType::from_code)
        .find(|it| format!("{it:?}").to_uppercase() == *name)
        .unwrap_or(PacketType::Unknown(99));
    let mut packet = QuorumPacket::without_data(r#type, parse_zxid(last));
    packet.data = match *rest {
        [] => match r#type {
            PacketType::Proposal | PacketType::Inform => Some(build_txn_payload(packet.zxid)),
            PacketType::InformAndActivate => Some(
                [&[0; 8][..], &build_txn_payload(packet.zxid)]
                    .concat()
                    .into(),
            ),
            PacketType::Ping => Some(Bytes::new()),
            _ => None,
        },
        ["sid", server, ref rest @ ..] => {
            let info = LearnerInfo {
                server: ServerId(parse_number(server)),
                protocol_version: if rest.contains(&"old") {
                    1
                } else {
                    LearnerInfo::PROTOCOL_VERSION
                },
                config_version: i64::from(rest.contains(&"configured")),
            };
            Some(info.to_bytes().into())
        }
        ["current", epoch] => {
            let epoch: i32 = parse_number(epoch);
            Some(epoch.to_be_bytes().to_vec().into())
        }
        ["like", other] => Some(build_txn_payload(parse_zxid(other))),
        ["garbage"] => Some(Bytes::from_static(b"garbage")),
        ref other => panic!("unknown command: {other:?}"),
    };
    packet
}

fn format_packet(packet: &QuorumPacket) -> String {
    let (name, last) = (format!("{:?}", packet.r#type), format_zxid(packet.zxid));
    let data = packet.data.as_deref();
    let more = match packet.r#type {
        PacketType::FollowerInfo | PacketType::ObserverInfo => {
            let info = LearnerInfo::parse(data.unwrap()).unwrap();
            format!(" sid {}", info.server.0)
        }
        PacketType::AckEpoch => {
            let current = data.unwrap().try_into().unwrap();
            format!(" current {}", i32::from_be_bytes(current))
        }
        PacketType::Proposal | PacketType::Inform => {
            assert_eq!(data, Some(&build_txn_payload(packet.zxid)[..]));
            String::new()
        }
        _ => String::new(),
    };
    format!("{} {last}{more}", name.to_uppercase())
}

fn format_vote(vote: &Notification) -> String {
    let or_dash = |number: i64| match number {
        i64::MIN => "-".to_owned(),
        number => number.to_string(),
    };
    format!(
        "{} {} {} r{} e{}",
        format!("{:?}", vote.state.unwrap()).to_uppercase(),
        or_dash(vote.leader.0),
        if vote.zxid.0 == i64::MIN {
            "-".to_owned()
        } else {
            format_zxid(vote.zxid)
        },
        vote.election_epoch,
        or_dash(vote.peer_epoch),
    )
}

fn format_output(output: &PeerOutput) -> String {
    match output {
        PeerOutput::Core(output) => format_core_action(output),
        PeerOutput::Disk(request) => format_disk_request(request),
        PeerOutput::Network(output) => format_network_action(output),
    }
}

fn format_link_id(link: &LinkId) -> String {
    format!("L{}", link.0)
}

fn format_core_action(output: &CoreAction) -> String {
    match output {
        CoreAction::SendSnapshot { link } => format!("{} snapshot", format_link_id(link)),
        CoreAction::Append { record, payload } => {
            let what = if payload.is_some() { "append" } else { "await" };
            format!("{what} {}", format_zxid(record.header.zxid))
        }
        CoreAction::Report(report) => format!("report {:?}", report.kind),
        CoreAction::DiscardDatabase => "discard the database".to_owned(),
        CoreAction::Forget { after } => format!("forget after {}", format_zxid(*after)),
        CoreAction::Commit(zxid) => format!("commit {}", format_zxid(*zxid)),
        CoreAction::Apply { record } => format!("apply {}", format_zxid(record.header.zxid)),
        CoreAction::Serve { role, epoch, .. } => {
            format!("serve {} in {epoch}", format!("{role:?}").to_uppercase())
        }
        CoreAction::StopServing { .. } => "stop serving".to_owned(),
        CoreAction::Request { link, .. } => format!("request by {}", format_link_id(link)),
        CoreAction::Revalidate { link, .. } => {
            format!("revalidate by {}", format_link_id(link))
        }
        CoreAction::Touched { .. } => "touched".to_owned(),
        CoreAction::Relayed(_) => "relayed".to_owned(),
        CoreAction::ReportsCollected(_) => "reports collected".to_owned(),
        CoreAction::Confirmed => "confirmed".to_owned(),
        CoreAction::SessionMoved(session) => format!("session {session} moved"),
        CoreAction::SessionExpired(notice) => format!("session {} expired", notice.session),
        CoreAction::Synced => "synced".to_owned(),
        CoreAction::RevalidationSent(_) => "revalidation sent".to_owned(),
        CoreAction::Revalidated { .. } => "revalidated".to_owned(),
        CoreAction::Pinged { zxid } => format!("pinged {}", format_zxid(*zxid)),
    }
}

fn format_disk_request(request: &DiskRequest) -> String {
    match request.clone() {
        DiskRequest::AcceptEpoch(epoch) => format!("disk: accept {epoch}"),
        DiskRequest::AnnounceEpoch(epoch) => format!("disk: announce {epoch}"),
        DiskRequest::StoreCurrentEpoch(epoch) => format!("disk: enter {epoch}"),
        DiskRequest::Truncate { to, reload, .. } => {
            let then = if reload { ", and reload" } else { "" };
            format!("disk: truncate to {}{then}", format_zxid(to))
        }
        DiskRequest::Install(_) => "disk: install the database".to_owned(),
        DiskRequest::Reload => "disk: reload the database".to_owned(),
        DiskRequest::StoreMetadata(metadata) => {
            let (state, _) = metadata.state.state_and_reason_labels();
            format!(
                "disk: store {state} in cluster {}",
                metadata.lineage.cluster
            )
        }
        DiskRequest::StoreTermHistory(_) => "disk: store the term history".to_owned(),
        DiskRequest::ResetEpoch => "disk: reset the epoch".to_owned(),
        DiskRequest::Quarantine { .. } => "disk: quarantine".to_owned(),
        DiskRequest::StorePendingConfig(config) => {
            format!("disk: pending config {:x}", config.version)
        }
        DiskRequest::StoreActiveConfig(config) => {
            format!("disk: enter config {:x}", config.version)
        }
    }
}

fn format_network_action(output: &NetworkAction) -> String {
    match output {
        NetworkAction::Notify { .. } => unreachable!("votes are formatted by the caller"),
        NetworkAction::Relay { to, .. } => format!("relay to {}", to.0),
        NetworkAction::DialPeers => "dial all".to_owned(),
        NetworkAction::Dial { server } => format!("dial {}", server.0),
        NetworkAction::DialMaster { server } => format!("dial {} for observers", server.0),
        NetworkAction::Send { link, packet } => {
            format!("{} {}", format_link_id(link), format_packet(packet))
        }
        NetworkAction::SendLog { link, after, to } => {
            let (after, to) = (format_zxid(*after), format_zxid(*to));
            format!("{} the log after {after} up to {to}", format_link_id(link))
        }
        NetworkAction::ReadTimeout { link, after_ms } => {
            format!("{} read timeout {after_ms} ms", format_link_id(link))
        }
        NetworkAction::Overtaking { link, .. } => format!("{} overtaking", format_link_id(link)),
        NetworkAction::Close { link } => format!("{} close", format_link_id(link)),
        NetworkAction::Search { link, zxid, to } => {
            let (zxid, to) = (format_zxid(*zxid), format_zxid(*to));
            format!(
                "search the log for {zxid} before {to} for {}",
                format_link_id(link)
            )
        }
        NetworkAction::Members {
            committed,
            last_seen,
        } => format!(
            "members {:x}, seen {:x}",
            committed.version, last_seen.version
        ),
    }
}
